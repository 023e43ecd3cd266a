// Schedules the compactions of one database. Each step merges a few files and then queues again, so that all databases, and
// automatic and manual compactions, take turns. docs/internals/storage.md, "Flushes and compactions".

import { Semaphore } from "../../../../src/base/async.ts";
import { compareBytes, successor } from "../../../../src/base/bytes.ts";
import { closedError, type CompactionControl, type EngineError } from "../../../engine/engine.ts";
import { type FileRange, measure, native } from "./binding.ts";

/** Every read searches all files of level 0, so writes wait for a compaction from this many on. */
export const LEVEL_0_FILES_MAX = 16;

/** The database whose files are compacted. */
export interface CompactedDatabase {
  readonly handle: number;
  /** While it is set, nothing is compacted. */
  readonly failure: EngineError | undefined;
  /** Classifies and records the error of a step. */
  failed(what: string, cause: unknown): EngineError;
}

/** Runs one step of a database at a time. */
export class Compactions {
  readonly #db: CompactedDatabase;
  readonly #manifestGrowthMax: number;
  readonly #turns = new Semaphore(1);
  /** The size of the manifest when it was new. */
  #manifestBytes: number;
  #automatic: Promise<void> | undefined;
  /** An interrupted step of one manual compaction must not count as done for another. */
  #interruptions = 0;
  #isStopped = false;

  constructor(db: CompactedDatabase, manifestGrowthMax: number) {
    this.#db = db;
    this.#manifestGrowthMax = manifestGrowthMax;
    this.#manifestBytes = measure(db.handle).manifestBytes;
  }

  /** Starts the steps that are due. @returns The current one, whose failure may be ignored. */
  startDue(): Promise<void> | undefined {
    if (this.#automatic !== undefined) {
      this.#expediteIfStalled();
      return this.#automatic;
    }
    if (this.#isStopped || this.#db.failure !== undefined) return undefined;
    const { handle } = this.#db;
    const { needsCompaction, manifestBytes } = measure(handle);
    const renews = manifestBytes - this.#manifestBytes > this.#manifestGrowthMax;
    if (!needsCompaction && !renews) return undefined;
    const step = this.#automatic = this.#step(async () => {
      await (renews ? native.renewManifest(handle) : native.compact(handle));
      if (renews) this.#manifestBytes = measure(handle).manifestBytes;
    }).finally(() => this.#automatic = undefined);
    step.then(() => void this.startDue(), () => {
      // A lasting failure is recorded, and the next tick retries after any other.
    });
    return step;
  }

  /** Merges a range level by level into its deepest one, and then rewrites the files there that no merge has touched. */
  async compact(start: Uint8Array, end: Uint8Array, control: CompactionControl): Promise<void> {
    const { signal, progress, intoLevel = Infinity } = control;
    const { handle } = this.#db;
    this.#check(signal);
    const range: FileRange = [start, end, measure(handle).nextFile];
    const survey = (): { deepest: number; oldBytes: number } => {
      this.#check(signal);
      const [deepest = 0, oldBytes = 0] = new Float64Array(native.survey(handle, ...range));
      return { deepest: Math.max(1, deepest), oldBytes };
    };
    const totalBytes = survey().oldBytes;
    const stepped = (): void => progress?.(totalBytes - survey().oldBytes, totalBytes);
    const interrupt = (): void => this.#interrupt();
    signal?.addEventListener("abort", interrupt);
    try {
      // Automatic compactions can move rows to a deeper level meanwhile.
      for (let level = 0; level < intoLevel && level <= survey().deepest; level++) {
        await this.#pass(range, level, level === survey().deepest, signal, stepped);
      }
    } finally {
      signal?.removeEventListener("abort", interrupt);
    }
  }

  /** The position only moves forward, so a pass ends however fast new files arrive. */
  async #pass(
    [from, end, firstNewFile]: FileRange,
    level: number,
    isInPlace: boolean,
    signal: AbortSignal | undefined,
    stepped: () => void,
  ): Promise<void> {
    while (compareBytes(from, end) <= 0) {
      const interruptions = this.#interruptions;
      const [lastKey] = await this.#step(
        () => native.compactRange(this.#db.handle, from, end, firstNewFile, level, isInPlace),
        signal,
      );
      if (interruptions !== this.#interruptions) continue;
      stepped();
      // One step takes all files of level 0 that overlap the range.
      if (lastKey === undefined || level === 0) return;
      from = successor(new Uint8Array(lastKey));
    }
  }

  #step<T>(run: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#turns.run(() => {
      this.#check(signal);
      const running = run();
      this.#expediteIfStalled();
      return running.catch((error) => {
        throw this.#db.failed("Cannot compact", error);
      });
    });
  }

  /** A stalled write, and the flush behind it, must not wait for the routine compactions of other databases. */
  #expediteIfStalled(): void {
    const { handle } = this.#db;
    if (measure(handle).level0Files >= LEVEL_0_FILES_MAX) native.expedite(handle);
  }

  #check(signal: AbortSignal | undefined): void {
    if (this.#isStopped) throw closedError();
    if (this.#db.failure !== undefined) throw this.#db.failure;
    signal?.throwIfAborted();
  }

  #interrupt(): void {
    if (this.#isStopped) return;
    this.#interruptions++;
    native.interrupt(this.#db.handle);
  }

  /** Abandons the running step, and starts no other. */
  stop(): Promise<void> {
    this.#interrupt();
    this.#isStopped = true;
    return this.#turns.run(() => Promise.resolve());
  }
}
