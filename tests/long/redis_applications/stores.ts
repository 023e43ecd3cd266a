// Runs an application on Redis as the control, and then on a table of 64 partitions whose cluster loses a server meanwhile.

import assert from "node:assert/strict";
import { sleep } from "../../../src/base/async.ts";
import { startSyncingRedis } from "../../bench/queues/round.ts";
import { withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { RawClient } from "../../unit/redis/gateway/raw_client.ts";

/** The server is killed when the gateway has counted so many calls of a command. */
interface Trigger {
  readonly command: string;
  readonly calls: number;
}

async function callsOf(client: RawClient, command: string): Promise<number> {
  const statistics = await client.say("INFO commandstats");
  return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(statistics)?.[1] ?? 0);
}

/** @param application Gets "host:port", and returns what it has read back. Both stores must give the same result. */
export async function compareWithRedis(
  test: Deno.TestContext,
  trigger: Trigger,
  application: (address: string) => Promise<unknown>,
): Promise<void> {
  const results: unknown[] = [];
  await test.step("on 64 partitions, with a killed server", async () => {
    const settings = { "log-level": "warn", "lease": "5s", "grace": "6s" };
    await withCluster({ settings }, async (cluster) => {
      await cluster.probe.createTable("t", 64, 3, new Map([["redis.types", "all"]]));
      await cluster.waitForTable("t", 3);
      const flags = ["--redis-tables=t", "--memory-limit=512MiB", "--redis-timeout=60s"];
      await using front = await new Front(cluster, [...flags, "--log-level=warn"]).start();
      using observer = await RawClient.connect(front.address);
      let isRunning = true;
      const running = application(front.address).finally(() => isRunning = false);
      running.catch(() => {});
      while (isRunning && await callsOf(observer, trigger.command) < trigger.calls) {
        await sleep(100);
      }
      const isInterrupted = isRunning;
      await cluster.kill("r2");
      results.push(await running);
      assert.ok(isInterrupted, "The application ended before the server was killed");
    });
  });
  await test.step("on Redis", async () => {
    const redis = await startSyncingRedis();
    results.push(await application(redis.addresses[0]!).finally(() => redis.stop()));
  });
  assert.equal(results.length, 2);
  assert.deepEqual(results[0], results[1]);
}
