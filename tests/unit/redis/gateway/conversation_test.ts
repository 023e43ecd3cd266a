// What clients say, and what they hear, over a host whose tables are maps.

import { assertEquals, assertMatch } from "@std/assert";
import { sleep } from "../../../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { sha1 } from "../../../../src/base/sha1.ts";
import { notCommitted } from "../../../../src/client/transactions/scope.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";
import { waitFor } from "../../../support/wait.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

virtualTest(
  "conversation: what comes together is one request per partition, answered in order",
  async () => {
    const talk = new Talk();
    const said = await talk.say("SET a 1", "INCR b", "INCR a", "GET b", "PING", "GET a");
    assertEquals(said, "+OK :1 :2 $1 1 +PONG $1 2");
    assertEquals(talk.host.tables[0]!.requests, [["set", "incr"], ["incr", "get"], ["get"]]);
  },
);

virtualTest(
  "conversation: what takes too long together is done one by one, but for transactions",
  async () => {
    const talk = new Talk();
    const [table] = talk.host.tables;
    table!.togetherMax = 1;
    assertEquals(await talk.say("SET a 1", "INCR a", "GET a"), "+OK :2 $1 2");
    assertEquals(table!.requests, [["set", "incr", "get"], ["set"], ["incr", "get"], ["incr"], [
      "get",
    ]]);
    const said = await talk.say("MULTI", "INCR a", "INCR a", "EXEC", "GET a");
    assertMatch(said, /^\+OK \+QUEUED \+QUEUED -ERR too long \$1 2$/);
  },
);

virtualTest(
  "conversation: what a user may not do is refused alone, whatever it was sent with",
  async () => {
    const talk = new Talk();
    assertEquals(await talk.say("SET a 1"), "+OK");
    talk.host.tables[0]!.forbidden = ["set"];
    const said = await talk.say("GET a", "SET a 2", "STRLEN a", "GET a");
    assertEquals(said, "$1 1 -NOPERM ada may not write :1 $1 1");
  },
);

virtualTest("conversation: who may take nothing does not wait for something", async () => {
  const talk = new Talk();
  talk.host.tables[0]!.forbidden = ["lpop"];
  assertEquals(await talk.say("BLPOP a 0"), "-NOPERM ada may not write");
  assertEquals(await talk.say("BZPOPMIN a 0"), "-NOPERM ada may not write");
});

/** Returns a connection whose table responds to each command after its latency in `latenciesMs`. */
function slowTalk(latenciesMs) {
  const talk = new Talk();
  const table = talk.host.tables[0];
  const run = table.run.bind(table);
  table.run = async (key, calls, watched) => {
    await sleep(latenciesMs[calls[0].name] ?? 0);
    return await run(key, calls, watched);
  };
  table.checkWritePermission = async (key) => {
    await sleep(latenciesMs.check ?? 0);
    await run(key, [{ name: "lpop", args: [key, utf8("0")] }]);
  };
  return talk;
}

virtualTest(
  "conversation: a blocking pop reports a missing permission on a slow server",
  async () => {
    for (
      const [line, latenciesMs] of [
        ["BLPOP a 0.3", { llen: 400 }],
        ["BLPOP a 0.3", { lpop: 400 }],
        ["BLPOP a 0.05", { lpop: 5000, check: 400 }],
        ["BLPOP a 10", { lpop: 2000 }],
      ]
    ) {
      const talk = slowTalk(latenciesMs);
      talk.host.tables[0].forbidden = ["lpop"];
      assertEquals(await talk.say(line), "-NOPERM ada may not write", JSON.stringify(latenciesMs));
    }
  },
);

virtualTest("conversation: a blocking pop times out while writes are stalled", async () => {
  for (
    const [line, dueMs] of [["BLPOP a 0.05", 50], ["BLPOP a 0.3", 300], ["BLPOP a 10", 10_000]]
  ) {
    const talk = slowTalk({ lpop: 5000 });
    const table = talk.host.tables[0];
    const run = table.run;
    table.run = async (key, calls, watched) => {
      const replies = await run(key, calls, watched);
      if (calls[0].name === "lpop") throw new StoreError(Err.TIMEOUT, "The write timed out");
      return replies;
    };
    const startedAt = performance.now();
    assertEquals(await talk.say(line), "*-1");
    const tookMs = performance.now() - startedAt;
    assertEquals(tookMs < dueMs + 100, true, `${line} took ${tookMs} ms`);
  }
});

virtualTest("conversation: commands on several keys are one answer", async () => {
  const talk = new Talk();
  assertEquals(await talk.say("MSET a 1 b 2 c 3", "MGET a x c a"), "+OK *4 $1 1 $-1 $1 3 $1 1");
  assertEquals(
    await talk.say("EXISTS a b x a", "DEL a b x", "MSET a"),
    [
      ":3",
      ":2",
      "-ERR wrong number of arguments for 'mset' command",
    ].join(" "),
  );
  assertEquals(await talk.say("MSET a 1 b"), "-ERR wrong number of arguments for 'mset' command");
});

virtualTest(
  "conversation: a command on many keys is a request per partition, in its place among others",
  async () => {
    const talk = new Talk();
    const table = talk.host.tables[0]!;
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
    const all = keys.join(" ");
    await talk.say(`MSET ${keys.map((key) => `${key} v`).join(" ")}`);
    table.requests.length = 0;
    const said = await talk.say(
      `EXISTS ${all} k1 none`,
      "DEL k7",
      `TOUCH ${all}`,
      `DEL ${all}`,
      "GET k1",
    );
    assertEquals(said, ":201 :1 :199 :199 $-1");
    assertEquals(table.requests.length, 4 + 1 + 4 + 1);
    assertEquals(table.transactions, [["mset"], ["del"]]);
    table.transactionFailure = new StoreError(Err.OPERATION_DISABLED, "several clusters");
    table.failure = new StoreError(Err.TIMEOUT, "no answer");
    assertMatch(await talk.say(`DEL ${all}`), /^-UNKNOWN .*\(0 of 200 keys were processed\)$/);
  },
);

virtualTest(
  "conversation: a command on many keys goes on where they are when partitions become two",
  async () => {
    const talk = new Talk();
    const table = talk.host.tables[0]!;
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
    await talk.say(`MSET ${keys.map((key) => `${key} v`).join(" ")}`);
    const parts = table.parts.bind(table);
    table.parts = async () => {
      const before = await parts();
      table.partitions = 8;
      return before;
    };
    assertEquals(await talk.say(`UNLINK ${keys.join(" ")}`, "EXISTS k1"), ":200 :0");
  },
);

virtualTest(
  "conversation: a write whose outcome is open is UNKNOWN, and the next one is served",
  async () => {
    const talk = new Talk();
    const [table] = talk.host.tables;
    table!.failure = new StoreError(Err.TIMEOUT, "no answer");
    const unknown = "-UNKNOWN the write may have been applied: no answer";
    assertEquals(await talk.say("INCR a", "GET b"), `${unknown} -TRYAGAIN timeout: no answer`);
    assertEquals(await talk.say("MSET a 1 b 2"), unknown);
    table!.failure = notCommitted(table!.failure) as StoreError;
    assertEquals(await talk.say("RENAME a b"), "-TRYAGAIN no answer");
    table!.failure = new StoreError(Err.NOT_ENOUGH_MEMBER, "too few");
    assertEquals(await talk.say("INCR a"), "-TRYAGAIN too few");
    table!.failure = new StoreError(Err.APP_NOT_EXIST, 'Table "a" does not exist');

    assertMatch(
      await talk.say("GET a"),
      /^-ERR Table "a" does not exist: create it with "create NAME -e redis.types=all"/,
    );
    table!.failure = new StoreError(Err.ACL_DENY, "ada may not write");
    assertEquals(await talk.say("INCR a", "FLUSHDB"), "-NOPERM ada may not write +OK");
    table!.failure = undefined;
    assertEquals(await talk.say("INCR a"), ":1");
  },
);

virtualTest("conversation: what was certainly not done may be tried again", async () => {
  const talk = new Talk();
  for (const code of [Err.CANCELLED, Err.CONNECT_FAILED, Err.PARENT_PARTITION_MISUSED]) {
    talk.host.tables[0]!.failure = new StoreError(code, "structure failed");
    assertEquals(await talk.say("INCR a"), "-TRYAGAIN structure failed");
  }
});

virtualTest("conversation: a transaction is one request if its keys are together", async () => {
  const talk = new Talk();
  assertEquals(
    await talk.say("MULTI", "SET a 1", "PING", "INCR a", "EXEC"),
    "+OK +QUEUED +QUEUED +QUEUED *3 +OK +PONG :2",
  );
  assertEquals(talk.host.tables[0]!.requests, [["set", "incr"]]);
  assertEquals(talk.host.tables[0]!.transactions, []);
  const broken = await talk.say("MULTI", "SET a 5", "SET a", "EXEC", "GET a", "EXEC");
  assertEquals(/-EXECABORT .* \$1 2 -ERR EXEC without MULTI$/.test(broken), true, broken);
  assertEquals(await talk.say("MULTI", "SET a 5", "DISCARD", "GET a"), "+OK +QUEUED +OK $1 2");
});

virtualTest(
  "conversation: a transaction may scan, and select the table that it is about",
  async () => {
    const talk = new Talk();
    assertEquals(
      await talk.say("MULTI", "SELECT 0", "SET a 1", "SCAN 0 COUNT 100", "SELECT x", "EXEC"),
      "+OK +QUEUED +QUEUED +QUEUED +QUEUED *4 +OK +OK *2 $1 0 *1 $1 a " +
        "-ERR value is not an integer or out of range",
    );
    assertEquals(
      await talk.say("MULTI", "SELECT 1", "SET a 2", "DISCARD", "GET a"),
      "+OK +QUEUED +QUEUED +OK $1 1",
    );
    assertEquals(
      await talk.say(
        "MULTI",
        "GET a",
        "SELECT 1",
        "SELECT 0",
        "GET a",
        "SELECT 1",
        "EXEC",
        "GET a",
      ),
      "+OK +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED *5 $1 1 +OK +OK $1 1 +OK $-1",
    );
  },
);

virtualTest(
  "conversation: what fails after the writes of a transaction leaves their answers",
  async () => {
    const talk = new Talk();
    talk.host.tables[0]!.scan = () =>
      Promise.reject(new StoreError(Err.CONNECT_FAILED, "no server"));
    assertEquals(
      await talk.say("MULTI", "SET a 1", "SCAN 0", "EXEC"),
      "+OK +QUEUED +QUEUED *2 +OK -TRYAGAIN no server",
    );
  },
);

virtualTest("conversation: nothing waits between MULTI and EXEC", async () => {
  const talk = new Talk();
  await talk.say("RPUSH {t}a x");
  const said = await talk.say(
    "MULTI",
    "BRPOPLPUSH {t}a {t}b 0",
    "BLMOVE {t}a {t}b LEFT LEFT 0",
    "EXEC",
  );
  assertEquals(said, "+OK +QUEUED +QUEUED *2 $1 x $-1");
  await talk.say("RPUSH {t}c x y z", "ZADD {t}z 1 a 2 b 3 c");
  const popped = await talk.say(
    "MULTI",
    "BLPOP {t}none {t}c 0",
    "BRPOP {t}c 0.5",
    "BZPOPMIN {t}z 0",
    "BZPOPMAX {t}z 0",
    "BLMPOP 0 1 {t}c LEFT",
    "BZMPOP 0 1 {t}z MIN",
    "BLPOP {t}c 0",
    "EXEC",
  );
  assertEquals(
    popped.slice(popped.indexOf("*")),
    "*7 *2 $4 {t}c $1 x *2 $4 {t}c $1 z *3 $4 {t}z $1 a $1 1 *3 $4 {t}z $1 c $1 3 " +
      "*2 $4 {t}c *1 $1 y *2 $4 {t}z *1 *2 $1 b $1 2 *-1",
  );
  const refused = await talk.say("MULTI", "BLPOP a soon", "EXEC");
  assertEquals(refused.slice(0, 52), "+OK -ERR timeout is not a float or out of range -EXE");
});

virtualTest(
  "conversation: who waits for several keys looks at all of them at one moment",
  async () => {
    const talk = new Talk();
    await talk.say("RPUSH {t}b 1");
    assertEquals(await talk.say("BLPOP {t}a {t}b 0"), "*2 $4 {t}b $1 1");
    assertEquals(talk.host.tables[0]!.requests.slice(-2), [["llen", "llen"], ["lmpop"]]);
    await talk.say("RPUSH b 1");
    assertEquals(await talk.say("BLPOP a b 0"), "*2 $1 b $1 1");
    const before = talk.host.tables[0]!.requests.length;
    assertEquals(await talk.say("BLMPOP 0.001 2 {t}a {t}b LEFT"), "*-1");
    const pops = talk.host.tables[0]!.requests.slice(before).filter(([name]) => name === "lmpop");
    assertEquals(pops.length, 0, "what came into the second meanwhile waits for its turn");
  },
);

virtualTest(
  "conversation: the first key in the order given is taken from, as of the moment of taking",
  async () => {
    for (
      const [push, pop, end] of [
        ["RPUSH", "BLPOP {t}high {t}low 0", "$1 1"],
        ["RPUSH", "BRPOP {t}high {t}low 0", "$1 1"],
        ["RPUSH", "BLMPOP 0 2 {t}high {t}low LEFT", "*1 $1 1"],
        ["ZADD", "BZPOPMIN {t}high {t}low 0", "$1 1 $1 5"],
        ["ZADD", "BZPOPMAX {t}high {t}low 0", "$1 1 $1 5"],
        ["ZADD", "BZMPOP 0 2 {t}high {t}low MIN", "*1 *2 $1 1 $1 5"],
      ]
    ) {
      const talk = new Talk();
      const other = new Talk(talk.host);
      const value = push === "ZADD" ? "5 1" : "1";
      await other.say(`${push} {t}low ${value}`);
      const [table] = talk.host.tables;
      const run = table!.run.bind(table!);
      let isFilled = false;
      table!.run = async (...args) => {
        const replies = await run(...args);
        // The client has seen that only the second has something.
        if (!isFilled) {
          isFilled = true;
          await other.say(`${push} {t}high ${value}`);
        }
        return replies;
      };
      const count = end!.startsWith("*") ? 2 : end!.split("$").length;
      assertEquals(await talk.say(pop!), `*${count} $7 {t}high ${end}`);
    }
  },
);

virtualTest(
  "conversation: what belongs to a client that waits longer is not passed over",
  async () => {
    const first = new Talk();
    const [second, other] = [new Talk(first.host), new Talk(first.host)];
    const one = first.say("BLPOP {t}high 0");
    await new Promise((over) => setTimeout(over, 10));
    const two = second.say("BLPOP {t}high {t}low 0");
    await new Promise((over) => setTimeout(over, 10));
    await other.say("MULTI", "RPUSH {t}low l", "RPUSH {t}high h i", "EXEC");
    assertEquals([await one, await two], ["*2 $7 {t}high $1 h", "*2 $7 {t}high $1 i"]);
  },
);

virtualTest("conversation: who would wait with wrong options is told at once", async () => {
  const talk = new Talk();
  for (
    const [line, answer] of [
      ["BLMPOP 0 1 a NOWHERE", "-ERR syntax error"],
      ["BLMPOP 0 2 a LEFT", "-ERR syntax error"],
      ["BLMPOP 0 1 a LEFT COUNT 0", "-ERR count should be greater than 0"],
      ["BZMPOP 0 1 a MIN COUNT", "-ERR syntax error"],
      ["BLMOVE {a}1 {a}2 LEFT ABOVE 0", "-ERR syntax error"],
    ]
  ) assertEquals(await talk.say(line!), answer);
});

virtualTest("conversation: who waits for a key can be told to stop", async () => {
  const waiting = new Talk();
  const other = new Talk(waiting.host, [waiting.client]);
  assertEquals(
    await other.say("CLIENT UNBLOCK 7", "CLIENT UNBLOCK x"),
    [
      ":0",
      "-ERR value is not an integer or out of range",
    ].join(" "),
  );
  for (
    const [how, answer] of [
      ["", "*-1"],
      [" TIMEOUT", "*-1"],
      [" ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"],
    ]
  ) {
    const said = waiting.say("BLPOP k 0");
    await waitFor(() => waiting.client.unblock !== undefined);
    assertEquals(await other.say(`CLIENT UNBLOCK 7${how}`), ":1");
    assertEquals(await said, answer!);
  }
  assertEquals(await other.say("RPUSH k 1", "LLEN k"), ":1 :1");
});

virtualTest("conversation: a user sees and stops their own clients, and no others", async () => {
  const waiting = new Talk();
  const other = new Talk(waiting.host, [waiting.client]);
  assertMatch(await other.say("CLIENT LIST"), /id=8 .*id=7 /s);
  other.client.account = { ...other.client.account!, name: "bob", identity: () => "bob" };
  other.host.isAdministrator = false;
  assertMatch(await other.say("CLIENT LIST"), /^\$\d+ id=8 (?!.*id=7)/s);
  const said = waiting.say("BLPOP k 0.1");
  await waitFor(() => waiting.client.unblock !== undefined);
  assertEquals(await other.say("CLIENT UNBLOCK 7 ERROR"), ":0");
  assertEquals(await said, "*-1");
});

virtualTest("conversation: keys with the same tag are together", async () => {
  const talk = new Talk();
  assertEquals(
    await talk.say("MSETNX {t}a 1 b{t} 2", "MSETNX {t}a 1 c{t} 2", "MGET {t}a b{t} t"),
    ":1 :0 *3 $1 1 $1 2 $-1",
  );
  assertEquals(
    await talk.say("WATCH {t}c", "MULTI", "INCR {t}a", "INCR b{t}", "EXEC"),
    "+OK +OK +QUEUED +QUEUED *2 :2 :3",
  );
  assertEquals(talk.host.tables[0]!.requests, [["msetnx", "msetnx", "mget"], ["incr", "incr"]]);
});

virtualTest(
  "conversation: commands on keys that are not together are one transaction",
  async () => {
    const talk = new Talk();
    const [table] = talk.host.tables;
    assertEquals(
      await talk.say(
        "SET a 1",
        "MSETNX b 1 c 2",
        "RENAME c d",
        "GET d",
        "MSET a 3 b 4",
        "MGET a b",
      ),
      "+OK :1 +OK $1 2 +OK *2 $1 3 $1 4",
    );
    assertEquals(table!.transactions, [["msetnx", "rename"], ["mset"]]);
    assertEquals(table!.requests, [["set"], ["get"], ["mget"], ["mget"]]);
    assertEquals(
      await talk.say("WATCH b", "MULTI", "INCR a", "INCR x", "EXEC"),
      "+OK +OK +QUEUED +QUEUED *2 :4 :1",
    );
    assertEquals(table!.transactions.at(-1), ["incr", "incr"]);
    await talk.say("WATCH b", "MULTI", "INCR a", "INCR x");
    await new Talk(talk.host).say("SET b 5");
    assertEquals(await talk.say("EXEC", "GET a", "GET x"), "*-1 $1 4 $1 1");
    assertEquals(await talk.say("RPUSH l e", "BLMOVE l m LEFT LEFT 0", "LLEN m"), ":1 $1 e :1");
  },
);

virtualTest(
  "conversation: what is too much for a transaction is refused, unless it may run key by key",
  async () => {
    const talk = new Talk();
    const [table] = talk.host.tables;
    table!.transactionFailure = new StoreError(Err.INVALID_DATA, "too much");
    const refused = "-CROSSSLOT too much; keys with the same {tag} share a partition";
    assertEquals(await talk.say("MSETNX a 1 b 2", "RENAME a b"), `${refused} ${refused}`);
    assertEquals(
      await talk.say("MULTI", "SET a 5", "SET b 5", "EXEC"),
      `+OK +QUEUED +QUEUED ${refused}`,
    );
    assertMatch(
      await talk.say("MSET a 1 b 2"),
      /^-CROSSSLOT too much; divide .*redis-multi=ordered/,
    );
    talk.host.multi = "ordered";
    assertEquals(await talk.say("EXISTS a b", "MSET a 1 b 2", "MGET a b"), ":0 +OK *2 $1 1 $1 2");
    assertMatch(await talk.say("DEL a b", "MSET a 1 b 2"), /^:2 \+OK$/);
    table!.transactionFailure = new StoreError(Err.TIMEOUT, "no answer");
    assertMatch(await talk.say("MSET a 3 b 3"), /^-UNKNOWN the write may have been applied/);
    assertMatch(await talk.say("MULTI", "SET a 3", "SET b 3", "EXEC"), /QUEUED -UNKNOWN the write/);
    assertEquals(await talk.say("MGET a b"), "*2 $1 1 $1 2");
  },
);

virtualTest(
  "conversation: with redis-multi=ordered what is too much at once is done one by one",
  async () => {
    const talk = new Talk();
    talk.host.multi = "ordered";
    talk.host.tables[0]!.transactionFailure = new StoreError(Err.INVALID_DATA, "too much");
    assertEquals(
      await talk.say("MULTI", "SET a 1", "INCR b", "INCR a", "EXEC"),
      "+OK +QUEUED +QUEUED +QUEUED *3 +OK :1 :2",
    );
  },
);

virtualTest("conversation: a transaction ends when what was watched has changed", async () => {
  const [mine, other] = [new Talk(), new Talk()];
  const second = new Talk(mine.host);
  await mine.say("SET a 1", "WATCH a", "MULTI", "INCR a");
  assertEquals(await mine.say("EXEC"), "*1 :2");
  await mine.say("WATCH a", "MULTI", "INCR a");
  await second.say("SET a 7");
  assertEquals(await mine.say("EXEC", "GET a"), "*-1 $1 7");
  assertEquals(await other.say("MULTI", "WATCH a"), "+OK -ERR WATCH inside MULTI is not allowed");
});

virtualTest("conversation: who has to say who he is hears nothing else before", async () => {
  const talk = new Talk(new MapHost({ password: "secret" }));
  const required = "-NOAUTH Authentication required.";
  assertEquals(await talk.say("GET a", "CLIENT ID", "FLUSHALL"), `${required} `.repeat(3).trim());
  assertEquals((await talk.say("HELLO 3")).slice(0, 31), "-NOAUTH HELLO must be called wi");
  assertEquals((await talk.say("AUTH wrong")).slice(0, 10), "-WRONGPASS");
  assertEquals(await talk.say("AUTH ada secret", "GET a"), "+OK $-1");
  assertEquals(await talk.say("RESET", "GET a"), `+RESET ${required}`);
  assertEquals((await talk.say("HELLO 3 AUTH ada secret SETNAME me")).slice(0, 10), "%7 $6 serv");
  assertEquals(await talk.say("GET a", "CLIENT GETNAME"), "_ $2 me");
});

virtualTest("conversation: tables by number, and none behind the last", async () => {
  const talk = new Talk();
  assertEquals(
    await talk.say("SET a 1", "SELECT 1", "GET a", "SELECT 2", "SELECT x", "SELECT 0", "GET a"),
    "+OK +OK $-1 -ERR DB index is out of range -ERR value is not an integer or out of range +OK $1 1",
  );
});

virtualTest("conversation: answers can be switched off", async () => {
  const talk = new Talk();
  assertEquals(await talk.say("CLIENT REPLY SKIP", "SET a 1", "GET a"), "$1 1");
  assertEquals(await talk.say("CLIENT REPLY OFF", "SET a 2", "PING", "CLIENT REPLY ON"), "+OK");
  assertEquals(await talk.say("GET a"), "$1 2");
});

virtualTest(
  "conversation: a scan gives every key that stays, over a cursor that is forgotten",
  async () => {
    const talk = new Talk();
    const names = Array.from({ length: 100 }, (_, i) => `key:${i}`);
    await talk.say(...names.map((name) => `SET ${name} v`));
    for (const isForgotten of [false, true]) {
      const seen = new Set<string>();
      let [cursor, pages] = ["0", 0];
      do {
        const page = (await talk.say(`SCAN ${cursor} COUNT 7`)).split(" ");
        cursor = page[2]!;
        for (const word of page) if (word.startsWith("key:")) seen.add(word);
        // Another front does not know the cursor, and begins its partition again: once.
        if (isForgotten && ++pages === 3) {
          Object.assign(talk.host, { cursors: new MapHost().cursors });
        }
      } while (cursor !== "0");
      assertEquals(seen.size, names.length);
    }
    assertEquals(
      await talk.say("SCAN x", "SCAN 0 COUNT 0"),
      "-ERR invalid cursor -ERR syntax error",
    );
    assertEquals(await talk.say("DBSIZE", "FLUSHALL", "DBSIZE"), ":100 +OK :0");
  },
);

virtualTest("conversation: unknown commands and words are refused in Redis' words", async () => {
  const talk = new Talk();
  assertEquals(
    await talk.say("NOSUCH a b"),
    "-ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b'",
  );
  assertEquals(await talk.say("CONFIG NO a"), "-ERR unknown subcommand 'NO'. Try CONFIG HELP.");
  assertEquals(await talk.say("GET"), "-ERR wrong number of arguments for 'get' command");
  assertEquals(
    await talk.say("CLIENT SETNAME"),
    "-ERR wrong number of arguments for 'client|setname' command",
  );
  assertEquals(await talk.say("QUIT", "SET a 1"), "+OK");
});

virtualTest(
  "conversation: operators of a Redis are told where their work is done here",
  async () => {
    const talk = new Talk();
    assertEquals(await talk.say("SAVE", "REPLICAOF no one", "MEMORY PURGE"), "+OK +OK +OK");
    assertEquals(
      await talk.say("BGSAVE"),
      "+Every write is on disk already; to back up tables, use backup_app in the shell",
    );
    assertMatch(
      await talk.say("REPLICAOF 10.0.0.1 6379"),
      /^-ERR a gateway cannot replicate from Redis/,
    );
    assertEquals(
      await talk.say("MULTI", "SET a 1", "SHUTDOWN", "EXEC", "GET a"),
      [
        "+OK +QUEUED -ERR Command not allowed inside a transaction",
        "-EXECABORT Transaction discarded because of previous errors. $-1",
      ].join(" "),
    );
  },
);

virtualTest("conversation: arguments that do not say where the keys are", async () => {
  const talk = new Talk();
  const number = "-ERR numkeys should be greater than 0";
  assertEquals(await talk.say("SET a 1", "LMPOP 0 a LEFT", "GET a"), `+OK ${number} $1 1`);
  assertEquals(
    await talk.say("ZUNION 3 {t}a {t}b", "SINTERCARD x a"),
    `-ERR syntax error ${number}`,
  );
  const multi = await talk.say("MULTI", "SET a 2", "LMPOP 0 a LEFT", "EXEC");
  assertEquals(multi, `+OK +QUEUED +QUEUED *2 +OK ${number}`);
});

virtualTest("conversation: what tools ask about a key", async () => {
  const talk = new Talk();
  await talk.say("SET s value", "RPUSH l a b");
  assertEquals(
    await talk.say("OBJECT ENCODING l", "OBJECT REFCOUNT l", "MEMORY USAGE s"),
    "$9 quicklist :1 :5",
  );
  assertEquals(
    await talk.say("OBJECT ENCODING x", "OBJECT REFCOUNT x", "MEMORY USAGE x"),
    "$-1 $-1 $-1",
  );
  assertMatch(
    await talk.say("OBJECT IDLETIME s", "OBJECT IDLETIME x"),
    /^-ERR .* not tracked\. \$-1$/,
  );
});

virtualTest(
  "conversation: CLIENT INFO has all fields that client libraries take apart",
  async () => {
    const info = await new Talk().say("CLIENT INFO");
    const names = [...info.matchAll(/ ([a-z-]+)=/g)].map(([, name]) => name);
    const expected = "id addr laddr fd name age idle flags db sub psub ssub multi qbuf qbuf-free " +
      "argv-mem multi-mem obl oll omem tot-mem events cmd user redir resp lib-name lib-ver";
    assertEquals(expected.split(" ").filter((name) => !names.includes(name)), []);
  },
);

virtualTest("conversation: MEMORY tells of the process that answers", async () => {
  const host = new MapHost();
  host.facts = () => ({ memory: { used_memory: 3 << 20, used_memory_peak: 5 << 20 } });
  const talk = new Talk(host);
  assertMatch(
    await talk.say("MEMORY DOCTOR"),
    /gateway uses 3 MiB of memory, with a peak of 5 MiB/,
  );
  assertMatch(await talk.say("MEMORY STATS"), /^\*54 \$14 peak.allocated :5242880 .*:3145728/);
  await talk.say("HELLO 3");
  assertMatch(await talk.say("MEMORY STATS"), /^%27 \$14 peak.allocated :5242880 /);
});

virtualTest(
  "conversation: in test mode CONFIG SET does what it can, and is OK to all else",
  async () => {
    const host = new MapHost();
    const talk = new Talk(host);
    assertMatch(await talk.say("CONFIG SET maxmemory 70"), /^-ERR CONFIG SET failed/);
    host.isTestMode = true;
    const set = await talk.say("CONFIG SET maxmemory 70", "CONFIG SET slowlog-log-slower-than 0");
    assertEquals(set, "+OK +OK");
    assertEquals(
      await talk.say("CONFIG GET slowlog-log-slower-than"),
      "*2 $23 slowlog-log-slower-than $1 0",
    );
  },
);

virtualTest("conversation: redis-cli gets no texts for its help, and shows its own", async () => {
  const talk = new Talk();
  assertMatch(await talk.say("COMMAND DOCS"), /^-ERR /);
  assertMatch(
    await talk.say("COMMAND DOCS get"),
    /^\*2 \$3 get .* arguments \*1 \*6 \$4 name \$3 key /,
  );
  // Client libraries say what they are.
  await talk.say("CLIENT SETINFO LIB-NAME some");
  assertMatch(await talk.say("COMMAND DOCS"), /^\*\d{3} /);
});

virtualTest("conversation: ZRANK gives the score that Redis 7.2 gives", async () => {
  const talk = new Talk();
  await talk.say("ZADD z 1 a 2.5 b");
  const said = await talk.say("ZRANK z b WITHSCORE", "ZREVRANK z b WITHSCORE", "ZRANK z b");
  assertEquals(said, "*2 :1 $3 2.5 *2 :0 $3 2.5 :1");
  assertEquals(await talk.say("ZRANK z c WITHSCORE", "ZRANK z c"), "*-1 $-1");
  assertEquals(await talk.say("ZRANK z b WITHSCORES"), "-ERR syntax error");
  assertMatch(await talk.say("ZREVRANK z b WITHSCORE 1"), /^-ERR wrong number .*'zrevrank'/);
});

virtualTest("conversation: COMMAND tells where keys are", async () => {
  const talk = new Talk();
  assertEquals(await talk.say("COMMAND GETKEYS MSET a 1 b 2"), "*2 $1 a $1 b");
  const info = await talk.say("COMMAND INFO get nothing");
  assertEquals(info.startsWith("*2 *10 $3 get :2 *2 +readonly +fast :1 :1 :1"), true, info);
});

virtualTest(
  "conversation: a pop that waits gets what comes, once, and the first who waits is first",
  async () => {
    const first = new Talk();
    const [second, third] = [new Talk(first.host), new Talk(first.host)];
    const popped = first.say("BLPOP a b 5");
    const next = second.say("BRPOP b 5");
    await new Promise((over) => setTimeout(over, 20));
    assertEquals(await third.say("RPUSH b x"), ":1");
    assertEquals(await popped, "*2 $1 b $1 x");
    assertEquals(await third.say("RPUSH b y z"), ":2");
    assertEquals(await next, "*2 $1 b $1 z");
    assertEquals(await third.say("LRANGE b 0 -1", "BLPOP a 0.01"), "*1 $1 y *-1");
    assertEquals(await third.say("ZADD s 2 m", "BZPOPMIN s 0"), ":1 *3 $1 s $1 m $1 2");
    assertEquals(await third.say("BLMOVE b c LEFT RIGHT 0", "BRPOPLPUSH none c 0.01"), "$1 y *-1");
    assertEquals(await third.say("BLMPOP 0 2 a c LEFT COUNT 2"), "*2 $1 c *1 $1 y");
    assertEquals(
      await third.say("SET t v", "BLPOP t 0", "BLPOP a x", "BLPOP a -1"),
      [
        "+OK -WRONGTYPE Operation against a key holding the wrong kind of value",
        "-ERR timeout is not a float or out of range -ERR timeout is negative",
      ].join(" "),
    );
  },
);

virtualTest(
  "conversation: a move that has waited hears that its destination is no list",
  async () => {
    const talk = new Talk();
    const other = new Talk(talk.host);
    await other.say("SET {t}to string");
    const moved = talk.say("BRPOPLPUSH {t}from {t}to 0");
    await new Promise((over) => setTimeout(over, 20));
    await other.say("RPUSH {t}from x");
    assertMatch(await moved, /^-WRONGTYPE /);
    assertEquals(await other.say("LRANGE {t}from 0 -1"), "*1 $1 x");
  },
);

virtualTest(
  "conversation: a key that becomes another type is no mistake of who waits for it",
  async () => {
    const talk = new Talk();
    const other = new Talk(talk.host);
    const popped = talk.say("BLPOP a 5");
    await new Promise((over) => setTimeout(over, 20));
    await other.say("SET a string");
    await new Promise((over) => setTimeout(over, 20));
    await other.say("DEL a", "RPUSH a x");
    assertEquals(await popped, "*2 $1 a $1 x");
  },
);

virtualTest("conversation: scripts travel whole, with other commands, and have names", async () => {
  const talk = new Talk();
  // Blanks would end a word.
  const script = "return\tredis.call('incr',KEYS[1])";
  const name = sha1(utf8(script));
  const unknown = "-NOSCRIPT No matching script. Please use EVAL.";
  assertEquals(await talk.say("SCRIPT FLUSH", `EVALSHA ${name} 1 n`), `+OK ${unknown}`);
  const said = await talk.say("INCR n", `EVAL ${script} 1 n`, `evalsha ${name} 1 n`, "GET n");
  assertEquals(said, ":1 :2 :3 $1 3");
  assertEquals(talk.host.tables[0]!.requests.at(-1), ["incr", "eval", "eval", "get"]);
  assertEquals(await talk.say(`SCRIPT EXISTS ${name} ${"0".repeat(40)}`), "*2 :1 :0");
  const done = await talk.say("MULTI", `EVALSHA ${name} 1 n`, "EVAL return\t7 0", "EXEC");
  assertEquals(done, "+OK +QUEUED +QUEUED *2 :4 :7");
  // As in a Redis, what does not need the script is done.
  const half = await talk.say("MULTI", `EVALSHA ${"0".repeat(40)} 0`, "SET half 1", "EXEC");
  assertEquals(half, `+OK +QUEUED +QUEUED *2 ${unknown} +OK`);
  assertEquals(await talk.say("SCRIPT LOAD return\t1"), `$40 ${sha1(utf8("return\t1"))}`);
  assertEquals((await talk.say("SCRIPT LOAD return(")).slice(0, 27), "-ERR Error compiling script");
  assertEquals(await talk.say("EVAL_RO return\tredis.call('get',KEYS[1]) 1 n"), "$1 4");
  assertEquals(await talk.say("EVAL return\t1 2 a b"), ":1");
});

virtualTest("conversation: in a table with one partition all keys are together", async () => {
  const talk = new Talk();
  const [table] = talk.host.tables;
  const slots = { isSlotted: false, isWhole: true, open: async () => {} };
  Object.assign(table!, { slots });
  const said = await talk.say("MSETNX a 1 b 2", "RENAME a c", "MULTI", "INCR b", "GET c", "EXEC");
  assertEquals(said, ":1 +OK +OK +QUEUED +QUEUED *2 :3 $1 1");
  assertEquals(table!.requests, [["msetnx", "rename"], ["incr", "get"]]);
});

virtualTest(
  "conversation: who waits for a stream hears what comes, and all who wait do",
  async () => {
    const talk = new Talk();
    const [one, other] = [new Talk(talk.host), new Talk(talk.host)];
    await talk.say("XADD s 1-1 a 1");
    assertEquals(await one.say("XREAD BLOCK 5 STREAMS s $"), "*-1");
    const heard = "*1 *2 $1 s *1 *2 $3 2-1 *2 $1 a $1 2";
    assertEquals(
      await one.say("XREAD BLOCK 0 STREAMS s 0-0"),
      heard.replace("2-1", "1-1").slice(0, -1) + "1",
    );
    const waiting = [one, other].map((talk) => talk.say("XREAD COUNT 5 BLOCK 0 STREAMS s $"));
    await new Promise((resolve) => setTimeout(resolve, 30));
    await talk.say("XADD s 2-1 a 2");
    assertEquals(await Promise.all(waiting), [heard, heard]);
    assertEquals(
      await talk.say("MULTI", "XREAD BLOCK 0 STREAMS s $", "EXEC"),
      "+OK +QUEUED *1 *-1",
    );
    assertEquals(
      await talk.say("XREAD BLOCK x STREAMS s 0"),
      "-ERR timeout is not an integer or out of range",
    );
  },
);

virtualTest("conversation: clients wait for streams that live apart", async () => {
  const talk = new Talk();
  const [one, other, consumer] = [1, 2, 3].map(() => new Talk(talk.host));
  const entry = (key: string, id: number) => `*2 $1 ${key} *1 *2 $3 ${id}-0 *2 $1 n $1 ${id}`;
  await talk.say("XADD a 1-0 n 1", "XADD b 2-0 n 2");
  const [table] = talk.host.tables;
  // What is there at once is as of one moment.
  const both = `*2 ${entry("a", 1)} ${entry("b", 2)}`;
  assertEquals(await one!.say("XREAD BLOCK 0 STREAMS a b 0 0"), both);
  assertEquals(table!.transactions, [["xread"]]);
  await talk.say("XGROUP CREATE a g $", "XGROUP CREATE b g $");
  const waiting = [one, other].map((talk) => talk!.say("XREAD BLOCK 0 STREAMS b a $ $"));
  const taking = consumer!.say("XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS a b > >");
  await new Promise((over) => setTimeout(over, 30));
  // A stream of another type does not keep the others back.
  await talk.say("SET b string", "XADD a 3-0 n 3");
  assertEquals(await Promise.all(waiting), [1, 2].map(() => `*1 ${entry("a", 3)}`));
  assertMatch(await taking, /^-UNBLOCKED|^\*1 \*2 \$1 a /);
  await talk.say("DEL b", "XGROUP CREATE b g $ MKSTREAM");
  const read = "XREADGROUP GROUP g c COUNT 1 BLOCK 5 STREAMS a b";
  assertEquals(await talk.say(`${read} > >`, `${read} > >`), "*-1 *-1");
  await talk.say("XADD a 4-0 n 4", "XADD b 5-0 n 5");
  assertEquals(await talk.say(`${read} > >`), `*2 ${entry("a", 4)} ${entry("b", 5)}`);
  table!.transactionFailure = new StoreError(Err.INVALID_DATA, "too many keys");
  assertMatch(await talk.say(`${read} > >`), /^-CROSSSLOT too many keys; /);
});

virtualTest(
  "conversation: each entry goes to one consumer that waits, the longest first",
  async () => {
    const talk = new Talk();
    await talk.say("XGROUP CREATE s g $ MKSTREAM");
    const consumers = Array.from({ length: 4 }, () => new Talk(talk.host));
    const waiting: Promise<string>[] = [];
    for (const [i, one] of consumers.entries()) {
      waiting.push(one.say(`XREADGROUP GROUP g c${i} COUNT 1 BLOCK 0 STREAMS s >`));
      await new Promise((over) => setTimeout(over, 10));
    }
    const other = new Talk(talk.host).say("XREADGROUP GROUP h c BLOCK 0 STREAMS s >");
    assertMatch(await other, /^-NOGROUP /);
    const given = (i: number) => `*1 *2 $1 s *1 *2 $3 ${i}-0 *2 $1 n $1 ${i}`;
    await talk.say("XADD s 1-0 n 1");
    assertEquals(await waiting[0], given(1));
    await talk.say("MULTI", "XADD s 2-0 n 2", "XADD s 3-0 n 3", "EXEC");
    assertEquals([await waiting[1], await waiting[2]], [given(2), given(3)]);
    assertEquals(await talk.say("XGROUP DESTROY s g"), ":1");
    assertMatch((await waiting[3])!, /^-NOGROUP /);
    await talk.say("XGROUP CREATE s g $");
    const last = consumers[0]!.say("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    await new Promise((over) => setTimeout(over, 10));
    await talk.say("SET s string");
    assertEquals(await last, "-UNBLOCKED the stream key no longer exists");
  },
);

virtualTest(
  "conversation: a consumer waits for new entries only, and so long as it says",
  async () => {
    const talk = new Talk();
    await talk.say("XGROUP CREATE s g 0 MKSTREAM", "XADD s 1-0 n 1");
    const read = "XREADGROUP GROUP g c BLOCK 20 STREAMS s";
    assertEquals(await talk.say(`${read} 0`), "*1 *2 $1 s *0");
    assertEquals(await talk.say(`${read} >`), "*1 *2 $1 s *1 *2 $3 1-0 *2 $1 n $1 1");
    assertEquals(await talk.say(`${read} >`), "*-1");
    assertEquals(await talk.say("MULTI", `${read} >`, "EXEC"), "+OK +QUEUED *1 *-1");
    assertMatch(await talk.say("XREADGROUP GROUP g c BLOCK x STREAMS s >"), /^-ERR timeout is not/);
    assertMatch(await talk.say("XREADGROUP GROUP g c BLOCK 0 STREAMS s t > >"), /^-NOGROUP/);
  },
);

virtualTest(
  "conversation: what waits for EXEC is bounded, and then nothing of it is done",
  async () => {
    const talk = new Talk();
    const value = "x".repeat(3_000_000);
    await talk.say("MULTI");
    const answers = await talk.say(...Array<string>(20).fill(`SET k ${value}`));
    assertMatch(answers, /^(\+QUEUED ){16}(-ERR the commands of a transaction exceed [^-]*){4}$/);
    assertEquals(talk.client.transaction!.commands.length, 0);
    assertMatch(await talk.say("EXEC"), /^-EXECABORT/);
    assertEquals(await talk.say("EXISTS k", "MULTI", "SET k v", "EXEC"), ":0 +OK +QUEUED *1 +OK");
    const names = Array.from({ length: 6000 }, (_, i) => `w${i}`).join(" ");
    assertEquals(await talk.say(`WATCH ${names}`), "+OK");
    assertEquals(await talk.say(`WATCH ${names}`), "+OK");
    const others = names.replaceAll("w", "v");
    assertEquals(await talk.say(`WATCH ${others}`), "-ERR more than 10000 keys are watched");
    assertEquals(await talk.say("UNWATCH", `WATCH ${names}`, "MULTI", "EXEC"), "+OK +OK +OK *0");
  },
);

virtualTest("conversation: a place in a key keeps nothing but its name", () => {
  const { cursors } = new MapHost();
  const answer = utf8("a long answer, with >name in it");
  const cursor = cursors.numberOf(answer.subarray(20, 25));
  const after = cursors.placeBehind(cursor);
  assertEquals([fromUtf8(after!), after!.buffer.byteLength], [">name", 5]);
});

virtualTest("conversation: only commands that there are show in the list of clients", async () => {
  const talk = new Talk();
  await talk.say("PING", "no_such_command");
  assertMatch(await talk.say("NOTHING", "CLIENT INFO"), / cmd=client /);
  assertEquals(talk.client.lastCommand, "client");
  await talk.say("NOTHING");
  assertEquals(talk.client.lastCommand, "client");
});

virtualTest(
  "conversation: who waits for a stream bears that it is something else for a while",
  async () => {
    const talk = new Talk();
    const waiting = new Talk(talk.host).say("XREAD BLOCK 60000 STREAMS s $");
    await waitFor(() => talk.host.arrivals.size !== 0);
    await talk.say("RPUSH s x");
    await new Promise((resolve) => setTimeout(resolve, 50));
    await talk.say("DEL s", "XADD s 5-1 f v");
    assertEquals(await waiting, "*1 *2 $1 s *1 *2 $3 5-1 *2 $1 f $1 v");
    await talk.say("SET t x");
    assertMatch(await talk.say("XREAD BLOCK 60000 STREAMS t $"), /^-WRONGTYPE/);
  },
);

virtualTest("conversation: what would write with STORE only reads without it", async () => {
  const talk = new Talk();
  await talk.say("RPUSH l 2 1", "GEOADD g 1 1 a");
  const { requests } = talk.host.tables[0]!;
  requests.length = 0;
  assertEquals(await talk.say("SORT l", "SORT l LIMIT 0 1 STORE l"), "*2 $1 1 $1 2 :1");
  assertEquals(
    await talk.say("GEORADIUS g 1 1 9 km", "GEORADIUSBYMEMBER g a 9 km"),
    "*1 $1 a *1 $1 a",
  );
  assertEquals(requests, [["sort_ro", "sort"], ["georadius_ro", "georadiusbymember_ro"]]);
});

virtualTest(
  "conversation: a client that waits has its element when a writer of the front has its answer",
  async () => {
    const script = `EVAL return(redis.call("rpush",KEYS[2],"x")) 2 {t}other {t}jobs`;
    for (const write of ["RPUSH {t}jobs x", script]) {
      const waiting = new Talk();
      const writer = new Talk(waiting.host);
      const [table] = waiting.host.tables;
      const popped = waiting.say("BLPOP {t}jobs 0");
      await new Promise((over) => setTimeout(over, 10));
      // Requests are done in their order, and no answer comes before the gate opens.
      const gate = Promise.withResolvers<void>();
      const run = table!.run.bind(table!);
      table!.run = async (...args) => {
        const replies = await run(...args);
        await gate.promise;
        return replies;
      };
      table!.requests.length = 0;
      const written = writer.say(write);
      await new Promise((over) => setTimeout(over, 10));
      assertEquals(table!.requests.slice(1), [["lmpop"]]);
      gate.resolve();
      assertEquals([await written, await popped], [":1", "*2 $7 {t}jobs $1 x"]);
    }
  },
);

virtualTest(
  "conversation: a client waits on after a script that put nothing into its key",
  async () => {
    const waiting = new Talk();
    const writer = new Talk(waiting.host);
    const popped = waiting.say("BLPOP jobs 0");
    await new Promise((over) => setTimeout(over, 10));
    assertEquals(await writer.say("EVAL return(7) 1 jobs"), ":7");
    await new Promise((over) => setTimeout(over, 10));
    await writer.say("RPUSH jobs x");
    assertEquals(await popped, "*2 $4 jobs $1 x");
  },
);

virtualTest("GETEX and SMOVE abort EXEC only if they change a watched key", async () => {
  const cases = [
    ["SET k v", "GETEX k PERSIST", "$1 v", "*1 :1"],
    ["SET k v EX 1000", "GETEX k PERSIST", "$1 v", "*-1"],
    ["SADD k m", "SMOVE k k m", ":1", "*1 :1"],
    ["SADD k m", "SMOVE k k other", ":0", "*1 :1"],
    ["SADD k m", "SMOVE k other m", ":1", "*-1"],
  ];
  for (const [setup, command, reply, result] of cases) {
    const talk = new Talk();
    await talk.say(setup, "WATCH k", "MULTI", "EXISTS k");
    assertEquals(await new Talk(talk.host).say(command), reply);
    assertEquals(await talk.say("EXEC"), result, `${setup}; ${command}`);
  }
});

virtualTest("SMOVE of a set's only member to the same set keeps the TTL", async () => {
  assertEquals(
    await new Talk().say("SADD k m", "EXPIREAT k 4000000000", "SMOVE k k m", "EXPIRETIME k"),
    ":1 :1 :1 :4000000000",
  );
});

virtualTest("Rotating a list of one element keeps the TTL", async () => {
  assertEquals(
    await new Talk().say("RPUSH k m", "EXPIREAT k 4000000000", "RPOPLPUSH k k", "EXPIRETIME k"),
    ":1 :1 $1 m :4000000000",
  );
});
