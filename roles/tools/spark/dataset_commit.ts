// The driver's steps of a Spark build: begin, commit and abort. Tasks only upload SST files under names that no other attempt
// uses. The driver alone writes the manifests, `set.json` last, so a late or failed attempt cannot change a dataset.
// docs/internals/spark.md, "Commit protocol".

import { randomInt } from "node:crypto";
import { inParallel } from "../../../src/base/async.ts";
import { toHex } from "../../../src/base/bytes.ts";
import type { BulkSet, BulkTable } from "../../../src/schema/bulk_records.ts";
import { partFile, readBulkSet, SET_FILE } from "../../../storage/objects/bulk_set.ts";
import { sha256Hex } from "../../../storage/objects/record_text.ts";
import { openStore, SETS_FOLDER } from "../../process/backup_stores.ts";
import { redisPlan } from "../bulk/flags.ts";
import { partManifest, setManifest } from "../bulk/part_maker.ts";
import { type ExpirySummary, RowEnds } from "../bulk/row_ends.ts";
import { type Mapping, mappingOf, redisKeysOf, type Schema } from "./mapping.ts";
import type { Options } from "./options.ts";

/** What all tasks of a build share. */
export interface BuildJob {
  readonly schema: Schema;
  readonly id: string;
  readonly partitions: number;
  /** Unix milliseconds. TTLs and sequence numbers count from here. */
  readonly madeAt: number;
}

/** The result of a successful attempt to build a partition. */
export interface BuiltPart {
  readonly index: number;
  readonly tables: readonly BulkTable[];
  readonly expiry: ExpirySummary;
}

/** The directory of a dataset in its repository. */
interface DatasetFiles {
  list(): Promise<string[]>;
  put(name: string, body: Uint8Array): Promise<void>;
  remove(names: readonly string[]): Promise<void>;
}

/** The files that a build which did not commit may have left. */
const UNCOMMITTED = /^\d+\/(\d{15}\.ldb|part\.json)$/;
const PARALLEL_PUTS = 16;

/** Chooses the 15-digit number of an attempt's first file. Its other files count up from there. */
export function firstFileNumber(): number {
  return randomInt(1e14, 3e14);
}

/** @throws {StoreProblem} If the repository file does not have the repository */
export async function openDataset({ stores, dataset }: Options<"build">): Promise<DatasetFiles> {
  const slash = dataset.indexOf("/");
  const store = await openStore(stores, dataset.slice(0, slash), SETS_FOLDER);
  const prefix = `${dataset.slice(slash + 1)}/`;
  return {
    list: () => Array.fromAsync(store.list(prefix), ({ name }) => name.slice(prefix.length)),
    put: (name, body) => store.put(prefix + name, body, sha256Hex(body)),
    remove: (names) => store.remove(names.map((name) => prefix + name)),
  };
}

/** @throws {Error} If the directory has a dataset, or files of another program */
async function uncommittedFiles(files: DatasetFiles, dataset: string): Promise<string[]> {
  const names = await files.list();
  const other = names.findLast((name) => !UNCOMMITTED.test(name));
  if (other === undefined) return names;
  throw new Error(
    `"${dataset}" already exists, with "${other}": remove it, or choose another name`,
  );
}

/** @throws {Error} If a column is wrong, or the options do not suit a Redis table */
export function buildMapping(options: Options<"build">, schema: Schema): Mapping {
  const use = options.duplicates === "newest" ? "versioned write" : "write";
  const mapping = mappingOf(schema, options, use);
  redisKeysOf(mapping, options, redisPlan(options.redis, "", options.colocate, [])?.layout);
  return mapping;
}

/** @throws {Error} If a column is wrong, or the name is taken */
export async function beginBuild(options: Options<"build">, schema: Schema): Promise<BuildJob> {
  buildMapping(options, schema);
  await uncommittedFiles(await openDataset(options), options.dataset);
  return {
    schema,
    partitions: options.partitions,
    id: toHex(crypto.getRandomValues(new Uint8Array(16))),
    madeAt: Date.now(),
  };
}

/**
 * Publishes the dataset, and removes the files of all other attempts.
 *
 * @param built One result for each partition that has rows.
 * @throws {Error} If there are no rows, or the driver cannot see a file
 */
export async function commitBuild(
  options: Options<"build">,
  job: BuildJob,
  built: readonly BuiltPart[],
): Promise<BulkSet> {
  if (built.length === 0) throw new Error("The DataFrame has no rows");
  const byIndex = new Map(built.map((part) => [part.index, part]));
  if (byIndex.size < built.length) throw new Error("Spark divided a partition among several tasks");
  const files = await openDataset(options);
  const unused = new Set(await uncommittedFiles(files, options.dataset));
  for (const { index, tables } of built) {
    for (const { name } of tables) {
      if (unused.delete(partFile(index, name))) continue;
      throw new Error(
        `"${options.dataset}" lacks "${partFile(index, name)}", which an executor wrote: all ` +
          "hosts must share the repository, and only one job may build a dataset at a time",
      );
    }
  }
  await files.remove([...unused]);
  const indexes = Array.from({ length: options.partitions }, (_, index) => index);
  const parts = await inParallel(indexes, PARALLEL_PUTS, async (index) => {
    const { tables = [], expiry = new RowEnds().summary } = byIndex.get(index) ?? {};
    const { text, ref } = partManifest(job.id, index, tables);
    await files.put(partFile(index), text);
    return { ref, expiry };
  });
  const text = setManifest({ ...job, table: options.table }, parts);
  await files.put(SET_FILE, text);
  return await readBulkSet(() => Promise.resolve(text));
}

/** Removes the files of a failed build. @throws {Error} If a dataset has been committed there, which is left as it is */
export async function abortBuild(options: Options<"build">): Promise<void> {
  const files = await openDataset(options);
  await files.remove(await uncommittedFiles(files, options.dataset));
}
