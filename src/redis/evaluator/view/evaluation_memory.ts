// The state that outlives the evaluation of a command. The caller of the evaluator owns it and passes it in with each context.

import type { MemoryBudget } from "../../../base/memory_budget.ts";
import { RecentMap } from "../../../base/recent_map.ts";
import { memoize } from "../../../base/memoize.ts";
import type { LuaFunction } from "../lua/values.ts";
import { BASE_LIMITS, COPIES, type Limits, limitsFor } from "../values/limits.ts";
import { ScanPositions } from "./scan_positions.ts";

/** After this time, a request that may have been dropped without a response no longer keeps others from a large read. */
const LARGE_READ_MS = 120_000;

/** A compiled Lua script. */
export interface Script {
  readonly run: LuaFunction;
  readonly sha: string;
  /** Whether it declares the flag `no-writes`. */
  readonly isReading: boolean;
}

/** A compiled function library. Running it registers its functions. */
export interface Library {
  readonly name: string;
  readonly run: LuaFunction;
}

/** The evaluator's caches, and the budget that they count against. Without a budget, nothing is cached. */
export class EvaluationMemory {
  /** By source text. */
  readonly scripts: RecentMap<string, Script>;
  readonly libraries: RecentMap<string, Library>;
  readonly scanPositions: ScanPositions;
  /**
   * By generation, the number of entries in a stream's oldest node, and the number that had been added to the stream when they were
   * counted. An approximate trim of fewer entries reads nothing, and one of exactly a full node decodes nothing.
   */
  readonly streamNodes: RecentMap<
    bigint,
    { readonly size: number; readonly added: bigint; readonly isFull: boolean }
  >;
  limits: Limits = BASE_LIMITS;
  /** Monotonic ms. */
  now: () => number = () => 0;
  /** The memory of the rows that all running cross-partition transactions have fetched. */
  fetchedBytes = 0;
  /** The request that holds more rows than the base limits allow, or than fit beside those of other transactions. */
  #largeReader: { readonly request: object; readonly sinceMs: number } | undefined;
  #eventNumber = 0;

  constructor(readonly budget?: MemoryBudget) {
    this.scripts = new RecentMap(budget?.caches.compiledScripts ?? 0);
    this.libraries = new RecentMap(budget?.caches.compiledScripts ?? 0);
    this.scanPositions = new ScanPositions(budget?.caches);
    this.streamNodes = new RecentMap(budget?.caches.streamNodes ?? 0);
  }

  /** The memory that the tables of a Lua script may hold. */
  get scriptBytesMax(): number {
    return this.budget?.scriptBytesMax ?? 0;
  }

  /** Whether the fetched rows exceed the part of the budget that transactions share. Each row exists in several copies. */
  get isShareUsed(): boolean {
    return this.budget !== undefined && this.fetchedBytes > this.scriptBytesMax / COPIES;
  }

  /** Raises the limits to what the budget allows. A server calls it after it has configured the budget. */
  raiseLimits(now: () => number, ms: number, mutationBytes: number): void {
    this.now = now;
    this.limits = limitsFor(this.scriptBytesMax, ms, mutationBytes);
  }

  /** Lets a request hold rows beyond the base limits until {@link endLargeRead}. The budget has memory for one such request. */
  tryLargeRead(request: object): boolean {
    const now = this.now();
    if (this.#largeReader === undefined || now - this.#largeReader.sinceMs > LARGE_READ_MS) {
      this.#largeReader = { request, sinceMs: now };
    }
    return this.#largeReader.request === request;
  }

  endLargeRead(request: object): void {
    if (this.#largeReader?.request === request) this.#largeReader = undefined;
  }

  /** Returns a 16-bit number that distinguishes an event row from the others of its mutation. */
  nextEventNumber(): number {
    return this.#eventNumber = (this.#eventNumber + 1) & 0xffff;
  }
}

/** The caches of a budget. A shard and its embedded gateway share them, because they have the same budget. */
export const memoryOf: (budget: MemoryBudget) => EvaluationMemory = memoize((budget) =>
  new EvaluationMemory(budget)
);
