// Whether a master takes a target's unknown position for a clone's, or for a loss of its own.

import assert from "node:assert/strict";
import { CloneGuard } from "../../../../../../roles/replica/services/duplication/clone_guard.ts";

/** The log has the decrees 50 to 100, each with ten times its number as the timestamp. The primary began at 90. */
function guardOf({ divergence = undefined, confirmed = 80, isDeposed = false } = {}) {
  const core = {
    committed: 100,
    timestampOf: (decree) => decree >= 50 ? 10 * decree : undefined,
  };
  const older = { until: { decree: 0, timestampUs: 0 }, has: () => false };
  const store = { older, checkpoints: [], firstDecree: 50 };
  const propose = () => isDeposed ? Promise.reject(new Error("deposed")) : Promise.resolve();
  let isStopped = false;
  const guard = new CloneGuard({
    driver: { core, store, propose },
    divergence,
    ledUs: 900,
    sinceUs: 10,
    agreed: {},
    confirmed: () => confirmed,
    stop: () => isStopped = true,
  });
  return (decree, timestampUs, keepsUs = 0) =>
    guard.check({ isKnown: true, position: { decree, timestampUs }, keepsUs })
      .then((decision) => decision ?? "continues", () => isStopped ? "stops" : "fails");
}

Deno.test("A master stops if a target that agreed with it moves to a later, unknown position", async () => {
  for (const decree of [95, 100, 120]) {
    const check = guardOf();
    assert.equal(await check(100, 1000), "continues");
    assert.equal(await check(decree, 2001), "stops");
  }
});

Deno.test("A restarted master stops if a position that it still has was declared lost", async () => {
  for (const lostUs of [800, 870, 1000]) {
    for (const decree of [20, 70, 120]) {
      assert.equal(await guardOf()(decree, 2001, lostUs), "stops");
    }
  }
});

Deno.test("A master that has lost writes continues, also after an earlier loss or a settled clone", async () => {
  for (const lostUs of [0, 10, 790, 855]) {
    for (const timestampUs of [895, 2001]) {
      assert.equal(await guardOf()(120, timestampUs, lostUs), "continues");
    }
  }
  const check = guardOf();
  await check(80, 800);
  assert.equal(await check(120, 895), "continues", "a late batch of the lost history");
  assert.equal(await check(20, 200), "continues", "a target that was rolled back");
  assert.equal(await check(90, 900, 800), "continues", "a retry of its own report of a loss");
});

Deno.test("A deposed primary does not take its successor for a clone", async () => {
  const check = guardOf({ isDeposed: true });
  await check(100, 1000);
  assert.equal(await check(120, 2001), "fails");
});

Deno.test("An operator's decision applies to every unknown position", async () => {
  for (const divergence of ["discarding", "merging"]) {
    const check = guardOf({ divergence });
    assert.deepEqual([await check(20, 5), await check(80, 800)], [divergence, "continues"]);
  }
});
