// What a row of a file says: its fields by name, however the names are written, as one row, or as a row for each cell
// where the file has a key column of its own.

import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { instantOf, timestampOf } from "../process/timestamp_text.ts";
import type { FolderColumn } from "./folder_columns.ts";
import { fromBase64 } from "./json_values.ts";
import { EPOCH_2016_SECONDS, EXPIRE_TS_MAX } from "../../src/schema/value_format.ts";

/** A row of a file. */
export interface FileRow {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  readonly value: Uint8Array;
  /** Life in seconds from when it is stored; 0 = for ever. Of no interest if there is an `expiresAt`. */
  readonly ttl: number;
  /** The moment of its end, Unix seconds; 0 = none is said. */
  readonly expiresAt: number;
  /** Of two rows with the same key the larger one counts; only if {@link FieldOptions} ask for it. */
  readonly version?: number;
}

/** A record of a file with the line it begins on, or its number: rows of one hash key, or why there are none. */
export interface FileRecord {
  readonly line: number;
  readonly rows: readonly FileRow[];
  /** "" = none. */
  readonly problem: string;
}

/** A file that can be read anywhere. */
export interface PlacedFile {
  readonly size: number;
  /** Fewer bytes only at the end. */
  read(offset: number, length: number): Promise<Uint8Array>;
}

/** What stands in a field; `undefined` = nothing. */
export type Cell = string | Uint8Array | undefined;

/** How the fields of a file are meant. */
export interface FieldOptions {
  /** The column of hash keys: every other cell is a row, with the name of its column as sort key. */
  readonly key?: string | undefined;
  /** Columns that are left out. */
  readonly ignored?: readonly string[];
  /** Fields by what a file calls them instead, as {@link fieldOf} gives both. */
  readonly renamed?: ReadonlyMap<string, string>;
  /** Columns that stand in names of folders around the file. */
  readonly folderColumns?: readonly FolderColumn[];
  /** Of Parquet, only this part of the rows, counted from 0. */
  readonly share?: { readonly index: number; readonly count: number };
  /** Rows have a field "version", too: a number, or a moment. */
  readonly isVersioned?: boolean;
}

const NAMES = ["hash_key", "sort_key", "value", "ttl", "expires_at"];
/** Fields of a row in a file without a head line, in this order. */
export const ROW_FIELDS: readonly string[] = NAMES.slice(0, 4);

/** Only where it is asked for: elsewhere it would be lost. */
export const VERSION = "version";

/** A name without what people and programs write differently: "Hash Key", hashKey, HASH-KEY. */
function plain(name: string): string {
  return name.trim().toLowerCase().replace(/[\s_-]/g, "");
}

/** Bytes that are no text stand in a field of their own. */
const BASE64 = "_base64";
const KNOWN = new Set([...NAMES, ...NAMES.slice(0, 3).map((name) => name + BASE64)]);
const BY_PLAIN_NAME = new Map([...KNOWN].map((name) => [plain(name), name]));

/** The field of a row that a name means, or the name itself, without blanks around it. */
function fieldOf(name: string): string {
  return KNOWN.has(name) ? name : BY_PLAIN_NAME.get(plain(name)) ?? name.trim();
}

/** Stands for the name of a column that is left out. */
export const NO_FIELD = "\0";

/**
 * The names of a file's columns as {@link rowsOf} takes them: {@link NO_FIELD} for those that are ignored, and without a key
 * column the fields that they mean. An option that names a column exactly applies to no other spelling.
 */
export function fieldsNamed(names: readonly string[], options: FieldOptions): string[] {
  const { key, renamed, ignored = [] } = options;
  const skipped: number[] = [];
  for (const name of ignored) skipped.push(...columnsCalled(names.map((one) => one.trim()), name));
  return names.map((name, at) => {
    if (skipped.includes(at)) return NO_FIELD;
    if (key !== undefined) return name.trim();
    const field = fieldOf(name);
    return renamed?.get(field) ?? field;
  });
}

/** The indexes of the columns with exactly this name, or else of those with another spelling of it. */
function columnsCalled(names: readonly string[], wanted: string): number[] {
  const isExact = names.includes(wanted);
  const found: number[] = [];
  for (const [at, name] of names.entries()) {
    if (isExact ? name === wanted : isSameName(name, wanted)) found.push(at);
  }
  return found;
}

/** The index of the column that `--key` names, or -1. @throws {Error} If it is ambiguous, or two cells would be the same row */
export function keyColumn(names: readonly string[], key: string): number {
  const seen = new Set<string>();
  for (const name of names) {
    if (seen.has(name)) {
      const flag = name === key
        ? ""
        : `, or skip both with --ignore_columns ${JSON.stringify(name)}`;
      throw new Error(`Column "${name}" appears twice: rename one${flag}`);
    }
    if (name !== "" && name !== NO_FIELD) seen.add(name);
  }
  const [at = -1, other] = columnsCalled(names, key);
  if (other === undefined) return at;
  throw new Error(`--key "${key}" may be "${names[at]}" or "${names[other]}": use the exact name`);
}

/** The indexes of the columns that hold keys. @param names As {@link fieldsNamed} gives them */
export function keyColumns(names: readonly string[], { key }: FieldOptions): number[] {
  if (key !== undefined) return [keyColumn(names, key)];
  return names.flatMap((name, at) => name === "hash_key" || name === "sort_key" ? [at] : []);
}

/**
 * Fields by what a file calls them.
 *
 * @param pairs As in "id=hash_key".
 * @throws {Error} That names the pair which is none
 */
export function renamesOf(pairs: readonly string[]): ReadonlyMap<string, string> {
  return new Map(pairs.map((pair) => {
    const at = pair.lastIndexOf("=");
    const field = fieldOf(pair.slice(at + 1));
    if (at > 0 && KNOWN.has(field)) return [fieldOf(pair.slice(0, at)), field];
    throw new Error(
      `"${pair}" names no field: expected COLUMN=FIELD with one of ${NAMES.join(", ")}`,
    );
  }));
}

/** The error for columns of `--columns` that a record lacks, if there are any. @param names As {@link fieldsNamed} gives them */
export function absentColumns(
  names: readonly string[],
  { renamed }: FieldOptions,
): Error | undefined {
  const absent = [...renamed ?? []].filter(([, field]) => !names.includes(field));
  if (absent.length === 0) return undefined;
  const listed = (all: readonly string[]): string =>
    all.map((one) => JSON.stringify(one)).join(", ");
  const others = names.filter((name) => name !== NO_FIELD && !KNOWN.has(name)).slice(0, 20);
  return new Error(
    `--columns names ${listed(absent.map(([name]) => name))}, which the input lacks` +
      (others.length === 0 ? "" : `; it has ${listed(others)}, and names are case-sensitive`),
  );
}

/** The error for a record without a key column, which skipping other columns cannot fix. */
export function absentKey(names: readonly string[]): Error | undefined {
  if (names.includes("hash_key") || names.includes(`hash_key${BASE64}`)) return undefined;
  const others = names.filter((name) => name !== "" && name !== NO_FIELD && !KNOWN.has(name));
  if (others.length === 0) return undefined;
  const listed = others.slice(0, 20).map((name) => JSON.stringify(name)).join(", ");
  return new Error(
    `There is no "hash_key" among ${listed}: name the key column with --key NAME, ` +
      "or map the columns with --columns NAME=hash_key,NAME=value",
  );
}

/** Whether two names are the same column. */
export function isSameName(one: string, other: string): boolean {
  return one === other || plain(one) === plain(other);
}

/**
 * Rows of the fields of a record: one, or with a key column any number of one hash key.
 *
 * @param names As {@link fieldsNamed} gives them.
 * @throws {Error} That says what is wrong with them
 */
export function rowsOf(
  names: readonly string[],
  cells: readonly Cell[],
  options: FieldOptions,
): FileRow[] {
  const { key, isVersioned = false } = options;
  const columns = missingColumns(names, options);
  if (columns.length > 0) {
    const all = [...columns.map(([name]) => name), ...names];
    const values = [...columns.map(([, value]) => value), ...cells];
    return rowsOf(all, values, { ...options, folderColumns: [] });
  }
  if (key !== undefined) return cellRows(names, cells, key, keyColumn(names, key));
  const isKnown = (name = "") => KNOWN.has(name) || (isVersioned && name === VERSION);
  const found = new Map<string, string | Uint8Array>();
  for (const [i, cell] of cells.entries()) {
    const name = names[i];
    if (cell === undefined || name === NO_FIELD || (cell === "" && !isKnown(name))) continue;
    if (name === undefined || !isKnown(name)) {
      if (name === undefined) {
        throw new Error(`There are more fields than the ${names.length} named columns`);
      }
      const others = names.filter((one) => one !== "" && one !== NO_FIELD && !isKnown(one));
      throw absentColumns(names, options) ?? absentKey(names) ??
        uselessColumns((name === "" ? [name, ...others] : others).map(strange));
    }
    const isBase64 = name.endsWith(BASE64);
    if (isBase64 && cell === "") continue;
    const field = isBase64 ? name.slice(0, -BASE64.length) : name;
    const before = found.get(field) ?? "";
    if (before.length > 0 && cell.length > 0) throw new Error(`Field "${field}" appears twice`);
    if (before.length === 0) found.set(field, isBase64 ? bytesOfBase64(name, cell) : cell);
  }
  const bytesOf = (name: string) => {
    const cell = found.get(name);
    return typeof cell === "string" ? utf8(cell) : cell;
  };
  const [hashKey, value] = [bytesOf("hash_key"), bytesOf("value")];
  if (hashKey === undefined || value === undefined) {
    throw absentColumns(names, options) ??
      new Error(`Field "${hashKey === undefined ? "hash_key" : "value"}" is missing`);
  }
  const { ttl, expiresAt } = lifeOf(found.get("ttl"), found.get("expires_at"));
  const row = { hashKey, sortKey: bytesOf("sort_key") ?? EMPTY, value, ttl, expiresAt };
  return [isVersioned ? { ...row, version: versionOf(found.get(VERSION)) } : row];
}

/**
 * {@link rowsOf} for many records with the same names. Records that hold only the text fields of a row skip its lookups, which
 * took longer than parsing them.
 */
export function rowsReader(
  names: readonly string[],
  options: FieldOptions,
): (cells: readonly (string | undefined)[]) => FileRow[] {
  const { key, isVersioned = false } = options;
  const hasAllColumns = missingColumns(names, options).length === 0;
  if (key !== undefined && hasAllColumns) {
    const at = keyColumn(names, key);
    return (cells) => cellRows(names, cells, key, at);
  }
  const places = NAMES.map((name) => names.indexOf(name));
  const [hashAt = -1, sortAt = -1, valueAt = -1, ttlAt = -1, endAt = -1] = places;
  const others = [...names.keys()].filter((at) => !places.includes(at) && names[at] !== NO_FIELD);
  const isPlain = key === undefined && !isVersioned && hasAllColumns;
  const cellAt = (cells: readonly (string | undefined)[], at: number): string | undefined =>
    at < 0 ? undefined : cells[at];
  return (cells) => {
    const hashKey = cellAt(cells, hashAt);
    const value = cellAt(cells, valueAt);
    const isRow = isPlain && hashKey !== undefined && value !== undefined &&
      cells.length <= names.length && others.every((at) => !cells[at]);
    if (!isRow) return rowsOf(names, cells, options);
    const { ttl, expiresAt } = lifeOf(cellAt(cells, ttlAt), cellAt(cells, endAt));
    const sortKey = packed(cellAt(cells, sortAt) ?? "");
    return [{ hashKey: packed(hashKey), sortKey, value: packed(value), ttl, expiresAt }];
  };
}

/** Texts of many rows lie in one piece of memory: 0.1 us each, in one of their own 0.3. */
const PACK_BYTES = 64 * 1024;
const encoder = new TextEncoder();
let pack: Uint8Array = EMPTY;

/** The UTF-8 bytes of a field. */
export function packed(text: string): Uint8Array {
  const room = 3 * text.length;
  if (room > PACK_BYTES / 4) return utf8(text);
  if (room > pack.length) pack = new Uint8Array(PACK_BYTES);
  const { written } = encoder.encodeInto(text, pack);
  const bytes = pack.subarray(0, written);
  pack = pack.subarray(written);
  return bytes;
}

/** Columns of folders that a file does not have itself; some programs write them twice. */
export function missingColumns(
  names: readonly string[],
  options: FieldOptions,
): readonly FolderColumn[] {
  const { folderColumns = [] } = options;
  if (folderColumns.length === 0) return [];
  const fields = fieldsNamed(folderColumns.map(([name]) => name), options);
  return fields.flatMap((field, at): FolderColumn[] => {
    const isThere = field === NO_FIELD || names.some((other) => isSameName(other, field));
    return isThere ? [] : [[field, folderColumns[at]![1]]];
  });
}

/** Numbers as they are, moments as Unix milliseconds. @throws {Error} If it is neither */
export function versionOf(cell: Cell): number {
  const text = typeof cell === "string" ? cell.trim() : "";
  const version = millisecondsOf(text) ?? Number(text);
  if (text !== "" && Number.isFinite(version) && Math.abs(version) <= Number.MAX_SAFE_INTEGER) {
    return version;
  }
  throw new Error(`The version is ${JSON.stringify(cell)}, expected a number or a timestamp`);
}

function bytesOfBase64(name: string, cell: string | Uint8Array): Uint8Array {
  const bytes = typeof cell === "string" ? fromBase64(cell) : cell;
  if (bytes === undefined) throw new Error(`Field "${name}" is not base64`);
  return bytes;
}

function strange(name: string): { name: string; what: string } {
  return { name, what: `not among the row fields (${NAMES.join(", ")})` };
}

/** @throws {Error} If folders around a file have columns that are no fields */
export function checkFolderColumns(options: FieldOptions): void {
  const { key, isVersioned = false } = options;
  const useless = missingColumns([], options).filter(([name, value]) =>
    value !== undefined && !KNOWN.has(name) && !(isVersioned && name === VERSION)
  );
  if (key === undefined && useless.length > 0) {
    throw uselessColumns(useless.map(([name]) => strange(name)));
  }
}

/** What they hold would be lost: all at once, with the flag that leaves them out. */
export function uselessColumns(
  columns: readonly { readonly name: string; readonly what: string }[],
): Error {
  const told = [...Map.groupBy(columns, ({ what }) => what)].map(([what, some]) => {
    const names = some.map(({ name }) => JSON.stringify(name)).join(", ");
    return `${names} ${some.length === 1 ? "is" : "are"} ${what}`;
  });
  const flag = `--ignore_columns ${JSON.stringify(columns.map(({ name }) => name).join(","))}`;
  return new Error(
    `${told.join(", ")}; ${flag} skips ${columns.length === 1 ? "it" : "them"}`,
  );
}

function cellRows(
  names: readonly string[],
  cells: readonly Cell[],
  key: string,
  at: number,
): FileRow[] {
  const hashKey = cells[at];
  if (hashKey === undefined || hashKey.length === 0) {
    throw new Error(`The key column "${key}" is empty`);
  }
  const rows: FileRow[] = [];
  for (const [i, cell] of cells.entries()) {
    const name = names[i] ?? "";
    if (i === at || cell === undefined) continue;
    if (name === NO_FIELD || (name === "" && cell === "")) continue;
    if (name === "") throw new Error(`Field ${i + 1} has no name but is not empty`);
    rows.push({
      hashKey: typeof hashKey === "string" ? utf8(hashKey) : hashKey,
      sortKey: packed(name),
      value: typeof cell === "string" ? packed(cell) : cell,
      ttl: 0,
      expiresAt: 0,
    });
  }
  return rows;
}

/** How long a row lives, of what its fields say. @throws {Error} That says what is wrong with them */
export function lifeOf(ttl: Cell, end: Cell): { readonly ttl: number; readonly expiresAt: number } {
  const expiresAt = momentOf(end);
  return { ttl: expiresAt > 0 ? 0 : ttlOf(ttl), expiresAt };
}

/** As a TTL this is 31 years, and as a Unix time the year 2001. DynamoDB calls an expiry time "ttl". */
const UNIX_TIME_MIN = 1_000_000_000;

function ttlOf(cell: Cell): number {
  if (cell === undefined || cell === "") return 0;
  const ttl = typeof cell === "string" ? Number(cell) : NaN;
  // full_scan -d writes -1 for a row without an end.
  if (Number.isInteger(ttl) && ttl >= -1 && ttl < UNIX_TIME_MIN) return Math.max(0, ttl);
  const hint = ttl >= UNIX_TIME_MIN
    ? ": a Unix time belongs in expires_at, so rename the column or add --columns ttl=expires_at"
    : "";
  throw new Error(
    `The ttl is ${JSON.stringify(cell)}, expected seconds in 0..${UNIX_TIME_MIN - 1}${hint}`,
  );
}

/** Unix milliseconds of a timestamp with a time zone; NaN if it does not exist, and `undefined` for any other text. */
function millisecondsOf(text: string): number | undefined {
  const timestamp = timestampOf(text);
  return timestamp?.zone === undefined ? undefined : instantOf(timestamp);
}

function momentOf(cell: Cell): number {
  // PostgreSQL and DuckDB write "infinity" for never.
  if (cell === undefined || cell === "" || cell === "0" || cell === "infinity") return 0;
  const text = typeof cell === "string" ? cell.trim() : "";
  const ms = millisecondsOf(text);
  const seconds = ms === undefined ? Number(text) : Math.ceil(ms / 1000);
  if (
    Number.isInteger(seconds) && seconds > 0 && seconds <= EPOCH_2016_SECONDS + EXPIRE_TS_MAX
  ) return seconds;
  const cause = Number.isNaN(ms)
    ? "but there is no such date, time or time zone"
    : "expected Unix seconds, or a timestamp with a time zone such as 2030-01-31T12:00:00Z";
  throw new Error(`expires_at is ${JSON.stringify(cell)}, ${cause}`);
}
