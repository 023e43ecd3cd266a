// import: the rows of a file of any program into the table. Invariant: every line that is not stored is counted,
// and the summary says so, whatever ends the reading.

import { counted } from "../../../src/base/format.ts";
import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import type { BatchRow, Table } from "../../../src/client/mod.ts";
import { type Dialect, DIALECTS } from "../../rows/csv_records.ts";
import { type FileRecord, type FileRow, type PlacedFile, renamesOf } from "../../rows/fields.ts";
import { readAhead } from "../../rows/read_ahead.ts";
import { openRows, READ_FORMATS, type ReadFormat, type ReadOptions } from "../../rows/read_rows.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { lifeUntil } from "../life.ts";
import type { Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { boundedInt, databaseOf, notRedis } from "./scan_flags.ts";
import { setRow } from "./set_row.ts";
import { redisLayoutOf } from "../../../src/schema/redis_layout.ts";
import { parseTableEnvs } from "../../../src/schema/table_envs.ts";
import { KeyImport } from "../redis/key_import.ts";
import { settingsOf } from "../redis/key_reader.ts";
import { CollectionNotice } from "../redis/key_report.ts";
import { isInvalid } from "../redis/key_writer.ts";
import { headName } from "../../../src/redis/evaluator/key_rows/names.ts";

const PROBLEMS_SHOWN_MAX = 20;
/** Each write on its way holds its row; more of them than this make nothing faster. */
const CONCURRENCY_MAX = 10_000;
/** Single rows that are stored together, for each write that may be on its way, and their bytes. */
const ROWS_PER_WRITE = 64;
const TOGETHER_BYTES = 2 * 1024 * 1024;
/** An import ends when so many writes in a row failed, times those on their way: the table is not served. */
const FAILED_TURNS_MAX = 3;

interface Problem {
  /** Absent: there is only one. */
  readonly file?: string;
  readonly line: number;
  readonly problem: string;
}

/** What an import has done so far. */
class ImportState {
  rows = 0;
  failed = 0;
  /** Rows whose end has passed. */
  ended = 0;
  /** Bytes of the file that were read. */
  position = 0;
  /** What the numbers of its records count. */
  unit: "line" | "row" = "line";
  shouldStop = false;
  /** So many failed writes in a row that the rest was not tried. */
  hasGivenUp = false;
  /** A server has said that it does not know rows that come together. */
  isOneByOne = false;
  /** Why the file could not be read to its end. */
  unread = "";
  /** The last line that was stored. */
  lastLine = 0;
  /** The file that is read, if there are several. */
  file = "";
  readonly problems: Problem[] = [];
  /** Writes on their way at the same time. */
  readonly width: number;
  readonly #failedInARowMax: number;
  #failedInARow = 0;

  /** Present for a Redis table. */
  redis: KeyImport | undefined;
  /** Present for a table that does not allow Redis collections. */
  notice: CollectionNotice | undefined;

  constructor(width: number) {
    this.width = width;
    this.#failedInARowMax = FAILED_TURNS_MAX * width;
  }

  begin(file: string): void {
    this.file = file;
    this.position = this.lastLine = 0;
  }

  succeed(line: number, rows: number): void {
    this.rows += rows;
    this.lastLine = Math.max(this.lastLine, line);
    this.#failedInARow = 0;
  }

  failWrite(line: number, error: unknown, file = this.file): void {
    this.fail(line, messageOf(error), file);
    // That a row is too large, say, tells nothing about the next one.
    if (isInvalid(error)) return;
    if (++this.#failedInARow >= this.#failedInARowMax) this.hasGivenUp = this.shouldStop = true;
  }

  fail(line: number, problem: string, file = this.file): void {
    this.failed++;
    if (this.problems.length === PROBLEMS_SHOWN_MAX) return;
    this.problems.push(file === "" ? { line, problem } : { file, line, problem });
  }
}

/** import. */
export const IMPORT_COMMAND: Command = {
  name: "import",
  hasValues: true,
  isLong: true,
  changes: true,
  group: "bulk",
  brief: "Import rows from a JSON, CSV or Parquet file",
  details: [
    "JSON input has one object per line, or an array of objects, such as",
    '{"hash_key":"h","sort_key":"s","value":"v","ttl":60}. sort_key and ttl are optional, and',
    'binary data is written as {"base64":"..."}.',
    "CSV input has the columns hash_key,sort_key,value,ttl: in any order with a header line, or in",
    "this order without one. A title may precede them. Fields are separated by commas, semicolons,",
    "tabs or |. Text between tabs is literal, unless --dialect specifies quotes or escapes.",
    "With --key, a file with other columns is imported as one row per cell.",
    "Parquet input has the same columns, as text or binary, and expire_ts as export writes it. A",
    "subdirectory such as day=2026-01-01 adds the column day to its files.",
    "JSON and CSV may be compressed with gzip or zstd. The format and the compression are",
    "detected from the content. Invalid bytes in the text stop the import.",
    "Rows expire at expires_at, as export writes it, or after ttl seconds. Other rows never",
    "expire.",
    "An invalid line is reported with its number, and the other lines are still imported. If",
    "writes keep failing, the import stops and reports the line from which nothing was written",
    "(nothing_from_line with --json); lines just before it may also have failed. It is safe to",
    "import a file again, because rows are overwritten.",
    "In a Redis table, every key of the file replaces the table's key as a whole. A collection whose",
    "rows are incomplete is reported and not imported.",
    "See docs/develop/import-export.md and docs/operate/redis-tables.md.",
  ],
  examples: [
    "import rows.jsonl",
    "import rows.csv -c 32 --stop_on_error",
    "import customers.csv --key id  # (101, name) => Ada, (101, email) => ada@example.org, ...",
    "import features.parquet --columns user_id=hash_key,features=value",
    "import copy.tsv --dialect postgres",
    "import old.csv --encoding windows-1252 --ignore_columns remarks",
  ],
  positionals: [
    argument("<file>", "file", "Input file or directory; - for standard input", {
      content: { name: "rows", brief: "The rows, as JSON or CSV text" },
    }),
  ],
  flags: [
    option("-f, --format", "text", "File format", {
      choices: READ_FORMATS,
      default: "detected from the content",
    }),
    option("--encoding", "text", "Text encoding, such as windows-1252 or gb18030", {
      default: "UTF-8, or UTF-16 with a byte-order mark",
    }),
    option("--separator", "text", "CSV field separator, such as ',' or \\t", {
      default: "detected from the first lines",
    }),
    option("--dialect", "text", "How CSV fields are quoted or escaped; plain is literal text", {
      choices: DIALECTS,
      default: "plain between tabs, otherwise csv",
    }),
    option(
      "-k, --key",
      "text",
      "Column that holds the hash key; every other cell becomes a row, with its column name as sort key",
    ),
    option(
      "--no_header",
      "bool",
      "Treat the first line as data; two columns are hash_key and value",
    ),
    option("--columns", "text", "Map the file's column names, as in user=hash_key,features=value"),
    option("--ignore_columns", "text", "Comma-separated columns to skip; may be repeated"),
    option(
      "--default_ttl",
      "bool",
      "Apply the table's default_ttl to rows that have no expiry time",
    ),
    option(
      "-c, --concurrency",
      "int",
      "Maximum number of concurrent writes; up to 64 times as many for single-row writes",
      { default: "128" },
    ),
    option("--unfinished", "bool", "Accept a Spark output directory that has no _SUCCESS file"),
    option("--stop_on_error", "bool", "Stop at the first invalid line or failed write"),
    option(
      "--database",
      "int",
      "Import hash_key and value as the name and value of a Redis string in this database",
    ),
    option(
      "--stored",
      "bool",
      "In a Redis table, accept rows without a sort key that Redis clients would not find",
    ),
    option("--repair", "bool", "Import the remaining elements of inconsistent Redis collections"),
  ],
  needsTable: true,
  async run(context, args) {
    const width = boundedInt(args, "concurrency", 1, CONCURRENCY_MAX) ?? 128;
    const options = readOptions(args);
    await context.admin.tableConfig(context.table.name);
    const path = args.needText("file");
    const folder = context.io.filesIn?.(path, args.has("unfinished"));
    const files = folder ?? [{ path, columns: [] }];
    const state = await startImport(context, args, width);
    using _keys = state.redis;
    const startedAt = performance.now();
    for (const file of files) {
      state.begin(folder === undefined ? "" : file.path);
      await importFile(
        context,
        args,
        file.path,
        { ...options, folderColumns: file.columns },
        state,
      );
      if (state.shouldStop || state.unread !== "" || context.signal.aborted) break;
    }
    if (!state.hasGivenUp && !context.signal.aborted) {
      await state.redis?.finish(!state.shouldStop && state.unread === "");
    }
    report(context, state, (performance.now() - startedAt) / 1000);
  },
};

/** @throws {UsageProblem} If the flags do not fit the table */
async function startImport(
  context: Context,
  args: Args,
  concurrency: number,
): Promise<ImportState> {
  const { cluster, tableName } = context;
  const settings = await settingsOf(cluster, tableName) ?? new Map<string, string>();
  const layout = redisLayoutOf(settings);
  const state = new ImportState(concurrency);
  if (!layout?.hasCollections) state.notice = new CollectionNotice(context, cluster, tableName);
  const flag = ["database", "repair"].find((name) => args.has(name));
  if (flag !== undefined && layout === undefined) throw notRedis(context, `--${flag}`);
  if (flag !== undefined && args.has("key")) {
    throw new UsageProblem(`--${flag} cannot be combined with --key`);
  }
  if (layout === undefined) return state;
  if (args.has("key")) {
    context.warn("--key writes rows with sort keys, which Redis clients do not see");
  } else if (context.compression !== "none") {
    context.warn("--zstd does not compress Redis keys, which include all rows without a sort key");
  }
  const defaultTtl = args.has("default_ttl") ? parseTableEnvs(settings).defaultTtlSeconds : 0;
  const options = {
    layout,
    concurrency,
    defaultTtl,
    database: databaseOf(args),
    repairs: args.has("repair"),
    keepsHashKeys: args.has("stored"),
  };
  state.redis = new KeyImport(context, state, options);
  return state;
}

type Records = AsyncIterable<FileRecord> | Iterable<FileRecord>;

/** Stores the rows of one file. */
async function importFile(
  context: Context,
  args: Args,
  path: string,
  options: ReadOptions,
  state: ImportState,
): Promise<void> {
  const { table } = context;
  // The cluster time comes with the routes.
  await table.loadRoutes();
  const source = await context.io.openFile(path);
  const progress = context.progress(source.size);
  const { records, notes, unit } = await openRows(
    counting(source.chunks, state),
    options,
    source.file === undefined ? undefined : countingFile(source.file, state),
  );
  state.unit = unit;
  // Verifying the checksum of a Parquet file is no progress.
  if (unit === "row") state.position = 0;
  for (const note of notes) context.note(state.file === "" ? note : `"${path}": ${note}`);
  const stopOnError = args.has("stop_on_error");
  const endless = args.has("default_ttl") ? 0 : ENDLESS;
  const mayGoOn = () => {
    if (stopOnError && state.failed > 0) state.shouldStop = true;
    if (state.shouldStop || context.signal.aborted) return false;
    progress.update(state.position, state.rows);
    return true;
  };
  const failReading = (error: unknown) => {
    state.unread = messageOf(error);
  };
  const storeEach = async (some: Records) => {
    for await (const record of some) {
      await storeRecord(table, record, state, endless);
      if (!mayGoOn()) return;
    }
  };
  // The workers share one iterator, which hands each record to exactly one of them.
  const storeAll = (some: Records) =>
    Promise.all(Array.from({ length: state.width }, () => storeEach(some).catch(failReading)));
  // One group after the other: of equal keys the last one stays.
  const storeGroups = async () => {
    for await (const read of readAhead(records, (record) => shareOf(record, state.width))) {
      const bad = stopOnError ? read.findIndex(({ problem }) => problem !== "") : -1;
      const all = bad < 0 ? read : read.slice(0, bad + 1);
      await state.notice?.check(all.flatMap(({ rows }) => rows));
      const group = await state.redis?.take(all) ?? all;
      if (!(await storeTogether(table, group, state, endless))) await storeAll(group.values());
      if (!mayGoOn()) return;
    }
  };
  // A line with a key column is stored whole or not at all, so it goes alone.
  if (options.key === undefined) await storeGroups().catch(failReading);
  else await storeAll(records);
  progress.clear();
}

/** How much a record takes of what is stored together; 1 = all. */
function shareOf({ rows: [row] }: FileRecord, width: number): number {
  const bytes = row === undefined ? 0 : row.hashKey.length + row.sortKey.length + row.value.length;
  return Math.max(1 / (width * ROWS_PER_WRITE), bytes / TOGETHER_BYTES);
}

/** Stores single rows with few requests. @returns False if each is to be stored alone, which tells what is wrong */
async function storeTogether(
  table: Table,
  records: readonly FileRecord[],
  state: ImportState,
  endless: number,
): Promise<boolean> {
  if (records.length === 1 || state.isOneByOne) return false;
  const batch: BatchRow[] = [];
  const stored: number[] = [];
  const others: FileRecord[] = [];
  for (const record of records) {
    const [row] = record.rows;
    const ttl = row === undefined ? undefined : ttlOf(table, row, endless);
    if (row === undefined || ttl === undefined) {
      others.push(record);
      continue;
    }
    const { hashKey, sortKey, value } = row;
    batch.push({ hashKey, sortKey, value, ttl });
    stored.push(record.line);
  }
  try {
    if (batch.length > 0) await table.batchSet(batch);
  } catch (error) {
    state.isOneByOne = error instanceof StoreError && error.code === Err.HANDLER_NOT_FOUND;
    return false;
  }
  for (const line of stored) state.succeed(line, 1);
  // They are only counted.
  for (const record of others) await storeRecord(table, record, state, endless);
  return true;
}

/** Life of a row; `undefined` = it is over. */
function ttlOf(table: Table, { expiresAt, ttl }: FileRow, endless: number): number | undefined {
  return expiresAt > 0 ? lifeUntil(expiresAt, table.now()) : ttl || endless;
}

/** The TTL of a row that lives for ever, also in a table that gives others an end. */
const ENDLESS = Infinity;

/** @throws {UsageProblem} */
function readOptions(args: Args): ReadOptions {
  const [separator, encoding] = [args.text("separator"), args.text("encoding")];
  if (separator !== undefined && [...separator].length !== 1) {
    throw new UsageProblem(`--separator is "${separator}", expected one character`);
  }
  const listed = (name: string) => args.all(name).flatMap(({ text }) => text.split(","));
  let renamed: ReturnType<typeof renamesOf>;
  try {
    renamed = renamesOf(listed("columns"));
  } catch (error) {
    throw new UsageProblem(`--columns: ${(error as Error).message}`);
  }
  try {
    new TextDecoder(encoding);
  } catch {
    throw new UsageProblem(`--encoding is "${encoding}", expected e.g. windows-1252, utf-16le`);
  }
  return {
    format: args.text("format") as ReadFormat | undefined,
    encoding,
    separator,
    dialect: args.text("dialect") as Dialect | undefined,
    key: args.text("key"),
    hasNoHead: args.has("no_header"),
    ignored: listed("ignore_columns"),
    renamed,
  };
}

async function* counting(
  chunks: AsyncIterable<Uint8Array>,
  state: ImportState,
): AsyncGenerator<Uint8Array, void> {
  for await (const chunk of chunks) {
    state.position += chunk.length;
    yield chunk;
  }
}

/** Columns are read one after the other, and some of them more than once. */
function countingFile(file: PlacedFile, state: ImportState): PlacedFile {
  return {
    size: file.size,
    async read(offset, length) {
      const bytes = await file.read(offset, length);
      state.position = Math.min(file.size, state.position + bytes.length);
      return bytes;
    },
  };
}

async function storeRecord(
  table: Table,
  { line, rows, problem }: FileRecord,
  state: ImportState,
  endless: number,
): Promise<void> {
  if (problem !== "") return state.fail(line, problem);
  const [first] = rows;
  if (first === undefined) return;
  const ttl = ttlOf(table, first, endless);
  if (ttl === undefined) return void (state.ended += rows.length);
  try {
    const cells = rows.map(({ sortKey, value }) => ({ sortKey, value }));
    // Any table can hold Redis strings, which may exceed the limit of a write.
    const mayBeLarge = state.redis !== undefined || headName(first) !== undefined;
    if (rows.length > 1) await table.multiSet(first.hashKey, cells, { ttl });
    else if (mayBeLarge) await setRow(table, first, ttl);
    else await table.set(first.hashKey, first.sortKey, first.value, { ttl });
    state.succeed(line, rows.length);
  } catch (error) {
    state.failWrite(line, error);
  }
}

/** Problems in words, each once, with the lines that have it. */
function problemTexts(problems: readonly Problem[], unit: string): string[] {
  const name = unit.charAt(0).toUpperCase() + unit.slice(1);
  const lines = new Map<string, { readonly problem: Problem; readonly lines: number[] }>();
  for (const problem of problems) {
    const key = `${problem.file ?? ""}\n${problem.problem}`;
    const same = lines.get(key);
    if (same === undefined) lines.set(key, { problem, lines: [problem.line] });
    else same.lines.push(problem.line);
  }
  return [...lines.values()].map(({ problem: { file, problem }, lines: [line, ...others] }) => {
    const where = others.length === 0
      ? `${name} ${line}`
      : `${name}s ${[line, ...others].join(", ")}`;
    return `${file === undefined ? "" : `"${file}": `}${where}: ${problem}`;
  });
}

function report(context: Context, state: ImportState, seconds: number): void {
  const { rows, failed, problems, ended, unread, unit } = state;
  if (state.file === "") problems.sort((a, b) => a.line - b.line);
  for (const text of problemTexts(problems, unit)) context.note(text);
  if (failed > problems.length) context.note(`... and ${failed - problems.length} more`);
  context.isNegative = failed > 0 || unread !== "" || context.signal.aborted;
  const rate = seconds > 0 ? Math.round(rows / seconds) : rows;
  const keys = state.redis?.keys;
  const rest = (keys === undefined ? "" : ` (${counted(keys, "Redis key")})`) +
    (failed > 0 ? `, ${counted(failed, unit)} failed` : "") +
    (ended > 0 ? `, ${ended} had expired` : "");
  const from = state.lastLine + 1;
  const where = state.file === "" ? "" : ` of "${state.file}"`;
  const ending = context.signal.aborted
    ? ", interrupted"
    : unread !== ""
    ? `, the rest${where} cannot be read: ${unread}`
    : state.hasGivenUp
    ? `, stopped early: rows from ${unit} ${from}${where} onward may not have been stored`
    : "";
  const value = {
    rows,
    ...keys !== undefined && { keys },
    failed,
    ended,
    seconds: Math.round(seconds * 1000) / 1000,
    problems: problems as unknown as Json,
    ...(unread === "" ? {} : { unread }),
    ...(where === "" || ending === "" ? {} : { ended_in: state.file }),
    ...(state.hasGivenUp ? { nothing_from_line: from } : {}),
  };
  context.answer(value, `${counted(rows, "row")} stored${rest}${ending} (${rate} rows/s)`);
}
