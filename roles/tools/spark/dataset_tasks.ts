// The executors' steps of a Spark build, which are the two passes of `bulk make` with Spark's shuffle between them. The shuffle
// moves blocks of encoded rows, and sorting spills to disk, so memory does not depend on the size of a partition.

import { concatBytes, EMPTY } from "../../../src/base/bytes.ts";
import { ZstdValues } from "../../../src/client/zstd_values.ts";
import { KeyRewriter } from "../../../src/redis/evaluator/key_rows/rewrite.ts";
import type { BulkTable } from "../../../src/schema/bulk_records.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { partFile } from "../../../storage/objects/bulk_set.ts";
import type { FileRow } from "../../rows/fields.ts";
import { redisPlan } from "../bulk/flags.ts";
import { addRow } from "../bulk/intake.ts";
import { makeTables } from "../bulk/part_maker.ts";
import { BlockBuilder, type SpillBlock } from "../bulk/spill.ts";
import { ARROW, decodeBatch, encodeBatch } from "./arrow.ts";
import {
  type BuildJob,
  buildMapping,
  type BuiltPart,
  firstFileNumber,
  openDataset,
} from "./dataset_commit.ts";
import { type InputRecord, RecordDecoder } from "./input_rows.ts";
import type { Mapping } from "./mapping.ts";
import type { Options } from "./options.ts";
import { redisKeyOf } from "./redis_records.ts";

/** The size of the open blocks of all partitions together. */
const BUFFER_BYTES = 16 * 1024 * 1024;
/** Spark puts up to 10,000 blocks into one batch, which exists in several copies on its way here. */
const BLOCK_BYTES_MAX = 2048;

/**
 * Turns batches of rows into batches of (partition, block).
 *
 * @param source The index of the DataFrame's partition, for error messages.
 * @throws {Error} If a row is invalid
 */
export async function* routeRows(
  options: Options<"build">,
  job: BuildJob,
  source: number,
  batches: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const { partitions, ttl, redis, database, colocate } = options;
  const mapping = buildMapping(options, job.schema);
  const decoder = new RecordDecoder(mapping, options.keyPrefix);
  const rowsOf = rowEncoder(options, mapping, job);
  const plan = {
    partitions,
    ttl,
    madeAtUs: job.madeAt * 1000,
    redis: redisPlan(redis, mapping.isRaw ? database : "", colocate, []),
  };
  const indexes: number[] = [];
  const blocks: Uint8Array[] = [];
  const blockBytes = Math.min(BLOCK_BYTES_MAX, Math.floor(BUFFER_BYTES / partitions));
  const builder = new BlockBuilder(partitions, blockBytes, (index, block) => {
    indexes.push(index);
    blocks.push(block.slice());
  });
  const drain = (): Uint8Array =>
    encodeBatch([
      ["partition", ARROW.int32, indexes.splice(0)],
      ["block", ARROW.binary, blocks.splice(0)],
    ]);
  let number = 0;
  for await (const batch of batches) {
    decoder.forEach(batch, (record) => {
      number++;
      for (const row of rowsOf(record)) {
        const problem = addRow(builder, plan, row, source, number);
        if (problem !== "") throw new Error(problem);
      }
    });
    if (blocks.length > 0) yield drain();
  }
  builder.flush();
  if (blocks.length > 0) yield drain();
}

/** Returns the function that gives the rows of a record as a file would have them. A null deletes the column's earlier value. */
function rowEncoder(
  { redis, database, colocate, compression }: Options<"build">,
  mapping: Mapping,
  job: BuildJob,
): (record: InputRecord) => FileRow[] {
  const layout = mapping.isRaw ? undefined : redisPlan(redis, "", colocate, [])?.layout;
  const zstd = compression === "zstd" ? new ZstdValues() : undefined;
  const salt = BigInt(`0x${job.id.slice(0, 16)}`);
  return (record) => {
    const { ttl, expiresAt, version } = record;
    let { hashKey, cells } = record;
    if (layout !== undefined) {
      // The head gets its expiry time from addRow.
      const key = redisKeyOf({ layout, database: Number(database) }, mapping, record, 0);
      const rewriter = new KeyRewriter(key, { salt });
      hashKey = key.hashKey;
      cells = [...Array.from(key.members, (row) => rewriter.member(row)!), rewriter.head()];
    }
    return cells.map(({ sortKey, value }) =>
      value === undefined
        ? { hashKey, sortKey, value: EMPTY, ttl: 0, expiresAt: 1, version }
        : { hashKey, sortKey, value: zstd?.pack(value) ?? value, ttl, expiresAt, version }
    );
  };
}

/** Builds and uploads each partition that has blocks in `batches`. @throws {Error} If a key is ambiguous */
export async function buildParts(
  options: Options<"build">,
  job: BuildJob,
  batches: AsyncIterable<Uint8Array>,
  workDir: string,
): Promise<BuiltPart[]> {
  const files = await openDataset(options);
  const parts: BuiltPart[] = [];
  let number = firstFileNumber();
  for (const [index, blocks] of await spill(batches, `${workDir}/spill`)) {
    const dir = `${workDir}/${index}`;
    const made = await makeTables(dir, {
      blocks,
      sequence: job.madeAt * 1000,
      duplicates: options.duplicates,
      pieceBytes: options.sortMemory,
      locate: ({ file, row }) => `row ${row} of DataFrame partition ${file}`,
      newestOption: 'duplicates="newest"',
    }, () => {});
    const tables: BulkTable[] = [];
    for (const table of made.tables) {
      const name = `${number++}.ldb`;
      await files.put(partFile(index, name), await Deno.readFile(`${dir}/${table.name}`));
      tables.push({ ...table, name });
    }
    diskFiles.remove(dir);
    parts.push({ index, tables, expiry: made.expiry });
  }
  return parts;
}

/** Writes all blocks to a file. @returns Their locations by partition */
async function spill(
  batches: AsyncIterable<Uint8Array>,
  path: string,
): Promise<Map<number, SpillBlock[]>> {
  const spilled = new Map<number, SpillBlock[]>();
  const file = diskFiles.open(path, "create");
  try {
    let offset = 0;
    for await (const batch of batches) {
      const [indexes, blocks] = decodeBatch(batch).columns as [Int32Array, Uint8Array[]];
      for (const [index, own] of Map.groupBy(blocks, (_, i) => indexes[i]!)) {
        const bytes = concatBytes(own);
        file.write(bytes, offset);
        if (!spilled.has(index)) spilled.set(index, []);
        spilled.get(index)!.push({ path, offset, length: bytes.length });
        offset += bytes.length;
      }
    }
  } finally {
    file.close();
  }
  return spilled;
}
