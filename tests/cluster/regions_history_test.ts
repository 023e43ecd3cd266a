// What brings a table of two clusters, or what is known of it, back to an earlier time in one of them: a restore beside it, a
// partition without any copy, a disk from before, a rebuilt store of meta. Streams and feeds go on rightly, or say that they
// cannot.
// docs/internals/duplication.md, "Comparing".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { partitionId } from "../../src/base/ids.ts";
import { type Cluster, openCluster, type Table } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { differingRows } from "../support/differing_rows.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { ROOT, run } from "../support/previous_version.ts";
import { waitForSuccess } from "../support/wait.ts";

const TABLE = "orders";

async function follows({ admin }: Cluster): Promise<boolean> {
  const [dup] = await admin.regions.status(TABLE);
  const partitions = new Set(dup?.streams.map(({ partition }) => partition));
  return partitions.size === dup?.partitions &&
    dup.streams.every(({ state, lagMs }) => state === "following" && lagMs === 0);
}

/** Runs a story with a table that west writes and east follows. */
async function withTwo(
  story: (west: Cluster, east: Cluster, here: TestCluster, there: TestCluster) => Promise<void>,
): Promise<void> {
  const stores = [makeStore(), makeStore()];
  const [first, second] = stores.map(({ settings }) => ({ replicas: 1, settings }));
  try {
    await withCluster(first!, (here) =>
      withCluster(second!, async (there) => {
        await using west = openCluster({ meta: here.metas, timeoutMs: 30_000 });
        await using east = openCluster({ meta: there.metas, timeoutMs: 30_000 });
        await here.createTable(TABLE, 2, 1);
        await write(west.table(TABLE), "first");
        await west.admin.regions.add("west", 1, [], true);
        await west.admin.regions.add("east", 2, there.metas);
        await west.admin.regions.share(TABLE, "east");
        await waitForSuccess("east follows", () => follows(west));
        await waitForSuccess("west would follow", () => follows(east));
        await story(west, east, here, there);
      }));
  } finally {
    for (const { dir } of stores) Deno.removeSync(dir, { recursive: true });
  }
}

async function write(table: Table, value: string): Promise<void> {
  const keys = Array.from({ length: 70 }, (_, i) => i < 50 ? `${value}${i}` : `shared${i - 50}`);
  await Promise.all(keys.map((key) => table.set(key, "s", value)));
}

/** Where the changes of a table are now. */
async function here(table: Table): Promise<string> {
  const from = "now";
  for await (const { kind, position } of table.changes({ from, progressMs: 50 })) {
    // The first one only says that there is a follower.
    if (kind === "progress" && position !== from) return position;
  }
  throw new Error("The feed has ended");
}

/** Follows a feed until it fails. Intact partitions may report progress before another one refuses its position. */
function assertLost(table: Table, from: string): Promise<void> {
  const feed = table.changes({ from, signal: AbortSignal.timeout(60_000) });
  return assert.rejects(Array.fromAsync(feed), { codeName: "POSITION_LOST" });
}

/** How many rows a feed tells until it is quiet. */
async function changedSince(table: Table, from: string): Promise<number> {
  const keys = new Set<string>();
  let before = -1;
  for await (const change of table.changes({ from, progressMs: 50 })) {
    if (change.kind === "put") keys.add(fromUtf8(change.hashKey));
    else if (change.kind !== "progress") continue;
    else if (before === keys.size) break;
    else before = keys.size;
  }
  return keys.size;
}

Deno.test("a backup of a duplicated table becomes a table of its own, in both clusters, and never takes its name", () =>
  withTwo(async (west, east, first, second) => {
    const position = await here(west.table(TABLE));
    for (const [client, cluster] of [[west, first], [east, second]] as const) {
      await backUp(cluster, [TABLE]);
      const refused = restore(client, { table: TABLE, replace: true });
      await assert.rejects(refused, /Table "orders" is duplicated; remove the duplication first/);
      const { state, detail } = await restore(client, { table: TABLE, target: "copy" });
      assert.equal(state, "done", detail);
      const copy = client.table("copy");
      assert.deepEqual(await differingRows(copy, west.table(TABLE)), []);
      // A follower takes no writes, what was made of its backup does.
      await waitForSuccess("the copy is written", () => copy.set("h", "s", "v").then(() => true));
      const dups = await client.admin.regions.status("copy");
      assert.deepEqual(dups, [], "it is shipped nowhere");
      await assertLost(copy, position);
    }
    await write(west.table(TABLE), "later");
    await waitForSuccess("east follows", () => follows(west));
    assert.deepEqual(await differingRows(west.table(TABLE), east.table(TABLE)), []);
  }));

Deno.test("a partition that begins with nothing gets its rows back from the cluster that follows", () =>
  withTwo(async (west, east, first) => {
    const table = west.table(TABLE);
    const position = await here(table);
    await write(table, "later");
    await waitForSuccess("east follows", () => follows(west));
    const rows = await east.table(TABLE).fullScan().count();
    const { tableId } = await west.admin.tableConfig(TABLE);
    const partition = partitionId(tableId, 0);
    await first.stop("r1");
    Deno.removeSync(`${first.dir}/r1/data/replicas/${tableId}.0`, { recursive: true });
    await first.start("r1");
    const node = first.addressOf("r1");
    await waitForSuccess("it begins anew", async () => {
      await west.admin.propose(partition, "ASSIGN_PRIMARY", { node, target: "", empty: true });
      // Once the proposal has taken effect, a repeated one is rejected.
      return await table.get("first1", "s", { timeoutMs: 20_000 }).then(() => true);
    });
    await waitForSuccess("all rows are back", async () => await table.fullScan().count() === rows);
    await waitForSuccess("east follows", () => follows(west));
    assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
    await assertLost(table, position);
  }));

/** What `ddd_diagnose --assign` does: partitions without a primary get the server that has most. */
async function assignLost({ admin }: Cluster): Promise<void> {
  for (const { config, choice } of await admin.dddDiagnose()) {
    if (choice === "") continue;
    const force = { node: choice, target: choice, force: true };
    await admin.propose(config.partition, "ASSIGN_PRIMARY", force);
  }
}

// Meta proves that a disk is older if the configuration changed after the writes that the disk lacks. An operator decides
// then. A change also comes by itself, where a busy machine lets a lease end: both stories ask for the operator.
for (const isProven of [false, true]) {
  const which = isProven ? "provably " : "";
  Deno.test(`a server whose disk is ${which}older than what it had shipped gets the newer rows from the cluster that follows`, () =>
    withTwo(async (west, east, first, second) => {
      const table = west.table(TABLE);
      const data = `${first.dir}/r1/data`;
      await first.stop("r1");
      const copied = await new Deno.Command("cp", { args: ["-a", data, `${data}.old`] }).output();
      assert.ok(copied.success);
      await first.start("r1");
      await waitForSuccess("it serves", () => write(table, "later").then(() => true));
      await waitForSuccess("east follows", () => follows(west));
      const rows = await east.table(TABLE).fullScan().count();
      await first.stop("r1");
      if (isProven) {
        await first.start("r1");
        await waitForSuccess("it leads again", async () => await table.fullScan().count() === rows);
        await first.stop("r1");
      }
      await second.killAll();
      Deno.renameSync(data, `${data}.original`);
      Deno.renameSync(`${data}.old`, data);
      await first.start("r1");
      let left = 0;
      await waitForSuccess("it serves", async () => {
        // The copy may number its start as the one before: the server ends then, and its supervisor starts it again.
        await first.startAll();
        await assignLost(west);
        return (left = await table.fullScan({ timeoutMs: 2000 }).count()) > 0;
      });
      assert.ok(left < rows, `It has lost nothing: ${left} of ${rows} rows`);
      await second.startAll();
      await waitForSuccess(
        "all rows are back",
        async () => await table.fullScan().count() === rows,
      );
      await write(table, "last");
      await waitForSuccess("east follows", () => follows(west));
      assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
      if (!isProven) await originalReturns(west, east, first, data);
    }));
}

/** The newer disk returns, which makes the server that has run meanwhile a clone. Its rows have the value "last". */
async function originalReturns(west: Cluster, east: Cluster, cluster: TestCluster, data: string) {
  const shell = (commands: string) =>
    run(ROOT, "shell", "--meta", cluster.metas[0], "--yes", "-e", commands);
  const cloned = async (client: Cluster) =>
    (await Array.fromAsync(client.table(TABLE).fullScan({ timeoutMs: 2000 })))
      .filter(({ value }) => fromUtf8(value) === "last").length;
  await cluster.stop("r1");
  Deno.removeSync(data, { recursive: true });
  Deno.renameSync(`${data}.original`, data);
  await waitForSuccess("replication has stopped", async () => {
    await cluster.startAll();
    await assignLost(west);
    await cloned(west);
    return (await west.admin.regions.status(TABLE))[0].divergence === "stopped";
  });
  assert.deepEqual([await cloned(west), await cloned(east)], [0, 70]);
  await assert.rejects(
    shell(`query_dup ${TABLE}; start_dup ${TABLE} 1`),
    /DS_DIVERGED.*settle_dup/s,
  );
  await shell(`settle_dup ${TABLE} east`);
  await waitForSuccess("east follows", () => follows(west));
  assert.deepEqual([await cloned(west), await cloned(east)], [0, 0]);
  assert.deepEqual(await differingRows(west.table(TABLE), east.table(TABLE)), []);
}

/** The store of meta is lost, and servers tell what was in it. */
async function loseStore(client: Cluster, cluster: TestCluster): Promise<void> {
  await cluster.kill("m1");
  Deno.removeSync(`${cluster.dir}/m1/data`, { recursive: true });
  await cluster.start("m1");
  const isSeen = async () =>
    (await client.admin.clusterInfo()).details.get("warning")?.includes("127.0.0.1") === true;
  await waitForSuccess("servers are of another store", isSeen);
  const { state, lines } = await client.admin.recover();
  assert.equal(state, "done", lines.join("\n"));
}

Deno.test("clusters whose stores of meta were rebuilt follow each other when they are told again who they are", () =>
  withTwo(async (west, east, first, second) => {
    const table = west.table(TABLE);
    const position = await here(table);
    await loseStore(west, first);
    await loseStore(east, second);
    await waitForSuccess("west takes writes", () => write(table, "later").then(() => true));
    const refused = east.table(TABLE).set("h", "s", "v", { timeoutMs: 2000 });
    await assert.rejects(refused, /WRONG_CLUSTER|TIMEOUT/);
    // The servers still have the same history.
    await waitForSuccess(
      "the feed has all since",
      async () => await changedSince(table, position) === 70,
    );
    for (const { admin } of [west, east]) {
      const isWest = admin === west.admin;
      await admin.regions.add("west", 1, isWest ? [] : first.metas, isWest);
      await admin.regions.add("east", 2, isWest ? second.metas : [], !isWest);
    }
    await waitForSuccess("east follows", () => follows(west));
    assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
    await waitForSuccess(
      "east can lead",
      () => west.admin.regions.switchTo(TABLE, "east").then(() => true),
    );
    await write(east.table(TABLE), "last");
    await waitForSuccess("west follows", () => follows(east));
    assert.deepEqual(await differingRows(table, east.table(TABLE)), []);
  }));
