// The gateway beside a real redis-server: keys move between them in both directions, and both publish the same keyspace events.

import { assertEquals } from "@std/assert";
import { startRedis } from "../support/redis_server.ts";
import { needs } from "../support/requirements.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

/** Commands that create keys, and commands whose replies must be equal after a move. */
const KEYS: Readonly<Record<string, { make: readonly string[]; read: readonly string[] }>> = {
  stream: {
    make: [
      `EVAL "for i = 1, 250 do redis.call('xadd', KEYS[1], i .. '-' .. (300 - i), 'n', i, 'f' .. i % 2, ('x'):rep(i * 70)) end" 1 stream`,
      "XADD stream 18446744073709551615-5 last -7",
      "XDEL stream 3-297",
      "XGROUP CREATE stream workers 0",
      "XGROUP CREATE stream idle $",
      "XGROUP CREATECONSUMER stream workers nobody",
      "XREADGROUP GROUP workers bob COUNT 3 STREAMS stream >",
      "XREADGROUP GROUP workers ada COUNT 2 STREAMS stream >",
      "XCLAIM stream workers ada 0 1-299",
      "XACK stream workers 2-298",
    ],
    read: [
      "XRANGE stream - +",
      "XREVRANGE stream + - COUNT 120",
      "XPENDING stream workers",
      "XINFO GROUPS stream",
      `EVAL_RO "local all = redis.call('xpending', KEYS[1], 'workers', '-', '+', 9) for _, one in ipairs(all) do one[3] = 0 end return all" 1 stream`,
    ],
  },
  empty: { make: ["XGROUP CREATE empty g 5-5 MKSTREAM"], read: ["XINFO GROUPS empty"] },
  hash: {
    make: [
      `EVAL "for i = 1, 6000 do local v = '' for j = 1, 25 do v = v .. redis.sha1hex(i .. ' ' .. j) end redis.call('hset', KEYS[1], i, v) end" 1 hash`,
      "PEXPIREAT hash 4000000000000",
    ],
    read: ["HLEN hash", "HMGET hash 1 3000 6000", "PERSIST hash"],
  },
};

/** Runs DUMP at one address and RESTORE at another, as MIGRATE would. */
async function moveBack(from: string, port: number, key: string): Promise<string> {
  const script = `redis-cli -h 127.0.0.1 -p ${from.split(":")[1]} --user admin ` +
    `--pass "admin password" --no-auth-warning -D "" --raw DUMP ${key} | ` +
    `redis-cli -h 127.0.0.1 -p ${port} -x RESTORE ${key} 0`;
  const { stdout } = await new Deno.Command("sh", { args: ["-c", script] }).output();
  return new TextDecoder().decode(stdout).trim();
}

Deno.test(
  "MIGRATE moves streams and large hashes here, and DUMP back",
  needs("redis"),
  async () => {
    await using gateway = await Gateway.start();
    // Payloads are validated in depth, so that a malformed one is refused.
    await using redis = await startRedis("redis", ["--sanitize-dump-payload", "yes"]);
    using peer = await RawClient.connect(redis.address);
    const own = await gateway.connect();
    const target = `${gateway.address.replace(":", " ")} "" 0 60000`;
    for (const [key, { make, read }] of Object.entries(KEYS)) {
      for (const line of make) await peer.say(line);
      assertEquals(
        await peer.say(`MIGRATE ${target} COPY REPLACE AUTH2 admin "admin password" KEYS ${key}`),
        "+OK",
      );
      for (const line of read) assertEquals(await own.say(line), await peer.say(line), line);
      await peer.say(`DEL ${key}`);
      assertEquals(await moveBack(gateway.address, redis.port, key), "OK");
      for (const line of read) assertEquals(await peer.say(line), await own.say(line), line);
    }
  },
);

/** Every write command, also in the cases in which it changes nothing or removes its key. */
const WRITES = `
set s 1 | set s 2 ex 100 | set s 3 keepttl | set s 4 nx | setex s 100 1 | psetex s 100000 1 | setnx s2 1
getset s 5 | incr s | decrby s 2 | incrbyfloat s 1.5 | append s 0 | setrange s 0 9 | mset a 1 b 2 | msetnx c 1 d 2
getex s ex 100 | getex s persist | getex s persist | getex s | getdel s2 | setbit bits 7 1 | bitfield bits set u8 0 5
bitop and r bits bits | bitop and r none none | pfadd p x | pfadd p x | pfmerge p2 p | expire a 100 | expire none 1
persist a | persist a | pexpire b 0 | del a none | unlink c | rename d e | renamenx e f | copy f g | move g 1
rpush l a b c d e f g h | lpush l z | lpushx l y | rpushx none y | linsert l before a q | linsert l before none q
lset l 0 x | lrem l 1 q | lrem l 1 none | ltrim l 1 -1 | lpop l | rpop l 2 | lpop l 0 | lmove l m left right | rpoplpush l l
rpoplpush m n | lmpop 2 none l right | blpop l 1 | sort l alpha store sorted | sort none store sorted | ltrim l 1 0
hset h a 1 | hset h a 1 | hmset h b 2 | hsetnx h a 2 | hincrby h a 1 | hincrbyfloat h a 1 | hdel h none | hdel h a b
sadd t a b c | sadd t a | srem t none | srem t a | smove t u b | sunionstore v t u | sinterstore v t u | sdiffstore v t u
spop t | zadd z 1 a 2 b 3 c 4 d 5 e 6 f 7 incr 8 h 9 i | zadd z 1 a | zadd z xx incr 1 a | zincrby z 1 a | zrem z none | zrem z a
zunionstore w 1 z | zinterstore w 1 z | zdiffstore w 1 z | zrangestore w z 0 1 | zremrangebyscore z 2 2
zremrangebyscore z 100 200 | zremrangebyrank z 0 0 | zpopmin z | zpopmax z | zmpop 1 z max | bzpopmin z 1 | zremrangebylex z - +
geoadd geo 13 38 a | geosearchstore near geo fromlonlat 13 38 byradius 1 km | georadius geo 13 38 1 km store near
xadd x 1 a 1 | xadd x 2 a 1 | xadd x maxlen 2 3 a 1 | xtrim x maxlen 5 | xgroup create x g 0 | xgroup createconsumer x g c
xgroup createconsumer x g c | xreadgroup group g d streams x > | xreadgroup group g d streams x > | xclaim x g e 0 2
xack x g 2 | xgroup setid x g 0 | xgroup delconsumer x g none | xgroup delconsumer x g c | xgroup destroy x g
xdel x 9 | xdel x 2 | xtrim x maxlen 0 | xsetid x 9 | incr x
multi | set one 1 | incr one | expire one 100 | lpush two a | lpop two | exec
eval "redis.call('set', KEYS[1], 1) redis.call('del', KEYS[1]) redis.call('sadd', KEYS[2], 1)" 2 three four
`.trim().split(/\n| \| /);

/** The events of each key, in their order. The order between keys is not defined. */
async function eventsOf(writer: RawClient, listener: RawClient, database: number) {
  await writer.say("CONFIG SET notify-keyspace-events KA");
  await writer.say(`SELECT ${database}`);
  await listener.say(`PSUBSCRIBE __keyspace@${database}__:*`);
  const lines = WRITES.map((line) => line.replace("move g 1", `move g ${1 - database}`));
  // At least one of these keys is in each partition, and each is the last event there.
  const ends = Array.from({ length: 32 }, (_, i) => `set end${i} 1`);
  for (const line of [...lines, ...ends]) await writer.say(line);
  const events: Record<string, string[]> = {};
  for (let left = ends.length; left > 0;) {
    const [, key, event] = /__:(\S+) \S+ (\S+)$/.exec(await listener.hear())!;
    if (key!.startsWith("end")) left--;
    else (events[key!] ??= []).push(event!);
  }
  await writer.say("CONFIG SET notify-keyspace-events ''");
  await writer.say("FLUSHALL");
  return events;
}

Deno.test("every write publishes the keyspace events that Redis does", needs("redis"), async () => {
  await using gateway = await Gateway.start();
  await using redis = await startRedis("redis");
  // Four partitions, where commands on several keys are transactions, and one.
  for (const database of [0, 1]) {
    using writer = await RawClient.connect(redis.address);
    using listener = await RawClient.connect(redis.address);
    assertEquals(
      await eventsOf(await gateway.connect(), await gateway.connect(), database),
      await eventsOf(writer, listener, database),
    );
  }
});

const WAITS = `
SET k 1 | WAITAOF 1 0 0 | WAITAOF 0 0 0 | WAITAOF 1 1 10 | WAIT 0 0 | WAIT 1 10 | MULTI | SET k 2 | WAITAOF 0 0 0 | EXEC
WAITAOF 1 0 | WAITAOF 2 0 0 | WAITAOF -1 0 0 | WAITAOF x 0 0 | WAITAOF 1 x 0 | WAITAOF 1 -1 0 | WAITAOF 1 0 -1 | WAITAOF 1 0 x
WAIT x 0 | WAIT -1 0 | WAIT 0 -1 | WAIT 0 x
`.trim().split(/\n| \| /);

Deno.test("WAITAOF replies as a Redis 8 that syncs every write", needs("redis8"), async () => {
  await using gateway = await Gateway.start();
  await using redis = await startRedis("redis8", [
    "--appendonly",
    "yes",
    "--appendfsync",
    "always",
  ]);
  using peer = await RawClient.connect(redis.address);
  const replies = async (client: RawClient) => {
    const all = [];
    for (const line of WAITS) all.push(`${line}: ${await client.say(line)}`);
    return all;
  };
  assertEquals(await replies(await gateway.connect()), await replies(peer));
});
