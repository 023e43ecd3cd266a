// The history check and the figures of `deno task bench:faults`, with stores that are wrong on purpose.

import assert from "node:assert/strict";
import { Load } from "../bench/faults/load.ts";
import { figuresOf } from "../bench/faults/report.ts";
import type { Client } from "../bench/faults/system.ts";

/** Runs 300 requests against a map that applies each kind of write the given number of times. */
async function violationsOf(putTimes: number, incrementTimes: number): Promise<string> {
  const [values, counts] = [new Map<string, string>(), new Map<string, number>()];
  const stop = new AbortController();
  const client: Client = {
    get: async (key) => values.get(key),
    put: async (key, value) => {
      if (putTimes > 0) values.set(key, value);
      if (load.samples.length > 300) stop.abort();
    },
    increment: async (key) => void counts.set(key, (counts.get(key) ?? 0) + incrementTimes),
    count: async (key) => counts.get(key)!,
  };
  const load = new Load(client);
  await load.run(5000, stop.signal);
  return (await load.verify()).join("\n");
}

Deno.test("The fault benchmark finds lost and duplicated writes", async () => {
  assert.equal(await violationsOf(1, 1), "");
  assert.match(await violationsOf(0, 1), /^register \d+: violation/);
  assert.match(await violationsOf(1, 0), /writes lost/);
  assert.match(await violationsOf(1, 2), /writes duplicated/);
});

Deno.test("The fault benchmark counts a second as bad if a request in it is slow or fails", () => {
  const samples = Array.from({ length: 250 }, (_, i) => {
    return {
      scheduledAt: 100 * i,
      latencyMs: i === 25 ? 1900 : 2,
      isWrite: true,
      failed: i === 45,
    };
  });
  assert.deepEqual(figuresOf(samples, { start: 1000, faultEnd: 20_000, end: 22_000 }, 50), {
    ...{ requests: 210, failed: 1, seconds: 21, badSeconds: 2, p99Ms: 2, settledWriteP99Ms: 2 },
    writePauseMs: 2002,
  });
  assert.equal(figuresOf(samples, { start: 4000, faultEnd: 5000, end: 5000 }, 50).p99Ms, null);
});
