// Commands on sorted sets. Each member has two rows, one by its name and one by its score, which change together.

import { EMPTY, latin } from "../../../base/bytes.ts";
import {
  type Args,
  arityError,
  hasReadOption,
  NOT_FLOAT,
  SYNTAX_ERROR,
  wordOf,
} from "../values/arguments.ts";
import {
  BOUNDED,
  type Command,
  commandsOf,
  type Events,
  METADATA,
  PAGED,
  type WriteFacts,
} from "./command.ts";
import {
  array,
  bytes,
  double,
  doubleText,
  integer,
  NIL,
  NIL_ARRAY,
  Refusal,
  type Reply,
  textReply,
} from "../values/reply.ts";
import type { Row } from "../formats/rows.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { popsFirst } from "./first_pops.ts";
import { behind, scoreIndex, scoreOf, withoutRankIndex } from "../formats/heads.ts";
import { Collection, countMembers, memberReply, scanMembers } from "../types/members.ts";
import { doubleArg, popCountArg } from "../values/numbers.ts";
import {
  atPlaces,
  byLex,
  byRank,
  byScore,
  countRange,
  fromEnd,
  isAll,
  limited,
  ofMemberRow,
  placesOf,
  type RangeOptions,
  rangeOptionsOf,
  rangePages,
  readRange,
  type Scored,
  type SortedRange,
  type SortedSet,
} from "../types/sorted_ranges.ts";
import { storePages } from "../types/store_result.ts";
import { StructureKey } from "../types/structure_key.ts";
import {
  computedReply,
  flatMapPages,
  listReply,
  lookupReply,
  mapPages,
  mapWork,
} from "../view/paging.ts";
import { Ranks } from "../types/ranks.ts";
import { SortedSetWriter } from "../types/sorted_set_writer.ts";
import { edit, type ElementList, elements } from "./large_forms.ts";
import { firstKey, twoKeys } from "./key_specs.ts";
import type { EditName } from "../formats/stored_edit.ts";
import { randomMembers } from "../types/random_members.ts";

/** A set that loses fewer members keeps its life, and one whose other members have more bytes. */
const REWRITTEN_MIN = 1000;
const REWRITTEN_BYTES_MAX = 1024 * 1024;
/** A removal of more bytes may exceed the limits of a script, so it rewrites the other members whenever they are smaller. */
const COSTLY_BYTES = 8 * 1024 * 1024;
/** What a member takes in each of its two rows besides its name. */
const MEMBER_OVERHEAD_BYTES = 48;

export function scoreOfMember({ key, head }: SortedSet, member: Uint8Array): number | undefined {
  const value = head && key.getMember(head.generation, "member", member);
  return value && scoreOf(value);
}

/** Removes members with the scores they have; the set ends with its last one. */
export function removeScored({ key, head }: SortedSet, members: readonly Scored[]): void {
  if (head === undefined) return;
  // All of them: the key ends with one row.
  if (members.length === head.members) return key.remove();
  const writer = new SortedSetWriter(key, head);
  for (const one of members) writer.remove(one);
  writer.save();
}

/**
 * Removes a range of ranks. Where few members stay, they are written again into a new life of the set, and those that go
 * are not even read: the sweeper finds them.
 *
 * @returns How many go.
 */
function removeRanks(context: CommandContext, set: Collection, range: SortedRange): number {
  const members = set.size;
  const [first, last] = placesOf(members, range);
  const removed = Math.max(0, last - first + 1);
  if (removed < REWRITTEN_MIN || removed < 2 * (members - removed)) {
    removeScored(set, readRange(set, range));
    return removed;
  }
  const left = [atPlaces(0, first - 1), atPlaces(last + 1, members - 1)]
    .flatMap((places) => readRange(set, places));
  if (left.reduce((sum, { member }) => sum + member.length, 0) > REWRITTEN_BYTES_MAX) {
    removeMost(context, set, readRange(set, range), () => left);
  } else rewrite(context, set, left);
  return removed;
}

function rowBytesOf(members: readonly Scored[]): number {
  return members.reduce((sum, { member }) => sum + member.length + MEMBER_OVERHEAD_BYTES, 0);
}

/** Removes members, or rewrites the `others` if that is much cheaper, as it is for the due jobs of a backlog. */
function removeMost(
  context: CommandContext,
  set: Collection,
  members: readonly Scored[],
  others: () => readonly Scored[],
): void {
  const bytes = rowBytesOf(members);
  const left = bytes > COSTLY_BYTES && 2 * members.length > set.size ? others() : undefined;
  if (left !== undefined && rowBytesOf(left) < bytes) rewrite(context, set, left);
  else removeScored(set, members);
}

/** Stores members under a new generation, which leaves all other rows to the sweeper. */
function rewrite(
  context: CommandContext,
  { key, head }: Collection,
  left: readonly Scored[],
): void {
  if (left.length === 0) return key.remove();
  const next = { ...withoutRankIndex(head!), generation: context.nextGeneration(), members: 0 };
  const writer = new SortedSetWriter(key, next);
  for (const one of left) writer.put(one);
  writer.save();
}

const ADD_WORDS = /^(nx|xx|gt|lt|ch|incr)$/;

/** What ZADD may do to a member. */
export type AddOptions = Partial<Record<"nx" | "xx" | "gt" | "lt" | "ch" | "incr", boolean>>;

/** The options in front of scores and members, and the arguments behind them. @param known Options in lower case */
export function addOptionsOf(args: Args, known = ADD_WORDS): [AddOptions, Args] {
  const options: AddOptions = {};
  for (let at = 0;; at++) {
    const word = wordOf(args[at]).toLowerCase();
    if (!known.test(word)) return [options, args.slice(at)];
    options[word as keyof AddOptions] = true;
  }
}

function checkAdd({ nx, xx, gt, lt, incr }: AddOptions, values: number): void {
  if (values === 0 || values % 2 !== 0) throw new Refusal(SYNTAX_ERROR);
  if (nx && xx) {
    throw new Refusal("ERR XX and NX options at the same time are not compatible");
  }
  if ((gt && (nx || lt)) || (lt && nx)) {
    throw new Refusal("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if (incr && values > 2) {
    throw new Refusal("ERR INCR option supports a single increment-element pair");
  }
}

/** What came of adding members. */
interface Added {
  readonly added: number;
  readonly changed: number;
  /** Of the last member; `undefined` = an option kept it as it was. */
  readonly score: number | undefined;
}

/** Adds members, or changes their scores. */
export function addScored(
  context: CommandContext,
  name: Uint8Array,
  members: readonly Scored[],
  { nx, xx, gt, lt, incr }: AddOptions,
): Added {
  const key = new StructureKey(context, name);
  const existing = key.of("zset");
  if (existing === undefined && xx) return { added: 0, changed: 0, score: undefined };
  const head = existing ?? key.collectionToFill("zset");
  const set = { key, head };
  const writer = new SortedSetWriter(key, head);
  let [added, changed] = [0, 0];
  let last: number | undefined;
  for (const { member, score: given } of members) {
    const old = scoreOfMember(set, member);
    last = undefined;
    if (old === undefined ? xx : nx) continue;
    const score = incr && old !== undefined ? old + given : given;
    if (Number.isNaN(score)) throw new Refusal("ERR resulting score is not a number (NaN)");
    if (old !== undefined && ((gt && score <= old) || (lt && score >= old))) continue;
    last = score;
    if (score === old) continue;
    writer.put({ member, score }, old);
    if (old === undefined) added++;
    else changed++;
  }
  writer.save();
  return { added, changed, score: last };
}

function add(context: CommandContext, [name, ...args]: Args): Reply {
  const [options, values] = addOptionsOf(args);
  checkAdd(options, values.length);
  const members: Scored[] = [];
  for (let i = 0; i < values.length; i += 2) {
    members.push({ score: doubleArg(values[i]!), member: values[i + 1]! });
  }
  const { added, changed, score } = addScored(context, name!, members, options);
  if (options.incr) return score === undefined ? NIL : double(score);
  return integer(options.ch ? added + changed : added);
}

function incrementBy(context: CommandContext, [name, increment, member]: Args): Reply {
  const members = [{ score: doubleArg(increment!, NOT_FLOAT), member: member! }];
  return double(addScored(context, name!, members, { incr: true }).score!);
}

function remove(context: CommandContext, [name, ...members]: Args): Reply {
  const set = new Collection(context, name!, "zset");
  const found = new Map<string, Scored>();
  for (const member of members) {
    const score = scoreOfMember(set, member);
    if (score !== undefined) found.set(latin(member), { member, score });
  }
  removeScored(set, [...found.values()]);
  return integer(found.size);
}

const memberOf = ({ member }: Scored) => bytes(member);
export const pairOf = ({ member, score }: Scored): Reply[] => [bytes(member), double(score)];

/** The answer to a range. */
function scoredReply(members: readonly Scored[], withScores: boolean): Reply {
  if (withScores) return { kind: "pairs", items: members.flatMap(pairOf) };
  return array(members.map(memberOf));
}

function rangeOf(start: Uint8Array, stop: Uint8Array, options: RangeOptions): SortedRange {
  const { by, reverse, limit } = options;
  // A limit that is none is let through, as Redis does: libraries send it always.
  if (limit !== undefined && limit[1] !== -1 && by === "rank") {
    throw new Refusal(
      "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    );
  }
  if (options.withScores && by === "lex") {
    throw new Refusal("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
  }
  if (by === "rank") return byRank(start, stop, reverse);
  // Reversed, the larger end comes first.
  const [min, max] = reverse ? [stop, start] : [start, stop];
  const range = by === "score" ? byScore(min, max, reverse) : byLex(min, max, reverse);
  return limit === undefined ? range : limited(range, ...limit);
}

/** A command that reads a range. @param allowed Options that it has */
function readsRange(
  allowed: readonly string[],
  fixed: Partial<RangeOptions> = {},
): Handler {
  return (context, [name, start, stop, ...rest]) => {
    const options = { ...rangeOptionsOf(rest, allowed), ...fixed };
    const range = rangeOf(start!, stop!, options);
    const set = new Collection(context, name!, "zset");
    const [first, last] = placesOf(set.size, range);
    const count = range.by === "rank" ? Math.max(0, last - first + 1) : undefined;
    return options.withScores
      ? listReply(
        context,
        "pairs",
        () => flatMapPages(rangePages(set, range), pairOf),
        count && 2 * count,
      )
      : listReply(context, "array", () => mapPages(rangePages(set, range), memberOf), count);
  };
}

function storeRange(context: CommandContext, [to, from, start, stop, ...rest]: Args): Reply {
  const options = rangeOptionsOf(rest, ["BYSCORE", "BYLEX", "REV", "LIMIT"]);
  const range = rangeOf(start!, stop!, options);
  return storePages(
    context,
    to!,
    "zset",
    rangePages(new Collection(context, from!, "zset"), range),
  );
}

type RangeParser = (min: Uint8Array, max: Uint8Array) => SortedRange;

function countsRange(by: RangeParser): Handler {
  return (context, [name, min, max]) => {
    const range = by(min!, max!);
    return computedReply(
      context,
      mapWork(countRange(new Collection(context, name!, "zset"), range), integer),
    );
  };
}

function removesRange(by: RangeParser): Handler {
  return (context, [name, min, max]) => {
    const range = by(min!, max!);
    const set = new Collection(context, name!, "zset");
    if (set.head === undefined) return integer(0);
    if (isAll(set.head, range)) {
      set.key.remove();
      return integer(set.size);
    }
    if (range.by === "rank") return integer(removeRanks(context, set, range));
    const members = readRange(set, range);
    removeMost(context, set, members, () => [
      ...readRange(set, { ...range, from: EMPTY, to: range.from }),
      ...range.to ? readRange(set, { ...range, from: range.to, to: undefined }) : [],
    ]);
    return integer(members.length);
  };
}

/** Removes members from one end. */
function take(set: Collection, count: number, reverse: boolean): readonly Scored[] {
  const members = count === 0 ? [] : readRange(set, fromEnd(count, reverse));
  removeScored(set, members);
  return members;
}

function pops(reverse: boolean): Handler {
  return (context, [name, count, ...rest]) => {
    if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
    const wanted = popCountArg(count);
    const members = take(new Collection(context, name!, "zset"), wanted, reverse);
    // Without a count there is one member, and no pair around it.
    return count === undefined ? array(members.flatMap(pairOf)) : scoredReply(members, true);
  };
}

/** ZMPOP. @returns `undefined`: there is no such set */
function popFrom(context: CommandContext, name: Uint8Array, end: "MIN" | "MAX", count: number) {
  const set = new Collection(context, name, "zset");
  return set.head && array(take(set, count, end === "MAX").map((one) => array(pairOf(one))));
}

/** How many members are before one. */
function rankFrom(reverse: boolean): Handler {
  return (context, [name, member, option, ...rest]) => {
    if (rest.length > 0) throw new Refusal(arityError(reverse ? "zrevrank" : "zrank"));
    const withScore = option !== undefined;
    if (withScore && wordOf(option) !== "WITHSCORE") throw new Refusal(SYNTAX_ERROR);
    const set = new Collection(context, name!, "zset");
    const score = scoreOfMember(set, member!);
    if (score === undefined) return withScore ? NIL_ARRAY : NIL;
    const place = scoreIndex(score, member!);
    const ranks = new Ranks(set.key, set.head!);
    const count = reverse ? ranks.count(behind(place), undefined) : ranks.count(EMPTY, place);
    const reply = (rank: number): Reply =>
      withScore ? array([integer(rank), double(score)]) : integer(rank);
    return computedReply(context, mapWork(count, reply));
  };
}

/** ZSCAN returns scores as text, also in RESP3. */
function scannedPair(row: Row): readonly Reply[] {
  return [memberReply(row), textReply(doubleText(scoreOf(row.value)))];
}

const WITH_SCORES = { option: "WITHSCORES", of: (row: Row) => pairOf(ofMemberRow(row)) };

function scoresIn(context: CommandContext, name: Uint8Array): (member: Uint8Array) => Reply {
  const set = new Collection(context, name, "zset");
  return (member) => {
    const score = scoreOfMember(set, member);
    return score === undefined ? NIL : double(score);
  };
}

const BY_SCORE = ["WITHSCORES", "LIMIT"];
const ZRANGE = ["BYSCORE", "BYLEX", "REV", "LIMIT", "WITHSCORES"];

/** A member may be named INCR too, but it follows a score. */
const addEvents: Events = (
  [, ...args],
) => [
  wordOf(args.find((arg) => !/^(NX|XX|GT|LT|CH)$/.test(wordOf(arg)))) === "INCR" ? "zincr" : "zadd",
];

function removesBy(name: EditName): WriteFacts {
  return {
    keys: firstKey("RW delete"),
    events: name,
    space: "frees",
    reads: true,
    replays: true,
    large: edit("zset", name),
  };
}

const POPS = { pops: { kind: "pairs" } } as const;
/** The elements of ZADD. It would take a word such as NX at the start of a slice for an option, so that is checked. */
export const SCORED: ElementList = elements(2, {
  hasAddOptions: true,
  indivisible: /^INCR$/,
  check: ([first]) => doubleArg(first!),
});

const command = commandsOf("sorted_set");

// deno-fmt-ignore
export const SORTED_SET_COMMANDS: readonly Command[] = [
  command("zadd", -4, "write denyoom fast", add, { keys: firstKey("RW update"), events: addEvents, space: "stores", reads: hasReadOption, replays: true, large: SCORED, fills: 0 }),
  command("zincrby", 4, "write denyoom fast", incrementBy, { keys: firstKey("RW access update"), events: "zincr", space: "stores", reads: true, replays: true, large: "none", fills: 0 }),
  command("zrem", -3, "write fast", remove, { keys: firstKey("RW delete"), events: "zrem", space: "removes", reads: false, replays: true, large: elements(1) }),
  command("zremrangebyrank", 4, "write", removesRange(byRank), removesBy("zremrangebyrank")),
  command("zremrangebyscore", 4, "write", removesRange(byScore), removesBy("zremrangebyscore")),
  command("zremrangebylex", 4, "write", removesRange(byLex), removesBy("zremrangebylex")),
  command("zpopmin", -2, "write fast", pops(false), { keys: firstKey("RW access delete"), events: "zpopmin", space: "removes", reads: true, replays: true, large: edit("zset", "zpopmin", POPS) }),
  command("zpopmax", -2, "write fast", pops(true), { keys: firstKey("RW access delete"), events: "zpopmax", space: "removes", reads: true, replays: true, large: edit("zset", "zpopmax", POPS) }),
  popsFirst(command, "zmpop", "zset", { MIN: "zpopmin", MAX: "zpopmax" }, popFrom),
  command("zrangestore", -5, "write denyoom", storeRange, { keys: twoKeys("OW update", "RO access"), events: "zrangestore", space: "stores", reads: true, replays: false, large: "draft" }),
  command("zrange", -4, "read", readsRange(ZRANGE), PAGED),
  command("zrevrange", -4, "read", readsRange(["WITHSCORES"], { reverse: true }), PAGED),
  command("zrangebyscore", -4, "read", readsRange(BY_SCORE, { by: "score" }), PAGED),
  command("zrevrangebyscore", -4, "read", readsRange(BY_SCORE, { by: "score", reverse: true }), PAGED),
  command("zrangebylex", -4, "read", readsRange(["LIMIT"], { by: "lex" }), PAGED),
  command("zrevrangebylex", -4, "read", readsRange(["LIMIT"], { by: "lex", reverse: true }), PAGED),
  command("zcount", 4, "read fast", countsRange(byScore), PAGED),
  command("zlexcount", 4, "read fast", countsRange(byLex), PAGED),
  command("zrank", -3, "read fast", rankFrom(false), PAGED),
  command("zrevrank", -3, "read fast", rankFrom(true), PAGED),
  command("zrandmember", -2, "read", randomMembers("zset", WITH_SCORES), PAGED),
  command("zscan", -3, "read", scanMembers("zset", scannedPair), BOUNDED),
  command("zscore", 3, "read fast", (context, args) => scoresIn(context, args[0]!)(args[1]!), BOUNDED),
  command("zmscore", -3, "read fast", (context, [name, ...members]) => {
    return lookupReply(context, members, scoresIn(context, name!));
  }, PAGED),
  command("zcard", 2, "read fast", countMembers("zset"), METADATA),
];
