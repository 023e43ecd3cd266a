// The dashboard's view of a Redis table, and the memory and settings of a server, in a real browser.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { callIn } from "../../../src/redis/evaluator/values/databases.ts";
import { hashKeyIn } from "../../../src/redis/evaluator/key_rows/names.ts";
import { tooWide, withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";

const MARKUP = '<img src=x onerror="alert(1)">';
const numbers = (length: number) => Array.from({ length }, (_, i) => `${1000 + i}`);
const LONG = "€".repeat(30_000);

async function fill(table, isSlotted: boolean) {
  const send = async (database, name, ...words) => {
    const args = words.map((word) => typeof word === "object" ? word : utf8(`${word}`));
    const [reply] = await table.structure(hashKeyIn({ isSlotted }, { database, key: args[0] }), [
      callIn(database, { name, args }),
    ]);
    assert.notEqual(reply.kind, "error", reply.text);
  };
  await send(
    0,
    "hset",
    "user:{7}:Profile",
    "name",
    "Ada",
    "token",
    MARKUP,
    "photo",
    Uint8Array.of(0xff, 0x41),
  );
  await send(0, "hexpire", "user:{7}:Profile", 90_000 - 100, "FIELDS", 1, "token");
  if (isSlotted) return;
  await Promise.all([
    ...numbers(60).map((n) => send(0, "set", `counter:${n}`, n)),
    send(0, "set", "session", '{"user":"ada"}', "EX", 90_000 - 100),
    send(0, "set", "expired", 1, "PX", 1),
    send(3, "set", "session", LONG),
    send(3, "rpush", "queue", ...numbers(120)),
    send(3, "sadd", MARKUP, ...numbers(130).map((n) => `m${n}`)),
    send(3, "zadd", "scores", ...numbers(70).flatMap((n) => [-n, `p${n}`])),
  ]);
  for (const n of numbers(55)) await send(3, "xadd", "events", `${n}-0`, "n", n);
}

/** The rows of all pages, each as its cells joined by spaces. */
async function allPages(scope): Promise<string[]> {
  const [rows, next] = [[], scope.getByRole("button", { name: "Next →" })];
  for (;;) {
    await scope.getByRole("status").filter({ hasNotText: "Reading" }).waitFor();
    rows.push(...await scope.locator("tbody tr, pre").allInnerTexts());
    if (await next.isDisabled()) return rows.map((row) => row.replace(/\s+/g, " ").trim());
    await next.click();
  }
}

async function checkKeys({ page, picture }) {
  const list = page.locator("#page");
  const search = async (pattern: string) => {
    await page.getByLabel("Key or pattern").fill(pattern);
    await page.keyboard.press("Enter");
    return await allPages(list);
  };
  const contents = async (name: string, file?: string) => {
    await page.getByRole("button", { name, exact: true }).first().click();
    const rows = await allPages(page.getByRole("dialog"));
    if (file) await picture(file);
    await page.keyboard.press("Escape");
    return rows;
  };
  const all = await allPages(list);
  assert.deepEqual([all.length, new Set(all).size], [67, 67]);
  assert.equal((await search("session"))[0], 'session 0 string {"user":"ada"} 14 B 24 h');
  assert.deepEqual(await contents("session"), ['{ "user": "ada" }']);
  assert.equal((await search("[^c]*")).length, 7);
  await picture("redis_keys.png");
  assert.deepEqual(await contents("queue"), numbers(120).map((n, i) => `${i} ${n}`));
  assert.deepEqual(await contents(MARKUP), numbers(130).map((n) => `m${n}`));
  assert.deepEqual(await contents("scores"), numbers(70).reverse().map((n) => `p${n} -${n}`));
  assert.deepEqual(
    await contents("events", "redis_stream.png"),
    numbers(55).map((n) => `${n}-0 n ${n}`),
  );
  await list.getByLabel("Database").selectOption("3");
  await list.getByLabel("Type").selectOption("string");
  assert.equal((await allPages(list)).length, 1);
  assert.equal((await contents("session")).join(""), LONG);
  await list.getByLabel("Table").selectOption("slotted");
  await page.getByRole("link", { name: "About slotted" }).waitFor();
  assert.deepEqual(await search("user:{7}:*"), ["user:{7}:Profile 0 hash - 3 fields no expiry"]);
  assert.deepEqual(await contents("user:{7}:Profile", "redis_hash.png"), [
    "name Ada no expiry",
    "photo \\xffA no expiry",
    `token ${MARKUP} 24 h`,
  ]);
  await page.getByRole("link", { name: "Show stored rows" }).click();
  await page.getByText("6 rows").waitFor();
}

async function checkServer({ page, picture }) {
  for (const name of ["Memory budgets", "Settings"]) {
    await page.getByRole("heading", { name }).click();
  }
  await page.getByText(/The process uses [\d.]+ MiB of its limit/).waitFor();
  assert.match(
    await page.getByRole("row", { name: "block_cache" }).innerText(),
    /^block_cache\s+[\d.]+ (Ki)?B/,
  );
  await picture("server_memory.png");
  await page.getByLabel("Filter settings").fill("Memory limit");
  const names = page.locator("section", { has: page.getByLabel("Filter settings") }).locator(
    "td:first-child",
  );
  assert.deepEqual(await names.allInnerTexts(), ["memory-limit"]);
  await picture("server_settings.png");
}

Deno.test(
  "dashboard: Redis keys, memory in use, and the settings filter",
  needs("chromium"),
  async () => {
    await withCluster({ replicas: 1 }, async (cluster) => {
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      for (const name of ["cache", "slotted"]) {
        const envs = { "redis.types": "all", ...name === "slotted" && { "redis.slots": "true" } };
        await client.admin.createTable(name, { partitionCount: 4, replicaCount: 1, envs });
        await fill(client.table(name), name === "slotted");
      }
      const address = `http://${cluster.httpOf("m1")}/dashboard`;
      await withBrowser(async (open) => {
        const desk = await open();
        await desk.page.goto(`${address}#data/cache`);
        await checkKeys(desk);
        await desk.page.goto(`${address}#server/${cluster.addressOf("r1")}`);
        await checkServer(desk);
        const phone = await open({ width: 390, isDark: true });
        await phone.page.goto(`${address}#data/cache?database=3`);
        await phone.page.getByText("5 keys").waitFor();
        await phone.picture("redis_phone.png");
        assert.deepEqual([await tooWide(phone.page), desk.problems, phone.problems], [[], [], []]);
      });
    });
  },
);
