// Commands with long argument lists or replies through a real gateway and LevelDB. With a paging threshold of 4 rows, more than 40
// arguments are long.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import { hashKeyFor, kindOf } from "../../src/redis/evaluator/formats/heads.ts";
import { Client } from "../external/redis_migration/support.ts";
import { seeded } from "../support/seed.ts";
import { waitFor } from "../support/wait.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";
import { COMMANDS } from "../../src/redis/evaluator/commands/command_table.ts";

const MIB = 1024 * 1024;
const range = (count, map = (i) => i) => Array.from({ length: count }, (_, i) => map(i)).flat();

/** Commands on the key K. A part in brackets is repeated 50 times, with a random number for each "#" and a counter for "%". */
const SCRIPTS = [
  "sadd K [#]; sadd K [#]; smismember K [#]; srem K [#]; lpush K [#]; srem K [%] [#]; srem K [#]",
  "rpushx K [#]; lpush K [#]; expireat K 4000000000; rpush K [#]; lpushx K [#]; rpushx K [#]",
  "zadd K xx [# #]; zadd K [# #]; zadd K gt ch [# #]; zadd K [# n#] nan x; zadd K incr [# #]; zadd K [# #] 1; zmscore K [#]; zrem K [#]",
  "geoadd K [# # #]; geoadd K nx ch [# # #]; geoadd K [# # n#] 0 99 x; geopos K [#]; geohash K [#]",
  "hset K [# #]; hmset K [n% #]; hmget K [#]; hdel K [#]; hgetdel K fields 150 [%] [n%] [#]; hpersist K fields 50 [#]",
  "hsetex K exat 4000000000 fields 50 [# #]; hsetex K fnx fields 50 [% #]; hexpireat K 4100000000 fields 50 [#] gt; " +
  "hpexpireat K 4200000000000 fields 50 [#]; hpersist K fields 50 [#]; hgetex K persist fields 50 [#]; hexpiretime K fields 50 [#]; " +
  "hexpire K 0 fields 51 [#]; hexpire K 0 fields 50 [#]; hpexpire K 0 fields 100 [%] [#]",
  `xgroup create K g 0 mkstream; ${
    range(12, (i) => `xadd K ${i + 1} f v`).join("; ")
  }; xreadgroup group g c streams K >; xack K g [#] bad; ` +
  "xack K g [#]; xdelex K acked ids 50 [#]; xackdel K g ids 50 [#]; xdel K [#] bad; xdel K [#]",
  "pfadd K [#]; pfadd K [%]; pfadd K [#]; pfcount K",
];

const STORIES = {
  async "have the replies, effects and events of the same command in MULTI"(
    { gateway, open, rowsOf },
  ) {
    const [random, client, listener] = [
      seeded("long lists"),
      await open(),
      await gateway.connect(),
    ];
    const unseen = new Set(
      COMMANDS.values().filter(({ large }) => large.route === "list").map(({ name }) => name),
    );
    await client.one("CONFIG", "SET", "notify-keyspace-events", "KAn");
    await listener.say("PSUBSCRIBE __keyspace@0__:{k}*");
    const resultRows = async () =>
      (await rowsOf("{k}long")).filter(({ sortKey }) => kindOf(sortKey) === "control").length;
    for (const line of SCRIPTS.flatMap((script) => [...script.split("; "), "del K"])) {
      const text = line.replace(
        /\[(.*?)\]/g,
        (_, part) =>
          range(50, (i) => part.replace("%", i).replaceAll("#", () => random.below(50))).join(" "),
      );
      const reads = line[0] === "x" ? ["xrange K - +", "xpending K g"] : ["dump K", "expiretime K"];
      const on = (key) => [text, ...reads].map((one) => one.replace("K", key).split(" "));
      const before = await resultRows();
      const expected = await client.connection.send([["multi"], ...on("{k}whole"), ["exec"]]);
      const actual = JSON.stringify(await client.connection.send(on("{k}long")));
      assert.deepEqual(
        JSON.parse(actual.replace("{k}long", "{k}whole")),
        expected.at(-1).items,
        text,
      );
      if (await resultRows() > before) unseen.delete(line.split(" ")[0]);
    }
    assert.deepEqual([...unseen], []);
    await client.one("SET", "{k}end", 1);
    const events = { long: [], whole: [], end: [] };
    while (events.end.length === 0) {
      const [, key, event] = /\{k\}(\w+).*?([a-z-]+)\W*$/s.exec(await listener.hear());
      events[key].push(event);
    }
    assert.ok(events.long.includes("hexpire"));
    assert.deepEqual(events.long, events.whole);
    await client.one("CONFIG", "SET", "notify-keyspace-events", "");
  },

  async "need the same permissions as short ones, and wake blocked clients"({ gateway }) {
    const [reader, writer] = [
      await gateway.createUser("viewer", ["read"]),
      await gateway.createUser("producer", ["write"]),
    ];
    const [admin, blocked, list] = [
      await gateway.connect(),
      await gateway.connect("admin", 5),
      range(60).join(" "),
    ];
    const popping = blocked.say("BLPOP jobs 0");
    await waitFor(
      "the client to block",
      async () => /blocked_clients:1/.test(await admin.say("INFO clients")),
    );
    assert.match(await reader.say(`LPUSH jobs ${list}`), /^-NOPERM/);
    assert.match(await writer.say(`HGETDEL h FIELDS 60 ${list}`), /^-NOPERM/);
    await writer.say("SELECT 5");
    assert.equal(await writer.say(`LPUSH jobs ${list}`), ":60");
    assert.match(await popping, /59/);
  },

  async "may write and read more than 24 MiB, in their place in a pipeline"({ open }) {
    const value = (i) => String(i).padEnd(2 * MIB, ".");
    const client = await open();
    const same = (values, ids) =>
      assert.ok(values.length === ids.length && ids.every((id, i) => values[i] === value(id)));
    assert.equal(await client.one("HSET", "wide", ...range(13, (i) => [i, value(i)])), "13");
    same(await client.one("HMGET", "wide", ...range(13)), range(13));
    for (const prefix of ["", "{tag}"]) {
      const ids = range(14, (i) => i % 3);
      await client.all(range(3, (i) => [["SET", prefix + i, value(i)]]));
      const [, values, length] = await client.all([
        "GET none",
        ["MGET", `${prefix}none`, ...ids.map((id) => prefix + id)],
        `APPEND ${prefix}1 x`,
      ]);
      same(values.slice(1), ids);
      assert.deepEqual([values[0], Number(length)], [null, 2 * MIB + 1]);
    }
  },

  async "refuse an option in place of a number, also at the start of an input row"({ open }) {
    const client = await open();
    for (const [name, ...invalid] of [["ZADD", "nx", "ch"], ["GEOADD", "nx", "nx", "ch"]]) {
      const valid = range(32, (i) => invalid.map(() => i));
      const [reply] = await client.connection.send([
        [name, "bad", ...valid, ...invalid, ...valid].map(String),
      ]);
      assert.match(reply.text ?? "accepted", /not a valid float/);
      assert.equal(await client.one("EXISTS", "bad"), "0");
    }
  },

  async "ZRANDMEMBER draws more members than a script may"({ open }) {
    const [, drawn] = await (await open()).all(["ZADD drawn 1 a", "ZRANDMEMBER drawn -100001"]);
    assert.equal(drawn.length, 100_001);
  },
};

Deno.test("long lists", async (t) => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  await using stack = new globalThis.AsyncDisposableStack();
  await gateway.connect();
  const open = async () =>
    stack.use(await Client.open(gateway.address, ["AUTH", "admin", "admin password"]));
  const rowsOf = (key) =>
    Array.fromAsync(gateway.cluster.table("first").scan(hashKeyFor(utf8(key))));
  for (const [name, story] of Object.entries(STORIES)) {
    await t.step(name, () => story({ gateway, open, rowsOf }));
  }
});
