// Scripts as clients send them: whole with EVAL, later by their SHA-1. Servers get each script once
// (src/redis/evaluator/commands/scripts/texts.ts). Each gateway caches the names, and SCRIPT LOAD also leaves the script with a
// primary of the first table, where other gateways find it. A client that gets NOSCRIPT sends the script again.

import { withTimeout } from "../../../base/async.ts";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { Err, hasCode, StoreError } from "../../../base/errors.ts";
import { background } from "../../../observe/background.ts";
import { SharedState } from "../../../schema/redis_shared_state.ts";
import { RecentMap } from "../../../base/recent_map.ts";
import { sha1 } from "../../../base/sha1.ts";
import type { Args, CommandCall } from "../../evaluator/values/arguments.ts";
import { COMMANDS } from "../../evaluator/commands/command_table.ts";
import {
  array,
  integer,
  NIL,
  OK,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import { memoryOf } from "../../evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../runtime/thread_memory.ts";
import { scriptProblem, toldScript } from "../../evaluator/commands/scripts/scripts.ts";
import type { Client } from "../client.ts";
import { SYNTAX_ERROR } from "../errors.ts";
import {
  areFlushOptions,
  bySubcommand,
  type OwnCommand,
  ownCommandsOf,
  wordOf,
} from "./own_command.ts";
import { keySpecOf } from "../../evaluator/commands/key_specs.ts";

const NO_SCRIPT = refusal("NOSCRIPT No matching script. Please use EVAL.");
const NO_DEBUGGER = refusal("ERR scripts run on the servers of the cluster, without a debugger");
const NOT_FLUSHED = refusal(
  "TRYAGAIN the partition that shares scripts between gateways did not respond",
);
export const NOT_BUSY = refusal("NOTBUSY No scripts in execution right now.");
/** A primary is awaited only this long, because a script also works without it, in ms. */
const SHARING_MS = 2000;
/** By name; those that were not asked for longest are forgotten. */
const known = new RecentMap<string, Uint8Array>(threadMemory.caches.loadedScripts);

function keep(script: Uint8Array): string {
  const name = sha1(script);
  if (known.get(name) !== undefined) return name;
  // It is a part of what was read from the client. Once compiled, it is also held as a string.
  known.set(name, new Uint8Array(script), 2 * script.length);
  return name;
}

/** The primary of this key's partition keeps the loaded scripts. */
const SCRIPTS_KEY = utf8("\u00ff\u0000scripts");

/**
 * @returns NIL if the first table does not exist or the user may not read it, so that scripts are known only here; `undefined` if
 * it is unavailable.
 */
async function askPrimary(
  { account }: Client,
  name: string,
  ...args: Uint8Array[]
): Promise<Reply | undefined> {
  const replies = account!.database(0)!.run(SCRIPTS_KEY, [{ name, args }]).catch((error) => {
    if (!(error instanceof StoreError)) throw error;
    return hasCode(error, Err.APP_NOT_EXIST, Err.ACL_DENY) ? [NIL] : undefined;
  });
  return (await withTimeout(replies, SHARING_MS))?.[0];
}

/** Fetches a script that another gateway has loaded. @returns False if the primary is unavailable */
async function fetchScript(client: Client, name: string): Promise<boolean> {
  if (known.has(name) || !/^[0-9a-f]{40}$/.test(name)) return true;
  const reply = await askPrimary(client, SharedState.FIND_SCRIPT, utf8(name));
  if (reply?.kind === "bytes") keep(reply.value);
  return reply !== undefined;
}

/** The script that was looked up last for a client. The commands of one batch do not repeat a lookup that has failed. */
const lookups = new WeakMap<Client, string>();

function prepareScript(client: Client, [first]: Args): Promise<void> | undefined {
  const name = fromUtf8(first!).toLowerCase();
  if (known.has(name)) return undefined;
  const lookup = `${client.batch} ${name.slice(0, 40)}`;
  if (lookups.get(client) === lookup) return undefined;
  lookups.set(client, lookup);
  return background("fetch_redis_script", () => fetchScript(client, name)).then(() => {});
}

async function load(client: Client, [script]: Args): Promise<Reply> {
  const problem = scriptProblem(script!, memoryOf(threadMemory));
  if (problem !== undefined) return problem;
  const name = keep(script!);
  await askPrimary(client, SharedState.LOAD_SCRIPT, script!);
  return textReply(name);
}

async function exists(client: Client, names: Args): Promise<Reply> {
  const found: Reply[] = [];
  // Without the primary, EVALSHA would not find the other scripts either.
  let isAvailable = true;
  for (const name of names.map(wordOf)) {
    isAvailable &&= await fetchScript(client, name);
    found.push(integer(Number(known.has(name))));
  }
  return array(found);
}

const READ_NOTHING: CommandCall = { name: "eval_ro", args: ["return 1", "1", "-"].map(utf8) };

/** Other users of this front have to send their scripts again: it takes the right to run some. */
async function flush(client: Client, args: Args): Promise<Reply> {
  const { keyspace } = client;
  if (!areFlushOptions(args)) return refusal("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  const [reply] = await keyspace.run(READ_NOTHING.args[2]!, [READ_NOTHING]) ?? [];
  if (reply?.kind === "error") return reply;
  if (await askPrimary(client, SharedState.FLUSH_SCRIPTS) === undefined) return NOT_FLUSHED;
  known.clear();
  return OK;
}

const command = ownCommandsOf("scripting");

/**
 * A command that runs a script or a function. Its first argument names that, and the number of its keys follows.
 *
 * @param begin Turns the first argument into the start of the data command, whose first argument is the text to run.
 */
export function scriptCommand(
  name: string,
  begin: (first: Uint8Array, client: Client) => CommandCall | Reply,
): OwnCommand {
  const asData = ([first, ...args]: Args, client: Client): CommandCall | Reply => {
    const start = begin(first!, client);
    if ("kind" in start) return start;
    const call = { name: start.name, args: [...start.args, ...args] };
    if (client.host.monitors.size > 0) call.args[0] = toldScript(call.args[0]!);
    return call;
  };
  const flags = "noscript stale skip_monitor no_mandatory_keys movablekeys";
  const keySpec = keySpecOf(COMMANDS.get(name.endsWith("_ro") ? "eval_ro" : "eval")!);
  // It never runs as a command of the gateway.
  return command(name, -3, flags, () => SYNTAX_ERROR, { keySpec, asData });
}

/** A command that servers know as `data`. @param scriptOf What stands for the script, as the script itself */
function running(name: string, data: string, scriptOf: typeof named): OwnCommand {
  return scriptCommand(name, (first) => {
    const script = scriptOf(first);
    return script === undefined ? NO_SCRIPT : { name: data, args: [script] };
  });
}

function whole(script: Uint8Array): Uint8Array {
  // What travels, and was read, is known by the object.
  return known.get(keep(script)) ?? script;
}

const named = (name: Uint8Array) => known.get(fromUtf8(name).toLowerCase());

const SCRIPT = bySubcommand("script", {
  debug: { arity: 3, run: (_, [mode]) => wordOf(mode) === "no" ? OK : NO_DEBUGGER },
  exists: { arity: -3, run: exists },
  flush: { arity: -2, run: flush },
  kill: { arity: 2, run: () => NOT_BUSY },
  load: { arity: 3, run: load },
});

export const SCRIPTING_COMMANDS: readonly OwnCommand[] = [
  running("eval", "eval", whole),
  running("eval_ro", "eval_ro", whole),
  { ...running("evalsha", "eval", named), prepare: prepareScript },
  { ...running("evalsha_ro", "eval_ro", named), prepare: prepareScript },
  command("script", -2, "noscript", SCRIPT, {
    // EVALSHA finds its script when it is queued.
    onQueued: (_, [word, script]) => {
      const isLoad = wordOf(word) === "load" && script !== undefined;
      if (isLoad && scriptProblem(script, memoryOf(threadMemory)) === undefined) keep(script);
    },
  }),
];
