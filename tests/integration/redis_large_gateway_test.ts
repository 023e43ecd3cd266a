// Large writes through a real gateway and LevelDB, with a paging threshold of 4 rows.

import assert from "node:assert/strict";
import { concatBytes, latin, utf8 } from "../../src/base/bytes.ts";
import { redisCrc64 } from "../../src/base/crc.ts";
import { lengthBytes } from "../../src/redis/evaluator/commands/dump/dump_writer.ts";
import { beginCall } from "../../src/redis/evaluator/commands/large_writes/edit_commands.ts";
import { markOf } from "../../src/redis/evaluator/formats/marks.ts";
import { Client } from "../external/redis_migration/support.ts";
import { waitFor } from "../support/wait.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

const names = (count: number) => Array.from({ length: count }, (_, i) => `m${100 + i}`);
const members = (reply: string) => reply.match(/m\d+/g) ?? [];

function setPayload(all: string[]): Uint8Array {
  const items = all.flatMap((one) => [lengthBytes(one.length), utf8(one)]);
  const body = concatBytes([
    Uint8Array.of(2),
    lengthBytes(all.length),
    ...items,
    Uint8Array.of(8, 0),
  ]);
  return concatBytes([body, new Uint8Array(BigUint64Array.of(redisCrc64(body)).buffer)]);
}

const STORIES = {
  async "move keys between tables and databases, with their TTL"(
    { gateway, client, fill, wasLarge },
  ) {
    await fill("moved");
    await client.say("EXPIREAT moved 4000000000");
    const [second, shared] = [await gateway.connect("admin", 1), await gateway.connect("admin", 5)];
    assert.equal(await client.say("MOVE moved 1"), ":1");
    assert.equal(await second.say("COPY moved copy DB 5"), ":1");
    assert.equal(await second.say("COPY moved copy DB 5"), ":0");
    assert.equal(await shared.say("RENAMENX copy back"), ":1");
    assert.deepEqual(members(await shared.say("LPOP back 50")), names(50));
    assert.equal(await shared.say("MOVE back 0"), ":1");
    assert.deepEqual(members(await client.say("LRANGE back 0 -1")), names(60).slice(50));
    assert.equal(await client.say("EXPIRETIME back"), ":4000000000");
    assert.equal(await client.say("EXISTS moved"), ":0");
    assert.ok(await wasLarge("back"));
  },

  async "finish while a short string or an often empty key among their sources is written"(
    { gateway, client, other },
  ) {
    await client.say(`SETBIT month ${8 * 20_000} 1`);
    for (let i = 1; i <= 40; i++) await client.say(`SETBIT month ${8 * 8192 * i} 1`);
    await client.say(`ZADD all ${names(60).map((name) => `1 ${name}`).join(" ")}`);
    const cases = [
      ["BITOP OR seen month today", "BITCOUNT seen", 41, (i) => [`SETBIT today ${i} 1`]],
      ["BITOP OR own month own", "BITCOUNT own", 41, (i) => [`SETBIT own ${i} 1`]],
      ["BITOP OR seen month flag", "BITCOUNT seen", 42, (i) => [`SET flag ${i % 2 ? "@" : '" "'}`]],
      ["BITOP OR seen month flag", "BITCOUNT seen", 42, (i) => [`MSET flag @ a ${i} b ${i}`]],
      ["ZUNIONSTORE sum 2 all new", "ZCARD sum", 60, () => ["ZADD new 1 m100", "DEL new"]],
    ];
    const second = await gateway.connect();
    for (const [line, count, base, writesOf] of cases) {
      let [isDone, started, finished] = [false, 0, 0];
      const writers = [other, second].map(async (writer) => {
        while (!isDone) {
          for (const write of writesOf(started++)) assert.match(await writer.say(write), /^[+:]/);
          finished++;
        }
      });
      await waitFor("the first writes", () => finished > 3);
      const before = finished;
      const reply = await client.say(line).finally(() => isDone = true);
      await Promise.all(writers);
      assert.match(reply, /^:\d+$/, line);
      const added = Number((await client.say(count)).slice(1)) - base;
      if (line.includes("own")) assert.equal(added, started, "no write is lost");
      else if (line.includes("today")) assert.ok(before <= added && added <= started);
      else assert.equal(added, 0);
    }
  },

  async "store a geo search under any name, as its last STORE option specifies"({ client }) {
    await client.say(`GEOADD places ${names(20).map((name) => `1 1 ${name}`).join(" ")}`);
    assert.equal(await client.say("GEORADIUS places 1 1 5 km STOREDIST unused STORE store"), ":20");
    assert.equal(await client.say("ZSCORE store m100"), await client.say("ZSCORE places m100"));
  },

  async "wake blocked clients, which may pop any number of elements"({ client, other }) {
    await client.say(`ZADD jobs ${names(60).map((name) => `1 ${name}`).join(" ")}`);
    const popping = other.say("BZMPOP 0 1 queue MIN COUNT 55");
    await waitFor(
      "the client to block",
      async () => /blocked_clients:1/.test(await client.say("INFO clients")),
    );
    assert.equal(await client.say("RENAME jobs queue"), "+OK");
    assert.deepEqual(members(await popping), names(55));
  },

  async "need the same permissions as small ones"({ gateway, client, wasLarge }) {
    for (let i = 1; i < 30; i++) await client.say(`XADD log ${i} f v`);
    const [reader, writer] = [
      await gateway.createUser("viewer", ["read"]),
      await gateway.createUser("producer", ["write"]),
    ];
    for (const line of ["XTRIM log MAXLEN 3", "RENAME log other"]) {
      assert.match(await reader.say(line), /^-NOPERM/);
    }
    assert.match(await writer.say("COPY log other"), /^-NOPERM/);
    assert.equal(await writer.say("XTRIM log MAXLEN 3"), ":26");
    assert.ok(await wasLarge("log"));
  },

  async "RESTORE keeps the old value if it fails, and the sweeper removes what is left"(
    { gateway, client, fill, rowsOf },
  ) {
    using binary = await Client.open(gateway.address);
    await binary.one("AUTH", "admin", "admin password");
    const restore = (all) =>
      binary.one("RESTORE", "restored", 0, latin(setPayload(all)), "REPLACE").catch(String);
    const all = names(1100).map((name) => name.padEnd(300, "."));
    await fill("restored", "SADD");
    assert.match(String(await restore([...all, all[0]])), /Bad data format/);
    assert.equal(await client.say("SCARD restored"), ":60");
    await waitFor("the draft to be swept", async () => (await rowsOf("restored")).length === 61);
    assert.equal(await restore(all), "OK");
    await fill("small", "SADD");
    assert.equal(await client.say("SUNIONSTORE restored small"), ":60");
    await waitFor(
      "the old values to be swept",
      async () => (await rowsOf("restored")).length === 61,
    );
  },

  async "are finished without a gateway, although nobody uses the key"({ gateway, client, fill }) {
    await fill("left");
    const [table, args] = [gateway.cluster.table("first"), ["left", "0", "m130"].map(utf8)];
    await table.structure(args[0], [beginCall({ name: "lrem", args }, 2n ** 63n)]);
    await waitFor("the last step", async () => markOf(await table.get("left", "")) === undefined);
    assert.deepEqual(members(await client.say("LRANGE left 0 -1")), names(60).toSpliced(30, 1));
  },

  async "invalidate cached keys, and report each event once"({ gateway, client, other, fill }) {
    await fill("from", "SADD");
    const tracking = await gateway.connect();
    for (const line of ["HELLO 3", "CLIENT TRACKING ON", "SCARD from"]) await tracking.say(line);
    assert.equal(await client.say("CONFIG SET notify-keyspace-events KA"), "+OK");
    await other.say("SUBSCRIBE __keyspace@0__:to");
    for (
      const line of ["RENAME from to", "SINTERSTORE to to", "SPOP to 30", "SPOP to 40", "SET to 1"]
    ) {
      await client.say(line);
    }
    for (const event of ["rename_to", "sinterstore", "spop", "spop", "del", "set"]) {
      assert.match(await other.hear(), new RegExp(`\\b${event}\\b`));
    }
    assert.match(await tracking.hear(), /invalidate.*from/s);
  },
};

Deno.test("large writes", async (t) => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  const [client, other] = [await gateway.connect(), await gateway.connect()];
  /** It takes two commands, because one would be a large write itself. */
  const fill = async (key: string, command = "RPUSH") => {
    for (const at of [0, 30]) {
      await client.say(`${command} ${key} ${names(at + 30).slice(at).join(" ")}`);
    }
  };
  const rowsOf = (key: string) =>
    Array.fromAsync(gateway.cluster.table("first").scan(key, { stored: true }));
  /** A draft has a random generation whose last bytes are 0, and an edit leaves result rows. */
  const wasLarge = async (key: string) =>
    (await rowsOf(key)).some(({ sortKey }) => sortKey[1] >= 0x80 && sortKey[7] + sortKey[8] === 0);

  for (const [name, story] of Object.entries(STORIES)) {
    await t.step(name, () => story({ gateway, client, other, fill, rowsOf, wasLarge }));
  }
});
