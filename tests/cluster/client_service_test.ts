// The client library inside a service: fake timers, a blocked event loop, async contexts, shutdown, and addresses that lead elsewhere.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { sleep } from "../../src/base/async.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { Cluster, openCluster } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

/** It runs in its own process, because the tests' preload makes the library follow the global timers. */
const FAKE_TIMERS = `
  const { openCluster } = await import("${import.meta.resolve("../../src/client/mod.ts")}");
  for (const name of ["setTimeout", "setInterval", "setImmediate", "clearTimeout", "clearInterval", "queueMicrotask"]) {
    globalThis[name] = () => 1;
  }
  Date.now = performance.now = () => 0;
  const cluster = openCluster({ meta: Deno.args, timeoutMs: 60_000 });
  const table = cluster.table("t", { codec: "json" });
  await Promise.all(Array.from({ length: 20 }, (_, i) => table.set("k" + i, "", i, { ttl: 600 })));
  console.log(String(await cluster.transact((tx) => tx.table(table).get("k7", ""))));
  await cluster.close({ graceMs: 1000 });
`;

const CASES = {
  async "Calls finish under fake timers"({ meta }) {
    const command = { args: ["eval", FAKE_TIMERS, ...meta], signal: AbortSignal.timeout(90_000) };
    const { stdout, stderr } = await new Deno.Command(Deno.execPath(), command).output();
    assert.equal(fromUtf8(stdout), "7\n", fromUtf8(stderr));
  },

  async "A response that arrives while the event loop is blocked is not a timeout"(options) {
    await using cluster = openCluster(options);
    const table = cluster.table("t", { codec: "text" });
    await table.set("blocked", "", "v");
    const reads = [false, true].map((stale) => table.get("blocked", "", { timeoutMs: 200, stale }));
    // The requests are sent from microtasks.
    for (let i = 0; i < 20; i++) await undefined;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
    assert.deepEqual(await Promise.all(reads), ["v", "v"]);
  },

  async "onTrace runs in the async context of its call"(options) {
    const [request, seen] = [new AsyncLocalStorage(), []];
    const trace = { oneIn: 1, onTrace: () => seen.push(request.getStore()) };
    await using cluster = openCluster({ ...options, trace });
    await Promise.all(
      [1, 2, 3].map((id) => request.run(id, () => cluster.table("t").get("h", ""))),
    );
    assert.deepEqual(seen.sort(), [1, 2, 3]);
  },

  async "close waits for every kind of pending write"(options) {
    const writes = [
      (table) => table.set("closing", "a", "v").then(() => table.set("closing", "b", "v")),
      (table) => table.batchSet([{ hashKey: "closing", sortKey: "c", value: "v" }]),
      (table) => table.multiDelRange("closing"),
      (_, cluster) =>
        cluster.transact((tx) => sleep(100).then(() => tx.table("t").set("closing", "", "v"))),
    ];
    for (const write of writes) {
      const cluster = openCluster(options);
      await Promise.all([write(cluster.table("t"), cluster), cluster.close({ graceMs: Infinity })]);
    }
  },

  "No write reaches another cluster of the same name at a server's address": (
    options,
    node,
  ) =>
    withTable(async (otherOptions, other) => {
      const dialMap = new Map([[node, other]]);
      const rpc = new TcpRpcClient({
        identity: { cluster: "", node: "", role: "client" },
        dialMap,
      });
      await using misled = new Cluster(rpc, { ...options, timeoutMs: 500 });
      await waitFor("the reason", async () => {
        const error = await misled.table("t").set("h", "", "v").then(
          () => assert.fail("written"),
          (error) => error,
        );
        assert.equal(error.outcome, "not done");
        return error.message.includes("another cluster");
      });
      await using direct = openCluster(otherOptions);
      assert.deepEqual((await direct.table("t").listAll()).rows, []);
    }),
};

function withTable(work) {
  return withCluster({ replicas: 1 }, async (servers) => {
    const options = { meta: servers.metas, timeoutMs: 60_000 };
    await using cluster = openCluster(options);
    await cluster.admin.createTable("t", { partitionCount: 4, replicaCount: 1 });
    await work(options, (await cluster.admin.listNodes())[0].node);
  });
}

Deno.test("The client library in a service", (t) =>
  withTable(async (options, node) => {
    for (const [name, run] of Object.entries(CASES)) {
      await t.step(name, () => run(options, node));
    }
  }));
