// From the counters of engines and gateways to the points that the dashboard draws.

import assert from "node:assert/strict";
import { PackedLoad } from "../../../../../roles/cluster/packed_load.ts";
import { Gateways } from "../../../../../roles/meta/watch/gateways.ts";
import { ServerHistory, ServerWork } from "../../../../../roles/meta/watch/server_history.ts";
import { EngineWatch } from "../../../../../roles/replica/shard/engine_watch.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { MetricRegistry } from "../../../../../src/observe/metric.ts";
import { METRICS } from "../../../../../src/observe/metrics.ts";
import { NO_ACTIVITY } from "../../../../../storage/engine/engine.ts";

const MIB = 1024 * 1024;
const NUMBERS = { cpu: 0.5, memoryBytes: 8, engineBytes: 4, logBytes: 2 };
const IDLE = { reads: [], writes: [], syncs: [], ...NO_ACTIVITY };

function answer(at, work, incarnation = 1) {
  const rest = { partitions: [], operations: [], latencies: [], cpuMs: 0 };
  return { at, incarnation, bounds: [0.001, 0.1], work: work && { ...IDLE, ...work }, ...rest };
}

function pointOf(...pairs) {
  const work = new ServerWork();
  for (const [before, after] of pairs) work.add({ before: new PackedLoad(before), after });
  return work.pointAt(1, NUMBERS);
}

Deno.test("a point adds up the shards of a server", () => {
  const busy = {
    ...{ reads: [30, 0], syncs: [0, 2], stalledMs: 1100, cacheHits: 6, cacheMisses: 2 },
    ...{ backlogBytes: 7, inputBytes: 4 * MIB, tableBytes: 12 * MIB },
  };
  const pair = [answer(0, { reads: [10, 0], stalledMs: 100 }), answer(2000, busy)];
  const point = pointOf(pair, pair);
  assert.deepEqual(
    [point.readsPerSecond, point.stalledMsPerSecond, point.backlogBytes, point.writeP99Ms],
    [20, 1000, 14, null],
  );
  assert.deepEqual([point.writeAmplification, point.cacheHitRate], [3, 0.75]);
  assert.deepEqual([point.readP50Ms, Math.round(point.syncP99Ms)], [0.5, 99]);
});

Deno.test("a restarted shard and one of an earlier version have no rates", () => {
  for (const pair of [[answer(0, {}), answer(9, { stalledMs: 5 }, 2)], [answer(0), answer(9)]]) {
    const { stalledMsPerSecond, readsPerSecond, cpu } = pointOf(pair);
    assert.deepEqual([stalledMsPerSecond, readsPerSecond, cpu], [null, null, 0.5]);
  }
});

Deno.test("a server's history keeps a day, with average rates and the worst latencies", () => {
  const [history, start, day] = [new ServerHistory(), 1.2e12, 86_400_000];
  const base = pointOf([answer(0, {}), answer(1, {})]);
  const end = start + day + 3_600_000;
  for (let at = start, i = 0; at <= end; at += 30_000, i++) {
    history.add({ ...base, at, readsPerSecond: i % 2 * 10, syncP99Ms: i % 2 ? 50 : null });
  }
  assert.equal(history.since(end - 60_000).length, 3);
  const points = history.since(0);
  assert.ok(points.length < 400 && Math.abs(end - day - points[0].at) < 300_000);
  assert.ok(points.every(({ at }, i) => i === 0 || at > points[i - 1].at));
  const [{ readsPerSecond, syncP99Ms, readP99Ms }] = points;
  assert.deepEqual([readsPerSecond, syncP99Ms, readP99Ms], [5, 50, null]);
});

Deno.test("engine totals survive a reopened replica, and an idle engine is not read", async () => {
  const registry = new MetricRegistry(METRICS);
  let calls = 0;
  const engineWith = (state) => ({
    state,
    activity: () => (calls++, { ...NO_ACTIVITY, ...state }),
  });
  let engine = engineWith({ inputBytes: 10, stalledMs: 500, backlogBytes: 3 });
  const watch = new EngineWatch(registry.live.engine, {
    engineOf: () => engine,
    readsOf: () => 0,
    tableName: () => "t",
  });
  const sample = (decree) =>
    watch.sample([{
      ...{ partition: partitionId(1, 0), lastPrepared: decree },
      ...{ committed: decree, applied: decree, durable: 0 },
    }]);
  assert.equal(sample(1).backlogBytes, 3);
  engine.state.backlogBytes = 0;
  assert.equal(sample(1).backlogBytes, 0, "a compaction finishes without any request");
  engine = engineWith({ inputBytes: 4 });
  assert.deepEqual(sample(2), { ...NO_ACTIVITY, inputBytes: 14, stalledMs: 500 });
  assert.deepEqual([sample(2).inputBytes, calls], [14, 3]);
  assert.match(await registry.text(), /write_stall_seconds_total\{table="t"\} 0\.5/);
  watch.sample([]);
  assert.doesNotMatch(await registry.text(), /table="t"/);
});

Deno.test("gateways have rates from their second report, and their list is bounded", () => {
  let now = 0;
  const gateways = new Gateways(() => now);
  const report = (commands, address = "a:1") => {
    now += 2000;
    gateways.report("h", false, { address, connections: 1, commands, errors: commands / 10 });
    return gateways.list().map((one) => [one.commandsPerSecond, one.errorsPerSecond]);
  };
  assert.deepEqual([100, 300, 10].flatMap((count) => report(count)), [
    [null, null],
    [100, 10],
    [null, null],
  ]);
  now += 400_000;
  assert.deepEqual(gateways.list(), []);
  for (let i = 0; i < 5000; i++) {
    gateways.report("h", false, { address: `a:${i}`, connections: 0, commands: 0, errors: 0 });
  }
  assert.equal(gateways.list().length, 4096);
});
