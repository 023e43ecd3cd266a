// Who needs the log, as a group knows it: what the primary may answer for, the next primary has.

import assert from "node:assert/strict";
import type { ReplicaEvent } from "../../../../src/replication/io.ts";
import type { LogHold } from "../../../../src/schema/log_hold.ts";
import type { PeerMessage } from "../../../../src/schema/messages/replica_rpc.ts";
import { Group } from "../group.ts";

const hold = (from: number, id: number): LogHold => {
  return { name: "feed/index", from, bytesMax: 9, timestampUs: from, id };
};

function holdLog(group: Group, hold: LogHold | undefined): void {
  group.step("A", { kind: "holdLog", name: "feed/index", hold });
  group.run();
}

function heldBy(group: Group, name: string): (number | undefined)[] {
  return group.core(name).holds.map(({ from }) => from);
}

Deno.test("A hold that ends and begins again at an earlier place is that for every member", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  for (let i = 0; i < 20; i++) group.put("A", `v${i}`, "k", "v");
  holdLog(group, hold(15, 1));
  group.pass(5000);
  assert.deepEqual(heldBy(group, "B"), [15]);
  // Members hear of the end and of the new beginning at once.
  group.drop = (to) => to === "B";
  holdLog(group, undefined);
  group.drop = () => false;
  holdLog(group, hold(3, 2));
  group.pass(5000);
  for (const name of ["A", "B", "C"]) assert.deepEqual(heldBy(group, name), [3], name);
  // The same generation never goes back, also by a member that has heard less of it.
  group.step("B", { kind: "holdLog", name: "feed/index", hold: hold(9, 2) });
  group.pass(5000);
  assert.deepEqual(heldBy(group, "B"), [9]);
});

Deno.test("Holds are kept when every member has them on disk, and their ends, too", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  group.put("A", "v", "k", "v");
  group.pass(5000);
  assert(group.core("A").areHoldsKept);
  for (const next of [hold(1, 1), undefined]) {
    group.drop = (to, { kind }) => to === "C" && kind === "groupCheck";
    holdLog(group, next);
    assert(!group.core("A").areHoldsKept, "C has not heard of it");
    group.drop = () => false;
    group.pass(5000);
    assert(group.core("A").areHoldsKept);
    assert(!group.core("B").areHoldsKept, "only the primary knows");
  }
});

Deno.test("A late group check neither takes a new hold away nor brings back one that has ended", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  const late: Group["inbox"] = [];
  const keep = (to: string, message: Group["inbox"][number]["message"]) => {
    if (to === "B" && message.kind === "groupCheck") late.push({ to, message });
    return false;
  };
  group.drop = keep;
  group.pass(3000);
  const [before] = late.splice(0);
  holdLog(group, hold(5, 1));
  const [during] = late.splice(0);
  group.drop = () => false;
  group.step("B", { kind: "message", message: before!.message });
  assert.deepEqual(heldBy(group, "B"), [5]);
  holdLog(group, undefined);
  group.step("B", { kind: "message", message: during!.message });
  assert.deepEqual(heldBy(group, "B"), []);
});

Deno.test("A late answer to a group check does not say that a hold has ended", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  group.put("A", "v", "k", "v");
  const late: PeerMessage[] = [];
  group.drop = (_to, message) => {
    if (message.kind === "groupCheckReply" && message.body.from === "C") late.push(message);
    return false;
  };
  group.pass(5000);
  const before = late.at(-1)!;
  holdLog(group, hold(1, 1));
  group.pass(5000);
  assert(group.core("A").areHoldsKept);
  group.drop = (to, { kind }) => to === "C" && kind === "groupCheck";
  holdLog(group, undefined);
  group.pass(100);
  group.step("A", { kind: "message", message: before });
  assert(!group.core("A").areHoldsKept, "C would have it again if it led");
  group.drop = () => false;
  group.pass(5000);
  assert(group.core("A").areHoldsKept);
});

/** Delays the checkpoints of one replica. The returned function completes them. */
function delayCheckpoints(group: Group, name: string): () => void {
  const later = group.later.bind(group);
  const delayed: ReplicaEvent[] = [];
  group.later = (to, event) => {
    if (to === name && event.kind === "checkpointed") delayed.push(event);
    else later(to, event);
  };
  return () => {
    group.later = later;
    for (const event of delayed) group.step(name, event);
    group.run();
  };
}

Deno.test("A learner is promoted only when its manifest has the holds", () => {
  const group = new Group(["A", "B", "C"]);
  group.propose("A", "ASSIGN_PRIMARY", "A");
  group.run();
  group.propose("A", "ADD_SECONDARY", "C");
  group.pass(100);
  group.put("A", "v", "k", "v");
  holdLog(group, hold(1, 1));
  group.pass(5000);
  const finishCheckpoints = delayCheckpoints(group, "B");
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(1000);
  assert.equal(group.row("B", "k"), "v");
  assert.deepEqual(group.config.secondaries, ["C"]);
  finishCheckpoints();
  group.pass(100);
  assert.deepEqual(group.config.secondaries, ["C", "B"]);
});

Deno.test("The end of a hold is not confirmed while a checkpoint is still saving its start", () => {
  for (const name of ["A", "C"]) {
    const group = new Group(["A", "B", "C"]);
    group.form();
    group.put("A", "v", "k", "v");
    group.pass(5000);
    const finishCheckpoints = delayCheckpoints(group, name);
    holdLog(group, hold(1, 1));
    group.pass(100);
    holdLog(group, undefined);
    group.pass(5000);
    assert(!group.core("A").areHoldsKept, name);
    finishCheckpoints();
    group.pass(100);
    assert(group.core("A").areHoldsKept, name);
  }
});
