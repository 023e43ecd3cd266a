// A limit of memory for the servers of a benchmark, page cache included: control groups of Linux, version 1 or 2, made by root.
// tests/bench/README.md.

import type { Cluster } from "../../../src/client/mod.ts";
import { aliveNodes } from "../../cluster/table_compaction.ts";

const V1 = "/sys/fs/cgroup/memory";
const V2 = "/sys/fs/cgroup";

/**
 * Runs a line of the shell, whose words are `$1` and so on: the runtime opens /sys and /proc only with all permissions.
 *
 * @returns What it printed; `undefined`: it failed.
 */
function shell(line: string, ...words: readonly (string | number)[]): string | undefined {
  const args = ["-c", line, "sh", ...words.map(String)];
  const { success, stdout } = new Deno.Command("sh", { args }).outputSync();
  return success ? new TextDecoder().decode(stdout) : undefined;
}

function write(path: string, number: number): boolean {
  return shell('echo "$2" > "$1"', path, number) !== undefined;
}

/** Gives each of some processes the same limit, for itself alone. */
export class MemoryLimits {
  #bytes: number;
  readonly #root = shell('test -e "$1"', `${V1}/memory.limit_in_bytes`) === undefined ? V2 : V1;
  /** Each process, its group, and the one that it came from. */
  readonly #taken: { readonly pid: number; readonly group: string; readonly home: string }[] = [];

  constructor(bytes: number) {
    this.#bytes = bytes;
  }

  /** What the process touches from now on counts. @throws {Error} If this process may not make a group. */
  take(pid: number): void {
    const isFirst = this.#root === V1;
    const groups = shell('cat "/proc/$1/cgroup"', pid) ?? "";
    const [, path = ""] = (isFirst ? /^\d+:memory:(.*)$/m : /^0::(.*)$/m).exec(groups) ?? [];
    const group = `${this.#root}/pegasus-bench-${Deno.pid}-${pid}`;
    this.#taken.push({ pid, group, home: `${this.#root}${path}` });
    const isTaken = shell('mkdir "$1"', group) !== undefined &&
      this.#limit(group) &&
      write(`${group}/cgroup.procs`, pid);
    if (!isTaken) throw new Error(`Cannot limit memory under "${this.#root}": run as root`);
  }

  /** Gives each process so many bytes more, also those to come. */
  raise(bytes: number): void {
    this.#bytes += bytes;
    for (const { group } of this.#taken) this.#limit(group);
  }

  #limit(group: string): boolean {
    const file = this.#root === V1 ? "memory.limit_in_bytes" : "memory.max";
    return write(`${group}/${file}`, this.#bytes);
  }

  /** Takes the replica servers of a cluster. @throws {Error} If one of them is no process of this machine. */
  async takeServers({ admin }: Cluster): Promise<void> {
    for (const node of await aliveNodes(admin)) {
      const [, pid] = /\bpid (\d+)/.exec(await admin.remoteCommand(node, "server-info", [])) ?? [];
      const words = shell('cat "/proc/$1/cmdline"', pid ?? "")?.split("\0") ?? [];
      if (!/^(127\.|localhost:|\[::1\]:)/.test(node) || !words.includes("replica")) {
        throw new Error(`Cannot limit the memory of ${node}: it is not a process on this machine`);
      }
      this.take(Number(pid));
    }
  }

  /** Processes that still run go back to the groups that they came from. */
  close(): void {
    for (const { pid, group, home } of this.#taken.splice(0)) {
      write(`${home}/cgroup.procs`, pid);
      shell('rmdir "$1"', group);
    }
  }
}
