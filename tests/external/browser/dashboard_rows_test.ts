// The row editor and the lists of rows and Redis keys, in a real browser. What was saved is read back from the cluster.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { dialog, press, submit, visit, withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const field = (page, name) => dialog(page).getByLabel(name);

async function stored(table, hashKey, sortKey = "") {
  return (await table.batchGet([{ hashKey, sortKey }], { returnExpireTs: true }))[0];
}

async function open({ page, base }, table, key) {
  await visit(page, `${base}#data/${table.name}?key=${key}`);
  await page.getByRole("button", { name: key, exact: true }).click();
  await field(page, "Value").waitFor();
}

async function replace(page, from, to) {
  const value = field(page, "Value");
  await value.fill((await value.inputValue()).replace(from, to));
}

async function save(page) {
  await press(page, "Save");
  await dialog(page).waitFor({ state: "detached" });
}

async function keepsBytes(desk) {
  const { page, table } = desk;
  const binary = Uint8Array.of(0xde, 0xad, 0xbe, 0xef, 0);
  await table.set("binary", "", binary);
  await open(desk, table, "binary");
  await field(page, "Format").selectOption("text");
  assert.equal(await field(page, "Value").isEditable(), false);
  await field(page, "Format").selectOption("hex");
  await field(page, "TTL").fill("5000");
  await save(page);
  assert.deepEqual([...await table.get("binary", "")], [...binary]);
  assert.ok(await table.ttl("binary", "") > 4000);
  const cases = [
    ['{"a":1,"b":[2.0, 3]}', "text", "1", "7"],
    ["\ufeffa1\r\nb\0\r\n", "text", "1", "7"],
    ["a\r\nb\nc1\rd", "hex", "31", "37"],
  ];
  for (const [value, format, from, to] of cases) {
    await table.set("text", "", value);
    await open(desk, table, "text");
    assert.equal(await field(page, "Value").isEditable(), format === "text");
    for (const one of ["json", "hex", format]) await field(page, "Format").selectOption(one);
    await replace(page, from, to);
    await save(page);
    assert.deepEqual([...await table.get("text", "")], [...utf8(value.replace("1", "7"))]);
  }
}

async function keepsExpiry(desk) {
  const { page, client } = desk;
  const envs = { default_ttl: "900" };
  await client.admin.createTable("expiring", { partitionCount: 1, replicaCount: 1, envs });
  const table = client.table("expiring");
  for (const ttl of [3600, Infinity]) {
    await table.set("k", "", "old", { ttl });
    const { expiresAt } = await stored(table, "k");
    assert.equal(expiresAt === undefined, ttl === Infinity);
    await open(desk, table, "k");
    const left = await table.ttl("k", "");
    await waitFor("time has passed", async () => left < 0 || await table.ttl("k", "") < left - 1);
    await replace(page, "old", "new");
    await save(page);
    const after = await stored(table, "k");
    assert.deepEqual([fromUtf8(after.value), after.expiresAt], ["new", expiresAt]);
  }
  await page.getByRole("button", { name: "New row…" }).click();
  await field(page, "Hash key").fill("new");
  await save(page);
  assert.ok(await table.ttl("new", "") > 0, "a new row gets the default TTL");
  await open(desk, table, "new");
  await field(page, "TTL").fill("");
  await save(page);
  assert.equal(await table.ttl("new", ""), -1);
}

async function refusesChangedRows(desk) {
  const { page, table, picture } = desk;
  await table.set("shared", "", "first");
  await open(desk, table, "shared");
  await replace(page, "first", "mine");
  await table.expire("shared", "", 9000);
  await press(page, "Save");
  await dialog(page).getByText(/It is now 5 B, expires \d{4}-/).waitFor();
  assert.equal(await field(page, "Value").inputValue(), "mine");
  assert.equal(fromUtf8(await table.get("shared", "")), "first");
  await picture("row_conflict.png");
  await press(page, "Discard my changes and edit it");
  await dialog(page).getByText(/^5 B, expires/).waitFor();
  await table.set("shared", "", "<b>theirs</b>");
  const remove = async () => {
    await press(page, "Delete…");
    await press(page, "Delete");
  };
  await remove();
  await dialog(page).locator("pre").getByText("<b>theirs</b>").waitFor();
  assert.equal(fromUtf8(await table.get("shared", "")), "<b>theirs</b>");
  await press(page, "Discard my changes and edit it");
  await dialog(page).getByText(/^13 B, no expiry/).waitFor();
  await remove();
  await page.getByText("No rows found.").waitFor();
  assert.equal(await table.get("shared", ""), undefined);
}

async function opensUnusualRows(desk) {
  const { page, table, base } = desk;
  const large = `1${"x".repeat(600_000)}`;
  await table.set("large", "", large);
  await open(desk, table, "large");
  await field(page, "Value").press("Control+Home");
  await page.keyboard.press("7");
  await save(page);
  assert.ok(fromUtf8(await table.get("large", "")) === `7${large}`);
  await table.set("", "alone", "no hash key");
  await visit(page, `${base}#data/rows`);
  await page.getByRole("button", { name: "(empty)" }).click();
  await dialog(page).getByText("This row is read-only here").waitFor();
  assert.equal(await field(page, "Value").inputValue(), "no hash key");
}

/** The first two cells of each row, once the status line has a text. */
async function listed(page, status) {
  await page.getByRole("status").getByText(status, { exact: true }).waitFor();
  return await page.locator("#page tbody tr").evaluateAll((rows) =>
    rows.map(({ cells }) => `${cells[0].textContent} ${cells[1].textContent}`)
  );
}

async function listsRows({ page, client, base, picture }) {
  await client.admin.createTable("many", { partitionCount: 4, replicaCount: 1 });
  const rows = Array.from({ length: 500 }, (_, i) => ({
    hashKey: i < 250 ? "a" : "b",
    sortKey: `${1000 + i}`,
    value: "v",
  }));
  const names = rows.map(({ hashKey, sortKey }) => `${hashKey} ${sortKey}`);
  await client.table("many").batchSet(rows);
  await visit(page, `${base}#data/many?rows=1000`);
  assert.deepEqual((await listed(page, "500 rows")).sort(), names);
  await visit(page, `${base}#data/many?key=a`);
  await listed(page, "50 rows, page 1");
  const next = page.getByRole("button", { name: "Next →" });
  await next.evaluate((button) => (button.click(), button.click()));
  assert.deepEqual(await listed(page, "50 rows, page 2"), names.slice(50, 100));
  await picture("rows.png");
  await page.getByLabel("Hash key", { exact: true }).fill("b");
  await next.click();
  assert.deepEqual(await listed(page, "50 rows, page 1"), names.slice(250, 300));
  await visit(page, `${base}#data/many?from=1010&to=1020`);
  assert.deepEqual(await listed(page, "A range of sort keys requires a hash key"), []);
  await page.getByLabel("Hash key", { exact: true }).fill("a");
  await page.keyboard.press("Enter");
  assert.deepEqual(await listed(page, "10 rows"), names.slice(10, 20));
  await page.getByLabel("Hash key prefix").fill("b");
  await page.keyboard.press("Enter");
  await listed(page, "Enter a hash key or a hash key prefix, but not both");
}

async function listsKeys({ page, client, base }) {
  const envs = { "redis.types": "all" };
  await client.admin.createTable("cache", { partitionCount: 1, replicaCount: 1, envs });
  const keys = Array.from({ length: 120 }, (_, i) => `${i < 60 ? "a" : "b"}${1000 + i}`);
  await client.table("cache").batchSet(
    keys.map((hashKey) => ({ hashKey, sortKey: "", value: "v" })),
  );
  await visit(page, `${base}#data/cache?match=a*`);
  await listed(page, "50 keys, page 1");
  await page.getByLabel("Key or pattern").fill("b*");
  await page.getByRole("button", { name: "Next →" }).click();
  await page.getByRole("button", { name: "b1060" }).waitFor();
  assert.deepEqual(await listed(page, "50 keys, page 1"), keys.slice(60, 110).map((k) => `${k} 0`));
  await visit(page, `${base}#data/cache?database=99`);
  await page.getByRole("status").getByText(/database.*99/).waitFor();
  const args = ["hash", "f", "v"].map(utf8);
  await client.table("cache").structure(args[0], [{ name: "hset", args }]);
  await visit(page, `${base}#data/cache?key=hash`);
  await page.getByRole("button", { name: "hash", exact: true }).first().click();
  await field(page, "TTL").fill("100");
  await press(page, "Save");
  await dialog(page).getByText("This row encodes a Redis key (hash)").waitFor();
  assert.equal(await client.table("cache").ttl("hash", ""), -1);
}

async function editsRedisString(desk) {
  const { page, client } = desk;
  const table = client.table("cache");
  const send = async (name, ...words) => {
    const args = ["session", ...words].map(utf8);
    return (await table.structure(args[0], [{ name, args }]))[0];
  };
  await send("set", "old");
  await open(desk, table, "session");
  await replace(page, "old", "new");
  await save(page);
  assert.equal(fromUtf8(await table.get("session", "")), "new");
  await send("pexpire", "3600123");
  const expiry = await send("pexpiretime");
  await open(desk, table, "session");
  await field(page, "TTL").fill("100");
  await press(page, "Save");
  await dialog(page).getByText("This row encodes a Redis key (string)").waitFor();
  assert.deepEqual(await send("pexpiretime"), expiry);
}

async function namesWhatIsMissing({ page, base }) {
  for (const place of ["data/userz?key=k", "table/userz", "slow?table=userz", "operations/userz"]) {
    await visit(page, `${base}#${place}`);
    await page.locator("#page").getByRole("alert").filter({ hasText: "userz" }).waitFor();
    assert.equal(await page.locator("#page tbody tr").count(), 0);
  }
  await page.getByRole("button", { name: "add_dup", exact: true }).waitFor();
}

async function sendsWhatWasTyped({ page, client, table, base }) {
  await visit(page, `${base}#table/many`);
  await submit(page, "Change a setting…", { "keys and values": "default_ttl 300" });
  await page.getByRole("row", { name: "default_ttl 300" }).waitFor();
  const { tables } = await client.admin.listTables("available");
  assert.equal(tables.find(({ name }) => name === "many").envs.get("default_ttl"), "300");
  const run = async (operation, fields) => {
    await visit(page, `${base}#operations/${operation}`);
    for (const [name, text] of Object.entries({ table: "rows", "hash key": "form", ...fields })) {
      await dialog(page).getByLabel(new RegExp(`^${name}`)).first().fill(text);
    }
    await press(page, "Run");
    await dialog(page).getByText("✔ Done").waitFor();
  };
  await run("set", { value: "empty sort key" });
  await table.set("form", "a b", "v");
  await run("multi_del", { "sort keys": "a b\n" });
  const { rows } = await table.multiGet("form");
  assert.deepEqual(rows.map(({ value }) => fromUtf8(value)), ["empty sort key"]);
  await visit(page, `${base}#data/many`);
  const [file] = await Promise.all([page.waitForEvent("download"), submit(page, "Download…", {})]);
  const lines = Deno.readTextFileSync(await file.path()).trim().split("\n");
  assert.deepEqual([file.suggestedFilename(), lines.length], ["many.csv", 501]);
  await visit(page, `${base}#operations/hash_scan`);
  await dialog(page).getByLabel(/^table/).fill("many");
  await dialog(page).getByLabel(/^hash key/).first().fill("a");
  await press(page, "Run");
  await press(page, "Show all");
  assert.equal(await dialog(page).locator("tbody tr").count(), 250);
}

const STEPS = {
  "a save keeps the bytes that were not edited": keepsBytes,
  "a save keeps the expiry time": keepsExpiry,
  "a row that has changed is neither saved nor deleted": refusesChangedRows,
  "a large value and an empty hash key": opensUnusualRows,
  "a list has every row once, and applies or refuses a filter": listsRows,
  "so does the list of Redis keys": listsKeys,
  "a Redis string is editable unless it encodes its expiry time": editsRedisString,
  "a link to something that does not exist": namesWhatIsMissing,
  "forms send what was typed": sendsWhatWasTyped,
};

Deno.test("dashboard: rows", needs("chromium"), async (t) => {
  await withCluster({ replicas: 1, settings: { lease: "20s", grace: "25s" } }, async (cluster) => {
    await cluster.createTable("rows", 2, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    await withBrowser(async (openPage) => {
      const base = `http://${cluster.httpOf("m1")}/dashboard`;
      const desk = { ...await openPage(), client, table: client.table("rows"), base };
      for (const [name, step] of Object.entries(STEPS)) await t.step(name, () => step(desk));
      assert.deepEqual(desk.problems, []);
    });
  });
});
