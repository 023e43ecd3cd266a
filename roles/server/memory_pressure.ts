// Closes the loop between the memory budget and what the process really uses. The budget cannot count garbage, table
// indexes or the allocator's slack, so each serving thread watches the resident size. Near the limit it shrinks the shares
// that can shrink, and collects garbage. docs/operate/capacity-planning.md, "Memory budget".

import type { MemoryBudget } from "../../src/base/memory_budget.ts";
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

/** What the watcher needs of the runtime. */
export interface Runtime {
  memoryUsage(): Pick<Deno.MemoryUsage, "rss" | "heapUsed" | "external">;
  /** Completes a full collection, which stops the thread for 20 to 100 ms. */
  collectGarbage(): void;
  /** Collects the young generation and frees its buffers, which takes a few ms. */
  collectYoung(): void;
}

/** Creates the function that compares the memory in use with the limit, and reacts to it. */
export function pressureCheck(budget: MemoryBudget, runtime: Runtime): () => void {
  /** The lowest size of the heap and its buffers since the last forced collection. */
  let liveBytes = Infinity;
  return () => {
    const { rss, heapUsed, external } = runtime.memoryUsage();
    const { limitBytes, threads } = budget.plan;
    budget.rescale(LEVELS.find(({ part }) => rss >= part * limitBytes)?.scale ?? 1);
    liveBytes = Math.min(liveBytes, heapUsed + external);
    if (rss < PRESSURE_PART * limitBytes) return;
    const garbageMax = GARBAGE_PART * limitBytes / threads;
    if (heapUsed + external - liveBytes < garbageMax) return;
    // Under ordinary requests most of the garbage is young, and full collections would dominate the tail latency.
    runtime.collectYoung();
    const left = runtime.memoryUsage();
    if (left.heapUsed + left.external - liveBytes < YOUNG_ENOUGH_PART * garbageMax) return;
    runtime.collectGarbage();
    const after = runtime.memoryUsage();
    liveBytes = after.heapUsed + after.external;
  };
}

/** Starts the watch of this thread, which lasts as long as the thread. */
export function watchMemoryPressure(): void {
  // The function exists with the flags of roles/process/runtime_flags.ts.
  const { gc } = globalThis as { gc?(options?: { type: "minor" }): void };
  const collectGarbage = (): void => {
    gc?.();
    // V8 frees buffers in the background, and finishes that only at the start of the next collection.
    gc?.({ type: "minor" });
  };
  const collectYoung = (): void => {
    gc?.({ type: "minor" });
    gc?.({ type: "minor" });
  };
  const runtime = { memoryUsage: Deno.memoryUsage, collectGarbage, collectYoung };
  threadMemory.checkPressure = pressureCheck(threadMemory, runtime);
  everyBeat(CHECK_MS, threadMemory.checkPressure);
}
