// Through two gateways, a cluster gives only replies that one Redis server could have given.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { partitionId, tableOf } from "../../src/base/ids.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { FrontClient } from "../sim/redis/front_client.ts";
import { findAnomaly } from "../sim/redis/single_server.ts";
import {
  anything,
  consume,
  produce,
  readAll,
  readEach,
  readInMulti,
  TwoGateways,
  writeAll,
  writeByScript,
  writeEach,
} from "../sim/redis/two_gateways.ts";
import { keysOfLoad, putSet } from "../sim/together/loads.ts";
import { STORE } from "../sim/together/sides.ts";
import { seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

function test(title, body, envs = {}) {
  Deno.test(`One server: ${title}`, async () => {
    for (let round = 0; round < rounds(1); round++) {
      await withSimulatedCluster(async ({ cluster, other: { admin } }) => {
        const options = { partitionCount: 4, replicaCount: 3, timeoutMs: 60_000 };
        await admin.createTable("t", { ...options, envs: { "redis.types": "all", ...envs } });
        await body(new TwoGateways(cluster, "t", seeded(`${title} ${round}`)), { cluster, admin });
      });
    }
  });
}

const during = (workloads, ms) => async (gateways) => {
  const history = await gateways.begin();
  await history.run(workloads, () => sleep(ms));
  await history.check();
};

async function until(isDone) {
  while (!await isDone()) await sleep(50);
}

Deno.test("One server: the checker rejects torn commands and reordered pipelines", () => {
  const op = (line, reply, sentAt = 0) => ({
    words: line.split(" "),
    reply,
    sentAt,
    repliedAt: sentAt + 1,
  });
  const holds = (...connections) => findAnomaly(connections) === undefined;
  const sets = [op("set a 1", "OK"), op("set b 1", "OK")];
  assert.ok(holds(sets, [op("mget a b", ["1", null])]));
  assert.ok(!holds(sets, [op("mget a b", [null, "1"])]));
  assert.ok(!holds(sets, [op("get b", "1"), op("get a", null)]));
  assert.ok(!holds(sets, [op("get a", null, 2)]));
  const unknown = [op("mset a 1 b 1", undefined)];
  assert.ok(holds(unknown, [op("exists a b", 0, 2), op("exists a b", 2, 4)]));
  assert.ok(!holds(unknown, [op("exists a b", 1)]));
});

const CONCURRENT = { "redis.pipelines": "concurrent" };

test(
  "multi-key commands",
  during([writeAll, writeAll, readAll, readAll, readAll, writeAll], 3000),
  CONCURRENT,
);
test("scripts in concurrent pipelines", during([writeByScript, writeByScript], 1000), CONCURRENT);
test(
  "ordered pipelines",
  during([writeEach, writeEach, readEach, readEach, writeEach, readAll], 3000),
);

const refill = (
  _,
  history,
) => [["flushdb"], ["mset", ...history.keys.flatMap((key) => [key, history.value()])]];
test("flushes", during([refill, readAll, readEach], 2000));

test("blocking pops", async (gateways) => {
  const history = await gateways.begin();
  await history.run([produce, consume, consume, consume], () => sleep(5000), 10);
  await history.check();
});

test("expiry", async (gateways) => {
  const client = new FrontClient(gateways.hosts[0]);
  for (let i = 0; i < 20; i++) {
    const history = await gateways.begin();
    // A write may keep its keys alive until it commits, so with writers only one key has a TTL.
    const hasWriters = i % 4 === 0;
    const pairs = history.keys.slice(hasWriters ? -1 : 0).flatMap((key) => [key, "ttl"]);
    const expiresAt = performance.now() + 400;
    await client.say(
      "msetex",
      String(pairs.length / 2),
      ...pairs,
      "pxat",
      String(Date.now() + 400),
    );
    history.event(["mset", ...pairs], 0, 0);
    history.event(["expire"], expiresAt - 20, expiresAt + (hasWriters ? 1000 : 20));
    await sleep(expiresAt - 30 - performance.now());
    await history.run(
      [readAll, readEach, readAll, hasWriters ? anything : readAll],
      () => sleep(60),
      1,
    );
    await history.check();
  }
});

test("failovers", async (gateways, { cluster }) => {
  for (const machine of cluster.machines) {
    const history = await gateways.begin();
    await history.run([anything, anything, anything, readAll], async () => {
      await sleep(300);
      machine.crash("process");
      await sleep(500);
      machine.start();
      await until(() => cluster.unserved === undefined);
      await sleep(500);
    });
    await history.check({ allowsErrors: true });
    await sleep(5000);
  }
});

test("lost responses with large replies", async (gateways) => {
  let [large, lost] = [0, 0];
  gateways.fault = ({ rpc, body }) => {
    const isLarge = rpc.name === "structure" && body?.result?.length > 16_384;
    return isLarge && large++ % 6 === 0 && lost++ < 3 ? "lost" : undefined;
  };
  const history = await gateways.begin();
  await history.run([consume, produce, consume], () => until(() => lost >= 3), 30);
  // This reply is too large for the session window.
  [large, lost] = [0, 0];
  for (const value of ["+".repeat(110), "small"]) {
    await history.send([["getset", history.keys[0], value]], 0);
  }
  assert.equal(lost, 1);
  await history.check();
});

test("a split", async (gateways, { cluster, admin }) => {
  const history = await gateways.begin();
  await history.run([anything, anything, writeEach, readAll], async () => {
    await sleep(200);
    await admin.splitTable("t", "start", 8);
    await until(() => cluster.tables.find(({ name }) => name === "t").partitionCount === 8);
    await sleep(300);
  }, 20);
  await history.check({ allowsErrors: true });
});

test("a bulk load", async (gateways, { cluster, admin }) => {
  const history = await gateways.begin();
  await putSet(cluster.objects, "rows", Date.now());
  const startedAt = performance.now();
  const { load } = await admin.bulkLoad("t", "start", { store: STORE, folder: "rows" });
  history.keys = keysOfLoad(load).slice(0, 4);
  await history.run([readAll, readEach, anything, readAll], async () => {
    await until(async () => (await admin.bulkLoad("t", "query")).state === "succeeded");
    // Each partition ingests its rows at a time of its own.
    for (const key of history.keys) history.event(["load", key, key], startedAt, performance.now());
  }, 20);
  await history.check({ allowsErrors: true });
});

// Random timing rarely puts a fault between the requests of one command, so the following histories hold a request back.

/** Reads two keys, one before and one after `change`. No state that lacks the earlier write to the other key may have the change. */
async function readAcross(history, change, read = ["get", history.keys[0]]) {
  const [key, other] = [read[1], history.keys[1]];
  const commands = read[0] === "get" ? [["mget", key, other]] : [read, ["get", other]];
  // The first request for ages makes all keys of a replica new.
  await history.send(commands, 0);
  await sleep(200);
  await history.straddle(commands, key, async () => {
    await history.send([["set", other, history.value()], read]);
    await change();
  });
  await history.check();
}

/** Gives a key or a field a TTL that ends at the returned time, within `skewMs`. */
async function expiring(history, commandsFor, ttlMs, skewMs) {
  const [commands, expiresAt] = [
    commandsFor(String(Date.now() + ttlMs)),
    performance.now() + ttlMs,
  ];
  await new FrontClient(history.gateways.hosts[1]).pipeline(commands);
  history.event(["set", commands[0][1], "ttl"], 0, 0);
  history.event(["expire"], expiresAt - skewMs, expiresAt + skewMs);
  return expiresAt;
}

async function configOf(key, gateways, admin) {
  return (await admin.tableConfig("t")).partitions[await gateways.partitionOf(key)];
}

const idOfTable = (cluster) => cluster.tables.find(({ name }) => name === "t").tableId;

test("a read across a crash", async (gateways, { cluster, admin }) => {
  const history = await gateways.begin();
  const [key] = history.keys;
  const { primary } = await configOf(key, gateways, admin);
  const machine = cluster.machines.find(({ id }) => id === primary);
  await readAcross(history, async () => {
    await history.send([["set", key, "new"]]);
    machine.crash("process");
    machine.start();
    await until(() => cluster.unserved === undefined);
  });
});

test(
  "a read across the return of a primary whose clock is ahead",
  async (gateways, { cluster, admin }) => {
    const history = await gateways.begin();
    const [key] = history.keys;
    const { primary, secondaries: [secondary] } = await configOf(key, gateways, admin);
    const partition = partitionId(idOfTable(cluster), await gateways.partitionOf(key));
    const move = async (from, to) => {
      await admin.moveReplica({ partition, kind: "movePrimary", from, to });
      await until(async () => (await configOf(key, gateways, admin)).primary === to);
    };
    const { clock } = cluster.machines.find(({ id }) => id === primary);
    // Small steps count as drift, which is tolerated up to 500 ms.
    for (let i = 0; i < 6; i++) await sleep(1000).then(() => clock.step(70));
    const expiresAt = await expiring(history, (at) => [["set", key, "ttl", "pxat", at]], 9000, 500);
    await history.send([["mget", ...history.keys]], 0);
    await move(primary, secondary);
    for (const gateway of [0, 1]) await history.send([["get", key]], gateway);
    await sleep(expiresAt - 500 - performance.now());
    await readAcross(history, () => move(secondary, primary));
  },
);

test("a read across the end of a field's TTL", async (gateways) => {
  const history = await gateways.begin();
  const key = history.keys.pop();
  const fields = (
    at,
  ) => [["hset", key, "lasting", "1"], ["hsetex", key, "pxat", at, "fields", "1", "f", "ttl"]];
  const expiresAt = await expiring(history, fields, 1000, 20);
  await readAcross(history, () => sleep(expiresAt + 50 - performance.now()), ["hget", key, "f"]);
});

test("a read across an ingestion", async (gateways, { cluster, admin }) => {
  const history = await gateways.begin();
  await putSet(cluster.objects, "rows", Date.now());
  const { load } = await admin.bulkLoad("t", "start", { store: STORE, folder: "rows" });
  await admin.bulkLoad("t", "pause");
  const first = await gateways.partitionOf(history.keys[0]);
  const key = history.keys[0] = keysOfLoad(load).find((one) => indexAmong(4, one) === first);
  await readAcross(history, async () => {
    const startedAt = performance.now();
    await admin.bulkLoad("t", "restart");
    await until(async () => (await admin.bulkLoad("t", "query")).state === "succeeded");
    history.event(["load", key, key], startedAt, performance.now());
  });
});

function indexAmong(partitions, key) {
  return partitionIndexOf(utf8(key), EMPTY, partitions);
}

test("a pipeline whose partition is divided", async (gateways, { cluster, admin }) => {
  const history = await gateways.begin();
  const names = Array.from({ length: 100 }, (_, i) => `key ${i}`);
  const [a, b] = history.keys = [0, 4].map((index) =>
    names.find((name) => indexAmong(8, name) === index)
  );
  const split = admin.splitTable("t", "start", 8).then(() =>
    until(() => cluster.tables.find(({ name }) => name === "t").partitionCount === 8)
  );
  let writes = 0;
  gateways.fault = ({ rpc, kind }) =>
    rpc.name === "structure" && kind !== "response"
      ? split.then(() => sleep(writes++ % 2 * 150))
      : undefined;
  await history.run(
    [readAll, readEach],
    () => history.send([a, b, a, b].map((key) => ["set", key, history.value()]), 0),
    20,
  );
  await history.check();
});

test("a pipeline whose commit gets no response", async (gateways) => {
  const history = await gateways.begin();
  gateways.fault = ({ rpc, kind }) =>
    kind === "response" && rpc.name.startsWith("transaction_") ? "lost" : undefined;
  await history.send(
    [...history.keys, ...history.keys].map((key) => ["getset", key, history.value()]),
    0,
  );
  await history.check({ allowsErrors: true });
  assert.match(history.errors[0], /^UNKNOWN/);
});

test("a command beyond the transaction limits", async (gateways) => {
  const history = await gateways.begin();
  const { keys } = history;
  const pairs = ["+".repeat(320), "small"].flatMap((value) =>
    keys.flatMap((key) => [value === "small" ? key : `{large}${key}`, value])
  );
  await history.straddle(
    [["msetnx", ...pairs]],
    keys[0],
    () => sleep(500).then(() => history.send([["exists", ...keys]])),
  );
  await history.check({ allowsErrors: true });
});

test("a user who may not lock the keys", async (gateways, { cluster }) => {
  gateways.fault = ({ rpc, body }) => {
    if (body?.partition === undefined || tableOf(body.partition) !== idOfTable(cluster)) {
      return undefined;
    }
    if (/^transaction_(lock|commit|stage|prepare)/.test(rpc.name)) return Err.ACL_DENY;
    return rpc.name === "structure_read" ? sleep(40 * gateways.draw.float()) : undefined;
  };
  const history = await gateways.begin();
  const write = (draw) => [["set", draw.pick(history.keys), history.value()]];
  await history.run([readInMulti, write, readAll, write], () => sleep(6000));
  await history.check();
});
