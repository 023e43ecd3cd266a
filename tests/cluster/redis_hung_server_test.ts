// Redis clients that need only healthy servers, beside clients that need a hung one.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const PARTITIONS = 16;
const CLIENTS_OF_A_KIND = 4;

Deno.test("A hung server neither fails nor stops the pipelines, MSET and MGET of clients that do not need it", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", PARTITIONS, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    const configs = await cluster.probe.configs("t");
    const isHealthy = (key) =>
      configs[partitionIndexOf(utf8(key), EMPTY, PARTITIONS)].primary !== cluster.addressOf("r2");
    let next = 0;
    const keys = (count, accepts) =>
      Array.from({ length: count }, () => {
        while (!accepts(`k${++next}`));
        return `k${next}`;
      });
    const [shared] = keys(1, isHealthy);
    const kinds = [
      (accepts) => keys(64, accepts).map((key) => `SET ${key} v`),
      (accepts) => [`MSET ${keys(5, accepts).map((key) => `${key} v`).join(" ")}`],
      (accepts) => [`MGET ${shared} ${keys(5, accepts).join(" ")}`],
    ];
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=120s"])
      .start();
    let isOver = false;
    const done = kinds.map(() => 0);
    const failures = [];
    const running = Promise.all(
      kinds.flatMap((commands, kind) =>
        Array.from({ length: CLIENTS_OF_A_KIND }, async (_, i) => {
          using client = await RawClient.connect(front.address);
          const isSpared = i % 2 === 0;
          while (!isOver) {
            const reply = await client.say(...commands(isSpared ? isHealthy : () => true));
            if (isSpared) done[kind]++;
            if (isSpared && /(^| )-/.test(reply)) failures.push(reply);
          }
        })
      ),
    );
    const progress = (what) => {
      const goals = done.map((count) => count + 10);
      return waitFor(what, () => done.every((count, kind) => count >= goals[kind]));
    };
    await progress("progress before the fault");
    Deno.kill(cluster.pidOf("r2"), "SIGSTOP");
    try {
      await progress("progress beside the hung server");
    } finally {
      isOver = true;
      Deno.kill(cluster.pidOf("r2"), "SIGCONT");
      await running;
    }
    assert.deepEqual(failures, []);
  });
});
