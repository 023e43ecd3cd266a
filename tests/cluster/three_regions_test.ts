// A table lives in three clusters of real processes. The right to write goes from one to the other while clients behind a
// proxy count, and the two others follow the one that has it; one region is lost in between. docs/internals/duplication.md, "Several
// followers".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { stopAll, WAIT_MS, writeOn, Writer } from "../support/counting.ts";
import { differingRows } from "../support/differing_rows.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { withProxy } from "../support/proxy.ts";
import { waitForSuccess } from "../support/wait.ts";
import { MAIN } from "../support/program.ts";

const SMALL = { replicas: 1 };
const TABLE = "orders";

interface Region {
  readonly name: string;
  readonly processes: TestCluster;
  readonly client: Cluster;
}

/** Whether all other clusters have everything of one. */
async function isFollowed({ client }: Region): Promise<boolean> {
  const dups = await client.admin.regions.status(TABLE);
  return dups.length === 2 && dups.every(({ streams, partitions }) => {
    const known = new Set(streams.map(({ partition }) => partition));
    return known.size === partitions &&
      streams.every(({ state, lagMs }) => state === "following" && lagMs === 0);
  });
}

async function haveAll(regions: readonly Region[], writers: readonly Writer[]): Promise<void> {
  for (const region of regions) {
    await waitForSuccess(`all follow ${region.name}`, () => isFollowed(region));
  }
  for (const { name, client } of regions) {
    for (const [hashKey, count] of writers.flatMap(({ counts }) => [...counts])) {
      const there = fromUtf8((await client.table(TABLE).get(hashKey, "n"))!);
      assert.equal(there, String(count), `${hashKey} in ${name}`);
    }
  }
  const [first, ...others] = regions.map(({ client }) => client.table(TABLE));
  for (const other of others) assert.deepEqual(await differingRows(first!, other), []);
}

async function drill(west: Region, east: Region, north: Region, behind: Cluster): Promise<void> {
  const { regions } = west.client.admin;
  await regions.add("west", 1, [], true);
  await regions.add("east", 2, east.processes.metas);
  await regions.add("north", 3, north.processes.metas);
  await west.processes.createTable(TABLE, 2, 1);
  await Promise.all(
    Array.from({ length: 100 }, (_, i) => west.client.table(TABLE).set(`before${i}`, "s", "v")),
  );
  await regions.share(TABLE, "east", { remotePartitions: 4 });
  await regions.share(TABLE, "north");
  const all = [west, east, north];
  for (const region of all) {
    await waitForSuccess(`all follow ${region.name}`, () => isFollowed(region));
  }

  const writers = ["a", "b"].map((name) =>
    new Writer(name, async (hashKey) => void await behind.table(TABLE).incr(hashKey, "n"))
  );
  for (const [from, to] of [[west, east], [east, north], [north, west]] as const) {
    await writeOn(writers);
    await from.client.admin.regions.switchTo(TABLE, to.name);
  }
  await writeOn(writers);
  await stopAll(writers);
  await haveAll(all, writers);

  for (const name of ["m1", "r1"]) await west.processes.kill(name);
  await east.client.admin.regions.switchTo(TABLE, "east", true);
  // What was on its way to west has an unknown outcome.
  const write = () => behind.table(TABLE).set("without west", "s", "v").then(() => true);
  await waitForSuccess("clients write", write);
  await behind.table(TABLE).del("before1", "s");
  const isThere = async ({ client }: Region) =>
    await client.table(TABLE).get("without west", "s") !== undefined &&
    await client.table(TABLE).get("before1", "s") === undefined;
  await waitForSuccess("north follows east", () => isThere(north));
  await west.processes.startAll();
  await waitForSuccess("west follows east", () => isThere(west));
  await haveAll(all, writers);
}

/** Commands of the shell, as an operator types them. */
async function typed({ processes }: Region, commands: string): Promise<void> {
  const args = ["run", "--quiet", "-A", MAIN, "shell", "--cluster", processes.cluster];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [...args, "--meta", processes.metas.join(), "-e", commands],
  }).output();
  assert.ok(success, fromUtf8(stdout) + fromUtf8(stderr));
}

/** West is lost for ever, with writes that only north has heard of. */
async function loseForEver(west: Region, east: Region, north: Region): Promise<void> {
  const table = west.client.table(TABLE);
  const [here, there] = [east.client.table(TABLE), north.client.table(TABLE)];
  const { regions } = west.client.admin;
  await waitForSuccess(
    "west can lead",
    () => east.client.admin.regions.switchTo(TABLE, "west").then(() => true),
  );
  const toEast = (await regions.status(TABLE)).find(({ cluster }) => cluster === "east")!;
  await regions.change(TABLE, toEast.dup, "pause");
  await waitForSuccess("nothing goes to east", async () => {
    const dup = (await regions.status(TABLE)).find(({ dup }) => dup === toEast.dup)!;
    return dup.streams.every(({ state }) => state === "paused");
  });
  await table.set("last", "s", "west");
  await table.set("before2", "s", "west");
  await waitForSuccess(
    "north has all",
    async () => fromUtf8((await there.get("before2", "s"))!) === "west",
  );
  for (const name of ["m1", "r1"]) await west.processes.kill(name);
  await east.client.admin.regions.switchTo(TABLE, "east", true);

  const dups = await east.client.admin.regions.status(TABLE);
  const toNorth = dups.find(({ cluster }) => cluster === "north")!.dup;
  const compare = (dropUnseen: boolean) =>
    east.client.admin.regions.compare(TABLE, toNorth, { repair: true, dropUnseen, pauseMs: 500 });
  const left = await compare(false);
  const told = left.differing.map((row) => {
    return [fromUtf8(row.hashKey), row.there, row.isUnseen, row.isMended].join(" ");
  });
  assert.deepEqual(told.sort(), ["before2 other true false", "last extra true false"]);
  assert.equal(fromUtf8((await there.get("last", "s"))!), "west", "the last copy");
  await typed(north, `use ${TABLE}; copy_data -c east -n`);
  assert.equal(fromUtf8((await here.get("last", "s"))!), "west", "it is not the last one any more");
  const given = await compare(true);
  assert.deepEqual([given.mended, given.left], [1, 0], "what both have in other versions");
  assert.equal(fromUtf8((await there.get("before2", "s"))!), "v");
  assert.deepEqual(await differingRows(here, there), []);
}

Deno.test("a table lives in three regions: each takes its writes in turn, and the others follow", async () => {
  await withCluster(
    SMALL,
    (first) =>
      withCluster(SMALL, (second) =>
        withCluster(SMALL, async (third) => {
          const open = ({ metas }: TestCluster) => openCluster({ meta: metas, timeoutMs: 20_000 });
          await using west = open(first);
          await using east = open(second);
          await using north = open(third);
          const metas = { west: first.metas, east: second.metas, north: third.metas };
          await withProxy(metas, [], async ({ address }) => {
            await using behind = openCluster({ meta: [address], timeoutMs: WAIT_MS });
            const regions = [
              { name: "west", processes: first, client: west },
              { name: "east", processes: second, client: east },
              { name: "north", processes: third, client: north },
            ] as const;
            await drill(...regions, behind);
            await loseForEver(...regions);
          });
        })),
  );
});
