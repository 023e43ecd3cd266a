// The Redis keys of an archive, in every encoding that its release has, and the replies that follow from what is written.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { waitFor } from "../../support/wait.ts";
import type { Release } from "./release.ts";

const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const named = (count: number) => range(count).map((i) => `m${String(i).padStart(5, "0")}`);

async function writeSmallKeys({ release, redis, write, expect, hasHead, expiry }) {
  await write("set", "string", "plain");
  expect(["get", "string"], "plain");
  await write("set", "{tag}string", "tagged");
  expect(["get", "{tag}string"], "tagged");
  await write("set", "expiring", "later");
  await write("expireat", "expiring", expiry);
  expect(["get", "expiring"], "later");
  expect(["expiretime", "expiring"], expiry);
  await redis.set("expired", "gone", "PX", 1);
  expect(["get", "expired"], null);
  await write("incrby", "counter", 41);
  expect(["incr", "counter"], 42);
  await write("pfadd", "visitors", "a", "b", "c");
  expect(["pfcount", "visitors"], 3);

  // The members of the first generation stay on disk.
  await write("hset", "hash", "stale", 0);
  await write("del", "hash");
  await write("hset", "hash", "a", 1, "b", 2, "c", 3);
  await write("hdel", "hash", "c");
  await write("expireat", "hash", expiry);
  assert.ok(await hasHead("hash", release.has("compactEncodings") ? "ff6802" : "ff6800"));
  expect(["hgetall", "hash"], ["a", "1", "b", "2"]);
  expect(["expiretime", "hash"], expiry);
  expect(["hset", "hash", "d", 4], 1);
  expect(["hvals", "hash"], ["1", "2", "4"]);
  const fields = named(100).flatMap((name, i) => [name, `${i}`]);
  await write("hset", "wide", fields);
  expect(["hgetall", "wide"], fields);
  await write("sadd", "set", "x", "y", "z");
  expect(["smembers", "set"], ["x", "y", "z"]);
  await write("rpush", "list", "b", "c", "d");
  await write("lpush", "list", "a");
  await write("rpop", "list");
  expect(["lrange", "list", 0, -1], ["a", "b", "c"]);
}

async function writeLargeKeys({ release, redis, write, expect, hasHead }) {
  const scored = named(1300).flatMap((name, i) => [name, `${i - 2.5}`]);
  await write("zadd", "scores", scored.toReversed());
  if (release.has("compactEncodings")) {
    await waitFor("a rank index", async () => {
      await Promise.all(["m00650", "m01100", "m00100"].map((name) => redis.zrank("scores", name)));
      return await hasHead("scores", "ff7a01");
    });
  }
  // With an index, this change stays in the head.
  await write("zadd", "scores", -9, "first");
  expect(["zrange", "scores", 0, -1, "withscores"], ["first", "-9", ...scored]);
  for (const i of [0, 650, 1100, 1299]) expect(["zrank", "scores", named(1300)[i]], i + 1);
  expect(["zrem", "scores", "first"], 1);
  expect(["zrank", "scores", "m00650"], 650);

  const text = "abc".repeat(100_000);
  await write("set", "text", text);
  await write("setrange", "text", 1, "B");
  await write("setbit", "bits", 800_000, 1);
  if (release.has("compactEncodings")) assert.ok(await hasHead("bits", "ff7301"));
  expect(["append", "text", "!"], text.length + 1);
  expect(["get", "text"], `aB${text.slice(2)}!`);
  expect(["bitpos", "bits", 1], 800_000);
  expect(["bitcount", "bits"], 1);

  if (release.has("largeValues")) {
    const long = "n".repeat(2 ** 20 + 10);
    await write("hset", "long", long, "name", "value", long);
    expect(["hgetall", "long"], [long, "name", "value", long]);
  }
  if (release.has("setIndexes")) {
    const members = named(10_001);
    await write("sadd", "members", members);
    await write("hset", "names", members.flatMap((name) => [name, "v"]));
    await waitFor("the rank indexes of a set and a hash", async () => {
      await Promise.all([redis.srandmember("members", 20), redis.hrandfield("names", 20)]);
      return await hasHead("members", "ff7401") && await hasHead("names", "ff6803");
    });
    await write("srem", "members", members[0]);
    await write("hdel", "names", members[0]);
    expect(["smembers", "members"], members.slice(1));
    expect(["hkeys", "names"], members.slice(1));
    expect(["sadd", "members", "new"], 1);
    expect(["scard", "members"], members.length);
  }
}

async function writeStreamsAndLaterFeatures({ release, redis, write, expect, hasHead, expiry }) {
  const entries = [1, 2, 3].map((n) => [`${n}-1`, ["n", `${n}`]]);
  for (const [id, pair] of entries) await write("xadd", "stream", id, pair);
  expect(["xrange", "stream", "-", "+"], entries);
  if (release.has("consumerGroups")) {
    await redis.xgroup("create", "stream", "group", 0);
    await redis.xreadgroup("group", "group", "worker", "count", 2, "streams", "stream", ">");
    await redis.xack("stream", "group", "1-1");
    expect(["xpending", "stream", "group"], [1, "2-1", "2-1", [["worker", "1"]]]);
    expect(["xreadgroup", "group", "group", "worker", "streams", "stream", ">"], [
      ["stream", entries.slice(2)],
    ]);
  }
  if (release.has("fieldTtls")) {
    await write("hset", "fields", "expired", 1, "expiring", 2, "kept", 3);
    await write("hexpireat", "fields", expiry, "FIELDS", 1, "expiring");
    await write("hpexpire", "fields", 1, "FIELDS", 1, "expired");
    assert.ok(await hasHead("fields", "ff6801"));
    expect(["hgetall", "fields"], ["expiring", "2", "kept", "3"]);
    expect(["hexpiretime", "fields", "FIELDS", 2, "expiring", "kept"], [expiry, -1]);
  }
  if (release.has("databases")) {
    await redis.select(3);
    await redis.set("string", "third");
    await redis.select(0);
    expect(["select", 3], "OK");
    expect(["keys", "*"], ["string"]);
    expect(["get", "string"], "third");
    expect(["select", 0], "OK");
  }
}

/**
 * Writes the keys through a gateway of the release.
 *
 * @param table The Redis table in the release's client, which shows whether a key has the intended encoding.
 * @param expiry The Unix time in seconds at which keys with a TTL expire.
 * @returns Commands with their replies, and the keys of database 0.
 */
export async function writeRedisKeys(release: Release, redis, table, expiry: number) {
  const replies = [];
  const keys = new Set<string>();
  const write = (name: string, key: string, ...args) => {
    keys.add(key);
    return redis.call(name, key, ...args.flat());
  };
  const expect = (command, reply) => replies.push({ command, reply });
  const hasHead = async (key: string, prefix: string) => {
    const options = release.has("storedRows") ? { stored: true } : {};
    const { rows } = await table.multiGet(key, { countMax: 1, ...options });
    return Buffer.from(rows[0].value).toString("hex").startsWith(prefix);
  };

  for (const writeKeys of [writeSmallKeys, writeLargeKeys, writeStreamsAndLaterFeatures]) {
    await writeKeys({ release, redis, write, expect, hasHead, expiry });
  }
  return { keys: [...keys].sort(), replies };
}
