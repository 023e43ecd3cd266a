// The limits of one evaluation. Work is counted in steps, each of which takes about 100 ns.
// docs/develop/redis-compatibility.md, "Limits".

import { TRANSACTION_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { Refusal } from "./reply.ts";

/** The number of rows that one command may examine. */
const ROWS_MAX = 100_000;
/** Reading this many rows is enough to find that a command exceeds the limit. */
export const ROWS_READ_MAX = ROWS_MAX + 1;

/** The limits that the commands of one request share. */
export const TOGETHER_MAX = {
  changedBytes: TRANSACTION_BYTES_MAX,
  /** The replies have to fit into a frame. */
  answerBytes: TRANSACTION_BYTES_MAX,
  /** About one second, during which no other client is served. */
  steps: 10_000_000,
} as const;

/** The cost of reading a value, and of reading a row. */
export const BYTES_PER_STEP = 128;
export const STEPS_PER_ROW = 4;

/** A command exceeds a limit of one evaluation. */
export class TooLarge extends Refusal {}

/** A command needs more rows than one evaluation may read. */
export class TooManyRows extends TooLarge {
  constructor() {
    super(`ERR the command would examine more than ${ROWS_MAX} members`);
  }
}

/** @throws {TooManyRows} If one command may not examine this many rows */
export function checkRows(rows: number): void {
  if (rows > ROWS_MAX) throw new TooManyRows();
}
