// Where the memory limit of a server comes from.

import assert from "node:assert/strict";
import { memoryLimit } from "../../../../roles/server/memory_limit.ts";

const GIB = 2 ** 30;

function limitOf(files: Record<string, string>, constrained = 0, setting = 0) {
  return memoryLimit(setting, {
    read: (path) => files[path],
    constrainedBytes: () => constrained,
    machineBytes: () => 16 * GIB,
  });
}

Deno.test("memory limit: the smallest limit of a version 2 cgroup and its parents applies", () => {
  const files = {
    "/proc/self/cgroup": "0::/db.slice/replica.service\n",
    "/sys/fs/cgroup/db.slice/memory.max": `${2 * GIB}\n`,
    "/sys/fs/cgroup/db.slice/replica.service/memory.max": "max\n",
  };
  assert.deepEqual(limitOf(files), { bytes: 2 * GIB, source: "cgroup" });
  for (const own of [GIB, 4 * GIB]) {
    files["/sys/fs/cgroup/db.slice/replica.service/memory.max"] = `${own}\n`;
    assert.equal(limitOf(files).bytes, Math.min(own, 2 * GIB));
  }
});

Deno.test("memory limit: a container sees its version 1 cgroup at the root", () => {
  const files = {
    "/proc/self/cgroup": "5:cpu:/docker/a\n4:memory:/docker/a\n0::/\n",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes": `${GIB}\n`,
  };
  assert.deepEqual(limitOf(files), { bytes: GIB, source: "cgroup" });
});

Deno.test("memory limit: the runtime, the machine and the setting are the other sources", () => {
  assert.deepEqual(limitOf({}, GIB), { bytes: GIB, source: "cgroup" });
  assert.deepEqual(limitOf({}, 2 ** 63), { bytes: 8 * GIB, source: "machine" });
  assert.deepEqual(limitOf({}, GIB, 3 * GIB), { bytes: 3 * GIB, source: "setting" });
});
