// Converts between the ranks and the positions of a collection's members. It counts rows only within one or two leaves of the rank
// index, and asks for a leaf to be split if they are many.

import { compareBytes, EMPTY, equalBytes } from "../../../base/bytes.ts";
import { nextKey } from "../../../schema/key_format.ts";
import type { Row } from "../formats/rows.ts";
import { BASE_LIMITS } from "../values/limits.ts";
import { type CollectionHead, RANKED_KINDS, restOf, sortableScore } from "../formats/heads.ts";
import { expectRows, loaded, type Work } from "../view/paging.ts";
import { memberCount, memberPages } from "./member_pages.ts";
import { type Leaf, RankIndex, UNLOADED } from "./rank_index.ts";
import type { StructureKey } from "./structure_key.ts";
import { rowBudgetOf } from "../view/context.ts";
import { SKIPPED_PER_ROW } from "../view/row_budget.ts";

/** Counting up to this many rows is no reason for an index, which every later write would have to maintain. */
export const COUNTED_ROWS_MAX = 1024;
/** Beyond this many rows of a very large leaf, a command waits for the index. Each of its retries may load that many. */
const WAITING_ROWS = 4096;

/** All positions lie between these. */
const [LOWEST, END] = [sortableScore(-Infinity), nextKey(sortableScore(Infinity))];
const SCORE_BYTES = 8;

/** An estimate, which interpolates between the bounds of the leaf from the first byte in which they differ. */
function isInUpperHalf({ from, to = END }: Leaf, position: Uint8Array): boolean {
  const start = to.findIndex((byte, i) => byte !== from[i]);
  const numberOf = (bytes: Uint8Array): number =>
    [0, 1, 2, 3].reduce((sum, i) => 0x100 * sum + (bytes[start + i] ?? 0), 0);
  return 2 * numberOf(position) > numberOf(from) + numberOf(to);
}

/** The ranks of one collection. Only a sorted set has ranges of positions. */
export class Ranks {
  readonly #key: StructureKey;
  readonly #head: CollectionHead;
  readonly #index: RankIndex;

  constructor(key: StructureKey, head: CollectionHead) {
    this.#key = key;
    this.#head = head;
    this.#index = new RankIndex(key, head);
  }

  /** The number of members from one position up to another; `undefined` is the end of the set. */
  *count(from: Uint8Array, to: Uint8Array | undefined): Work<number> {
    if (to !== undefined && compareBytes(from, to) >= 0) return 0;
    const index = this.#index;
    const [first, last] = yield* loaded(
      this.#key.context,
      () =>
        [
          index.leafAt(from),
          index.leafAt(to ?? END),
        ] as const,
    );
    if (first === UNLOADED || last === UNLOADED) return 0;
    // One leaf may have the whole range. That is also so if a path has met an inconsistent node.
    if (compareBytes(last.from, from) <= 0) return yield* this.#countIn(last, from, to);
    if (first.to === undefined) return yield* this.#countIn(first, from, to);
    const isFromStart = compareBytes(from, LOWEST) <= 0;
    const isToEnd = compareBytes(to ?? END, END) >= 0;
    return last.rank - first.rank - first.count +
      (isFromStart ? first.count : yield* this.#countSide(first, from, true)) +
      (isToEnd ? last.count : yield* this.#countSide(last, to!, false));
  }

  /** The members of a leaf below a position, or from there on. Reading rows is most of the cost, so it counts the shorter side. */
  *#countSide(leaf: Leaf, position: Uint8Array, isUpper: boolean): Work<number> {
    const readsUpper = leaf.count > COUNTED_ROWS_MAX ? isUpper : isInUpperHalf(leaf, position);
    const count = readsUpper
      ? yield* this.#countIn(leaf, position, leaf.to)
      : yield* this.#countIn(leaf, leaf.from, position);
    return readsUpper === isUpper ? count : leaf.count - count;
  }

  *#countIn(leaf: Leaf, from: Uint8Array, to: Uint8Array | undefined): Work<number> {
    const key = this.#key;
    const upTo = (count: number, reverse = false): Work<number> =>
      memberCount(key.context, key, this.#head.generation, "score", { from, to, reverse, count });
    if (!this.#isVeryLarge(leaf)) {
      // Ranges without a limit are loaded once if those of many commands overlap.
      const all = yield* upTo(Infinity);
      if (all > COUNTED_ROWS_MAX) this.#index.requestSplit(leaf.from);
      return all;
    }
    // The start of the leaf moves while the index is built, so rows that were loaded from there would be of no use.
    const reverse = compareBytes(from, leaf.from) <= 0;
    for (const most of [COUNTED_ROWS_MAX, WAITING_ROWS]) {
      const count = yield* upTo(most + 1, reverse);
      if (count <= most || !this.#prepare(leaf, count)) return count;
    }
    return yield* upTo(Infinity);
  }

  /** The position of the member that has a rank. */
  *positionOf(rank: number): Work<Uint8Array | undefined> {
    const leaf = yield* loaded(this.#key.context, () => this.#index.leafOfRank(rank));
    const [before, after] = [rank - leaf.rank, leaf.rank + leaf.count - 1 - rank];
    if (before < 0 || after < 0) return undefined;
    const offset = Math.min(before, after);
    return this.#prepare(leaf, offset)
      ? yield* this.#skip(leaf, after < before, offset)
      : undefined;
  }

  /** The counted rows at some ranks, without those that are not loaded yet. Only for an ordinary evaluation. */
  rowsAt(ranks: readonly number[]): Row[] {
    const { context } = this.#key;
    const { generation, type } = this.#head;
    const sorted = [...new Set(ranks)].sort((a, b) => a - b);
    const found = new Map<number, Row | undefined>();
    context.expectRanges?.(sorted.length);
    for (let next = 0; next < sorted.length;) {
      const first = next++;
      const leaf = this.#index.leafOfRank(sorted[first]!);
      if (leaf === UNLOADED) continue;
      // A single draw reads its whole leaf, which stays the same when the earlier draws of a script have shifted its rank.
      const isWhole = sorted.length === 1 && leaf.count <= COUNTED_ROWS_MAX;
      const middle = leaf.rank + leaf.count / 2;
      const reverse = !isWhole && sorted[first]! >= middle;
      while (sorted[next]! < (reverse ? leaf.rank + leaf.count : middle)) next++;
      const offsetOf = (rank: number): number =>
        reverse ? leaf.rank + leaf.count - 1 - rank : rank - leaf.rank;
      const farthest = offsetOf(sorted[reverse ? first : next - 1]!);
      if (!this.#prepare(leaf, farthest)) continue;
      expectRows(context, farthest + 1, SKIPPED_PER_ROW);
      const range = {
        from: leaf.from,
        to: leaf.to,
        reverse,
        count: isWhole ? Infinity : farthest + 1,
      };
      const rows = this.#key.rankedMembers(generation, RANKED_KINDS[type].counted, range);
      for (const rank of sorted.slice(first, next)) {
        found.set(rank, rows.slice(offsetOf(rank), offsetOf(rank) + 1)[0]);
      }
    }
    context.expectRanges?.(0);
    return ranks.flatMap((rank) => found.get(rank) ?? []);
  }

  /** Waits while the index is being built, which proceeds from the first member to the last. @throws {KeyBusy} */
  awaitIndex(): void {
    const leaf = this.#index.leafOfRank(this.#head.members - 1);
    this.#prepare(leaf, leaf.count);
  }

  /** The position of the member that follows `offset` others in a range, if the range has that many. */
  *positionIn(
    range: Pick<Leaf, "from" | "to">,
    reverse: boolean,
    offset: number,
  ): Work<Uint8Array | undefined> {
    const { from, to } = range;
    if (!this.#index.exists) {
      const isReady = this.#prepare(this.#index.leafAt(from), offset);
      return isReady ? yield* this.#skip(range, reverse, offset) : undefined;
    }
    const rank = reverse
      ? (yield* this.count(EMPTY, to)) - 1 - offset
      : (yield* this.count(EMPTY, from)) + offset;
    const position = yield* this.positionOf(rank);
    const isWithin = position !== undefined && compareBytes(from, position) <= 0 &&
      (to === undefined || compareBytes(position, to) < 0);
    return isWithin ? position : undefined;
  }

  /** The prefix of all positions if all members have one score, which Redis requires for ranges of names. */
  *commonScore(): Work<Uint8Array | undefined> {
    const all = { from: EMPTY, to: undefined };
    const first = (yield* this.#skip(all, false, 0))?.subarray(0, SCORE_BYTES);
    const last = (yield* this.#skip(all, true, 0))?.subarray(0, SCORE_BYTES);
    // Rows that are not loaded yet must not make the caller count by name.
    if (first === undefined || last === undefined) return LOWEST;
    return equalBytes(first, last) ? first : undefined;
  }

  *#skip(
    { from, to }: Pick<Leaf, "from" | "to">,
    reverse: boolean,
    offset: number,
  ): Work<Uint8Array | undefined> {
    const key = this.#key;
    expectRows(key.context, Math.min(offset + 1, this.#head.members));
    const range = { from, to, reverse, offset, count: 1 };
    const { generation, type } = this.#head;
    let row: Row | undefined;
    for (
      const page of memberPages(key.context, key, generation, RANKED_KINDS[type].counted, range)
    ) {
      row ??= page[0];
      yield [];
    }
    return row && restOf(row.sortKey);
  }

  /** Whether an ordinary evaluation cannot count all its rows. */
  #isVeryLarge({ count }: Leaf): boolean {
    return count >= Math.min(BASE_LIMITS.rows + 1, rowBudgetOf(this.#key.context));
  }

  /**
   * Asks for a leaf to be split if many of its rows are about to be counted.
   *
   * @returns False if the evaluation will be repeated and may then have to wait, so that the rows should not be loaded yet.
   * @throws {KeyBusy} The command has to wait for the index.
   */
  #prepare(leaf: Leaf, rows: number): boolean {
    const mustWait = rows > WAITING_ROWS && this.#isVeryLarge(leaf);
    if (rows > COUNTED_ROWS_MAX) this.#index.requestSplit(leaf.from, mustWait);
    return !mustWait || !this.#key.context.lacksRows();
  }
}
