// Conditional writes: check_and_set and check_and_mutate, whose changes stand behind it or are typed line by line, as in
// the original.

import { utf8 } from "../../../src/base/bytes.ts";
import type { Check, CheckOutcome, CheckType, Mutate } from "../../../src/client/mod.ts";
import { CHECK_TYPES } from "../../../src/schema/messages/client_rpc.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, type Flag, option } from "../declare.ts";
import { parseLine, SyntaxProblem, UsageProblem, type Word } from "../words.ts";
import type { Json } from "../render.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { HASH_KEY, row, TTL_FLAG, ttlOf } from "./data.ts";
import { changedSortKey, refuseMembers } from "../redis/row_guard.ts";

const CHECK_FLAGS: readonly Flag[] = [
  option("-c, --check_sort_key", "bytes", "Sort key of the row to check"),
  option("-t, --check_type", "text", "Condition to check", { choices: CHECK_TYPES }),
  option("-o, --check_operand", "bytes", "Operand of the comparison", { default: "''" }),
  option("-r, --return_check_value", "bool", "Print the checked row's value"),
];

function checkOf(args: Args): Check {
  const sortKey = args.bytes("check_sort_key");
  const type = args.text("check_type");
  if (sortKey === undefined) throw new UsageProblem("--check_sort_key is missing");
  if (type === undefined) throw new UsageProblem("--check_type is missing");
  return {
    sortKey,
    type: type as CheckType,
    operand: args.bytes("check_operand") ?? utf8(""),
    returnValue: args.has("return_check_value"),
  };
}

function answerCheck(context: Context, args: Args, outcome: CheckOutcome): void {
  context.isNegative = !outcome.passed;
  const lines = [outcome.passed ? "OK" : "Not done: the check failed"];
  const value: { [name: string]: Json } = { passed: outcome.passed };
  if (args.has("return_check_value")) {
    value["check_value"] = outcome.value === undefined ? null : jsonBytes(outcome.value);
    lines.push(
      outcome.value === undefined
        ? "The checked row does not exist"
        : `The checked value is ${context.show(outcome.value)}`,
    );
  }
  context.answer(value, lines.join("\n"));
}

const checkAndSet: Command = {
  ...row,
  name: "check_and_set",
  changes: true,
  brief: "Write a row if a condition on a row with the same hash key is met (compare-and-swap)",
  examples: ['check_and_set user:1 -c name -t bytes_equal -o Ada -v "Ada L."'],
  result: { passed: "bool", check_value: "bytes?" },
  positionals: [HASH_KEY],
  flags: [
    ...CHECK_FLAGS,
    option("-s, --set_sort_key", "bytes", "Sort key of the row to write", {
      default: "the checked row",
    }),
    option("-v, --set_value", "bytes", "Value to write"),
    { ...TTL_FLAG, short: "l" },
  ],
  async run(context, args) {
    const value = args.bytes("set_value");
    if (value === undefined) throw new UsageProblem("--set_value is missing");
    const sortKey = args.bytes("set_sort_key");
    const change = { value, ...ttlOf(args), ...(sortKey === undefined ? {} : { sortKey }) };
    const hashKey = args.needBytes("hash_key");
    await refuseMembers(context, hashKey, [sortKey ?? checkOf(args).sortKey]);
    const outcome = await context.table.checkAndSet(hashKey, checkOf(args), change);
    answerCheck(context, args, outcome);
  },
};

/** Changes in words: put SORT_KEY VALUE, del SORT_KEY. @throws {UsageProblem} */
function mutationsOf(given: readonly Word[], ttl: { ttl?: number }): Mutate[] {
  const words = [...given];
  const mutations: Mutate[] = [];
  while (words.length > 0) {
    const kind = words.shift()!.text;
    const size = kind === "put" || kind === "set" ? 2 : kind === "del" ? 1 : 0;
    if (size === 0 || words.length < size) {
      throw new UsageProblem(`Expected "put SORT_KEY VALUE" or "del SORT_KEY" at "${kind}"`);
    }
    const sortKey = words.shift()!.bytes;
    if (size === 1) mutations.push({ remove: sortKey });
    else mutations.push({ put: sortKey, value: words.shift()!.bytes, ...ttl });
  }
  return mutations;
}

const HOW =
  'one change per line, "set SORT_KEY VALUE [TTL]" or "del SORT_KEY"; then "ok" or "abort"';

/** Typed changes; wrong lines are told and can be typed again. @throws {Error} After abort */
async function askMutations(context: Context): Promise<Mutate[]> {
  const mutations: Mutate[] = [];
  context.note(`Say ${HOW}`);
  for (;;) {
    const line = await context.unlessInterrupted(context.ask("change> "));
    if (line === undefined) {
      throw new UsageProblem("<mutations> is missing, and there is no terminal to prompt for them");
    }
    try {
      const [words = [], ...others] = parseLine(line);
      const [first, ...rest] = words;
      if (first === undefined) continue;
      if (others.length > 0) throw new UsageProblem("Enter one change per line");
      if (first.text === "abort") throw new Error("Nothing was done");
      if (first.text !== "ok") mutations.push(...lineMutation(first, rest));
      else if (mutations.length > 0) return mutations;
      else context.note("No change has been entered yet");
    } catch (error) {
      if (!(error instanceof UsageProblem || error instanceof SyntaxProblem)) throw error;
      context.note(`${error.message}; say ${HOW}`);
    }
  }
}

function lineMutation(first: Word, rest: readonly Word[]): Mutate[] {
  const ttl = rest[2]?.text;
  const isPut = first.text === "set" || first.text === "put";
  if (ttl === undefined) return mutationsOf([first, ...rest], {});
  if (!isPut || rest.length > 3 || !/^\d{1,9}$/.test(ttl)) {
    throw new UsageProblem(`Unexpected "${ttl}"`);
  }
  return mutationsOf([first, ...rest.slice(0, 2)], { ttl: Number(ttl) });
}

const checkAndMutate: Command = {
  ...row,
  name: "check_and_mutate",
  changes: true,
  brief: "Write and delete rows if a condition on a row with the same hash key is met",
  details: [
    "List the mutations after the options, in order: put SORT_KEY VALUE, or del SORT_KEY. If none",
    "are given, the shell prompts for them one per line, and each can have its own TTL.",
  ],
  examples: ["check_and_mutate cart:7 -c state -t bytes_equal -o open put state closed del lock"],
  result: { passed: "bool", check_value: "bytes?" },
  positionals: [
    HASH_KEY,
    argument("[mutations...]", "bytes", "put SORT_KEY VALUE or del SORT_KEY, repeated"),
  ],
  flags: [...CHECK_FLAGS, {
    ...TTL_FLAG,
    short: "l",
    brief: "TTL of the written rows, in seconds",
  }],
  async run(context, args) {
    const hashKey = args.needBytes("hash_key");
    const check = checkOf(args);
    const mutations = args.has("mutations")
      ? mutationsOf(args.all("mutations"), ttlOf(args))
      : await askMutations(context);
    await refuseMembers(context, hashKey, mutations.map(changedSortKey));
    answerCheck(context, args, await context.table.checkAndMutate(hashKey, check, mutations));
  },
};

/** See the file comment. */
export const CHECK_COMMANDS: readonly Command[] = [checkAndSet, checkAndMutate];
