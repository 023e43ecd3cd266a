// LCS: what two strings have in common, in the same order but not without gaps. It takes time and memory for each pair of their
// bytes, so that long strings are refused.

import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { type Command, commandsOf } from "../command.ts";
import { array, bytes, integer, mapReply, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { stringValue } from "../../types/string_value.ts";
import { twoKeys } from "../key_specs.ts";

/** Pairs of bytes: 16 million take 32 MiB and about 40 ms. */
const PAIRS_MAX = 2 ** 24;
const PAIRS_PER_STEP = 40;

function optionsOf(args: Args): { readonly words: ReadonlySet<string>; readonly shortest: number } {
  const words = new Set<string>();
  let shortest = 0;
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "MINMATCHLEN" && i + 1 < args.length) shortest = Math.max(0, intArg(args[++i]!));
    else if (word === "LEN" || word === "IDX" || word === "WITHMATCHLEN") words.add(word);
    else throw new Refusal(SYNTAX_ERROR);
  }
  if (words.has("LEN") && words.has("IDX")) {
    throw new Refusal("ERR If you want both the length and indexes, please just use IDX.");
  }
  return { words, shortest };
}

/** Bytes that follow each other in both strings: where they begin, and how many there are. */
interface Match {
  a: number;
  b: number;
  length: number;
}

/** The longest common part, its end first. */
function matchesOf(a: Uint8Array, b: Uint8Array): Match[] {
  const width = b.length + 1;
  // How much is common to the first i bytes of one and the first j of the other. The shorter string fits 16 bits.
  const common = new Uint16Array((a.length + 1) * width);
  for (let i = 1; i <= a.length; i++) {
    const row = i * width;
    for (let j = 1; j <= b.length; j++) {
      const [above, before] = [common[row - width + j]!, common[row + j - 1]!];
      common[row + j] = a[i - 1] === b[j - 1]
        ? common[row - width + j - 1]! + 1
        : above > before
        ? above
        : before;
    }
  }
  const matches: Match[] = [];
  let last: Match | undefined;
  for (let i = a.length, j = b.length; i > 0 && j > 0;) {
    if (a[i - 1] === b[j - 1]) {
      i--;
      j--;
      if (last === undefined) matches.push(last = { a: i, b: j, length: 0 });
      last.a = i;
      last.b = j;
      last.length++;
      continue;
    }
    last = undefined;
    if (common[(i - 1) * width + j]! > common[i * width + j - 1]!) i--;
    else j--;
  }
  return matches;
}

function stringOf(context: CommandContext, name: Uint8Array): Uint8Array {
  const key = new StructureKey(context, name);
  const head = key.head();
  if (head === undefined) return new Uint8Array(0);
  if (head.type === "string") return stringValue(key, head)!;
  throw new Refusal("ERR The specified keys must contain string values");
}

function longestCommon(context: CommandContext, [one, other, ...args]: Args): Reply {
  const [a, b] = [stringOf(context, one!), stringOf(context, other!)];
  const { words, shortest } = optionsOf(args);
  if (a.length * b.length > PAIRS_MAX) throw new Refusal("ERR String too long for LCS");
  context.pay(a.length * b.length / PAIRS_PER_STEP);
  const matches = matchesOf(a, b);
  const length = matches.reduce((sum, match) => sum + match.length, 0);
  if (words.has("LEN")) return integer(length);
  if (!words.has("IDX")) {
    const text = new Uint8Array(length);
    let end = length;
    for (const match of matches) {
      text.set(a.subarray(match.a, match.a + match.length), end -= match.length);
    }
    return bytes(text);
  }
  const rangeOf = (from: number, size: number) => array([integer(from), integer(from + size - 1)]);
  const places = matches.filter((match) => match.length >= shortest).map((match) =>
    array([
      rangeOf(match.a, match.length),
      rangeOf(match.b, match.length),
      ...words.has("WITHMATCHLEN") ? [integer(match.length)] : [],
    ])
  );
  return mapReply({ matches: array(places), len: integer(length) });
}

const command = commandsOf("string");

// deno-fmt-ignore
export const COMMON_TEXT_COMMANDS: readonly Command[] = [
  command("lcs", -3, "read", longestCommon, { keys: twoKeys("RO access"), large: "none" }),
];
