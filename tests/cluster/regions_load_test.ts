// Sets are loaded into a table that lives in two clusters, while clients write it and servers die: what one has the other one
// gets, and nothing that a set replaced comes back. docs/develop/bulk-load.md, "Loading".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { MARK } from "../../storage/objects/directory_store.ts";
import { makeSet, type SetRow } from "../support/bulk_set.ts";
import { stopAll, WAIT_MS, writeOn, Writer } from "../support/counting.ts";
import { differingRows } from "../support/differing_rows.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitForSuccess } from "../support/wait.ts";

const TABLE = "users";
const PARTITIONS = 2;
const ROWS = 5000;

async function follows({ admin }: Cluster): Promise<boolean> {
  const [dup] = await admin.regions.status(TABLE);
  const partitions = new Set(dup?.streams.map(({ partition }) => partition));
  return partitions.size === dup?.partitions &&
    dup.streams.every(({ state, lagMs }) => state === "following" && lagMs === 0);
}

function rowsOf(night: string, from: number, count: number): SetRow[] {
  return Array.from({ length: count }, (_, i) => [`user${from + i}`, "f", `${night} ${from + i}`]);
}

async function read(cluster: Cluster, hashKey: string, sortKey = "f"): Promise<string | undefined> {
  const value = await cluster.table(TABLE).get(hashKey, sortKey);
  return value && fromUtf8(value);
}

async function story(dir: string, here: TestCluster, west: Cluster, east: Cluster): Promise<void> {
  const { admin } = west;
  const table = west.table(TABLE);
  const load = async (night: string, rows: SetRow[], replace: boolean) => {
    // As sets are: made long before many of the rows that they replace were written.
    await makeSet(`${dir}/bulk/${night}`, PARTITIONS, rows, Date.now() - 3_600_000);
    await admin.bulkLoad(TABLE, "start", { store: "shelf", folder: night, replace });
  };
  const end = async () => {
    await waitForSuccess(
      "the load ends",
      async () => (await admin.bulkLoad(TABLE, "query")).endedAt > 0,
      { timeoutMs: 2 * WAIT_MS },
    );
    const { state, detail } = await admin.bulkLoad(TABLE, "query");
    assert.equal(state, "succeeded", detail);
    await waitForSuccess("east has everything", () => follows(west), { timeoutMs: 2 * WAIT_MS });
    assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
  };
  const writers = ["a", "b"].map((name) =>
    new Writer(name, async (hashKey) => void await table.incr(hashKey, "n"))
  );
  await writeOn(writers);
  await load("monday", rowsOf("monday", 0, ROWS), false);
  await assert.rejects(
    admin.regions.switchTo(TABLE, "east"),
    /is being bulk-loaded.*bulk_load cancel/,
  );
  await here.kill("r1");
  await here.start("r1");
  await writeOn(writers);
  await stopAll(writers);
  await end();
  for (const cluster of [west, east]) {
    assert.equal(
      await read(cluster, "user7"),
      "monday 7",
      "it replaces what was newer than the set",
    );
    assert.equal(await read(cluster, "before"), "kept");
    for (const [hashKey, count] of writers.flatMap(({ counts }) => [...counts])) {
      assert.equal(await read(cluster, hashKey, "n"), String(count));
    }
  }
  await table.set("user8", "f", "later");
  await load("tuesday", rowsOf("tuesday", 100, 1000), true);
  await end();
  assert.equal(await east.table(TABLE).fullScan().count(), 1000);
  assert.equal(await read(east, "user100"), "tuesday 100");

  await waitForSuccess(
    "east can lead",
    () => admin.regions.switchTo(TABLE, "east").then(() => true),
    { timeoutMs: 2 * WAIT_MS },
  );
  await assert.rejects(load("wednesday", rowsOf("wednesday", 0, 10), false), /Another cluster/);
  assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
}

Deno.test("a table that lives in two clusters takes sets in, and both have them", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.writeTextFileSync(`${dir}/${MARK}`, "");
  Deno.writeTextFileSync(`${dir}/stores.toml`, `[shelf]\nurl = "file://${dir}"\n`);
  const settings = { "backup-stores": `${dir}/stores.toml` };
  try {
    await withCluster(
      { replicas: 2, settings },
      (here) =>
        withCluster({ replicas: 1 }, async (there) => {
          await using west = openCluster({ meta: here.metas, timeoutMs: WAIT_MS });
          await using east = openCluster({ meta: there.metas, timeoutMs: WAIT_MS });
          await here.createTable(TABLE, PARTITIONS, 2);
          const table = west.table(TABLE);
          await Promise.all(
            Array.from({ length: 200 }, (_, i) => table.set(`user${i}`, "f", "before")),
          );
          await table.set("before", "f", "kept");
          await west.admin.regions.add("west", 1, [], true);
          await west.admin.regions.add("east", 2, there.metas);
          await west.admin.regions.share(TABLE, "east", { remotePartitions: 4, remoteReplicas: 1 });
          await waitForSuccess("east has everything", () => follows(west), {
            timeoutMs: 2 * WAIT_MS,
          });
          await story(dir, here, west, east);
        }),
    );
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
