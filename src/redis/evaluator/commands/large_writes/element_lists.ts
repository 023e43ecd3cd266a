// The write commands that take a list of elements, and that have the same effect when the list is applied in consecutive slices.

import { utf8 } from "../../../../base/bytes.ts";
import { type Args, type CommandCall, wordOf } from "../../values/arguments.ts";
import { addOptionsOf } from "../sorted_sets.ts";
import { EDIT_ARGUMENTS_MAX } from "../../formats/stored_edit.ts";
import type { ElementList } from "../large_forms.ts";

/** A command without its list. */
export interface ListCommand {
  readonly name: string;
  readonly syntax: ElementList;
  readonly key: Uint8Array;
  readonly options: Args;
}

export interface DividedCall extends ListCommand {
  readonly list: Args;
}

/** Separates the list of a command; `undefined` if it is malformed or cannot be divided. */
export function divideCall(
  { name, args }: CommandCall,
  syntax: ElementList,
): DividedCall | undefined {
  const { width, fixed = 0, hasAddOptions, keyword, indivisible } = syntax;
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
  return isDivisible
    ? { name, syntax, key: args[0]!, options, list: args.slice(from, to) }
    : undefined;
}

/** The command for a slice of its list. */
export function sliceCall({ name, syntax, key, options }: ListCommand, slice: Args): CommandCall {
  const { width, keyword } = syntax;
  const count = keyword === undefined ? [] : [utf8(keyword), utf8(String(slice.length / width))];
  return { name, args: [key, ...options, ...count, ...slice] };
}
