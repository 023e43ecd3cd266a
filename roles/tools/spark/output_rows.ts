// Encodes rows that were read as Arrow batches with the columns of the Parquet export.

import { EPOCH_2016_SECONDS } from "../../../src/schema/value_format.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { encodeBatch } from "./arrow.ts";

const BATCH_ROWS = 8192;
const BATCH_BYTES = 2 * 1024 * 1024;

/** Regroups blocks of rows into batches of bounded size. */
export async function* rowBatches(
  blocks: AsyncIterable<readonly ParquetRow[]>,
): AsyncGenerator<Uint8Array, void> {
  const rows: ParquetRow[] = [];
  let bytes = 0;
  for await (const block of blocks) {
    for (const row of block) {
      rows.push(row);
      bytes += row.hashKey.length + row.sortKey.length + row.value.length;
      if (rows.length < BATCH_ROWS && bytes < BATCH_BYTES) continue;
      yield encode(rows.splice(0));
      bytes = 0;
    }
  }
  if (rows.length > 0) yield encode(rows);
}

/** Timestamps travel as Unix microseconds, because the library's timestamp type would round them through milliseconds. */
function encode(rows: readonly ParquetRow[]): Uint8Array {
  const expiries = rows.map(({ expireTs }) =>
    expireTs ? (expireTs + EPOCH_2016_SECONDS) * 1e6 : null
  );
  return encodeBatch({
    hash_key: ["binary", rows.map((row) => row.hashKey)],
    sort_key: ["binary", rows.map((row) => row.sortKey)],
    value: ["binary", rows.map((row) => row.value)],
    expire_ts: ["int64", expiries],
    write_ts: ["int64", rows.map((row) => row.timestampUs || null)],
  });
}
