// A process that is given a limit of memory has it, and is where it was afterwards.

import assert from "node:assert/strict";
import { MemoryLimits } from "../../roles/tools/bench/memory_limit.ts";
import { needs } from "../support/requirements.ts";

const BYTES = 64 * 1024 * 1024;

/** A process may read these of itself only with all permissions. */
function shell(line: string): string {
  const { stdout } = new Deno.Command("sh", { args: ["-c", line] }).outputSync();
  return new TextDecoder().decode(stdout).trim();
}

function rootMissing() {
  const isWritable = shell(
    "test -w /sys/fs/cgroup/memory -o -w /sys/fs/cgroup/cgroup.procs && echo 1",
  );
  return isWritable === "1" ? undefined : "This user may not create cgroups. Run the tests as root";
}

Deno.test(
  "A process has its limit of memory until the benchmark ends",
  needs(rootMissing),
  async () => {
    const child = new Deno.Command("sleep", { args: ["600"] }).spawn();
    const groups = () => shell(`cat /proc/${child.pid}/cgroup`);
    const name = `pegasus-bench-${Deno.pid}-${child.pid}`;
    const limit = () =>
      shell(`cd /sys/fs/cgroup; cat ${name}/memory.max memory/${name}/memory.limit_in_bytes`);
    const before = groups();
    const limits = new MemoryLimits(BYTES);
    try {
      limits.take(child.pid);
      assert.ok(groups().includes(name), groups());
      assert.equal(limit(), String(BYTES));
      limits.raise(BYTES);
      assert.equal(limit(), String(2 * BYTES));
      limits.close();
      assert.deepEqual([groups(), limit()], [before, ""]);
    } finally {
      limits.close();
      child.kill("SIGKILL");
      await child.status;
    }
  },
);
