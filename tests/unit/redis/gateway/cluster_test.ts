// What cluster clients are told, and where they are sent, over a table whose slots three servers have.

import { assertEquals, assertMatch } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import { Client, type ClientList } from "../../../../src/redis/gateway/client.ts";
import { Conversation } from "../../../../src/redis/gateway/conversation.ts";
import type { ServedSlots, Slots } from "../../../../src/redis/gateway/host.ts";
import { MapHost } from "./map_keyspace.ts";

const PARTS: readonly ServedSlots[] = [
  { first: 0, last: 8191, address: "10.0.0.1:6380", isServed: true },
  { first: 8192, last: 12_287, address: "10.0.0.2:6380", isServed: true },
  { first: 12_288, last: 16_383, address: "", isServed: false },
];

/** @param isNode This front is the one at 10.0.0.1:6380. */
function talkTo(isNode: boolean) {
  const host = new MapHost();
  const world = { opened: 0, isSlotted: undefined as boolean | undefined, isLooking: false };
  const slots: Slots = {
    get isSlotted() {
      return world.isSlotted;
    },
    open() {
      world.opened++;
      world.isSlotted = true;
      return Promise.resolve();
    },
    served: () => Promise.resolve(PARTS),
    keysIn: (slot, count) => Promise.resolve([`${slot}`, "b"].map(utf8).slice(0, count)),
    ...(isNode
      ? {
        movedTo(slot) {
          const { address } = PARTS.find(({ last }) => slot <= last)!;
          const moved = address === "10.0.0.1:6380" || address === "" ? undefined : address;
          return world.isLooking ? Promise.resolve(moved) : moved;
        },
      }
      : {}),
  };
  Object.assign(host.tables[0]!, { slots });
  const others: ClientList = { nextId: () => 1, all: () => [], size: 1, sizeMax: 9 };
  const client = new Client(host, others, "127.0.0.1:1234");
  const out = new OutBuffer();
  const conversation = new Conversation(client, out);
  const say = async (...lines: readonly string[]) => {
    await conversation.perform(
      lines.map((line) => ({ args: line.split(" ").map(utf8), problem: "" })),
    );
    return fromUtf8(out.take()).replaceAll("\r\n", " ").trimEnd();
  };
  return { host, world, say };
}

Deno.test("cluster: slots, nodes and state are those of the routes", async () => {
  const { say } = talkTo(false);
  const slots = await say("CLUSTER SLOTS");
  assertMatch(slots, /^\*3 \*3 :0 :8191 \*4 \$8 10\.0\.0\.1 :6380 /);
  assertMatch(slots, / :8192 :12287 \*4 \$8 10\.0\.0\.2 :6380 /);
  assertMatch(slots, / :12288 :16383 \*4 \$9 127\.0\.0\.1 :6379 /, "what has no address is here");
  const nodes = (await say("CLUSTER NODES")).split("\n").filter((line) => line.includes("master"));
  assertEquals(nodes.map((line) => / (\S+)@\d+ (\S+) .* (\S+)$/.exec(line)!.slice(1).join(" ")), [
    "10.0.0.1:6380 master 0-8191",
    "10.0.0.2:6380 master 8192-12287",
    "127.0.0.1:6379 myself,master 12288-16383",
  ]);
  const id = /^\$40 (\S+)$/.exec(await say("CLUSTER MYID"))![1]!;
  assertEquals(nodes.filter((line) => line.includes(id)).length, 1);
  const info = await say("CLUSTER INFO");
  assertMatch(info, /cluster_state:fail .*slots_ok:12288 .*slots_fail:4096 .*known_nodes:3/);
  assertMatch(await say("CLUSTER SHARDS"), /^\*3 /);
  assertMatch(await say("INFO cluster"), /cluster_enabled:1/);
  assertEquals(await say("CLUSTER KEYSLOT foo"), ":12182");
  assertEquals(await say("CLUSTER COUNTKEYSINSLOT 5", "CLUSTER GETKEYSINSLOT 5 1"), ":2 *1 $1 5");
  assertMatch(await say("CLUSTER COUNTKEYSINSLOT 16384"), /^-ERR Invalid slot/);
});

Deno.test("cluster: without slots one front answers for all of them", async () => {
  const host = new MapHost();
  const others: ClientList = { nextId: () => 1, all: () => [], size: 1, sizeMax: 9 };
  const out = new OutBuffer();
  const conversation = new Conversation(new Client(host, others, "127.0.0.1:1"), out);
  const say = async (line: string) => {
    await conversation.perform([{ args: line.split(" ").map(utf8), problem: "" }]);
    return fromUtf8(out.take()).replaceAll("\r\n", " ").trimEnd();
  };
  assertMatch(await say("CLUSTER SLOTS"), /^\*1 \*3 :0 :16383 \*4 \$9 127\.0\.0\.1 :6379 /);
  assertMatch(await say("CLUSTER INFO"), /cluster_state:ok/);
  assertMatch(await say("CLUSTER COUNTKEYSINSLOT 5"), /^-ERR keys are not placed/);
});

Deno.test("cluster: a server sends clients to the one that has the key", async () => {
  const { say, world, host } = talkTo(true);
  // a: 15495, b: 3300, foo: 12182, c: 7365.
  assertEquals(await say("SET b 1", "GET foo", "SET a 1"), "+OK -MOVED 12182 10.0.0.2:6380 +OK");
  assertEquals(world.opened, 1);
  assertMatch(await say("MGET b c"), /^-CROSSSLOT/, "each of two servers would name the other");
  assertEquals(await say("MSET {b}1 x {b}2 y", "DEL {b}1 {b}2"), "+OK :2");
  const moved = "-MOVED 12182 10.0.0.2:6380";
  assertEquals(await say("WATCH foo"), moved);
  assertEquals(await say("BLPOP foo 1"), moved);
  assertEquals(await say("BLMPOP 1 1 foo LEFT", "BZMPOP 1 1 foo MIN"), `${moved} ${moved}`);
  assertEquals(await say("XREAD BLOCK 1 STREAMS foo 0"), moved);
  assertEquals(await say("OBJECT ENCODING foo"), moved);
  assertEquals(
    await say("MULTI", "SET b 2", "SET foo 2", "EXEC", "GET b"),
    `+OK +QUEUED ${moved} -EXECABORT Transaction discarded because of previous errors. $1 1`,
  );
  assertEquals(host.tables[0]!.requests.flat().filter((name) => name === "get").length, 1);
});

Deno.test("cluster: while a server looks where a key is, later commands wait for their turn", async () => {
  const { say, world } = talkTo(true);
  await say("SET b 1");
  world.isLooking = true;
  assertEquals(
    await say("INCR b", "GET foo", "INCR b", "OBJECT ENCODING foo", "TYPE b", "GET b"),
    ":2 -MOVED 12182 10.0.0.2:6380 :3 -MOVED 12182 10.0.0.2:6380 +string $1 3",
  );
  assertMatch(
    await say("MULTI", "INCR b", "INCR foo", "EXEC"),
    /^\+OK \+QUEUED -MOVED 12182 \S+ -EXECABORT/,
  );
});

Deno.test("cluster: all keys of a slot live together", async () => {
  const { say, host } = talkTo(false);
  // Both are in slot 0, and neither has a tag.
  const [one, other] = ["3560", "6212"];
  assertEquals(await say(`CLUSTER KEYSLOT ${one}`, `CLUSTER KEYSLOT ${other}`), ":0 :0");
  assertEquals(await say(`MSETNX ${one} 1 ${other} 2`), ":1");
  assertEquals(host.tables[0]!.requests, [["msetnx"]]);
});
