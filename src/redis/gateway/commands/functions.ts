// FUNCTION and FCALL. A function runs on the server that has its keys, which gets the text of its library with the call.
// docs/develop/redis-compatibility.md, "Functions".

import { equalBytes, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { memoize } from "../../../base/memoize.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  NIL,
  OK,
  Refusal,
  refusal,
  type Reply,
  setReply,
  simple,
  textReply,
} from "../../evaluator/values/reply.ts";
import { decodeLibraries, encodeLibraries } from "../../evaluator/commands/dump/payload.ts";
import { type FunctionFacts, readLibrary } from "../../evaluator/commands/scripts/functions.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import { memoryOf } from "../../evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../runtime/thread_memory.ts";
import type { Client } from "../client.ts";
import type { Keyspace } from "../host.ts";
import { digestOf, Libraries, type Library } from "../kept/libraries.ts";
import {
  areFlushOptions,
  bySubcommand,
  type OwnCommand,
  ownCommandsOf,
  wordOf,
} from "./own_command.ts";
import { NOT_BUSY, scriptCommand } from "./scripting.ts";

/** Each user has tables of his own. */
const librariesIn = memoize((table: Keyspace) => new Libraries(table));

/** They are the same in all databases, and belong to the first table. */
function librariesOf({ account }: Client): Libraries {
  return librariesIn(account!.database(0)!);
}

/** @throws {Refusal} If it is none */
function libraryFrom(view: Uint8Array): Library {
  // It is a part of what was read from the client.
  const text = new Uint8Array(view);
  const library = readLibrary(text, memoryOf(threadMemory));
  const names = new Set(library.functions.map(({ name }) => name.toLowerCase()));
  if (names.size < library.functions.length) {
    throw new Refusal(
      "ERR Error registering functions: ERR Function already exists in the library",
    );
  }
  return { ...library, text, digest: digestOf(text) };
}

/** With one more, in place of one of the same name. @returns An error if a function is in another one, too */
function withLibrary(
  before: ReadonlyMap<string, Library>,
  one: Library,
): ReadonlyMap<string, Library> | Reply {
  const after = new Map(before).set(one.name, one);
  const names = new Set(one.functions.map(({ name }) => name.toLowerCase()));
  for (const { name, functions } of before.values()) {
    const taken = functions.find((other) =>
      name !== one.name && names.has(other.name.toLowerCase())
    );
    if (taken !== undefined) return refusal(`ERR Function ${taken.name} already exists`);
  }
  return after;
}

/** Cluster clients load and delete at each server, and find it done at the second one. */
function mayRepeat({ keyspace }: Client): boolean {
  return keyspace.slots?.movedTo !== undefined;
}

function areEqual(one: Library | undefined, other: Library): boolean {
  return one !== undefined && equalBytes(one.text, other.text);
}

async function load(client: Client, args: Args): Promise<Reply> {
  const options = args.slice(0, -1);
  const unknown = options.find((option) => wordOf(option) !== "replace");
  if (unknown !== undefined) return refusal(`ERR Unknown option given: ${fromUtf8(unknown)}`);
  const library = libraryFrom(args.at(-1)!);
  const { name } = library;
  const problem = await librariesOf(client).change(client, [library], (before) => {
    if (!before.has(name) || options.length > 0) return withLibrary(before, library);
    return mayRepeat(client) && areEqual(before.get(name), library)
      ? before
      : refusal(`ERR Library '${name}' already exists`);
  });
  return problem ?? textReply(name);
}

async function remove(client: Client, [name]: Args): Promise<Reply> {
  const problem = await librariesOf(client).change(client, [], (before) => {
    const after = new Map(before);
    const isDone = after.delete(fromUtf8(name!)) || mayRepeat(client);
    return isDone ? after : refusal("ERR Library not found");
  });
  return problem ?? OK;
}

function tooMany(word: string): Reply {
  return refusal(
    `ERR unknown subcommand or wrong number of arguments for '${word}'. Try FUNCTION HELP.`,
  );
}

async function flush(client: Client, args: Args): Promise<Reply> {
  if (args.length > 1) return tooMany("flush");
  if (!areFlushOptions(args)) {
    return refusal("ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
  }
  return await librariesOf(client).change(client, [], () => new Map()) ?? OK;
}

function shown({ name, description, flags }: FunctionFacts): Reply {
  return mapReply({
    name: textReply(name),
    description: description === "" ? NIL : textReply(description),
    flags: setReply(flags.map(simple)),
  });
}

async function list(client: Client, args: Args): Promise<Reply> {
  let matches = (_: Uint8Array) => true;
  let [withCode, isFiltered] = [false, false];
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "withcode" && !withCode) withCode = true;
    else if (word !== "libraryname" || isFiltered) {
      return refusal(`ERR Unknown argument ${fromUtf8(args[i]!)}`);
    } else if (args[++i] === undefined) return refusal("ERR library name argument was not given");
    else [matches, isFiltered] = [globOf(args[i]!), true];
  }
  const found = [...(await librariesOf(client).look()).values()]
    .filter(({ name }) => matches(utf8(name)));
  return array(found.map(({ name, functions, text }) =>
    mapReply({
      library_name: textReply(name),
      engine: textReply("LUA"),
      functions: array(functions.map(shown)),
      ...withCode && { library_code: bytes(text) },
    })
  ));
}

async function stats(client: Client): Promise<Reply> {
  const libraries = [...(await librariesOf(client).look()).values()];
  const functions = libraries.reduce((sum, one) => sum + one.functions.length, 0);
  const lua = mapReply({
    libraries_count: integer(libraries.length),
    functions_count: integer(functions),
  });
  // A function is one step of its server: there is no moment at which this could be asked while one runs.
  return mapReply({ running_script: NIL, engines: mapReply({ LUA: lua }) });
}

async function restore(client: Client, [payload, policy, more]: Args): Promise<Reply> {
  if (more !== undefined) return tooMany("restore");
  const word = policy === undefined ? "append" : wordOf(policy);
  if (!/^(append|replace|flush)$/.test(word)) {
    return refusal(
      "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
    );
  }
  const libraries = decodeLibraries(payload!).map(libraryFrom);
  const problem = await librariesOf(client).change(client, libraries, (before) => {
    let after: ReadonlyMap<string, Library> = word === "flush" ? new Map() : before;
    for (const one of libraries) {
      if (mayRepeat(client) && areEqual(after.get(one.name), one)) continue;
      if (word === "append" && after.has(one.name)) {
        return refusal(`ERR Library ${one.name} already exists`);
      }
      const next = withLibrary(after, one);
      if ("kind" in next) return next;
      after = next;
    }
    return after;
  });
  return problem ?? OK;
}

const FUNCTION = bySubcommand("function", {
  load: { arity: -3, run: load },
  delete: { arity: 3, run: remove },
  flush: { arity: -2, run: flush },
  list: { arity: -2, run: list },
  stats: { arity: 2, run: stats },
  kill: { arity: 2, run: () => NOT_BUSY },
  dump: {
    arity: 2,
    run: async (client) => {
      const libraries = [...(await librariesOf(client).look()).values()];
      return bytes(encodeLibraries(libraries.map(({ text }) => text)));
    },
  },
  restore: { arity: -3, run: restore },
});

function calling(name: "fcall" | "fcall_ro"): OwnCommand {
  const command = scriptCommand(name, (word, client) => {
    const found = librariesOf(client).find(client, fromUtf8(word));
    if ("kind" in found) return found;
    // One that says that it only reads needs no right to write.
    const isReading = found.facts.flags.includes("no-writes");
    return { name: isReading ? "fcall_ro" : name, args: [found.text, utf8(found.facts.name)] };
  });
  return { ...command, prepare: (client) => librariesOf(client).ready(client) };
}

export const FUNCTION_COMMANDS: readonly OwnCommand[] = [
  calling("fcall"),
  calling("fcall_ro"),
  ownCommandsOf("scripting")("function", -2, "noscript", FUNCTION),
];
