// How the runtime is set up, for each server role. This is the only definition; launcher.ts applies it.

/**
 * A young generation of 4 MiB at most: 3 to 19 MB less than with 8 while a server works, at rates that differ no more than
 * two runs do. With 1 MiB there are 0.97x to 0.99x the sets and 0.90x to 1.02x the gets.
 */
export const YOUNG_GENERATION = "--max-semi-space-size=4";

/**
 * The runtime looks at its sockets, and at what threads have finished, in every turn of the event loop. While large work keeps
 * it awake it would look at sockets in every 61st turn only, and at a finished sync of the log in every 31st: gets and sets of
 * others then wait three times as long. This costs a busy server a twentieth of its operations.
 */
export const RUNTIME_ENV: Readonly<Record<string, string>> = {
  DENO_TOKIO_EVENT_INTERVAL: "1",
  DENO_TOKIO_GLOBAL_QUEUE_INTERVAL: "1",
};

/**
 * A compiled executable has one fixed set of V8 flags for all roles, so a role differs only for a large gain. The proxy and the
 * Redis gateway have many responses in flight: a small young generation costs a pipelined SET a third more.
 */
const V8_FLAGS: Readonly<Record<string, string>> = {
  meta: YOUNG_GENERATION,
  replica: YOUNG_GENERATION,
  proxy: "",
  redis: "",
};

/** Whether a command of the executable runs a server. */
export function isServerRole(role: string): boolean {
  return Object.hasOwn(V8_FLAGS, role);
}

/** The variables that `role` needs and `current` lacks. Values that are already set take precedence. */
export function runtimeEnvironment(
  role: string,
  current: Readonly<Record<string, string | undefined>>,
): Record<string, string> {
  if (!isServerRole(role)) return {};
  const missing = Object.entries(RUNTIME_ENV).filter(([name]) => current[name] === undefined);
  const [own, given = ""] = [V8_FLAGS[role]!, current["DENO_V8_FLAGS"]];
  if (!given.includes(own)) missing.push(["DENO_V8_FLAGS", given === "" ? own : `${own},${given}`]);
  return Object.fromEntries(missing);
}
