// Writes keys to the target in pipelines of bounded size, and finds out for each key whether that has worked.

import { NOT_ENABLED } from "../../../src/redis/evaluator/types/structure_key.ts";
import { type Change, type KeyName, showsLoss, type TrackedKey } from "./change_set.ts";
import { NoDatabase, RETRYABLE } from "./connection.ts";
import type { KeyValue } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import { ErrorReply, type Request, type Response } from "./resp.ts";
import type { Target } from "./target.ts";
import { bytesOf, commandsFor, keyExpiry, weightOf } from "./value_commands.ts";

const PIPELINE_COMMANDS = 2000;
const PIPELINE_BYTES = 1024 * 1024;
/** Counted for each word besides its bytes, since a view takes memory too. */
const WORD_BYTES = 32;
/** A key of this size is tracked, because replaying its commands costs less than copying it. */
const TRACKED_BYTES_MIN = 2048;
/** A collection of this size replaces an existing key by RENAME, so that readers never miss it. */
const RENAMED_BYTES_MIN = 256 * 1024;
/** How far the target's clock may be ahead. */
const CLOCK_SKEW_MS = 1000;
/** A shorter default TTL could end before PERSIST runs, so both commands form a transaction, which is slower than a pipeline. */
const PIPELINED_TTL_MS_MIN = 600_000;

/** Errors that would be the same for every key. */
const FATAL = /^(NOAUTH|NOPERM|READONLY|MISCONF|MOVED) /;

/** The commands for one key, which may be spread over several pipelines. */
interface Job extends KeyName {
  /** Absent for a copy. See `Change`. */
  readonly validUntilMs?: number;

  /** See `Change`. */
  readonly keyExpireMs?: number | undefined;
  /** The first error. */
  failure?: string | undefined;
  isRetryable?: boolean;
  tracked?: TrackedKey | undefined;
}

/** What becomes of keys. */
export interface Outcomes {
  /** The target has the key as it was at an offset. */
  track(name: KeyName, state: TrackedKey): void;
  /** The key's state in the target is unknown, so it has to be copied again. */
  copy(name: KeyName): void;
}

/** The commands that run a request which may create a key, and remove the default TTL that the key then gets. */
function withoutTtl(request: Request, key: Uint8Array, defaultTtlMs: number): Request[] {
  if (defaultTtlMs === Infinity) return [request];
  const both = [request, ["PERSIST", key]];
  return defaultTtlMs < PIPELINED_TTL_MS_MIN ? [["MULTI"], ...both, ["EXEC"]] : both;
}

/** Reads the first parts of a value. @returns All parts, and whether they are those of a large collection. */
function peek(parts: KeyValue["parts"]): { parts: KeyValue["parts"]; isLarge: boolean } {
  const rest = Iterator.from(parts);
  const first = [];
  let weight = 0;
  while (weight < RENAMED_BYTES_MIN) {
    const { done, value: part } = rest.next();
    if (done) return { parts: first, isLarge: false };
    first.push(part);
    if (part.type === "unmovable" || part.type === "string") break;
    weight += weightOf(part);
  }
  return {
    parts: [first, rest].values().flatMap((some) => some),
    isLarge: weight >= RENAMED_BYTES_MIN,
  };
}

export class KeyWriter {
  /** The databases that have refused to rename a large key. */
  readonly #withoutRename = new Set<number>();
  readonly #target: Target;
  readonly #outcomes: Outcomes;
  readonly #report: Report;
  #db = 0;
  #requests: Request[] = [];
  /** For each request. */
  #owners: Job[] = [];
  #bytes = 0;
  /** Jobs that have added all of their requests. */
  #complete: Job[] = [];

  constructor(target: Target, outcomes: Outcomes, report: Report) {
    this.#target = target;
    this.#outcomes = outcomes;
    this.#report = report;
  }

  /** Replaces a key. @param offset Of the command stream, when the value was read */
  async copy(value: KeyValue, offset: number): Promise<void> {
    const { db, key } = value;
    const job: Job = { db, key };
    const { parts, isLarge } = peek(value.parts);
    const mayRename = isLarge && !this.#withoutRename.has(db);
    const scratch = mayRename ? await this.#target.scratchFor(db, key) : undefined;
    await this.#write(job, { ...value, key: scratch ?? key, parts }, offset);
    if (scratch !== undefined) await this.#rename(job, scratch);
    if (this.#complete.push(job) >= PIPELINE_COMMANDS) await this.flush();
  }

  async #rename(job: Job, scratch: Uint8Array): Promise<void> {
    const { db, key } = job;
    await this.flush();
    if (job.failure === undefined) {
      await this.#add(job, ["RENAME", scratch, key]);
      await this.flush();
      if (job.failure !== undefined && !job.isRetryable) {
        if (await this.#target.must(db, ["EXISTS", scratch]) === 0) {
          // The new value has expired.
          job.failure = job.tracked = undefined;
          await this.#add(job, ["DEL", key]);
        } else {
          this.#withoutRename.add(db);
          job.isRetryable = true;
        }
      }
    }
    await this.#target.removeScratch();
  }

  async #write(job: Job, { db, key, expireMs, parts }: KeyValue, offset: number): Promise<void> {
    const defaultTtlMs = await this.#target.defaultTtlMs(db);
    let [weight, fieldExpireMs, type] = [0, Infinity, "none"];
    for (const part of parts) {
      if (part.type === "unmovable") job.failure = part.reason;
      if (part.type === "unmovable" || job.failure !== undefined) {
        await this.#report.pause();
        continue;
      }
      if (part.type === "string") {
        const request = ["SET", key, part.value];
        if (expireMs === 0) await this.#add(job, ...withoutTtl(request, key, defaultTtlMs));
        else await this.#add(job, [...request, "PXAT", keyExpiry(expireMs)]);
      } else {
        if (type === "none") await this.#add(job, ["DEL", key]);
        for (const request of commandsFor(key, part)) {
          await this.#add(job, ...withoutTtl(request, key, defaultTtlMs));
        }
      }
      for (const ms of part.type === "hash" && part.expiries || []) {
        fieldExpireMs = Math.min(fieldExpireMs, ms || Infinity);
      }
      if (part.type === "stream" && part.hadProducers) {
        this.#report.warn(job, "the records of its idempotent producers (IDMP) are not moved");
      }
      // The zeros of a sparse bitmap cause no request.
      if (part.type === "substring") await this.#report.pause();
      weight += weightOf(part);
      type = part.type;
    }
    if (type === "none") await this.#add(job, ["DEL", key]);
    else if (type !== "string" && expireMs !== 0) {
      await this.#add(job, ["PEXPIREAT", key, keyExpiry(expireMs)]);
    }
    if (weight >= TRACKED_BYTES_MIN) {
      job.tracked = { offset, keyExpireMs: expireMs || Infinity, fieldExpireMs };
    }
  }

  /** Sends commands of the replication stream. See `Change`. */
  async replay(
    { db, key, keyExpireMs }: Pick<Change, "db" | "key" | "keyExpireMs">,
    commands: readonly Request[],
    validUntilMs: number,
  ): Promise<void> {
    const job: Job = { db, key, validUntilMs, keyExpireMs };
    const defaultTtlMs = await this.#target.defaultTtlMs(db);
    for (const request of commands) {
      const isPlainSet = request[0] === "SET" && request.length === 3;
      await this.#add(job, ...isPlainSet ? withoutTtl(request, key, defaultTtlMs) : [request]);
    }
    // The commands may have emptied a collection and created it again.
    if (defaultTtlMs < Infinity && keyExpireMs !== undefined) {
      await this.#add(job, ["PEXPIRETIME", key]);
    }
    this.#complete.push(job);
  }

  /** Reports a key as not moved, and deletes it, because neither an old value nor a part of the new one may stay. */
  async reject(name: KeyName, reason: string): Promise<void> {
    this.#report.fail(name, reason);
    for (;;) {
      const [response] = await this.#send(name.db, [["DEL", name.key]]);
      if (!(response instanceof ErrorReply) || !RETRYABLE.test(response.text)) return;
      await this.#report.waitFor(response.text);
    }
  }

  async #add(job: Job, ...requests: Request[]): Promise<void> {
    const isFull = this.#requests.length >= PIPELINE_COMMANDS || this.#bytes >= PIPELINE_BYTES;
    if (isFull || job.db !== this.#db) await this.flush();
    if (job.failure !== undefined) return;
    this.#db = job.db;
    for (const one of requests) {
      this.#requests.push(one);
      this.#owners.push(job);
      this.#bytes += bytesOf(one) + WORD_BYTES * one.length;
    }
  }

  /** Sends what has been collected, and reports the outcome of the keys that are complete. */
  async flush(): Promise<void> {
    const [requests, owners, complete] = [this.#requests, this.#owners, this.#complete];
    [this.#requests, this.#owners, this.#complete, this.#bytes] = [[], [], [], 0];
    let delay: string | undefined;
    for (const [i, reply] of (await this.#send(this.#db, requests)).entries()) {
      const job = owners[i]!;
      const response = requests[i]![0] === "EXEC" && Array.isArray(reply) ? reply[0]! : reply;
      if (response instanceof ErrorReply) {
        if (FATAL.test(response.text) || response.text === NOT_ENABLED) {
          throw new Error(
            `Cannot write to database ${job.db} of ${this.#target.endpoint.name}: ${response.text}`,
          );
        }
        if (RETRYABLE.test(response.text)) [job.isRetryable, delay] = [true, response.text];
        job.failure ??= response.text;
      } else if (job.validUntilMs !== undefined && showsLoss(requests[i]!, response)) {
        job.failure ??= "it has expired early";
      } else if (
        requests[i]![0] === "PEXPIRETIME" && response !== -1 && response !== job.keyExpireMs
      ) {
        job.failure ??= "it may have received the default TTL";
      }
    }
    for (const job of complete) await this.#finish(job);
    if (delay !== undefined) await this.#report.waitFor(delay);
    await this.#report.pause();
  }

  async #send(db: number, requests: readonly Request[]): Promise<Response[]> {
    if (requests.length === 0) return [];
    try {
      await this.#target.claim(db);
      return await this.#target.ask(db, requests);
    } catch (error) {
      if (!(error instanceof NoDatabase)) throw error;
      return requests.map(() => new ErrorReply(error.message));
    }
  }

  async #finish(job: Job): Promise<void> {
    const { db, key, failure, validUntilMs, tracked } = job;
    const isLate = (validUntilMs ?? Infinity) < Date.now() + CLOCK_SKEW_MS;
    if (job.isRetryable || isLate || (validUntilMs !== undefined && failure !== undefined)) {
      this.#outcomes.copy({ db, key });
    } else if (failure !== undefined) await this.reject(job, failure);
    else {
      this.#report.succeed(job);
      if (tracked !== undefined) this.#outcomes.track(job, tracked);
    }
  }
}
