// What Redis clients have in common over several fronts and servers: copies that end with every write, and functions.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";

const TYPES = new Map([["redis.types", "all"]]);
const LIBRARY = String.raw`"#!lua name=lib\nredis.register_function('next', function(keys, args) ` +
  `return redis.call('INCRBY', keys[1], args[1]) end)"`;

/** A client that reads a key again only when it was told to forget its copy. */
class CopyingClient {
  readonly #client: RawClient;
  readonly #copies = new Map<string, string>();

  constructor(client: RawClient) {
    this.#client = client;
  }

  async #hear(): Promise<string | undefined> {
    const heard = await this.#client.hear();
    const told = /^>2 \$10 invalidate (?:_|\*1 \$\d+ (.*))$/.exec(heard);
    if (told === null) return heard;
    if (told[1] === undefined) this.#copies.clear();
    else this.#copies.delete(told[1]);
    return undefined;
  }

  async ask(line: string): Promise<string> {
    await this.#client.send(line);
    for (;;) {
      const heard = await this.#hear();
      if (heard !== undefined) return heard;
    }
  }

  /** Waits until the copy of a key is this. */
  async sees(key: string, value: string): Promise<void> {
    while (this.#copies.get(key) !== value) {
      if (this.#copies.has(key)) await this.#hear();
      else this.#copies.set(key, await this.ask(`GET ${key}`));
    }
  }
}

Deno.test("copies, waits and functions are the same at all fronts, also over a killed server and a split", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 4, 3, TYPES);
    await cluster.waitForTable("t", 3);
    const flags = ["--redis-tables=t", "--redis-timeout=30s"];
    await using one = await new Front(cluster, flags).start();
    await using other = await new Front(cluster, flags).start();
    using reading = await RawClient.connect(one.address);
    using writer = await RawClient.connect(other.address);
    const reader = new CopyingClient(reading);
    await reader.ask("HELLO 3");
    assert.equal(await reader.ask("CLIENT TRACKING ON"), "+OK");

    for (const key of ["a", "b", "c", "d", "e", "f"]) {
      await writer.say(`SET ${key} 1`);
      await reader.sees(key, "$1 1");
    }
    await writer.say("SET a 2");
    await reader.sees("a", "$1 2");
    const native = openCluster({ meta: cluster.metas });
    await native.table("t").set("b", "", "2");
    await reader.sees("b", "$1 2");
    await native.table("t").del("c", "");
    await reader.sees("c", "_");
    await writer.say("PEXPIRE d 300");
    await reader.sees("d", "_");

    assert.equal(await writer.say(`FUNCTION LOAD ${LIBRARY}`), "$3 lib");
    assert.equal(await reader.ask("FCALL next 1 n 5"), ":5");
    await cluster.kill("r1");
    assert.equal(await reader.ask("FCALL next 1 n 5"), ":10");
    // Other servers lead some of the partitions now.
    for (const key of ["a", "b", "e", "f"]) {
      assert.equal(await writer.say(`SET ${key} 3`), "+OK");
      await reader.sees(key, "$1 3");
    }
    await cluster.start("r1");
    const later = LIBRARY.replace("args[1]", "100");
    assert.equal(await writer.say(`FUNCTION LOAD REPLACE ${later}`), "$3 lib");
    assert.equal(await reader.ask("FCALL next 1 n 5"), ":110");

    // What is kept and waited for in a partition goes over to its new half.
    const lists = ["l1", "l2", "l3", "l4", "l5", "l6"];
    const waiting = await Promise.all(lists.map(() => RawClient.connect(one.address)));
    await Promise.all(waiting.map((client, i) => client.send(`BLPOP ${lists[i]} 0`)));
    await cluster.waitForTable("t", 3);
    await native.admin.splitTable("t", "start", 8);
    const isSplit = async () => (await native.admin.splitTable("t", "query")).splitTo === 0;
    await waitFor("the split does not end", isSplit, { timeoutMs: 120_000, intervalMs: 200 });
    await native.close();
    for (const key of ["a", "b", "e", "f"]) {
      assert.equal(await writer.say(`SET ${key} 4`), "+OK");
      await reader.sees(key, "$1 4");
    }
    for (const [i, client] of waiting.entries()) {
      assert.equal(await writer.say(`RPUSH ${lists[i]} x`), ":1");
      assert.equal(await client.hear(), `*2 $2 ${lists[i]} $1 x`);
      client[Symbol.dispose]();
    }
  });
});
