// Samples what the servers of `bench:large` use during one step. It reads /proc, so it reports only disk space elsewhere.

import { sleep } from "../../../src/base/async.ts";
import { diskSpaceOf } from "../../../storage/fs/disk_space.ts";
import type { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";

/** Sizes are in bytes. */
export interface Resources {
  /** By all servers together. */
  readonly written: number;
  readonly cpuSeconds: number;
  /** The most that the file system held beyond what it did when the step began. */
  readonly peakDisk: number;
  /** The largest resident size of one server. */
  readonly peakMemory: number;
}

function procValue(pid: number, file: string, name: string): number {
  try {
    return Number(
      new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(Deno.readTextFileSync(`/proc/${pid}/${file}`))
        ?.[1] ?? 0,
    );
  } catch {
    // The server has exited.
    return 0;
  }
}

/** The user and system time of all threads, which /proc counts in hundredths of a second. */
function cpuSecondsOf(pid: number): number {
  try {
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ").at(-1)!.split(" ");
    return (Number(fields[11]) + Number(fields[12])) / 100;
  } catch {
    // The server has exited.
    return 0;
  }
}

/** Samples until `isOver`. */
export async function watchResources(
  cluster: LocalCluster,
  isOver: () => boolean,
): Promise<Resources> {
  const pids = (): number[] => cluster.state.servers.map(({ pid }) => pid);
  const seen = new Map(pids().map((pid) => [pid, procValue(pid, "io", "write_bytes")]));
  const free = diskSpaceOf(cluster.dir).freeBytes;
  const seenCpu = new Map(pids().map((pid) => [pid, cpuSecondsOf(pid)]));
  let [written, cpuSeconds, peakDisk, peakMemory] = [0, 0, 0, 0];
  while (!isOver()) {
    await sleep(250);
    peakDisk = Math.max(peakDisk, free - diskSpaceOf(cluster.dir).freeBytes);
    for (const pid of pids()) {
      const total = procValue(pid, "io", "write_bytes");
      written += Math.max(0, total - (seen.get(pid) ?? 0));
      seen.set(pid, total);
      const cpu = cpuSecondsOf(pid);
      cpuSeconds += Math.max(0, cpu - (seenCpu.get(pid) ?? 0));
      seenCpu.set(pid, cpu);
      peakMemory = Math.max(peakMemory, 1024 * procValue(pid, "status", "VmRSS"));
    }
  }
  return { written, cpuSeconds, peakDisk, peakMemory };
}

/** Runs a step that has no verifying client beside it. @param run May return more figures. */
export async function measureStep(
  cluster: LocalCluster,
  step: string,
  run: () => Promise<object | void>,
) {
  const startedAt = performance.now();
  let seconds = 0;
  const [used, seen] = await Promise.all([
    watchResources(cluster, () => seconds > 0),
    run().finally(() => seconds = (performance.now() - startedAt) / 1000),
  ]);
  return { step, seconds, ...used, ...seen };
}
