// Cluster clients of Redis on a real cluster: each server answers for the slots that it leads, clients are sent to it, and find
// the new one by themselves when it is killed.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { makeStore } from "../support/backup_store.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { outputOf } from "../support/npm_program.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLE = new Map([["redis.types", "all"], ["redis.slots", "true"]]);
const SETTINGS = { "redis-listen": "127.0.0.1:0", "redis-tables": "t" };

/** Where a server takes every Redis client, and where it takes cluster clients, as it says when it starts. */
function redisOf(cluster: TestCluster, name: string): { any: string; node: string } {
  const said = [...cluster.outputOf(name).matchAll(/Redis clients .*address=(\S+) cluster=(\S+)/g)];
  const [, any, node] = said.at(-1)!;
  return { any: any!, node: node! };
}

async function start(cluster: TestCluster): Promise<void> {
  await cluster.probe.createTable("t", 8, 3, TABLE);
  await cluster.waitForTable("t", 3);
}

/** So long cluster clients wait before they ask others for a server that does not answer, ms. */
const GONE_MS = 100;

/** A cluster client that shows what it hears: it asks where a key is, and again when its server is gone. */
class SlotClient implements Disposable {
  readonly #seeds: readonly string[];
  #client: RawClient | undefined;
  #address = "";
  /** How often it was sent away by servers that answer, for one command. */
  #moves = 0;

  constructor(seeds: readonly string[]) {
    this.#seeds = seeds;
  }

  /** Follows MOVED. @throws {Error} If the connection ends; then it may have been done */
  async say(line: string): Promise<string> {
    for (this.#moves = 0;; this.#moves++) {
      assert.ok(this.#moves < 16, `${line} is sent from server to server`);
      this.#client ??= await this.#connect();
      const reply = await this.#client.say(line);
      const moved = /^-MOVED \d+ (\S+)/.exec(reply);
      if (moved === null) return reply;
      this.forget();
      this.#address = moved[1]!;
    }
  }

  async #connect(): Promise<RawClient> {
    for (const address of [this.#address, ...this.#seeds]) {
      if (address === "") continue;
      try {
        return await RawClient.connect(address);
      } catch {
        if (address !== this.#address) continue;
        this.#moves = 0;
        await new Promise((next) => setTimeout(next, GONE_MS));
      }
    }
    throw new Error("No server answers");
  }

  forget(): void {
    this.#client?.[Symbol.dispose]();
    this.#client = undefined;
    this.#address = "";
  }

  [Symbol.dispose](): void {
    this.forget();
  }
}

/** Counts to `end`. A client that loses its connection looks whether the last one was counted. */
async function countTo(end: number, key: string, seeds: readonly string[]): Promise<void> {
  using client = new SlotClient(seeds);
  for (let next = 1; next <= end;) {
    try {
      const reply = await client.say(`INCR ${key}`);
      if (/^-(TRYAGAIN|UNKNOWN)/.test(reply)) throw new Error(reply);
      assert.equal(reply, `:${next}`);
      next++;
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error;
      client.forget();
      const found = /^\$\d+ (\d+)$/.exec(await client.say(`GET ${key}`).catch(() => ""));
      if (found !== null) next = Number(found[1]) + 1;
    }
  }
}

Deno.test("cluster clients find every key, and the new server of one that was killed", async () => {
  await withCluster({ replicas: 3, settings: SETTINGS }, async (cluster) => {
    await start(cluster);
    const servers = ["r1", "r2", "r3"].map((name) => redisOf(cluster, name));
    const nodes = servers.map(({ node }) => node);
    const keys = Array.from({ length: 60 }, (_, i) => `key:${i}`);
    using any = await RawClient.connect(servers[0]!.any);
    for (const key of keys) {
      assert.equal(await any.say(`SET ${key} ${key}`), "+OK", "whichever server has it");
    }
    let total = 0;
    const scanned: string[] = [];
    for (const node of nodes) {
      using client = await RawClient.connect(node);
      total += Number((await client.say("DBSIZE")).slice(1));
      scanned.push(...(await client.say("KEYS *")).match(/key:\d+/g) ?? []);
      let here = 0;
      for (const key of keys) {
        const reply = await client.say(`GET ${key}`);
        if (reply === `$${key.length} ${key}`) {
          if (here++ > 0) continue;
          assert.equal(await client.say(`SET ${key} ${key}`), "+OK");
          assert.equal(await client.say("WAIT 2 1000"), ":2", "both others have it");
        } else assert.ok(nodes.includes(/^-MOVED \d+ (\S+)$/.exec(reply)![1]!), reply);
      }
      assert.ok(here > 0 && here < keys.length, `${here} of ${keys.length} at one server`);
    }
    assert.equal(total, keys.length, "each server counts its own");
    assert.deepEqual(scanned.sort(), [...keys].sort());
    const counts = keys.slice(0, 12).map((_, i) => countTo(150, `n:${i}`, nodes));
    await new Promise((over) => setTimeout(over, 300));
    await cluster.kill("r2");
    await Promise.all(counts);
    assert.doesNotMatch(await any.say("CLUSTER NODES"), new RegExp(nodes[1]!), "it leads nothing");
    using survivor = new SlotClient([nodes[0]!]);
    assert.equal(await survivor.say(`SET ${keys[0]} ${keys[0]}`), "+OK");
    for (const wanted of [1, 2]) {
      assert.equal(await survivor.say(`WAIT ${wanted} 1000`), ":1", "the other one has it");
    }
    await cluster.start("r2");
    for (const key of keys) assert.equal(await any.say(`GET ${key}`), `$${key.length} ${key}`);
  });
});

/** Every key of the split's story, as any client finds it. */
async function checkCounters(cluster: TestCluster, partitions: number): Promise<void> {
  using any = await RawClient.connect(redisOf(cluster, "r1").any);
  const first = new RegExp(`^\\*${partitions} \\*3 :0 :${16_384 / partitions - 1} `);
  const isKnown = async () => first.test(await any.say("CLUSTER SLOTS"));
  await waitFor(() => `expected ${partitions} ranges of slots`, isKnown, { intervalMs: 100 });
  for (let i = 0; i < 16; i++) assert.equal(await any.say(`GET n:${i}`), "$3 100");
  assert.equal(await any.say("DBSIZE"), ":16");
}

Deno.test("a split halves the slots of every partition, and a restored table has them too", async () => {
  const store = makeStore();
  const settings = { ...SETTINGS, ...store.settings };
  await withCluster({ replicas: 3, settings }, async (cluster) => {
    await start(cluster);
    await using client = openCluster({ meta: cluster.metas });
    const { admin } = client;
    const nodes = ["r1", "r2", "r3"].map((name) => redisOf(cluster, name).node);
    const counts = Array.from({ length: 16 }, (_, i) => countTo(100, `n:${i}`, nodes));
    await admin.splitTable("t", "start", 16);
    const isSplit = async () => (await admin.splitTable("t", "query")).partitionCount === 16;
    await waitFor("the split does not end", isSplit, { timeoutMs: 120_000, intervalMs: 200 });
    await Promise.all(counts);
    await checkCounters(cluster, 16);
    const backup = await admin.backups.start({ store: "here", tables: ["t"] });
    const isStored = async () => (await admin.backups.status(backup)).info.state === "done";
    await waitFor("the backup does not end", isStored, { timeoutMs: 120_000, intervalMs: 200 });
    const how = { store: "here", table: "t", replace: true, partitionCount: 4 };
    const { restore } = await admin.restores.start(how);
    const isBack = async () => (await admin.restores.status(restore))?.info.state === "done";
    await waitFor("the restore does not end", isBack, { timeoutMs: 120_000, intervalMs: 200 });
    await checkCounters(cluster, 4);
  });
  await Deno.remove(store.dir, { recursive: true });
});

const PACKAGES = ["ioredis@6.2.0", "redis@6.4.0"] as const;
/** Counts with both libraries until a file says that it is enough. */
const PROGRAM = `
import Redis from "npm:${PACKAGES[0]}";
import { createCluster } from "npm:${PACKAGES[1]}";
const [address, dir] = Deno.args;
const [host, port] = address.split(":");
const io = new Redis.Cluster([{ host, port: Number(port) }]);
const node = createCluster({
  rootNodes: [{ url: "redis://" + address }],
  topologyRefreshOnReconnectionAttemptStrategy: 200,
});
for (const client of [io, node]) client.on("error", () => {});
await node.connect();
const exists = (name) => Deno.stat(dir + "/" + name).then(() => true, () => false);
const keys = Array.from({ length: 12 }, (_, i) => "k" + i);
const run = async (name, client) => {
  const wrong = [];
  await Promise.all(keys.map(async (key) => {
    const own = name + key;
    let done = 0, open = 0, late = 0;
    while (late < 5) {
      const isOver = await exists("over");
      try {
        done = Math.max(done, await client.incr(own));
        if (isOver) late++;
      } catch { open++; }
      await new Promise((next) => setTimeout(next, 50));
    }
    if (Number(await client.get(own)) !== done) wrong.push(own);
  }));
  return wrong;
};
const runs = [run("io", io), run("node", node)];
await Deno.writeTextFile(dir + "/begun", "");
const wrong = (await Promise.all(runs)).flat();
const tagged = await io.multi().set("{m}a", 1).incr("{m}a").exec();
console.log(JSON.stringify({ wrong, tagged, masters: io.nodes("master").length }));
await node.close();
await io.quit();
`;

Deno.test("the cluster clients of ioredis and node-redis go on when a server is killed", async () => {
  await withCluster({ replicas: 3, settings: SETTINGS }, async (cluster) => {
    await start(cluster);
    const dir = await Deno.makeTempDir();
    try {
      const output = outputOf(PROGRAM, redisOf(cluster, "r1").any, dir);
      const isHere = () => Deno.stat(`${dir}/begun`).then(() => true, () => false);
      let isOver = false;
      output.finally(() => isOver = true).catch(() => {});
      await waitFor(async () => isOver || await isHere());
      await new Promise((next) => setTimeout(next, 500));
      await cluster.kill("r2");
      await cluster.waitForExactly(2);
      await Deno.writeTextFile(`${dir}/over`, "");
      const said = await output;
      if (said === undefined) return;
      const expected = { wrong: [], tagged: [[null, "OK"], [null, 2]], masters: 2 };
      assert.deepEqual(JSON.parse(said), expected);
    } finally {
      await Deno.remove(dir, { recursive: true });
      await cluster.start("r2");
    }
  });
});

const PYTHON = `
import sys
from redis.cluster import RedisCluster, ClusterNode
host, port = sys.argv[1].split(":")
r = RedisCluster(startup_nodes=[ClusterNode(host, int(port))])
for i in range(50): r.set("p%d" % i, i)
p = r.pubsub()
p.subscribe("news")
p.get_message(timeout=60)
r.publish("news", "x")
print(p.get_message(timeout=60)["data"].decode(), end=" ")
print(sum(int(r.get("p%d" % i)) for i in range(50)), len(set(r.scan_iter("p*"))), r.delete("p1", "p2"))
`;

/** Returns the output of a program that must succeed. */
async function saidBy(program: string, ...args: string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout).trim();
}

Deno.test("redis-py and redis-cli -c follow the slots", needs("redis", "redis-py"), async () => {
  await withCluster({ replicas: 3, settings: SETTINGS }, async (cluster) => {
    await start(cluster);
    const { any, node } = redisOf(cluster, "r1");
    const python = await saidBy("/usr/bin/python3", "-c", PYTHON, any);
    assert.equal(python, "x 1225 50 2");
    const port = node.split(":")[1]!;
    for (const key of ["a", "b", "c", "d", "e"]) {
      const done = await saidBy("redis-cli", "-c", "-p", port, "SET", key, "x");
      assert.match(done, /OK$/);
    }
    using client = await RawClient.connect(any);
    assert.equal(await client.say("DBSIZE"), ":53");
  });
});

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";

/** Asks until the answer is as it has to be. */
async function becomes(pattern: RegExp, ask: () => Promise<string>): Promise<void> {
  let last = "";
  const isSo = async () => pattern.test(last = await ask());
  await waitFor(() => `expected ${pattern}, the last is ${last}`, isSo, { intervalMs: 100 });
}

/** Adds up the keys at every address that clients are sent to. */
async function keysAt(slots: string, open: (address: string) => Promise<RawClient>) {
  const led = new Set([...slots.matchAll(/\$9 127\.0\.0\.1 :(\d+)/g)].map(([, port]) => port!));
  let total = 0;
  for (const port of led) {
    using client = await open(`127.0.0.1:${port}`);
    assert.equal(await client.say(`AUTH "${PASSWORD}"`), "+OK");
    total += Number((await client.say("DBSIZE")).slice(1));
  }
  return total;
}

/** Eve may only write: she does what answers with numbers. */
async function onlyWrites(eve: RawClient): Promise<void> {
  using writer = eve;
  assert.equal(await writer.say(`AUTH eve "${PASSWORD}"`), "+OK");
  await becomes(/^:1/, () => writer.say("DEL k1"));
  await becomes(/^:\d/, () => writer.say("HSET h f v"));
  await becomes(/^:0/, () => writer.say("PUBLISH news quiet"));
  for (const line of ["INCR n", "SET k2 v GET", "GET k2", "LPOP l", "FLUSHDB", "SCRIPT FLUSH"]) {
    assert.match(await writer.say(line), /^-NOPERM/, line);
  }
}

/** What shows other users, or is noticed by all of them, is for administrators. */
async function oversees(ada: RawClient, promote: () => Promise<void>): Promise<void> {
  assert.equal(await ada.say("SCRIPT FLUSH"), "+OK");
  for (const line of ["ACL LIST", "CONFIG RESETSTAT", "CLIENT PAUSE 1", "SLOWLOG RESET"]) {
    assert.match(await ada.say(line), /^-NOPERM/, line);
  }
  assert.match(
    await ada.say("INFO all"),
    /used_memory:\d{6,} .*cmdstat_set:calls=\d.* db0:keys=\d/,
  );
  await promote();
  await becomes(/ user ada on ~\* &\* \+@all /, () => ada.say("ACL LIST"));
  assert.equal(await ada.say("CONFIG RESETSTAT"), "+OK");
}

/** Reads the keys until the gateway closes the connection, which it may do at any time. Every reply must be a refusal. */
async function isRefusedUntilClosed(client: RawClient, keys: readonly string[]): Promise<void> {
  await waitFor("the gateway to close the connection", async () => {
    for (const key of keys) {
      const reply = await client.say(`GET ${key}`).catch((error) => {
        // A command that arrives during the close makes the kernel reset the connection.
        assert.match(String(error), /closed the connection|ConnectionReset|BrokenPipe/);
      });
      if (reply === undefined) return true;
      assert.match(reply, /^-NOAUTH/, `GET ${key}: ${reply}`);
    }
    return false;
  });
}

async function isClosedWithoutMessage(listener: RawClient): Promise<void> {
  let end = "";
  listener.hear().then(() => end = "heard", () => end = "cut off");
  await becomes(/cut off/, () => Promise.resolve(end));
}

async function needsNewPassword(connection: RawClient): Promise<void> {
  using client = connection;
  assert.match(await client.say(`AUTH "${PASSWORD}"`), /^-WRONGPASS/);
  assert.equal(await client.say('AUTH "another password"'), "+OK");
  assert.equal(await client.say("GET k0"), "$1 1");
}

Deno.test("the fronts in shards let in who may, over TLS, and to what he may do", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const caPath = await makeAuthority(dir);
    const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
    await Deno.writeTextFile(`${dir}/secret`, SECRET, { mode: 0o600 });
    const ca = await Deno.readTextFile(caPath);
    const settings = {
      ...SETTINGS,
      "shards": 2,
      "auth": "required",
      "cluster-secret-file": `${dir}/secret`,
      "tls-cert": cert,
      "tls-key": key,
      "tls-ca": caPath,
      "redis-default-user": "ada",
    };
    const root = { user: CLUSTER_USER, password: SECRET };
    const dial = clientDialSecurity(root, { ca, cert: "", key: "" });
    await withCluster({ replicas: 2, settings, dial }, async (cluster) => {
      await cluster.probe.createTable("t", 8, 2, TABLE);
      await cluster.waitForTable("t", 2);
      await using admin = openCluster({ meta: cluster.metas, tls: { ca }, auth: root });
      for (const user of ["ada", "eve"]) {
        await admin.admin.users.create(user, { password: PASSWORD });
      }
      await admin.admin.users.grant("ada", ["read"], "t");
      const connect = async (address: string) => {
        const [hostname, port] = address.split(":");
        const options = { hostname: hostname!, port: Number(port), caCerts: [ca] };
        return new RawClient(await Deno.connectTls(options));
      };
      const { any, node } = redisOf(cluster, "r1");
      using ada = await connect(any);
      assert.match(await ada.say("GET a"), /^-NOAUTH/);
      assert.match(await ada.say("AUTH ada wrong"), /^-WRONGPASS/);
      assert.equal(await ada.say(`AUTH "${PASSWORD}"`), "+OK");
      const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
      // Half of the keys are at this server, in two shards: rights are the same everywhere.
      for (const key of keys) await becomes(/^-NOPERM/, () => ada.say(`SET ${key} 1`));
      using listener = await connect(any);
      assert.equal(await listener.say(`AUTH "${PASSWORD}"`), "+OK");
      await becomes(/^\*3 /, () => listener.say("SUBSCRIBE news"));
      assert.match(await ada.say("PUBLISH news early"), /^-NOPERM/);
      await admin.admin.users.grant("ada", ["write"], "t");
      for (const key of keys) await becomes(/^\+OK/, () => ada.say(`SET ${key} 1`));
      for (const key of keys) assert.equal(await ada.say(`GET ${key}`), "$1 1");
      await becomes(/^:1/, () => ada.say("PUBLISH news late"));
      assert.equal(await listener.hear(), "*3 $7 message $4 news $4 late");
      // Every address that clients are sent to leads to a shard that has some of the keys.
      assert.equal(await keysAt(await ada.say("CLUSTER SLOTS"), connect), keys.length);
      using eve = await connect(node);
      assert.equal(await eve.say(`AUTH eve "${PASSWORD}"`), "+OK");
      for (const key of keys) assert.match(await eve.say(`GET ${key}`), /^-(NOPERM|MOVED)/);
      assert.match(await eve.say("SUBSCRIBE news"), /^-NOPERM/);
      assert.match(await eve.say("SCRIPT FLUSH"), /^-NOPERM/);
      await admin.admin.users.grant("eve", ["write"], "t");
      await onlyWrites(await connect(any));
      assert.equal(await listener.hear(), "*3 $7 message $4 news $5 quiet");
      await oversees(ada, () => admin.admin.users.grant("ada", ["admin"]));
      await admin.admin.users.setPassword("ada", "another password");
      await isRefusedUntilClosed(ada, keys);
      await isClosedWithoutMessage(listener);
      await needsNewPassword(await connect(any));
    });
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
