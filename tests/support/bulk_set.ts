// Makes small sets for bulk loads, as the tool does for large ones.

import { compareBytes, EMPTY, utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { encodeValue } from "../../src/schema/value_format.ts";
import { writeRun } from "../../storage/leveldb/run_writer.ts";
import { inspectSlowly } from "../../storage/leveldb/table_run.ts";
import { bulkPartText, bulkSetText, partFile, SET_FILE } from "../../storage/objects/bulk_set.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";

/** A row: hash key, sort key, value. */
export type SetRow = readonly [hashKey: string, sortKey: string, value: string];

async function* blocksOf(ops: readonly BodyOp[]): AsyncGenerator<BodyOp[]> {
  for (let at = 0; at < ops.length; at += 1000) yield ops.slice(at, at + 1000);
}

/**
 * Writes a set.
 *
 * @param dir Its folder.
 * @param madeAt Unix milliseconds.
 */
export async function makeSet(
  dir: string,
  partitions: number,
  rows: readonly SetRow[],
  madeAt = Date.now(),
): Promise<void> {
  const id = crypto.randomUUID().replaceAll("-", "");
  const refs = [];
  for (let index = 0; index < partitions; index++) {
    const ops = rows
      .filter(([hashKey]) => partitionIndexOf(utf8(hashKey), EMPTY, partitions) === index)
      .map(([hashKey, sortKey, value]) => ({
        key: encodeKey(utf8(hashKey), utf8(sortKey)),
        value: encodeValue(utf8(value), 0, madeAt * 1000),
      }))
      .sort((a, b) => compareBytes(a.key, b.key));
    const folder = `${dir}/${index}`;
    Deno.mkdirSync(folder, { recursive: true });
    const names = await writeRun(folder, madeAt * 1000, blocksOf(ops));
    const tables = [];
    for (const name of names) {
      const run = await inspectSlowly(folder, [name], () => true);
      const crc = crc32(Deno.readFileSync(`${folder}/${name}`));
      tables.push({ ...run.tables[0]!, rows: run.rows, crc32: crc });
    }
    const bytes = tables.reduce((sum, table) => sum + table.bytes, 0);
    const { text, ref } = bulkPartText({ set: id, index, rows: ops.length, bytes, tables });
    Deno.writeFileSync(`${dir}/${partFile(index)}`, text);
    refs.push(ref);
  }
  const sequences = { firstSequence: madeAt * 1000 + 1, lastSequence: madeAt * 1000 + rows.length };
  const ends = { endless: rows.length, firstEnd: 0, lastEnd: 0 };
  const about = { id, madeAt, writer: "test", table: "", ...sequences, ...ends };
  Deno.writeFileSync(`${dir}/${SET_FILE}`, bulkSetText({ ...about, parts: refs }));
}
