// Meta whose store is lost: servers of the old one are not admitted, nothing is promised to clients, and an
// operator has the tables rebuilt. docs/internals/meta.md, "Recovery".

import assert from "node:assert/strict";
import type { ReplicaReport, TableInfo } from "../../../../src/schema/types.ts";
import { Err, World } from "../world.ts";
import { assertRefused } from "../../../support/errors.ts";

const START = {
  action: "start",
  nodes: [] as string[],
  skipBadNodes: false,
  skipLostPartitions: false,
} as const;
const STATUS = { ...START, action: "status" } as const;

/** A cluster with one table whose store is then lost. */
function lostWorld(): { w: World; table: TableInfo } {
  const w = new World(3);
  w.table("t", 2);
  const { tables: [table] } = w.ok("listTables", { status: undefined });
  for (const node of w.nodes.values()) {
    for (
      const partition of w.ok("queryConfig", { table: "t", indices: [], known: undefined })
        .partitions
    ) {
      const report = w.report(partition.partition, partition.ballot, {
        ...{ committed: 5, lastPrepared: 5, maxPrepared: 5, mutationBallot: partition.ballot },
      });
      node.reports.set(partition.partition, report);
    }
  }
  w.tree.clear();
  w.restartMeta();
  return { w, table: table! };
}

/** Servers answer the wish for their reports, as they do with every beacon. */
function report(w: World, table: TableInfo, names = [...w.nodes.keys()]): void {
  for (const name of names) {
    const node = w.node(name);
    const { response } = w.beacon(node);
    if (response?.wantsStored !== true) continue;
    const replicas: ReplicaReport[] = [...node.reports.values()];
    // A server that is admitted has a lease, and heard of no table.
    const { allowed: isServing } = response;
    const stock = { node: name, incarnation: 1, store: node.store, isServing };
    w.ok("reportStored", { ...stock, tables: isServing ? [] : [table], replicas });
  }
}

Deno.test("Meta admits no server of another metadata store, and says so", () => {
  const { w } = lostWorld();
  const { response } = w.beacon(w.node("n1:1"));
  assert.deepEqual([response!.isLeader, response!.allowed], [true, false]);
  assert.equal(w.ok("listNodes", {}).nodes.length, 0);
  const { details } = w.ok("clusterInfo", {});
  assert.match(
    details.get("warning")!,
    /n1:1, n2:1, n3:1 hold data that belongs to another metadata store.*recover/,
  );
  assert.ok(w.notes.some(({ event }) => event === "foreignServer"));
});

Deno.test("Meta that lost its store neither makes tables nor denies those it had", () => {
  const { w } = lostWorld();
  const create = { name: "x", partitionCount: 1, maxReplicaCount: 1, envs: new Map() };
  const made = w.ask("createTable", { ...create, successIfExists: false });
  assert.equal(made!.error, Err.UNDER_RECOVERY);
  const asked = w.ask("queryConfig", { table: "t", indices: [], known: undefined });
  assert.equal(asked!.error, Err.UNDER_RECOVERY);
});

Deno.test("Meta with an empty store denies no table before every server had time to show itself", () => {
  const { w } = lostWorld();
  w.tree.clear();
  for (const node of w.nodes.values()) node.up = false;
  w.restartMeta();
  const route = { table: "t", indices: [], known: undefined };
  assert.equal(w.ask("queryConfig", route)!.error, Err.SERVICE_NOT_ACTIVE);
  // A new server is the first one: those of the lost store may still be on their way.
  w.addNode("n9:1");
  w.beacon(w.node("n9:1"));
  assert.equal(w.ask("queryConfig", route)!.error, Err.SERVICE_NOT_ACTIVE);
  w.beacon(w.node("n1:1"));
  assert.equal(w.ask("queryConfig", route)!.error, Err.UNDER_RECOVERY);
});

Deno.test("Meta with an empty store says in the end that a table does not exist", () => {
  const w = new World(3);
  const route = { table: "t", indices: [], known: undefined };
  assert.equal(w.ask("queryConfig", route)!.error, Err.SERVICE_NOT_ACTIVE);
  w.run(7_000);
  assert.equal(w.ask("queryConfig", route)!.error, Err.APP_NOT_EXIST);
});

Deno.test("Meta that reads an empty store does not take servers that it hears meanwhile for its own", () => {
  const { w } = lostWorld();
  w.tree.clear();
  w.holdLoad = true;
  w.restartMeta();
  w.load();
  assert.equal(w.ok("listNodes", {}).nodes.length, 0);
  const create = { name: "t", partitionCount: 1, maxReplicaCount: 1, envs: new Map() };
  assert.equal(
    w.ask("createTable", { ...create, successIfExists: true })!.error,
    Err.UNDER_RECOVERY,
  );
});

Deno.test("Meta whose lead is not proven does not count a server of another metadata store", () => {
  const { w } = lostWorld();
  w.event({ kind: "leaderUntil", mono: -Infinity });
  w.beacons();
  w.event({ kind: "leaderUntil", mono: Infinity });
  assert.equal(w.ok("listNodes", {}).nodes.length, 0);
});

Deno.test("Meta forgets servers of another metadata store that are gone", () => {
  const { w } = lostWorld();
  for (const node of w.nodes.values()) node.up = false;
  w.run(10_000);
  assert.equal(w.ok("clusterInfo", {}).details.get("warning"), undefined);
  assert.equal(
    w.ask("queryConfig", { table: "t", indices: [], known: undefined })!.error,
    Err.SERVICE_NOT_ACTIVE,
  );
});

Deno.test("Meta admits a new server beside its own, and tells it whose it is", () => {
  const w = new World(1);
  w.addNode("n2:1");
  const { response } = w.beacon(w.node("n2:1"));
  assert.equal(response!.allowed, true);
  assert.equal(w.node("n2:1").store, w.node("n1:1").store);
  w.restartMeta();
  assert.equal(w.ok("listNodes", {}).nodes.length, 2);
});

Deno.test("Recovery rebuilds the tables and takes the identity the servers know", () => {
  const { w, table } = lostWorld();
  const before = w.node("n1:1").store;
  assert.equal(w.ok("recover", START).state, "waiting");
  w.run(3000);
  // Leases of an earlier leader may still run.
  assert.equal(w.ok("recover", STATUS).state, "waiting");
  w.run(4000);
  report(w, table);
  const { state, lines } = w.ok("recover", STATUS);
  assert.equal(state, "done", lines.join("\n"));
  w.run(3000);
  assert.equal(w.node("n1:1").store, before);
  for (const node of w.nodes.values()) assert.equal(w.sync(node).error, 0);
  w.run(3000);
  const config = w.shown("t", 1);
  assert.notEqual(config.primary, "");
  assert.equal(config.secondaries.length, 2);
  assert.ok(config.ballot > 1000);
  assert.equal(w.ok("clusterInfo", {}).details.get("warning"), undefined);
  w.restartMeta();
  assert.deepEqual(w.shown("t", 1).primary, config.primary);
});

Deno.test("Recovery keeps a server that came to the empty store", () => {
  const { w, table } = lostWorld();
  w.addNode("n4:1");
  w.beacon(w.node("n4:1"));
  w.ok("recover", START);
  w.run(7000);
  report(w, table);
  assert.equal(w.ok("recover", STATUS).state, "done");
  w.run(2000);
  assert.equal(w.node("n4:1").store, w.node("n1:1").store);
  assert.equal(w.ok("listNodes", {}).nodes.length, 4);
});

Deno.test("Recovery admits no server of a third store, not even while it reads what it wrote", () => {
  const { w, table } = lostWorld();
  w.addNode("n4:1");
  const left = w.node("n4:1");
  left.store = "third";
  w.ok("recover", { ...START, nodes: ["n1:1", "n2:1", "n3:1"] });
  w.run(7000);
  w.holdLoad = true;
  report(w, table, ["n1:1", "n2:1", "n3:1"]);
  assert.equal(w.beacon(left).response!.allowed, false);
  w.load();
  assert.equal(w.ok("recover", STATUS).state, "done");
  assert.equal(left.store, "third");
});

Deno.test("Recovery without an answer of every server changes nothing", () => {
  const { w, table } = lostWorld();
  const before = w.tree.size;
  w.ok("recover", START);
  w.run(7000);
  report(w, table, ["n1:1", "n2:1"]);
  w.run(16_000);
  const failed = w.ok("recover", STATUS);
  assert.equal(failed.state, "failed");
  assert.match(failed.lines.join("\n"), /n3:1 is not responding/);
  assert.equal(w.tree.size, before);
  // The operator goes on without it.
  w.ok("recover", { ...START, nodes: ["n1:1", "n2:1", "n3:1"], skipBadNodes: true });
  w.run(100);
  report(w, table, ["n1:1", "n2:1"]);
  w.run(16_000);
  assert.equal(w.ok("recover", STATUS).state, "done");
});

Deno.test("Recovery that is interrupted is no cluster, and runs again", () => {
  const { w, table } = lostWorld();
  w.ok("recover", START);
  w.run(7000);
  w.holdStore = true;
  report(w, table);
  w.release(); // the mark
  w.release(); // the tables, but not the end
  w.holdStore = false;
  w.restartMeta();
  const { details } = w.ok("clusterInfo", {});
  assert.match(details.get("warning")!, /another metadata store|interrupted/);
  assert.equal(
    w.ask("queryConfig", { table: "t", indices: [], known: undefined })!.error,
    Err.UNDER_RECOVERY,
  );
  w.ok("recover", START);
  w.run(7000);
  report(w, table);
  assert.equal(w.ok("recover", STATUS).state, "done");
  w.run(2000);
  assert.equal(w.ok("listTables", { status: "available" }).tables.length, 1);
});

Deno.test("Recovery is refused where tables are, and where no server shows itself", () => {
  const w = new World(3);
  w.table("t");
  const refused = w.ask("recover", START)!;
  assert.equal(refused.error, Err.INVALID_ARGUMENT);
  const empty = new World(0);
  assertRefused(empty.ask("recover", START), "INVALID_ARGUMENT");
});

Deno.test("A store made anew by the same process is another metadata store", () => {
  const w = new World(2);
  w.table("t", 1, 2);
  const before = w.node("n1:1").store;
  w.tree.clear();
  w.event({ kind: "lost", reason: "the root was deleted" });
  w.event({ kind: "elected", epoch: ++w.epoch });
  assert.equal(w.beacon(w.node("n1:1")).response!.allowed, false);
  assert.notEqual(w.ok("clusterInfo", {}).details.get("store"), before);
});
