// Unequal disks in the simulator, with two seeds. tests/long/unequal_disks_test.ts runs more.

import { checkUnequalDisks } from "../sim/unequal_disks.ts";

Deno.test("balancing, drains and repairs overflow no small disk", () => checkUnequalDisks("1"));

Deno.test("a partition whose members were all built from the log has a known size", () =>
  checkUnequalDisks("20270104-19"));
