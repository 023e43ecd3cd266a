// How the runtime of a server is set up. This is the only definition: launcher.ts applies it, and `deno task compile` builds
// the V8 flags in. A compiled executable cannot change those, so all roles share them.

import { EVERY } from "../../src/config/group.ts";

/**
 * A young generation of 4 MiB at most: 3 to 19 MB less than with 8 while a server works, at rates that differ no more than
 * two runs do. With 1 MiB there are 0.97x to 0.99x the sets and 0.90x to 1.02x the gets. A separate Redis gateway has more
 * responses in flight, and needs a third more CPU time for a pipelined SET than with 16 MiB.
 */
export const V8_FLAGS = "--max-semi-space-size=4";

/**
 * The runtime looks at its sockets, and at what threads have finished, in every turn of the event loop. While large work keeps
 * it awake it would look at sockets in every 61st turn only, and at a finished sync of the log in every 31st: gets and sets of
 * others then wait three times as long. This costs a busy server a twentieth of its operations.
 */
export const RUNTIME_ENV: Readonly<Record<string, string>> = {
  DENO_TOKIO_EVENT_INTERVAL: "1",
  DENO_TOKIO_GLOBAL_QUEUE_INTERVAL: "1",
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
