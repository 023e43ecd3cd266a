// The recent history of each replica server, for its page in the dashboard. Times are passed in. Points are kept as rows of
// numbers, about 50 KiB per server, because objects would take hundreds of megabytes for a thousand servers.

import type { ShardWork } from "../../../src/schema/messages/load_rpc.ts";
import { type LoadPair, percentileMs, secondsBetween } from "../../cluster/load_rates.ts";
import type { ServerNumbers } from "./load_history.ts";

/** When points are merged, these become their average. */
const AVERAGED = [
  "readsPerSecond",
  "writesPerSecond",
  "cpu",
  "memoryBytes",
  "engineBytes",
  "logBytes",
  "backlogBytes",
  "stalledMsPerSecond",
  "writeAmplification",
  "cacheHitRate",
] as const;
/** These become their maximum. */
const LATENCIES = [
  "readP50Ms",
  "readP99Ms",
  "writeP50Ms",
  "writeP99Ms",
  "syncP50Ms",
  "syncP99Ms",
] as const;
const FIELDS = [...AVERAGED, ...LATENCIES];

/** The state of a server at a time in Unix milliseconds. A value is null if there was nothing to measure. */
export type ServerPoint =
  & { readonly at: number }
  & Readonly<Record<typeof FIELDS[number], number | null>>;

const RECENT_MS = 600_000;
const RECENT_POINTS = 300;
const STEP_MS = 240_000;
const STEPS = 86_400_000 / STEP_MS;
/** Below this, the rounding of the engine's figures would dominate the ratio. */
const AMPLIFICATION_BYTES_MIN = 4 * 1024 * 1024;

/** What the shards of one server did between their last two reports. */
export class ServerWork {
  #bounds: readonly number[] = [];
  /** Counts per second, by latency bucket. */
  readonly #rates = { reads: [] as number[], writes: [] as number[], syncs: [] as number[] };
  readonly #perSecond = { stalledMs: 0, cacheHits: 0, cacheMisses: 0 };
  readonly #totals = { backlogBytes: 0, inputBytes: 0, tableBytes: 0 };

  /** Ignores a shard that has restarted, or whose version does not report its work. */
  add(pair: LoadPair): void {
    const [before, after, seconds] = [pair.before?.work, pair.after.work, secondsBetween(pair)];
    if (before === undefined || after === undefined || seconds === 0) return;
    this.#bounds = pair.after.bounds;
    for (const [name, rates] of entriesOf(this.#rates)) {
      for (const [i, count] of after[name].entries()) {
        rates[i] = (rates[i] ?? 0) + Math.max(0, count - (before[name][i] ?? 0)) / seconds;
      }
    }
    for (const [name] of entriesOf(this.#perSecond)) {
      this.#perSecond[name] += Math.max(0, after[name] - before[name]) / seconds;
    }
    for (const [name] of entriesOf(this.#totals)) this.#totals[name] += after[name];
  }

  pointAt(at: number, { cpu, memoryBytes, engineBytes, logBytes }: ServerNumbers): ServerPoint {
    const { reads, writes, syncs } = this.#rates;
    const { stalledMs, cacheHits, cacheMisses } = this.#perSecond;
    const { backlogBytes, inputBytes, tableBytes } = this.#totals;
    const known = (value: number): number | null => this.#bounds.length === 0 ? null : value;
    const sum = (rates: readonly number[]): number => rates.reduce((all, one) => all + one, 0);
    const latency = (counts: readonly number[], share: number): number | null =>
      percentileMs({ bounds: this.#bounds, counts }, share);
    const hasTables = tableBytes > 0 && inputBytes >= AMPLIFICATION_BYTES_MIN;
    return {
      at,
      readsPerSecond: known(sum(reads)),
      writesPerSecond: known(sum(writes)),
      cpu,
      memoryBytes,
      engineBytes,
      logBytes,
      backlogBytes: known(backlogBytes),
      stalledMsPerSecond: known(stalledMs),
      writeAmplification: hasTables ? tableBytes / inputBytes : null,
      cacheHitRate: cacheHits + cacheMisses > 0 ? cacheHits / (cacheHits + cacheMisses) : null,
      readP50Ms: latency(reads, 0.5),
      readP99Ms: latency(reads, 0.99),
      writeP50Ms: latency(writes, 0.5),
      writeP99Ms: latency(writes, 0.99),
      syncP50Ms: latency(syncs, 0.5),
      syncP99Ms: latency(syncs, 0.99),
    };
  }
}

function entriesOf<T extends Partial<Record<keyof ShardWork, unknown>>>(
  object: T,
): [keyof T, T[keyof T]][] {
  return Object.entries(object) as [keyof T, T[keyof T]][];
}

/** The newest points, up to a fixed number. */
class PointRing {
  readonly #times: Float64Array;
  readonly #values: Float32Array;
  #added = 0;

  constructor(capacity: number) {
    this.#times = new Float64Array(capacity);
    this.#values = new Float32Array(capacity * FIELDS.length);
  }

  /** 0 if it is empty. */
  get lastAt(): number {
    return this.#times[(this.#added - 1) % this.#times.length] ?? 0;
  }

  add(point: ServerPoint): void {
    const slot = this.#added++ % this.#times.length;
    this.#times[slot] = point.at;
    this.#values.set(FIELDS.map((name) => point[name] ?? NaN), slot * FIELDS.length);
  }

  /** Oldest first. */
  since(from: number): ServerPoint[] {
    const points: ServerPoint[] = [];
    for (let i = Math.max(0, this.#added - this.#times.length); i < this.#added; i++) {
      const slot = i % this.#times.length;
      const at = this.#times[slot]!;
      if (at < from) continue;
      const values = FIELDS.map((name, field) => {
        const value = this.#values[slot * FIELDS.length + field]!;
        return [name, Number.isNaN(value) ? null : value];
      });
      points.push({ at, ...Object.fromEntries(values) });
    }
    return points;
  }
}

function merged(points: readonly ServerPoint[]): ServerPoint {
  const values = FIELDS.map((name, i) => {
    const known = points.map((point) => point[name]).filter((value) => value !== null);
    if (known.length === 0) return [name, null];
    const sum = known.reduce((all, one) => all + one);
    return [name, i < AVERAGED.length ? sum / known.length : Math.max(...known)];
  });
  return { at: points.at(-1)!.at, ...Object.fromEntries(values) };
}

/** Every point of the last minutes, and one for each step of the last day. */
export class ServerHistory {
  readonly #recent = new PointRing(RECENT_POINTS);
  readonly #day = new PointRing(STEPS);
  #latest: ServerPoint | undefined;

  get latest(): ServerPoint | undefined {
    return this.#latest;
  }

  add(point: ServerPoint): void {
    const step = Math.floor(this.#recent.lastAt / STEP_MS);
    if (this.#latest !== undefined && step !== Math.floor(point.at / STEP_MS)) {
      this.#day.add(merged(this.#recent.since(step * STEP_MS)));
    }
    this.#recent.add(this.#latest = point);
  }

  /** Oldest first. @param from Unix milliseconds */
  since(from: number): ServerPoint[] {
    const recent = this.#recent.since(Math.max(from, this.#recent.lastAt - RECENT_MS));
    const older = this.#day.since(from).filter(({ at }) => at < (recent[0]?.at ?? Infinity));
    return [...older, ...recent];
  }
}
