// Turns the batches of a DataFrame that is to be written into records.

import { concatBytes, EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { type FileRow, lifeOf, versionOf } from "../../rows/fields.ts";
import { type ArrowValue, decodeBatch } from "./arrow.ts";
import { objectWriter, showBytes } from "./column_types.ts";
import type { Column, Mapping } from "./mapping.ts";
import { EPOCH_2016_SECONDS, EXPIRE_TS_MAX } from "../../../src/schema/value_format.ts";

/** One row of a DataFrame, which is stored under one hash key. */
export interface InputRecord extends Pick<FileRow, "hashKey" | "ttl" | "expiresAt"> {
  readonly version: number;
  /** A cell without a value stands for a null, or for a row to delete. In a plain write, at least one has a value. */
  readonly cells: readonly Cell[];
}

interface Cell {
  readonly sortKey: Uint8Array;
  readonly value: Uint8Array | undefined;
}

type ValueOf = (column: Column) => ArrowValue;

/** Reads the batches of one DataFrame. */
export class RecordDecoder {
  readonly #mapping: Mapping;
  readonly #prefix: Uint8Array;
  readonly #names: readonly Uint8Array[];
  readonly #toJson: (valueOf: ValueOf) => string;

  constructor(mapping: Mapping, keyPrefix: string) {
    this.#mapping = mapping;
    this.#prefix = utf8(keyPrefix);
    this.#names = mapping.data.map(({ name }) => utf8(name));
    this.#toJson = objectWriter(mapping.data);
  }

  /** Calls `take` for each row of a batch. @throws {Error} With the key of a row that is invalid, or that `take` rejects */
  forEach(batch: Uint8Array, take: (record: InputRecord) => void): void {
    const { rows, columns } = decodeBatch(batch);
    const mapping = this.#mapping;
    let row = 0;
    const valueOf: ValueOf = ({ index }) => columns[index]![row]!;
    for (; row < rows; row++) {
      const key = keyOf(mapping.hashKey!, valueOf);
      const hashKey = this.#prefix.length === 0 ? key : concatBytes([this.#prefix, key]);
      // A null sort key is the empty one only where the schema is that of stored rows.
      const sortKey = mapping.sortKey &&
          (mapping.isRaw ? bytesOf : keyOf)(mapping.sortKey, valueOf) || EMPTY;
      try {
        const { ttl, expiresAt } = lifeOf(
          mapping.ttl && valueOf(mapping.ttl)?.toString(),
          mapping.expiry && numberOf(mapping.expiry, valueOf, expirySeconds),
        );
        const version = mapping.version === undefined
          ? 0
          : versionOf(numberOf(mapping.version, valueOf, (us) => us / 1000) ?? "null");
        take({ hashKey, cells: this.#cells(key, sortKey, valueOf), ttl, expiresAt, version });
      } catch (error) {
        throw new Error(`Row (${showBytes(hashKey)}, ${showBytes(sortKey)}): ${messageOf(error)}`);
      }
    }
  }

  #cells(key: Uint8Array, sortKey: Uint8Array, valueOf: ValueOf): Cell[] {
    const { layout, data, hashKey, use } = this.#mapping;
    if (use === "delete" && layout !== "columns") return [{ sortKey, value: undefined }];
    if (layout === "json") return [{ sortKey, value: utf8(this.#toJson(valueOf)) }];
    if (layout === "value") {
      const value = bytesOf(data[0]!, valueOf);
      if (value === undefined) throw new Error(`Column "${data[0]!.name}" is null`);
      return [{ sortKey, value }];
    }
    // Rows with the empty hash key are spread over all partitions.
    if (key.length + this.#prefix.length === 0) {
      throw new Error(`The key column "${hashKey!.name}" is empty`);
    }
    const cells = data.map((column, i) => ({
      sortKey: this.#names[i]!,
      value: bytesOf(column, valueOf),
    }));
    // A record with only nulls would otherwise not exist.
    if (use !== "merge" && cells.every(({ value }) => value === undefined)) {
      cells.push({ sortKey: utf8(hashKey!.name), value: key });
    }
    return cells;
  }
}

function bytesOf(column: Column, valueOf: ValueOf): Uint8Array | undefined {
  const value = valueOf(column);
  try {
    return value === null ? undefined : column.type.toBytes(value);
  } catch (error) {
    throw new Error(`Column "${column.name}" is invalid: ${messageOf(error)}`);
  }
}

function keyOf(column: Column, valueOf: ValueOf): Uint8Array {
  const key = bytesOf(column, valueOf);
  if (key === undefined) throw new Error(`Column "${column.name}" is null in a row`);
  return key;
}

/** Limits a timestamp to what a row can store: 9999-12-31 becomes a day in 2152. */
function expirySeconds(us: number): number {
  const seconds = Math.ceil(us / 1e6);
  if (seconds === 0) {
    throw new Error(
      "The expiry time 1970-01-01T00:00:00Z is ambiguous: use null for no expiry, or a later past time to delete the row",
    );
  }
  return Math.min(Math.max(1, seconds), EPOCH_2016_SECONDS + EXPIRE_TS_MAX);
}

/** A number as text. @param scale Converts the microseconds of a timestamp */
function numberOf(
  column: Column,
  valueOf: ValueOf,
  scale: (us: number) => number,
): string | undefined {
  const value = valueOf(column);
  if (value === null) return undefined;
  return String(column.type.name === "timestamp" ? scale(Number(value)) : value);
}
