// A rolling upgrade from the previous release and its rollback, while the client libraries and Redis gateways of both versions
// write. No request may fail. docs/operate/upgrade.md.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { encodeChecked } from "../../storage/replicas/replica_dir.ts";
import { pace } from "../support/pace.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLES = ["rows", "redis"];
const KEYS = Array.from({ length: 8 }, (_, i) => `key${i}`);
const all = (value) => KEYS.map(() => value);

/** Round `n` of a client library: a counter, a transaction across partitions, and reads of both. */
async function libraryRound(client, name: string, n: number): Promise<void> {
  const table = client.table("rows");
  assert.equal(await table.incr(name, "", 1n), BigInt(n));
  const rows = KEYS.map((key) => ({ table: "rows", hashKey: `${name}:${key}` }));
  await client.write(rows.map((row) => ({ ...row, changes: [{ incr: "n" }] })));
  const read = await client.read(rows.map((row) => ({ ...row, sortKeys: ["n"] })));
  assert.deepEqual(read.map(([value]) => fromUtf8(value)), all(`${n}`));
  const scanned = (await Array.fromAsync(table.fullScan()))
    .filter(({ hashKey }) => fromUtf8(hashKey).startsWith(`${name}:`));
  assert.deepEqual(scanned.map(({ value }) => fromUtf8(value)), all(`${n}`));
}

/** Round `n` of a gateway: a counter, an inline hash, a list, and commands across partitions. */
async function gatewayRound(redis, name: string, n: number): Promise<void> {
  const keys = KEYS.map((key) => `${name}:${key}`);
  assert.equal(await redis.incr(name), n);
  const replies = await redis.multi().hset(`${name}:hash`, `field${n % 2}`, n)
    .hincrby(`${name}:hash`, "n", 1).rpush(`${name}:list`, n).hlen(`${name}:hash`).exec();
  assert.deepEqual(replies, [+(n < 3), n, n, Math.min(n + 1, 3)].map((reply) => [null, reply]));
  await redis.mset(keys.flatMap((key) => [key, n]));
  assert.deepEqual(await redis.mget(keys), all(`${n}`));
  assert.equal(await redis.del(...keys.slice(1), `${name}:absent`), keys.length - 1);
}

/** Repeats rounds until it is disposed of, or one fails. */
class Load implements AsyncDisposable {
  #rounds = 0;
  #failure: Error | undefined;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(readonly name: string, round: (name: string, n: number) => Promise<void>) {
    this.#running = (async () => {
      for (; !this.#isStopped; await pace()) await round(name, ++this.#rounds);
    })().catch((cause) => void (this.#failure = new Error(`${name}: ${cause}`, { cause })));
  }

  /** Waits for a round that starts after this call. */
  async makesProgress(): Promise<void> {
    const goal = this.#rounds + 2;
    await waitFor(`a round of ${this.name}`, () => this.#failure ?? this.#rounds >= goal);
    assert.ifError(this.#failure);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    assert.ifError(this.#failure);
  }
}

async function startLoads(stack, meta: Server, version: string, program: string): Promise<Load[]> {
  const library = await import(`${program}/src/client/mod.ts`);
  const client = stack.use(library.openCluster({ meta: [meta.address], timeoutMs: 60_000 }));
  const flags = ["--redis-tables=redis", "--redis-timeout=60s", "--log-level=error"];
  const main = program === ROOT ? undefined : `${program}/roles/main.ts`;
  const gateway = await stack.use(new Front({ metas: [meta.address] }, flags, {}, main)).start();
  const redis = stack.adopt(new Redis(gateway.address), (redis) => redis.disconnect());
  return [
    stack.use(new Load(`${version}-library`, (name, n) => libraryRound(client, name, n))),
    stack.use(new Load(`${version}-gateway`, (name, n) => gatewayRound(redis, name, n))),
  ];
}

async function upgradeAndRollBack(dir: string, old: string): Promise<void> {
  await using stack = new globalThis.AsyncDisposableStack();
  const meta = new Server("meta", "m1", dir);
  const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
  stack.defer(() => Promise.all([meta, ...replicas].map((server) => server.kill())));
  const start = (server: Server, program: string) =>
    server.start(program, server === meta ? [] : [`--meta=${meta.address}`]);
  await start(meta, old);
  await Promise.all(replicas.map((replica) => start(replica, old)));
  const { admin } = stack.use(openCluster({ meta: [meta.address], timeoutMs: 60_000 }));
  await waitFor(async () => (await admin.listNodes()).filter(({ alive }) => alive).length === 3);
  await admin.createTable("rows", { partitionCount: 2, replicaCount: 3 });
  const envs = { "redis.types": "all", "redis.encodings": "compact" };
  await admin.createTable("redis", { partitionCount: 2, replicaCount: 3, envs });
  const loads = [
    ...await startLoads(stack, meta, "previous", old),
    ...await startLoads(stack, meta, "current", ROOT),
  ];

  const settle = async () => {
    await waitFor("every partition to have three members", async () => {
      const tables = await Promise.all(TABLES.map((table) => admin.tableConfig(table)));
      return tables.flatMap(({ partitions }) => partitions)
        .every(({ primary, secondaries }) => primary !== "" && secondaries.length === 2);
    });
    await Promise.all(loads.map((load) => load.makesProgress()));
  };
  const replace = async (program: string, servers: Server[]) => {
    for (const server of servers) {
      await server.stop();
      await start(server, program);
      await settle();
    }
  };
  const split = async (table: string) => {
    await admin.splitTable(table, "start");
    await waitFor("the split", async () => (await admin.splitTable(table, "query")).splitTo === 0);
    await settle();
  };

  // Each version's meta server leads replica servers of both versions, and splits a table on them.
  await settle();
  await replace(ROOT, [replicas[0], meta]);
  await split("rows");
  await replace(ROOT, replicas.slice(1));
  await replace(old, [meta, replicas[0]]);
  await split("redis");
  await replace(old, replicas.slice(1));
}

Deno.test(
  "A rolling upgrade and its rollback fail no request of either version's library or gateway",
  needs("git", releasesMissing),
  () => withPrevious(upgradeAndRollBack),
);

Deno.test("A server refuses the data of a later version, and changes nothing", async () => {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-upgrade-" }));
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, "");
  const [meta, server] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
  await using _ = { [Symbol.asyncDispose]: () => Promise.all([meta.kill(), server.kill()]) };
  const start = () => server.start(ROOT, [`--meta=${meta.address}`]);
  await meta.start(ROOT, []);
  await start();
  await server.stop();
  const path = `${server.dataDir}/node`;
  const [own, later] = [Deno.readFileSync(path), encodeChecked({ layout: 99, incarnation: 1 })];
  Deno.writeFileSync(path, later);
  await assert.rejects(start(), /does not start/);
  await server.stop();
  assert.match(Deno.readTextFileSync(server.log), /layout version is 99.*; upgrade the server/);
  assert.equal(Deno.readTextFileSync(path), fromUtf8(later));
  Deno.writeFileSync(path, own);
  await start();
  await Promise.all([meta.kill(), server.kill()]);
  Deno.removeSync(dir, { recursive: true });
});
