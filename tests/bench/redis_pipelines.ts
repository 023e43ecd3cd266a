// The cost of ordered pipelines: redis-benchmark against one cluster, through the gateways of an ordered table and of a concurrent
// one. The results are in docs/reference/benchmarks.md, "Ordered pipelines".

import { flagsOrExit } from "../support/flags.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { cpuUs } from "./cpu_time.ts";

const { flags } = flagsOrExit({
  summary: "Measures ordered and concurrent Redis pipelines. Needs Linux and redis-benchmark.",
  flags: {
    "--only": { value: "PATTERN", help: "the workloads whose title matches (all)" },
    "--rounds": { value: "N", help: "rounds after the warm-up, of which the median counts (3)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a command failed; 2 wrong flags.",
});

const KEY = "key:__rand_int__";
const SIX_KEYS = Array(6).fill(KEY).join(" ");
const WORKLOADS = [
  { title: "`SET`, pipelines of 16", line: `-P 16 -r 100000 set ${KEY} v`, count: 32_000 },
  { title: "`GET`, pipelines of 16", line: `-P 16 -r 100000 get ${KEY}`, count: 64_000 },
  { title: "`MGET` of 6 keys", line: `-r 100000 mget ${SIX_KEYS}`, count: 10_000 },
  { title: "`DEL` of 6 keys", line: `-r 100000 del ${SIX_KEYS}`, count: 500 },
  {
    title: "Hot `INCR`, pipelines of 16",
    line: `-P 16 -r 10 incr n${KEY}`,
    count: 2560,
    gateways: 2,
  },
  { title: "Hot `INCR`, one by one", line: `-r 10 incr n${KEY}`, count: 2560, gateways: 2 },
].filter(({ title }) => title.match(flags.get("--only") ?? ""));

async function measure(
  { line, count, gateways = 1 },
  all: readonly Front[],
  servers: readonly number[],
) {
  const used = all.slice(0, gateways);
  const pids = [...servers, ...used.map(({ pid }) => pid)];
  const [startedAt, before] = [performance.now(), cpuUs(pids)];
  await Promise.all(used.map(async ({ address }) => {
    const args = `-h 127.0.0.1 -p ${address.split(":")[1]} -q -c ${
      32 / gateways
    } -n ${count} ${line}`.split(" ");
    const { success, stderr } = await new Deno.Command("redis-benchmark", { args }).output();
    if (!success) throw new Error(new TextDecoder().decode(stderr));
  }));
  const commands = count * gateways;
  return {
    rate: 1000 * commands / (performance.now() - startedAt),
    us: (cpuUs(pids) - before) / commands,
  };
}

const median = (values: number[]) =>
  Math.round(values.sort((a, b) => a - b)[values.length >> 1]).toLocaleString("en-US");

const settings = { "log-level": "warn", "lease": "10s", "grace": "12s" };
await withCluster({ settings }, async (cluster) => {
  const sides: Front[][] = [];
  await using _gateways = {
    [Symbol.asyncDispose]: () => Promise.all(sides.flat().map((one) => one[Symbol.asyncDispose]())),
  };
  for (const table of ["ordered", "concurrent"]) {
    await cluster.probe.createTable(table, 8, 3, new Map([["redis.pipelines", table]]));
    await cluster.waitForTable(table, 3);
    const start = () =>
      new Front(cluster, [`--redis-tables=${table}`, "--log-level=warn"])
        .start();
    sides.push([await start(), await start()]);
  }
  const servers = ["r1", "r2", "r3"].map((name) => cluster.pidOf(name));
  console.log("| Commands | Ordered | Concurrent |\n| --- | --: | --: |");
  for (const workload of WORKLOADS) {
    const results = sides.map(() => []);
    for (let round = 0; round <= Number(flags.get("--rounds") ?? 3); round++) {
      for (const [i, side] of sides.entries()) {
        results[i].push(await measure(workload, side, servers));
      }
    }
    const cells = results.map(([, ...all]) =>
      `${median(all.map(({ rate }) => rate))}/s, ${median(all.map(({ us }) => us))} µs`
    );
    console.log(`| ${workload.title} | ${cells.join(" | ")} |`);
  }
});
