// The limits of one evaluation. Every server accepts what is within the base limits. Beyond them, an evaluation continues while it
// has memory and time. Only one process evaluates a command, and replicas get its rows, so the limits may differ between servers.
// docs/develop/redis-compatibility.md, "Limits of scripts and transactions".

import { TRANSACTION_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { Refusal } from "./reply.ts";

/** The limits that the commands of one request share. */
export interface Limits {
  /** The number of rows that one command may examine. */
  readonly rows: number;
  /** The memory of the rows that a request holds. */
  readonly readBytes: number;
  readonly changedBytes: number;
  /** The replies of a cross-partition transaction. Those of a replica have to fit into a frame, and keep the base limit. */
  readonly replyBytes: number;
  /** Work is counted in steps, each of which takes about 100 ns. */
  readonly steps: number;
  /** The steps to which one script is extended while it has time. They also bound the memory of its temporary strings. */
  readonly scriptSteps: number;
  /** How long an evaluation beyond the base limits may block its thread. */
  readonly ms: number;
  /** What to throw beyond `rows`, if the request can continue elsewhere. */
  readonly beyondRows?: () => Error;
}

/** They suit the smallest server, and no clock is consulted within them. */
export const BASE_LIMITS: Limits = {
  rows: 100_000,
  readBytes: 2 * TRANSACTION_BYTES_MAX,
  changedBytes: TRANSACTION_BYTES_MAX,
  replyBytes: TRANSACTION_BYTES_MAX,
  steps: 10_000_000,
  scriptSteps: 0,
  ms: 0,
};

/** The cost of reading a value, and of reading a row. */
export const BYTES_PER_STEP = 128;
export const STEPS_PER_ROW = 4;

/** The memory of a short row that a script reads: it is a cached row, a reply item and a Lua string. */
const ROW_BYTES = 768;
/** The clock is not read within one range, so a range has no more rows than can be read in the time limit. */
const ROWS_PER_MS = 1000;
/** What a script reads, writes or returns exists in about this many copies. */
export const COPIES = 4;
/** The memory that a step of a script allocates on average, at most. */
const ALLOCATED_PER_STEP = 16;

/**
 * The limits of a thread.
 *
 * @param bytes The memory that one evaluation may fill.
 * @param mutationBytes The size of the largest write that can be replicated.
 */
export function limitsFor(bytes: number, ms: number, mutationBytes: number): Limits {
  const atLeast = (name: Exclude<keyof Limits, "beyondRows">, value: number): number =>
    Math.max(BASE_LIMITS[name], Math.floor(value));
  return {
    rows: atLeast("rows", Math.min(bytes / ROW_BYTES, ms * ROWS_PER_MS)),
    readBytes: atLeast("readBytes", 2 * bytes / COPIES),
    changedBytes: atLeast("changedBytes", Math.min(bytes / COPIES, mutationBytes)),
    replyBytes: atLeast("replyBytes", bytes / COPIES),
    steps: atLeast("steps", bytes / ALLOCATED_PER_STEP),
    scriptSteps: atLeast("scriptSteps", bytes / ALLOCATED_PER_STEP),
    ms,
  };
}

/** Redis errors that refuse a request because of its cost. An error reply has nothing but its text. */
export const REDIS_LIMIT: RegExp = new RegExp(
  "^(ERR|OOM|CROSSSLOT) (" + [
    "the command would examine more than",
    "more than \\d+ bytes would be written",
    "the repl(y is|ies are) longer than",
    "the request needs over",
    "the command needs more than",
    "the script was aborted (after|at)",
    "not executed: a (transaction|cross-partition command) may",
    "(the|a) transaction (has|may have) ",
  ].join("|") + ")",
  "i",
);

/** A command exceeds a limit of one evaluation. */
export class TooLarge extends Refusal {}

/** A command needs more rows than one evaluation may read. */
export class TooManyRows extends TooLarge {
  constructor(rowsMax = BASE_LIMITS.rows) {
    super(`ERR the command would examine more than ${rowsMax} members`);
  }
}

/** @throws {TooManyRows} If one command may not examine this many rows */
export function checkRows(rows: number, limits: Limits): void {
  if (rows > limits.rows) throw limits.beyondRows?.() ?? new TooManyRows(limits.rows);
}
