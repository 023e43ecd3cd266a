// The declaration of a data command.

import type { Reply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";

/** Where the keys are among the arguments, as COMMAND says it: the name has number 0, -1 is the last argument. */
export interface KeyPlaces {
  readonly first: number;
  readonly last: number;
  readonly step: number;
}

/**
 * How the answers for single keys become one, if the keys of a command are not together and it is sent key by key:
 * integers are added up; arrays follow each other; OK if all of them say so; or it is refused.
 */
export type Joining = "sum" | "concat" | "ok" | "never";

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

export interface Command {
  /** Lower case. */
  readonly name: string;
  /** As COMMAND says it: arguments with the name; -n = at least n. */
  readonly arity: number;
  readonly access: "read" | "write";
  /** What COMMAND adds to `readonly` or `write`. */
  readonly flags: readonly ("denyoom" | "fast" | "movablekeys")[];
  readonly keys: KeyPlaces;
  /** Finds the keys of a command whose arguments say where they are. */
  readonly findKeys?: ((args: readonly Uint8Array[]) => readonly Uint8Array[]) | undefined;
  readonly group: CommandGroup;
  readonly joining: Joining;
  /** Whether the gateway can run it page by page (paging.ts). */
  readonly isPaged?: boolean;
  /** It is a step of another command, and records that command's keyspace events itself. */
  readonly recordsOwnEvents?: boolean;
  /** Set if it runs the command of its name in a database without a table of its own (databases.ts). */
  readonly database?: number;
  /**
   * @param args Without the name; their number fits the arity.
   * @throws {Refusal} What is answered instead; nothing is changed then.
   */
  readonly evaluate: (context: CommandContext, args: readonly Uint8Array[]) => Reply;
}

/** Most commands have one key, the first argument. */
export const FIRST_KEY: KeyPlaces = { first: 1, last: 1, step: 1 };
/** A command without keys, or one whose `findKeys` locates them. */
export const NO_KEYS: KeyPlaces = { first: 0, last: 0, step: 0 };
/** Others have two, or nothing else. */
export const TWO_KEYS: { readonly keys: KeyPlaces } = { keys: { first: 1, last: 2, step: 1 } };
export const ALL_KEYS: { readonly keys: KeyPlaces } = { keys: { first: 1, last: -1, step: 1 } };

/** Declares a command. Without `more`, it has a single key and is never split. */
export type Declare = (
  name: string,
  arity: number,
  kind: "read" | "read fast" | "write" | "write fast" | "write denyoom" | "write denyoom fast",
  evaluate: Handler,
  more?: Partial<Pick<Command, "keys" | "findKeys" | "joining" | "isPaged">>,
) => Command;

export function commandsOf(group: CommandGroup): Declare {
  return (name, arity, kind, evaluate, more = {}) => {
    const [access, ...own] = kind.split(" ") as [Command["access"], ...Command["flags"]];
    const flags = more.findKeys === undefined ? own : [...own, "movablekeys" as const];
    const usual = { keys: FIRST_KEY, joining: "never" } as const;
    return { group, name, arity, access, flags, evaluate, ...usual, ...more };
  };
}
