// What a front has counted since it began: calls of each command, their time, errors, and the slow ones. INFO, SLOWLOG and
// LATENCY tell it. A call costs a few additions, and the clock is read for all that came together; docs/develop/redis-compatibility.md, "INFO and statistics".

import { ByteSlab } from "../../base/byte_slab.ts";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { REDIS_LIMIT } from "../evaluator/values/limits.ts";
import type { Reply } from "../evaluator/values/reply.ts";

/** Buckets of times: four for each power of two of microseconds, up to half an hour. */
const BUCKETS = 124;

function bucketOf(micros: number): number {
  const whole = Math.max(1, Math.min(Math.ceil(micros), 2 ** 31 - 1));
  const power = 31 - Math.clz32(whole);
  const quarter = power < 2 ? 0 : (whole >> (power - 2)) & 3;
  return 4 * power + quarter;
}

/** The longest time of a bucket, microseconds. */
function boundOf(bucket: number): number {
  const power = bucket >> 2;
  return power < 2 ? 2 ** (power + 1) - 1 : 2 ** power * (1 + ((bucket & 3) + 1) / 4) - 1;
}

/** The metrics of the process about commands. */
export interface CommandMetrics {
  /** Counts the calls of a command. */
  counterOf(name: string): { add(): void };
  /** @param code First word of an answer that is an error */
  failed(code: string): void;
  ranKeyByKey(name: string): void;
  exceededLimit(details: Readonly<Record<string, string | undefined>>): void;
  /** Commands that came together are answered. */
  took(ms: number): void;
}

/** Commands with passwords: what they say is never shown. */
const SECRET = /^(auth|hello|acl|config|migrate)(\||$)/;

/** What was counted of one command. */
export class CommandCount {
  /** Calls, with those that were refused. */
  begun = 0;
  /** Calls that were refused before anything was done. */
  rejected = 0;
  /** Calls that were answered with another error. */
  failed = 0;
  /** Time of all calls, microseconds. */
  micros = 0;
  /** Its arguments may be shown. */
  readonly isShown: boolean;
  /** The same in the metrics of the process, which are never set back. */
  readonly counter: { add(): void } | undefined;
  readonly #times = new Uint32Array(BUCKETS);

  constructor(name: string, counter: { add(): void } | undefined) {
    this.isShown = !SECRET.test(name);
    this.counter = counter;
  }

  get calls(): number {
    return this.begun - this.rejected;
  }

  /** @param times So many calls took so long each. */
  took(micros: number, times: number): void {
    this.micros += micros * times;
    this.#times[bucketOf(micros)]! += times;
  }

  /** The time that a share of the calls did not exceed, microseconds. */
  percentile(percent: number): number {
    let left = this.#times.reduce((sum, count) => sum + count, 0) * percent / 100;
    for (const [bucket, count] of this.#times.entries()) {
      left -= count;
      if (count > 0 && left <= 0) return boundOf(bucket);
    }
    return 0;
  }

  /** Calls by a time that they did not exceed, a power of two of microseconds: each has those before in it. */
  histogram(): [micros: number, calls: number][] {
    const found: [number, number][] = [];
    let all = 0;
    for (let first = 0; first < BUCKETS; first += 4) {
      const calls = this.#times.subarray(first, first + 4).reduce((sum, count) => sum + count, 0);
      all += calls;
      if (calls > 0) found.push([2 ** (first / 4 + 1), all]);
    }
    return found;
  }
}

/** The client that sent a command. */
export interface Sender {
  readonly remote: string;
  readonly name: string;
  readonly account: { readonly identity: () => string } | undefined;
}

/** A command that took long. */
export interface SlowCommand {
  readonly id: number;
  /** When it was done, Unix seconds. */
  readonly at: number;
  readonly micros: number;
  readonly words: readonly Uint8Array[];
  readonly remote: string;
  readonly client: string;
  /** The identity of its account. */
  readonly user: string | undefined;
}

/** Words of a slow command that are kept, and bytes of each. */
const SLOW_WORDS = 32;
const SLOW_WORD_BYTES = 128;
/** Under load every command is slow. An array for each word took 5% of the CPU time of an MSET. */
const slowWords = new ByteSlab();

/** Words as SLOWLOG shows them: the beginning of a long command, and how much more there is. */
function shownWords(words: readonly Uint8Array[]): Uint8Array[] {
  const more = words.length - SLOW_WORDS + 1;
  const shown = (more > 1 ? words.slice(0, SLOW_WORDS - 1) : words).map((word) => {
    const rest = word.length - SLOW_WORD_BYTES;
    if (rest <= 0) return slowWords.copy(word);
    const end = utf8(`... (${rest} more bytes)`);
    return concatBytes([word.subarray(0, SLOW_WORD_BYTES), end]);
  });
  return more > 1 ? [...shown, utf8(`... (${more} more arguments)`)] : shown;
}

/** A second in which commands were slow. */
interface SlowSecond {
  /** Unix seconds. */
  readonly at: number;
  /** Of the slowest. */
  ms: number;
}

/** Seconds that LATENCY HISTORY shows. */
const SLOW_SECONDS = 160;
/** Codes of errors that are told apart: scripts make up their own. */
const ERRORS_MAX = 128;
/** The rate of commands is that of the last one or two such times, ms. */
const RATE_MS = 1000;

/** What may be set while a front runs. */
export interface CountSettings {
  /** A command that takes longer is kept, microseconds; negative: none is. */
  slowMicros: number;
  /** So many slow commands are kept. */
  slowMax: number;
  /** LATENCY tells of commands that took so long, ms; 0 = of none. */
  latencyMs: number;
  /** A client that says nothing for so long has to go, seconds; 0 = none has. */
  idleSeconds: number;
}

/** See the file comment. */
export class Counts {
  readonly settings: CountSettings = {
    slowMicros: 10_000,
    slowMax: 128,
    latencyMs: 0,
    idleSeconds: 0,
  };
  /** Calls of all commands. */
  calls = 0;
  connections = 0;
  /** Connections that were refused. */
  refused = 0;
  bytesIn = 0;
  bytesOut = 0;
  /** Reads that found something, and those that found nothing. */
  hits = 0;
  misses = 0;
  /** Answers that were errors. */
  errors = 0;
  /** The newest is the first. */
  slow: SlowCommand[] = [];
  /** The newest is the last. */
  slowSeconds: SlowSecond[] = [];
  /** Of all that {@link slowSeconds} ever had, ms. */
  slowestMs = 0;
  readonly commands: Map<string, CommandCount> = new Map();
  /** By their code. */
  readonly errorCodes: Map<string, number> = new Map();
  readonly #now: () => number;
  readonly #metrics: CommandMetrics | undefined;
  #slowId = 0;
  #earlier = { at: 0, calls: 0 };
  #last = { at: 0, calls: 0 };

  /** @param now Unix ms. */
  constructor(now: () => number, metrics?: CommandMetrics) {
    this.#now = now;
    this.#metrics = metrics;
  }

  /** A client calls a command. @param name Lower case, with the second word where that says what to do */
  begun(name: string): CommandCount {
    let count = this.commands.get(name);
    if (count === undefined) {
      count = new CommandCount(name, this.#metrics?.counterOf(name.split("|")[0]!));
      this.commands.set(name, count);
    }
    count.begun++;
    count.counter?.add();
    return count;
  }

  /** A command on several keys runs without atomicity. */
  readonly ranKeyByKey = (name: string): void => this.#metrics?.ranKeyByKey(name);

  /**
   * Reports a reply that refuses a request because of its cost, since queue libraries swallow that error.
   *
   * @param keyOf Returns the first key of the request.
   */
  checkLimit(
    reply: Reply,
    command: string,
    sender: Sender & { readonly keyspace: { readonly table: string } },
    keyOf: () => Uint8Array | undefined,
  ): void {
    if (reply.kind !== "error" || !REDIS_LIMIT.test(reply.text)) return;
    const { remote, keyspace: { table } } = sender;
    const key = keyOf()?.subarray(0, SLOW_WORD_BYTES);
    const details = {
      command,
      table,
      key: key && fromUtf8(key),
      client: remote,
      error: reply.text,
    };
    this.#metrics?.exceededLimit(details);
  }

  /** An answer is an error. */
  failed(text: string): void {
    const code = /^[A-Z][A-Z_]{0,19}/.exec(text)?.[0] ?? "ERR";
    this.#metrics?.failed(code);
    this.errors++;
    const isNew = !this.errorCodes.has(code) && this.errorCodes.size >= ERRORS_MAX;
    const name = isNew ? "OTHER" : code;
    this.errorCodes.set(name, (this.errorCodes.get(name) ?? 0) + 1);
  }

  /** A read was answered. */
  found(isHit: boolean): void {
    if (isHit) this.hits++;
    else this.misses++;
  }

  /**
   * Commands that came together are answered: each is said to have taken an equal part of the time.
   *
   * @param all Of each command; `undefined`: it is unknown.
   * @param wordsOf What the client said.
   * @param ms The whole time.
   * @param endedAt Monotonic ms.
   * @param hasWaited A command has waited for something on purpose.
   */
  took(
    all: readonly (CommandCount | undefined)[],
    wordsOf: (index: number) => readonly Uint8Array[],
    sender: Sender,
    ms: number,
    endedAt: number,
    hasWaited: boolean,
  ): void {
    this.#metrics?.took(ms);
    this.calls += all.length;
    if (endedAt - this.#last.at >= RATE_MS) {
      this.#earlier = this.#last;
      this.#last = { at: endedAt, calls: this.calls };
    }
    if (hasWaited || all.length === 0) return;
    const micros = 1000 * ms / all.length;
    for (let i = 0; i < all.length;) {
      const count = all[i];
      const first = i++;
      while (i < all.length && all[i] === count) i++;
      count?.took(micros, i - first);
    }
    const { slowMicros, latencyMs } = this.settings;
    if (slowMicros >= 0 && micros >= slowMicros) {
      const words = all.flatMap((count, i) => count?.isShown === true ? [wordsOf(i)] : []);
      this.#keep(words.slice(-this.settings.slowMax), sender, micros);
    }
    if (latencyMs > 0 && micros >= 1000 * latencyMs) this.#keepSecond(Math.ceil(micros / 1000));
  }

  #keep(all: readonly (readonly Uint8Array[])[], sender: Sender, micros: number): void {
    const { remote, name: client, account } = sender;
    const at = Math.floor(this.#now() / 1000);
    const user = account?.identity();
    for (const command of all) {
      const [id, words] = [this.#slowId++, shownWords(command)];
      this.slow.unshift({ id, at, micros: Math.round(micros), words, remote, client, user });
    }
    this.slow.length = Math.min(this.slow.length, this.settings.slowMax);
  }

  #keepSecond(ms: number): void {
    const at = Math.floor(this.#now() / 1000);
    const last = this.slowSeconds.at(-1);
    if (last?.at === at) last.ms = Math.max(last.ms, ms);
    else if (this.slowSeconds.push({ at, ms }) > SLOW_SECONDS) this.slowSeconds.shift();
    this.slowestMs = Math.max(this.slowestMs, ms);
  }

  /** Calls of late. @param now Monotonic ms */
  perSecond(now: number): number {
    const { at, calls } = this.#earlier;
    return at === 0 ? 0 : Math.round(Math.max(0, this.calls - calls) * 1000 / (now - at));
  }

  /** CONFIG RESETSTAT. */
  reset(): void {
    this.calls =
      this.connections =
      this.refused =
      this.errors =
        0;
    this.bytesIn =
      this.bytesOut =
      this.hits =
      this.misses =
        0;
    this.commands.clear();
    this.errorCodes.clear();
    this.#earlier = this.#last = { at: 0, calls: 0 };
  }

  /** LATENCY RESET. @returns Whether there was something. */
  forgetSeconds(): boolean {
    const isSome = this.slowSeconds.length > 0;
    this.slowSeconds = [];
    this.slowestMs = 0;
    return isSome;
  }
}
