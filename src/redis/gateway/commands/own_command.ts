// Commands that the front answers by itself: how they are declared, and how their options are read.

import { fromUtf8 } from "../../../base/bytes.ts";
import {
  type Args,
  type CommandCall,
  fitsArity,
  subcommandError,
} from "../../evaluator/values/arguments.ts";
import { array, refusal, type Reply, simple } from "../../evaluator/values/reply.ts";
import type { StandIn } from "../../evaluator/commands/stand_ins.ts";
import type { Client, DataCommand } from "../client.ts";
import { wrongArity } from "../errors.ts";
import type { FrontReply } from "../reply_writer.ts";
import type { KeySpec } from "../../evaluator/commands/key_specs.ts";
import type { RareFacts } from "../../evaluator/commands/command.ts";

type Answer = FrontReply | Promise<FrontReply>;

/** A data command in place of one that waits. */
export interface AtOnce extends StandIn {
  readonly transfer?: DataCommand["transfer"];
}

export interface OwnCommand extends RareFacts {
  /** Lower case. */
  readonly name: string;
  /** As COMMAND says it. */
  readonly arity: number;
  /** As COMMAND says them. With "no_auth", a client may send it before it has logged in. */
  readonly flags: readonly string[];
  /** Absent if it has no keys. */
  readonly keySpec?: KeySpec;
  readonly group:
    | "connection"
    | "server"
    | "generic"
    | "transactions"
    | "cluster"
    | "scripting"
    | "stream"
    | "pubsub";
  /** Between MULTI and EXEC it is done at once, or refused. @default it is queued */
  readonly inMulti?: "now" | "refused";
  /** The part of it that later commands of the transaction depend on, which is done when it is queued. */
  readonly onQueued?: (client: Client, args: Args) => void;
  /** The data command that it is between MULTI and EXEC, where nothing waits; an error that aborts the transaction; or neither. */
  readonly atOnce?: (args: Args, client: Client) => AtOnce | Reply | undefined;
  /** Settles when {@link asData} can tell; `undefined`: it can. Never rejects. */
  readonly prepare?: (client: Client, args: Args) => Promise<void> | undefined;
  /** The data command that it is, so that it travels with others; an error, or `undefined`: it is none this time. */
  readonly asData?: (
    args: Args,
    client: Client,
  ) => CommandCall | Reply | undefined;
  /** The data command that a message is, so that several in a row travel together; `undefined`: it is done by itself. */
  readonly asMessage?: (client: Client, args: Args) => AtOnce | undefined;
  /** @param args Without the name; their number fits the arity. */
  readonly run: (client: Client, args: Args) => Answer;
  /** Replaces `run` outside scripts and transactions, where the reply may be streamed. */
  readonly runAlone?: OwnCommand["run"];
}

/** Declares a command. @param flags Separated by spaces */
export type DeclareOwn = (
  name: string,
  arity: number,
  flags: string,
  run: OwnCommand["run"],
  more?: Partial<OwnCommand>,
) => OwnCommand;

export function ownCommandsOf(group: OwnCommand["group"]): DeclareOwn {
  return (name, arity, flags, run, more) => {
    return { group, name, arity, flags: flags.match(/\w+/g) ?? [], run, ...more };
  };
}

export const REFUSED_IN_MULTI: Partial<OwnCommand> = { inMulti: "refused" };
export const NOW_IN_MULTI: Partial<OwnCommand> = { inMulti: "now" };
export const DANGEROUS: RareFacts = { isDangerous: true };

/** A cluster client sends the command to all primaries. @param policy How it combines their replies */
export function toAllShards(
  policy?: "agg_min" | "agg_sum" | "all_succeeded" | "special",
): RareFacts {
  return { tips: ["request_policy:all_shards", ...policy ? [`response_policy:${policy}`] : []] };
}

/** Whether the arguments of a flush are none, SYNC or ASYNC. */
export function areFlushOptions(args: Args): boolean {
  return args.length === 0 || (args.length === 1 && /^a?sync$/.test(wordOf(args[0])));
}

/** An argument as a word in lower case. */
export function wordOf(arg: Uint8Array | undefined): string {
  return arg === undefined ? "" : fromUtf8(arg).toLowerCase();
}

/** An argument as a whole number within bounds; `undefined` if it is none. */
export function integerOf(
  arg: Uint8Array | undefined,
  min: number,
  max = Number.MAX_SAFE_INTEGER,
): number | undefined {
  const text = arg === undefined ? "" : fromUtf8(arg);
  if (!/^(0|-?[1-9]\d{0,15})$/.test(text)) return undefined;
  const value = Number(text);
  return value >= min && value <= max ? value : undefined;
}

/** A word behind a command's name that says what to do. */
export interface Subcommand {
  /** Of the whole command. */
  readonly arity: number;
  /** Whether it is in the ACL category `@admin`. @default as its command */
  readonly isAdmin?: boolean;
  /** @param args Behind the word. */
  readonly run: (client: Client, args: Args) => Answer;
}

function helpOf(name: string, subcommands: Readonly<Record<string, Subcommand>>): Reply {
  const lines = Object.keys(subcommands).map((word) => `${name} ${word}`.toUpperCase());
  return array(lines.sort().map(simple));
}

/** By the names of their commands. */
const declared = new Map<string, Readonly<Record<string, Subcommand>>>();

/** The subcommand that the second word of a command names. */
export function subcommandOf(name: string, second: Uint8Array | undefined): Subcommand | undefined {
  const subcommands = declared.get(name);
  if (subcommands === undefined) return undefined;
  const word = wordOf(second);
  return Object.hasOwn(subcommands, word) ? subcommands[word] : undefined;
}

/** A command with its second word, if that says what to do: `config|get`. */
export function fullNameOf(name: string, second: Uint8Array | undefined): string {
  return subcommandOf(name, second) === undefined ? name : `${name}|${wordOf(second)}`;
}

/** The second words of a command that are known. */
export function wordsBehind(name: string): readonly string[] {
  return Object.keys(declared.get(name) ?? {});
}

/** Answers by the second word of a command. */
export function bySubcommand(
  name: string,
  subcommands: Readonly<Record<string, Subcommand>>,
): OwnCommand["run"] {
  declared.set(name, subcommands);
  return (client, args) => {
    const word = wordOf(args[0]);
    const found = Object.hasOwn(subcommands, word) ? subcommands[word] : undefined;
    if (found === undefined && word === "help") return helpOf(name, subcommands);
    if (found === undefined) return refusal(subcommandError(name, args[0]!));
    if (!fitsArity(found.arity, args.length)) return wrongArity(`${name}|${word}`);
    return found.run(client, args.slice(1));
  };
}
