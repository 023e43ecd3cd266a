// The rows that a restore writes for those of a backup: with the requested expiry times, and in a Redis table as whole keys
// without orphans. Invariant: a row is counted only if clients can read it.

import { SortedGrouper, type Unit } from "../../../../src/redis/evaluator/key_rows/grouping.ts";
import { rowExpiryMs, withExpiry } from "../../../../src/redis/evaluator/formats/head_row.ts";
import { KeyRewriter, type TtlChange } from "../../../../src/redis/evaluator/key_rows/rewrite.ts";
import { type FullRow, StoredKey } from "../../../../src/redis/evaluator/key_rows/stored_key.ts";
import { decodeKey } from "../../../../src/schema/key_format.ts";
import type { RedisLayout } from "../../../../src/schema/redis_layout.ts";
import { EXPIRE_TS_MAX } from "../../../../src/schema/value_format.ts";
import type { PartRow } from "../../../../storage/objects/part_reader.ts";

export interface RestoredBlock {
  readonly rows: readonly FullRow[];
  /** How many rows this block makes readable. Those of a Redis key count with its head, which comes last. */
  readonly count: number;
}

/** Returns the change that a restore's `--ttl` asks for. @param shiftMs The age of the restored state. */
export function ttlChangeOf(
  { ttl, shiftMs }: { readonly ttl: "keep" | "shift" | "none"; readonly shiftMs: number },
  asOfMs: number,
): TtlChange {
  return {
    asOfMs,
    shiftMs: { keep: 0, shift: Math.round(shiftMs / 1000) * 1000, none: Infinity }[ttl],
  };
}

/**
 * Takes the blocks of one part in key order. Rows that have expired since the backup are written all the same, so that only the
 * sweeper, which distrusts a wrong clock, removes data.
 */
export class RestoredRows {
  readonly #ttl: TtlChange;
  readonly #now: () => number;
  readonly #grouper: SortedGrouper | undefined;
  /** Of the current key; absent if that did not exist at the time of the backup. */
  #rewriter: KeyRewriter | undefined;
  #rows: FullRow[] = [];
  #count = 0;

  /** @param ttl Its shift is in whole seconds. */
  constructor(layout: RedisLayout | undefined, ttl: TtlChange, now: () => number) {
    this.#ttl = ttl;
    this.#now = now;
    this.#grouper = layout && new SortedGrouper(layout, false, (unit) => this.#complete(unit));
  }

  take(block: readonly PartRow[]): RestoredBlock {
    const ttl = this.#ttl;
    for (const { key: raw, value, expireTs } of block) {
      const { hashKey, sortKey } = decodeKey(raw)!;
      const row = { hashKey, sortKey, value, expireTs };
      const key = this.#grouper?.add(row);
      if (this.#grouper === undefined) this.#complete(row);
      else if (key?.row === row) {
        this.#rewriter = key.existsAt(ttl.asOfMs)
          ? new KeyRewriter(key, { ttl, keepsRankIndex: true })
          : undefined;
      } else if (key !== undefined) {
        const member = this.#rewriter?.member(row);
        if (member !== undefined) this.#rows.push({ hashKey, ...member });
      }
    }
    return this.#flush();
  }

  end(): RestoredBlock {
    this.#grouper?.end();
    return this.#flush();
  }

  #complete(unit: Unit): void {
    if (!(unit instanceof StoredKey)) return this.#add(this.#retimed(unit), 1);
    const rewriter = this.#rewriter;
    if (rewriter !== undefined) {
      this.#add({ hashKey: unit.hashKey, ...rewriter.head() }, rewriter.rows);
    }
  }

  #retimed(row: FullRow): FullRow {
    const { shiftMs } = this.#ttl;
    if (row.expireTs === 0 || shiftMs === 0) return row;
    const expireTs = shiftMs === Infinity
      ? 0
      : Math.min(row.expireTs + shiftMs / 1000, EXPIRE_TS_MAX);
    return {
      ...row,
      ...row.sortKey.length === 0 ? withExpiry(row, expireTs, false) : { expireTs },
    };
  }

  #add(row: FullRow, count: number): void {
    this.#rows.push(row);
    if (row.expireTs === 0 || rowExpiryMs(row.expireTs) > this.#now()) this.#count += count;
  }

  #flush(): RestoredBlock {
    const block = { rows: this.#rows, count: this.#count };
    [this.#rows, this.#count] = [[], 0];
    return block;
  }
}
