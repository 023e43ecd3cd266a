// The suite of benchmarks: what its verdicts say, and what it reads from servers. That it runs: tests/long.

import assert from "node:assert/strict";
import { atLeast, atMost, judge, paceOf, rate, time, wordsOf } from "../bench/suite/aims.ts";
import {
  isAlone,
  LEARNING,
  paceFor,
  READS,
  SCANS,
  SHARDS,
  sizeLines,
  UNSYNCED,
  WRITES,
  YCSB,
} from "../bench/suite/lines.ts";
import { between, parseSample, quantileOf, shareAbove, sumOf } from "../bench/suite/samples.ts";
import { figureTable, workloadTable } from "../bench/suite/table.ts";
import type { Report } from "../../roles/tools/bench/report.ts";
import { readBenchFlags } from "../../roles/tools/bench/flags.ts";

Deno.test("An aim counts as it stands, then at the machine's pace, and ratios know no pace", () => {
  const verdict = (...args: Parameters<typeof judge>) => judge(...args).verdict;
  assert.equal(verdict(rate(60_000, "op/s"), 60_000, 0.5), "held");
  assert.equal(verdict(rate(60_000, "op/s"), 59_999, 1), "missed");
  assert.equal(verdict(rate(60_000, "op/s"), 30_000, 0.5), "held at pace");
  assert.equal(verdict(rate(60_000, "op/s"), 29_999, 0.5), "missed");
  assert.equal(verdict(time(100, "us"), 100, 0.5), "held");
  assert.equal(verdict(time(100, "us"), 200, 0.5), "held at pace");
  assert.equal(verdict(time(100, "us"), 201, 0.5), "missed");
  assert.equal(verdict(atLeast(0.8, "x"), 0.79, 0.1), "missed");
  assert.equal(verdict(atMost(350, "MB"), 351, 0.1), "missed");
  assert.equal(verdict(atMost(350, "MB"), 350, 1), "held");
  assert.equal(verdict(atLeast(0.8, "x"), NaN, 1), "missed", "no number holds nothing");
});

Deno.test("A machine is never faster than the one the aims were set on, and unknown counts as it", () => {
  assert.deepEqual(paceOf({ many: 52_500, one: 40_000 }), { many: 0.5, one: 1 });
  assert.deepEqual(paceOf({ many: 0, one: 10_000 }), { many: 1, one: 0.5 });
});

Deno.test("A line has the machine's pace, and that of its peer where the disk sets it", () => {
  const machine = { many: 0.5, one: 0.8 };
  const line = (name: string) => [...READS, ...WRITES].find((each) => each.name === name)!;
  assert.equal(paceFor(line("set, 32 outstanding"), machine, 4000), 0.5);
  assert.equal(paceFor(line("get, 1 outstanding"), machine, 100), 0.8);
  assert.equal(paceFor(line("set, 1 outstanding"), machine, 946), 0.5);
  assert.equal(paceFor(line("set, 1 outstanding"), machine, 300), 1);
  assert.equal(paceFor(line("set, 1 outstanding"), machine, undefined), 0.8);
});

Deno.test("A scrape of a server is read, and one without memory is refused", () => {
  const text = [
    'pegasus_event_loop_delay_seconds_bucket{le="0.01"} 90',
    'pegasus_event_loop_delay_seconds_bucket{le="0.025"} 99',
    'pegasus_event_loop_delay_seconds_bucket{le="+Inf"} 100',
    "process_cpu_seconds_total 2.5",
    "process_resident_memory_bytes 90000000",
  ];
  const sample = parseSample(text.join("\n"));
  assert.deepEqual([sample.residentBytes, sample.cpuSeconds], [90_000_000, 2.5]);
  assert.deepEqual([...sample.delays], [[0.01, 90], [0.025, 99], [Infinity, 100]]);
  assert.throws(() => parseSample(text.slice(0, 4).join("\n")), /process_resident_memory_bytes/);
});

Deno.test("A quantile of delays is that of the time between two scrapes, over all servers", () => {
  const before = new Map([[0.01, 100], [0.02, 110], [Infinity, 110]]);
  const after = new Map([[0.01, 150], [0.02, 200], [Infinity, 210]]);
  const grown = between(before, after);
  assert.deepEqual([...grown], [[0.01, 50], [0.02, 90], [Infinity, 100]]);
  assert.equal(quantileOf(grown, 0.5), 0.01);
  assert.equal(quantileOf(grown, 0.7), 0.015);
  assert.equal(
    quantileOf(grown, 0.999),
    0.02,
    "above the last bound nothing is known but the bound",
  );
  assert.equal(quantileOf(sumOf([grown, grown]), 0.7), 0.015);
  assert.ok(Number.isNaN(quantileOf(new Map(), 0.5)));
  assert.equal(shareAbove(grown, 0.01), 0.5);
  assert.ok(Math.abs(shareAbove(grown, 0.02) - 0.1) < 1e-9);
  assert.ok(Number.isNaN(shareAbove(between(after, after), 0.01)), "of no looks");
  assert.throws(() => shareAbove(grown, 0.03), /No bucket ends at 0.03/);
});

Deno.test("Every line of the suite is one that the bench role takes", () => {
  const lines = [
    ...READS,
    ...WRITES,
    ...SCANS,
    ...YCSB,
    LEARNING,
    ...UNSYNCED,
    ...SHARDS,
    ...sizeLines(1e6),
  ];
  for (const { workload, records, operations, flags = [] } of lines) {
    const sizes = ["--records", String(records), "--operations", String(operations)];
    const request = readBenchFlags(["--workload", workload, ...sizes, ...flags]);
    assert.equal(request.kind, "run", JSON.stringify(request));
  }
});

Deno.test("What comes one at a time is judged at the pace of one connection", () => {
  assert.deepEqual(READS.map(isAlone), [false, false, true, false]);
  assert.deepEqual(UNSYNCED.map(isAlone), [false, true]);
});

Deno.test("A figure's line shows what was aimed for", () => {
  const judged = [judge(rate(300_000, "rows/s"), 1000, 1)];
  const table = figureTable([{ name: "a scan", text: "1 000 rows/s", judged }]);
  assert.match(table, /\| a scan \| 1 000 rows\/s \| >= 300,000 rows\/s: missed \|$/);
  assert.equal(wordsOf(atMost(90, "MB")), "<= 90 MB");
});

Deno.test("A workload's line shows how often event loops were late meanwhile", () => {
  const latency = { p50: 100, p99: 200, p999: 300 };
  const report = { throughput: 1000, rowsPerSecond: 1000, latency } as unknown as Report;
  const lineOf = (late: number) =>
    workloadTable([{ name: "a get", peerName: "", report, late, judged: [] }]).split("\n").at(-1)!
      .split("|").map((cell) => cell.trim());
  assert.deepEqual(lineOf(0.0123).slice(-3), ["1.2 %", "", ""]);
  assert.deepEqual(lineOf(NaN).slice(-3), ["", "", ""], "a line too short to look");
});
