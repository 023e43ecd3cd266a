// The CPU time of processes on Linux.

export function cpuUs(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => {
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1].split(" ");
    return sum + 10_000 * (Number(fields[11]) + Number(fields[12]));
  }, 0);
}
