// Calls that take many requests, while their table is split three times: none of them ends half done, counts are exact,
// and what is written and removed meanwhile is what was asked for.

import assert from "node:assert/strict";
import { type Cluster, openCluster, type Table } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 90_000;
/** Writes wait for so long on a busy machine. */
const SETTINGS = { "split-pause": "10s" };
const BIG = 10_000;
const LOGS = 20;
const LOG_ROWS = 2500;

function rowsOf(hashKey: string, count: number) {
  return Array.from({ length: count }, (_, i) => ({ hashKey, sortKey: `${1e6 + i}`, value: "v" }));
}

async function split({ admin }: Cluster, count: number): Promise<void> {
  await admin.splitTable("t", "start", count);
  const isSplit = async () => (await admin.splitTable("t", "query")).partitionCount === count;
  await waitFor(() => `${count} partitions`, isSplit, { timeoutMs: WAIT_MS });
}

/** Repeats a call until the table was split for the last time, and once more. */
async function whileSplit(state: { isOver: boolean }, call: (i: number) => Promise<void>) {
  let i = 0;
  while (!state.isOver) {
    await call(i++);
    // A split waits until the members have all writes: they must come to an end.
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  await call(i);
}

async function copied(from: Table, to: Table): Promise<void> {
  for await (
    const rows of from.fullScan({ hashKeyFilter: { type: "exact", pattern: "big" } }).batches()
  ) {
    await to.batchSet(rows);
  }
}

Deno.test("Calls of many requests go on while their table is split", async () => {
  await withCluster({ settings: SETTINGS }, async (cluster) => {
    await cluster.createTable("t", 2, 3);
    await cluster.createTable("copy", 2, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    const [table, copy] = [client.table("t"), client.table("copy")];
    await table.batchSet(rowsOf("big", BIG));
    for (let i = 0; i < LOGS; i++) await table.batchSet(rowsOf(`log${i}`, LOG_ROWS));
    const state = { isOver: false };
    let removed = 0;
    const calls = [
      whileSplit(state, async (i) => {
        if (i >= LOGS) return;
        assert.equal(await table.multiDelRange(`log${i}`), LOG_ROWS);
        removed++;
      }),
      whileSplit(state, async () => assert.equal(await table.sortKeyCount("big"), BIG)),
      whileSplit(state, async () => {
        const hashKeyFilter = { type: "exact", pattern: "big" } as const;
        assert.equal(await table.fullScan({ hashKeyFilter }).count(), BIG);
      }),
      whileSplit(state, (i) => table.batchSet(rowsOf(`new${i % 20}`, 1000))),
      whileSplit(state, () => copied(table, copy)),
    ];
    const splits = async () => {
      for (const count of [4, 8, 16]) await split(client, count);
      state.isOver = true;
    };
    await Promise.all([...calls, splits()]);
    assert.ok(removed > 0);
    for (let i = 0; i < LOGS; i++) {
      assert.equal(await table.sortKeyCount(`log${i}`), i < removed ? 0 : LOG_ROWS, `log${i}`);
    }
    assert.equal(await table.sortKeyCount("new0"), 1000);
    assert.equal(await copy.sortKeyCount("big"), BIG);
  });
});
