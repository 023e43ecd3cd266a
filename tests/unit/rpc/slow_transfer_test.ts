// A frame that takes longer than every timeout of its connection arrives as long as it makes progress.

import assert from "node:assert/strict";
import { Connection } from "../../../src/rpc/connection.ts";
import { FrameKind } from "../../../src/rpc/frame.ts";
import { rpcContext } from "../../../src/rpc/options.ts";
import { CLIENT, ManualTimers, optionsOf, SERVER } from "./fixture.ts";

/** One end of a link that delivers only when it is told to. */
function endOf(identity, side, timers) {
  const end = { writes: [], frames: [], transfers: 0, closed: undefined };
  const ignore = () => {};
  const wire = {
    remote: "peer:1",
    ...{ open: ignore, end: ignore, destroy: ignore },
    write: (bytes, done) => end.writes.push({ bytes, done }),
  };
  const owner = {
    ...{ onOpen: ignore, onBatchEnd: ignore },
    onFrame: ({ body }) => end.frames.push(body.length),
    onClose: (_code, reason) => end.closed = reason,
  };
  const context = rpcContext({
    ...optionsOf(identity, {}, timers),
    onTransfer: () => end.transfers++,
  });
  end.connection = new Connection(wire, context, owner, side, Infinity);
  return end;
}

function deliver(from, to, bytesMax) {
  from.connection.stream.flush();
  const [write] = from.writes;
  if (write === undefined || bytesMax === 0) return;
  to.connection.stream.onData(write.bytes.slice(0, bytesMax));
  write.bytes = write.bytes.subarray(bytesMax);
  if (write.bytes.length === 0) from.writes.shift().done();
}

/** Sends 6 MB, of which `bytesAt(tick)` arrive in each 100 ms, for 35 s. */
function transfer(bytesAt) {
  const timers = new ManualTimers();
  const [sender, receiver] = [endOf(CLIENT, "dialer", timers), endOf(SERVER, "acceptor", timers)];
  for (let tick = -2; tick < 350; tick++) {
    if (tick === 0) sender.connection.send(FrameKind.ONEWAY, 1, 0, 0, new Uint8Array(6e6));
    deliver(sender, receiver, tick < 0 ? Infinity : bytesAt(tick));
    deliver(receiver, sender, Infinity);
    timers.advance(100);
    for (const { connection } of [sender, receiver]) connection.tick(timers.now());
  }
  for (const { connection } of [sender, receiver]) connection.stream.destroy();
  return { sender, receiver };
}

Deno.test("a frame that takes 30 s arrives, and both ends report its progress", () => {
  const { sender, receiver } = transfer(() => 20_000);
  assert.deepEqual([receiver.frames, sender.closed, receiver.closed], [
    [6e6],
    undefined,
    undefined,
  ]);
  assert.ok(sender.transfers > 100 && sender.transfers === receiver.transfers);
});

Deno.test("a transfer that stops or trickles is still cut off, and a fast one reports nothing", () => {
  assert.match(transfer((tick) => tick < 50 ? 20_000 : 0).receiver.closed, /not complete/);
  assert.match(transfer(() => 100).receiver.closed, /not complete/);
  assert.equal(transfer(() => 4e6).sender.transfers, 0);
});
