// What a shard does for tables that live in several clusters, put together: who may write, what is sent, what is taken, and
// what may be forgotten. docs/internals/duplication.md.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { type PartitionId, partitionId } from "../../../../src/base/ids.ts";
import { heardUntil } from "../../../../src/duplication/heard.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import type { ClusterRecord } from "../../../../src/schema/dup_records.ts";
import { DupStatus } from "../../../../src/schema/messages/dup_rpc.ts";
import type { TableInfo } from "../../../../src/schema/types.ts";
import type { Admission } from "../../requests/admission.ts";
import type { ShardHost } from "../../service.ts";
import { Forgetter } from "./forgetter.ts";
import type { Retention } from "../maintenance/sweeper.ts";
import { Adopter } from "./adopter.ts";
import { readRole } from "../../../../storage/rows/dup_rows.ts";
import { registerComparer } from "./comparer.ts";
import { DupReceiver } from "./dup_receiver.ts";
import { RoleKeeper } from "./role_keeper.ts";
import type { DupCounters } from "./stream_link.ts";
import { Shipper, type ShipperOptions, type StreamSeries } from "./shipper.ts";
import { type TakenSeries, type TakerHost, WriteTaker } from "./write_taker.ts";
import type { RecentTombstone } from "../../../../storage/rows/versions.ts";
import type { Replica } from "../../replica.ts";
import { deletionClock } from "../../../../src/base/clock.ts";

/** What it needs of its shard. */
export interface DuplicationOptions
  extends Pick<ShardHost, "clock" | "logger" | "drivers" | "pause"> {
  readonly server: RpcServer;
  readonly admission: Admission;
  readonly tables: { of(partition: PartitionId): TableInfo | undefined };
  readonly openTable: ShipperOptions["openTable"];
  readonly openOriginal: ShipperOptions["openOriginal"];
  readonly ownTable: TakerHost["ownTable"];
  readonly setAside: TakerHost["setAside"];
  readonly logBytesMax: number;
  /** What is sent to other clusters. @default as it comes */
  readonly bytesPerSecond?: number;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
}

/** What metrics tell. */
export interface DuplicationView {
  readonly streams: readonly StreamSeries[];
  readonly counters: DupCounters;
  /** Tombstones that are remembered until they may go. */
  readonly tombstones: number;
  readonly taken: readonly (TakenSeries & { readonly names: [table: string, cluster: string] })[];
}

/** See the file comment. One per shard. */
export class Duplication implements Retention {
  readonly #admission: Admission;
  readonly #roles: RoleKeeper;
  readonly #shipper: Shipper;
  readonly #receiver: DupReceiver;
  readonly #forgetter: Forgetter;
  readonly #adopter: Adopter;
  readonly #taker: WriteTaker;
  readonly #tables: DuplicationOptions["tables"];
  readonly #counters: DupCounters = {
    rows: 0,
    rawBytes: 0,
    packedBytes: 0,
    retries: 0,
    skipped: 0,
    breaks: 0,
    won: 0,
    lost: 0,
  };

  constructor(options: DuplicationOptions) {
    const { admission, tables, server } = options;
    const shard = { ...options, tableOf: (partition: PartitionId) => tables.of(partition) };
    this.#admission = admission;
    const { pause } = options;
    this.#roles = new RoleKeeper({ ...shard, after: (ms, run) => void pause(ms).then(run) });
    const counters = this.#counters;
    const roleDecree = (partition: PartitionId) => this.#roles.decreeOf(partition);
    const pace = new BytePace(options.bytesPerSecond ?? Infinity, options.paceMemory);
    const fateOf: DupReceiver["fateOf"] = (...from) => this.#receiver.fateOf(...from);
    this.#shipper = new Shipper({ ...shard, roleDecree, fateOf, counters, pace });
    const merged = (won: number, lost: number) => {
      counters.won += won;
      counters.lost += lost;
    };
    const find: TakerHost["find"] = (...of) => admission.find(...of);
    const takesFrom: TakerHost["takesFrom"] = (...of) => this.#shipper.takesFrom(...of);
    const skipsOf: TakerHost["skipsOf"] = (...of) => this.#shipper.skipsOf(...of);
    this.#tables = tables;
    const nameOf: TakerHost["nameOf"] = (cluster) => admission.clusters.get(cluster);
    this.#taker = new WriteTaker({ ...shard, find, takesFrom, skipsOf, merged, nameOf });
    this.#receiver = new DupReceiver({
      ...shard,
      find,
      isQuiet: (partition, cluster) => this.#shipper.isQuiet(partition, cluster),
      seenOf: (partition, other) => this.#shipper.seenOf(partition, other),
      wantsTime: (partition) => this.#forgetter.waitsFor(partition),
      isUnsure: (driver, from) => this.#shipper.isUnsure(driver, from),
      waitsFor: (partition, cluster) => this.#shipper.waitsFor(partition, cluster),
      isCopiedFrom: (partition, cluster) => this.#shipper.isCopiedFrom(partition, cluster),
      isDiverged: (partition, cluster) => this.#shipper.isDiverged(partition, cluster),
      spoke: (partition, cluster) => this.#shipper.spoke(partition, cluster),
      merged,
    });
    this.#forgetter = new Forgetter({
      ...shard,
      clock: deletionClock(shard.clock),
      heard: (driver) => this.#shipper.heard(driver),
    });
    this.#adopter = new Adopter(shard);
    const linksOf: Shipper["linksOf"] = (partition, dup) => this.#shipper.linksOf(partition, dup);
    registerComparer(server, { ...shard, linksOf });
    this.#receiver.register(server);
    this.#taker.register(server);
    this.#roles.register(server);
    server.handle(DupStatus, ({ table }, call) => {
      call.reply({ streams: this.#shipper.status(table), ...this.#shipper.copiesOf(table) });
    });
  }

  get view(): DuplicationView {
    const { waiting: tombstones } = this.#forgetter;
    const taken = this.#taker.series.map((one) => {
      const table = this.#tables.of(partitionId(one.table, 0))?.name ?? "unknown";
      const cluster = this.#admission.clusters.get(one.cluster) ?? String(one.cluster);
      return { ...one, names: [table, cluster] as [string, string] };
    });
    return { streams: this.#shipper.series, counters: this.#counters, tombstones, taken };
  }

  /** This cluster and others, as meta knows them. */
  learn(clusters: readonly ClusterRecord[]): void {
    this.#shipper.learn(clusters);
    this.#admission.clusters = new Map(clusters.map(({ id, name }) => [id, name]));
  }

  /** What each part does as time passes; it goes over all replicas, so each may have a turn of its own. */
  get ticks(): (() => void)[] {
    return [this.#roles, this.#shipper, this.#forgetter, this.#adopter].map((one) => () =>
      one.tick()
    );
  }

  /** Time passes: all parts in one turn. */
  tick(): void {
    for (const tick of this.ticks) tick();
  }

  /** Sends nothing more. */
  close(): void {
    this.#shipper.close();
  }

  onHeldBack({ partition }: Replica, rows: RecentTombstone[]): void {
    this.#forgetter.found(partition, rows);
  }

  heldBack(driver: Replica): ((key: Uint8Array) => number) | undefined {
    const { engine, partition, versions } = driver;
    // A partition may know it before its table has been described anew.
    const isShared = this.#shipper.dupsOf(partition)?.role !== undefined ||
      (versions?.isPlain !== true && engine !== undefined && readRole(engine) !== undefined);
    if (!isShared) return undefined;
    const others = this.#shipper.heard(driver);
    return (key) => others === undefined ? 0 : heardUntil(key, others);
  }
}
