// Keyspace notifications from a real cluster. tests/external/redis_peer_test.ts compares the event names with those of Redis.

import { assert, assertEquals, assertMatch } from "@std/assert";
import { KEYSPACE_EVENTS_ENV } from "../../../../src/schema/table_envs.ts";
import { waitFor } from "../../../support/wait.ts";
import type { RawClient } from "../../redis/gateway/raw_client.ts";
import { Gateway } from "./gateway.ts";

/** The channel and the message of the next notifications. */
async function next(listener: RawClient, count: number): Promise<string[]> {
  const heard: string[] = [];
  while (heard.length < count) {
    heard.push((await listener.hear()).split(" ").slice(-3).filter((_, i) => i !== 1).join(" "));
  }
  return heard;
}

async function off(gateway: Gateway): Promise<void> {
  const client = await gateway.connect("admin", 1);
  const feed = gateway.cluster.table("second").changes({ oldIfRecorded: true })
    [Symbol.asyncIterator]();
  await feed.next();
  for (const line of ["INCR n", "INCR n", "SET last 1"]) await client.say(line);
  for await (const change of feed) {
    if (change.kind !== "put") continue;
    assertEquals([change.sortKey.length, change.old], [0, undefined]);
    if (change.hashKey.length > 1) break;
  }
}

async function configuration(gateway: Gateway): Promise<void> {
  const client = await gateway.connect();
  const flags = async () => (await client.say("CONFIG GET notify-keyspace-events")).split(" ")[4];
  assertEquals(await client.say("CONFIG SET notify-keyspace-events KEg$lshzxetd"), "+OK");
  assertEquals(await flags(), "AKE");
  for (const wrong of ["Eq", "Em"]) {
    assertMatch(await client.say(`CONFIG SET notify-keyspace-events ${wrong}`), /^-ERR/);
  }
  const user = await gateway.connect("local");
  assertMatch(await user.say("CONFIG SET notify-keyspace-events Ex"), /^-NOPERM/);
  assertEquals(await flags(), "AKE");
  assertEquals(await client.say("CONFIG SET notify-keyspace-events ''"), "+OK");
  assertEquals(await flags(), undefined);
}

async function expiry(gateway: Gateway): Promise<void> {
  const [client, listener] = [await gateway.connect("admin", 1), await gateway.connect()];
  await client.say("SET before 1 EX 1000");
  await client.say("CONFIG SET notify-keyspace-events Ex");
  await listener.say("SUBSCRIBE __keyevent@1__:expired");
  const lines = [
    "SET renewed 1 EX 1000",
    "PERSIST renewed",
    "SET deleted 1 EX 1000",
    "DEL deleted",
  ];
  for (const line of [...lines, "PEXPIRE before 1", "HSET cart a 1", "PEXPIRE cart 1"]) {
    await client.say(line);
  }
  assertEquals((await next(listener, 2)).map((one) => one.split(" ")[1]).sort(), [
    "before",
    "cart",
  ]);
  await client.say("SET last 1 PX 1");
  assertEquals(await next(listener, 1), ["__keyevent@1__:expired last"]);
}

async function overwritten(gateway: Gateway): Promise<void> {
  const [client, listener] = [await gateway.connect("admin", 1), await gateway.connect()];
  await client.say("CONFIG SET notify-keyspace-events KAn");
  await listener.say("SUBSCRIBE __keyspace@1__:k");
  const events = async (count: number) =>
    (await next(listener, count)).map((one) => one.split(" ")[1]).join(" ");
  for (const [line, expected] of [["SET k 1", "set"], ["INCR k", "incrby"]]) {
    await client.say("SET k 1 PX 20");
    await waitFor("the expiry", async () => await client.say("EXISTS k") === ":0");
    await client.say(line!);
    await client.say("DEL k");
    assertEquals(await events(7), `new set expire expired new ${expected} del`);
  }
  const table = gateway.cluster.table("second");
  await table.set("k", "", "1", { ttl: 1000 });
  await table.set("k", "other", "1");
  await table.del("k", "");
  await table.del("k", "");
  await client.say("LPUSH k a");
  assertEquals(await events(6), "new set expire del new lpush");
  assertEquals(await table.sortKeyCount("k"), 3, "the head, the element and the other row");
}

async function elsewhere(gateway: Gateway): Promise<void> {
  const [client, listener] = [await gateway.connect(), await gateway.connect("local")];
  await client.say("CONFIG SET notify-keyspace-events ''");
  await listener.say("PSUBSCRIBE *");
  for (const table of ["first", "second"]) {
    await gateway.cluster.admin.updateEnvs(table, { set: { [KEYSPACE_EVENTS_ENV]: "E$" } });
  }
  const other = await gateway.connect("admin", 1);
  const heard: string[] = [];
  const hearing = next(listener, 3).then((all) => heard.push(...all));
  await waitFor("events", async () => {
    await other.say("SET secret 1");
    await client.say("SET open 1");
    return heard.length > 0;
  });
  await hearing;
  assert(heard.every((one) => one === "__keyevent@0__:set open"), heard.join());
}

Deno.test("keyspace notifications", async (t) => {
  await using gateway = await Gateway.start();
  await gateway.createUser("local", ["read", "write"]);
  const steps = {
    "while they are off, a write logs no event row and no old value": off,
    "CONFIG SET checks the flags and the permission, and CONFIG GET normalizes them": configuration,
    "each key that expires is reported once, without being read": expiry,
    "an expired key that is overwritten, and writes by another protocol": overwritten,
    "flags set elsewhere reach subscribers, for the tables that they may read": elsewhere,
  };
  for (const [title, step] of Object.entries(steps)) await t.step(title, () => step(gateway));
});
