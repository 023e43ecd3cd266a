// Commands on all rows of a table at once; export is here, the others have files of their own.

import { counted } from "../../../src/base/format.ts";
import type { FullScanOptions, TableRow } from "../../../src/client/mod.ts";
import { type Format, FORMATS } from "../../rows/read_rows.ts";
import { CSV_HEAD, writeRow } from "../../rows/write_rows.ts";
import { type ExportForm, exportFormOf } from "../../rows/export_names.ts";
import { compressedSink } from "../compressed_sink.ts";
import { UsageProblem } from "../words.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, type Flag, option } from "../declare.ts";
import { isFolder, type TextSink } from "../io.ts";
import { endOf, lifeLeft } from "../life.ts";
import { COPY_COMMANDS } from "./copy.ts";
import { COUNT_COMMAND } from "./count.ts";
import { IMPORT_COMMAND } from "./import.ts";
import { TOP_ROWS_COMMAND } from "./top_rows.ts";
import { CHECK_KEYS_COMMAND } from "./check_keys.ts";
import { exportedRows } from "../redis/key_export.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { KeyFailures } from "../redis/key_report.ts";

/** How rows are written. */
export const FORMAT: Flag = option("-f, --format", "text", "File format", {
  choices: FORMATS,
  default: "from the file extension, otherwise jsonl",
});

/** For {@link writeRows}. */
export const TEXT: Flag = option(
  "--text",
  "bool",
  "Parquet: write text columns instead of binary ones; fails at a row that is not text",
);

const exportCommand: Command = {
  name: "export",
  hasValues: true,
  isLong: true,
  group: "bulk",
  brief: "Export all rows of the table to a file",
  details: [
    "An export is not a snapshot: rows written while it runs may or may not be included. The",
    "output goes to FILE.*.part, which replaces FILE once it is complete. expires_at is a row's",
    "expiry time in Unix seconds, and ttl is its remaining TTL.",
    "The name selects the format (.jsonl, .csv, .tsv or .parquet) and the compression (.gz or .zst).",
    "In CSV, text that a spreadsheet would treat as a formula is written to the base64 columns.",
    "Parquet is meant for analytics. If FILE is a directory or ends with /, each partition is",
    "written to its own file, DIR/TABLE/partition=N/part-00000.parquet.",
    "See docs/develop/import-export.md.",
  ],
  examples: [
    "export rows.jsonl",
    "export rows.csv.gz",
    "export - -f csv  # for a pipe: pegasus shell -e ... | xz",
    "export rows.parquet --text",
    "export lake/ -f parquet  # duckdb -c \"from 'lake/**/*.parquet'\"",
  ],
  result: "bytes",
  positionals: [
    argument("<file>", "file", "Output file, which is overwritten; - for standard output", {
      isResult: true,
    }),
  ],
  flags: [
    FORMAT,
    TEXT,
    option("--parallel", "int", "Number of partitions to read in parallel", { default: "4" }),
  ],
  needsTable: true,
  async run(context, args) {
    const { table } = context;
    const { format } = formOf(args);
    const { partitionCount } = await context.admin.tableConfig(table.name);
    const total = context.output.progress() !== undefined
      ? await context.unlessInterrupted(table.fullScan({ stored: true }).count())
      : 0;
    const parallel = args.int("parallel") ?? 4;
    const path = args.needText("file");
    const layout = await layoutOf(context.cluster, table.name);
    const failures = new KeyFailures(context);
    const scan: ScanRows = (options) =>
      layout === undefined
        ? table.fullScan({ ...options, returnExpireTs: true }).batches()
        : exportedRows(layout, options, failures);
    const rows = format === "parquet" && (path.endsWith("/") || isFolder(path))
      ? await writeFolder(context, args, total, scan, { partitionCount, parallel })
      : await writeRows(context, args, total, scan({ parallel }));
    const inconsistent = failures.count;
    const rest = inconsistent === 0 ? "" : `, with ${counted(inconsistent, "inconsistent key")}`;
    const result = { rows, file: path, ...inconsistent > 0 && { inconsistent } };
    context.answerFile(path, result, `${counted(rows, "row")} written to ${path}${rest}`);
  },
};

type ScanRows = (options: FullScanOptions) => AsyncIterable<readonly TableRow[]>;

/** @throws {UsageProblem} If the file cannot have the format or compression that its name says */
function formOf(args: Args): ExportForm {
  const form = exportFormOf(args.needText("file"), args.text("format") as Format | undefined);
  if (typeof form === "string") throw new UsageProblem(form);
  return form;
}

/** Writes the table as a folder of Parquet files. @returns How many rows there were. */
async function writeFolder(
  context: Context,
  args: Args,
  total: number,
  scan: ScanRows,
  { partitionCount, parallel }: { readonly partitionCount: number; readonly parallel: number },
): Promise<number> {
  const { ParquetFolder } = await import("../../rows/parquet_folder.ts");
  const { table } = context;
  const folder = await ParquetFolder.open(args.needText("file"), table.name);
  const progress = context.progress(total, folder.path);
  let rows = 0;
  let next = 0;
  let isOver = false;
  const read = async function* (partition: number) {
    for await (const batch of scan({ partitions: [partition] })) {
      yield batch;
      rows += batch.length;
      progress.update(rows, rows);
      if (!isOver && !context.signal.aborted) continue;
      throw new Error(`Interrupted: "${folder.path}" is incomplete`);
    }
  };
  const worker = async () => {
    while (next < partitionCount) {
      const partition = next++;
      const about = { table: table.name, partition: String(partition) };
      await folder.write(partition, read(partition), { isText: args.has("text"), about });
    }
  };
  try {
    await Promise.all(Array.from({ length: Math.min(parallel, partitionCount) }, worker));
    await folder.complete();
  } finally {
    // What others still write ends with them.
    isOver = true;
    progress.clear();
  }
  return rows;
}

/** Takes rows in a format. */
interface RowWriter {
  add(rows: readonly TableRow[]): Promise<void>;
  finish(): Promise<void>;
}

async function openWriter(context: Context, args: Args, sink: TextSink): Promise<RowWriter> {
  const { format, separator } = formOf(args);
  if (format === "parquet") {
    const { ParquetFile } = await import("../../rows/parquet_write.ts");
    const table = context.state.tableName ?? "";
    const about: Record<string, string> = table === "" ? {} : { table };
    return new ParquetFile((bytes) => sink.write(bytes), { isText: args.has("text"), about });
  }
  if (format === "csv") await sink.write(`${CSV_HEAD.replaceAll(",", separator)}\n`);
  return {
    async add(rows) {
      let text = "";
      for (const { hashKey, sortKey, value, expireTs = 0 } of rows) {
        const [ttl, expiresAt] = [lifeLeft(expireTs), endOf(expireTs)];
        text += `${writeRow({ hashKey, sortKey, value, ttl, expiresAt }, format, separator)}\n`;
      }
      await sink.write(text);
    },
    finish: () => Promise.resolve(),
  };
}

/**
 * Writes rows into the file of a command, which is replaced when the new one is whole.
 *
 * @param total Rows that are expected, 0 = unknown.
 * @returns How many there were.
 */
export async function writeRows(
  context: Context,
  args: Args,
  total: number,
  batches: AsyncIterable<readonly TableRow[]>,
): Promise<number> {
  const path = args.needText("file");
  const progress = context.progress(total, path);
  let rows = 0;
  const { compression, warning } = formOf(args);
  if (warning !== undefined) context.warn(warning);
  const file = await context.io.createFile(path);
  const sink = compression === undefined ? file : compressedSink(file, compression);
  try {
    const writer = await openWriter(context, args, sink);
    for await (const batch of batches) {
      // With --json, an error must not follow the rows on standard output.
      context.hasAnswered ||= path === "-";
      await writer.add(batch);
      rows += batch.length;
      progress.update(rows, rows);
      if (context.signal.aborted) throw new Error(`Interrupted; ${path} is unchanged`);
    }
    await writer.finish();
    await sink.close();
  } catch (error) {
    // What went wrong first is what is to be told.
    await sink.discard().catch(() => {});
    throw error;
  } finally {
    progress.clear();
  }
  return rows;
}

/** See the file comment. */
export const BULK_COMMANDS: readonly Command[] = [
  IMPORT_COMMAND,
  exportCommand,
  ...COPY_COMMANDS,
  COUNT_COMMAND,
  TOP_ROWS_COMMAND,
  CHECK_KEYS_COMMAND,
];
