// Clients of Apache Pegasus against real servers: every data operation in every framing, scans that are
// left open, sizes at the limits, tables that slow down or deny requests. What they write our own client reads.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import {
  decodeKey,
  encodeKey,
  partitionIndexOf,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../src/schema/key_format.ts";
import { WRITE_BYTES_MAX } from "../../src/schema/messages/write_size.ts";
import { secondsSince2016 } from "../../src/schema/value_format.ts";
import {
  type Answer,
  type MessageName,
  OriginalTable,
  type RequestOf,
} from "../support/original_client.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const NOT_FOUND = 1;
const INVALID_ARGUMENT = 4;
const INCOMPLETE = 7;
const TRY_AGAIN = 13;

function key(hashKey: string, sortKey: string): Uint8Array {
  return encodeKey(utf8(hashKey), utf8(sortKey));
}

function kv(sortKey: string, value: Uint8Array) {
  return { key: utf8(sortKey), value, expire_ts_seconds: undefined };
}

/** The response of a request that was served. */
function served<T>({ frame, response }: Answer<T>): T {
  assert.equal(frame, "ERR_OK");
  return response;
}

/** Serves a call and gives the response with its error, which must be as expected. */
async function call<Name extends MessageName>(
  table: OriginalTable,
  name: Name,
  hashKey: string,
  request: RequestOf<Name>,
  error = 0,
) {
  const response = served(await table.call(name, hashKey, request));
  assert.equal((response as { readonly error: number }).error, error, `${name} ${hashKey}`);
  return response;
}

async function singleRows(table: OriginalTable): Promise<void> {
  const row = key("h", "s");
  const later = secondsSince2016(Date.now()) + 1000;
  await call(table, "GET", "h", row, NOT_FOUND);
  await call(table, "TTL", "h", row, NOT_FOUND);
  const put = await call(table, "PUT", "h", {
    key: row,
    value: utf8("v"),
    expire_ts_seconds: later,
  });
  assert.ok(put.decree > 0n);
  assert.equal(put.app_id, table.tableId);
  assert.equal(fromUtf8((await call(table, "GET", "h", row)).value), "v");
  const { ttl_seconds } = await call(table, "TTL", "h", row);
  assert.ok(ttl_seconds > 900 && ttl_seconds <= 1000, String(ttl_seconds));
  await call(table, "INCR", "h", { key: row, increment: 1n }, INVALID_ARGUMENT);
  await call(table, "REMOVE", "h", row);
  await call(table, "GET", "h", row, NOT_FOUND);

  const counter = key("h", "n");
  assert.equal((await call(table, "INCR", "h", { key: counter, increment: 5n })).new_value, 5n);
  assert.equal((await call(table, "INCR", "h", { key: counter, increment: -7n })).new_value, -2n);
  const octal = key("h", "octal");
  await call(table, "PUT", "h", { key: octal, value: utf8("010") });
  assert.equal((await call(table, "INCR", "h", { key: octal, increment: 1n })).new_value, 9n);
  await call(table, "REMOVE", "h", octal);
  assert.equal((await call(table, "TTL", "h", counter)).ttl_seconds, -1);
}

async function rowsOfOneKey(table: OriginalTable): Promise<void> {
  const hash_key = utf8("m");
  const kvs = ["", "1", "2", "3"].map((name) => kv(name, utf8(`v${name}`)));
  await call(table, "MULTI_PUT", "m", { hash_key, kvs, expire_ts_seconds: 0 });
  assert.equal((await call(table, "SORTKEY_COUNT", "m", hash_key)).count, 4n);
  const names = (response: { readonly kvs: readonly { readonly key: Uint8Array }[] }) =>
    response.kvs.map(({ key }) => fromUtf8(key));

  const range = { hash_key, start_inclusive: true };
  assert.deepEqual(names(await call(table, "MULTI_GET", "m", range)), ["", "1", "2", "3"]);
  const part = await call(table, "MULTI_GET", "m", { ...range, max_kv_count: 3 }, INCOMPLETE);
  assert.deepEqual(names(part), ["", "1", "2"]);
  const last = { ...range, max_kv_count: 1, reverse: true, no_value: true };
  assert.deepEqual((await call(table, "MULTI_GET", "m", last, INCOMPLETE)).kvs, [
    kv("3", EMPTY),
  ]);
  const wanted = { hash_key, sort_keys: ["2", "missing", "1"].map(utf8) };
  assert.deepEqual(names(await call(table, "MULTI_GET", "m", wanted)), ["2", "1"]);

  const keys = [{ hash_key, sort_key: utf8("1") }, { hash_key, sort_key: utf8("missing") }];
  assert.deepEqual((await call(table, "BATCH_GET", "m", { keys })).data, [
    { hash_key, sort_key: utf8("1"), value: utf8("v1") },
  ]);
  const gone = { hash_key, sort_keys: ["1", "missing"].map(utf8) };
  assert.equal((await call(table, "MULTI_REMOVE", "m", gone)).count, 2n);
  assert.equal((await call(table, "SORTKEY_COUNT", "m", hash_key)).count, 3n);
  await call(table, "MULTI_PUT", "m", { hash_key, kvs: [] }, INVALID_ARGUMENT);
}

/** More rows that do not pass the filter than a server looks at for one request: the one behind them is found. */
async function farRow(table: OriginalTable): Promise<void> {
  const hash_key = utf8("far");
  const names = Array.from({ length: 7000 }, (_, i) => String(10_000 + i));
  const kvs = [...names, "last!"].map((name) => kv(name, EMPTY));
  await call(table, "MULTI_PUT", "far", { hash_key, kvs });
  for (const [filter, found] of [["!", ["last!"]], ["?", []]] as const) {
    const passing = { sort_key_filter_type: 3, sort_key_filter_pattern: utf8(filter) };
    const { kvs } = await call(table, "MULTI_GET", "far", { hash_key, ...passing });
    assert.deepEqual(kvs.map(({ key }) => fromUtf8(key)), found);
  }
  const sort_keys = [...names, "last!"].map(utf8);
  await call(table, "MULTI_REMOVE", "far", { hash_key, sort_keys });
}

async function conditions(table: OriginalTable): Promise<void> {
  const check = { hash_key: utf8("c"), check_sort_key: utf8("s"), return_check_value: true };
  const notExist = { ...check, check_type: 1, set_value: utf8("first") };
  const first = await call(table, "CHECK_AND_SET", "c", notExist);
  assert.deepEqual([first.check_value_returned, first.check_value_exist], [true, false]);
  const second = await call(table, "CHECK_AND_SET", "c", notExist, TRY_AGAIN);
  assert.equal(fromUtf8(second.check_value), "first");
  const mutate_list = [
    { operation: 0, sort_key: utf8("t"), value: utf8("w"), set_expire_ts_seconds: 0 },
    { operation: 1, sort_key: utf8("s"), value: EMPTY, set_expire_ts_seconds: 0 },
  ];
  const equal = { ...check, check_type: 10, check_operand: utf8("first"), mutate_list };
  await call(table, "CHECK_AND_MUTATE", "c", equal);
  await call(table, "GET", "c", key("c", "s"), NOT_FOUND);
  assert.equal(fromUtf8((await call(table, "GET", "c", key("c", "t"))).value), "w");
  await call(table, "CHECK_AND_MUTATE", "c", equal, TRY_AGAIN);
}

/** All rows of a table as its own client reads them, and as the original clients do: from the last partition down. */
async function scans(table: OriginalTable, cluster: Cluster, name: string): Promise<void> {
  const ours = new Set<string>();
  for await (const { hashKey, sortKey } of cluster.table(name).fullScan()) {
    ours.add(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`);
  }
  assert.ok(ours.size >= 5);
  const all = { start_key: USER_KEYS_START, stop_key: USER_KEYS_END, start_inclusive: true };
  const theirs = new Set<string>();
  let counted = 0;
  for (let index = table.partitionCount - 1; index >= 0; index--) {
    let batch = served(await table.callAt("GET_SCANNER", index, { ...all, batch_size: 1 }));
    for (;;) {
      assert.equal(batch.error, 0);
      assert.ok(batch.kvs.length <= 1);
      for (const kv of batch.kvs) {
        const { hashKey, sortKey } = decodeKey(kv.key)!;
        theirs.add(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`);
      }
      if (batch.context_id < 0n) break;
      batch = served(await table.callAt("SCAN", index, { context_id: batch.context_id }));
    }
    const counting = { ...all, only_return_count: true };
    const count = served(await table.callAt("GET_SCANNER", index, counting));
    assert.deepEqual([count.context_id, count.kvs], [-1n, []]);
    counted += count.kv_count!;
  }
  assert.deepEqual(theirs, ours);
  assert.equal(counted, ours.size);
}

/** A scan that was given up is lost, and giving it up is never answered: the client would end the connection. */
async function scansLeftOpen(table: OriginalTable): Promise<void> {
  const index = partitionIndexOf(utf8("m"), EMPTY, table.partitionCount);
  const open = async () => {
    const range = { start_key: key("m", ""), start_inclusive: true, batch_size: 1 };
    const { context_id } = served(await table.callAt("GET_SCANNER", index, range));
    assert.ok(context_id > 0n);
    return context_id;
  };
  const [left, cleared] = [await open(), await open()];
  const clearing = table.callAt("CLEAR_SCANNER", index, cleared);
  clearing.catch(() => {}); // The connection ends with it.
  const lost = served(await table.callAt("SCAN", index, { context_id: cleared }));
  assert.deepEqual([lost.error, lost.kvs, lost.context_id], [NOT_FOUND, [], -1n]);
  assert.equal(table.clientOf(index).unanswered, 1);
  const next = served(await table.callAt("SCAN", index, { context_id: left }));
  assert.deepEqual([next.error, next.kvs.length], [0, 1]);
  // Its name was good for one batch.
  const again = served(await table.callAt("SCAN", index, { context_id: left }));
  assert.equal(again.error, NOT_FOUND);
}

async function sizes(table: OriginalTable): Promise<void> {
  const row = key("big", "s");
  const most = new Uint8Array(WRITE_BYTES_MAX - "bigs".length).fill(7);
  await call(table, "PUT", "big", { key: row, value: most });
  assert.deepEqual((await call(table, "GET", "big", row)).value, most);
  const above = new Uint8Array(most.length + 1);
  const refused = await table.call("PUT", "big", { key: row, value: above });
  assert.equal(refused.frame, "ERR_INVALID_DATA");
  const hash_key = utf8("big");
  const kvs = [kv("a", above)];
  assert.equal((await table.call("MULTI_PUT", "big", { hash_key, kvs })).frame, "ERR_INVALID_DATA");
  assert.deepEqual((await call(table, "GET", "big", row)).value, most);

  // More than one answer holds.
  for (let i = 0; i < 9; i++) {
    await call(table, "PUT", "big", { key: key("big", `t${i}`), value: most.subarray(1) });
  }
  const range = { hash_key, start_inclusive: true };
  const part = await call(table, "MULTI_GET", "big", range, INCOMPLETE);
  assert.equal(part.kvs.length, 9);
  const start_sortkey = part.kvs.at(-1)!.key;
  assert.equal((await call(table, "MULTI_GET", "big", { hash_key, start_sortkey })).kvs.length, 1);
}

/** Changes a table and waits until a request is answered by the frame with this error. */
async function refusedWith(
  error: string,
  ask: () => Promise<Answer<unknown>>,
): Promise<void> {
  let frame = "";
  const isSo = async () => (frame = (await ask()).frame) === error;
  await waitFor(() => `${frame} instead of ${error}`, isSo);
}

async function limitsOfTables(cluster: TestCluster, client: Cluster): Promise<void> {
  const meta = cluster.metas[0]!;
  const { admin } = client;
  await admin.createTable("slow", { partitionCount: 2 });
  await cluster.waitForTable("slow", 3);
  const table = await OriginalTable.open(meta, "slow", 1);
  const write = () => table.call("PUT", "h", { key: key("h", "s"), value: utf8("v") });
  await refusedWith("ERR_OK", write);

  await admin.updateEnvs("slow", { set: { "replica.write_throttling": "1*reject*10" } });
  await refusedWith("ERR_BUSY", write);
  await admin.updateEnvs("slow", { set: { "replica.deny_client_request": "reconfig*write" } });
  await refusedWith("ERR_INVALID_STATE", write);
  served(await table.call("GET", "h", key("h", "s")));
  await table.close();
}

async function deniedInSilence(cluster: TestCluster, client: Cluster): Promise<void> {
  const { admin } = client;
  await admin.updateEnvs("slow", { set: { "replica.deny_client_request": "timeout*write" } });
  const table = await OriginalTable.open(cluster.metas[0]!, "slow", 0);
  const index = partitionIndexOf(utf8("h"), EMPTY, table.partitionCount);
  const connection = table.clientOf(index);
  const isSilent = async () => {
    table.call("REMOVE", "h", key("h", "s")).catch(() => {}); // The connection ends with it.
    // Answers come in order here: what is not there now was left out.
    served(await table.call("GET", "h", key("h", "s")));
    return connection.unanswered > 0;
  };
  await waitFor(isSilent);
  await table.close();
}

Deno.test("Clients of Apache Pegasus read and write what ours do", async () => {
  await withCluster({ replicas: 3, settings: { thrift: true } }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas });
    try {
      for (const framed of [0, 1, "RDSN"] as const) {
        const name = `original${framed}`;
        await cluster.createTable(name, 4, 3);
        const table = await OriginalTable.open(cluster.metas[0]!, name, framed);
        await singleRows(table);
        await rowsOfOneKey(table);
        await farRow(table);
        await conditions(table);
        await scans(table, client, name);
        await scansLeftOpen(table);
        await sizes(table);
        await table.close();
      }
      await limitsOfTables(cluster, client);
      await deniedInSilence(cluster, client);
    } finally {
      await client.close();
    }
  });
});
