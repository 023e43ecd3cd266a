// Files of rows, as export writes them and as people and other programs have them: JSON, CSV, Parquet or what ldb prints, found from what
// the file begins with. Every record is a row, rows of one hash key, or a problem with its line: nothing is left out
// without a word.

import { messageOf } from "../../src/base/errors.ts";
import { type CsvLayout, csvLayout, type CsvOptions } from "./csv_layout.ts";
import { CsvRecord } from "./csv_record.ts";
import {
  checkFolderColumns,
  type FieldOptions,
  type FileRecord,
  type FileRow,
  isSameName,
  type PlacedFile,
  rowsOf,
} from "./fields.ts";
import { jsonFields, jsonParts, looksLikeJson, plainRow } from "./json_text.ts";
import { ldbRecords, looksLikeLdb } from "./ldb_rows.ts";
import {
  linesOf,
  OPEN_FIELD_MAX,
  openText,
  type TextLine,
  type TextSource,
} from "./text_source.ts";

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
  const begin = new TextDecoder(source.encoding).decode(source.head);
  const found = looksLikeJson(begin) ? "jsonl" : looksLikeLdb(begin) ? "ldb" : "csv";
  const format = options.format ?? found;
  if (format === "parquet") throw new Error("The input is not a Parquet file, or is a pipe");
  if (format === "ldb") return rowFile(ldbRecords(source), "line");
  if (format === "jsonl") return rowFile(jsonRecords(source, options), "line");
  const layout = csvLayout(source, options);
  return rowFile(csvRecords(source, layout, options), "line", layout.notes);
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

async function* csvRecords(
  source: TextSource,
  layout: CsvLayout,
  options: FieldOptions,
): AsyncGenerator<readonly FileRecord[], void> {
  yield layout.lost.map(({ line, problem }) => badRecord(line, problem));
  const reader = new CsvReader(layout, options);
  let line = 0;
  for await (const lines of linesOf(source)) {
    const records: FileRecord[] = [];
    for (const read of lines) {
      if (++line <= layout.headLine) continue;
      const record = reader.take(read, line);
      if (record !== undefined) records.push(record);
      if (reader.openLength > OPEN_FIELD_MAX) break;
    }
    yield records;
    if (reader.openLength > OPEN_FIELD_MAX) break;
  }
  if (reader.openLength < 0) return;
  const extent = line > reader.line ? "; nothing from this line onward was stored" : "";
  yield [badRecord(reader.line, `A closing quote is missing${extent}`)];
}

/** As spreadsheets save long numbers: 2.4848E+17 stands for each of a million identifiers. */
const SHORTENED = /^-?\d([.,]\d+)?E\+\d\d$/;

/** Makes records of the lines of a CSV file. */
class CsvReader {
  /** Where the record that is read began. */
  line = 0;
  readonly #layout: CsvLayout;
  readonly #options: FieldOptions;
  /** Where keys stand. */
  readonly #keys: readonly number[];
  #record: CsvRecord;
  #problem = "";

  constructor(layout: CsvLayout, options: FieldOptions) {
    this.#layout = layout;
    this.#options = options;
    const { key } = options;
    const isKey = (name: string) =>
      key === undefined ? /^(hash|sort)_key$/.test(name) : isSameName(name, key);
    this.#keys = layout.names.flatMap((name, at) => isKey(name) ? [at] : []);
    this.#record = new CsvRecord(layout.style);
  }

  /** Characters of a field that has not ended; below 0: none is open. */
  get openLength(): number {
    return this.#record.isOpen ? this.#record.openLength : -1;
  }

  /** @returns The record that ends with this line, if one does */
  take({ text, problem }: TextLine, line: number): FileRecord | undefined {
    if (!this.#record.isOpen) {
      if (text.trim() === "" && problem === "") return undefined;
      this.line = line;
    }
    this.#problem ||= problem;
    this.#record.take(text);
    if (this.#record.isOpen) return undefined;
    const { fields, problem: flaw } = this.#record;
    const extent = line > this.line ? ` (the record continues to line ${line})` : "";
    const bad = this.#problem || flaw;
    this.#record = new CsvRecord(this.#layout.style);
    this.#problem = "";
    if (bad !== "") return badRecord(this.line, bad + extent);
    const { names } = this.#layout;
    if (this.#isNoRow(fields)) return undefined;
    const short = this.#keys.map((at) => fields[at] ?? "").find((key) => SHORTENED.test(key));
    if (short !== undefined) {
      return badRecord(
        this.line,
        `The key ${short} has lost its last digits in a spreadsheet: format the column as text ` +
          "there",
      );
    }
    return recordOf(this.line, () => rowsOf(names, fields, this.#options));
  }

  /** An empty row of a spreadsheet, or the head line of a file that was put behind another one. */
  #isNoRow(fields: readonly string[]): boolean {
    const { names, head } = this.#layout;
    // In a file that export wrote, all fields are empty for the row whose keys and value are.
    if (fields.every((field) => field.trim() === "")) return !names.includes("hash_key_base64");
    return head.length > 0 && fields.length === head.length &&
      fields.every((field, i) => isSameName(field, head[i]!));
  }
}
