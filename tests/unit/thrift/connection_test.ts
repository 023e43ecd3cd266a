// Connections of clients of Apache Pegasus on the port of a server: what the door, the frames and the dispatch make of
// them, with a real socket. The handlers behind them are stubs.

import assert from "node:assert/strict";
import { concatBytes, EMPTY, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import type { IncomingCall, RpcSettings } from "../../../src/rpc/contract.ts";
import { FrameKind } from "../../../src/rpc/frame.ts";
import { AccessBook, type AuthMode } from "../../../src/rpc/identity/access_book.ts";
import { acceptSecurity, OPEN } from "../../../src/rpc/identity/security.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { Get, Put } from "../../../src/schema/messages/client_rpc.ts";
import { thriftFronts } from "../../../src/thrift/connection.ts";
import {
  OriginalClient,
  OriginalTable,
  requestBytes,
  requestKind,
} from "../../support/original_client.ts";
import { ManualTimers, MemoryLog, optionsOf, SERVER, Stranger } from "../rpc/fixture.ts";
import { waitFor } from "../../support/wait.ts";

const HEAD = { tableId: 2, partitionIndex: 3, timeoutMs: 2000, partitionHash: 7n };
const KEY = concatBytes([new Uint8Array([0, 1]), utf8("hs")]);

function get(id: number, version: 0 | 1 = 0): Uint8Array {
  return requestBytes(version, HEAD, "RPC_RRDB_RRDB_GET", id, requestKind("GET"), KEY);
}

function put(id: number): Uint8Array {
  const request = { key: KEY, value: utf8("v"), expire_ts_seconds: 0 };
  return requestBytes(1, HEAD, "RPC_RRDB_RRDB_PUT", id, requestKind("PUT"), request);
}

/** An answer: the error in its frame, the function, the sequence. */
type Answer = readonly [error: string, name: string, id: number];

/** The other end of a socket. */
class Original {
  readonly #conn: Deno.Conn;
  #bytes = EMPTY;

  constructor(conn: Deno.Conn) {
    this.#conn = conn;
  }

  async send(...parts: Uint8Array[]): Promise<void> {
    for (const part of parts) await this.#conn.write(part);
  }

  /** The next answer; `undefined` if the server has closed. */
  async answer(): Promise<Answer | undefined> {
    for (;;) {
      const view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, this.#bytes.length);
      const total = this.#bytes.length < 4 ? Infinity : view.getInt32(0);
      if (this.#bytes.length >= total) {
        const errorEnd = 8 + view.getInt32(4);
        const nameEnd = errorEnd + 8 + view.getInt32(errorEnd + 4);
        const error = fromUtf8(this.#bytes.subarray(8, errorEnd));
        const name = fromUtf8(this.#bytes.subarray(errorEnd + 8, nameEnd));
        const answer = [error, name, view.getInt32(nameEnd)] as const;
        this.#bytes = this.#bytes.slice(total);
        return answer;
      }
      const chunk = new Uint8Array(65536);
      const count = await this.#conn.read(chunk).catch(() => null);
      if (count === null) return undefined;
      this.#bytes = concatBytes([this.#bytes, chunk.subarray(0, count)]);
    }
  }

  close(): void {
    try {
      this.#conn.close();
    } catch {
      // Closed before.
    }
  }
}

interface Stage {
  readonly server: TcpRpcServer;
  readonly to: string;
  readonly log: MemoryLog;
  readonly timers: ManualTimers;
  /** Writes that wait for their answer. */
  readonly writes: IncomingCall<never>[];
  dial(): Promise<Original>;
}

async function withServer(
  { auth = "off", ...settings }: Partial<RpcSettings> & { readonly auth?: AuthMode },
  test: (stage: Stage) => Promise<void>,
): Promise<void> {
  const log = new MemoryLog();
  const timers = new ManualTimers();
  const accept = acceptSecurity({ ...OPEN, auth }, new AccessBook("secret"));
  const server = new TcpRpcServer({ ...optionsOf(SERVER, settings, timers, log), accept });
  const writes: IncomingCall<never>[] = [];
  server.handle(Get, (_request, call) => call.reply({ value: utf8("v") }));
  server.handle(Put, (_request, call) => void writes.push(call as IncomingCall<never>));
  server.fronts.push(...thriftFronts({ server: "here:1", packed: () => 0n }));
  const to = await server.listen("127.0.0.1:0");
  const opened: Original[] = [];
  const dial = async () => {
    const [hostname, port] = to.split(":");
    const original = new Original(await Deno.connect({ hostname: hostname!, port: Number(port) }));
    opened.push(original);
    return original;
  };
  try {
    await test({ server, to, log, timers, writes, dial });
  } finally {
    for (const original of opened) original.close();
    await server.close(0);
  }
}

const GOT = "RPC_RRDB_RRDB_GET_ACK";

Deno.test("Thrift: requests of both header versions are answered, whatever the network makes of them", async () => {
  await withServer({}, async ({ dial }) => {
    const original = await dial();
    const bytes = concatBytes([get(1), get(2, 1), get(3)]);
    for (let at = 0; at < bytes.length; at += 7) await original.send(bytes.subarray(at, at + 7));
    for (const id of [1, 2, 3]) assert.deepEqual(await original.answer(), ["ERR_OK", GOT, id]);
  });
});

Deno.test("Thrift: silence is allowed where our own protocol is closed for it", async () => {
  await withServer({ frameTimeoutMs: 1000 }, async ({ dial, to, timers }) => {
    const [silent, half, ours] = [await dial(), await dial(), await Stranger.dial(to)];
    await half.send(utf8("TH"));
    await ours.write(new Uint8Array([0x50, 0x47, 0x53, 0x31]));
    let ends;
    void Promise.all([ours.readAll(), half.answer()]).then((both) => ends = both);
    const [frames, response] = await waitFor("both connections to be closed", () => {
      timers.advance(60_000);
      return ends;
    });
    assert.equal(frames.at(-1)?.kind, FrameKind.BYE);
    assert.equal(response, undefined, "Half a beginning is no silence");
    await silent.send(get(1));
    assert.deepEqual(await silent.answer(), ["ERR_OK", GOT, 1]);
    ours.close();
  });
});

Deno.test("Thrift: who has waited in silence for longest gives way when there are too many", async () => {
  await withServer({ connectionsMax: 2 }, async ({ dial, server }) => {
    const busy = await dial();
    await busy.send(get(1));
    assert.deepEqual(await busy.answer(), ["ERR_OK", GOT, 1]);
    const silent = await dial();
    await waitFor("the silent one", () => server.connectionCount === 2);
    const late = await dial();
    await late.send(get(2));
    assert.deepEqual(await late.answer(), ["ERR_OK", GOT, 2]);
    assert.equal(await silent.answer(), undefined);
    await busy.send(get(3));
    assert.deepEqual(await busy.answer(), ["ERR_OK", GOT, 3]);
  });
});

Deno.test("Thrift: an unknown function is told so, and the connection goes on", async () => {
  await withServer({}, async ({ dial }) => {
    const original = await dial();
    const unknown = requestBytes(0, HEAD, "RPC_RRDB_RRDB_DANCE", 8, requestKind("GET"), KEY);
    await original.send(unknown, get(9));
    assert.deepEqual(await original.answer(), [
      "ERR_HANDLER_NOT_FOUND",
      "RPC_RRDB_RRDB_DANCE_ACK",
      8,
    ]);
    assert.deepEqual(await original.answer(), ["ERR_OK", GOT, 9]);
  });
});

Deno.test("Thrift: a write whose outcome is open is not answered, a refused one is", async () => {
  await withServer({}, async ({ dial, writes }) => {
    const original = await dial();
    await original.send(put(1), put(2));
    await waitFor("two writes", () => writes.length === 2);
    writes[0]!.fail(Err.OUTCOME_UNKNOWN);
    writes[1]!.fail(Err.NOT_ENOUGH_MEMBER);
    assert.deepEqual(await original.answer(), [
      "ERR_NOT_ENOUGH_MEMBER",
      "RPC_RRDB_RRDB_PUT_ACK",
      2,
    ]);
  });
});

Deno.test("Thrift: a client that computes the wrong partition is refused each time, and told of once", async () => {
  await withServer({}, async ({ dial, log, writes }) => {
    const original = await dial();
    for (const id of [1, 2]) {
      await original.send(put(id));
      await waitFor("the write", () => writes.length === id);
      writes.at(-1)!.fail(Err.PARENT_PARTITION_MISUSED);
      const refused = ["ERR_PARENT_PARTITION_MISUSED", "RPC_RRDB_RRDB_PUT_ACK", id];
      assert.deepEqual(await original.answer(), refused);
    }
    assert.equal(log.lines.filter((line) => line.includes("wrong partition")).length, 1);
  });
});

Deno.test("Thrift: no caller is served before it has logged in where that is required", async () => {
  await withServer({ auth: "required" }, async ({ dial, log, to }) => {
    const original = await dial();
    await original.send(get(1), get(2));
    assert.deepEqual(await original.answer(), ["ERR_ACL_DENY", GOT, 1]);
    assert.deepEqual(await original.answer(), ["ERR_ACL_DENY", GOT, 2]);
    // The outcome of a routing query stands in its response.
    await assert.rejects(OriginalTable.open(to, "t", 0), { actual: ["ERR_OK", "ERR_ACL_DENY"] });
    assert.equal(log.lines.filter((line) => line.includes("are refused")).length, 1);
  });
});

Deno.test("Thrift: a server that closes sends clients elsewhere before it hangs up", async () => {
  await withServer({}, async ({ dial, server, timers }) => {
    const original = await dial();
    await original.send(get(1));
    await original.answer();
    const closed = server.close(5000);
    await original.send(get(2));
    assert.deepEqual(await original.answer(), ["ERR_INVALID_STATE", GOT, 2]);
    timers.advance(1100);
    assert.equal(await original.answer(), undefined);
    await closed;
  });
});

Deno.test("Thrift: bytes that are no request end their connection, and no other", async () => {
  await withServer({ frameBytesMax: 65536 }, async ({ dial, log }) => {
    const good = await dial();
    const huge = get(1);
    new DataView(huge.buffer).setInt32(16, 0x7fffffff);
    const version = get(1);
    version[7] = 9;
    const name = get(1);
    name[52] = 0x7f;
    for (const bytes of [huge, version, name]) {
      const bad = await dial();
      await bad.send(bytes);
      assert.equal(await bad.answer(), undefined);
    }
    assert.ok(log.has("are allowed") && log.has("Unknown header version 9"));
    await good.send(get(5));
    assert.deepEqual(await good.answer(), ["ERR_OK", GOT, 5]);
  });
});

Deno.test("Thrift: a C++ client is answered in its own frames, in all ways that others are", async () => {
  await withServer({}, async ({ to, writes }) => {
    const client = await OriginalClient.connect(to, "RDSN");
    const { frame, response } = await client.call("GET", HEAD, KEY);
    assert.deepEqual([frame, fromUtf8(response.value)], ["ERR_OK", "v"]);
    const put = () => client.call("PUT", HEAD, { key: KEY, value: utf8("v") });
    const [open, refused] = [put(), put()];
    open.catch(() => {}); // The connection ends with it.
    await waitFor("two writes", () => writes.length === 2);
    writes[0]!.fail(Err.OUTCOME_UNKNOWN);
    writes[1]!.fail(Err.NOT_ENOUGH_MEMBER);
    assert.equal((await refused).frame, "ERR_NOT_ENOUGH_MEMBER");
    assert.equal((await client.call("TTL", HEAD, KEY)).frame, "ERR_HANDLER_NOT_FOUND");
    assert.equal(client.unanswered, 1);
    await client.close();
  });
  await withServer({ auth: "required" }, async ({ to }) => {
    const client = await OriginalClient.connect(to, "RDSN");
    assert.equal((await client.call("GET", HEAD, KEY)).frame, "ERR_ACL_DENY");
    await client.close();
  });
});
