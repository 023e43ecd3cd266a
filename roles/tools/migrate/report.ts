// What a migration shows: its phase, progress and lag, and each key that was not moved. It is also where the work can be stopped.

import { counted } from "../../../src/base/format.ts";
import { sleep } from "../../../src/base/async.ts";
import { toHex } from "../../../src/base/bytes.ts";
import { formatBytes, progressText } from "../../shell/render.ts";
import { idOf, type KeyName } from "./change_set.ts";
import { Output } from "./terminal.ts";

export type Phase =
  | "connect"
  | "read"
  | "download"
  | "copy"
  | "follow"
  | "compare"
  | "ready"
  | "finish";

/** With more keys that cannot be moved, the migration stops, because it keeps their names. */
const FAILED_MAX = 100_000;
/** Timers and signals are served at least this often. */
const SLICE_MS = 50;
const RETRY_MS = 250;
/** The interval between progress lines, by kind of output. */
const PROGRESS_MS = { terminal: 250, json: 1000, log: 10_000 } as const;

/** A key as redis-cli prints it. */
function quoted(key: Uint8Array): string {
  const characters = Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    if (character === '"' || character === "\\") return `\\${character}`;
    return byte >= 0x20 && byte < 0x7f ? character : `\\x${toHex(Uint8Array.of(byte))}`;
  });
  return `"${characters.join("")}"`;
}

/** A key for JSON: as text if it is UTF-8, and otherwise in hexadecimal. */
function keyFields({ db, key }: KeyName): object {
  try {
    return { db, key: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(key) };
  } catch {
    return { db, keyHex: toHex(key) };
  }
}

export class Report implements Disposable {
  readonly counts = { copied: 0, commands: 0, compared: 0, repaired: 0 };
  /** Of the current phase, in bytes or keys. A total of 0 is unknown. */
  done = 0;
  total = 0;
  lag: () => { readonly bytes: number; readonly ms: number } | undefined = () => undefined;
  /** The reasons of failures that concern no key, by their subjects. */
  readonly others = new Map<string, string>();
  #phase: Phase = "connect";
  #message = "";
  readonly #output: keyof typeof PROGRESS_MS;
  readonly #streams = new Output();
  readonly #signal: AbortSignal;
  readonly #timer: ReturnType<typeof setInterval>;
  readonly #failed = new Map<string, KeyName>();
  readonly #warned = new Set<string>();
  #pausedAt = performance.now();
  #waitedAt = -Infinity;

  constructor(isJson: boolean, signal: AbortSignal) {
    this.#output = isJson ? "json" : Deno.stderr.isTerminal() ? "terminal" : "log";
    this.#signal = signal;
    this.#timer = setInterval(() => this.#showProgress(), PROGRESS_MS[this.#output]);
  }

  get phase(): Phase {
    return this.#phase;
  }

  /** Resolves when all output has been written. */
  drained(): Promise<void> {
    return this.#streams.drained();
  }

  /** Long work calls this between its steps. @throws The reason of an interruption */
  async pause(): Promise<void> {
    if (performance.now() - this.#pausedAt > SLICE_MS) {
      await sleep(0);
      this.#pausedAt = performance.now();
    }
    this.#signal.throwIfAborted();
  }

  /** Waits before a retry. */
  async waitFor(cause: string, ms = RETRY_MS): Promise<void> {
    if (performance.now() - this.#waitedAt > PROGRESS_MS.log) {
      this.#waitedAt = performance.now();
      this.note(`Retrying: ${cause}`);
    }
    await sleep(ms, this.#signal);
    this.#signal.throwIfAborted();
  }

  /** Waits before a reconnection. A cause is printed once, however long it lasts. */
  async reconnect(cause: string, ms: number): Promise<void> {
    const message = `${cause}. Reconnecting${ms > 1000 ? ` in ${ms / 1000} s` : ""}`;
    this.lag = () => undefined;
    if (message !== this.#message) this.enter("connect", message);
    await sleep(ms, this.#signal);
    this.#signal.throwIfAborted();
  }

  enter(phase: Phase, message: string, total = 0): void {
    [this.#phase, this.#message, this.done, this.total] = [phase, message, 0, total];
    this.#print({ event: "phase", phase, message }, message);
  }

  note(message: string): void {
    this.#print({ event: "note", message }, message);
  }

  warn(name: KeyName, reason: string): void {
    const id = `${idOf(name)} ${reason}`;
    if (this.#warned.has(id)) return;
    if (this.#warned.size < FAILED_MAX) this.#warned.add(id);
    const text = `Warning: database ${name.db}, key ${quoted(name.key)}: ${reason}`;
    this.#print({ event: "warning", ...keyFields(name), reason }, text);
  }

  fail({ db, key }: KeyName, reason: string): void {
    const name = { db, key: key.slice() };
    if (this.hasFailed(name)) return;
    this.#failed.set(idOf(name), name);
    const text = `Not moved: database ${db}, key ${quoted(key)}: ${reason}`;
    this.#print({ event: "failed", ...keyFields(name), reason }, text);
    if (this.#failed.size >= FAILED_MAX) throw new Error(`${FAILED_MAX} keys cannot be moved`);
  }

  /** Records a failure that concerns no key. */
  failOther(what: string, reason: string): void {
    if (this.others.has(what)) return;
    this.others.set(what, reason);
    this.#print({ event: "failed", what, reason }, `Not moved: ${what}: ${reason}`);
  }

  hasFailed(name: KeyName): boolean {
    return this.#failed.size > 0 && this.#failed.has(idOf(name));
  }

  /** Withdraws the failure of a key that has since been replaced or deleted. */
  succeed(name: KeyName): void {
    if (!this.hasFailed(name)) return;
    this.#failed.delete(idOf(name));
    const text = `Resolved: database ${name.db}, key ${quoted(name.key)}`;
    this.#print({ event: "resolved", ...keyFields(name) }, text);
  }

  /** Withdraws the failures of a database that is emptied. @param db `undefined` = all */
  forget(db?: number): void {
    for (const name of this.#failed.values()) {
      if (db === undefined || name.db === db) this.succeed(name);
    }
  }

  get failures(): number {
    return this.#failed.size + this.others.size;
  }

  summarize(): void {
    const { copied, commands, compared, repaired } = this.counts;
    const failed = this.failures;
    const text =
      `Done: ${counted(copied, "key")} copied, ${counted(commands, "command")} followed, ` +
      `${counted(compared, "key")} compared, ${repaired} repaired, ${failed} not moved`;
    this.#print({ event: "done", ...this.counts, failed }, text);
  }

  #showProgress(): void {
    if (this.#streams.isBusy) return;
    const [phase, lag, { done, total, counts }] = [this.#phase, this.lag(), this];
    if (this.#output === "json") {
      const fields = { phase, done, total, ...counts, lagBytes: lag?.bytes, lagMs: lag?.ms };
      return this.#print({ event: "progress", ...fields, failed: this.failures }, "");
    }
    const amount = {
      read: formatBytes(done),
      download: formatBytes(done),
      copy: counted(counts.copied, "key"),
      compare: counted(counts.compared, "key"),
    }[phase as string] ?? counted(counts.commands, "command");
    const line = [
      `${phase}: ${amount}${
        total === 0 ? "" : ` (${Math.min(100, Math.floor(100 * done / total))}%)`
      }`,
      ...lag === undefined
        ? []
        : [`lag ${(lag.ms / 1000).toFixed(1)} s (${formatBytes(lag.bytes)})`],
      ...this.failures === 0 ? [] : [`${this.failures} not moved`],
    ].join(", ");
    if (this.#output === "log") this.#streams.write(Deno.stderr, `${line}\n`);
    else this.#draw(line);
  }

  #draw(line: string): void {
    if (this.#output === "terminal") this.#streams.write(Deno.stderr, progressText(line));
  }

  #print(event: object, text: string): void {
    this.#draw("");
    this.#streams.write(Deno.stdout, `${this.#output === "json" ? JSON.stringify(event) : text}\n`);
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    this.#draw("");
  }
}
