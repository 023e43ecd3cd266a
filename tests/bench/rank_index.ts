// What a rank index costs and saves: the same commands on two equal sorted sets, of which only one has been asked for a rank.
// The results are in docs/reference/benchmarks.md.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import { flagsOrExit } from "../support/flags.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { seeded } from "../support/seed.ts";
import { cpuUs } from "./cpu_time.ts";

flagsOrExit({
  summary: "Measures the CPU time of ZADD with and without a rank index. Needs Linux.",
  flags: {},
  exitCodes: "Exit codes: 0 measured; 1 a command failed; 2 wrong flags.",
});

/** The sets must stay below 250,000 members, from where both would have an index. */
const MEMBERS = 120_000;
const ROUNDS = 6;
const random = seeded("rank index");
const score = () => random.below(1e9);
const known = () => `player:${random.below(MEMBERS)}`;
const fresh = () => `new:${score()}`;

const WORKLOADS = [
  ["New member, one by one", 400, 1, () => [score(), fresh()]],
  ["New member, pipelines of 50", 100, 50, () => [score(), fresh()]],
  ["New score, pipelines of 50", 100, 50, () => [score(), known()]],
  ["1,000 new members", 8, 1, () => Array.from({ length: 1000 }, () => [score(), fresh()]).flat()],
];

await withCluster({ replicas: 3, settings: { lease: "60s", grace: "70s" } }, async (cluster) => {
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  await client.admin.createTable("t", {
    partitionCount: 1,
    replicaCount: 3,
    envs: { "redis.types": "all" },
  });
  await using gateway = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=60s"])
    .start();
  const redis = new Redis(gateway.address);
  using _connection = { [Symbol.dispose]: () => redis.disconnect() };
  const pids = [gateway.pid, ...["r1", "r2", "r3"].map((name) => cluster.pidOf(name))];
  const perCommand = async (count, depth, command) => {
    const before = cpuUs(pids);
    for (let i = 0; i < count; i++) {
      const replies = await redis.pipeline(Array.from({ length: depth }, command)).exec();
      for (const [error] of replies) assert.ifError(error);
    }
    return Math.round((cpuUs(pids) - before) / count / depth);
  };
  for (let at = 0; at < MEMBERS; at += 5000) {
    const pairs = Array.from({ length: 5000 }, (_, i) => [score(), `player:${at + i}`]).flat();
    for (const key of ["plain", "indexed"]) await redis.zadd(key, pairs);
  }
  await redis.eval("return redis.call('zcount', KEYS[1], 0, 1e9)", 1, "indexed");
  console.log("| `ZADD` | Without index, µs | With index, µs | Ratio |\n|-|-:|-:|-:|");
  for (const [title, count, depth, args] of WORKLOADS) {
    const times = { plain: [], indexed: [] };
    for (let round = 0; round < ROUNDS; round++) {
      for (const key in times) {
        times[key].push(await perCommand(count, depth, () => ["zadd", key, ...args()]));
      }
    }
    const [plain, indexed] = Object.values(times).map((all) =>
      all.slice(1).sort((a, b) => a - b)[2]
    );
    console.log(`| ${title} | ${plain} | ${indexed} | ${(indexed / plain).toFixed(2)} |`);
  }
  console.log(`ZRANK: ${await perCommand(2000, 1, () => ["zrank", "indexed", known()])} µs`);
});
