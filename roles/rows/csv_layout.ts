// How a CSV file is to be read, found from its beginning: what separates its fields, where its head line is, and
// whether it has one. What can be read in two ways is refused with the option that decides.

import { CsvRecord, type CsvStyle } from "./csv_record.ts";
import {
  absentColumns,
  fieldNamed,
  type FieldOptions,
  isSameName,
  NO_FIELD,
  ROW_FIELDS,
} from "./fields.ts";
import { lineEndOf, type TextSource } from "./text_source.ts";

/** What is said of a file. */
export interface CsvOptions extends FieldOptions {
  readonly separator?: string | undefined;
  /** The first line is a row, whatever it looks like. */
  readonly hasNoHead?: boolean;
}

/** See the file comment. */
export interface CsvLayout {
  readonly style: CsvStyle;
  /** Names of the columns, as {@link fieldNamed} gives them. */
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
  readonly records: readonly SampleRecord[];
  /** Records that are flawed, or do not end. */
  readonly flaws: number;
}

interface SampleRecord {
  readonly line: number;
  readonly lastLine: number;
  readonly fields: readonly string[];
  /** A quote stands where none may be: perhaps something else separates the fields. */
  readonly isFlawed: boolean;
}

const RECORDS_MAX = 100;
/** A head line stands below so many others at most. */
const TITLE_LINES_MAX = 20;
/** By how often they are met; the last one also joins parts of keys. */
const SEPARATORS = [",", ";", "\t", "|"];

/** @throws {Error} That says which option decides */
export function csvLayout(source: TextSource, options: CsvOptions): CsvLayout {
  const lineEnd = lineEndOf(source) === 13 ? "\r" : "\n";
  const text = new TextDecoder(source.encoding).decode(source.head);
  const lines = text.split(lineEnd);
  if (!source.isWhole && lines.length > 1) lines.pop();
  // How some programs tell spreadsheets what separates the fields.
  const told = /^"?sep=(.)"?\r?$/i.exec(lines[0]!)?.[1];
  if (told !== undefined) lines[0] = "";
  const said = options.separator ?? told;
  const samples = (said === undefined ? SEPARATORS : [said]).map((separator) =>
    likelierSample(lines, { separator, skipsBlanks: false, lineEnd })
  );
  const layout = (options.hasNoHead === true ? undefined : findHead(samples, lines, options)) ??
    headless(samples, lines, options);
  return told === undefined ? layout : { ...layout, headLine: Math.max(1, layout.headLine) };
}

/** Spark has its own way with quotes, which makes nonsense of records that are read as RFC 4180 has them. */
function likelierSample(lines: readonly string[], style: CsvStyle): Sample {
  const plain = sampleOf(lines, style);
  if (plain.flaws === 0 || !lines.some((line) => line.includes('\\"'))) return plain;
  const other = sampleOf(lines, { ...style, hasEscapes: true });
  return other.flaws < plain.flaws ? other : plain;
}

function sampleOf(lines: readonly string[], style: CsvStyle): Sample {
  const records: SampleRecord[] = [];
  let record = new CsvRecord(style);
  let line = 0;
  for (const [index, text] of lines.entries()) {
    if (!record.isOpen) {
      if (text.trim() === "") continue;
      line = index + 1;
    }
    record.take(text);
    if (record.isOpen) continue;
    const { fields, problem } = record;
    records.push({ line, lastLine: index + 1, fields, isFlawed: problem !== "" });
    if (records.length === RECORDS_MAX) break;
    record = new CsvRecord(style);
  }
  // A first row that is longer than what is looked at.
  if (records.length === 0 && record.isOpen) {
    const fields = [...record.fields, ""];
    records.push({ line, lastLine: lines.length, fields, isFlawed: false });
  }
  const flaws = records.filter(({ isFlawed }) => isFlawed).length + (record.isOpen ? 1 : 0);
  return { style, records, flaws };
}

/** A head line names the fields of rows, or the key column that was asked for. */
function findHead(
  samples: readonly Sample[],
  lines: readonly string[],
  options: CsvOptions,
): CsvLayout | undefined {
  const { key } = options;
  const named = (field: string) => fieldNamed(field, options);
  const isName = (field: string) =>
    key === undefined ? /^hash_key(_base64)?$/.test(named(field)) : isSameName(field, key);
  for (const { style: plain, records } of samples) {
    const head = records.slice(0, TITLE_LINES_MAX)
      .find(({ fields }) => fields.length > 1 && fields.some(isName));
    if (head === undefined) continue;
    // A program that writes "hash_key, sort_key, value" writes the rows below in the same way.
    const style = { ...plain, skipsBlanks: hasBlanks([head]) };
    const { fields } = sampleOf(lines.slice(head.line - 1, head.lastLine), style).records[0]!;
    const names = fields.map(key === undefined ? named : (name) => name.trim());
    const above = records.filter(({ line }) => line < head.line);
    const below = records.filter(({ line }) => line > head.line);
    const isAll = (at: number, what: RegExp) =>
      below.length > 0 && below.every((record) => what.test(record.fields[at] ?? ""));
    const seen: string[] = [];
    if (names[0] === "" && isAll(0, /^\d+$/)) {
      names[0] = NO_FIELD;
      seen.push("The first column is unnamed and numeric, like a pandas index: skipped");
    }
    const keyAt = names.findIndex((name) => isSameName(name, key ?? "hash_key"));
    if (isAll(keyAt, /^\d+\.0$/)) {
      const example = below[0]!.fields[keyAt];
      seen.push(
        `Keys have a fractional part, as in ${example}, which is kept; some programs write ` +
          "integers this way",
      );
    }
    const isTitle = (record: SampleRecord) => filledFields(record) < 3;
    return {
      style,
      names,
      head: fields,
      headLine: head.lastLine,
      notes: [
        ...above.filter(isTitle).map(({ line }) =>
          `Line ${line} precedes the header line: skipped`
        ),
        ...seen,
      ],
      lost: above.filter((record) => !isTitle(record))
        .map(({ line }) => ({ line, problem: "The line precedes the header line" })),
    };
  }
  return undefined;
}

/** Whether a blank stands behind every separator. */
function hasBlanks(records: readonly SampleRecord[]): boolean {
  return records.length > 0 &&
    records.every(({ fields }) =>
      fields.length > 1 && fields.slice(1).every((field) => field.startsWith(" "))
    );
}

/** Fields in which something stands: a title has few. */
function filledFields({ fields }: SampleRecord): number {
  return fields.filter((field) => field.trim() !== "").length;
}

/** A file that begins with its first row, or with a title above it. */
function headless(
  samples: readonly Sample[],
  lines: readonly string[],
  options: CsvOptions,
): CsvLayout {
  const { key, hasNoHead } = options;
  const found = likeliest(samples);
  const style = { ...found.style, skipsBlanks: hasBlanks(found.records) };
  const { records } = style.skipsBlanks ? sampleOf(lines, style) : found;
  const begin = Math.max(0, records.findIndex((record) => filledFields(record) > 1));
  const [titles, rows] = [records.slice(0, begin), records.slice(begin)];
  const first = shown(rows[0]?.fields ?? []);
  if (key !== undefined && first === "") throw new Error("The file is empty");
  if (key !== undefined) throw new Error(`There is no column "${key}"; the columns are ${first}`);
  if (hasNoHead !== true && isOwnTable(rows)) {
    const names = rows[0]!.fields.map((name) => fieldNamed(name, options));
    throw absentColumns(names, options) ?? ownTable(rows);
  }
  return {
    style,
    names: ROW_FIELDS,
    head: [],
    headLine: titles.at(-1)?.lastLine ?? 0,
    notes: first === "" ? [] : [`There is no header line; the first row is ${first}`],
    lost: titles.map(({ line }) => ({
      line,
      problem: "The line precedes the rows and is not a row",
    })),
  };
}

/** The sample with the most rows. @throws {Error} If two are equally good */
function likeliest(samples: readonly Sample[]): Sample {
  const counts = samples.map(({ records }) => records.filter(isRow).length);
  const most = Math.max(...counts);
  if (most === 0) {
    // That which finds the most fields tells best what is wrong.
    const width = ({ records }: Sample) =>
      Math.max(0, ...records.map(({ fields }) => fields.length));
    return samples.reduce((best, other) => width(other) > width(best) ? other : best);
  }
  const [best, ...others] = samples.filter((_, i) => counts[i] === most) as [Sample, ...Sample[]];
  // Hash keys hold no separator, if that can be: one that stands in front of the other's is as likely.
  const keyLength = ({ records }: Sample) => records[0]!.fields[0]!.length;
  const rival = others.find((other) =>
    other.style.separator !== "|" && keyLength(other) < keyLength(best)
  );
  if (rival === undefined) return best;
  const [one, other] = [best, rival].map(({ style }) => quoted(style.separator));
  throw new Error(`The field separator may be ${one} or ${other}: specify it with --separator`);
}

/** Whether a record can be hash key, sort key, value and perhaps a ttl. */
function isRow({ fields, isFlawed }: SampleRecord): boolean {
  return !isFlawed && fields.length >= 3 && /^(-?\d+)?$/.test(fields[3]?.trim() ?? "") &&
    fields.slice(4).every((field) => field.trim() === "");
}

const KEY_NAME =
  /^(id|key|name|e-?mail|user(name)?|uuid|sku|code|nr|no|number|date|time(stamp)?|index)$|[a-z](Id|ID|Key)$|[ _-](id|key|name|no|nr|code|number)$/i;

/** Whether the first record names the columns of another kind of table: stored as a row it would be nonsense. */
function isOwnTable([head, ...rows]: readonly SampleRecord[]): boolean {
  if (head === undefined || rows.length === 0 || head.fields.length < 2) return false;
  const { fields } = head;
  if (!isRow(head)) return rows.every((row) => row.fields.length === fields.length);
  if (rows.some((row) => row.fields[0] === fields[0] || row.fields[1] === fields[1])) return false;
  // Either it is called like a key, or it is a word above numbers.
  return KEY_NAME.test(fields[0]!.trim()) ||
    (rows.length > 1 && !/\d/.test(fields[0]!) &&
      rows.every((row) => /^[\d.,:/ -]+$/.test(row.fields[0]!)));
}

function ownTable([head, row]: readonly SampleRecord[]): Error {
  const [key, ...names] = head!.fields.map((name) => name.trim());
  const [cell, ...cells] = row!.fields;
  const examples = names.slice(0, 2).map((name, i) => `(${cell}, ${name}) => ${cells[i] ?? ""}`);
  return new Error(
    `Line ${head!.line} looks like a header: ${[key, ...names].join(", ")}. With --key ` +
      `${quoted(key!)} each cell below becomes a row: ${examples.join(", ")}. With --no_header ` +
      `line ${head!.line} is a row too`,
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
