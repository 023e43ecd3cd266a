// When the members of a partition install a backup's files, and when they give that up.

import assert from "node:assert/strict";
import { PartInstall } from "../../../src/backup/restore_install.ts";

const CONFIG = { partition: 1, ballot: 3, primary: "a", secondaries: ["b", "c"] };
const RESTORED = { history: "7@1", rows: 5, lacksSince: 0, undecided: 0 };
const WORKING = { state: "working", detail: "", bytesAll: 10, bytesDone: 5 };
const READY = { ...WORKING, state: "ready", restored: RESTORED };

/** Each call is one round of requests. It returns their steps, or the outcome. */
function rounds(stepMs = 1000) {
  const install = new PartInstall();
  let now = 0;
  return (reports = {}, config = CONFIG) => {
    const next = install.next(config, now += stepMs);
    if (next.kind !== "working") return next;
    for (const order of next.orders) {
      install.answered(order, order.node in reports ? reports[order.node] : READY, now);
    }
    return next.orders.map(({ step }) => step).join();
  };
}

Deno.test("Files are installed only after every member of the current ballot is ready", () => {
  const round = rounds();
  round({ c: WORKING });
  assert.equal(round({ b: undefined }), "copy,copy,copy");
  assert.equal(round(), "copy,copy,copy");
  assert.equal(round(), "take,copy,copy");
  const later = { ...CONFIG, ballot: 5 };
  assert.equal(round({}, later), "copy,copy,copy");
  assert.equal(round({ a: { ...WORKING, state: "taken" } }, later), "take,copy,copy");
  assert.deepEqual(round({}, later), { kind: "done", restored: RESTORED });
});

Deno.test("A failure, or members that replayed different mutations, release all parts", () => {
  for (
    const [c, expected] of [
      [{ ...READY, restored: { ...RESTORED, history: "8@2" } }, /archive changed/],
      [{ ...WORKING, state: "failed", detail: "no space" }, /c: no space/],
    ]
  ) {
    const round = rounds();
    round({ c });
    const { reason, orders } = round();
    assert.match(reason, expected);
    assert.deepEqual(orders.map(({ step }) => step), ["release", "release", "release"]);
  }
});

Deno.test("A new leader gets the result of an installed part from any member that remembers it", () => {
  const forgot = { ...WORKING, state: "taken" };
  for (const [c, kind] of [[{ ...READY, state: "taken" }, "done"], [forgot, "abandoned"]]) {
    const round = rounds();
    round({ a: forgot, b: forgot, c });
    assert.equal(round().kind, kind);
  }
});

Deno.test("A long download continues, but a partition that never installs is given up", () => {
  const round = rounds(400_000);
  for (let i = 0; i < 100; i++) assert.equal(round({ c: WORKING }), "copy,copy,copy");
  round();
  assert.match(round().reason, /no progress/);
});

Deno.test("An installation names the member or the primary that it lacks", () => {
  const install = new PartInstall();
  install.answered(install.next(CONFIG, 0).orders[1], undefined, 0);
  const troubles = [{}, { secondaries: ["c"] }, { primary: "" }].map((change) => {
    install.next({ ...CONFIG, ...change }, 1);
    return install.trouble;
  });
  assert.deepEqual(troubles, ["b is not responding", "", "partition 0.1 has no primary"]);
});
