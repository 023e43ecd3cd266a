// Messages between clients of a front whose tables are maps.

import { assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { MESSAGES } from "../../../../src/redis/gateway/kept/hidden_keys.ts";
import { Messages } from "../../../../src/redis/gateway/messages.ts";
import { Talk } from "./talk.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

virtualTest("messages: messages reach all who listen, in their order, and no others", async () => {
  const talk = new Talk();
  const [one, other] = [new Talk(talk.host), new Talk(talk.host)];
  assertEquals(await talk.say("PUBLISH news early"), ":0");
  assertEquals(
    await one.say("SUBSCRIBE news other"),
    "*3 $9 subscribe $4 news :1 *3 $9 subscribe $5 other :2",
  );
  await other.say("HELLO 3");
  assertEquals(await other.say("PSUBSCRIBE n*"), ">3 $10 psubscribe $2 n* :1");
  // Channels are the same in all databases.
  await talk.say("SELECT 1");
  assertEquals(await talk.say("PUBLISH news a", "PUBLISH other b", "PUBLISH none c"), ":2 :1 :1");
  await one.heard("*3 $7 message $4 news $1 a *3 $7 message $5 other $1 b");
  await other.heard(">4 $8 pmessage $2 n* $4 news $1 a >4 $8 pmessage $2 n* $4 none $1 c");
  assertEquals(
    await talk.say("PUBSUB NUMSUB news x", "PUBSUB CHANNELS n*", "PUBSUB NUMPAT"),
    "*4 $4 news :1 $1 x :0 *1 $4 news :1",
  );
  assertMatch(await other.say("CLIENT INFO"), / flags=P .* sub=0 psub=1 /);
  // With RESP2 answers and messages look alike.
  assertEquals(await one.say("PING", "PING x"), "*2 $4 pong $0  *2 $4 pong $1 x");
  assertMatch(await one.say("GET k"), /^-ERR Can't execute 'get': only/);
  assertEquals(
    await one.say("UNSUBSCRIBE news", "UNSUBSCRIBE", "UNSUBSCRIBE", "PING"),
    "*3 $11 unsubscribe $4 news :1 *3 $11 unsubscribe $5 other :0 *3 $11 unsubscribe $-1 :0 +PONG",
  );
  await talk.say("PUBLISH news d");
  await other.heard(">4 $8 pmessage $2 n* $4 news $1 d");
  assertEquals(await one.say("PING"), "+PONG");
  assertEquals(await other.say("RESET", "PING"), "+RESET +PONG");
});

virtualTest("messages: a message of a transaction is sent when all of it was done", async () => {
  const talk = new Talk();
  const listener = new Talk(talk.host);
  await listener.say("SUBSCRIBE done");
  await talk.say("MULTI", "SET k v", "PUBLISH done k", "INCR {k}n");
  assertEquals(await talk.say("EXEC"), "*3 +OK :1 :1");
  await listener.heard("*3 $7 message $4 done $1 k");
  await talk.say("WATCH k", "SET k w", "MULTI", "SET k x", "PUBLISH done never");
  assertEquals(await talk.say("EXEC", "PUBLISH done last"), "*-1 :1");
  await listener.heard("*3 $7 message $4 done $4 last");
  await listener.say("RESET");
});

virtualTest(
  "messages: what a script publishes is sent when it is done, or not at all",
  async () => {
    const talk = new Talk();
    const listener = new Talk(talk.host);
    await listener.say("SUBSCRIBE n");
    const script = "redis.call('publish','n',ARGV[1])return(redis.call('incr',KEYS[1]))";
    // Another table than that of the messages.
    await talk.say("SELECT 1");
    assertEquals(await talk.say(`EVAL ${script} 1 k a`, "SET k x"), ":1 +OK");
    assertMatch(await talk.say(`EVAL ${script} 1 k never`), /^-ERR value is not an integer/);
    assertMatch(await talk.say(`EVAL_RO ${script} 1 k never`), /^-ERR Write commands are not/);
    const [first] = talk.host.tables;
    first!.failure = new StoreError(Err.ACL_DENY, "no");
    assertMatch(await talk.say("DEL k", `EVAL ${script} 1 k b`), /^:1 -UNKNOWN the script ran/);
    first!.failure = undefined;
    const twice = "redis.call('publish','n','d')return{redis.call('publish','n','e')}";
    const said = await talk.say("MULTI", `EVAL ${script} 1 k c`, `EVAL ${twice} 1 k`, "EXEC");
    assertEquals(said, "+OK +QUEUED +QUEUED *2 :2 *1 :0");
    await listener.heard(
      ["a", "c", "d", "e"].map((one) => `*3 $7 message $1 n $1 ${one}`).join(" "),
    );
    await listener.say("RESET");
  },
);

virtualTest("messages: who has missed messages, or may not hear them, is cut off", async () => {
  const talk = new Talk();
  const listener = new Talk(talk.host);
  let cut = 0;
  listener.client.hangUp = () => cut++;
  const [table] = talk.host.tables;
  const cutOff = async (times: number) => {
    for (const until = Date.now() + 60_000; cut < times && Date.now() < until;) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    assertEquals(cut, times);
  };
  table!.failure = new StoreError(Err.ACL_DENY, "no");
  assertMatch(await listener.say("SUBSCRIBE news"), /^-NOPERM/);
  table!.failure = undefined;
  await listener.say("SUBSCRIBE news");
  // A server that is away loses nothing.
  table!.failure = new StoreError(Err.TIMEOUT, "gone");
  assertMatch(await talk.say("PUBLISH news a"), /^-UNKNOWN/);
  table!.failure = undefined;
  await talk.say("PUBLISH news b");
  await listener.heard("*3 $7 message $4 news $1 b");
  // More than a page, of which the first ones are gone.
  const messages = new Messages(table!, "channels");
  const many = Array.from(
    { length: 400 },
    (_, i) => messages.publishing(utf8("news"), utf8(`${i}`)),
  );
  const trim = { name: "xtrim", args: [MESSAGES, utf8("maxlen"), utf8("200")] };
  await table!.run(MESSAGES, [...many, trim]);
  await cutOff(1);
  await listener.say("SUBSCRIBE news");
  table!.failure = new StoreError(Err.UNAUTHENTICATED, "another password");
  await cutOff(2);
});

virtualTest(
  "messages: a message behind a SUBSCRIBE that is not answered yet is heard",
  async () => {
    const talk = new Talk();
    const listener = new Talk(talk.host);
    const table = talk.host.tables[0]!;
    const run = table.run.bind(table);
    table.run = async (...request) => {
      await new Promise((resolve) => setTimeout(resolve, 10));
      return await run(...request);
    };
    const begun = listener.say("SUBSCRIBE a", "SUBSCRIBE b", "SUBSCRIBE c");
    await Promise.all([begun, talk.say("PUBLISH c x")]);
    await listener.heard("*3 $7 message $1 c $1 x");
    const more = listener.say("SUBSCRIBE d");
    await Promise.all([more, talk.say("PUBLISH d y")]);
    await listener.heard("*3 $7 message $1 d $1 y");
    await listener.say("RESET");
  },
);

virtualTest(
  "messages: what was published before an UNSUBSCRIBE is heard before its answer",
  async () => {
    const talk = new Talk();
    const listener = new Talk(talk.host);
    const table = talk.host.tables[0]!;
    const waitFor = table.waitFor.bind(table);
    table.waitFor = async (...request) => {
      await waitFor(...request);
      await new Promise((resolve) => setTimeout(resolve, 50));
    };
    for (const [word, kind] of [["SUBSCRIBE", "message"], ["SSUBSCRIBE", "smessage"]]) {
      await listener.say(`${word} a`);
      await talk.say(kind === "message" ? "PUBLISH a x" : "SPUBLISH a x");
      const [left, ...names] = [word!.replace("SUB", "UNSUB").toLowerCase(), "a"];
      const expected = `*3 $${
        kind!.length
      } ${kind} $1 a $1 x *3 $${left.length} ${left} $1 ${names} :0`;
      assertEquals(await listener.say(`${left} a`), expected);
    }
    // Servers that do not answer keep no client.
    await listener.say("SUBSCRIBE a");
    table.failure = new StoreError(Err.TIMEOUT, "gone");
    assertEquals(await listener.say("UNSUBSCRIBE"), "*3 $11 unsubscribe $1 a :0");
    table.failure = undefined;
  },
);

virtualTest(
  "messages: messages in a row travel together, behind what was said before",
  async () => {
    const talk = new Talk();
    const listener = new Talk(talk.host);
    await listener.say("SUBSCRIBE n");
    const { requests } = talk.host.tables[0]!;
    // The first one makes certain that the stream lasts.
    assertEquals(await talk.say("PUBLISH n 0"), ":1");
    await listener.heard("*3 $7 message $1 n $1 0");
    requests.length = 0;
    const said = await talk.say("SET k v", "PUBLISH n 1", "PUBLISH n 2", "GET k", "PUBLISH n 3");
    assertEquals(said, "+OK :1 :1 $1 v :1");
    await listener.heard("*3 $7 message $1 n $1 1 *3 $7 message $1 n $1 2 *3 $7 message $1 n $1 3");
    const written = requests.filter(([name]) => name !== "xread");
    assertEquals(written, [["set"], ["xadd", "xadd", "get"], ["xadd"]]);
    await listener.say("RESET");
  },
);

virtualTest("messages: channels of SSUBSCRIBE are others than those of SUBSCRIBE", async () => {
  const talk = new Talk();
  const [one, other] = [new Talk(talk.host), new Talk(talk.host)];
  assertEquals(
    await one.say("SSUBSCRIBE news more", "SUNSUBSCRIBE more"),
    "*3 $10 ssubscribe $4 news :1 *3 $10 ssubscribe $4 more :2 *3 $12 sunsubscribe $4 more :1",
  );
  assertMatch(await one.say("GET k"), /^-ERR Can't execute 'get': only/);
  await other.say("SUBSCRIBE news");
  await other.say("PSUBSCRIBE *");
  assertEquals(await talk.say("SPUBLISH news a", "PUBLISH news b", "SPUBLISH none c"), ":1 :2 :0");
  await one.heard("*3 $8 smessage $4 news $1 a");
  await other.heard("*3 $7 message $4 news $1 b *4 $8 pmessage $1 * $4 news $1 b");
  assertEquals(
    await talk.say("PUBSUB SHARDNUMSUB news x", "PUBSUB SHARDCHANNELS", "PUBSUB CHANNELS"),
    "*4 $4 news :1 $1 x :0 *1 $4 news *1 $4 news",
  );
  assertEquals(
    await talk.say("MULTI", "SET k v", "SPUBLISH news d", "EXEC"),
    "+OK +QUEUED +QUEUED *2 +OK :1",
  );
  await one.heard("*3 $8 smessage $4 news $1 d");
  assertEquals(await one.say("SUNSUBSCRIBE", "PING"), "*3 $12 sunsubscribe $4 news :0 +PONG");
  await other.say("RESET");
});
