// Through two gateways, a cluster gives only replies that one Redis server could have given.

import assert from "node:assert/strict";
import { FrontClient } from "../sim/redis/front_client.ts";
import { findAnomaly } from "../sim/redis/single_server.ts";
import {
  anything,
  consume,
  produce,
  readAll,
  readEach,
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

test("lost responses with large replies", async (gateways, { cluster: { env: { network } } }) => {
  const send = network.send.bind(network);
  let [large, lost] = [0, 0];
  network.send = (from, to, envelope) => {
    const isLarge = envelope.rpc.name === "structure" && envelope.body?.result?.length > 16_384;
    if (isLarge && large++ % 12 === 0 && lost < 3) lost++;
    else send(from, to, envelope);
  };
  const history = await gateways.begin();
  await history.run([produce, consume, consume], () => until(() => lost === 3), 30);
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
