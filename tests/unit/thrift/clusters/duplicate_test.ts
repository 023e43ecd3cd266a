// What a cluster of Apache Pegasus ships, as rows with their versions, and what it is told: never what ends its process.

import assert from "node:assert/strict";
import { EMPTY, fromHex, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { errorTable } from "../../../support/error_table.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { ThriftReader } from "../../../../src/thrift/binary.ts";
import { DUPLICATE } from "../../../../src/thrift/clusters/duplicate.ts";
import type { Asked } from "../../../../src/thrift/message.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { readBody } from "../../../../src/schema/mutation_body.ts";
import { encodeTombstone, encodeValue } from "../../../../src/schema/value_format.ts";
import { written } from "../../../support/original_client.ts";
import { DUPLICATE_REQUEST, type DuplicateEntry } from "../../../support/original_sender.ts";
import {
  DUPLICATED,
  DUPLICATED_ALONE,
  DUPLICATED_INCR,
  DUPLICATED_NOTHING,
  DUPLICATED_US,
} from "../duplicated.ts";

const ASKED: Asked = {
  tableId: 2,
  partitionIndex: 3,
  isBackup: false,
  isCpp: true,
  memo: undefined,
};
const BY = { server: "127.0.0.1:34801", packed: () => 0n };

function read(bytes: Uint8Array): ReturnType<typeof DUPLICATE.read> {
  const from = new ThriftReader(bytes);
  const request = DUPLICATE.read(from, ASKED);
  assert.equal(from.at, bytes.length, "Not all of the request was read");
  return request;
}

/** Keys and stored values of a request, as hexadecimal digits. */
function rowsOf({ rows }: ReturnType<typeof read>): [key: string, value: string][] {
  const found: [string, string][] = [];
  const isBody = readBody(rows, {
    session: () => assert.fail("A session"),
    put: (key, value) => found.push([toHex(key), toHex(value)]),
    remove: () => assert.fail("A physical delete"),
  });
  assert.ok(isBody);
  return found;
}

function row(hashKey: string, sortKey: string, value: Uint8Array): [string, string] {
  return [toHex(encodeKey(utf8(hashKey), utf8(sortKey))), toHex(value)];
}

Deno.test("Thrift duplicate: recorded writes are rows with the versions of their cluster", () => {
  const request = read(fromHex(DUPLICATED)!);
  const [first, second] = [DUPLICATED_US, DUPLICATED_US + 1];
  assert.deepEqual(rowsOf(request), [
    row("h", "s", encodeValue(utf8("v"), 10, first, 2)),
    row("h", "tt", encodeTombstone(first, 2)),
    row("m", "1", encodeValue(utf8("x"), 0, second, 2)),
    row("m", "2", encodeValue(utf8("y"), 0, second, 2)),
    row("m", "3", encodeTombstone(second, 2)),
    row("c", "k", encodeTombstone(second, 2)),
  ]);
  const { partition, cluster, isExact, isChosen } = request;
  assert.deepEqual([partition, cluster, isExact, isChosen], [partitionId(2, 3), 2, false, false]);
});

Deno.test("Thrift duplicate: a server before 2.3 ships one write in a message", () => {
  const value = encodeValue(utf8("v"), 10, DUPLICATED_US, 2);
  assert.deepEqual(rowsOf(read(fromHex(DUPLICATED_ALONE)!)), [row("h", "s", value)]);
});

Deno.test("Thrift duplicate: recorded messages without rows, and with a write that cannot be repeated", () => {
  const nothing = read(fromHex(DUPLICATED_NOTHING)!);
  assert.deepEqual([rowsOf(nothing), nothing.problem], [[], ""]);
  const incr = DUPLICATE.read(new ThriftReader(fromHex(DUPLICATED_INCR)!), ASKED);
  // What can be read is there, for an operator who gives the rest up.
  assert.deepEqual([rowsOf(incr).length, incr.unread.length, incr.cluster], [1, 1, 2]);
  assert.match(incr.problem, /^"RPC_RRDB_RRDB_INCR" is not an idempotent write$/);
});

/** The status in the answer to a failure; `undefined`: the frame tells it. */
function statusOf(code: number): number | undefined {
  const bytes = written((to) => {
    if (DUPLICATE.writeError(to, code, "why", ASKED, BY)) to.stop();
  });
  if (bytes.length === 0) return undefined;
  const from = new ThriftReader(bytes);
  assert.equal(from.field(), 1);
  const status = from.i32();
  assert.equal(from.field(), 2);
  assert.equal(from.text(), "why");
  return status;
}

Deno.test("Thrift duplicate: no failure is told as what ends the sender's process, or as done", () => {
  for (const { code } of errorTable()) {
    if (code !== Err.OK) assert.ok([undefined, 10].includes(statusOf(code)), String(code));
  }
  // Those that no other server mends say why.
  for (const code of [Err.INVALID_ARGUMENT, Err.INVALID_DATA]) assert.equal(statusOf(code), 10);
  // An open outcome is answered, for the sender may repeat everything.
  assert.notEqual(DUPLICATE.isWrite, true);
});

Deno.test("Thrift duplicate: what is no write goes on as it came, with the reason", () => {
  const raw = fromHex("0c0000000000020000" + "00")!;
  const good: DuplicateEntry = {
    timestamp: DUPLICATED_US,
    task_code: "RPC_RRDB_RRDB_REMOVE",
    raw_message: raw,
    cluster_id: 2,
    verify_timetag: true,
  };
  const bytesOf = (entry: DuplicateEntry) =>
    written((to) => DUPLICATE_REQUEST.write(to, { entries: [good, entry] }));
  assert.equal(rowsOf(read(bytesOf({ ...good, timestamp: DUPLICATED_US + 1 }))).length, 2);
  const longKey = "0c0001" + "0c0001" + "0000ffff" + "61".repeat(0xffff) +
    "0f0002" + "0c" + "00000001" + "00000000" + "00" + "00";
  const bad: [Partial<DuplicateEntry>, RegExp][] = [
    [{ task_code: "RPC_RRDB_RRDB_INCR" }, /"RPC_RRDB_RRDB_INCR" is not an idempotent write/],
    [{ task_code: "" }, /"" is not an idempotent write/],
    [{ raw_message: EMPTY }, /truncated/],
    [{ raw_message: utf8("garbage") }, /no arguments/],
    [{ timestamp: -5 }, /at -5 is not a valid row version/],
    [{ cluster_id: 0 }, /of cluster 0 /],
    [{ cluster_id: 200 }, /of cluster 200 /],
    [
      { task_code: "RPC_RRDB_RRDB_MULTI_REMOVE", raw_message: fromHex(longKey)! },
      /A hash key of 65535 bytes/,
    ],
  ];
  for (const [fields, reason] of bad) {
    const request = read(bytesOf({ ...good, ...fields }));
    assert.match(request.problem, reason);
    assert.deepEqual([rowsOf(request).length, request.cluster], [1, 2]);
    const { task, message, reason: why } = request.unread[0]!;
    const { task_code, raw_message } = { ...good, ...fields };
    assert.deepEqual([task, message, why], [task_code, raw_message, request.problem]);
  }
  // Cut off, in the list of entries.
  const cut = DUPLICATE.read(new ThriftReader(bytesOf(good).subarray(0, 30)), ASKED);
  assert.match(cut.problem, /20 bytes, 4 are left/);
});
