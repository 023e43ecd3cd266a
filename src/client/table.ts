// The data operations of one table. Each method checks its arguments, names the partition by its key and
// hands one call to the executor; what an operation does is specified in docs/reference/data-operations.md, how it is
// repeated in docs/develop/client-typescript.md. Keys and values may be bytes or text, results are always bytes. Invariant: what
// returns a promise never throws.

import { equalBytes } from "../base/bytes.ts";
import { decodeKey, encodeKey } from "../schema/key_format.ts";
import { encodeBody } from "../schema/mutation_body.ts";
import { encodeValue } from "../schema/value_format.ts";
import { abortable, toSignal } from "./abort.ts";
import { batchGet } from "./batch_get.ts";
import { TRANSACTION_BYTES_MAX, WRITE_BYTES_MAX } from "../schema/messages/write_size.ts";
import { type BatchRow, batchSet, toRawRow } from "./batch_set.ts";
import * as specs from "./calls/call_specs.ts";
import { Call, type CallSpec, type TableState, type Target } from "./calls/call.ts";
import type { Executor } from "./calls/execute.ts";
import { correctTtls } from "./calls/ttl_correction.ts";
import type { TableCall, TableWatch } from "./redis/table_set.ts";
import type { Reply } from "./redis/structures.ts";
import { invalidArgument } from "./failures.ts";
import { LIST_OPTIONS, type ListOptions, type ListPage, listPage, type Page } from "./list.ts";
import { LIST_ALL_OPTIONS, type ListAllOptions, listTablePage } from "./list_all.ts";
import { checkOptions, needOptions } from "./option_names.ts";
import { Err, StoreError } from "../base/errors.ts";
import { ANY_AGE, type Data, type MultiGetResult, type StaleHead } from "./options.ts";
import {
  bytesOf,
  CONDITIONAL_ROW,
  type ExchangeOptions,
  MULTI_DEL_RANGE_OPTIONS,
  MULTI_GET_RANGE,
  partlyDone,
  READ_OPTIONS,
  ROW_READ_OPTIONS,
  SET_OPTIONS,
  SORT_KEY_RANGE,
  toExpireTs,
  toGroupKey,
  toHashKey,
  toHedgeMs,
  toStaleHead,
  toTimeoutMs,
  WRITE_OPTIONS,
} from "./options.ts";
import type {
  CallOptions,
  Check,
  CheckOutcome,
  ConditionalRow,
  MultiDelRangeOptions,
  MultiGetRange,
  Mutate,
  ReadOptions,
  RowReadOptions,
  SetOptions,
  SortKeyRange,
  SortKeyRow,
  TableDefaults,
  TableRow,
  WriteOptions,
} from "./options.ts";
import { countParts, readParts } from "./range_parts.ts";
import { readWhole } from "./whole_read.ts";
import * as requests from "./calls/requests.ts";
import {
  checkFullScan,
  FULL_SCAN_OPTIONS,
  fullScanParts,
  HASH_SCAN_OPTIONS,
  hashScanPart,
  type ScanPart,
} from "./scan_plan.ts";
import type { FullScanOptions, ScanOptions } from "./scan_plan.ts";
import { Scan } from "./scanner.ts";
import { type ChangeFeed, type ChangesOptions, openFeed } from "./feed/changes.ts";
import { withRedis } from "./redis/loader.ts";
import type { RedisSupport } from "./redis/support.ts";
import type { RouteMap } from "./routes/route_map.ts";
import { StructureTable } from "./redis/structure_table.ts";
import type { ApartCommands } from "./redis/cross_partition.ts";
import { extraTimeoutMs } from "./transactions/groups.ts";
import type { Transactions } from "./transactions/workspace.ts";
import type { ZstdValues } from "./zstd_values.ts";
import type { TableSnapshot } from "./redis/table_snapshot.ts";

/** Most sort keys removed by one request of multiDelRange. */
const DELETE_CHUNK = 100;
const CLEAR_TTL = -1;
/** Partitions that a scan of the whole table reads at the same time, by default. */
const PARALLEL = 4;

/**
 * A table without a codec, as `cluster.table(name)` returns it. It takes keys and values as
 * strings or bytes, and returns bytes.
 */
export class Table extends StructureTable {
  /** Name of the table. */
  readonly name: string;
  /**
   * For code that was given tables alone, and changes rows of several at one moment. Absent where values are compressed:
   * transactions store them as they are given.
   * @internal
   */
  readonly cluster: Transactions | undefined;
  readonly #executor: Executor;
  readonly #apart: (redis: RedisSupport) => ApartCommands;
  readonly #state: TableState;
  readonly #defaults: TableDefaults;
  readonly #zstd: ZstdValues | undefined;

  /**
   * @param zstd Present if values are compressed.
   *
   * @internal
   */
  constructor(
    cluster: Transactions,
    executor: Executor,
    apart: (redis: RedisSupport) => ApartCommands,
    state: TableState,
    defaults: TableDefaults,
    zstd: ZstdValues | undefined,
  ) {
    super();
    this.name = state.name;
    this.cluster = zstd === undefined ? cluster : undefined;
    this.#executor = executor;
    this.#apart = apart;
    this.#state = state;
    this.#defaults = defaults;
    this.#zstd = zstd;
  }

  /** The default timeout of its calls in milliseconds. */
  get timeoutMs(): number {
    return this.#defaults.timeoutMs;
  }

  // ---- one row --------------------------------------------------------------------------------------

  /** Returns the value of a row, or `undefined` if the row does not exist. */
  get(hashKey: Data, sortKey: Data, options?: ReadOptions): Promise<Uint8Array | undefined> {
    return requests.rejecting(() => {
      checkOptions("get", options, READ_OPTIONS);
      const target = requests.rowTarget(this.#executor.slab, hashKey, sortKey, options);
      const { key } = target;
      const stored = this.read(
        specs.GET,
        ({ stale, stalenessMaxMs }) => ({ partition: 0, stale, key, stalenessMaxMs }),
        target,
        options,
      );
      const zstd = this.#zstd;
      return zstd === undefined ? stored : stored.then((value) => value && zstd.unpack(value));
    });
  }

  /**
   * Returns the remaining TTL of a row in seconds, -1 if it has no TTL, or `undefined` if the row
   * does not exist.
   */
  async ttl(hashKey: Data, sortKey: Data, options?: ReadOptions): Promise<number | undefined> {
    checkOptions("ttl", options, READ_OPTIONS);
    const target = requests.rowTarget(this.#executor.slab, hashKey, sortKey, options);
    const { key } = target;
    return this.read(specs.TTL, (head) => ({ partition: 0, ...head, key }), target, options);
  }

  /** Returns whether a row exists. */
  async exist(hashKey: Data, sortKey: Data, options?: ReadOptions): Promise<boolean> {
    checkOptions("exist", options, READ_OPTIONS);
    return await this.ttl(hashKey, sortKey, options) !== undefined;
  }

  /**
   * Stores a row, replacing its value and its TTL.
   *
   * @param value No write copies its bytes, so they must not change before the promise settles.
   */
  set(hashKey: Data, sortKey: Data, value: Data, options?: SetOptions): Promise<void> {
    return requests.rejecting(() => {
      checkOptions("set", options, SET_OPTIONS);
      const { slab } = this.#executor;
      const target = requests.rowTarget(slab, hashKey, sortKey);
      const { key } = target;
      const expireTs = this.#expireTs(options?.ttl);
      const request = requests.putRequest(key, slab.bytes(this.#stored(value)), expireTs);
      return this.write(specs.PUT, request, target, options);
    });
  }

  /** Removes a row. A missing row is not an error. */
  del(hashKey: Data, sortKey: Data, options?: WriteOptions): Promise<void> {
    return requests.rejecting(() => {
      checkOptions("del", options, WRITE_OPTIONS);
      const target = requests.rowTarget(this.#executor.slab, hashKey, sortKey);
      const { key } = target;
      return this.write(specs.REMOVE, { ...requests.writeHead(), key }, target, options);
    });
  }

  /**
   * Adds to an integer that is stored as decimal text, atomically, and returns the sum. A missing
   * or empty row counts as 0.
   *
   * @param options A `ttl` of 0 or none keeps the row's TTL, and -1 removes it.
   * @throws {StoreError} INVALID_ARGUMENT if the value is not an integer, has a leading zero as in
   * `010`, or the sum exceeds 64 bits.
   */
  incr(
    hashKey: Data,
    sortKey: Data,
    increment: bigint | number = 1n,
    options?: SetOptions,
  ): Promise<bigint> {
    return requests.rejecting(() => {
      checkOptions("incr", options, SET_OPTIONS);
      if (this.#zstd !== undefined) {
        throw new StoreError(
          Err.INVALID_ARGUMENT,
          "incr cannot be used with compression, because it stores numbers as text",
        );
      }
      const target = requests.rowTarget(this.#executor.slab, hashKey, sortKey);
      const amount = requests.toInt64(increment);
      const ttl = options?.ttl;
      const expireTs = ttl === CLEAR_TTL ? -1 : this.#expireTs(ttl);
      const { key } = target;
      const request = { ...requests.writeHead(), key, increment: amount, expireTs };
      return this.write(specs.INCR, request, target, options);
    });
  }

  /**
   * Sets the TTL of a row and keeps its value. The change is atomic, and the value is not transferred.
   *
   * @param ttl Seconds from now, at least 1. `Infinity` removes the TTL.
   * @returns Whether the row exists. A missing or expired row is not created.
   */
  async expire(
    hashKey: Data,
    sortKey: Data,
    ttl: number,
    options?: WriteOptions,
  ): Promise<boolean> {
    checkOptions("expire", options, WRITE_OPTIONS);
    // Zero means "no TTL" in set, and "delete now" in Redis.
    if (!(ttl >= 1)) {
      throw invalidArgument(
        "ttl",
        `is ${ttl}, expected at least 1 second; persist() removes a TTL`,
      );
    }
    return await this.#expire(
      hashKey,
      sortKey,
      ttl === Infinity ? 0 : this.#expireTs(ttl),
      options,
    );
  }

  /**
   * Removes the TTL of a row and keeps its value. The table's `default_ttl` does not apply.
   *
   * @returns Whether the row exists.
   */
  async persist(hashKey: Data, sortKey: Data, options?: WriteOptions): Promise<boolean> {
    checkOptions("persist", options, WRITE_OPTIONS);
    return await this.#expire(hashKey, sortKey, 0, options);
  }

  #expire(
    hashKey: Data,
    sortKey: Data,
    expireTs: number,
    options?: WriteOptions,
  ): Promise<boolean> {
    const target = requests.rowTarget(this.#executor.slab, hashKey, sortKey);
    const request = { ...requests.writeHead(), key: target.key, expireTs };
    return this.write(specs.EXPIRE, request, target, options);
  }

  // ---- many rows of one hash key ----------------------------------------------------------------------

  /**
   * Reads rows of a hash key from one snapshot: a list of sort keys in the order of the list, or a
   * range in ascending order.
   *
   * @param options They override the same options inside a range.
   * @returns The rows that exist. `complete` is false only if the range has `countMax` or
   * `bytesMax`, and a limit stopped the read.
   */
  async multiGet(
    hashKey: Data,
    which: readonly Data[] | MultiGetRange = {},
    options?: RowReadOptions,
  ): Promise<MultiGetResult> {
    const isList = Array.isArray(which);
    const range: MultiGetRange = isList ? {} : which as MultiGetRange;
    needOptions("The range of multiGet", range, MULTI_GET_RANGE);
    checkOptions("multiGet", options, ROW_READ_OPTIONS);
    const sortKeys = isList
      ? (which as readonly Data[]).map((key) => bytesOf("sortKeys", key))
      : [];
    // On the wire an empty list means "the range".
    if (isList && sortKeys.length === 0) return { rows: [], complete: true };
    const how = { ...range, ...options };
    if (isList) requests.needSome(sortKeys, "sort keys");
    const target = requests.groupTarget(hashKey, how);
    const read = (part: MultiGetRange, timeoutMs: number) =>
      this.read(
        how.returnExpireTs === true ? specs.MULTI_GET_WITH_EXPIRY : specs.MULTI_GET,
        (head) => requests.multiGetRequest(head, target.hashKey, sortKeys, part),
        target,
        { ...how, timeoutMs },
      );
    const timeoutMs = this.#timeoutMs(how);
    const deadline = this.#executor.now() + timeoutMs;
    const { rows, complete } = await readParts(range, timeoutMs, this.#executor, read);
    if (complete || range.countMax || range.bytesMax) {
      return { rows: this.#unpacked(rows), complete };
    }
    const { noValue, returnExpireTs, stored, stale, signal } = how;
    const common = { noValue, returnExpireTs, stored, stale, signal } as ScanOptions;
    const scan = (part: SortKeyRange, timeoutMs: number): Scan => {
      const plan = (): ScanPart[] => [hashScanPart(target.hashKey, part)];
      return new Scan(this.#executor, this.#state, { ...common, timeoutMs }, plan, 0, this.#zstd);
    };
    const all = readWhole(isList ? sortKeys : range, deadline, this.#executor, scan);
    return { rows: await this.#executor.track(all), complete: true };
  }

  /**
   * Reads one page of the rows of a hash key, in ascending or descending order of their sort keys.
   *
   * @returns The rows, and a cursor if more rows follow. The cursor holds no server state, so it stays valid across
   * failovers, splits and processes.
   */
  async list(hashKey: Data, options: ListOptions = {}): Promise<ListPage<SortKeyRow>> {
    needOptions("list", options, LIST_OPTIONS);
    const key = toGroupKey(hashKey);
    const read = (range: MultiGetRange) => this.multiGet(key, range);
    return await listPage(key, options, this.#timeoutMs(options), this.#executor, read);
  }

  /**
   * Reads one page of the rows of the whole table, in a stable but arbitrary order.
   *
   * @returns The rows, and a cursor if more rows follow. The cursor holds no server state, so it stays valid across
   * failovers, splits and processes.
   */
  async listAll(options: ListAllOptions = {}): Promise<Page<TableRow>> {
    needOptions("listAll", options, LIST_ALL_OPTIONS);
    checkFullScan(options);
    const [timeoutMs, signal] = [this.#timeoutMs(options), toSignal(options.signal)];
    const partitionCount = async (isFresh: boolean): Promise<number> => {
      const load = () => this.#state.resolver.load(this.#executor.now() + timeoutMs, isFresh);
      return (await abortable(signal, load)).partitionCount;
    };
    const scan = (how: FullScanOptions): Scan => this.scanKnownPartitions({ ...how, timeoutMs });
    return await this.#executor.track(
      listTablePage({ name: this.name, partitionCount, scan }, options),
    );
  }

  /**
   * Returns the sort keys of a range in ascending order, without their values. `complete` is as
   * in `multiGet`.
   */
  async multiGetSortKeys(
    hashKey: Data,
    range: MultiGetRange = {},
  ): Promise<{ sortKeys: Uint8Array[]; complete: boolean }> {
    needOptions("The range of multiGetSortKeys", range, MULTI_GET_RANGE);
    const { rows, complete } = await this.multiGet(hashKey, { ...range, noValue: true });
    return { sortKeys: rows.map((row) => row.sortKey), complete };
  }

  /**
   * Counts the rows of a hash key. Rows that are written or removed meanwhile may or may not be
   * counted.
   *
   * @param options `timeoutMs` applies to the whole count.
   */
  async sortKeyCount(hashKey: Data, options?: ReadOptions): Promise<number> {
    checkOptions("sortKeyCount", options, READ_OPTIONS);
    const target = requests.groupTarget(hashKey, options);
    const read = (from: Uint8Array, timeoutMs: number) =>
      this.read(
        specs.SORT_KEY_COUNT,
        (head) => ({ partition: 0, ...head, hashKey: target.hashKey, from }),
        target,
        { ...options, timeoutMs },
      );
    return countParts(this.#timeoutMs(options), this.#executor, read);
  }

  /** Stores several rows of a hash key atomically, all with the same TTL. */
  async multiSet(
    hashKey: Data,
    rows: readonly { readonly sortKey: Data; readonly value: Data }[],
    options?: SetOptions,
  ): Promise<void> {
    checkOptions("multiSet", options, SET_OPTIONS);
    const target = requests.groupTarget(hashKey);
    requests.needSome(rows, "rows");
    if (options?.ttl === undefined) requests.needNoExpiry(rows);
    const { slab } = this.#executor;
    const request = {
      ...requests.writeHead(),
      hashKey: target.hashKey,
      rows: rows.map((row) => requests.rowOf(slab, this.#storedRow(row))),
      expireTs: this.#expireTs(options?.ttl),
    };
    return this.write(specs.MULTI_PUT, request, target, options);
  }

  /** Removes several rows of a hash key atomically, and returns the number of sort keys given. */
  async multiDel(
    hashKey: Data,
    sortKeys: readonly Data[],
    options?: WriteOptions,
  ): Promise<number> {
    checkOptions("multiDel", options, WRITE_OPTIONS);
    const target = requests.groupTarget(hashKey);
    const request = requests.multiRemoveRequest(target.hashKey, sortKeys);
    return this.write(specs.MULTI_REMOVE, request, target, options);
  }

  /**
   * Removes a range of sort keys, 100 rows per write, and returns the number of removed rows. It
   * is not atomic: rows that are written meanwhile may remain.
   *
   * @param options `timeoutMs` applies to each request. `onChunk` receives the sort keys of each
   * write.
   * @throws {StoreError} With the outcome "unknown" if some rows were already removed.
   */
  async multiDelRange(
    hashKey: Data,
    range: SortKeyRange = {},
    options?: MultiDelRangeOptions,
  ): Promise<number> {
    needOptions("The range of multiDelRange", range, SORT_KEY_RANGE);
    checkOptions("multiDelRange", options, MULTI_DEL_RANGE_OPTIONS);
    return await this.#executor.track(this.#multiDelRange(hashKey, range, options));
  }

  async #multiDelRange(
    hashKey: Data,
    range: SortKeyRange,
    options?: MultiDelRangeOptions,
  ): Promise<number> {
    let removed = 0;
    const target = requests.groupTarget(hashKey);
    const timeout = options?.timeoutMs === undefined ? {} : { timeoutMs: options.timeoutMs };
    const scan = this.scan(hashKey, {
      ...range,
      ...timeout,
      signal: options?.signal,
      noValue: true,
      batchSize: DELETE_CHUNK,
    });
    try {
      for await (const rows of scan.batches()) {
        const all = rows.map((row) => row.sortKey);
        while (all.length > 0) {
          const sortKeys = requests.takeChunk(all, DELETE_CHUNK, rows[0]!.hashKey.length);
          const request = requests.multiRemoveRequest(target.hashKey, sortKeys);
          // A split does not end it: the rows are where their hash key is.
          const here = { ...target, within: scan.pin! };
          removed += await this.write(specs.MULTI_REMOVE, request, here, options);
          options?.onChunk?.(sortKeys);
        }
      }
    } catch (error) {
      throw removed === 0 ? error : partlyDone(`${removed} rows were removed`, error);
    }
    return removed;
  }

  /**
   * Stores a row atomically if a check on a row of the same hash key holds. `set.sortKey` defaults
   * to the checked row.
   */
  async checkAndSet(
    hashKey: Data,
    check: Check,
    set: ConditionalRow,
    options?: WriteOptions,
  ): Promise<CheckOutcome> {
    checkOptions("checkAndSet", options, WRITE_OPTIONS);
    return this.#checkAndSet(hashKey, check, set, options);
  }

  #checkAndSet(
    hashKey: Data,
    check: Check,
    set: ConditionalRow,
    options: WriteOptions | undefined,
  ): Promise<CheckOutcome> {
    needOptions("The row of checkAndSet", set, CONDITIONAL_ROW);
    this.#zstd?.checkCheck(check);
    const target = requests.groupTarget(hashKey);
    const request = {
      ...requests.writeHead(),
      ...requests.checkHead(target.hashKey, check),
      setSortKey: set.sortKey === undefined ? undefined : bytesOf("sortKey", set.sortKey),
      setValue: bytesOf("value", this.#stored(set.value)),
      expireTs: this.#expireTs(set.ttl),
    };
    return this.#checked(this.write(specs.CHECK_AND_SET, request, target, options));
  }

  /**
   * Applies puts and removals in order and atomically, if a check on a row of the same hash key
   * holds.
   */
  async checkAndMutate(
    hashKey: Data,
    check: Check,
    mutations: readonly Mutate[],
    options?: WriteOptions,
  ): Promise<CheckOutcome> {
    checkOptions("checkAndMutate", options, WRITE_OPTIONS);
    const target = requests.groupTarget(hashKey);
    requests.needSome(mutations, "mutations");
    this.#zstd?.checkCheck(check);
    const wall = this.now();
    const request = {
      ...requests.writeHead(),
      ...requests.checkHead(target.hashKey, check),
      mutations: mutations.map((change) => requests.mutateOp(this.#storedRow(change), wall)),
    };
    return this.#checked(this.write(specs.CHECK_AND_MUTATE, request, target, options));
  }

  /**
   * Replaces a value atomically if its bytes equal the expected ones.
   *
   * @param expected `undefined` requires that the row does not exist.
   * @returns Whether the value was replaced, and the value that was found.
   */
  async compareExchange(
    hashKey: Data,
    sortKey: Data,
    expected: Data | undefined,
    desired: Data,
    options?: ExchangeOptions,
  ): Promise<{ exchanged: boolean; actual: Uint8Array | undefined }> {
    checkOptions("compareExchange", options, { ...SET_OPTIONS, keepTtl: true });
    if (options?.keepTtl === true && options.ttl !== undefined) {
      throw invalidArgument("keepTtl", 'cannot be combined with "ttl"');
    }
    if (options?.keepTtl === true && expected !== undefined && this.cluster !== undefined) {
      const { timeoutMs = this.timeoutMs, signal } = options;
      const [wanted, value] = [bytesOf("expected", expected), bytesOf("desired", desired)];
      return await this.cluster.transact(async (transaction) => {
        const rows = transaction.table(this.name);
        const actual = await rows.get(hashKey, sortKey);
        const exchanged = actual !== undefined && equalBytes(actual, wanted);
        if (exchanged) rows.set(hashKey, sortKey, value, { keepTtl: true });
        return { exchanged, actual };
      }, { timeoutMs, signal });
    }
    const check: Check = expected === undefined
      ? { sortKey, type: "not_exist", returnValue: true }
      : { sortKey, type: "bytes_equal", operand: expected, returnValue: true };
    const set = { value: desired, ...(options?.ttl === undefined ? {} : { ttl: options.ttl }) };
    const { passed, value } = await this.#checkAndSet(hashKey, check, set, options);
    return { exchanged: passed, actual: value };
  }

  // ---- many hash keys ---------------------------------------------------------------------------------

  /**
   * Reads rows of any hash keys, in no particular order and not from one snapshot. Missing rows
   * are left out, and a key that is given twice is returned twice.
   */
  async batchGet(
    keys: readonly { readonly hashKey: Data; readonly sortKey: Data }[],
    options?: RowReadOptions,
  ): Promise<TableRow[]> {
    checkOptions("batchGet", options, ROW_READ_OPTIONS);
    return this.#unpacked(
      await this.#executor.track(batchGet(this.#executor, this.#state, {
        keys: keys.map((k) => encodeKey(toHashKey(k.hashKey), bytesOf("sortKey", k.sortKey))),
        timeoutMs: this.#timeoutMs(options),
        traceparent: options?.traceparent,
        signal: toSignal(options?.signal),
        head: toStaleHead(options?.stale),
        returnExpireTs: options?.returnExpireTs === true,
      })),
    );
  }

  /**
   * Stores rows of any hash keys, in requests of up to 2,000 rows or 128 KiB. It is not atomic,
   * and it is not ordered with other pending writes to the same rows. After an error some rows may
   * be stored, and a retry is harmless.
   *
   * @param options `timeoutMs` applies to all requests together.
   */
  async batchSet(rows: readonly BatchRow[], options?: WriteOptions): Promise<void> {
    checkOptions("batchSet", options, WRITE_OPTIONS);
    await this.#executor.track(this.#batchSet(rows, options));
  }

  /**
   * {@link batchSet} for the rows of a backup, which include Redis values above the limit of a write.
   *
   * @internal
   */
  async restoreRows(rows: readonly BatchRow[]): Promise<void> {
    await this.#batchSet(rows, undefined, TRANSACTION_BYTES_MAX);
  }

  #batchSet(
    rows: readonly BatchRow[],
    options: WriteOptions | undefined,
    rowBytesMax?: number,
  ): Promise<void> {
    requests.needSome(rows, "rows");
    const wall = this.now();
    return batchSet(this.#executor, this.#state, {
      rows: rows.map((row) => toRawRow(this.#storedRow(row), wall, rowBytesMax)),
      timeoutMs: this.#timeoutMs(options),
      traceparent: options?.traceparent,
      signal: toSignal(options?.signal),
      kind: options?.exactlyOnce ?? this.#defaults.exactlyOnce ? "once" : "bare",
    });
  }

  /**
   * Redis' commands on any keys and tables, in order and all at one moment: a transaction. What lives together is for {@link structure}, which is
   * one request.
   *
   * @param watched Keys of Redis that must be as {@link watchStructure} saw them.
   * @param options `timeoutMs` is the deadline of all tries.
   * @param triesOnce The first conflict fails the commands with CONFLICT.
   * @returns One reply each; `undefined`: one of the watched keys has changed, and nothing was done.
   * @throws {StoreError} INVALID_DATA if it is more than a transaction may be, as not done
   * @internal
   */
  async structuresApart(
    calls: readonly TableCall<Table>[],
    watched: readonly TableWatch<Table>[] = [],
    options?: Pick<CallOptions, "timeoutMs">,
    triesOnce = false,
  ): Promise<readonly Reply[] | undefined> {
    checkOptions("structuresApart", options, { timeoutMs: true });
    const deadline = this.#executor.now() + this.#timeoutMs(options);
    const stateOf = (table: Table = this) => table.#state;
    const placed = calls.map(({ name, args, rowsMax, table, transfer, adds, databases }) => {
      const target = transfer && { ...transfer, table: stateOf(transfer.table) };
      const others = databases?.map((one) => ({ ...one, table: stateOf(one.table) }));
      return {
        name,
        args,
        rowsMax,
        table: stateOf(table),
        transfer: target,
        adds,
        databases: others,
      };
    });
    const seen = watched.map((one) => ({ ...one, table: stateOf(one.table) }));
    return await withRedis((redis) =>
      this.#apart(redis).run(this.#state, placed, seen, deadline, triesOnce)
    );
  }

  /**
   * Takes an atomic snapshot of Redis keys, from which they can be read page by page.
   *
   * @param covers Selects the partitions whose other keys are read too.
   * @internal
   */
  snapshotStructures(
    keys: readonly Uint8Array[],
    covers: (index: number) => boolean,
  ): Promise<TableSnapshot> {
    const client = {
      table: this.#state,
      executor: this.#executor,
      timeoutMs: this.#timeoutMs(undefined),
    };
    return withRedis((redis) => this.#apart(redis).snapshot(client, keys, covers));
  }

  /**
   * Stores rows of a cluster of Apache Pegasus, in a table that takes its writes: each if nothing newer is here.
   *
   * @param from Id of that cluster, and the time of their version, microseconds.
   * @param rows Raw keys (docs/internals/data-encoding.md, "Encodings"); `expireTs` in seconds since 2016, 0 = never.
   * @returns How many were stored, and how many were older. Repeating it is harmless.
   * @internal
   */
  takeRows(
    from: { readonly cluster: number; readonly us: number },
    rows: readonly {
      readonly key: Uint8Array;
      readonly value: Uint8Array;
      readonly expireTs: number;
    }[],
    options?: CallOptions,
  ): Promise<{ readonly won: number; readonly lost: number }> {
    return requests.rejecting(() => {
      checkOptions("takeRows", options, { timeoutMs: true });
      requests.needSome(rows, "rows");
      const target = { ...rowOf(rows[0]!.key), head: toStaleHead(undefined) };
      const ops = rows.map(({ key, value, expireTs }) => {
        return { key, value: encodeValue(value, expireTs, from.us, from.cluster) };
      });
      const { cluster } = from;
      const how = { isExact: true, isChosen: false, problem: "", unread: [] };
      const request = { cluster, rows: encodeBody([], ops), ...how };
      return this.read(specs.TAKE_WRITES, () => ({ partition: 0, ...request }), target, options);
    });
  }

  /** Iterates over the rows of a hash key in ascending order, however many there are. */
  scan(hashKey: Data, options: SortKeyRange & ScanOptions = {}): Scan {
    needOptions("The range of scan", options, HASH_SCAN_OPTIONS);
    const part = hashScanPart(toGroupKey(hashKey), options);
    return new Scan(this.#executor, this.#state, options, () => [part], 0, this.#zstd);
  }

  /** Iterates over all rows of the table, several partitions at a time and in no overall order. */
  fullScan(options: FullScanOptions = {}): Scan {
    needOptions("fullScan", options, FULL_SCAN_OPTIONS);
    checkFullScan(options);
    const plan = (partitionCount: number): ScanPart[] => fullScanParts(partitionCount, options);
    return new Scan(
      this.#executor,
      this.#state,
      options,
      plan,
      options.parallel ?? PARALLEL,
      this.#zstd,
    );
  }

  /**
   * Like {@link fullScan}, but it uses the known routes. It is for callers that read a table page by page, and refresh the routes
   * themselves.
   *
   * @internal
   */
  scanKnownPartitions(options: FullScanOptions): Scan {
    const plan = (partitionCount: number): ScanPart[] => fullScanParts(partitionCount, options);
    return new Scan(this.#executor, this.#state, options, plan, 1, this.#zstd, false);
  }

  /**
   * Follows the writes to the table for as long as the caller iterates.
   *
   * @throws {StoreError} The iteration fails with POSITION_LOST if changes after `from` are no
   * longer retained.
   */
  changes(options?: ChangesOptions): ChangeFeed {
    return openFeed(this, options, this.#executor, this.#state, this.#zstd);
  }

  // ---- inside -----------------------------------------------------------------------------------------

  /** A value as it is stored. */
  #stored(value: Data): Data {
    return this.#zstd === undefined ? value : this.#zstd.pack(value);
  }

  /** A row or change with its value as it is stored. */
  #storedRow<R>(row: R): R {
    const value = (row as { readonly value?: Data } | null)?.value;
    const isAsStored = this.#zstd === undefined || value === undefined;
    return isAsStored ? row : { ...row, value: this.#stored(value) };
  }

  #unpacked<R extends { readonly value: Uint8Array }>(rows: R[]): R[] {
    return this.#zstd === undefined ? rows : this.#zstd.unpackRows(rows);
  }

  async #checked(outcome: Promise<CheckOutcome>): Promise<CheckOutcome> {
    const { passed, value } = await outcome;
    return { passed, value: value && this.#zstd ? this.#zstd.unpack(value) : value };
  }

  #timeoutMs(options: CallOptions | undefined): number {
    const own = options?.timeoutMs;
    return own === undefined ? this.#defaults.timeoutMs : toTimeoutMs(own);
  }

  #expireTs(ttl: number | undefined): number {
    // Most rows have no TTL, and the clock costs 200 ns.
    return ttl === undefined || ttl === 0 ? 0 : toExpireTs(ttl, this.now());
  }

  /**
   * The cluster time as far as it is known, in Unix ms.
   *
   * @internal
   */
  now(): number {
    return this.#state.resolver.now().wall;
  }

  /** @internal */
  override get routes(): RouteMap | undefined {
    const { resolver } = this.#state;
    return resolver.isCurrent(this.#executor.now()) ? resolver.map : undefined;
  }

  protected override get knownRoutes(): RouteMap | undefined {
    return this.#state.resolver.map;
  }

  /** @internal */
  override loadRoutes(isFresh = false): Promise<RouteMap> {
    const { resolver } = this.#state;
    return resolver.load(this.#executor.now() + this.#defaults.timeoutMs, isFresh);
  }

  protected override read<Q, A, T>(
    spec: CallSpec<Q, A, T>,
    request: (head: StaleHead) => Q,
    target: requests.ReadTarget,
    options: ReadOptions | undefined,
  ): Promise<T> {
    const hedgeAfterMs = toHedgeMs(options?.hedgeAfterMs ?? this.#defaults.hedgeAfterMs);
    const executor = this.#executor;
    const timing = {
      kind: "read" as const,
      startedAt: executor.now(),
      timeoutMs: this.#timeoutMs(options),
      traceparent: options?.traceparent,
      signal: options?.signal,
    };
    const call = new Call(this.#state, spec, request(target.head), target, timing);
    const first = executor.run(call);
    if (target.head.stale || hedgeAfterMs === 0) return first;
    return executor.hedges.run(first, timing.startedAt + hedgeAfterMs, () => {
      if (!executor.hasFollower(call)) return undefined;
      const elsewhere = { ...target, head: ANY_AGE };
      const again = new Call(this.#state, spec, request(ANY_AGE), elsewhere, timing);
      return executor.run(again, executor.now());
    });
  }

  protected override write<Q, A, T>(
    spec: CallSpec<Q, A, T>,
    request: Q,
    target: Target,
    options: WriteOptions | undefined,
  ): Promise<T> {
    const bytes = spec.bytes?.(request) ?? 0;
    requests.checkSize(bytes, spec.bytesMax);
    const extraMs = bytes > WRITE_BYTES_MAX ? extraTimeoutMs(0, bytes) : 0;
    const isOnce = options?.exactlyOnce ?? this.#defaults.exactlyOnce;
    const timing = {
      kind: isOnce ? "once" as const : "bare" as const,
      startedAt: this.#executor.now(),
      timeoutMs: this.#timeoutMs(options) + extraMs,
      traceparent: options?.traceparent,
      signal: options?.signal,
    };
    const call = new Call(this.#state, spec, request, target, timing);
    correctTtls(this.#executor, call);
    return this.#executor.run(call);
  }
}

/** @throws {StoreError} */
function rowOf(key: Uint8Array): { readonly hashKey: Uint8Array; readonly sortKey: Uint8Array } {
  const row = decodeKey(key);
  if (row === undefined) {
    throw new StoreError(Err.INVALID_ARGUMENT, "The raw key is not a valid row key");
  }
  return row;
}
