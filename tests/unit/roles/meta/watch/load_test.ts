// Rates out of sums, partitions that stand out, and shares of successful probes.

import assert from "node:assert/strict";
import {
  countsOf,
  latenciesOf,
  percentileMs,
  requestRate,
} from "../../../../../roles/cluster/load_rates.ts";
import { type LoadAnswer, PackedLoad } from "../../../../../roles/cluster/packed_load.ts";
import { PartitionRates } from "../../../../../roles/cluster/partition_rates.ts";
import { registerLoad } from "../../../../../roles/replica/shard/load_handlers.ts";
import { RequestMetrics } from "../../../../../roles/server/request_metrics.ts";
import { Availability } from "../../../../../roles/meta/watch/prober.ts";
import { HotspotWatch } from "../../../../../roles/meta/watch/hotspots.ts";
import { NO_ACTIVITY } from "../../../../../storage/engine/engine.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import type { Prng } from "../../../../../src/base/prng.ts";
import { openMetrics } from "../../../../../src/observe/metrics.ts";
import type { RpcServer } from "../../../../../src/rpc/contract.ts";
import { Get } from "../../../../../src/schema/messages/client_rpc.ts";
import { ReplicaLoad } from "../../../../../src/schema/messages/load_rpc.ts";
import { seeded } from "../../../../support/seed.ts";

function answer(at: number, gets: number, puts: number, incarnation = 1): LoadAnswer {
  const load = {
    ...{ status: "primary" as const, ballot: 1, committed: 1, applied: 1, durable: 1 },
    ...{ lastPrepared: 1, bytes: 10, writeBytes: puts * 100, readBytes: gets * 50 },
    ...{ writeUnits: puts, readUnits: gets, errors: 0 },
  };
  return {
    ...{ at, incarnation, shard: 0, residentBytes: 1, heapBytes: 1, cpuMs: 1 },
    ...{ logBytes: 5, logFailed: false, diskFull: false },
    operations: ["get", "put"],
    partitions: [0, 1].map((index) => ({
      ...load,
      partition: partitionId(1, index),
      requests: [gets, puts],
    })),
    bounds: [0.001, 0.01],
    latencies: [{ tableId: 1, operation: "get", counts: [gets, gets, 0] }],
  };
}

/** Two answers of one shard. */
function pairOf(before: LoadAnswer | undefined, after: LoadAnswer) {
  return { before: before === undefined ? undefined : new PackedLoad(before), after };
}

Deno.test("rates are differences of two answers of one start, summed over servers", () => {
  const pair = pairOf(answer(1000, 10, 0), answer(3000, 210, 40));
  const other = pairOf(answer(5000, 0, 0), answer(6000, 5, 0));
  const restarted = pairOf(answer(1000, 10, 0, 1), answer(3000, 999, 0, 2));
  const young = pairOf(undefined, answer(3000, 999, 0));
  const rates = PartitionRates.of([pair, other, restarted, young]);
  const first = rates.get(partitionId(1, 0))!;
  assert.deepEqual([...first.operations], [["get", 105], ["put", 20]]);
  assert.deepEqual([first.readUnits, first.writeUnits, first.writeBytes], [105, 20, 2000]);
  const table = rates.sumOf(1);
  assert.deepEqual([requestRate(table, "read"), requestRate(table, "write")], [210, 40]);
  assert.deepEqual([...rates.tables], [1]);
  assert.deepEqual([...rates.ofTable(1)].map(([partition]) => partition), [
    ...[partitionId(1, 0), partitionId(1, 1)],
  ]);
  assert.deepEqual(rates.requestsOf(1, "write").slice(0, 3), new Float64Array([20, 20, NaN]));
  assert.equal(rates.get(partitionId(2, 0)), undefined);
  const latency = countsOf(latenciesOf([pair]), "read", 1);
  assert.deepEqual(countsOf(latenciesOf([pair]), "write"), { bounds: [0.001, 0.01], counts: [] });
  assert.deepEqual(countsOf(latenciesOf([pair, pair]), "read").counts, [400, 400, 0]);
  assert.deepEqual(latency, { bounds: [0.001, 0.01], counts: [200, 200, 0] });
  assert.equal(percentileMs(latency, 0.25), 0.5);
  assert.ok(Math.abs(percentileMs(latency, 0.75)! - 5.5) < 1e-9);
  assert.equal(percentileMs({ bounds: [1], counts: [0, 0] }, 0.5), null);
});

Deno.test("rates count what has grown, in whatever order a shard tells its partitions", () => {
  const loaded = (at: number, gets: readonly (readonly [index: number, gets: number])[]) => {
    const { partitions: [load], ...rest } = answer(at, 0, 0);
    const partitions = gets.map(([index, count]) => ({
      ...{ ...load!, partition: partitionId(1, index), requests: [count, 0], readUnits: count },
    }));
    return { ...rest, partitions };
  };
  const before = new PackedLoad(loaded(1000, [[0, 5], [70, 100], [3, 30]]));
  assert.deepEqual([...before.led()], [0, 70, 3].map((index) => partitionId(1, index)));
  // Partition 0 has left, 9 has come, and the count of 3 began anew.
  const after = loaded(2000, [[3, 10], [9, 7], [70, 150]]);
  const told = (rates: PartitionRates) =>
    [...rates.ofTable(1)].map(([partition, { operations, readUnits }]) => [
      ...[partition - partitionId(1, 0), operations.get("get"), readUnits],
    ]);
  const rates = PartitionRates.of([{ before, after }]);
  assert.deepEqual(told(rates), [[3, undefined, 0], [9, 7, 7], [70, 50, 50]]);
  // What is told next takes the place of that, in the same memory.
  before.renew(after);
  const next = loaded(3000, [[9, 8], [70, 150]]);
  assert.deepEqual(told(PartitionRates.of([{ before, after: next }])), [
    ...[[9, 1, 1], [70, undefined, 0]],
  ]);
  assert.deepEqual([...before.led()], [3, 9, 70].map((index) => partitionId(1, index)));
});

Deno.test("latencies of a table that a shard did not have before are no part of what happened since", () => {
  const without = { ...answer(1000, 0, 0), partitions: [], latencies: [] };
  const back = pairOf(without, answer(3000, 999, 0));
  assert.deepEqual(countsOf(latenciesOf([back]), "read", 1).counts, []);
  const first = pairOf({ ...answer(1000, 0, 0), latencies: [] }, answer(3000, 7, 0));
  assert.deepEqual(countsOf(latenciesOf([first]), "read", 1).counts, [7, 7, 0]);
});

Deno.test("a partition that leaves a server and comes back has the load of since then", () => {
  let mono = 0;
  const clock = { now: () => ({ mono, wall: mono }) };
  const requests = new RequestMetrics(openMetrics().live.requests);
  const tableName = () => "users";
  requests.tableName = tableName;
  const partition = partitionId(1, 3);
  const state = { ballot: 1, committed: 1, applied: 1, durable: 1, lastPrepared: 1, bytes: 10 };
  const more = {
    maxPrepared: 1,
    disk: "",
    mutationBallot: 1,
    restarted: false,
    foreignRows: false,
    splitProblem: "",
    count: 0,
  };
  const report = { partition, status: "primary" as const, ...state, ...more };
  let isHere = true;
  const handlers = new Map<unknown, (request: unknown, call: unknown) => void>();
  const server = {
    handle: (rpc: unknown, handler: (request: unknown, call: unknown) => void) => {
      handlers.set(rpc, handler);
    },
  } as unknown as RpcServer;
  registerLoad(server, {
    ...{ clock, incarnation: 1, shard: 0, requests, tableName },
    holds: () => isHere,
    reports: () => isHere ? [report] : [],
    log: { bytes: 0, poisoned: false },
    isFull: () => false,
    syncs: { counts: [] },
    engines: { sample: () => NO_ACTIVITY },
    gateway: () => undefined,
  });
  const ask = (times: number) => {
    for (let i = 0; i < times; i++) requests.started(Get, { partition }, 10);
  };
  let before: LoadAnswer | undefined;
  const look = () => {
    mono += 1000;
    let after: LoadAnswer | undefined;
    handlers.get(ReplicaLoad)!({}, { reply: (told: LoadAnswer) => after = told });
    const rates = PartitionRates.of([pairOf(before, after!)]).get(partition);
    before = after;
    return rates === undefined ? 0 : requestRate(rates, "read");
  };
  look();
  ask(5000);
  assert.equal(look(), 5000);
  isHere = false;
  assert.equal(look(), 0);
  isHere = true;
  ask(3);
  assert.equal(look(), 3);
});

const SETTINGS = { hotspotScore: 3, hotspotRateMin: 100, hotspotLooks: 3 };

/** Rates of 8 partitions around 1000 with noise; the first one has `hot`. */
function rates(prng: Prng, hot: number) {
  return Float64Array.from(
    { length: 8 },
    (_, index) => index === 0 ? hot : 900 + prng.below(200),
  );
}

Deno.test("a partition is hot after it stood out several times, and only while it does", () => {
  for (let seed = 1; seed < 20; seed++) {
    const prng = seeded(seed);
    const watch = new HotspotWatch(1, "read", SETTINGS);
    for (let i = 0; i < 20; i++) assert.deepEqual(watch.look(rates(prng, 1000)), [], `${seed}`);
    assert.deepEqual(watch.look(rates(prng, 5000)), []);
    assert.deepEqual(watch.look(rates(prng, 5000)), []);
    const [hot] = watch.look(rates(prng, 5000));
    assert.ok(hot!.partition === partitionId(1, 0) && hot!.score > 10 && hot!.looks === 3);
    assert.deepEqual(watch.look(rates(prng, 1000)), []);
    assert.deepEqual(watch.look(rates(prng, 5000)), [], "it begins anew");
  }
});

Deno.test("little traffic and a single partition are never hot", () => {
  const watch = new HotspotWatch(1, "write", { ...SETTINGS, hotspotLooks: 1 });
  assert.deepEqual(watch.look(new Float64Array([99, 0, NaN, 0])), []);
  const single = new HotspotWatch(1, "write", { ...SETTINGS, hotspotLooks: 1 });
  assert.deepEqual(single.look(new Float64Array([1e6, NaN])), []);
});

Deno.test("availability is the share of successful probes in the last minute, hour and day", () => {
  const seen = new Availability();
  const minute = 60_000;
  assert.equal(seen.share("day", 0), null);
  for (let i = 0; i < 10; i++) seen.add(false, 0);
  for (let at = 90 * minute; at < 120 * minute; at += 3000) seen.add(true, at);
  seen.add(false, 120 * minute);
  const now = 120 * minute + 1;
  assert.ok(Math.abs(seen.share("minute", now)! - 20 / 21) < 0.001);
  assert.ok(Math.abs(seen.share("hour", now)! - 600 / 601) < 0.001);
  assert.ok(Math.abs(seen.share("day", now)! - 600 / 611) < 0.001);
  assert.equal(seen.share("minute", now + 3 * minute), null);
});
