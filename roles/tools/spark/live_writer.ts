// Writes the rows of a Spark task to a live table. TTLs count from the start of the job, so a retried task writes exactly the
// same rows again.

import { sleep } from "../../../src/base/async.ts";
import { TokenBucket } from "../../../src/base/token_bucket.ts";
import type { BatchRow } from "../../../src/client/mod.ts";
import { addRow } from "../bulk/intake.ts";
import type { RowSink } from "../bulk/spill.ts";
import { connect } from "./connection.ts";
import { RowDecoder, type Schema } from "./input_rows.ts";
import type { Options } from "./options.ts";

/** What all tasks of a write share. */
export interface WriteJob {
  readonly schema: Schema;
  readonly tableId: number;
  /** Cluster time, in Unix milliseconds. */
  readonly startedAt: number;
}

/** The time that paces a writer. */
interface Timer {
  now(): number;
  sleep(ms: number): Promise<void>;
}

const GROUP_ROWS_MAX = 4096;
const GROUPS_PER_SECOND = 10;

/** @throws {Error} If a column is wrong, or the table cannot take the rows */
export async function planWrite(options: Options<"write">, schema: Schema): Promise<WriteJob> {
  new RowDecoder(schema, false);
  await using connection = await connect(options);
  if (await connection.redisLayout() !== undefined) {
    throw new Error(
      `Table "${options.table}" is a Redis table, where a key can have several rows that separate ` +
        'tasks cannot replace as a whole: use build_dataset with the option "redis", or "import"',
    );
  }
  return { schema, tableId: connection.tableId, startedAt: connection.table.now() };
}

/** Resolves when all rows are durable. @throws {Error} Some rows may have been written */
export async function writeLive(
  options: Options<"write">,
  job: WriteJob,
  batches: AsyncIterable<Uint8Array>,
  timer: Timer = { now: () => performance.now(), sleep },
): Promise<void> {
  await using connection = await connect(options, job.tableId);
  const decoder = new RowDecoder(job.schema, false);
  const plan = { partitions: 1, ttl: options.ttl, madeAtUs: job.startedAt * 1000 };
  const perSecond = options.taskRowsPerSecond;
  const groupRows = Math.min(GROUP_ROWS_MAX, Math.ceil(perSecond / GROUPS_PER_SECOND) || Infinity);
  const bucket = new TokenBucket({ perSecond, capacity: groupRows }, timer.now());
  const rows: BatchRow[] = [];
  const sink: RowSink = {
    add: (_, { hashKey, sortKey, value, expireTs }) =>
      rows.push({ hashKey, sortKey, value, expireTs }),
  };
  for await (const batch of batches) {
    decoder.forEach(batch, (row) => {
      const problem = addRow(sink, plan, row, 0, 0);
      if (problem !== "") throw new Error(problem);
    });
    while (rows.length > 0) {
      const group = rows.splice(0, groupRows);
      if (perSecond > 0) {
        bucket.refill(timer.now());
        bucket.take(group.length);
        if (bucket.tokens < 0) await timer.sleep(-bucket.tokens * 1000 / perSecond);
      }
      await connection.table.batchSet(group);
    }
  }
}
