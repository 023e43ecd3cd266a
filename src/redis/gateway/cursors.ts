// Cursors of SCAN. Clients read them as numbers of 64 bits, into which no key fits: the front remembers the key behind
// each number. A number of another front, or from before a restart, still names its partition, which begins again: a scan
// may give keys twice, and never leaves one out that lived all the time. docs/develop/redis-compatibility.md, "Scans".

import { RecentMap } from "../../base/recent_map.ts";
import type { PlaceNumbers } from "../evaluator/types/members.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";

/** Where a scan of a table stands: a partition, and the last key it gave from there; absent = its beginning. */
export interface ScanPlace {
  readonly partition: number;
  readonly after: Uint8Array | undefined;
}

/** 14 bits of partition, 49 of chance. */
const CHANCE_BITS = 49n;
const CHANCE_MAX = 2 ** 49;
const PARTITION_MAX = 2 ** 14;

/** See the file comment. */
export class Cursors implements PlaceNumbers {
  readonly #places = new RecentMap<string, ScanPlace>(threadMemory.caches.scanCursors);
  readonly #chance: () => number;

  /** @param chance 0 to below 1. */
  constructor(chance: () => number) {
    this.#chance = chance;
  }

  /** The number of a place. */
  of(place: ScanPlace): string {
    const low = 1 + Math.floor(this.#chance() * (CHANCE_MAX - 1));
    const cursor = String((BigInt(place.partition) << CHANCE_BITS) + BigInt(low));
    if (place.after === undefined) return cursor;
    // It is a part of an answer, which would stay as long.
    const after = new Uint8Array(place.after);
    this.#places.set(cursor, { ...place, after }, after.length);
    return cursor;
  }

  numberOf(place: Uint8Array): string {
    return this.of({ partition: 0, after: place });
  }

  placeBehind(cursor: string): Uint8Array | undefined {
    return this.placeOf(cursor)?.after;
  }

  /** The place of a number; `undefined` if no scan can have it. */
  placeOf(cursor: string): ScanPlace | undefined {
    if (!/^\d{1,20}$/.test(cursor)) return undefined;
    const known = this.#places.get(cursor);
    if (known !== undefined) return known;
    const partition = Number(BigInt(cursor) >> CHANCE_BITS);
    return partition < PARTITION_MAX ? { partition, after: undefined } : undefined;
  }
}
