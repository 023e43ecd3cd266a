// Hundreds of Redis clients whose MSET commands share transactions, while the only server of some partitions hangs.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const PARTITIONS = 16;
const CLIENTS = 200;
const KEYS = 5;

/** Every write has new keys. The `spared` clients use only the partitions for which `isSpared` is true. */
class Writers {
  writes = [];
  done = { spared: 0, others: 0 };
  #nextKey = 0;
  #isOver = false;
  #running;

  constructor(address, isSpared) {
    this.#running = Promise.all(Array.from({ length: CLIENTS }, async (_, i) => {
      using client = await RawClient.connect(address);
      const kind = i % 2 === 0 ? "spared" : "others";
      while (!this.#isOver) {
        const keys = Array.from(
          { length: KEYS },
          () => this.#key(kind === "spared" ? isSpared : () => true),
        );
        const reply = await client.say(`MSET ${keys.map((key) => `${key} v`).join(" ")}`);
        this.writes.push({ kind, keys, reply });
        this.done[kind]++;
      }
    }));
  }

  #key(accepts) {
    for (;;) {
      const key = `k${this.#nextKey++}`;
      if (accepts(partitionIndexOf(utf8(key), EMPTY, PARTITIONS))) return key;
    }
  }

  async more(kind, count) {
    const goal = this.done[kind] + count;
    const isDone = waitFor(`the ${kind} clients make no progress`, () => this.done[kind] >= goal);
    await Promise.race([isDone, this.#running]);
  }

  async stop() {
    this.#isOver = true;
    await this.#running;
  }
}

async function lockRequests(cluster) {
  let count = 0;
  for (const name of ["r1", "r2", "r3"]) {
    const metrics = await (await fetch(`http://${cluster.httpOf(name)}/metrics`)).text();
    count += Number(/_seconds_count\{operation="transaction_lock".* (\d+)/.exec(metrics)?.[1] ?? 0);
  }
  return count;
}

Deno.test("A hung server fails no MSET that only shares a transaction with its partitions", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", PARTITIONS, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    const configs = await cluster.probe.configs("t");
    const isSpared = (index) => configs[index].primary !== cluster.addressOf("r2");
    assert.ok(configs.some((_, index) => !isSpared(index)));
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=30s"])
      .start();
    const writers = new Writers(front.address, isSpared);
    try {
      // Separate transactions would need more than four lock requests for each command.
      await waitFor("the commands share no transactions", async () => {
        const [locks, commands] = [await lockRequests(cluster), writers.writes.length];
        await writers.more("others", 300);
        return await lockRequests(cluster) - locks < 3 * (writers.writes.length - commands);
      });
      Deno.kill(cluster.pidOf("r2"), "SIGSTOP");
      try {
        await writers.more("spared", 10 * CLIENTS);
      } finally {
        Deno.kill(cluster.pidOf("r2"), "SIGCONT");
      }
      await writers.more("others", CLIENTS);
    } finally {
      await writers.stop();
    }
    const { writes } = writers;
    assert.deepEqual(writes.filter(({ kind, reply }) => kind === "spared" && reply !== "+OK"), []);
    using client = await RawClient.connect(front.address);
    for (let i = 0; i < writes.length; i += 100) {
      const batch = writes.slice(i, i + 100);
      const acknowledged = batch.filter(({ reply }) => reply === "+OK").flatMap(({ keys }) => keys);
      assert.equal(
        await client.say(`EXISTS - ${acknowledged.join(" ")}`),
        `:${acknowledged.length}`,
      );
      for (const { keys, reply } of batch.filter(({ reply }) => reply !== "+OK")) {
        const expected = reply.startsWith("-UNKNOWN") ? new RegExp(`^:(0|${KEYS})$`) : /^:0$/;
        assert.match(await client.say(`EXISTS ${keys.join(" ")}`), expected, reply);
      }
    }
  });
});
