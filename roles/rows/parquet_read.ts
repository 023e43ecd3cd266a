// Rows of a Parquet file of any program; the only importer of hyparquet, and loaded only when it is used. Invariants:
// what is held in memory is bounded by the file's pages, not by its size; a row that cannot be is a problem with its
// number and column, and a file that cannot be read to its end says from which row on.

import {
  type ColumnMetaData,
  type FileMetaData,
  parquetMetadataAsync,
  parquetScan,
  type SchemaElement,
} from "hyparquet";
import { messageOf } from "../../src/base/errors.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import {
  absentColumns,
  absentKey,
  type Cell,
  type FieldOptions,
  fieldsNamed,
  type FileRecord,
  type FileRow,
  isSameName,
  keyColumns,
  lifeOf,
  missingColumns,
  NO_FIELD,
  type PlacedFile,
  rowsOf,
  uselessColumns,
  VERSION,
  versionOf,
} from "./fields.ts";
import { decompressLz4, decompressLz4Raw } from "./lz4.ts";
import { cellReader, keyReader, momentsOf, type ReadCell } from "./parquet_cells.ts";
import { BLANK_CHECKSUM, verifyChecksum } from "./parquet_checksum.ts";
import { parquetCodecs } from "./parquet_codecs.ts";

/** See the file comment. */
export interface ParquetRows {
  /** As the file says. */
  readonly rows: number;
  readonly batches: AsyncGenerator<readonly FileRecord[], void>;
  /** For people: what was left out unasked. */
  readonly notes: readonly string[];
}

/** What a file begins and ends with. */
const MAGIC = "PAR1";
/** The same of one that is encrypted. */
const MAGIC_ENCRYPTED = "PARE";
/** Bytes of one step through a row group, as they are without compression. */
const STEP_BYTES = 32 * 1024 * 1024;
const STEP_ROWS_MAX = 65_536;

const decompressors = {
  ...parquetCodecs().decompressors,
  LZ4: decompressLz4,
  LZ4_RAW: decompressLz4Raw,
};
const CODECS: ReadonlySet<string> = new Set([
  "SNAPPY",
  "UNCOMPRESSED",
  ...Object.keys(decompressors),
]);

/** Values as they are stored: what they mean, parquet_cells.ts says. */
const RAW = {
  timestampFromNanoseconds: (nanos: bigint) => nanos,
};

/** @throws {Error} That says what is wrong with the file or a column */
export async function openParquet(
  file: PlacedFile,
  options: FieldOptions = {},
): Promise<ParquetRows> {
  const buffer = {
    byteLength: file.size,
    slice: async (start: number, end = file.size) => {
      const bytes = await file.read(start, end - start);
      if (bytes.length < end - start) {
        throw new Error("The file was truncated while it was being read");
      }
      return exactBuffer(bytes);
    },
  };
  const metadata = await metadataOf(file, buffer);
  const columns = columnsOf(metadata, options);
  const checksum = metadata.key_value_metadata?.find(({ key }) => key === BLANK_CHECKSUM.key)
    ?.value;
  // Programs that rewrite a file copy its metadata. Of several shares, the first verifies the whole file.
  if (checksum !== undefined && metadata.created_by === "pegasus" && !options.share?.index) {
    await verifyChecksum(file, checksum);
  }
  const stored = columns.filter(({ isGiven }) => isGiven !== true).map(({ name }) => name);
  const scan = await parquetScan({
    file: buffer,
    metadata: { ...metadata, schema: metadata.schema.map(withoutMeaning) },
    columns: stored,
    compressors: decompressors,
    parsers: RAW,
    utf8: false,
  });
  const makeRows = options.key === undefined ? plainRows(columns) : tableRows(columns, options);
  const batches = async function* () {
    for (const { from, to } of sharedSteps(metadata, options)) {
      const data: ArrayLike<unknown>[] = [];
      for (const { name, isGiven } of columns) {
        if (isGiven === true) {
          data.push([]);
          continue;
        }
        try {
          data.push(await scan.readColumn({ column: name, rowStart: from, rowEnd: to }));
        } catch (error) {
          const why = messageOf(error);
          throw new Error(`Column "${name}" cannot be read from row ${from + 1} onward: ${why}`);
        }
      }
      yield Array.from({ length: to - from }, (_, i) => recordOf(from + i + 1, data, i, makeRows));
    }
  };
  const notes = topLevel(metadata.schema).filter(isRowNumber).map(({ name }) =>
    `Column "${name}" is a pandas index: skipped`
  );
  return { rows: Number(metadata.num_rows), batches: batches(), notes };
}

type MakeRows = (data: readonly ArrayLike<unknown>[], at: number) => FileRow[];

function recordOf(
  line: number,
  data: readonly ArrayLike<unknown>[],
  at: number,
  make: MakeRows,
): FileRecord {
  try {
    return { line, rows: make(data, at), problem: "" };
  } catch (error) {
    return { line, rows: [], problem: messageOf(error) };
  }
}

async function metadataOf(
  file: PlacedFile,
  buffer: Parameters<typeof parquetMetadataAsync>[0],
): Promise<FileMetaData> {
  const end = textAt(await file.read(Math.max(0, file.size - 4), 4));
  if (end === MAGIC_ENCRYPTED) {
    throw new Error("The file is encrypted: write it without encryption");
  }
  if (end !== MAGIC || file.size < 12) {
    throw new Error("The file is truncated: it lacks the Parquet footer, which ends with PAR1");
  }
  try {
    return await parquetMetadataAsync(buffer, { geoparquet: false });
  } catch (error) {
    throw new Error(
      `The file's footer is corrupt: ${messageOf(error)}`,
    );
  }
}

function textAt(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes.subarray(0, 4));
}

function exactBuffer({ buffer, byteOffset, length }: Uint8Array): ArrayBuffer {
  const all = buffer as ArrayBuffer;
  return length === all.byteLength ? all : all.slice(byteOffset, byteOffset + length);
}

function withoutMeaning(element: SchemaElement): SchemaElement {
  const { converted_type: _, logical_type: __, ...plain } = element;
  return plain;
}

/** The steps that are to be read, all if nothing is said of it. */
function sharedSteps(
  metadata: FileMetaData,
  { share = { index: 0, count: 1 } }: FieldOptions,
): { from: number; to: number }[] {
  const steps = [...stepsOf(metadata)];
  const [first, end] = [share.index, share.index + 1].map((i) =>
    Math.floor(steps.length * i / share.count)
  );
  return steps.slice(first, end);
}

/** Ranges of rows that are read at a time, none over two row groups. */
function* stepsOf(metadata: FileMetaData): Generator<{ from: number; to: number }, void> {
  let start = 0;
  for (const { num_rows: count, total_byte_size: bytes, columns } of metadata.row_groups) {
    const end = start + Number(count);
    const size = columns.reduce(
      (sum, column) => sum + Number(column.meta_data?.total_uncompressed_size ?? 0),
      0,
    ) || Number(bytes);
    const fitting = Math.floor(STEP_BYTES * Number(count) / Math.max(1, size));
    const rows = Math.max(1, Math.min(STEP_ROWS_MAX, fitting));
    for (let from = start; from < end; from += rows) yield { from, to: Math.min(end, from + rows) };
    start = end;
  }
}

/** A column that is read. */
interface Column {
  /** In the file. */
  readonly name: string;
  /** The field of a row that it means. */
  readonly field: string;
  readonly element: SchemaElement;
  readonly read: ReadCell;
  /** It stands in the name of a folder: the same in all rows. */
  readonly isGiven?: boolean;
}

/** What a file that export wrote has beside the fields: it cannot be stored. */
const LEFT_OUT = "write_ts";
const END = "expires_at";
/** A row's end in files of ours. */
const END_TOO = "expire_ts";
const FIELDS = ["hash_key", "sort_key", "value", "ttl", END];

/** What pandas adds to a table of which some rows were taken. */
function isRowNumber({ name, type }: SchemaElement): boolean {
  return /^__index_level_\d+__$/.test(name) && type === "INT64";
}

/** The columns that make rows. @throws {Error} If some cannot be read, or mean nothing */
function columnsOf({ schema, row_groups }: FileMetaData, options: FieldOptions): Column[] {
  const { key, isVersioned = false } = options;
  const fields = isVersioned ? [...FIELDS, VERSION] : FIELDS;
  const stored = topLevel(schema);
  const storedNames = fieldsNamed(stored.map(({ name }) => name), options);
  const given = missingColumns(storedNames, options);
  const allNames = [...storedNames, ...given.map(([name]) => name)];
  const keys = keyColumns(allNames, options);
  const columns: Column[] = [];
  const useless: { name: string; what: string }[] = [];
  const add = (element: SchemaElement, read: ReadCell | string, at: number) => {
    const [{ name }, named, isGiven] = [element, allNames[at]!, at >= stored.length];
    if (named === NO_FIELD || isRowNumber(element)) return;
    if (named === LEFT_OUT && momentsOf(element) !== undefined) return;
    const field = key === undefined && named === END_TOO ? END : named;
    if (key === undefined && !fields.includes(field)) {
      return void useless.push({ name, what: `not among the row fields (${fields.join(", ")})` });
    }
    if (typeof read === "string" && key === undefined && /^(hash_key|value)$/.test(field)) {
      throw new Error(`Column "${name}" is ${read}`);
    }
    if (typeof read === "string") return void useless.push({ name, what: read });
    if (!isGiven) {
      checkCodec(codecOf(row_groups[0]?.columns.map((one) => one.meta_data), name), name);
    }
    if (field === END) checkEnd(element, named);
    if (columns.some((other) => other.field === field)) {
      return void useless.push({ name, what: `another "${field}"` });
    }
    const readCell = keys.includes(at) ? keyReader(element, name, read) : read;
    columns.push({ name, field, element, read: readCell, isGiven });
  };
  stored.forEach((element, at) => add(element, cellReader(element), at));
  given.forEach(([name, value], i) =>
    add({ name, type: "BYTE_ARRAY" }, () => value, stored.length + i)
  );
  if (useless.length > 0) {
    throw absentColumns(allNames, options) ??
      (key === undefined ? absentKey(allNames) : undefined) ??
      uselessColumns(useless);
  }
  const has = (wanted: string) => columns.some(({ field }) => isSameName(field, wanted));
  const needed = isVersioned ? ["hash_key", "value", VERSION] : ["hash_key", "value"];
  for (const wanted of key === undefined ? needed : [key]) {
    if (has(wanted)) continue;
    const names = stored.map(({ name }) => JSON.stringify(name)).join(", ");
    throw new Error(`There is no column "${wanted}"; the columns are ${names}`);
  }
  return columns;
}

/** @throws {Error} If this runtime cannot read the column */
function checkCodec(codec: string | undefined, name: string): void {
  if (codec === undefined || CODECS.has(codec)) return;
  throw new Error(
    `Column "${name}" is compressed with ${codec}, which Deno ${Deno.version.deno} cannot read: ` +
      `write it with one of ${[...CODECS].join(", ")}`,
  );
}

/** The columns themselves, without what is inside of them. */
function topLevel(schema: readonly SchemaElement[]): SchemaElement[] {
  const found: SchemaElement[] = [];
  let at = 1;
  const skip = () => {
    const children = schema[at++]!.num_children ?? 0;
    for (let i = 0; i < children; i++) skip();
  };
  while (at < schema.length) {
    found.push(schema[at]!);
    skip();
  }
  return found;
}

function codecOf(
  columns: readonly (ColumnMetaData | undefined)[] = [],
  name: string,
): string | undefined {
  return columns.find((column) => column?.path_in_schema[0] === name)?.codec;
}

/** @throws {Error} If it is not known which moments the column means */
function checkEnd(element: SchemaElement, field: string): void {
  const { name } = element;
  const moments = momentsOf(element);
  if (moments?.hasZone === false) {
    throw new Error(
      `Column "${name}" has timestamps without a time zone: convert them to UTC, in pandas with ` +
        '.dt.tz_localize("UTC")',
    );
  }
  if (moments === undefined && field === END_TOO) {
    throw new Error(
      `Column "${name}" does not hold timestamps: use "${END}" for seconds since 1970, or "ttl" ` +
        "for a TTL in seconds",
    );
  }
}

/** Rows of a file whose columns are fields of rows. */
function plainRows(columns: readonly Column[]): MakeRows {
  const [hashAt, sortAt, valueAt, ttlAt, endAt, versionAt] = [...FIELDS, VERSION].map((name) =>
    columns.findIndex(({ field }) => field === name)
  ) as [number, number, number, number, number, number];
  const bytesAt = (data: readonly ArrayLike<unknown>[], column: number, at: number) => {
    const cell = columns[column]!.read(data[column]![at]);
    return typeof cell === "string" ? utf8(cell) : cell;
  };
  const endOf = endReader(columns[endAt]);
  return (data, at) => {
    const hashKey = bytesAt(data, hashAt, at);
    const value = bytesAt(data, valueAt, at);
    if (hashKey === undefined) throw new Error(`Column "${columns[hashAt]!.name}" is null`);
    if (value === undefined) throw new Error(`Column "${columns[valueAt]!.name}" is null`);
    const sortKey = sortAt < 0 ? EMPTY : bytesAt(data, sortAt, at) ?? EMPTY;
    const { ttl, expiresAt } = lifeOf(
      ttlAt < 0 ? undefined : columns[ttlAt]!.read(data[ttlAt]![at]),
      endAt < 0 ? undefined : endOf(data[endAt]![at]),
    );
    const row = { hashKey, sortKey, value, ttl, expiresAt };
    if (versionAt < 0) return [row];
    return [{ ...row, version: versionOf(columns[versionAt]!.read(data[versionAt]![at])) }];
  };
}

/** The end of a row as Unix seconds: a moment within a second counts as its end. */
function endReader(column: Column | undefined): ReadCell {
  const moments = column === undefined ? undefined : momentsOf(column.element);
  if (moments === undefined) return column?.read ?? (() => undefined);
  const { perSecond } = moments;
  return (raw) => {
    if (raw === undefined || raw === null) return undefined;
    return String(((raw as bigint) + perSecond - 1n) / perSecond);
  };
}

/** Rows of a table with columns of its own. */
function tableRows(columns: readonly Column[], options: FieldOptions): MakeRows {
  const names = columns.map(({ field }) => field);
  return (data, at) => {
    const cells: Cell[] = columns.map(({ read }, i) => read(data[i]![at]));
    return rowsOf(names, cells, options);
  };
}
