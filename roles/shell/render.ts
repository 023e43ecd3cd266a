// How results look: aligned tables for people, JSON for programs, progress for the impatient.
// The only importer of the table library, which aligns wide characters.

import Table from "cli-table3";
import { type Json, jsonBytes, jsonText } from "../rows/json_values.ts";
import { hexEscape } from "./words.ts";

export type { Json };

const BLANK = {
  "top": "",
  "top-mid": "",
  "top-left": "",
  "top-right": "",
  "bottom": "",
  "bottom-mid": "",
  "bottom-left": "",
  "bottom-right": "",
  "left": "",
  "left-mid": "",
  "mid": "",
  "mid-mid": "",
  "right": "",
  "right-mid": "",
  "middle": "  ",
} as const;

/** Words of states, and their colours. */
const COLOURS: Readonly<Record<string, string>> = {
  ALIVE: "32",
  OK: "32",
  healthy: "32",
  DRAINING: "33",
  degraded: "33",
  UNALIVE: "31",
  unwritable: "31",
  unreadable: "31",
  dead: "31",
};

/** The keys of a row, as fields of a JSON object. */
export function jsonKeys(row: Record<"hashKey" | "sortKey", Uint8Array>): Record<string, Json> {
  return { hash_key: jsonBytes(row.hashKey), sort_key: jsonBytes(row.sortKey) };
}

/** Rows as objects with the names of the head. */
export function rowObjects(head: readonly string[], rows: readonly (readonly Json[])[]): Json {
  return rows.map((row) => Object.fromEntries(head.map((name, i) => [name, row[i]!])));
}

/** Rows under a head, in columns; numbers to the right. */
export function renderTable(
  head: readonly string[],
  rows: readonly (readonly Json[])[],
  useColour = false,
): string {
  const colAligns = head.map((_, column) =>
    rows.length > 0 && rows.every((row) => isNumeric(row[column])) ? "right" : "left"
  );
  const cellOf = (cell: Json) => {
    const text = cell === null ? "-" : inCell(String(cell));
    const colour = useColour ? COLOURS[text] : undefined;
    return colour === undefined ? text : `\x1b[${colour}m${text}\x1b[39m`;
  };
  const table = new Table({
    head: head.map((name) => useColour ? `\x1b[1m${name}\x1b[22m` : name),
    chars: BLANK,
    colAligns: colAligns as ("left" | "right")[],
    style: { "padding-left": 0, "padding-right": 0, head: [], border: [] },
  });
  for (const row of rows) table.push(row.map(cellOf));
  return table.toString().split("\n").map((line: string) => line.trimEnd()).join("\n");
}

/** As {@link renderTable}, but a table wider than `width` becomes several, each of which repeats the first column. */
export function renderWithin(
  width: number,
  head: readonly string[],
  rows: readonly (readonly Json[])[],
  useColour: boolean,
): string {
  if (width === Infinity) return renderTable(head, rows, useColour);
  const widths = head.map((name, i) =>
    rows.reduce((most, row) => Math.max(most, inCell(String(row[i] ?? "-")).length), name.length)
  );
  const groups: number[][] = [[0]];
  let used = widths[0]!;
  for (let column = 1; column < head.length; column++) {
    const needed = BLANK.middle.length + widths[column]!;
    // A column that fits nowhere, such as a long message, wraps wherever it is.
    if (used + needed > width && widths[0]! + needed <= width) {
      groups.push([0]);
      used = widths[0]!;
    }
    groups.at(-1)!.push(column);
    used += needed;
  }
  return groups.map((group) => {
    const pick = <T>(cells: readonly T[]): T[] => group.map((column) => cells[column]!);
    return renderTable(pick(head), rows.map(pick), useColour);
  }).join("\n\n");
}

function isNumeric(cell: Json | undefined): boolean {
  return typeof cell === "number" || cell === null;
}

/** Name and value, one per line. */
export function renderPairs(pairs: readonly (readonly [string, Json])[]): string {
  const width = Math.max(0, ...pairs.map(([name]) => name.length));
  return pairs.map(([name, value]) => `${name.padEnd(width)} : ${plain(value)}`).join("\n");
}

function plain(value: Json): string {
  return typeof value === "object" && value !== null ? jsonText(value) : inCell(String(value));
}

/**
 * A text that stays in its place of a table: users choose names and variables, and a line break or a change of the direction
 * of writing in them would look like another row.
 */
function inCell(text: string): string {
  return visible(text).replace(
    /[\t\n\u200e\u200f\u2028-\u202e\u2066-\u2069]/g,
    (char) =>
      char < "\x80" ? hexEscape(char.charCodeAt(0)) : `\\u${char.charCodeAt(0).toString(16)}`,
  );
}

/** A text in which control characters are seen and have no effect: names, variables and errors come from anywhere. */
export function visible(text: string): string {
  // deno-lint-ignore no-control-regex
  return text.replace(/[\0-\x08\x0b-\x1f\x7f-\x9f]/g, (char) => hexEscape(char.charCodeAt(0)));
}

/** Seconds for people: "42 s", "3 min 5 s", "2 h 7 min", "30 d 4 h". */
export function formatSeconds(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  if (whole >= 2 * 86_400) {
    return `${Math.floor(whole / 86_400)} d ${Math.floor(whole % 86_400 / 3600)} h`;
  }
  return `${Math.floor(whole / 3600)} h ${Math.floor((whole % 3600) / 60)} min`;
}

/** Unix seconds as text, UTC; "-" for 0. */
export function formatTime(unixSeconds: number): string {
  if (unixSeconds === 0) return "-";
  return new Date(unixSeconds * 1000).toISOString().replace(".000", "").replace("T", " ");
}

/** Bytes for people: "1.5 GiB". */
export function formatBytes(bytes: number): string {
  if (bytes < 0) return "-";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  let amount = bytes;
  while (amount >= 1024 && unit < units.length - 1) {
    amount /= 1024;
    unit++;
  }
  return `${unit === 0 ? Math.round(amount) : amount.toFixed(1)} ${units[unit]}`;
}

const BAR_WIDTH = 24;
const REDRAW_MS = 200;
/** What a command has waited for so long is told, ms: most waits are over before. */
const WAIT_MS = 3000;

/**
 * A line that shows how far a long command is: share, rows, rate, remaining time. Silent without a terminal, but for what
 * the command waits for.
 */
export class Progress {
  readonly #write: (text: string) => void;
  readonly #tell: (text: string) => void;
  readonly #total: number;
  readonly #now: () => number;
  readonly #startedAt: number;
  #drawnAt = -Infinity;
  #isDrawn = false;
  #cause = "";
  #causeAt = 0;

  /**
   * @param write Receives each line, and "" to clear it; `undefined` draws nothing.
   * @param total What `done` will reach, in any unit; 0 = unknown.
   * @param tell Prints a line of its own.
   */
  constructor(
    write: ((text: string) => void) | undefined,
    total: number,
    now: () => number,
    tell: (text: string) => void = () => {},
  ) {
    this.#tell = tell;
    this.#write = write ?? (() => {});
    this.#total = write === undefined ? -1 : total;
    this.#now = now;
    this.#startedAt = now();
  }

  /** Redraws at most every 200 ms. `noun`: what is counted. */
  update(done: number, rows: number, noun = "rows"): void {
    const now = this.#now();
    if (this.#total < 0 || now - this.#drawnAt < REDRAW_MS) return;
    this.#drawnAt = now;
    this.#isDrawn = true;
    this.#write(progressLine(done, this.#total, rows, (now - this.#startedAt) / 1000, noun));
  }

  /** Tells what the command waits for, once for each cause that lasts. @param cause "" = nothing holds it up */
  waitsFor(cause: string): void {
    if (cause !== this.#cause) {
      this.#cause = cause;
      this.#causeAt = this.#now();
    } else if (cause !== "" && this.#now() - this.#causeAt >= WAIT_MS) {
      this.#causeAt = Infinity;
      this.clear();
      this.#tell(`Waits: ${cause}`);
    }
  }

  /** Removes the line. */
  clear(): void {
    if (this.#isDrawn) this.#write("");
    this.#isDrawn = false;
  }
}

/** What a terminal needs to replace its current line. */
export function progressText(line: string): string {
  return `\r\x1b[K${line}`;
}

/** The text of a progress line after `seconds`. */
export function progressLine(
  done: number,
  total: number,
  rows: number,
  seconds: number,
  noun = "rows",
): string {
  const rate = seconds > 0 ? Math.round(rows / seconds) : 0;
  const counts = `${rows} ${noun}, ${rate} ${noun}/s`;
  if (total === 0) return counts;
  const share = Math.min(1, done / total);
  const filled = Math.round(share * BAR_WIDTH);
  const bar = "=".repeat(filled) + " ".repeat(BAR_WIDTH - filled);
  const left = share > 0 ? `, ${formatSeconds(seconds / share - seconds)} left` : "";
  return `[${bar}] ${String(Math.floor(share * 100)).padStart(3)}%  ${counts}${left}`;
}
