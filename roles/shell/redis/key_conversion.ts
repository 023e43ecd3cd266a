// Converts all keys of a table to the encodings that it allows. docs/operate/redis-tables.md, "Encodings".

import { inParallel } from "../../../src/base/async.ts";
import { encodingProblem } from "../../../src/redis/evaluator/key_rows/encodings.ts";
import { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { Context } from "../context.ts";
import { readUnits } from "./key_reader.ts";
import { showKey } from "./key_report.ts";
import { KeyWriter } from "./key_writer.ts";

const CONCURRENCY = 64;

/** @returns The number of converted keys. @throws {Error} After Ctrl-C, or at the end if a key could not be converted */
export async function convertKeys(
  context: Context,
  name: string,
  layout: RedisLayout,
): Promise<number> {
  const table = context.cluster.table(name);
  const writer = new KeyWriter(context.cluster, table, layout);
  const progress = context.progress(0);
  let [rows, converted] = [0, 0];
  let failure: string | undefined;
  for await (const units of readUnits(table, layout, {}, false)) {
    const keys = units.filter((unit) => unit instanceof StoredKey).filter((key) =>
      encodingProblem(key, layout) !== undefined
    );
    // A sparse bitmap may take 16 MiB as a plain string.
    await inParallel(
      keys,
      keys.some(({ type }) => type === "string") ? 2 : CONCURRENCY,
      async (key) => {
        if (context.signal.aborted) return;
        const obstacle = await writer.convert(key.hashKey);
        if (obstacle === undefined) converted++;
        else failure ??= `${showKey(context, key)}: ${obstacle}`;
      },
    );
    if (context.signal.aborted) throw new Error("Interrupted");
    for (const unit of units) rows += unit instanceof StoredKey ? unit.rows : 1;
    progress.update(rows, rows);
  }
  if (failure !== undefined) throw new Error(failure);
  return converted;
}
