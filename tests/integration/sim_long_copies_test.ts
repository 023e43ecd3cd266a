// Simulated faults during copies that take minutes. tests/long/long_copies_test.ts runs more pairs.

import assert from "node:assert/strict";
import { Balance } from "../../src/schema/messages/meta_rpc.ts";
import {
  checkCopyPair,
  checkDiskMoves,
  copiesIn,
  copyTitleOf,
  moveSecondaries,
  runWithLongCopies,
} from "../sim/long_copies.ts";

for (
  const [work, first, second] of [
    ["a repair", "a crash", "a crash"],
    ["moves", "a crash", "a crash"],
    ["disk moves", "a crash", "a crash"],
  ]
) {
  const pair = { work, first, second, servers: 4, seed: "1" };
  Deno.test(copyTitleOf(pair), () => checkCopyPair(pair));
}

Deno.test("Disk moves lose nothing in power losses", () => checkDiskMoves("1"));

Deno.test("A stopped move stops, and a new meta leader finishes a running one", () =>
  runWithLongCopies("1", 4, async (scene) => {
    const { machines, metas, runFor, configs, setRate } = scene;
    const learners = () =>
      configs().filter(({ partition }) =>
        machines.some(({ process }) => process!.replica(partition)?.core.status === "learner")
      ).length;
    const before = configs();
    moveSecondaries(scene, before);
    await runFor(3000);
    assert.equal(learners(), before.length);
    metas.ask(Balance, { action: "stop" }, () => {});
    await runFor(500);
    assert.equal(learners(), 0);

    moveSecondaries(scene, before);
    await runFor(3000);
    metas.crashLeader(1000);
    await runFor(8000);
    assert.equal((await copiesIn(scene)).length, before.length);
    setRate(0);
    await runFor(12_000);
    for (const [i, { secondaries }] of configs().entries()) {
      assert.ok(secondaries.length === 2 && !secondaries.includes(before[i]!.secondaries[0]!));
    }
  }));
