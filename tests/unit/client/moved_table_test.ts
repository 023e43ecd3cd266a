// A table behind one address that moves from one cluster to another, where the same numbers name another table's
// partitions and other clients' sessions.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { CallDone } from "../../../src/rpc/contract.ts";
import { QueryConfig } from "../../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { assertNames } from "../../support/errors.ts";
import { virtualTest } from "../../support/virtual_time.ts";

/** Both clusters have servers n1:1, n2:1 and n3:1; here those of the second one are called e-n1:1 and so on. */
class TwoClusters extends FakeCluster {
  readonly west = new FakeCluster();
  readonly east = new FakeCluster();
  isInEast = false;

  constructor() {
    super();
    this.east.store = "store2";
    for (const cluster of [this.west, this.east]) cluster.addTable("t", 4);
  }

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code !== QueryConfig.code) {
      const isEast = address.startsWith("e-");
      const cluster = isEast ? this.east : this.west;
      return cluster.start(isEast ? address.slice(2) : address, rpc, request, timeoutMs, done);
    }
    if (!this.isInEast) return this.west.start(address, rpc, request, timeoutMs, done);
    this.east.start(address, rpc, request, timeoutMs, (code, response, detail) => {
      const routes = response as { partitions: { primary: string; secondaries: string[] }[] };
      for (const config of routes.partitions) {
        config.primary = `e-${config.primary}`;
        config.secondaries = config.secondaries.map((node) => `e-${node}`);
      }
      done(code, response, detail);
    });
  }
}

function open() {
  const both = new TwoClusters();
  const cluster = new Cluster(both, { meta: ["m1:1"], timeoutMs: 2000 });
  return { both, table: cluster.table("t") };
}

/** From now on the first cluster refuses what the other one takes. */
function move(both: TwoClusters): void {
  both.isInEast = true;
  const writes = ["put", "incr", "open_session"];
  both.west.fault = ({ name }) =>
    writes.includes(name) ? { before: Err.WRONG_CLUSTER, detail: "east" } : undefined;
}

virtualTest("Writes follow a table to another cluster, with sessions of that one", async () => {
  const { both, table } = open();
  for (let i = 0; i < 20; i++) await table.incr(`h${i}`, "n");
  move(both);
  // In the other cluster these sessions are of another client, and remember its results.
  for (const { sessions } of both.east.tables[0]!.partitions) {
    sessions.set(1, { get: () => assert.fail("another user's session") } as never);
  }
  for (const partition of both.east.tables[0]!.partitions) partition.decree = 1;
  for (let i = 0; i < 20; i++) assert.equal(await table.incr(`h${i}`, "n"), 1n);
});

virtualTest("A write whose answer was lost is not repeated in another cluster", async () => {
  const { both, table } = open();
  await table.incr("h", "n");
  both.west.fault = ({ name }) => {
    if (name !== "incr") return undefined;
    move(both);
    return { after: Err.CONNECTION_LOST };
  };
  const error = await table.incr("h", "n").then(() => undefined, (e: unknown) => e);
  assert.ok(error instanceof StoreError, String(error));
  assert.deepEqual([error.code, error.outcome], [Err.OUTCOME_UNKNOWN, "unknown"]);
  assert.equal(both.east.calls.filter(({ name }) => name === "incr").length, 0);
  assert.equal(await table.incr("h", "n"), 1n, "the next one is a write of its own");
});

virtualTest("A write to a copy is refused at once, when meta says that it is one", async () => {
  const cluster = new FakeCluster();
  const { partitions, writesGoTo } = cluster.addTable("t", 1);
  const table = new Cluster(cluster, { meta: ["m1:1"], timeoutMs: 60_000 }).table("t");
  await table.set("h", "s", "v");
  cluster.fault = ({ name }) => name === "put" ? { before: Err.WRONG_CLUSTER } : undefined;
  let isOver = false;
  const write = table.set("h", "s", "west").then(
    () => undefined,
    (error: StoreError) => error,
  ).finally(() => isOver = true);
  cluster.takeNames();
  // It goes over to another cluster, and its outcome stays open.
  while (cluster.calls.filter(({ name }) => name === "put").length < 3) {
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  assert.equal(isOver, false);
  writesGoTo.push("east");
  const error = await write;
  assert.deepEqual([error?.code, error?.outcome], [Err.WRONG_CLUSTER, "not done"]);
  assertNames(error!.message, "east");
  // What was known before counts for nothing: the table may be back.
  cluster.fault = () => undefined;
  await table.set("h", "s", "back");
  assert.equal(partitions[0]!.rows.size, 1);
});

virtualTest("A scan is read to the end in the cluster where it began", async () => {
  const { both, table } = open();
  for (let i = 0; i < 40; i++) await table.set(`h${i}`, "s", "west");
  const found: string[] = [];
  for await (const row of table.fullScan({ batchSize: 3, parallel: 1 })) {
    if (found.length === 0) {
      move(both);
      await table.set("later", "s", "east");
    }
    found.push(new TextDecoder().decode(row.value));
  }
  assert.equal(found.length, 40);
  assert.ok(found.every((value) => value === "west"));
  assert.equal(await table.fullScan().count(), 1, "the next one reads where the table is now");
});
