// A table of two clusters, as real processes, whose partitions are doubled on either side while clients write: both have every
// row that was acknowledged, and so has the next master. docs/internals/duplication.md, "A stream".

import assert from "node:assert/strict";
import { type Cluster, openCluster, type Table } from "../../src/client/mod.ts";
import { stopAll, writeOn, Writer } from "../support/counting.ts";
import { withCluster } from "../support/harness.ts";
import { waitForSuccess } from "../support/wait.ts";

const TABLE = "orders";
const PARTITIONS = 3;

async function follows({ admin }: Cluster): Promise<boolean> {
  const [dup] = await admin.regions.status(TABLE);
  const partitions = new Set(dup?.streams.map(({ partition }) => partition));
  return dup !== undefined && partitions.size === dup.partitions &&
    dup.streams.every(({ state, lagMs }) => state === "following" && lagMs === 0);
}

/** Acknowledged rows that a cluster does not have as they were written last. */
async function lacking(table: Table, writers: readonly Writer[]): Promise<string[]> {
  const wrong: string[] = [];
  for (const [hashKey, count] of writers.flatMap(({ counts }) => [...counts])) {
    // One more may have been done without an answer.
    const there = await table.sortKeyCount(hashKey);
    if (there < count) wrong.push(`${hashKey}: ${there} of ${count}`);
  }
  return wrong;
}

/** New rows all the time, so that none is made good by the next write. */
function writersOf(name: string, table: Table): Writer[] {
  return [1, 2, 3].map((number) => {
    let next = 0;
    return new Writer(`${name}${number}`, (hashKey) => table.set(hashKey, `${next++}`, "v"));
  });
}

/** Of the copy one partition is two for a while, and the others are not. */
async function splitCopy(west: Cluster, east: Cluster): Promise<void> {
  const writers = writersOf("copy", west.table(TABLE));
  await writeOn(writers);
  await east.admin.splitTable(TABLE, "start");
  await east.admin.splitTable(TABLE, "pause", 0, 1);
  await waitForSuccess("one partition is split", async () => {
    return (await east.admin.tableConfig(TABLE)).partitions.length > PARTITIONS;
  });
  // West hears of it within 10 s.
  const until15s = Date.now() + 15_000;
  while (Date.now() < until15s) await writeOn(writers);
  await east.admin.splitTable(TABLE, "restart", 0, 1);
  await waitForSuccess("all partitions are split", () => isSplit(east));
  await writeOn(writers);
  await stopAll(writers);
  await waitForSuccess("east follows", () => follows(west));
  for (const cluster of [west, east]) {
    assert.deepEqual(await lacking(cluster.table(TABLE), writers), []);
  }
}

async function isSplit({ admin }: Cluster): Promise<boolean> {
  return (await admin.splitTable(TABLE, "query")).partitionCount === 2 * PARTITIONS;
}

/** The master is split while it hands over what it has not shipped yet: the switch is done, or it is not. */
async function splitMaster(west: Cluster, east: Cluster): Promise<void> {
  const { regions } = west.admin;
  const writers = writersOf("master", west.table(TABLE));
  await regions.change(TABLE, 1, "pause");
  for (let i = 0; i < 5; i++) await writeOn(writers);
  await regions.change(TABLE, 1, "start");
  const switched = regions.switchTo(TABLE, "east").then(() => true, () => false);
  await west.admin.splitTable(TABLE, "start");
  if (!await switched) {
    await waitForSuccess("east leads", () => regions.switchTo(TABLE, "east").then(() => true));
  }
  assert.deepEqual(await lacking(east.table(TABLE), writers), [], "at once");
  for (const writer of writers) writer.isOver = true;
  await Promise.allSettled(writers.map(({ ended }) => ended));
  await waitForSuccess("all partitions are split", () => isSplit(west));
  await waitForSuccess("west follows", () => follows(east));
  assert.deepEqual(await lacking(west.table(TABLE), writers), []);
}

Deno.test("a table of two regions is split in either of them, and no acknowledged row is lost", async () => {
  await withCluster({ replicas: 1 }, (here) =>
    withCluster({ replicas: 1 }, async (there) => {
      await using west = openCluster({ meta: here.metas, timeoutMs: 20_000 });
      await using east = openCluster({ meta: there.metas, timeoutMs: 20_000 });
      await here.createTable(TABLE, PARTITIONS, 1);
      await west.admin.regions.add("west", 1, [], true);
      await west.admin.regions.add("east", 2, there.metas);
      await west.admin.regions.share(TABLE, "east", {});
      await waitForSuccess("east has everything", () => follows(west));
      await splitCopy(west, east);
      await splitMaster(west, east);
    }));
});
