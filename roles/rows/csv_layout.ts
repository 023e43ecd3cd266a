// Finds our columns in the beginning of a CSV file: the separator, and the header line if there is one. What can be read in
// two ways is refused with the option that settles it.

import { type CsvRecord, type CsvStyle, type Dialect, lineEndOf, parseCsv } from "./csv_records.ts";
import {
  absentColumns,
  type FieldOptions,
  fieldsNamed,
  isSameName,
  keyColumn,
  NO_FIELD,
  ROW_FIELDS,
} from "./fields.ts";
import type { TextSource } from "./text_source.ts";
import { CSV_HEAD } from "./write_rows.ts";

/** What is said of a file. */
export interface CsvOptions extends FieldOptions {
  readonly separator?: string | undefined;
  readonly dialect?: Dialect | undefined;
  /** The first line is a row, whatever it looks like. */
  readonly hasNoHead?: boolean;
}

/** See the file comment. */
export interface CsvLayout {
  readonly style: CsvStyle;
  /** Names of the columns, as {@link fieldsNamed} gives them. */
  readonly names: readonly string[];
  /** The head line as it stands there; empty: there is none. */
  readonly head: readonly string[];
  /** Rows begin behind this line. */
  readonly headLine: number;
  /** For people: what was found that no option says. */
  readonly notes: readonly string[];
  /** What stands above the head line and looks like a row. */
  readonly lost: readonly { readonly line: number; readonly problem: string }[];
}

interface Sample {
  readonly style: CsvStyle;
  readonly records: readonly CsvRecord[];
}

const RECORDS_MAX = 100;
/** A head line stands below so many others at most. */
const TITLE_LINES_MAX = 20;
/** By how often they are met; the last one also joins parts of keys. */
const SEPARATORS = [",", ";", "\t", "|"];

/** @throws {Error} That says which option decides */
export function csvLayout({ head, isWhole }: TextSource, options: CsvOptions): CsvLayout {
  const lineEnd = lineEndOf(head);
  // How some programs tell spreadsheets what separates the fields.
  const [hint = "", told] = /^"?sep=(.)"?$/im.exec(head.split(lineEnd, 1)[0]!) ?? [];
  const text = head.slice(
    hint.length,
    isWhole ? undefined : head.lastIndexOf(lineEnd) + 1 || undefined,
  );
  const isExport = head.startsWith(CSV_HEAD.replaceAll(",", "\t"));
  const sample = (separator: string, skipsSpaces = false): Sample => {
    const dialect = options.dialect ?? (separator === "\t" && !isExport ? "plain" : "csv");
    const style = { separator, skipsSpaces, lineEnd, dialect };
    return { style, records: parseCsv(text, style).slice(0, RECORDS_MAX) };
  };
  const said = options.separator ?? told;
  const samples = (said === undefined ? SEPARATORS : [said]).map((one) => sample(one));
  const titled = samples.find((one) => headerOf(one, options) !== undefined);
  const found = titled ?? likeliest(samples);
  const chosen = hasSpaces(found, options) ? sample(found.style.separator, true) : found;
  for (const record of parseCsv(text, chosen.style)) {
    const isCut = !isWhole && record.isOpen;
    const ambiguity = isCut ? undefined : ambiguityOf(record, chosen.style, options);
    if (ambiguity !== undefined) throw new Error(ambiguity);
  }
  const header = headerOf(chosen, options);
  const layout = header === undefined
    ? headless(chosen, options)
    : withHeader(chosen, header, options);
  return told === undefined ? layout : { ...layout, headLine: Math.max(1, layout.headLine) };
}

/** Why a record shows that the default dialect may be wrong for its whole file, with the remedy. */
export function ambiguityOf(
  { line, fields, problem }: CsvRecord,
  { dialect }: CsvStyle,
  options: CsvOptions,
): string | undefined {
  if (options.dialect !== undefined) return undefined;
  const literal = "or --dialect plain if the text is literal";
  if (dialect === "plain" && fields.includes("\\N")) {
    return `Line ${line} has the field \\N: add --dialect postgres if it is NULL, as COPY writes it, ${literal}`;
  }
  if (dialect === "plain" && fields.some((field) => field.startsWith('"'))) {
    return `Line ${line} has a tab-separated field that starts with a quote: add --dialect csv if ` +
      `fields are quoted, as spreadsheets, pandas and DuckDB write them, --dialect ` +
      `postgres for the output of COPY, ${literal}`;
  }
  if (problem === "" || !fields.some((field) => field.includes('\\"'))) return undefined;
  return `Line ${line} has \\" within quotes: add --dialect spark if a backslash escapes quotes, ` +
    "or --dialect csv if the record is invalid";
}

/** A header names the fields of rows, or the key column that was asked for. */
function headerOf({ records }: Sample, options: CsvOptions): CsvRecord | undefined {
  const { key, hasNoHead } = options;
  const isHeader = (names: readonly string[]): boolean =>
    key === undefined
      ? fieldsNamed(names, options).some((name) => /^hash_key(_base64)?$/.test(name))
      : names.some((name) => isSameName(name, key));
  if (hasNoHead === true) return undefined;
  // Between tabs, quotes are still part of the names.
  return records.slice(0, TITLE_LINES_MAX).find(({ fields }) =>
    fields.length > 1 && isHeader(fields.map((name) => name.replace(/^"(.*)"$/, "$1")))
  );
}

/** Whether the header, or else every row, has a space after every separator: "hash_key, value". */
function hasSpaces(sample: Sample, options: CsvOptions): boolean {
  const header = headerOf(sample, options);
  const records = header === undefined ? divided(sample) : [header];
  return sample.style.separator !== "\t" && /^(csv|spark)$/.test(sample.style.dialect) &&
    records.length > 0 &&
    records.every(({ fields }) => fields.slice(1).every((field) => field.startsWith(" ")));
}

/** The records with several fields. */
function divided({ records }: Sample): CsvRecord[] {
  return records.filter(({ fields }) => fields.length > 1);
}

function withHeader({ style, records }: Sample, head: CsvRecord, options: CsvOptions): CsvLayout {
  const names = fieldsNamed(head.fields, options);
  const above = records.filter(({ line }) => line < head.line);
  const below = records.filter(({ line }) => line > head.line);
  if (/^[-+|]*---[-+|]*$/.test(below[0]?.fields.join("|") ?? "") && style.separator === "|") {
    throw new Error("The file is a table with padded columns: save it as CSV, as with psql --csv");
  }
  const isAll = (at: number, what: RegExp): boolean => {
    const rows = below.filter((record) => filledFields(record) > 0);
    return rows.length > 0 && rows.every((record) => what.test(record.fields[at] ?? ""));
  };
  const isTitle = (record: CsvRecord): boolean => filledFields(record) < 3;
  const notes = above.filter(isTitle).map(({ line }) =>
    `Line ${line} precedes the header line: skipped`
  );
  if (names[0] === "" && isAll(0, /^\d+$/)) {
    names[0] = NO_FIELD;
    notes.push("The first column is unnamed and numeric, like a pandas index: skipped");
  }
  const { key } = options;
  const keyAt = key === undefined ? names.indexOf("hash_key") : keyColumn(names, key);
  if (isAll(keyAt, /^\d+\.0$/)) {
    notes.push(
      `Keys have a fractional part, as in ${below[0]!.fields[keyAt]}, which is kept; some ` +
        "programs write integers this way",
    );
  }
  const lost = above.filter((record) => !isTitle(record))
    .map(({ line }) => ({ line, problem: "The line precedes the header line" }));
  return { style, names, head: head.fields, headLine: head.lastLine, notes, lost };
}

/** Fields in which something stands: a title has few. */
function filledFields({ fields }: CsvRecord): number {
  return fields.filter((field) => field.trim() !== "").length;
}

/** A file that begins with its first row, or with a title above it. */
function headless({ style, records }: Sample, options: CsvOptions): CsvLayout {
  const { key, hasNoHead } = options;
  const begin = Math.max(0, records.findIndex((record) => filledFields(record) > 1));
  const [titles, rows] = [records.slice(0, begin), records.slice(begin)];
  const first = shown(rows[0]?.fields ?? []);
  if (key !== undefined && first === "") throw new Error("The file is empty");
  if (key !== undefined) throw new Error(`There is no column "${key}"; the columns are ${first}`);
  if (hasNoHead !== true && isOwnTable(rows)) {
    throw absentColumns(fieldsNamed(rows[0]!.fields, options), options) ?? ownTable(rows);
  }
  const isPairs = hasNoHead === true && rows.every(({ fields }) => fields.length <= 2);
  return {
    style,
    names: isPairs ? ["hash_key", "value"] : ROW_FIELDS,
    head: [],
    headLine: titles.at(-1)?.lastLine ?? 0,
    notes: first === "" ? [] : [`There is no header line; the first row is ${first}`],
    lost: titles.filter((record) => filledFields(record) > 0).map(({ line }) => ({
      line,
      problem: "The line precedes the rows and is not a row",
    })),
  };
}

/** The sample with the most rows. @throws {Error} If another separator is as likely */
function likeliest(samples: readonly Sample[]): Sample {
  const rows = (sample: Sample): number => sample.records.filter(isRow).length;
  // Without any row, that which divides the most lines tells best what is wrong.
  const score = samples.some(rows) ? rows : (sample: Sample): number => divided(sample).length;
  const best = samples.reduce((best, other) => score(other) > score(best) ? other : best);
  const keyLength = (sample: Sample): number => divided(sample)[0]?.fields[0]?.length ?? 0;
  const rivals = samples.filter((one) => one !== best && divided(one).length >= score(best));
  if (best.style.separator === "\t" || score(best) === 0) return best;
  // Hash keys rarely contain a separator other than |, and values rarely contain a tab.
  const isEarlier = (one: Sample): boolean => keyLength(one) < keyLength(best);
  const tabs = rivals.find(({ style }) => style.separator === "\t");
  if (tabs !== undefined && isEarlier(tabs)) return tabs;
  const rival = tabs ?? rivals.find((one) => one.style.separator !== "|" && isEarlier(one));
  if (rival === undefined) return best;
  const [one, other] = [best, rival].map(({ style }) => quoted(style.separator));
  throw new Error(`The field separator may be ${one} or ${other}: specify it with --separator`);
}

/** Whether a record can be hash key, sort key, value and perhaps a ttl. */
function isRow({ fields, problem }: CsvRecord): boolean {
  return problem === "" && fields.length >= 3 && /^(-?\d+)?$/.test(fields[3]?.trim() ?? "") &&
    fields.slice(4).every((field) => field.trim() === "");
}

const KEY_NAME =
  /^(id|key|name|e-?mail|user(name)?|uuid|sku|code|nr|no|number|date|time(stamp)?|index)$|[a-z](Id|ID|Key)$|[ _-](id|key|name|no|nr|code|number)$/i;

/** Whether the first record names the columns of another kind of table: stored as a row it would be nonsense. */
function isOwnTable([head, ...rows]: readonly CsvRecord[]): boolean {
  if (head === undefined || rows.length === 0 || head.fields.length < 2) return false;
  const { fields, problem } = head;
  if (problem !== "") return false;
  if (!isRow(head)) return rows.every((row) => row.fields.length === fields.length);
  if (rows.some((row) => row.fields[0] === fields[0] || row.fields[1] === fields[1])) return false;
  // Either it is called like a key, or it is a word above numbers.
  return KEY_NAME.test(fields[0]!.trim()) ||
    (rows.length > 1 && !/\d/.test(fields[0]!) &&
      rows.every((row) => /^[\d.,:/ -]+$/.test(row.fields[0]!)));
}

function ownTable([head, row]: readonly CsvRecord[]): Error {
  const [key, ...names] = head!.fields.map((name) => name.trim());
  const [cell, ...cells] = row!.fields;
  const examples = names.slice(0, 2).map((name, i) => `(${cell}, ${name}) => ${cells[i] ?? ""}`);
  return new Error(
    `Line ${head!.line} looks like a header: ${[key, ...names].join(", ")}. With --key ` +
      `${quoted(key!)} each cell below becomes a row: ${examples.join(", ")}. With --no_header ` +
      `line ${head!.line} is a row too${names.length === 1 ? ", of a hash key and a value" : ""}`,
  );
}

/** The fields of a record, as far as people want to see them. */
function shown(fields: readonly string[]): string {
  const texts = fields.slice(0, 10).map((field) =>
    field.length > 40 ? `${field.slice(0, 40)}...` : field
  );
  return texts.map(quoted).join(", ");
}

function quoted(text: string): string {
  return JSON.stringify(text);
}
