// The declaration of a data command. Routing, permissions, keyspace events, the rules for a full disk and COMMAND are all derived
// from it, and the compiler rejects a declaration that omits a fact. docs/internals/how-to-add.md, "A Redis command".

import { type EventName, isRemoval } from "../formats/event_format.ts";
import type { Args } from "../values/arguments.ts";
import type { SPACE_COSTS } from "../values/disk_space.ts";
import type { Handler } from "../view/context.ts";
import type { KeyChange } from "../view/event_recorder.ts";
import { firstKey, type KeySpec } from "./key_specs.ts";
import type { LargeForm, PlainRoute } from "./large_forms.ts";

/** A fact that is constant, or depends on the arguments. */
type ByArgs<T> = T | ((args: Args) => T);

/** Returns the events of a key that a command has written to. `new` and the `del` of an emptied key are added automatically. */
export type Events = (args: Args, change: KeyChange) => readonly EventName[];

/** What Redis reports for only a few commands, whether they are data commands or the gateway's own. */
export interface RareFacts {
  /** Whether it is in the ACL category `@dangerous`, which the flag `admin` implies. */
  readonly isDangerous?: boolean | undefined;
  /** How a cluster client sends it to several servers and combines their replies, unless that follows from `joining`. */
  readonly tips?: readonly string[] | undefined;
}

interface ReadFacts extends RareFacts {
  readonly keys: KeySpec;
  /** How the command runs when it exceeds its row budget. */
  readonly large: "none" | "snapshot";
}

export interface WriteFacts extends RareFacts {
  readonly keys: KeySpec;
  /** Its keyspace events. With "own", it runs other commands that record theirs, or records them itself. */
  readonly events: EventName | Events | "own";
  readonly space: ByArgs<keyof typeof SPACE_COSTS>;
  /** Whether it needs the permission `read` besides `write`. It must, if its reply or its effect can reveal a stored value. */
  readonly reads: ByArgs<boolean>;
  /**
   * Whether a live migration may replay it instead of copying its key again. Redis must replicate it under this name, and it must be
   * deterministic and change only its first argument. docs/internals/redis-migration.md.
   */
  readonly replays: boolean;
  readonly large: PlainRoute | LargeForm;
  /** An optimization: the index of an argument whose blocked clients the gateway wakes without waiting for the server (arrivals.ts). */
  readonly fills?: number | undefined;
}

/** The group that COMMAND DOCS reports, which is also an ACL category. */
export type CommandGroup =
  | "string"
  | "generic"
  | "hash"
  | "set"
  | "sorted_set"
  | "list"
  | "geo"
  | "hyperloglog"
  | "bitmap"
  | "scripting"
  | "stream";

/** A declaration in the form in which it is used. A read has the facts of a write that changes nothing. */
export interface Command extends KeySpec, Omit<WriteFacts, "keys" | "large"> {
  /** In lower case. */
  readonly name: string;
  /** The number of arguments including the name, or -n for at least n. */
  readonly arity: number;
  readonly access: "read" | "write";
  /** The flags that COMMAND reports besides `readonly` or `write`. */
  readonly flags: readonly ("denyoom" | "fast" | "movablekeys")[];
  readonly group: CommandGroup;
  readonly large: LargeForm;
  /** Whether it is evaluated with a row budget, because its large form does not depend on the length of its arguments. */
  readonly isPaged: boolean;
  /** Set if it runs the command of its name in a database without a table of its own (databases.ts). */
  readonly database?: number;
  readonly evaluate: Handler;
}

type WriteFlags = "write" | "write fast" | "write denyoom" | "write denyoom fast";

/** Declares a command. The arity and the flags are those that Redis reports. */
export interface Declare {
  (
    name: string,
    arity: number,
    flags: "read" | "read fast",
    evaluate: Handler,
    facts: ReadFacts,
  ): Command;
  (name: string, arity: number, flags: WriteFlags, evaluate: Handler, facts: WriteFacts): Command;
}

/** Most reads return a bounded part of one key, only a size or a type, or any number of its members. */
export const BOUNDED: ReadFacts = { keys: firstKey("RO access"), large: "none" };
export const METADATA: ReadFacts = { keys: firstKey("RO"), large: "none" };
export const PAGED: ReadFacts = { keys: firstKey("RO access"), large: "snapshot" };

export const NO_EVENTS: Events = () => [];
const NO_EFFECT: Omit<WriteFacts, "keys" | "large"> = {
  events: NO_EVENTS,
  space: "removes",
  reads: true,
  replays: false,
};

export function commandsOf(group: CommandGroup): Declare {
  return (name, arity, words, evaluate, facts) => {
    const [access, ...own] = words.split(" ") as [Command["access"], ...Command["flags"]];
    const { keys, findKeys, uses, usesWith, computesKeys, joining } = facts.keys;
    const { events, space, reads, replays, fills } = "events" in facts ? facts : NO_EFFECT;
    const { isDangerous, tips } = facts;
    const large = typeof facts.large === "string" ? { route: facts.large } : facts.large;
    const flags = findKeys === undefined ? own : [...own, "movablekeys" as const];
    const isPaged = ["snapshot", "draft", "edit"].includes(large.route);
    // One literal gives all commands the same shape, which keeps the reads of their facts fast.
    // deno-fmt-ignore
    return { name, arity, access, flags, group, evaluate, keys, findKeys, uses, usesWith, computesKeys, joining, events, space, reads, replays, fills, isDangerous, tips, large, isPaged };
  };
}

/** Returns the value of a fact for a call. */
export function factOf<T extends string | boolean>(fact: ByArgs<T>, args: Args): T {
  return typeof fact === "function" ? fact(args) : fact;
}

/** Returns the events of a key that a command has written to, without `new`. */
export function eventsOf({ events }: Command, args: Args, change: KeyChange): readonly string[] {
  const own = typeof events === "function" ? events(args, change) : [events];
  if (change.after !== undefined || own[0] === "rename_from") return own;
  return [...own.filter(isRemoval), "del"];
}
