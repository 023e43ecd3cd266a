// The dashboard as an operator uses it, in a real browser: a table is backed up, split, renamed and restored, a server is
// emptied and taken back, a user gets a right. Each is checked in the cluster itself.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import type { Page } from "playwright-core";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../support/backup_store.ts";
import { dialog, submit, visit, withBrowser } from "../../support/browser.ts";
import { DEFAULT_TIMINGS, type TestCluster, withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

/** Everything that an operator works with. */
interface Desk {
  readonly page: Page;
  readonly server: string;
  readonly client: Cluster;
}

const open = ({ page, server }: Desk, place: string) => visit(page, `${server}/dashboard#${place}`);
const fill = ({ page }: Desk, name: string, fields) => submit(page, name, fields);

async function backUpAndRestore(desk: Desk): Promise<void> {
  const { page, client } = desk;
  await open(desk, "table/notes");
  await fill(desk, "Back up…", {});
  await page.getByText("✔ Done").waitFor();
  await client.table("notes").set("h", "s", "later");
  await open(desk, "backups");
  await fill(desk, "Restore…", { "name of the new table": "notes_before" });
  const restored = async () => {
    const { tables } = await client.admin.listTables("available");
    return tables.some(({ name }) => name === "notes_before");
  };
  await waitFor("the table comes out of the backup", restored);
  const value = await client.table("notes_before").get("h", "s");
  assert.equal(new TextDecoder().decode(value), "first");
}

async function splitAndRename(desk: Desk): Promise<void> {
  const { page, client } = desk;
  await open(desk, "table/notes");
  await fill(desk, "Split…", {});
  await page.getByText("✔ Done").waitFor();
  assert.equal((await client.admin.tableConfig("notes")).partitionCount, 8);
  await open(desk, "table/notes");
  await fill(desk, "Rename…", { "new name": "diary" });
  await page.getByRole("link", { name: "diary" }).waitFor();
  assert.equal((await client.admin.tableConfig("diary")).partitionCount, 8);
}

async function emptyServer(desk: Desk, node: string): Promise<void> {
  const { page, client } = desk;
  await open(desk, `server/${node}`);
  await page.getByText("Safe to stop: all partitions").waitFor();
  for (const name of ["Memory budgets", "Requests shed"]) await page.getByText(name).click();
  for (const name of ["memtables", "queue_delay"]) await page.getByRole("cell", { name }).waitFor();
  await fill(desk, "Drain…", {});
  const replicas = async () =>
    (await client.admin.listNodes()).find((one) => one.node === node)!.replicas;
  await waitFor("the server is empty", async () => await replicas() === 0);
  await open(desk, `server/${node}`);
  await page.getByText("It is drained").waitFor();
  await page.getByRole("button", { name: "Undrain" }).click();
  await page.getByText("It is drained").waitFor({ state: "detached" });
  await waitFor("the server has replicas again", async () => {
    await client.admin.balance("start");
    return await replicas() > 0;
  });
}

async function allowUser(desk: Desk): Promise<void> {
  const { page, client } = desk;
  await open(desk, "users");
  await fill(desk, "New user…", { user: "ada", password: "ada password" });
  await page.getByRole("cell", { name: "ada", exact: true }).waitFor();
  await fill(desk, "Grant…", { rights: "read", table: "diary" });
  await page.getByRole("row", { name: "ada user diary read" }).waitFor();
  const { tables } = await client.admin.listTables("available");
  const { envs } = tables.find(({ name }) => name === "diary")!;
  assert.equal(envs.get("replica_access_controller.read_users"), "ada");
}

async function story(cluster: TestCluster): Promise<void> {
  const address = cluster.httpOf("m1");
  await cluster.createTable("notes", 4, 2);
  await using client = openCluster({ meta: cluster.metas });
  await client.table("notes").set("h", "s", "first");
  await withBrowser(async (openPage) => {
    const { page, problems } = await openPage();
    const desk = { page, client, server: `http://${address}` };
    await backUpAndRestore(desk);
    await splitAndRename(desk);
    await emptyServer(desk, cluster.addressOf("r3"));
    await allowUser(desk);
    assert.deepEqual(problems, []);
  });
}

Deno.test(
  "dashboard: an operator backs up, restores, splits, renames, empties a server and gives rights",
  needs("chromium"),
  async () => {
    const store = makeStore();
    try {
      await withCluster({ settings: store.settings }, story);
    } finally {
      Deno.removeSync(store.dir, { recursive: true });
    }
  },
);

Deno.test(
  "dashboard: the tasks of a rebalancing and a drain show bytes, rate and time left",
  needs("chromium"),
  () =>
    withCluster({ replicas: 2, settings: DEFAULT_TIMINGS }, async (cluster) => {
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      const nodes = ["r1", "r2"].map((name) => cluster.addressOf(name));
      const setRate = (rate) =>
        Promise.all(
          nodes.map((node) =>
            client.admin.remoteCommand(node, "config-set", ["copy-bytes-per-second", rate])
          ),
        );
      await client.admin.blackList("add", nodes[1]);
      await cluster.createTable("notes", 2, 1);
      await client.admin.blackList("remove", nodes[1]);
      for (let i = 0; i < 200; i++) {
        await client.table("notes").set(
          `${i}`,
          "",
          createHash("shake128", { outputLength: 100_000 }).update(`${i}`).digest(),
        );
      }
      await withBrowser(async (openPage) => {
        const { page, problems } = await openPage();
        const desk = { page, client, server: `http://${cluster.httpOf("m1")}` };
        const progress = /Copying 1 replica: .+ of .+\/s, about .+ left/;
        for (
          const [place, button, task] of [["", "Balance now…", "balance"], [
            `server/${nodes[0]}`,
            "Drain…",
            "drain",
          ]]
        ) {
          await setRate("128KiB");
          await open(desk, place);
          await fill(desk, button, {});
          await dialog(page).getByText(progress).waitFor();
          await open(desk, "tasks");
          const row = page.getByRole("row", { name: new RegExp(`^${task}`) }).first();
          await row.getByText(progress).waitFor();
          await setRate("0B");
          await row.getByText("done", { exact: true }).waitFor();
        }
        assert.deepEqual(problems, []);
      });
    }),
);

const LONG_ASSIGN_DELAY = { ...DEFAULT_TIMINGS, "replica-assign-delay": "10m" };

Deno.test(
  "An open dashboard notices that a server is no longer safe to stop, and shows what partitions wait for",
  needs("chromium"),
  () =>
    withCluster({ replicas: 4, settings: LONG_ASSIGN_DELAY }, async (cluster) => {
      await cluster.stop("r4");
      await cluster.waitForExactly(3);
      await cluster.createTable("notes", 1, 3);
      await withBrowser(async (openPage) => {
        const { page } = await openPage();
        const desk = { page, server: `http://${cluster.httpOf("m1")}` };
        await open(desk, `server/${cluster.addressOf("r1")}`);
        await page.getByText("Safe to stop: all partitions").waitFor();
        await cluster.kill("r3");
        await page.getByText("Not safe to stop").waitFor();
        await open(desk, "");
        const countdown = page.getByText(/waiting for \d+ (second|minute)/);
        await page.getByText(/only 2 servers are alive: start another one/).waitFor();
        assert.equal(await countdown.count(), 0);
        await cluster.start("r4");
        await countdown.first().waitFor();
      });
    }),
);
