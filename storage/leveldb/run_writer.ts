// Makes runs (table_run.ts), with LevelDB itself. Apart from them, because this loads the addon: a thread that only proves runs
// does without. Invariant: the tables of a run are all that is left in its folder.

import { compareBytes, EMPTY } from "../../src/base/bytes.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { EngineError } from "../engine/engine.ts";
import { writeVersion } from "./frozen_tables.ts";
import { withRestoreTime } from "../engine/restore_time.ts";
import { openLevelEngine } from "./level_engine.ts";
import {
  type LevelTable,
  readVersion,
  tableFileName,
  tablesOf,
  userKey,
} from "./level_manifest.ts";
import { versionsInTable } from "./level_versions.ts";
import { RowCheck } from "./row_checksum.ts";
import type { TableRun } from "../engine/checkpoint.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/** Memory in which sorted rows are gathered: what it holds becomes a table. */
const BUFFER_BYTES = 16 * 1024 * 1024;
const BATCH_ROWS = 1000;
const BATCH_BYTES = 1024 * 1024;

/** As {@link writeTables}. @returns Names of the tables in the order of their keys */
export async function writeRun(
  dir: string,
  sequence: number,
  blocks: AsyncIterable<readonly BodyOp[]>,
  writeBufferBytes?: number,
): Promise<string[]> {
  const tables = await writeTables(dir, sequence, blocks, writeBufferBytes);
  return tables.map(({ number }) => tableFileName(number));
}

/**
 * Makes a run of rows, with LevelDB itself: 3.3 us a row.
 *
 * @param dir Without a database; the tables stay there, and nothing else of it.
 * @param sequence The rows count up from the next one.
 * @param blocks Rows in the order of their keys, each key once, in blocks.
 * @returns The tables in the order of their keys.
 */
export async function writeTables(
  dir: string,
  sequence: number,
  blocks: AsyncIterable<readonly BodyOp[]>,
  writeBufferBytes = BUFFER_BYTES,
): Promise<LevelTable[]> {
  await writeVersion(dir, { tables: new Map(), lastSequence: sequence, nextFile: 2 });
  const engine = await openLevelEngine(dir, { writeBufferBytes });
  try {
    for await (const ops of blocks) {
      const batch = WriteBatch.from(ops);
      await engine.write(batch);
      batch.release();
    }
    await engine.flush();
  } finally {
    await engine.close();
  }
  const tables = tablesOf(readVersion(dir));
  tables.sort((a, b) => compareBytes(userKey(a.smallest), userKey(b.smallest)));
  const names = new Set(tables.map(({ number }) => tableFileName(number)));
  for (const name of diskFiles.list(dir)) {
    if (!names.has(name)) diskFiles.remove(`${dir}/${name}`);
  }
  return tables;
}

/**
 * Makes the same rows anew, with sequences above `sequence`.
 *
 * @param to Empty
 * @param keeps Others are left out
 * @param timestampUs Replaces older timestamps.
 */
export async function renewRun(
  from: string,
  run: TableRun,
  to: string,
  sequence: number,
  keeps: (key: Uint8Array) => boolean = () => true,
  timestampUs: number = 0,
): Promise<string[]> {
  return await writeRun(to, sequence, rowsOf(from, run, keeps, timestampUs));
}

async function* rowsOf(
  dir: string,
  run: TableRun,
  keeps: (key: Uint8Array) => boolean,
  timestampUs: number,
): AsyncGenerator<BodyOp[]> {
  const check = new RowCheck(true);
  let ops: BodyOp[] = [];
  let bytes = 0;
  for (const { name } of run.tables) {
    const fail = (what: string): never => {
      throw new EngineError("corruption", what);
    };
    for (const { key, stored } of versionsInTable(`${dir}/${name}`, EMPTY, fail)) {
      if (!keeps(key)) continue;
      ops.push({ key, value: withRestoreTime(check.open(key, stored)!, timestampUs) });
      bytes += key.length + stored!.length;
      if (ops.length < BATCH_ROWS && bytes < BATCH_BYTES) continue;
      yield ops;
      ops = [];
      bytes = 0;
    }
  }
  yield ops;
}
