// How the runtime of a server is set up. This is the only definition: launcher.ts applies it, and `deno task compile` builds
// the V8 flags in. A compiled executable cannot change those, so all roles share them.

import { EVERY } from "../../src/config/group.ts";

/**
 * - A young generation of at most 8 MiB. With 4 MiB, a separate Redis gateway needs a quarter more CPU time for a pipelined
 *   SET, because more responses are in flight during a collection. With 16 MiB, every server needs 10 to 25 MB more memory.
 * - No memory reducer. After 8 idle seconds, it would return 15 MB of heap and discard the optimized code of the write path, so
 *   that sets would run at two thirds of their throughput until that code is compiled again.
 * - No pretenuring. After a burst, V8 would allocate some objects of every request in the old generation from then on. Those keep
 *   the rest of their request alive until a full collection, which costs a pipelined GET up to a quarter of its CPU time.
 * - The function `gc`, which a server calls near its memory limit.
 */
export const V8_FLAGS =
  "--max-semi-space-size=8,--no-memory-reducer,--no-allocation-site-pretenuring,--expose-gc";

/** The environment variables of the runtime and of the C library. */
export const RUNTIME_ENV: Readonly<Record<string, string>> = {
  // The runtime looks at its sockets, and at what threads have finished, in every turn of the event loop. While large work keeps
  // it awake it would look at sockets in every 61st turn only, and at a finished sync of the log in every 31st: gets and sets of
  // others then wait three times as long. This costs a busy server a twentieth of its operations.
  DENO_TOKIO_EVENT_INTERVAL: "1",
  DENO_TOKIO_GLOBAL_QUEUE_INTERVAL: "1",
  // Blocks above 4 MiB return to the system when they are freed. By default, glibc raises these thresholds to the size of the
  // largest freed block, and each of LevelDB's threads then keeps its own copies of large rows.
  MALLOC_MMAP_THRESHOLD_: "4194304",
  MALLOC_TRIM_THRESHOLD_: "8388608",
};

/** Whether a command of the executable runs a server. */
export function isServerRole(role: string): boolean {
  return (EVERY as readonly string[]).includes(role);
}

/** The variables that `role` needs and `current` lacks. Values that are already set take precedence. */
export function runtimeEnvironment(
  role: string,
  current: Readonly<Record<string, string | undefined>>,
): Record<string, string> {
  if (!isServerRole(role)) return {};
  const missing = Object.entries(RUNTIME_ENV).filter(([name]) => current[name] === undefined);
  const given = current["DENO_V8_FLAGS"] ?? "";
  if (!given.includes(V8_FLAGS)) missing.push(["DENO_V8_FLAGS", V8_FLAGS + (given && `,${given}`)]);
  return Object.fromEntries(missing);
}
