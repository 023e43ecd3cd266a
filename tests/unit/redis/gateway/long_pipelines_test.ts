// Clients that send a whole pipeline before they read, and the ways in which a connection ends while it is owed replies.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { sleep } from "../../../../src/base/async.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { RedisPort } from "../../../../src/redis/gateway/listener.ts";
import { SpoolSpace } from "../../../../src/redis/gateway/reply_spool.ts";
import { rpcContext } from "../../../../src/rpc/options.ts";
import { waitFor } from "../../../support/wait.ts";
import { MapHost } from "./map_keyspace.ts";
import { RawClient } from "./raw_client.ts";

const MIB = 1024 * 1024;
/** Both the commands and the replies of a pipeline exceed what the kernel buffers. */
const PAIRS = 6000;
const PADDING = "p".repeat(8000);
const PIPELINE = Array.from({ length: PAIRS }, (_, i) => `INCR n\r\nECHO ${i}${PADDING}\r\n`)
  .join("");
const REFUSAL = /^-ERR command not executed: .*redis-spool-bytes-max/;

async function start(spool = new SpoolSpace("", 1024 * MIB), settings = {}) {
  const host = Object.assign(new MapHost(), { spool });
  const logged = [];
  const port = new RedisPort(
    host,
    rpcContext({
      identity: { cluster: "", node: "", role: "redis" },
      settings: { sendBufferBytesMax: 256 * 1024, ...settings },
      log: (level, message, { reason = "" } = {}) => {
        if (level !== "debug") logged.push(`${level} ${message}: ${reason}`);
      },
    }),
  );
  const address = await port.listen("127.0.0.1:0");
  const connection = await Deno.connect({ port: Number(address.split(":")[1]) });
  const other = await RawClient.connect(address);
  return {
    port,
    spool,
    logged,
    connection,
    other,
    async send(text) {
      const bytes = utf8(text);
      for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
    },
    /** Reads to the end of the connection, and returns the replies without the headers of strings. */
    async replies() {
      const text = await new Response(connection.readable).text();
      return text.split("\r\n").slice(0, -1).filter((line) => !line.startsWith("$"));
    },
    async [Symbol.asyncDispose]() {
      other[Symbol.dispose]();
      connection[Symbol.dispose]();
      await port.close(1000);
      await waitFor("the spool to be freed", () => spool.usedBytes === 0);
    },
  };
}

function assertInOrder(replies) {
  for (const [at, reply] of replies.entries()) {
    const i = at >> 1;
    assert.ok(reply === (at % 2 === 0 ? `:${i + 1}` : `${i}${PADDING}`), `reply ${at}`);
  }
}

Deno.test("A pipeline that is sent before any reply is read gets every reply, also after a half-close", async () => {
  await using gateway = await start();
  await gateway.send(PIPELINE);
  assert.ok(gateway.spool.usedBytes > 0);
  assert.equal(await gateway.other.say("PING"), "+PONG");
  await gateway.connection.closeWrite();
  const replies = await gateway.replies();
  assert.equal(replies.length, 2 * PAIRS);
  assertInOrder(replies);
  assert.deepEqual(gateway.logged, []);
});

for (
  const [name, directory, limit] of [
    ["is full", "", 2 * MIB],
    ["is switched off", "", 0],
    ["cannot be written", "/nonexistent", 1024 * MIB],
  ]
) {
  Deno.test(`If the spool ${name}, each remaining command gets an error and is not executed`, async () => {
    await using gateway = await start(new SpoolSpace(directory, limit), { keepAliveMs: 1500 });
    await gateway.send(PIPELINE);
    const replies = await gateway.replies();
    assert.equal(replies.length, 2 * PAIRS);
    const executed = replies.findIndex((reply) => REFUSAL.test(reply));
    assert.ok(executed > 0);
    assertInOrder(replies.slice(0, executed));
    assert.ok(replies.slice(executed).every((reply) => REFUSAL.test(reply)));
    assert.equal(await gateway.other.say("INCRBY n 0"), `:${Math.ceil(executed / 2)}`);
    assert.match(gateway.logged.at(-1), /redis-spool-bytes-max/);
  });
}

Deno.test("A missing spool directory is reported when the gateway starts", async () => {
  await using gateway = await start(new SpoolSpace("/nonexistent", MIB));
  assert.match(gateway.logged.join(), /^warn Cannot create files in redis-spool-dir.*No such file/);
});

Deno.test("A subscriber's pipeline gets every reply", async () => {
  await using gateway = await start();
  await gateway.send(`HELLO 3\r\nSUBSCRIBE news\r\n${PIPELINE}QUIT\r\n`);
  assertInOrder((await gateway.replies()).slice(-1 - 2 * PAIRS, -1));
  assert.deepEqual(gateway.logged, []);
});

Deno.test("A subscriber's unread messages do not fill the spool behind its pipeline", async () => {
  await using gateway = await start();
  await gateway.send(`HELLO 3\r\nSUBSCRIBE news\r\n${PIPELINE}`);
  await waitFor("the pipeline", async () => await gateway.other.say("INCRBY n 0") === `:${PAIRS}`);
  for (let i = 0; i < 100; i++) await gateway.other.say(`PUBLISH news ${PADDING}`);
  await waitFor("the subscriber to be closed", () => gateway.port.size === 1);
  assert.match(gateway.logged[0], /does not read its messages/);
});

Deno.test("A client ID of one gateway names no connection of another", async () => {
  await using one = await start();
  await using two = await start();
  const id = (await one.other.say("CLIENT ID")).slice(1);
  assert.ok(Number.isSafeInteger(Number(id)));
  assert.equal(await two.other.say(`CLIENT KILL ID ${id} SKIPME no`), ":0");
  assert.match(await two.other.say(`CLIENT TRACKING on REDIRECT ${id}`), /does not exist/);
});

Deno.test("The end of a refused pipeline gets its errors even if it arrives late", async () => {
  await using gateway = await start(new SpoolSpace("", 0), { keepAliveMs: 1500 });
  await gateway.send(PIPELINE);
  const replies = [];
  for await (
    const line of createInterface({ input: Readable.fromWeb(gateway.connection.readable) })
  ) {
    if (line.startsWith("$")) continue;
    // The gateway has now replied to everything that it has received, and is between two commands.
    if (replies.push(line) === 2 * PAIRS) await gateway.send("INCR n\r\n");
  }
  assert.equal(replies.length, 2 * PAIRS + 1);
  assert.match(replies.at(-1), REFUSAL);
});

Deno.test("The commands of a client that has stopped reading do not stay in memory", async () => {
  await using gateway = await start(undefined, { keepAliveMs: 500 });
  await gateway.other.say(`SETRANGE big ${MIB / 2} v`);
  await gateway.send(`${"GET big\r\n".repeat(60)}SET last 1\r\n`);
  const isDone = async () => await gateway.other.say("EXISTS last") === ":1";
  await waitFor("the last command", isDone, { timeoutMs: 60_000 });
});

Deno.test("A client that disconnects frees its spooled replies", async () => {
  await using gateway = await start();
  await gateway.send(PIPELINE);
  assert.ok(gateway.spool.usedBytes > 0);
  gateway.connection.close();
  await waitFor("the spool to be freed", () => gateway.spool.usedBytes === 0);
});

Deno.test("A client may pause in the middle of a command, and before it reads", async () => {
  await using gateway = await start(undefined, { frameTimeoutMs: 50, keepAliveMs: 100 });
  await gateway.send(`${PIPELINE}*2\r\n$4\r\nINCR`);
  await sleep(1000);
  await gateway.send("\r\n$1\r\nn\r\nQUIT\r\n");
  assert.deepEqual((await gateway.replies()).slice(2 * PAIRS), [`:${PAIRS + 1}`, "+OK"]);
});

Deno.test("A gateway that stops completes the pipeline that is under way", async () => {
  await using gateway = await start();
  await gateway.send("INCR n\r\nINCR");
  await waitFor("the first write", async () => await gateway.other.say("EXISTS n") === ":1");
  const closed = gateway.port.close(60_000);
  await gateway.send(` n\r\n${"INCR n\r\n".repeat(98)}`);
  assert.deepEqual(await gateway.replies(), Array.from({ length: 100 }, (_, i) => `:${i + 1}`));
  await closed;
  assert.deepEqual(gateway.logged, []);
});

for (
  const [cause, close, line] of [
    ["CLIENT KILL", ({ other }) => other.say("CLIENT KILL TYPE normal"), /^warn .*: CLIENT KILL$/],
    ["a shutdown", ({ port }) => port.close(100), /^warn .*: the gateway stops /],
    ["a protocol error", ({ send }) => send("*1\r\n!\r\n"), /^info .*: Protocol error/],
  ]
) {
  Deno.test(`If ${cause} closes a connection that is owed replies, the log names the cause`, async () => {
    await using gateway = await start();
    await gateway.send(PIPELINE);
    await close(gateway);
    await waitFor("the log line", () => gateway.logged.length > 0);
    assert.match(gateway.logged[0], line);
  });
}
