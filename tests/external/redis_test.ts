// Redis clients on a real cluster: the front as a process of its own, programs on the usual client libraries, and a server
// that is killed while they count.

import assert from "node:assert/strict";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { sharedCluster } from "../support/shared_cluster.ts";
import { outputOf } from "../support/npm_program.ts";
import { Front } from "../support/redis_front.ts";

const withSharedCluster = sharedCluster({ replicas: 1 });

/** Keys of one command. */
const MANY = 20_000;

const TYPES = new Map([["redis.types", "all"]]);

Deno.test("Redis clients count on while a server is killed, and nothing counts twice", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 4, 3, TYPES);
    await cluster.waitForTable("t", 3);
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=30s"])
      .start();
    const keys = Array.from({ length: 8 }, (_, i) => `counter:${i}`);
    const counts = keys.map(async (key) => {
      using client = await RawClient.connect(front.address);
      for (let i = 1; i <= 100; i++) {
        assert.equal(await client.say(`INCR ${key}`), `:${i}`);
      }
    });
    await cluster.kill("r1");
    await Promise.all(counts);
    using client = await RawClient.connect(front.address);
    assert.equal(await client.say(`MGET ${keys.join(" ")}`), `*8 ${"$3 100 ".repeat(8).trim()}`);
    assert.equal(await client.say("DBSIZE"), ":8");
    const many = Array.from({ length: MANY }, (_, i) => `k${i}`);
    assert.equal(await client.say(`MSET ${many.map((key) => `${key} v`).join(" ")}`), "+OK");
    assert.equal(await client.say(`EXISTS ${many.join(" ")}`), `:${MANY}`);
    assert.equal(await client.say(`DEL ${many.join(" ")}`), `:${MANY}`);
    assert.equal(await client.say("DBSIZE"), ":8");
    await cluster.start("r1");
  });
});

Deno.test("A write whose outcome is open is UNKNOWN, and its connection goes on", async () => {
  // No other takes over from a server that only stands still for a moment.
  await withCluster({ replicas: 1, settings: { lease: "50s", grace: "55s" } }, async (cluster) => {
    await cluster.probe.createTable("t", 4, 1, TYPES);
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=1s"])
      .start();
    using client = await RawClient.connect(front.address);
    assert.equal(await client.say("INCR n"), ":1");
    const pid = cluster.pidOf("r1");
    Deno.kill(pid, "SIGSTOP");
    try {
      assert.match(await client.say("INCR n"), /^-UNKNOWN /);
      assert.match(await client.say("GET n"), /^-TRYAGAIN/);
      assert.equal(await client.say("PING"), "+PONG");
    } finally {
      Deno.kill(pid, "SIGCONT");
    }
    // It was done or not, and never twice.
    let found: string;
    while (!/^\$/.test(found = await client.say("GET n")));
    assert.match(found, /^\$1 [12]$/);
  });
});

const PACKAGES = ["ioredis@6.2.0", "redis@6.4.0"] as const;
/** What applications do with their client, the same with both libraries. */
const PROGRAM = `
import Redis from "npm:${PACKAGES[0]}";
import { createClient } from "npm:${PACKAGES[1]}";
const [host, port] = Deno.args[0].split(":");
const said = [];
const first = new Redis(Number(port), host);
first.on("error", (error) => said.push(String(error)));
said.push(await first.set("k", "v", "PX", 60000), await first.get("k"), await first.pttl("k") > 50000);
said.push(await first.multi().set("n", 1).incr("n").exec());
said.push(await first.pipeline().mset("a", 1, "b", 2).mget("a", "b", "c").exec());
const bytes = new Uint8Array([255, 216, 0, 13, 10]);
await first.set("bytes", Buffer.from(bytes));
said.push([...await first.getBuffer("bytes")]);
await first.quit();
const second = createClient({ url: "redis://" + Deno.args[0] });
second.on("error", (error) => said.push(String(error)));
await second.connect();
said.push(await second.get("k"), await second.multi().set("n", "5").incr("n").exec());
const keys = [];
for await (const some of second.scanIterator({ COUNT: 2 })) keys.push(...some);
said.push(keys.sort());
const heard = [];
const [listener, other] = [first.duplicate(), second.duplicate()];
await other.connect();
const all = new Promise((resolve) => {
  const hear = (text) => heard.push(text) === 4 && resolve();
  listener.on("message", (channel, message) => hear("io " + channel + message));
  other.pSubscribe("n*", (message, channel) => hear("node " + channel + message)).then(async () => {
    await listener.subscribe("news");
    await second.publish("news", "1");
    await second.multi().set("k", "w").publish("news", "2").exec();
  });
});
await all;
said.push(heard.sort());
listener.disconnect();
await other.close();
await second.close();
console.log(JSON.stringify(said));
`;
const SAID = [
  ...["OK", "v", true],
  [[null, "OK"], [null, 2]],
  [[null, "OK"], [null, ["1", "2", null]]],
  [255, 216, 0, 13, 10],
  ...["v", ["OK", 6]],
  ["a", "b", "bytes", "k", "n"],
  ["io news1", "io news2", "node news1", "node news2"],
];

Deno.test("ioredis and node-redis connect, and work as with a Redis", async () => {
  await withSharedCluster(async (cluster) => {
    await cluster.probe.createTable("t", 4, 1, TYPES);
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t"]).start();
    const said = await outputOf(PROGRAM, front.address);
    assert.deepEqual(JSON.parse(said), SAID);
  });
});

Deno.test("messages reach who listens at any front, also when their server is killed", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 1, 3, TYPES);
    await cluster.waitForTable("t", 3);
    const flags = ["--redis-tables=t", "--redis-timeout=30s"];
    await using here = await new Front(cluster, flags).start();
    await using there = await new Front(cluster, flags).start();
    using listener = await RawClient.connect(there.address);
    assert.equal(await listener.say("SUBSCRIBE n"), "*3 $9 subscribe $1 n :1");
    using publisher = await RawClient.connect(here.address);
    const pegasus = openCluster({ meta: cluster.metas, cluster: "test" });
    const [partition] = (await pegasus.admin.tableConfig("t")).partitions;
    await pegasus.close();
    const leader = ["r1", "r2", "r3"].find((name) =>
      cluster.addressOf(name) === partition!.primary
    );
    for (let i = 100; i < 400; i++) {
      if (i === 200) await cluster.kill(leader!);
      assert.equal(await publisher.say(`PUBLISH n ${i}`), ":0");
    }
    for (let i = 100; i < 400; i++) {
      assert.equal(await listener.hear(), `*3 $7 message $1 n $3 ${i}`);
    }
    assert.equal(await publisher.say("DBSIZE"), ":0");
    assert.equal(await publisher.say("FLUSHALL"), "+OK");
    assert.equal(await publisher.say("PUBLISH n 400"), ":0");
    assert.equal(await listener.hear(), "*3 $7 message $1 n $3 400");
    await cluster.start(leader!);
  });
});

Deno.test("who listens and does not read loses his connection, and others hear everything", async () => {
  await withSharedCluster(async (cluster) => {
    await cluster.probe.createTable("t", 1, 1, TYPES);
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t"]).start();
    using sleeper = await RawClient.connect(front.address);
    using listener = await RawClient.connect(front.address);
    await sleeper.say("SUBSCRIBE n");
    await listener.say("SUBSCRIBE n");
    using publisher = await RawClient.connect(front.address);
    const text = "x".repeat(1_000_000);
    let sent = 0;
    for (let heard = ""; heard !== ":1"; sent++) {
      assert.ok(sent < 200, "the sleeper is still there");
      heard = await publisher.say(`PUBLISH n ${text}`);
      assert.equal(await listener.hear(), `*3 $7 message $1 n $1000000 ${text}`);
    }
    await assert.rejects(async () => {
      for (let i = 0; i < sent; i++) await sleeper.hear();
    });
  });
});
