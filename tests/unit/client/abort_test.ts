// Cancellation and errors as applications see them: an aborted call reports a truthful outcome wherever it was waiting.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { Cluster, Err, StoreError } from "../../../src/client/mod.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";

async function open() {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const cluster = new Cluster(fake, { meta: ["m1:1"], timeoutMs: 60_000 });
  const table = cluster.table("t");
  await table.set("h", "s", "old");
  const control = new AbortController();
  return { fake, cluster, table, control, signal: control.signal };
}

async function failure(call: Promise<unknown>): Promise<StoreError> {
  const error = await call.then(() => undefined, (error: unknown) => error);
  assert.ok(error instanceof StoreError, String(error));
  return error;
}

function facts({ codeName, outcome, retryable }: StoreError) {
  return [codeName, outcome, retryable];
}

const NOT_DONE = ["CANCELLED", "not done", false];
const UNKNOWN = ["OUTCOME_UNKNOWN", "unknown", false];

virtualTest("every call with an aborted signal fails as not done and sends nothing", async () => {
  const { fake, cluster, table, control, signal } = await open();
  await using _ = cluster;
  control.abort("enough");
  fake.takeNames();
  const check = { sortKey: "s", type: "exist" } as const;
  const admin = cluster.admin.withSignal(signal);
  const calls = [
    () => table.get("h", "s", { signal }),
    () => table.get("h", "s", { signal, hedgeAfterMs: 1 }),
    () => table.ttl("h", "s", { signal }),
    () => table.exist("h", "s", { signal }),
    () => table.set("h", "s", "v", { signal }),
    () => table.del("h", "s", { signal }),
    () => table.incr("h", "n", 1, { signal }),
    () => table.multiGet("h", { signal }),
    () => table.multiGet("h", ["s"], { signal }),
    () => table.multiGetSortKeys("h", { signal }),
    () => table.sortKeyCount("h", { signal }),
    () => table.multiSet("h", [{ sortKey: "s", value: "v" }], { signal }),
    () => table.multiDel("h", ["s"], { signal }),
    () => table.multiDelRange("h", {}, { signal }),
    () => table.checkAndSet("h", check, { value: "v" }, { signal }),
    () => table.checkAndMutate("h", check, [{ remove: "s" }], { signal }),
    () => table.compareExchange("h", "s", "old", "v", { signal }),
    () => table.batchGet([{ hashKey: "h", sortKey: "s" }], { signal }),
    () => table.batchSet([{ hashKey: "h", sortKey: "s", value: "v" }], { signal }),
    () => Array.fromAsync(table.scan("h", { signal })),
    () => table.fullScan({ signal }).count(),
    () => table.listAll({ signal }),
    () => table.list("h", { signal }),
    () => table.expire("h", "s", 60, { signal }),
    () => table.persist("h", "s", { signal }),
    () => cluster.table("t", { codec: "json" }).changes({ name: "n" }).forget({ signal }),
    () => cluster.transact((tx) => tx.table("t").set("h", "s", "v"), { signal }),
    () => cluster.admin.createTable("u", { signal }),
    () => cluster.admin.dropTable("t", { signal }),
    () => admin.renameTable("t", "u"),
    () => admin.serverInfo("n1:1"),
    () => admin.users.list(),
    () => admin.regions.status("t"),
  ];
  for (const call of calls) {
    const error = await failure(call());
    assert.deepEqual([...facts(error), error.cause], [...NOT_DONE, "enough"], String(call));
  }
  assert.deepEqual(fake.takeNames(), []);
});

virtualTest("an abort in flight leaves a write unknown and a read not done", async () => {
  const { fake, cluster, table } = await open();
  await using _ = cluster;
  const cases = [
    ["put", UNKNOWN, (signal: AbortSignal) => table.set("h", "s", "v", { signal })],
    ["get", NOT_DONE, (signal: AbortSignal) => table.get("h", "s", { signal })],
    ["get_scanner", NOT_DONE, (signal: AbortSignal) => table.scan("h", { signal }).count()],
    ["create_table", UNKNOWN, (signal: AbortSignal) => cluster.admin.createTable("u", { signal })],
    ["list_nodes", NOT_DONE, (signal: AbortSignal) => cluster.admin.withSignal(signal).listNodes()],
  ] as const;
  for (const [request, expected, call] of cases) {
    const control = new AbortController();
    fake.fault = ({ name }) => name === request ? (control.abort(), { silent: true }) : undefined;
    assert.deepEqual(facts(await failure(call(control.signal))), expected, request);
  }
  // The abandoned write does not hold up later writes to its hash key.
  await table.set("h", "s", "next");
});

virtualTest("an abort between attempts depends on what the earlier attempts proved", async () => {
  for (
    const [fate, expected] of [[{ before: Err.BUSY }, NOT_DONE], [
      { after: Err.TIMEOUT },
      UNKNOWN,
    ]] as const
  ) {
    const { fake, cluster, table, control, signal } = await open();
    await using _ = cluster;
    fake.fault = ({ name }) => name === "put" ? (control.abort(), fate) : undefined;
    // The abort is handled after the response: the fake answers in the same microtask.
    assert.deepEqual(facts(await failure(table.set("h", "s", "v", { signal }))), expected);
  }
});

virtualTest("of many aborted writes, those reported as not done are never applied", async () => {
  const { fake, cluster, table, control, signal } = await open();
  await using _ = cluster;
  let sent = 0;
  fake.fault = ({ name }) => void (name === "put" && ++sent === 2 && control.abort());
  const writes = Array.from({ length: 300 }, (_, i) => {
    const options = i % 3 === 0 ? {} : { signal };
    return table.set("h", `${i}`, "v", options).then(() => "done", (error) => error.outcome);
  });
  assert.equal(getEventListeners(signal, "abort").length, 1);
  const outcomes = await Promise.all(writes);
  assert.ok(outcomes.includes("not done"));
  for (const [i, outcome] of outcomes.entries()) {
    if (i % 3 === 0) assert.equal(outcome, "done");
    if (outcome !== "unknown") assert.equal(await table.exist("h", `${i}`), outcome === "done");
  }
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

virtualTest("a batch that has written some rows never reports not done", async () => {
  const rows = Array.from({ length: 40 }, (_, i) => ({ hashKey: `${i}`, sortKey: "", value: "v" }));
  for (const code of [Err.BUSY, Err.ACL_DENY]) {
    const { fake, cluster, table, control, signal } = await open();
    await using _ = cluster;
    let sent = 0;
    fake.fault = ({ name }) => {
      if (name !== "batch_put" || ++sent === 1) return undefined;
      if (code === Err.BUSY && sent > 8) control.abort();
      return { before: code };
    };
    const expected = code === Err.BUSY ? UNKNOWN : ["ACL_DENY", "unknown", false];
    assert.deepEqual(facts(await failure(table.batchSet(rows, { signal }))), expected);
  }
});

virtualTest("an aborted scan stops in the middle of a batch", async () => {
  const { cluster, table, control, signal } = await open();
  await using _ = cluster;
  await table.multiSet("h", ["a", "b", "c"].map((sortKey) => ({ sortKey, value: "v" })));
  let seen = 0;
  const error = await failure((async () => {
    for await (const _ of table.scan("h", { signal })) control.abort(++seen);
  })());
  assert.deepEqual([seen, ...facts(error)], [1, ...NOT_DONE]);
});

virtualTest("retryable is true only if repeating the call is safe and may help", async () => {
  const { fake, cluster, table } = await open();
  await using _ = cluster;
  const options = { timeoutMs: 200 };
  const cases = [
    [Err.BUSY, true, true],
    [Err.TIMEOUT, true, false],
    [Err.ACL_DENY, false, false],
  ] as const;
  for (const [code, read, write] of cases) {
    fake.fault = ({ name }) => name === "get" || name === "put" ? { before: code } : undefined;
    assert.equal((await failure(table.get("h", "s", options))).retryable, read);
    assert.equal((await failure(table.set("h", "s", "v", options))).retryable, write);
  }
});

virtualTest("errors name the argument at fault", async () => {
  const { cluster, table } = await open();
  await using _ = cluster;
  const wrong = 7 as never;
  const calls = {
    hashKey: () => table.get(wrong, "s"),
    sortKey: () => table.set("h", wrong, "v"),
    value: () => table.set("h", "s", wrong),
    ttl: () => table.set("h", "s", "v", { ttl: 0.5 }),
    signal: () => table.get("h", "s", { signal: wrong }),
    sortKeys: () => table.multiDel("h", []),
    stop: () => table.multiGet("h", { stop: wrong }),
    timeout: () => table.del("h", "s", { timeout: 1 } as never),
  };
  for (const [argument, call] of Object.entries(calls)) {
    const error = await failure(call());
    assert.deepEqual([error.codeName, error.argument], ["INVALID_ARGUMENT", argument]);
  }
});

virtualTest("the stack of an error names the function that awaited the call", async () => {
  const { fake, cluster, table } = await open();
  await using _ = cluster;
  fake.fault = () => ({ before: Err.ACL_DENY });
  const calls: (() => Promise<unknown>)[] = [
    () => table.get("h", "s"),
    () => Promise.all([table.ttl("h", "s").catch(() => {}), table.get("h", "s")]),
    () => table.get("h", "s", { hedgeAfterMs: 50 }),
    () => table.set("h", "s", "v"),
    () => table.set("h", 7 as never, "v"),
    () => cluster.table("t", { codec: "json" }).get("h", 7 as never),
    () => cluster.transact((tx) => tx.table("t").get("h", "s")),
    () => cluster.transact((tx) => tx.table("t").set("h", "s", "v")),
    () => cluster.read([{ table: "t", hashKey: "h", sortKeys: ["s"] }]),
    () => table.multiGet("h"),
    () => table.compareExchange("h", "s", "a", "b"),
    () => table.batchGet([{ hashKey: "h", sortKey: "s" }]),
    () => table.batchSet([{ hashKey: "h", sortKey: "s", value: "v" }]),
    () => table.scan("h").count(),
    () => cluster.admin.listNodes(),
  ];
  for (const call of calls) {
    const applicationCode = async () => void await call();
    assert.match((await failure(applicationCode())).stack!, /applicationCode/, String(call));
  }
});
