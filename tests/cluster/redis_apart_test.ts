// Commands of Redis clients on keys that live in several partitions of a real cluster: all of a command is done, or nothing, at one
// moment and once, also while servers are killed.

import assert from "node:assert/strict";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { withCluster } from "../support/harness.ts";
import { sharedCluster } from "../support/shared_cluster.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { atFullSpeed, pace } from "../support/pace.ts";

const withSharedCluster = sharedCluster({ replicas: 1 });

const TYPES = new Map([["redis.types", "all"]]);
const WAIT_MS = 60_000;

type Lines = readonly (readonly [line: string, reply: string | RegExp])[];

async function says(client: RawClient, lines: Lines): Promise<void> {
  for (const [line, reply] of lines) {
    const heard = await client.say(line);
    if (typeof reply === "string") assert.equal(heard, reply, line);
    else assert.match(heard, reply, `${line}: ${heard}`);
  }
}

const STRINGS: Lines = [
  ["MSET a 1 b 2 c 3 d 4", "+OK"],
  ["MSETNX e 5 f 6 a 7", ":0"],
  ["MSETNX e 5 f 6 g 7", ":1"],
  ["MGET a b c d e f g", "*7 $1 1 $1 2 $1 3 $1 4 $1 5 $1 6 $1 7"],
  // Expiry moves with the key.
  ["PEXPIREAT a 2222222222222", ":1"],
  ["RENAME a h", "+OK"],
  ["PEXPIRETIME h", ":2222222222222"],
  ["EXISTS a", ":0"],
  ["RENAMENX b c", ":0"],
  ["RENAME missing c", "-ERR no such key"],
];

const COLLECTIONS: Lines = [
  ["RPUSH list 1 2 3", ":3"],
  ["RENAME list l2", "+OK"],
  ["LMOVE l2 l3 LEFT RIGHT", "$1 1"],
  ["RPOPLPUSH l2 l3", "$1 3"],
  ["LRANGE l3 0 -1", "*2 $1 3 $1 1"],
  ["LRANGE l2 0 -1", "*1 $1 2"],
  ["SADD s1 a b c", ":3"],
  ["SMOVE s1 s2 b", ":1"],
  ["SMOVE s1 s2 x", ":0"],
  ["SUNIONSTORE s3 s1 s2", ":3"],
  ["SINTER s3 s2", "*1 $1 b"],
  ["ZADD z 1 one 2 two", ":2"],
  ["ZUNIONSTORE z2 2 z s3 WEIGHTS 2 1", ":5"],
  ["ZRANGE z2 -2 -1 WITHSCORES", "*4 $3 one $1 2 $3 two $1 4"],
  ["COPY z2 z", ":0"],
  ["COPY z2 z REPLACE", ":1"],
  ["ZCARD z", ":5"],
  ["XADD x 1-1 f v", "$3 1-1"],
  ["XGROUP CREATE x g 0", "+OK"],
  ["XREADGROUP GROUP g c STREAMS x >", /1-1/],
  ["RENAME x y", "+OK"],
  ["XPENDING y g", "*4 :1 $3 1-1 $3 1-1 *1 *2 $1 c $1 1"],
];

const SCRIPTS: Lines = [
  ["EVAL \"redis.call('set',KEYS[1],'s') return redis.call('incr',KEYS[2])\" 2 sa sb", ":1"],
  ["EVAL \"redis.call('set',KEYS[1],'t') error('x')\" 2 sa sb", /^-ERR/],
  ["GET sa", "$1 s"],
];

const TRANSACTION: Lines = [["WATCH a b", "+OK"], ["MULTI", "+OK"], ["SET a 1", "+QUEUED"], [
  "INCR n",
  "+QUEUED",
], ["LPUSH n x", "+QUEUED"]];

const TOO_MUCH: Lines = [
  [
    "EVAL \"for i = 1, 1700 do redis.call('setrange', 'big' .. i, 16000, 'x') end\" 2 a b",
    /^-CROSSSLOT not executed: .* 100000 keys, write 24 MiB/,
  ],
  ["EXISTS big1 big1700", ":0"],
];

Deno.test("Redis commands on keys of several partitions do what they do on one", async () => {
  await withSharedCluster(async (cluster) => {
    await cluster.probe.createTable("t", 16, 1, TYPES);
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t", "--memory-limit=1GiB"])
      .start();
    using client = await RawClient.connect(front.address);
    using other = await RawClient.connect(front.address);
    for (const lines of [STRINGS, COLLECTIONS, SCRIPTS, TRANSACTION]) await says(client, lines);
    assert.equal(await other.say("SET b changed"), "+OK");
    await says(client, [["EXEC", "*-1"], ["EXISTS a n", ":0"], ...TRANSACTION]);
    await says(client, [["EXEC", /^\*3 \+OK :1 -WRONGTYPE/], ["MGET a n", "*2 $1 1 $1 1"]]);
    // A client that waits hears of what a transaction brings.
    await client.send("BLMOVE from to LEFT LEFT 30");
    assert.equal(await other.say("RPUSH elsewhere e"), ":1");
    assert.equal(await other.say("RENAME elsewhere from"), "+OK");
    assert.equal(await client.hear(), "$1 e");
    await says(client, TOO_MUCH);
  });
});

const MOVES: Lines = [
  ["HSET moved f 1", ":1"],
  ["PEXPIREAT moved 2222222222222", ":1"],
  ["XGROUP CREATE stream g 0 MKSTREAM", "+OK"],
  ["XADD stream 1-1 f v", "$3 1-1"],
  ["XREADGROUP GROUP g c STREAMS stream >", /1-1/],
  ["MOVE moved 1", ":1"],
  ["MOVE moved 1", ":0"],
  ["COPY stream copied DB 1", ":1"],
  ["EXISTS moved stream", ":1"],
  ["MOVE stream 2", /^-CROSSSLOT|^-ERR this table holds strings only/],
  ["SELECT 1", "+OK"],
  ["HGETALL moved", "*2 $1 f $1 1"],
  ["PEXPIRETIME moved", ":2222222222222"],
  ["XPENDING copied g", "*4 :1 $3 1-1 $3 1-1 *1 *2 $1 c $1 1"],
];

Deno.test("a Redis key moves to another table whole, once, and every front knows a new user", async () => {
  await withSharedCluster(async (cluster) => {
    for (const name of ["t", "u"]) await cluster.probe.createTable(name, 4, 1, TYPES);
    await cluster.probe.createTable("strings", 4, 1);
    for (const name of ["t", "u", "strings"]) await cluster.waitForTable(name, 1);
    const flags = ["--redis-tables=t,u,strings"];
    await using front = await new Front(cluster, flags).start();
    await using second = await new Front(cluster, flags).start();
    using client = await RawClient.connect(front.address);
    using other = await RawClient.connect(second.address);
    await says(client, MOVES);
    // Both take the same key at the same time: one gets it.
    for (let i = 0; i < 20; i++) {
      await says(client, [["SELECT 0", "+OK"], ["SET both 1", "+OK"]]);
      const moved = await Promise.all([client.say("MOVE both 1"), other.say("MOVE both 1")]);
      assert.deepEqual(moved.toSorted(), [":0", ":1"]);
      await says(client, [["EXISTS both", ":0"], ["SELECT 1", "+OK"], ["DEL both", ":1"]]);
    }
    assert.equal(await client.say("ACL SETUSER eve on >secret ~cart:* &* +@all"), "+OK");
    await says(other, [
      ["AUTH eve secret", "+OK"],
      ["SET cart:1 1", "+OK"],
      ["SET other 1", "-NOPERM No permissions to access a key"],
    ]);
    assert.equal(await client.say("ACL DELUSER eve"), ":1");
    await assert.rejects(async () => {
      for (const until = Date.now() + WAIT_MS; Date.now() < until;) await other.say("GET cart:1");
    }, "the connection of a user who is gone ends");
  });
});

/** Keys that are always set together. */
const NAMES = ["a", "b", "c", "d", "e"];
const CLIENTS = 4;

async function execute(client: RawClient, ...lines: string[]): Promise<string> {
  for (const line of ["MULTI", ...lines]) await client.say(line);
  return await client.say("EXEC");
}

/** Clients that change several keys at once, and others that look. */
class Traffic {
  readonly done = { set: 0, counted: 0, seen: 0, moved: 0 };
  readonly all: Promise<unknown>;
  readonly #address: string;
  #isOver = false;

  constructor(address: string) {
    this.#address = address;
    const counting = Array.from({ length: CLIENTS }, (_, i) => this.#count(`own:${i}`));
    this.all = Promise.all([this.#set(), this.#look(), this.#move(), ...counting]);
  }

  async #repeat(work: (client: RawClient) => Promise<void>): Promise<void> {
    using client = await RawClient.connect(this.#address);
    while (!this.#isOver) await work(client).then(pace);
  }

  #set(): Promise<void> {
    return this.#repeat(async (client) => {
      const value = ++this.done.set;
      const pairs = NAMES.map((name) => `${name} ${value}`).join(" ");
      assert.equal(await client.say(`MSET ${pairs}`), "+OK");
    });
  }

  /** A repeated request would count twice. */
  #count(key: string): Promise<void> {
    let own = 0;
    return this.#repeat(async (client) => {
      const reply = await execute(client, `INCR ${key}`, "INCR total");
      assert.match(reply, new RegExp(`^\\*2 :${++own} :\\d+$`));
      this.done.counted++;
    });
  }

  #look(): Promise<void> {
    return this.#repeat(async (client) => {
      const reply = await execute(client, ...NAMES.map((name) => `GET ${name}`));
      const values = reply.split(" ").filter((_, i) => i > 0 && i % 2 === 0);
      assert.equal(new Set(values).size, 1, `half of an MSET: ${reply}`);
      assert.match(await execute(client, "LLEN here", "LLEN there"), /^\*2 (:3 :0|:0 :3)$/);
      this.done.seen++;
    });
  }

  #move(): Promise<void> {
    return this.#repeat(async (client) => {
      const [from, to] = this.done.moved % 2 === 0 ? ["here", "there"] : ["there", "here"];
      assert.equal(await client.say(`RENAME ${from} ${to}`), "+OK");
      this.done.moved++;
    });
  }

  /** Waits until all have done so much more. */
  async more(count: number): Promise<void> {
    const { done } = this;
    const goal = Object.values(done).map((one) => one + count);
    const isThere = () => Object.values(done).every((one, i) => one >= goal[i]!);
    const isDone = waitFor(() => `only ${JSON.stringify(done)}`, isThere);
    assert.ok(await atFullSpeed(Promise.race([isDone, this.all])), `only ${JSON.stringify(done)}`);
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.all;
  }
}

Deno.test("Redis transactions over partitions are whole and counted once while servers are killed", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 8, 3, TYPES);
    await cluster.waitForTable("t", 3);
    const flags = ["--redis-tables=t", "--redis-timeout=60s"];
    await using front = await new Front(cluster, flags).start();
    using client = await RawClient.connect(front.address);
    assert.equal(await client.say(`MSET ${NAMES.map((name) => `${name} 0`).join(" ")}`), "+OK");
    assert.equal(await client.say("RPUSH here 1 2 3"), ":3");
    const traffic = new Traffic(front.address);
    try {
      await traffic.more(10);
      for (const server of ["r1", "r2"]) {
        await cluster.kill(server);
        await traffic.more(10);
        await cluster.start(server);
        await cluster.waitForTable("t", 3);
      }
    } finally {
      await traffic.stop();
    }
    const { counted } = traffic.done;
    assert.equal(await client.say("GET total"), `$${String(counted).length} ${counted}`);
  });
});

Deno.test("A Redis transaction gets through although others write its keys all the time", async () => {
  await withSharedCluster(async (cluster) => {
    await cluster.probe.createTable("t", 8, 1, TYPES);
    await cluster.waitForTable("t", 1);
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=60s"])
      .start();
    const count = { plain: 0, done: 0 };
    let isOver = false;
    const writers = Array.from({ length: 8 }, async () => {
      using client = await RawClient.connect(front.address);
      while (!isOver) {
        assert.match(await client.say("INCR hot"), /^:/);
        count.plain++;
      }
    });
    using client = await RawClient.connect(front.address);
    try {
      for (; count.done < 20; count.done++) {
        const reply = await execute(client, "INCR hot", "INCR cold");
        assert.match(reply, new RegExp(`^\\*2 :\\d+ :${count.done + 1}$`));
      }
    } finally {
      isOver = true;
      await Promise.all(writers);
    }
    const sum = String(count.plain + count.done);
    assert.equal(await client.say("GET hot"), `$${sum.length} ${sum}`);
  });
});
