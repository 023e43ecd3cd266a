// In a simulated cluster, paged reads of keys that change all the time return a state that existed, or no complete reply.

import assert from "node:assert/strict";
import { FrontClient } from "../sim/redis/front_client.ts";
import { TwoGateways } from "../sim/redis/two_gateways.ts";
import { seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

const TOKENS = Array.from({ length: 40 }, (_, i) => `t${10 + i}`);

/** Tokens move between two sets in different partitions, and rotate in a list. @param meanwhile Its end stops the clients. */
function test(title, meanwhile, mayFail = false) {
  Deno.test(`Large reads: ${title}`, async () => {
    for (let round = 0; round < rounds(1); round++) {
      await withSimulatedCluster(async ({ cluster, other: { admin } }) => {
        const envs = { "redis.types": "all" };
        await admin.createTable("t", {
          partitionCount: 4,
          replicaCount: 3,
          timeoutMs: 60_000,
          envs,
        });
        const gateways = new TwoGateways(cluster, "t", seeded(`${title} ${round}`));
        const { keys: [a, b, list] } = await gateways.begin();
        const [paged, plain] = [{ ...gateways.hosts[0], rowsMax: 3 }, gateways.hosts[1]];
        await new FrontClient(plain).pipeline([["sadd", a, ...TOKENS.slice(5)], [
          "sadd",
          b,
          ...TOKENS.slice(0, 5),
        ], ["rpush", list, ...TOKENS]]);
        let isOver = false;
        const write = async (...commands) => {
          const client = new FrontClient(plain);
          for (let i = 0; !isOver; await sleep(15)) {
            await client.say(...commands[i++ % commands.length]);
          }
        };
        const read = async (command, expected) => {
          let complete = 0;
          for (; !isOver; await sleep(20)) {
            const client = new FrontClient(paged);
            const { outcome, words } = await client.say(...command);
            if (client.isGone || outcome !== "ok") {
              assert.ok(mayFail, `${command}: ${words}`);
              continue;
            }
            assert.deepEqual(words.toSorted(), expected.toSorted(), command.join(" "));
            complete++;
          }
          assert.ok(complete > 0);
        };
        await Promise.all([
          meanwhile({ cluster, admin }).finally(() => isOver = true),
          write(["smove", a, b, "t30"], ["smove", b, a, "t30"]),
          write(["lmove", list, list, "left", "right"]),
          read(["sunion", a, b], TOKENS),
          read(["sintercard", "2", a, b], [":0"]),
          read(["lrange", list, "0", "-1"], TOKENS),
          read(["keys", "*"], [a, b, list]),
        ]);
      });
    }
  });
}

test("are atomic across partitions", () => sleep(6000));

test("survive a split", async ({ cluster, admin }) => {
  await sleep(200);
  await admin.splitTable("t", "start", 8);
  while (cluster.tables.find(({ name }) => name === "t").partitionCount < 8) await sleep(50);
  await sleep(1000);
});

test("are never wrong during failovers", async ({ cluster }) => {
  for (const machine of cluster.machines) {
    await sleep(500);
    machine.crash("process");
    await sleep(500);
    machine.start();
    while (cluster.unserved !== undefined) await sleep(50);
  }
}, true);

Deno.test("Large reads: more of them than a partition serves neither deadlock nor throttle small reads", async () => {
  await withSimulatedCluster(async ({ cluster, other: { admin } }) => {
    const options = { partitionCount: 8, replicaCount: 3, timeoutMs: 60_000 };
    await admin.createTable("t", { ...options, envs: { "redis.types": "all" } });
    const { hosts } = new TwoGateways(cluster, "t", seeded("deadlock"));
    await new FrontClient(hosts[0]).say("set", "k", "v");
    const replies = await Promise.all(
      Array.from({ length: 200 }, (_, i) => new FrontClient(hosts[i % 2]).say("keys", "*")),
    );
    assert.deepEqual(new Set(replies.map(({ words }) => String(words))), new Set(["k"]));

    const many = (length, work) => Promise.all(Array.from({ length }, work));
    const held = await many(32, () => hosts[0].anyone.database(0).snapshot([], true));
    const waiting = many(40, () => new FrontClient(hosts[0]).say("keys", "*"));
    await sleep(1000);
    const small = many(200, (_, i) => new FrontClient(hosts[0]).say("llen", `list${i}`));
    assert.ok(await Promise.race([small, sleep(300)]), "Small reads wait for the large ones");
    for (const snapshot of held) snapshot.close();
    assert.ok((await waiting).every(({ outcome }) => outcome === "ok"));
  });
});
