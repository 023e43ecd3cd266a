// Measures the data path of this checkout, of an earlier commit and of Redis in alternating rounds: throughput, and CPU time
// per operation. It needs Linux, Git, redis-server and redis-benchmark. docs/reference/benchmarks.md.
// Run: deno run -A tests/bench/data_path.ts COMMIT [pattern of load names] [rounds]

import process from "node:process";
import { freePorts } from "../../roles/tools/bench/peers/processes.ts";
import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { RespClient } from "../../roles/tools/bench/peers/resp_client.ts";
import { readState } from "../../roles/tools/onebox/state.ts";
import type * as Client from "../../src/client/mod.ts";
import { checkOut, ROOT, run } from "../support/previous_version.ts";
import { median } from "./median.ts";

const KEYS = 10_000;
/** `redis-benchmark --cluster` multiplies its key range by the number of slots. */
const KEYS_PER_SLOT = 1;
const VALUE = "x".repeat(100);
const QUEUE_ROWS = 5000;
const MEMBERS = 20_000;
const ROUND_SECONDS = 0.8;
/** A warm-up runs in parts, and ends early after so long, which bounds a run on a slow machine. */
const WARM_UP_PARTS = 5;
const WARM_UP_MS_MAX = 4000;
/** The unit of CPU times in /proc. */
const TICK_US = 10_000;

/** A running system and its clients. */
interface System {
  readonly name: string;
  readonly pids: readonly number[];
  readonly address: string;
  get(key: string, options?: object): Promise<unknown>;
  set(key: string): Promise<unknown>;
  /** Reads and deletes the first row of a queue, and appends another. */
  pop(): Promise<unknown>;
  stop(): Promise<void>;
}

interface Load {
  readonly name: string;
  /** The Redis that it is compared with. */
  readonly peer: "single" | "replicated";
  /** Operations before the first round, for the JIT compiler. */
  readonly warmUp: number;
  readonly run: (system: System, operations: number) => Promise<void>;
}

function native(concurrency: number, call: (system: System, key: string) => Promise<unknown>) {
  return async (system: System, operations: number): Promise<void> => {
    await Promise.all(Array.from({ length: concurrency }, async () => {
      while (operations-- > 0) await call(system, `key${operations % KEYS}`);
    }));
  };
}

function resp(command: string, isEmbedded: boolean, connections: number, pipelined: number) {
  return async ({ address, name }: System, operations: number): Promise<void> => {
    const isCluster = isEmbedded && name !== "Redis";
    const r = isCluster ? KEYS_PER_SLOT : KEYS;
    const numbers = { c: connections, P: pipelined, n: operations, d: VALUE.length, r };
    const args = Object.entries(numbers).flatMap(([flag, value]) => [`-${flag}`, String(value)]);
    args.push("-p", address.split(":")[1]!, "-t", command, "-q", ...isCluster ? ["--cluster"] : []);
    const { success, stderr } = await new Deno.Command("redis-benchmark", { args }).output();
    if (!success) throw new Error(`redis-benchmark failed: ${new TextDecoder().decode(stderr)}`);
  };
}

/** Sends commands about the sorted sets `{z}a` and `{z}b`, which have half of their members in common. */
function sorted(concurrency: number, commands: () => string[][]) {
  return async (system: System, operations: number): Promise<void> => {
    const client = await RespClient.connect(system.address);
    for (
      let first = Number(await client.command("ZCARD", "{z}a"));
      first < MEMBERS;
      first += 1000
    ) {
      for (const [key, from] of [["{z}a", first], ["{z}b", first + MEMBERS / 2]] as const) {
        const members = Array.from({ length: 1000 }, (_, i) => [`${from + i}`, `m${from + i}`]);
        await client.command("ZADD", key, ...members.flat());
      }
    }
    const send = () => Promise.all(commands().map((words) => client.command(...words)));
    await native(concurrency, send)(system, operations);
    client.close();
  };
}

let jobs = 1e9;
const nextJob = (): string => String(jobs++);

const load = (name: string, peer: Load["peer"], warmUp: number, run: Load["run"]): Load => {
  return { name, peer, warmUp, run };
};

/** Sets come first, because gets read their rows. redis-benchmark cannot send WAIT, so its peer has no replicas. */
const LOADS: readonly Load[] = [
  load("native set", "replicated", 40_000, native(32, (to, key) => to.set(key))),
  load("native get", "single", 100_000, native(32, (to, key) => to.get(key))),
  load("native get, options", "single", 50_000, native(32, (to, key) => to.get(key, {}))),
  load("lone set", "replicated", 500, native(1, (to, key) => to.set(key))),
  load("lone get", "single", 5000, native(1, (to, key) => to.get(key))),
  load("SET -P 16, separate", "single", 100_000, resp("set", false, 32, 16)),
  load("GET -P 16, separate", "single", 200_000, resp("get", false, 32, 16)),
  load("SET -P 16, embedded", "single", 100_000, resp("set", true, 32, 16)),
  load("GET -P 16, embedded", "single", 300_000, resp("get", true, 32, 16)),
  load("GET, separate", "single", 30_000, resp("get", false, 32, 1)),
  load("GET, embedded", "single", 30_000, resp("get", true, 32, 1)),
  load("native queue pop", "single", 500, native(1, (to) => to.pop())),
  load(
    "ZPOPMIN and ZADD",
    "single",
    10_000,
    sorted(32, () => [["ZPOPMIN", "{z}a"], ["ZADD", "{z}a", nextJob(), nextJob()]]),
  ),
  // It comes last, because the servers reclaim its replaced results in the background.
  load("ZUNIONSTORE", "single", 5, sorted(1, () => [["ZUNIONSTORE", "{z}c", "2", "{z}a", "{z}b"]])),
];

/** What has to be stopped at the end. */
const started: System[] = [];

async function startPegasus(name: string, root: string, dir: string): Promise<void> {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  Deno.writeTextFileSync(`${dir}.toml`, 'redis-listen = "127.0.0.1:0"\nredis-tables = ["redis"]\n');
  const flags = ["--dir", dir, "--port-base", "0", "--config", `${dir}.toml`, "--redis", address];
  await run(root, "onebox", "start", "--detach", ...flags);
  const { servers } = readState(dir)!;
  const { openCluster }: typeof Client = await import(`${root}/src/client/mod.ts`);
  const cluster = openCluster({ meta: [servers[0]!.address], timeoutMs: 30_000 });
  const table = cluster.table("rows");
  started.push({
    name,
    address,
    pids: servers.map(({ pid }) => pid),
    get: (key, options) => table.get(key, "", options),
    set: (key) => table.set(key, "", VALUE),
    async pop() {
      const { rows } = await table.multiGet("queue", { countMax: 1 });
      await Promise.all([
        table.del("queue", rows[0]!.sortKey),
        table.set("queue", nextJob(), VALUE),
      ]);
    },
    async stop() {
      await cluster.close();
      await run(root, "onebox", "stop", "--dir", dir);
    },
  });
  await cluster.admin.createTable("rows");
  await table.batchSet(
    Array.from(
      { length: QUEUE_ROWS },
      () => ({ hashKey: "queue", sortKey: nextJob(), value: VALUE }),
    ),
  );
  // Builds without this setting have only concurrent pipelines. redis_pipelines.ts measures ordered ones.
  if (Deno.readTextFileSync(`${root}/src/schema/table_envs.ts`).includes('"redis.pipelines"')) {
    const line = "use redis; set_app_envs redis.pipelines concurrent";
    await run(root, "shell", "--meta", servers[0]!.address, "-e", line);
  }
}

async function startPeer(setup: Load["peer"]): Promise<System> {
  const { addresses: [address], pids, stop } = await startRedis(setup);
  // WAIT blocks its connection, so each concurrent write needs its own.
  const idle = await Promise.all(Array.from({ length: 33 }, () => RespClient.connect(address!)));
  const shared = idle.pop()!;
  await Promise.all(
    Array.from({ length: KEYS }, (_, i) => shared.command("SET", `key${i}`, VALUE)),
  );
  return {
    name: "Redis",
    address: address!,
    pids,
    get: (key) => shared.command("GET", key),
    async set(key) {
      const own = idle.pop()!;
      await Promise.all([own.command("SET", key, VALUE), own.command("WAIT", "2", "10000")]);
      idle.push(own);
    },
    pop: () =>
      Promise.all([shared.command("RPUSH", "queue", VALUE), shared.command("LPOP", "queue")]),
    stop() {
      for (const client of [shared, ...idle]) client.close();
      return stop();
    },
  };
}

/** The CPU time of the servers and of this process, which is the client of the native loads. */
function cpuUs({ pids }: System): number {
  const { user, system } = process.cpuUsage();
  return pids.reduce((sum, pid) => {
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ").at(-1)!.split(" ");
    return sum + TICK_US * (Number(fields[11]) + Number(fields[12]));
  }, user + system);
}

async function measure(load: Load, system: System, operations: number) {
  const [startedAt, before] = [performance.now(), cpuUs(system)];
  await load.run(system, operations);
  const perSecond = 1000 * operations / (performance.now() - startedAt);
  return { perSecond, us: (cpuUs(system) - before) / operations };
}

/** @returns The operations per second of its last part. */
async function warmUp(load: Load, system: System): Promise<number> {
  const operations = load.peer === "replicated" && system.name === "Redis" ? 500 : load.warmUp;
  const until = performance.now() + WARM_UP_MS_MAX;
  for (let part = 1;; part++) {
    const { perSecond } = await measure(load, system, operations / WARM_UP_PARTS);
    if (part === WARM_UP_PARTS || performance.now() >= until) return perSecond;
  }
}

async function compare(load: Load, systems: readonly System[], rounds: number): Promise<void> {
  const sizes: number[] = [];
  for (const system of systems) sizes.push(Math.ceil(ROUND_SECONDS * await warmUp(load, system)));
  const results = systems.map((): { perSecond: number; us: number }[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [i, system] of systems.entries()) {
      results[i]!.push(await measure(load, system, sizes[i]!));
    }
  }
  const cells = results.map((all) => {
    const [rate, us] = [median(all.map((one) => one.perSecond)), median(all.map((one) => one.us))];
    return `${rate.toFixed(0).padStart(9)}/s ${us.toFixed(1).padStart(7)} us`;
  });
  console.log(load.name.padEnd(20), ...cells);
}

const [commit, pattern = "", rounds = "3"] = Deno.args;
if (commit === undefined) throw new Error("Expected the commit to compare with");
const dir = Deno.makeTempDirSync({ prefix: "pegasus-data-path-" });
const stopAll = async (): Promise<void> => {
  await Promise.all(started.splice(0).map((system) => system.stop()));
  Deno.removeSync(dir, { recursive: true });
};
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  Deno.addSignalListener(signal, () => stopAll().then(() => Deno.exit(1)));
}
try {
  Deno.mkdirSync(`${dir}/source`);
  await checkOut(commit, `${dir}/source`);
  await startPegasus("this checkout", ROOT, `${dir}/new`);
  await startPegasus(commit, `${dir}/source`, `${dir}/old`);
  started.push(await startPeer("single"));
  started.push(await startPeer("replicated"));
  console.log("".padEnd(20), ...started.slice(0, 3).map(({ name }) => name.padStart(22)));
  for (const load of LOADS.filter(({ name }) => new RegExp(pattern).test(name))) {
    const peer = started[load.peer === "single" ? 2 : 3]!;
    await compare(load, [...started.slice(0, 2), peer], Number(rounds));
  }
} finally {
  await stopAll();
}
