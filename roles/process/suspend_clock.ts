// Measures how long the machine has been suspended. Linux's CLOCK_BOOTTIME counts that time and CLOCK_MONOTONIC does not, and
// neither can be set. docs/internals/time.md.

import { countSuspends } from "../../src/base/clock.ts";

const [CLOCK_MONOTONIC, CLOCK_BOOTTIME] = [1, 7];
const SYMBOLS = { clock_gettime: { parameters: ["i32", "buffer"], result: "i32" } } as const;

/** Freezing and resuming a machine takes longer than this on its monotonic clock, in ms, so a reading can be reused meanwhile. */
const REUSE_MS = 0.5;

/** Makes a source for {@link countSuspends} from a function that reads one of the kernel's clocks, in ms. */
export function suspendCounter(read: (clockId: number) => number): (mono: number) => number {
  let [suspendedMs, readAt] = [-Infinity, -Infinity];
  return (mono) => {
    if (mono - readAt < REUSE_MS) return suspendedMs;
    readAt = mono;
    // A delay between the two readings makes the difference too small, so the larger of two attempts counts.
    for (let i = 0; i < 2; i++) {
      suspendedMs = Math.max(suspendedMs, read(CLOCK_BOOTTIME) - read(CLOCK_MONOTONIC));
    }
    return suspendedMs;
  };
}

/** Lets this thread's `systemClock` report suspends. @returns False if the system or the permissions do not allow that. */
export function watchSuspends(): boolean {
  if (Deno.build.os !== "linux") return false;
  if (Deno.permissions.querySync({ name: "ffi" }).state !== "granted") return false;
  let library: Deno.DynamicLibrary<typeof SYMBOLS>;
  try {
    library = Deno.dlopen("libc.so.6", SYMBOLS);
  } catch {
    // Other C libraries have other names.
    return false;
  }
  const bytes = new Uint8Array(16);
  const timespec = new BigInt64Array(bytes.buffer);
  if (library.symbols.clock_gettime(CLOCK_BOOTTIME, bytes) !== 0) return false;
  countSuspends(suspendCounter((clockId) => {
    library.symbols.clock_gettime(clockId, bytes);
    return Number(timespec[0]) * 1000 + Number(timespec[1]) / 1e6;
  }));
  return true;
}
