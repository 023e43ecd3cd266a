// The dashboard reports what has happened: the results of actions, stalled work, times in the browser's zone, and failures
// while a page is open.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { backUp, makeStore } from "../../support/backup_store.ts";
import { dialog, press, submit, visit, withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";

/** Far from the zone of any machine that runs the servers, and without daylight saving time. */
const [ZONE, ZONE_MINUTES] = ["Pacific/Marquesas", -570];
const SETTINGS = { lease: "8s", grace: "10s" };

const report = (page) => page.locator("#reports");
const taskRow = (page, name) => page.getByRole("row", { name: new RegExp(`^${name} `) }).first();

async function restoresToShownTime({ page, base, cluster, client, picture }) {
  const table = client.table("notes");
  await table.set("k", "", "first");
  await backUp(cluster, ["notes"]);
  await visit(page, `${base}#backups`);
  const time = await page.locator('td[data-name="time"]').innerText();
  const shownMs = Date.parse(`${time.replace(" ", "T")}Z`) - ZONE_MINUTES * 60_000;
  assert.ok(Math.abs(shownMs - Date.now()) < 600_000, time);
  await page.waitForFunction((ms) => Date.now() > ms, shownMs);
  await table.set("k", "", "second");
  await backUp(cluster, ["notes"]);
  await submit(page, "Point-in-time restore…", { table: "notes", time, "name of the new": "old" });
  await report(page).getByText("✔ Done").waitFor();
  assert.equal(fromUtf8(await client.table("old").get("k", "")), "first");
  assert.doesNotMatch(await report(page).innerText(), /UTC/);
  const restores = page.locator("section", { hasText: "Restores in the last week" });
  await restores.getByText("notes → old").waitFor();
  assert.doesNotMatch(await restores.innerText(), /\d{10}/);
  await submit(page, "New backup policy…", { "start time": "03:15" });
  await page.getByRole("row", { name: /^nightly .* 03:15 .* 03:15:00/ }).waitFor();
  const [{ nextAt }] = await client.admin.backups.policies();
  assert.match(new Date(nextAt + ZONE_MINUTES * 60_000).toISOString(), /T03:15:00/);
  await picture("backups.png");
}

async function drainsTooFewServers({ page, base, cluster, client, picture }) {
  const node = cluster.addressOf("r3");
  await visit(page, `${base}#server/${node}`);
  await submit(page, "Drain…", {});
  const reason = /still has \d+ replicas.*another server is needed/;
  await dialog(page).getByText(reason).waitFor();
  await dialog(page).getByText("Did not succeed").waitFor();
  assert.ok((await client.admin.listNodes()).find((one) => one.node === node).replicas > 0);
  await picture("drain.png");
  await visit(page, `${base}#tasks`);
  await taskRow(page, "drain").getByText("did not succeed").waitFor();
  await picture("tasks.png");
  await taskRow(page, "drain").getByRole("button", { name: "Details" }).click();
  await dialog(page).getByText(reason).waitFor();
  await visit(page, base);
  await page.getByText(/being drained.*stalled: table \w+ needs 3 servers/).waitFor();
  await client.admin.drain(node, false);
}

async function addsDisk({ page, base, cluster, picture }) {
  const path = `${cluster.dir}/r1/added`;
  Deno.mkdirSync(path);
  await visit(page, `${base}#server/${cluster.addressOf("r1")}`);
  await submit(page, "Add a disk…", { disks: path });
  await report(page).getByText("Existing replicas stay where they are").waitFor();
  await page.getByRole("cell", { name: path }).waitFor();
  await picture("add_disk.png");
}

async function onlyStarts({ page, base }) {
  await visit(page, `${base}#table/old`);
  await page.getByRole("button", { name: "Compact…" }).click();
  await dialog(page).getByText("More options").click();
  await dialog(page).getByLabel("no wait").check();
  await press(page, "Compact");
  await report(page).getByText("Started, and continues").waitFor();
}

/** A server must be dead, so that nothing can move. */
async function stopsStalledBalance({ page, base, client }) {
  const other = await page.context().newPage();
  await other.goto(`${base}#operations/balance`);
  await press(other, "Run");
  await page.getByText(/being rebalanced. It is stalled: \w/).waitFor();
  await visit(other, `${base}#tasks`);
  await taskRow(other, "balance").getByRole("button", { name: "Stop…" }).click();
  await press(other, "Stop task");
  await dialog(other).getByText("Stopped before it finished").waitFor();
  await other.close();
  await client.admin.balance("stop");
}

async function splitsWithoutServer(desk) {
  const { page, base, cluster, client, picture } = desk;
  await visit(page, `${base}#table/notes`);
  await page.getByText("2 of 2 healthy").waitFor();
  await page.getByRole("heading", { name: "Partitions", exact: true }).click();
  await cluster.kill("r3");
  await page.locator("#facts").getByText("2 of 3 servers alive").waitFor();
  await page.locator("#verdict").getByText("1 critical problem").waitFor();
  await page.getByRole("cell", { name: "2/3" }).first().waitFor();
  await submit(page, "Split…", {});
  await dialog(page).getByText(/^Waits: /).waitFor();
  await press(page, "Close");
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByText(/notes is being split: 0 of 2 .*stalled: \d+\.0 is waiting for/).waitFor();
  await report(page).getByText("Running").waitFor();
  await picture("split_stalled.png");
  await stopsStalledBalance(desk);
  await page.getByRole("link", { name: "Tasks" }).click();
  await taskRow(page, "partition_split").getByText("running").waitFor();
  await cluster.start("r3");
  await report(page).getByText("✔ Done").waitFor({ timeout: 180_000 });
  assert.equal((await client.admin.tableConfig("notes")).partitionCount, 4);
}

async function losesMetaServer({ page, base, cluster, picture }) {
  const pages = [];
  for (const place of ["table/notes", "backups", "tasks", "users", "data/notes"]) {
    const other = await page.context().newPage();
    await other.goto(`${base}#${place}`);
    await other.locator("body[data-state=shown] #freshness", { hasText: "Updated" }).waitFor();
    pages.push(other);
  }
  await pages.at(-1).getByText(/^Read at \d{4}-/).waitFor();
  await visit(page, `${base}#table/old`);
  await page.getByRole("button", { name: "Compact…" }).click();
  await dialog(page).waitFor();
  await cluster.kill("m1");
  await press(page, "Compact");
  await dialog(page).getByText("Outcome unknown").waitFor();
  for (const one of [page, ...pages]) {
    await one.getByText(/Not up to date since \d{4}-.*not responding/).waitFor();
    await one.getByText("The cluster state is unknown").waitFor();
  }
  await press(page, "Close");
  await picture("stale.png");
}

const STEPS = {
  "a restore and a policy use the browser's time zone": restoresToShownTime,
  "a drain that cannot finish is not done": drainsTooFewServers,
  "the notes of an action are shown": addsDisk,
  "an action that does not wait is not done": onlyStarts,
  "a split is done when the table is split": splitsWithoutServer,
  "every page says since when it is outdated": losesMetaServer,
};

Deno.test("dashboard: outcomes", needs("chromium"), async (t) => {
  const store = makeStore();
  await withCluster({ settings: { ...store.settings, ...SETTINGS } }, async (cluster) => {
    await cluster.createTable("notes", 2, 3);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    await withBrowser(async (open) => {
      const base = `http://${cluster.httpOf("m1")}/dashboard`;
      const desk = { ...await open({ timeZone: ZONE }), cluster, client, base };
      for (const [name, step] of Object.entries(STEPS)) await t.step(name, () => step(desk));
      assert.deepEqual(desk.problems, []);
    });
  });
  Deno.removeSync(store.dir, { recursive: true });
});
