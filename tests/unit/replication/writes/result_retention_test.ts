// Retries of writes whose results do not fit into the session window: docs/internals/replication.md §16.

import assert from "node:assert/strict";
import { fromHex, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { SessionWindow } from "../../../../src/replication/window/session_window.ts";
import {
  RESULT_RETENTION_MS,
  ResultRetention,
} from "../../../../src/replication/writes/result_retention.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { isResultRow } from "../../../../src/schema/result_rows.ts";
import { seeded } from "../../../support/seed.ts";
import { formed, SETTINGS } from "../group.ts";
import { opsIn } from "../../../support/batch_ops.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const MIB = 1 << 20;
const op = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 };

function start(resultBytes, settings = {}) {
  const group = formed({ ...SETTINGS, sessionResultsMax: 1000, ...settings });
  for (const member of group.members.values()) member.resultBytes = resultBytes;
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open").decree;
  const incr = (to, sequence, answeredBelow = 0) => {
    group.replies.clear();
    const request = { token: "w", op, session, sequence, answeredBelow, bytes: 20 };
    group.step(to, { kind: "write", request });
    group.run();
    const { error, result } = group.reply("w");
    return error === Err.OK ? [parseInt(result), result.length] : error;
  };
  const rows = (name) =>
    [...group.member(name).rows.keys()].map(fromHex).filter(isResultRow).length;
  return { group, incr, rows };
}

for (const [count, bytes] of [[2, 5 * MIB], [300, 16_000]]) {
  Deno.test(`Retries get ${count} results of ${bytes} bytes after a failover`, () => {
    const { group, incr } = start(bytes);
    for (let i = 1; i <= count; i++) incr("A", i);
    group.crash("A");
    group.failOver("A", "B");
    for (let i = 1; i <= count; i++, group.now++) assert.deepEqual(incr("B", i), [i, bytes]);
    assert.equal(group.row("B", "n"), String(count));
    assert(group.core("B").sessionBytes < 2.2 * MIB);
  });
}

Deno.test("Retries that arrive together load a bounded number of bytes", () => {
  const { group, incr } = start(5 * MIB);
  const first = incr("A", 1);
  assert.deepEqual([incr("A", 1), incr("A", 1)], [first, Err.TRY_AGAIN]);
  group.now++;
  assert.deepEqual(incr("A", 1), first);
});

Deno.test("Result rows are deleted when confirmed or old, and the write is never applied again", () => {
  const { group, incr, rows } = start(100, { storesAllResults: true });
  for (let i = 1; i <= 5; i++) incr("A", i, i);
  group.pass(1000);
  assert.deepEqual([..."ABC"].map(rows), [1, 1, 1]);
  group.pass(RESULT_RETENTION_MS);
  assert.deepEqual(incr("A", 5), [5, 100]);
  group.pass(RESULT_RETENTION_MS + 1000);
  assert.deepEqual([..."ABC"].map(rows), [0, 0, 0]);
  assert.equal(incr("A", 5), Err.SESSION_EXPIRED);
  assert.equal(group.row("A", "n"), "5");
});

Deno.test("Results in flight count against the share, and no row is leaked by evictions or images", () => {
  const random = seeded("result rows");
  const window = new SessionWindow(3, 12);
  const retention = new ResultRetention(window, () => 500);
  const [rows, inFlight, sessions] = [new Set(), [], []];
  let [decree, written] = [0, 0];
  const form = (records) => {
    const batch = new WriteBatch();
    retention.complete(++decree, records, batch);
    const ops = opsIn(batch);
    for (const { key, value } of ops) {
      if (value === undefined) assert(rows.delete(String(key)));
      else written += rows.add(String(key)).size > 0;
    }
    inFlight.push([decree, encodeBody(records, ops)]);
  };
  const apply = () => {
    for (const mutation of inFlight.splice(0)) window.apply(...mutation);
    assert(window.resultBytes <= 500);
    window.load(window.image(), 0);
  };
  for (let i = 1; i <= 500; i++) {
    const record = { session: i, sequence: 0, answeredBelow: 0, error: Err.OK, fingerprint: 1 };
    if (i === 1 || random.chance(0.1)) sessions.push(i);
    else {
      const session = random.pick(sessions.slice(-4));
      const answeredBelow = random.chance(0.2) ? i : 0;
      Object.assign(record, { session, sequence: i, answeredBelow, result: new Uint8Array(200) });
    }
    form([record]);
    if (random.chance(0.2)) apply();
  }
  apply();
  retention.tick(0);
  retention.tick(RESULT_RETENTION_MS);
  form([]);
  apply();
  assert(written > 100);
  assert.deepEqual([rows.size, retention.hasGarbage], [0, false]);
});
