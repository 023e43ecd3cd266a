// Positions in the changes of a table that are older than what became of it: they go on without a hole, or are refused and
// say why. docs/internals/clients.md, "Change feeds".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, type StoreError, type Table } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { waitForSuccess } from "../support/wait.ts";

const TABLE = "t";

/** Log goes as soon as it is durable elsewhere. */
const SMALL_LOGS = {
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "0B",
  "cache-bytes-max": "64KiB",
  "checkpoint-interval": "1s",
};

/** Where the table is now. */
async function here(table: Table): Promise<string> {
  for await (const { kind, position } of table.changes({ progressMs: 50 })) {
    if (kind === "progress") return position;
  }
  throw new Error("The feed has ended");
}

/** Sort key of the first change behind a position, or why there is none. */
async function next(table: Table, from: string): Promise<string> {
  try {
    for await (const change of table.changes({ from, progressMs: 50 })) {
      if (change.kind === "put") return fromUtf8(change.sortKey);
    }
    return "the end";
  } catch (error) {
    return (error as StoreError).message;
  }
}

/** A table that was dropped is the same when it is back, and another one with its name is not. */
async function dropAndMake(client: Cluster, table: Table): Promise<void> {
  const position = await here(table);
  await table.set("h", "first", "v");
  const id = (await client.admin.tableConfig(TABLE)).tableId;
  await client.admin.dropTable(TABLE, { reserveSeconds: 3600 });
  await client.admin.recallTable(id);
  await waitForSuccess(
    "the table is back",
    async () => await table.get("h", "first") !== undefined,
  );
  assert.equal(await next(table, position), "first");
  await client.admin.dropTable(TABLE);
  await client.admin.createTable(TABLE, { partitionCount: 1, replicaCount: 1 });
  await waitForSuccess(
    "another table is there",
    () => table.set("h", "other", "v").then(() => true),
  );
  assert.match(await next(table, position), /^POSITION_LOST: .* it belongs to another table/);
}

/** As long as the log has it nothing is left out; then it is refused, and not passed over. */
async function outlive(table: Table): Promise<void> {
  const position = await here(table);
  await table.set("h", "first", "v");
  const value = "x".repeat(10_000);
  let said = "";
  await waitForSuccess("the log goes", async () => {
    for (let i = 0; i < 50; i++) await table.set(`h${i}`, "more", value);
    said = await next(table, position);
    return said !== "first";
  });
  assert.match(said, /^POSITION_LOST: .* the log no longer reaches back to it/);
  const later = await here(table);
  await table.set("h", "later", "v");
  assert.equal(await next(table, later), "later");
}

Deno.test("A position goes on without a hole, or is refused and says why", () =>
  withCluster({ replicas: 1, settings: SMALL_LOGS }, async (cluster) => {
    await cluster.createTable(TABLE, 1, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const table = client.table(TABLE);
    await dropAndMake(client, table);
    await outlive(table);
  }));
