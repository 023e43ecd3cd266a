// Encodes the gets request that earlier clients send.

import { putU32LE } from "../../src/base/integers.ts";

/** Writes the header that precedes the key of a get. */
export function putGetHead(
  bytes: Uint8Array,
  at: number,
  tableId: number,
  index: number,
  keyBytes: number,
): void {
  putU32LE(bytes, at, tableId);
  bytes[at + 4] = index;
  bytes[at + 5] = index >>> 8;
  putU32LE(bytes, at + 6, keyBytes);
}
