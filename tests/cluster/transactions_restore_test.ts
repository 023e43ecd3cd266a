// Transactions stay whole when their tables are restored to a time, restored to a point after a split, or dropped and recalled.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster, StoreError } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const TABLES = ["left", "right"];
const CLERKS = 6;

/** Runs transfers from "left" to "right" while `work` runs. Each clerk has its own two accounts. */
async function underTransfers(client, work) {
  const acknowledged = [];
  let isOver = false;
  const clerks = Array.from({ length: CLERKS }, async (_, clerk) => {
    while (!isOver) {
      const parts = TABLES.map((table, i) => {
        return {
          table,
          hashKey: `account ${clerk}`,
          changes: [{ incr: "", by: i === 0 ? -1 : 1 }],
        };
      });
      try {
        await client.write(parts, { timeoutMs: 2000 });
        acknowledged.push(Date.now());
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
  });
  try {
    await waitFor(() => Promise.resolve(acknowledged.length >= 50));
    await work();
  } finally {
    isOver = true;
    await Promise.all(clerks);
  }
  return acknowledged;
}

async function sumOf(client, table) {
  const rows = await Array.fromAsync(client.table(table).fullScan());
  return rows.reduce((sum, { value }) => sum + Number(fromUtf8(value)), 0);
}

let copies = 0;

/** Restores twice: the backup's partition count installs files, and any other writes rows. */
async function restoredSum(cluster, client, options) {
  const [written, installed] = await Promise.all([1, 2].map(async (partitionCount) => {
    const target = `copy${++copies}`;
    const info = await restore(client, { ...options, target, partitionCount });
    assert.deepEqual([info.state, info.detail, info.partialTransactions], ["done", "", false]);
    return { sum: await sumOf(client, target), rows: info.rows };
  }));
  assert.deepEqual(installed, written);
  assert.doesNotMatch(cluster.outputOf("m1"), /cannot install files/);
  return written.sum;
}

Deno.test("Restores, drops and recalls keep transactions whole", async (t) => {
  const store = makeStore();
  await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const { admin } = client;
    const restoredSums = (when) =>
      Promise.all(TABLES.map((table) => restoredSum(cluster, client, { table, ...when })));
    try {
      const options = { partitionCount: 2, replicaCount: 1, envs: { "backup.archive": "here" } };
      for (const table of TABLES) await admin.createTable(table, options);
      await backUp(cluster, TABLES);

      await t.step("an exact restore has every transfer acknowledged before its time", async () => {
        const acknowledged = await underTransfers(client, () => {});
        for (const count of [15, 30]) {
          const untilMs = acknowledged[count] + 2;
          const [left, right] = await restoredSums({ exact: true, untilMs });
          assert.equal(left + right, 0);
          assert.ok(right >= count, `${right} of ${count}`);
        }
      });

      await t.step(
        "a restore point after a split is reached from the backup before it",
        async () => {
          await admin.splitTable("right", "start", 4);
          const isSplit = async () => (await admin.tableConfig("right")).partitionCount === 4;
          await waitFor(isSplit);
          await underTransfers(client, () => {});
          const expected = await sumOf(client, "right");
          const isMade = () =>
            admin.backups.restorePoint("split", "here").then(() => true, () => false);
          await waitFor(isMade);
          await underTransfers(client, () => {});
          assert.deepEqual(await restoredSums({ point: "split" }), [-expected, expected]);
        },
      );

      for (const table of TABLES) {
        await t.step(`dropping and recalling "${table}" loses no part of a transfer`, async () => {
          const { tableId } = await admin.tableConfig(table);
          const before = await sumOf(client, "right");
          const acknowledged = await underTransfers(client, () => admin.dropTable(table));
          // Whatever the other table still has open is given up while this one is away.
          await sumOf(client, TABLES.find((other) => other !== table));
          await admin.recallTable(tableId);
          const [left, right] = [await sumOf(client, "left"), await sumOf(client, "right")];
          assert.equal(left + right, 0);
          assert.ok(right >= before + acknowledged.length);
        });
      }
    } finally {
      await client.close();
    }
  }).finally(() => Deno.removeSync(store.dir, { recursive: true }));
});
