// The one launcher. Deno reads its V8 flags and scheduler variables before any program runs, so a server that was started
// without those of runtime_flags.ts replaces itself with the same command line in the right environment. The
// process id stays the same. Every packaging therefore only has to run `deno run --allow-all roles/main.ts ROLE`.

import { isServerRole, runtimeEnvironment } from "./runtime_flags.ts";

const NEEDED = ["env", "read", "ffi"] as const;
const LIBC = { execve: { parameters: ["buffer", "buffer", "buffer"], result: "i32" } } as const;

/** Does not return if the process is replaced. Call it before the role opens anything. */
export function relaunchAs(role: string): void {
  if (!isServerRole(role)) return;
  // Using a missing permission would prompt on a terminal, and the server would wait for the response.
  if (NEEDED.some((name) => Deno.permissions.querySync({ name }).state !== "granted")) return;
  try {
    const current = Deno.env.toObject();
    const missing = runtimeEnvironment(role, current);
    if (Object.keys(missing).length === 0) return;
    // Unlike Deno.args, this includes the flags of the runtime itself.
    const args = Deno.readTextFileSync("/proc/self/cmdline").split("\0").slice(0, -1);
    const variables = Object.entries({ ...current, ...missing }).map((pair) => pair.join("="));
    const { execve } = Deno.dlopen("libc.so.6", LIBC).symbols;
    execve(cString(Deno.execPath()), cStrings(args), cStrings(variables));
  } catch {
    // The server works without the flags, and logs that it lacks them.
  }
}

function cString(text: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(new TextEncoder().encode(`${text}\0`));
}

/** A null-terminated array of pointers, followed in the same buffer by the strings that they point to. */
function cStrings(texts: readonly string[]): Uint8Array<ArrayBuffer> {
  const strings = texts.map(cString);
  let offset = (strings.length + 1) * BigUint64Array.BYTES_PER_ELEMENT;
  const buffer = new ArrayBuffer(strings.reduce((sum, { length }) => sum + length, offset));
  const bytes = new Uint8Array(buffer);
  const pointers = new BigUint64Array(buffer, 0, strings.length);
  const address = Deno.UnsafePointer.value(Deno.UnsafePointer.of(bytes));
  for (const [index, string] of strings.entries()) {
    bytes.set(string, offset);
    pointers[index] = address + BigInt(offset);
    offset += string.length;
  }
  return bytes;
}
