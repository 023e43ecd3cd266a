// Servers of a onebox as processes of their own: in a session of their own, so that Ctrl-C in the
// terminal reaches only the one who supervises, and with their output in a file, so that they outlive the
// command that started them. Invariant: a signal is sent only to a process that is known to be ours, by
// the data directory in its command line; a process id that the system gave to another program is "gone".

import { spawn } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { variableOf } from "../../../src/config/environment.ts";
import { listedPath } from "../../../src/config/field.ts";
import { hasAddonChoice } from "../../../storage/leveldb/addon/built_addon.ts";
import { runtimeEnvironment } from "../../process/runtime_flags.ts";
import { createDirectory } from "../../../storage/fs/durable_file.ts";

/** Where a server keeps its things, below the directory of the onebox. */
export interface ServerPaths {
  readonly dataDir: string;
  readonly outputFile: string;
}

/** Paths of the server `name`. `dir` is absolute. */
export function pathsOf(dir: string, name: string): ServerPaths {
  return { dataDir: `${dir}/${name}/data`, outputFile: `${dir}/${name}/log/server.log` };
}

/** Settings that are also connection flags of the shell, where they describe some other cluster. */
const SHELL_KEYS = [
  "meta",
  "cluster",
  "cluster-secret-file",
  "tls-ca",
  "tls-cert",
  "tls-key",
  "http",
];

/** Time in which a new process must show its command line; it takes about a millisecond. */
const APPEAR_MS = 5000;

/**
 * Becomes the server when it reads a line. The starting command writes that once the process id is recorded; if the
 * command ends before, by whatever signal, there is nothing to read and no server. The line "attached" also leaves a
 * watcher in the server's process group, which signals that group when the pipe closes.
 */
const GATE = "read -r mode || exit; exec 3<&0 </dev/null; " +
  `[ "$mode" != attached ] || { /bin/sh -c 'read -r _; kill 0' <&3 & }; exec "$0" "$@" 3<&-`;

/** Set by the self-extracting file (roles/tools/package/pack.ts): its own path. */
const PACKAGE_VARIABLE = "PEGASUS_PACKAGE";

/** How people call this program. */
export function selfName(): string {
  if (Deno.build.standalone || Deno.env.get(PACKAGE_VARIABLE) !== undefined) return "pegasus";
  // Who came through npx may have no other Deno.
  const isNpx = Deno.env.get("npm_command") === "exec";
  return isNpx ? `npx -y deno@${Deno.version.deno} task` : "deno task";
}

/** The command that runs this same program in another role, from sources or compiled. */
function selfCommand(
  main = fileURLToPath(new URL("../../main.ts", import.meta.url)),
): { command: string; args: string[] } {
  const packaged = Deno.env.get(PACKAGE_VARIABLE);
  if (packaged !== undefined) return { command: packaged, args: [] };
  const command = Deno.execPath();
  if (Deno.build.standalone) return { command, args: [] };
  return { command, args: ["run", "--quiet", "--no-prompt", "--allow-all", main] };
}

/** With the runtime's variables already set, the server does not have to start twice. */
function serverEnvironment(role: string): Record<string, string> {
  const inherited = Deno.env.toObject();
  for (const key of SHELL_KEYS) delete inherited[variableOf(key)];
  // A onebox must work without a compiler.
  return {
    ...inherited,
    PEGASUS_ENGINE_ADDON: hasAddonChoice("published") ? "published,any" : "any",
    ...runtimeEnvironment(role, inherited),
    NO_COLOR: "1",
  };
}

/**
 * Starts a server and lets it run.
 *
 * @param args Role and flags; one of them must be `--data-dir=` and the server's data directory, or a list that
 * begins with it, or `--config=` and a file in that directory.
 * @param how Variables of its environment, what comes before its command, and its main module.
 * @param record Takes the process id as soon as there is one, before the server begins. If it throws, there is none.
 * @returns Its process id, the length of the output file before it started, and whether it has exited.
 * @throws {Error} If the process cannot be made, or what `record` throws.
 */
export async function launch(
  paths: ServerPaths,
  args: readonly string[],
  how: {
    readonly env?: Readonly<Record<string, string>>;
    readonly through?: readonly string[];
    readonly main?: string | undefined;
    /** The server stops when this process exits. */
    readonly isAttached?: boolean;
  },
  record: (pid: number) => void,
): Promise<{ pid: number; outputStart: number; hasExited: () => boolean }> {
  createDirectory(paths.dataDir);
  Deno.mkdirSync(paths.outputFile.replace(/\/[^/]*$/, ""), { recursive: true });
  const output = Deno.openSync(paths.outputFile, { append: true, create: true });
  const outputStart = output.statSync().size;
  output.close();
  const descriptor = openSync(paths.outputFile, "a");
  try {
    const self = selfCommand(how.main);
    const child = spawn("/bin/sh", [
      "-c",
      GATE,
      ...how.through ?? [],
      self.command,
      ...self.args,
      ...args,
    ], {
      detached: true,
      stdio: ["pipe", descriptor, descriptor],
      env: { ...serverEnvironment(args[0]!), ...how.env },
    });
    let hasExited = false;
    child.once("exit", () => {
      hasExited = true;
      child.stdin?.destroy();
    });
    const spawned = new Promise<void>((resolve, reject) => {
      child.once("spawn", resolve);
      child.once("error", reject);
    });
    let keepsPipe = false;
    try {
      if (child.pid !== undefined) record(child.pid);
      await spawned;
      // It may have been killed already; the wait for the server tells that.
      await new Promise<void>((resolve) => {
        const input = child.stdin!.once("error", () => resolve());
        if (how.isAttached) input.write("attached\n", () => resolve());
        else input.end("\n", () => resolve());
      });
      keepsPipe = how.isAttached === true;
    } finally {
      if (!keepsPipe) child.stdin?.destroy();
    }
    const pid = child.pid!;
    // For a moment a new program has no command line yet, and would pass for a foreign one.
    const isServer = () => commandLine(pid)[2] !== GATE && isRunning(pid, paths.dataDir);
    await waitFor(() => hasExited || isServer(), APPEAR_MS, 5);
    child.unref();
    return { pid, outputStart, hasExited: () => hasExited };
  } finally {
    closeSync(descriptor);
  }
}

/** Whether `pid` runs and is the server that owns `dataDir`. A process that ended but was not reaped does not. */
export function isRunning(pid: number, dataDir: string): boolean {
  const [flag, listed] = [dataDir, listedPath(dataDir)].map((path) => `--data-dir=${path}`);
  const isOurs = (word: string) =>
    word === flag || `${word},`.startsWith(`${listed},`) || word.startsWith(`--config=${dataDir}/`);
  return pid > 0 && commandLine(pid).some(isOurs);
}

// Deno itself reads /proc only for processes that may do everything, hence the two small programs (2 ms).
function commandLine(pid: number): string[] {
  return Deno.build.os === "linux"
    ? outputOf("cat", `/proc/${pid}/cmdline`).split("\0")
    : flagsIn(outputOf("ps", "-ww", "-o", "command=", "-p", String(pid)));
}

function outputOf(command: string, ...args: string[]): string {
  return new TextDecoder().decode(new Deno.Command(command, { args }).outputSync().stdout);
}

/** Splits the output of `ps` before each flag. It joins arguments with spaces, which paths may contain too. */
export function flagsIn(output: string): string[] {
  return output.trim().split(/\n| (?=--[a-z-]+=)/);
}

/** Returns the directories of the oneboxes whose servers run on this machine. */
export function runningDirectories(): string[] {
  const words = Deno.build.os === "linux"
    ? outputOf("/bin/sh", "-c", "cat /proc/[0-9]*/cmdline").split("\0")
    : flagsIn(outputOf("ps", "-axww", "-o", "command="));
  const found = words.flatMap((word) =>
    /^--data-dir=(.*?)\/[mr]\d+\/data(,|$)/.exec(word)?.[1] ?? []
  );
  return [...new Set(found)];
}

/** Sends a signal if the process is still ours. @returns Whether it was sent. */
export function signal(pid: number, dataDir: string, name: Deno.Signal): boolean {
  if (!isRunning(pid, dataDir)) return false;
  try {
    Deno.kill(pid, name);
    return true;
  } catch (error) {
    // It ended between the look and the signal.
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

/** Output of a server from byte `start` on; what is before it, perhaps much, is not read. */
export function outputFrom(paths: ServerPaths, start: number): string {
  try {
    using file = Deno.openSync(paths.outputFile);
    file.seekSync(start, Deno.SeekMode.Start);
    const bytes = new Uint8Array(Math.max(0, file.statSync().size - start));
    let length = 0;
    while (length < bytes.length) {
      const read = file.readSync(bytes.subarray(length));
      if (read === null) break;
      length += read;
    }
    return new TextDecoder().decode(bytes.subarray(0, length));
  } catch {
    return "";
  }
}

/** Polls `condition` until it holds, less often as the wait gets longer. @returns False when `timeoutMs` passed first. */
export async function waitFor(
  condition: () => boolean | Promise<boolean>,
  timeoutMs: number,
  pauseMs = 25,
): Promise<boolean> {
  const startedAt = performance.now();
  while (!(await condition())) {
    const elapsedMs = performance.now() - startedAt;
    if (elapsedMs >= timeoutMs) return false;
    const waitMs = Math.max(pauseMs, Math.min(100, elapsedMs / 10));
    await new Promise((resolve) => setTimeout(resolve, waitMs));
  }
  return true;
}
