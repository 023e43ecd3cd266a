// What held a thread for long, by kind, and which of it a request waited for.

import assert from "node:assert/strict";
import { LongTurns, REMEMBERED_MS } from "../../../src/observe/long_turns.ts";

Deno.test("LongTurns tells the longest turn of each kind of the last minute, and forgets older ones", () => {
  const turns = new LongTurns();
  turns.took("structure", 0, 300);
  turns.took("structure", 1000, 1100);
  turns.took("upkeep", 2000, 2020);
  turns.took("get", 2020, 2029);
  assert.deepEqual([...turns.recent(3000)], [["structure", 300], ["upkeep", 20]]);
  turns.took("structure", 400 + REMEMBERED_MS, 450 + REMEMBERED_MS);
  assert.deepEqual([...turns.recent(500 + REMEMBERED_MS)], [["structure", 50], ["upkeep", 20]]);
  assert.deepEqual([...turns.recent(3 * REMEMBERED_MS)], []);
});

Deno.test("LongTurns names what a request waited for, unless other things took most of the time", () => {
  const turns = new LongTurns();
  turns.took("structure", 1000, 1900, () => "xtrim of 2.1");
  turns.took("upkeep", 1900, 1950);
  assert.equal(turns.between(1100, 1960), "xtrim of 2.1");
  // It came later, or waited for ten times as long.
  assert.equal(turns.between(1900, 1960), "upkeep");
  assert.equal(turns.between(2000, 3000), undefined);
  assert.equal(turns.between(1100, 9000), undefined);
});

Deno.test("LongTurns names a repeated command that is neither the longest nor the newest turn", () => {
  const turns = new LongTurns();
  turns.took("structure", 0, 900, () => "the first command");
  for (let i = 1; i <= 50; i++) {
    const start = 1000 * i;
    turns.took("structure", start, start + 300, () => `command ${i}`);
    turns.took("apply", start + 310, start + 400);
    turns.took("upkeep", start + 400, start + 420);
    assert.equal(turns.between(start + 100, start + 310), `command ${i}`);
  }
});
