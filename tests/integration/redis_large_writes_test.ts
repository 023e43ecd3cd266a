// Large Redis writes under the simulator, with a fault at a random request of their gateway. docs/internals/redis-large-writes.md.

import assert from "node:assert/strict";
import { systemClock } from "../../src/base/clock.ts";
import { cuts } from "../sim/degraded.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { DRAFTS, EDITS, ROWS_MAX, Trial } from "../sim/redis/large_writes.ts";
import { SimCluster } from "../sim/together/cluster.ts";
import { STORE } from "../sim/together/sides.ts";
import { openProgram } from "../sim/together/users.ts";
import { seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

const ALL = [...DRAFTS, ...EDITS];
const CENTURY_MS = 100 * 365 * 86_400_000;
const NEVER = new Promise(() => {});

async function until(isDone) {
  while (!await isDone()) await sleep(50);
}

const isCommand = (name) => ({ body }) => body.commands?.[0]?.name === name;
/** The first request after the rows of a draft, or after the commit of an edit. */
function isHalfway() {
  let hasRows = false;
  return (request) =>
    hasRows || ((hasRows = isCommand("draft rows")(request)), isCommand("edit result")(request));
}

class World {
  #gateways = 0;

  constructor(readonly cluster, readonly admin, readonly draw) {
    this.client = this.connect();
  }

  /** A client of a new gateway. From the first request that `isDue` on, its requests wait for `fault`. */
  connect({ table = "t", cluster = this.cluster, isDue = () => false, fault } = {}) {
    const name = `gateway${++this.#gateways}:1`;
    const { network } = cluster.env;
    const send = network.send.bind(network);
    let waiting;
    network.send = (from, to, envelope) => {
      if (from === name && waiting === undefined && isDue(envelope)) waiting = fault(to);
      if (from !== name || waiting === undefined) send(from, to, envelope);
      else void waiting.then(() => send(from, to, envelope));
    };
    const own = { clock: systemClock, servers: cluster.machines.map(({ id }) => id) };
    return new FrontClient({
      ...frontOf(openProgram(cluster.env, name, 5000, undefined, undefined, own), table),
      rowsMax: ROWS_MAX,
    });
  }

  /** Separates the replica servers from other nodes. @returns What ends that. */
  cut(others) {
    const { env, machines } = this.cluster;
    return cuts(
      machines.flatMap(({ id }) => others.flatMap((other) => [[id, other], [other, id]])),
    )(env);
  }

  /** Matches a random request of a large command. */
  anyRequest(command) {
    let left = 2 + this.draw.below(EDITS.includes(command) ? 3 : 24);
    return ({ rpc }) => /^(structure|transaction)/.test(rpc.name) && --left === 0;
  }

  async trial(command) {
    const trial = new Trial(command, this.draw);
    await trial.fill(this.connect());
    return trial;
  }

  /** Runs commands concurrently, each with its own keys, gateway and writer. @returns Which have succeeded. */
  async run(commands, optionsOf = () => ({}), hasWrites = true) {
    const trials = await Promise.all(commands.map((command) => this.trial(command)));
    const running = trials.map((trial, i) => trial.runLarge(this.connect(optionsOf(commands[i]))));
    await Promise.all(
      trials.map((trial, i) => trial.beside(this.connect(), running[i], hasWrites)),
    );
    await until(() => this.cluster.unserved === undefined);
    for (const trial of trials) await trial.check(this.client);
    return await Promise.all(running);
  }

  /** Starts commands whose gateways die halfway. */
  abandon(commands) {
    return Promise.all(commands.map(async (command) => {
      const trial = await this.trial(command);
      await new Promise((halfway) => {
        void trial.runLarge(this.connect({ isDue: isHalfway(), fault: () => (halfway(), NEVER) }));
      });
      return trial;
    }));
  }
}

function test(title, body) {
  Deno.test(`Large writes: ${title}`, async () => {
    for (let round = 0; round < rounds(1); round++) {
      await withSimulatedCluster(async ({ cluster, other: { admin } }) => {
        const options = { partitionCount: 4, replicaCount: 3, timeoutMs: 60_000 };
        await admin.createTable("t", { ...options, envs: { "redis.types": "all" } });
        await sleep(3000);
        await body(new World(cluster, admin, seeded(`${title} ${round}`)));
      });
    }
  });
}

test("they succeed on keys that are written all the time", async (world) => {
  assert.deepEqual(await world.run(ALL), ALL.map(() => true));
});

test("the sweeper spares a draft", async (world) => {
  let sweeping;
  const fault = () => sweeping ??= sleep(300).then(() => (world.cluster.sweep("t"), sleep(200)));
  assert.ok((await world.run(DRAFTS, () => ({ isDue: isHalfway(), fault }), false)).every(Boolean));
});

test("a gateway crash", async (world) => {
  await world.run(ALL, (command) => ({ isDue: world.anyRequest(command), fault: () => NEVER }));
});

test("failovers", async (world) => {
  for (const command of [DRAFTS, EDITS, DRAFTS, EDITS].map((some) => world.draw.pick(some))) {
    const crash = async (address) => {
      const machine = world.cluster.machines.find(({ id }) => id === address);
      await sleep(10 * world.draw.float());
      machine.crash("process");
      await sleep(500);
      machine.start();
    };
    const fault = (address) => Promise.resolve(void crash(address));
    await world.run([command], () => ({ isDue: world.anyRequest(command), fault }));
    await sleep(8000);
  }
});

test("a split", async (world) => {
  const abandoned = await world.abandon(EDITS);
  let splitting;
  const fault = () =>
    splitting ??= world.admin.splitTable("t", "start", 8).then(() =>
      until(() => world.cluster.tables.find(({ name }) => name === "t").partitionCount === 8)
    );
  await world.run(DRAFTS, () => ({ isDue: isHalfway(), fault }));
  for (const trial of abandoned) await trial.check(world.client);
});

test("a backup has no half command", async (world) => {
  const { backups, restores } = world.admin;
  const trials = await world.abandon(ALL);
  const backup = await backups.start({ store: STORE });
  await until(async () => (await backups.status(backup)).info.state === "done");
  const start = () => restores.start({ store: STORE, table: "t", target: "restored" });
  // The simulated repository fails some requests.
  const { restore } = await start().catch(start).catch(start);
  await until(async () => (await restores.status(restore)).info.state !== "working");
  const client = world.connect({ table: "restored" });
  for (const trial of trials) await trial.check(client);
});

/** Replicates the table to a second cluster, whose servers end when it is disposed of. */
async function addFollower(world) {
  const east = new SimCluster(2, "east", world.cluster.env);
  const { admin } = openProgram(east.env, "east-admin:1", 60_000);
  for (const [{ regions }, own] of [[world.admin, world.cluster], [admin, east]]) {
    for (const one of [world.cluster, east]) {
      await regions.add(one.name, one.id, one === own ? [] : one.record.metas, one === own);
    }
  }
  await world.admin.regions.share("t", "east", { remoteReplicas: 2 });
  await sleep(15_000);
  const stop = () => east.machines.forEach(({ process }) => process?.die());
  return Object.assign(east, { [Symbol.dispose]: stop });
}

test("a follower cluster has no half command, and finishes edits after a switchover", async (world) => {
  using east = await addFollower(world);
  const finished = await world.trial(DRAFTS[0]);
  assert.ok(await finished.runLarge(world.client));
  const trials = await world.abandon(ALL);
  await world.admin.regions.switchTo("t", "east", false);
  await until(() => east.mastersOf("t")?.[0] === 2 && east.unserved === undefined);
  const client = world.connect({ cluster: east });
  for (const trial of [finished, ...trials]) await trial.check(client);
});

test("a cluster that becomes a second master leaves an edit to the first", async (world) => {
  using east = await addFollower(world);
  await world.client.say("rpush", "l", ...Array(100).fill("old"));
  await new Promise((halfway) => {
    void world.connect({ isDue: isHalfway(), fault: () => (halfway(), NEVER) }).say(
      "lpop",
      "l",
      "80",
    );
  });
  await world.admin.regions.change("t", 1, "remove");
  await world.admin.regions.share("t", "east", { peer: true });
  await until(() => east.mastersOf("t")?.length === 2 && east.unserved === undefined);
  await sleep(3000);
  const heal = world.cut(east.machines.map(({ id }) => id));
  assert.deepEqual(await world.client.pipeline([["lpush", "l", "new"]]), [21]);
  // This is only a read, so it must not undo the write of the other cluster.
  const reader = world.connect({ cluster: east });
  const reading = reader.say("llen", "l");
  await sleep(500);
  heal();
  await reading;
  await sleep(15_000);
  for (const client of [world.client, reader]) {
    assert.deepEqual(await client.pipeline([["lrange", "l", "0", "1"]]), [["new", "old"]]);
  }
});

/** Commands must succeed if a condition begins halfway through them, and if they start under it. The checks are large reads. */
function testUnder(title, begin) {
  test(title, async (world) => {
    let beginning;
    const fault = () => beginning ??= begin(world);
    const some = () => [DRAFTS, DRAFTS, EDITS, EDITS].map((all) => world.draw.pick(all));
    assert.ok((await world.run(some(), () => ({ isDue: isHalfway(), fault }))).every(Boolean));
    assert.deepEqual(await world.run(ALL), ALL.map(() => true));
    await world.client.say("set", "last", "1");
    assert.deepEqual((await world.client.say("keys", "l*")).words, ["last"]);
  });
}

/** Also fails the host that is serving a command under the condition. @param begin May return a function that ends it. */
function testWithHostFailure(title, begin) {
  testUnder(title, begin);
  for (const [kind, commands] of [["a draft", DRAFTS], ["an edit", EDITS]]) {
    test(`${title}, and a host fails during ${kind}`, async (world) => {
      let recovery;
      const fault = async (address) => {
        const end = await begin(world);
        const { machines } = world.cluster;
        const machine = machines.find(({ id }) => id === address);
        machine.crash("power");
        recovery = sleep(8000).then(() => (end?.(), machine.start(), sleep(15_000)));
      };
      await world.run([world.draw.pick(commands)], () => ({ isDue: isHalfway(), fault }));
      assert.ok(recovery);
      await recovery;
      assert.deepEqual(await world.run([world.draw.pick(commands)]), [true]);
    });
  }
}

testWithHostFailure("no meta server can be reached", async (world) => {
  const { network, metas } = world.cluster.env;
  const send = network.send.bind(network);
  let isOver = false;
  network.send = (from, to, envelope) => {
    if (isOver || (!metas.includes(from) && !metas.includes(to))) send(from, to, envelope);
  };
  await sleep(3000);
  return () => isOver = true;
});

testWithHostFailure("a server is excluded", async ({ cluster, admin, draw }) => {
  const { id } = draw.pick(cluster.machines);
  await admin.exclude(id, true);
  const primaries = async () => (await admin.listNodes()).find(({ node }) => node === id).primaries;
  await until(async () => await primaries() === 0);
});

for (const [direction, ms] of [["ahead", CENTURY_MS], ["behind", -CENTURY_MS / 10]]) {
  testWithHostFailure(
    `the clocks of a server and the gateways are years ${direction}`,
    async (world) => {
      world.draw.pick(world.cluster.machines).clock.step(ms);
      // Simulated servers do not read this clock, and the simulator restores it.
      const { now } = Date;
      Date.now = () => now() + ms;
      await sleep(1500);
      world.cluster.sweep("t");
    },
  );
}

test("a large read survives a page that times out", async (world) => {
  const trial = await world.trial(DRAFTS[0]);
  const isDue = ({ rpc }) => rpc.name === "snapshot_read";
  await trial.check(world.connect({ isDue, fault: () => sleep(7000) }));
});

test("a stalled gateway loses its holds and its lease", async (world) => {
  for (const [command, hasWrites] of [[DRAFTS[0], false], [DRAFTS[2], true]]) {
    const trial = await world.trial(command);
    const host = {
      ...frontOf(openProgram(world.cluster.env, `stalled-${hasWrites}:1`, 5000), "t"),
      rowsMax: ROWS_MAX,
    };
    const keyspace = host.anyone.database(0);
    const transact = keyspace.transactAcross.bind(keyspace);
    let stalls = 0;
    keyspace.transactAcross = async (calls, watched) => {
      if (calls.some(({ name }) => name === "draft publish") && stalls++ === 0) {
        await sleep(hasWrites ? 11_000 : 62_000);
        world.cluster.sweep("t");
        await trial.beside(world.client, sleep(300), hasWrites);
      }
      return await transact(calls, watched);
    };
    assert.ok(await trial.runLarge(new FrontClient(host)));
    await trial.check(world.client);
    assert.ok(stalls > 0);
  }
});

/** Copies a list that is written before every commit. @param beforeLast Runs while the second attempt holds the list. */
async function copyBesideWrites(world, beforeLast = () => {}) {
  await world.client.say("rpush", "l", ...Array(50).fill("old"));
  const host = {
    ...frontOf(openProgram(world.cluster.env, "copier:1", 5000), "t"),
    rowsMax: ROWS_MAX,
  };
  const keyspace = host.anyone.database(0);
  const transact = keyspace.transactAcross.bind(keyspace);
  const writes = [];
  keyspace.transactAcross = async (calls, watched) => {
    if (calls.some(({ name }) => name === "draft publish")) {
      if (writes.length === 1) await beforeLast();
      writes.push(world.connect().pipeline([["rpush", "l", "new"]]));
      await sleep(500);
    }
    return await transact(calls, watched);
  };
  assert.deepEqual(await new FrontClient(host).pipeline([["copy", "l", "c"], ["llen", "c"]]), [
    1,
    51,
  ]);
  assert.deepEqual(await Promise.all(writes), [[51], [52]]);
}

test(
  "a hold lets a draft succeed although its source is written before every commit",
  copyBesideWrites,
);

test("a stored hold outlasts a failover", (world) =>
  copyBesideWrites(world, async () => {
    const fault = async (address) =>
      world.cluster.machines.find(({ id }) => id === address).crash("process");
    const reader = world.connect({ isDue: isCommand("llen"), fault });
    assert.deepEqual(await reader.pipeline([["llen", "l"]]), [51]);
  }));

test("WATCH sees the keys that change, and a source that expires is not renamed", async (world) => {
  const { client } = world;
  const members = Array.from({ length: 50 }, (_, i) => String(i));
  await client.say("sadd", "s", ...members);
  for (
    const [line, key, isChanged] of [["copy s c", "s", false], ["copy s d", "d", true], [
      "spop c 40",
      "c",
      true,
    ]]
  ) {
    await client.say("watch", key);
    assert.equal((await world.connect().say(...line.split(" "))).outcome, "ok");
    assert.equal(
      (await client.pipeline([["multi"], ["set", "x", "1"], ["exec"]]))[2] === null,
      isChanged,
      line,
    );
  }
  await client.say("pexpire", "s", "700");
  const slow = world.connect({ isDue: isHalfway(), fault: () => sleep(900) });
  assert.deepEqual((await slow.say("rename", "s", "d")).words, ["-ERR no such key"]);
  assert.deepEqual(await client.pipeline([["scard", "d"]]), [50]);
});

test("LREM and LINSERT abort a WATCH only if they find their element", async (world) => {
  const { client } = world;
  await client.say("rpush", "l", ...Array.from({ length: 50 }, (_, i) => String(i)));
  const replies = {
    "lrem l 0 x": 0,
    "lrem l -1 x": 0,
    "linsert l after x y": -1,
    "lrem l -1 0": 1,
    "linsert l after 49 y": 50,
  };
  for (const [line, reply] of Object.entries(replies)) {
    await client.say("watch", "l");
    assert.deepEqual(await world.connect().pipeline([line.split(" ")]), [reply], line);
    const [, , results] = await client.pipeline([["multi"], ["set", "x", "1"], ["exec"]]);
    assert.equal(results === null, reply > 0, line);
  }
});

test("LTRIM aborts a WATCH even if it removes nothing", async ({ client }) => {
  await client.pipeline([["rpush", "l", "a"], ["watch", "l"], ["ltrim", "l", "0", "-1"]]);
  assert.equal((await client.pipeline([["multi"], ["llen", "l"], ["exec"]]))[2], null);
});

test("a large read waits for an edit that its snapshot finds unfinished", async (world) => {
  const elements = Array.from({ length: 100 }, (_, i) => String(i));
  await world.client.say("rpush", "l", ...elements);
  const startEdit = () =>
    new Promise((halfway) => {
      void world.connect({ isDue: isHalfway(), fault: () => (halfway(), NEVER) }).say(
        "lpop",
        "l",
        "80",
      );
    });
  const reader = world.connect({
    isDue: ({ rpc }) => rpc.name.includes("snapshot"),
    fault: startEdit,
  });
  assert.deepEqual((await reader.say("lrange", "l", "0", "-1")).words, elements.slice(80));
});
