// Closes the loop between the memory budget and what the process really uses. The budget cannot count garbage, table
// indexes or the allocator's slack, so each serving thread watches the resident size. Near the limit it shrinks the shares
// that can shrink, and asks for garbage collection. Work always continues, because no share falls to zero.

import type { MemoryBudget } from "../../src/base/memory_budget.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { ExternalMemory, TOLD_AFTER_BYTES } from "../../src/runtime/external_memory.ts";

/** From a part of the limit on, the shares are multiplied by a factor. The first level that applies counts. */
const LEVELS = [{ part: 0.85, scale: 0.1 }, { part: 0.72, scale: 0.4 }] as const;
const CHECK_MS = 200;
/** Under pressure, garbage is collected after so many bytes of network traffic, which is what produces most of it. */
const COLLECT_BYTES = 12 * 1024 * 1024;
/** A large value, or the objects of many rows, are copied about this many times within one iteration of the event loop. */
const COPIES = { buffer: 8, objects: 2 } as const;
/** Garbage is collected at once if those copies would bring the process to this part of the limit. */
const COLLECT_NOW_PART = 0.8;
/** The bytes of large allocations between two such collections, each of which stops the thread for 20 to 100 ms. */
const COLLECT_NOW_BYTES = 32 * 1024 * 1024;
/** The bytes of allocations between two readings of the resident size, each of which costs more than a row lookup. */
const MEASURE_BYTES = 256 * 1024;
/** V8 lets short-lived buffers grow to about this size before it has freed them. */
const UNCOLLECTED_COPIES_BYTES = 192 * 1024 * 1024;
/** Without room for that, the young generation is collected after this many bytes of them, which takes about 1 ms. */
const COLLECT_YOUNG_BYTES = 8 * 1024 * 1024;

/** What the watcher needs of the runtime. */
export interface Runtime {
  residentBytes(): number;
  /** Starts an incremental collection. */
  collectGarbage(): void;
  /** Completes a full collection before it returns. */
  collectGarbageNow(): void;
  /** Collects only recent objects. */
  collectYoungGarbage(): void;
}

const garbage = new ExternalMemory();
/** The function exists with the flags of roles/process/runtime_flags.ts. */
const { gc } = globalThis as { gc?(options?: { type: "minor" }): void };
const DENO: Runtime = {
  residentBytes: () => Deno.memoryUsage().rss,
  collectGarbage: () => garbage.abandon(TOLD_AFTER_BYTES),
  collectGarbageNow: () => (gc ?? DENO.collectGarbage)(),
  collectYoungGarbage: () => gc?.({ type: "minor" }),
};

/** Makes the function that checks the resident size. It takes the bytes of traffic since the last check. */
export function pressureCheck(budget: MemoryBudget, runtime: Runtime): (bytes: number) => void {
  let uncollectedBytes = 0;
  return (bytes) => {
    uncollectedBytes += bytes;
    const part = runtime.residentBytes() / budget.plan.limitBytes;
    const scale = LEVELS.find((level) => part >= level.part)?.scale ?? 1;
    const hasRisen = scale < budget.scale;
    budget.rescale(scale);
    if (scale === 1 || (!hasRisen && uncollectedBytes < COLLECT_BYTES)) return;
    uncollectedBytes = 0;
    runtime.collectGarbage();
  };
}

/** Makes the function that frees memory for the copies of a large allocation, incrementally if there is room to wait for that. */
export function allocationCheck(
  budget: MemoryBudget,
  runtime: Runtime,
): MemoryBudget["onAllocation"] {
  let uncollectedBytes = 0;
  let unmeasuredBytes = 0;
  return (bytes, kind = "buffer") => {
    if ((uncollectedBytes += bytes) < COLLECT_NOW_BYTES) return;
    if ((unmeasuredBytes += bytes) < MEASURE_BYTES) return;
    unmeasuredBytes = 0;
    const roomBytes = COLLECT_NOW_PART * budget.plan.limitBytes - runtime.residentBytes();
    if (COPIES.buffer * bytes < roomBytes) return;
    if (COPIES[kind] * bytes < roomBytes) return runtime.collectGarbage();
    uncollectedBytes = 0;
    runtime.collectGarbageNow();
  };
}

/** Makes the function that frees short-lived copies early. A full collection for every few of them would take seconds in total. */
export function copyCheck(budget: MemoryBudget, runtime: Runtime): MemoryBudget["onCopy"] {
  let uncollectedBytes = 0;
  return (bytes) => {
    if ((uncollectedBytes += bytes) < COLLECT_YOUNG_BYTES) return;
    uncollectedBytes = 0;
    const roomBytes = COLLECT_NOW_PART * budget.plan.limitBytes - runtime.residentBytes();
    if (roomBytes < UNCOLLECTED_COPIES_BYTES) runtime.collectYoungGarbage();
  };
}

/** Makes the function that reports the growth of the heap, which V8 lets fill with garbage to several times its live size. */
export function heapCheck(budget: MemoryBudget, heapBytes: () => number): () => void {
  let lastBytes = heapBytes();
  return () => {
    const bytes = heapBytes();
    const growth = Math.max(0, bytes - lastBytes);
    lastBytes = bytes;
    budget.onTraffic(growth);
    budget.onAllocation(growth, "objects");
  };
}

/** Starts the watch of this thread, which lasts as long as the thread. */
export function watchMemoryPressure(): void {
  threadMemory.onTraffic = pressureCheck(threadMemory, DENO);
  threadMemory.onAllocation = allocationCheck(threadMemory, DENO);
  threadMemory.onCopy = copyCheck(threadMemory, DENO);
  everyBeat(CHECK_MS, heapCheck(threadMemory, () => Deno.memoryUsage().heapTotal));
}
