// A table whose values have a position, and a second table that finds them by it. Invariants: the row of the data is the
// truth, and what is there is found, at its place or at one it had a moment ago. Both rows are written in one transaction; tables that take
// part in none are written one after the other. The order that keeps the promise: docs/internals/clients.md, "Geospatial index".

import { inParallel } from "../../base/async.ts";
import { fromUtf8, toHex } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { encodeKey, type RowKey } from "../../schema/key_format.ts";
import { EPOCH_2016_SECONDS } from "../../schema/value_format.ts";
import { abortable, throwIfAborted } from "../abort.ts";
import { bytesOf, type Check, type Data, type TableRow, toHashKey } from "../options.ts";
import type { Table } from "../table.ts";
import type { TransactionChange, TransactionWrite } from "../transactions/steps.ts";
import { type CellPart, cellsIn, metersBetween, type Position } from "./cells.ts";
import {
  checkPosition,
  dataKeyIn,
  digitsIn,
  indexKeyOf,
  indexValue,
  type PositionFields,
  positionIn,
  readIndexValue,
  valueAt,
} from "./geo_rows.ts";

/** What the index needs of a table. */
export type GeoStorage =
  & Pick<
    Table,
    "get" | "set" | "ttl" | "checkAndSet" | "checkAndMutate" | "batchGet" | "scan" | "fullScan"
  >
  // Without them both rows are written one after the other.
  & Partial<Pick<Table, "name" | "cluster" | "timeoutMs">>;

/** Options of {@link GeoTable}. */
export interface GeoTableOptions {
  /** Where values have their position. @default { longitude: 4, latitude: 5 } */
  readonly fields?: PositionFields;
  /** Unix milliseconds; for tests. */
  readonly now?: () => number;
}

/** Options of every call of a {@link GeoTable}. */
export interface GeoCallOptions {
  /** Aborts the call with CANCELLED. A write that has begun to change rows runs to its end. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of {@link GeoTable.search}. */
export interface SearchOptions extends GeoCallOptions {
  /** At most so many, the nearest ones. @default all */
  readonly count?: number;
  /** `false` believes the copies in the index: one read less, but a place that has just moved may be found where it was. */
  readonly verify?: boolean;
}

/** A row within the circle. */
export interface FoundPlace extends RowKey, Position {
  readonly value: Uint8Array;
  /** From the centre, in metres. */
  readonly distance: number;
}

/** How far a check of the index is. */
export interface GeoCheck {
  readonly rows: number;
  /** Rows that the index lacked, and has now. */
  readonly mended: number;
  /** Rows without a position: they are not in the index. */
  readonly without: number;
}

const FIELDS: PositionFields = { longitude: 4, latitude: 5 };
/** A writer that needs longer gives up before its row of the data is written. */
const WRITE_MS = 5000;
/** A row of the index outlives its place: searches that have passed the new one may still come by. */
const LINGER_SECONDS = 10;
/** A row of the index that names no row of the data may belong to a writer on its way; older ones are left over. */
const LEFT_OVER_MS = 600_000;
/** Tables that take part in no transaction are asked again after so long. */
const APART_MS = 60_000;
const PARALLEL_CELLS = 16;
/** Rows of a cell that are read at once, wherever in it they are: a request of its own for each range costs as much as 100. */
const TOGETHER = 300;
const VERSIONS_PER_US = 4096;

interface Stored {
  readonly key: RowKey;
  readonly value: Uint8Array;
}

/**
 * A table whose values contain a position, with a second table as its geospatial index. Import it
 * from `@pegasus/client/geo`.
 */
export class GeoTable {
  readonly #data: GeoStorage;
  readonly #index: GeoStorage;
  readonly #fields: PositionFields;
  readonly #now: () => number;
  /** Until when the tables are known to take part in no transaction. */
  #apartUntil = -Infinity;

  /**
   * Combines two tables without a codec.
   *
   * @param data The application's table. It may be read directly, but must be written through this
   * class.
   * @param index A table that holds only the index.
   */
  constructor(data: GeoStorage, index: GeoStorage, options: GeoTableOptions = {}) {
    this.#data = data;
    this.#index = index;
    this.#fields = options.fields ?? FIELDS;
    this.#now = options.now ?? Date.now;
  }

  /** Stores a row whose value contains a position, and updates the index. */
  async set(
    hashKey: Data,
    sortKey: Data,
    value: Data,
    options?: GeoCallOptions & { ttl?: number },
  ): Promise<void> {
    const key = { hashKey: toHashKey(hashKey), sortKey: bytesOf("sortKey", sortKey) };
    const bytes = bytesOf("value", value);
    const to = indexKeyOf(positionIn(bytes, this.#fields), key);
    const ttl = options?.ttl ?? 0;
    const own = ttl === 0 ? {} : { ttl };
    // The index table's own default TTL must never apply.
    const kept = { ttl: ttl === 0 ? Infinity : ttl + LINGER_SECONDS };
    await this.#change(key, options, async (before, hasTime) => {
      const put = { put: key.sortKey, value: bytes, ...own };
      const isTogether = await this.#together(key, before, put, { key: to, value: bytes }, kept);
      if (isTogether !== undefined) return isTogether;
      const old = before && await this.#indexed(before, key);
      const index = () => this.#index.set(to.hashKey, to.sortKey, this.#copy(bytes), kept);
      await index();
      if (!hasTime()) return false;
      const { passed } = await this.#data.checkAndSet(key.hashKey, isStill(key, before), {
        value: bytes,
        ...own,
      });
      if (!passed) return false;
      // A client that saw the place elsewhere may have ended the row while its data was not there yet.
      const isHere = old !== undefined && isSame(old.key, to);
      if (!isHere) await index();
      if (old !== undefined && !isHere) await this.#end(old);
      return true;
    });
    // Only the server knows whether the data table has given the row a default TTL.
    if (ttl === 0 && (await this.#data.ttl(key.hashKey, key.sortKey) ?? -1) >= 0) {
      await this.#mend(key);
    }
  }

  /** Stores a row that contains only a position. */
  setPosition(
    hashKey: Data,
    sortKey: Data,
    position: Position,
    options?: GeoCallOptions & { ttl?: number },
  ): Promise<void> {
    return this.set(hashKey, sortKey, valueAt(position, this.#fields), options);
  }

  /** Removes a row and its index entry. A missing row is not an error. */
  async del(hashKey: Data, sortKey: Data, options?: GeoCallOptions): Promise<void> {
    const key = { hashKey: toHashKey(hashKey), sortKey: bytesOf("sortKey", sortKey) };
    await this.#change(key, options, async (before, hasTime) => {
      if (before === undefined) return true;
      const removal = { remove: key.sortKey };
      const isTogether = await this.#together(key, before, removal);
      if (isTogether !== undefined) return isTogether;
      const old = await this.#indexed(before, key);
      if (!hasTime()) return false;
      const check = isStill(key, before);
      const { passed } = await this.#data.checkAndMutate(key.hashKey, check, [removal]);
      if (passed && old !== undefined) await this.#end(old);
      return passed;
    });
  }

  /** Returns the value of a row, or `undefined` if the row does not exist. */
  get(hashKey: Data, sortKey: Data, options?: GeoCallOptions): Promise<Uint8Array | undefined> {
    return this.#data.get(hashKey, sortKey, options?.signal && { signal: options.signal });
  }

  /**
   * Returns the distance between two rows in metres, or `undefined` if one of them does not exist.
   */
  async distance(
    one: { readonly hashKey: Data; readonly sortKey: Data },
    other: { readonly hashKey: Data; readonly sortKey: Data },
    options?: GeoCallOptions,
  ): Promise<number | undefined> {
    const values = await Promise.all(
      [one, other].map((key) => this.get(key.hashKey, key.sortKey, options)),
    );
    const [from, to] = values.map((value) => value && positionIn(value, this.#fields));
    return from && to && metersBetween(from, to);
  }

  /**
   * Returns the rows within a circle, nearest first.
   *
   * @param options `count` limits the number of rows. `verify: false` saves a read by trusting the
   * index, which may report a row that has just moved at its old position.
   */
  async search(
    center: Position,
    radiusMeters: number,
    options: SearchOptions = {},
  ): Promise<FoundPlace[]> {
    checkPosition(center);
    if (!(radiusMeters >= 0)) {
      const text = `"${radiusMeters}" is not a radius: expected metres, 0 or more`;
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    const parts = cellsIn(center, radiusMeters);
    if (parts === undefined) {
      const text = `A circle of ${radiusMeters} m is too large for one search: at most about 75 km`;
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    const { signal } = options;
    const candidates = await abortable(signal, () => this.#candidates(parts, signal));
    const rows = options.verify === false
      ? [...candidates.values()].map(({ key, copy }) => ({ ...key, value: copy }))
      : await abortable(signal, () => this.#verified(candidates));
    const found: FoundPlace[] = [];
    for (const row of rows) {
      const position = this.#positionOf(row.value);
      if (position === undefined) continue;
      const distance = metersBetween(center, position);
      const { hashKey, sortKey, value } = row;
      if (distance <= radiusMeters) found.push({ hashKey, sortKey, value, ...position, distance });
    }
    found.sort((a, b) => a.distance - b.distance);
    return found.slice(0, options.count);
  }

  /**
   * Scans the data table and adds the missing index entries, for example after an import or a
   * restore.
   */
  async check(
    onProgress: (check: GeoCheck) => void = () => {},
    options?: GeoCallOptions,
  ): Promise<GeoCheck> {
    let [rows, mended, without] = [0, 0, 0];
    for await (const batch of this.#data.fullScan({ signal: options?.signal }).batches()) {
      for (const { hashKey, sortKey, value } of batch) {
        rows++;
        const position = this.#positionOf(value);
        if (position === undefined) {
          without++;
          continue;
        }
        const key = { hashKey, sortKey };
        if (await this.#complete(key, indexKeyOf(position, key))) mended++;
      }
      onProgress({ rows, mended, without });
    }
    return { rows, mended, without };
  }

  // ---- writing ----------------------------------------------------------------------------------------------------------

  /** Tries a change again until no other client has changed the row meanwhile. */
  async #change(
    key: RowKey,
    options: GeoCallOptions | undefined,
    attempt: (before: Uint8Array | undefined, hasTime: () => boolean) => Promise<boolean>,
  ): Promise<void> {
    const startedAt = this.#now();
    for (;;) {
      const attemptAt = this.#now();
      const before = await this.get(key.hashKey, key.sortKey, options);
      if (await attempt(before, () => this.#now() - attemptAt < WRITE_MS)) return;
      if (this.#now() - startedAt < WRITE_MS) continue;
      const text = `"${fromUtf8(key.hashKey)}" is being changed concurrently too often, or its ` +
        "tables are slow";
      throw new StoreError(Err.TIMEOUT, `${text}; nothing was changed`);
    }
  }

  /**
   * Changes a row at one moment with its rows in the index.
   *
   * @param to Where it is in the index from now on.
   * @returns False if another client has changed the row; undefined if the tables take part in no transaction
   */
  async #together(
    key: RowKey,
    before: Uint8Array | undefined,
    change: TransactionChange,
    to?: Stored,
    options: { readonly ttl?: number } = {},
  ): Promise<boolean | undefined> {
    const { name: data, cluster, timeoutMs } = this.#data;
    const { name: index, cluster: other } = this.#index;
    const isApart = cluster === undefined || cluster !== other || this.#now() < this.#apartUntil;
    if (isApart || data === undefined || index === undefined) return undefined;
    const version = this.#version();
    const put = (at: RowKey, value: Uint8Array, how: { readonly ttl?: number }) => {
      const changes = [{ put: at.sortKey, value, ...how }];
      // A cell may have thousands of places that move.
      return { table: index, hashKey: at.hashKey, changes, busy: true };
    };
    const { hashKey } = key;
    const checks = [isStill(key, before)];
    const writes: TransactionWrite[] = [{ table: data, hashKey, checks, changes: [change] }];
    if (to !== undefined) writes.push(put(to.key, indexValue(version, to.value), options));
    const from = before && this.#placeOf(before, key);
    if (from !== undefined && (to === undefined || !isSame(from, to.key))) {
      const ended = indexValue(version - 1n, before!);
      writes.push(put(from, ended, { ttl: LINGER_SECONDS }));
    }
    try {
      await cluster.write(writes, timeoutMs === undefined ? {} : { timeoutMs });
      return true;
    } catch (error) {
      if (!(error instanceof StoreError) || error.outcome !== "not done") throw error;
      if (error.code === Err.CONFLICT) return false;
      // Copies of a large value: more than a transaction may have, and less than a row.
      if (error.code === Err.INVALID_DATA) return undefined;
      if (error.code !== Err.OPERATION_DISABLED) throw error;
      this.#apartUntil = this.#now() + APART_MS;
      return undefined;
    }
  }

  /** Key of the row of the index for a value that was read. */
  #placeOf(value: Uint8Array, key: RowKey): RowKey | undefined {
    const position = this.#positionOf(value);
    return position && indexKeyOf(position, key);
  }

  /** That row. */
  async #indexed(value: Uint8Array, key: RowKey): Promise<Stored | undefined> {
    const at = this.#placeOf(value, key);
    if (at === undefined) return undefined;
    const stored = await this.#index.get(at.hashKey, at.sortKey);
    return stored && { key: at, value: stored };
  }

  /** Lets a row of the index end soon, if it is as it was. */
  async #end({ key, value }: Stored): Promise<void> {
    await this.#index.checkAndSet(key.hashKey, isStill(key, value), { value, ttl: LINGER_SECONDS });
  }

  /** Puts the row of the index for a row of the data, if there is none. @returns Whether there was none */
  async #complete(key: RowKey, to: RowKey): Promise<boolean> {
    if (await this.#index.get(to.hashKey, to.sortKey) !== undefined) return false;
    await this.#mend(key);
    return true;
  }

  async #mend({ hashKey, sortKey }: RowKey): Promise<void> {
    const value = await this.#data.get(hashKey, sortKey);
    const position = value && this.#positionOf(value);
    if (value === undefined || position === undefined) return;
    const ttl = await this.#data.ttl(hashKey, sortKey);
    if (ttl === undefined) return;
    const to = indexKeyOf(position, { hashKey, sortKey });
    const kept = { ttl: ttl < 0 ? Infinity : ttl + LINGER_SECONDS };
    await this.#index.set(to.hashKey, to.sortKey, this.#copy(value), kept);
  }

  #copy(value: Uint8Array): Uint8Array {
    return indexValue(this.#version(), value);
  }

  #version(): bigint {
    const us = BigInt(Math.floor((this.#now() - EPOCH_2016_SECONDS * 1000) * 1000));
    const chance = BigInt(Math.floor(Math.random() * VERSIONS_PER_US));
    return us * BigInt(VERSIONS_PER_US) + chance;
  }

  // ---- reading ----------------------------------------------------------------------------------------------------------

  #positionOf(value: Uint8Array): Position | undefined {
    try {
      return positionIn(value, this.#fields);
    } catch (error) {
      if (error instanceof StoreError) return undefined;
      throw error;
    }
  }

  async #candidates(
    parts: readonly CellPart[],
    signal: AbortSignal | undefined,
  ): Promise<Map<string, Candidate>> {
    const found = new Map<string, Candidate>();
    await inParallel(parts, PARALLEL_CELLS, (part) => {
      throwIfAborted(signal);
      return this.#readPart(part, found);
    });
    return found;
  }

  async #readPart(part: CellPart, found: Map<string, Candidate>): Promise<void> {
    for await (const row of this.#rowsOf(part)) {
      const key = dataKeyIn(row.sortKey);
      if (key === undefined) continue;
      const { version, copy } = readIndexValue(row.value);
      const name = nameOf(key);
      const stored = { key: { hashKey: row.hashKey, sortKey: row.sortKey }, value: row.value };
      const known = found.get(name);
      const all = [...known?.stored ?? [], stored];
      // Of several places the newest is where it was put last.
      const newest = known !== undefined && known.version > version ? known : { version, copy };
      found.set(name, { key, stored: all, version: newest.version, copy: newest.copy });
    }
  }

  /** Rows of the index in a part of a cell. Every digit sorts below "z". */
  async *#rowsOf({ cell, ranges }: CellPart): AsyncGenerator<TableRow> {
    if (ranges === undefined) return yield* this.#index.scan(cell);
    const [start, stop] = [ranges[0]![0], `${ranges.at(-1)![1]}z`];
    let last: TableRow | undefined;
    let digits = "";
    let read = 0;
    for await (last of this.#index.scan(cell, { start, stop, batchSize: TOGETHER })) {
      digits = digitsIn(last.sortKey);
      if (ranges.some(([from, to]) => from <= digits && digits <= `${to}z`)) yield last;
      if (++read === TOGETHER) break;
    }
    if (last === undefined || read < TOGETHER) return;
    // There are many: what lies between the ranges is passed over from here on.
    for (const [from, to] of ranges) {
      const stop = `${to}z`;
      if (stop <= digits) continue;
      const hasBegun = from <= digits;
      const start = hasBegun ? last.sortKey : from;
      yield* this.#index.scan(cell, { start, startInclusive: !hasBegun, stop });
    }
  }

  async #verified(candidates: ReadonlyMap<string, Candidate>) {
    if (candidates.size === 0) return [];
    const rows = await this.#data.batchGet([...candidates.values()].map(({ key }) => key));
    const there = new Map(rows.map((row) => [nameOf(row), row]));
    for (const [name, candidate] of candidates) this.#dropLeftOver(candidate, there.get(name));
    return rows;
  }

  /** What a writer left that ended half-way. It is not waited for, and a failure leaves it to the next search. */
  #dropLeftOver({ key, stored }: Candidate, row: { readonly value: Uint8Array } | undefined): void {
    const position = row && this.#positionOf(row.value);
    const right = position && indexKeyOf(position, key);
    for (const one of stored) {
      const { version } = readIndexValue(one.value);
      const writtenMs = Number(version / BigInt(VERSIONS_PER_US)) / 1000;
      const ageMs = this.#now() - EPOCH_2016_SECONDS * 1000 - writtenMs;
      if (ageMs < LEFT_OVER_MS || (right !== undefined && isSame(right, one.key))) continue;
      this.#replace(key, right, one).catch(() => {});
    }
  }

  /** Lets a row of the index end for the right one: data that others brought may have no other. */
  async #replace(key: RowKey, right: RowKey | undefined, old: Stored): Promise<void> {
    if (right !== undefined) await this.#complete(key, right);
    await this.#end(old);
  }
}

interface Candidate {
  readonly key: RowKey;
  readonly stored: readonly Stored[];
  readonly version: bigint;
  readonly copy: Uint8Array;
}

function nameOf({ hashKey, sortKey }: RowKey): string {
  return toHex(encodeKey(hashKey, sortKey));
}

function isSame(one: RowKey, other: RowKey): boolean {
  return nameOf(one) === nameOf(other);
}

/** The condition that a row is as it was read. */
function isStill({ sortKey }: RowKey, value: Uint8Array | undefined): Check {
  return value === undefined
    ? { sortKey, type: "not_exist" }
    : { sortKey, type: "bytes_equal", operand: value };
}
