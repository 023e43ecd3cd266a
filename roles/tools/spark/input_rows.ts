// Checks the schema of a DataFrame that is to be written, and turns its batches into rows. The columns mean what they mean
// in a Parquet file for `import` and `bulk make`. docs/develop/spark.md, "Columns".

import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { type FileRow, isSameName, lifeOf, versionOf } from "../../rows/fields.ts";
import { jsonBytes, jsonText } from "../../rows/json_values.ts";
import { type ArrowValue, decodeBatch } from "./arrow.ts";

/** The columns of a DataFrame, with their Spark SQL types. */
export type Schema = readonly (readonly [name: string, type: string])[];

const INTEGERS = ["bigint", "int", "smallint", "tinyint"];
const BYTES = ["binary", "string", ...INTEGERS];

/** The types that each column may have. `write_ts` is ignored, so that what was read can be written. */
const TYPES = {
  hash_key: BYTES,
  sort_key: BYTES,
  value: BYTES,
  ttl: INTEGERS,
  expires_at: ["timestamp", ...INTEGERS],
  expire_ts: ["timestamp"],
  write_ts: ["timestamp"],
  version: [...INTEGERS, "double", "float", "timestamp"],
} as const;
type Field = keyof typeof TYPES;

const KEY_BYTES_SHOWN = 100;

/** Reads the batches of one DataFrame. */
export class RowDecoder {
  readonly #indexes = new Map<Field, number>();
  /** Units of the expiry column per second. */
  #expiryScale = 1;

  /** @throws {Error} That names every column which is missing, unknown or of a wrong type */
  constructor(schema: Schema, isVersioned: boolean) {
    const fields = (Object.keys(TYPES) as Field[]).filter((name) =>
      isVersioned || name !== "version"
    );
    const problems: string[] = [];
    for (const [index, [name, type]] of schema.entries()) {
      const named = fields.find((field) => isSameName(field, name));
      if (named === undefined) {
        const hint = suggestion(name, fields) ||
          `: drop it, or rename it to one of ${fields.join(", ")}`;
        problems.push(`Unknown column "${name}"${hint}`);
        continue;
      }
      const types: readonly string[] = TYPES[named];
      if (!types.includes(type)) {
        const remedy = /^(array|map|struct)</.test(type)
          ? "serialize it, for example with to_json"
          : "cast it";
        problems.push(
          `Column "${name}" has the type ${type}, expected one of ${types.join(", ")}: ${remedy}`,
        );
      }
      const field = named === "expire_ts" ? "expires_at" : named;
      const other = this.#indexes.get(field);
      if (other !== undefined) {
        problems.push(`The columns "${schema[other]![0]}" and "${name}" mean the same: drop one`);
      }
      this.#indexes.set(field, index);
      if (field === "expires_at" && type === "timestamp") this.#expiryScale = 1000;
    }
    for (const field of ["hash_key", "value", "version"] as const) {
      if (fields.includes(field) && !this.#indexes.has(field)) {
        problems.push(`Column "${field}" is missing`);
      }
    }
    if (problems.length > 0) throw new Error(problems.join("\n"));
  }

  /** Calls `take` for each row of a batch. @throws {Error} With the key of a row that is invalid, or that `take` rejects */
  forEach(batch: Uint8Array, take: (row: FileRow) => void): void {
    const { rows, columns } = decodeBatch(batch);
    const [hashKeys, sortKeys, values, ttls, expiries, versions] =
      (["hash_key", "sort_key", "value", "ttl", "expires_at", "version"] as const)
        .map((field) => columns[this.#indexes.get(field) ?? -1]);
    for (let i = 0; i < rows; i++) {
      const hashKey = bytesOf(hashKeys![i]);
      if (hashKey === undefined) throw new Error('Column "hash_key" is null in a row');
      const sortKey = bytesOf(sortKeys?.[i]) ?? EMPTY;
      try {
        const value = bytesOf(values![i]);
        if (value === undefined) throw new Error('Column "value" is null');
        const expiry = expiries?.[i] ?? undefined;
        const { ttl, expiresAt } = lifeOf(
          ttls?.[i]?.toString(),
          expiry === undefined ? undefined : String(Math.ceil(Number(expiry) / this.#expiryScale)),
        );
        const version = versions === undefined ? 0 : versionOf(String(versions[i]));
        take({ hashKey, sortKey, value, ttl, expiresAt, version });
      } catch (error) {
        const key = [hashKey, sortKey].map((part) =>
          jsonText(jsonBytes(part.subarray(0, KEY_BYTES_SHOWN)))
        );
        throw new Error(`Row (${key.join(", ")}): ${messageOf(error)}`);
      }
    }
  }
}

function bytesOf(value: ArrowValue | undefined): Uint8Array | undefined {
  if (value === null || value === undefined) return undefined;
  return typeof value === "object" ? value : utf8(String(value));
}
