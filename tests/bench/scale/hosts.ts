// Emulates hosts of equal speed: the processes of each share a CPU quota. It needs root.

import { ControlGroup, CpuQuota } from "../memory/control_group.ts";

const MEMORY_MIB = 4096;

/** Dispose of it after the processes have exited. */
export class Hosts {
  readonly #groups: ControlGroup[] = [];
  readonly #quotas: CpuQuota[] = [];

  /** Adds a host, which has no quota until the next {@link limit}. */
  add(pids: readonly number[]): void {
    const group = new ControlGroup(`host-${pids[0]}`, MEMORY_MIB);
    this.#groups.push(group);
    for (const pid of pids) group.take(pid);
    const quota = new CpuQuota(pids[0]!, Infinity);
    this.#quotas.push(quota);
    for (const pid of pids) quota.take(pid);
  }

  /** Runs `work` while every host has this percentage of a core. */
  async limit<T>(percent: number, work: () => Promise<T>): Promise<T> {
    for (const quota of this.#quotas) quota.set(percent);
    try {
      return await work();
    } finally {
      for (const quota of this.#quotas) quota.set(Infinity);
    }
  }

  [Symbol.dispose](): void {
    for (const each of [...this.#quotas, ...this.#groups]) each.close();
  }
}
