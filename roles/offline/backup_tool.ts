// `pegasus backup`: what is in a store of backups, whether it is whole, and its rows, without a cluster: for the day on
// which there is none, and for machines beside it. It only reads. docs/operate/backup-restore.md, "Without a cluster".

import { messageOf } from "../../src/base/errors.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { type AnySetting, choice, path, text } from "../../src/config/field.ts";
import { readFlags } from "../../src/config/flags.ts";
import { flagLines } from "../../src/config/help.ts";
import { PROCESS } from "../../src/config/common_settings.ts";
import { notASnapshot } from "../../src/backup/snapshot_warning.ts";
import { mayHold } from "../../src/backup/restore_plan.ts";
import type { BackupManifest, BackupTable } from "../../src/schema/backup_records.ts";
import { decodeKey } from "../../src/schema/key_format.ts";
import { EPOCH_2016_SECONDS, secondsSince2016 } from "../../src/schema/value_format.ts";
import { ArchiveReader } from "../../storage/objects/archive_reader.ts";
import type { ObjectStore } from "../../storage/objects/object_store.ts";
import { type PartRow, rebuildPart } from "../../storage/objects/part_reader.ts";
import { openStore } from "../process/backup_stores.ts";
import { absolutePath } from "../process/paths.ts";
import { doPart, type PartOrder } from "../replica/services/restore/part_work.ts";
import { ParquetFolder } from "../rows/parquet_folder.ts";
import { removeOnExit } from "../process/partial_files.ts";
import { writeRow } from "../rows/write_rows.ts";
import { manifestsOf, pick, type Shelf } from "./backup_shelf.ts";
import { hashKeysNamed } from "../../src/redis/evaluator/key_rows/names.ts";
import { redisLayoutOf } from "../../src/schema/redis_layout.ts";
import { createDirectory, publishFile } from "../../storage/fs/durable_file.ts";

/** The flags of `pegasus backup`. */
export const FLAGS = {
  stores: path({ default: "", doc: "Repository file, as in the servers' --backup-stores" }),
  store: text({ default: "", doc: "Repository name; also -b" }),
  cluster: text({
    default: PROCESS.fields.cluster.default,
    doc: "Cluster that made the backups; also -c",
  }),
  table: text({ default: "", doc: "Limit to one table, by its name in the backup; also -a" }),
  backup: text({
    default: "",
    pattern: /^\d*$/,
    expected: "a number as ls prints it",
    doc: "Backup number; the default is the newest backup; also -t",
  }),
  level: choice(["files", "bytes", "rows"], {
    default: "bytes",
    doc: "Verification level; files checks that every object exists, bytes that checksums " +
      "match, and rows rebuilds each partition and checks every row",
  }),
  format: choice(["jsonl", "parquet"], {
    default: "jsonl",
    doc: "Export format; jsonl can be imported again, and parquet suits analytics; also -f",
  }),
  work: path({
    default: "",
    doc: "Directory for partitions while they are read; if empty, a temporary one is used",
  }),
} as const;

const SHORT: Readonly<Record<string, string>> = {
  "-b": "--store",
  "-c": "--cluster",
  "-a": "--table",
  "-t": "--backup",
  "-f": "--format",
};

function helpText(): string {
  return [
    "Reads a backup repository without a cluster; the repository is never modified",
    "",
    "Usage: pegasus backup <command> --stores FILE -b REPOSITORY [flags]",
    "",
    "Commands:",
    "  ls               List the backups, newest first",
    "  verify           Check that a backup can be restored",
    "  get <hash key>   Print the rows of a hash key, as JSON",
    "  export <dir>     Write the rows of a backup to files",
    "",
    "Flags:",
    ...flagLines(Object.entries<AnySetting>(FLAGS)),
  ].join("\n");
}

type Values = { readonly [Name in keyof typeof FLAGS]: string };

/** Wrong words on the command line. */
class Usage extends Error {}

/** Runs the role. @returns The exit code: 0 done, 1 failed or not whole, 2 wrong usage. */
export async function runBackup(args: readonly string[]): Promise<number> {
  try {
    return await run(args);
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    console.error(error.message);
    return error instanceof Usage ? 2 : 1;
  }
}

async function run(args: readonly string[]): Promise<number> {
  const fields = new Map<string, AnySetting>(Object.entries(FLAGS));
  const long = args.map((word) => SHORT[word] ?? word);
  const { given, words, help, problems } = readFlags(fields, long);
  if (help) {
    console.log(helpText());
    return 0;
  }
  const all = [...problems];
  for (const [name, field] of fields) {
    const parsed = given.has(name) ? field.parse(given.get(name)!) : undefined;
    if (parsed?.ok === false) all.push(`Invalid value for --${name}: expected ${parsed.expected}`);
  }
  const values = Object.fromEntries(
    [...fields].map(([name, field]) => [name, given.get(name) ?? String(field.default)]),
  ) as Values;
  const [command = "", argument = "", ...more] = words;
  const wants = { ls: 0, verify: 0, get: 1, export: 1 }[command];
  if (wants === undefined) all.push(`Expected ls, verify, get or export, got "${command}"`);
  else if ((wants === 1) !== (argument !== "") || more.length > 0) {
    all.push(
      `${command} takes ${wants === 1 ? "one argument" : "no arguments"} besides flags; see --help`,
    );
  }
  if (values.stores === "" || values.store === "") {
    all.push("--stores FILE and -b REPOSITORY are required");
  }
  if (all.length > 0) throw new Usage(all.join("\n"));
  const store = await openStore(absolutePath(values.stores), values.store, values.cluster);
  const shelf = await manifestsOf(store);
  if (command === "ls") return list(shelf, values);
  const picked = pick(shelf, values);
  const dir = values.work === ""
    ? await Deno.makeTempDir({ prefix: "pegasus-backup-" })
    : absolutePath(values.work);
  try {
    const reader = new BackupReader(store, picked, values, dir);
    if (command === "verify") return await reader.verify();
    if (command === "get") return await reader.get(argument);
    return await reader.export(absolutePath(argument));
  } finally {
    if (values.work === "") await Deno.remove(dir, { recursive: true });
  }
}

function list(shelf: Shelf, { table }: Values): number {
  const newest = new Map([...shelf.values()].map((manifest) => [manifest.backup, manifest]));
  const rows = [...newest.values()].sort((a, b) => b.backup - a.backup)
    .filter(({ tables }) => table === "" || tables.some(({ name }) => name === table));
  for (const { backup, cutAt, cut, tables, bytes } of rows) {
    const moment = new Date(cutAt).toISOString();
    const names = tables.map(({ name }) => name).join(",");
    console.log([backup, moment, cut, bytes.all, names].join("\t"));
    if (cut === "partition") console.error(`Warning: ${notASnapshot(backup)}`);
  }
  if (rows.length === 0) console.error("There is no backup");
  return rows.length === 0 ? 1 : 0;
}

class BackupReader {
  readonly #store: ObjectStore;
  readonly #manifest: BackupManifest;
  readonly #tables: readonly BackupTable[];
  readonly #values: Values;
  readonly #dir: string;
  #folders = 0;

  constructor(store: ObjectStore, manifest: BackupManifest, values: Values, dir: string) {
    this.#store = store;
    this.#manifest = manifest;
    this.#values = values;
    this.#tables = manifest.tables.filter(({ name }) =>
      values.table === "" || name === values.table
    );
    this.#dir = dir;
  }

  /** Every part is looked at, also after damage. */
  async verify(): Promise<number> {
    const work = this.#values.level as "files" | "bytes" | "rows";
    let damaged = 0;
    for (const table of this.#tables) {
      for (const { index, object, sha256 } of table.parts) {
        const dir = `${this.#dir}/${++this.#folders}`;
        const order: PartOrder = {
          object,
          sha256,
          work,
          restore: 0,
          store: "",
          cluster: "",
          target: "",
          decree: 0,
          decreeUs: 0,
          untilUs: 0,
          ends: [],
          excluded: undefined,
          outcomes: undefined,
          createdAt: 0,
          hashKeys: [],
          ttl: "keep",
          shiftMs: 0,
          asOfMs: undefined,
          redis: undefined,
        };
        try {
          await doPart(order, {
            store: this.#store,
            archive: new ArchiveReader(this.#store),
            dir,
            roomBytes: Infinity,
            write: () => Promise.resolve(),
            pace: () => 0,
            signal: new AbortController().signal,
            onProgress: () => {},
            wall: Date.now,
          });
        } catch (error) {
          damaged++;
          console.error(`Table "${table.name}", partition ${index}: ${messageOf(error)}`);
        }
        await Deno.remove(dir, { recursive: true }).catch(() => {});
      }
    }
    const names = this.#tables.map(({ name }) => name).join(", ");
    const state = damaged === 0 ? "is intact" : `has ${damaged} corrupt partitions`;
    console.log(`Backup ${this.#manifest.backup} (${names}) ${state}`);
    return damaged === 0 ? 0 : 1;
  }

  async get(hashKey: string): Promise<number> {
    if (this.#tables.length !== 1) throw new Usage("get requires a table: -a TABLE");
    const hashKeys = hashKeysNamed(redisLayoutOf(Object.entries(this.#tables[0]!.envs)), [
      utf8(hashKey),
    ]);
    let rows = 0;
    for (const part of this.#tables[0]!.parts) {
      if (!mayHold(this.#tables[0]!, part.index, hashKeys)) continue;
      for await (const block of this.#rowsOf(part, hashKeys)) {
        rows += block.length;
        for (const row of block) console.log(lineOf(row));
      }
    }
    if (rows === 0) console.error("Not found");
    return rows === 0 ? 1 : 0;
  }

  async export(dir: string): Promise<number> {
    for (const table of this.#tables) {
      let rows = 0;
      if (this.#values.format === "parquet") {
        const folder = await ParquetFolder.open(dir, table.name);
        const { backup, cluster } = this.#manifest;
        for (const part of table.parts) {
          const partition = `${table.id}.${part.index}`;
          const about = { cluster, table: table.name, backup: String(backup), partition };
          rows += await folder.write(part.index, this.#rawRows(part), { about });
        }
        await folder.complete();
      } else {
        createDirectory(dir);
        rows = await this.#exportLines(`${dir}/${table.name}.jsonl`, table);
      }
      console.log(`Table "${table.name}": ${rows} rows written to ${dir}`);
    }
    return 0;
  }

  /** The file gets its name when it is whole. */
  async #exportLines(path: string, { parts }: BackupTable): Promise<number> {
    let rows = 0;
    using _ = removeOnExit(`${path}.part`);
    {
      using file = await Deno.open(`${path}.part`, { write: true, create: true, truncate: true });
      for (const part of parts) {
        for await (const block of this.#rowsOf(part, [])) {
          const bytes = utf8(block.map((row) => `${lineOf(row)}\n`).join(""));
          for (let at = 0; at < bytes.length;) at += await file.write(bytes.subarray(at));
          rows += block.length;
        }
      }
    }
    publishFile(`${path}.part`, path);
    return rows;
  }

  async *#rawRows(part: BackupTable["parts"][number]) {
    for await (const rows of this.#rowsOf(part, [])) {
      yield rows.map(({ key, ...row }) => ({ ...decodeKey(key)!, ...row }));
    }
  }

  /** Rows as of the backup: whatever had not ended then. */
  async *#rowsOf(
    { object, sha256 }: BackupTable["parts"][number],
    hashKeys: readonly Uint8Array[],
  ): AsyncGenerator<PartRow[], void> {
    const dir = `${this.#dir}/${++this.#folders}`;
    const part = await rebuildPart({ store: this.#store, ref: { object, sha256 }, dir, hashKeys });
    try {
      yield* part.rows(secondsSince2016(this.#manifest.cutAt));
    } finally {
      await part.close();
      await Deno.remove(dir, { recursive: true });
    }
  }
}

function lineOf({ key, value, expireTs }: PartRow): string {
  const expiresAt = expireTs === 0 ? 0 : expireTs + EPOCH_2016_SECONDS;
  return writeRow({ ...decodeKey(key)!, value, ttl: 0, expiresAt }, "jsonl");
}
