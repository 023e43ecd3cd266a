// Runs the steps of the Spark data source in the test's process, as the Python adapter would request them.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { decodeBatch, encodeBatch } from "../../roles/tools/spark/arrow.ts";
import { columnType } from "../../roles/tools/spark/column_types.ts";
import { runTask } from "../../roles/tools/spark/task.ts";

/** Returns the output batches and the result of a step. */
export async function step(name, options, fields = {}, batches = []) {
  const dir = Deno.makeTempDirSync();
  try {
    const request = { protocol: 2, step: name, options, filesDir: dir, ...fields };
    const task = runTask(JSON.parse(JSON.stringify(request)), batches, dir);
    const output = [];
    for (let next = await task.next();; next = await task.next()) {
      if (next.done) return { output, result: next.value };
      output.push(next.value);
    }
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Parses "name type, name type". */
export const schemaOf = (text) => text.split(", ").map((column) => column.split(" "));

/** Encodes rows, each an array of values as Arrow has them. A string stands for its bytes. */
export function batchOf(schema, rows) {
  return encodeBatch(schema.map(([name, type], i) => [
    name,
    columnType(type).arrow,
    rows.map((row) => typeof row[i] === "string" ? utf8(row[i]) : row[i] ?? null),
  ]));
}

/** Reads slices, and returns the sorted rows as arrays of text, numbers and nulls. */
export async function readSlices(options, slices, schema) {
  const found = [];
  const plain = (cell) =>
    cell instanceof Uint8Array ? fromUtf8(cell) : cell === null ? null : Number(cell);
  for (const slice of slices) {
    for (
      const { rows, columns } of (await step("read", options, { slice, schema })).output.map(
        decodeBatch,
      )
    ) {
      for (let i = 0; i < rows; i++) found.push(columns.map((column) => plain(column[i])));
    }
  }
  return found.sort();
}
