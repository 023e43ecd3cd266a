// Copies in clients: every one that is not true any more is followed by a message, or by the end of the connection.

import { assert, assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { followerOf } from "../../../../src/redis/gateway/tracking.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";
import { waitFor } from "../../../support/wait.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

/** Two clients of one front, the first with RESP3. */
async function pair(options?: ConstructorParameters<typeof MapHost>[0]) {
  const host = new MapHost(options);
  const writer = new Talk(host);
  const reader = new Talk(host, [writer.client]);
  await reader.say("HELLO 3");
  return { host, reader, writer, table: host.tables[0]! };
}

function invalid(...keys: readonly string[]): string {
  return keys.map((key) => `>2 $10 invalidate *1 $${key.length} ${key}`).join(" ");
}

virtualTest("tracking: a key that was read is told once when anybody changes it", async () => {
  const { reader, writer, table } = await pair();
  await writer.say("SET a 1", "HSET h f v");
  assertEquals(
    await reader.say("CLIENT TRACKING ON", "GET a", "HGET h f", "MGET b c"),
    "+OK $1 1 $1 v *2 _ _",
  );
  await writer.say("SET a 2", "SET a 3", "SET other 1", "HSET h f w", "SET c 1");
  await reader.heard(invalid("a", "h", "c"));
  // By another server, or a client of another protocol.
  assertEquals(await reader.say("GET a"), "$1 3");
  table.touch(utf8("a"));
  await reader.heard(invalid("a"));
  await reader.say("GET a", "GET b");
  await writer.say("FLUSHALL");
  await reader.heard(">2 $10 invalidate _");
  assertEquals(await reader.say("CLIENT TRACKING OFF", "GET b"), "+OK _");
  await writer.say("SET b 1");
  assertEquals(await reader.say("PING"), "+PONG");
});

virtualTest(
  "tracking: a client hears of its own write with the answer, however slow the feed is",
  async () => {
    const { reader, table } = await pair();
    table.changes = async function* () {
      yield "live";
      await new Promise(() => {});
    };
    await reader.say("SET a 1", "RPUSH l x y", "CLIENT TRACKING ON", "GET a", "GET b");
    assertEquals(await reader.say("SET a 2", "SET other 1"), `+OK +OK ${invalid("a")}`);
    assertEquals(await reader.say("SET a 3"), "+OK");
    await reader.say("GET a", "MULTI", "INCR a", "GET b");
    assertEquals(await reader.say("EXEC"), `*2 :4 _ ${invalid("a")}`);
    await reader.say("GET a");
    assertEquals(await reader.say("EVAL return(redis.call('del','a')) 1 a"), `:1 ${invalid("a")}`);
    await reader.say("LLEN l");
    assertEquals(await reader.say("BLPOP l 0"), `*2 $1 l $1 x ${invalid("l")}`);
    await reader.say("LLEN l");
    assertEquals(await reader.say("MOVE l 1"), `:1 ${invalid("l")}`);
    assertEquals(await reader.say("FLUSHDB"), ">2 $10 invalidate _ +OK");
  },
);

virtualTest("tracking: a change while a key is read is told behind the answer", async () => {
  const { reader, writer, table } = await pair();
  await writer.say("SET a 1");
  await reader.say("CLIENT TRACKING ON");
  const run = table.run.bind(table);
  table.run = async (key, calls, watched) => {
    const replies = await run(key, calls, watched);
    if (calls.some(({ name }) => name === "get")) {
      table.run = run;
      await writer.say("SET a 2");
      // The feed is quicker than the answer.
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    return replies;
  };
  assertEquals(await reader.say("GET a"), `$1 1 ${invalid("a")}`);
});

virtualTest(
  "tracking: a key that ends by itself is told, also if it was read in a transaction",
  async () => {
    const { reader, writer } = await pair();
    await writer.say("SET a 1 PX 150", "SET b 1 PX 150", "SET c 1");
    await reader.say("CLIENT TRACKING ON");
    assertEquals(
      await reader.say("GET a", "MULTI", "GET b", "GET c", "EXEC").then((said) => said.slice(0, 4)),
      "$1 1",
    );
    await reader.heard(invalid("a", "b"));
    assertEquals(await reader.say("GET a"), "_");
  },
);

virtualTest("tracking: a hash is invalidated when one of its fields expires", async () => {
  const { reader, writer } = await pair();
  await writer.say("HSET h kept 1", "HSETEX h PX 1000 FIELDS 1 f 1");
  assertEquals(await reader.say("CLIENT TRACKING ON", "HGET h f"), "+OK $1 1");
  await reader.heard(invalid("h"));
  assertEquals(await reader.say("HGET h f"), "_");
});

virtualTest(
  "tracking: while changes may be missing no copy lasts, and afterwards they do again",
  async () => {
    const { reader, writer, table } = await pair();
    await writer.say("SET a 1");
    await reader.say("CLIENT TRACKING ON", "GET a");
    table.isLate = true;
    await reader.heard(">2 $10 invalidate _");
    assertEquals(await reader.say("GET a"), `$1 1 ${invalid("a")}`);
    table.isLate = false;
    await new Promise((resolve) => setTimeout(resolve, 50));
    assertEquals(await reader.say("GET a"), "$1 1");
    // The table was restored.
    table.breakFeeds(new StoreError(Err.POSITION_LOST, "restored"));
    await reader.heard(">2 $10 invalidate _");
    await waitFor(async () => await reader.say("GET a") === "$1 1");
    await writer.say("SET a 2");
    await reader.heard(invalid("a"));
    let isCut = false;
    reader.client.hangUp = () => isCut = true;
    table.breakFeeds(new StoreError(Err.ACL_DENY, "may not read"));
    await reader.heard(">2 $10 invalidate _");
    assert(isCut);
  },
);

virtualTest(
  "tracking: OPTIN and OPTOUT choose among the reads, NOLOOP leaves out what a client writes",
  async () => {
    const { reader, writer } = await pair();
    await reader.say("CLIENT TRACKING ON OPTIN", "GET a", "CLIENT CACHING YES", "GET b", "GET c");
    await writer.say("MSET a 1 b 1 c 1");
    await reader.heard(invalid("b"));
    await reader.say(
      "CLIENT TRACKING OFF",
      "CLIENT TRACKING ON OPTOUT NOLOOP",
      "CLIENT CACHING NO",
      "GET a",
      "GET b",
      "GET c",
    );
    assertEquals(await reader.say("SET b 2"), "+OK");
    await writer.say("MSET a 2 c 2");
    await reader.heard(invalid("c"));
    await reader.say("GET a");
    assertMatch(await reader.say("LPUSH a x"), /^-WRONGTYPE .* >2 \$10 invalidate \*1 \$1 a$/);
    assertMatch(await reader.say("CLIENT TRACKING ON BCAST"), /^-ERR You can't switch BCAST/);
    assertMatch(
      await reader.say("CLIENT TRACKINGINFO"),
      /~3 \$2 on \$6 optout \$6 noloop \$8 redirect :0/,
    );
  },
);

virtualTest(
  "tracking: NOLOOP tells of a write that has changed nothing, as the key is followed no more",
  async () => {
    const { reader, writer } = await pair();
    await reader.say("SET a 1", "CLIENT TRACKING ON NOLOOP", "GET a");
    assertEquals(await reader.say("SETNX a 2"), `:0 ${invalid("a")}`);
    await reader.say("GET a");
    assertEquals(await reader.say("EVAL return(1) 1 a"), ":1", "a script leaves it tracked");
    await reader.say("GET a", "WATCH b");
    await writer.say("SET b 1");
    assertEquals(await reader.say("MULTI", "SET a 2", "EXEC"), `+OK +QUEUED _ ${invalid("a")}`);
    await reader.say("GET a");
    assertEquals(await reader.say("MULTI", "SET a 2", "EXEC"), "+OK +QUEUED *1 +OK");
  },
);

virtualTest(
  "tracking: BCAST tells all keys that begin so; REDIRECT tells another connection",
  async () => {
    const { host, reader, writer } = await pair();
    assertMatch(
      await reader.say("CLIENT TRACKING ON PREFIX u"),
      /^-ERR PREFIX option requires BCAST/,
    );
    assertMatch(
      await reader.say("CLIENT TRACKING ON BCAST PREFIX u PREFIX us"),
      /^-ERR Prefix 'u' overlaps/,
    );
    await reader.say("CLIENT TRACKING ON BCAST PREFIX user: PREFIX cart:", "GET user:2");
    await writer.say("SET user:1 a", "SET other b", "SET user:2 c");
    await writer.say("SET cart:1 d");
    await reader.heard(invalid("user:1", "user:2", "cart:1"));
    await reader.say("RESET");

    const listener = new Talk(host);
    const client = new Talk(host, [listener.client]);
    await listener.say("SUBSCRIBE __redis__:invalidate");
    assertMatch(
      await client.say("CLIENT TRACKING ON REDIRECT 99"),
      /^-ERR The client ID you want redirect to/,
    );
    assertEquals(
      await client.say(
        `CLIENT TRACKING ON REDIRECT ${listener.client.id}`,
        "CLIENT GETREDIR",
        "GET a",
      ),
      "+OK :7 $-1",
    );
    await writer.say("SET a 1");
    await listener.heard("*3 $7 message $20 __redis__:invalidate *1 $1 a");
    listener.client.isLeaving = true;
    await client.say("GET a");
    await writer.say("SET a 2");
    while (followerOf(client.client)?.isBroken === false) {
      await new Promise((next) => setTimeout(next, 5));
    }
    assertMatch(await client.say("CLIENT TRACKINGINFO"), /broken_redirect/);
  },
);

virtualTest(
  "tracking: a key that a script has read is invalidated, but not by scripts that only read it",
  async () => {
    const { reader, writer } = await pair();
    const read = "EVAL return(redis.call('get',KEYS[1])) 1";
    await writer.say("SET a 1", "SET b 1");
    assertEquals(await reader.say("CLIENT TRACKING ON", `${read} a`, `${read} a`), "+OK $1 1 $1 1");
    await reader.say("MULTI", `${read} b`);
    assertEquals(await reader.say("EXEC"), "*1 $1 1");
    await writer.say("DEL a", "DEL b");
    await reader.heard(invalid("a", "b"));
  },
);
