// Which words of a command are sort keys, and what --ordered makes of them.

import type { Args } from "./declare.ts";
import { orderedWord } from "./json_words.ts";
import { UsageProblem, type Word } from "./words.ts";

/** The positions of the sort keys among the words of an argument. */
type Positions = (words: readonly Word[]) => number[];

const every: Positions = (words) => [...words.keys()];
/** An empty bound means no bound. */
const bound: Positions = (words) => every(words).filter((at) => words[at]!.text !== "");

function afterVerbs(words: readonly Word[]): number[] {
  const positions = [];
  for (let at = 0; at + 1 < words.length; at += words[at]!.text === "del" ? 2 : 3) {
    positions.push(at + 1);
  }
  return positions;
}

/** The arguments of row commands that hold sort keys. */
export const SORT_KEY_ARGUMENTS: ReadonlyMap<string, Positions> = new Map([
  ["sort_key", every],
  ["sort_keys", every],
  ["check_sort_key", every],
  ["set_sort_key", every],
  ["sort_key_filter_pattern", every],
  ["start", bound],
  ["stop", bound],
  ["sort_keys_and_values", (words) => every(words).filter((at) => at % 2 === 0)],
  ["mutations", afterVerbs],
]);

/** With --ordered, replaces each sort key by its stored form. @throws {UsageProblem} */
export function encodeSortKeys(args: Args): void {
  if (!args.has("ordered")) return;
  const filter = args.text("sort_key_filter_type");
  if (args.has("sort_key_filter_pattern") && filter !== "prefix" && filter !== "exact") {
    throw new UsageProblem("With --ordered, --sort_key_filter_type must be prefix or exact");
  }
  for (const [name, positionsIn] of SORT_KEY_ARGUMENTS) {
    const words = args.all(name);
    for (const at of positionsIn(words)) args.replace(name, at, orderedWord(words[at]!));
  }
}
