// The comparison with an Apache Pegasus table, on two tables in memory.

import assert from "node:assert/strict";
import { compareTables, recheckLive } from "../../../../roles/cluster/original_comparison.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { decodeKey, encodeKey } from "../../../../src/schema/key_format.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";

const LATER = secondsSince2016(Date.now()) + 86_400;

function row(n: number, value = "v", expireTs = 0) {
  const key = encodeKey(utf8("h"), utf8(`${n}`.padStart(6, "0")));
  return { key, ...decodeKey(key), value: utf8(value), expireTs };
}

function options(there: unknown[], here: unknown[]) {
  return {
    source: { partitionCount: () => 1, scan: () => Promise.resolve({ rows: there, isLast: true }) },
    target: { fullScan: () => here },
    targetTable: () => ({ id: 1, count: 1 }),
    isWanted: () => true,
    width: 2,
    signal: new AbortController().signal,
    onProgress: () => {},
    recheck: (suspects) => Promise.resolve(suspects),
  };
}

Deno.test("comparison: values, presence and expiry times count, with slack for default_ttl", async () => {
  const there = [
    row(1),
    row(2),
    row(4, "v", LATER),
    row(5, "v", LATER),
    row(6, "v", LATER),
    row(7, "v", 5),
  ];
  const here = [row(1, "other"), row(3), row(4), row(5, "v", LATER + 3), row(6, "v", LATER + 1)];
  const { differing } = await compareTables(options(there, here));
  assert.deepEqual(differing.map(({ kind }) => kind), [
    "other",
    "missing",
    "extra",
    "other",
    "other",
  ]);
});

Deno.test("comparison: it starts again if another table has taken the name meanwhile", async () => {
  let id = 1;
  const target = { fullScan: () => id++ === 1 ? [row(1)] : [] };
  const targetTable = () => ({ id: Math.min(id, 2), count: 1 });
  const { differing } = await compareTables({ ...options([row(1)], []), target, targetTable });
  assert.deepEqual(differing.map(({ kind }) => kind), ["missing"]);
});

Deno.test("comparison: any number of rows in transit does not hide a difference behind them", async () => {
  const there = Array.from({ length: 10_500 }, (_, n) => row(n));
  const last = `${there.at(-1).key}`;
  const recheck = (suspects) => Promise.resolve(suspects.filter(({ key }) => `${key}` === last));
  const { rows, differing, isComplete } = await compareTables({ ...options(there, []), recheck });
  assert.deepEqual([rows, differing.length, isComplete], [10_500, 1, true]);
});

Deno.test("comparison: a row that is rewritten constantly differs only if its writes do not arrive", async () => {
  const results = await Promise.all([true, false].map((arrives) => {
    let version = 1;
    const pair = {
      source: { partitionCount: () => 1, row: () => row(1, `${version}`) },
      target: { scan: () => [row(1, `${arrives ? version - 1 : 0}`)] },
      signal: new AbortController().signal,
    };
    return recheckLive(pair, [{ key: row(1).key, kind: "other" }], () => version++);
  }));
  assert.deepEqual(results.map((rows) => rows.length), [0, 1]);
});
