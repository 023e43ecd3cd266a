// An operator finds a hot partition, a slow disk and a stalled storage engine from the overview of a real cluster.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Redis } from "ioredis";
import { sleep } from "../../../src/base/async.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { backUp, makeStore } from "../../support/backup_store.ts";
import { tooWide, withBrowser } from "../../support/browser.ts";
import { SlowDisk } from "../../support/faults/slow_disk.ts";
import { withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

/** Each batch then costs the engine several syncs, and the log only one. */
const SMALL_MEMTABLES = { "engine-write-buffer-bytes": "64KiB" };
const CHARTS_FIT = `[...document.querySelectorAll(".uplot")].filter((one) => one.offsetParent)
  .every((one) => one.clientWidth === one.parentElement.clientWidth)`;
const TIME = /\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?!Z)/;

/** Repeats an action until it is disposed of. */
function repeat(action) {
  let isOver = false;
  const running = (async () => {
    while (!isOver) await Promise.all([action(), sleep(20)]);
  })();
  running.catch(() => {});
  return { [Symbol.asyncDispose]: () => (isOver = true, running) };
}

const heading = (page, name) => page.getByRole("heading", { name }).waitFor();

/** Takes pictures of the current page at the widths of a laptop and a phone. */
async function look({ page, picture }, name) {
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: width === 390 ? 2400 : 1200 });
    await waitFor("the charts are resized", () => page.evaluate(CHARTS_FIT), { timeoutMs: 60_000 });
    assert.deepEqual(await tooWide(page), [], `${name} at ${width} px`);
    await picture(`${name}_${width}.png`);
  }
}

async function findHotPartition(desk, client) {
  const { page } = desk;
  const table = client.table("orders");
  await table.batchSet(
    Array.from({ length: 50 }, (_, i) => ({ hashKey: `k${i}`, sortKey: "", value: "v" })),
  );
  await using _reads = repeat(() => table.get("k7", ""));
  await page.getByRole("link", { name: "orders" }).click();
  await page.locator(".figures").getByText("50", { exact: true }).waitFor();
  const busiest = page.locator(".load tbody tr").first().filter({ hasText: "100 %" });
  await busiest.waitFor();
  await heading(page, /^Latency: read P99/);
  const marks = await page.locator("#page .u-series", { hasText: /read P/ }).locator(".u-marker")
    .evaluateAll((all) => all.map(({ style }) => style.borderTopStyle));
  assert.deepEqual(marks, ["solid", "dashed"]);
  await look(desk, "table");
  const index = (await busiest.locator("td").first().innerText()).match(/\.(\d+)/)[1];
  await page.getByRole("button", { name: "Find the hot key…" }).click();
  assert.equal(await page.getByRole("dialog").getByLabel(/^partition/).first().inputValue(), index);
  await page.keyboard.press("Escape");
}

async function checkGateways({ page }, gateway) {
  const redis = new Redis(gateway.address, { db: 3 });
  try {
    await using _commands = repeat(async () => {
      await redis.hset("user:{7}", "name", "Ada");
      await assert.rejects(redis.incr("user:{7}"), /WRONGTYPE/);
    });
    await page.getByRole("link", { name: "Overview" }).click();
    const row = page.locator("#gateways tr", { hasText: gateway.address });
    for (const name of ["connections", "commands/s", "errors/s"]) {
      await row.locator(`[data-name="${name}"]`).filter({ hasText: /[1-9]/ }).waitFor();
    }
    await page.locator("#gateways").getByRole("link").first().waitFor();
    await page.getByRole("link", { name: "Slow requests" }).click();
    await page.getByLabel("Include sampled requests").check();
    await page.locator(".slow-choice").getByLabel("Table").selectOption("cache");
    await page.getByRole("row").filter({ hasText: 'db 3 "user:{7}"' }).filter({ hasText: TIME })
      .first().waitFor();
  } finally {
    redis.disconnect();
  }
}

async function findSlowServer(desk, cluster, client, disk) {
  const { page } = desk;
  const [node, table] = [cluster.addressOf("r1"), client.table("orders")];
  const value = randomBytes(900 * 1024);
  let next = 0;
  await page.getByRole("link", { name: "Overview" }).click();
  await using _writes = repeat(() =>
    Promise.all(Array.from({ length: 40 }, (_, i) => table.set(`k${i}`, `${next++ % 200}`, value)))
  );
  disk.setDelay(150);
  try {
    const row = page.locator("#servers tr", { hasText: node });
    for (const name of ["sync P99", "stalls"]) {
      await row.locator(`[data-name="${name}"]`).filter({ hasText: "▲" }).waitFor();
    }
    await page.locator("#verdict").getByText(`Server ${node} stalls writes`).waitFor();
    await look(desk, "overview");
    await row.getByRole("link").click();
    await heading(page, /^Log sync time: P99 (\d{3} ms|[\d.]+ s)/);
    await heading(page, /^Write stalls: [1-9]/);
    await heading(page, /^Write amplification: \d/);
    await page.locator("summary", { hasText: "orders 4 replicas" }).waitFor();
    await look(desk, "server");
  } finally {
    disk.setDelay(0);
  }
  const metrics = await (await fetch(`http://${cluster.httpOf("r1")}/metrics`)).text();
  assert.match(metrics, /^pegasus_engine_write_stall_seconds_total\{table="orders"\} .*[1-9]/m);
  assert.match(metrics, /^pegasus_engine_written_bytes_total [1-9]/m);
}

Deno.test(
  "dashboard: it shows why a table or server is slow",
  needs("chromium", "cc"),
  async (t) => {
    const store = makeStore();
    const disk = await SlowDisk.create(`${store.dir}/delay`);
    const options = {
      replicas: 1,
      settings: {
        ...store.settings,
        ...SMALL_MEMTABLES,
        lease: "20s",
        grace: "25s",
        "trace-one-in": 1,
      },
      flagsOf: (name) =>
        name === "r1" ? ["--redis-listen=127.0.0.1:0", "--redis-tables=cache"] : [],
      through: (name) => name === "r1" ? disk.through : [],
    };
    await withCluster(options, async (cluster) => {
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
      await cluster.createTable("orders", 4, 1);
      const envs = { "redis.types": "all" };
      await client.admin.createTable("cache", { partitionCount: 1, replicaCount: 1, envs });
      await using gateway = new Front(cluster, ["--redis-tables=cache", "--redis-timeout=60s"]);
      await gateway.start();
      await withBrowser(async (open) => {
        const desk = await open();
        await desk.page.goto(`http://${cluster.httpOf("m1")}/dashboard`);
        await t.step("a hot partition", () => findHotPartition(desk, client));
        await t.step("gateways and their keys", () => checkGateways(desk, gateway));
        await t.step("a finished backup", async () => {
          await backUp(cluster, ["cache"]);
          await desk.page.getByRole("link", { name: "Tasks" }).click();
          await desk.page.getByRole("row", { name: "cache done" }).filter({ hasText: TIME })
            .waitFor();
        });
        await t.step("a slow disk and a stall", () => findSlowServer(desk, cluster, client, disk));
        assert.deepEqual(desk.problems, []);
      });
    });
    Deno.removeSync(store.dir, { recursive: true });
  },
);
