// Finds out how much memory the process may use. Deno lets only a process with --allow-all read /proc and /sys, so
// there are two sources for the limit of the cgroup: the files, which also show the limits of parent groups, and
// process.constrainedMemory(), which needs no permission but sees only the group of the process itself.

import process from "node:process";
import { AUTO } from "../../src/config/memory_settings.ts";

/** The memory that a process may use, and where the number comes from. */
export interface MemoryLimit {
  readonly bytes: number;
  readonly source: "setting" | "cgroup" | "machine";
}

/** What the operating system reports. */
export interface MemoryProbe {
  /** The text of a file, or `undefined` if it does not exist or may not be read. */
  read(path: string): string | undefined;
  /** The limit that the runtime reports; 0 if it knows of none. */
  constrainedBytes(): number;
  machineBytes(): number;
}

/** Without a cgroup limit, the other half is left to the page cache and to other processes. */
const MACHINE_PART = 0.5;
/** Assumed where the process may not ask for the size of the machine. */
const UNKNOWN_MACHINE_BYTES = 4 * 2 ** 30;

const SYSTEM: MemoryProbe = {
  read(path) {
    // Reading without the permission would prompt on a terminal.
    if (Deno.permissions.querySync({ name: "read" }).state !== "granted") return undefined;
    try {
      return Deno.readTextFileSync(path);
    } catch {
      // The other sources apply, and the server logs which one it used.
      return undefined;
    }
  },
  // Deno 2.4 lacks the function.
  constrainedBytes: () => process.constrainedMemory?.() ?? 0,
  machineBytes() {
    const { state } = Deno.permissions.querySync({ name: "sys", kind: "systemMemoryInfo" });
    return state === "granted" ? Deno.systemMemoryInfo().total : UNKNOWN_MACHINE_BYTES;
  },
};

let probedAtStart: MemoryLimit | undefined;

/** Reads the limit now, because a role cannot read /proc and /sys once it has given up a permission. */
export function probeMemoryLimit(): void {
  probedAtStart = memoryLimit(AUTO);
}

/** @param setting The value of `memory-limit`. */
export function memoryLimit(setting: number, probe: MemoryProbe = SYSTEM): MemoryLimit {
  if (setting !== AUTO) return { bytes: setting, source: "setting" };
  if (probe === SYSTEM && probedAtStart !== undefined) return probedAtStart;
  const machine = probe.machineBytes();
  // A group without a limit reports "max" (version 2) or a number near 2^63 (version 1).
  const limits = [probe.constrainedBytes(), ...cgroupLimits(probe)]
    .filter((bytes) => bytes > 0 && bytes < machine);
  if (limits.length > 0) return { bytes: Math.min(...limits), source: "cgroup" };
  return { bytes: Math.floor(MACHINE_PART * machine), source: "machine" };
}

/** The limits of the process's group and of all its ancestors. */
function* cgroupLimits(probe: MemoryProbe): Iterable<number> {
  for (const line of (probe.read("/proc/self/cgroup") ?? "").split("\n")) {
    const [, controllers, path] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? [];
    if (controllers === undefined || path === undefined) continue;
    const isVersion2 = controllers === "";
    if (!isVersion2 && !controllers.split(",").includes("memory")) continue;
    const root = isVersion2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory";
    const files = isVersion2 ? ["memory.max", "memory.high"] : ["memory.limit_in_bytes"];
    const names = path.split("/").filter((name) => name !== "");
    // A container may see its own group mounted at the root, whatever the path is.
    for (let depth = 0; depth <= names.length; depth++) {
      const dir = [root, ...names.slice(0, depth)].join("/");
      for (const file of files) yield Number(probe.read(`${dir}/${file}`));
    }
  }
}
