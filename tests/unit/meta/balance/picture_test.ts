// The balancer keeps its picture of the cluster from round to round: over random histories it is the one that would be made anew.

import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { META_DEFAULTS } from "../../../../src/meta/state/io.ts";
import { Plan } from "../../../../src/meta/balance/balancer.ts";
import { sightOf } from "../../../../src/meta/balance/picture.ts";
import { membersOf } from "../../../../src/meta/state/config_change.ts";
import { type BalancePartition, Shares } from "../../../../src/meta/state/shares.ts";
import type { DiskInfo } from "../../../../src/schema/types.ts";
import { World } from "../world.ts";

/** The zone of each server. */
const ZONES = ["a", "a", "b", "b", "c"];

/** What can happen to server `n`, or to table `t`. */
const HAPPENINGS: Readonly<Record<string, (w: World, n: string, t: string) => unknown>> = {
  dies: (w, n) => w.node(n).up = false,
  returns(w, n) {
    if (!w.node(n).up) w.node(n).incarnation++;
    w.node(n).up = true;
  },
  restarts: (w, n) => w.node(n).incarnation++,
  "has more shards": (w, n) => w.node(n).shardPorts = [7, 8],
  "is drained": (w, n) => w.ask("drain", { node: n, drained: true }),
  "is drained no more": (w, n) => w.ask("drain", { node: n, drained: false }),
  "is full": (w, n) => w.node(n).disks = disksOf("low"),
  "has room": (w, n) => w.node(n).disks = disksOf("good"),
  "has one disk": (w, n) => w.node(n).disks = disksOf("good").slice(0, 1),
  "moves replicas to other disks": (w, n) => w.node(n).disks.push(w.node(n).disks.shift()!),
  "is made": (w, _, t) => w.ask("createTable", newTable(t)),
  "is dropped": (w, _, t) =>
    w.ask("dropTable", { name: t, reserveSeconds: 1000, successIfNotExists: true }),
  "comes back": (w) => w.ask("recallTable", { tableId: 1, newName: "" }),
  "is renamed": (w, _, t) => w.ask("renameTable", { oldName: t, newName: `${t}x` }),
  "gets a replica more": (w, _, t) => w.ask("setMaxReplicaCount", { table: t, maxReplicaCount: 4 }),
  "gets a replica less": (w, _, t) => w.ask("setMaxReplicaCount", { table: t, maxReplicaCount: 2 }),
  "is split": (w, _, t) =>
    w.ask("splitTable", { table: t, action: "start", partitionCount: 0, parent: undefined }),
  "an operator stops balancing": (w) => w.ask("balance", { action: "stop" }),
  "an operator asks for a plan": (w) => w.ask("balance", { action: "plan" }),
  "meta has another leader": (w) => w.restartMeta(),
};

const history = fc.array(
  fc.tuple(
    fc.constantFrom(...Object.keys(HAPPENINGS)),
    fc.integer({ min: 1, max: ZONES.length }),
    fc.integer({ min: 1, max: 3 }),
    fc.constantFrom(100, 1000, 5000, 12_000),
  ),
  { minLength: 5, maxLength: 30 },
);

/** What a work comes to, all at once. */
function finished<T>(work: Generator<number, T>): T {
  for (let step = work.next();; step = work.next()) if (step.done === true) return step.value;
}

function disksOf(state: DiskInfo["state"]): DiskInfo[] {
  const sizes = { totalBytes: 100, freeBytes: 50, replicas: 0, primaries: 0 };
  return ["d1", "d2", "d3"].map((tag) => ({
    tag,
    path: `/${tag}`,
    state,
    ...sizes,
    reason: "",
    ahead: [],
  }));
}

function newTable(name: string) {
  return { name, partitionCount: 6, maxReplicaCount: 3, envs: new Map(), successIfExists: true };
}

/** All servers say what they store, and on which disks. */
function report(w: World): void {
  const tables = [...w.core.reign!.cluster.tables.values()];
  for (const node of w.nodes.values()) {
    node.reports.clear();
    for (const { partition, config } of tables.flatMap(({ partitions }) => partitions)) {
      if (!membersOf(config).includes(node.name)) continue;
      const disk = node.disks[partition % node.disks.length]!.tag;
      node.reports.set(partition, w.report(partition, config.ballot, { disk }));
    }
    if (node.up) w.sync(node);
  }
}

/** What a plan begins with, and what each server, shard and disk has. */
function countsIn(shares: Shares) {
  const partitions = new Map<PartitionId, BalancePartition>();
  for (const p of shares.all()) partitions.set(p.partition, p);
  const counts = [...shares.nodes.keys()].map((node) => [
    { ...shares.of(node) },
    [...partitions.values()].sort((a, b) => a.partition - b.partition).map((p) => [
      shares.of(node, p.table),
      shares.ofShard(node, shares.shardOf(node, p.partition)),
      shares.ofDisk(node, p),
    ]),
  ]);
  return { partitions, counts };
}

Deno.test("The kept picture of the balancer equals a new one, whatever happens", () => {
  let w: World;
  let compared = 0;
  const { round } = Plan.prototype;
  const checked: typeof round = function* (this: Plan, movesMax, drainOnly) {
    const reign = w.core.reign!;
    const now = { mono: w.mono, wall: w.wall };
    const state = { now, settings: META_DEFAULTS, reservations: w.core.reservations };
    const sight = sightOf(state, reign);
    const { kept } = reign.balance;
    // What has happened to servers since the round began ends it, or is seen by the next one.
    const isNow = kept?.plan === this && kept.basis === sight.basis;
    if (!isNow) return yield* round.call(this, movesMax, drainOnly);
    compared++;
    const fresh = new Shares(sight.nodes);
    for (const p of sight.partitions) fresh.add(p);
    assert.deepEqual(countsIn(this.shares), countsIn(fresh));
    const plan = finished(Plan.of(sightOf(state, reign)));
    const anew = finished(round.call(plan, movesMax, drainOnly));
    const moves = yield* round.call(this, movesMax, drainOnly);
    assert.equal(moves.length > 0, anew.length > 0, "Both find something to improve, or neither");
    return moves;
  };
  Plan.prototype.round = checked;
  try {
    fc.assert(
      fc.property(history, (happenings) => {
        w = new World(0, { stepPartitions: 7 });
        for (const [i, zone] of ZONES.entries()) {
          w.addNode(`n${i + 1}:1`, new Map([["zone", zone]]));
        }
        for (const node of w.nodes.values()) node.disks = disksOf("good");
        w.run(1000);
        for (const t of ["t1", "t2", "t3"]) w.table(t, 6);
        w.isSlow = true;
        for (const [what, n, t, ms] of happenings) {
          HAPPENINGS[what]!(w, `n${n}:1`, `t${t}`);
          w.run(ms);
          report(w);
          w.ask("balance", { action: "start" });
        }
      }),
    );
  } finally {
    Plan.prototype.round = round;
  }
  assert.ok(compared > 100, String(compared));
});

Deno.test("The planner prefers a former member only while it can catch up from the log", () => {
  const w = new World(4, { replicaAssignDelayMs: 0 });
  const id = w.table("t");
  const { partition, primary, secondaries: [former] } = w.stored(id);
  w.node(former).up = false;
  w.run(20_000);
  w.node(former).up = true;
  w.run(3000);
  const preferred = (committed) => {
    const { ballot } = w.stored(id);
    const leading = { status: "primary", maxPrepared: 900, logStart: 500 };
    w.node(primary).reports.set(partition, w.report(partition, ballot, leading));
    const { reports } = w.node(former);
    if (committed === undefined) reports.delete(partition);
    else reports.set(partition, w.report(partition, ballot, { committed, maxPrepared: 600 }));
    for (const name of [primary, former]) w.sync(w.node(name));
    const now = { mono: w.mono, wall: w.wall };
    const state = { now, settings: META_DEFAULTS, reservations: w.core.reservations };
    return [...sightOf(state, w.core.reign).partitions][0].lastDrops;
  };
  assert.deepEqual([600, 100, undefined].map(preferred), [[former], [], []]);
});
