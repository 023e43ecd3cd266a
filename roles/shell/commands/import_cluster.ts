// import_cluster: the tables of a running cluster of Apache Pegasus, with their variables and rows, while it ships its writes here.
// docs/migrate/from-apache-pegasus.md.

import { counted } from "../../../src/base/format.ts";
import { sleep } from "../../../src/base/async.ts";
import { concatBytes } from "../../../src/base/bytes.ts";
import { listNames } from "../../../src/base/name_list.ts";
import { Err, StoreError } from "../../../src/client/mod.ts";
import { type CopiedTable, Copying, type CopyNote } from "../../../src/duplication/copying.ts";
import type { OriginalTableInfo } from "../../../src/thrift/clusters/original_cluster.ts";
import { DUP_PREFIX } from "../../../src/schema/dup_records.ts";
import { WRITE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import { envProblem } from "../../../src/schema/table_envs.ts";
import { recheckLive } from "../../cluster/original_comparison.ts";
import { copyTable } from "../../cluster/original_copy.ts";
import { writeBlockOf } from "../../cluster/original_probes.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import type { Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import {
  cannot,
  type MigratedTable,
  Migration,
  NAME_THERE_FLAG,
  POLL_MS,
  WAIT_FLAG,
  WIDTH_FLAG,
} from "./migration.ts";
import { boundedInt } from "./scan_flags.ts";
import { textOf } from "../../process/saved_text.ts";

const RATE = 20_000;
const BATCH_ROWS = 500;
/** Interval between writes of the progress file. */
const NOTE_MS = 2000;

export const IMPORT_CLUSTER_COMMAND: Command = {
  name: "import_cluster",
  changes: true,
  isLong: true,
  group: "bulk",
  brief: "Migrate tables from a running Apache Pegasus cluster while it accepts writes",
  details: [
    "The command checks the source's version and settings, and creates the tables here with their",
    "settings. It then prints the command that makes the source duplicate its writes, and waits",
    "until a probe write has arrived from every partition. A copied row never overwrites a newer",
    "row or restores a deleted one. Finally, both clusters are compared.",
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
    argument("<cluster>", "text", "Source cluster, as registered with add_cluster"),
    argument("<notes>", "file", "Progress file; created if it does not exist"),
    argument("[table...]", "text", "Only these tables"),
  ],
  flags: [
    option("-r, --rows_per_second", "int", "Maximum number of rows to copy per second", {
      default: `${RATE}`,
    }),
    WIDTH_FLAG,
    option("--partitions", "text", "Only these source partitions, such as 0-31", {
      default: "all",
    }),
    option("--replica_count", "int", "Replica count of the new tables", {
      default: "as in the source",
    }),
    NAME_THERE_FLAG,
    WAIT_FLAG,
    option(
      "--no_dup",
      "bool",
      "Copy without duplication; writes made to the source during the copy are missed",
    ),
    option("--compare", "bool", "Only compare the named tables, or those that were copied"),
    option("--no_compare", "bool", "Skip the final comparison"),
  ],
  async run(context, args) {
    if (args.has("compare") && args.has("no_compare")) {
      throw new UsageProblem("Choose one of --compare and --no_compare");
    }
    const range = partitionRange(args);
    const rowsPerSecond = boundedInt(args, "rows_per_second", 1, 1e9) ?? RATE;
    await Migration.run(context, args, async (migration) => {
      const notes = await Notes.read(context, args.needText("notes"), migration.other.name);
      const names = args.texts("table");
      const found = await migration.tables(
        names.length === 0 && args.has("compare") ? notes.tables : names,
      );
      const tables = range === undefined ? found : tablesInRange(found, range, names.length > 0);
      const plan = {
        notes,
        rowsPerSecond,
        isWanted: (i: number) => range === undefined || (i >= range.first && i <= range.last),
      };
      tables.forEach(checkWritable);
      for (const table of args.has("compare") ? [] : tables) {
        await checkServers(context, args, table.info);
        await checkWriteSize(table);
      }
      const values: Json[] = [];
      const lines: string[] = [];
      for (const table of tables) {
        if (context.signal.aborted) break;
        // If the source splits meanwhile, a new partition belongs to the range of its parent.
        const count = notes.firstPartitionCount(table.info);
        const isWanted = (index: number) => plan.isWanted(index % count);
        const { value, text } = await importTable(table, { ...plan, isWanted });
        values.push(value);
        lines.push(text);
      }
      if (context.signal.aborted) {
        context.isNegative = true;
        lines.push("Interrupted. Run the same command again to resume.");
      }
      context.answer({ tables: values, interrupted: context.signal.aborted }, lines.join("\n"));
    });
  },
};

/** What the copies of all tables have in common. */
interface Plan {
  readonly notes: Notes;
  readonly rowsPerSecond: number;
  /** Whether a source partition is in the range of --partitions. */
  readonly isWanted: (index: number) => boolean;
}

interface Range {
  readonly first: number;
  readonly last: number;
}

/** @throws {UsageProblem} */
function partitionRange(args: Args): Range | undefined {
  const text = args.text("partitions");
  if (text === undefined) return undefined;
  const [, first, last = first] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(text) ?? [];
  if (Number(first) <= Number(last)) return { first: Number(first), last: Number(last) };
  throw new UsageProblem(`--partitions is "${text}", expected a range such as 0-31`);
}

/** Leaves out the tables that have no partition in the range, unless they were named. @throws {UsageProblem} */
function tablesInRange(
  tables: readonly MigratedTable[],
  { first }: Range,
  areNamed: boolean,
): MigratedTable[] {
  const inside = tables.filter(({ info }) => first < info.partitionCount);
  for (const table of tables.filter((one) => !inside.includes(one))) {
    const { name, partitionCount } = table.info;
    const has = `has only the partitions 0-${partitionCount - 1}`;
    const refusal = `--partitions starts at ${first}, but source table "${name}" ${has}`;
    if (!areNamed && inside.length > 0) table.report(`skipped, because it ${has}`);
    else throw new UsageProblem(refusal);
  }
  return inside;
}

/** A probe is a write, so a duplication cannot be verified while writes are blocked. @throws {StoreError} */
function checkWritable(table: MigratedTable): void {
  const { info: { name, envs }, migration: { args, other } } = table;
  if (args.has("compare") || args.has("no_dup") || writeBlockOf(envs) === undefined) return;
  throw cannot(
    `${other.name} blocks the writes of "${name}", so its duplication cannot be verified. ` +
      `Add --no_dup, or run ${table.blockCommand("unblock")} in its shell`,
  );
}

/** Warns if one cluster accepts larger writes than the other. */
async function checkWriteSize(table: MigratedTable): Promise<void> {
  const { migration: { source, other }, info: { name } } = table;
  const limits = await table.retrying(() => source.writeSizeLimits(name));
  if (limits === undefined) return;
  const setting = `max_allowed_write_size of ${other.name}`;
  if (limits.length === 0) return table.report(`${setting} could not be read, and was not checked`);
  const [least, most] = [Math.min(...limits), Math.max(...limits)];
  if (most > WRITE_BYTES_MAX) {
    table.report(
      `${setting} is ${most === Infinity ? "unlimited" : `${most} bytes`}. After the cutover, ` +
        `clients cannot make writes of more than ${WRITE_BYTES_MAX} bytes`,
    );
  }
  if (least < WRITE_BYTES_MAX) {
    table.report(
      `${setting} is ${least} bytes, but this cluster accepts ${WRITE_BYTES_MAX}. A larger row ` +
        "cannot be shipped back, so raise that setting if you want a rollback",
    );
  }
}

async function importTable(
  table: MigratedTable,
  plan: Plan,
): Promise<{ value: Json; text: string }> {
  const { migration: { context, args, other }, info: { name } } = table;
  const copies = !args.has("compare");
  const left = copies ? await makeTable(context, args, table.info) : [];
  if (copies) {
    await context.admin.regions.share(name, other.name, { thrift: "in" });
    if (!args.has("no_dup")) await untilShipping(table, plan);
    if (context.signal.aborted) {
      return { value: { table: name, rows: 0 }, text: `${name}: nothing was copied` };
    }
  }
  const rows = copies ? await copyRows(table, plan) : 0;
  const value = { table: name, rows, left_variables: left };
  const text = copies ? `${name}: ${counted(rows, "row")} copied` : name;
  if (args.has("no_compare") || context.signal.aborted) return { value, text };
  const drain = () => table.drainBoth(plan.isWanted);
  const compared = await table.compare(
    (rows) => recheckLive(table.pair, rows, drain),
    plan.isWanted,
  );
  if (compared.differing.length > 0) context.isNegative = true;
  const result = table.describe(compared);
  return { value: { ...value, ...result.value }, text: `${text}, ${result.text}` };
}

/** Creates the table unless it exists, and returns the variables that are left out. */
async function makeTable(
  context: Context,
  args: Args,
  table: OriginalTableInfo,
): Promise<string[]> {
  const { name, partitionCount } = table;
  const wanted = [...table.envs].filter(([key]) => !key.startsWith(DUP_PREFIX));
  const problems = wanted.flatMap(([key, value]) => {
    const problem = key === "replica.deny_client_request"
      ? `Table setting "${key}" would block the clients here too`
      : envProblem(key, value);
    return problem === undefined ? [] : [[key, problem] as const];
  });
  const left = problems.map(([key]) => key);
  const { tables } = await context.admin.listTables("available");
  if (tables.every((one) => one.name !== name)) {
    const envs = Object.fromEntries(wanted.filter(([key]) => !left.includes(key)));
    const replicaCount = replicaCountOf(args, table);
    await context.admin.createTable(name, { partitionCount, replicaCount, envs });
    for (const [, problem] of problems) context.note(`${name}: left out: ${problem}`);
  }
  return left;
}

function replicaCountOf(args: Args, table: OriginalTableInfo): number {
  return boundedInt(args, "replica_count", 1, 1000) ?? table.maxReplicaCount;
}

/** @throws {StoreError} If the table must be created, and too few servers are alive for its replica count. */
async function checkServers(
  { admin }: Context,
  args: Args,
  table: OriginalTableInfo,
): Promise<void> {
  const { tables } = await admin.listTables("available");
  if (tables.some(({ name }) => name === table.name)) return;
  const nodes = await admin.listNodes();
  const count = replicaCountOf(args, table);
  const down = nodes.filter(({ alive }) => !alive).map(({ node }) => node);
  if (nodes.length - down.length >= count) return;
  if (nodes.length < count) {
    throw cannot(
      `"${table.name}" needs ${counted(count, "replica")}, but this cluster has only ` +
        `${counted(nodes.length, "server")}. Add more, or use --replica_count ${
          Math.max(1, nodes.length)
        }`,
    );
  }
  throw cannot(
    `"${table.name}" needs ${counted(count, "replica")}, but these servers are down: ${
      listNames(down)
    }. ` +
      "Start them and run the command again, or choose a lower --replica_count",
  );
}

/** Returns once every wanted partition provably ships its writes here, or after Ctrl-C. @throws {StoreError} */
async function untilShipping(table: MigratedTable, { isWanted }: Plan): Promise<void> {
  const { migration, info: { name, partitionCount }, pair: { signal } } = table;
  const { other, nameThere } = migration;
  // This wait is for the operator, so it has no timeout.
  for (; !signal.aborted; await sleep(2 * POLL_MS, signal)) {
    const dup = await table.forward();
    if (dup?.state === "shipping" || signal.aborted) break;
    if (dup?.state === "checkpoint" && table.version !== undefined) {
      throw cannot(
        `Duplication ${dup.id} of ${other.name} waits to transfer a checkpoint, which this ` +
          `cluster cannot load. In its shell, run "remove_dup ${name} ${dup.id}" and then ` +
          `"add_dup ${name} ${nameThere}", without --sst`,
      );
    }
    if (dup !== undefined && dup.state !== "paused") continue;
    const command = dup ? `start_dup ${name} ${dup.id}` : `add_dup ${name} ${nameThere}`;
    table.report(`waiting until ${other.name} ships its writes. In its shell, run: ${command}`);
  }
  // The meta server reports the duplication as running before the primaries know of it.
  if (!signal.aborted) await table.drainForward(isWanted);
  // Until the meta server has a position, a new primary would skip what the old one has not shipped.
  const deadline = migration.deadline();
  await table.waiting(`${other.name} has stored the position of every partition`, async () => {
    while (((await table.forward())?.confirmedCount ?? Infinity) < partitionCount) {
      if (performance.now() >= deadline) {
        const text = `${other.name} has no confirmed decree for some partitions of "${name}"`;
        throw new StoreError(Err.TRY_AGAIN, `${text}. In its shell, see: query_dup ${name} -d`);
      }
      await sleep(2 * POLL_MS, signal);
    }
  });
}

async function copyRows(
  table: MigratedTable,
  { notes, rowsPerSecond, isWanted }: Plan,
): Promise<number> {
  const { migration: { context, source, width }, info, pair } = table;
  const { tableId: hereId } = await context.admin.tableConfig(info.name);
  let copying = notes.copying({ ...info, hereId });
  const progress = context.progress(info.partitionCount);
  let notedAt = performance.now();
  let noting = Promise.resolve();
  const onProgress = () => {
    progress.update(copying.doneCount, copying.rows);
    if (performance.now() - notedAt < NOTE_MS) return;
    notedAt = performance.now();
    noting = noting.then(() => notes.write()).catch((error) => context.warn(String(error)));
  };
  const options = { ...pair, width, rowsPerSecond, batchRows: BATCH_ROWS, isWanted, onProgress };
  try {
    // A progress file that cannot be written fails before the copy starts.
    await notes.write();
    for (;;) {
      await copyTable(copying, options);
      // The source may have been split meanwhile.
      const partitionCount = await table.retrying(() => source.partitionCount(info.name));
      if (partitionCount === undefined || partitionCount === copying.partitionCount) break;
      copying = notes.copying({ ...info, hereId, partitionCount }, copying.note);
    }
  } finally {
    await noting;
    await notes.write();
  }
  return copying.rows;
}

/** The content of a progress file. */
interface NotesFile {
  readonly cluster: string;
  readonly tables: Readonly<Record<string, CopyNote>>;
  /** The partition count of each source table when its copy began. Earlier versions do not write it. */
  readonly firstCounts?: Readonly<Record<string, number>>;
}

/** How far the copies of all tables are, in a file. */
class Notes {
  readonly #context: Context;
  readonly #path: string;
  readonly #read: NotesFile;
  readonly #tables = new Map<string, Copying>();
  readonly #firstCounts: Map<string, number>;

  private constructor(context: Context, path: string, read: NotesFile) {
    this.#context = context;
    this.#path = path;
    this.#read = read;
    this.#firstCounts = new Map(Object.entries(read.firstCounts ?? {}));
  }

  /** @throws {UsageProblem} If the file is something else */
  static async read(context: Context, path: string, cluster: string): Promise<Notes> {
    let pieces: Uint8Array[] = [];
    try {
      pieces = await Array.fromAsync((await context.io.openFile(path)).chunks);
    } catch (error) {
      if (error instanceof StoreError) throw error;
      // There is none yet; whether it can be made shows when it is written.
    }
    const bytes = concatBytes(pieces);
    if (bytes.length === 0) return new Notes(context, path, { cluster, tables: {} });
    try {
      const notes: NotesFile = JSON.parse(textOf(bytes));
      if (notes.cluster === cluster && notes.tables !== undefined) {
        return new Notes(context, path, notes);
      }
    } catch {
      // It is none of ours.
    }
    throw new UsageProblem(
      `"${path}" is not a progress file of a copy from ${cluster}. Name another file`,
    );
  }

  /** Names of the tables that were copied, or begun. */
  get tables(): string[] {
    return Object.keys(this.#read.tables);
  }

  /** The partition count to which --partitions refers. It stays the same if a copy resumes after a split. */
  firstPartitionCount({ name, partitionCount }: OriginalTableInfo): number {
    const count = this.#firstCounts.get(name) ?? this.#read.tables[name]?.parts?.length ??
      partitionCount;
    this.#firstCounts.set(name, count);
    return count;
  }

  copying(table: OriginalTableInfo & CopiedTable, noted = this.#read.tables[table.name]): Copying {
    let copying: Copying;
    try {
      copying = Copying.from(table, noted, Date.now());
    } catch (error) {
      throw new UsageProblem(`${this.#path}: ${(error as Error).message}. Name another file`);
    }
    this.#tables.set(table.name, copying);
    return copying;
  }

  async write(): Promise<void> {
    const copied = [...this.#tables].map(([name, { note }]) => [name, note]);
    const tables = { ...this.#read.tables, ...Object.fromEntries(copied) };
    const firstCounts = Object.fromEntries(this.#firstCounts);
    const sink = await this.#context.io.createFile(this.#path);
    await sink.write(`${JSON.stringify({ ...this.#read, tables, firstCounts })}\n`);
    await sink.close();
  }
}
