// The records of a CSV or tab-separated text, with their line numbers. The only importer of Papa Parse, whose cost depends
// on the number of fields; csv-parse visits every byte, and alone took longer than the whole reader.

// @ts-types="./papaparse.d.ts"
import Papa from "papaparse";
import { LINE_LENGTH_MAX, TOO_LONG } from "./text_source.ts";

/**
 * How special characters are written in a field. csv: quotes as in RFC 4180. plain: text is literal. postgres: the backslash
 * escapes of COPY's text format. spark: quotes, within which \" is a quote and \\ a backslash.
 */
export const DIALECTS = ["csv", "plain", "postgres", "spark"] as const;
export type Dialect = (typeof DIALECTS)[number];

/** How a text is divided into records and fields. */
export interface CsvStyle {
  /** One character. */
  readonly separator: string;
  /** Spaces after a separator belong to it. */
  readonly skipsSpaces?: boolean;
  /** \n, which includes \r\n, or \r. */
  readonly lineEnd: string;
  readonly dialect: Dialect;
}

/** A record that is not a blank line. */
export interface CsvRecord {
  readonly line: number;
  readonly lastLine: number;
  readonly fields: readonly string[];
  /** "" = none. */
  readonly problem: string;
  /** The text ends within a quoted field of this record. */
  readonly isOpen?: boolean;
}

/** The line end of a text that starts with `head`. */
export function lineEndOf(head: string): string {
  return Papa.parse(head, { delimiter: ",", preview: 1 }).meta.linebreak.slice(-1);
}

/** Parses a text whose first line has the number `firstLine`. */
export function parseCsv(text: string, style: CsvStyle, firstLine = 1): CsvRecord[] {
  const { separator, lineEnd, dialect } = style;
  // The library would drop a U+FEFF that starts the text, so a blank line precedes it.
  const input = lineEnd + normalized(text, style);
  const records: CsvRecord[] = [];
  let [start, line] = [0, firstLine - 1];
  Papa.parse(input, {
    delimiter: separator,
    newline: lineEnd,
    fastMode: dialect === "plain" || dialect === "postgres" ? true : undefined,
    step({ data: fields, errors, meta: { cursor } }): void {
      const lastLine = line + countOf(lineEnd, input, start, cursor - 1);
      const last = fields.at(-1)!;
      if (last.endsWith("\r") && isUnquoted(last, input.slice(start, cursor), separator)) {
        fields[fields.length - 1] = last.slice(0, -1);
      }
      if (errors.some(({ code }) => code === "MissingQuotes")) {
        const problem = "A closing quote is missing; nothing from this line onward was stored";
        records.push({ line, lastLine, fields, problem, isOpen: true });
      } else if (errors.length > 0) {
        const problem = 'A quote within a quoted field must be written as ""' +
          (lastLine > line ? ` (the record continues to line ${lastLine})` : "");
        records.push({ line, lastLine, fields, problem });
      } else if (fields.length > 1 || fields[0]!.trim() !== "") {
        records.push({ line, lastLine, fields, problem: "" });
      }
      start = cursor;
      line = lastLine + 1;
    },
  });
  return records;
}

function countOf(char: string, text: string, from: number, to: number): number {
  let count = 0;
  for (let at = text.indexOf(char, from); at >= 0 && at < to; at = text.indexOf(char, at + 1)) {
    count++;
  }
  return count;
}

/** The library takes one line end for a whole text, so it leaves the \r of \r\n in a last field that has no quotes. */
function isUnquoted(lastField: string, record: string, separator: string): boolean {
  const line = record.endsWith("\n") ? record.slice(0, -1) : record;
  return line === lastField || line.endsWith(separator + lastField);
}

/** Rewrites what the library has no option for: spaces after separators, and an escape character that escapes itself. */
function normalized(text: string, { separator, skipsSpaces, dialect }: CsvStyle): string {
  if (dialect !== "spark" && skipsSpaces !== true) return text;
  const char = `\\u{${separator.codePointAt(0)!.toString(16)}}`;
  const content = dialect === "spark" ? String.raw`[^"\\]*(?:\\.[^"\\]*)*` : '[^"]*(?:""[^"]*)*';
  const start = new RegExp(`(^|[\r\n]|${char}${skipsSpaces ? " *" : ""})("${content}"?)?`, "gsu");
  return text.replace(start, (_, before: string, quoted: string = "") => {
    const field = dialect !== "spark"
      ? quoted
      : quoted.replace(/\\(["\\])/g, (_, escaped) => escaped === '"' ? '""' : escaped);
    return (before.startsWith(separator) ? separator : before) + field;
  });
}

/** The records of a stream, as many at a time as a chunk brings. */
export async function* csvRecords(
  chunks: AsyncIterable<string>,
  style: CsvStyle,
): AsyncGenerator<readonly CsvRecord[], void> {
  let [pending, line] = ["", 1];
  // A long record is parsed again only when it has doubled, which keeps the time linear.
  let wanted = 0;
  for await (const chunk of chunks) {
    pending += chunk;
    if (pending.length <= wanted) continue;
    const end = pending.lastIndexOf(style.lineEnd) + 1;
    const records = parseCsv(pending.slice(0, end), style, line);
    const open = records.at(-1)?.isOpen ? records.pop() : undefined;
    let parsed = open === undefined ? end : 0;
    for (let at = line; at < (open?.line ?? 0); at++) {
      parsed = pending.indexOf(style.lineEnd, parsed) + 1;
    }
    line += countOf(style.lineEnd, pending, 0, parsed);
    pending = pending.slice(parsed);
    wanted = Math.min(2 * pending.length, LINE_LENGTH_MAX);
    yield records;
    if (pending.length <= LINE_LENGTH_MAX) continue;
    const problem = open?.problem ?? `${TOO_LONG}; nothing from this line onward was stored`;
    return yield [{ line, lastLine: line, fields: [], problem }];
  }
  yield parseCsv(pending, style, line);
}

const ESCAPED: Readonly<Record<string, string>> = {
  "\\": "\\",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  0: "\0",
};

/** The text of a field in the dialect postgres; `undefined` = NULL. @throws {Error} At an escape that COPY TO does not write */
export function unescaped(field: string): string | undefined {
  if (field === "\\N") return undefined;
  return field.replace(/\\(0[0-7]+|.?)/gs, (escape, char: string) => {
    if (char in ESCAPED) return ESCAPED[char]!;
    throw new Error(`The escape "${escape}" is not supported: export the data as CSV`);
  });
}
