// A group of consumers of a stream on a real cluster: each entry is given once, while the server that leads its partition is
// killed and the table is split; what a consumer left undone is claimed by others. A backup has groups as they were.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { rounds } from "../support/soak.ts";

const ENTRIES = rounds(300);
/** Of its entries each consumer acknowledges all but every so many-th. */
const LEFT = 5;

/** The numbers of entries in a reply: each has the field "n". */
function entriesIn(reply: string): number[] {
  return [...reply.matchAll(/ \$1 n \$\d+ (\d+)/g)].map(([, number]) => Number(number));
}

const inOrder = (numbers: readonly number[]) => numbers.toSorted((a, b) => a - b);

Deno.test("a group gives each entry once, across a killed server and a split, until it is claimed", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 2, 3, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 3);
    const flags = ["--redis-tables=t", "--redis-timeout=60s"];
    await using here = await new Front(cluster, flags).start();
    await using there = await new Front(cluster, flags).start();
    using producer = await RawClient.connect(here.address);
    assert.equal(await producer.say("XGROUP CREATE s g $ MKSTREAM"), "+OK");
    const given: number[] = [];
    const undone: number[] = [];
    const consume = async (name: string, { address }: Front) => {
      using client = await RawClient.connect(address);
      for (;;) {
        const reply = await client.say(`XREADGROUP GROUP g ${name} COUNT 3 BLOCK 1000 STREAMS s >`);
        assert.doesNotMatch(reply, /^-/);
        for (const number of entriesIn(reply)) {
          given.push(number);
          if (number % LEFT === 0) undone.push(number);
          else assert.equal(await client.say(`XACK s g ${number}-0`), ":1");
        }
        if (given.length >= ENTRIES) return;
      }
    };
    const consumers = ["a", "b", "c", "d"].map((name, i) => consume(name, i % 2 ? here : there));
    await using pegasus = openCluster({ meta: cluster.metas, cluster: "test" });
    for (let i = 1; i <= ENTRIES; i++) {
      if (i === ENTRIES / 4) {
        const { partitions } = await pegasus.admin.tableConfig("t");
        const leads = (name: string) =>
          partitions.some(({ primary }) => primary === cluster.addressOf(name));
        await cluster.kill(["r1", "r2", "r3"].find(leads)!);
      }
      if (i === ENTRIES / 2) {
        await cluster.startAll();
        await cluster.waitForTable("t", 3);
        await pegasus.admin.splitTable("t", "start", 4);
      }
      assert.equal(await producer.say(`XADD s ${i}-0 n ${i}`), `$${`${i}-0`.length} ${i}-0`);
    }
    await Promise.all(consumers);
    assert.deepEqual(inOrder(given), Array.from({ length: ENTRIES }, (_, i) => i + 1));
    // What was given and not acknowledged belongs to another consumer now, and to no other.
    const claimed: number[] = [];
    for (let cursor = "0-0", isFirst = true; isFirst || cursor !== "0-0"; isFirst = false) {
      const reply = await producer.say(`XAUTOCLAIM s g e 0 ${cursor} COUNT 50`);
      cursor = /^\*3 \$\d+ (\S+)/.exec(reply)![1]!;
      claimed.push(...entriesIn(reply));
    }
    assert.deepEqual(claimed, inOrder(undone));
    const summary = await producer.say("XPENDING s g");
    const [first, last] = [claimed[0], claimed.at(-1)].map((number) => `${number}-0`);
    assert.ok(summary.startsWith(`*4 :${claimed.length} $${first!.length} ${first} `), summary);
    assert.ok(
      summary.endsWith(` ${last} *1 *2 $1 e $${`${claimed.length}`.length} ${claimed.length}`),
      summary,
    );
  });
});

/** Streams in several partitions. */
const STREAMS = ["s1", "s2", "s3", "s4", "s5"];
const EACH = rounds(24);

/** "stream number" of each entry in a reply. */
function sourcesIn(reply: string): string[] {
  return reply.split(/(?=\*2 \$2 s\d )/).flatMap((part) => {
    const stream = /^\*2 \$2 (s\d) /.exec(part)?.[1];
    return entriesIn(part).map((number) => `${stream} ${number}`);
  });
}

Deno.test("clients wait for streams in several partitions, across a killed server and a split", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 4, 3, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 3);
    const flags = ["--redis-tables=t", "--redis-timeout=60s"];
    await using here = await new Front(cluster, flags).start();
    await using there = await new Front(cluster, flags).start();
    using producer = await RawClient.connect(here.address);
    for (const stream of STREAMS) {
      assert.equal(await producer.say(`XGROUP CREATE ${stream} g $ MKSTREAM`), "+OK");
    }
    const all = STREAMS.flatMap((stream) =>
      Array.from({ length: EACH }, (_, i) => `${stream} ${i + 1}`)
    );
    const given: string[] = [];
    const consume = async (name: string, { address }: Front) => {
      using client = await RawClient.connect(address);
      const places = STREAMS.map(() => ">").join(" ");
      while (given.length < all.length) {
        const reply = await client.say(
          `XREADGROUP GROUP g ${name} COUNT 3 BLOCK 1000 STREAMS ${STREAMS.join(" ")} ${places}`,
        );
        assert.doesNotMatch(reply, /^-/);
        given.push(...sourcesIn(reply));
      }
    };
    const read = async ({ address }: Front) => {
      using client = await RawClient.connect(address);
      const last = new Map(STREAMS.map((stream) => [stream, 0]));
      while ([...last.values()].some((number) => number < EACH)) {
        const places = [...last.values()].map((number) => `${number}-0`).join(" ");
        const reply = await client.say(`XREAD BLOCK 0 STREAMS ${STREAMS.join(" ")} ${places}`);
        for (const source of sourcesIn(reply)) {
          const [stream, number] = source.split(" ") as [string, string];
          assert.equal(Number(number), last.get(stream)! + 1, `${source} follows its neighbour`);
          last.set(stream, Number(number));
        }
      }
    };
    const clients = [consume("a", here), consume("b", there), read(here), read(there)];
    await using pegasus = openCluster({ meta: cluster.metas, cluster: "test" });
    for (let i = 1; i <= EACH; i++) {
      if (i === EACH / 3) await cluster.kill("r1");
      if (i === 2 * EACH / 3) {
        await cluster.startAll();
        await cluster.waitForTable("t", 3);
        await pegasus.admin.splitTable("t", "start", 8);
      }
      for (const stream of STREAMS) await producer.say(`XADD ${stream} ${i}-0 n ${i}`);
    }
    await Promise.all(clients);
    assert.deepEqual(given.toSorted(), all.toSorted());
  });
});

Deno.test("a client that waits for a stream gets entries that are trimmed by the next command", async () => {
  await withCluster({ replicas: 1 }, async (cluster) => {
    await cluster.probe.createTable("t", 1, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t"]).start();
    using reader = await RawClient.connect(front.address);
    using writer = await RawClient.connect(front.address);
    // A front reads twice before it asks the server to wait, and nothing tells when that is over.
    for (let i = 1, inRow = 0; inRow < 10; i++) {
      assert.ok(i < 100, "Ten entries in a row were read");
      const reply = reader.say(`XREAD BLOCK 1000 STREAMS s ${i - 1}-0`);
      await new Promise((resolve) => setTimeout(resolve, 50));
      await writer.say(`XADD s ${i}-0 n ${i}`);
      await writer.say("XTRIM s MAXLEN 0");
      inRow = entriesIn(await reply).includes(i) ? inRow + 1 : 0;
    }
  });
});

Deno.test("a restored stream has its groups, with what they had given and not yet done", async () => {
  const store = makeStore();
  await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    await cluster.probe.createTable("t", 2, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    await using pegasus = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const flags = ["--redis-timeout=60s"];
    await using front = await new Front(cluster, [...flags, "--redis-tables=t"]).start();
    using client = await RawClient.connect(front.address);
    assert.equal(await client.say("XGROUP CREATE s g $ MKSTREAM"), "+OK");
    for (let i = 1; i <= 8; i++) await client.say(`XADD s ${i}-0 n ${i}`);
    const next = "XREADGROUP GROUP g a COUNT 3 STREAMS s";
    assert.deepEqual(entriesIn(await client.say(`${next} >`)), [1, 2, 3]);
    assert.equal(await client.say("XACK s g 2-0"), ":1");
    const pending = await client.say("XPENDING s g");
    const backup = await backUp(cluster, ["t"]);
    // The copy must not have this.
    assert.deepEqual(entriesIn(await client.say(`${next} >`)), [4, 5, 6]);
    assert.equal(await client.say("XACK s g 1-0 3-0"), ":2");

    const made = await restore(pegasus, { table: "t", target: "copy", backup });
    assert.equal(made.state, "done");
    await using other = await new Front(cluster, [...flags, "--redis-tables=copy"]).start();
    using reader = await RawClient.connect(other.address);
    assert.equal(await reader.say("XPENDING s g"), pending);
    assert.deepEqual(entriesIn(await reader.say(`${next} 0`)), [1, 3]);
    assert.deepEqual(entriesIn(await reader.say(`${next} >`)), [4, 5, 6]);
  });
  Deno.removeSync(store.dir, { recursive: true });
});
