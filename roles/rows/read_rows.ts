// Files of rows, as export writes them and as people and other programs have them: JSON, CSV, Parquet or what ldb prints, found from what
// the file begins with. Every record is a row, rows of one hash key, or a problem with its line: nothing is left out
// without a word.

import { messageOf } from "../../src/base/errors.ts";
import { ambiguityOf, type CsvLayout, csvLayout, type CsvOptions } from "./csv_layout.ts";
import { csvRecords, unescaped } from "./csv_records.ts";
import {
  checkFolderColumns,
  type FieldOptions,
  type FileRecord,
  type FileRow,
  isSameName,
  keyColumns,
  type PlacedFile,
  rowsOf,
  rowsReader,
} from "./fields.ts";
import { jsonFields, jsonParts, looksLikeJson, plainRow } from "./json_text.ts";
import { ldbRecords, looksLikeLdb } from "./ldb_rows.ts";
import { openText, type TextSource } from "./text_source.ts";
import { CSV_HEAD } from "./write_rows.ts";

/** Formats that are written, too, by name. */
export const FORMATS = ["jsonl", "csv", "parquet"] as const;
export type Format = (typeof FORMATS)[number];
/** All that are read. */
export const READ_FORMATS = [...FORMATS, "ldb"] as const;
export type ReadFormat = (typeof READ_FORMATS)[number];

/** What is said of a file; the rest is found. */
export interface ReadOptions extends CsvOptions {
  readonly format?: ReadFormat | undefined;
  readonly encoding?: string | undefined;
}

/** A file that has been looked at. */
export interface RowFile {
  readonly records: AsyncGenerator<FileRecord, void>;
  /** The same, as many at a time as the file brings: for a reader that reads it alone. */
  readonly batches: AsyncGenerator<readonly FileRecord[], void>;
  /** What the numbers of its records count. */
  readonly unit: "line" | "row";
  /** For people: how it is read, where no option says so. */
  readonly notes: readonly string[];
}

/**
 * @param file The same bytes as `chunks`; absent = it is a pipe, which cannot be Parquet.
 * @throws {Error} If it can be read in several ways, with the option that decides
 */
export async function openRows(
  chunks: AsyncIterable<Uint8Array>,
  options: ReadOptions = {},
  file?: PlacedFile,
): Promise<RowFile> {
  if (file !== undefined && await isParquet(file, options)) {
    await chunks[Symbol.asyncIterator]().return?.();
    const { openParquet } = await import("./parquet_read.ts");
    const { batches, notes } = await openParquet(file, options);
    return rowFile(batches, "row", notes);
  }
  checkFolderColumns(options);
  const source = await openText(chunks, options.encoding);
  const { head } = source;
  const found = looksLikeJson(head) ? "jsonl" : looksLikeLdb(head) ? "ldb" : "csv";
  const format = options.format ?? found;
  if (format === "parquet") throw new Error("The input is not a Parquet file, or is a pipe");
  if (format === "ldb") return rowFile(ldbRecords(source), "line");
  if (format === "jsonl") return rowFile(jsonRecords(source, options), "line");
  const layout = csvLayout(source, options);
  return rowFile(csvRows(source, layout, options), "line", layout.notes);
}

function rowFile(
  batches: RowFile["batches"],
  unit: RowFile["unit"],
  notes: readonly string[] = [],
): RowFile {
  return { records: singly(batches), batches, unit, notes };
}

async function isParquet(file: PlacedFile, { format }: ReadOptions): Promise<boolean> {
  if (format !== undefined) return format === "parquet";
  return /^PAR[1E]/.test(String.fromCharCode(...await file.read(0, 4)));
}

async function* singly(
  batches: AsyncIterable<readonly FileRecord[]>,
): AsyncGenerator<FileRecord, void> {
  for await (const batch of batches) yield* batch;
}

function recordOf(line: number, read: () => FileRow[]): FileRecord {
  try {
    return { line, rows: read(), problem: "" };
  } catch (error) {
    return badRecord(line, messageOf(error));
  }
}

function badRecord(line: number, problem: string): FileRecord {
  return { line, rows: [], problem };
}

async function* jsonRecords(
  source: TextSource,
  options: FieldOptions,
): AsyncGenerator<readonly FileRecord[], void> {
  const { key, renamed, isVersioned, folderColumns = [], ignored = [] } = options;
  const isPlain = key === undefined && !isVersioned && (renamed?.size ?? 0) === 0 &&
    folderColumns.length === 0 && ignored.length === 0;
  const read = (text: string) => {
    const row = isPlain ? plainRow(text) : undefined;
    if (row !== undefined) return [row];
    const { names, cells } = jsonFields(text, options);
    return rowsOf(names, cells, options);
  };
  for await (const parts of jsonParts(source)) {
    yield parts.map(({ line, text, problem }) =>
      problem !== "" ? badRecord(line, problem) : recordOf(line, () => read(text))
    );
  }
}

/** As spreadsheets save long numbers: 2.4848E+17 stands for each of a million identifiers. */
const SHORTENED = /^-?\d([.,]\d+)?E\+\d\d$/;

async function* csvRows(
  source: TextSource,
  layout: CsvLayout,
  options: CsvOptions,
): AsyncGenerator<readonly FileRecord[], void> {
  const { style, names, headLine, lost } = layout;
  yield lost.map(({ line, problem }) => badRecord(line, problem));
  // Excel would have saved an export with \r\n.
  const isExport = source.head.startsWith(`${CSV_HEAD.replaceAll(",", style.separator)}\n`);
  const suspectKeys = isExport ? [] : keyColumns(names, options);
  const rowsFrom = rowsReader(names, options);
  const read = (fields: readonly string[]): FileRow[] => {
    for (const at of suspectKeys) {
      if (!SHORTENED.test(fields[at] ?? "")) continue;
      throw new Error(
        `The key ${fields[at]} has lost its last digits in a spreadsheet: format the column as ` +
          "text there. If the key is right, import it from JSON",
      );
    }
    return rowsFrom(style.dialect === "postgres" ? fields.map(unescaped) : fields);
  };
  for await (const batch of csvRecords(source.chunks, style)) {
    const records: FileRecord[] = [];
    for (const record of batch) {
      const { line, fields, problem } = record;
      if (line <= headLine) continue;
      const ambiguity = ambiguityOf(record, style, options);
      if (ambiguity !== undefined) {
        yield records;
        throw new Error(`${ambiguity}. Then read the whole file again`);
      }
      if (problem !== "") records.push(badRecord(line, problem));
      else if (!isNoRow(fields, layout)) records.push(recordOf(line, () => read(fields)));
    }
    yield records;
  }
}

/** An empty row of a spreadsheet, or the head line of a file that was put behind another one. */
function isNoRow(fields: readonly string[], { names, head }: CsvLayout): boolean {
  // In a file that export wrote, all fields are empty for the row whose keys and value are.
  if (fields.every((field) => field.trim() === "")) return !names.includes("hash_key_base64");
  return fields.length === head.length && fields.every((field, i) => isSameName(field, head[i]!));
}
