// Two regions as real processes, and the drill: the right to write goes over and back while clients write, one region is
// lost and comes back with writes that no other cluster had seen. docs/operate/cross-region-replication.md, "When a region is lost".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, type StoreError } from "../../src/client/mod.ts";
import { differingRows } from "../support/differing_rows.ts";
import { stopAll, WAIT_MS, writeOn, Writer } from "../support/counting.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { withProxy } from "../support/proxy.ts";
import { waitForSuccess } from "../support/wait.ts";

const SMALL = { replicas: 2 };
const TABLE = "orders";
const SERVERS = ["m1", "r1", "r2"];

/** A region as its operator sees it. */
interface Region {
  readonly processes: TestCluster;
  readonly client: Cluster;
}

/** Whether the other region has everything. */
async function follows({ client }: Region): Promise<boolean> {
  const [dup] = await client.admin.regions.status(TABLE);
  const isThrough = ({ state, lagMs }: { state: string; lagMs: number }) =>
    state === "following" && lagMs === 0;
  const partitions = new Set(dup?.streams.map(({ partition }) => partition));
  return dup !== undefined && partitions.size === dup.partitions && dup.streams.every(isThrough);
}

/** It takes no writes. Where the machine is slow it has no time to say so at first. */
async function refuses({ client }: Region): Promise<void> {
  let refused: StoreError | undefined;
  await waitForSuccess("it answers", async () => {
    refused = await client.table(TABLE).set("h", "s", "v", { timeoutMs: 500 })
      .then(() => undefined, (error: StoreError) => error);
    return refused?.code !== Err.TIMEOUT;
  });
  assert.deepEqual([refused?.code, refused?.outcome], [Err.WRONG_CLUSTER, "not done"]);
}

/** The table lives in both, with other partitions there. */
async function share(west: Region, east: Region): Promise<void> {
  await west.processes.createTable(TABLE, 4, 2);
  const table = west.client.table(TABLE);
  await Promise.all(Array.from({ length: 100 }, (_, i) => table.set(`before${i}`, "s", "v")));
  const { regions } = west.client.admin;
  await regions.add("west", 1, [], true);
  await regions.add("east", 2, east.processes.metas);
  await regions.share(TABLE, "east", { remotePartitions: 6 });
  await waitForSuccess("east has everything", () => follows(west));
  assert.deepEqual(await differingRows(table, east.client.table(TABLE)), []);
  await refuses(east);
}

/** Clients that write behind the proxy do not notice, and nothing is lost or done twice. */
async function switchTwice(west: Region, east: Region, behind: Cluster): Promise<void> {
  const table = behind.table(TABLE);
  const writers = ["a", "b", "c"].map((name) =>
    new Writer(name, async (hashKey) => void await table.incr(hashKey, "n"))
  );
  await writeOn(writers);
  await west.client.admin.regions.switchTo(TABLE, "east");
  await writeOn(writers);
  await east.client.admin.regions.switchTo(TABLE, "west");
  await writeOn(writers);
  await stopAll(writers);
  await waitForSuccess("east follows again", () => follows(west));
  for (const [region, { client }] of Object.entries({ west, east })) {
    for (const [hashKey, count] of writers.flatMap(({ counts }) => [...counts])) {
      const there = fromUtf8((await client.table(TABLE).get(hashKey, "n"))!);
      assert.equal(there, String(count), `${hashKey} in ${region}`);
    }
  }
}

/** West is lost with writes that it had not shipped, and comes back. */
async function loseWest(west: Region, east: Region, behind: Cluster): Promise<void> {
  const { regions } = west.client.admin;
  const table = behind.table(TABLE);
  await regions.change(TABLE, 1, "pause");
  await waitForSuccess("west has paused", async () => {
    const [dup] = await regions.status(TABLE);
    return dup!.streams.every(({ state }) => state === "paused");
  });
  for (const key of ["late", "overtaken"]) await table.set(key, "s", "west");
  for (const name of SERVERS) await west.processes.kill(name);
  await east.client.admin.regions.switchTo(TABLE, "east", true);
  // Clients behind the proxy are there by themselves. What was on its way to west has an unknown outcome.
  await waitForSuccess("clients write", () => table.set("overtaken", "s", "east").then(() => true));
  assert.equal(await table.get("late", "s"), undefined, "it may come later");
  const seenFromEast = async () => (await east.client.admin.regions.status(TABLE))[0]!;
  await waitForSuccess("east tells that west is silent", async () => {
    const { problem, silentMs } = await seenFromEast();
    return problem !== "" && silentMs > 0;
  });

  await west.processes.startAll();
  await waitForSuccess("west answers", () => regions.change(TABLE, 1, "start").then(() => true));
  await waitForSuccess("east tells what came late", async () => {
    const { streams, problem } = await seenFromEast();
    const sum = (of: (stream: typeof streams[number]) => number) =>
      streams.reduce((total, stream) => total + of(stream), 0);
    return problem === "" && sum(({ late }) => late) === 2 && sum((one) => one.outdated) === 1;
  });
  const [here, there] = [west.client.table(TABLE), east.client.table(TABLE)];
  assert.equal(fromUtf8((await there.get("late", "s"))!), "west");
  await waitForSuccess("west follows", () => follows(east));
  assert.equal(fromUtf8((await here.get("overtaken", "s"))!), "east", "the newer one stays");
  // Two masters are none for long.
  await refuses(west);

  const { rows, left } = await east.client.admin.regions.compare(TABLE, 1, { pauseMs: 500 });
  assert.ok(rows > 100 && left === 0, `${left} of ${rows} rows differ`);
  await east.client.admin.regions.switchTo(TABLE, "west");
  await table.set("back", "s", "west");
  await waitForSuccess("east follows", () => follows(west));
  assert.deepEqual(await differingRows(here, there), []);
}

/** As soon as a region is back it is asked to take the writes: the switch waits for what it needs. */
async function comeAndGo(west: Region, east: Region, behind: Cluster): Promise<void> {
  await east.processes.stopAll();
  await behind.table(TABLE).set("without east", "s", "v");
  await east.processes.startAll();
  await west.client.admin.regions.switchTo(TABLE, "east");
  await behind.table(TABLE).set("in east", "s", "v");
  assert.equal(fromUtf8((await east.client.table(TABLE).get("without east", "s"))!), "v");
}

async function drill(west: Region, east: Region): Promise<void> {
  await share(west, east);
  const metas = { west: west.processes.metas, east: east.processes.metas };
  await withProxy(metas, [], async ({ address }) => {
    await using behind = openCluster({ meta: [address], timeoutMs: WAIT_MS });
    await switchTwice(west, east, behind);
    await loseWest(west, east, behind);
    await comeAndGo(west, east, behind);
  });
}

Deno.test("a table lives in two regions: its writes go over and back, and one region is lost and returns", async () => {
  await withCluster(SMALL, (here) =>
    withCluster(SMALL, async (there) => {
      await using west = openCluster({ meta: here.metas, timeoutMs: 20_000 });
      await using east = openCluster({ meta: there.metas, timeoutMs: 20_000 });
      await drill({ processes: here, client: west }, { processes: there, client: east });
    }));
});
