// Who is asked for log from before an image, and when it is lost. docs/internals/replication.md, §11.9.

import assert from "node:assert/strict";
import {
  olderPlaces,
  OlderSearch,
  type OlderStep,
} from "../../../../src/replication/log_holds/older_log.ts";

const ask = (node: string, after: number): OlderStep => ({ kind: "ask", node, after });
const hold = (from: number, bytesMax = 1000) => ({ name: `dup/${from}`, from, bytesMax });

Deno.test("olderPlaces() are those of who needs log from before an image, and has room for it", () => {
  assert.deepEqual(olderPlaces([], 100, 0), []);
  assert.deepEqual(olderPlaces([hold(101), hold(150)], 100, 0), [], "the own log has that");
  assert.deepEqual(olderPlaces([hold(100), hold(0), hold(30), hold(150)], 100, 0), [0, 29, 99]);
  assert.deepEqual(olderPlaces([hold(30, 0), hold(40)], 100, 0), [39], "a place without a log");
  assert.deepEqual(olderPlaces([hold(30), hold(40, 3000)], 100, 1000), [39]);
});

Deno.test("OlderSearch asks one member after the other, and goes on with who has it", () => {
  const search = new OlderSearch();
  const others = ["a", "b"];
  assert.deepEqual(search.next([20], undefined, others, 0), ask("a", 20));
  // Its log begins with an image, too.
  search.heard("a", 90);
  assert.deepEqual(search.next([20], undefined, others, 0), ask("b", 20));
  search.heard("b", 20);
  assert.deepEqual(search.next([20], 50, others, 0), ask("b", 50));
  // It is gone in the middle: the other one has nothing of use.
  assert.deepEqual(search.next([20], 50, ["a"], 0), { kind: "lost" });
  assert.deepEqual(search.next([20], 90, ["a"], 0), ask("a", 90));
});

Deno.test("OlderSearch leaves out what all have given back", () => {
  const search = new OlderSearch();
  search.heard("a", 50);
  search.heard("b", 60);
  assert.deepEqual(search.next([20, 55, 80], undefined, ["b", "a"], 0), ask("a", 55));
  assert.deepEqual(search.next([20, 80], 40, ["b", "a"], 0), ask("b", 80), "begins anew");
  assert.deepEqual(search.next([20], undefined, ["b", "a"], 0), { kind: "lost" });
  assert.deepEqual(search.next([20], undefined, [], 0), { kind: "lost" });
});

Deno.test("OlderSearch waits for who does not answer, but not for ever", () => {
  const search = new OlderSearch();
  let now = 0;
  for (let i = 0; i < 4; i++) {
    assert.deepEqual(search.next([20], undefined, ["a"], now), ask("a", 20));
    search.failed("a", now);
    assert.deepEqual(search.next([20], undefined, ["a"], now + 100), { kind: "wait" });
    assert.deepEqual(search.next([20], undefined, ["a", "b"], now + 100), ask("b", 20));
    now += 1000;
  }
  search.failed("a", now);
  assert.deepEqual(search.next([20], undefined, ["a"], now + 1000), { kind: "lost" });
  // One answer, and all is well.
  const patient = new OlderSearch();
  for (let i = 0; i < 20; i++) {
    patient.failed("a", i);
    if (i % 4 === 3) patient.heard("a", 0);
  }
  assert.deepEqual(patient.next([20], undefined, ["a"], 5000), ask("a", 20));
});

Deno.test("OlderSearch starts at the birth of a split's child if a hold names an earlier mutation", () => {
  const search = new OlderSearch();
  search.heard("a", 20, true);
  assert.deepEqual(search.next(olderPlaces([hold(20)], 100, 0), undefined, ["a"], 0), ask("a", 20));
});
