// What COMMAND and ACL CAT tell of a command: clients route by its keys, and tools group by its categories.

import type { Command, RareFacts } from "../../evaluator/commands/command.ts";
import {
  array,
  integer,
  mapReply,
  type Reply,
  simple,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import type { KeySpec } from "../../evaluator/commands/key_specs.ts";

/** See the file comment. */
export interface CommandFacts extends KeySpec, RareFacts {
  readonly name: string;
  readonly arity: number;
  readonly flags: readonly string[];
  readonly group: string;
}

export function factsOfData(command: Command): CommandFacts {
  const flags = [command.access === "read" ? "readonly" : "write", ...command.flags];
  return { ...command, flags, group: command.group.replace("_", "-") };
}

/** Categories that are not called as the group. */
const CATEGORIES: Readonly<Record<string, readonly string[]>> = {
  generic: ["keyspace"],
  server: [],
  "sorted-set": ["sortedset"],
  transactions: ["transaction"],
  cluster: [],
};

/** The categories of a command, without the "@". @param isAdmin A subcommand may differ from its command in this. */
export function categoriesOf(
  { flags, group, isDangerous }: CommandFacts,
  isAdmin = flags.includes("admin"),
): string[] {
  return [
    ...CATEGORIES[group] ?? [group],
    ...flags.includes("write") ? ["write"] : flags.includes("readonly") ? ["read"] : [],
    ...flags.includes("blocking") ? ["blocking"] : [],
    ...isAdmin ? ["admin"] : [],
    ...isAdmin || isDangerous ? ["dangerous"] : [],
    flags.includes("fast") ? "fast" : "slow",
  ];
}

/** The tips of a command that is split by key. */
const SPLIT_TIPS: Readonly<Record<KeySpec["joining"], readonly string[]>> = {
  concat: ["request_policy:multi_shard"],
  sum: ["request_policy:multi_shard", "response_policy:agg_sum"],
  ok: ["request_policy:multi_shard", "response_policy:all_succeeded"],
  never: [],
};

/** Where keys are, and what is done to them: one element for all of them, or one for each place with a use of its own. */
function keySpecs(facts: CommandFacts): Reply {
  const { uses, keys: { first, last, step } } = facts;
  if (first === 0) return array([]);
  const count = Math.min(uses.length, last < 0 ? Infinity : last - first + 1);
  return array(Array.from({ length: count }, (_, i) => {
    const isLast = i === count - 1;
    const spec = {
      lastkey: integer(!isLast ? 0 : last < 0 ? last : last - first - i),
      keystep: integer(step),
      limit: integer(0),
    };
    return mapReply({
      flags: { kind: "set", items: keyUse(facts, i).map(simple) },
      begin_search: mapReply({
        type: textReply("index"),
        spec: mapReply({ index: integer(first + i) }),
      }),
      find_keys: mapReply({ type: textReply("range"), spec: mapReply(spec) }),
    });
  }));
}

/** An element of the answer to COMMAND. */
export function infoOf(facts: CommandFacts): Reply {
  const { name, arity, flags, keys: { first, last, step } } = facts;
  return array([
    textReply(name),
    integer(arity),
    { kind: "set", items: flags.map(simple) },
    ...[first, last, step].map(integer),
    { kind: "set", items: categoriesOf(facts).map((category) => simple(`@${category}`)) },
    array((facts.tips ?? SPLIT_TIPS[facts.joining]).map(textReply)),
    keySpecs(facts),
    array([]),
  ]);
}

/** Returns the flags of one key of a command. Without arguments, they are those of its plain form. */
export function keyUse({ uses, usesWith }: KeySpec, index: number, args: Args = []): string[] {
  const all = usesWith?.(args) ?? uses;
  return all[Math.min(index, all.length - 1)]!.split(" ");
}
