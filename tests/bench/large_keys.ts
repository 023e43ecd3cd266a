// Times commands on large Redis keys beside Redis and Kvrocks, and verifies their results. Each Pegasus process runs in a memory
// cgroup, which needs root. Meanwhile a small client measures the latency of other keys.
//
//   deno run -A tests/bench/large_keys.ts [--members 300000] [--memory 512] [--replicas 1] [--stores pegasus,redis,kvrocks] [--only REGEX]

import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { startKvrocks } from "../../roles/tools/bench/peers/kvrocks_server.ts";
import { connectSocket } from "../../roles/tools/bench/peers/processes.ts";
import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { withCluster } from "../support/harness.ts";
import { median } from "./median.ts";
import { ControlGroup } from "./memory/control_group.ts";
import { withRole } from "./memory/forwarders.ts";
import { DEFAULT_SETTINGS } from "./memory/load.ts";
import { command } from "./memory/redis_client.ts";

const DEFAULTS = {
  members: "300000",
  memory: "512",
  replicas: "1",
  stores: "pegasus,redis,kvrocks",
  only: "",
};
const flags = parseArgs({
  options: Object.fromEntries(
    Object.entries(DEFAULTS).map(([name, value]) => [name, { type: "string", default: value }]),
  ),
}).values;
const N = Number(flags.members);
assert.ok(N >= 10_000 && N % 10_000 === 0, "--members must be a multiple of 10000");
const [HALF, TENTH] = [N / 2, N / 10];
const BATCH = 1000;
/** A fast command is repeated this often, or for two seconds. */
const REPEATS = 101;
const STRING_BYTES = 8_000_000;

/** Summarizes a flat RESP2 reply by the digits in each of its values, which must not contain line breaks. */
async function connect(address: string) {
  const socket = await connectSocket(address);
  let [type, number, missing, isBulk] = [0, 0, 0, false];
  let summary, pending, last;
  const endLine = () => {
    if (type === 0x24 && !isBulk) return void (isBulk = true);
    if (type === 0x2a && !isBulk) missing += number;
    else {
      summary.isAscending &&= number >= last;
      summary.count++;
      summary.sum += last = number;
    }
    isBulk = false;
    if (--missing === 0) pending.resolve(summary);
  };
  socket.on("data", (chunk) => {
    for (let i = 0; i < chunk.length; i++) {
      const byte = chunk[i];
      // An error, or a nil.
      if (byte === 0x2d) {
        return pending.reject(new Error(chunk.toString("latin1", i, i + 90).trim()));
      }
      type ||= byte;
      if (byte >= 0x30 && byte <= 0x39) number = 10 * number + byte - 0x30;
      else if (byte === 0x0a) {
        endLine();
        type = number = 0;
      }
    }
  }).on("error", (error) => pending?.reject(error)).on(
    "close",
    () => pending?.reject(new Error("The connection was closed")),
  );
  const send = (...words) => {
    [missing, last, summary] = [1, 0, { count: 0, sum: 0, isAscending: true }];
    socket.write(command(...words));
    return (pending = Promise.withResolvers()).promise;
  };
  return Object.assign(send, { [Symbol.dispose]: () => void socket.destroy() });
}

const member = (i: number) => `m${String(i).padStart(8, "0")}`;
const value = (sum: number) => ({ count: 1, sum });
const OK = value(0);
/** The numbers from `from` up to `to`, each so many times. */
const unordered = (from, to, times = 1) => ({
  count: times * (to - from),
  sum: times * (from + to - 1) * (to - from) / 2,
});
const ordered = (from, to, times = 1) => ({ ...unordered(from, to, times), isAscending: true });
/** Scattered over the middle half. */
const rank = (i: number) => N / 4 + i * 104_729 % HALF;

/** The set and the sorted set have all members, and the other keys have a tenth. */
const KEYS = [
  ["ZADD", "zset", N, (i) => [i, member(i)]],
  ["SADD", "set", N, (i) => [member(i)]],
  ["SADD", "subset", TENTH, (i) => [member(10 * i)]],
  ["RPUSH", "list", TENTH, (i) => [i]],
  ["HSET", "hash", TENTH, (i) => [member(i), i]],
];

/** A title, and commands with their results. Only the first is timed. A function yields a command that is repeated. */
const CASES = [
  [
    "ZADD before any rank",
    (i) => [`ZADD zset ${rank(i)} new${i}`, value(1), `ZREM zset new${i}`, value(1)],
  ],
  ["First ZRANK", [`ZRANK zset ${member(HALF)}`, value(HALF)]],
  ["SMEMBERS", ["SMEMBERS set", unordered(0, N)]],
  ["ZRANGE WITHSCORES", ["ZRANGE zset 0 -1 WITHSCORES", ordered(0, N, 2)]],
  ["HGETALL of a tenth", ["HGETALL hash", unordered(0, TENTH, 2)]],
  ["LRANGE of a tenth", ["LRANGE list 0 -1", ordered(0, TENTH)]],
  ["SORT of a tenth", ["SORT list", ordered(0, TENTH)]],
  ["SINTERCARD with a tenth", ["SINTERCARD 2 set subset", value(TENTH)]],
  ["COPY of a tenth", ["COPY hash copy", value(1), "HGETALL copy", unordered(0, TENTH, 2)]],
  ["ZRANGESTORE of a tenth", [
    `ZRANGESTORE top zset 0 ${TENTH - 1}`,
    value(TENTH),
    "ZRANGE top 0 -1",
    ordered(0, TENTH),
  ]],
  ["RENAME", ["RENAME set new", OK, "EXISTS set", value(0), "SMEMBERS new", unordered(0, N)]],
  ["ZRANK", (i) => [`ZRANK zset ${member(rank(i))}`, value(rank(i))]],
  ["ZCOUNT", (i) => [`ZCOUNT zset 1 ${rank(i)}`, value(rank(i))]],
  [
    "ZRANGE by index",
    (i) => [`ZRANGE zset ${rank(i)} ${rank(i) + 9}`, ordered(rank(i), rank(i) + 10)],
  ],
  [
    "ZADD after ranks",
    (i) => [`ZADD zset ${rank(i)} new${i}`, value(1), `ZREM zset new${i}`, value(1)],
  ],
  ["ZREMRANGEBYSCORE of a fifth", [
    `ZREMRANGEBYSCORE zset 0 (${N / 5}`,
    value(N / 5),
    "ZRANGE zset 0 0",
    value(N / 5),
    "ZCARD zset",
    value(N - N / 5),
  ]],
  ["APPEND to 8 MB", (i) => ["APPEND string x", value(STRING_BYTES + i + 1)]],
  [
    "SETBIT in 8 MB",
    (i) => [`SETBIT string ${i * 600_000} 1`, value(0), `GETBIT string ${i * 600_000}`, value(1)],
  ],
  ["GETRANGE in 8 MB", (i) => [`GETRANGE string ${i * 75_000 + 1} ${i * 75_000 + 3}`, value(777)]],
  ["SETBIT at 1,000,000,000", [
    "SETBIT sparse 1000000000 1",
    value(0),
    "BITCOUNT sparse",
    value(1),
  ]],
].filter(([title]) => new RegExp(flags.only).test(title));

async function load(address: string): Promise<number> {
  const startedAt = performance.now();
  await Promise.all(KEYS.map(async ([name, key, count, wordsOf]) => {
    using send = await connect(address);
    for (let at = 0; at < count; at += BATCH) {
      await send(name, key, ...Array.from({ length: BATCH }, (_, i) => wordsOf(at + i)).flat());
    }
  }));
  using send = await connect(address);
  await send("SET", "string", "7".repeat(STRING_BYTES));
  return performance.now() - startedAt;
}

/** @returns The median time of the first command, in ms. */
async function runCase(address: string, steps): Promise<number> {
  using send = await connect(address);
  const times = [];
  const [repeats, until] = [Array.isArray(steps) ? 1 : REPEATS, performance.now() + 2000];
  for (let i = 0; i < repeats && (i < 3 || performance.now() < until); i++) {
    const list = Array.isArray(steps) ? steps : steps(i);
    for (let at = 0; at < list.length; at += 2) {
      const startedAt = performance.now();
      const summary = await send(...list[at].split(" "));
      if (at === 0) times.push(performance.now() - startedAt);
      assert.deepEqual(
        summary,
        { ...summary, ...list[at + 1] },
        `${list[at]}: ${JSON.stringify(summary)}`,
      );
    }
  }
  return median(times);
}

/** Prints a table row for each case. @returns Whether all results were right. */
async function measure(title: string, address: string, groups = []): Promise<boolean> {
  const small = new Worker(new URL("memory/redis_small_client.ts", import.meta.url), {
    type: "module",
  });
  const ask = (message) =>
    new Promise((resolve) => {
      small.onmessage = ({ data }) => resolve(data);
      small.postMessage(message);
    });
  console.log(
    `\n${title}\n| Command | Time, ms | Other keys: P99, maximum, ms | Errors | Peak MiB: gateway, replicas |`,
  );
  let isRight = true;
  for (const [name, steps] of [["Load"], ...CASES]) {
    await ask(address);
    const result = await (steps ? runCase(address, steps) : load(address)).then(
      (ms) => ms.toFixed(ms < 100 ? 2 : 0),
      (error) => (isRight = false, `FAILED: ${error.message}`),
    );
    const { latencies, errors } = await ask(null);
    latencies.sort((a, b) => a - b);
    const others = [Math.floor(0.99 * latencies.length), -1].map((at) =>
      Math.round(latencies.at(at))
    );
    const peaks = groups.map((group) => group.takePeak() || "-");
    console.log(`| ${name} | ${result} | ${others.join(", ")} | ${errors} | ${peaks.join(", ")} |`);
  }
  small.terminate();
  return isRight;
}

async function measurePegasus(): Promise<void> {
  const replicas = Number(flags.replicas);
  const names = ["gateway", ...Array.from({ length: replicas }, (_, i) => `r${i + 1}`)];
  const groups = names.map((name) => new ControlGroup(name, Number(flags.memory)));
  const through = (name) => groups[names.indexOf(name)]?.command ?? [];
  try {
    await withCluster({ replicas, settings: DEFAULT_SETTINGS, through }, async (cluster) => {
      await cluster.probe.createTable(
        "t",
        8,
        replicas,
        new Map([["redis.types", "all"], ["redis.encodings", "compact"]]),
      );
      await cluster.waitForTable("t", replicas);
      const title = `Pegasus: ${N} members, ${replicas} replicas, ${flags.memory} MiB per process`;
      const words = ["redis", `--meta=${cluster.metas}`, "--redis-tables=t"];
      if (!await withRole(groups[0], words, (address) => measure(title, address, groups))) {
        Deno.exitCode = 1;
      }
    });
  } finally {
    console.log(`OOM kills: ${groups.reduce((sum, { oomKills }) => sum + oomKills, 0)}`);
    for (const group of groups) group.close();
  }
}

for (const store of flags.stores.split(",")) {
  if (store === "pegasus") await measurePegasus();
  else {
    const start = { redis: startRedis, kvrocks: startKvrocks }[store] ??
      assert.fail(`Unknown store "${store}"`);
    const peer = await start("single");
    await measure(`${peer.description}; no memory limit`, peer.addresses[0]).finally(() =>
      peer.stop()
    );
  }
}
