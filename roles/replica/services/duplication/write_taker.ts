// Takes the writes of clusters that speak the protocol of Apache Pegasus, and rows that are copied from them. Invariants: they
// may come in any order and any number of times; those of other partitions are handed on; an answer that is no failure
// comes when all of them are committed. docs/internals/duplication.md, "Apache Pegasus clusters".

import { Err, StoreError } from "../../../../src/base/errors.ts";
import { type PartitionId, type TableId, tableOf } from "../../../../src/base/ids.ts";
import type { Place } from "../../../../src/duplication/heard.ts";
import type { StoredRow } from "../../../../src/duplication/walk.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { takesWrites } from "../../../../src/schema/dup_records.ts";
import { partitionIndexOfKey } from "../../../../src/schema/key_format.ts";
import { TakeWrites } from "../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import type { TableInfo } from "../../../../src/schema/types.ts";
import {
  clusterIdOf,
  encodeValue,
  EXPIRE_TS_MAX,
  expireTsOf,
  isTombstone,
  nextSecondSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import { readRole } from "../../../../storage/rows/dup_rows.ts";
import { mergeResult } from "../../../../storage/rows/versions.ts";
import type { TakeOp } from "../../../../storage/rows/write_op.ts";
import { fetchCold } from "../../driver/cold_rows.ts";
import type { ShardHost } from "../../service.ts";
import { answerWith, WRITE_OVERHEAD_BYTES } from "./dup_receiver.ts";
import type { PeerPartitions } from "./peer_table.ts";
import { checkedRows } from "./row_packing.ts";
import { refusedOf } from "./set_aside.ts";
import type { Json } from "../../../rows/json_values.ts";
import { withReply } from "../../../../src/rpc/with_reply.ts";
import type { Replica } from "../../replica.ts";

/** What the taker needs of its shard. */
export interface TakerHost extends Pick<ShardHost, "clock" | "logger"> {
  readonly tableOf: (partition: PartitionId) => TableInfo | undefined;
  /** The replica of a partition, or undefined after the refusal was sent. */
  readonly find: (
    partition: PartitionId,
    call: IncomingCall<never>,
    rights: number,
  ) => Replica | undefined;
  /** Whether the table of a partition takes writes of a cluster that speaks the other protocol. */
  readonly takesFrom: (partition: PartitionId, cluster: number) => boolean;
  /** Whether what can never be taken of that cluster is put aside, so that the rest comes. */
  readonly skipsOf: (partition: PartitionId, cluster: number) => boolean;
  /** @returns The file that has it, durably */
  readonly setAside: (partition: PartitionId, lines: readonly Json[]) => Promise<string>;
  /** Name of a cluster, if its id is known. */
  readonly nameOf: (cluster: number) => string | undefined;
  /** A table of this cluster, by its name. */
  readonly ownTable: (name: string) => PeerPartitions;
  /** Rows of another cluster took the place of others, or were older. */
  readonly merged: (won: number, lost: number) => void;
}

type Request = RequestOf<typeof TakeWrites>;
type Response = ResponseOf<typeof TakeWrites>;

/** What came from a cluster for the partitions of a table that are led here, since the server was started. */
export interface TakenSeries {
  readonly table: TableId;
  readonly cluster: number;
  rows: number;
  /** Messages that were refused: they come again. */
  refused: number;
  /** Writes that can never be taken and were put aside. */
  aside: number;
  /** Age of the newest write of the last message when that came, ms. */
  lagMs: number;
}

/** A reason is logged so often, ms: senders repeat what was refused each second, for ever. */
const TELL_MS = 60_000;
/** Less than the day by which copied rows are backdated, and more than a realistic replication lag. */
const UNDATED_AGE_MS = 12 * 3600 * 1000;

/** See the file comment. One per shard. */
export class WriteTaker {
  readonly #host: TakerHost;
  readonly #tables = new Map<string, PeerPartitions>();
  readonly #series = new Map<string, TakenSeries>();
  readonly #toldAt = new Map<string, number>();

  constructor(host: TakerHost) {
    this.#host = host;
  }

  get series(): TakenSeries[] {
    return [...this.#series.values()];
  }

  register(server: RpcServer): void {
    server.handle(TakeWrites, (request, call) => {
      const find = () => this.#find(request, call);
      const driver = find();
      if (driver === undefined) return;
      const taken = this.#takeWhatCan(driver, request, find).catch((error) => {
        this.#refused(request, error);
        throw error;
      });
      answerWith(call, taken);
    });
  }

  /** A sender without the right to ship comes again, too: that is counted and told as any other refusal. */
  #find(request: Request, call: IncomingCall<Response>): Replica | undefined {
    const judged = withReply<never>(call, {
      reply: () => {},
      fail: (code, detail = "") => {
        if (code === Err.ACL_DENY) this.#refused(request, new StoreError(code, detail));
        call.fail(code, detail);
      },
    });
    return this.#host.find(request.partition, judged, TakeWrites.rights);
  }

  /** Takes a message, but for writes that can never be taken, if those are to be put aside. */
  async #takeWhatCan(
    driver: Replica,
    request: Request,
    find: () => Replica | undefined,
  ): Promise<Response> {
    const refused = refusedOf(request);
    if (refused === undefined) return await this.#take(driver, request, find);
    const { partition, cluster } = request;
    const { reason, lines, rows } = refused;
    if (!this.#host.skipsOf(partition, cluster)) {
      const table = this.#host.tableOf(partition)?.name ?? "TABLE";
      const name = this.#host.nameOf(cluster) ?? "CLUSTER";
      const hint = `set_dup_fail_mode ${table} ${name} skip saves it to a file`;
      throw new StoreError(Err.INVALID_DATA, `${reason}; ${hint}`);
    }
    this.#check(driver, request);
    const taken = await this.#take(driver, { ...request, problem: "", unread: [], rows }, find);
    const file = await this.#host.setAside(partition, lines);
    this.#seriesOf(request).aside += lines.length;
    this.#host.logger.error("Writes from Apache Pegasus were skipped and saved to a file", {
      table: this.#host.tableOf(partition)?.name,
      cluster,
      reason,
      file,
      writes: lines.length,
    });
    return taken;
  }

  async #take(
    driver: Replica,
    request: Request,
    find: () => Replica | undefined,
  ): Promise<Response> {
    const { clock } = this.#host;
    const size = request.rows.length;
    const sent = checkedRows({ packing: "none", size, rows: request.rows }, clock.now().wall);
    // A client there removed no sort keys: refused, it would come again for ever.
    if (sent.length === 0) return { won: 0, lost: 0 };
    this.#check(driver, request);
    if (sent.some(({ value }) => clusterIdOf(value) !== request.cluster)) {
      throw new StoreError(Err.INVALID_DATA, "A row's cluster id differs from that of its message");
    }
    const [own, others]: [StoredRow[], StoredRow[]] = [[], []];
    for (const row of sent) (driver.guard.ownsKey(row.key) ? own : others).push(row);
    if (others.length > 0 && request.isChosen) throw new StoreError(Err.PARENT_PARTITION_MISUSED);
    // Each row is compared with the version that is stored.
    const fetching = fetchCold(driver.engine!, () => own.map(({ key }) => key));
    if (fetching !== undefined) {
      await fetching;
      if (find() !== driver) throw new StoreError(Err.INVALID_STATE);
      this.#check(driver, request);
    }
    const { defaultTtlSeconds } = driver.guard.envs;
    const { wall } = clock.now();
    const rows = request.isExact ? own : own.map((row) => withEnd(row, defaultTtlSeconds, wall));
    const undatedUs = request.isExact ? undefined : Math.floor(wall - UNDATED_AGE_MS) * 1000;
    const parts = await Promise.all([
      ...rows.length === 0 ? [] : [this.#merge(driver, { kind: "take", rows, undatedUs })],
      ...others.length === 0 ? [] : [this.#handOn(driver.partition, request, others)],
    ]);
    this.#count(request, own);
    const sum = (name: "won" | "lost") => parts.reduce((all, part) => all + part[name], 0);
    return { won: sum("won"), lost: sum("lost") };
  }

  /** @throws {StoreError} If the partition cannot take such writes now */
  #check(driver: Replica, { cluster }: Request): void {
    const { engine, partition } = driver;
    if (engine === undefined || !driver.isPrimary) throw new StoreError(Err.INVALID_STATE);
    const role = readRole(engine);
    const isReady = role !== undefined && takesWrites(role) && role.self !== cluster;
    if (isReady && this.#host.takesFrom(partition, cluster)) return;
    const table = this.#host.tableOf(partition)?.name ?? "TABLE";
    throw new StoreError(Err.TRY_AGAIN, this.#whyNot(table, cluster, role?.self));
  }

  /** The sender's configuration has ids of its own, so that a wrong one there is as likely as a missing command here. */
  #whyNot(table: string, cluster: number, self: number | undefined): string {
    const ids = "clusters have the same ids in [duplication-group] there as in add_cluster here";
    if (cluster === self) {
      return `Writes arrive with the id ${cluster}, which is this cluster's: ${ids}`;
    }
    const name = this.#host.nameOf(cluster);
    const known = name === undefined ? `; none has this id here: ${ids}` : "";
    return `Table "${table}" does not accept writes from an Apache Pegasus cluster with the id ` +
      `${cluster}: add_dup ${table} ${name ?? "CLUSTER"} --thrift in${known}`;
  }

  /** @throws {StoreError} */
  async #merge(driver: Replica, op: TakeOp): Promise<Response> {
    const bytes = op.rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const { result } = await driver.propose(op, bytes + WRITE_OVERHEAD_BYTES);
    const { won, lost } = decode(mergeResult, result!, "merge");
    this.#host.merged(won, lost);
    return { won, lost };
  }

  /** Sends rows to the partitions that own them: the other cluster has other partitions, or this one was split since. */
  async #handOn(
    from: PartitionId,
    request: Request,
    rows: readonly StoredRow[],
  ): Promise<Response> {
    const { name } = this.#host.tableOf(from) ?? {};
    if (name === undefined) throw new StoreError(Err.INVALID_STATE);
    let table = this.#tables.get(name);
    if (table === undefined) this.#tables.set(name, table = this.#host.ownTable(name));
    if (table.places === undefined) await table.look();
    const groups = groupByPlace(rows, table.places!);
    const ends = await Promise.allSettled(
      [...groups].map(([{ index }, group]) =>
        table.call(index, TakeWrites, (partition) => {
          return { ...request, partition, rows: encodeBody([], group), isChosen: true };
        })
      ),
    );
    let [won, lost] = [0, 0];
    for (const end of ends) {
      if (end.status === "fulfilled") {
        won += end.value.won;
        lost += end.value.lost;
        continue;
      }
      const { reason } = end;
      const isSplit = reason instanceof StoreError && reason.code === Err.PARENT_PARTITION_MISUSED;
      if (!isSplit) throw reason;
      // The sender has chosen well enough, and repeats it.
      await table.look();
      throw new StoreError(Err.TRY_AGAIN, "The table is being split");
    }
    return { won, lost };
  }

  #seriesOf({ partition, cluster }: Request): TakenSeries {
    const table = tableOf(partition);
    const key = `${table} ${cluster}`;
    let series = this.#series.get(key);
    if (series === undefined) {
      this.#series.set(key, series = { table, cluster, rows: 0, refused: 0, aside: 0, lagMs: 0 });
    }
    return series;
  }

  #count(request: Request, rows: readonly StoredRow[]): void {
    const series = this.#seriesOf(request);
    series.rows += rows.length;
    // What is copied was written at any time.
    if (request.isExact || rows.length === 0) return;
    const newestUs = rows.reduce((us, { value }) => Math.max(us, timestampUsOf(value)), 0);
    if (newestUs === 0) return;
    series.lagMs = Math.max(0, this.#host.clock.now().wall - newestUs / 1000);
  }

  #refused(request: Request, error: unknown): void {
    this.#seriesOf(request).refused++;
    const { code, detail = String(error) } = error as Partial<StoreError>;
    // That another server leads is no news.
    if (code === Err.INVALID_STATE) return;
    const { mono } = this.#host.clock.now();
    const key = `${tableOf(request.partition)} ${request.cluster} ${code}`;
    if (mono - (this.#toldAt.get(key) ?? -Infinity) < TELL_MS) return;
    this.#toldAt.set(key, mono);
    this.#host.logger.warn("Writes from Apache Pegasus are refused; it retries them", {
      table: this.#host.tableOf(request.partition)?.name,
      cluster: request.cluster,
      reason: detail,
    });
  }
}

/** A row without an end gets that of its table, as its own cluster has given it one: from the time of its version on. */
function withEnd(row: StoredRow, ttlSeconds: number, wallMs: number): StoredRow {
  const { key, value } = row;
  if (ttlSeconds === 0 || isTombstone(value) || expireTsOf(value) !== 0) return row;
  const us = timestampUsOf(value);
  const end = Math.min(nextSecondSince2016(us / 1000 || wallMs) + ttlSeconds, EXPIRE_TS_MAX);
  return { key, value: encodeValue(userDataOf(value), end, us, clusterIdOf(value)) };
}

/** Rows by the partition that has them; while a table is split these have two different counts. */
function groupByPlace(
  rows: readonly StoredRow[],
  places: readonly Place[],
): Map<Place, StoredRow[]> {
  const known = new Map(places.map((place) => [`${place.index} ${place.count}`, place]));
  const counts = [...new Set(places.map(({ count }) => count))];
  const groups = new Map<Place, StoredRow[]>();
  for (const row of rows) {
    const names = counts.map((count) => `${partitionIndexOfKey(row.key, count)} ${count}`);
    const place = known.get(names.find((name) => known.has(name)) ?? "");
    if (place === undefined) throw new StoreError(Err.TRY_AGAIN, "The table is being split");
    const group = groups.get(place);
    if (group === undefined) groups.set(place, [row]);
    else group.push(row);
  }
  return groups;
}
