// The figures of the fault benchmark, and their Markdown table.

import { FAULTS } from "./faults.ts";
import type { Target } from "./scene.ts";
import type { Sample } from "./load.ts";

/** A store has this long to route around a fault before its settled latency is measured. */
const SETTLE_MS = 15_000;
/** Longer than a write takes on the slow disk. */
const PAUSED_MS = 1500;
const GAP_MS = 500;

/** The measured period, in milliseconds of `performance.now()`. */
export interface Period {
  readonly start: number;
  readonly faultEnd: number;
  readonly end: number;
}

export interface Figures {
  readonly requests: number;
  readonly failed: number;
  readonly seconds: number;
  /** Seconds in which a request failed, or whose P99 was above the objective. */
  readonly badSeconds: number;
  /** The longest period in which some write was waiting that failed or took more than 1.5 s. */
  readonly writePauseMs: number;
  /** `null` if more than 1% of the requests failed. */
  readonly p99Ms: number | null;
  /** The same for the writes from the 15th second to the end of the fault; absent if it was shorter. */
  readonly settledWriteP99Ms?: number | null;
}

/** One fault in one store. */
export type Result =
  & { readonly fault: string; readonly target: Target }
  & (
    | Figures & { readonly evidence: string; readonly violations: readonly string[] }
    | { readonly error: string }
  );

/** A failed request counts as infinitely slow. */
function p99(samples: readonly Sample[]): number | null {
  const sorted = Float64Array.from(samples, (one) => one.failed ? Infinity : one.latencyMs).sort();
  const value = sorted[Math.ceil(0.99 * sorted.length) - 1]!;
  return Number.isFinite(value) ? Math.round(10 * value) / 10 : null;
}

function writePauseMs(samples: readonly Sample[]): number {
  const paused = samples.filter((one) => one.isWrite && (one.failed || one.latencyMs > PAUSED_MS));
  let [start, end, longest] = [0, -Infinity, 0];
  for (const { scheduledAt, latencyMs } of paused.sort((a, b) => a.scheduledAt - b.scheduledAt)) {
    // Writes that are refused at once do not overlap.
    if (scheduledAt > end + GAP_MS) start = scheduledAt;
    end = Math.max(end, scheduledAt + latencyMs);
    longest = Math.max(longest, end - start);
  }
  return Math.round(longest);
}

export function figuresOf(all: readonly Sample[], period: Period, objectiveMs: number): Figures {
  const between = (from: number, to: number) =>
    all.filter(({ scheduledAt }) => scheduledAt >= from && scheduledAt < to);
  const samples = between(period.start, period.end);
  const seconds = Map.groupBy(
    samples,
    (one) => Math.floor((one.scheduledAt - period.start) / 1000),
  );
  const isBad = (second: Sample[]) =>
    second.some((one) => one.failed) || p99(second)! > objectiveMs;
  const settled = between(period.start + SETTLE_MS, period.faultEnd).filter((one) => one.isWrite);
  return {
    requests: samples.length,
    failed: samples.filter((one) => one.failed).length,
    seconds: seconds.size,
    badSeconds: [...seconds.values()].filter(isBad).length,
    writePauseMs: writePauseMs(samples),
    p99Ms: p99(samples),
    ...(settled.length === 0 ? {} : { settledWriteP99Ms: p99(settled) }),
  };
}

function storeName({ fault, target }: Result): string {
  if (target === "pegasus") return target;
  // Such a fault has no single victim.
  return FAULTS[fault]!.targets === undefined ? target.replace("-", ", ") : "etcd";
}

export function markdownTable(results: readonly Result[], objectiveMs: number): string {
  const latency = (ms: number | null | undefined) =>
    ms === undefined ? "-" : ms === null ? "failed" : ms.toFixed(ms < 100 ? 1 : 0);
  const cellsOf = (result: Result) =>
    "error" in result ? ["", "", "", "", "", "did not finish"] : [
      `${result.failed} of ${result.requests}`,
      `${result.badSeconds} of ${result.seconds}`,
      (result.writePauseMs / 1000).toFixed(1),
      latency(result.p99Ms),
      latency(result.settledWriteP99Ms),
      result.violations.length === 0 ? "correct" : `${result.violations.length} violations`,
    ];
  const rows = [
    [
      ...["Fault", "Store", "Failed requests", `Seconds above ${objectiveMs} ms`],
      ...["Write pause, s", "P99, ms", "Write P99 after 15 s, ms", "History"],
    ],
    ["---", "---", "--:", "--:", "--:", "--:", "--:", "---"],
    ...results.map((result, i) => [
      results[i - 1]?.fault === result.fault ? "" : FAULTS[result.fault]!.title,
      storeName(result),
      ...cellsOf(result),
    ]),
  ];
  return rows.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
