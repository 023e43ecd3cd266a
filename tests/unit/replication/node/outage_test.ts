// The outage lease of a replica server (docs/internals/replication.md, §21.1 to §21.4).

import assert from "node:assert/strict";
import { NODE_DEFAULTS } from "../../../../src/replication/node/node_io.ts";
import { votersOf } from "../../../../src/schema/messages/outage_rpc.ts";
import { Story } from "./node_story.ts";

const POLL = { from: "r2", incarnation: 3, round: 1, leaseMs: 5000 };

/** r1 of `count` servers, in contact since time 0. */
function connected(count = 3, settings = NODE_DEFAULTS): Story {
  const story = new Story(["m1"], settings);
  story.pass(0);
  story.ack(story.beacon().attempt);
  story.sync([], { nodes: servers(count) });
  return story;
}

function servers(count: number) {
  return Array.from({ length: count }, (_, i) => ({
    node: `r${i + 1}`,
    shardPorts: [1],
    redisPorts: [],
  }));
}

/** Lets time pass, and responds to the poll that is then due. */
function vote(story: Story, afterMs: number, silentMs: number, voters = ["r2"], asker = 7): void {
  story.pass(afterMs);
  const { round } = story.of("outagePoll")[0]!.poll;
  for (const from of voters) {
    const vote = { from, incarnation: 3, asker, round, contactAt: 1, silentMs };
    story.step({ kind: "outageVote", vote });
  }
}

Deno.test("a server polls and votes only while it misses a leader that it once had", () => {
  const story = connected();
  story.pass(1800);
  assert.deepEqual(story.of("outagePoll"), []);
  assert.deepEqual(story.step({ kind: "outagePoll", poll: POLL }), []);
  story.pass(100);
  assert.deepEqual(story.of("outagePoll").map(({ to }) => to), ["r2", "r3"]);
  story.step({ kind: "outagePoll", poll: POLL });
  assert.equal(story.of("outageVote")[0]?.vote.silentMs, 1900);

  for (const other of [new Story(), connected(3, { ...NODE_DEFAULTS, serveWithoutMeta: false })]) {
    other.pass(3000);
    assert.deepEqual(other.of("outagePoll"), []);
    assert.deepEqual(other.step({ kind: "outagePoll", poll: POLL }), []);
  }
});

Deno.test("voters that the meta leader has not heard from count against the majority", () => {
  const story = new Story(["m1"]);
  story.pass(0);
  story.ack(story.beacon().attempt);
  story.sync([], { nodes: servers(3), voters: servers(5).map(({ node }) => node) });
  vote(story, 2000, 2000, ["r2"]);
  assert.equal(story.core.isInOutage, false);
  vote(story, 300, 2300, ["r2", "r5"]);
  assert.equal(story.core.isInOutage, true);
});

Deno.test("the outage lease needs more than half of the voters, and counts from the poll", () => {
  const story = connected(4);
  vote(story, 2000, 2000, ["r2", "r2", "stranger"]);
  vote(story, 300, 2300, ["r2", "r3"], 6);
  assert.equal(story.core.isInOutage, false);
  vote(story, 300, 2600, ["r2", "r3"]);
  assert.deepEqual(story.of("outageLease").map((one) => one.deadlineMono), [2600 + 4750]);
  story.pass(4499);
  assert.equal(story.core.isInOutage, true);
  story.pass(1);
  assert.deepEqual(story.of("outage"), [{ kind: "outage", active: false }]);
});

Deno.test("the only server of a cluster needs no other vote", () => {
  const story = connected(1);
  story.pass(2000);
  assert.equal(story.core.isInOutage, true);
});

Deno.test("a server that missed a running leader for longer than a lease joins no outage", () => {
  const cutOff = connected();
  vote(cutOff, 8000, 2000);
  const slept = connected();
  slept.wall += 60_000;
  vote(slept, 2000, 2000);
  assert.deepEqual([cutOff.core.isInOutage, slept.core.isInOutage], [false, false]);
});

Deno.test("a clock that is stepped during an outage does not end it", () => {
  const story = connected();
  vote(story, 2000, 2000);
  story.wall += 60_000;
  vote(story, 1000, 3000);
  assert.equal(story.core.isInOutage, true);
});

Deno.test("a leader that refuses the server revokes its outage lease, also for later", () => {
  const story = connected();
  vote(story, 2000, 2000);
  story.pass(1000);
  story.ack(story.beacon().attempt, { allowed: false });
  assert.deepEqual(story.of("outageLease").map((one) => one.deadlineMono), [0]);
  assert.equal(story.core.isInOutage, false);
  story.pass(3000);
  assert.deepEqual(story.of("outagePoll"), []);
  assert.deepEqual(story.step({ kind: "outagePoll", poll: POLL }), []);
});

Deno.test("an outage ends after the config sync, and the server is a witness once its votes have expired", () => {
  const story = connected();
  for (let ms = 2000; ms <= 10_000; ms += 2000) vote(story, 2000, ms);
  story.pass(1000);
  assert.deepEqual(story.beacon().outage, { isActive: true, contactAt: 0, reign: undefined });
  story.ack(story.beacon().attempt);
  assert.equal(story.core.isInOutage, true);
  story.sync([], { nodes: servers(3) });
  const kinds = story.effects.map(({ kind }) => kind).filter((kind) => kind !== "note");
  assert.deepEqual(kinds, ["nodes", "lease", "contact", "outage"]);
  const reported = [1, 2, 3, 4, 5, 6].map((at) => {
    story.pass(1000);
    const { attempt, outage } = story.beacon();
    story.ack(attempt, { stamp: { reign: "a", at } });
    return outage!;
  });
  assert.deepEqual(reported.map(({ contactAt }) => contactAt), [0, 0, 0, 0, 4, 5]);
  assert.equal(reported[5]!.reign, "a");
});

Deno.test("a large cluster has the same 15 voters in any order of servers", () => {
  const names = servers(1000).map(({ node }) => node);
  assert.equal(votersOf(names).length, 15);
  assert.deepEqual(votersOf(names), votersOf(names.toReversed()));
});

Deno.test("a first vote counts after a day if the leader's stamps are at most one lease apart", () => {
  const DAY = 86_400_000;
  for (const [reign, at, counts] of [["a", 6000, true], ["a", 6001, false], ["b", 1000, false]]) {
    const story = new Story(["m1"]);
    story.pass(0);
    story.ack(story.beacon().attempt, { stamp: { reign: "a", at: 1000 } });
    story.sync([], { nodes: servers(3) });
    story.pass(DAY);
    const { round } = story.of("outagePoll")[0].poll;
    story.step({ kind: "outagePoll", poll: POLL });
    const own = story.of("outageVote")[0].vote;
    assert.deepEqual(own.stamp, { reign: "a", at: 1000 });
    const vote = { ...own, from: "r2", asker: 7, round, stamp: { reign, at } };
    story.step({ kind: "outageVote", vote });
    assert.equal(story.core.isInOutage, counts);
  }
});
