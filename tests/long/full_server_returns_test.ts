// A server whose own rows have filled its disk is excluded, and returns without an operator after the rows are deleted.

import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { waitFor } from "../support/wait.ts";

const SLOW = { timeoutMs: 120_000 };

Deno.test("a full server returns after rows are deleted", needs(smallDiskMissing), async () => {
  // As on a real disk, the log that the peers retain is much smaller than the disk.
  const settings = { "retention-bytes": "16MiB" };
  await withCluster({ smallDisks: { r1: 64 }, settings }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const table = client.table("t");
    const replicas = async () =>
      (await client.admin.listNodes()).find(({ node }) => node === cluster.addressOf("r1"))
        .replicas;
    const value = randomBytes(seeded("value"), 500_000);
    const keys = Array.from({ length: 140 }, (_, i) => `${i}`);
    for (const key of keys) {
      await waitFor("a write", () => table.set(key, "", value).then(() => true, () => false), SLOW);
    }
    await waitFor("the exclusion", async () => await replicas() === 0, SLOW);
    for (const key of keys.slice(10)) await table.del(key, "");
    await waitFor("the return", async () => await replicas() === 4, SLOW);
  });
});
