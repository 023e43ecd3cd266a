// Cgroups that limit the memory and the CPU time of a server. They need root.

import { existsSync } from "node:fs";

const V1 = "/sys/fs/cgroup/memory";

const CPU_V1 = "/sys/fs/cgroup/cpu";
const CPU_PERIOD_US = 20_000;

function remove(dir: string): void {
  try {
    Deno.removeSync(dir);
  } catch (error) {
    // The failure that left a process behind is more important than this one.
    console.error(`Cannot remove ${dir}: ${error}`);
  }
}

/** Limits a running process, which is in a {@link ControlGroup}, to a percentage of one core. */
export class CpuQuota {
  /** The group in version 1, where CPU time and memory have separate hierarchies. */
  readonly #dir: string | undefined;
  readonly #limitFile: string;

  constructor(pid: number, percent: number) {
    const groups = Deno.readTextFileSync(`/proc/${pid}/cgroup`);
    const own = /^\d+:(?:cpuacct,)?cpu(?:,cpuacct)?:(.*)$/m.exec(groups)?.[1];
    if (own === undefined) {
      this.#limitFile = `/sys/fs/cgroup${/^0::(.*)$/m.exec(groups)![1]}/cpu.max`;
    } else {
      this.#dir = `${CPU_V1}${own}/pegasus-bench-${pid}`;
      this.#limitFile = `${this.#dir}/cpu.cfs_quota_us`;
      Deno.mkdirSync(this.#dir);
      Deno.writeTextFileSync(`${this.#dir}/cpu.cfs_period_us`, String(CPU_PERIOD_US));
    }
    this.set(percent);
    this.take(pid);
  }

  /** @param percent `Infinity` lifts the limit. */
  set(percent: number): void {
    const quota = Math.round(CPU_PERIOD_US * percent / 100);
    const text = this.#dir === undefined
      ? `${percent === Infinity ? "max" : quota} ${CPU_PERIOD_US}`
      : String(percent === Infinity ? -1 : quota);
    Deno.writeTextFileSync(this.#limitFile, text);
  }

  /** Lets another process of the same {@link ControlGroup} share the quota. */
  take(pid: number): void {
    if (this.#dir !== undefined) Deno.writeTextFileSync(`${this.#dir}/cgroup.procs`, String(pid));
  }

  /** Removes the group, whose process must have ended. */
  close(): void {
    if (this.#dir !== undefined) remove(this.#dir);
  }
}

/** A memory cgroup that a server is started in, so that it detects the limit by itself. */
export class ControlGroup {
  readonly #dir: string;
  readonly #isVersion1 = existsSync(`${V1}/memory.limit_in_bytes`);
  readonly #timer: ReturnType<typeof setInterval>;
  #peakBytes = 0;

  constructor(name: string, mebibytes: number) {
    const own = /^\d+:memory:(.*)$/m.exec(Deno.readTextFileSync("/proc/self/cgroup"))?.[1];
    // In version 2, a group that has processes cannot have children with limits.
    const parent = this.#isVersion1 ? `${V1}${own}` : "/sys/fs/cgroup";
    this.#dir = `${parent}/pegasus-bench-${Deno.pid}-${name}`;
    Deno.mkdirSync(this.#dir);
    const file = this.#isVersion1 ? "memory.limit_in_bytes" : "memory.max";
    Deno.writeTextFileSync(`${this.#dir}/${file}`, String(mebibytes * 2 ** 20));
    this.#timer = setInterval(() => {
      const bytes = this.#number("memory.stat", this.#isVersion1 ? "rss" : "anon");
      this.#peakBytes = Math.max(this.#peakBytes, bytes);
    }, 50);
  }

  /** The words to put before a command so that it runs in the group. */
  get command(): string[] {
    return ["sh", "-c", 'echo $$ > "$0/cgroup.procs"; exec "$@"', this.#dir];
  }

  /** Moves a running process into the group. What it has allocated so far is not counted. */
  take(pid: number): void {
    Deno.writeTextFileSync(`${this.#dir}/cgroup.procs`, String(pid));
  }

  get pids(): number[] {
    return Deno.readTextFileSync(`${this.#dir}/cgroup.procs`).match(/\d+/g)?.map(Number) ?? [];
  }

  get oomKills(): number {
    return this.#number(this.#isVersion1 ? "memory.oom_control" : "memory.events", "oom_kill");
  }

  /** The most anonymous memory since the last call, MiB. The page cache is not counted. */
  takePeak(): number {
    const peak = Math.round(this.#peakBytes / 2 ** 20);
    this.#peakBytes = 0;
    return peak;
  }

  #number(file: string, key: string): number {
    const text = Deno.readTextFileSync(`${this.#dir}/${file}`);
    return Number(new RegExp(`^${key} (\\d+)$`, "m").exec(text)?.[1] ?? 0);
  }

  /** Removes the group, whose processes must have ended. */
  close(): void {
    clearInterval(this.#timer);
    remove(this.#dir);
  }
}
