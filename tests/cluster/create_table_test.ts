// A table accepts writes as soon as `createTable` or `recallTable` has returned.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";

Deno.test("Every partition of a created or recalled table has a majority when the call returns", () =>
  withCluster({ replicas: 3 }, async ({ metas }) => {
    await using cluster = openCluster({ meta: metas, timeoutMs: 60_000 });
    const { admin } = cluster;
    const withoutMajority = async () =>
      (await admin.tableConfig("wide")).partitions.filter((one) => one.secondaries.length === 0)
        .length;
    const tableId = await admin.createTable("wide", { partitionCount: 32 });
    assert.equal(await withoutMajority(), 0);
    await admin.dropTable("wide");
    await admin.recallTable(tableId);
    assert.equal(await withoutMajority(), 0);
  }));
