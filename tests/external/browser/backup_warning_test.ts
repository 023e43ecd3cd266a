// The dashboard warns of a backup that is not a consistent snapshot, on every page that lists it.

import assert from "node:assert/strict";
import { backUp, makeStore, markInconsistent } from "../../support/backup_store.ts";
import { withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";

Deno.test(
  "Backups and Tasks mark a backup that is not a consistent snapshot",
  needs("chromium"),
  async () => {
    const store = makeStore();
    await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
      for (const name of ["loose", "exact"]) await cluster.createTable(name, 2, 1);
      await backUp(cluster, ["loose"]);
      await cluster.stop("m1");
      markInconsistent(store.dir);
      await cluster.start("m1");
      await cluster.waitForTable("exact", 1);
      await backUp(cluster, ["exact"]);
      await withBrowser(async (open) => {
        const { page, problems } = await open();
        for (const [place, heading] of [["backups", "Backups"], ["tasks", "Tasks"]]) {
          await page.goto(`http://${cluster.httpOf("m1")}/dashboard#${place}`);
          await page.getByRole("heading", { name: heading, exact: true }).waitFor();
          const rowOf = (table: string) => page.getByRole("row").filter({ hasText: table });
          await rowOf("loose").getByText("done, but not a consistent snapshot").waitFor();
          await rowOf("exact").getByText("done", { exact: true }).waitFor();
        }
        assert.deepEqual(problems, []);
      });
    });
    Deno.removeSync(store.dir, { recursive: true });
  },
);
