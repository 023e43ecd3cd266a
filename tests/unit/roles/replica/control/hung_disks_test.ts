// A hung disk is told from a busy one, and excludes its server unless most disks hang.

import assert from "node:assert/strict";
import { HungDisks } from "../../../../../roles/replica/control/hung_disks.ts";
import { makeMemory, Watch } from "../../../../../roles/replica/link/shared_memory.ts";
import { DegradationDetector } from "../../../../../src/meta/state/degradation.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";

/** Returns the evidence after each of 20 checks, while the probe's sync never returns. */
function evidenceOf(activityAt) {
  let check = 0;
  const disks = new HungDisks({
    logger: SILENT,
    dirs: () => [{ tag: "ssd", path: "/ssd" }],
    activityOf: () => activityAt(++check),
    probeOf: () => ({ sync: () => new Promise(() => {}) }),
  });
  return Array.from({ length: 20 }, () => (disks.check(), disks.evidence));
}

Deno.test("A disk that slowly completes reads and files is busy, and one that does not is hung", () => {
  assert(!evidenceOf((n) => ({ oldestRead: 1 + (n >> 1), syncedFiles: n >> 2 })).some(Boolean));
  const reads = evidenceOf((n) => ({ oldestRead: n < 10 ? 7 : 0, syncedFiles: n }));
  assert.deepEqual([reads.indexOf("a read hangs on its disk ssd"), reads.at(-1)], [3, undefined]);
  const syncs = evidenceOf((n) => ({ oldestRead: n, syncedFiles: 0 }));
  assert.equal(syncs.indexOf("a sync hangs on its disk ssd"), 7);
});

Deno.test("A hung disk makes its server degraded in one round, unless most servers have one", () => {
  const servers = ["a", "b", "c"];
  const degraded = (hung) => {
    const detector = new DegradationDetector();
    const report = { lagMs: 0, worstLagMs: 0, syncMs: 1, cpuPercent: 1, links: [] };
    for (const node of servers) {
      detector.hear(node, 1, { ...report, hungDisk: hung.includes(node) ? "hangs" : undefined });
    }
    detector.endRound({
      servers,
      floorMs: 20,
      hasBulkWork: () => true,
      isExcluded: () => false,
      replicasOf: () => 1,
    });
    return servers.filter((node) => detector.findingOf(node).level === "degraded");
  };
  assert.deepEqual([degraded(["b"]), degraded(["a", "b"])], [["b"], []]);
});

Deno.test("A silent shard stops the heartbeats sooner while a disk hangs", () => {
  const watch = new Watch(makeMemory(2));
  for (let i = 0; i < 10; i++) watch.look();
  assert.deepEqual([watch.look().kind, watch.look(true).kind], ["well", "stuck"]);
});
