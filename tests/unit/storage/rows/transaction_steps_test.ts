// A partition logs a lock only if every member could read it as the next primary.

import assert from "node:assert/strict";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { Version } from "../../../../src/schema/cluster_version.ts";
import { precheckStep } from "../../../../storage/rows/transaction_steps.ts";

Deno.test("a lock beyond the base limits needs all members to be upgraded", () => {
  const verdict = (count, bytes, version) => {
    const changes = Array(count).fill({ sortKey: EMPTY, value: new Uint8Array(bytes) });
    const parts = [{ hashKey: Uint8Array.of(1), checks: [], reads: [], changes }];
    return precheckStep({ kind: "lock", parts }, { lowestVersion: () => version });
  };
  assert.equal(verdict(100_000, 0, Version.REDIS_FORMATS), undefined);
  for (const [count, bytes] of [[100_001, 0], [25, 1024 * 1024]]) {
    assert.equal(verdict(count, bytes, Version.REDIS_FORMATS), Err.OPERATION_DISABLED);
    assert.equal(verdict(count, bytes, Version.LARGE_SCRIPTS), undefined);
  }
});
