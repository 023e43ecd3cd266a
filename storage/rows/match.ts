// Matching of byte strings, shared by the checks of conditional writes and the filters of range reads.

import { equalBytes } from "../../src/base/bytes.ts";

/** Whether `bytes` ends with `postfix`. */
export function endsWithBytes(bytes: Uint8Array, postfix: Uint8Array): boolean {
  return bytes.length >= postfix.length &&
    equalBytes(bytes.subarray(bytes.length - postfix.length), postfix);
}

/** Up to this length a search compares at each place: 0.1 us for a short key instead of 0.8. */
const SHORT_BYTES = 64;

/** Whether `part` occurs in `bytes`; the empty part occurs everywhere. */
export function containsBytes(bytes: Uint8Array, part: Uint8Array): boolean {
  if (part.length > SHORT_BYTES) return containsLong(bytes, part);
  if (part.length === 0) return true;
  const last = bytes.length - part.length;
  for (let at = bytes.indexOf(part[0]!); at !== -1 && at <= last;) {
    if (equalBytes(bytes.subarray(at, at + part.length), part)) return true;
    at = bytes.indexOf(part[0]!, at + 1);
  }
  return false;
}

/**
 * Linear in both lengths (Knuth, Morris and Pratt): half a million zeros looked for in a million of them
 * would otherwise hold a server for minutes.
 */
function containsLong(bytes: Uint8Array, part: Uint8Array): boolean {
  const borders = bordersOf(part);
  let matched = 0;
  for (let at = 0; at < bytes.length; at++) {
    while (matched > 0 && bytes[at] !== part[matched]) matched = borders[matched - 1]!;
    if (bytes[at] === part[matched]) matched++;
    if (matched === part.length) return true;
  }
  return false;
}

/** For each beginning of `part`: the length of its longest proper beginning that is also its end. */
function bordersOf(part: Uint8Array): Uint32Array {
  const borders = new Uint32Array(part.length);
  let length = 0;
  for (let at = 1; at < part.length; at++) {
    while (length > 0 && part[at] !== part[length]) length = borders[length - 1]!;
    if (part[at] === part[length]) length++;
    borders[at] = length;
  }
  return borders;
}
