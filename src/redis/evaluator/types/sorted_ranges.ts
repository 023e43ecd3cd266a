// Parts of a sorted set, as commands name them: by score, by member or by rank, from either end, with a limit. Each is a
// range of rows; ranks.ts finds where it starts.

import { concatBytes, EMPTY, equalBytes, fromUtf8 } from "../../../base/bytes.ts";
import { nextKey } from "../../../schema/key_format.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import { Refusal } from "../values/reply.ts";
import type { Row } from "../formats/rows.ts";
import {
  behind,
  type CollectionHead,
  nameIn,
  scoreOf,
  sortableScore,
  sortedScore,
} from "../formats/heads.ts";
import { intArg, readDouble } from "../values/numbers.ts";
import type { StructureKey } from "./structure_key.ts";
import { collect, expectRows, mapPages, type Pages, type Work } from "../view/paging.ts";
import { memberCount, memberPages } from "./member_pages.ts";
import { COUNTED_ROWS_MAX, Ranks } from "./ranks.ts";
import { TREE_SHAPE } from "./rank_index.ts";

/** A member and its score. */
export interface Scored {
  readonly member: Uint8Array;
  readonly score: number;
}

/** A key with the head of its sorted set; `undefined` if the key does not exist. */
export interface SortedSet {
  readonly key: StructureKey;
  readonly head: CollectionHead | undefined;
}

/** Which members a command means. */
export interface SortedRange {
  readonly by: "score" | "lex" | "rank";
  /** Ends as rows have them; of a rank, the first and the last place, counted from the end if negative. */
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
  readonly first: number;
  readonly last: number;
  readonly reverse: boolean;
  readonly offset: number;
  /** Infinity = all. */
  readonly count: number;
}

const [LOWEST, HIGHEST] = [sortableScore(-Infinity), sortableScore(Infinity)];

const ALL = { from: EMPTY, to: undefined, first: 0, last: -1, offset: 0, count: Infinity };

const SCORE_PROBLEM = "ERR min or max is not a float";
const LEX_PROBLEM = "ERR min or max not valid string range item";

const OPEN = 0x28;
const CLOSED = 0x5b;

/** From the first row with this score on, or from the first one above it. */
function scoreEdge(text: Uint8Array, isAbove: (isOpen: boolean) => boolean): Uint8Array {
  const isOpen = text[0] === OPEN;
  const score = readDouble(isOpen ? text.subarray(1) : text);
  if (score === undefined) throw new Refusal(SCORE_PROBLEM);
  const edge = sortableScore(score);
  return isAbove(isOpen) ? nextKey(edge) : edge;
}

export function byScore(min: Uint8Array, max: Uint8Array, reverse = false): SortedRange {
  const from = scoreEdge(min, (isOpen) => isOpen);
  return { ...ALL, by: "score", from, to: scoreEdge(max, (isOpen) => !isOpen), reverse };
}

/** "-" and "+" are the ends of everything. */
function lexEdge(text: Uint8Array, isAbove: (isOpen: boolean) => boolean): Uint8Array | "-" | "+" {
  const word = text.length === 1 ? fromUtf8(text) : "";
  if (word === "-" || word === "+") return word;
  if (text[0] !== OPEN && text[0] !== CLOSED) throw new Refusal(LEX_PROBLEM);
  const member = text.subarray(1);
  return isAbove(text[0] === OPEN) ? behind(member) : member;
}

export function byLex(min: Uint8Array, max: Uint8Array, reverse = false): SortedRange {
  const from = lexEdge(min, (isOpen) => isOpen);
  const to = lexEdge(max, (isOpen) => !isOpen);
  // Nothing is above everything, and nothing below nothing.
  const isEmpty = from === "+" || to === "-";
  return {
    ...ALL,
    by: "lex",
    from: from === "-" || from === "+" ? EMPTY : from,
    to: to === "+" ? undefined : to === "-" ? EMPTY : to,
    reverse,
    count: isEmpty ? 0 : Infinity,
  };
}

export function byRank(first: Uint8Array, last: Uint8Array, reverse = false): SortedRange {
  return { ...ALL, by: "rank", first: intArg(first), last: intArg(last), reverse };
}

/** LIMIT: a negative count is all. */
export function limited(range: SortedRange, offset: number, count: number): SortedRange {
  if (offset < 0) return { ...range, count: 0 };
  return { ...range, offset, count: count < 0 ? range.count : Math.min(range.count, count) };
}

/** Options behind a range. */
export interface RangeOptions {
  readonly by: SortedRange["by"];
  readonly reverse: boolean;
  readonly withScores: boolean;
  readonly limit: readonly [offset: number, count: number] | undefined;
}

/** @param allowed Words that may stand there. */
export function rangeOptionsOf(args: Args, allowed: readonly string[]): RangeOptions {
  let by: SortedRange["by"] = "rank";
  let [reverse, withScores] = [false, false];
  let limit: RangeOptions["limit"];
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (!allowed.includes(word)) throw new Refusal(SYNTAX_ERROR);
    if ((word === "BYSCORE" || word === "BYLEX") && by === "rank") {
      by = word === "BYLEX" ? "lex" : "score";
    } else if (word === "REV" && !reverse) reverse = true;
    else if (word === "WITHSCORES") withScores = true;
    else {
      if (word !== "LIMIT" || i + 2 >= args.length) throw new Refusal(SYNTAX_ERROR);
      limit = [intArg(args[++i]!), intArg(args[++i]!)];
    }
  }
  return { by, reverse, withScores, limit };
}

/** So many members from one end. */
export function fromEnd(count: number, reverse: boolean): SortedRange {
  return { ...ALL, by: "rank", first: 0, last: count - 1, reverse };
}

/** The members of a range, in its order. */
export function* rangePages({ key, head }: SortedSet, wanted: SortedRange): Pages<Scored> {
  if (head === undefined || wanted.count <= 0) return;
  if (wanted.by === "rank") return yield* rankPages(key, head, wanted);
  let range = wanted;
  if (Math.min(range.offset, head.members) > COUNTED_ROWS_MAX) {
    const ranks = new Ranks(key, head);
    range = yield* inScoreOrder(ranks, range);
    if (range.by === "score") {
      range = startingAt(range, yield* ranks.positionIn(range, range.reverse, range.offset));
    }
  }
  yield* rowPages(key, head, range);
}

/** The same at once, for an ordinary evaluation. */
export function readRange(set: SortedSet, range: SortedRange): readonly Scored[] {
  return collect(rangePages(set, range));
}

function rowPages(key: StructureKey, head: CollectionHead, range: SortedRange): Pages<Scored> {
  const isLex = range.by === "lex";
  const rows = memberPages(key.context, key, head.generation, isLex ? "member" : "score", range);
  return mapPages(rows, isLex ? ofMemberRow : ofScoreRow);
}

/** Replaces the offset of a range with the position of its first member, if it has one. */
function startingAt(range: SortedRange, first: Uint8Array | undefined): SortedRange {
  if (first === undefined) return { ...range, count: 0 };
  return { ...range, offset: 0, ...range.reverse ? { to: behind(first) } : { from: first } };
}

/** Turns a range of names into one of score rows, which the rank index counts. That requires equal scores. */
function* inScoreOrder(ranks: Ranks, range: SortedRange): Work<SortedRange> {
  const score = range.by === "lex" ? yield* ranks.commonScore() : undefined;
  if (score === undefined) return range;
  const [from, to] = [range.from, range.to].map((name) => name && concatBytes([score, name]));
  return { ...range, by: "score", from: from!, to };
}

/** The number of members in a range of scores or names that has no offset. */
export function* countRange({ key, head }: SortedSet, wanted: SortedRange): Work<number> {
  if (head === undefined || wanted.count <= 0) return 0;
  if (isAll(head, wanted)) return head.members;
  const ranks = new Ranks(key, head);
  const range = head.members > COUNTED_ROWS_MAX ? yield* inScoreOrder(ranks, wanted) : wanted;
  if (range.by === "score") return yield* ranks.count(range.from, range.to);
  return yield* memberCount(key.context, key, head.generation, "member", range);
}

/** Whether a range is everything there is: nothing has to be read to count it, or to end it. */
export function isAll({ members }: CollectionHead, range: SortedRange): boolean {
  const { by, from, to, first, last, offset, count } = range;
  if (offset > 0 || count < members) return false;
  if (by === "rank") {
    return (first === 0 || first <= -members) && (last === -1 || last >= members - 1);
  }
  if (by === "lex") return from.length === 0 && to === undefined;
  return equalBytes(from, LOWEST) && equalBytes(to!, nextKey(HIGHEST));
}

/** First and last place of a range of ranks among so many members; the first is behind the last if there is none. */
export function placesOf(members: number, { first, last }: SortedRange): readonly [number, number] {
  return [
    Math.max(0, first < 0 ? members + first : first),
    Math.min(members - 1, last < 0 ? members + last : last),
  ];
}

/** Members by their places. @param last At most the last one there is */
export function atPlaces(first: number, last: number): SortedRange {
  return { ...ALL, by: "rank", first, last, count: last < first ? 0 : Infinity, reverse: false };
}

function* rankPages(key: StructureKey, head: CollectionHead, range: SortedRange): Pages<Scored> {
  const { members } = head;
  const { reverse } = range;
  const [first, last] = placesOf(members, range);
  const count = last - first + 1;
  if (count <= 0) return;
  expectRows(key.context, count);
  const skippedMax = head.rankIndex === undefined ? COUNTED_ROWS_MAX : TREE_SHAPE.leafRows;
  if (members - first <= Math.min(last, skippedMax) && key.context.mode.kind !== "paged") {
    const backward = { ...range, reverse: !reverse, offset: members - 1 - last, count };
    return yield collect(rowPages(key, head, backward)).toReversed();
  }
  if (first <= skippedMax) return yield* rowPages(key, head, { ...range, offset: first, count });
  const position = yield* new Ranks(key, head).positionOf(reverse ? members - 1 - first : first);
  yield* rowPages(key, head, startingAt({ ...range, count }, position));
}

export function ofScoreRow(row: Row): Scored {
  const rest = nameIn(row);
  return { member: rest.subarray(8), score: sortedScore(rest) };
}

export function ofMemberRow(row: Row): Scored {
  return { member: nameIn(row), score: scoreOf(row.value) };
}
