// Real servers whose data disk returns read errors, or hangs.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { openCluster } from "../../src/client/mod.ts";
import { builtAddon } from "../support/addons.ts";
import { FaultyDisk } from "../support/faults/faulty_disk.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { waitFor } from "../support/wait.ts";

const PATIENCE = { timeoutMs: 120_000 };
const VALUE = randomBytes(seeded("value"), 9000);
const ROWS = Array.from({ length: 200 }, (_, i) => ({ sortKey: `${i}`, value: VALUE }));

/** Runs a story on one partition whose rows are in SST files. The last third is beyond what a read puts into the block cache. */
async function withRows(options, story) {
  using faults = await FaultyDisk.create();
  const settings = {
    "checkpoint-interval": "1s",
    "scrub-bytes-per-second": "0B",
    "degraded-recovery": "1s",
    "degraded-latency": "1s",
    "replica-assign-delay": "5m",
  };
  await withCluster({ ...options, settings, through: () => faults.through }, async (cluster) => {
    await cluster.createTable("t", 1, 3);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    for (const rows of [ROWS.slice(0, 100), ROWS.slice(100)]) {
      await client.table("t").multiSet("h", rows);
    }
    const filesOf = (name, pattern) =>
      readdirSync(`${cluster.dir}/${name}`, { recursive: true })
        .filter((path) => pattern.test(path)).map((path) => `${cluster.dir}/${name}/${path}`);
    const tableOf = (name) =>
      filesOf(name, /\.ldb$/).find((path) => Deno.statSync(path).size > 20_000);
    await waitFor("the checkpoints", () => ["r1", "r2", "r3"].every(tableOf), PATIENCE);
    const primary = async () => {
      const { partitions: [config] } = await client.admin.tableConfig("t");
      return cluster.running().find((name) => cluster.addressOf(name) === config.primary);
    };
    const readUntilHit = () =>
      waitFor("a read of the file", async () => {
        assert.equal(
          (await client.table("t").multiGet("h", { countMax: 1000 })).rows.length,
          ROWS.length,
        );
        return faults.hits > 0;
      });
    try {
      await story({ cluster, client, faults, filesOf, tableOf, primary, readUntilHit });
    } finally {
      faults.heal();
    }
  });
}

Deno.test(
  "A read error causes a failover, and a copy only if it lasts",
  needs("cc"),
  () =>
    withRows({}, async ({ cluster, faults, filesOf, tableOf, primary, readUntilHit }) => {
      const breakPrimary = async () => {
        const name = await primary();
        faults.inject(
          "badSector",
          tableOf(name),
          Math.floor(0.75 * Deno.statSync(tableOf(name)).size),
        );
        await readUntilHit();
        assert.notEqual(await primary(), name);
        return name;
      };
      const first = await breakPrimary();
      const file = tableOf(first);
      faults.heal();
      await waitFor(
        "the check",
        () => cluster.outputOf(first).includes("readable again"),
        PATIENCE,
      );
      await cluster.waitForTable("t", 3);
      assert.deepEqual([tableOf(first), filesOf(first, /\.err\./)], [file, []]);

      const second = await breakPrimary();
      await waitFor(
        "the quarantine",
        () => cluster.outputOf(second).includes("Replica quarantined"),
        PATIENCE,
      );
      await cluster.waitForTable("t", 3);
    }),
);

Deno.test(
  "A server whose data disk hangs is excluded, and returns",
  needs("cc", builtAddon),
  () =>
    withRows({ disks: 2 }, async ({ cluster, client, faults, primary, readUntilHit }) => {
      for (
        const [fault, files, evidence] of [
          ["hungReads", "*.ldb", /^a read hangs on its disk /],
          ["hungSyncs", "disk2/*", /^a sync hangs on its disk /],
        ]
      ) {
        const name = await primary();
        const info = async () =>
          (await client.admin.listNodes()).find(({ node }) => node === cluster.addressOf(name));
        faults.inject(fault, `${cluster.dir}/${name}/${files}`);
        await readUntilHit();
        await waitFor("the exclusion", async () => (await info()).replicas === 0, PATIENCE);
        assert.match((await info()).degradation.evidence, evidence);
        await client.table("t").set("other", "", "value");
        faults.heal();
        await cluster.waitForTable("t", 3);
      }
    }),
);
