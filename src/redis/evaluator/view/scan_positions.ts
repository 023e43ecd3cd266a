// The positions behind scan cursors, as a primary remembers them for all gateways. Every page of a scan adds a cursor, so those
// that have been continued are kept apart: a fast scan must not evict the cursor of a slow one.
// docs/internals/redis-gateway.md, "Scan cursors".

import { equalBytes } from "../../../base/bytes.ts";
import type { CacheShares } from "../../../base/cache_shares.ts";
import { RecentMap } from "../../../base/recent_map.ts";

interface OpenCursor {
  readonly position: Uint8Array;
  /** The number of scans that have received it and not continued. Scans of the same key get the same cursors. */
  scans: number;
}

/** Maps cursors to positions, within two shares of the memory budget. */
export class ScanPositions {
  readonly #open: RecentMap<string, OpenCursor>;
  /** They serve clients that retry a call or return to an earlier page. */
  readonly #used: RecentMap<string, Uint8Array>;

  constructor(caches: Pick<CacheShares, "openCursors" | "usedCursors"> | undefined) {
    this.#open = new RecentMap(caches?.openCursors ?? 0);
    this.#used = new RecentMap(caches?.usedCursors ?? 0);
  }

  find(cursor: string): Uint8Array | undefined {
    return this.#open.get(cursor)?.position ?? this.#used.get(cursor);
  }

  /**
   * Records that a scan has moved from one cursor to the next.
   *
   * @returns False if `next` already stands for another position. Nothing changes then.
   */
  advance(previous: string, next: string, position: Uint8Array): boolean {
    const known = this.find(next);
    if (known !== undefined && !equalBytes(known, position)) return false;
    this.release(previous);
    const scans = (this.#open.get(next)?.scans ?? 0) + 1;
    this.#used.delete(next);
    // The position is copied, because it may be a view of a whole request.
    this.#open.set(next, { position: known ?? new Uint8Array(position), scans }, position.length);
    return true;
  }

  /** Records that a scan no longer needs a cursor. */
  release(cursor: string): void {
    const open = this.#open.get(cursor);
    if (open === undefined || --open.scans > 0) return;
    this.#open.delete(cursor);
    this.#used.set(cursor, open.position, open.position.length);
  }
}
