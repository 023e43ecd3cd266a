// ddd_diagnose suggests accepting a loss only when no other copy is known.

import assert from "node:assert/strict";
import { describeDisks } from "../../../../roles/replica/control/disk_report.ts";
import { nextStep } from "../../../../roles/shell/commands/recovery_advice.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { listAside } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";

function advice({ member = {}, dir = "2.31.err.100", bad = [], choice = "b:1" }) {
  const files = new MemoryFiles();
  files.makeDir(`/d/replicas/${dir}`);
  const disks = describeDisks({
    good: [{ tag: "d", path: "/d" }],
    bad,
    reserveBytes: 0,
    aside: (path) => listAside(files, path),
    space: () => ({ totalBytes: 10, freeBytes: 10 }),
  }, []);
  const nodes = [{ node: "a:1", alive: true, collected: true, ...member }];
  return nextStep({ config: { partition: partitionId(2, 3) }, choice, nodes }, [{
    node: "a:1",
    stats: { disks },
  }]);
}

Deno.test("nextStep() points to every kind of remaining copy instead of a loss", () => {
  for (
    const [state, expected] of [
      [{ dir: "2.3.err.100" }, /^stop a:1, run "local_restore"/],
      [{ member: { alive: false } }, /^start a:1/],
      [{ bad: [{ tag: "e", path: "/e", reason: "gone" }] }, /failed disk of a:1/],
      [{ member: { collected: false } }, /^wait/],
      [{ member: { report: { status: "error" } } }, /local_export/],
    ]
  ) {
    assert.match(advice(state), expected);
    assert.doesNotMatch(advice(state), /loss|empty/);
  }
});

Deno.test("nextStep() suggests the least loss or a backup when no other copy is known", () => {
  assert.match(advice({}), /"ddd_diagnose -g 2.3 -a"/);
  assert.match(advice({ choice: "" }), /restore_app/);
});
