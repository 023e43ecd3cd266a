// Decides whether further background threads fit below the memory limit. docs/reference/memory.md, "Memory outside the budget".

import { threadMemory } from "../../src/runtime/thread_memory.ts";

const MIB = 1024 * 1024;
/** A working thread, with its young generation and buffers. */
const THREAD_BYTES = 48 * MIB;
const MARGIN_BYTES = 16 * MIB;

/** The distance of the resident size from the memory limit. */
export function freeMemoryBytes(): number {
  return threadMemory.plan.limitBytes - Deno.memoryUsage().rss;
}

/** Whether the free memory covers this number of further threads. */
export function hasMemoryFor(threads: number, freeBytes: number): boolean {
  return freeBytes >= threads * THREAD_BYTES + MARGIN_BYTES;
}
