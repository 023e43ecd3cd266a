// What is measured between two regions, each by itself: docs/operate/cross-region-replication.md promises it, docs/reference/benchmarks.md has the figures.

import { openCluster, type Table } from "../../../src/client/mod.ts";
import { withProxy } from "../../support/proxy.ts";
import { whole } from "../suite/table.ts";
import { PLAIN, type Region, type Regions, SHARED } from "./two_regions.ts";

/** How much is measured. */
export interface Extent {
  /** Of each load. */
  readonly seconds: number;
  /** Sets in a second where it is not "as fast as possible". */
  readonly rate: number;
  readonly rows: number;
  readonly subscribers: number;
}

/** A line of the table that is printed. */
export interface Figure {
  readonly what: string;
  readonly measured: string;
  readonly target: string;
}

/** Tells what was measured. */
export type Tell = (figure: Figure) => void;

const VALUE = new Uint8Array(100).fill(7);
const CALLERS = 64;
const LOOK_MS = 50;
const BEAT_MS = 10;
/** Hash keys of a load. */
const KEYS = 50_000;

const pause = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

function quantile(values: readonly number[], q: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(q * (sorted.length - 1))] ?? NaN;
}

/** "P50 1 ms, P99 2 ms, largest 3 ms" */
function spread(values: readonly number[]): string {
  const [p50, p99, most] = [0.5, 0.99, 1].map((q) => quantile(values, q).toFixed(0));
  return `P50 ${p50} ms, P99 ${p99} ms, largest ${most} ms`;
}

/** What a load met. */
interface Load {
  readonly perSecond: number;
  readonly timesMs: readonly number[];
}

/** Sets rows at a rate, whatever the answers do. @throws {StoreError} */
async function setAtRate(table: Table, rate: number, isOver: () => boolean): Promise<Load> {
  const timesMs: number[] = [];
  const waiting = new Set<Promise<void>>();
  let problem: unknown;
  const since = performance.now();
  for (let sent = 0; !isOver() && problem === undefined;) {
    for (const due = rate * (performance.now() - since) / 1000; sent < due; sent++) {
      const at = performance.now();
      const one = table.set(`key${Math.floor(Math.random() * KEYS)}`, "", VALUE)
        .then(() => void timesMs.push(performance.now() - at), (error) => problem = error)
        .then(() => void waiting.delete(one));
      waiting.add(one);
    }
    await pause(BEAT_MS);
  }
  const perSecond = 1000 * timesMs.length / (performance.now() - since);
  await Promise.all(waiting);
  if (problem !== undefined) throw problem;
  return { perSecond, timesMs };
}

/** Sets rows as fast as some callers can. @throws {StoreError} */
async function setAll(table: Table, isOver: (sets: number) => boolean): Promise<Load> {
  const timesMs: number[] = [];
  const since = performance.now();
  let begun = 0;
  await Promise.all(Array.from({ length: CALLERS }, async () => {
    while (!isOver(begun)) {
      const at = performance.now();
      await table.set(`key${begun++ % KEYS}`, "", VALUE);
      timesMs.push(performance.now() - at);
    }
  }));
  return { perSecond: 1000 * timesMs.length / (performance.now() - since), timesMs };
}

function after(seconds: number): () => boolean {
  const end = performance.now() + 1000 * seconds;
  return () => performance.now() >= end;
}

async function lag({ west }: Regions, { seconds, rate }: Extent, tell: Tell): Promise<void> {
  const isOver = after(seconds);
  const load = setAtRate(west.client.table(SHARED), rate, isOver);
  const lags: number[] = [];
  while (!isOver()) {
    lags.push(await west.lag(SHARED) ?? NaN);
    await pause(LOOK_MS);
  }
  const { perSecond } = await load;
  tell({
    what: `lag at ${whole(perSecond)} sets/s`,
    measured: spread(lags.filter((ms) => !Number.isNaN(ms))),
    target: "P99 500 ms, largest 1000 ms",
  });
  await west.untilFollowed(SHARED);
}

/** In turns, so that whatever else the machine does meets both tables. */
async function cost({ west, east }: Regions, { seconds }: Extent, tell: Tell): Promise<void> {
  const sums = new Map([PLAIN, SHARED].map((name) => [name, { sets: 0, ms: 0, cpu: 0, there: 0 }]));
  for (const name of [PLAIN, SHARED, SHARED, PLAIN]) {
    const [cpu, there, at] = [await west.cpuSeconds(), await east.cpuSeconds(), performance.now()];
    const { timesMs } = await setAll(west.client.table(name), after(seconds / 2));
    const sum = sums.get(name)!;
    sum.ms += performance.now() - at;
    if (name === SHARED) await west.untilFollowed(SHARED);
    sum.sets += timesMs.length;
    sum.cpu += await west.cpuSeconds() - cpu;
    sum.there += await east.cpuSeconds() - there;
  }
  const [plain, shared] = [sums.get(PLAIN)!, sums.get(SHARED)!];
  const rates = [plain, shared].map(({ sets, ms }) => 1000 * sets / ms);
  const cpu = [plain, shared].map((sum) => 1e6 * sum.cpu / sum.sets);
  const less = (values: number[]) => `${(100 * (values[1]! / values[0]! - 1)).toFixed(1)} %`;
  tell({
    what: "sets/s of a table without, and with a copy",
    measured: `${whole(rates[0]!)}, ${whole(rates[1]!)} (${less(rates)})`,
    target: "-10 %",
  });
  tell({
    what: "processor of the master per set",
    measured: `${cpu[0]!.toFixed(0)} us, ${cpu[1]!.toFixed(0)} us (${less(cpu)}); ` +
      `the follower ${(1e6 * shared.there / shared.sets).toFixed(0)} us`,
    target: "+15 %",
  });
}

async function outage(regions: Regions, { seconds, rate }: Extent, tell: Tell): Promise<void> {
  const { west, line } = regions;
  const table = west.client.table(SHARED);
  const before = await setAtRate(table, rate, after(seconds / 2));
  await west.untilFollowed(SHARED);
  await line.ask({ kind: "cut", isCut: true });
  const { timesMs: missed } = await setAll(table, after(seconds));
  const late = await west.lag(SHARED) ?? 0;
  await line.ask({ kind: "cut", isCut: false });
  const at = performance.now();
  let first = 0;
  let isBack = false;
  const load = setAtRate(table, rate, () => isBack);
  const reached = async () => {
    const [dup] = await west.client.admin.regions.status(SHARED);
    return dup!.streams.reduce((sum, { confirmed }) => sum + confirmed, 0);
  };
  const start = await reached();
  while (!isBack) {
    if (first === 0 && await reached() > start) first = performance.now() - at;
    const ms = await west.lag(SHARED);
    // As late as always: a round trip and what is gathered meanwhile.
    isBack = first > 0 && ms !== undefined && ms < 1000;
    await pause(LOOK_MS);
  }
  const took = performance.now() - at;
  const { timesMs } = await load;
  const rows = missed.length + timesMs.length;
  tell({
    what: `catching up with ${whole(rows)} sets, ${(late / 1000).toFixed(0)} s late`,
    measured: `${whole(1000 * rows / (took - first))} rows/s, the first ones after ` +
      `${(first / 1000).toFixed(1)} s`,
    target: "50 000 rows/s",
  });
  tell({
    what: `sets of clients at ${whole(rate)}/s before that, and meanwhile`,
    measured: `${spread(before.timesMs)}; ${spread(timesMs)}`,
    target: "+10 %",
  });
  await west.untilFollowed(SHARED);
}

async function deletes({ west, east }: Regions, { rows }: Extent, tell: Tell): Promise<void> {
  const table = west.client.table(SHARED);
  let next = 0;
  await Promise.all(Array.from({ length: CALLERS }, async () => {
    while (next < rows) {
      const key = `gone${next++}`;
      await table.set(key, "", VALUE);
      await table.del(key, "");
    }
  }));
  const at = performance.now();
  await pause(10_000);
  const left = await Promise.all([west, east].map((region) => region.tombstones()));
  const isOver = after(60);
  let kept = left[0]! + left[1]!;
  while (kept > 0 && !isOver()) {
    await pause(LOOK_MS);
    kept = await west.tombstones() + await east.tombstones();
  }
  const seconds = ((performance.now() - at) / 1000).toFixed(0);
  tell({
    what: `deletes kept 10 s after ${whole(rows)} sets and deletes`,
    measured: `${whole(left[0]!)} and ${whole(left[1]!)}, ${whole(kept)} after ${seconds} s`,
    target: "1000",
  });
}

async function comparing(regions: Regions, { rows }: Extent, tell: Tell): Promise<void> {
  const { west, line } = regions;
  const table = west.client.table(SHARED);
  const perKey = 100;
  let next = 0;
  await Promise.all(Array.from({ length: 16 }, async () => {
    while (next < rows / perKey) {
      const hashKey = `many${next++}`;
      const some = Array.from({ length: perKey }, (_, i) => ({ sortKey: String(i), value: VALUE }));
      await table.multiSet(hashKey, some);
    }
  }));
  await west.untilFollowed(SHARED);
  const { bytes } = await line.ask({ kind: "count" });
  const at = performance.now();
  const found = await west.client.admin.regions.compare(SHARED, 1);
  const perSecond = 1000 * found.rows / (performance.now() - at);
  const sent = (await line.ask({ kind: "count" })).bytes - bytes;
  tell({
    what: `comparing ${whole(found.rows)} rows, ${found.differing.length} of them differ`,
    measured: `${whole(perSecond)} rows/s, ${(sent / found.rows).toFixed(2)} bytes a row`,
    target: "200 000 rows/s of a shard, 0.1 bytes",
  });
}

/** One who writes behind the proxy, and how long he was without an answer. */
class Client {
  /** When answers came. */
  readonly answers = [performance.now()];
  failed = 0;
  isOver = false;
  readonly #ended: Promise<void>;

  constructor(table: Table) {
    const write = async (name: string) => {
      for (let i = 0; !this.isOver; i++) {
        await table.set(`${name}${i % 100}`, "", VALUE, { timeoutMs: 60_000 }).then(
          () => this.answers.push(performance.now()),
          () => this.failed++,
        );
        await pause(BEAT_MS);
      }
    };
    this.#ended = Promise.all(["a", "b", "c", "d"].map(write)).then(() => {});
  }

  /** @returns The longest time between two answers since then, ms. */
  longest(since: number): number {
    const times = this.answers.filter((at) => at >= since);
    return Math.max(...times.map((at, i) => at - (times[i - 1] ?? since)));
  }

  end(): Promise<void> {
    this.isOver = true;
    return this.#ended;
  }
}

async function switching(regions: Regions, _extent: Extent, tell: Tell): Promise<void> {
  const { west, east } = regions;
  const metas = { west: west.local.metas, east: east.local.metas };
  await withProxy(metas, [], async ({ address }) => {
    await using behind = openCluster({ meta: [address], timeoutMs: 30_000 });
    const writer = async (change: () => Promise<unknown>) => {
      const client = new Client(behind.table(SHARED));
      await pause(2000);
      const at = performance.now();
      await change();
      await pause(5000);
      while (client.answers.at(-1)! < at) await pause(LOOK_MS);
      await client.end();
      return { longest: client.longest(at), failed: client.failed };
    };
    const to = (from: Region, name: string) => () =>
      from.client.admin.regions.switchTo(SHARED, name);
    for (const [from, next] of [[west, east], [east, west]] as const) {
      await from.untilFollowed(SHARED);
      const { longest, failed } = await writer(to(from, next.name));
      tell({
        what: `planned switch to ${next.name}, as clients of the proxy see it`,
        measured: `${whole(longest)} ms without writes, ${failed} failed`,
        target: "2000 ms, none",
      });
    }
    await west.untilFollowed(SHARED);
    await lose(regions, new Client(behind.table(SHARED)), tell);
  });
}

/** West is killed, and comes back. */
async function lose({ west, east }: Regions, client: Client, tell: Tell): Promise<void> {
  await west.local.killAll();
  await pause(2000);
  const at = performance.now();
  await east.client.admin.regions.switchTo(SHARED, "east", true);
  while (client.answers.at(-1)! < at) await pause(LOOK_MS);
  const first = client.answers.find((answer) => answer >= at)! - at;
  await client.end();
  tell({
    what: "forced switch: clients write again after",
    measured: `${whole(first)} ms, ${client.failed} failed`,
    target: "5000 ms",
  });
  await west.local.startAll();
  await east.untilFollowed(SHARED);
  await east.client.admin.regions.switchTo(SHARED, "west");
  await west.untilFollowed(SHARED);
}

async function feed({ west }: Regions, { seconds }: Extent, tell: Tell): Promise<void> {
  const table = west.client.table(PLAIN);
  const acknowledged = new Map<string, number>();
  const arrived = new Map<string, number>();
  const changes = table.changes({ prefix: "feed" });
  const reading = (async () => {
    for await (const { kind, ...change } of changes) {
      if (kind === "progress") acknowledged.set("", 0);
      if (kind !== "put" || !("hashKey" in change)) continue;
      const name = new TextDecoder().decode(change.hashKey);
      arrived.set(name, performance.now());
      if (name === "feed end") return;
    }
  })();
  while (!acknowledged.has("")) await pause(BEAT_MS);
  const isOver = after(seconds);
  for (let i = 0; !isOver(); i++) {
    await table.set(`feed${i}`, "", VALUE);
    acknowledged.set(`feed${i}`, performance.now());
    await pause(BEAT_MS);
  }
  await table.set("feed end", "", VALUE);
  await reading;
  // A change may be there before its writer has heard.
  const times = [...arrived].filter(([name]) => acknowledged.has(name))
    .map(([name, at]) => Math.max(0, at - acknowledged.get(name)!));
  tell({
    what: `from the answer to a set until ${times.length} changes are told`,
    measured: spread(times),
    target: "P99 20 ms",
  });
}

async function subscribers({ west }: Regions, extent: Extent, tell: Tell): Promise<void> {
  const { seconds, rate, subscribers: count } = extent;
  const table = west.client.table(PLAIN);
  const run = async () => {
    const cpu = await west.cpuSeconds();
    const { timesMs } = await setAtRate(table, rate, after(seconds));
    return { cpu: (await west.cpuSeconds() - cpu) / seconds, p99: quantile(timesMs, 0.99) };
  };
  const memory = async () =>
    (await west.samples()).reduce((sum, { sample }) => sum + sample.residentBytes, 0);
  await run();
  const before = { ...await run(), bytes: await memory() };
  // Others than those who write: their requests shall not wait for each other.
  const client = openCluster({ meta: west.local.metas, timeoutMs: 30_000 });
  let heard = 0;
  let begun = 0;
  const all = Array.from({ length: count }, async (_, i) => {
    // "key0" to "key49999": each prefix has as many.
    const changes = client.table(PLAIN).changes({ prefix: `key${i % 1000}`.padEnd(6, "0") });
    let isFirst = true;
    for await (const { kind } of changes) {
      if (isFirst) begun++;
      isFirst = false;
      if (kind === "put") heard++;
    }
  });
  for (const one of all) one.catch(() => {});
  while (begun < count) await pause(LOOK_MS);
  const quiet = await memory();
  const during = await run();
  await client.close();
  await Promise.allSettled(all);
  const servers = west.local.replicas.length;
  const share = (100 * (during.cpu - before.cpu) / servers).toFixed(1);
  const each = (quiet - before.bytes) / servers / count / 1024;
  tell({
    what: `${whole(count)} subscribers at ${whole(rate)} sets/s, ${whole(heard)} changes told`,
    measured: `${share} % of a core and ${each.toFixed(1)} KiB each per server; P99 of sets ` +
      `${before.p99.toFixed(0)} ms before, ${during.p99.toFixed(0)} ms`,
    target: "15 %, 4 KiB",
  });
}

/** By the names that `--only` takes, in their order: the last ones leave the regions least as they were. */
export const MEASURES: Readonly<
  Record<string, (regions: Regions, extent: Extent, tell: Tell) => Promise<void>>
> = { lag, cost, deletes, compare: comparing, feed, subscribers, outage, switch: switching };
