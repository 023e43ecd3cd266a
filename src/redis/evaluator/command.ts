// The shape of a data command: what a front must know to route it, and how it is evaluated on the primary. An evaluator
// is pure: it reads rows through a view, pushes puts and deletes into it, and answers. Several commands of one request
// see each other's changes; one that answers with an error has changed nothing.

import { fromUtf8 } from "../../base/bytes.ts";
import { TRANSACTION_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { refusal, type Reply } from "./reply.ts";
import { EvaluationMemory } from "./evaluation_memory.ts";
import type { KeyFormats } from "../../schema/redis_formats.ts";
import type { KeyPlacement } from "../../schema/redis_colocation.ts";

/** The arguments of a command, without its name. */
export type Args = readonly Uint8Array[];

/** A command as it was sent: its name in any case, and its arguments without it. */
export interface CommandCall {
  readonly name: string;
  readonly args: readonly Uint8Array[];
  /** A paged command that needs more rows has no effect, and replies with `NEEDS_PAGING` (row_budget.ts). */
  readonly rowsMax?: number | undefined;
}

/** Evaluates one call (command_table.ts). It is passed on as a value: servers load the table of commands when it is needed. */
export type Evaluate = (scene: Scene, call: CommandCall) => Reply;

/** A row of a key: its sort key, and what was stored there. */
export interface Row {
  readonly sortKey: Uint8Array;
  /** The length of `sortKey`, if that is allocated only on demand. */
  readonly sortKeyBytes?: number;
  /** The end of `sortKey` from an offset on, if that is cheaper than a view of a view. */
  sortKeyFrom?(offset: number): Uint8Array;
  readonly value: Uint8Array;
}

/** The rows of a range, for a command that counts them and uses few or none. An array of rows is one too. */
export interface RankedRows {
  readonly length: number;
  slice(start: number, end?: number): readonly Row[];
}

/** A row read by its key. */
export interface StoredRow {
  readonly value: Uint8Array;
  /** Seconds since 2016; 0 = never. */
  readonly expireTs: number;
}

/** The rows of one hash key, with everything in flight and the commands before. */
export interface KeyView {
  /** `undefined`: no such row, or its own end has come. */
  get(sortKey: Uint8Array): StoredRow | undefined;
  /**
   * Rows from `from` up to `to` (exclusive), at most `count` of them, whose bytes it pays for. It may throw to have them
   * read first: the command is then evaluated again, from its beginning.
   *
   * @param reverse From the upper end downwards.
   * @param having Rows with another value are not needed, and may be left out.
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
  /** @param expireTs Seconds since 2016; 0 = never, whatever the table's default. */
  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void;
  remove(sortKey: Uint8Array): void;
}

/** What a server knows about a request across its evaluations. */
export interface Pacing {
  /** The number of times that ranges have been loaded for it. */
  readonly rounds: number;
  /** Whether a long evaluation may continue now. */
  mayRunLong(): boolean;
}

/** A key whose head was stored or removed. */
export interface WrittenKey {
  readonly hashKey: Uint8Array;
  /** Whether it had a head before the transaction. */
  readonly existed: boolean;
}

/** What a table says about the structures in it. */
export interface StructureRules extends KeyPlacement {
  /** Hashes, sets, sorted sets and lists may be made, not only strings. */
  readonly hasCollections: boolean;
  /** Strings with an expiry are stored plainly, with whole seconds. */
  readonly hasPlainExpiry: boolean;
  /** Seconds that a new key lives if the command says nothing; 0 = for ever. */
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

/** The driver of an evaluation that runs page by page (paging.ts). */
export interface Pager {
  /** The memory in which a command may sort. */
  readonly sortBytes: number;
  /** Repeats `read`, and yields, until all rows that it asks for have been loaded. */
  load<T>(read: (pageRows: number) => T): Generator<readonly never[], T, undefined>;
}

/** What a command has besides its arguments. */
export interface Scene {
  /** Absent in an ordinary evaluation. */
  readonly pager?: Pager | undefined;
  /** The row budget of the call, if it has one. */
  readonly rowsMax?: number | undefined;
  readonly memory: EvaluationMemory;
  readonly rules: StructureRules;
  /** A command may use any key of the table: it has one partition, or the command can run as a transaction. */
  readonly isWhole: boolean;
  /** Who has asked sends what scripts publish. @default false */
  readonly mayPublish?: boolean;
  /** Unix milliseconds, the same for all commands of a request. */
  readonly nowMs: number;
  /** Rows of a hash key; the same object each time. */
  view(hashKey: Uint8Array): KeyView;
  /** The scene of another database that a script has asked for. Only a transaction that the gateway evaluates has any. */
  readonly database?: ((number: number) => Scene | undefined) | undefined;
  /** The keys that a transaction has written so far, if the gateway evaluates it. */
  readonly writtenKeys?: (() => readonly WrittenKey[]) | undefined;
  /** Whether rows have been treated as absent because they are not loaded. The evaluation will then be repeated. */
  lacksRows?(): boolean;
  /** A number that no other life of a collection in this partition has. */
  nextGeneration(): bigint;
  /** 0 to below 1. */
  chance(): number;
  /** Says that something takes long, in steps of a script: 100 ns each. What goes beyond the request's share ends it. */
  pay(steps: number): void;
  /** Does a part of a command; if it answers with an error, what it pushed into views is forgotten. */
  attempt(work: () => Reply): Reply;
}

/** A scene that passes everything on to another one, except for `changes`. */
export function sceneOver(scene: Scene, changes: Partial<Scene>): Scene {
  return {
    pager: scene.pager,
    rowsMax: scene.rowsMax,
    memory: scene.memory,
    rules: scene.rules,
    isWhole: scene.isWhole,
    nowMs: scene.nowMs,
    view: (hashKey) => scene.view(hashKey),
    database: scene.database,
    writtenKeys: () => scene.writtenKeys?.() ?? [],
    lacksRows: () => scene.lacksRows?.() === true,
    nextGeneration: () => scene.nextGeneration(),
    chance: () => scene.chance(),
    pay: (steps) => scene.pay(steps),
    attempt: (work) => scene.attempt(work),
    ...changes,
  };
}

/** What commands see where nothing is stored. */
export const EMPTY_SCENE: Scene = {
  get memory() {
    return new EvaluationMemory();
  },
  rules: { hasCollections: true, hasPlainExpiry: false, isSlotted: false, defaultTtlSeconds: 0 },
  isWhole: false,
  nowMs: 0,
  view: () => ({ get: () => undefined, range: () => [], put: () => {}, remove: () => {} }),
  nextGeneration: () => 0n,
  pay: () => {},
  chance: () => 0,
  attempt: (work) => work(),
};

/** Rows that one command goes over. */
const ROWS_MAX = 100_000;

/** Refuses what would go over more. @param rows So many there are, or were found @throws {Refusal} */
export function checkRows(rows: number): void {
  if (rows > ROWS_MAX) throw new TooManyRows();
}

/** So many are enough to find out that they are too many. */
export const ROWS_READ_MAX = ROWS_MAX + 1;

/** What the commands of one request may do together; docs/develop/redis-compatibility.md, "Limits". */
export const TOGETHER_MAX = {
  changedBytes: TRANSACTION_BYTES_MAX,
  /** They have to fit into a frame. */
  answerBytes: TRANSACTION_BYTES_MAX,
  /** Long work, as of ten scripts: a second, in which no other client is served. */
  steps: 10_000_000,
} as const;

/** What values cost that are read. */
export const BYTES_PER_STEP = 128;
/** What rows cost: a command may read those of many keys, or of one many times. */
export const STEPS_PER_ROW = 4;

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
  readonly evaluate: (scene: Scene, args: readonly Uint8Array[]) => Reply;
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
  evaluate: Command["evaluate"],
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

/** Whether a number of arguments, without the name, fits. */
export function fitsArity(arity: number, count: number): boolean {
  return arity >= 0 ? count + 1 === arity : count + 1 >= -arity;
}

export function arityError(name: string): string {
  return `ERR wrong number of arguments for '${name}' command`;
}

/** @param name Of the command. */
export function subcommandError(name: string, word: Uint8Array): string {
  const text = fromUtf8(word.subarray(0, ECHO_BYTES));
  return `ERR unknown subcommand '${text}'. Try ${name.toUpperCase()} HELP.`;
}

/** Bytes of a word that an error repeats. */
const ECHO_BYTES = 128;

/** An argument as a word of the protocol: upper case, and "" for what is too long to be one. */
export function wordOf(arg: Uint8Array | undefined): string {
  if (arg === undefined || arg.length > WORD_BYTES_MAX) return "";
  return fromUtf8(arg).toUpperCase();
}

const WORD_BYTES_MAX = 16;

/** The value of the one option that may end a command; `undefined` if `args` is empty. @throws {Refusal} */
export function onlyOption(args: Args, word: string): Uint8Array | undefined {
  if (args.length === 0 || (args.length === 2 && wordOf(args[0]) === word)) return args[1];
  throw new Refusal(SYNTAX_ERROR);
}

/** The text of an error reply, thrown by evaluators. */
export class Refusal extends Error {
  override readonly name = "Refusal";
}

/** A command exceeds a limit of one evaluation. */
export class TooLarge extends Refusal {}

/** A command needs more rows than one evaluation may read. */
export class TooManyRows extends TooLarge {
  constructor() {
    super(`ERR the command would examine more than ${ROWS_MAX} members`);
  }
}

/** The result of `work`, or the error reply for the {@link Refusal} that it throws. */
export function orRefusal<T>(work: () => T): T | Reply {
  try {
    return work();
  } catch (error) {
    if (error instanceof Refusal) return refusal(error.message);
    throw error;
  }
}

export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_INTEGER = "ERR value is not an integer or out of range";
export const NOT_FLOAT = "ERR value is not a valid float";
export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";
