// Job control on a terminal, for which Deno has no API. Without the `ffi` permission, these functions do nothing.

const [SIGTTIN, SIGTTOU] = [21, 22];
const SIGSTOP = Deno.build.os === "darwin" ? 17 : 19;
const SIG_IGN = 1n;
const LIBC = {
  signal: { parameters: ["i32", "usize"], result: "usize" },
  kill: { parameters: ["i32", "i32"], result: "i32" },
  getpgid: { parameters: ["i32"], result: "i32" },
  getsid: { parameters: ["i32"], result: "i32" },
} as const;

function withLibc(use: (symbols: Deno.DynamicLibrary<typeof LIBC>["symbols"]) => void): void {
  const name = { linux: "libc.so.6", darwin: "libSystem.B.dylib" }[Deno.build.os as string];
  if (name === undefined || Deno.permissions.querySync({ name: "ffi" }).state !== "granted") return;
  const libc = Deno.dlopen(name, LIBC);
  use(libc.symbols);
  libc.close();
}

/**
 * Keeps a terminal from suspending a background job that reads it or writes to it; such a read then fails. Deno can handle a
 * signal but not ignore it, and a read that is interrupted by a handled SIGTTIN restarts forever.
 */
export function ignoreTerminalStops(): void {
  withLibc(({ signal }) => {
    for (const number of [SIGTTIN, SIGTTOU]) signal(number, SIG_IGN);
  });
}

/** Stops the process group, and returns when it is continued. It sends SIGSTOP, because `deno task` catches SIGTSTP. */
export function suspendJob(): void {
  withLibc(({ kill, getpgid, getsid }) => {
    // The group that leads the session, as under `ssh -t` or `docker run`, has no shell that could continue it.
    if (getpgid(0) !== getsid(0)) kill(0, SIGSTOP);
  });
}
