// Some seeds of the simulated weeks; `deno task sim --world backups` runs as many as one likes.

import assert from "node:assert/strict";
import { MomentWorld } from "../sim/backups/moments.ts";
import { BackupWorld } from "../sim/backups/world.ts";
import { rounds } from "../support/soak.ts";

Deno.test("Backups are whole, runs end, and the sweep takes nothing that is needed, whatever dies", () => {
  let done = 0;
  for (let i = 1; i <= rounds(3) || (i <= 12 && done <= 50); i++) {
    const { notes } = new BackupWorld(`unit-${i}`).run();
    done += notes.get("backupDone") ?? 0;
  }
  assert.ok(done > 50, `only ${done} backups`);
});

Deno.test("A restore to a moment has what was acknowledged before it, or says what it lacks", async () => {
  const sum = { whole: 0, short: 0, refused: 0 };
  for (let i = 1; i <= 12; i++) {
    const world = new MomentWorld(`unit-${i}`);
    await world.run();
    for (const end of ["whole", "short", "refused"] as const) sum[end] += world.notes[end];
  }
  assert.ok(sum.whole > 50 && sum.short > 5, JSON.stringify(sum));
});

Deno.test("A part that finished under an earlier leader keeps its decree when a snapshot is retried", () => {
  const { notes } = new BackupWorld("backups-29200173").run();
  assert.ok(notes.get("backupDone") > 0);
});
