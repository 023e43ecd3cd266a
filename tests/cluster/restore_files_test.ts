// A restore that installs the files of a backup, with crashes.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { toHex } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const ROWS = 3000;
const WAIT = { timeoutMs: 120_000 };

const scan = (table) => Array.fromAsync(table.fullScan({ returnVersion: true }));
const contentOf = (rows) =>
  rows.map(({ hashKey, value, expireTs }) => `${toHex(hashKey)} ${toHex(value)} ${expireTs}`)
    .sort();

Deno.test("Installed files survive crashes, have newer versions than the rows they replace, and can be split", async () => {
  const store = makeStore();
  const settings = { ...store.settings, "backup-bytes-per-second": "1MiB" };
  await withCluster({ settings }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    await cluster.createTable("t", 4, 3);
    const [table, copy] = [client.table("t"), client.table("copy")];
    await table.batchSet(Array.from({ length: ROWS }, (_, i) => {
      const value = createHash("shake128", { outputLength: 2000 }).update(`${i}`).digest();
      return { hashKey: `h${i}`, sortKey: "s", value, expireTs: i % 2 * 2 ** 31 };
    }));
    const before = contentOf(await scan(table));
    await backUp(cluster, ["t"]);
    await table.set("h1", "s", "wrong");
    const newest = (await scan(table)).reduce(
      (max, { version }) => version > max ? version : max,
      0n,
    );

    const restoring = restore(client, { table: "t", target: "copy" });
    await waitFor("a download", async () => {
      const [info] = await client.admin.restores.list();
      return info?.detail === "installing files" && info.bytesDone > 0;
    }, WAIT);
    await cluster.kill("r1");
    await cluster.start("r1");
    const { state, rows } = await restoring;
    assert.deepEqual([state, rows], ["done", ROWS]);
    assert.doesNotMatch(cluster.outputOf("m1"), /cannot install files/);

    const check = async () => {
      const found = await scan(copy);
      assert.deepEqual(contentOf(found), before);
      assert.ok(found.every(({ version }) => version > newest));
    };
    await check();
    await cluster.killAll();
    await cluster.startAll();
    await cluster.waitForTable("copy", 3);
    await client.admin.splitTable("copy", "start");
    await waitFor(
      "the split",
      async () => (await client.admin.splitTable("copy", "query")).splitTo === 0,
      WAIT,
    );
    await cluster.kill("r2");
    await check();
  });
  Deno.removeSync(store.dir, { recursive: true });
});
