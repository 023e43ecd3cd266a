// Where the keys of a command are among its arguments, and what it does to each of them.

import type { Args } from "../values/arguments.ts";

/** The key flags of Redis, which COMMAND reports and ACL key patterns check. */
export type KeyUse =
  | `RO${"" | " access"}`
  | `RW ${"access" | "update delete" | `${"" | "access "}${"insert" | "update" | "delete"}`}`
  | `OW ${"insert" | "update"}`
  | "RM delete"
  | "not_key";

/** Positions as COMMAND reports them: the name is 0, and the last argument is -1. */
export interface KeyPlaces {
  readonly first: number;
  readonly last: number;
  readonly step: number;
}

export interface KeySpec {
  readonly keys: KeyPlaces;
  /** Finds the keys of a command whose arguments determine their positions. */
  readonly findKeys?: ((args: Args) => Args) | undefined;
  /** The use of each key. The last one applies to all further keys. */
  readonly uses: readonly KeyUse[];
  /** Returns other uses if an option changes them. */
  readonly usesWith?: ((args: Args) => readonly KeyUse[] | undefined) | undefined;
  /** Whether a call may also use keys that it does not name. */
  readonly computesKeys?: ((args: Args) => boolean) | undefined;
  /** How the replies are combined if the command is split by key: added, concatenated, or OK if all are. "never" forbids a split. */
  readonly joining: "sum" | "concat" | "ok" | "never";
}

export function keysAt(first: number, last: number, step: number, ...uses: KeyUse[]): KeySpec {
  return { keys: { first, last, step }, uses, joining: "never" };
}

export const NO_KEYS: KeySpec = keysAt(0, 0, 0);

export function firstKey(...uses: [KeyUse, ...KeyUse[]]): KeySpec {
  return keysAt(1, 1, 1, ...uses);
}

export function twoKeys(...uses: [KeyUse, ...KeyUse[]]): KeySpec {
  return keysAt(1, 2, 1, ...uses);
}

export function allKeys(...uses: [KeyUse, ...KeyUse[]]): KeySpec {
  return keysAt(1, -1, 1, ...uses);
}

/** Keys that have no fixed position. */
export function foundKeys(findKeys: (args: Args) => Args, use: KeyUse): KeySpec {
  return { ...keysAt(0, 0, 0, use), findKeys };
}

/** The keys of a data command, for a command of the gateway that stands for it. */
export function keySpecOf(
  { keys, findKeys, uses, usesWith, computesKeys, joining }: KeySpec,
): KeySpec {
  return { keys, findKeys, uses, usesWith, computesKeys, joining };
}
