// Parts of a sorted set, as commands name them: by score, by member or by rank, from either end, with a limit. Each is a
// range of rows; a rank is found by counting rows from the nearer end.

import { EMPTY, equalBytes, fromUtf8 } from "../../base/bytes.ts";
import { nextKey } from "../../schema/key_format.ts";
import { type Args, checkRows, Refusal, type Row, SYNTAX_ERROR, wordOf } from "./command.ts";
import {
  behind,
  type CollectionHead,
  restOf,
  scoreOf,
  sortableScore,
  sortedScore,
} from "./heads.ts";
import type { Collection } from "./members.ts";
import { intArg, readDouble } from "./numbers.ts";
import type { StructureKey } from "./structure_key.ts";

/** A member and its score. */
export interface Scored {
  readonly member: Uint8Array;
  readonly score: number;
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
export function readRange({ key, head }: Collection, range: SortedRange): readonly Scored[] {
  const { by, from, to, reverse, offset, count } = range;
  if (head === undefined || count <= 0) return [];
  if (by === "rank") return readRanks(key, head, range);
  const kind = by === "lex" ? "member" : "score";
  const rows = key.rankedMembers(head.generation, kind, {
    from,
    to,
    reverse,
    count: offset + count,
  });
  return rows.slice(offset).map(by === "lex" ? ofMemberRow : ofScoreRow);
}

/** The number of members in a range of scores or names that has no offset. */
export function countRange({ key, head }: Collection, range: SortedRange): number {
  const kind = range.by === "lex" ? "member" : "score";
  return head === undefined ? 0 : key.rankedMembers(head.generation, kind, range).length;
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

function readRanks(key: StructureKey, head: CollectionHead, range: SortedRange): readonly Scored[] {
  const { members, generation } = head;
  const { reverse } = range;
  const [first, last] = placesOf(members, range);
  if (first > last) return [];
  // From the end that is nearer to the far edge of what is wanted.
  const isBackward = members - first < last + 1;
  const count = isBackward ? members - first : last + 1;
  checkRows(count);
  const rows = key.rankedMembers(generation, "score", { reverse: reverse !== isBackward, count });
  const wanted = rows.slice(isBackward ? members - 1 - last : first).map(ofScoreRow);
  return isBackward ? wanted.reverse() : wanted;
}

export function ofScoreRow({ sortKey }: Row): Scored {
  const rest = restOf(sortKey);
  return { member: rest.subarray(8), score: sortedScore(rest) };
}

export function ofMemberRow({ sortKey, value }: Row): Scored {
  return { member: restOf(sortKey), score: scoreOf(value) };
}
