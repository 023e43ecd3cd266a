// The page of slow requests in a real browser: a request is found, and shows what it waited for when it is clicked.

import assert from "node:assert/strict";
import { openCluster } from "../../../src/client/mod.ts";
import { withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";

const MARKUP = '<img src=x onerror="alert(1)">';

Deno.test(
  "The dashboard shows what a request waited for, and its key as text",
  needs("chromium"),
  async () => {
    await withCluster({ settings: { "trace-one-in": 1 } }, async (cluster) => {
      await cluster.createTable("t", 1, 3);
      await using client = openCluster({ meta: cluster.metas });
      await client.table("t").set(MARKUP, "s", "v");
      const http = cluster.httpOf("m1");
      await withBrowser(async (open) => {
        const { page, problems, picture } = await open();
        await page.goto(`http://${http}/dashboard#slow`);
        await page.getByLabel("Include sampled requests").check();
        const request = page.getByRole("row").filter({ hasText: "onerror" }).first();
        await request.click();
        await page.getByText(/^for the (disk|log|response|event loop) of /).first().waitFor();
        await page.getByText(/recorded by /).waitFor();
        await picture("slow_requests.png");
        await page.locator(".slow-choice").getByLabel("Table").selectOption("t");
        await page.getByLabel("Minimum latency").fill("86400000");
        await page.keyboard.press("Tab");
        await page.getByText("No slow requests recorded").waitFor();
        assert.deepEqual(problems, []);
      });
    });
  },
);
