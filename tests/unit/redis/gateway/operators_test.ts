// What people and tools ask a front about itself: its figures, slow commands, connections and users; and what they may change.

import { assert, assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import { sha1 } from "../../../../src/base/sha1.ts";
import type { Client } from "../../../../src/redis/gateway/client.ts";
import { Monitors } from "../../../../src/redis/gateway/monitors.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

/** Facts of INFO by their names. */
async function infoOf(talk: Talk, section = ""): Promise<Map<string, string>> {
  const said = await talk.say(`INFO ${section}`.trim());
  return new Map(
    [...said.matchAll(/([a-z][\w.|-]*):(\S*)/g)].map(([, name, value]) => [name!, value!]),
  );
}

Deno.test("INFO: commands are counted with their time, refusals and errors", async () => {
  const talk = new Talk();
  await talk.say("SET a 1", "LPUSH a 1", "GET", "GET a", "GET none", "NOSUCH");
  const facts = await infoOf(talk, "all");
  assertEquals(
    facts.get("cmdstat_get"),
    "calls=2,usec=333,usec_per_call=166.67,rejected_calls=1,failed_calls=0",
  );
  assertMatch(facts.get("cmdstat_lpush")!, /calls=1,.*rejected_calls=0,failed_calls=1$/);
  assertEquals(facts.get("errorstat_WRONGTYPE"), "count=1");
  assertEquals(facts.get("errorstat_ERR"), "count=2");
  assertEquals([facts.get("keyspace_hits"), facts.get("keyspace_misses")], ["1", "1"]);
  assertEquals(facts.get("db0"), "keys=1,expires=0,avg_ttl=0");
  assertMatch(facts.get("latency_percentiles_usec_set")!, /^p50=191\.000,p99=/);
  const usual = await infoOf(talk);
  assert(
    !usual.has("cmdstat_get") && usual.has("errorstat_ERR") &&
      usual.has("total_commands_processed"),
  );
  await talk.say("CONFIG RESETSTAT");
  const left = [...(await infoOf(talk, "commandstats")).keys()];
  assertEquals(left, ["cmdstat_config|resetstat", "cmdstat_info"]);
});

Deno.test("SLOWLOG and LATENCY: what took long, without passwords, and cut to a bearable length", async () => {
  const talk = new Talk();
  await talk.say("CONFIG SET latency-monitor-threshold 50 slowlog-max-len 2");
  talk.tookMs = 20;
  await talk.say(`SET a ${"x".repeat(200)}`);
  await talk.say("AUTH ada secret");
  talk.tookMs = 60;
  await talk.say("GET a", "GET b");
  talk.tookMs = 60;
  await talk.say("GET c");
  talk.tookMs = 1;
  assertEquals(await talk.say("SLOWLOG LEN"), ":2");
  const said = await talk.say("SLOWLOG GET 1");
  assertMatch(said, /^\*1 \*6 :3 :\d+ :60000 \*2 \$3 GET \$1 c \$14 127\.0\.0\.1:1234 \$0$/);
  assertMatch(await talk.say("LATENCY LATEST"), /^\*1 \*4 \$7 command :\d+ :60 :60$/);
  assertMatch(
    await talk.say("LATENCY HISTOGRAM get"),
    /\$5 calls :3 \$14 histogram_usec \*4 :32768 :2 :65536 :3/,
  );
  assertEquals(await talk.say("LATENCY RESET", "LATENCY LATEST", "SLOWLOG RESET"), ":1 *0 +OK");
  await talk.say("CONFIG SET slowlog-log-slower-than 0");
  await talk.say(`RPUSH l ${"x".repeat(200)} ${Array(40).fill("y").join(" ")}`);
  await talk.say("CONFIG SET slowlog-log-slower-than -1");
  const shown = await talk.say("SLOWLOG GET");
  assertMatch(shown, /\*32 \$5 RPUSH \$1 l \$\d+ x{128}\.\.\. \(72 more bytes\)/);
  assertMatch(shown, /\.\.\. \(12 more arguments\)/);
});

Deno.test("CONFIG SET: all or nothing, and what cannot be changed is named", async () => {
  const talk = new Talk();
  const said = await talk.say(
    "CONFIG SET slowlog-max-len 5 maxmemory 100mb",
    "CONFIG GET slowlog-max-len",
  );
  assertMatch(
    said,
    /^-ERR CONFIG SET failed \(possibly related to argument 'maxmemory'\) - .* \$3 128$/,
  );
  assertEquals(await talk.say("CONFIG SET appendonly yes maxmemory 0"), "+OK");
});

/** A user who is no administrator, and one more client of another user. */
function twoUsers() {
  const host = new MapHost({ password: "secret" });
  host.isAdministrator = false;
  host.users = [
    { name: "ada", hasPassword: true, mayRead: true, mayWrite: true },
    { name: "eve", hasPassword: true, mayRead: true, mayWrite: false },
  ];
  const eve = new Talk(host);
  const ada = new Talk(host, [eve.client]);
  const users = () => Promise.resolve(host.users);
  eve.client.account = {
    name: "eve",
    identity: () => "eve",
    keyspaces: host.tables,
    database: (i) => host.tables[i],
    users,
  };
  return { host, ada, eve };
}

Deno.test("users without the right see and end their own connections and commands only", async () => {
  const { host, ada, eve } = twoUsers();
  await ada.say("AUTH ada secret");
  host.counts.settings.slowMicros = 0;
  await eve.say("PING hidden");
  await ada.say("PING shown");
  const slow = await ada.say("SLOWLOG GET");
  assert(slow.includes("shown") && !slow.includes("hidden"), slow);
  const list = await ada.say("CLIENT LIST");
  assert(list.includes("user=ada") && !list.includes("user=eve"), list);
  assertEquals(await ada.say(`CLIENT KILL ID ${eve.client.id}`), ":0");
  for (
    const line of ["CLIENT PAUSE 1", "CONFIG SET slowlog-max-len 1", "SLOWLOG RESET", "ACL LIST"]
  ) {
    assertMatch(await ada.say(line), /^-NOPERM /, line);
  }
  host.isAdministrator = true;
  assert((await ada.say("SLOWLOG GET")).includes("hidden"));
  assert((await ada.say("CLIENT LIST")).includes("user=eve"));
  const users = "*2 $23 user ada on ~* &* +@all $30 user eve on ~* &* -@all +@read";
  assertEquals(await ada.say("ACL LIST"), users);
});

Deno.test("CLIENT KILL: by the old form and by filters, itself last", async () => {
  const host = new MapHost();
  const gone: Client[] = [];
  const others = ["a", "b"].map((name) => {
    const { client } = new Talk(host);
    client.name = name;
    client.hangUp = () => gone.push(client);
    return client;
  });
  const talk = new Talk(host, others);
  assertEquals(
    await talk.say("CLIENT KILL 1.2.3.4:5", "CLIENT KILL TYPE pubsub"),
    "-ERR No such client :0",
  );
  assertMatch(await talk.say("CLIENT KILL ID 0", "CLIENT KILL ID"), /^-ERR client-id .* -ERR/);
  assertEquals(await talk.say("CLIENT KILL TYPE normal"), ":2");
  assertEquals(gone, others);
  assertEquals(await talk.say("CLIENT KILL TYPE normal SKIPME no", "PING"), ":3");
  assert(talk.client.isLeaving);
});

Deno.test("CLIENT PAUSE: writes wait until it ends, reads do not; UNPAUSE ends it", async () => {
  const host = new MapHost();
  const [one, other] = [new Talk(host), new Talk(host)];
  assertEquals(await one.say("CLIENT PAUSE 100000000 WRITE", "GET a"), "+OK $-1");
  let isDone = false;
  const writing = other.say("GET a", "SET a 1", "GET a").then((said) => {
    isDone = true;
    return said;
  });
  assertEquals(await one.say("GET a"), "$-1");
  assert(!isDone);
  assertEquals(await one.say("CLIENT UNPAUSE"), "+OK");
  assertEquals(await writing, "$-1 +OK $1 1");
  await one.say("CLIENT PAUSE 20");
  assertEquals(await other.say("PING"), "+PONG", "it ends by itself");
});

Deno.test("MONITOR: shows what others say, without passwords, until RESET", async () => {
  const host = new MapHost({ now: () => 1_700_000_000_123 });
  const [watcher, talk] = [new Talk(host), new Talk(host)];
  assertEquals(await watcher.say("MONITOR"), "+OK");
  await talk.say('SET a "x\u0001', "AUTH ada secret", "NOSUCH", "GET a");
  await watcher.heard(
    '+1700000000.123000 [0 127.0.0.1:1234] "SET" "a" "\\"x\\x01" ' +
      '+1700000000.123000 [0 127.0.0.1:1234] "GET" "a"',
  );
  // What scripts call is shown, too, and changes neither their answer nor their name.
  const script = "redis.call('set',KEYS[1],ARGV[1])return\tredis.call('get',KEYS[1])";
  assertEquals(await talk.say(`EVAL ${script} 1 b v`), "$1 v");
  await watcher.heard(
    `+1700000000.123000 [0 127.0.0.1:1234] "EVAL" "${script.replace("\t", "\\t")}" "1" "b" "v" ` +
      '+1700000000.123000 [0 lua] "set" "b" "v" +1700000000.123000 [0 lua] "get" "b"',
  );
  assertMatch(
    await talk.say("MULTI", "EVAL error('x') 0", "EXEC"),
    new RegExp(sha1(utf8("error('x')"))),
  );
  await watcher.say("RESET");
  await talk.say("GET a");
  assertEquals([host.monitors.size, await watcher.say("PING")], [0, "+PONG"]);
});

Deno.test("COMMAND tells cluster clients where a command goes, and where its keys are", async () => {
  const talk = new Talk();
  assertMatch(
    await talk.say("command info dbsize"),
    /request_policy:all_shards .*response_policy:agg_sum/,
  );
  const mset = await talk.say("command info mset");
  assertMatch(mset, /index :1 .*lastkey .*:-1 .*keystep .*:2/);
  // Both keys of RENAME are changed, each in its own way.
  assertEquals((await talk.say("command info rename")).match(/begin_search/g)?.length, 2);
});

Deno.test("second words that say what to do are counted by themselves", async () => {
  const talk = new Talk();
  await talk.say("config get port", "config nonsense x", "set config get");
  assertMatch(await talk.say("latency histogram config|get"), /config\|get .*calls :1/);
  assertMatch(await talk.say("info commandstats"), /cmdstat_config:calls=1,/);
  assertMatch(await talk.say("lolwut"), /Redis ver\. 7/);
});

Deno.test("MOVE and COPY take keys to the table of another database", async () => {
  const talk = new Talk();
  await talk.say("SET s 1", "RPUSH l a b", "COPY s s2 DB 1", "COPY l l2 DB 0");
  assertEquals(await talk.say("MOVE s 1", "MOVE s 1", "MOVE l 1", "EXISTS s l l2"), ":1 :0 :1 :1");
  const there = await talk.say("SELECT 1", "MGET s s2", "LRANGE l 0 -1", "COPY s l DB 0");
  assertEquals(there, "+OK *2 $1 1 $1 1 *2 $1 a $1 b :1");
  assertEquals(await talk.say("COPY s2 l DB 0", "COPY s2 l DB 0 REPLACE"), ":0 :1");
  for (
    const [line, why] of [
      ["MOVE s 1", "source and destination objects are the same"],
      ["MOVE s 2", "DB index is out of range"],
      ["MOVE s x", "value is not an integer or out of range"],
      ["COPY s t DB 0 NOW", "syntax error"],
    ]
  ) assertEquals(await talk.say(line!), `-ERR ${why}`);
});

Deno.test("DEBUG answers late, or with an error, and LATENCY shows it", async () => {
  // The graph has one line per second, so the clock must not advance.
  const talk = new Talk(new MapHost({ now: () => 1_700_000_000_000 }));
  talk.tookMs = 120;
  await talk.say("CONFIG SET latency-monitor-threshold 100");
  assertEquals(await talk.say("DEBUG SLEEP 0.01"), "+OK");
  assertMatch(
    await talk.say("LATENCY GRAPH command"),
    /command: up to 120 ms\s\d+ s ago #{50} 120 ms$/,
  );
  assertMatch(await talk.say("DEBUG SLEEP 1e9"), /^-ERR the time must be/);
  assertEquals(await talk.say("DEBUG ERROR OOM"), "-OOM");
  assertEquals(await talk.say("MULTI", "DEBUG ERROR OOM", "EXEC"), "+OK +QUEUED *1 -OOM");
  assertMatch(await talk.say("DEBUG SEGFAULT"), /^-ERR unknown subcommand/);
});

Deno.test("COMMAND LIST has second words, and filters", async () => {
  const talk = new Talk();
  const all = await talk.say("COMMAND LIST");
  assert(Number(/^\*(\d+)/.exec(all)![1]) > 300, all.slice(0, 5));
  assert(all.includes(" config|get "));
  assertEquals(await talk.say("COMMAND LIST FILTERBY PATTERN config|g*"), "*1 $10 config|get");
  assertEquals(await talk.say("COMMAND LIST FILTERBY MODULE json"), "*0");
  assertMatch(await talk.say("COMMAND LIST FILTERBY ACLCAT list"), / lpush /);
  assertEquals(await talk.say("COMMAND LIST FILTERBY"), "-ERR syntax error");
  const keys = await talk.say("COMMAND GETKEYS EVAL x 0", "COMMAND GETKEYS MIGRATE h 1 a 0 9");
  assertEquals(keys, "*0 *1 $1 a");
});

Deno.test("MONITOR: nothing is shown while a stale permission is checked again", async () => {
  const monitors = new Monitors();
  const shown: unknown[] = [];
  const party = (name: string) => ({
    remote: "127.0.0.1:1",
    database: 0,
    account: { identity: () => name },
    host: { now: () => 0 },
    isLeaving: false,
    isMonitor: false,
    unseen: [{ words: [utf8("SET")], isOfScript: false }],
    send: (line: unknown) => void shown.push(line),
    hangUp: () => {},
  });
  let isAdministrator = true;
  await monitors.add(party("ada"), () => Promise.resolve(isAdministrator));
  const now = performance.now;
  try {
    for (const [i, isStill] of [true, false].entries()) {
      isAdministrator = isStill;
      performance.now = () => now.call(performance) + 5000 * (i + 1);
      monitors.show(party("bob"));
      await new Promise((next) => setTimeout(next, 0));
      assertEquals(shown.length, 1);
    }
  } finally {
    performance.now = now;
  }
});
