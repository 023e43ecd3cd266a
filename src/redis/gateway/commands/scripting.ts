// Scripts as clients send them: whole with EVAL, later by their SHA-1. Servers get each script once
// (src/redis/evaluator/scripts/texts.ts); which name means which script is known to this process only, and a client that is told NOSCRIPT
// sends it again.

import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { RecentMap } from "../../../base/recent_map.ts";
import { sha1 } from "../../../base/sha1.ts";
import type { CommandCall } from "../../evaluator/command.ts";
import { COMMANDS } from "../../evaluator/command_table.ts";
import { OK, type Reply } from "../../evaluator/reply.ts";
import { scriptProblem, toldScript } from "../../evaluator/scripts/scripts.ts";
import type { Client } from "../client.ts";
import { refusal, SYNTAX_ERROR } from "../errors.ts";
import { bySubcommand, type OwnCommand, textReply, wordOf } from "./own_command.ts";

type Args = readonly Uint8Array[];

const NO_SCRIPT = refusal("NOSCRIPT No matching script. Please use EVAL.");
const NO_DEBUGGER = refusal("ERR scripts run on the servers of the cluster, without a debugger");
const NOT_BUSY = refusal("NOTBUSY No scripts in execution right now.");
/** By name; those that were not asked for longest are forgotten. */
const known = new RecentMap<string, Uint8Array>(32 * 1024 * 1024);

function keep(script: Uint8Array): string {
  const name = sha1(script);
  if (known.get(name) !== undefined) return name;
  // It is a part of what was read from the client.
  known.set(name, new Uint8Array(script), script.length);
  return name;
}

function load([script]: Args): Reply {
  return scriptProblem(script!) ?? textReply(keep(script!));
}

function exists(names: Args): Reply {
  const items = names.map((name): Reply => ({
    kind: "integer",
    value: known.has(wordOf(name)) ? 1 : 0,
  }));
  return { kind: "array", items };
}

const READ_NOTHING: CommandCall = { name: "eval_ro", args: ["return 1", "1", "-"].map(utf8) };

/** Other users of this front have to send their scripts again: it takes the right to run some. */
async function flush({ keyspace }: Client, args: Args): Promise<Reply> {
  if (args.length > 1 || (args.length === 1 && !/^a?sync$/.test(wordOf(args[0])))) {
    return refusal("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  }
  const [reply] = await keyspace.run(READ_NOTHING.args[2]!, [READ_NOTHING]) ?? [];
  if (reply?.kind === "error") return reply;
  known.clear();
  return OK;
}

/** A command that servers know as `data`. @param scriptOf What stands for the script, as the script itself */
function running(
  name: string,
  data: string,
  scriptOf: (arg: Uint8Array) => Uint8Array | undefined,
): OwnCommand {
  const asData = ([first, ...args]: Args, { host }: Client): CommandCall | Reply => {
    const script = scriptOf(first!);
    if (script === undefined) return NO_SCRIPT;
    return { name: data, args: [host.monitors.size > 0 ? toldScript(script) : script, ...args] };
  };
  const flags = ["noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"];
  const keys = { first: 0, last: 0, step: 0 };
  // It never comes to that.
  const run = () => SYNTAX_ERROR;
  const { findKeys } = COMMANDS.get(data)!;
  return { name, arity: -3, flags, keys, findKeys, group: "scripting", asData, run };
}

function whole(script: Uint8Array): Uint8Array {
  // What travels, and was read, is known by the object.
  return known.get(keep(script)) ?? script;
}

const named = (name: Uint8Array) => known.get(fromUtf8(name).toLowerCase());

export const SCRIPTING_COMMANDS: readonly OwnCommand[] = [
  running("eval", "eval", whole),
  running("eval_ro", "eval_ro", whole),
  running("evalsha", "eval", named),
  running("evalsha_ro", "eval_ro", named),
  {
    name: "script",
    arity: -2,
    flags: ["noscript"],
    group: "scripting",
    inMulti: "queued",
    run: bySubcommand("script", {
      debug: {
        arity: 3,
        run: (_, [mode]) => wordOf(mode) === "no" ? OK : NO_DEBUGGER,
      },
      exists: { arity: -3, run: (_, names) => exists(names) },
      flush: { arity: -2, run: flush },
      kill: { arity: 2, run: () => NOT_BUSY },
      load: { arity: 3, run: (_, args) => load(args) },
    }),
  },
];
