// The write commands that take a list of elements, and that have the same effect when the list is applied in consecutive slices.

import { utf8 } from "../../../../base/bytes.ts";
import { type Args, type CommandCall, wordOf } from "../../values/arguments.ts";
import { doubleArg } from "../../values/numbers.ts";
import { addOptionsOf } from "../sorted_sets.ts";
import { EDIT_ARGUMENTS_MAX } from "../../formats/stored_edit.ts";
import { nameArg } from "../../types/stream_entries.ts";

interface ListSyntax {
  /** The number of arguments for each element. */
  readonly width: number;
  /** The number of arguments that always follow the key. */
  readonly fixed?: number;
  /** Whether the options of ZADD precede the list. */
  readonly hasAddOptions?: boolean;
  /** This word and the number of elements precede the list, and options may be on either side. */
  readonly keyword?: string;
  /** Options that concern the list as a whole, so that it cannot be divided. */
  readonly indivisible?: RegExp;
  /** The integer reply is that of the last slice, instead of the sum of all. */
  readonly repliesWithLast?: boolean;
  /** Validates what the command would overlook in a slice on a missing key. */
  readonly check?: (slice: Args) => unknown;
}

/** The command would take a word such as NX at the start of a slice for an option. */
const checkFirstNumber = ([first]: Args): number => doubleArg(first!);

export const LIST_SYNTAX: ReadonlyMap<string, ListSyntax> = new Map(
  Object.entries<ListSyntax>({
    "sadd srem zrem hdel xdel": { width: 1 },
    "lpush rpush lpushx rpushx": { width: 1, repliesWithLast: true },
    "hset hmset": { width: 2 },
    "zadd": { width: 2, hasAddOptions: true, indivisible: /^INCR$/, check: checkFirstNumber },
    "geoadd": { width: 3, hasAddOptions: true, check: checkFirstNumber },
    "hexpire hpexpire hexpireat hpexpireat": { width: 1, fixed: 1, keyword: "FIELDS" },
    "hpersist hgetex hgetdel": { width: 1, keyword: "FIELDS" },
    "hsetex": { width: 2, keyword: "FIELDS", indivisible: /^F?[NX]X$/, repliesWithLast: true },
    "xack": { width: 1, fixed: 1, check: (ids) => ids.map((id) => nameArg(id)) },
    "xdelex": { width: 1, keyword: "IDS" },
    "xackdel": { width: 1, fixed: 1, keyword: "IDS" },
  }).flatMap(([names, syntax]) => names.split(" ").map((name) => [name, syntax] as const)),
);

/** A command without its list. */
export interface ListCommand {
  readonly name: string;
  readonly key: Uint8Array;
  readonly options: Args;
}

export interface DividedCall extends ListCommand {
  readonly list: Args;
}

/** Separates the list of a command; `undefined` if it is malformed or cannot be divided. */
export function divideCall({ name, args }: CommandCall): DividedCall | undefined {
  const { width, fixed = 0, hasAddOptions, keyword, indivisible } = LIST_SYNTAX.get(name)!;
  let end = hasAddOptions ? args.length - addOptionsOf(args.slice(1))[1].length : 1 + fixed;
  let [from, to] = [end, args.length];
  if (keyword !== undefined) {
    end = args.findIndex((arg, i) => i > fixed && wordOf(arg) === keyword);
    const count = wordOf(args[end + 1]);
    if (end < 0 || !/^[1-9]\d*$/.test(count)) return undefined;
    from = end + 2;
    to = from + width * Number(count);
  }
  const options = args.slice(1, end).concat(args.slice(to));
  const isDivisible = to <= args.length && to - from > width && (to - from) % width === 0 &&
    options.length <= EDIT_ARGUMENTS_MAX && !options.some((arg) => indivisible?.test(wordOf(arg)));
  return isDivisible ? { name, key: args[0]!, options, list: args.slice(from, to) } : undefined;
}

/** The command for a slice of its list. */
export function sliceCall({ name, key, options }: ListCommand, slice: Args): CommandCall {
  const { width, keyword } = LIST_SYNTAX.get(name)!;
  const count = keyword === undefined ? [] : [utf8(keyword), utf8(String(slice.length / width))];
  return { name, args: [key, ...options, ...count, ...slice] };
}
