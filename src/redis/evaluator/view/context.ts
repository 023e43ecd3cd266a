// The context of a command is everything that it can see and do besides its arguments. A command reads and writes rows through the
// context's views, returns a reply, and has no other effect. It sees the writes of the earlier commands of its request, and its own
// writes are undone if it replies with an error.

import type { KeyPlacement } from "../../../schema/redis_colocation.ts";
import type { KeyFormats } from "../../../schema/redis_formats.ts";
import type { RankedRows, Row, StoredRow } from "../formats/rows.ts";
import type { Args, CommandCall } from "../values/arguments.ts";
import { BASE_LIMITS, type Limits } from "../values/limits.ts";
import type { Reply } from "../values/reply.ts";
import { EvaluationMemory } from "./evaluation_memory.ts";

/** Every member is required, so that the compiler rejects a context that omits one. */
export interface CommandContext {
  readonly mode: Mode;
  readonly memory: EvaluationMemory;
  readonly limits: Limits;
  readonly rules: StructureRules;
  /** Whether the command may use any key, because the table has one partition or the request can become a transaction. */
  readonly isWhole: boolean;
  /** Whether a client evaluates it over the rows that it fetches from the primaries. */
  readonly isFetched: boolean;
  /** Whether the caller delivers the messages that scripts publish. */
  readonly mayPublish: boolean;
  /** The time in Unix ms, which is the same for all commands of a request. */
  readonly nowMs: number;
  /** Returns the rows of a hash key. */
  view(hashKey: Uint8Array): KeyView;
  /** Returns the context of a database that a script has selected. Only a cross-partition transaction has any. */
  database(number: number): CommandContext | undefined;
  /** Returns the keys that a cross-partition transaction has written so far, and none for any other request. */
  writtenKeys(): readonly WrittenKey[];
  /** Whether rows have been treated as absent because they are not loaded. The evaluation will then be repeated. */
  lacksRows(): boolean;
  /** Announces up to this many ranges that do not depend on each other, so that the missing ones are loaded together. */
  expectRanges?(count: number): void;
  /** Returns a generation that no other collection of the partition has had. */
  nextGeneration(): bigint;
  /** Returns a random number in [0, 1). A repeated evaluation gets the same sequence. */
  chance(): number;
  /** Charges the request for work (limits.ts), and aborts it if that exceeds its limit. */
  pay(steps: number): void;
  /** Whether the evaluation may continue beyond the base limits, because its time limit has not passed. */
  hasTime(): boolean;
  /** Runs a part of a command, and undoes that part's writes if it replies with an error. */
  attempt(work: () => Reply): Reply;
}

/** How a command is evaluated, which determines what happens when it is large. */
export type Mode =
  /** It runs to completion at once, and fails beyond the limits. Scripts and MULTI use this mode. */
  | { readonly kind: "atomic" }
  /** It runs at once too, but replies with `NEEDS_PAGING` beyond `rowsMax` rows (row_budget.ts). */
  | { readonly kind: "budgeted"; readonly rowsMax: number }
  /** It runs page by page over a snapshot, without a limit on its rows (paging.ts). */
  | { readonly kind: "paged"; readonly pager: Pager };

export const ATOMIC: Mode = { kind: "atomic" };

/** Returns the row budget of a command, which is infinite unless its mode is "budgeted". */
export function rowBudgetOf({ mode }: CommandContext): number {
  return mode.kind === "budgeted" ? mode.rowsMax : Infinity;
}

/** The limits of a command. One that can run page by page does so instead of exceeding the base limits. */
export function limitsOf({ mode, limits }: CommandContext): Limits {
  return mode.kind === "atomic" ? limits : BASE_LIMITS;
}

/** The driver of a paged evaluation. */
export interface Pager {
  /** The memory in which a command may sort. */
  readonly sortBytes: number;
  /** Repeats `read`, and yields, until all rows that it asks for have been loaded. */
  load<T>(read: (pageRows: number) => T): Generator<readonly never[], T, undefined>;
}

/** The rows of one hash key, including uncommitted writes. */
export interface KeyView {
  /** Returns `undefined` if the row does not exist or has expired. */
  get(sortKey: Uint8Array): StoredRow | undefined;
  /**
   * Returns at most `count` rows from `from` up to `to` (exclusive), and charges for their bytes. If they are not loaded, it may
   * throw, and the command is then evaluated again from the start.
   *
   * @param having The caller needs only rows with this value, so others may be omitted.
   */
  range(
    from: Uint8Array,
    to: Uint8Array,
    reverse: boolean,
    count: number,
    having?: Uint8Array,
  ): readonly Row[];
  /** A cheaper form of {@link range}. A view without it, or the result `undefined`, means that `range` has to be used. */
  ranked?(
    from: Uint8Array,
    to: Uint8Array,
    reverse: boolean,
    count: number,
  ): RankedRows | undefined;
  /** @param expireTs In seconds since 2016. With 0 the row never expires, whatever the table's default TTL. */
  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void;
  remove(sortKey: Uint8Array): void;
}

/** A key whose head was stored or removed. */
export interface WrittenKey {
  readonly hashKey: Uint8Array;
  /** Whether it had a head before the transaction. */
  readonly existed: boolean;
}

/** The settings of a table that affect its Redis keys. */
export interface StructureRules extends KeyPlacement {
  /** Whether commands may create other types than strings. */
  readonly hasCollections: boolean;
  /** Whether strings with a TTL are stored without a header, which rounds the TTL to seconds. */
  readonly hasPlainExpiry: boolean;
  /** The TTL of a new key whose command sets none, or 0. */
  readonly defaultTtlSeconds: number;
  /** The flags of keyspace notifications; absent or "" if they are off. */
  readonly keyspaceEvents?: string | undefined;
  /** The stored formats that keys may adopt; only the basic ones if absent. */
  readonly formats?: KeyFormats | undefined;
}

/** The rules of a table's settings, with the formats that the replica allows at present. */
export function rulesWith(
  settings: Omit<StructureRules, "defaultTtlSeconds">,
  formats: KeyFormats | undefined,
  defaultTtlSeconds: number,
): StructureRules {
  const { hasCollections, hasPlainExpiry, isSlotted, colocation, keyspaceEvents } = settings;
  return {
    hasCollections,
    hasPlainExpiry,
    isSlotted,
    colocation,
    defaultTtlSeconds,
    keyspaceEvents,
    formats,
  };
}

/**
 * The implementation of a command. The number of its arguments satisfies the command's arity.
 *
 * @throws {Refusal} To reply with an error
 */
export type Handler = (context: CommandContext, args: Args) => Reply;

/** Evaluates one call (command_table.ts). It is passed as a value, because servers load the commands only on first use. */
export type Evaluate = (context: CommandContext, call: CommandCall) => Reply;

/** Returns a context that delegates everything except `changes` to another one. */
export function deriveContext(
  base: CommandContext,
  changes: Partial<CommandContext>,
): CommandContext {
  return {
    mode: base.mode,
    memory: base.memory,
    limits: base.limits,
    rules: base.rules,
    isWhole: base.isWhole,
    isFetched: base.isFetched,
    mayPublish: base.mayPublish,
    nowMs: base.nowMs,
    view: (hashKey) => base.view(hashKey),
    database: (number) => base.database(number),
    writtenKeys: () => base.writtenKeys(),
    lacksRows: () => base.lacksRows(),
    expectRanges: (count) => base.expectRanges?.(count),
    nextGeneration: () => base.nextGeneration(),
    chance: () => base.chance(),
    pay: (steps) => base.pay(steps),
    hasTime: () => base.hasTime(),
    attempt: (work) => base.attempt(work),
    ...changes,
  };
}

/** A context without rows, which discards writes. It serves to validate arguments, and as the base of simple contexts. */
export const EMPTY_CONTEXT: CommandContext = {
  mode: ATOMIC,
  get memory() {
    return new EvaluationMemory();
  },
  limits: BASE_LIMITS,
  rules: { hasCollections: true, hasPlainExpiry: false, isSlotted: false, defaultTtlSeconds: 0 },
  isWhole: false,
  isFetched: false,
  mayPublish: false,
  nowMs: 0,
  view: () => ({ get: () => undefined, range: () => [], put: () => {}, remove: () => {} }),
  database: () => undefined,
  writtenKeys: () => [],
  lacksRows: () => false,
  nextGeneration: () => 0n,
  chance: () => 0,
  pay: () => {},
  hasTime: () => false,
  attempt: (work) => work(),
};
