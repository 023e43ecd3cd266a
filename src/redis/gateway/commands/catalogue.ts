// All commands that a client can send, by name, and COMMAND, which tells of them: clients route by it. What is in none of
// the lists is unknown.

import { equalBytes, fromUtf8, hashBytes, utf8 } from "../../../base/bytes.ts";
import { type Args, fitsArity } from "../../evaluator/values/arguments.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import { NO_KEYS } from "../../evaluator/commands/key_specs.ts";
import {
  array,
  bytes,
  mapReply,
  NIL,
  orRefusal,
  refusal,
  type Reply,
  setReply,
  simple,
  textReply,
} from "../../evaluator/values/reply.ts";
import { COMMANDS, keysNamedBy, keysOf } from "../../evaluator/commands/command_table.ts";
import { BLOCKING_COMMANDS } from "./blocking.ts";
import { CLIENT_COMMANDS } from "./clients.ts";
import { CLUSTER_COMMANDS } from "./cluster.ts";
import { categoriesOf, type CommandFacts, factsOfData, infoOf, keyUse } from "./command_facts.ts";
import { CONNECTION_COMMANDS } from "./connection.ts";
import { SYNTAX_ERROR } from "../errors.ts";
import { FUNCTION_COMMANDS } from "./functions.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import { KEY_FACTS } from "./key_facts.ts";
import { KEYSPACE_COMMANDS } from "./keyspace.ts";
import type { Use } from "../kept/rules.ts";
import {
  bySubcommand,
  fullNameOf,
  type OwnCommand,
  ownCommandsOf,
  subcommandOf,
  wordOf,
  wordsBehind,
} from "./own_command.ts";
import { STREAM_READS } from "./stream_reads.ts";
import { PUBSUB_COMMANDS } from "./pubsub.ts";
import { SCRIPTING_COMMANDS } from "./scripting.ts";
import { SERVER_COMMANDS } from "./server.ts";
import { SLOW_COMMANDS } from "./slow_commands.ts";
import { TRANSACTION_COMMANDS } from "./transactions.ts";
import { aclCommand } from "./users.ts";

function factsOf(name: string): CommandFacts | undefined {
  const own = OWN_COMMANDS.get(name);
  if (own !== undefined) return { ...own, ...own.keySpec ?? NO_KEYS };
  const data = COMMANDS.get(name);
  return data && factsOfData(data);
}

function allNames(): string[] {
  return [...new Set([...COMMANDS.keys(), ...OWN_COMMANDS.keys()])];
}

/** Commands by their categories. */
function byCategory(): ReadonlyMap<string, readonly string[]> {
  const pairs = allNames().flatMap((name) =>
    categoriesOf(factsOf(name)!).map((one) => [one, name])
  );
  const found = Map.groupBy(pairs, ([category]) => category!);
  return new Map([...found].map(([category, all]) => [category, all.map(([, name]) => name!)]));
}

/** COMMAND DOCS. Of arguments it tells which are keys, and whether there are others. */
function docsOf({ group, flags, keys, arity }: CommandFacts): Reply {
  const isRest = keys.last < 0 || keys.first === 0;
  const named = isRest ? 1 : keys.last;
  const argument = (name: string, isOptional: boolean): Reply =>
    mapReply({
      name: textReply(name),
      type: textReply(name === "key" ? "key" : "string"),
      flags: { kind: "set", items: isOptional ? [textReply("optional")] : [] },
    });
  const places = Array.from({ length: Math.max(Math.abs(arity) - 1, named) }, (_, i) => i + 1);
  return mapReply({
    summary: textReply("See docs/develop/redis.md"),
    since: textReply("1.0.0"),
    group: textReply(group),
    complexity: textReply(flags.includes("fast") ? "O(1) or O(log N)" : "O(N) or more"),
    arguments: array([
      ...places.map((place) => {
        const isKey = keys.first > 0 && place >= keys.first && place <= named &&
          (place - keys.first) % keys.step === 0;
        return argument(isKey ? "key" : "argument", false);
      }),
      ...arity < 0 ? [argument("more", true)] : [],
    ]),
  });
}

function info(names: readonly string[]): Reply {
  return array(names.map(factsOf).map((facts) => facts === undefined ? NIL : infoOf(facts)));
}

function docs(names: readonly string[]): Reply {
  const items = names.flatMap((name) => {
    const found = factsOf(name);
    return found === undefined ? [] : [textReply(name), docsOf(found)];
  });
  return { kind: "map", items };
}

/** COMMAND LIST. */
function list([word, filter, value, ...others]: Args): Reply {
  const all = allNames().flatMap((name) => [name, ...wordsBehind(name).map((w) => `${name}|${w}`)]);
  if (word === undefined) return array(all.map(textReply));
  if (wordOf(word) !== "filterby" || value === undefined || others.length > 0) return SYNTAX_ERROR;
  switch (wordOf(filter)) {
    case "pattern": {
      const matches = globOf(value, true);
      return array(all.filter((name) => matches(utf8(name))).map(textReply));
    }
    case "aclcat":
      return array((byCategory().get(wordOf(value)) ?? []).map(textReply));
    // There are no modules.
    case "module":
      return array([]);
    default:
      return SYNTAX_ERROR;
  }
}

/** The keys of a command. @param withUses And what it does to each */
function getKeys([name, ...args]: Args, withUses: boolean): Reply {
  const facts = factsOf(wordOf(name));
  if (facts === undefined) return refusal("ERR Invalid command specified");
  if (facts.findKeys === undefined && facts.keys.first === 0) {
    return refusal("ERR The command has no key arguments");
  }
  if (!fitsArity(facts.arity, args.length)) {
    return refusal("ERR Invalid number of arguments specified for command");
  }
  const found = orRefusal(() => keysOf(facts, args));
  if ("kind" in found) return refusal("ERR Invalid arguments specified for command");
  if (!withUses) return array(found.map(bytes));
  const usesOf = (index: number) => setReply(keyUse(facts, index, args).map(simple));
  return array(found.map((key, i) => array([bytes(key), usesOf(i)])));
}

/** Commands on channels, which some of them take for keys of a slot. */
const ON_CHANNELS = /^(p|s)?(subscribe|publish)$/;

/** What a command wants to do; `undefined`: nothing that needs a right, or it is refused anyhow. */
export function useOf([first, ...args]: Args): Use | undefined {
  const name = wordOf(first);
  const facts = factsOf(name);
  if (facts === undefined || !fitsArity(facts.arity, args.length)) return undefined;
  if (facts.flags.includes("no_auth")) return undefined;
  const fullName = fullNameOf(name, args[0]);
  if (fullName === name && wordsBehind(name).length > 0) return undefined;
  const isOnChannels = ON_CHANNELS.test(name);
  const keys = isOnChannels ? [] : keysNamedBy(facts, args);
  return {
    name,
    fullName,
    categories: categoriesOf(facts, subcommandOf(name, args[0])?.isAdmin),
    keys: keys.map((key, i) => ({ key, uses: keyUse(facts, i, args) })),
    channels: !isOnChannels ? [] : name.endsWith("publish") ? args.slice(0, 1) : args,
    arePatterns: name === "psubscribe",
    isOpaque: facts.computesKeys?.(args) === true,
  };
}

/** @param name With or without its second word */
function isCommand(name: string): boolean {
  const [command, word] = name.split("|");
  return factsOf(command!) !== undefined &&
    (word === undefined || fullNameOf(command!, utf8(word)) === name);
}

const NO_DOCS = refusal("ERR specify command names; COMMAND LIST lists them");

const named = (all: (names: readonly string[]) => Reply) => ({
  arity: -2,
  run: (_: unknown, args: Args) => all(args.length === 0 ? allNames() : args.map(wordOf)),
});

const BY_WORD = bySubcommand("command", {
  count: { arity: 2, run: () => ({ kind: "integer", value: allNames().length }) },
  info: named(info),
  docs: {
    arity: -2,
    // redis-cli has better texts of its own, and shows them if it gets none. It names no library.
    run: ({ library }, args) =>
      args.length > 0 ? docs(args.map(wordOf)) : library === "" ? NO_DOCS : docs(allNames()),
  },
  list: { arity: -2, run: (_, args) => list(args) },
  getkeys: { arity: -4, run: (_, args) => getKeys(args, false) },
  getkeysandflags: { arity: -4, run: (_, args) => getKeys(args, true) },
});

const COMMAND: OwnCommand["run"] = (client, args) =>
  args.length === 0 ? info(allNames()) : BY_WORD(client, args);

/** What the front answers by itself, by name in lower case. */
const OWN_COMMANDS: ReadonlyMap<string, OwnCommand> = new Map(
  [
    ...CONNECTION_COMMANDS,
    ...CLIENT_COMMANDS,
    ...SERVER_COMMANDS,
    ...SLOW_COMMANDS,
    ...KEYSPACE_COMMANDS,
    ...TRANSACTION_COMMANDS,
    ...KEY_FACTS,
    ...BLOCKING_COMMANDS,
    ...SCRIPTING_COMMANDS,
    ...FUNCTION_COMMANDS,
    ...STREAM_READS,
    ...PUBSUB_COMMANDS,
    ...CLUSTER_COMMANDS,
    ownCommandsOf("server")("command", -1, "loading stale", COMMAND),
    aclCommand({ byCategory, useOf, isCommand, isCategory: (name) => byCategory().has(name) }),
  ].map((command) => [command.name, command]),
);

/** A power of two. */
const KEPT = 256;

/** What the first word of a command means. */
export interface Word {
  /** Lower case. */
  readonly name: string;
  /** What the front answers by itself. */
  readonly own: OwnCommand | undefined;
  /** A command on data; absent as `own`: there is no such command. */
  readonly command: Command | undefined;
}

/** The words that clients have said lately, by hash. They say the same few, and decoding one costs 300 ns, finding its bytes 30. */
const recent: ({ readonly text: Uint8Array; readonly word: Word } | undefined)[] = Array(KEPT);

export function findWord(text: Uint8Array): Word {
  const place = hashBytes(text, 0, Math.min(text.length, 16), 0) & (KEPT - 1);
  const kept = recent[place];
  if (kept !== undefined && equalBytes(kept.text, text)) return kept.word;
  const name = fromUtf8(text).toLowerCase();
  const word = { name, own: OWN_COMMANDS.get(name), command: COMMANDS.get(name) };
  if (word.own !== undefined || word.command !== undefined) {
    recent[place] = { text: new Uint8Array(text), word };
  }
  return word;
}
