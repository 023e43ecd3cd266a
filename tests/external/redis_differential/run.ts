// Sends the same random commands to a redis-server and to a cluster, on every path that a command can take through it, and compares
// all replies and the final contents.

import { type TestCluster, withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { findProgram } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { differenceOf, IdleConsumers, show } from "./comparison.ts";
import { Connection } from "./connection.ts";
import { type Batch, type Command, Generator, type Step } from "./generator.ts";
import { GROUPS, type KeyType } from "./grammar.ts";
import { Prng } from "../../../src/base/prng.ts";
import { SortedSetModel, StringModel } from "../../support/redis_large_keys.ts";
import { keyScanProblem, sampleProblem } from "./samples.ts";

/** In the order of their database numbers. Cluster clients use the first. */
const TABLES = [
  { name: "slots", partitions: 4, envs: [["redis.slots", "true"]] },
  { name: "one", partitions: 1, envs: [] },
  { name: "several", partitions: 5, envs: [["redis.colocate", "embedded-*:"]] },
] as const;

/** "GATEWAY-TABLE". A cluster client follows MOVED to the embedded gateway that leads a slot. */
export const PATHS: readonly string[] = [
  ...["separate", "embedded"].flatMap((gateway) => TABLES.map(({ name }) => `${gateway}-${name}`)),
  "cluster-slots",
  "separate-shared",
  // This gateway runs every command on more than two members page by page.
  "paged-several",
  "paged-shared",
];

/** These also get the large keys that change their encoding, which take a few seconds on each path. */
const THRESHOLD_PATHS = ["separate-several", "cluster-slots"];

/** Crosses the thresholds that random commands do not reach, in both directions. "$" is the prefix of the keys. */
function distantThresholds(): string[] {
  const numbers = (length: number, step: number) =>
    Array.from({ length }, (_, i) => Math.floor(i * step)).join(" ");
  return [
    // The result of BITOP is chunked above 16 KiB, and a draft above 16 MiB.
    ...[16_384, 16_385, 2 ** 24 + 1, 16_384].flatMap((length) => [
      "del $a",
      `setrange $a ${length - 1} x`,
      "bitop not $b $a",
      "bitcount $b",
      "bitpos $b 0",
      "getrange $b -9 -1",
    ]),
    // A command of more than 100,000 arguments is a large one.
    `zadd $z ${numbers(100_002, 0.5)}`,
    "zrank $z 40000",
    `zmscore $z ${numbers(100_001, 3)}`,
    "zremrangebyrank $z 100 -100",
    "zrank $z 50000",
    `pfadd $h ${numbers(100_001, 1)}`,
    "pfcount $h",
  ];
}

/** No command may time out, and no server may be declared dead, because the machine is busy. */
const SETTINGS = {
  "redis-listen": "127.0.0.1:0",
  "redis-tables": TABLES.map(({ name }) => name).join(),
  "redis-timeout": "60s",
  "lease": "60s",
  "grace": "70s",
  "fsync": "none",
  "log-level": "info",
};

/** The contents are also compared after every so many steps, before later commands overwrite a difference. */
const CONTENTS_EVERY = 50;
const HISTORY = 8;
/** A step that takes longer is logged, so that a hang shows its commands. */
const SLOW_MS = 15_000;

export interface Options {
  readonly seed: string;
  /** Steps on each path. */
  readonly steps: number;
  readonly paths: readonly string[];
  /** A path stops after this many differences. */
  readonly differencesMax: number;
  readonly log: (line: string) => void;
}

/** @returns A report for each difference. */
export async function runDifferential(options: Options): Promise<string[]> {
  await using redis = await startRedis();
  let differences: string[] = [];
  await withCluster({ replicas: 2, settings: SETTINGS }, async (cluster) => {
    const flags = [
      `--redis-tables=${SETTINGS["redis-tables"]}`,
      `--redis-timeout=${SETTINGS["redis-timeout"]}`,
    ];
    await using gateway = new Front(cluster, flags);
    await using paged = new Front(cluster, [...flags, "--redis-paging-threshold=2"]);
    await Promise.all(TABLES.map(async ({ name, partitions, envs }) => {
      await cluster.probe.createTable(
        name,
        partitions,
        1,
        new Map([["redis.types", "all"], ...envs]),
      );
      await cluster.waitForTable(name, 1);
    }));
    const addresses = {
      ...embeddedGateways(cluster),
      separate: (await gateway.start()).address,
      paged: (await paged.start()).address,
    };
    const found = await Promise.all(options.paths.map(async (path) => {
      using run = new PathRun(path, options, addresses, redis.address);
      return await run.run();
    }));
    differences = found.flat();
  });
  return differences;
}

function embeddedGateways(cluster: TestCluster): Record<string, string> {
  const [, embedded, slots] = /Redis clients .*address=(\S+) cluster=(\S+)/.exec(
    cluster.outputOf("r1"),
  )!;
  return { embedded: embedded!, cluster: slots! };
}

async function startRedis(): Promise<AsyncDisposable & { readonly address: string }> {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  listener.close();
  const child = new Deno.Command(findProgram("redis-server")!, {
    args: ["--bind", "127.0.0.1", "--port", String(port), "--save", ""],
    stdout: "null",
  }).spawn();
  const stop = async () => {
    child.kill();
    await child.status;
  };
  const address = `127.0.0.1:${port}`;
  try {
    using _ = await waitFor("redis-server", () => Connection.open(address).catch(() => undefined));
  } catch (error) {
    await stop();
    throw error;
  }
  return { address, [Symbol.asyncDispose]: stop };
}

/** The commands that show everything that a key holds. */
function contentsOf(key: string, type: KeyType, redisType: string): Command[] {
  const reads: Record<string, string[][]> = {
    string: [[type === "hll" ? "pfcount" : "get", key]],
    hash: [["hlen", key], ["hgetall", key]],
    set: [["scard", key], ["smembers", key]],
    zset: [["zcard", key], ["zrange", key, "0", "-1", "withscores"]],
    list: [["llen", key], ["lrange", key, "0", "-1"]],
    stream: [
      ["xlen", key],
      ["xrange", key, "-", "+"],
      ...GROUPS.map((group) => ["xpending", key, group]),
    ],
  };
  return [["type", key], ["pexpiretime", key], ...reads[redisType] ?? []].map((words) => ({
    words,
  }));
}

/** The run of one path. Its keys have a prefix of their own, so that paths share tables and servers. */
class PathRun implements Disposable {
  readonly #generator: Generator;
  readonly #connections = new Map<string, Connection>();
  /** The cluster port that serves a key. */
  readonly #owners = new Map<string, string>();
  readonly #history: Command[] = [];
  readonly #differences: string[] = [];
  readonly #consumers = new IdleConsumers();
  readonly #gateway: string;
  readonly #database: number;
  #step = 0;
  #replies = 0;
  #skewMs = 0;
  #samples = 0;

  constructor(
    readonly path: string,
    readonly options: Options,
    readonly addresses: Readonly<Record<string, string>>,
    readonly redis: string,
  ) {
    const [gateway, table] = path.split("-");
    this.#gateway = gateway!;
    // The database after the last table is stored in the first one.
    this.#database = table === "shared"
      ? TABLES.length
      : TABLES.findIndex(({ name }) => name === table);
    this.#generator = new Generator(`${options.seed}/${path}`, `${path}:`, gateway === "cluster");
  }

  async run(): Promise<string[]> {
    const { steps, differencesMax, log } = this.options;
    while (this.#step < steps && this.#differences.length < differencesMax) {
      const step = this.#generator.next();
      const isAllDue = ++this.#step % CONTENTS_EVERY === 0 || this.#step === steps;
      const slow = setTimeout(() => {
        const commands = step.batches.flatMap(({ commands }) => commands).slice(0, 20);
        log(`${this.path}: step ${this.#step} is slow: ${commands.map(show).join("; ")}`);
      }, SLOW_MS);
      await this.#compare(step).finally(() => clearTimeout(slow));
      if (isAllDue || step.isLarge) await this.#compareContents(isAllDue ? undefined : step.keys);
      if (this.#step % 100 === 0) log(`${this.path}: step ${this.#step} of ${steps}`);
    }
    if (THRESHOLD_PATHS.includes(this.path)) await this.#crossThresholds();
    for (const line of this.path === "separate-slots" ? distantThresholds() : []) {
      const words = line.replaceAll("$", `${this.path}:`).split(" ");
      await this.#compare({ batches: [{ client: 0, commands: [{ words }] }], keys: [] });
    }
    if (this.#gateway !== "cluster") {
      const commands = [{ words: ["keys", `${this.path}:*`] }];
      await this.#compare({ batches: [{ client: 0, commands }], keys: [] });
      const servers = [await this.#addressOf(undefined), this.redis];
      const [ours, redis] = await Promise.all(servers.map((one) => this.#connection(one, 0)));
      this.#report(await keyScanProblem(ours, redis, `${this.path}:*`));
    }
    log(`${this.path}: ${this.#replies} replies, ${this.#differences.length} differences`);
    return this.#differences;
  }

  /** Gives a sorted set a rank index and a string chunks, and takes them away again. */
  async #crossThresholds(): Promise<void> {
    const { seed, steps, differencesMax } = this.options;
    const random = new Prng(`${seed}/${this.path}/thresholds`);
    const models = [
      new SortedSetModel(`${this.path}:ranked`, random, random.pick([1, 3000])),
      new StringModel(`${this.path}:chunked`, random),
    ];
    for (const model of models) {
      for (const { words } of model.steps(Math.min(steps, 400))) {
        if (this.#differences.length >= differencesMax) return;
        const inner = [{ words }];
        if (this.#gateway !== "cluster") {
          inner.push({ words: ["incr", `${model.key}${random.below(4)}`] });
        }
        const commands = random.chance(0.7)
          ? [{ words }]
          : [{ words: ["multi"] }, ...inner, { words: ["exec"], inner }];
        await this.#compare({ batches: [{ client: 0, commands }], keys: [model.key] });
      }
    }
  }

  async #compareContents(only?: readonly string[]): Promise<void> {
    for (const { key, type } of this.#generator.keys) {
      if (only?.includes(key) === false) continue;
      const { text } = await (await this.#connection(this.redis, 0)).call("type", key);
      const commands = contentsOf(key, type, text!);
      // The bytes of a HyperLogLog differ from those of Redis.
      const rowReads = type === "hll" ? [] : [{ words: ["get", key] }, { words: ["mget", key] }];
      const batches = [commands, rowReads].filter(({ length }) => length > 0)
        .map((commands) => ({ client: 1, commands }));
      await this.#compare({ batches, keys: [key] });
      const servers = [await this.#addressOf(key), this.redis];
      const client = this.#samples++ % 2;
      const [ours, redis] = await Promise.all(servers.map((one) => this.#connection(one, client)));
      // Pages of two members make each command on a large collection slow.
      const sizeMax = this.#gateway === "paged" ? 200 : Infinity;
      this.#report(await sampleProblem(ours, redis, key, text!, sizeMax));
    }
  }

  #report(problem: string | undefined): void {
    if (problem === undefined) return;
    this.#differences.push(
      `Seed ${this.options.seed}, path ${this.path}, step ${this.#step}: ${problem}`,
    );
  }

  async #compare({ batches, keys }: Step): Promise<void> {
    const address = await this.#addressOf(keys[0]);
    let first: string | undefined;
    for (const batch of batches) {
      const difference = await this.#send(address, batch);
      first ??= difference;
    }
    if (first !== undefined) {
      if (batches[0]!.commands[0]!.words[0] === "watch") {
        const before = batches.slice(0, -1).flatMap(({ commands }) => commands);
        first += `\n  after: ${before.map(show).join("; ")}`;
      }
      const named = keys.filter((key) => first.includes(show({ words: [key] })));
      const earlier = this.#history.filter(({ words }) => named.some((key) => words.includes(key)));
      this.options.log(`${this.path}: step ${this.#step} differs: ${first}`);
      this.#differences.push(
        `Seed ${this.options.seed}, path ${this.path}, step ${this.#step}: ${first}\n` +
          `  The last commands on these keys:\n    ${
            earlier.slice(-HISTORY).map(show).join("\n    ")
          }`,
      );
      // One difference would otherwise be reported again by every later command on its keys.
      if (keys.length > 0) {
        await this.#send(address, { client: 0, commands: [{ words: ["del", ...keys] }] });
      }
    }
    this.#history.splice(0, this.#history.length - 5000);
  }

  /** @returns The first difference. */
  async #send(address: string, { client, commands, pauseMs }: Batch): Promise<string | undefined> {
    const startedAt = performance.now();
    const [ours, redis] = await Promise.all([address, this.redis].map(async (server) => {
      return await (await this.#connection(server, client)).send(
        commands.map(({ words }) => words),
      );
    }));
    this.#skewMs = Math.max(this.#skewMs, performance.now() - startedAt);
    if (pauseMs !== undefined) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    this.#replies += commands.length;
    for (const [i, command] of commands.entries()) {
      const difference = differenceOf(
        command,
        ours![i]!,
        redis![i]!,
        this.#consumers,
        this.#skewMs,
      );
      this.#history.push(command);
      if (difference !== undefined) return difference;
    }
    return undefined;
  }

  async #addressOf(key: string | undefined): Promise<string> {
    const address = this.addresses[this.#gateway]!;
    if (this.#gateway !== "cluster" || key === undefined) return address;
    if (!this.#owners.has(key)) {
      const { text } = await (await this.#connection(address, 0)).call("type", key);
      this.#owners.set(key, /^MOVED \d+ (\S+)/.exec(text!)?.[1] ?? address);
    }
    return this.#owners.get(key)!;
  }

  /** The two clients speak different protocol versions. Which one speaks RESP3 depends on the path. */
  async #connection(address: string, client: number): Promise<Connection> {
    const name = `${address} ${client}`;
    if (!this.#connections.has(name)) {
      const connection = await Connection.open(address);
      this.#connections.set(name, connection);
      const version = 2 + (PATHS.indexOf(this.path) + client) % 2;
      const replies = await connection.send([["hello", String(version)], [
        "select",
        String(this.#database),
      ]]);
      const refusal = replies.find(({ type }) => type === "-");
      if (refusal !== undefined) {
        throw new Error(`${address} refuses the connection: ${refusal.text}`);
      }
    }
    return this.#connections.get(name)!;
  }

  [Symbol.dispose](): void {
    for (const connection of this.#connections.values()) connection[Symbol.dispose]();
  }
}
