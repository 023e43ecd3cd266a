// `deno task bench:steady --records N`: reads of whole records, beside Kvrocks in alternating rounds.
// docs/reference/benchmarks.md, "Records".

import assert from "node:assert/strict";
import { Values } from "../../../roles/tools/bench/row_layout.ts";
import { Prng } from "../../../src/base/prng.ts";
import { FaultyDisk } from "../../support/faults/faulty_disk.ts";
import { cpuUs } from "../cpu_time.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { catchUp } from "./phases.ts";
import { FIELDS, ROW_BYTES, withRecordStores } from "./record_stores.ts";

const ROUNDS = 2;
const HOT_KEYS = 1000;
/** For so many records, there is one timeline and one Redis key of each type. */
const SPARSE = 10;
const values = new Values(ROW_BYTES);
const random = new Prng("records");

/** Scatters the keys, and puts the kinds next to each other, so that the rarer kinds are as cold as the records. */
const keyOf = (kind, i) => (Math.imul(i, 2654435761) >>> 0).toString(16).padStart(8, "0") + kind;
const length = async (reply) => (await reply).length;
const update = (store, key) => store.write(key, ["f3"]).then(() => 10);

/** Each has a title, its kind of key, the expected result and the operation. */
export const READS = {
  one: ["One row", "r", 1, (store, key) => store.one(key)],
  all: ["All ten rows", "r", 10, (store, key) => store.all(key)],
  last: ["The last three", "r", 3, (store, key) => store.last(key)],
  named: ["Ten named rows", "r", 10, (store, key) => store.named(key)],
  count: ["Count", "r", 10, (store, key) => store.count(key)],
  absent: ["An absent key", "x", 0, (store, key) => store.all(key)],
  timeline: ["Timeline, all rows", "t", 10, (store, key) => store.all(key)],
  newest: ["Timeline, last three", "t", 3, (store, key) => store.last(key)],
  hgetall: ["`HGETALL`", "h", 20, ({ send }, key) => length(send("HGETALL", key))],
  zrange: ["`ZRANGE`", "z", 10, ({ send }, key) => length(send("ZRANGE", key, "0", "-1"))],
  lrange: ["`LRANGE`", "l", 10, ({ send }, key) => length(send("LRANGE", key, "0", "-1"))],
  updates: [
    "All rows, 20% updates",
    "r",
    10,
    (store, key) => random.chance(0.2) ? update(store, key) : store.all(key),
  ],
};

const concurrently = (count, run) => Promise.all(Array.from({ length: count }, run));

/** Each tenth of the load adds one row to every timeline, so their rows are in different files. */
async function fill(store, records, signal) {
  const sparse = records / SPARSE;
  const write = store.load ?? store.write;
  let next = 0;
  await concurrently(64, async () => {
    for (let i; (i = next++) < records; signal.throwIfAborted()) {
      if (i % sparse === 0) console.error(`Loaded ${i} of ${records} records`);
      await write(keyOf("r", i), FIELDS);
      await write(keyOf("t", i % sparse), [FIELDS[Math.floor(i / sparse)]]);
      if (i % SPARSE > 0) continue;
      const add = (command, kind, words) =>
        store.send(command, keyOf(kind, i / SPARSE), ...FIELDS.flatMap(words));
      await add("HSET", "h", (field) => [field, values.next()]);
      await add("ZADD", "z", (_, score) => [`${score}`, values.next().with(0, score)]);
      await add("RPUSH", "l", () => [values.next()]);
    }
  });
  await catchUp(store, signal);
}

/** Runs an operation on both stores in turn, after a shorter round to warm up. */
async function compare(stores, [, kind, expected, run], keys, { seconds, signal }) {
  const totals = stores.map(() => ({ rate: 0, cpuUs: 0 }));
  for (let round = 0; round <= ROUNDS; round++) {
    for (const [i, store] of stores.entries()) {
      const [start, cpuBefore] = [performance.now(), cpuUs(store.pids())];
      const end = start + 1000 * seconds / (round === 0 ? 2 : 1);
      let done = 0;
      await concurrently(32, async () => {
        for (; performance.now() < end; done++) {
          assert.equal(await run(store, keyOf(kind, random.below(keys))), expected);
        }
      });
      signal.throwIfAborted();
      if (round === 0) continue;
      totals[i].rate += 1000 * done / (performance.now() - start) / ROUNDS;
      totals[i].cpuUs += (cpuUs(store.pids()) - cpuBefore) / done / ROUNDS;
    }
  }
  return { pegasus: totals[0], kvrocks: totals[1], ratio: totals[0].rate / totals[1].rate };
}

function cellsOf({ pegasus, kvrocks, ratio }) {
  const rates = [pegasus, kvrocks].map(({ rate }) => Math.round(rate).toLocaleString("en-US"));
  return [rates.join(" / "), ratio.toFixed(2)];
}

export async function measureRecords(plan) {
  const { mebibytes, names, isJson, signal } = plan;
  const records = SPARSE * Math.ceil(plan.records / SPARSE);
  using disk = await FaultyDisk.create();
  for (const [name, value] of Object.entries(disk.env)) Deno.env.set(name, value);
  await withRecordStores(mebibytes, values, async (...stores) => {
    for (const store of stores) await fill(store, records, signal);
    if (!isJson) {
      printHeader(["Read"], ["Cold", "With 1 ms", "Hot"].flatMap((title) => [title, "Ratio"]));
    }
    for (const name of names) {
      const [title, kind] = READS[name];
      const keys = "rx".includes(kind) ? records : records / SPARSE;
      const cold = await compare(stores, READS[name], keys, plan);
      disk.inject("slowMisses", "*", 1000);
      const slow = await compare(stores, READS[name], keys, plan);
      disk.heal();
      const hot = await compare(stores, READS[name], Math.min(keys, HOT_KEYS), plan);
      if (isJson) console.log(JSON.stringify({ workload: name, cold, slow, hot }));
      else printRow(title, ...[cold, slow, hot].flatMap(cellsOf));
    }
  });
}
