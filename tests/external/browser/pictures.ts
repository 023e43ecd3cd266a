// Takes the pictures of the dashboard that stand in README.md and docs/operate/monitoring.md, from a cluster with some
// traffic: deno run -A tests/external/browser/pictures.ts

import { openCluster, type Table } from "../../../src/client/mod.ts";
import { withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";

const IMAGES = new URL("../../../docs/images/", import.meta.url).pathname;
const TABLES = { orders: 16, users: 8, sessions: 8 };
/** Until the charts have something to show. */
const TRAFFIC_MS = 60_000;
const PAUSE_MS = 10;

/** Some writes and more reads, until it is told to stop. */
async function use(table: Table, isOver: () => boolean): Promise<void> {
  for (let i = 0; !isOver(); i = (i + 1) % 5000) {
    const key = `${table.name}:${i}`;
    await table.set(key, "row", `value ${i}`.repeat(20));
    await Promise.all([table.get(key, "row"), table.get(key, "row")]);
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

await withCluster({}, async (cluster) => {
  const address = cluster.httpOf("m1");
  for (const [name, partitions] of Object.entries(TABLES)) {
    await cluster.createTable(name, partitions, 3);
  }
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
  let isOver = false;
  const traffic = Object.keys(TABLES).map((name) => use(client.table(name), () => isOver));
  await withBrowser(async (open) => {
    for (const [name, width] of [["dashboard", 1280], ["dashboard_phone", 390]] as const) {
      const { page } = await open({ width });
      await page.goto(`http://${address}/dashboard`);
      await page.locator(".uplot").first().waitFor();
      if (width === 1280) await new Promise((resolve) => setTimeout(resolve, TRAFFIC_MS));
      await page.getByText("Healthy").first().waitFor();
      await page.screenshot({ path: `${IMAGES}${name}.png` });
    }
  });
  isOver = true;
  await Promise.all(traffic);
});
