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
import { cpuUs } from "./cpu_time.ts";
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
/** A fast command is repeated this often, or for ten seconds. */
const REPEATS = 1001;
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

/** The sorted set has all members, and the other keys have a tenth. */
const KEYS = [
  ["ZADD", "zset", N, (i) => [i, member(i)]],
  ["SADD", "set", TENTH, (i) => [member(i)]],
  ["RPUSH", "list", TENTH, (i) => [i]],
  ["HSET", "hash", TENTH, (i) => [member(i), i]],
];

/** Checks the size, some ranks and the end of a sorted set that has the members from `from` up to `to`. */
const hasMembers = (key, from, to) =>
  [
    [`ZCARD ${key}`, value(to - from)],
    ...[from, (from + to) / 2, to - 1].map((i) => [`ZRANK ${key} ${member(i)}`, value(i - from)]),
    [`ZRANGE ${key} -1000 -1 WITHSCORES`, ordered(to - 1000, to, 2)],
  ].flat();

/** Spaces would split it into several arguments. */
const RANKS_SCRIPT =
  "for i, m in ipairs(ARGV) do ARGV[i] = redis.call('zrank', KEYS[1], m) end return ARGV"
    .replaceAll(" ", "\t");

/**
 * A title, and commands with their results, of which the first is measured and the others are checks. A function yields commands
 * that are repeated. RENAME is last, because the sweeper then deletes the old rows.
 */
const CASES = [
  ["First ZRANK", [`ZRANK zset ${member(HALF)}`, value(HALF)]],
  ["ZSCORE", (i) => [`ZSCORE zset ${member(rank(i))}`, value(rank(i))]],
  ["ZRANK", (i) => [`ZRANK zset ${member(rank(i))}`, value(rank(i))]],
  ["ZCOUNT", (i) => [`ZCOUNT zset 1 ${rank(i)}`, value(rank(i))]],
  [
    "ZRANGE by index",
    (i) => [`ZRANGE zset ${rank(i)} ${rank(i) + 9}`, ordered(rank(i), rank(i) + 10)],
  ],
  ["500 ranks in a script", (i) => {
    const ranks = Array.from({ length: 500 }, (_, j) => rank(500 * i + j));
    const sum = ranks.reduce((a, b) => a + b);
    return [`EVAL ${RANKS_SCRIPT} 1 zset ${ranks.map(member).join(" ")}`, { count: 500, sum }];
  }],
  ["ZADD", (i) => [`ZADD zset ${rank(i)} new${i}`, value(1), `ZREM zset new${i}`, value(1)]],
  ["ZRANGE WITHSCORES", ["ZRANGE zset 0 -1 WITHSCORES", ordered(0, N, 2)]],
  ["SMEMBERS of a tenth", ["SMEMBERS set", unordered(0, TENTH)]],
  ["HGETALL of a tenth", ["HGETALL hash", unordered(0, TENTH, 2)]],
  ["LRANGE of a tenth", ["LRANGE list 0 -1", ordered(0, TENTH)]],
  ["SORT of a tenth", ["SORT list", ordered(0, TENTH)]],
  ["ZINTERSTORE of a tenth", [
    "ZINTERSTORE common 2 zset set WEIGHTS 1 0",
    value(TENTH),
    ...hasMembers("common", 0, TENTH),
  ]],
  ["APPEND to 8 MB", (i) => ["APPEND string x", value(STRING_BYTES + i + 1)]],
  [
    "SETBIT in 8 MB",
    (i) => [`SETBIT string ${i * 60_000} 1`, value(0), `GETBIT string ${i * 60_000}`, value(1)],
  ],
  ["GETRANGE in 8 MB", (i) => [`GETRANGE string ${i * 7500 + 1} ${i * 7500 + 3}`, value(777)]],
  ["SETBIT at 1,000,000,000", [
    "SETBIT sparse 1000000000 1",
    value(0),
    "BITCOUNT sparse",
    value(1),
  ]],
  ["COPY", ["COPY zset copy", value(1), ...hasMembers("copy", 0, N)]],
  ["ZREMRANGEBYSCORE of a fifth of the COPY", [
    `ZREMRANGEBYSCORE copy 0 (${N / 5}`,
    value(N / 5),
    ...hasMembers("copy", N / 5, N),
  ]],
  ["RENAME", ["RENAME zset new", OK, "EXISTS zset", value(0), ...hasMembers("new", 0, N)]],
].filter(([title]) => new RegExp(flags.only).test(title));

/** Loads the keys that the selected cases use. */
async function load(address: string) {
  const words = CASES.flatMap(([, steps]) => (steps[0] ?? steps(0)[0]).split(" "));
  using send = await connect(address);
  const startedAt = performance.now();
  for (const [name, key, count, wordsOf] of KEYS.filter(([, key]) => words.includes(key))) {
    for (let at = 0; at < count; at += BATCH) {
      await send(name, key, ...Array.from({ length: BATCH }, (_, i) => wordsOf(at + i)).flat());
    }
  }
  await send("SET", "string", "7".repeat(STRING_BYTES));
  return { times: [performance.now() - startedAt], checkMs: 0 };
}

/** @returns The times of the first command, and that of the slowest check, in ms. */
async function runCase(address: string, steps) {
  using send = await connect(address);
  const times = [];
  let checkMs = 0;
  const [repeats, until] = [Array.isArray(steps) ? 1 : REPEATS, performance.now() + 10_000];
  for (let i = 0; i < repeats && (i < 3 || performance.now() < until); i++) {
    const list = Array.isArray(steps) ? steps : steps(i);
    for (let at = 0; at < list.length; at += 2) {
      const startedAt = performance.now();
      const summary = await send(...list[at].split(" "));
      if (at === 0) times.push(performance.now() - startedAt);
      else checkMs = Math.max(checkMs, performance.now() - startedAt);
      assert.deepEqual(
        summary,
        { ...summary, ...list[at + 1] },
        `${list[at]}: ${JSON.stringify(summary)}`,
      );
    }
  }
  return { times, checkMs };
}

/** Prints a table row for each case. A wrong result sets the exit code. */
async function measure(title: string, address: string, pids, groups = []): Promise<void> {
  const small = new Worker(new URL("memory/redis_small_client.ts", import.meta.url), {
    type: "module",
  });
  const ask = (message) =>
    new Promise((resolve) => {
      small.onmessage = ({ data }) => resolve(data);
      small.postMessage(message);
    });
  console.log(
    `\n${title}\n| Command | Median, ms | Server CPU with checks, ms | Slowest check, ms | Other keys: P99, maximum, ms | Errors | Peak MiB: gateway, replicas |`,
  );
  for (const [name, steps] of [["Load"], ...CASES]) {
    await ask(address);
    const before = cpuUs(pids);
    const result = await (steps ? runCase(address, steps) : load(address)).then(
      ({ times, checkMs }) =>
        [median(times), (cpuUs(pids) - before) / 1000 / times.length, checkMs]
          .map((ms) => ms === 0 ? "-" : ms.toFixed(ms < 100 ? 2 : 0)).join(" | "),
      (error) => (Deno.exitCode = 1, `FAILED: ${error.message}`),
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
      const words = ["redis", `--meta=${cluster.metas}`, "--redis-tables=t", "--redis-timeout=60s"];
      await withRole(
        groups[0],
        words,
        (address) => measure(title, address, groups.flatMap(({ pids }) => pids), groups),
      );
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
    await measure(`${peer.description}; no memory limit`, peer.addresses[0], peer.pids).finally(
      () => peer.stop(),
    );
  }
}
