// A table of the cluster as keys of Redis, by the client library: its routes, its repeated tries, its exactly-once writes.
// docs/develop/redis.md.

import { partlyApplied } from "../../src/redis/gateway/errors.ts";
import { withTimeout } from "../../src/base/async.ts";
import { EMPTY, equalBytes, toHex } from "../../src/base/bytes.ts";
import { type PartitionId, partitionId } from "../../src/base/ids.ts";
import { RecentMap } from "../../src/base/recent_map.ts";
import { type Cluster, Err, StoreError, type Table, type TableRow } from "../../src/client/mod.ts";
import { isHidden, keyIn } from "../../src/redis/gateway/kept/hidden_keys.ts";
import type { ScanPlace } from "../../src/redis/gateway/cursors.ts";
import type {
  DatabaseCall,
  DatabaseWatch,
  FoundKey,
  Keyspace,
  Parts,
  ScannedKeys,
  ServedSlots,
  Slots,
  SnapshotRows,
  Suspend,
  TableSize,
  WatchedKey,
} from "../../src/redis/gateway/host.ts";
import { NEEDS_TRANSACTION, versionFrom } from "../../src/client/redis/structures.ts";
import { readyCount, type RouteMap } from "../../src/client/routes/route_map.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { Version } from "../../src/schema/cluster_version.ts";
import { partitionOfSlot, slotOf, slotRanges, SLOTS } from "../../src/schema/key_slots.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { TRANSACTION_KEYS_MAX } from "../../src/schema/messages/transaction_records.ts";
import { isSamePolicy, LEGACY_POLICY } from "../../src/schema/redis_policy.ts";
import { EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import type { CommandCall } from "../../src/redis/evaluator/values/arguments.ts";
import { OK, Refusal, type Reply } from "../../src/redis/evaluator/values/reply.ts";
import { COMMANDS, keysOfCall } from "../../src/redis/evaluator/commands/command_table.ts";
import {
  callIn,
  databaseOfName,
  DATABASES,
  keyOfName,
  storedName,
} from "../../src/redis/evaluator/values/databases.ts";
import { isEventRow } from "../../src/redis/evaluator/formats/event_format.ts";
import { encodeHead, hashKeyFor, keyFrom } from "../../src/redis/evaluator/formats/heads.ts";
import { extraTimeoutMs } from "../../src/client/transactions/groups.ts";
import { isRejected } from "../../src/redis/gateway/execution/transaction.ts";
import { BEHIND_MEMBERS, slotHeads } from "./slot_keys.ts";
import { TableNotifications } from "./table_notifications.ts";
import { metaOrServers } from "./without_meta.ts";
import type { ServedTable } from "../../src/client/routes/known_servers.ts";
import { whenFree } from "./busy_keys.ts";
// Loaded up front, so that no command waits for the import.
import "../../src/client/redis/modules.ts";

/** Keys read from a server at a time: more than a client asks for wait here for its next SCAN. */
const PAGE = 1000;
/** How long they wait since they were read, ms, as rights may be taken away (docs/SECURITY.md); and their bytes at most. */
const AHEAD_MS = 1000;
/** A key of a few bytes takes about so many. */
const KEY_COST = 200;
/** What servers keep for their answer, when they wait for a key. */
const WAIT_SLACK_MS = 500;
/** INFO reuses a count for at least this long. */
const COUNT_MS = 1000;
/** INFO has keys counted anew after so many times as long as that takes: a hundredth of a server's time at most. */
const COUNT_SHARE = 100;
/** A flush of more keys, or of longer names in total, is not one transaction, because its locks would outlast the timeouts of readers. */
const ATOMIC_FLUSH_KEYS_MAX = 10_000;
const ATOMIC_FLUSH_BYTES_MAX = 4 * 1024 * 1024;

/** A shard of a server, as a front in it sees it for one user. */
export interface OwnShard {
  /** "host:port" that cluster clients are sent to. */
  readonly redis: string;
  /** Why the user is not heard any more; "" = he is. */
  readonly refusal: string;
  /** Presents the user's password again, which clears the refusal if it is valid. */
  logIn(): Promise<void>;
  /** Whether it answers for a partition. */
  leads(partition: PartitionId): boolean;
  /** How many others have every write to a partition that it answers for; `undefined`: it does not. */
  copies(partition: PartitionId): number | undefined;
}

/** Keys that were read and not given yet. */
interface Ahead {
  readonly keys: readonly FoundKey[];
  /** There may be more behind them. */
  readonly goesOn: boolean;
  readonly until: number;
}

/** Whether a row is the head of a key that users see. @param database Its database within the table; `undefined` = any */
function isShown({ hashKey, sortKey }: TableRow, database: number | undefined): boolean {
  if (sortKey.length > 0) return false;
  const name = keyFrom(hashKey);
  return !isHidden(name) && (database === undefined || databaseOfName(name) === database);
}

/** Names keys that were read from a place on. */
function aheadOf({ partition, after }: ScanPlace, withType: boolean, database: number): string {
  return `${database} ${partition} ${withType} ${toHex(after!)}`;
}

/** True also for a command in another database, which has a different name. */
function isWrite({ name }: CommandCall): boolean {
  return COMMANDS.get(name)?.access !== "read";
}

/** Whether a command stores strings without options. */
function isPlainSet({ name, args }: CommandCall): boolean {
  return name === "mset" ? args.length % 2 === 0 : name === "set" && args.length === 2;
}

/** The partition of a hash key. */
function partitionOf({ tableId, partitionCount }: RouteMap, hashKey: Uint8Array): PartitionId {
  return partitionId(tableId, partitionIndexOf(hashKey, EMPTY, partitionCount));
}

/** Whether the same keys share a partition under both routes, and the servers accept the same requests. */
function isSameLayout(a: RouteMap, b: RouteMap): boolean {
  return a.partitionCount === b.partitionCount && a.isSlotted === b.isSlotted &&
    a.tableId === b.tableId && a.moves === b.moves && a.clusterVersion === b.clusterVersion &&
    isSamePolicy(a.redisPolicy, b.redisPolicy);
}

/** See the file comment. */
export class ClusterKeyspace implements Keyspace, Slots {
  readonly table: string;
  readonly notifications: TableNotifications;
  /** As of the last command. */
  protected known: RouteMap | undefined;
  protected readonly rows: Table;
  /** Whether scripts may use keys of any partition. */
  protected readonly mayLeave: boolean = true;
  #end = "";
  #parts: Parts | undefined;
  /** What they were made from. */
  #partsRoutes: RouteMap | undefined;
  readonly #cluster: Cluster;
  readonly #shard: OwnShard | undefined;
  /** By {@link aheadOf}. */
  readonly #ahead = new RecentMap<string, Ahead>(threadMemory.caches.scannedKeys);
  /** By database within the table. */
  #counted: readonly TableSize[] | undefined;
  #counting: Promise<readonly TableSize[]> | undefined;
  /** The last count took so long, ms. */
  #countMs = 0;
  /** When it ended, in monotonic ms. */
  #countedAt = -Infinity;
  /** Settles when no question for the replicas is on its way. */
  #replicas: Promise<unknown> = Promise.resolve();
  /** The answer to the next one. */
  #nextReplicas: Promise<number> | undefined;
  /** By partition: how many others had the last write that was answered. 0: another server answered it. */
  readonly #copies = new Map<PartitionId, number>();
  /** Where the last random key was looked for, by database within the table. */
  readonly #random: ScanPlace[] = [];

  /** @param shard Where this front stands, if it is a shard. */
  constructor(cluster: Cluster, table: Table, shard?: OwnShard) {
    this.table = table.name;
    this.rows = table;
    this.#cluster = cluster;
    this.#shard = shard;
    this.notifications = new TableNotifications(cluster, table, this, (key) => this.reports(key));
  }

  /** Whether the keyspace events of a hash key are reported here. */
  protected reports(_hashKey: Uint8Array): boolean {
    return true;
  }

  get slots(): Slots {
    return this;
  }

  parts(): Parts | Promise<Parts> {
    const routes = this.routes();
    return "then" in routes
      ? routes.then((loaded) => this.#partsOf(loaded))
      : this.#partsOf(routes);
  }

  #partsOf(routes: RouteMap): Parts {
    if (this.#parts !== undefined && isSameLayout(this.#partsRoutes!, routes)) return this.#parts;
    const { isSlotted, partitionCount, tableId } = routes;
    const indexOf = (key: Uint8Array): number =>
      isSlotted
        ? partitionOfSlot(slotOf(key), partitionCount)
        : partitionIndexOf(hashKeyFor(key, routes), EMPTY, partitionCount);
    this.#partsRoutes = routes;
    return this.#parts = {
      takesPipelines: (routes.clusterVersion ?? Version.UNKNOWN) >= Version.PIPELINES,
      policy: routes.redisPolicy ?? LEGACY_POLICY,
      of: indexOf,
      isOutdated: () => {
        const current = this.rows.routes;
        return current === undefined || !isSameLayout(routes, current);
      },
      run: (calls, isPipeline, suspend) => {
        let replies = whenFree(
          () => this.rows.structurePart(calls, routes, isPipeline, this.mayLeave),
          suspend,
        );
        if (!isPipeline) {
          replies = replies.then(async (all) =>
            all === NEEDS_TRANSACTION ? (await this.transact(calls, [], suspend))! : all
          );
        }
        if (this.#shard === undefined || !calls.some(isWrite)) return replies;
        return replies.then((all) => {
          this.#wrote(partitionId(tableId, indexOf(calls[0]!.key)));
          return all;
        });
      },
    };
  }

  get isSlotted(): boolean | undefined {
    return this.known?.isSlotted;
  }

  get colocation(): string | undefined {
    return this.known?.colocation;
  }

  get isWhole(): boolean {
    return this.known?.partitionCount === 1;
  }

  /** Why the user is not heard any more; "" = he is. */
  get #refusal(): string {
    return this.#end || (this.#shard?.refusal ?? "");
  }

  /** Refuses everything from now on. */
  end(why: string): void {
    this.#end = why;
  }

  async open(): Promise<void> {
    try {
      await this.routes();
    } catch {
      // Every command asks again.
    }
  }

  /** Where the keys are; as a promise only if meta has to be asked. @throws {StoreError} */
  protected routes(): RouteMap | Promise<RouteMap> {
    const { routes } = this.rows;
    // He would be refused as well, after he has tried his old password at every server.
    if (this.#refusal !== "") {
      // Setting a password revokes the login even if the password stays the same.
      return Promise.resolve(this.#shard?.logIn()).then(() => {
        if (this.#refusal === "") return this.routes();
        throw new StoreError(Err.UNAUTHENTICATED, this.#refusal);
      });
    }
    if (routes !== undefined) return this.known = routes;
    return this.rows.loadRoutes().then((loaded) => this.known = loaded);
  }

  async #hashKeyOf(key: Uint8Array): Promise<Uint8Array> {
    return hashKeyFor(key, await this.routes());
  }

  run(
    key: Uint8Array,
    calls: readonly CommandCall[],
    watched: readonly WatchedKey[] = [],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined> {
    const routes = this.routes();
    return "then" in routes
      ? routes.then((loaded) => this.#run(loaded, key, calls, watched, suspend))
      : this.#run(routes, key, calls, watched, suspend);
  }

  async transact(
    calls: readonly CommandCall[],
    watched: readonly WatchedKey[] = [],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined> {
    const routes = await this.routes();
    const replies = await whenFree(() => this.rows.structuresApart(calls, watched), suspend).catch(
      (error) => {
        const isDenied = error instanceof StoreError && error.code === Err.ACL_DENY;
        if (!isDenied || watched.length > 0 || !calls.every(isPlainSet)) throw error;
        return this.#setAll(routes, calls);
      },
    );
    this.#wroteKeys(routes, calls.flatMap(keysOfCall));
    return replies;
  }

  async snapshot(keys: readonly Uint8Array[], withOthers: boolean): Promise<SnapshotRows> {
    const routes = await this.routes();
    return await this.rows.snapshotStructures(
      keys,
      (index) => withOthers && this.lists(routes, index),
    );
  }

  /** Whether commands on the whole table include a partition. */
  protected lists(_routes: RouteMap, _index: number): boolean {
    return true;
  }

  async tryTransact(calls: readonly CommandCall[]): Promise<readonly Reply[] | undefined> {
    const routes = await this.routes();
    const { hasTransactions, limitsRequests } = routes.redisPolicy ?? LEGACY_POLICY;
    // A partition without a primary would keep the keys of the other partitions locked.
    if (!hasTransactions || limitsRequests || readyCount(routes) < routes.partitionCount) {
      return undefined;
    }
    const replies = await this.rows.structuresApart(calls, [], undefined, true);
    if (this.#shard !== undefined) this.#wroteKeys(routes, calls.flatMap(keysOfCall));
    return replies;
  }

  #wroteKeys(routes: RouteMap, keys: readonly Uint8Array[]): void {
    if (this.#shard === undefined) return;
    for (const key of keys) this.#wrote(partitionOf(routes, hashKeyFor(key, routes)));
  }

  /** Stores strings in one transaction that reads nothing. Servers of earlier builds refuse every read of a write-only user. */
  async #setAll(routes: RouteMap, calls: readonly CommandCall[]): Promise<readonly Reply[]> {
    const words = calls.flatMap(({ args }) => args);
    const writes = words.filter((_, i) => i % 2 === 0).map((key, i) => {
      const value = encodeHead({ type: "string", expireMs: 0, value: words[2 * i + 1]! });
      const changes = [{ put: EMPTY, value }];
      return { table: this.table, hashKey: hashKeyFor(key, routes), changes };
    });
    const keys = new Set(writes.map(({ hashKey }) => toHex(hashKey))).size;
    if (keys > TRANSACTION_KEYS_MAX) {
      throw new StoreError(
        Err.INVALID_DATA,
        `A transaction has at most ${TRANSACTION_KEYS_MAX} keys`,
      );
    }
    await this.#cluster.write(writes).catch((error) => {
      const isDenied = error instanceof StoreError && error.code === Err.ACL_DENY;
      if (!isDenied || calls.some(({ name }) => name !== "mset")) throw error;
      // Servers of earlier versions require `read` too. MSET is then sent key by key, which tells whether the user may write.
      throw new StoreError(Err.OPERATION_DISABLED, error.detail, { cause: error });
    });
    return calls.map(() => OK);
  }

  async transactAcross(
    calls: readonly DatabaseCall[],
    watched: readonly DatabaseWatch[] = [],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined> {
    const routes = await this.routes();
    const placeOf = (keyspace: Keyspace) => {
      const { rows: table } = (keyspace.base ?? keyspace) as ClusterKeyspace;
      return { table, database: keyspace.number ?? 0 };
    };
    const placed = calls.map(({ keyspace, name, args, rowsMax, transfer, isFlush, databases }) => {
      const { table, database } = placeOf(keyspace);
      const call = {
        ...callIn(database, { name, args, rowsMax }),
        table,
        adds: isFlush ? (hashKey: Uint8Array) => keyIn(database, hashKey) : undefined,
        databases: databases &&
          Array.from(databases, ([number, other]) => ({ number, ...placeOf(other) })),
      };
      if (transfer === undefined) return call;
      const target = placeOf(transfer.keyspace);
      const [from, to] = [
        storedName(database, transfer.from),
        storedName(target.database, transfer.to),
      ];
      return { ...call, transfer: { ...transfer, from, to, table: target.table } };
    });
    const seen = watched.map(({ keyspace, key, seen }) => {
      const { table, database } = placeOf(keyspace);
      return { table, key: storedName(database, key), seen };
    });
    const replies = await whenFree(() => this.rows.structuresApart(placed, seen), suspend);
    this.#wroteKeys(routes, placed.filter(({ table }) => table === this.rows).flatMap(keysOfCall));
    return replies;
  }

  async #run(
    routes: RouteMap,
    key: Uint8Array,
    calls: readonly CommandCall[],
    watched: readonly WatchedKey[],
    suspend: Suspend | undefined,
  ): Promise<readonly Reply[] | undefined> {
    const hashKey = hashKeyFor(key, routes);
    const replies = await whenFree(() =>
      this.rows.structure(
        hashKey,
        calls,
        watched,
        undefined,
        true,
        this.mayLeave,
      ), suspend);
    if (replies === NEEDS_TRANSACTION) return await this.transact(calls, watched, suspend);
    this.#wrote(partitionOf(routes, hashKey));
    return replies;
  }

  /** A write was answered. */
  #wrote(partition: PartitionId): void {
    if (this.#shard !== undefined) this.#copies.set(partition, this.#shard.copies(partition) ?? 0);
  }

  async waitFor(
    keys: readonly Uint8Array[],
    ms: number,
    seen?: readonly (Uint8Array | undefined)[],
    reads: readonly CommandCall[] = [],
  ): Promise<readonly Reply[] | void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const over = new Promise<void>((resolve) => timer = setTimeout(resolve, ms));
    // An attempt has a third of the whole time, and servers answer a little before its end.
    const timeoutMs = Math.ceil(3 * (ms + WAIT_SLACK_MS));
    const there = Promise.all(keys.map((key) => this.#hashKeyOf(key)))
      .then((hashKeys) =>
        reads.length === 0
          ? this.rows.awaitStructure(hashKeys, { timeoutMs }, seen, seen === undefined)
          : this.rows.readStructureOnChange(hashKeys, seen ?? [], reads, { timeoutMs })
      );
    // False: the server waited as long as it could. What fails shows when the command is tried again.
    const found = await Promise.race([over, there.catch(() => false)]);
    if (found === false) await over;
    clearTimeout(timer);
    return typeof found === "object" ? found : undefined;
  }

  async *changes(database = 0): AsyncGenerator<Uint8Array | "live" | "late"> {
    for await (const change of this.rows.changes()) {
      if (!("hashKey" in change)) yield change.isLate === true ? "late" : "live";
      else if (!isEventRow(change.sortKey)) {
        const name = keyFrom(change.hashKey);
        if (databaseOfName(name) === database) yield keyOfName(name);
      }
    }
  }

  async watch(key: Uint8Array, tracksAbsence = false): Promise<WatchedKey> {
    const hashKey = await this.#hashKeyOf(key);
    return { key, seen: await this.rows.watchStructure(hashKey, undefined, tracksAbsence) };
  }

  async scan(
    place: ScanPlace,
    count: number,
    withType: boolean,
    database = 0,
  ): Promise<ScannedKeys> {
    const found = this.#takeAhead(place, withType, database) ??
      await this.#read(place, withType, database);
    if (found === undefined) return { keys: undefined, next: undefined };
    const keys = found.keys.slice(0, count);
    const rest = found.keys.slice(count);
    const next = rest.length > 0 || found.goesOn ? keys.at(-1)?.key : undefined;
    if (rest.length > 0) {
      const bytes = rest.reduce((sum, { key }) => sum + key.length + KEY_COST, 0);
      const name = aheadOf({ ...place, after: next }, withType, database);
      this.#ahead.set(name, { ...found, keys: rest }, bytes);
    }
    return { keys, next };
  }

  #takeAhead(place: ScanPlace, withType: boolean, database: number): Ahead | undefined {
    if (place.after === undefined) return undefined;
    const name = aheadOf(place, withType, database);
    const found = this.#ahead.get(name);
    this.#ahead.delete(name);
    return found !== undefined && found.until > performance.now() ? found : undefined;
  }

  /** Reads a page of a partition; `undefined` = there is no such partition. */
  async #read(place: ScanPlace, withType: boolean, database: number): Promise<Ahead | undefined> {
    const until = performance.now() + AHEAD_MS;
    // Queries to meta are paced, so only two pages make one: the table may have been replaced before a scan, or split before its end.
    const isFirst = place.partition === 0 && place.after === undefined;
    if (isFirst || place.partition >= (await this.routes()).partitionCount) {
      await this.rows.loadRoutes(true);
    }
    try {
      for await (const { heads } of this.#heads(place, database)) {
        const found = await Promise.all(heads.map((row) => this.#found(row, withType)));
        const keys = found.filter((key) => key !== undefined);
        if (keys.length > 0) return { keys, goesOn: true, until };
      }
    } catch (error) {
      const isEnd = error instanceof StoreError && error.code === Err.INVALID_ARGUMENT;
      if (isEnd) return undefined;
      throw error;
    }
    return { keys: [], goesOn: false, until };
  }

  /**
   * First rows of keys, from a place on to the end of its partition. The rows of a
   * large collection, and what is left of one that has ended, are passed over.
   */
  async *#heads(
    { partition, after }: ScanPlace,
    database?: number,
  ): AsyncGenerator<{ readonly heads: readonly TableRow[] }> {
    let behind = after && await this.#hashKeyOf(after);
    for (let isOver = false; !isOver;) {
      const scan = this.rows.scanKnownPartitions({
        partitions: [partition],
        batchSize: PAGE,
        noValue: true,
        returnExpireTs: true,
        ...(behind === undefined ? {} : { after: { hashKey: behind, sortKey: BEHIND_MEMBERS } }),
      });
      isOver = true;
      for await (const rows of scan.batches()) {
        const last = rows.at(-1)!;
        yield { heads: rows.filter((row) => isShown(row, database)) };
        if (last.sortKey.length === 0 || !equalBytes(rows[0]!.hashKey, last.hashKey)) continue;
        behind = last.hashKey.slice();
        isOver = false;
        break;
      }
    }
  }

  /** A key by its first row; `undefined` if its time has come, which rows know by whole seconds only. */
  async #found(
    { hashKey, expireTs = 0 }: TableRow,
    withType: boolean,
  ): Promise<FoundKey | undefined> {
    const key = keyFrom(hashKey).slice();
    const endsNow = expireTs !== 0 && (expireTs + EPOCH_2016_SECONDS - 1) * 1000 <= this.rows.now();
    if (!withType && !endsNow) return { key, type: "" };
    const [type] = (await this.run(key, [{ name: "type", args: [key] }]))!;
    // What cannot be read is shown, so that a user looks at it.
    if (type?.kind !== "simple") return { key, type: "" };
    return type.text === "none" ? undefined : { key, type: withType ? type.text : "" };
  }

  async randomKey(database = 0): Promise<Uint8Array | undefined> {
    // Another page each time, over the whole table, and one of its keys.
    for (let isAnew = false;;) {
      const place = this.#random[database] ?? { partition: 0, after: undefined };
      const { keys, next } = await this.scan(place, PAGE, false, database);
      const { partition } = place;
      if (keys === undefined) {
        if (isAnew) return undefined;
        isAnew = true;
        this.#random[database] = { partition: 0, after: undefined };
        continue;
      }
      this.#random[database] = next === undefined
        ? { partition: partition + 1, after: undefined }
        : { partition, after: next };
      if (keys.length > 0) return keys[Math.floor(Math.random() * keys.length)]!.key;
    }
  }

  async count(database = 0): Promise<number> {
    // A count that is already running may have passed a key that the caller has written since.
    await Promise.allSettled([this.#counting]);
    return (await this.#countAnew())[database]!.keys;
  }

  async size(waitMs: number, database = 0): Promise<TableSize | undefined> {
    const age = performance.now() - this.#countedAt;
    if (age > Math.max(COUNT_MS, COUNT_SHARE * this.#countMs)) {
      await withTimeout(this.#countAnew().catch(() => undefined), waitMs);
    }
    return this.#counted?.[database];
  }

  #countAnew(): Promise<readonly TableSize[]> {
    return this.#counting ??= this.#count().finally(() => this.#counting = undefined);
  }

  /** One pass counts all databases of the table. */
  async #count(): Promise<readonly TableSize[]> {
    const startedAt = performance.now();
    const sums = Array.from({ length: DATABASES }, () => ({ keys: 0, expires: 0, ttlSeconds: 0 }));
    const count = async (partition: number) => {
      for await (const { heads } of this.#heads({ partition, after: undefined })) {
        for (const { hashKey, expireTs = 0 } of heads) {
          const sum = sums[databaseOfName(keyFrom(hashKey))]!;
          sum.keys++;
          if (expireTs === 0) continue;
          sum.expires++;
          sum.ttlSeconds += Math.max(0, expireTs + EPOCH_2016_SECONDS - this.rows.now() / 1000);
        }
      }
    };
    await Promise.all((await this.partitions()).map(count));
    this.#countedAt = performance.now();
    this.#countMs = this.#countedAt - startedAt;
    const at = this.rows.now();
    return this.#counted = sums.map(({ keys, expires, ttlSeconds }) => {
      return { keys, expires, ttlMs: Math.round(1000 * ttlSeconds / Math.max(1, expires)), at };
    });
  }

  /** Those that are read for the whole table. */
  protected async partitions(): Promise<number[]> {
    const { routes } = await this.rows.loadRoutes(true);
    return routes.map((_, index) => index);
  }

  async writtenAt(key: Uint8Array): Promise<number | undefined> {
    const { seen } = await this.watch(key);
    return seen && versionFrom(seen) / 1000;
  }

  async bytesOf(key: Uint8Array): Promise<number | undefined> {
    const hashKey = await this.#hashKeyOf(key);
    const { rows, complete } = await this.rows.multiGet(hashKey, { countMax: PAGE });
    if (rows[0]?.sortKey.length !== 0) return undefined;
    let bytes = 0;
    for (const { sortKey, value } of rows) bytes += hashKey.length + sortKey.length + value.length;
    if (complete) return bytes;
    // The others are taken to be as large.
    const all = await this.rows.sortKeyCount(hashKey);
    return Math.round(bytes / rows.length * Math.max(all, rows.length));
  }

  async served(): Promise<readonly ServedSlots[]> {
    const { isSlotted, partitionCount, routes } = this.known = await this.rows.loadRoutes(true);
    if (!isSlotted) {
      const isServed = routes.every(({ primary }) => primary !== "");
      return [{ first: 0, last: SLOTS - 1, address: "", isServed }];
    }
    return slotRanges(partitionCount).map(({ first, last, partition }) => {
      const { redis: address, primary } = routes[partition]!;
      return { first, last, address, isServed: primary !== "" };
    });
  }

  async keysIn(slot: number, count: number): Promise<readonly Uint8Array[]> {
    const { isSlotted, partitionCount } = await this.routes();
    if (!isSlotted) {
      throw new Refusal(`ERR the keys of table "${this.table}" are not placed by slots`);
    }
    const keys: Uint8Array[] = [];
    if (count === 0) return keys;
    for await (const row of slotHeads(this.rows, slot, partitionCount)) {
      const found = isShown(row, 0) ? await this.#found(row, false) : undefined;
      if (found !== undefined && keys.push(found.key) === count) break;
    }
    return keys;
  }

  /** Who asks while meta is asked shares the next question: this one may be older than his writes. */
  replicas(enough: number): Promise<number> {
    const here = this.#copiesHere();
    if (here !== undefined && here >= enough) return Promise.resolve(here);
    return this.#nextReplicas ??= this.#replicas.then(() => {
      this.#nextReplicas = undefined;
      const replicas = this.#askReplicas();
      this.#replicas = replicas.catch(() => {});
      return replicas;
    });
  }

  /** Copies of all that was written through this front, as far as its shard knows; `undefined`: nothing was. */
  #copiesHere(): number | undefined {
    let fewest: number | undefined;
    for (const [partition, then] of this.#copies) {
      // Who has joined since has everything from before.
      const copies = this.#shard!.copies(partition) ?? then;
      fewest = Math.min(copies, fewest ?? copies);
    }
    return fewest;
  }

  async #askReplicas(): Promise<number> {
    const { admin, servers } = this.#cluster;
    const { partitions } = await metaOrServers<Pick<ServedTable, "partitions">>(
      () => admin.tableConfig(this.table),
      () => servers.find({ table: this.table, tableId: 0 }),
    );
    return Math.min(...partitions.map(({ secondaries }) => secondaries.length));
  }

  async clear(isWholeTable = false, database = 0): Promise<void> {
    const { tableId } = await this.routes();
    // A table without keys asks for the right, too: this row is nowhere.
    await this.rows.del(await this.#hashKeyOf(EMPTY), BEHIND_MEMBERS);
    const listed: Uint8Array[] = [];
    let [bytes, hasBegun] = [0, false];
    const deleteEach = async (hashKeys: Uint8Array[]): Promise<void> => {
      hasBegun = true;
      while (hashKeys.length > 0) {
        await Promise.all(hashKeys.splice(-PAGE).map((hashKey) => this.rows.del(hashKey, "")));
      }
    };
    const visit = async (partition: number): Promise<void> => {
      const first = { partition, after: undefined };
      for await (const { heads } of this.#heads(first, isWholeTable ? undefined : database)) {
        for (const { hashKey } of heads) {
          listed.push(hashKey.slice());
          bytes += hashKey.length;
        }
        const isLarge = listed.length > ATOMIC_FLUSH_KEYS_MAX || bytes > ATOMIC_FLUSH_BYTES_MAX;
        if (hasBegun || isLarge) await deleteEach(listed.splice(0));
      }
    };
    const partitions = await this.partitions();
    try {
      // No partition may go on deleting after the reply.
      for (const result of await Promise.allSettled(partitions.map(visit))) {
        if (result.status === "rejected") throw result.reason;
      }
      if (listed.length > 0 && !await this.#deleteTogether(listed, bytes)) await deleteEach(listed);
      for (const partition of partitions) this.#wrote(partitionId(tableId, partition));
    } catch (error) {
      throw hasBegun ? partlyApplied(error) : error;
    } finally {
      this.#ahead.clear();
      this.#counted = undefined;
      this.#countedAt = -Infinity;
    }
  }

  /** @returns False if no transaction is possible, and nothing was deleted. */
  async #deleteTogether(hashKeys: readonly Uint8Array[], bytes: number): Promise<boolean> {
    const parts = hashKeys.map((hashKey) => ({
      table: this.table,
      hashKey,
      changes: [{ remove: EMPTY }],
    }));
    const timeoutMs = Math.ceil(this.rows.timeoutMs + extraTimeoutMs(hashKeys.length, bytes));
    try {
      await this.#cluster.write(parts, { timeoutMs });
      return true;
    } catch (error) {
      if (isRejected(error)) return false;
      throw error;
    }
  }
}
