// What the core notes of the way of a write, and the words that are made of it.

import assert from "node:assert/strict";
import { reasonOf, type Stage } from "../../../../src/observe/trace/stage.ts";
import { writeStages } from "../../../../src/replication/writes/write_stages.ts";
import { formed, type Group } from "../group.ts";

/** A group that leads at A, and notes what writes wait for. */
function timed(): Group {
  const group = formed();
  group.timing.isOn = true;
  return group;
}

/** Lets the log of one member take so long, of which its disk takes a part, and answers what waits. */
function slowLog(group: Group, name: string, ms: number, diskMs: number): void {
  const member = group.member(name);
  member.holdLog = true;
  group.run();
  group.now += ms;
  member.diskUs = diskMs * 1000;
  member.holdLog = false;
  group.run();
}

function stagesOf(group: Group, token: string, readAt: number): Stage[] {
  const asked = { readAt, endAt: group.now, throttledMs: 0, self: "A" };
  assert(group.times.has(token), `${token} was not answered`);
  return writeStages(asked, group.times.get(token));
}

Deno.test("The member whose disk is slow is named, with the time that it tells", () => {
  const group = timed();
  const readAt = group.now;
  group.put("A", "w", "k", "v");
  slowLog(group, "B", 41, 40);
  const stages = stagesOf(group, "w", readAt);
  assert.equal(reasonOf(stages), "waited 41 ms for the disk of B");
  assert.deepEqual(stages.map(({ name }) => name), ["member"], "no other member took any time");
});

Deno.test("The own disk is named, and a thread that had other work is told from it", () => {
  const group = timed();
  for (
    const [token, diskMs, cause] of [
      ["disk", 30, "the disk of A"],
      ["busy", 1, "the log of A, whose thread was busy"],
    ] as const
  ) {
    const readAt = group.now;
    group.put("A", token, "k", "v");
    slowLog(group, "A", 30, diskMs);
    assert.equal(reasonOf(stagesOf(group, token, readAt)), `waited 30 ms for ${cause}`);
  }
});

Deno.test("An answer that was long on its way is not blamed on the member's disk", () => {
  const group = timed();
  const readAt = group.now;
  const late: Parameters<Group["drop"]>[] = [];
  group.drop = (to, message) => {
    const isLate = message.kind === "prepareAck" && message.body.from === "C";
    if (isLate) late.push([to, message]);
    return isLate;
  };
  group.put("A", "w", "k", "v");
  slowLog(group, "C", 2, 2);
  group.now += 50;
  group.drop = () => false;
  for (const [to, message] of late) group.inbox.push({ to, message });
  group.run();
  const reason = reasonOf(stagesOf(group, "w", readAt));
  assert.equal(reason, "waited 52 ms for the response of C: the network, or a busy server");
});

Deno.test("A member of an older version does not tell how long its log took, and is not judged", () => {
  const group = timed();
  const readAt = group.now;
  group.drop = (_, message) => {
    if (message.kind === "prepareAck" && message.body.from === "B") {
      Object.assign(message.body, { loggedUs: 0, diskUs: 0 });
    }
    return false;
  };
  group.put("A", "w", "k", "v");
  slowLog(group, "B", 30, 30);
  const reason = reasonOf(stagesOf(group, "w", readAt));
  assert.equal(
    reason,
    "waited 30 ms for the response of B: its disk, the network, or a busy server",
  );
});

Deno.test("An answer that was read late because the own disk held the thread is not to blame", () => {
  const group = timed();
  const readAt = group.now;
  group.put("A", "w", "k", "v");
  group.step("A", { kind: "flush" });
  group.now += 40;
  const { token } = group.member("A").unsynced.splice(0).at(-1)!;
  group.step("A", { kind: "appended", token, diskUs: 40_000 });
  group.now += 0.5;
  group.run();
  const stages = stagesOf(group, "w", readAt);
  assert.equal(reasonOf(stages), "waited 40 ms for the disk of A");
  assert(
    stages.some(({ cause }) => cause === "the response of B, read when the log of A was written"),
  );
});

Deno.test("A write behind a full window waits for what the earlier ones waited for", () => {
  const group = timed();
  const { inflightMutationsMax } = group.settings;
  const readAt = group.now;
  for (let i = 0; i < inflightMutationsMax; i++) {
    group.put("A", `early ${i}`, "k", "v");
    group.step("A", { kind: "flush" });
  }
  group.put("A", "late", "k", "v");
  slowLog(group, "B", 70, 70);
  const reason = reasonOf(stagesOf(group, "late", readAt));
  const cause = "earlier writes of the partition, which waited for the disk of B";
  assert.equal(reason, `waited 70 ms for ${cause}`);
});

Deno.test("A member that does not answer until it is removed is named, although the write is prepared anew", () => {
  const group = timed();
  const readAt = group.now;
  group.drop = (to) => to === "C";
  group.put("A", "w", "k", "v");
  group.pass(group.settings.prepareTimeoutMs + 1000);
  assert.equal(group.reply("w")?.error, 0);
  const stages = stagesOf(group, "w", readAt);
  assert.match(
    reasonOf(stages),
    /^waited 3\d+ ms for C, which did not respond and was removed from/,
  );
});

Deno.test("Writes that are held back for a backup say so", () => {
  const group = timed();
  group.step("A", { kind: "hold", cut: 1, holdMs: 200, token: 1 });
  const readAt = group.now;
  group.put("A", "w", "k", "v");
  group.pass(250);
  const reason = reasonOf(stagesOf(group, "w", readAt));
  assert.match(
    reason,
    /^waited 2\d\d ms for a backup or a split, which paused the partition's writes/,
  );
});

Deno.test("Nothing is noted of members while no trace asks", () => {
  const group = timed();
  group.timing.isOn = false;
  group.put("A", "w", "k", "v");
  slowLog(group, "B", 41, 40);
  const times = group.times.get("w");
  assert.deepEqual([times?.answers, times?.wait], [undefined, undefined]);
});
