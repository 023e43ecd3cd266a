// The dashboard with names as long as they may be and more rows than a browser should draw, on a desk and on a phone: nothing
// is cut, and nothing scrolls sideways.

import assert from "node:assert/strict";
import { tooWide, withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";

const TABLE = "events_of_customers_in_the_region_of_north_western_europe_since_2026";
const PLACES = ["", `table/${TABLE}`, "data", "backups", "users", "slow", "tasks", "operations"];
const PARTITIONS = 210;

Deno.test("dashboard: long names fit on a desk and on a phone", needs("chromium"), async () => {
  await withCluster({ replicas: 1 }, async (cluster) => {
    const address = cluster.httpOf("m1");
    await cluster.createTable(TABLE, PARTITIONS, 1);
    await withBrowser(async (open) => {
      for (const width of [1440, 390]) {
        const { page, problems } = await open({ width });
        for (const place of [...PLACES, `server/${cluster.addressOf("r1")}`]) {
          // Going to another fragment alone would keep the previous page's state.
          await page.goto("about:blank");
          await page.goto(`http://${address}/dashboard#${place}`);
          await page.locator('body[data-state="shown"]').waitFor();
          if (place === "") await page.getByRole("link", { name: TABLE }).waitFor();
          if (place === "slow") {
            const table = page.locator("#page select").first();
            await table.locator("option").nth(1).waitFor({ state: "attached" });
            assert.equal(await table.inputValue(), "", "requests of all tables are shown");
          }
          if (/^(table|server)/.test(place)) {
            const group = place.startsWith("table") ? /^Partitions$/ : TABLE;
            await page.locator("summary", { hasText: group }).click();
            await page.getByText(`200 of ${PARTITIONS} rows`).waitFor();
            await page.getByPlaceholder("Find a row").fill("1.209");
            await page.getByText(`1 of ${PARTITIONS} rows`).waitFor();
          }
          assert.deepEqual(await tooWide(page), [], `${width} px, "${place}"`);
          assert.deepEqual(problems, []);
        }
        await page.close();
      }
    });
  });
});
