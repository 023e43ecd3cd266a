// Commands on sorted sets. Each member has two rows, one by its name and one by its score, which change together.

import { concatBytes, EMPTY, latin, utf8 } from "../../base/bytes.ts";
import {
  type Command,
  command,
  NOT_FLOAT,
  Refusal,
  type Row,
  type Scene,
  SYNTAX_ERROR,
  TWO_KEYS,
  wordOf,
} from "./command.ts";
import { popsFirst } from "./first_pops.ts";
import { type CollectionHead, restOf, scoreBytes, scoreIndex, scoreOf } from "./heads.ts";
import { randomMembers, scanMembers } from "./members.ts";
import { countArg, doubleArg } from "./numbers.ts";
import { array, bytes, doubleText, integer, NIL, NIL_ARRAY, type Reply } from "./reply.ts";
import {
  atPlaces,
  byLex,
  byRank,
  byScore,
  fromEnd,
  isAll,
  limited,
  ofMemberRow,
  placesOf,
  type RangeOptions,
  rangeOptionsOf,
  readRange,
  type Scored,
  type SortedRange,
} from "./sorted_ranges.ts";
import { StructureKey } from "./structure_key.ts";

type Args = readonly Uint8Array[];

/** A set that loses fewer members keeps its life, and one whose other members have more bytes. */
const REWRITTEN_MIN = 1000;
const REWRITTEN_BYTES_MAX = 1024 * 1024;

const double = (value: number): Reply => ({ kind: "double", value });

export function scoreOfMember(
  key: StructureKey,
  head: CollectionHead | undefined,
  member: Uint8Array,
): number | undefined {
  const value = head && key.getMember(head.generation, "member", member);
  return value && scoreOf(value);
}

/** @param old Its score until now; `undefined` = it is new */
function putScore(
  key: StructureKey,
  { generation }: CollectionHead,
  { member, score }: Scored,
  old: number | undefined,
): void {
  key.putMember(generation, "member", member, scoreBytes(score));
  if (old !== undefined) key.removeMember(generation, "score", scoreIndex(old, member));
  key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
}

/** Removes members with the scores they have; the set ends with its last one. */
function removeScored(
  key: StructureKey,
  head: CollectionHead,
  members: readonly Scored[],
): void {
  // All of them: the key ends with one row.
  if (members.length === head.members) return key.remove();
  for (const { member, score } of members) {
    key.removeMember(head.generation, "member", member);
    key.removeMember(head.generation, "score", scoreIndex(score, member));
  }
  if (members.length > 0) key.put({ ...head, members: head.members - members.length });
}

/**
 * Removes a range of ranks. Where few members stay, they are written again into a new life of the set, and those that go
 * are not even read: the sweeper finds them.
 *
 * @returns How many go.
 */
function removeRanks(
  scene: Scene,
  key: StructureKey,
  head: CollectionHead,
  range: SortedRange,
): number {
  const { members } = head;
  const [first, last] = placesOf(members, range);
  const removed = Math.max(0, last - first + 1);
  if (removed < REWRITTEN_MIN || removed < 2 * (members - removed)) {
    removeScored(key, head, readRange(key, head, range));
    return removed;
  }
  const left = [atPlaces(0, first - 1), atPlaces(last + 1, members - 1)]
    .flatMap((places) => readRange(key, head, places));
  if (left.reduce((sum, { member }) => sum + member.length, 0) > REWRITTEN_BYTES_MAX) {
    removeScored(key, head, readRange(key, head, range));
    return removed;
  }
  const next = { ...head, generation: scene.nextGeneration(), members: left.length };
  for (const one of left) putScore(key, next, one, undefined);
  key.put(next);
  return removed;
}

/** What ZADD may do to a member. */
export interface AddOptions {
  readonly nx: boolean;
  readonly xx: boolean;
  readonly gt: boolean;
  readonly lt: boolean;
  readonly ch: boolean;
  readonly incr: boolean;
}

const ADD_WORDS = ["NX", "XX", "GT", "LT", "CH", "INCR"];

/** What stands in front of scores and members, and how many arguments that are. */
function addOptionsOf(args: Args): [AddOptions, number] {
  const words = new Set<string>();
  let at = 0;
  for (let word = wordOf(args[0]); ADD_WORDS.includes(word); word = wordOf(args[++at])) {
    words.add(word);
  }
  const [nx, xx, gt, lt, ch, incr] = ADD_WORDS.map((word) => words.has(word)) as [
    boolean,
    boolean,
    boolean,
    boolean,
    boolean,
    boolean,
  ];
  return [{ nx, xx, gt, lt, ch, incr }, at];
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
  scene: Scene,
  name: Uint8Array,
  members: readonly Scored[],
  { nx, xx, gt, lt, incr }: AddOptions,
): Added {
  const key = new StructureKey(scene, name);
  const existing = key.collection("zset");
  if (existing === undefined && xx) return { added: 0, changed: 0, score: undefined };
  const head = existing ?? key.collectionToFill("zset");
  let [added, changed] = [0, 0];
  let last: number | undefined;
  for (const { member, score: given } of members) {
    const old = scoreOfMember(key, head, member);
    last = undefined;
    if (old === undefined ? xx : nx) continue;
    const score = incr && old !== undefined ? old + given : given;
    if (Number.isNaN(score)) throw new Refusal("ERR resulting score is not a number (NaN)");
    if (old !== undefined && ((gt && score <= old) || (lt && score >= old))) continue;
    last = score;
    if (score === old) continue;
    putScore(key, head, { member, score }, old);
    if (old === undefined) added++;
    else changed++;
  }
  if (added + changed > 0) key.put({ ...head, members: head.members + added });
  return { added, changed, score: last };
}

function add(scene: Scene, [name, ...args]: Args): Reply {
  const [options, at] = addOptionsOf(args);
  const values = args.slice(at);
  checkAdd(options, values.length);
  const members: Scored[] = [];
  for (let i = 0; i < values.length; i += 2) {
    members.push({ score: doubleArg(values[i]!), member: values[i + 1]! });
  }
  const { added, changed, score } = addScored(scene, name!, members, options);
  if (options.incr) return score === undefined ? NIL : double(score);
  return integer(options.ch ? added + changed : added);
}

const INCREMENT: AddOptions = {
  nx: false,
  xx: false,
  gt: false,
  lt: false,
  ch: false,
  incr: true,
};

function incrementBy(scene: Scene, [name, increment, member]: Args): Reply {
  const members = [{ score: doubleArg(increment!, NOT_FLOAT), member: member! }];
  return double(addScored(scene, name!, members, INCREMENT).score!);
}

function remove(scene: Scene, [name, ...members]: Args): Reply {
  const key = new StructureKey(scene, name!);
  const head = key.collection("zset");
  if (head === undefined) return integer(0);
  const found = new Map<string, Scored>();
  for (const member of members) {
    const score = scoreOfMember(key, head, member);
    if (score !== undefined) found.set(latin(member), { member, score });
  }
  removeScored(key, head, [...found.values()]);
  return integer(found.size);
}

const memberOf = ({ member }: Scored) => bytes(member);
const pairOf = ({ member, score }: Scored) => [bytes(member), double(score)];

/** The answer to a range. */
export function scoredReply(members: readonly Scored[], withScores: boolean): Reply {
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
): Command["evaluate"] {
  return (scene, [name, start, stop, ...rest]) => {
    const options = { ...rangeOptionsOf(rest, allowed), ...fixed };
    const range = rangeOf(start!, stop!, options);
    const key = new StructureKey(scene, name!);
    const head = key.collection("zset");
    const members = head === undefined ? [] : readRange(key, head, range);
    return scoredReply(members, options.withScores);
  };
}

function storeRange(scene: Scene, [to, from, start, stop, ...rest]: Args): Reply {
  const options = rangeOptionsOf(rest, ["BYSCORE", "BYLEX", "REV", "LIMIT"]);
  const range = rangeOf(start!, stop!, options);
  const key = new StructureKey(scene, from!);
  const head = key.collection("zset");
  const members = head === undefined ? [] : readRange(key, head, range);
  return integer(storeScored(scene, to!, members));
}

/** Replaces a key by a sorted set of these members. @returns How many they are */
export function storeScored(scene: Scene, name: Uint8Array, members: readonly Scored[]): number {
  const key = new StructureKey(scene, name);
  key.remove();
  if (members.length > 0) addScored(scene, name, members, { ...INCREMENT, incr: false });
  return members.length;
}

/** A command that counts or removes the members of a range. */
function onRange(
  by: (min: Uint8Array, max: Uint8Array) => SortedRange,
  removes: boolean,
): Command["evaluate"] {
  return (scene, [name, min, max]) => {
    const range = by(min!, max!);
    const key = new StructureKey(scene, name!);
    const head = key.collection("zset");
    if (head === undefined) return integer(0);
    if (isAll(head, range)) {
      if (removes) key.remove();
      return integer(head.members);
    }
    if (removes && range.by === "rank") return integer(removeRanks(scene, key, head, range));
    const members = readRange(key, head, range);
    if (removes) removeScored(key, head, members);
    return integer(members.length);
  };
}

function pops(reverse: boolean): Command["evaluate"] {
  return (scene, [name, count, ...rest]) => {
    if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
    const problem = "ERR value is out of range, must be positive";
    const wanted = count === undefined ? 1 : countArg(count, 0, problem);
    const key = new StructureKey(scene, name!);
    const head = key.collection("zset");
    const members = head === undefined || wanted === 0
      ? []
      : readRange(key, head, fromEnd(wanted, reverse));
    if (head !== undefined) removeScored(key, head, members);
    // Without a count there is one member, and no pair around it.
    return count === undefined ? array(members.flatMap(pairOf)) : scoredReply(members, true);
  };
}

/** ZMPOP. @returns `undefined`: there is no such set */
function popFrom(scene: Scene, name: Uint8Array, end: "MIN" | "MAX", count: number) {
  const key = new StructureKey(scene, name);
  const head = key.collection("zset");
  if (head === undefined) return undefined;
  const members = readRange(key, head, fromEnd(count, end === "MAX"));
  removeScored(key, head, members);
  return array(members.map((one) => array(pairOf(one))));
}

/** How many members are before one: rows are counted. */
function rankFrom(reverse: boolean): Command["evaluate"] {
  return (scene, [name, member, option, ...rest]) => {
    if (rest.length > 0) {
      throw new Refusal(
        `ERR wrong number of arguments for '${reverse ? "zrevrank" : "zrank"}' command`,
      );
    }
    const withScore = option !== undefined;
    if (withScore && wordOf(option) !== "WITHSCORE") throw new Refusal(SYNTAX_ERROR);
    const key = new StructureKey(scene, name!);
    const head = key.collection("zset");
    const score = scoreOfMember(key, head, member!);
    if (head === undefined || score === undefined) return withScore ? NIL_ARRAY : NIL;
    const place = scoreIndex(score, member!);
    const range = reverse ? { from: concatBytes([place, new Uint8Array(1)]) } : { to: place };
    const rank = integer(key.members(head.generation, "score", range).length);
    return withScore ? array([rank, double(score)]) : rank;
  };
}

function random(scene: Scene, [name, count, option, ...rest]: Args): Reply {
  const withScores = option !== undefined;
  if ((withScores && wordOf(option) !== "WITHSCORES") || rest.length > 0) {
    throw new Refusal(SYNTAX_ERROR);
  }
  const key = new StructureKey(scene, name!);
  const head = key.collection("zset");
  const itemsOf = (row: Row) =>
    withScores ? pairOf(ofMemberRow(row)) : [bytes(restOf(row.sortKey))];
  const items = randomMembers(scene, key, head, count, itemsOf);
  if (count === undefined) return items[0] ?? NIL;
  return withScores ? { kind: "pairs", items } : array(items);
}

function scan(scene: Scene, [name, ...place]: Args): Reply {
  const key = new StructureKey(scene, name!);
  return scanMembers(key, key.collection("zset"), place, (row) => {
    const { member, score } = ofMemberRow(row);
    return [bytes(member), bytes(utf8(doubleText(score)))];
  });
}

function scores(scene: Scene, [name, ...members]: Args): Reply[] {
  const key = new StructureKey(scene, name!);
  const head = key.collection("zset");
  return members.map((member) => {
    const score = scoreOfMember(key, head, member);
    return score === undefined ? NIL : double(score);
  });
}

const BY_SCORE = ["WITHSCORES", "LIMIT"];
const ZRANGE = ["BYSCORE", "BYLEX", "REV", "LIMIT", "WITHSCORES"];

function zset(
  name: string,
  arity: number,
  kind: Parameters<typeof command>[3],
  evaluate: Command["evaluate"],
): Command {
  return command("sorted_set", name, arity, kind, evaluate);
}

export const SORTED_SET_COMMANDS: readonly Command[] = [
  zset("zadd", -4, "write denyoom fast", add),
  zset("zincrby", 4, "write denyoom fast", incrementBy),
  zset("zrem", -3, "write fast", remove),
  zset("zremrangebyrank", 4, "write", onRange(byRank, true)),
  zset("zremrangebyscore", 4, "write", onRange(byScore, true)),
  zset("zremrangebylex", 4, "write", onRange(byLex, true)),
  zset("zpopmin", -2, "write fast", pops(false)),
  zset("zpopmax", -2, "write fast", pops(true)),
  popsFirst("sorted_set", "zmpop", ["MIN", "MAX"], popFrom),
  command("sorted_set", "zrangestore", -5, "write denyoom", storeRange, TWO_KEYS),
  zset("zrange", -4, "read", readsRange(ZRANGE)),
  zset("zrevrange", -4, "read", readsRange(["WITHSCORES"], { reverse: true })),
  zset("zrangebyscore", -4, "read", readsRange(BY_SCORE, { by: "score" })),
  zset("zrevrangebyscore", -4, "read", readsRange(BY_SCORE, { by: "score", reverse: true })),
  zset("zrangebylex", -4, "read", readsRange(["LIMIT"], { by: "lex" })),
  zset("zrevrangebylex", -4, "read", readsRange(["LIMIT"], { by: "lex", reverse: true })),
  zset("zcount", 4, "read fast", onRange(byScore, false)),
  zset("zlexcount", 4, "read fast", onRange(byLex, false)),
  zset("zrank", -3, "read fast", rankFrom(false)),
  zset("zrevrank", -3, "read fast", rankFrom(true)),
  zset("zrandmember", -2, "read", random),
  zset("zscan", -3, "read", scan),
  zset("zscore", 3, "read fast", (scene, args) => scores(scene, args)[0]!),
  zset("zmscore", -3, "read fast", (scene, args) => array(scores(scene, args))),
  zset(
    "zcard",
    2,
    "read fast",
    (scene, [name]) => integer(new StructureKey(scene, name!).collection("zset")?.members ?? 0),
  ),
];
