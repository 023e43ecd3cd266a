// Counters, lists, sets and sorted sets while their primaries are killed: every increment counts once, and every element is
// popped once.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { openCluster, type Table } from "../../src/client/mod.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import type { Reply } from "../../src/redis/evaluator/values/reply.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { atFullSpeed, pace } from "../support/pace.ts";

const WORKERS = 32;
const ELEMENTS = 1500;

async function run(table: Table, name: string, ...args: string[]): Promise<Reply> {
  const call = { name, args: args.map(utf8) };
  const [reply] = (await table.structure(hashKeyFor(utf8(args[0]!)), [call]))!;
  assert.notEqual(reply!.kind, "error", `${name}: ${JSON.stringify(reply)}`);
  return reply!;
}

function textsOf(reply: Reply): string[] {
  if (reply.kind === "bytes") return [fromUtf8(reply.value)];
  return "items" in reply ? reply.items.flatMap(textsOf) : [];
}

/** What takes elements, one at a time. */
const POPS = ["lpop", "rpop", "spop", "zpopmin", "zpopmax"];
const KEY_OF: Readonly<Record<string, string>> = { l: "list", r: "list", s: "set", z: "zset" };

Deno.test("Every increment counts once, and every element is popped once, while primaries die", async () => {
  await withCluster({ replicas: 4 }, async (cluster) => {
    await cluster.probe.createTable("t", 4, 3, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 3);
    await using client = openCluster({ meta: cluster.metas, cluster: "test", timeoutMs: 60_000 });
    const table = client.table("t");
    const elements = Array.from({ length: ELEMENTS }, (_, i) => `e${i}`);
    await run(table, "rpush", "list", ...elements);
    await run(table, "sadd", "set", ...elements);
    await run(table, "zadd", "zset", ...elements.flatMap((element, i) => [`${i}`, element]));
    const popped = new Map<string, string[]>([["list", []], ["set", []], ["zset", []]]);
    const counts: number[] = [];
    let isOver = false;
    const work = async (worker: number) => {
      for (let i = worker; !isOver; i++) {
        const counted = await run(table, "incr", "counter");
        counts.push(Number(counted.kind === "integer" && counted.value));
        const pop = POPS[i % POPS.length]!;
        const key = KEY_OF[pop[0]!]!;
        popped.get(key)!.push(...textsOf(await run(table, pop, key)));
        await pace();
      }
    };
    const workers = Array.from({ length: WORKERS }, (_, i) => work(i));
    for (const name of ["r1", "r2", "r3"]) {
      const before = counts.length;
      await cluster.kill(name);
      await atFullSpeed(waitFor(() => counts.length >= before + 100));
      await cluster.start(name);
      await cluster.waitForTable("t", 3);
    }
    isOver = true;
    await Promise.all(workers);
    assert.deepEqual(counts.sort((a, b) => a - b), counts.map((_, i) => i + 1));
    assert.equal(await table.awaitStructure([hashKeyFor(utf8("counter"))]), true);
    const rest = {
      list: await run(table, "lrange", "list", "0", "-1"),
      set: await run(table, "smembers", "set"),
      zset: await run(table, "zrange", "zset", "0", "-1"),
    };
    for (const [key, reply] of Object.entries(rest)) {
      // A sorted set gives scores, too, which are no elements.
      const taken = popped.get(key)!.filter((text) => text.startsWith("e"));
      assert.ok(taken.length > 0, key);
      assert.deepEqual([...taken, ...textsOf(reply)].sort(), [...elements].sort(), key);
    }
  });
});
