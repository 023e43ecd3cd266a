// Returns freed memory to the operating system when the process nears its limit. LevelDB allocates in many threads, and
// glibc keeps what each has freed for that thread's arena, so the resident size stays at the sum of their peaks.

import type { Logger } from "../../../src/observe/logger.ts";
import { everyBeat } from "../../../src/runtime/beat.ts";

/** Below this part of the limit, keeping freed memory is cheaper than faulting it in again. */
const TRIM_FROM_PART = 0.6;
const CHECK_MS = 200;

const SYMBOLS = {
  malloc_trim: { parameters: ["usize"], result: "i32", nonblocking: true },
} as const;

/** Starts watching the resident size. @returns A function that stops it. */
export function trimUnderPressure(limitBytes: number, logger: Logger): () => void {
  let library: Deno.DynamicLibrary<typeof SYMBOLS> | undefined;
  let isTrimming = false;
  const stop = everyBeat(CHECK_MS, () => {
    if (isTrimming || Deno.memoryUsage().rss < TRIM_FROM_PART * limitBytes) return;
    try {
      library ??= Deno.dlopen("libc.so.6", SYMBOLS);
    } catch (error) {
      // Other C libraries lack the function.
      logger.info("Freed memory is not returned to the system early", { reason: String(error) });
      return stop();
    }
    isTrimming = true;
    library.symbols.malloc_trim(0n).finally(() => isTrimming = false);
  });
  return stop;
}
