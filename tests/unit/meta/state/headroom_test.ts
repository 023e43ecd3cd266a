// The space that placement leaves free on large disks.

import assert from "node:assert/strict";
import { type DiskUse, diskUseOf, fits } from "../../../../src/meta/state/disk_use.ts";

const GB = 1e9;

function use(heldGb: number, freeGb: number): DiskUse | undefined {
  const disks = [{ state: "good", totalBytes: 1000 * GB, freeBytes: freeGb * GB }];
  return diskUseOf({ disks, diskFreeBytes: 0 }, { held: heldGb * GB, owed: 0, released: 0 });
}

Deno.test("Only an endangered partition gets a replica in the last tenth of a disk full of replicas", () => {
  assert.equal(fits(use(890, 110), 8 * GB), true);
  assert.equal(fits(use(895, 105), 8 * GB), false);
  assert.equal(fits(use(895, 105), 8 * GB, true), true);
});

Deno.test("A server with little data can use a disk that other files have nearly filled", () => {
  assert.equal(fits(use(1, 2), GB), true);
});
