// Implements the gateway's `Keyspace` for one table with the client library, which provides routing, retries and exactly-once
// writes. It routes commands itself, and delegates listing, counting, flushing and WAIT to the files beside it.

import { EMPTY, latin, toHex } from "../../src/base/bytes.ts";
import { NO_NODE, type PartitionId, partitionId } from "../../src/base/ids.ts";
import { type Cluster, Err, StoreError, type Table } from "../../src/client/mod.ts";
import { keyIn } from "../../src/redis/gateway/kept/hidden_keys.ts";
import type { ScanPlace } from "../../src/redis/gateway/cursors.ts";
import type {
  DatabaseCall,
  DatabaseWatch,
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
import { NEEDS_TRANSACTION } from "../../src/client/redis/structures.ts";
import { readyCount, type RouteMap } from "../../src/client/routes/route_map.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { partitionOfSlot, slotOf, slotRanges, SLOTS } from "../../src/schema/key_slots.ts";
import { TRANSACTION_KEYS_MAX } from "../../src/schema/messages/transaction_records.ts";
import { isSamePolicy } from "../../src/schema/redis_policy.ts";
import type { CommandCall } from "../../src/redis/evaluator/values/arguments.ts";
import { OK, Refusal, type Reply } from "../../src/redis/evaluator/values/reply.ts";
import { COMMANDS, keysOfCall } from "../../src/redis/evaluator/commands/command_table.ts";
import {
  callIn,
  databaseOfName,
  keyOfName,
  storedName,
} from "../../src/redis/evaluator/values/databases.ts";
import { isEventRow } from "../../src/redis/evaluator/formats/event_format.ts";
import { encodeHead, hashKeyFor, keyFrom } from "../../src/redis/evaluator/formats/heads.ts";
import { BEHIND_MEMBERS, slotHeads } from "./slot_keys.ts";
import { TableNotifications } from "./table_notifications.ts";
import type { DisplacedKeys } from "./displaced_keys.ts";
import { flushKeys } from "./flush.ts";
import { KeyCounts } from "./key_counts.ts";
import { isShown, KeyListing, PAGE } from "./key_listing.ts";
import { WriteCopies } from "./write_copies.ts";
import { whenFree } from "./busy_keys.ts";
import { hasCode } from "../../src/base/errors.ts";
// Loaded up front, so that no command waits for the import.
import "../../src/client/redis/modules.ts";

/** What servers keep for their answer, when they wait for a key. */
const WAIT_SLACK_MS = 500;
const FIRST_PLACE: ScanPlace = { partition: 0, after: undefined };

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

/** Whether the same keys share a partition under both routes, and commands run in the same way. */
function isSameLayout(a: RouteMap, b: RouteMap): boolean {
  return a.partitionCount === b.partitionCount && a.isSlotted === b.isSlotted &&
    a.tableId === b.tableId && a.moves === b.moves &&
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
  readonly #displaced: DisplacedKeys | undefined;
  readonly #listing: KeyListing;
  readonly #counts: KeyCounts;
  readonly #copies: WriteCopies;
  /** Where the last random key was looked for, by database within the table. */
  readonly #random: ScanPlace[] = [];

  /** @param shard Where this front stands, if it is a shard. */
  constructor(cluster: Cluster, table: Table, shard?: OwnShard, displaced?: DisplacedKeys) {
    this.table = table.name;
    this.rows = table;
    this.#cluster = cluster;
    this.#shard = shard;
    this.#displaced = displaced;
    this.#listing = new KeyListing(
      table,
      () => this.routes(),
      (key, calls) => this.run(key, calls),
    );
    this.#counts = new KeyCounts(table, this.#listing, () => this.partitions());
    this.#copies = new WriteCopies(cluster, table.name, shard);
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
      policy: routes.redisPolicy,
      serversOf: (keys, isWrite) => {
        // The members of a partition change without a new layout.
        const current = this.rows.routes ?? routes;
        const servers = new Set<string>();
        for (const index of new Set(keys.map(indexOf))) {
          const members = current.routes[index]?.members ?? [];
          // A partition without a primary must not be taken for one that needs nothing else.
          if (current.routes[index]?.primary === NO_NODE) servers.add(String(index));
          for (const member of isWrite ? members : members.slice(0, 1)) servers.add(member);
        }
        return [...servers].sort().join();
      },
      count: partitionCount,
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
          this.#copies.wrote(partitionId(tableId, indexOf(calls[0]!.key)));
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

  /** Where the keys are; as a promise only if the cluster has to be asked. @throws {StoreError | Refusal} */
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
    const checking = this.#displaced?.check();
    if (checking !== undefined) return checking.then(() => this.routes());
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
        const isDenied = hasCode(error, Err.ACL_DENY);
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
    const { hasTransactions, limitsRequests } = routes.redisPolicy;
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
    for (const key of keys) this.#copies.wrote(partitionOf(routes, hashKeyFor(key, routes)));
  }

  /** Stores strings in one transaction that reads nothing. */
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
    await this.#cluster.write(writes);
    return calls.map(() => OK);
  }

  async transactAcross(
    calls: readonly DatabaseCall[],
    watched: readonly DatabaseWatch[] = [],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined> {
    const routes = await this.routes();
    const used = new Set<ClusterKeyspace>();
    const placeOf = (keyspace: Keyspace) => {
      const base = (keyspace.base ?? keyspace) as ClusterKeyspace;
      used.add(base);
      return { table: base.rows, database: keyspace.number ?? 0 };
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
    for (const one of used) await one.#displaced?.check();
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
    this.#copies.wrote(partitionOf(routes, hashKey));
    return replies;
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

  async checkWritePermission(key: Uint8Array): Promise<void> {
    await this.rows.watchStructure(await this.#hashKeyOf(key), undefined, false, "write");
  }

  scan(place: ScanPlace, count: number, withType: boolean, database = 0): Promise<ScannedKeys> {
    return this.#listing.scan(place, count, withType, database);
  }

  /** Draws from the next {@link PAGE} keys of a scan that goes around the table, so that all keys are offered equally often. */
  async randomKey(database = 0): Promise<Uint8Array | undefined> {
    let place = this.#random[database] ?? FIRST_PLACE;
    const window = new Map<string, Uint8Array>();
    // A scan that starts within the table passes its end once before it has seen all keys.
    for (let ends = place === FIRST_PLACE ? 1 : 2; window.size < PAGE && ends > 0;) {
      // A smaller count would leave keys that were read ahead, and may have been deleted by the next call.
      const { keys } = await this.scan(place, PAGE, false, database);
      const taken = keys?.slice(0, PAGE - window.size) ?? [];
      for (const { key } of taken) window.set(latin(key), key);
      const next = taken.at(-1)?.key;
      if (keys === undefined) ends--;
      place = keys === undefined
        ? FIRST_PLACE
        : { partition: place.partition + Number(next === undefined), after: next };
    }
    this.#random[database] = window.size < PAGE ? FIRST_PLACE : place;
    const [chance] = crypto.getRandomValues(new Uint32Array(1));
    return [...window.values()][chance! % window.size];
  }

  count(database = 0): Promise<number> {
    return this.#counts.count(database);
  }

  size(waitMs: number, database = 0): Promise<TableSize | undefined> {
    return this.#counts.size(waitMs, database);
  }

  /** Those that are read for the whole table. */
  protected async partitions(): Promise<number[]> {
    const { routes } = await this.rows.loadRoutes(true);
    return routes.map((_, index) => index);
  }

  async bytesOf(key: Uint8Array): Promise<number | undefined> {
    const hashKey = await this.#hashKeyOf(key);
    const { rows, complete } = await this.rows.multiGet(hashKey, { countMax: PAGE, stored: true });
    if (rows[0]?.sortKey.length !== 0) return undefined;
    let bytes = 0;
    for (const { sortKey, value } of rows) bytes += hashKey.length + sortKey.length + value.length;
    if (complete) return bytes;
    // The others are taken to be as large.
    const all = await this.rows.scan(hashKey, { stored: true }).count();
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
      const found = isShown(row, 0, { isSlotted })
        ? (await this.#listing.found([row], false))[0]
        : undefined;
      if (found !== undefined && keys.push(found.key) === count) break;
    }
    return keys;
  }

  replicas(enough: number): Promise<number> {
    return this.#copies.replicas(enough);
  }

  async clear(isWholeTable = false, database = 0): Promise<void> {
    const { tableId } = await this.routes();
    // A table without keys asks for the right, too: this row is nowhere.
    await this.rows.del(await this.#hashKeyOf(EMPTY), BEHIND_MEMBERS);
    const partitions = await this.partitions();
    const only = isWholeTable ? undefined : database;
    const pages = partitions.map((partition) =>
      this.#listing.heads({ partition, after: undefined }, only)
    );
    try {
      await flushKeys(this.#cluster, this.rows, pages);
      for (const partition of partitions) this.#copies.wrote(partitionId(tableId, partition));
    } finally {
      this.#listing.forget();
      this.#counts.forget();
    }
  }
}
