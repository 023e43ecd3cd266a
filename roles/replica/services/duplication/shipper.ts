// The streams of a shard to other clusters: one from each partition led here to each partition there that has keys of it,
// for every duplication in the variables of its table. Invariants: a partition ships only when a row of its own makes its
// table versioned, so that no delete is missed; its log is held from before the first question on; whatever other clusters
// do costs room for logs up to a bound, and nothing else. docs/internals/duplication.md.

import type { BytePace } from "../../../../src/base/byte_pace.ts";
import { Err, errorName, StoreError } from "../../../../src/base/errors.ts";
import { indexOf, type PartitionId, type TableId, tableOf } from "../../../../src/base/ids.ts";
import {
  haveCommon,
  type Heard,
  type Place,
  sourcesFor,
} from "../../../../src/duplication/heard.ts";
import {
  type ClusterRecord,
  type DupRecord,
  type TableDups,
  tableDups,
  takesWrites,
} from "../../../../src/schema/dup_records.ts";
import type {
  DupPosition,
  DupSource,
  SeenUntil,
  StreamStatus,
} from "../../../../src/schema/messages/dup_rpc.ts";
import type { TableInfo } from "../../../../src/schema/types.ts";
import { readAppliedTimestamp } from "../../../../storage/rows/apply.ts";
import { CHILD_DECREE_GAP } from "../../../../src/schema/partition_config.ts";
import {
  type FromRow,
  readFrom,
  readRole,
  readRoleRow,
} from "../../../../storage/rows/dup_rows.ts";
import type { ShardHost } from "../../service.ts";
import { CloneGuard, DIVERGED, type GuardOptions } from "./clone_guard.ts";
import { type DupReceiver, type Fate, mergeOf } from "./dup_receiver.ts";
import { heardSources } from "./heard_rows.ts";
import { heldAs, holdLog, reachesBack, releaseLog } from "../../copies/log_holds.ts";
import { positionOf } from "../../copies/changes.ts";
import type { OriginalTable, TargetOwner } from "./original_target.ts";
import type { PeerPartitions } from "./peer_table.ts";
import { type DupCounters, StreamLink } from "./stream_link.ts";
import { background, reportFailure } from "../../../../src/observe/background.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import {
  heardOfClusters,
  type PartitionFacts,
  seenUntil,
  sourcesIn,
} from "../../../../src/duplication/tombstones.ts";
import { isClosedOrFull } from "../../../../storage/engine/engine.ts";
import type { TakerHost } from "./write_taker.ts";
import { despiteReadErrors } from "../../unreadable_rows.ts";
import type { LogHold } from "../../../../src/schema/log_hold.ts";
import { WriteTimes } from "../../copies/write_time.ts";

/** What a shipper needs of its shard. */
export interface ShipperOptions extends Pick<ShardHost, "clock" | "logger" | "drivers" | "pause"> {
  readonly tableOf: (partition: PartitionId) => TableInfo | undefined;
  /** A table of another cluster. @param self Name of the own cluster */
  readonly openTable: (cluster: ClusterRecord, self: string, table: string) => PeerPartitions;
  /** A table of a cluster of Apache Pegasus. @param self Id of the own cluster */
  readonly openOriginal: (cluster: ClusterRecord, self: number, table: string) => OriginalTable;
  readonly setAside: TakerHost["setAside"];
  /** Of everything that is sent. */
  readonly pace: BytePace;
  /** Log kept for a cluster that does not take it. */
  readonly logBytesMax: number;
  /** Up to here the log of a partition has its role. */
  readonly roleDecree: (partition: PartitionId) => number;
  readonly fateOf: DupReceiver["fateOf"];
  readonly counters: DupCounters;
}

/** A table of another cluster, for all partitions that ship to it. */
interface Peer {
  readonly table: PeerPartitions;
  /** The same, if it is one of Apache Pegasus. */
  readonly original?: OriginalTable;
  askedAt: number;
  /** Why it does not say how many partitions it has. */
  problem: string;
}

/** The streams of one partition for one duplication; none while it is paused. */
interface Shipment {
  readonly driver: Replica;
  readonly dup: DupRecord;
  readonly peer: Peer;
  /** Partitions of the table there; none = they are not known yet. */
  places: readonly Place[];
  /** The partition's own count when the streams began: after a split they begin anew. */
  ownCount: number;
  /** Who took writes then, as the partition's log had it. */
  masters: string;
  links: StreamLink[];
  /** When it began, Unix ms. */
  readonly since: number;
  /** Everything up to this mutation is there, at a target that does not tell; absent: it does, or that is not known yet. */
  startsAt?: DupPosition;
  isPlacing?: boolean;
  /** Its log hold may be missing from a member's manifest, so a restart or failover could lose it. */
  isHoldPending: boolean;
  /** A clone has written to the target, so nothing is shipped. */
  isStopped: boolean;
}

/** A partition that is led here, of a table that lives in several clusters. */
interface Shipping {
  readonly shipments: Map<number, Shipment>;
  /** Partitions of other clusters that were ever heard here; `undefined` = that has not been read yet. */
  sources: readonly DupSource[] | undefined;
  lookedAt: number;
  isLooking: boolean;
  /** When other clusters sent something for it last, by id, monotonic ms. */
  readonly spokenAt: Map<number, number>;
  readonly beganAt: number;
  /** See {@link GuardOptions}. `agreed` is by target cluster and partition. */
  readonly ledUs: number;
  readonly agreed: Map<string, GuardOptions["agreed"]>;
}

/** A stream as metrics tell of it. */
export interface StreamSeries {
  /** Names. */
  readonly table: string;
  readonly cluster: string;
  readonly status: StreamStatus;
  /** Log that is kept, as a share of what may be. */
  readonly keptRatio: number;
}

const NOWHERE: DupPosition = { decree: 0, timestampUs: 0 };
/** Of a write that has hardly anything in it. */
const WRITE_BYTES = 256;
const HOLD = "dup/";
/**
 * The `id` of a log hold is the time since which the target may lack rows that are in no log, in Unix ms, or this value if it lacks none.
 * Members store a hold whenever its `id` changes, so the lag outlasts a pause, a restart and a failover. Earlier builds set no `id`.
 */
const COMPLETE = 1;
const WAITS_FOR_HOLD = "Waiting until all replicas retain the log for this duplication";
/** Partition counts there, and sources that were heard, are looked at so often, ms. */
const LOOK_MS = 1000;
const ASK_MS = 10_000;

/** The mutation behind which a partition was split from another one, if that was since it ships. */
function bornAt({ store }: Replica, { createdAt }: DupRecord): number | undefined {
  const { decree, timestampUs, isFirst = false } = store.base;
  return isFirst && decree > 0 && timestampUs > createdAt * 1000 ? decree : undefined;
}

function isChild(driver: Replica, dup: DupRecord): boolean {
  return driver.core.committed >= CHILD_DECREE_GAP && bornAt(driver, dup) !== undefined;
}

/** See {@link COMPLETE}. */
function incompleteSinceOf(hold: LogHold | undefined): number | undefined {
  return hold?.id === COMPLETE ? undefined : hold?.id;
}

function holdIdOf(incompleteSince: number): number {
  return Math.max(COMPLETE + 1, Math.floor(incompleteSince));
}

/** See the file comment. One per shard. */
export class Shipper {
  readonly #options: ShipperOptions;
  readonly #writeTimes = new WriteTimes();
  readonly #partitions = new Map<PartitionId, Shipping>();
  readonly #dups = new WeakMap<TableInfo, TableDups>();
  /** As they were read last, by table: what is told again is no other duplication. */
  readonly #records = new Map<TableId, TableDups["dups"]>();
  readonly #comparing = new Set<StreamLink>();
  readonly #peers = new Map<string, Peer>();
  #clusters: readonly ClusterRecord[] = [];

  constructor(options: ShipperOptions) {
    this.#options = options;
  }

  /** This cluster and others, as meta knows them. */
  learn(clusters: readonly ClusterRecord[]): void {
    if (JSON.stringify(clusters) === JSON.stringify(this.#clusters)) return;
    this.#clusters = clusters;
    for (const { original } of this.#peers.values()) void original?.close();
    this.#peers.clear();
    for (const partition of [...this.#partitions.keys()]) this.#end(partition);
  }

  /** What the variables of a partition's table say. */
  dupsOf(partition: PartitionId): TableDups | undefined {
    const info = this.#options.tableOf(partition);
    if (info === undefined) return undefined;
    let dups = this.#dups.get(info);
    if (dups === undefined) this.#dups.set(info, dups = this.#read(info));
    return dups;
  }

  /** Meta describes a table with every config sync: the streams of what has not changed go on. */
  #read({ tableId, envs }: TableInfo): TableDups {
    const { role, origin, dups: read } = tableDups(envs);
    const known = this.#records.get(tableId);
    const dups = new Map([...read].map(([id, dup]) => {
      const before = known?.get(id);
      return [id, JSON.stringify(before) === JSON.stringify(dup) ? before! : dup];
    }));
    if (dups.size === 0) this.#records.delete(tableId);
    else this.#records.set(tableId, dups);
    return { role, origin, dups };
  }

  /** Time passes. */
  tick(): void {
    for (const partition of this.#partitions.keys()) {
      if (!this.#options.drivers.has(partition)) this.#end(partition);
    }
    for (const driver of this.#options.drivers.values()) {
      const dups = this.dupsOf(driver.partition);
      if (dups === undefined) continue;
      const { core, engine, partition } = driver;
      const isLed = core.status === "primary" && core.readable && engine !== undefined;
      const isShared = dups.dups.size > 0 || dups.role !== undefined;
      despiteReadErrors(() => {
        if (!isLed || !isShared || readRole(engine) === undefined) this.#end(partition);
        else this.#keep(driver, dups);
        if (isLed) this.#release(driver, dups);
      });
    }
  }

  close(): void {
    for (const { original } of this.#peers.values()) void original?.close();
    for (const partition of [...this.#partitions.keys()]) this.#end(partition);
  }

  /** Nothing that was written in this cluster is on its way to another one, nor will be before a switch. */
  isQuiet(partition: PartitionId, cluster: number): boolean {
    const engine = this.#options.drivers.get(partition)?.engine;
    const role = engine === undefined ? undefined : readRole(engine);
    const shipping = this.#partitions.get(partition);
    if (role === undefined || takesWrites(role) || shipping === undefined) return false;
    for (const { dup, links, places } of shipping.shipments.values()) {
      if (dup.cluster !== cluster) continue;
      if (places.length === 0 || !links.every((link) => link.isThrough)) return false;
    }
    return true;
  }

  /** Whether deletes of a partition wait for a cluster. */
  waitsFor(partition: PartitionId, cluster: number): boolean {
    return this.#clustersOf(partition).has(cluster);
  }

  /** Whether the partition's table became a follower of this cluster, and so gets its initial copy from it. */
  isCopiedFrom(partition: PartitionId, cluster: number): boolean {
    const { dups = new Map<number, DupRecord>() } = this.dupsOf(partition) ?? {};
    return [...dups.values()].some((dup) => dup.cluster === cluster && dup.begin === "log");
  }

  /** Whether a cluster may hold rows that a clone of this one has written, and that no operator has accepted. */
  isDiverged(partition: PartitionId, cluster: number): boolean {
    const shipments = this.#partitions.get(partition)?.shipments;
    return [...this.dupsOf(partition)?.dups ?? []].some(([id, dup]) =>
      dup.cluster === cluster && dup.divergence !== "merging" &&
      (dup.divergence !== undefined || shipments?.get(id)?.isStopped === true)
    );
  }

  /** Whether the table of a partition takes writes of a cluster that speaks the protocol of Apache Pegasus. */
  takesFrom(partition: PartitionId, cluster: number): boolean {
    return this.#originalOf(partition, cluster) !== undefined;
  }

  /** Whether what can never be taken of such a cluster is left out. */
  skipsOf(partition: PartitionId, cluster: number): boolean {
    return this.#originalOf(partition, cluster)?.failMode === "skip";
  }

  #originalOf(partition: PartitionId, cluster: number): DupRecord | undefined {
    const { dups = new Map<number, DupRecord>() } = this.dupsOf(partition) ?? {};
    return [...dups.values()].find((dup) => dup.cluster === cluster && dup.thrift !== undefined);
  }

  /** Another cluster has sent something for a partition. */
  spoke(partition: PartitionId, cluster: number): void {
    this.#partitions.get(partition)?.spokenAt.set(cluster, this.#options.clock.now().mono);
  }

  #clustersOf(partition: PartitionId): Set<number> {
    const { dups = new Map<number, DupRecord>() } = this.dupsOf(partition) ?? {};
    return new Set([...dups.values()].map(({ cluster }) => cluster));
  }

  /** What is known of other clusters; `undefined` = the table lives here only, or nothing is known yet. */
  heard(driver: Replica): Heard[] | undefined {
    const shipping = this.#partitions.get(driver.partition);
    if (shipping === undefined || driver.engine === undefined) return undefined;
    const { mono, wall } = this.#options.clock.now();
    const { beganAt, spokenAt, shipments } = shipping;
    return heardOfClusters(this.#factsOf(driver, shipping), wall * 1000, (cluster) => {
      const its = [...shipments].filter(([, { dup }]) => dup.cluster === cluster);
      const streams = its.flatMap(([, { links }]) => links).map(({ target, isQuiet, view }) => {
        const { confirmed, state } = view;
        const isLogged = confirmed === undefined || reachesBack(driver, confirmed.decree + 1);
        return { ...target, isQuiet, confirmed, isFollowing: state === "following", isLogged };
      });
      return {
        streams,
        silentMs: mono - (spokenAt.get(cluster) ?? beganAt),
        shippedUs: Math.min(...its.map(([id, shipment]) => shippedUs(id, shipment))),
      };
    });
  }

  /** See {@link seenUntil}. @throws {StoreError} If that is not known yet */
  seenOf(partition: PartitionId, other: Place): SeenUntil[] {
    const shipping = this.#partitions.get(partition);
    const driver = this.#options.drivers.get(partition);
    const seen = shipping && driver?.engine &&
      seenUntil(this.#factsOf(driver, shipping), other, readAppliedTimestamp(driver.engine));
    if (seen !== undefined) return seen;
    throw new StoreError(
      Err.TRY_AGAIN,
      "The positions of the writes received from other clusters are not known yet",
    );
  }

  #factsOf(driver: Replica, { sources }: Shipping): PartitionFacts {
    const { partition, guard, engine } = driver;
    const table = this.dupsOf(partition);
    return {
      place: { index: indexOf(partition), count: guard.count },
      role: readRole(engine!),
      tableTerm: table?.role?.term ?? 0,
      dups: [...table?.dups.values() ?? []],
      sources,
      progressOf: (source) => this.#readHeard(driver, source),
    };
  }

  /** How far a source has been heard, as far as that is sure. */
  #readHeard(driver: Replica, source: DupSource): FromRow | undefined {
    const from = readFrom(driver.engine!, source);
    if (from === undefined) return undefined;
    // It was split since the sources were looked at: what is heard of it now says nothing of its other half.
    const isSplit = from.count > source.count;
    if (!isSplit && !this.isUnsure(driver, from)) return from;
    return { ...from, seenUs: 0, walks: 0 };
  }

  /**
   * Whether a source may have passed over rows of the partition: an earlier version does not say by which count it chose them,
   * and began to leave those of a child out before the partition was split.
   */
  isUnsure({ partition, core }: Replica, { ownCount }: FromRow): boolean {
    if (ownCount > 0) return false;
    return core.committed >= CHILD_DECREE_GAP ||
      (this.#options.tableOf(partition)?.splitTo ?? 0) > 0;
  }

  /** The streams of a partition for a duplication; none while nothing is shipped. */
  linksOf(partition: PartitionId, dup: number): readonly StreamLink[] {
    return this.#partitions.get(partition)?.shipments.get(dup)?.links ?? [];
  }

  /** How the streams of a table stand; 0 = of all. */
  status(table = 0): StreamStatus[] {
    const { wall } = this.#options.clock.now();
    const all: StreamStatus[] = [];
    for (const [partition, { shipments }] of this.#partitions) {
      if (table !== 0 && tableOf(partition) !== table) continue;
      const roleDecree = this.#options.roleDecree(partition);
      for (const [dup, shipment] of shipments) {
        const fate = this.#options.fateOf(shipment.driver, shipment.dup.cluster);
        all.push({
          ...statusOf(partition, dup, shipment, wall, this.#writeTimes),
          roleDecree,
          ...fate,
        });
      }
    }
    return all;
  }

  /** The partitions of a table that are led here, by whether they have received all older rows. One in neither list is not known yet. */
  copiesOf(table: TableId): { complete: PartitionId[]; incomplete: PartitionId[] } {
    const [complete, incomplete]: [PartitionId[], PartitionId[]] = [[], []];
    for (const [partition, shipping] of this.#partitions) {
      const driver = this.#options.drivers.get(partition);
      if (tableOf(partition) !== table || driver?.engine === undefined) continue;
      if (shipping.sources === undefined) continue;
      const { place, dups } = this.#factsOf(driver, shipping);
      const isComplete = dups.every(({ cluster, begin }) => {
        const rows = sourcesFor(place, sourcesIn(shipping.sources, cluster))?.map((source) =>
          readFrom(driver.engine!, source)
        );
        if (rows?.some((row) => row?.isComparing)) return false;
        // `log` marks the cluster that gives the first copy.
        return begin !== "log" || rows?.every((row) => (row?.walks ?? 0) > 0) === true;
      });
      (isComplete ? complete : incomplete).push(partition);
    }
    return { complete, incomplete };
  }

  /** The same for metrics, with names. */
  get series(): StreamSeries[] {
    const { tableOf: infoOf, logBytesMax } = this.#options;
    return this.status().map((status) => {
      const cluster =
        this.#partitions.get(status.partition)!.shipments.get(status.dup)!.dup.cluster;
      return {
        table: infoOf(status.partition)?.name ?? "unknown",
        cluster: this.#clusters.find(({ id }) => id === cluster)?.name ?? String(cluster),
        status,
        keptRatio: status.keptBytes / logBytesMax,
      };
    });
  }

  #keep(driver: Replica, { dups }: TableDups): void {
    const { partition } = driver;
    let shipping = this.#partitions.get(partition);
    if (shipping === undefined) {
      const nothing = {
        sources: undefined,
        lookedAt: -Infinity,
        isLooking: false,
        spokenAt: new Map(),
        ledUs: readAppliedTimestamp(driver.engine!),
        agreed: new Map(),
      };
      const beganAt = this.#options.clock.now().mono;
      this.#partitions.set(partition, shipping = { shipments: new Map(), beganAt, ...nothing });
    }
    this.#look(driver, shipping);
    for (const [id, shipment] of shipping.shipments) {
      const isSame = dups.get(id) === shipment.dup && shipment.driver === driver;
      if (!isSame) endShipment(shipping, id, shipment);
    }
    for (const [id, dup] of dups) {
      // Nothing is shipped there.
      if (dup.thrift === "in") continue;
      const shipment = shipping.shipments.get(id) ?? this.#begin(driver, id, dup);
      if (shipment === undefined) continue;
      shipping.shipments.set(id, shipment);
      shipment.isHoldPending &&= driver.core.areHoldsKept === false;
      if (dup.state === "running" && !shipment.isStopped) this.#goOn(id, shipment, shipping);
    }
  }

  /** Looks which clusters this partition has heard. */
  #look(driver: Replica, shipping: Shipping): void {
    const { mono } = this.#options.clock.now();
    if (shipping.isLooking || mono - shipping.lookedAt < LOOK_MS) return;
    shipping.isLooking = true;
    shipping.lookedAt = mono;
    heardSources(driver.engine!).then((heard) => {
      shipping.sources = heard.map(({ source }) => source);
    }).catch((error) => reportFailure("dup_sources", error, [isClosedOrFull]))
      .finally(() => shipping.isLooking = false);
  }

  #begin(driver: Replica, id: number, dup: DupRecord): Shipment | undefined {
    const cluster = this.#clusters.find((one) => one.id === dup.cluster);
    const own = this.#clusters.find((one) => one.self);
    if (cluster === undefined || own === undefined) return undefined;
    // Held before anybody asks where the other side stands.
    const { committed } = driver.core;
    // Where the target does not tell how far it is, the mutation that it has is held, too, for its time.
    const first = dup.thrift !== undefined
      ? bornAt(driver, dup) ?? committed
      // The log of a partition that is new since a split begins with it: nothing is lost before that.
      : dup.begin === "log" && committed < CHILD_DECREE_GAP
      ? 1
      : committed + 1;
    const held = heldAs(driver, HOLD + id);
    const hold = held ?? { name: HOLD + id, from: first, id: this.#firstHoldId(driver, id, dup) };
    holdLog(driver, { ...hold, bytesMax: this.#options.logBytesMax });
    const key = `${cluster.id} ${dup.table}`;
    let peer = this.#peers.get(key);
    if (peer === undefined) {
      const original = dup.thrift === undefined
        ? undefined
        : this.#options.openOriginal(cluster, own.id, dup.table);
      const table = original ?? this.#options.openTable(cluster, own.name, dup.table);
      const state = { askedAt: -Infinity, problem: "" };
      this.#peers.set(key, peer = { table, ...original && { original }, ...state });
    }
    const { wall } = this.#options.clock.now();
    const nothing = { places: [], ownCount: 0, masters: "", links: [] };
    // An inherited hold may exist only in memory. Our own clusters detect its loss and compare rows, but Apache Pegasus
    // stores no position, so it would miss writes.
    const isHoldPending = held === undefined || dup.thrift !== undefined;
    const isStopped = dup.divergence === "stopped";
    return { driver, dup, peer, ...nothing, since: wall, isHoldPending, isStopped };
  }

  /** The child of a split compares its rows, but the target can lack only what it lacked of the parent, and later writes. */
  #firstHoldId(driver: Replica, id: number, dup: DupRecord): number {
    const { partition, guard, store } = driver;
    if (!isChild(driver, dup)) return dup.begin === "log" ? COMPLETE : holdIdOf(dup.createdAt);
    const { wall } = this.#options.clock.now();
    const parent = this.#partitions.get(partition - guard.count / 2)?.shipments.get(id);
    const lagMs = parent === undefined ? 0 : lagOf(id, parent, wall, this.#writeTimes);
    return holdIdOf(Math.min(store.base.timestampUs / 1000, wall - lagMs));
  }

  #goOn(id: number, shipment: Shipment, shipping: Shipping): void {
    const { driver, peer, links } = shipment;
    this.#askFor(shipment);
    if (shipment.isHoldPending) return;
    const role = readRole(driver.engine!)!;
    const now = {
      places: peer.table.places ?? [],
      ownCount: driver.guard.count,
      // Who is to write next says anew what it has: it may have lost something that it had confirmed.
      masters: `${role.masters} ${role.next ?? ""}`,
    };
    if (shipment.dup.thrift !== undefined && !this.#isPlaced(id, shipment)) return;
    const { places, ownCount, masters } = shipment;
    const isOther = now.ownCount !== ownCount || now.masters !== masters;
    if (shipment.startsAt !== undefined && links.length > 0 && (now.places !== places || isOther)) {
      // New streams begin behind what is held by now.
      for (const link of links) link.close();
      Object.assign(shipment, { links: [], startsAt: undefined });
      return;
    }
    if (now.places !== places || isOther) {
      Object.assign(shipment, now);
      shipment.links = this.#connect(id, shipment, shipping, isOther ? [] : links);
      for (const link of links) if (!shipment.links.includes(link)) link.close();
    }
    for (const link of shipment.links) link.tick();
    this.#moveHold(id, shipment);
  }

  /** Records in the log hold what the target has confirmed, and since when it is incomplete. */
  #moveHold(id: number, { driver, dup, links }: Shipment): void {
    const views = links.map((link) => link.view);
    const held = heldAs(driver, HOLD + id);
    const confirmed = views.flatMap((view) => view.confirmed ?? []);
    const isKnown = views.length > 0 && confirmed.length === views.length;
    const times = views.flatMap(({ incompleteSince }) => incompleteSince ?? []);
    const since = Math.min(...times, incompleteSinceOf(held) ?? Infinity);
    const holdId = times.length > 0 ? holdIdOf(since) : isKnown ? COMPLETE : held?.id;
    const isKept = dup.thrift === undefined;
    // The next primary has to begin anew with rows that are being sent.
    const mayMove = isKnown && (isKept || !views.some(({ state }) => state === "comparing"));
    const { decree, timestampUs } = confirmed.sort((a, b) => a.decree - b.decree)[0] ?? NOWHERE;
    const from = decree + (isKept ? 1 : 0);
    const hold = mayMove && from > (held?.from ?? 0)
      ? { name: HOLD + id, from, timestampUs, bytesMax: this.#options.logBytesMax }
      : held;
    if (hold !== undefined && (hold !== held || holdId !== held.id)) {
      holdLog(driver, { ...hold, id: holdId });
    }
  }

  /** Whether it is known up to where a target has everything that does not tell: up to the mutation that is held. */
  #isPlaced(id: number, shipment: Shipment): boolean {
    if (shipment.startsAt !== undefined) return true;
    if (shipment.isPlacing === true) return false;
    const { driver, dup } = shipment;
    const { from } = heldAs(driver, HOLD + id) ?? { from: driver.core.committed };
    // What it had before it was split from another partition is in no log of its own: all of its rows are sent.
    if (from <= (bornAt(driver, dup) ?? -1)) {
      shipment.startsAt = NOWHERE;
      return true;
    }
    shipment.isPlacing = true;
    // What is in no log any more shows when the stream reads on: then all rows are sent, too.
    positionOf(driver, from).then((at) => shipment.startsAt = at ?? NOWHERE)
      .catch((error) => reportFailure("dup_position", error, [() => driver.closed]))
      .finally(() => shipment.isPlacing = false);
    return false;
  }

  /** Asks which partitions the table there has: at first, and now and then, for it may have been split. */
  #askFor({ peer, places }: Shipment): void {
    const { mono } = this.#options.clock.now();
    if (mono - peer.askedAt < (places.length === 0 ? LOOK_MS : ASK_MS)) return;
    peer.askedAt = mono;
    peer.table.look().then(() => peer.problem = "", (error) => {
      peer.problem = error instanceof StoreError
        ? `${errorName(error.code)}: ${error.detail}`
        : String(error);
    });
  }

  /** @param known Streams that go on if their targets are as before. */
  #connect(
    id: number,
    shipment: Shipment,
    shipping: Shipping,
    known: readonly StreamLink[],
  ): StreamLink[] {
    const { driver, dup, peer, places, startsAt, driver: { partition, guard } } = shipment;
    const { clock, pause, pace, counters } = this.#options;
    const { role: { self, masters }, sinceUs } = readRoleRow(driver.engine!)!;
    const isPeer = masters.length > 1 && masters.includes(dup.cluster);
    // One may be added later.
    const hasThird = () => this.#clustersOf(partition).size > 1;
    const own = { index: indexOf(partition), count: guard.count };
    const source = { cluster: self, table: tableOf(partition), ...own };
    const kept = { ...own, decree: driver.core.splitDecree ?? 0 };
    return places.filter((place) => haveCommon(place, source)).map(({ index, count }) => {
      const same = known.find(({ target }) => target.index === index && target.count === count);
      if (same !== undefined) return same;
      const back = (): DupSource | undefined =>
        sourcesIn(shipping.sources, dup.cluster).map((heard) => ({ ...heard, index, count }))[0];
      const stream = {
        self,
        index,
        count,
        begin: dup.begin,
        ...startsAt && { startsAt },
        failMode: dup.failMode,
        sinceUs,
        createdAt: isChild(driver, dup) ? driver.store.base.timestampUs / 1000 : dup.createdAt,
        get incompleteSince() {
          return incompleteSinceOf(heldAs(driver, HOLD + id));
        },
        kept,
        get isRepeating() {
          return isPeer || hasThird();
        },
      };
      return new StreamLink({
        clock,
        driver,
        source,
        peer: peer.original?.target(this.#ownerOf(partition, dup)) ?? peer.table,
        to: dup.cluster,
        isFirst: dup.isFirst === true,
        comparing: this.#comparing,
        stream,
        guard: cloneGuardOf(id, shipment, shipping, index),
        heard: () => {
          const heard = back();
          return heard && this.#readHeard(driver, heard);
        },
        seen: () => this.seenOf(partition, { index, count }),
        pause,
        pace,
        counters,
        bringBack: () => bringBack(driver, shipping, back()),
        // An empty write advances the time of the partition.
        beat: () =>
          void background("dup_heartbeat", () => driver.propose({ kind: "empty" }, 1), [
            isWriteFailure,
          ]),
      });
    });
  }

  #ownerOf(partition: PartitionId, { failMode, table }: DupRecord): TargetOwner {
    const { setAside, counters, logger } = this.#options;
    return {
      skips: failMode === "skip",
      async setAside(line) {
        const file = await setAside(partition, [line]);
        counters.skipped++;
        logger.error("A row that Apache Pegasus refuses was saved to a file", { table, file });
      },
    };
  }

  /** Gives back the log of duplications that are no more. */
  #release(driver: Replica, { dups }: TableDups): void {
    for (const { name } of driver.core.holds ?? []) {
      if (name.startsWith(HOLD) && !dups.has(Number(name.slice(HOLD.length)))) {
        releaseLog(driver, name);
      }
    }
  }

  #end(partition: PartitionId): void {
    const shipping = this.#partitions.get(partition);
    if (shipping === undefined) return;
    this.#partitions.delete(partition);
    for (const [id, shipment] of shipping.shipments) endShipment(shipping, id, shipment);
  }
}

/** Makes a source send all its rows again. @throws {StoreError} */
async function bringBack(
  driver: Replica,
  { isLooking }: Shipping,
  source: DupSource | undefined,
): Promise<void> {
  if (isLooking) throw new StoreError(Err.TRY_AGAIN);
  if (source !== undefined) await driver.propose(mergeOf({ step: "again", source }), WRITE_BYTES);
}

/** A clone of a follower has no writes of its own, and an Apache Pegasus target reports no position. */
function cloneGuardOf(
  id: number,
  shipment: Shipment,
  { ledUs, agreed }: Shipping,
  index: number,
): CloneGuard | undefined {
  const { driver, dup: { cluster, thrift, divergence } } = shipment;
  const { role: { self, masters }, sinceUs } = readRoleRow(driver.engine!)!;
  if (thrift !== undefined || (!masters.includes(self) && divergence === undefined)) return;
  const key = `${cluster} ${index}`;
  if (!agreed.has(key)) agreed.set(key, {});
  return new CloneGuard({
    driver,
    divergence,
    ledUs,
    sinceUs,
    agreed: agreed.get(key)!,
    confirmed: () => (heldAs(driver, HOLD + id)?.from ?? Infinity) - 1,
    stop() {
      for (const link of shipment.links) link.close();
      Object.assign(shipment, { isStopped: true, links: [] });
    },
  });
}

function endShipment({ shipments }: Shipping, id: number, { links }: Shipment): void {
  for (const link of links) link.close();
  shipments.delete(id);
}

/** See {@link Heard.shippedUs}: deletes are kept no longer than the log that has them. */
function shippedUs(id: number, { driver, links }: Shipment): number {
  const held = heldAs(driver, HOLD + id);
  if (held === undefined || !reachesBack(driver, held.from)) return Infinity;
  // While it is paused there are none.
  return links.length === 0 ? 0 : Math.min(...links.map(({ view }) => view.reachedUs));
}

/** The age of the oldest write that the target may lack, in ms. */
function lagOf(id: number, shipment: Shipment, wall: number, writeTimes: WriteTimes): number {
  const { driver, links } = shipment;
  const views = links.map((link) => link.view);
  const lagMs = Math.max(0, ...views.map((view) => view.lagMs));
  if (views.length > 0 && views.every((view) => view.confirmed !== undefined)) return lagMs;
  // Until the target responds, the log hold shows what it has confirmed.
  const hold = heldAs(driver, HOLD + id);
  const { from = 1, timestampUs = 0 } = hold ?? {};
  const incompleteSince = hold?.id === undefined ? shipment.since : incompleteSinceOf(hold) ?? wall;
  const oldest = from > driver.core.committed
    ? wall
    : timestampUs > 0 && !reachesBack(driver, from)
    ? timestampUs / 1000
    : writeTimes.of(driver, from, shipment) ?? wall - 1;
  return Math.max(lagMs, wall - Math.min(oldest, incompleteSince));
}

/** All streams of a shipment as one: the worst of each. */
function statusOf(
  partition: PartitionId,
  dup: number,
  shipment: Shipment,
  wall: number,
  writeTimes: WriteTimes,
): Omit<StreamStatus, "roleDecree" | keyof Fate> {
  const { driver, dup: { state }, links, peer, places, ownCount, isHoldPending, isStopped } =
    shipment;
  const { core, store } = driver;
  const views = links.map((link) => link.view);
  const held = heldAs(driver, HOLD + dup)?.from ?? 1;
  const most = (values: readonly number[]) => Math.max(0, ...values);
  const sum = (values: readonly number[]) => values.reduce((a, b) => a + b, 0);
  const worst = ORDER.find((state) => views.some((view) => view.state === state)) ?? "asking";
  const problem = isStopped ? DIVERGED : isHoldPending ? WAITS_FOR_HOLD : peer.problem;
  const confirmed = views.length === 0 ? held - 1 : Math.min(...views.map((one) => one.reached));
  return {
    partition,
    dup,
    state: isStopped
      ? "broken"
      : state === "paused"
      ? state
      : places.length === 0
      ? "asking"
      : worst,
    detail: views.find(({ detail }) => detail !== "")?.detail ?? problem,
    confirmed,
    committed: core.committed,
    lagMs: Math.round(lagOf(dup, shipment, wall, writeTimes)),
    lagBytes: sum(views.map((one) => one.lagBytes)),
    keptBytes: held > core.committed ? 0 : store.logBytes,
    roundTripMs: most(links.map((link) => link.roundTripMs)),
    retries: sum(views.map((one) => one.retries)),
    skipped: sum(views.map((one) => one.skipped)),
    differing: sum(views.map((one) => one.differing)),
    comparedAt: most(links.map((link) => link.comparedAt)),
    count: ownCount,
    isHoldPending,
  };
}

/** The state that deserves most attention comes first. */
const ORDER = ["refused", "asking", "comparing", "following"] as const;
