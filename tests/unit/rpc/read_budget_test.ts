// What sockets deliver in one turn of the event loop.

import assert from "node:assert/strict";
import { setImmediate } from "node:timers";
import { Err } from "../../../src/base/errors.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { FrameKind, FrameParser, FrameWriter } from "../../../src/rpc/frame.ts";
import { FrameStream } from "../../../src/rpc/frame_stream.ts";
import { rpcContext } from "../../../src/rpc/options.ts";
import { Dispatch } from "../../../src/rpc/serving/dispatch.ts";
import { TRUSTED } from "../../../src/schema/access.ts";
import { Put } from "../../../src/schema/messages/client_rpc.ts";
import { Backlog, ReadBudget, type Source, TURN_BYTES } from "../../../src/rpc/read_budget.ts";
import { dial, listen, type Wire } from "../../../src/rpc/tcp_transport.ts";

class Recorded implements Source {
  readonly calls: string[] = [];

  rest(): void {
    this.calls.push("rest");
  }

  wake(): void {
    this.calls.push("wake");
  }
}

Deno.test("Who delivers when the budget is spent rests until the turn is over", () => {
  const ends: (() => void)[] = [];
  const budget = new ReadBudget((work) => ends.push(work));
  const [large, other, small] = [new Recorded(), new Recorded(), new Recorded()];
  for (let i = 0; i < 1000; i++) budget.spend(small, 1000);
  assert.equal(ends.length, 0, "small messages cost nothing");
  budget.spend(large, TURN_BYTES / 2);
  assert.deepEqual(large.calls, []);
  budget.spend(large, TURN_BYTES / 2);
  budget.spend(other, TURN_BYTES / 2);
  budget.spend(small, 1000);
  assert.deepEqual([large, other, small].map(({ calls }) => calls), [["rest"], ["rest"], []]);
  assert.equal(ends.length, 1);
  ends.pop()!();
  assert.deepEqual([large.calls, other.calls], [["rest", "wake"], ["rest", "wake"]]);
  budget.spend(large, TURN_BYTES / 2);
  assert.deepEqual(large.calls, ["rest", "wake"], "a new turn has a new budget");
  assert.equal(ends.length, 1);
});

/** Sends `size` bytes over a socket. @returns What arrived in each turn of the event loop. */
async function bytesByTurn(size: number, received: (wire: Wire) => void): Promise<number[]> {
  const turns: number[] = [];
  let arrived = 0;
  let isTurn = false;
  const all = Promise.withResolvers<void>();
  // The dialing end receives, because an accepting end reads faster once it has fallen behind.
  const receive = (wire: Wire) => {
    const onData = ({ length }: Uint8Array) => {
      if (!isTurn) {
        isTurn = turns.push(0) > 0;
        setImmediate(() => isTurn = false);
      }
      turns[turns.length - 1]! += length;
      if ((arrived += length) === size) all.resolve();
      received(wire);
    };
    wire.open({ onData, onClose: () => all.reject(new Error(`${arrived} of ${size} bytes`)) });
  };
  const listening = await listen("127.0.0.1:0", (wire) => {
    wire.open({ onData: () => {}, onClose: () => {} });
    wire.write(new Uint8Array(size), () => all.promise.then(() => wire.end()));
  });
  dial(listening.address, receive, (reason) => all.reject(new Error(reason)));
  await all.promise.finally(() => listening.close());
  return turns;
}

Deno.test("A socket with megabytes leaves turns to others, and loses nothing", async () => {
  const turns = await bytesByTurn(32 * TURN_BYTES, () => {});
  assert(Math.max(...turns) < 2 * TURN_BYTES, `${Math.max(...turns)} bytes in one turn`);
});

Deno.test("A large frame is received in few turns, so that the requests behind it do not wait long", async () => {
  const context = rpcContext({ identity: { cluster: "", node: "", role: "client" } });
  const writer = new FrameWriter();
  writer.add(FrameKind.RESPONSE, 1, 1, 0, new Uint8Array(128 * TURN_BYTES));
  const listening = await listen("127.0.0.1:0", (wire) => {
    wire.open({ onData() {}, onClose() {} });
    wire.write(writer.out.take(), () => {});
  });
  const wire = await new Promise<Wire>((opened, failed) => dial(listening.address, opened, failed));
  const { rest } = wire;
  let pauses = 0;
  wire.rest = () => (pauses++, rest.call(wire));
  await new Promise((onFrame) => {
    const owner = { onRead() {}, onFrame, onBatchEnd() {}, onFault: assert.fail, onGone() {} };
    new FrameStream(wire, new FrameParser(Infinity), new OutBuffer(), context, owner, false);
  });
  wire.destroy();
  await Promise.all([wire.closed, listening.close()]);
  assert.ok(pauses <= 10, `reading paused ${pauses} times`);
});

Deno.test("A socket that its owner has paused stays so when the turn is over", async () => {
  let isPaused = false;
  let seen = 0;
  await bytesByTurn(8 * TURN_BYTES, (wire) => {
    assert(!isPaused, "data while paused");
    // The second one spends the budget.
    if (++seen % 2 === 1) return;
    isPaused = true;
    wire.pause();
    setTimeout(() => {
      isPaused = false;
      wire.resume();
    }, 2);
  });
});

/** A connection on which each turn of 10 ms reads so many chunks, or until it has to rest. */
function connection(isEncrypted = false) {
  const ends: (() => void)[] = [];
  let now = 0;
  const budget = new ReadBudget((work) => ends.push(work), TURN_BYTES, () => now);
  const backlog = new Backlog(isEncrypted);
  let isResting = false;
  const source = { backlog, rest: () => isResting = true, wake: () => isResting = false };
  const turns = (count: number, chunks: number, bytes = 64 * 1024) => {
    let read = 0;
    for (let turn = 0; turn < count; turn++) {
      for (let i = 0; i < chunks && !isResting; i++, read += bytes) budget.spend(source, bytes);
      now += 10;
      ends.pop()?.();
    }
    return read;
  };
  return { backlog, turns };
}

Deno.test("The wait of a connection that is never drained is the time in which 24 MiB were read", () => {
  const { backlog, turns } = connection();
  assert.equal(turns(10, Infinity), 10 * TURN_BYTES);
  assert.equal(turns(40, Infinity), 40 * 16 * TURN_BYTES, "it tries to catch up");
  assert.equal(backlog.waitedMs, 0);
  assert.equal(turns(500, Infinity), 500 * TURN_BYTES);
  assert(backlog.waitedMs > 1800 && backlog.waitedMs <= 1920, `${backlog.waitedMs}`);
  assert.equal(backlog.ageMs, 5490);
  turns(1, 1, 1000);
  assert.equal(backlog.waitedMs + backlog.ageMs, 0, "a short read has emptied the socket");
});

Deno.test("A backlog ends when the connection falls silent, or when reading faster keeps up with it", () => {
  const { backlog, turns } = connection(true);
  turns(100, Infinity);
  turns(1, 1, 1000);
  assert(backlog.waitedMs > 0, "a short TLS record says nothing");
  turns(100, 0);
  turns(1, 1);
  assert.equal(backlog.waitedMs, 0);
  for (let i = 0; i < 500; i++) {
    turns(1, 8);
    assert.equal(backlog.waitedMs, 0);
  }
});

Deno.test("A large request that may have waited for most of its timeout gets BUSY", () => {
  const errors: number[] = [];
  const asker = {
    ...{ peer: "", remote: "", isOpen: true, who: TRUSTED, readAt: 0, waitedMs: 900 },
    answer: () => 0,
    fail: (_code: number, _ticket: number, error: number) => void errors.push(error),
  };
  const routes = new Map([[Put.code, { rpc: Put, handler: () => {} }]]);
  const server = { routes, isClosing: false, turnNow: 0, runningBytes: 0 };
  const context = rpcContext({ identity: { cluster: "", node: "", role: "replica" } });
  const dispatch = new Dispatch<number>(asker, server, context);
  const admits = (bytes: number, ms: number) => !!dispatch.admit(Put.code, 1, bytes, ms);
  assert.deepEqual([admits(10_000, 5000), admits(100, 1000)], [true, true]);
  assert.equal(admits(10_000, 1000), false);
  assert.deepEqual(errors, [Err.BUSY]);
});
