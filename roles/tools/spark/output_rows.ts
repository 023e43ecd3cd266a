// Turns stored rows into the batches of a DataFrame. Memory holds one batch, and of the current hash key only the values that the
// schema names. docs/develop/spark.md, "Values that do not fit".

import { EMPTY, equalBytes, latin, startsWithBytes, utf8 } from "../../../src/base/bytes.ts";
import { globOf } from "../../../src/redis/evaluator/values/glob.ts";
import { EPOCH_2016_SECONDS } from "../../../src/schema/value_format.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { type ArrowValue, encodeBatch } from "./arrow.ts";
import { fromNullable, jsonObject, Mismatch, parseExactJson, showBytes } from "./column_types.ts";
import type { Column, Mapping } from "./mapping.ts";
import type { ReadOptions } from "./options.ts";
import { NameCheck } from "./name_check.ts";

/** What becomes one row of a DataFrame. */
export interface StoredRecord {
  /** The hash key, or the name of a Redis key. */
  readonly key: Uint8Array;
  readonly sortKey: Uint8Array;
  /** The value of each data column in the layout "columns", and otherwise the only value. A text says why there are none. */
  readonly values: readonly (Uint8Array | undefined)[] | string;
  /** Unix milliseconds; 0 means no expiry. */
  readonly expireMs: number;
  /** 0 if it is not known. */
  readonly timestampUs: number;
}

const BATCH_ROWS = 8192;
const BATCH_BYTES = 2 * 1024 * 1024;
/** Counted for every value besides its bytes, so that wide rows make shorter batches. */
const VALUE_OVERHEAD_BYTES = 16;

/** Collects records into batches of bounded size. */
export class BatchBuilder {
  readonly mapping: Mapping;
  readonly #onMismatch: ReadOptions["onMismatch"];
  readonly #prefix: Uint8Array;
  readonly #matches: ((key: Uint8Array) => boolean) | undefined;
  readonly #dataIndexes: ReadonlyMap<string, number>;
  #rows: ArrowValue[][] = [];
  #bytes = 0;
  /** Present until the first batch, after which a query such as show() may already stop. */
  #names: NameCheck | undefined;

  constructor(mapping: Mapping, { onMismatch, keyPrefix, keyPattern }: ReadOptions) {
    this.mapping = mapping;
    this.#onMismatch = onMismatch;
    this.#names = new NameCheck(mapping.data.map(({ name }) => name), mapping.hashKey?.name);
    this.#prefix = utf8(keyPrefix);
    this.#matches = keyPattern === "" ? undefined : globOf(utf8(keyPattern));
    this.#dataIndexes = new Map(mapping.data.map(({ name }, i) => [latin(utf8(name)), i]));
  }

  /** Whether the options select a key. Only such keys may be added. */
  selects(key: Uint8Array): boolean {
    return startsWithBytes(key, this.#prefix) && (this.#matches?.(key) ?? true);
  }

  /** The position among the data columns of a sort key or hash field; `undefined` if the schema does not have it. */
  dataIndexOf(name: Uint8Array, value?: Uint8Array): number | undefined {
    if (this.#names?.isComplete === false) this.#names.addCell(name, value);
    return this.#dataIndexes.get(latin(name));
  }

  /** @returns A batch, if the record completes one. @throws {Error} That names the key, if the record does not fit the schema */
  add(record: StoredRecord): Uint8Array | undefined {
    try {
      this.#rows.push(this.#convert(record));
    } catch (error) {
      if (!(error instanceof Mismatch)) throw error;
      if (this.#onMismatch === "skip") return undefined;
      const sortKey = record.sortKey.length === 0 ? "" : `, sort key ${showBytes(record.sortKey)}`;
      throw new Error(
        `Key ${showBytes(record.key)}${sortKey} does not fit the schema: ${error.message}. ` +
          'Change the schema, select keys with "key_pattern", or set "on_mismatch" to null or skip',
      );
    }
    const { key, sortKey, values } = record;
    this.#bytes += key.length + sortKey.length + this.mapping.columns.length * VALUE_OVERHEAD_BYTES;
    if (typeof values !== "string") { for (const one of values) this.#bytes += one?.length ?? 0; }
    return this.#rows.length < BATCH_ROWS && this.#bytes < BATCH_BYTES ? undefined : this.flush();
  }

  /** Returns the records that were added since the last batch, if there are any. */
  flush(): Uint8Array | undefined {
    this.#checkNames();
    const rows = this.#rows;
    [this.#rows, this.#bytes] = [[], 0];
    return rows.length === 0 ? undefined : encodeBatch(
      this.mapping.columns.map((
        { name, type, index },
      ) => [name, type.arrow, rows.map((row) => row[index]!)]),
    );
  }

  #checkNames(): void {
    const problem = this.#names?.problem;
    this.#names = undefined;
    if (problem === undefined || this.#onMismatch === "null") return;
    throw new Error(`${problem}, or set "on_mismatch" to null to read nulls`);
  }

  #convert({ key, sortKey, values, expireMs, timestampUs }: StoredRecord): ArrowValue[] {
    const { mapping } = this;
    const { columns, data, layout, expiry, writeTime } = mapping;
    const row = new Array<ArrowValue>(columns.length);
    if (mapping.hashKey) this.#set(row, mapping.hashKey, key.subarray(this.#prefix.length));
    if (mapping.sortKey) this.#set(row, mapping.sortKey, sortKey);
    if (expiry) {
      const time = expiry.type.name === "timestamp" ? expireMs * 1000 : Math.ceil(expireMs / 1000);
      this.#set(row, expiry, time || undefined);
    }
    if (writeTime) this.#set(row, writeTime, timestampUs || undefined);
    let object: Readonly<Record<string, unknown>> | undefined;
    try {
      if (typeof values === "string") throw new Mismatch(values);
      if (layout === "json") object = jsonObject(parseExactJson(values[0]!));
    } catch (error) {
      if (!(error instanceof Mismatch) || this.#onMismatch !== "null") throw error;
      for (const column of data) this.#set(row, column, undefined);
      return row;
    }
    if (object !== undefined && this.#names?.isComplete === false) {
      for (const name in object) this.#names.addName(name);
    }
    for (let i = 0; i < data.length; i++) this.#set(row, data[i]!, object ?? values[i]);
    return row;
  }

  /** @param source Stored bytes, the JSON object that has the column, a time, or `undefined` for null. */
  #set(
    row: ArrowValue[],
    { index, name, type, isNullable }: Column,
    source: Uint8Array | Readonly<Record<string, unknown>> | number | undefined,
  ): void {
    try {
      if (source instanceof Uint8Array) row[index] = type.fromBytes(source);
      else if (typeof source === "number") row[index] = source;
      else {
        const json = source !== undefined && Object.hasOwn(source, name) ? source[name] : null;
        row[index] = fromNullable(type, isNullable, json);
      }
    } catch (error) {
      if (!(error instanceof Mismatch)) throw error;
      if (this.#onMismatch === "null" && isNullable) row[index] = null;
      else throw new Mismatch(`in column "${name}", ${error.message}`);
    }
  }
}

function expireMsOf({ expireTs }: ParquetRow): number {
  return expireTs ? (expireTs + EPOCH_2016_SECONDS) * 1000 : 0;
}

/** Makes one record of each row. */
function rowGrouper(builder: BatchBuilder): RecordGrouper {
  const { isRaw, sortKey: sortColumn } = builder.mapping;
  return {
    add(row: ParquetRow): StoredRecord | undefined {
      const { hashKey: key, sortKey, timestampUs = 0 } = row;
      if (!builder.selects(key)) return undefined;
      const values = isRaw || sortColumn !== undefined || sortKey.length === 0
        ? [row.value]
        : 'it has a sort key, but the option "key" names only one column; layout="columns" reads sort keys as columns';
      return { key, sortKey, values, expireMs: expireMsOf(row), timestampUs };
    },
    end: () => undefined,
  };
}

/** Turns rows into records. */
interface RecordGrouper {
  /** Returns the record that is complete with this row, or before it. */
  add(row: ParquetRow): StoredRecord | undefined;
  /** Returns the last record. */
  end(): StoredRecord | undefined;
}

/** Makes one record of all rows of a hash key. It expires with the first of them. */
function cellGrouper(builder: BatchBuilder): RecordGrouper {
  let key: Uint8Array | undefined;
  let values: (Uint8Array | undefined)[] | undefined;
  let expireMs = 0;
  const end = (): StoredRecord | undefined =>
    values && {
      key: key!,
      sortKey: EMPTY,
      values: key!.length === 0 ? "the hash key is empty" : values,
      expireMs,
      timestampUs: 0,
    };
  return {
    add(row: ParquetRow): StoredRecord | undefined {
      let ended: StoredRecord | undefined;
      if (key === undefined || !equalBytes(key, row.hashKey)) {
        ended = end();
        [key, values, expireMs] = [row.hashKey, builder.selects(row.hashKey) ? [] : undefined, 0];
      }
      if (values === undefined) return ended;
      const index = builder.dataIndexOf(row.sortKey, row.value);
      if (index !== undefined) values[index] = row.value;
      if (row.expireTs) expireMs = Math.min(expireMs || Infinity, expireMsOf(row));
      return ended;
    },
    end,
  };
}

/**
 * Yields the batches for blocks of rows, in which the rows of one hash key are adjacent.
 *
 * @param unpack Decompresses values, one at a time so that memory stays bounded.
 */
export async function* rowBatches(
  builder: BatchBuilder,
  blocks: AsyncIterable<readonly ParquetRow[]>,
  unpack?: (value: Uint8Array) => Uint8Array,
): AsyncGenerator<Uint8Array, void> {
  const grouper = builder.mapping.layout === "columns" ? cellGrouper(builder) : rowGrouper(builder);
  for await (const block of blocks) {
    for (const row of block) {
      const record = grouper.add(unpack ? { ...row, value: unpack(row.value) } : row);
      const batch = record && builder.add(record);
      if (batch !== undefined) yield batch;
    }
  }
  const last = grouper.end();
  const batch = (last && builder.add(last)) ?? builder.flush();
  if (batch !== undefined) yield batch;
}
