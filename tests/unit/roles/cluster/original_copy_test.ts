// A copy from a cluster of Apache Pegasus that does not go on: it waits for a while, and says why.

import assert from "node:assert/strict";
import { copyTable, patiently } from "../../../../roles/cluster/original_copy.ts";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";

Deno.test("A refusal that lasts is told with its reason, and a final one ends the copy", async () => {
  const stop = new AbortController();
  let calls = 0;
  const told: string[] = [];
  const refused = patiently(stop.signal, () => {
    calls++;
    return Promise.reject(new StoreError(Err.TRY_AGAIN, "no leader"));
  }, ({ detail }) => {
    told.push(detail);
    stop.abort();
  });
  assert.equal(await refused, undefined);
  assert.deepEqual(told, ["no leader"]);
  assert.ok(calls > 1, "A server that is restarted is no news");

  const final = () => Promise.reject(new StoreError(Err.INVALID_ARGUMENT, "never"));
  const quiet = () => assert.fail("There is nothing to wait for");
  await assert.rejects(patiently(new AbortController().signal, final, quiet), /never/);
});

Deno.test("An interrupted copy does not record rows that it has not written", async () => {
  const stop = new AbortController();
  const recorded = [];
  const copying = {
    take: () => ({ index: 0, after: EMPTY }),
    leave() {},
    stored: (...progress) => recorded.push(progress),
  };
  const rows = [{ key: utf8("\0\x01hs"), value: utf8("v"), expireTs: 0 }];
  const takeRows = () => {
    stop.abort();
    return Promise.reject(new StoreError(Err.TRY_AGAIN, "no leader"));
  };
  await copyTable(copying, {
    source: { scan: () => Promise.resolve({ rows, isLast: true }) },
    target: { takeRows },
    ...{ signal: stop.signal, width: 1, batchRows: 10, rowsPerSecond: Infinity },
    ...{ onProgress() {}, onWait() {} },
  });
  assert.deepEqual([stop.signal.aborted, recorded], [true, []]);
});
