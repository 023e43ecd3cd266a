// Event loops of the servers of one machine, spread over its cores where the system does not do it. Linux looks for an
// idle core when it wakes a thread, but only among those that share a cache. Virtual machines often tell of no caches;
// then the kernel takes a woken thread to the core of the waking one, and four processes share one while the next idles. Kept
// apart, the servers of a onebox on two cores make 1.12x the sets at 32 outstanding and 1.25x to 1.33x one at a time.

/** Exists where Linux knows which cores share a cache. */
const CACHES = "/sys/devices/system/cpu/cpu0/cache";

/** Cores this process may use if the system needs help with them, none otherwise. Read once: it takes 10 ms. */
let cores: readonly number[] | undefined;

/**
 * Keeps the event loop of a server on one core if the system does not spread them by itself; the threads it has besides
 * run where they like. Where that is not possible nothing happens: all of it only saves time.
 *
 * @param pid A process that has started.
 * @param index Its place among the servers of this machine, from 0: they take the cores in turns.
 */
export function spread(pid: number, index: number): void {
  cores ??= Deno.build.os === "linux" && run("test", "-e", CACHES) === undefined
    ? coresOf(run("taskset", "-c", "-p", String(Deno.pid)) ?? "")
    : [];
  if (cores.length < 2) return;
  run("taskset", "-c", "-p", String(cores[index % cores.length]), String(pid));
}

/** The cores in what `taskset` says of a process: "pid 7's current affinity list: 0,4-6". None in anything else. */
export function coresOf(said: string): number[] {
  const list = /list: ([\d,-]+)\s*$/.exec(said)?.[1];
  return (list?.split(",") ?? []).flatMap((part) => {
    const [first, last = first] = part.split("-").map(Number) as [number, number?];
    return Array.from({ length: last - first + 1 }, (_, i) => first + i);
  });
}

/** What a program prints; `undefined` if it fails or is not there. */
function run(program: string, ...args: string[]): string | undefined {
  try {
    const { success, stdout } = new Deno.Command(program, { args, stderr: "null" }).outputSync();
    return success ? new TextDecoder().decode(stdout) : undefined;
  } catch {
    return undefined;
  }
}
