// Real servers whose system clocks step, or are wrong from the start. docs/operate/clocks.md.

import assert from "node:assert/strict";
import { wrongClockText } from "../../src/base/clock_offset.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { assertNear, type ClockedCluster, withClocks, YEAR } from "../support/wrong_clocks.ts";
import { Front } from "../support/redis_front.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const ALL = ["m1", "r1", "r2", "r3"];
const OFFSET = "pegasus_clock_offset_seconds";
const LAG = "pegasus_clock_deletion_lag_seconds";

async function offsetShown(cluster: ClockedCluster, name: string, seconds: number): Promise<void> {
  const isShown = async () => {
    const nodes = await cluster.client.admin.listNodes();
    const own = nodes.find(({ node }) => node === cluster.servers.addressOf(name));
    return Math.abs((own?.clockOffsetMs ?? NaN) / 1000 - seconds) < 2;
  };
  await waitFor(`Meta shows an offset of ${seconds} s for ${name}`, isShown);
}

/** Each kind of write with a TTL is the first call of a new client, which has not heard the cluster time yet. */
const PROGRAM = `
import { openCluster } from "${import.meta.resolve("../../src/client/mod.ts")}";
const [prefix, ...meta] = Deno.args;
const ttl = 600;
const check = { sortKey: "s", type: "not_exist" };
const writes = {
  set: (t, key) => t.set(key, "s", "v", { ttl }),
  incr: (t, key) => t.incr(key, "s", 1, { ttl }),
  expire: (t, key) => Promise.all([t.set(key, "s", "v"), t.expire(key, "s", ttl)]),
  ordered: (t, key) => Promise.all([t.set(key, "s", "v", { ttl: 9000 }), t.set(key, "s", "v", { ttl }), t.del(key, "x")]),
  multiSet: (t, key) => t.multiSet(key, [{ sortKey: "s", value: "v" }], { ttl }),
  lock: (t, key) => t.compareExchange(key, "s", undefined, "v", { ttl }),
  mutate: (t, key) => t.checkAndMutate(key, check, [{ put: "s", value: "v", ttl }]),
  batch: (t, key) => t.batchSet([{ hashKey: key, sortKey: "s", value: "v", ttl }]),
  absolute: (t, key) => t.batchSet([{ hashKey: key, sortKey: "s", value: "v", expiresAt: EXPIRES_AT }]),
  list: (_, key, c) => c.write([{ table: "t", hashKey: key, changes: [{ put: "s", value: "v", ttl }] }]),
  callback: (_, key, c) => c.transact((tx) => {
    tx.table("t").set(key, "s", "1", { ttl });
    tx.table("t").incr(key, "s");
  }),
};
for (const [name, write] of Object.entries(writes)) {
  await using cluster = openCluster({ meta, timeoutMs: 30_000 });
  await write(cluster.table("t"), prefix + name, cluster);
  console.log(prefix + name);
}`;

async function checkClient(cluster: ClockedCluster, seconds: number): Promise<void> {
  const clock = cluster.clockOf("client");
  clock.set(seconds);
  const program = PROGRAM.replace("EXPIRES_AT", `${Date.now() + 600_000}`);
  const args = ["eval", program, `at${seconds}`, ...cluster.servers.metas];
  const command = new Deno.Command(Deno.execPath(), { args, env: clock.env, stderr: "inherit" });
  const { success, stdout } = await command.output();
  assert.ok(success);
  for (const key of new TextDecoder().decode(stdout).trim().split("\n")) {
    assertNear(await cluster.client.table("t").ttl(key, "s"), 600, `TTL of ${key}`);
  }
}

/** TTLs, stream IDs and the time that a Redis client sees. */
async function checkRedis(address: string, prefix: string): Promise<void> {
  using redis = await RawClient.connect(address);
  const numberOf = async (command: string) => Number(/\d{3,}/.exec(await redis.say(command))?.[0]);
  for (let i = 0; i < 20; i++) {
    const key = `${prefix}${i}`;
    assert.equal(await redis.say(`SET ${key} v NX PX 600123`), "+OK");
    assert.equal(await redis.say(`GET ${key}`), "$1 v");
    assertNear(await numberOf(`TTL ${key}`), 600, `TTL of ${key}`);
    assertNear(await numberOf(`XADD ${key}.log * f v`) / 1000, Date.now() / 1000, "A stream ID");
  }
  assertNear(await numberOf("TIME"), Date.now() / 1000, "TIME");
}

async function stepMinority(cluster: ClockedCluster): Promise<void> {
  await cluster.step(["r1", "m1"], YEAR);
  await offsetShown(cluster, "r1", YEAR);
  await cluster.check("t");
  for (const name of ["r1", "m1"]) {
    assertNear(await cluster.metric(name, OFFSET), YEAR, `Offset of ${name}`);
    const [line, ...more] = cluster.logged(name, "The system clock stepped");
    assertNear(Number(/stepMs=(\d+)/.exec(line!)![1]) / 1000, YEAR, "The logged step");
    assert.deepEqual(more, []);
  }
}

async function stepAllAndBack(cluster: ClockedCluster): Promise<void> {
  const rows = cluster.client.table("t");
  await cluster.step(ALL, YEAR);
  await waitFor("The cluster follows", async () => !await rows.exist("kept0", "s"));
  for (const name of ALL) {
    const lags = async () => await cluster.metric(name, LAG) > YEAR / 2;
    await waitFor(`${name} delays deletions`, lags);
  }
  // These writes leave every partition with a mutation timestamp in the future.
  await Promise.all(Array.from({ length: 40 }, (_, i) => rows.set(`ahead${i}`, "s", "v")));
  await cluster.step(ALL, 0);
  for (const name of ALL) {
    const isBack = async () =>
      Math.abs(await cluster.metric(name, OFFSET)) < 1 && await cluster.metric(name, LAG) === 0;
    await waitFor(`${name} is back at the right time`, isBack);
  }
  await waitFor("The client follows", async () => {
    await rows.set("probe", "s", "v", { ttl: 600 });
    return await rows.ttl("probe", "s") < 900;
  });
}

/** Two hosts return, and the clock of the one with the meta server is a year ahead. */
async function startWithoutMajority(cluster) {
  const { servers, client: { admin } } = cluster;
  await Promise.all(["m1", "r1", "r2"].map((name) => servers.start(name)));
  await waitFor(
    "the dispute",
    () => cluster.logged("m1", "disagree without a majority").length > 0,
  );
  const nodes = await admin.listNodes();
  const texts = nodes.map((one) =>
    wrongClockText(one.node, one.clockOffsetMs ?? 0, one.isClockDisputed)
  );
  assert.match(texts.join(), /365 days behind that of the meta leader, and no majority/);
  await assert.rejects(
    cluster.client.table("t").set("disputed", "s", "v", { timeoutMs: 5000 }),
  );
}

Deno.test("Wrong clocks lose no data and break no lock", needs("faketime"), async (t) => {
  const flagsOf = (name: string) => name === "r1" ? ["--shards=2"] : [];
  await withClocks({ flagsOf }, async (cluster) => {
    const { servers, client: { admin } } = cluster;
    await servers.probe.createTable("t", 6, 3, new Map([["redis.types", "all"]]));
    await servers.waitForTable("t", 3);
    cluster.clockOf("gateway").set(YEAR);
    const flags = ["--redis-tables=t", "--redis-timeout=30s", "--log-level=error"];
    await using gateway = await new Front(servers, flags, cluster.clockOf("gateway").env).start();
    await servers.createTable("dropped", 1, 3);
    await cluster.fill("t");
    await cluster.fill("dropped");
    const { tableId } = (await admin.listTables()).tables.find(({ name }) => name === "dropped")!;
    await admin.dropTable("dropped");

    await t.step("a replica server and the meta server step ahead", () => stepMinority(cluster));

    await t.step("clients and a gateway have wrong clocks too", async () => {
      await checkRedis(gateway.address, "ahead");
      cluster.clockOf("gateway").set(-YEAR);
      await checkClient(cluster, YEAR);
      // That is before the epoch of expiry times.
      await checkClient(cluster, -20 * YEAR);
      await checkRedis(gateway.address, "behind");
    });

    await t.step("both start with that clock after a power failure", async () => {
      await servers.killAll();
      await startWithoutMajority(cluster);
      await servers.start("r3");
      for (const name of ALL) {
        const seconds = name.endsWith("1") ? YEAR : 0;
        const knows = async () => Math.abs(await cluster.metric(name, OFFSET) - seconds) < 2;
        await waitFor(`${name} knows its offset`, knows);
      }
      await cluster.check("t");
    });

    await t.step("a clock steps while no meta server leads", async () => {
      await servers.kill("m1");
      const serves = (name) => cluster.logged(name, "confirmedBy").length > 0;
      await waitFor("They serve without meta", () => ALL.slice(1).every(serves));
      await cluster.step(["r1"], 2 * YEAR);
      await cluster.check("t");
      await servers.start("m1");
      await offsetShown(cluster, "r1", 2 * YEAR);
    });

    await t.step("a server that is a year behind takes over primaries", async () => {
      await cluster.step(["r1", "m1"], 0);
      await cluster.step(["r2"], -YEAR);
      await servers.kill("r3");
      await cluster.check("t");
      await servers.start("r3");
      await cluster.step(["r2"], 0);
      await offsetShown(cluster, "r2", 0);
    });

    await t.step("all clocks step a year ahead, and are corrected", async () => {
      await stepAllAndBack(cluster);
      await cluster.check("t");
      await checkRedis(gateway.address, "corrected");
    });

    await admin.recallTable(tableId);
    await cluster.check("dropped");
  });
});
