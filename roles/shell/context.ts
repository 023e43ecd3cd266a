// What a running command sees: the cluster, the current table, and an output for its result and progress.

import { retry, sleep } from "../../src/base/async.ts";
import { backoffMs } from "../../src/base/clock.ts";
import { type Admin, type Cluster, Err, StoreError, type Table } from "../../src/client/mod.ts";
import type { Connections } from "./connections.ts";
import { escapeBytes, quote, UsageProblem, type Word } from "./words.ts";
import type { OpenTransaction } from "./open_transaction.ts";
import type { CommandFiles } from "./io.ts";
import {
  formatBytes,
  type Json,
  Progress,
  renderPairs,
  renderWithin,
  rowObjects,
  visible,
} from "./render.ts";
import { jsonBytes, jsonText } from "../rows/json_values.ts";
import { looksOrdered, orderedJson } from "../rows/ordered_json.ts";
import { utf8 } from "../../src/base/bytes.ts";

/** What lasts from one command to the next. */
export interface ShellState {
  tableName: string | undefined;
  timeoutMs: number;
  escapeAll: boolean;
  json: boolean;
  /** Nothing is asked before something is destroyed. */
  yes: boolean;
  /** A script ends where a row that is asked for does not exist. */
  stopAtMissing: boolean;
  /** Long output at the prompt is shown a screen at a time. */
  usesPager?: boolean;
  /** Between `begin` and `commit`. */
  transaction?: OpenTransaction | undefined;
  /** True once `exit` was called. */
  isLeaving: boolean;
}

/** Receives a command's result as values, and its notes and progress as events. The shell and the HTTP API implement it. */
export interface Output {
  /** Whether the reader wants the values; otherwise it wants their `text`. */
  readonly json: boolean;
  /** Absent if the result is not shown on a screen. */
  readonly style?: { readonly columns: number; readonly useColour: boolean } | undefined;
  value(value: Json, text: string): void;
  bytes(bytes: Uint8Array): void;
  /** One element of a result that is a list. Resolves when the reader can take more. */
  item(value: Json, text: string, index: number): Promise<void> | void;
  endItems(count: number): Promise<void> | void;
  note(text: string): void;
  clearScreen?(): void;
  /** The receiver of progress lines ("" clears), if any are shown while the command writes `file`. */
  progress(file?: string): ((line: string) => void) | undefined;
}

/** Cells that say nothing. */
const NOTHING: ReadonlySet<string> = new Set(["", "-", "0 B"]);

/** No leader of meta is there, or it has just begun. */
const AWAY: ReadonlySet<number> = new Set([
  ...[Err.CONNECT_FAILED, Err.CONNECTION_LOST, Err.TIMEOUT, Err.OUTCOME_UNKNOWN],
  ...[Err.FORWARD_TO_OTHERS, Err.SERVICE_NOT_ACTIVE, Err.UNDER_RECOVERY],
]);
/** So long a command waits for a leader of meta, ms. */
const SILENCE_MS = 60_000;
/** The bounds of the interval between two polls. */
const POLL_MIN_MS = 100;
const POLL_MAX_MS = 500;

/** See the file comment. */
export class Context {
  readonly io: CommandFiles;
  readonly output: Output;
  readonly state: ShellState;
  readonly connections: Connections;
  /** Aborted by Ctrl-C; long commands stop at the next row. */
  readonly signal: AbortSignal;
  /** The command ran, but the answer is "no": exit status 1 without an error message. */
  isNegative = false;
  /** The row that was asked for does not exist: exit status 1, and a script goes on. */
  isMissing = false;
  /** A JSON value was written. */
  hasAnswered = false;
  /** The commands that the runner executes next. */
  script: readonly (readonly Word[])[] = [];
  tableOverride: string | undefined;
  /** How the values of the table are stored. */
  compression: "none" | "zstd" = "none";
  /** How sort keys are shown. "suggest" shows bytes, and names --ordered at the first key that looks ordered. */
  sortKeys: "bytes" | "suggest" | "ordered" = "bytes";
  /** Asks the user at the terminal; `undefined`: there is none. */
  ask: (question: string) => Promise<string | undefined> = () => Promise.resolve(undefined);
  /** Asks for something that is not shown while it is typed; `undefined` = there is no user at the terminal. */
  askSecret: ((question: string) => Promise<string>) | undefined;

  constructor(
    io: CommandFiles,
    output: Output,
    state: ShellState,
    connections: Connections,
    signal: AbortSignal,
  ) {
    this.io = io;
    this.output = output;
    this.state = state;
    this.connections = connections;
    this.signal = signal;
  }

  get json(): boolean {
    return this.output.json;
  }

  get cluster(): Cluster {
    return this.connections.cluster;
  }

  get admin(): Admin {
    return this.cluster.admin;
  }

  get tableName(): string {
    const name = this.tableOverride ?? this.state.tableName;
    if (name === undefined) {
      throw new UsageProblem('No table is selected: run "use TABLE" first, or add --table TABLE');
    }
    return name;
  }

  /** The table of --table, or of use. @throws {UsageProblem} If there is none */
  get table(): Table {
    const { compression, state: { timeoutMs } } = this;
    return this.cluster.table(this.tableName, { timeoutMs, compression });
  }

  /** The result of the command: `text` for people, `value` with --json. */
  answer(value: Json, text: string): void {
    this.hasAnswered = true;
    this.output.value(value, text);
  }

  /** A result that is written as it is, for the next program of a pipe. */
  answerBytes(bytes: Uint8Array): void {
    this.hasAnswered = true;
    this.output.bytes(bytes);
  }

  /** The result of a command that has written a file; if that is standard output, people read it beside. */
  answerFile(path: string, value: Json, text: string): void {
    if (path !== "-") return this.answer(value, text);
    this.hasAnswered = true;
    this.note(text);
  }

  /** Rows under a head; objects with the same names as JSON. */
  answerTable(head: readonly string[], rows: readonly (readonly Json[])[]): void {
    this.answer(rowObjects(head, rows), rows.length === 0 ? "" : this.renderTable(head, rows));
  }

  /** {@link answerTable}; people do not see columns in which nothing but 0 and "-" stands. */
  answerWideTable(head: readonly string[], rows: readonly (readonly Json[])[]): void {
    const isSaid = (cell: Json) => cell !== null && cell !== 0 && !NOTHING.has(String(cell));
    const kept = head.map((_, i) => i === 0 || rows.some((row) => isSaid(row[i]!)));
    const shown = <T>(cells: readonly T[]) => cells.filter((_, i) => kept[i]);
    const text = rows.length === 0 ? "" : this.renderTable(shown(head), rows.map(shown));
    this.answer(rowObjects(head, rows), text);
  }

  /** Names and values; one object as JSON. */
  answerPairs(pairs: readonly (readonly [string, Json])[]): void {
    this.answer(Object.fromEntries(pairs), renderPairs(pairs));
  }

  /** Rows in columns, in colours where they are welcome. */
  renderTable(head: readonly string[], rows: readonly (readonly Json[])[]): string {
    const { columns = Infinity, useColour = false } = this.output.style ?? {};
    return renderWithin(columns, head, rows, useColour);
  }

  /** For people only: nothing with --json. */
  note(text: string): void {
    if (!this.json) this.warn(text);
  }

  /** For people and with --json: what the result does not tell although it matters. */
  warn(text: string): void {
    this.output.note(visible(text));
  }

  /** A progress line on the terminal until the next output, unless the file that is written stands there. `total`: see {@link Progress}. */
  progress(total: number, file = ""): Progress {
    const write = this.output.progress(file);
    return new Progress(write, total, () => performance.now(), (text) => this.note(text));
  }

  /** The promise, or a failure as soon as Ctrl-C is pressed: for questions that change nothing. */
  unlessInterrupted<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const stop = () => reject(new Error("Interrupted"));
      if (this.signal.aborted) stop();
      this.signal.addEventListener("abort", stop, { once: true });
      promise.then(resolve, reject)
        .finally(() => this.signal.removeEventListener("abort", stop));
    });
  }

  /**
   * Asks how far something is that goes on by itself: a meta server that is restarted, or hands over to another one, ends no
   * waiting for it.
   */
  async look<T>(ask: () => Promise<T>): Promise<T> {
    const startedAt = performance.now();
    return await retry(ask, (error, attempts) => {
      const isAway = error instanceof StoreError && AWAY.has(error.code);
      const isOver = this.signal.aborted || performance.now() - startedAt > SILENCE_MS;
      if (!isAway || isOver) return undefined;
      if (attempts === 1) {
        this.note(`Waiting for a meta server; the operation continues. ${error.message}`);
      }
      return POLL_MAX_MS;
    });
  }

  /**
   * Sends an idempotent change to the meta leader, and retries it if its outcome is unknown, as after a failover. If the
   * retries fail too, it throws the first error, because the first attempt may have been applied.
   */
  async ensure<T>(change: () => Promise<T>): Promise<T> {
    try {
      return await change();
    } catch (error) {
      const isUnknown = error instanceof StoreError && error.outcome === "unknown";
      if (!isUnknown || this.signal.aborted) throw error;
      return await this.look(change).catch((retryError: Error) => {
        if (!this.signal.aborted) this.warn(`The retry failed too. ${retryError.message}`);
        throw error;
      });
    }
  }

  /** Repeats {@link look} until `isDone` accepts a result, or until Ctrl-C. @returns The last result. */
  async poll<T>(ask: () => Promise<T>, isDone: (result: T) => boolean): Promise<T> {
    for (let round = 0;; round++) {
      const result = await this.look(ask);
      if (isDone(result) || this.signal.aborted) return result;
      await sleep(backoffMs(round, POLL_MIN_MS, POLL_MAX_MS), this.signal);
    }
  }

  /** A size as a cell of a result: a number for programs, and text with a unit for people. */
  size(bytes: number): Json {
    return this.json ? bytes : formatBytes(bytes);
  }

  /** The keys of a row, as in `"hash key" : "sort key"`. */
  showKeys({ hashKey, sortKey }: ShownRow): string {
    return `${this.show(hashKey)} : ${this.#showSortKey(sortKey)}`;
  }

  /** The result can be typed back as the same key. */
  #showSortKey(sortKey: Uint8Array): string {
    this.noticeSortKey(sortKey);
    if (this.sortKeys !== "ordered") return this.show(sortKey);
    const json = orderedJson(sortKey);
    if (typeof json !== "string") return jsonText(json);
    return this.show(utf8(/^["[{]|^$/.test(json) ? jsonText(json) : json));
  }

  /** The keys of a row for programs. */
  jsonKeys({ hashKey, sortKey }: ShownRow): Record<string, Json> {
    const shown = this.sortKeys === "ordered" ? orderedJson(sortKey) : jsonBytes(sortKey);
    return { hash_key: jsonBytes(hashKey), sort_key: shown };
  }

  /** Suggests --ordered once, if a stored sort key looks like an ordered key. */
  noticeSortKey(sortKey: Uint8Array): void {
    if (this.sortKeys !== "suggest" || !looksOrdered(sortKey)) return;
    this.sortKeys = "bytes";
    this.warn(
      `The sort keys look like ordered keys, such as ${jsonText(orderedJson(sortKey))}: ` +
        "the option --ordered shows and accepts them as JSON",
    );
  }

  /** Bytes in quotes. */
  show(bytes: Uint8Array): string {
    return quote(bytes, this.state.escapeAll);
  }

  /** Bytes without quotes. */
  escape(bytes: Uint8Array): string {
    return escapeBytes(bytes, this.state.escapeAll);
  }

  /** Opens an answer of many rows, so that none has to wait for the last. */
  openRows(): RowWriter {
    this.hasAnswered = true;
    return new RowWriter(this);
  }
}

/** One row of data in both forms. */
export interface ShownRow {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  /** Absent: only keys. */
  readonly value?: Uint8Array | undefined;
}

/** Writes rows as they come: a line each, or the elements of one JSON array. */
class RowWriter {
  count = 0;
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /** One row of the table. */
  async row(row: ShownRow): Promise<void> {
    const name = this.#context.showKeys(row);
    if (!this.#context.json) {
      const text = row.value === undefined ? name : `${name} => ${this.#context.show(row.value)}`;
      return await this.item(null, text);
    }
    const value = row.value === undefined ? {} : { value: jsonBytes(row.value) };
    await this.item({ ...this.#context.jsonKeys(row), ...value }, "");
  }

  /** Any element. */
  async item(value: Json, text: string): Promise<void> {
    await this.#context.output.item(value, text, this.count++);
  }

  /**
   * Ends the answer. Call it also when the rows failed, so that JSON stays whole.
   *
   * @param summary For people, unless rows are missing: an array of JSON cannot say so.
   */
  async end(summary?: string, complete = true): Promise<void> {
    await this.#context.output.endItems(this.count);
    if (summary === undefined) return;
    if (complete) this.#context.note(summary);
    else this.#context.warn(summary);
  }
}
