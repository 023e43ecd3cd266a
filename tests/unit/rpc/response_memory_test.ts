// Unsent responses of all connections draw from one share of the memory budget.

import assert from "node:assert/strict";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { FrameStream } from "../../../src/rpc/frame_stream.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import { rpcContext } from "../../../src/rpc/options.ts";

const RESPONSE_BYTES = 500_000;

/** A connection on which every byte asks for a large response, and whose peer reads only when told to. */
function slowReader() {
  const unread: (() => void)[] = [];
  const nothing = () => {};
  const wire = {
    ...{ remote: "a:1", closed: Promise.resolve(), open: nothing, end: nothing },
    ...{ pause: nothing, resume: nothing, destroy: nothing },
    write: (_bytes: Uint8Array, done: () => void) => void unread.push(done),
  };
  const state = { requests: 0, served: 0 };
  const parser = {
    ...{ partial: false, fault: "" },
    push: (chunk: Uint8Array) => void (state.requests += chunk.length),
    next: () => state.served < state.requests ? "frame" as const : "more" as const,
  };
  const out = new OutBuffer();
  const onFrame = () => {
    state.served++;
    out.reserve(RESPONSE_BYTES);
    out.end += RESPONSE_BYTES;
    stream.queued();
  };
  const owner = {
    onFrame,
    onRead: nothing,
    onBatchEnd: nothing,
    onFault: nothing,
    onGone: nothing,
  };
  const timers = { now: () => 0, every: () => nothing };
  const context = rpcContext({ identity: { cluster: "", node: "", role: "replica" }, timers });
  const stream: FrameStream = new FrameStream(wire, parser, out, context, owner, true);
  return { stream, state, unread };
}

Deno.test("Slow readers are paused when their responses exceed the share, and go on later", () => {
  const { responses } = threadMemory.accounts;
  const { limitBytes, usedBytes } = responses;
  responses.limitBytes = usedBytes + 2 * RESPONSE_BYTES;
  try {
    const readers = Array.from({ length: 8 }, slowReader);
    for (const { stream } of readers) stream.onData(new Uint8Array(20));
    assert.deepEqual(readers.map(({ state }) => state.served), [3, 1, 1, 1, 1, 1, 1, 1]);
    const [first, ...others] = readers;
    assert.equal(first!.stream.lateness(1000), undefined);
    assert.notEqual(first!.stream.lateness(2500), undefined);
    first!.stream.destroy();
    for (const { unread, state } of others) {
      while (unread.length > 0) unread.shift()!();
      assert.equal(state.served, 20);
    }
    assert.equal(responses.usedBytes, usedBytes);
  } finally {
    responses.limitBytes = limitBytes;
  }
});
