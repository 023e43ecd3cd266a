// Connections over real sockets: pieces, floods, readers that do not read, and the end.

import { assert, assertEquals } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { RedisPort } from "../../../../src/redis/gateway/listener.ts";
import { rpcContext } from "../../../../src/rpc/options.ts";
import type { LogCallback } from "../../../../src/observe/logger.ts";
import type { RpcSettings } from "../../../../src/rpc/contract.ts";
import { MapHost } from "./map_keyspace.ts";
import { waitFor } from "../../../support/wait.ts";

const IDENTITY = { cluster: "", node: "", role: "redis" };

/** A port that ends with its test. */
class TestPort implements AsyncDisposable {
  readonly host: MapHost;
  readonly port: RedisPort;
  address = { hostname: "127.0.0.1", port: 0 };

  constructor(host = new MapHost(), settings: Partial<RpcSettings> = {}, log?: LogCallback) {
    this.host = host;
    const options = { identity: IDENTITY, settings, ...log && { log } };
    this.port = new RedisPort(host, rpcContext(options));
  }

  async start(): Promise<this> {
    const bound = await this.port.listen("127.0.0.1:0");
    this.address = { hostname: "127.0.0.1", port: Number(bound.split(":")[1]) };
    return this;
  }

  connect(): Promise<Deno.TcpConn> {
    return Deno.connect(this.address);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.port.close(1000);
  }
}

/** Reads until the text ends as expected, or the connection does. */
async function readUntil(connection: Deno.Conn, end: string): Promise<string> {
  let text = "";
  const buffer = new Uint8Array(65_536);
  while (!text.endsWith(end) || end === "") {
    const count = await connection.read(buffer);
    if (count === null) break;
    text += fromUtf8(buffer.subarray(0, count));
  }
  return text;
}

async function writeAll(connection: Deno.Conn, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
}

Deno.test("port: a command that comes byte by byte", async () => {
  await using port = await new TestPort().start();
  using connection = await port.connect();
  for (const byte of utf8("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\nxy\r\nGET a\r\n")) {
    await connection.write(Uint8Array.of(byte));
  }
  assertEquals(await readUntil(connection, "xy\r\n"), "+OK\r\n$2\r\nxy\r\n");
});

Deno.test("port: a client that says all at once and no more has every answer, and waits for no key", async () => {
  await using port = await new TestPort().start();
  const answersTo = async (text: string) => {
    using connection = await port.connect();
    await writeAll(connection, utf8(text));
    await connection.closeWrite();
    return await readUntil(connection, "");
  };
  assertEquals(await answersTo("PING\r\nSET a 1\r\nINCR a\r\n"), "+PONG\r\n+OK\r\n:2\r\n");
  const many = await answersTo("INCR n\r\n".repeat(30_000));
  assertEquals(many.slice(-8), ":30000\r\n");
  assertEquals(
    await answersTo("GET a\r\nBLPOP none 0\r\n").then((all) => all.slice(0, 7)),
    "$1\r\n2\r\n",
  );
  assertEquals(await answersTo("GET"), "");
});

Deno.test("port: a fault is told to the client, and written down", async () => {
  const host = new MapHost();
  const fault = new TypeError("no such figure");
  host.facts = () => {
    throw fault;
  };
  const lines: unknown[] = [];
  const log: LogCallback = (level, message, details) => lines.push([level, message, details]);
  await using port = await new TestPort(host, {}, log).start();
  using connection = await port.connect();
  await writeAll(connection, utf8("INFO\r\n"));
  const answer = await readUntil(connection, "\r\n");
  assertEquals(answer, "-ERR internal error; see the gateway's log\r\n");
  assertEquals(lines, [["error", "A command failed", { error: fault }]]);
});

Deno.test("port: ten thousand commands at once are answered in order", async () => {
  await using port = await new TestPort().start();
  using connection = await port.connect();
  const count = 10_000;
  await writeAll(connection, utf8("INCR n\r\n".repeat(count)));
  const expected = Array.from({ length: count }, (_, i) => `:${i + 1}\r\n`).join("");
  assertEquals(await readUntil(connection, `:${count}\r\n`), expected);
});

Deno.test("port: what is no command is told, after the answers before it, and closed", async () => {
  await using port = await new TestPort().start();
  using connection = await port.connect();
  await writeAll(connection, utf8("PING\r\n*1\r\n$-5\r\nPING\r\n"));
  const expected = "+PONG\r\n-ERR Protocol error: invalid bulk length\r\n";
  assertEquals(await readUntil(connection, ""), expected);
});

Deno.test("port: what comes after a client that waited has gone is not taken for him", async () => {
  await using port = await new TestPort().start();
  using other = await port.connect();
  const ask = async (line: string, end: string) => {
    await writeAll(other, utf8(`${line}\r\n`));
    return await readUntil(other, end);
  };
  const until = (fact: string) =>
    waitFor(fact, async () => (await ask("INFO clients", "\r\n\r\n")).includes(fact));
  const gone = await port.connect();
  await writeAll(gone, utf8("BLPOP q 0\r\n"));
  await until("blocked_clients:1");
  gone.close();
  await until("connected_clients:1");
  assertEquals(await ask("RPUSH q x", "\r\n"), ":1\r\n");
  await new Promise((resolve) => setTimeout(resolve, 100));
  assertEquals(await ask("LLEN q", "\r\n"), ":1\r\n");
});

Deno.test("port: who does not read is not read from, and others are served", async () => {
  await using port = await new TestPort(new MapHost(), { sendBufferBytesMax: 65_536 }).start();
  using lazy = await port.connect();
  const value = "v".repeat(10_000);
  await writeAll(lazy, utf8(`SET big ${value}\r\n`));
  await readUntil(lazy, "+OK\r\n");
  const asked = 20_000;
  const commands = utf8("GET big\r\n".repeat(asked));
  const written = writeAll(lazy, commands);
  using other = await port.connect();
  for (let i = 0; i < 100; i++) {
    await writeAll(other, utf8("PING\r\n"));
    assertEquals(await readUntil(other, "\r\n"), "+PONG\r\n");
  }
  // Two hundred megabytes would be the answers: most of the questions were not looked at.
  const served = port.host.tables[0]!.requests.flat().length;
  assert(served < asked, `${served} of ${asked} commands were served`);
  let bytes = 0;
  const buffer = new Uint8Array(1024 * 1024);
  const whole = asked * (value.length + "$10000\r\n\r\n".length);
  while (bytes < whole) bytes += (await lazy.read(buffer))!;
  await written;
  assertEquals(bytes, whole);
});

Deno.test("port: one too many is told so; the end of the port answers what runs", async () => {
  await using port = await new TestPort(new MapHost(), { connectionsMax: 1 }).start();
  using first = await port.connect();
  await writeAll(first, utf8("PING\r\n"));
  await readUntil(first, "+PONG\r\n");
  using second = await port.connect();
  assertEquals(await readUntil(second, ""), "-ERR max number of clients reached\r\n");
  await writeAll(first, utf8("INCR a\r\n"));
  assertEquals(await readUntil(first, "\r\n"), ":1\r\n");
  const closed = port.port.close(1000);
  assertEquals(await readUntil(first, ""), "");
  await closed;
});

Deno.test("port: what was asked before a pop that waits is answered before it", async () => {
  await using port = await new TestPort().start();
  using waiting = await port.connect();
  await writeAll(waiting, utf8("SET a 1\r\nBLPOP list 0\r\n"));
  assertEquals(await readUntil(waiting, "\r\n"), "+OK\r\n");
  using other = await port.connect();
  await writeAll(other, utf8("RPUSH list x\r\n"));
  assertEquals(await readUntil(waiting, "x\r\n"), "*2\r\n$4\r\nlist\r\n$1\r\nx\r\n");
  await writeAll(waiting, utf8("BLPOP list 0\r\n"));
});

Deno.test("port: a browser is sent away, and what its page wanted is not done", async () => {
  await using port = await new TestPort().start();
  using connection = await port.connect();
  await writeAll(connection, utf8("POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a 1\r\n"));
  await readUntil(connection, "").catch(() => {});
  assertEquals(port.host.tables[0]!.requests, []);
});
