// The cursors of HSCAN, SSCAN and ZSCAN. A cursor is a hash of its position, so gateways, scripts and servers of any version derive
// the same one, and the key's primary remembers the position. docs/internals/redis-gateway.md, "Scan cursors".

import { concatBytes, EMPTY, latin, utf8 } from "../../../base/bytes.ts";
import { sha1 } from "../../../base/sha1.ts";
import { generationOf, hashKeyFor, kindOf, memberKey, restOf } from "../formats/heads.ts";
import type { Args } from "../values/arguments.ts";
import { BYTES_PER_STEP } from "../values/limits.ts";
import { array, type Reply, textReply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import type { ScanPositions } from "../view/scan_positions.ts";

/** A position is this byte, followed by the stored name of the last member that was read. */
export const POSITION_MARK = 0x3e;
/** In hexadecimal digits. Scripts and some clients keep a cursor in a double. */
const CURSOR_DIGITS = 13;
const SCANS: ReadonlySet<string> = new Set(["hscan", "sscan", "zscan"]);

/** The cursor of a position. */
export function memberCursorOf(position: Uint8Array): string {
  return String(parseInt(sha1(position).slice(0, CURSOR_DIGITS), 16) + 1);
}

/**
 * A gateway evaluates cross-partition commands itself, and reaches the primary only by fetching rows. It therefore fetches a row
 * that is never stored, whose name is a cursor and, to advance the scan, the next position. See {@link cursorRow}.
 */
function fetchCursorRow(
  context: CommandContext,
  key: Uint8Array,
  cursor: string,
  next: Uint8Array,
): Uint8Array | undefined {
  if (!context.isFetched) return undefined;
  const sortKey = memberKey(0n, "cursor", concatBytes([utf8(cursor), next]));
  return context.view(hashKeyFor(key, context.rules)).get(sortKey)?.value;
}

/** Whether a gateway asks for this row with {@link fetchCursorRow}. */
export function isCursorRow(sortKey: Uint8Array): boolean {
  return kindOf(sortKey) === "cursor" && generationOf(sortKey) === 0n;
}

/** The primary's response to {@link fetchCursorRow}. */
export function cursorRow(positions: ScanPositions, sortKey: Uint8Array): Uint8Array | undefined {
  const rest = restOf(sortKey);
  const at = rest.indexOf(POSITION_MARK);
  const cursor = latin(at < 0 ? rest : rest.subarray(0, at));
  // Other names belong to SCAN, and to tables that the user may not read.
  if (!/^\d{1,20}$/.test(cursor)) return undefined;
  if (at < 0) return positions.find(cursor);
  positions.advance(cursor, memberCursorOf(rest.subarray(at)), rest.subarray(at));
  return undefined;
}

/** The position of a cursor; `undefined` if it is unknown, so that the scan starts again. */
export function findPosition(
  context: CommandContext,
  key: Uint8Array,
  cursor: string,
): Uint8Array | undefined {
  if (cursor === "0") return undefined;
  return context.memory.scanPositions.find(cursor) ?? fetchCursorRow(context, key, cursor, EMPTY);
}

/** Remembers where a scan continues. @param from The command's cursor or position @param next Absent at the end of the scan */
export function recordPosition(
  context: CommandContext,
  key: Uint8Array,
  from: Uint8Array,
  next: Uint8Array | undefined,
): void {
  if (context.lacksRows()) return;
  context.pay((from.length + (next?.length ?? 0)) / BYTES_PER_STEP);
  const previous = from[0] === POSITION_MARK ? memberCursorOf(from) : latin(from);
  const { scanPositions } = context.memory;
  if (next === undefined) return scanPositions.release(previous);
  scanPositions.advance(previous, memberCursorOf(next), next);
  fetchCursorRow(context, key, previous, next);
}

/** A gateway's own record of positions, which serves after a failover and with servers of earlier builds. */
export interface PlaceNumbers {
  numberOf(place: Uint8Array): string;
  placeBehind(cursor: string): Uint8Array | undefined;
}

/** The arguments of a command, with the position instead of a cursor that the gateway knows. */
export function placeArgs(name: string, args: Args, numbers: PlaceNumbers): Args {
  if (!SCANS.has(name)) return args;
  const [key, cursor, ...options] = args;
  const place = numbers.placeBehind(latin(cursor!));
  return place === undefined ? args : [key!, place, ...options];
}

/** The reply to a command, with a cursor instead of the position. */
export function cursorReply(name: string, reply: Reply, numbers?: PlaceNumbers): Reply {
  if (!SCANS.has(name) || reply.kind !== "array") return reply;
  const [place, members] = reply.items;
  if (place?.kind !== "bytes" || place.value[0] !== POSITION_MARK) return reply;
  const cursor = numbers?.numberOf(place.value) ?? memberCursorOf(place.value);
  return array([textReply(cursor), members!]);
}
