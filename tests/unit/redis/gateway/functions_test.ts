// Functions of libraries, and what clients may do with them.

import { assertEquals, assertMatch } from "@std/assert";
import { fromHex, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import { Conversation } from "../../../../src/redis/gateway/conversation.ts";
import type { Slots } from "../../../../src/redis/gateway/host.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

/** Says words with blanks in them. */
async function say(talk: Talk, ...words: readonly (string | Uint8Array)[]): Promise<string> {
  const out = new OutBuffer();
  const conversation = new Conversation(talk.client, out);
  const args = words.map((word) => typeof word === "string" ? utf8(word) : word);
  await conversation.perform([{ args, problem: "" }]);
  return fromUtf8(out.take()).replaceAll("\r\n", " ").trimEnd();
}

const COUNTER = `#!lua name=counter
local calls = 0
local function add(keys, args)
  calls = calls + 1
  return { redis.call('INCRBY', keys[1], args[1]), calls }
end
redis.register_function('add', add)
redis.register_function{
  function_name = 'look', callback = function(keys) return redis.call('GET', keys[1]) end,
  flags = { 'no-writes' }, description = 'Tells the number',
}`;

Deno.test("FUNCTION: a library is loaded once, and runs the same at every front", async () => {
  const host = new MapHost();
  const [one, other] = [new Talk(host), new Talk(host)];
  assertEquals(await say(one, "FUNCTION", "LOAD", COUNTER), "$7 counter");
  assertEquals(
    await say(one, "FUNCTION", "LOAD", COUNTER),
    "-ERR Library 'counter' already exists",
  );
  // What a call leaves behind in a library is not there for the next one.
  assertEquals(await other.say("FCALL add 1 n 5", "FCALL add 1 n 2"), "*2 :5 :1 *2 :7 :1");
  assertEquals(await other.say("FCALL_RO look 1 n", "FCALL look 1 n"), "$1 7 $1 7");
  assertEquals(host.tables[0]!.requests.at(-1), ["fcall_ro", "fcall_ro"]);
  assertMatch(
    await other.say("FCALL_RO add 1 n 1"),
    /^-ERR Can not execute a script with write flag/,
  );
  const later = COUNTER.replace("keys[1], args[1]", "keys[1], 100");
  assertEquals(await say(one, "FUNCTION", "LOAD", "REPLACE", later), "$7 counter");
  assertEquals(await other.say("MULTI", "FCALL add 1 n 1", "EXEC"), "+OK +QUEUED *1 *2 :107 :1");
  assertEquals(
    await other.say("FCALL look 1 n", "FUNCTION FLUSH", "FCALL look 1 n"),
    "$3 107 +OK -ERR Function not found",
  );
  await say(one, "FUNCTION", "LOAD", later);
  assertEquals(await other.say("DBSIZE", "FLUSHALL", "FCALL look 1 n"), ":1 +OK $-1");
  assertEquals(
    await other.say("FUNCTION DELETE counter", "FUNCTION DELETE counter"),
    "+OK -ERR Library not found",
  );
  assertEquals(await one.say("FCALL add 1 n 1"), "-ERR Function not found");
});

Deno.test("FUNCTION: what is there is listed, counted, dumped and restored", async () => {
  const talk = new Talk();
  await say(talk, "FUNCTION", "LOAD", COUNTER);
  const functions = "*2 *6 $4 name $3 add $11 description $-1 $5 flags *0 *6 $4 name $4 look " +
    "$11 description $16 Tells the number $5 flags *1 +no-writes";
  assertEquals(
    await talk.say("FUNCTION LIST"),
    `*1 *6 $12 library_name $7 counter $6 engine $3 LUA $9 functions ${functions}`,
  );
  assertEquals(
    await talk.say("FUNCTION LIST LIBRARYNAME x*", "FUNCTION LIST WITH"),
    "*0 -ERR Unknown argument WITH",
  );
  assertMatch(
    await talk.say("FUNCTION STATS"),
    /running_script \$-1 .*libraries_count :1 .*functions_count :2$/,
  );
  const host = new MapHost();
  const other = new Talk(host);
  const own = await dumped(talk);
  assertEquals(await say(other, "FUNCTION", "RESTORE", own), "+OK");
  assertEquals(await other.say("FCALL add 1 n 5"), "*2 :5 :1");
  assertEquals(await say(other, "FUNCTION", "RESTORE", own), "-ERR Library counter already exists");
  assertEquals(await say(other, "FUNCTION", "RESTORE", own, "REPLACE"), "+OK");
  // Of a Redis 7.0.
  assertEquals(await say(other, "FUNCTION", "RESTORE", fromHex(DUMPED)!, "APPEND"), "+OK");
  assertEquals(await other.say("FCALL f 0 x"), "$1 x");
  assertMatch(await other.say("FUNCTION RESTORE x"), /^-ERR DUMP payload version or checksum/);
  assertEquals(await other.say("FUNCTION FLUSH", "FUNCTION LIST"), "+OK *0");
});

Deno.test("FUNCTION: cluster clients load and delete at each server, and find it done", async () => {
  const talk = new Talk();
  const slots: Slots = {
    isSlotted: true,
    open: () => Promise.resolve(),
    movedTo: () => undefined,
    served: () => Promise.resolve([]),
    keysIn: () => Promise.resolve([]),
  };
  Object.assign(talk.host.tables[0]!, { slots });
  for (let server = 0; server < 2; server++) {
    assertEquals(await say(talk, "FUNCTION", "LOAD", COUNTER), "$7 counter");
  }
  const other = await say(talk, "FUNCTION", "LOAD", `${COUNTER}\n`);
  assertEquals(other, "-ERR Library 'counter' already exists");
  assertEquals(await talk.say("FUNCTION DELETE counter", "FUNCTION DELETE counter"), "+OK +OK");
});

const DUMPED =
  "f5c3405140561f23216c7561206e616d653d6d796c69620a72656469732e72656769737465725f0d66756e6374" +
  "696f6e282766272c20e0000d116b6579732c2061726773292072657475726e600c075b315d20656e64290a00cf59a6b2952470a7";

/** What FUNCTION DUMP gives. */
async function dumped(talk: Talk): Promise<Uint8Array> {
  const out = new OutBuffer();
  await new Conversation(talk.client, out).perform([{
    args: ["FUNCTION", "DUMP"].map(utf8),
    problem: "",
  }]);
  const bytes = out.take();
  const start = bytes.indexOf(0x0a) + 1;
  return bytes.slice(start, bytes.length - 2);
}
