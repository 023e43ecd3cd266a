// Scans on a real cluster of up to 64 partitions return every key, whichever gateway continues them, and end for node-redis 4.

import assert from "node:assert/strict";
import { RUNTIME_ENV } from "../../roles/process/runtime_flags.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { outputOf } from "../support/npm_program.ts";
import { releasesMissing, withPrevious } from "../support/previous_version.ts";
import { Front } from "../support/redis_front.ts";
import { needs, PROGRAMS } from "../support/requirements.ts";
import { reservePort } from "../support/ports.ts";
import { waitFor } from "../support/wait.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const FLAGS = ["--redis-tables=t", "--redis-timeout=60s", "--log-level=warn"];
const MEMBERS = Array.from({ length: 1500 }, (_, i) => `k${i}`);
const KEYS = [...MEMBERS, "kh", "ks", "kz"];
const SCANS = { "SCAN": KEYS, "HSCAN kh": MEMBERS, "SSCAN ks": MEMBERS, "ZSCAN kz": MEMBERS };

/** This version keeps a cursor in a double. */
const PROGRAM = `
import { createClient } from "npm:redis@4.7.1";
const client = await createClient({ url: "redis://" + Deno.args[0] }).connect();
const scans = [
  client.scanIterator(),
  client.hScanIterator("kh"),
  client.sScanIterator("ks"),
  client.zScanIterator("kz"),
];
const found = [];
for (const scan of scans) {
  const names = [];
  for await (const item of scan) {
    if (names.push(item.field ?? item.value ?? item) > 10000) throw new Error("The scan does not end");
  }
  found.push(names.sort());
}
console.log(JSON.stringify(found));
await client.quit();
`;

class Scan {
  cursor = "0";
  isOver = false;
  seen = new Set();

  constructor(readonly command) {}

  async run(address, pages = Infinity) {
    using client = await RawClient.connect(address);
    for (let i = 0; i < pages && !this.isOver; i++) {
      const reply = await client.say(`${this.command} ${this.cursor} COUNT 20`);
      assert.match(reply, /^\*2 /);
      const words = reply.split(" ");
      this.cursor = words[2];
      this.isOver = this.cursor === "0";
      for (const word of words) if (word.startsWith("k")) this.seen.add(word);
    }
    return this;
  }
}

/** Returns scans of every kind. Those of the keys stop before, around and after partition 15. */
async function begin(address) {
  const scans = [];
  for (const pages of [3, 34, 37, 40, 65]) scans.push(await new Scan("SCAN").run(address, pages));
  for (const command of Object.keys(SCANS).slice(1)) {
    scans.push(await new Scan(command).run(address, 30));
  }
  assert.ok(scans.every(({ isOver }) => !isOver));
  return scans;
}

async function finish(scans, address) {
  for (const scan of scans) {
    await scan.run(address, 1000);
    assert.ok(scan.isOver, `${scan.command} does not end`);
    assert.deepEqual([...scan.seen].sort(), SCANS[scan.command].toSorted());
  }
}

/** Starts HAProxy in round-robin mode, and returns connections that alternate between the gateways. */
async function balancedPool(stack, addresses) {
  const address = `127.0.0.1:${reservePort()}`;
  const file = Deno.makeTempFileSync();
  stack.defer(() => Deno.removeSync(file));
  const lines = [
    ...["listen redis", "mode tcp", `bind ${address}`, "balance roundrobin", "maxconn 100"],
    ...["connect", "client", "server"].map((what) => `timeout ${what} 5m`),
    ...addresses.map((one, i) => `server gateway${i} ${one}`),
  ];
  Deno.writeTextFileSync(file, `${lines.join("\n")}\n`);
  const haproxy = new Deno.Command(PROGRAMS.haproxy.files[0], { args: ["-f", file] }).spawn();
  stack.defer(async () => {
    haproxy.kill();
    await haproxy.status;
  });
  const pool = [];
  await waitFor("HAProxy", async () => {
    await RawClient.connect(address).then((one) => pool.push(stack.use(one)), () => {});
    await pool.at(-1)?.say("PING");
    return pool.length === addresses.length;
  });
  const runIds = await Promise.all(
    pool.map(async (one) => /run_id:\w+/.exec(await one.say("INFO server"))[0]),
  );
  assert.equal(new Set(runIds).size, addresses.length);
  let calls = 0;
  return () => pool[calls++ % pool.length];
}

/** Each call goes to the other gateway, and no key is repeated. */
async function checkBalanced(next) {
  const script = (call, more = "") => (cursor) => [
    `EVAL "${more} return redis.call(${call}, ARGV[1], 'COUNT', 20)" 1 kh ${cursor}`,
  ];
  const elsewhere = "for i = 1, 8 do redis.call('get', 'k' .. i) end";
  const multi =
    (line) => (cursor) => ["MULTI", "MGET a b c d e f", `${line} ${cursor} COUNT 20`, "EXEC"];
  const kinds = [
    ...Object.entries(SCANS).map((
      [line, all],
    ) => [(cursor) => [`${line} ${cursor} COUNT 20`], all]),
    [script("'scan'"), KEYS],
    [script("'hscan', KEYS[1]"), MEMBERS],
    [script("'hscan', KEYS[1]", elsewhere), MEMBERS],
    [multi("SSCAN ks"), MEMBERS],
  ];
  for (const [linesOf, all] of kinds) {
    const seen = [];
    let cursor = "0";
    do {
      const client = next();
      let reply;
      for (const line of linesOf(cursor)) reply = await client.say(line);
      cursor = /\*2 \$\d+ (\d+) \*/.exec(reply)?.[1] ?? assert.fail(reply);
      assert.ok(Number.isSafeInteger(Number(cursor)));
      seen.push(...reply.split(" ").filter((word) => word.startsWith("k")));
      assert.ok(seen.length <= all.length, `${linesOf(cursor)} repeats keys`);
    } while (cursor !== "0");
    assert.deepEqual(seen.sort(), all.toSorted());
  }
}

async function story(test, cluster, old) {
  await cluster.probe.createTable("t", 32, 1, new Map([["redis.types", "all"]]));
  await cluster.waitForTable("t", 1);
  await using gateway = await new Front(cluster, FLAGS, RUNTIME_ENV).start();
  const { address } = gateway;
  using client = await RawClient.connect(address);
  const pairs = MEMBERS.map((name) => `${name} 1`).join(" ");
  assert.equal(await client.say(`MSET ${pairs}`), "+OK");
  const scored = MEMBERS.map((name) => `1 ${name}`).join(" ");
  for (const line of [`HSET kh ${pairs}`, `SADD ks ${MEMBERS.join(" ")}`, `ZADD kz ${scored}`]) {
    assert.equal(await client.say(line), `:${MEMBERS.length}`);
  }

  await test.step("across an upgrade, in both directions", async () => {
    await using previous = await new Front(cluster, FLAGS, RUNTIME_ENV, `${old}/roles/main.ts`)
      .start();
    await finish(await begin(previous.address), address);
    await finish(await begin(address), previous.address);
  });

  const stopped = await new Front(cluster, FLAGS, RUNTIME_ENV).start();
  const [interrupted, afterSplit] = [await begin(stopped.address), await begin(stopped.address)];
  await test.step("on another gateway", async () => finish(await begin(stopped.address), address));
  await test.step("behind HAProxy", async () => {
    await using stack = new globalThis.AsyncDisposableStack();
    const next = await balancedPool(stack, [address, stopped.address]);
    await checkBalanced(next);
    const load = async (text) => (await next().say(`SCRIPT LOAD ${text}`)).slice(-40);
    assert.equal(await next().say(`SCRIPT EXISTS ${"0".repeat(40)}`), "*1 :0");
    const seven = await load("return(7)");
    assert.equal(await next().say(`EVALSHA ${seven} 0`), ":7");
    const eight = await load("return(8)");
    assert.equal(await next().say(`SCRIPT EXISTS ${eight}`), "*1 :1");
    const client = next();
    assert.equal(await client.say("SCRIPT FLUSH"), "+OK");
    assert.match(await client.say(`EVALSHA ${seven} 0`), /^-NOSCRIPT/);
  });
  await stopped[Symbol.asyncDispose]();
  await test.step("across a restart", async () => {
    await using restarted = await new Front(cluster, FLAGS, RUNTIME_ENV).start();
    await finish(interrupted, restarted.address);
  });

  await test.step("during and after a split", async () => {
    const [during, after] = [await begin(address), await begin(address)];
    await using native = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    await native.admin.splitTable("t", "start", 64);
    const isSplit = async () => {
      for (const scan of during) await scan.run(address, 1);
      return (await native.admin.splitTable("t", "query")).splitTo === 0;
    };
    await waitFor("the end of the split", isSplit, { timeoutMs: 180_000, intervalMs: 300 });
    await finish([...during, ...after, ...afterSplit], address);
  });

  await test.step("with node-redis 4 on 64 partitions", async () => {
    const found = JSON.parse(await outputOf(PROGRAM, address));
    assert.deepEqual(found, Object.values(SCANS).map((names) => names.toSorted()));
  });
}

Deno.test("A scan skips no key", needs("haproxy", releasesMissing), (test) =>
  withPrevious(
    (_, old) => withCluster({ replicas: 1 }, (cluster) => story(test, cluster, old)),
  ));
