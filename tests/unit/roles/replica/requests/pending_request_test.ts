// Which ranges a request loads after an evaluation has found them missing.

import assert from "node:assert/strict";
import { MissingRows } from "../../../../../roles/replica/requests/pending_request.ts";

/** Takes and returns ranges as `[from, to, count, reverse]`. */
async function loaded(...ranges) {
  const missing = new MissingRows();
  for (const [from, to, count, reverse] of ranges) {
    missing.want({ from: Uint8Array.of(from), to: Uint8Array.of(to), count, reverse });
  }
  const loads = [];
  const load = ({ from, to, count, reverse }) => {
    loads.push([from[0], to[0], count, reverse]);
    return { bytes: 0, release() {} };
  };
  await missing.load({ kept: { load } });
  return loads;
}

Deno.test("Of growing ranges with the same start, only the longest is loaded", async () => {
  assert.deepEqual(await loaded([1, 2, 110, false], [1, 3, 100, false]), [[1, 3, 110, false]]);
  assert.deepEqual(await loaded([2, 3, 100, true], [1, 3, 100, true]), [[1, 3, 100, true]]);
});

Deno.test("Ranges that do not cover each other are loaded separately", async () => {
  const first = [2, 5, 1000, false];
  const others = [[1, 5, 1000, false], [2, 4, 1000, false], [2, 9, 100, false], [2, 5, 1000, true]];
  for (const other of others) assert.deepEqual(await loaded(first, other), [first, other]);
});

Deno.test("Overlapping ranges that are read to their ends are loaded as one", async () => {
  const whole = ([from, to]) => [from, to, 100_001, false];
  const ranges = [[3, 5], [2, 4], [5, 6], [3, 4], [8, 9]];
  assert.deepEqual(await loaded(...ranges.map(whole)), [[2, 6], [8, 9]].map(whole));
});

Deno.test("Rows that serve several ranges count once toward the memory limit", async () => {
  const refusalWith = (identityOf) => {
    const missing = new MissingRows();
    for (const i of [1, 3]) {
      missing.want({ from: Uint8Array.of(i), to: Uint8Array.of(i + 1), count: 1 });
    }
    return missing.load({ kept: { load: () => ({ identity: identityOf(), bytes: 40e6 }) } });
  };
  const shared = {};
  assert.equal(await refusalWith(() => shared), undefined);
  assert.match((await refusalWith(() => ({}))).detail, /bytes of rows at once/);
});
