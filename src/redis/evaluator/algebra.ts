// Unions, intersections and differences of sets and sorted sets. A set counts as a sorted one whose scores are all 1. Every
// member that is looked at is read; an intersection reads the smallest set and asks the others.

import { compareBytes, equalBytes } from "../../base/bytes.ts";
import {
  ALL_KEYS,
  type Args,
  type Command,
  commandsOf,
  NO_KEYS,
  onlyOption,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
  WRONG_TYPE,
} from "./command.ts";
import { type CollectionHead, MEMBER_HEAD_BYTES, restOf, scoreOf } from "./heads.ts";
import { countArg, doubleArg, intArg } from "./numbers.ts";
import { bytes, integer, setReply } from "./reply.ts";
import type { Scored } from "./sorted_ranges.ts";
import { scoredReply, scoreOfMember } from "./sorted_sets.ts";
import { storeResult } from "./store_result.ts";
import { StructureKey } from "./structure_key.ts";

type Operation = "union" | "inter" | "diff";
type Aggregate = (a: number, b: number) => number;
/** Returns the next member in byte order, or `undefined` at the end. */
type Members = () => Scored | undefined;

/** What each member costs beside its row: to compare it with others, or to look for it. */
const STEPS_PER_MEMBER = 10;

/** One of the sets that go in. */
class Source {
  readonly #scene: Scene;
  readonly #key: StructureKey;
  readonly #head: CollectionHead | undefined;

  /** @param maySort Sorted sets are taken, too. */
  constructor(scene: Scene, name: Uint8Array, maySort: boolean) {
    this.#scene = scene;
    this.#key = new StructureKey(scene, name);
    const head = this.#key.head();
    const isSet = head === undefined || head.type === "set" || (maySort && head.type === "zset");
    if (!isSet) throw new Refusal(WRONG_TYPE);
    this.#head = head as CollectionHead | undefined;
  }

  get size(): number {
    return this.#head?.members ?? 0;
  }

  /** Reads the rows at once, and decodes each member when it is asked for. */
  all(weight = 1): Members {
    if (this.#head === undefined) return () => undefined;
    this.#scene.pay(this.#head.members * STEPS_PER_MEMBER);
    const isSorted = this.#head.type === "zset";
    const rows = this.#key.allMembers(this.#head, "member");
    let at = 0;
    return () => {
      if (at === rows.length) return undefined;
      const row = rows[at++]!;
      const score = weighted(isSorted ? scoreOf(row.value) : 1, weight);
      return { member: row.sortKeyFrom?.(MEMBER_HEAD_BYTES) ?? restOf(row.sortKey), score };
    };
  }

  scoreOf(member: Uint8Array): number | undefined {
    const head = this.#head;
    if (head === undefined) return undefined;
    this.#scene.pay(STEPS_PER_MEMBER);
    if (head.type === "zset") return scoreOfMember({ key: this.#key, head }, member);
    return this.#key.getMember(head.generation, "member", member) === undefined ? undefined : 1;
  }
}

const sum: Aggregate = (a, b) => {
  const score = a + b;
  // Both infinities together.
  return Number.isNaN(score) ? 0 : score;
};

/** What is asked of sets with their weights. */
interface Question {
  readonly operation: Operation;
  readonly sources: readonly Source[];
  readonly weights: readonly number[];
  readonly aggregate: Aggregate;
  /** So many are enough. */
  readonly limit: number;
}

function weighted(score: number, weight: number): number {
  const product = score * weight;
  return Number.isNaN(product) ? 0 : product;
}

/** Merges sorted sequences. Equal members stay in the order of their sequences, on which a sum of floats depends. */
function merged(parts: readonly Members[]): Members {
  if (parts.length === 1) return parts[0]!;
  const left = merged(parts.slice(0, parts.length >> 1));
  const right = merged(parts.slice(parts.length >> 1));
  let [a, b] = [left(), right()];
  return () => {
    const isLeft = b === undefined || (a !== undefined && compareBytes(a.member, b.member) <= 0);
    const first = isLeft ? a : b;
    if (isLeft) a = left();
    else b = right();
    return first;
  };
}

/** Yields each member once, with its aggregated score. */
function* distinct(next: Members, aggregate: Aggregate): Generator<Scored> {
  for (let last = next(); last !== undefined;) {
    const one = next();
    if (one !== undefined && equalBytes(one.member, last.member)) {
      last = { member: one.member, score: aggregate(last.score, one.score) };
    } else {
      yield last;
      last = one;
    }
  }
}

/** @returns The result in the order of members. Writes that are made during the iteration do not change it. */
function solve({ operation, sources, weights, aggregate, limit }: Question): Iterable<Scored> {
  if (operation === "union") {
    return distinct(merged(sources.map((source, i) => source.all(weights[i]))), aggregate);
  }
  const [first, ...others] = sources;
  if (operation === "diff") {
    return [...distinct(first!.all(), aggregate)].filter(({ member }) =>
      others.every((other) => other.scoreOf(member) === undefined)
    );
  }
  const smallest = sources.reduce((a, b) => b.size < a.size ? b : a);
  const common: Scored[] = [];
  if (smallest.size === 0) return common;
  for (const { member, score: known } of distinct(smallest.all(), aggregate)) {
    const scores: number[] = [];
    for (const source of sources) {
      const score = source === smallest ? known : source.scoreOf(member);
      if (score === undefined) break;
      scores.push(weighted(score, weights[scores.length]!));
    }
    if (scores.length < sources.length) continue;
    if (common.push({ member, score: scores.reduce((a, b) => aggregate(a, b)) }) >= limit) break;
  }
  return common;
}

function question(scene: Scene, operation: Operation, names: Args, maySort: boolean): Question {
  const sources = names.map((name) => new Source(scene, name, maySort));
  const weights = names.map(() => 1);
  return { operation, sources, weights, aggregate: sum, limit: Infinity };
}

function ofSets(operation: Operation): Command["evaluate"] {
  return (scene, names) => {
    const members = solve(question(scene, operation, names, false));
    return setReply(Array.from(members, ({ member }) => bytes(member)));
  };
}

function storeSet(operation: Operation): Command["evaluate"] {
  return (scene, [to, ...names]) => {
    const members = solve(question(scene, operation, names, false));
    return integer(storeResult(scene, to!, "set", members));
  };
}

/** Keys behind their number. @throws {Refusal} */
function numbered(args: Args, name: string): [names: Args, rest: Args] {
  intArg(args[0]!);
  const count = countArg(args[0]!, 1, `ERR at least 1 input key is needed for '${name}' command`);
  if (count >= args.length) throw new Refusal(SYNTAX_ERROR);
  return [args.slice(1, 1 + count), args.slice(1 + count)];
}

function countInter(name: string, maySort: boolean): Command["evaluate"] {
  return (scene, args) => {
    // Redis has other words for each of the two.
    const count = maySort
      ? numbered(args, name)[0].length
      : countArg(args[0]!, 1, "ERR numkeys should be greater than 0");
    if (count >= args.length) {
      throw new Refusal("ERR Number of keys can't be greater than number of args");
    }
    const [names, options] = numbered(args, name);
    const limit = onlyOption(options, "LIMIT");
    const most = limit === undefined ? 0 : countArg(limit, 0, "ERR LIMIT can't be negative");
    const asked = question(scene, "inter", names, maySort);
    return integer([...solve({ ...asked, limit: most === 0 ? Infinity : most })].length);
  };
}

const AGGREGATES: Readonly<Record<string, Aggregate>> = { SUM: sum, MIN: Math.min, MAX: Math.max };

/** WEIGHTS, AGGREGATE and WITHSCORES. */
function sortedQuestion(
  scene: Scene,
  operation: Operation,
  args: Args,
  name: string,
  stores: boolean,
): [Question, withScores: boolean] {
  const [names, options] = numbered(args, name);
  let asked = question(scene, operation, names, true);
  let withScores = false;
  for (let i = 0; i < options.length; i++) {
    const word = wordOf(options[i]);
    if (word === "WITHSCORES" && !stores) withScores = true;
    else if (word === "WEIGHTS" && operation !== "diff" && options.length - i > names.length) {
      const weights = options.slice(i + 1, i + 1 + names.length)
        .map((weight) => doubleArg(weight, "ERR weight value is not a float"));
      asked = { ...asked, weights };
      i += names.length;
    } else if (word === "AGGREGATE" && operation !== "diff") {
      const aggregate = AGGREGATES[wordOf(options[++i])];
      if (aggregate === undefined) throw new Refusal(SYNTAX_ERROR);
      asked = { ...asked, aggregate };
    } else throw new Refusal(SYNTAX_ERROR);
  }
  return [asked, withScores];
}

function ofSorted(operation: Operation): Command["evaluate"] {
  return (scene, args) => {
    const [asked, withScores] = sortedQuestion(scene, operation, args, `z${operation}`, false);
    // Equal scores stay in the order of members.
    const members = [...solve(asked)].sort((a, b) =>
      a.score < b.score ? -1 : a.score > b.score ? 1 : 0
    );
    return scoredReply(members, withScores);
  };
}

function storeSorted(operation: Operation): Command["evaluate"] {
  return (scene, [to, ...args]) => {
    const [asked] = sortedQuestion(scene, operation, args, `z${operation}store`, true);
    return integer(storeResult(scene, to!, "zset", solve(asked)));
  };
}

const NUMBERED = { keys: NO_KEYS, findKeys: (args: Args) => namesIn(args, 0) };
const STORED = { findKeys: (args: Args) => [args[0]!, ...namesIn(args, 1)] };

/** The keys behind their number, as far as there are any: what is wrong is said by the command. */
function namesIn(args: Args, at: number): Args {
  const count = Number(new TextDecoder().decode(args[at]));
  return Number.isInteger(count) && count > 0 ? args.slice(at + 1, at + 1 + count) : [];
}

const [set, zset] = [commandsOf("set"), commandsOf("sorted_set")];

export const ALGEBRA_COMMANDS: readonly Command[] = [
  set("sunion", -2, "read", ofSets("union"), ALL_KEYS),
  set("sinter", -2, "read", ofSets("inter"), ALL_KEYS),
  set("sdiff", -2, "read", ofSets("diff"), ALL_KEYS),
  set("sunionstore", -3, "write denyoom", storeSet("union"), ALL_KEYS),
  set("sinterstore", -3, "write denyoom", storeSet("inter"), ALL_KEYS),
  set("sdiffstore", -3, "write denyoom", storeSet("diff"), ALL_KEYS),
  set("sintercard", -3, "read", countInter("sintercard", false), NUMBERED),
  zset("zunion", -3, "read", ofSorted("union"), NUMBERED),
  zset("zinter", -3, "read", ofSorted("inter"), NUMBERED),
  zset("zdiff", -3, "read", ofSorted("diff"), NUMBERED),
  zset("zunionstore", -4, "write denyoom", storeSorted("union"), STORED),
  zset("zinterstore", -4, "write denyoom", storeSorted("inter"), STORED),
  zset("zdiffstore", -4, "write denyoom", storeSorted("diff"), STORED),
  zset("zintercard", -3, "read", countInter("zintercard", true), NUMBERED),
];
