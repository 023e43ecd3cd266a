// The second round of a snapshot read. A cluster would hide the case, because its sweeper soon turns an expiry into a mutation.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { Scope } from "../../../../src/client/transactions/scope.ts";
import { Reader } from "../../../../src/client/transactions/snapshot.ts";

Deno.test("A snapshot is discarded if a row expires between its rounds, although no mutation touched it", async () => {
  const row = { value: utf8("v"), expireTs: 100 };
  const queries = ["a", "b"].map((name) => {
    return {
      table: { name, resolver: { map: {} } },
      hashKey: utf8("h"),
      sortKeys: [EMPTY],
      ranges: [],
    };
  });
  for (const hasExpired of [false, true]) {
    const askPrimary = (_key, _spec, { since }) => {
      const rows = [hasExpired && since > 0 ? undefined : row];
      const result = { rows, applied: 5, isSame: true };
      return Promise.resolve({ result, server: "r1", within: { moves: 0, tableId: 1 } });
    };
    const reader = new Reader(
      { askPrimary, takesBatches: () => false },
      new Scope({ now: () => 0 }, 1000),
    );
    assert.equal(await reader.trySnapshot(queries) === undefined, hasExpired);
  }
});
