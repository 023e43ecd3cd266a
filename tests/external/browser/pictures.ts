// Takes the pictures of the dashboard for README.md and docs/operate/monitoring.md, from a cluster with data, several kinds of
// traffic and a Redis gateway. Run it on an idle machine: deno run -A tests/external/browser/pictures.ts

import { randomBytes } from "node:crypto";
import { Redis } from "ioredis";
import { sleep } from "../../../src/base/async.ts";
import { openCluster, type Table } from "../../../src/client/mod.ts";
import { withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";

const IMAGES = new URL("../../../docs/images/", import.meta.url).pathname;
/** The partitions and rows of each table, and its reads for every write. */
const TABLES = {
  orders: { partitions: 8, rows: 40_000, reads: 6 },
  users: { partitions: 4, rows: 15_000, reads: 20 },
  events: { partitions: 4, rows: 25_000, reads: 0 },
};
const SESSION_CLIENTS = 4;
/** Until the charts have something to show. */
const TRAFFIC_MS = 60_000;
const PAUSE_MS = 30;
const LOAD_ROWS = 5000;

const newValue = (): string => randomBytes(200).toString("hex");

async function fill(table: Table, rows: number): Promise<void> {
  for (let first = 0; first < rows; first += LOAD_ROWS) {
    await table.batchSet(
      Array.from({ length: LOAD_ROWS }, (_, i) => ({
        hashKey: `${first + i}`,
        sortKey: "",
        value: newValue(),
      })),
    );
  }
}

/** Repeats a step at a rate that rises and falls. */
async function repeat(step: (i: number) => Promise<unknown>, signal: AbortSignal): Promise<void> {
  for (let i = 0; !signal.aborted; i++) {
    await Promise.all([step(i), sleep(PAUSE_MS * (1.4 + 0.4 * Math.sin(Date.now() / 7000)))]);
  }
}

await withCluster({ settings: { lease: "20s", grace: "25s" } }, async (cluster) => {
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
  for (const [name, { partitions, rows }] of Object.entries(TABLES)) {
    await cluster.createTable(name, partitions, 3);
    await fill(client.table(name), rows);
  }
  await client.admin.createTable("sessions", { partitionCount: 4, envs: { "redis.types": "all" } });
  for (const { node } of await client.admin.listNodes()) {
    await client.admin.remoteCommand(node, "checkpoint", []);
  }
  await using gateway = new Front(cluster, ["--redis-tables=sessions", "--redis-timeout=60s"]);
  await gateway.start();
  const sessions = Array.from({ length: SESSION_CLIENTS }, () => new Redis(gateway.address));
  const stop = new AbortController();
  const traffic = Object.entries(TABLES).map(([name, { rows, reads }]) => {
    const table = client.table(name);
    const key = (i: number): string => `${i * 7919 % rows}`;
    return repeat((i) =>
      Promise.all([
        table.set(key(i), "", newValue()),
        ...Array.from({ length: reads }, (_, read) => table.get(key(i * reads + read), "")),
      ]), stop.signal);
  });
  traffic.push(repeat((i) =>
    Promise.all(
      sessions.map((redis, own) =>
        own === 0 ? redis.hset(`s:${i % 500}`, "seen", i) : redis.hgetall(`s:${(i + own) % 500}`)
      ),
    ), stop.signal));
  await withBrowser(async (open) => {
    const shots = [
      ["dashboard", 1280, ""],
      ["dashboard_server", 1280, `server/${cluster.addressOf("r1")}`],
      ["dashboard_phone", 390, ""],
    ] as const;
    for (const [name, width, place] of shots) {
      const { page } = await open({ width });
      await page.goto(`http://${cluster.httpOf("m1")}/dashboard#${place}`);
      await page.getByRole("heading", { name: /^Requests: / }).waitFor();
      if (name === "dashboard") await sleep(TRAFFIC_MS);
      await page.getByText(place === "" ? "Healthy" : "Replicas by table").first().waitFor();
      await page.screenshot({ path: `${IMAGES}${name}.png` });
      await page.close();
    }
  });
  stop.abort();
  await Promise.all(traffic);
  for (const redis of sessions) redis.disconnect();
});
