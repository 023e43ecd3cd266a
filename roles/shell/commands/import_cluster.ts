// import_cluster: the tables of a running cluster of Apache Pegasus, with their variables and rows, while it ships its writes here.
// docs/migrate/from-apache-pegasus.md.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/client/mod.ts";
import { type CopiedTable, Copying, type CopyNote } from "../../../src/duplication/copying.ts";
import {
  OriginalCluster,
  type OriginalTableInfo,
} from "../../../src/thrift/clusters/original_cluster.ts";
import { type ClusterRecord, DUP_PREFIX } from "../../../src/schema/dup_records.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import { envProblem } from "../../../src/schema/table_envs.ts";
import { compareTables } from "../../cluster/original_comparison.ts";
import { copyTable, type OnWait, pause } from "../../cluster/original_copy.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import type { Context } from "../context.ts";
import type { Args, Command } from "../declare.ts";
import { counted, type Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { boundedInt } from "./scan_flags.ts";

const RATE = 20_000;
const WIDTH = 8;
const BATCH_ROWS = 500;
/** So often it is noted how far the copy is, ms. */
const NOTE_MS = 2000;
/** So often the other cluster is asked whether it ships, ms. */
const ASK_MS = 2000;
/** Differing rows that are named. */
const NAMED_MAX = 100;

const importCluster: Command = {
  name: "import_cluster",
  changes: true,
  isLong: true,
  group: "bulk",
  brief: "Migrate tables from a running Apache Pegasus cluster while it accepts writes",
  details: [
    "The tables are created here with their variables and start to accept the source cluster's",
    "writes. The source must duplicate its writes before rows are copied; the command prints",
    "instructions and waits for that. A copied row never overwrites a newer row or restores a",
    "deleted one. Finally, both clusters are compared.",
    "Progress is saved in the notes file, so the same command resumes after an interruption.",
    "Several processes can share the work, each with its own notes file and --partitions.",
    "See docs/migrate/from-apache-pegasus.md.",
  ],
  examples: [
    "import_cluster old move.json",
    "import_cluster old move.json orders users --rows_per_second 50000",
    "import_cluster old first.json orders --partitions 0-31",
    "import_cluster old move.json --compare",
  ],
  positionals: [
    { name: "cluster", type: "text", brief: "Source cluster, as registered with add_cluster" },
    { name: "notes", type: "file", brief: "Progress file; created if it does not exist" },
    { name: "table", type: "text", brief: "Only these tables", rest: true, optional: true },
  ],
  flags: [
    {
      name: "rows_per_second",
      short: "r",
      type: "int",
      brief: "Maximum number of rows to copy per second",
      default: `${RATE}`,
    },
    {
      name: "width",
      type: "int",
      brief: "Number of partitions to read in parallel",
      default: `${WIDTH}`,
    },
    {
      name: "partitions",
      type: "text",
      brief: "Only these source partitions, such as 0-31",
      default: "all",
    },
    {
      name: "name_there",
      type: "text",
      brief: "Name of this cluster in the source cluster",
      default: "its local name",
    },
    {
      name: "no_dup",
      type: "bool",
      brief: "Copy without duplication; writes made to the source during the copy are missed",
    },
    {
      name: "compare",
      type: "bool",
      brief: "Only compare the named tables, or those that were copied",
    },
    { name: "no_compare", type: "bool", brief: "Skip the final comparison" },
  ],
  async run(context, args) {
    if (args.has("compare") && args.has("no_compare")) {
      throw new UsageProblem("Choose one of --compare and --no_compare");
    }
    const { self, other } = await clustersOf(context, args.needText("cluster"));
    const source = new OriginalCluster(other.metas);
    try {
      const notes = await Notes.read(context, args.needText("notes"), other.name);
      const tables = await wantedTables(source, args, notes);
      const move = { context, args, source, other, notes };
      const results: Json[] = [];
      for (const table of tables) {
        if (context.signal.aborted) break;
        results.push(await importTable(move, table, args.text("name_there") ?? self.name));
      }
      const lines = results.map((one) => (one as { text: string }).text);
      if (context.signal.aborted) {
        context.isNegative = true;
        lines.push("Interrupted: the same command goes on from here");
      }
      const values = results.map((one) => {
        const { text: _, ...value } = one as Record<string, Json>;
        return value;
      });
      context.answer({ tables: values, interrupted: context.signal.aborted }, lines.join("\n"));
    } finally {
      await source.close();
    }
  },
};

/** What all tables have in common. */
interface Move {
  readonly context: Context;
  readonly args: Args;
  readonly source: OriginalCluster;
  readonly other: ClusterRecord;
  readonly notes: Notes;
}

async function clustersOf(
  context: Context,
  name: string,
): Promise<{ readonly self: ClusterRecord; readonly other: ClusterRecord }> {
  const known = await context.admin.regions.list();
  const self = known.find((one) => one.self);
  if (self === undefined) {
    throw new UsageProblem(
      "This cluster has no id yet, which its rows will carry: add_cluster NAME ID --self",
    );
  }
  const other = known.find((one) => one.name === name && !one.self);
  if (other !== undefined) return { self, other };
  throw new UsageProblem(
    `Cluster "${name}" is not known: add_cluster ${name} ID -m ITS_META_SERVERS, with the id ` +
      "that its own configuration has in [duplication-group]",
  );
}

/** Those that are named; to compare, without a name, those that were copied; otherwise all. @throws {UsageProblem} */
async function wantedTables(
  source: OriginalCluster,
  args: Args,
  notes: Notes,
): Promise<OriginalTableInfo[]> {
  const tables = await source.tables();
  const names = args.all("table").map(({ text }) => text);
  const missing = names.find((name) => tables.every((table) => table.name !== name));
  if (missing !== undefined) throw new UsageProblem(`There is no table "${missing}" there`);
  const wanted = names.length === 0 && args.has("compare") ? notes.tables : names;
  return tables.filter(({ name }) => wanted.length === 0 || wanted.includes(name));
}

/** The partitions of --partitions. @throws {UsageProblem} */
function wantedPartitions(args: Args): (index: number) => boolean {
  const text = args.text("partitions");
  if (text === undefined) return () => true;
  const [, first, last = first] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(text) ?? [];
  if (first === undefined) throw new UsageProblem(`--partitions is "${text}", expected 0-31`);
  return (index) => index >= Number(first) && index <= Number(last);
}

async function importTable(
  move: Move,
  table: OriginalTableInfo,
  nameThere: string,
): Promise<Json> {
  const { context, args, other } = move;
  const { name } = table;
  const left = args.has("compare") ? [] : await makeTable(context, table);
  if (!args.has("compare")) {
    await context.admin.regions.share(name, other.name, { thrift: "in" });
    if (!args.has("no_dup") && !await untilShipping(move, table, nameThere)) {
      return { table: name, rows: 0, text: `${name}: nothing was copied` };
    }
  }
  const rows = args.has("compare") ? 0 : await copyRows(move, table);
  const copied = { table: name, rows, left_variables: left };
  const text = args.has("compare") ? name : `${name}: ${counted(rows, "row")} copied`;
  if (args.has("no_compare") || context.signal.aborted) return { ...copied, text };
  const compared = await compareRows(move, table);
  return { ...copied, ...compared.value, text: `${text}, ${compared.text}` };
}

/** @returns Variables that mean nothing here */
async function makeTable(context: Context, table: OriginalTableInfo): Promise<string[]> {
  const { name, partitionCount, maxReplicaCount } = table;
  // Between clusters of ours these are told otherwise.
  const wanted = [...table.envs].filter(([key]) => !key.startsWith(DUP_PREFIX));
  const problems = wanted.flatMap(([key, value]) => {
    const problem = envProblem(key, value);
    return problem === undefined ? [] : [[key, problem] as const];
  });
  const left = problems.map(([key]) => key);
  const { tables } = await context.admin.listTables("available");
  if (tables.every((one) => one.name !== name)) {
    const envs = Object.fromEntries(wanted.filter(([key]) => !left.includes(key)));
    const nodes = (await context.admin.listNodes()).filter(({ alive }) => alive).length;
    const replicaCount = Math.max(1, Math.min(maxReplicaCount, nodes));
    await context.admin.createTable(name, { partitionCount, replicaCount, envs });
    for (const [, problem] of problems) context.note(`${name}: left out: ${problem}`);
  }
  return left;
}

/** Waits until every partition there ships its writes. @returns False if that was interrupted */
async function untilShipping(
  { context, source }: Move,
  { name, partitionCount }: OriginalTableInfo,
  nameThere: string,
): Promise<boolean> {
  let isTold = false;
  while (!context.signal.aborted) {
    const count = await source.shipping(name, nameThere);
    if (count === undefined) {
      context.warn(
        `The other cluster does not tell whether it ships the writes of "${name}": ` +
          "what it does not ship and is written from now on is missing here",
      );
      return true;
    }
    if (count >= partitionCount) return true;
    if (!isTold) {
      context.warn(
        `Waiting until the other cluster ships the writes of "${name}". In its own shell: ` +
          `add_dup ${name} ${nameThere}`,
      );
    }
    isTold = true;
    await pause(ASK_MS, context.signal);
  }
  return false;
}

/** Says once for each reason why nothing goes on: partitions that are copied side by side have the same. */
function waitsOf(context: Context, table: string): OnWait {
  const told = new Set<string>();
  return ({ message }) => {
    if (!told.has(message)) context.warn(`${table}: waiting, and trying again: ${message}`);
    told.add(message);
  };
}

async function copyRows(
  { context, args, source, other, notes }: Move,
  table: OriginalTableInfo,
): Promise<number> {
  const { tableId: hereId } = await context.admin.tableConfig(table.name);
  let copying = notes.copying({ ...table, hereId });
  const target = context.cluster.table(table.name, {
    timeoutMs: Math.max(30_000, context.state.timeoutMs),
  });
  const progress = context.progress(table.partitionCount);
  let notedAt = performance.now();
  let noting = Promise.resolve();
  const onProgress = () => {
    progress.update(copying.doneCount, copying.rows);
    if (performance.now() - notedAt < NOTE_MS) return;
    notedAt = performance.now();
    noting = noting.then(() => notes.write()).catch((error) => context.warn(String(error)));
  };
  const copy = () =>
    copyTable(copying, {
      source,
      name: table.name,
      target,
      cluster: other.id,
      width: boundedInt(args, "width", 1, 1000) ?? WIDTH,
      rowsPerSecond: boundedInt(args, "rows_per_second", 1, 1e9) ?? RATE,
      batchRows: BATCH_ROWS,
      isWanted: wantedPartitions(args),
      signal: context.signal,
      onProgress,
      onWait: waitsOf(context, table.name),
    });
  try {
    // What cannot be noted is not begun.
    await notes.write();
    await copy();
    // The table may have been split there meanwhile.
    for (;;) {
      const partitionCount = await source.partitionCount(table.name);
      if (partitionCount === copying.partitionCount || context.signal.aborted) break;
      copying = notes.copying({ ...table, hereId, partitionCount }, copying.note);
      await copy();
    }
  } finally {
    progress.clear();
    await noting;
    await notes.write();
  }
  return copying.rows;
}

const IN_WORDS = { missing: "missing here", extra: "only here", other: "another value here" };

async function compareRows({ context, args, source }: Move, table: OriginalTableInfo) {
  const { name } = table;
  const progress = context.progress(0);
  const { rows, differing } = await compareTables({
    source,
    name,
    target: context.cluster.table(name, { timeoutMs: Math.max(30_000, context.state.timeoutMs) }),
    targetCount: async () => (await context.admin.tableConfig(name)).partitions.length,
    isWanted: wantedPartitions(args),
    signal: context.signal,
    onProgress: (count) => progress.update(count, count),
    onWait: waitsOf(context, name),
  }).finally(() => progress.clear());
  if (differing.length > 0) context.isNegative = true;
  const named = differing.slice(0, NAMED_MAX).map(({ key, kind }) => {
    const { hashKey, sortKey } = decodeKey(key)!;
    context.note(`${name}: ${context.show(hashKey)} : ${context.show(sortKey)}  ${IN_WORDS[kind]}`);
    return { hash_key: jsonBytes(hashKey), sort_key: jsonBytes(sortKey), here: kind };
  });
  const verb = differing.length === 1 ? "differs" : "differ";
  return {
    value: { compared: rows, differing: differing.length, rows_that_differ: named },
    text: `${counted(rows, "row")} compared: ${differing.length} ${verb}`,
  };
}

/** How far the copies of all tables are, in a file. */
class Notes {
  readonly #context: Context;
  readonly #path: string;
  readonly #cluster: string;
  readonly #read: Readonly<Record<string, CopyNote>>;
  readonly #tables = new Map<string, Copying>();

  private constructor(
    context: Context,
    path: string,
    cluster: string,
    read: Readonly<Record<string, CopyNote>>,
  ) {
    this.#context = context;
    this.#path = path;
    this.#cluster = cluster;
    this.#read = read;
  }

  /** @throws {UsageProblem} If the file is something else */
  static async read(context: Context, path: string, cluster: string): Promise<Notes> {
    let text = "";
    try {
      const { chunks } = await context.io.openFile(path);
      for await (const chunk of chunks) text += fromUtf8(chunk);
    } catch (error) {
      if (error instanceof StoreError) throw error;
      // There is none yet; whether it can be made shows when it is written.
    }
    if (text === "") return new Notes(context, path, cluster, {});
    try {
      const notes = JSON.parse(text) as { cluster?: unknown; tables?: Record<string, CopyNote> };
      if (notes.cluster === cluster && notes.tables !== undefined) {
        return new Notes(context, path, cluster, notes.tables);
      }
    } catch {
      // It is none of ours.
    }
    throw new UsageProblem(`"${path}" has no notes of a copy from ${cluster}: name another file`);
  }

  /** Names of the tables that were copied, or begun. */
  get tables(): string[] {
    return Object.keys(this.#read);
  }

  copying(table: OriginalTableInfo & CopiedTable, noted = this.#read[table.name]): Copying {
    let copying: Copying;
    try {
      copying = Copying.from(table, noted, Date.now());
    } catch (error) {
      throw new UsageProblem(`${this.#path}: ${(error as Error).message}: name another file`);
    }
    this.#tables.set(table.name, copying);
    return copying;
  }

  async write(): Promise<void> {
    const copied = [...this.#tables].map(([name, { note }]) => [name, note]);
    const tables = { ...this.#read, ...Object.fromEntries(copied) };
    const sink = await this.#context.io.createFile(this.#path);
    await sink.write(`${JSON.stringify({ cluster: this.#cluster, tables })}\n`);
    await sink.close();
  }
}

/** See the file comment. */
export const IMPORT_CLUSTER_COMMANDS: readonly Command[] = [importCluster];
