// What programs written for one Redis server expect: undeclared keys in scripts, any command inside MULTI, and 16 databases.

import { assertEquals, assertMatch } from "@std/assert";
import { sleep } from "../../../../src/base/async.ts";
import { Gateway } from "./gateway.ts";

/** Sends the lines as one pipeline. */
async function replies(client, ...lines) {
  for (const line of lines) await client.send(line);
  const heard = [];
  for (const _ of lines) heard.push(await client.hear());
  return heard;
}

const exec = async (client, ...lines) => (await replies(client, "MULTI", ...lines, "EXEC")).at(-1);

const STEPS = [];
const step = (name, body) => STEPS.push({ name, body });

step(
  "a script uses undeclared keys atomically, in the order of its pipeline",
  async ({ client }) => {
    const copy = "for i = 1, 8 do redis.pcall('incrby', 'to' .. i, redis.pcall('get', 'from')) end";
    assertEquals(
      await replies(
        client,
        "SET from 2",
        `EVAL "${copy}" 1 a`,
        "SET from 5",
        `EVAL "${copy}" 0`,
        "GET to8",
      ),
      ["+OK", "$-1", "+OK", "$-1", "$1 7"],
    );
    assertMatch(await client.say(`EVAL "${copy} error('late')" 1 a`), /^-ERR .*late/);
    assertEquals(
      await client.say(`EVAL_RO "return redis.call('mget', 'to1', 'to2')" 0`),
      "*2 $1 7 $1 7",
    );
    assertEquals(await exec(client, "INCR a", `EVAL "${copy}" 1 a`, "INCR a"), "*3 :1 $-1 :2");
    await replies(client, "RPUSH ids 1 2", "MSET w1 9 w2 3");
    assertEquals(await client.say("SORT ids BY w* GET to*"), "*2 $2 12 $2 12");
  },
);

/** Lua that sets `now` to the time in Unix ms. */
const NOW = "local t = redis.call('time') local now = t[1] * 1000 + math.floor(t[2] / 1000)";

for (const [where, tag] of [["across partitions", ""], ["in one partition", "{t}"]]) {
  step(`a script ${where} reads rows that depend on the time`, async ({ client }) => {
    const [a, b] = [`${tag}a`, `${tag}b`];
    // The loop makes each evaluation last longer than a millisecond.
    const run = (body: string) =>
      client.say(`EVAL "for i = 1, 1e5 do end ${NOW} ${body}" 2 ${a} ${b}`);
    await replies(client, `XADD ${a} 1-1 f v`, `XADD ${a} 1-2 f v`, `ZADD ${b} 1 old`);
    const add = "local id = redis.call('xadd', KEYS[1], '*', 'f', 'v')";
    assertEquals(await run(`${add} return #redis.call('xrange', KEYS[1], '-', id)`), ":3");
    assertEquals(await run(`${add} return redis.call('xtrim', KEYS[1], 'maxlen', '~', 0)`), ":4");
    assertEquals(await run("return redis.call('zremrangebyscore', KEYS[2], 0, now)"), ":1");
    assertEquals(await run("return redis.call('incr', KEYS[1] .. now)"), ":1");
  });
}

step("a script's time is not before a write that it reads", async ({ client, other }) => {
  // Each lookup in the chain takes a round of reads, and the other client writes meanwhile.
  const chain = "local key = 'link' for i = 1, 30 do key = redis.call('get', key) end";
  const names = ["link", ...Array.from({ length: 29 }, (_, i) => `link${i}`), "stamp"];
  await client.say(`MSET stamp 0 ${names.slice(1).map((to, i) => `${names[i]} ${to}`).join(" ")}`);
  await client.send(`EVAL "${NOW} ${chain} return now - redis.call('get', key)" 2 a b`);
  await sleep(10);
  await other.say(`EVAL "${NOW} redis.call('set', KEYS[1], now)" 1 stamp`);
  assertMatch(await client.hear(), /^:\d+$/);
});

step(
  "commands about all keys see exactly the commands before them in MULTI",
  async ({ client, other }) => {
    await client.say("MSET old 1 gone 1");
    assertEquals(
      await exec(
        client,
        "DBSIZE",
        "SET new 1",
        "DEL gone",
        "KEYS [gn]*",
        "DEL new",
        "RANDOMKEY",
        "DEL old",
      ),
      "*7 :2 +OK :1 *1 $3 new :1 $3 old :1",
    );
    await client.say("SET old 1");
    assertEquals(
      await exec(
        client,
        "SET a 1",
        "FLUSHDB",
        "SET b 1",
        "OBJECT REFCOUNT b",
        "MEMORY USAGE a",
        "KEYS *",
      ),
      "*6 +OK +OK +OK :1 $-1 *1 $1 b",
    );
    await client.say("WATCH b");
    await other.say("SET b 2");
    assertEquals([await exec(client, "FLUSHALL"), await client.say("DBSIZE")], ["*-1", ":1"]);
  },
);

/** EVAL of a script that returns the replies of some commands. */
function script(...lines) {
  const calls = lines.map((line) => `redis.pcall('${line.split(" ").join("', '")}')`);
  return `EVAL "return {${calls.join(", ")}}" 0`;
}

step("a flush inside MULTI deletes the undeclared keys of earlier scripts", async ({ client }) => {
  const write = script("set u1 1", "hset u2 f 1", "rpush u3 1");
  for (
    const [database, flush] of [[0, "FLUSHDB"], [1, "FLUSHDB"], [3, "FLUSHDB"], [3, "FLUSHALL"]]
  ) {
    await replies(client, "SELECT 4", "SET kept 1", `SELECT ${database}`);
    assertEquals(
      await exec(
        client,
        write,
        "SELECT 4",
        "GET kept",
        `SELECT ${database}`,
        flush,
        script("incr u1"),
      ),
      "*6 *3 +OK :1 :1 +OK $1 1 +OK +OK *1 :1",
    );
    assertEquals(
      await replies(client, "KEYS *", "DEL u1", "SELECT 4", "EXISTS kept"),
      ["*1 $2 u1", ":1", "+OK", flush === "FLUSHDB" ? ":1" : ":0"],
    );
  }
});

step("a script selects databases, atomically and only for itself", async ({ client }) => {
  const moves = ["set k 0", "copy k c db 1", "move k 7", "select 7", "incr k", "move k 7"];
  assertEquals(
    await client.say(script(...moves, "select 16", "select 1", "decr c", "select 0", "set own 1")),
    "*11 +OK :1 :1 +OK :1 -ERR source and destination objects are the same " +
      "-ERR DB index is out of range +OK :-1 +OK +OK",
  );
  const failing =
    "for _, db in ipairs({1, 7}) do redis.call('select', db) redis.call('flushdb') end";
  assertMatch(await client.say(`EVAL "${failing} error('late')" 0`), /^-ERR .*late/);
  assertEquals(
    await replies(
      client,
      "KEYS *",
      "SELECT 1",
      "GET c",
      "SELECT 7",
      "GET k",
      script("select 0", "get own"),
    ),
    ["*1 $3 own", "+OK", "$2 -1", "+OK", "$1 1", "*2 +OK $1 1"],
  );
  assertEquals(await client.say(script("set new 1", "flushall", "set last 1")), "*3 +OK +OK +OK");
  assertMatch(await client.say("INFO keyspace"), /Keyspace db7:keys=1,\S+ counted/);
  assertEquals(await client.say("KEYS *"), "*1 $4 last");
});

step(
  "a script inside MULTI lists the keys as earlier commands have left them",
  async ({ client }) => {
    for (const database of [0, 1, 5]) {
      await replies(client, "FLUSHALL", `SELECT ${database}`, "MSET gone 1 old 1");
      const elsewhere = [0, 1, 5].filter((other) => other !== database)
        .flatMap((other) => [`SELECT ${other}`, "SET not-here 1"]);
      assertEquals(
        await exec(
          client,
          ...[...elsewhere, `SELECT ${database}`, "DEL gone", "SET old 2", script("incr new")],
          script("dbsize", "keys [gn]*", "scan 0 match n*", "select 7", "dbsize", "incr n"),
          ...["SELECT 7", "INCR later", script("dbsize", "flushdb"), "INCR n"],
        ),
        "*13 +OK +OK +OK +OK +OK :1 +OK *1 :1 *6 :2 *1 $3 new *2 $1 0 *1 $3 new +OK :0 :1 " +
          "+OK :1 *2 :2 +OK :1",
      );
      assertEquals(await client.say("KEYS *"), "*1 $1 n");
    }
  },
);

step("a MULTI with listing scripts is applied once, or not at all", async ({ client, other }) => {
  assertEquals(await exec(client, script("dbsize")), "*1 *1 :0");
  assertEquals(await exec(client, "INCR n", script("dbsize"), "INCR n"), "*3 :1 *1 :1 :2");
  const many = Array.from({ length: 120 }, () => script("keys n"));
  assertEquals(await exec(client, ...many), `*120${" *1 *1 $1 n".repeat(120)}`);
  await client.say("WATCH n");
  await other.say("INCR n");
  assertEquals(await exec(client, "INCR n", script("flushdb")), "*-1");
  const endless = `EVAL "for i = 1, 200 do redis.pcall('select', 100 + i) end" 0`;
  assertMatch(await exec(client, "INCR n", endless), /^-ERR .*nothing was written/);
  const echo = `EVAL "redis.call('incr', KEYS[1]) return {err = ARGV[1]}" 1 n "NOLISTING [00]"`;
  assertMatch(await client.say(echo), /^-ERR .*nothing was written/);
  assertEquals(await client.say("GET n"), "$1 3");
});

step(
  "a script computes the name of a command about all keys, in pipeline order",
  async ({ client }) => {
    const size = `EVAL "redis.call('incr', KEYS[1]) return redis.call('db' .. 'size')"`;
    const keys = ["1 {t}a", "1 {t}b", "1 {t}a", "2 c d", "2 e f"];
    assertEquals(
      await replies(client, "SET x 1", ...keys.map((some) => `${size} ${some}`), "MGET {t}a c"),
      ["+OK", ":2", ":3", ":3", ":4", ":5", "*2 $1 2 $1 1"],
    );
  },
);

step("SWAPDB exchanges two databases for all clients", async ({ gateway, client, other }) => {
  for (const database of [1, 6]) {
    await replies(client, "FLUSHALL", "RPUSH both a b", "SET here 1 EXAT 4000000000");
    await replies(other, `SELECT ${database}`, "HSET both f v", "RPUSH there x");
    const blocked = await gateway.connect();
    await blocked.send("BLPOP there 0");
    assertEquals(await client.say(`SWAPDB 0 ${database}`), "+OK");
    assertEquals(await blocked.hear(), "*2 $5 there $1 x");
    assertEquals(await replies(client, "HGET both f", "DBSIZE"), ["$1 v", ":1"]);
    assertEquals(
      await replies(other, "LRANGE both 0 -1", "EXPIRETIME here", "DBSIZE", "SELECT 0"),
      ["*2 $1 a $1 b", ":4000000000", ":2", "+OK"],
    );
    assertEquals(
      await exec(client, "SET new 1", `SWAPDB ${database} 0`, "MGET new here", script("dbsize")),
      "*4 +OK +OK *2 $-1 $1 1 *1 :2",
    );
  }
  assertEquals(
    await replies(client, "SWAPDB 3 3", "SWAPDB 0 16", "SWAPDB 0 x"),
    ["+OK", "-ERR DB index is out of range", "-ERR invalid second DB index"],
  );
  const reader = await gateway.createUser("swapper", ["read"]);
  assertMatch(await reader.say("SWAPDB 0 6"), /^-NOPERM/);
});

step("a script needs permissions for the databases that it selects", async ({ gateway }) => {
  const user = await gateway.createUser("scripter", ["read", "write"]);
  assertEquals(await user.say(script("select 2", "set a 1")), "*2 +OK +OK");
  for (const call of ["get a", "set a 1"]) {
    assertMatch(await user.say(script("set b 1", "select 1", call)), /^-NOPERM/);
  }
  assertEquals(await user.say("EXISTS b"), ":0");
});

step("commands about all keys see the changes of their script", async ({ client }) => {
  await client.say("MSET old 1 gone 1");
  assertEquals(
    await client.say(script(
      ...["dbsize", "set new 1", "set old 2", "dbsize", "del gone old", "randomkey"],
      ...["object refcount new", "object idletime old", "object encoding new", "memory usage old"],
      ...["set old 3", "flushdb", "dbsize", "randomkey", "keys *", "set last 1"],
    )),
    "*16 :2 +OK +OK :3 :2 $3 new :1 $-1 $3 raw $-1 +OK +OK :0 $-1 *0 +OK",
  );
  assertEquals(await client.say("KEYS *"), "*1 $4 last");
  assertMatch(await client.say(script("info server")), /redis_version:7/);
  assertMatch(await client.say(`EVAL_RO "return redis.call('flushdb')" 0`), /read-only scripts/);
});

step("blocking commands do not block in a script", async ({ client }) => {
  assertEquals(
    await client.say(script(
      ...["blpop l 0", "rpush l a b c", "brpop none l 0", "blmove l m left left 0"],
      ...["blmpop 0 1 m left", "zadd z 1 a", "bzpopmin z 0", "blpop l -1", "wait 1 0"],
      "xread block 0 streams s $",
    )),
    "*10 $-1 :3 *2 $1 l $1 c $1 a *2 $1 m *1 $1 a :1 *3 $1 z $1 a $1 1 -ERR timeout is negative :0 $-1",
  );
});

step("commands about the connection and the server are queued", async ({ gateway, client }) => {
  const sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
  assertEquals(
    await exec(
      client,
      "CLIENT SETNAME me",
      "CLIENT GETNAME",
      "WAIT 0 0",
      'SCRIPT LOAD "return 1"',
      `EVALSHA ${sha} 0`,
    ),
    `*5 +OK $2 me :0 $40 ${sha} :1`,
  );
  const listener = await gateway.connect();
  assertEquals(await exec(listener, "SUBSCRIBE news"), "*1 *3 $9 subscribe $4 news :1");
  await client.say("PUBLISH news hello");
  assertEquals(await listener.hear(), "*3 $7 message $4 news $5 hello");
});

step("databases without a table keep their keys apart", async ({ client, other }) => {
  for (const database of [0, 2, 15]) {
    await replies(
      client,
      `SELECT ${database}`,
      `MSET a ${database} {a}b 1 }c 1`,
      `HSET h${database} f v`,
    );
  }
  assertEquals(
    await replies(
      client,
      "GET a",
      "DBSIZE",
      "KEYS h*",
      "RENAME a {a}b",
      `EVAL "return redis.call('get', '}c')" 0`,
    ),
    ["$2 15", ":4", "*1 $3 h15", "+OK", "$1 1"],
  );
  assertMatch(await client.say("INFO keyspace"), /db0:keys=4.* db2:keys=4.* db15:keys=/);
  assertEquals(
    await replies(client, "FLUSHDB", "RANDOMKEY", "SELECT 2", "GET a", "SELECT 16"),
    ["+OK", "$-1", "+OK", "$1 2", "-ERR DB index is out of range"],
  );
  await other.say("SELECT 2");
  await other.send("BLPOP jobs 30");
  await replies(client, "SELECT 3", "RPUSH jobs wrong", "SELECT 2", "RPUSH jobs right");
  assertEquals(await other.hear(), "*2 $4 jobs $5 right");
});

step("one MULTI spans databases and tables", async ({ client, other }) => {
  assertEquals(
    await exec(
      client,
      "SET k 0",
      "COPY k k DB 1",
      "MOVE k 7",
      "SELECT 1",
      "INCR k",
      "SELECT 7",
      "DECR k",
      "MOVE k 99",
    ),
    "*8 +OK :1 :1 +OK :1 +OK :-1 -ERR DB index is out of range",
  );
  assertEquals(await replies(client, "GET k", "WATCH k", "SELECT 0"), ["$2 -1", "+OK", "+OK"]);
  await replies(other, "SELECT 7", "DEL k");
  assertEquals([await exec(client, "SET k 1"), await client.say("EXISTS k")], ["*-1", ":0"]);
});

step("the permissions of the first table apply to its other databases", async ({ gateway }) => {
  const reader = await gateway.createUser("viewer", ["read"]);
  const writer = await gateway.createUser("setter", ["write"]);
  assertEquals(await replies(writer, "SELECT 5", "SET a 1", "MSET b 2 c 3 d 4"), [
    "+OK",
    "+OK",
    "+OK",
  ]);
  assertMatch(await writer.say("GET a"), /^-NOPERM/);
  assertEquals(await replies(reader, "SELECT 5", "GET d"), ["+OK", "$1 4"]);
  assertMatch(await reader.say("DEL d"), /^-NOPERM/);
});

step("keyspace notifications name the database", async ({ gateway, client }) => {
  assertEquals(await client.say("CONFIG SET notify-keyspace-events KA"), "+OK");
  const listener = await gateway.connect();
  await listener.say("PSUBSCRIBE __keyspace@*");
  await replies(client, "SELECT 4", "LPUSH list 1");
  assertMatch(await listener.hear(), /__keyspace@4__:list \$5 lpush$/);
});

Deno.test("a table with several partitions behaves as one Redis server", async (t) => {
  await using gateway = await Gateway.start();
  const [client, other] = [await gateway.connect(), await gateway.connect()];
  for (const { name, body } of STEPS) {
    await t.step(name, async () => {
      assertEquals(await replies(client, "SELECT 0", "FLUSHALL"), ["+OK", "+OK"]);
      await body({ gateway, client, other });
    });
  }
});
