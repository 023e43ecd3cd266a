// The shards of a server share the memory for the threads of restores and bulk loads.

import assert from "node:assert/strict";
import { PartAdmission } from "../../../../../../roles/replica/services/bulk_load/part_admission.ts";
import { sleep } from "../../../../../../src/base/async.ts";
import { virtualTest } from "../../../../../support/virtual_time.ts";

function shardsWith(count, freeMebibytes) {
  const counter = new SharedArrayBuffer(4);
  return Array.from(
    { length: count },
    () => new PartAdmission(() => freeMebibytes * 2 ** 20, counter),
  );
}

const { signal } = new AbortController();

virtualTest(
  "Eight shards run as many parts as the free memory covers, and at least one",
  async () => {
    for (const [free, expected] of [[-20, 1], [111, 1], [112, 2], [300, 5], [4000, 8]]) {
      let [running, peak] = [0, 0];
      const work = async () => {
        peak = Math.max(peak, ++running);
        await sleep(1000);
        running--;
      };
      await Promise.all(shardsWith(8, free).map((shard) => shard.run(signal, () => {}, work)));
      assert.equal(peak, expected, `${free} MiB are free`);
    }
  },
);

virtualTest(
  "A shard with many parts takes turns with another one, which reports its wait",
  async () => {
    const [order, waits] = [[], [0, 0]];
    await Promise.all(
      shardsWith(2, 50).map(async (shard, i) => {
        for (let part = 0; part < 3; part++) {
          await shard.run(signal, () => waits[i]++, () => (order.push(i), sleep(1030)));
        }
      }),
    );
    assert.deepEqual(order, [0, 1, 0, 1, 0, 1]);
    assert.ok(waits[1] > 0);
  },
);

virtualTest(
  "An aborted part frees its place once, and one that is aborted while it waits never runs",
  async () => {
    const [shard] = shardsWith(1, 50);
    const [hung, waiting] = [new AbortController(), new AbortController()];
    const started = [];
    const run = (name, signal, ms) =>
      shard.run(signal, () => {}, () => (started.push(name), sleep(ms)));
    const first = run("hung", hung.signal, 10_000);
    const refused = assert.rejects(run("waiting", waiting.signal, 0), { name: "AbortError" });
    await sleep(1000);
    waiting.abort();
    hung.abort();
    const others = [run("second", signal, 20_000), run("third", signal, 0)];
    await Promise.all([first, refused, sleep(15_000)]);
    assert.deepEqual(started, ["hung", "second"]);
    await Promise.all(others);
  },
);
