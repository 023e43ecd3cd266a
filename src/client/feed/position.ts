// A place in the changes of a whole table, as text that programs keep: behind which mutation each partition was followed.
// Invariant: text that was cut or changed is refused, and so is one of another table. docs/internals/clients.md, "Change feeds".

import { crc32 } from "../../base/crc.ts";
import { utf8 } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import type { LogPosition } from "../../schema/log_position.ts";

/** How far one partition was followed. */
export interface FeedPlace extends LogPosition {
  readonly index: number;
  /** Partitions of the table when it was followed last: one that became two meanwhile is followed as two. */
  readonly count: number;
  /** Of the mutation `decree` only so many operations were taken; 0 = all. */
  readonly taken: number;
}

/** See the file comment. */
export interface FeedPosition {
  /** Checksum of the identity of the cluster's store; 0 = it was not told. */
  readonly store: number;
  readonly tableId: number;
  readonly places: readonly FeedPlace[];
  /** The initial scan is incomplete. It is repeated, and then the changes after `places` follow. */
  readonly isScanning?: true;
}

const PREFIX = "c1.";
const SCAN_PREFIX = "rows.";
const CHECK_BYTES = 2;

/** The identity of a store as positions have it. */
export function storeMark(store: string): number {
  return store === "" ? 0 : crc32(utf8(store)) || 1;
}

/** A position as text: letters, digits, "-", "_" and ".". */
export function encodePosition({ store, tableId, places, isScanning }: FeedPosition): string {
  const bytes: number[] = [];
  const newestUs = places.reduce((max, { timestampUs }) => Math.max(max, timestampUs), 0);
  putNumbers(bytes, [store, tableId, newestUs, places.length]);
  for (const { index, count, decree, timestampUs, taken } of places) {
    // Timestamps of partitions are near each other.
    putNumbers(bytes, [index, count, decree, newestUs - timestampUs, taken]);
  }
  const check = checkOf(Uint8Array.from(bytes));
  bytes.push(check & 0xff, check >>> 8);
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  const base64 = btoa(text).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
  return (isScanning ? SCAN_PREFIX : PREFIX) + base64;
}

/** @throws {StoreError} INVALID_ARGUMENT if it is no position */
export function decodePosition(text: string): FeedPosition {
  const prefix = [PREFIX, SCAN_PREFIX].find((one) => text.startsWith(one));
  const numbers = prefix === undefined ? undefined : numbersOf(text.slice(prefix.length));
  const [store = 0, tableId = 0, newestUs = 0, length = -1, ...rest] = numbers ?? [];
  if (rest.length !== length * 5) {
    const shown = JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `${shown} is not a change feed position: expected the complete position of a change, "now" ` +
        'or "rows"',
    );
  }
  const places = Array.from({ length }, (_, i) => {
    const [index, count, decree, beforeUs, taken] = rest.slice(5 * i) as FiveNumbers;
    return { index, count, decree, timestampUs: newestUs - beforeUs, taken };
  });
  return { store, tableId, places, ...prefix === SCAN_PREFIX && { isScanning: true } };
}

type FiveNumbers = [number, number, number, number, number];

function checkOf(bytes: Uint8Array): number {
  return crc32(bytes) & 0xffff;
}

function putNumbers(bytes: number[], numbers: readonly number[]): void {
  for (const number of numbers) {
    let rest = number;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
    bytes.push(rest);
  }
}

/** The numbers in a text; `undefined` if it is not whole. */
function numbersOf(base64: string): number[] | undefined {
  let bytes: Uint8Array;
  try {
    const text = atob(base64.replaceAll("-", "+").replaceAll("_", "/"));
    bytes = Uint8Array.from(text, (char) => char.charCodeAt(0));
  } catch {
    return undefined;
  }
  const end = bytes.length - CHECK_BYTES;
  if (end < 0 || checkOf(bytes.subarray(0, end)) !== (bytes[end]! | (bytes[end + 1]! << 8))) {
    return undefined;
  }
  const numbers: number[] = [];
  for (let at = 0; at < end;) {
    let number = 0;
    for (let scale = 1;; scale *= 0x80) {
      const byte = bytes[at++]!;
      number += (byte & 0x7f) * scale;
      if (byte < 0x80) break;
      if (at >= end) return undefined;
    }
    numbers.push(number);
  }
  return numbers;
}
