// Closes the loop between the memory budget and what the process really uses. The budget cannot count garbage, table
// indexes or the allocator's slack, so each thread watches the resident size. Near the limit it shrinks the shares
// that can shrink, and collects garbage. docs/reference/memory.md, "Memory budget".

import { MemoryBudget, type MemoryPlan } from "../../src/base/memory_budget.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";

/** From a part of the limit on, the shares are multiplied by a factor. The first level that applies counts. */
const LEVELS = [{ part: 0.85, scale: 0.1 }, { part: 0.72, scale: 0.4 }] as const;
const CHECK_MS = 200;
/** From this part of the limit on, garbage is collected early. V8 does not know the limit. */
const PRESSURE_PART = 0.72;
/** The part of the limit by which heaps and buffers may then grow between two collections. */
const GARBAGE_PART = 1 / 16;

/** A full collection follows if at least this part of that growth survives a young one. */
const YOUNG_ENOUGH_PART = 3 / 4;
/** An incremental collection has kept up if it has freed this part of that growth when the next one is due. */
const KEPT_UP_PART = 1 / 4;
/** From this part of the limit on, there is no time to wait for an incremental collection. */
const URGENT_PART = 0.85;
/** V8 starts an incremental collection when buffers have grown by 64 MiB. */
const TRIGGER_BYTES = 128 * 1024 * 1024;

/** Heaps are compacted when less memory than this is free, which is about what one more thread needs. */
const COMPACTION_FREE_BYTES = 32 * 1024 * 1024;
/** A heap with less unused space is not worth the pause. */
const COMPACTION_GAIN_BYTES = 8 * 1024 * 1024;
/** The young generation regrows within seconds, so compactions repeat as often as they take this part of the thread's time. */
const COMPACTION_TIME_PART = 1 / 50;
const COMPACTION_INTERVAL_MS = { min: 1000, max: 60_000 } as const;

/** A background thread has a small heap that is cheap to collect, so it may keep this part of a serving thread's garbage. */
const BACKGROUND_PART = 1 / 4;

/** What the watcher needs of the runtime. */
export interface Runtime {
  /** Monotonic ms. */
  now(): number;
  memoryUsage(): Deno.MemoryUsage;
  /** Compacts the heap and releases its empty pages, which other collections keep. It can stop the thread for a second. */
  compact(): void;
  /** Completes a full collection, which stops the thread for 20 to 100 ms. */
  collectGarbage(): void;
  /** Starts a full collection that marks in the background, and stops the thread for a few ms at its end. */
  startCollection(): void;
  /** Collects the young generation and frees its buffers, which takes a few ms. */
  collectYoung(): void;
}

/** Creates the function that compares the memory in use with the limit, and reacts to it. */
export function pressureCheck(budget: MemoryBudget, runtime: Runtime): () => void {
  /** The lowest size of the heap and its buffers since the last forced collection. */
  let liveBytes = Infinity;
  /** Their size when the last collection started, if it was incremental. */
  let startedAtBytes = Infinity;
  let nextCompactionAt = -Infinity;
  return () => {
    const { rss, heapTotal, heapUsed, external } = runtime.memoryUsage();
    const { limitBytes, threads } = budget.plan;
    budget.rescale(LEVELS.find(({ part }) => rss >= part * limitBytes)?.scale ?? 1);
    liveBytes = Math.min(liveBytes, heapUsed + external);
    if (rss < PRESSURE_PART * limitBytes) return;
    if (
      limitBytes - rss < COMPACTION_FREE_BYTES && heapTotal - heapUsed >= COMPACTION_GAIN_BYTES &&
      runtime.now() >= nextCompactionAt
    ) {
      const startedAt = runtime.now();
      runtime.compact();
      const { min, max } = COMPACTION_INTERVAL_MS;
      const intervalMs = (runtime.now() - startedAt) / COMPACTION_TIME_PART;
      nextCompactionAt = startedAt + Math.min(max, Math.max(min, intervalMs));
      return;
    }
    const garbageMax = GARBAGE_PART * limitBytes / threads;
    if (heapUsed + external - liveBytes < garbageMax) return;
    // Under ordinary requests most of the garbage is young, and full collections would dominate the tail latency.
    runtime.collectYoung();
    const left = runtime.memoryUsage();
    const leftBytes = left.heapUsed + left.external;
    if (leftBytes - liveBytes < YOUNG_ENOUGH_PART * garbageMax) return;
    const hasKeptUp = startedAtBytes - liveBytes >= KEPT_UP_PART * garbageMax;
    if (hasKeptUp && rss < URGENT_PART * limitBytes) {
      liveBytes = startedAtBytes = leftBytes;
      return runtime.startCollection();
    }
    startedAtBytes = Infinity;
    runtime.collectGarbage();
    const after = runtime.memoryUsage();
    liveBytes = after.heapUsed + after.external;
  };
}

/** Starts the watch of this thread, which lasts as long as the thread. */
export function watchMemoryPressure(budget: MemoryBudget = threadMemory): void {
  // The function exists with the flags of roles/process/runtime_flags.ts.
  const { gc } = globalThis as {
    gc?(options?: { type: "minor" | "major"; flavor?: "last-resort" }): void;
  };
  const collectGarbage = (): void => {
    gc?.();
    // V8 frees buffers in the background, and finishes that only at the start of the next collection.
    gc?.({ type: "minor" });
  };
  const collectYoung = (): void => {
    gc?.({ type: "minor" });
    gc?.({ type: "minor" });
  };
  // `gc` is never incremental. The buffer is freed at once, and none of its pages becomes resident.
  const startCollection = (): void => void new ArrayBuffer(TRIGGER_BYTES).transfer(0);
  budget.checkPressure = pressureCheck(budget, {
    now: () => performance.now(),
    memoryUsage: Deno.memoryUsage,
    compact: () => gc?.({ type: "major", flavor: "last-resort" }),
    collectGarbage,
    startCollection,
    collectYoung,
  });
  everyBeat(CHECK_MS, budget.checkPressure);
}

/** The same for a thread without shares. It allocates large buffers but few objects, so V8 would rarely collect them. */
export function watchBackgroundThread(plan: MemoryPlan): void {
  watchMemoryPressure(new MemoryBudget({ ...plan, threads: plan.threads / BACKGROUND_PART }));
}
