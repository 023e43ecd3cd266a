// Keeps a terminal from suspending a background job that reads it or writes to it. Deno can handle a signal but not ignore it,
// and a read that is interrupted by a handled SIGTTIN restarts forever.

const [SIGTTIN, SIGTTOU] = [21, 22];
const SIG_IGN = 1n;
const LIBC = { signal: { parameters: ["i32", "usize"], result: "usize" } } as const;

/** Afterwards, reading the terminal fails while the job is in the background. It needs the `ffi` permission. */
export function ignoreTerminalStops(): void {
  const name = { linux: "libc.so.6", darwin: "libSystem.B.dylib" }[Deno.build.os as string];
  if (name === undefined || Deno.permissions.querySync({ name: "ffi" }).state !== "granted") return;
  const libc = Deno.dlopen(name, LIBC);
  for (const signal of [SIGTTIN, SIGTTOU]) libc.symbols.signal(signal, SIG_IGN);
  libc.close();
}
