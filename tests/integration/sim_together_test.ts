// A handful of seeds of clusters in which everything happens at once; `deno task sim --world together` runs as many as there is time for.

import assert from "node:assert/strict";
import type { Found, SimCluster } from "../sim/together/cluster.ts";
import { Ledger } from "../sim/together/ledger.ts";
import { runTogether } from "../sim/together/world.ts";

/** One cluster that restores tables, and two that share one: what the first seeds do not reach others do. */
const WANTED = ["judged.restore", "judged.shared"];
const SEEDS_MAX = 30;

const results = new Map();

/** Tests share the first run of a seed. */
function runOnce(seed) {
  if (!results.has(seed)) results.set(seed, runTogether({ seed }));
  return results.get(seed);
}

Deno.test("sim: each row is where its program was told that it is", async () => {
  const missing = new Set(WANTED);
  const seeds = Array.from({ length: SEEDS_MAX }, (_, i) => `together-${i + 1}`);
  for (const seed of seeds) {
    const { failure, writes, coverage } = await runOnce(seed);
    assert.equal(failure, undefined, `seed ${seed}: ${failure}`);
    assert.ok(writes > 0);
    for (const name of WANTED) if (coverage.get(name) > 0) missing.delete(name);
    if (missing.size === 0) return;
  }
  assert.fail(`Not reached: ${[...missing]}`);
});

Deno.test("sim: transactions show no impossible state beside expiry, scans and restores", async () => {
  const missing = new Set([
    "bank.exact.restored",
    "isolation.move",
    "isolation.scan",
    "isolation.snapshot",
  ]);
  for (let number = 1; missing.size > 0; number++) {
    assert.ok(number <= SEEDS_MAX, `Not reached: ${[...missing]}`);
    const seed = `together-${number}`;
    const { failure, coverage } = await runTogether({ seed, transactionsOnly: true });
    assert.equal(failure, undefined, `seed ${seed}: ${failure}`);
    for (const name of missing) if (coverage.get(name) > 0) missing.delete(name);
  }
});

Deno.test("sim: equal seeds of everything at once give equal runs", async () => {
  const seed = "together-1";
  const [first, second] = [await runOnce(seed), await runTogether({ seed })];
  assert.equal(first.events, second.events);
  assert.deepEqual(first.coverage.entries(), second.coverage.entries());
});

Deno.test("sim: what a forced switch leaves of a load is no fault, and everything else that differs is", () => {
  const key = "load 1767225630552 0";
  const names = { now: new Map(), limitedSince: () => Infinity };
  const judge = (
    { master = 1, unlogged = [key], isForced = true }: {
      readonly master?: number;
      readonly unlogged?: readonly string[];
      readonly isForced?: boolean;
    },
  ) => {
    const clusters = [1, 2].map((id) => ({ id, names, mastersOf: () => [master] }));
    const copies = [
      { rows: new Map(), unlogged: new Set() },
      { rows: new Map([[key, key]]), unlogged: new Set(unlogged) },
    ];
    return new Ledger().problemOfShared(
      clusters as unknown as SimCluster[],
      copies as unknown as Found[],
      !isForced,
    );
  };
  const problem = { differs: key, values: [undefined, key] };
  assert.equal(judge({}), undefined);
  assert.deepEqual(judge({ master: 2 }), problem, "the master writes it again");
  assert.deepEqual(judge({ unlogged: [] }), problem, "it is in the log, and was not shipped");
  assert.deepEqual(judge({ isForced: false }), problem, "loads end before a planned switch");
});
