// Named subscriptions whose program is away while something else happens to the table: it goes on without missing a change, or
// hears that its place is lost.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { MARK } from "../../storage/objects/directory_store.ts";
import { makeSet } from "../support/bulk_set.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { withProxy } from "../support/proxy.ts";
import { waitFor } from "../support/wait.ts";
import { sharedCluster } from "../support/shared_cluster.ts";

const WAIT_MS = 90_000;
const NAME = "index";

/** Follows until a row of this hash key was written; then its program stops. @returns Hash keys, and the last position */
async function followTo(table: Table, last: string, from = "now", onStart = async () => {}) {
  const keys: string[] = [];
  let position = "";
  let hasBegun = false;
  for await (const change of table.changes({ name: NAME, from, progressMs: 100 })) {
    position = change.position;
    if (change.kind === "put") keys.push(fromUtf8(change.hashKey));
    else if (!hasBegun) await onStart();
    hasBegun = true;
    // What was handed over counts as taken when the next one is asked for.
    if (change.kind === "progress" && keys.includes(last)) break;
  }
  return { keys, position };
}

async function write(table: Table, from: number, to: number): Promise<void> {
  for (let i = from; i < to; i++) await table.set(`k${i}`, "s", "x");
}

const keysBetween = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => `k${from + i}`).sort();

/** Its program comes back, and hears that its place is lost; then it begins anew. */
async function losesItsPlace(table: Table): Promise<void> {
  const back = followTo(table, "back", "now", () => table.set("back", "s", "x"));
  await assert.rejects(back, { code: Err.POSITION_LOST });
  await table.changes({ name: NAME }).forget();
  const { keys } = await followTo(table, "anew", "now", () => table.set("anew", "s", "x"));
  assert.deepEqual(keys, ["anew"]);
}

function isBusy(error: unknown): false {
  if (error instanceof StoreError && error.code === Err.BUSY) return false;
  throw error;
}

async function withClient(metas: readonly string[], story: (client: Cluster) => Promise<void>) {
  const client = openCluster({ meta: metas, timeoutMs: WAIT_MS });
  try {
    await story(client);
  } finally {
    await client.close();
  }
}

/** The server that leads the only partition of "t". */
async function leaderOf(cluster: TestCluster, { admin }: Cluster): Promise<string> {
  const { partitions: [config] } = await admin.tableConfig("t");
  return ["r1", "r2", "r3"].find((name) => cluster.addressOf(name) === config!.primary)!;
}

const withShared = sharedCluster({ replicas: 1 });

Deno.test("A subscription that begins again at an earlier position misses nothing when the primary dies", () =>
  withCluster({ replicas: 3, settings: { "group-check-interval": "200ms" } }, async (cluster) => {
    await cluster.createTable("t", 1, 3);
    await withClient(cluster.metas, async (client) => {
      const table = client.table("t");
      const first = await followTo(table, "k0", "now", () => write(table, 0, 1));
      await write(table, 1, 90);
      await followTo(table, "k89");
      // Other members hear where it is.
      await new Promise((resolve) => setTimeout(resolve, 1000));
      await table.changes({ name: NAME }).forget();
      // Its program had kept this position.
      for await (const _ of table.changes({ name: NAME, from: first.position })) break;
      await cluster.kill(await leaderOf(cluster, client));
      const { keys } = await followTo(table, "k89");
      assert.deepEqual(keys.sort(), keysBetween(1, 90));
    });
  }));

Deno.test("After a planned switch to another cluster, and after one back, a subscription has lost its place, and says so", () =>
  withCluster({ replicas: 1 }, (west) =>
    withCluster({ replicas: 1 }, async (east) => {
      await west.createTable("t", 2, 1);
      await withClient(west.metas, ({ admin: { regions } }) =>
        withProxy({ west: west.metas, east: east.metas }, [], ({ address }) =>
          withClient([address], async (client) => {
            await regions.add("west", 1, [], true);
            await regions.add("east", 2, east.metas);
            await regions.share("t", "east", { remotePartitions: 4 });
            const follows = async () => {
              const [dup] = await regions.status("t");
              return dup?.streams.every(({ state }) =>
                state === "following"
              ) === true;
            };
            await waitFor("east follows", () =>
              follows().catch(() => false), { timeoutMs: WAIT_MS });
            const table = client.table("t");
            await followTo(table, "k0", "now", () =>
              write(table, 0, 1));
            await regions.switchTo("t", "east");
            await write(table, 1, 20);
            await losesItsPlace(table);
            // It is ended there; the one of before still stands in west.
            await table.changes({ name: NAME }).forget();
            await withClient(east.metas, async ({ admin }) => {
              await admin.regions.switchTo("t", "west");
            });
            await write(table, 20, 30);
            await losesItsPlace(table);
          })));
    })));

Deno.test("After a bulk load a subscription has lost its place: the rows are in no log", () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-sets-" });
  const file = `${dir}/stores.toml`;
  Deno.writeTextFileSync(`${dir}/${MARK}`, "");
  Deno.writeTextFileSync(file, `[shelf]\nurl = "file://${dir}"\n`);
  return withCluster({ replicas: 1, settings: { "backup-stores": file } }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    await withClient(cluster.metas, async (client) => {
      const table = client.table("t");
      await followTo(table, "k0", "now", () => write(table, 0, 1));
      await makeSet(`${dir}/bulk/night`, 2, [["set", "s", "x"], ["other", "s", "x"]], Date.now());
      const from = { store: "shelf", folder: "night", replace: false };
      await client.admin.bulkLoad("t", "start", from);
      const isThere = () => table.get("set", "s").then((value) => value !== undefined);
      await waitFor("the rows are there", isThere, { timeoutMs: WAIT_MS });
      await losesItsPlace(table);
    });
  }).finally(() => Deno.removeSync(dir, { recursive: true }));
});

Deno.test("A table that is made anew knows no subscription: all rows come to a follower that asks for them", () =>
  withShared(async (cluster) => {
    await cluster.createTable("t", 2, 1);
    await withClient(cluster.metas, async (client) => {
      await followTo(client.table("t"), "k0", "now", () => write(client.table("t"), 0, 1));
      await client.admin.dropTable("t");
      await cluster.createTable("t", 2, 1);
      const table = client.table("t");
      await write(table, 1, 20);
      const keys: string[] = [];
      for await (const change of table.changes({ name: NAME, from: "rows" })) {
        if (change.kind === "row") keys.push(fromUtf8(change.hashKey));
        if (change.kind === "ready") break;
      }
      assert.deepEqual(keys.sort(), keysBetween(1, 20));
    });
  }));

Deno.test("Where a table gets its name back that another one had a subscription has lost its place", () =>
  withShared(async (cluster) => {
    await cluster.createTable("t", 2, 1);
    await withClient(cluster.metas, async (client) => {
      const table = client.table("t");
      // Clients may take the name for the former table for a while.
      const rename = (from: string, to: string) =>
        waitFor(() => client.admin.renameTable(from, to).then(() => true, isBusy));
      // An earlier test has used this name in another table "t".
      await table.changes({ name: NAME }).forget();
      await followTo(table, "k0", "now", () => write(table, 0, 1));
      await rename("t", "old");
      assert(
        (await followTo(client.table("old"), "k1", "now", () => write(client.table("old"), 1, 2)))
          .keys.includes("k1"),
        "a renamed table keeps it",
      );
      await cluster.createTable("next", 2, 1);
      await rename("next", "t");
      await followTo(
        client.table("t"),
        "new",
        "rows",
        () => client.table("t").set("new", "s", "x"),
      );
      await client.table("t").changes({ name: NAME }).forget();
      await rename("t", "next");
      await rename("old", "t");
      await write(table, 2, 20);
      await losesItsPlace(table);
    });
  }));

Deno.test("Where a restored table takes the place of another one a subscription has lost its place", () => {
  const store = makeStore();
  return withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    await withClient(cluster.metas, async (client) => {
      const table = client.table("t");
      await followTo(table, "k0", "now", () => write(table, 0, 1));
      await backUp(cluster, ["t"]);
      const { state, former } = await restore(client, { table: "t", replace: true });
      assert.equal(state, "done");
      await write(table, 1, 20);
      const isThere = () => table.get("k1", "s").then((value) => value !== undefined);
      await waitFor(isThere, { timeoutMs: WAIT_MS });
      await losesItsPlace(table);
      // The table of before keeps it.
      await client.table(former).set("last", "s", "x");
      assert((await followTo(client.table(former), "last")).keys.includes("last"));
    });
  });
});
