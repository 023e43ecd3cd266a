// A Redis table that gets a second master returns to the basic encoding, whose rows can be merged.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { ROOT, run } from "../support/previous_version.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";

async function connect(stack, cluster) {
  const flags = ["--redis-tables=t", "--redis-timeout=60s"];
  const { address } = await stack.use(new Front(cluster, flags)).start();
  return stack.adopt(new Redis(address), (redis) => redis.disconnect());
}

async function story(west, east) {
  await using stack = new globalThis.AsyncDisposableStack();
  const shell = (line) => run(ROOT, "shell", `--meta=${west.metas}`, "--timeout=60000", "-e", line);
  await Promise.all([west.waitForNodes(1), east.waitForNodes(1)]);
  await shell("create t -p 1 -r 1 -e redis.types=all");
  const table = stack.use(openCluster({ meta: west.metas, timeoutMs: 60_000 })).table("t");
  const isInline = async () => (await table.multiGet("h", { stored: true })).rows[0].value[2] === 2;
  const here = await connect(stack, west);
  await waitFor("an inline hash", async () => {
    await here.multi().del("h").hset("h", "a", 1, "b", 1).exec();
    return await isInline();
  });
  await shell(`add_cluster west 1 --self; add_cluster east 2 -m ${east.metas}`);
  await shell("add_dup t east --peer --wait");
  assert.equal(await isInline(), false);
  const there = await connect(stack, east);
  await waitFor("the converted hash", async () => await there.hlen("h") === 2);
  await Promise.all([here.hset("h", "a", 2), there.hset("h", "b", 2)]);
  for (const master of [here, there]) {
    await waitFor("both fields", async () => (await master.hvals("h")).join() === "2,2");
  }
}

Deno.test("add_dup converts an inline hash, so that two masters keep each other's fields", () =>
  withCluster(
    { replicas: 1 },
    (west) => withCluster({ replicas: 1 }, (east) => story(west, east)),
  ));
