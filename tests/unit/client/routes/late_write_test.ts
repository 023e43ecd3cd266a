// Writes that the network delays across a drop and a recall, with real servers and clients on the simulator's clock.

import assert from "node:assert/strict";
import { sleep, text, withSimulatedCluster } from "../transactions/simulated_cluster.ts";

const PATIENT = { timeoutMs: 60_000 };

Deno.test("a recalled table refuses a delayed write that was meant for the next table of its name", () =>
  withSimulatedCluster(async ({ client, other: { admin }, intercept }) => {
    const table = client.table("a");
    // The table is old enough for its name to be free, and the client has a session and fresh routes.
    await sleep(5000);
    await table.set("key", "", "before");
    const { tableId } = (await admin.listTables()).tables[0]!;
    const arrival = Promise.withResolvers<void>();
    let delayed = 0;
    // Every attempt on the dropped table is delayed, and the client does not reach meta meanwhile.
    intercept(({ table }) => {
      if (table !== "a") return "lost";
      delayed++;
      return arrival.promise;
    });
    await admin.dropTable("a");
    await admin.createTable("a", { partitionCount: 2, replicaCount: 2, ...PATIENT });
    await assert.rejects(table.set("key", "", "late"), { outcome: "unknown" });
    assert.ok(delayed > 0);
    intercept(() => undefined);

    await admin.recallTable(tableId, "recalled", PATIENT);
    const recalled = client.table("recalled");
    assert.equal(text(await recalled.get("key", "", PATIENT)), "before");
    arrival.resolve();
    await sleep(1000);
    assert.equal(text(await recalled.get("key", "")), "before");
    await recalled.set("key", "", "after");
    assert.equal(text(await recalled.get("key", "")), "after");
  }));

Deno.test("a client with routes from before a drop writes to the table that is recalled under the same name", () =>
  withSimulatedCluster(async ({ client, other: { admin } }) => {
    const table = client.table("a");
    await table.set("key", "", "before");
    const { tableId } = (await admin.listTables()).tables[0]!;
    await admin.dropTable("a");
    await admin.recallTable(tableId, "", PATIENT);
    await table.set("key", "", "after", PATIENT);
    assert.equal(text(await table.get("key", "")), "after");
  }));
