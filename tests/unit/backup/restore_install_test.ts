// Which member of a partition reads a backup's files, when the members install them, and when they give that up.

import assert from "node:assert/strict";
import { RepositoryAccess } from "../../../src/backup/restore_access.ts";
import { PartInstall } from "../../../src/backup/restore_install.ts";

const CONFIG = { partition: 1, ballot: 3, primary: "a", secondaries: ["b", "c"] };
const SERVERS = ["a", "b", "c", "d"];
const RESTORED = { history: "7@1", rows: 5, lacksSince: 0, undecided: 0 };
const WORKING = { state: "working", detail: "", bytesAll: 10, bytesDone: 5 };
const READY = { ...WORKING, state: "ready", restored: RESTORED };
const failed = (cause) => ({ ...WORKING, state: "failed", detail: "it is broken", cause });
const CUT_OFF = failed("repository");

/** Each call is one round of requests. It returns them as text, or the outcome. */
function rounds({ stepMs = 1000, access = new RepositoryAccess(), servers = SERVERS } = {}) {
  const install = new PartInstall(access);
  let now = 0;
  return (reports = {}, config = CONFIG) => {
    const next = install.next(config, servers, now += stepMs);
    if (next.kind !== "working") return next;
    if (next.moveTo !== undefined) return `move to ${next.moveTo}`;
    for (const order of next.orders.filter(({ step }) => step !== "release")) {
      install.answered(order, order.node in reports ? reports[order.node] : READY, now);
    }
    return next.orders.map(({ node, step, source }) =>
      `${step} ${node}${source ? `<${source}` : ""}`
    )
      .join();
  };
}

Deno.test("One member reads the repository, and files are installed when all of the ballot have them", () => {
  const round = rounds();
  assert.equal(round({ a: WORKING }), "copy a");
  assert.equal(round(), "copy a");
  assert.equal(round({ b: undefined }), "copy a,copy b<a,copy c<a");
  assert.equal(round(), "copy a,copy b<a,copy c<a");
  assert.equal(round(), "take a,copy b<a,copy c<a");
  const later = { ...CONFIG, ballot: 5, secondaries: ["b", "d"] };
  assert.equal(round({}, later), "copy a");
  assert.equal(round({}, later), "copy a,copy b<a,copy d<a");
  assert.match(round({ a: { ...WORKING, state: "taken" } }, later), /^take a/);
  assert.deepEqual(round({}, later), { kind: "done", restored: RESTORED });
});

Deno.test("A member with the files replaces a lost source", () => {
  const round = rounds();
  round();
  round({ b: WORKING });
  const later = { ...CONFIG, ballot: 5, primary: "b", secondaries: ["c"] };
  assert.equal(round({}, later), "copy c");
  assert.equal(round({}, later), "copy b<c,copy c");
});

Deno.test("No part waits for a server that has failed to read the repository", () => {
  const access = new RepositoryAccess();
  const [first, second] = [rounds({ access }), rounds({ access })];
  second({ a: WORKING });
  first({ a: CUT_OFF });
  assert.equal(access.text, "a cannot read the repository: it is broken");
  for (const round of [first, second]) {
    assert.deepEqual([round(), round(), round()], [
      "release a",
      "copy b",
      "copy a<b,copy b,copy c<b",
    ]);
  }
});

Deno.test("A partition moves to a server that can read the repository, or its rows are written", () => {
  const access = new RepositoryAccess();
  for (const node of ["a", "b", "c"]) access.failed(node, "refused", 0);
  const round = rounds({ access, stepMs: 5000 });
  assert.equal(round(), "move to d");
  assert.equal(round({}, { ...CONFIG, ballot: 5, primary: "d" }), "copy d");
  const refused = rounds({ access, stepMs: 5000 });
  for (let i = 0; i < 12; i++) assert.equal(refused(), "move to d");
  assert.match(refused().reason, /no member can reach/);
});

Deno.test("In an outage of the repository the source keeps trying, and afterwards all servers read again", () => {
  const access = new RepositoryAccess();
  for (const node of SERVERS) access.failed(node, "refused", 7);
  const round = rounds({ access });
  for (let i = 0; i < 50; i++) assert.equal(round({ a: CUT_OFF }), "copy a");
  assert.equal(access.outageSince(SERVERS), 7);
  round({ a: { ...WORKING, bytesDone: 6 } });
  assert.deepEqual([access.text, access.outageSince(SERVERS)], ["", undefined]);
});

Deno.test("A member that has replayed other mutations copies the files again", () => {
  const round = rounds();
  round();
  round({ c: { ...READY, restored: { ...RESTORED, history: "8@2" } } });
  assert.equal(round(), "copy a,copy b<a,release c");
  assert.equal(round(), "copy a,copy b<a,copy c<a");
  assert.match(round(), /^take a/);
});

Deno.test("A permanent failure, or ten transient ones, release all parts", () => {
  for (const [cause, times] of [["permanent", 1], ["transient", 10]]) {
    const round = rounds();
    round();
    for (let i = 0; i < times; i++) assert.match(round({ c: failed(cause) }), /copy c<a/);
    const { reason, orders } = round();
    assert.equal(reason, "c: it is broken");
    assert.deepEqual(orders.map(({ step }) => step), ["release", "release", "release"]);
  }
});

Deno.test("A new leader gets the result of an installed part from any member that remembers it", () => {
  const forgot = { ...WORKING, state: "taken" };
  for (const [c, kind] of [[{ ...READY, state: "taken" }, "done"], [forgot, "abandoned"]]) {
    const round = rounds();
    for (let i = 0; i < 2; i++) round({ a: forgot, b: forgot, c });
    assert.equal(round().kind, kind);
  }
});

Deno.test("A long download continues, but a partition that never installs is given up", () => {
  const round = rounds({ stepMs: 400_000 });
  for (let i = 0; i < 100; i++) assert.equal(round({ a: WORKING }), "copy a");
  round();
  assert.match(round().reason, /no progress/);
});

Deno.test("An installation names the member or the primary that it lacks", () => {
  const install = new PartInstall(new RepositoryAccess());
  install.answered(install.next(CONFIG, SERVERS, 0).orders[0], undefined, 0);
  const troubles = [{}, { primary: "d" }, { primary: "" }].map((change) => {
    install.next({ ...CONFIG, ...change }, SERVERS, 1);
    return install.trouble;
  });
  assert.deepEqual(troubles, ["a is not responding", "", "partition 0.1 has no primary"]);
});
