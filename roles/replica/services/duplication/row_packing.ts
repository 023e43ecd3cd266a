// Rows on their way to another cluster: the body of a mutation, compressed if that is worth it. Invariant: what comes from
// another cluster is bounded before it is unpacked, and is whole or refused.

import * as zlib from "node:zlib";
import { EMPTY, plainBytes } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { isUserKey } from "../../../../src/schema/key_format.ts";
import { encodeBody, readBody } from "../../../../src/schema/mutation_body.ts";
import type { StoredRow } from "../../../../src/duplication/walk.ts";
import { timestampUsOf, VALUE_HEADER_BYTES } from "../../../../src/schema/value_format.ts";
import { WRITE_EFFECT_BYTES_MAX } from "../../../../storage/rows/write_limit.ts";

/** As messages have them. */
export interface PackedRows {
  readonly packing: "none" | "zstd";
  /** Unpacked. */
  readonly size: number;
  readonly rows: Uint8Array;
}

/** Less is not worth the work. */
const PACK_BYTES_MIN = 1024;
/** A batch, and one mutation of the largest size. */
export const UNPACKED_BYTES_MAX: number = WRITE_EFFECT_BYTES_MAX + 12 * 1024 * 1024;
/** Versions that are further ahead are refused: they would win for ever. */
const AHEAD_US_MAX = 24 * 3600 * 1_000_000;

/** 177 MB/s at ratio 5 for small JSON rows. */
export function packRows(rows: readonly StoredRow[]): PackedRows {
  if (rows.length === 0) return { packing: "none", size: 0, rows: EMPTY };
  const body = encodeBody([], rows);
  const size = body.length;
  if (size < PACK_BYTES_MIN) return { packing: "none", size, rows: body };
  const packed = zlib.zstdCompressSync(body);
  return packed.length < size
    ? { packing: "zstd", size, rows: packed }
    : { packing: "none", size, rows: body };
}

/** @returns `undefined` if it is not what it says. */
export function unpackRows({ packing, size, rows }: PackedRows): StoredRow[] | undefined {
  if (size > UNPACKED_BYTES_MAX) return undefined;
  let body = rows;
  if (packing === "zstd") {
    try {
      body = plainBytes(zlib.zstdDecompressSync(rows, { maxOutputLength: Math.max(1, size) }));
    } catch {
      return undefined;
    }
  }
  if (body.length !== size) return undefined;
  const found: StoredRow[] = [];
  let isWhole = true;
  const isBody = readBody(body, {
    session: () => isWhole = false,
    put: (key, value) => found.push({ key, value }),
    remove: () => isWhole = false,
  });
  return isBody && isWhole ? found : undefined;
}

/** @throws {StoreError} If they are not what rows of users can be */
export function checkedRows(packed: PackedRows, wallMs: number): StoredRow[] {
  const rows = unpackRows(packed);
  if (rows === undefined) throw new StoreError(Err.INVALID_DATA, "The rows are corrupt");
  const latest = wallMs * 1000 + AHEAD_US_MAX;
  for (const { key, value } of rows) {
    if (!isUserKey(key) || value.length < VALUE_HEADER_BYTES) {
      throw new StoreError(Err.INVALID_DATA, "The batch contains an entry that is not a valid row");
    }
    const us = timestampUsOf(value);
    if (us <= latest) continue;
    const text = `A row is from ${new Date(us / 1000).toISOString()}, more than a day ahead of ` +
      `this cluster: one of the two clocks is wrong`;
    throw new StoreError(Err.INVALID_ARGUMENT, text);
  }
  return rows;
}
