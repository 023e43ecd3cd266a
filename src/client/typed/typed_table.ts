// A table with a codec. Every method converts its arguments, calls the method of the same name of the untyped table, and
// converts the result, so untyped tables pay nothing for it. Invariant: a call reaches the untyped table synchronously,
// which keeps the order of writes.

import type { Change } from "../feed/changes.ts";
import type { ListOptions, ListPage, Page } from "../list.ts";
import { checkOptions, type NamesOf, needOptions } from "../option_names.ts";
import {
  bytesOf,
  CHECK,
  type Check,
  type CheckOutcome,
  CONDITIONAL_ROW,
  type Data,
  type ExchangeOptions,
  MULTI_DEL_RANGE_OPTIONS,
  type MultiGetRange,
  type Mutate,
  READ_OPTIONS,
  type ReadOptions,
  type SetOptions,
  SORT_KEY_RANGE,
  type WriteOptions,
} from "../options.ts";
import { needSome } from "../calls/requests.ts";
import type { FullScanOptions } from "../scan_plan.ts";
import type { Scan } from "../scanner.ts";
import type { Table } from "../table.ts";
import type { ZstdValues } from "../zstd_values.ts";
import { invalidArgument } from "../failures.ts";
import { DecodeError } from "./decode_error.ts";
import type { RowCodec } from "./row_codec.ts";
import type {
  Entry,
  KeyBound,
  KeyInput,
  TypedBatchRow,
  TypedChange,
  TypedChangeFeed,
  TypedChangesOptions,
  TypedCheck,
  TypedFullScanOptions,
  TypedKey,
  TypedListAllOptions,
  TypedMultiGetRange,
  TypedMutate,
  TypedOutcome,
  TypedRange,
  TypedRow,
  TypedScan,
  TypedScanOptions,
} from "./types.ts";

const SCAN: NamesOf<TypedScanOptions> = {
  batchSize: true,
  stale: true,
  timeoutMs: true,
  signal: true,
};
const HASH_SCAN: NamesOf<TypedRange & TypedScanOptions> = { ...SORT_KEY_RANGE, ...SCAN };
const FULL_SCAN: NamesOf<TypedFullScanOptions> = {
  parallel: true,
  hashKeyFilter: true,
  sortKeyFilter: true,
  partitions: true,
  after: true,
  ...SCAN,
};
const MULTI_GET: NamesOf<TypedMultiGetRange> = {
  ...SORT_KEY_RANGE,
  countMax: true,
  bytesMax: true,
  reverse: true,
  ...READ_OPTIONS,
};

/** A table whose values and keys are converted by a codec. Get one from `cluster.table(name, { codec })`. */
export class TypedTable<Value, Sort = string, Hash = string> {
  /** Name of the table. */
  readonly name: string;
  /** The same table without the codec: it returns keys and values as bytes. */
  readonly raw: Table;
  /** @internal */
  readonly codec: RowCodec<Value, Sort, Hash>;
  /** @internal */
  readonly zstd: ZstdValues | undefined;
  /** @internal The meta addresses of the table's cluster, or none if they are unknown. */
  readonly meta: readonly string[];

  /** @internal */
  constructor(
    raw: Table,
    codec: RowCodec<Value, Sort, Hash>,
    zstd: ZstdValues | undefined,
    meta: readonly string[] = [],
  ) {
    this.meta = meta;
    this.name = raw.name;
    this.raw = raw;
    this.codec = codec;
    this.zstd = zstd;
  }

  /** Returns the value of a row, or `undefined` if the row does not exist. */
  async get(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    options?: ReadOptions,
  ): Promise<Value | undefined> {
    const row = this.#key(hashKey, sortKey);
    const stored = await this.raw.get(row.hashKey, row.sortKey, options);
    return stored && this.codec.decodeValue(stored, row);
  }

  /** Stores a row, replacing its value and its TTL. */
  async set(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    value: Value,
    options?: SetOptions,
  ): Promise<void> {
    const row = this.#key(hashKey, sortKey);
    await this.raw.set(row.hashKey, row.sortKey, this.codec.encodeValue(value), options);
  }

  /** Removes a row. A missing row is not an error. */
  async del(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    options?: WriteOptions,
  ): Promise<void> {
    await this.raw.del(hashKey as Data, this.codec.encodeSortKey(sortKey), options);
  }

  /** Returns whether a row exists. */
  async exist(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    options?: ReadOptions,
  ): Promise<boolean> {
    return await this.raw.exist(hashKey as Data, this.codec.encodeSortKey(sortKey), options);
  }

  /** Returns the remaining TTL of a row in seconds, -1 if it has no TTL, or `undefined` if the row does not exist. */
  async ttl(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    options?: ReadOptions,
  ): Promise<number | undefined> {
    return await this.raw.ttl(hashKey as Data, this.codec.encodeSortKey(sortKey), options);
  }

  /**
   * Sets the TTL of a row and keeps its value. The change is atomic, and the value is not transferred.
   *
   * @param ttl Seconds from now, at least 1. `Infinity` removes the TTL.
   * @returns Whether the row exists. A missing or expired row is not created.
   */
  async expire(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    ttl: number,
    options?: WriteOptions,
  ): Promise<boolean> {
    return await this.raw.expire(hashKey as Data, this.codec.encodeSortKey(sortKey), ttl, options);
  }

  /**
   * Removes the TTL of a row and keeps its value. The table's `default_ttl` does not apply.
   *
   * @returns Whether the row exists.
   */
  async persist(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    options?: WriteOptions,
  ): Promise<boolean> {
    return await this.raw.persist(hashKey as Data, this.codec.encodeSortKey(sortKey), options);
  }

  /**
   * Adds to an integer atomically and returns the sum. A missing row counts as 0. The integer is stored as decimal text,
   * which the "json" codec reads as a number. The "msgpack" codec does not support it.
   *
   * @param options A `ttl` of 0 or none keeps the row's TTL, and -1 removes it.
   */
  async incr(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    increment: bigint | number = 1n,
    options?: SetOptions,
  ): Promise<bigint> {
    this.codec.needDecimalText("incr");
    return await this.raw.incr(
      hashKey as Data,
      this.codec.encodeSortKey(sortKey),
      increment,
      options,
    );
  }

  /**
   * Reads one page of the rows of a hash key, in ascending or descending order of their sort keys.
   *
   * @returns The rows, and a cursor if more rows follow. The cursor holds no server state, so it stays valid across
   * failovers, splits and processes.
   */
  async list(
    hashKey: KeyInput<Hash>,
    options: ListOptions<KeyBound<Sort>> = {},
  ): Promise<ListPage<Entry<Value, Sort>>> {
    const page = await this.raw.list(hashKey as Data, this.codec.encodeRange(options));
    return { ...page, rows: page.rows.map((row) => this.codec.decodeEntry(hashKey as Data, row)) };
  }

  /**
   * Reads one page of the rows of the whole table, in a stable but arbitrary order.
   *
   * @returns The rows, and a cursor if more rows follow. The cursor holds no server state, so it stays valid across
   * failovers, splits and processes.
   */
  async listAll(
    options: TypedListAllOptions<Sort> = {},
  ): Promise<Page<TypedRow<Value, Sort, Hash>>> {
    const { rows, cursor } = await this.raw.listAll(this.codec.encodeRange(options));
    return { rows: rows.map((row) => this.codec.decodeRow(row)), cursor };
  }

  /**
   * Reads rows of a hash key from one snapshot: a list of sort keys in the order of the list, or a range in ascending order.
   *
   * @returns The rows that exist. `complete` is false if a limit stopped the read.
   */
  async multiGet(
    hashKey: KeyInput<Hash>,
    which: readonly KeyInput<Sort>[] | TypedMultiGetRange<Sort> = {},
    options?: ReadOptions,
  ): Promise<{ rows: Entry<Value, Sort>[]; complete: boolean }> {
    checkOptions("multiGet", options, READ_OPTIONS);
    const encoded = Array.isArray(which) ? this.#sortKeys(which) : this.#range("multiGet", which);
    const how = { ...options, returnExpireTs: true };
    const { rows, complete } = await this.raw.multiGet(hashKey as Data, encoded, how);
    return { rows: rows.map((row) => this.codec.decodeEntry(hashKey as Data, row)), complete };
  }

  /** Returns the sort keys of a range in ascending order, without their values. `complete` is false if a limit stopped the read. */
  async multiGetSortKeys(
    hashKey: KeyInput<Hash>,
    range: TypedMultiGetRange<Sort> = {},
  ): Promise<{ sortKeys: Sort[]; complete: boolean }> {
    const encoded = this.#range("multiGetSortKeys", range);
    const { sortKeys, complete } = await this.raw.multiGetSortKeys(hashKey as Data, encoded);
    return { sortKeys: this.#decodeSortKeys(hashKey as Data, sortKeys), complete };
  }

  /** Counts the rows of a hash key. Rows that are written or removed meanwhile may or may not be counted. */
  sortKeyCount(hashKey: KeyInput<Hash>, options?: ReadOptions): Promise<number> {
    return this.raw.sortKeyCount(hashKey as Data, options);
  }

  /** Stores several rows of a hash key atomically, all with the same TTL. */
  async multiSet(
    hashKey: KeyInput<Hash>,
    rows: readonly { readonly sortKey: KeyInput<Sort>; readonly value: Value }[],
    options?: SetOptions,
  ): Promise<void> {
    needSome(rows, "rows");
    await this.raw.multiSet(hashKey as Data, rows.map((row) => this.#encodeRow(row)), options);
  }

  /** Removes several rows of a hash key atomically, and returns the number of sort keys given. */
  async multiDel(
    hashKey: KeyInput<Hash>,
    sortKeys: readonly KeyInput<Sort>[],
    options?: WriteOptions,
  ): Promise<number> {
    needSome(sortKeys, "sort keys");
    return await this.raw.multiDel(hashKey as Data, this.#sortKeys(sortKeys), options);
  }

  /**
   * Removes a range of sort keys, 100 rows per write, and returns the number of removed rows. It is not atomic.
   *
   * @param options `timeoutMs` applies to each request. `onChunk` receives the sort keys of each write.
   */
  async multiDelRange(
    hashKey: KeyInput<Hash>,
    range: TypedRange<Sort> = {},
    options?: WriteOptions & { readonly onChunk?: (sortKeys: Sort[]) => void },
  ): Promise<number> {
    checkOptions("multiDelRange", options, MULTI_DEL_RANGE_OPTIONS);
    const { onChunk, ...how } = options ?? {};
    return await this.raw.multiDelRange(hashKey as Data, this.codec.encodeRange(range), {
      ...how,
      onChunk: (sortKeys) => onChunk?.(this.#decodeSortKeys(hashKey as Data, sortKeys)),
    });
  }

  /**
   * Replaces a value atomically if it equals the expected one. The values are compared as decoded, so the order of JSON
   * fields does not matter.
   *
   * @param expected `undefined` requires that the row does not exist.
   * @returns Whether the value was replaced, and the value that was found.
   */
  async compareExchange(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    expected: Value | undefined,
    desired: Value,
    options?: ExchangeOptions,
  ): Promise<{ exchanged: boolean; actual: Value | undefined }> {
    const { codec, raw } = this;
    const row = this.#key(hashKey, sortKey);
    const wanted = expected === undefined ? undefined : codec.encodeValue(expected, "expected");
    const value = codec.encodeValue(desired, "desired");
    for (let operand = wanted;;) {
      const result = await raw.compareExchange(row.hashKey, row.sortKey, operand, value, options);
      if (result.exchanged) return { exchanged: true, actual: expected };
      if (result.actual === undefined) return { exchanged: false, actual: undefined };
      const actual = codec.decodeValue(result.actual, row);
      if (wanted === undefined || !codec.isSameValue(actual, wanted)) {
        return { exchanged: false, actual };
      }
      operand = result.actual;
    }
  }

  /** Stores a row atomically if a check on a row of the same hash key holds. `set.sortKey` defaults to the checked row. */
  async checkAndSet(
    hashKey: KeyInput<Hash>,
    check: TypedCheck<Value, Sort>,
    set: { readonly sortKey?: KeyInput<Sort>; readonly value: Value; readonly ttl?: number },
    options?: WriteOptions,
  ): Promise<TypedOutcome<Value>> {
    const encoded = this.#check(check);
    needOptions("The row of checkAndSet", set, CONDITIONAL_ROW);
    const row = this.#encodeRow({ ...set, sortKey: set.sortKey ?? check.sortKey });
    const outcome = await this.raw.checkAndSet(hashKey as Data, encoded, row, options);
    return this.#outcome(hashKey as Data, encoded, outcome);
  }

  /** Applies puts and removals in order and atomically, if a check on a row of the same hash key holds. */
  async checkAndMutate(
    hashKey: KeyInput<Hash>,
    check: TypedCheck<Value, Sort>,
    mutations: readonly TypedMutate<Value, Sort>[],
    options?: WriteOptions,
  ): Promise<TypedOutcome<Value>> {
    const encoded = this.#check(check);
    needSome(mutations, "mutations");
    const { codec } = this;
    const changes = mutations.map((change): Mutate =>
      "remove" in change ? { ...change, remove: codec.encodeSortKey(change.remove, "remove") } : {
        ...change,
        put: codec.encodeSortKey(change.put, "put"),
        value: codec.encodeValue(change.value),
      }
    );
    const outcome = await this.raw.checkAndMutate(hashKey as Data, encoded, changes, options);
    return this.#outcome(hashKey as Data, encoded, outcome);
  }

  /** Reads rows of any hash keys, in no particular order and not from one snapshot. Missing rows are left out. */
  async batchGet(
    keys: readonly TypedKey<Sort, Hash>[],
    options?: ReadOptions,
  ): Promise<TypedRow<Value, Sort, Hash>[]> {
    checkOptions("batchGet", options, READ_OPTIONS);
    const encoded = keys.map(({ hashKey, sortKey }) => this.#key(hashKey, sortKey));
    const rows = await this.raw.batchGet(encoded, { ...options, returnExpireTs: true });
    return rows.map((row) => this.codec.decodeRow(row));
  }

  /** Stores rows of any hash keys with few requests. It is not atomic: after an error some rows may be stored, and a retry is harmless. */
  async batchSet(
    rows: readonly TypedBatchRow<Value, Sort, Hash>[],
    options?: WriteOptions,
  ): Promise<void> {
    needSome(rows, "rows");
    const encoded = rows.map((row) => ({ ...this.#encodeRow(row), hashKey: row.hashKey as Data }));
    await this.raw.batchSet(encoded, options);
  }

  /** Iterates over the rows of a hash key in ascending order, however many there are. */
  scan(
    hashKey: KeyInput<Hash>,
    options: TypedRange<Sort> & TypedScanOptions = {},
  ): TypedScan<TypedRow<Value, Sort, Hash>> {
    needOptions("The range of scan", options, HASH_SCAN);
    const encoded = this.codec.encodeRange<TypedScanOptions>(options);
    return this.#decodeScan(this.raw.scan(hashKey as Data, { ...encoded, returnExpireTs: true }));
  }

  /** Iterates over all rows of the table, several partitions at a time and in no overall order. */
  fullScan(options: TypedFullScanOptions<Sort, Hash> = {}): TypedScan<TypedRow<Value, Sort, Hash>> {
    needOptions("fullScan", options, FULL_SCAN);
    const { after, ...rest } = options;
    const encoded = { ...this.codec.encodeRange<FullScanOptions>(rest), returnExpireTs: true };
    if (after !== undefined) {
      const { hashKey, sortKey } = this.#key(after.hashKey, after.sortKey);
      encoded.after = {
        hashKey: bytesOf("hashKey", hashKey),
        sortKey: bytesOf("sortKey", sortKey),
      };
    }
    return this.#decodeScan(this.raw.fullScan(encoded));
  }

  /** Follows the writes to the table for as long as the caller iterates. */
  changes(options?: TypedChangesOptions): TypedChangeFeed<Value, Sort, Hash> {
    const { onDecodeError, ...rawOptions } = options ?? {};
    if (onDecodeError !== undefined && typeof onDecodeError !== "function") {
      throw invalidArgument("onDecodeError", "must be a function");
    }
    const feed = this.raw.changes(onDecodeError === undefined ? options : rawOptions);
    const decode = (change: Change): TypedChange<Value, Sort, Hash> | DecodeError => {
      try {
        return this.#decodeChange(change);
      } catch (error) {
        if (error instanceof DecodeError && onDecodeError !== undefined) return error;
        throw error;
      }
    };
    return {
      async *[Symbol.asyncIterator]() {
        for await (const change of feed) {
          const decoded = decode(change);
          if (!(decoded instanceof DecodeError)) yield decoded;
          else if ("hashKey" in change) {
            await onDecodeError!(decoded, change);
            // The change that repairs such a row must not be lost because of the value that it replaces.
            const { old: _, ...withoutOld } = change;
            const rest = decode(withoutOld);
            if (!(rest instanceof DecodeError)) yield rest;
          }
        }
      },
      forget: (options) => feed.forget(options),
    };
  }

  #key(hashKey: KeyInput<Hash>, sortKey: KeyInput<Sort>): { hashKey: Data; sortKey: Data } {
    return { hashKey: hashKey as Data, sortKey: this.codec.encodeSortKey(sortKey) };
  }

  #sortKeys(sortKeys: readonly unknown[]): Data[] {
    return sortKeys.map((key) => this.codec.encodeSortKey(key, "sortKeys"));
  }

  #decodeSortKeys(hashKey: Data, sortKeys: readonly Uint8Array[]): Sort[] {
    return sortKeys.map((sortKey) => this.codec.decodeSortKey(sortKey, { hashKey, sortKey }));
  }

  #range(call: string, range: object): MultiGetRange {
    needOptions(`The range of ${call}`, range, MULTI_GET);
    return this.codec.encodeRange(range);
  }

  /** Keeps the other fields, which the untyped table checks. */
  #encodeRow(
    row: { readonly sortKey: unknown; readonly value: Value },
  ): { sortKey: Data; value: Data } {
    const { codec } = this;
    return {
      ...row,
      sortKey: codec.encodeSortKey(row.sortKey),
      value: codec.encodeValue(row.value),
    };
  }

  #check(check: TypedCheck<Value, Sort>): Check {
    needOptions("The check of a conditional write", check, CHECK);
    const { operand, ...rest } = check as typeof check & { readonly operand?: unknown };
    const encoded = { ...rest, sortKey: this.codec.encodeSortKey(check.sortKey) };
    const type = String(check.type);
    if (type.startsWith("bytes_")) {
      return { ...encoded, operand: this.codec.encodeValue(operand as Value, "operand") };
    }
    if (type.startsWith("int_")) {
      this.codec.needDecimalText(type);
      return { ...encoded, operand: String(operand) };
    }
    return operand === undefined ? encoded : { ...encoded, operand: operand as Data };
  }

  #outcome(
    hashKey: Data,
    { sortKey }: Check,
    { passed, value }: CheckOutcome,
  ): TypedOutcome<Value> {
    const row = { hashKey, sortKey, isWritten: passed };
    return { passed, value: value && this.codec.decodeValue(value, row) };
  }

  #decodeScan(scan: Scan): TypedScan<TypedRow<Value, Sort, Hash>> {
    const { codec } = this;
    return {
      async *[Symbol.asyncIterator]() {
        for await (const row of scan) yield codec.decodeRow(row);
      },
      async *batches() {
        for await (const rows of scan.batches()) yield rows.map((row) => codec.decodeRow(row));
      },
      count: () => scan.count(),
    };
  }

  #decodeChange(change: Change): TypedChange<Value, Sort, Hash> {
    if (change.kind === "progress" || change.kind === "ready") return change;
    const { codec } = this;
    const copy: Record<string, unknown> = {
      // Encoding a position takes time for every partition, so it stays lazy.
      get position() {
        return change.position;
      },
    };
    for (const name in change) {
      if (name !== "position") copy[name] = change[name as keyof typeof change];
    }
    return Object.assign(copy, {
      hashKey: codec.decodeHashKey(change.hashKey, change),
      sortKey: codec.decodeSortKey(change.sortKey, change),
      ...("value" in change ? { value: codec.decodeValue(change.value, change) } : {}),
      ...(change.old === undefined ? {} : { old: codec.decodeValue(change.old, change) }),
    }) as unknown as TypedChange<Value, Sort, Hash>;
  }
}
