// Unequal disks in the simulator, with one seed. tests/long/unequal_disks_test.ts runs more.

import { checkUnequalDisks } from "../sim/unequal_disks.ts";

Deno.test("balancing, drains and repairs overflow no small disk", () => checkUnequalDisks("1"));
