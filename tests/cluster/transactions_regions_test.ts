// A transaction over tables of which one is copied to another cluster: that one hears of each change once, and never of a lock. A
// table that several clusters write, or another one, takes part in none. docs/develop/transactions.md, "Other features".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { withProxy } from "../support/proxy.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";

const WAIT_MS = 60_000;
const ROUNDS = 20;

/** Puts that a table tells of, "hash key=value", until the one with the hash key "end". */
async function follow(table: Table, isOn: () => void): Promise<string[]> {
  const all: string[] = [];
  for await (const change of table.changes({ progressMs: 100 })) {
    isOn();
    if (change.kind !== "put") continue;
    if (fromUtf8(change.hashKey) === "end") break;
    all.push(`${fromUtf8(change.hashKey)}=${fromUtf8(change.value)}`);
  }
  return all;
}

function write(cluster: Cluster, tables: readonly string[], hashKey: string): Promise<void> {
  const changes = [{ put: "s", value: hashKey }];
  return cluster.write(tables.map((table) => ({ table, hashKey, changes })));
}

async function refusal(work: Promise<unknown>, code: number, ...data: string[]): Promise<void> {
  const error = await work.then(() => undefined, (error) => error);
  assert.ok(error instanceof StoreError, `${error}`);
  assert.deepEqual([error.code, error.outcome], [code, "not done"], error.message);
  assertNames(error.message, ...data);
}

async function story(west: Cluster, east: Cluster, metas: readonly string[]): Promise<void> {
  const { regions } = west.admin;
  for (const table of ["own", "copied", "shared"]) {
    await west.admin.createTable(table, { partitionCount: 1, replicaCount: 1 });
  }
  await east.admin.createTable("own", { partitionCount: 1, replicaCount: 1 });
  await regions.add("west", 1, [], true);
  await regions.add("east", 2, metas);
  await regions.share("copied", "east");
  await regions.share("shared", "east", { peer: true });
  const copy = east.table("copied");
  await west.table("copied").set("begin", "s", "");
  const isThere = async () => await copy.get("begin", "s") !== undefined;
  await waitFor("east follows", () => isThere().catch(() => false));
  const following = Promise.withResolvers<void>();
  const heard = follow(copy, following.resolve);
  await following.promise;
  const expected: string[] = [];
  for (let i = 0; i < ROUNDS; i++) {
    await write(west, ["own", "copied"], `k${i}`);
    expected.push(`k${i}=k${i}`);
  }
  // A feed hears of the last one when its lock is settled, for which a read waits.
  assert.ok(await west.table("copied").get(`k${ROUNDS - 1}`, "s"));
  await west.table("copied").set("end", "s", "");
  assert.deepEqual((await heard).toSorted(), expected.toSorted());
  for (const cluster of [west, east]) {
    const both = write(cluster, ["own", "shared"], "no");
    await refusal(both, Err.OPERATION_DISABLED);
  }
  await refusal(write(east, ["own", "copied"], "no"), Err.WRONG_CLUSTER, "west");
  for (const cluster of [west, east]) {
    assert.equal(await cluster.table("own").get("no", "s"), undefined);
  }
}

/** One mutation of a large transaction is larger than any message that replication or a feed otherwise sends. */
async function shipLarge(west: Cluster, east: Cluster): Promise<void> {
  const following = Promise.withResolvers<void>();
  const heard = follow(east.table("copied"), following.resolve);
  await following.promise;
  const changes = [{ put: "s", value: "v".repeat(90_000) }];
  const parts = Array.from(
    { length: 200 },
    (_, i) => ({ table: "copied", hashKey: `l${i}`, changes }),
  );
  await west.write([{ table: "own", hashKey: "l", changes }, ...parts]);
  assert.ok(await west.table("copied").get("l199", "s"));
  await west.table("copied").set("end", "s", "");
  assert.equal((await heard).length, parts.length);
}

/** Transactions over two tables continue behind a proxy while both tables are switched to the other cluster. */
async function switchUnderLoad(west: Cluster, proxy: string): Promise<void> {
  const tables = ["copied", "second"];
  await west.admin.createTable("second", { partitionCount: 1, replicaCount: 1 });
  await west.admin.regions.share("second", "east");
  await using client = openCluster({ meta: [proxy], timeoutMs: WAIT_MS });
  const counts = { done: 0, unknown: 0 };
  let isOver = false;
  const counting = (async () => {
    while (!isOver) {
      await client.write(tables.map((table) => ({ table, hashKey: "n", changes: [{ incr: "" }] })))
        .then(() => counts.done++, (error) => {
          if (error.outcome !== "unknown") throw error;
          counts.unknown++;
        });
    }
  })();
  const commits = async () => {
    const until = counts.done + 5;
    const waiting = waitFor(() => counts.done >= until);
    assert.ok(await Promise.race([waiting, counting]));
  };
  try {
    await commits();
    const isSwitched = (table: string) =>
      west.admin.regions.switchTo(table, "east").then(() => true, () => false);
    // A switch is refused until the other cluster has caught up.
    for (const table of tables) await waitFor(() => isSwitched(table));
    await commits();
  } finally {
    isOver = true;
    await counting;
  }
  const values = await client.read(
    tables.map((table) => ({ table, hashKey: "n", sortKeys: [""] })),
  );
  const [first, second] = values.map(([value]) => Number(fromUtf8(value!)));
  assert.equal(first, second);
  assert.ok(first! >= counts.done && first! <= counts.done + counts.unknown);
}

Deno.test("Another cluster hears of a transaction's changes once; tables of several masters take part in none", async () => {
  await withCluster({ replicas: 1 }, (here) =>
    withCluster({ replicas: 1 }, async (there) => {
      await using west = openCluster({ meta: here.metas, timeoutMs: 20_000 });
      await using east = openCluster({ meta: there.metas, timeoutMs: 20_000 });
      await story(west, east, there.metas);
      await shipLarge(west, east);
      const clusters = { west: here.metas, east: there.metas };
      await withProxy(clusters, [], ({ address }) => switchUnderLoad(west, address));
    }));
});
