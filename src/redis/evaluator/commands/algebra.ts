// Unions, intersections and differences of sets and sorted sets. A set counts as a sorted one whose scores are all 1. Every
// member that is looked at is read; an intersection reads the smallest set and looks its members up in the others.

import { compareBytes, equalBytes } from "../../../base/bytes.ts";
import { type Command, commandsOf } from "./command.ts";
import { type Args, onlyOption, SYNTAX_ERROR, wordOf, WRONG_TYPE } from "../values/arguments.ts";
import { bytes, double, integer, Refusal } from "../values/reply.ts";
import { type CommandContext, type Handler, rowBudgetOf } from "../view/context.ts";
import { type CollectionHead, nameIn, scoreOf } from "../formats/heads.ts";
import { countArg, doubleArg, intArg } from "../values/numbers.ts";
import type { Scored } from "../types/sorted_ranges.ts";
import { scoreOfMember } from "./sorted_sets.ts";
import { storePages } from "../types/store_result.ts";
import { StructureKey } from "../types/structure_key.ts";
import {
  computedReply,
  countOf,
  expectRows,
  flatMapPages,
  joinPages,
  listReply,
  mapPages,
  mapWork,
  mergePages,
  type Pages,
  slicePages,
} from "../view/paging.ts";
import { memberPages } from "../types/member_pages.ts";
import { sorted } from "../types/sorting.ts";
import { allKeys, firstKey, foundKeys, type KeySpec } from "./key_specs.ts";

type Operation = "union" | "inter" | "diff";
type Aggregate = (a: number, b: number) => number;

/** What each member costs beside its row: to compare it with others, or to look for it. */
const STEPS_PER_MEMBER = 10;

/** A lookup costs about as much as this many rows of a range, and across partitions it needs a further round of requests. */
const ROWS_PER_LOOKUP = 4;
/** Sets are read whole in place of lookups only if all of them together have at most this many members. */
const READ_WHOLE_MAX = 4096;

/** One of the sets that go in. */
class Source {
  readonly #context: CommandContext;
  readonly #key: StructureKey;
  readonly #head: CollectionHead | undefined;
  /** All members, if they were read, and how many of them precede the last lookup. */
  #members: readonly Scored[] | undefined;
  #passed = 0;

  /** @param maySort Sorted sets are taken, too. */
  constructor(context: CommandContext, name: Uint8Array, maySort: boolean) {
    this.#context = context;
    this.#key = new StructureKey(context, name);
    const head = this.#key.head();
    const isSet = head === undefined || head.type === "set" || (maySort && head.type === "zset");
    if (!isSet) throw new Refusal(WRONG_TYPE);
    this.#head = head as CollectionHead | undefined;
  }

  get size(): number {
    return this.#head?.members ?? 0;
  }

  /** The members in byte order. */
  all(weight = 1): Pages<Scored> {
    const head = this.#head;
    if (head === undefined) return [];
    expectRows(this.#context, head.members);
    this.#context.pay(head.members * STEPS_PER_MEMBER);
    return mapPages(memberPages(this.#context, this.#key, head.generation, "member"), (row) => {
      const score = weighted(head.type === "zset" ? scoreOf(row.value) : 1, weight);
      return { member: nameIn(row), score };
    });
  }

  /** Prepares about `lookups` calls of {@link scoreOf}, in ascending order of their members. */
  expectLookups(lookups: number): void {
    if (this.size > ROWS_PER_LOOKUP * lookups || this.#head === undefined) return;
    const { generation, type } = this.#head;
    this.#passed = 0;
    this.#members = this.#key.members(generation, "member").map((row) => {
      return { member: nameIn(row), score: type === "zset" ? scoreOf(row.value) : 1 };
    });
  }

  scoreOf(member: Uint8Array): number | undefined {
    const head = this.#head;
    if (head === undefined) return undefined;
    this.#context.pay(STEPS_PER_MEMBER);
    if (this.#members !== undefined) {
      for (; this.#passed < this.#members.length; this.#passed++) {
        const next = this.#members[this.#passed]!;
        const order = compareBytes(next.member, member);
        if (order >= 0) return order === 0 ? next.score : undefined;
      }
      return undefined;
    }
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

/** Yields each member once, with its aggregated score. */
function* distinct(pages: Pages<Scored>, aggregate: Aggregate): Pages<Scored> {
  let last: Scored | undefined;
  for (const page of pages) {
    const complete: Scored[] = [];
    for (const one of page) {
      if (last !== undefined && equalBytes(one.member, last.member)) {
        last = { member: one.member, score: aggregate(last.score, one.score) };
      } else {
        if (last !== undefined) complete.push(last);
        last = one;
      }
    }
    yield complete;
  }
  if (last !== undefined) yield [last];
}

/** @returns The result in the order of members. */
function solve(context: CommandContext, asked: Question): Pages<Scored> {
  const { operation, sources, weights, aggregate, limit } = asked;
  if (operation === "union") {
    const parts = sources.map((source, i) => source.all(weights[i]));
    // The merge is stable, which a sum of floats depends on.
    return distinct(mergePages(parts, (a, b) => compareBytes(a.member, b.member)), aggregate);
  }
  const first = sources[0]!;
  const smallest = sources.reduce((a, b) => b.size < a.size ? b : a);
  const leading = operation === "diff" ? first : smallest;
  const others = sources.filter((source) => source !== leading);
  const total = sources.reduce((sum, { size }) => sum + size, 0);
  if (context.mode.kind !== "paged" && total <= Math.min(READ_WHOLE_MAX, rowBudgetOf(context))) {
    for (const other of others) other.expectLookups(Math.min(leading.size, limit));
  }
  if (operation === "diff") {
    const isAlone = ({ member }: Scored): boolean =>
      others.every((other) => other.scoreOf(member) === undefined);
    return joinPages(context, first.all(), (page) => page.filter(isAlone));
  }
  const common = joinPages(context, smallest.all(), (page) => intersect(asked, smallest, page));
  return slicePages(common, 0, limit);
}

/** Those members of the smallest set that all others have too. */
function intersect(
  { sources, weights, aggregate, limit }: Question,
  smallest: Source,
  members: readonly Scored[],
): Scored[] {
  const common: Scored[] = [];
  for (const { member, score: known } of members) {
    let [found, total] = [0, 0];
    for (; found < sources.length; found++) {
      const score = sources[found] === smallest ? known : sources[found]!.scoreOf(member);
      if (score === undefined) break;
      const own = weighted(score, weights[found]!);
      total = found === 0 ? own : aggregate(total, own);
    }
    if (found === sources.length && common.push({ member, score: total }) >= limit) break;
  }
  return common;
}

function question(
  context: CommandContext,
  operation: Operation,
  names: Args,
  maySort: boolean,
): Question {
  const sources = names.map((name) => new Source(context, name, maySort));
  const weights = names.map(() => 1);
  return { operation, sources, weights, aggregate: sum, limit: Infinity };
}

function ofSets(operation: Operation): Handler {
  return (context, names) => {
    const asked = question(context, operation, names, false);
    return listReply(
      context,
      "set",
      () => mapPages(solve(context, asked), ({ member }) => bytes(member)),
    );
  };
}

function storeSet(operation: Operation): Handler {
  return (context, [to, ...names]) => {
    const members = solve(context, question(context, operation, names, false));
    return storePages(context, to!, "set", members);
  };
}

/** Keys behind their number. @throws {Refusal} */
function numbered(args: Args, name: string): [names: Args, rest: Args] {
  intArg(args[0]!);
  const count = countArg(args[0]!, 1, `ERR at least 1 input key is needed for '${name}' command`);
  if (count >= args.length) throw new Refusal(SYNTAX_ERROR);
  return [args.slice(1, 1 + count), args.slice(1 + count)];
}

function countInter(name: string, maySort: boolean): Handler {
  return (context, args) => {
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
    const asked = question(context, "inter", names, maySort);
    const common = solve(context, { ...asked, limit: most === 0 ? Infinity : most });
    return computedReply(context, mapWork(countOf(common), integer));
  };
}

const AGGREGATES: Readonly<Record<string, Aggregate>> = { SUM: sum, MIN: Math.min, MAX: Math.max };

/** WEIGHTS, AGGREGATE and WITHSCORES. */
function sortedQuestion(
  context: CommandContext,
  operation: Operation,
  args: Args,
  name: string,
  stores: boolean,
): [Question, withScores: boolean] {
  const [names, options] = numbered(args, name);
  let asked = question(context, operation, names, true);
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

function ofSorted(operation: Operation): Handler {
  return (context, args) => {
    const [asked, withScores] = sortedQuestion(context, operation, args, `z${operation}`, false);
    // Equal scores stay in the order of members.
    const sort = sorted(context, () => solve(context, asked));
    return computedReply(
      context,
      mapWork(sort, ({ length, pages }) => {
        const items = () =>
          flatMapPages(
            pages(),
            ({ member, score }) => withScores ? [bytes(member), double(score)] : [bytes(member)],
          );
        return listReply(
          context,
          withScores ? "pairs" : "array",
          items,
          withScores ? 2 * length : length,
        );
      }),
    );
  };
}

function storeSorted(operation: Operation): Handler {
  return (context, [to, ...args]) => {
    const [asked] = sortedQuestion(context, operation, args, `z${operation}store`, true);
    return storePages(context, to!, "zset", solve(context, asked));
  };
}

/** The keys behind their number, as far as there are any: what is wrong is said by the command. */
function namesIn(args: Args, at: number): Args {
  const count = Number(new TextDecoder().decode(args[at]));
  return Number.isInteger(count) && count > 0 ? args.slice(at + 1, at + 1 + count) : [];
}

const LISTED = { keys: allKeys("RO access"), large: "snapshot" } as const;
const NUMBERED = { ...LISTED, keys: foundKeys((args) => namesIn(args, 0), "RO access") };
const STORE_KEYS: KeySpec = {
  ...firstKey("OW update", "RO access"),
  findKeys: (args) => [args[0]!, ...namesIn(args, 1)],
};
const [set, zset] = [commandsOf("set"), commandsOf("sorted_set")];

// deno-fmt-ignore
export const ALGEBRA_COMMANDS: readonly Command[] = [
  set("sunion", -2, "read", ofSets("union"), LISTED),
  set("sinter", -2, "read", ofSets("inter"), LISTED),
  set("sdiff", -2, "read", ofSets("diff"), LISTED),
  set("sunionstore", -3, "write denyoom", storeSet("union"), { keys: allKeys("OW update", "RO access"), events: "sunionstore", space: "stores", reads: true, replays: false, large: "draft" }),
  set("sinterstore", -3, "write denyoom", storeSet("inter"), { keys: allKeys("RW update", "RO access"), events: "sinterstore", space: "stores", reads: true, replays: false, large: "draft" }),
  set("sdiffstore", -3, "write denyoom", storeSet("diff"), { keys: allKeys("OW update", "RO access"), events: "sdiffstore", space: "stores", reads: true, replays: false, large: "draft" }),
  set("sintercard", -3, "read", countInter("sintercard", false), NUMBERED),
  zset("zunion", -3, "read", ofSorted("union"), NUMBERED),
  zset("zinter", -3, "read", ofSorted("inter"), NUMBERED),
  zset("zdiff", -3, "read", ofSorted("diff"), NUMBERED),
  zset("zunionstore", -4, "write denyoom", storeSorted("union"), { keys: STORE_KEYS, events: "zunionstore", space: "stores", reads: true, replays: false, large: "draft" }),
  zset("zinterstore", -4, "write denyoom", storeSorted("inter"), { keys: STORE_KEYS, events: "zinterstore", space: "stores", reads: true, replays: false, large: "draft" }),
  zset("zdiffstore", -4, "write denyoom", storeSorted("diff"), { keys: STORE_KEYS, events: "zdiffstore", space: "stores", reads: true, replays: false, large: "draft" }),
  zset("zintercard", -3, "read", countInter("zintercard", true), NUMBERED),
];
