// The rows of a restore, against real replicas in the simulator.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { withSimulatedCluster } from "./transactions/simulated_cluster.ts";

Deno.test("a restore writes a row above the limit of batchSet, among small ones", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table("a");
    const sizes = { a: 10, b: 2 * 1024 * 1024, c: 10 };
    const rows = Object.entries(sizes)
      .map(([sortKey, size]) => ({ hashKey: "h", sortKey, value: new Uint8Array(size) }));
    await assert.rejects(table.batchSet(rows), { code: Err.INVALID_DATA });
    await table.restoreRows(rows);
    for (const { sortKey, value } of rows) {
      assert.equal((await table.get("h", sortKey))?.length, value.length);
    }
  }));
