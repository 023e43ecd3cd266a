// A change of the cluster comes out of the buffers of a network that stood still, after its caller has given up.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { FrameKind } from "../../../src/rpc/frame.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { u32 } from "../../../src/schema/codec/field.ts";
import { defineRpc } from "../../../src/schema/messages/rpc.ts";
import { CLIENT, frameOf, ManualTimers, optionsOf, SERVER, Stranger } from "./fixture.ts";
import { waitFor } from "../../support/wait.ts";

const Change = defineRpc({
  code: 60_010,
  name: "test_change",
  access: "admin",
  request: { to: u32 },
  response: {},
});

/** Passes bytes on in both directions; `open` settles when those of a frame of kind `held` may go on. */
function relay(to: string, held: number, open: Promise<void>) {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const ends: { close(): void }[] = [listener];
  const pass = async (from: Deno.Conn, into: Deno.Conn, wait: boolean) => {
    const chunk = new Uint8Array(65536);
    for (let n = await from.read(chunk); n !== null; n = await from.read(chunk)) {
      const bytes = chunk.slice(0, n);
      if (wait && bytes[8] === held) await open;
      await into.write(bytes);
    }
  };
  const accept = async () => {
    const near = await listener.accept();
    const [hostname = "", port] = to.split(":");
    const far = await Deno.connect({ hostname, port: Number(port) });
    ends.push(near, far);
    for (const done of [pass(near, far, true), pass(far, near, false)]) done.catch(() => {});
  };
  accept();
  return {
    address: `127.0.0.1:${listener.addr.port}`,
    close: () => ends.forEach((end) => end.close()),
  };
}

Deno.test("A change that comes after its caller has given up is not made", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const made: number[] = [];
  server.handle(Change, ({ to }, call) => {
    made.push(to);
    call.reply({});
  });
  const to = await server.listen("127.0.0.1:0");
  const { promise: open, resolve: release } = Promise.withResolvers<void>();
  const slow = relay(to, FrameKind.REQUEST_BY, open);
  const first = new TcpRpcClient(optionsOf(CLIENT));
  const second = new TcpRpcClient(optionsOf(CLIENT));
  try {
    const late = first.call(slow.address, Change, { to: 1 }, 300);
    await assert.rejects(late, { code: Err.TIMEOUT });
    await second.call(to, Change, { to: 2 }, 5000);
    release();
    // Behind the late one on its connection.
    await first.call(slow.address, Change, { to: 3 }, 5000);
    assert.deepEqual(made, [2, 3]);
  } finally {
    await Promise.all([first.close(), second.close()]);
    slow.close();
    await server.close(0);
  }
});

Deno.test("A server begins a change until its own clock shows the time that the caller named", async () => {
  const timers = new ManualTimers();
  const server = new TcpRpcServer(optionsOf(SERVER, {}, timers));
  server.handle(Change, (_request, call) => call.reply({}));
  const stranger = await Stranger.dial(await server.listen("127.0.0.1:0"));
  try {
    await stranger.greet();
    await stranger.write(frameOf(FrameKind.PING));
    const clock = (await stranger.read())!.word;
    assert.equal(clock, timers.now());
    const ask = (id: number, by: number) =>
      frameOf(FrameKind.REQUEST_BY, Change.code, id, by >>> 0, new Uint8Array([0x91, 1]));
    timers.advance(500);
    const times = [clock + 500, clock + 501, clock - 1, clock + 9000];
    for (const [i, by] of times.entries()) await stranger.write(ask(i + 1, by));
    assert.deepEqual([(await stranger.read())!.id, (await stranger.read())!.id], [2, 4]);
    // The clock goes on where 32 bits end.
    timers.jump(2 ** 32 - 1500 - 100);
    await stranger.write(frameOf(FrameKind.PING));
    while ((await stranger.read())!.kind !== FrameKind.PONG);
    await stranger.write(ask(5, timers.now() + 200));
    assert.equal((await stranger.read())!.id, 5);
  } finally {
    stranger.close();
    await server.close(0);
  }
});

Deno.test("A change whose server never told its clock was not sent, and says so", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const to = await server.listen("127.0.0.1:0");
  const { promise: open, resolve: release } = Promise.withResolvers<void>();
  const slow = relay(to, FrameKind.PING, open);
  const client = new TcpRpcClient(optionsOf(CLIENT));
  try {
    const call = client.call(slow.address, Change, { to: 1 }, 200);
    await assert.rejects(call, { code: Err.CONNECT_FAILED });
    const lost = client.call(slow.address, Change, { to: 1 }, 5000);
    client.disconnect(slow.address);
    await assert.rejects(lost, { code: Err.CONNECT_FAILED });
  } finally {
    release();
    await client.close();
    slow.close();
    await server.close(0);
  }
  await waitFor("the connections end", () => server.connectionCount === 0);
});
