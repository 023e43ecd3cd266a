// One address for two clusters, with real processes: clients of both protocols write to a table while an operator moves it
// to the other cluster, and none of them notices.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, StoreError } from "../../src/client/mod.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { OriginalTable } from "../support/original_client.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { stopAll, WAIT_MS, writeOn, Writer } from "../support/counting.ts";
import { type TestProxy, withProxy } from "../support/proxy.ts";
import { waitFor } from "../support/wait.ts";

const SMALL = { replicas: 1, settings: { thrift: true } };
const TABLE = "orders";
const DENY = "replica.deny_client_request";

/** As the original's clients do: after a refusal the routes are asked for again, and the request is repeated. */
function originalWriter(address: string): Writer {
  let table: OriginalTable | undefined;
  return new Writer("original", async (hashKey) => {
    const request = {
      key: encodeKey(utf8(hashKey), utf8("n")),
      increment: 1n,
      expire_ts_seconds: 0,
    };
    const deadline = performance.now() + WAIT_MS;
    for (;;) {
      table ??= await OriginalTable.open(address, TABLE, 1);
      const { frame } = await table.call("INCR", hashKey, request);
      if (frame === "ERR_OK") return;
      assert.equal(frame, "ERR_INVALID_STATE");
      assert.ok(performance.now() < deadline, "It is refused for ever");
      await table.close();
      table = undefined;
    }
  });
}

/** The table has no writes any more, all rows are copied, and clients are sent to the other cluster. */
async function move(from: Cluster, to: Cluster, proxy: TestProxy): Promise<void> {
  await from.admin.updateEnvs(TABLE, { set: { [DENY]: "reconfig*write" } });
  const isRefused = () =>
    from.table(TABLE).set("probe", "", "", { timeoutMs: 1, exactlyOnce: false })
      .then(
        () => false,
        (error) => error instanceof StoreError && error.code === Err.INVALID_STATE,
      );
  await waitFor(isRefused, { timeoutMs: WAIT_MS });
  for await (const rows of from.table(TABLE).fullScan().batches()) {
    await to.table(TABLE).batchSet(rows);
  }
  await proxy.set("pin", `${TABLE}=east`);
}

async function check(west: TestCluster, east: TestCluster): Promise<void> {
  await west.createTable(TABLE, 4, 1);
  await withProxy({ west: west.metas, east: east.metas }, [], async (proxy) => {
    await using behind = openCluster({ meta: [proxy.address], timeoutMs: WAIT_MS });
    await using here = openCluster({ meta: west.metas });
    await using there = openCluster({ meta: east.metas });
    const table = behind.table(TABLE);
    await table.set("h", "s", "west");
    // A second table of that name, with the same number, makes the name mean nothing without a word of the operator.
    await proxy.set("pin", `${TABLE}=west`);
    await east.createTable(TABLE, 8, 1);
    const native = new Writer("native", async (hashKey) => void await table.incr(hashKey, "n"));
    const writers = [native, originalWriter(proxy.address)];
    await writeOn(writers);
    await move(here, there, proxy);
    await writeOn(writers);
    await stopAll(writers);
    for (const [hashKey, count] of writers.flatMap(({ counts }) => [...counts])) {
      const stored = await there.table(TABLE).get(hashKey, "n");
      assert.equal(stored && fromUtf8(stored), String(count), hashKey);
    }
    assert.equal(fromUtf8((await table.get("h", "s"))!), "west");
    const places = await proxy.ask("/proxy/tables");
    assert.deepEqual(places, [{ table: TABLE, cluster: "east", problem: "" }]);
    await withoutMetas(west, east, proxy);
  });
}

/** Clients that begin while no meta server answers get the routes that the proxy knows. */
async function withoutMetas(west: TestCluster, east: TestCluster, proxy: TestProxy) {
  for (const cluster of [west, east]) await cluster.kill("m1");
  await using late = openCluster({ meta: [proxy.address], timeoutMs: WAIT_MS });
  assert.equal(fromUtf8((await late.table(TABLE).get("h", "s"))!), "west");
  for (const cluster of [west, east]) await cluster.start("m1");
}

Deno.test("an operator moves a table to another cluster, and no client behind the proxy notices", async () => {
  await withCluster(SMALL, (west) => withCluster(SMALL, (east) => check(west, east)));
});
