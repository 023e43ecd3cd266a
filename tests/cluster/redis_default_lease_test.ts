// Large keys and long scripts on three replica servers with the default lease, which none of them may cost a server.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import { DEFAULT_TIMINGS, withCluster } from "../support/harness.ts";
import { addDelayed, besideProducer, moveDue } from "../support/redis_backlog.ts";
import { Front } from "../support/redis_front.ts";
import { IS_SOAK } from "../support/soak.ts";

const MEMBERS = IS_SOAK ? 200_000 : 25_000;

async function largeKeys(redis) {
  await addDelayed(redis, "scores", MEMBERS, 20);
  assert.equal(await redis.zunionstore("sum", 2, "scores", "scores"), MEMBERS);
  assert.equal(await redis.rename("sum", "total"), "OK");
  assert.equal((await redis.zrange("total", 0, -1)).length, MEMBERS);
  assert.equal(await redis.zremrangebyrank("total", 0, MEMBERS / 2 - 1), MEMBERS / 2);
  const backlog = { jobs: MEMBERS, due: MEMBERS - 10, bytes: 20 };
  await moveDue(redis, "scores", "ready", backlog, (run) => besideProducer(redis, "scores", run));
}

Deno.test("large keys and long scripts cause no failover with the default lease", async (test) => {
  const settings = { ...DEFAULT_TIMINGS, "memory-limit": "8GiB", "redis-listen": "127.0.0.1:0" };
  await withCluster(
    { settings: { ...settings, "redis-tables": "t", "redis-timeout": "60s" } },
    async (cluster) => {
      await cluster.probe.createTable("t", 4, 3, new Map([["redis.types", "all"]]));
      await cluster.waitForTable("t", 3);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      const ballots = async () =>
        (await client.admin.tableConfig("t")).partitions.map(({ ballot }) => ballot);
      const before = await ballots();
      const flags = ["--redis-tables=t", "--redis-timeout=60s", "--memory-limit=8GiB"];
      await using gateway = await new Front(cluster, flags).start();
      const embedded = /Redis clients are served.* address=(\S+)/.exec(cluster.outputOf("r1"))[1];
      const [redis, inServer] = [new Redis(gateway.address), new Redis(embedded)];
      using _connections = {
        [Symbol.dispose]: () => [redis, inServer].map((one) => one.disconnect()),
      };

      await test.step("large commands", () => largeKeys(redis));
      await test.step("a gateway lets a script use its memory", async () => {
        const loop = "for i = 1, 2000000 do end return redis.call('exists', KEYS[1], KEYS[2])";
        assert.equal(await redis.eval(loop, 2, "total", "ready"), 2);
      });
      await test.step("an endless script is aborted, logged and counted", async () => {
        const metric = async () => {
          const text = await (await fetch(`http://${cluster.httpOf("r1")}/metrics`)).text();
          return /^pegasus_redis_over_limit_total\S* (\d+)/m.exec(text)[1];
        };
        await assert.rejects(inServer.eval("error('wrong')", 0), /wrong/);
        assert.equal(await metric(), "0");
        await assert.rejects(inServer.eval("while true do end", 1, "queue"), /aborted after/);
        await inServer.multi().set("other", 1).eval("while true do end", 1, "other").exec();
        assert.equal(await metric(), "2");
        assert.match(
          cluster.outputOf("r1"),
          /WARN.*A Redis request exceeded a limit.* command=eval table=t key=queue .*aborted after/,
        );
      });
      assert.deepEqual(await ballots(), before);
    },
  );
});
