// Reads a backup for Spark, one task per partition and without a cluster. The plan names the objects of one backup, so every
// task and every retry reads that backup even if a newer one appears.

import { inParallel } from "../../../src/base/async.ts";
import { fromHex } from "../../../src/base/bytes.ts";
import { ZstdValues } from "../../../src/client/zstd_values.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import { type RedisLayout, redisLayoutOf } from "../../../src/schema/redis_layout.ts";
import { secondsSince2016 } from "../../../src/schema/value_format.ts";
import { readPart, rebuildPart } from "../../../storage/objects/part_reader.ts";
import { manifestsOf, pick } from "../../offline/backup_shelf.ts";
import { openStore } from "../../process/backup_stores.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { keysByPartition, selectedKeys } from "./key_filter.ts";
import { type Mapping, redisKeysOf } from "./mapping.ts";
import type { Options } from "./options.ts";
import { BatchBuilder, rowBatches } from "./output_rows.ts";
import { keyBatches } from "./redis_records.ts";

/** What one task reads. */
export interface BackupSlice {
  readonly object: string;
  readonly sha256: string;
  /** The time of the backup in Unix milliseconds. Rows that had expired by then are left out. */
  readonly cutAt: number;
  /** In hexadecimal. If absent, all rows are read. */
  readonly hashKeys?: readonly string[];
  /** Present if the rows are read as Redis keys. */
  readonly redis: RedisLayout | undefined;
}

const PARALLEL_FETCHES = 16;

/** @throws {Error} If the repository has no such backup */
export async function planBackup(
  options: Options<"backup">,
  mapping: Mapping,
): Promise<BackupSlice[]> {
  const store = await openStore(options.stores, options.store, options.cluster);
  const { tables, cutAt } = pick(await manifestsOf(store), options);
  const { parts, envs } = tables.find(({ name }) => name === options.table)!;
  const layout = redisLayoutOf(Object.entries(envs));
  const redis = redisKeysOf(mapping, options, layout);
  const hashKeys = selectedKeys(options, mapping, layout);
  const byCount = new Map<number, string[][]>();
  const slices = await inParallel(
    parts,
    PARALLEL_FETCHES,
    async ({ object, sha256, index }): Promise<BackupSlice> => {
      if (hashKeys === undefined) return { object, sha256, cutAt, redis };
      // The parts of a backup that was made during a split have different partition counts.
      const { count } = await readPart(store, { object, sha256 });
      if (!byCount.has(count)) byCount.set(count, keysByPartition(hashKeys, count));
      return { object, sha256, cutAt, redis, hashKeys: byCount.get(count)![index]! };
    },
  );
  return slices.filter((slice) => slice.hashKeys?.length !== 0);
}

/** Yields Arrow batches. @param workDir Receives the partition's files. @throws {Error} If an object is missing or corrupt */
export function readBackup(
  options: Options<"backup">,
  mapping: Mapping,
  slice: BackupSlice,
  workDir: string,
): AsyncGenerator<Uint8Array, void> {
  const builder = new BatchBuilder(mapping, options);
  const rows = readRows(options, slice, workDir);
  if (slice.redis !== undefined) {
    const keyspace = { layout: slice.redis, database: Number(options.database) };
    return keyBatches(builder, keyspace, rows, () => slice.cutAt);
  }
  const zstd = options.compression === "zstd" ? new ZstdValues() : undefined;
  return rowBatches(builder, rows, zstd && ((value) => zstd.unpack(value)));
}

async function* readRows(
  options: Options<"backup">,
  slice: BackupSlice,
  workDir: string,
): AsyncGenerator<Required<ParquetRow>[], void> {
  const part = await rebuildPart({
    store: await openStore(options.stores, options.store, options.cluster),
    ref: slice,
    dir: `${workDir}/partition`,
    hashKeys: slice.hashKeys?.map((key) => fromHex(key)!) ?? [],
  });
  try {
    for await (const rows of part.rows(secondsSince2016(slice.cutAt))) {
      yield rows.map(({ key, value, expireTs, timestampUs }) => {
        const { hashKey, sortKey } = decodeKey(key)!;
        return { hashKey, sortKey, value, expireTs, timestampUs };
      });
    }
  } finally {
    await part.close();
  }
}
