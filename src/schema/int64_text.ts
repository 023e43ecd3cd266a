// Signed 64-bit integers as text, as counters and conditional writes read them. Servers and the client, which evaluates its own
// increments in a transaction, must agree on it. docs/reference/data-operations.md, "Integers as text".

import { utf8 } from "../base/bytes.ts";

const INT64_MIN = -(1n << 63n);
const INT64_MAX = (1n << 63n) - 1n;

/** Longest digit strings of 64 bits: 22 octal digits. More digits never fit. */
const DIGITS_MAX = 22;

/** The Thrift front adds this to the requests that it hands to the server in its process. It is not a field on the wire. */
export interface OctalOption {
  readonly readsOctal?: boolean | undefined;
}

/** Whether a number fits 64 bits with sign. */
export function isInt64(value: bigint): boolean {
  return value >= INT64_MIN && value <= INT64_MAX;
}

/**
 * Reads a whole byte string as C `strtoll` with base 0 does: leading white space, a sign, then decimal,
 * `0x` hexadecimal or `0` octal digits.
 *
 * @param readsOctal Only clients of Apache Pegasus expect `010` to be 8. For others, such a number is not an integer.
 * @returns `undefined` if there are no digits, anything follows them, or the number needs more than 64 bits.
 */
export function parseInt64(text: Uint8Array, readsOctal = false): bigint | undefined {
  let at = 0;
  while (at < text.length && isSpace(text[at]!)) at++;
  const negative = text[at] === 0x2d;
  if (negative || text[at] === 0x2b) at++;
  let base = 10;
  if (text[at] === 0x30) {
    base = 8;
    // "0x" counts as a prefix only before a digit; otherwise it is 0 followed by rubbish.
    if ((text[at + 1] === 0x78 || text[at + 1] === 0x58) && digitOf(text[at + 2]) < 16) {
      base = 16;
      at += 2;
    }
  }
  const first = at;
  while (text[at] === 0x30) at++;
  const significant = at;
  let digits = base === 16 ? "0x0" : base === 8 ? "0o0" : "0";
  for (; at < text.length; at++) {
    if (digitOf(text[at]) >= base || at - significant >= DIGITS_MAX) return undefined;
    digits += String.fromCharCode(text[at]!);
  }
  // A single digit means the same in both bases.
  if (at === first || (base === 8 && !readsOctal && at - significant > 1)) return undefined;
  const value = negative ? -BigInt(digits) : BigInt(digits);
  return isInt64(value) ? value : undefined;
}

/** A counter after an increment. A missing or empty value counts as 0. @returns `undefined` if it is no integer, or overflows */
export function incremented(value: Uint8Array | undefined, by: bigint): Uint8Array | undefined {
  const old = value === undefined || value.length === 0 ? 0n : parseInt64(value);
  return old !== undefined && isInt64(old + by) ? utf8(String(old + by)) : undefined;
}

function isSpace(byte: number): boolean {
  return byte === 0x20 || (byte >= 0x09 && byte <= 0x0d);
}

/** Value of a digit; 16 and more for anything else. */
function digitOf(byte: number | undefined): number {
  if (byte === undefined) return 99;
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  const lower = byte | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x61 + 10 : 99;
}
