// Long work in pieces, beside a connection that is asked all the time.

import assert from "node:assert/strict";
import { Socket } from "node:net";
import { afterSocketPoll } from "../../../src/runtime/socket_poll.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { waitFor } from "../../support/wait.ts";
import { CLIENT, optionsOf, SERVER, Unknown } from "../rpc/fixture.ts";

const PIECES = 120;
const PIECE_MS = 5;

for (const works of [1, 3]) {
  Deno.test(`Sockets are read between the pieces of long work, ${works} at a time`, async () => {
    const server = new TcpRpcServer(optionsOf(SERVER));
    server.handle(Unknown, (_request, call) => call.reply({}));
    const client = new TcpRpcClient(optionsOf(CLIENT));
    const address = await server.listen("127.0.0.1:0");
    await client.call(address, Unknown, {}, 60_000);
    let [answers, isOver] = [0, false];
    const ask = () =>
      client.start(address, Unknown, {}, 60_000, () => {
        answers++;
        if (!isOver) ask();
      });
    ask();
    await Promise.all(Array.from({ length: works }, async () => {
      for (let piece = 0; piece < PIECES / works; piece++) {
        const until = performance.now() + PIECE_MS;
        while (performance.now() < until);
        await new Promise<void>(afterSocketPoll);
      }
    }));
    isOver = true;
    await client.close();
    await server.close(0);
    // With immediates there are 1 or 2.
    assert.ok(answers >= 8, String(answers));
  });
}

Deno.test("A stranger that connects to the loopback port first is not taken for the thread itself", async () => {
  // A copy of the module, which has not dialed yet.
  const { afterSocketPoll } = await import("../../../src/runtime/socket_poll.ts?stranger");
  const { connect } = Socket.prototype;
  const stranger = new Socket().on("error", () => {});
  let [own, isDropped] = [undefined, false];
  stranger.on("close", () => isDropped = true).resume();
  Socket.prototype.connect = function (...target) {
    Socket.prototype.connect = connect;
    own = this;
    stranger.connect(...target, () => own.connect(...target));
    return own;
  };
  try {
    await waitFor("a slice that waited for the byte", async () => {
      await new Promise(afterSocketPoll);
      return isDropped && own.bytesWritten > 0;
    });
  } finally {
    Socket.prototype.connect = connect;
    stranger.destroy();
    own?.destroy();
  }
});
