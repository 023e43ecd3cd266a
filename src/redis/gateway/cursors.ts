// Cursors of SCAN, HSCAN, SSCAN and ZSCAN. Some clients keep a cursor in a double, so it has 53 bits, into which no key fits.
// The gateway therefore remembers the key behind each number, and so does a primary (shared_cursors.ts). A cursor that neither
// knows still names its partition, which is scanned again. docs/internals/redis-gateway.md, "Scan cursors".

import { RecentMap } from "../../base/recent_map.ts";
import { memberCursorOf, type PlaceNumbers } from "../evaluator/types/member_cursors.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";

/** Where a scan of a table stands: a partition, and the last key it gave from there; absent = its beginning. */
export interface ScanPlace {
  readonly partition: number;
  readonly after: Uint8Array | undefined;
  /** Absent if the scan has just arrived at this gateway. */
  readonly visit?: ScanVisit | undefined;
}

/** Consecutive calls of one scan at one gateway. Keys that were read ahead serve only them, because they may predate another scan. */
export class ScanVisit {
  static #count = 0;
  readonly id: number = ++ScanVisit.#count;
  /** The number of keys that it has returned. */
  keys = 0;
}

/** A remembered place, with the cursor that the same scan had before. */
interface KnownPlace extends ScanPlace {
  readonly previous: string | undefined;
}

/** A plain cursor is its partition times this, plus a random number. */
const PLAIN_UNIT = 2 ** 49;
/** The last partition whose plain cursors fit in 53 bits. */
const LAST_PLAIN = 15;
/** The cursors of later partitions are extended: ten set bits, 16 bits of partition, and 27 random bits. */
const EXTENDED_UNIT = 2 ** 27;
const EXTENDED_PARTITIONS = 2 ** 16;
const EXTENDED_RANGE = EXTENDED_UNIT * EXTENDED_PARTITIONS;
const EXTENDED_START = 2 ** 53 - EXTENDED_RANGE;

/** Whether the cursors of a partition have so few random bits that two gateways may remember the same one. */
export function mayCollide(partition: number): boolean {
  return partition > LAST_PLAIN;
}

/** See the file comment. */
export class Cursors implements PlaceNumbers {
  readonly #places = new RecentMap<string, KnownPlace>(threadMemory.caches.scanCursors);
  readonly #members = new RecentMap<string, Uint8Array>(threadMemory.caches.scanCursors);
  readonly #chance: () => number;

  /** @param chance 0 to below 1. */
  constructor(chance: () => number) {
    this.#chance = chance;
  }

  /** Returns the cursor of a place. @param previous The cursor with which the scan reached it. */
  of({ partition, after, visit }: ScanPlace, previous?: string): string {
    const [first, range] = partition <= LAST_PLAIN
      ? [partition * PLAIN_UNIT, PLAIN_UNIT - EXTENDED_RANGE]
      : [
        EXTENDED_START + Math.min(partition, EXTENDED_PARTITIONS - 1) * EXTENDED_UNIT,
        EXTENDED_UNIT,
      ];
    if (after === undefined && partition > 0 && partition < EXTENDED_PARTITIONS) {
      return String(first);
    }
    let offset = Math.floor(this.#chance() * (range - 1));
    while (this.#places.get(String(first + 1 + offset)) !== undefined) {
      offset = (offset + 1) % (range - 1);
    }
    const cursor = String(first + 1 + offset);
    // Extended cursors have few random bits. A scan keeps only its last two, so that a foreign cursor is unlikely to match one.
    const last = previous === undefined ? undefined : this.#places.get(previous);
    if (last?.previous !== undefined && last.partition > LAST_PLAIN) {
      this.#places.delete(last.previous);
    }
    // The key is copied, because it is a view of a whole response.
    const place = { partition, after: after && new Uint8Array(after), visit, previous };
    this.#places.set(cursor, place, after?.length ?? 0);
    return cursor;
  }

  forget(cursor: string): void {
    this.#places.delete(cursor);
  }

  numberOf(place: Uint8Array): string {
    const cursor = memberCursorOf(place);
    this.#members.set(cursor, new Uint8Array(place), place.length);
    return cursor;
  }

  placeBehind(cursor: string): Uint8Array | undefined {
    return this.#members.get(cursor);
  }

  /** Returns the place of a cursor, or `undefined` if no scan can have it. */
  placeOf(cursor: string): ScanPlace | undefined {
    const number = Number(cursor);
    if (!/^\d{1,20}$/.test(cursor) || number >= 2 ** 53) return undefined;
    const partition = number < EXTENDED_START
      ? Math.floor(number / PLAIN_UNIT)
      : Math.floor((number - EXTENDED_START) / EXTENDED_UNIT);
    return this.#places.get(cursor) ?? { partition, after: undefined };
  }
}
