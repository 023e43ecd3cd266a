// A partition's only server loses its page cache during writes, flushes, compactions and log truncations.

import assert from "node:assert/strict";
import { pathsOf } from "../../roles/tools/onebox/processes.ts";
import { toHex } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { ClassicLevel } from "../../storage/leveldb/addon/published/library.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { DEFAULT_TIMINGS, withCluster } from "../support/harness.ts";
import { powerCutMissing, VolatileDisk } from "../support/power_cut.ts";
import { needs } from "../support/requirements.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { waitFor } from "../support/wait.ts";

/** With these sizes, most rows are soon in SST files alone. */
const SETTINGS = {
  ...DEFAULT_TIMINGS,
  "engine-write-buffer-bytes": "128KiB",
  "engine-table-bytes": "1MiB",
  "shared-log-segment-bytes": "128KiB",
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "0B",
  "checkpoint-interval": "1s",
  "unstable-restarts": 0,
  "degraded-servers": "off",
};
const NEEDS = needs(powerCutMissing);

/** @param model The values that each key may have. */
async function writeUntilCut(cluster, disk, model, random) {
  const client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
  const table = client.table("t", { codec: "text" });
  let acknowledged = 0;
  const writers = Promise.allSettled(Array.from({ length: 8 }, async (_, writer) => {
    for (;; acknowledged++) {
      const key = `${writer}.${random.below(300)}`;
      const value = random.chance(0.2) ? undefined : toHex(randomBytes(random, 1000));
      model.set(key, [...model.get(key) ?? [undefined], value]);
      await (value === undefined ? table.del(key, "") : table.set(key, "", value));
      model.set(key, [value]);
    }
  }));
  const [count, earliest] = [500 + random.below(1000), Date.now() + random.below(3000)];
  await waitFor("the writes", () => acknowledged >= count && Date.now() > earliest, {
    timeoutMs: 180_000,
  });
  await cluster.kill("r1");
  if (random.chance(0.5)) disk.commitJournal();
  disk.cut();
  await client.close();
  await writers;
  disk.restore();
}

/** @returns The keys that have lost an acknowledged write. */
async function lostKeys(cuts, settings, through) {
  const [random, model, lost] = [seeded("cuts"), new Map(), []];
  await withCluster({ replicas: 1, later: 1, settings, through }, async (cluster) => {
    using disk = new VolatileDisk(pathsOf(cluster.dir, "r1").dataDir);
    await cluster.start("r1");
    await cluster.waitForNodes(1);
    await cluster.createTable("t", 2, 1);
    for (let cut = 0; cut < cuts && lost.length === 0; cut++) {
      await writeUntilCut(cluster, disk, model, random);
      await cluster.start("r1");
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
      const table = client.table("t", { codec: "text" });
      await Promise.all([...model].map(async ([key, values]) => {
        if (!values.includes(await table.get(key, ""))) lost.push(key);
      }));
    }
    await cluster.stop("r1");
  });
  return lost;
}

Deno.test("Power cuts lose no acknowledged write, with either addon", NEEDS, async () => {
  let starts = 0;
  const through = (name) =>
    name === "r1" && ++starts % 4 === 3 ? ["env", "PEGASUS_ENGINE_ADDON=published,any"] : [];
  assert.deepEqual(await lostKeys(rounds(5), SETTINGS, through), []);
});

Deno.test(
  "A flush without writes keeps the rows that were recovered from LevelDB's log",
  NEEDS,
  async () => {
    const dir = Deno.makeTempDirSync();
    {
      using disk = new VolatileDisk(dir, 64);
      const db = new ClassicLevel(dir);
      await db.put("key", "value");
      await db.close();
      const engine = await openLevelEngine(dir);
      await engine.flush();
      disk.cut();
      await engine.close();
      disk.restore();
      await db.open();
      assert.equal(await db.get("key").finally(() => db.close()), "value");
    }
    Deno.removeSync(dir);
  },
);

Deno.test("Control: the same cuts lose writes of a server that does not sync", NEEDS, async () => {
  assert.notDeepEqual(await lostKeys(5, { ...SETTINGS, "fsync": "none" }), []);
});
