// Redis commands neither bypass a user's permissions nor lose their guarantees because of them.

import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { waitFor } from "../../../support/wait.ts";
import { Gateway } from "./gateway.ts";

const library = (body: string) =>
  `"#!lua name=shop\\nredis.register_function('Look', function(k) ${body} end)"`;

async function mset(gateway: Gateway): Promise<void> {
  const writer = await gateway.createUser("blind", ["write"]);
  const keys = ["ma", "mb", "mc", "md"];
  const rows = keys.map((hashKey) => ({ table: "first", hashKey, sortKeys: [""] }));
  for (let i = 0; i < 40; i++) {
    const [reply, seen] = await Promise.all([
      writer.say(`MSET ${keys.map((key) => `${key} ${i}`).join(" ")}`),
      gateway.cluster.read(rows),
    ]);
    assertEquals(reply, "+OK");
    assertEquals(new Set(seen.map(([value]) => value && fromUtf8(value))).size, 1);
  }
  // After a conflict, and with a busy hash key, a transaction takes two rounds.
  await using blind = gateway.open("blind");
  await blind.write(keys.map((hashKey, i) => {
    return { table: "first", hashKey, changes: [{ put: "", value: "v" }], busy: i === 0 };
  }));
  const transaction = [];
  for (const line of ["MULTI", "SET ma x", "SET mb y", "EXEC"]) {
    transaction.push(await writer.say(line));
  }
  assertEquals(transaction.at(-1), "*2 +OK +OK");
  const many = Array.from({ length: 150 }, (_, i) => `many${i} v`).join(" ");
  assertEquals(await writer.say(`MSET ${many}`), "+OK");
  const large = "x".repeat(600_000);
  assertEquals(await writer.say(`MSET mc ${large} md ${large}`), "+OK");
  const admin = await gateway.connect();
  assertEquals(await admin.say("MGET ma mb many149"), "*3 $1 x $1 y $1 v");
}

async function exec(client, ...lines) {
  for (const line of ["MULTI", ...lines]) await client.say(line);
  return await client.say("EXEC");
}

async function blindWrites(gateway: Gateway): Promise<void> {
  const writer = await gateway.connect("blind", 5);
  assertEquals(await exec(writer, "SET a 1", "SET b 1 EX 99", "SET c 1"), "*3 +OK +OK +OK");
  // Inside MULTI, nothing can fall back to running key by key.
  assertEquals(await exec(writer, "DEL a b d", "SELECT 6", "SET a 1"), "*3 :2 +OK +OK");
  for (const read of ["GET a", "EXISTS a", "SET a 2 GET", 'EVAL "return 1" 0']) {
    assertMatch(await exec(writer, "SET b 2", "SET c 2", read), /^-NOPERM/, read);
  }
  assertEquals(await writer.say("DEL a b c"), ":1");
}

async function readOnlyTable(gateway: Gateway): Promise<void> {
  const user = await gateway.createUser("mixed", ["read"]);
  await gateway.cluster.admin.users.grant("mixed", ["read", "write"], "second");
  await user.say("SELECT 1");
  await waitFor("the grant", async () => await user.say("SET n 0") === "+OK");
  assertEquals(await exec(user, "INCR n", "SELECT 0", "MGET ma mb"), "*3 :1 +OK *2 $1 x $1 y");
  assertEquals(await user.say("COPY ma copied DB 1"), ":1");
  assertMatch(await user.say("MOVE ma 1"), /^-NOPERM/);
  assertMatch(await user.say("DEL ma mb"), /^-NOPERM/);
  assertMatch(await exec(user, "DEL none", "SELECT 1", "INCR n"), /^-NOPERM/);
  await user.say("SELECT 1");
  assertEquals(await exec(user, "GET n", "DEL n copied ma"), "*2 $1 1 :2");
}

async function functions(gateway: Gateway): Promise<void> {
  const admin = await gateway.connect("admin", 1);
  const user = await gateway.connect("local");
  await admin.say("SET balance 42");
  await admin.say(`FUNCTION LOAD ${library("return redis.call('get', k[1])")}`);
  const changed = library("return redis.call('set', k[1], 0)");
  for (const line of [`LOAD REPLACE ${changed}`, "DELETE shop", "FLUSH"]) {
    assertMatch(await user.say(`FUNCTION ${line}`), /^-NOPERM/);
  }
  assertEquals(await admin.say("FCALL look 1 balance"), "$2 42");
  assertEquals(await user.say(`HSET "\u00ff\\x00functions" shop ${changed}`), ":0");
  assertMatch(await admin.say("FCALL Look 1 balance"), /^-NOPERM/);
  assertEquals(await admin.say("GET balance"), "$2 42");
  assertEquals(await admin.say("DBSIZE"), ":1");
}

async function flushAll(gateway: Gateway): Promise<void> {
  const [first, second] = [await gateway.connect(), await gateway.connect("admin", 1)];
  for (const client of [first, second]) await client.say("SET left 1");
  assertMatch(await (await gateway.connect("local")).say("FLUSHALL"), /^-NOPERM/);
  assertEquals(await first.say("EXISTS left"), ":1");
  assertEquals(await first.say("FLUSHDB"), "+OK");
  assertEquals(await second.say("EXISTS left"), ":1");
  assertEquals(await first.say("FLUSHALL"), "+OK");
  assertEquals(await second.say("EXISTS left"), ":0");
}

async function slowLog(gateway: Gateway): Promise<void> {
  const admin = await gateway.connect();
  await admin.say("CONFIG SET slowlog-log-slower-than 0");
  const former = await gateway.createUser("temp", []);
  await former.say("ECHO private-value");
  assertMatch(await former.say("SLOWLOG GET"), /private-value/);
  await admin.say("MIGRATE 127.0.0.1 1 none 0 100 AUTH private-password");
  assert(!(await admin.say("SLOWLOG GET 128")).includes("private-password"));
  await gateway.cluster.admin.users.drop("temp");
  const later = await gateway.createUser("temp", []);
  assert(!(await later.say("SLOWLOG GET 128")).includes("private-value"));
  await admin.say("CONFIG SET slowlog-log-slower-than 10000");
}

async function otherUser(gateway: Gateway): Promise<void> {
  const [client, writer] = [await gateway.connect(), await gateway.connect()];
  const witness = await gateway.connect();
  for (const one of [client, witness]) {
    await one.say("HELLO 3");
    assertEquals(await one.say("CLIENT TRACKING ON BCAST"), "+OK");
  }
  assertEquals(await client.say("MONITOR"), "+OK");
  await client.send('AUTH plain "plain password"');
  await waitFor("AUTH", async () => await client.hear() === "+OK");
  await writer.say("SET secret-name 1");
  await waitFor("the invalidation", async () => (await witness.hear()).includes("secret-name"));
  assertEquals(await client.say("PING"), "+PONG");

  const listener = await gateway.connect();
  await listener.say("HELLO 3");
  await listener.say("SUBSCRIBE news");
  assertEquals(await listener.say('AUTH local "local password"'), "+OK");
  await writer.say("PUBLISH news one");
  assertEquals(await listener.hear(), ">3 $7 message $4 news $3 one");
  await assertRejects(() => listener.say('AUTH plain "plain password"'));
}

Deno.test("permissions of Redis commands", async (t) => {
  await using gateway = await Gateway.start();
  await gateway.createUser("local", ["read", "write"]);
  const steps = {
    "MSET across partitions is atomic for a user who may only write": mset,
    "a user who may only write runs transactions in every database, and reads nothing": blindWrites,
    "a transaction needs no write permission on a table that it only reads": readOnlyTable,
    "a library runs only in tables that its author may write to": functions,
    "FLUSHALL empties all databases, or none if a permission is missing": flushAll,
    "SLOWLOG shows no passwords, and nothing of an earlier user with the same name": slowLog,
    "after AUTH a connection receives only what the new user may see": otherUser,
  };
  for (const [title, step] of Object.entries(steps)) await t.step(title, () => step(gateway));
});
