// Adds up the activity of a shard's storage engines, for metrics and for the meta leader. The totals only grow, although an
// engine's own counters restart when its replica is opened again. docs/reference/monitoring.md, "Storage engine".

import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import type { Metrics } from "../../../src/observe/metrics.ts";
import type { ReplicaReport } from "../../../src/schema/types.ts";
import { type Database, type EngineActivity, NO_ACTIVITY } from "../../../storage/engine/engine.ts";
import type { TableName } from "../../server/request_metrics.ts";

type Engine = Pick<Database, "activity">;

/** What the watch reads. */
export interface EngineSource {
  /** `undefined` if the replica is closed. */
  readonly engineOf: (partition: PartitionId) => Engine | undefined;
  /** A number that grows with every read of the partition. */
  readonly readsOf: (partition: PartitionId) => number;
  readonly tableName: TableName;
}

interface Sample {
  readonly activity: EngineActivity;
  /** The sum of the replica's decrees and reads, or NaN if the engine had unfinished work. */
  readonly progress: number;
}

/** Samples engines on demand. */
export class EngineWatch {
  readonly #metrics: Metrics["engine"];
  readonly #source: EngineSource;
  readonly #samples = new WeakMap<Engine, Sample>();
  #stalledMs = 0;

  constructor(metrics: Metrics["engine"], source: EngineSource) {
    this.#metrics = metrics;
    this.#source = source;
  }

  /** Updates the metrics, and returns the totals in whole numbers. An engine that has been idle since the last call is not read. */
  sample(reports: readonly ReplicaReport[]): EngineActivity {
    const { backlogBytes: backlogs, stallSeconds, cacheLookups, ...metrics } = this.#metrics;
    const [input, written] = [metrics.inputBytes.child(), metrics.writtenBytes.child()];
    const [hits, misses] = [cacheLookups.child("hit"), cacheLookups.child("miss")];
    const tables = new Map<string, { backlogBytes: number; stalledMs: number }>();
    for (const report of reports) {
      const name = this.#source.tableName(tableOf(report.partition)) ?? "unknown";
      const table = tables.get(name) ?? { backlogBytes: 0, stalledMs: 0 };
      tables.set(name, table);
      const [before, now] = this.#read(report);
      const grown = (field: keyof EngineActivity): number =>
        Math.max(0, now[field] - before[field]);
      table.backlogBytes += now.backlogBytes;
      table.stalledMs += grown("stalledMs");
      input.add(grown("inputBytes"));
      written.add(grown("tableBytes"));
      hits.add(grown("cacheHits"));
      misses.add(grown("cacheMisses"));
    }
    let backlogBytes = 0;
    for (const family of [backlogs, stallSeconds]) family.keep(([name]) => tables.has(name!));
    for (const [name, table] of tables) {
      backlogs.child(name).set(table.backlogBytes);
      stallSeconds.child(name).add(table.stalledMs / 1000);
      backlogBytes += table.backlogBytes;
      this.#stalledMs += table.stalledMs;
    }
    return {
      backlogBytes: Math.round(backlogBytes),
      inputBytes: Math.round(input.value),
      tableBytes: Math.round(written.value),
      cacheHits: hits.value,
      cacheMisses: misses.value,
      stalledMs: Math.round(this.#stalledMs),
    };
  }

  #read(report: ReplicaReport): readonly [before: EngineActivity, now: EngineActivity] {
    const { partition, lastPrepared, committed, applied, durable } = report;
    const engine = this.#source.engineOf(partition);
    if (engine === undefined) return [NO_ACTIVITY, NO_ACTIVITY];
    const last = this.#samples.get(engine);
    const progress = lastPrepared + committed + applied + durable + this.#source.readsOf(partition);
    if (last?.progress === progress) return [last.activity, last.activity];
    const [before, activity] = [last?.activity ?? NO_ACTIVITY, engine.activity?.() ?? NO_ACTIVITY];
    const isBusy = applied < committed || activity.backlogBytes > 0 ||
      activity.stalledMs > before.stalledMs;
    this.#samples.set(engine, { activity, progress: isBusy ? NaN : progress });
    return [before, activity];
  }
}
