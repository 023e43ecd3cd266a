// Which words of a command are sort keys, and what --ordered makes of them.

import { orderedWord } from "./json_words.ts";
import type { Word } from "./words.ts";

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

/** The words of an argument, with each sort key in its stored form. @throws {UsageProblem} */
export function encodeSortKeys(name: string, words: readonly Word[]): Word[] {
  const positions = new Set(SORT_KEY_ARGUMENTS.get(name)?.(words));
  return words.map((word, at) => positions.has(at) ? orderedWord(word) : word);
}
