// Requests that belong to a trace: their frames, what both ends learn, and peers that do not know them.

import assert from "node:assert/strict";
import type { CallTrace } from "../../../src/rpc/contract.ts";
import { FrameKind, FrameParser, FrameWriter } from "../../../src/rpc/frame.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { TRACE_BYTES } from "../../../src/observe/trace/trace_context.ts";
import { CLIENT, Echo, ManualTimers, optionsOf, SERVER } from "./fixture.ts";

const CONTEXT = new Uint8Array(TRACE_BYTES).map((_, i) => i + 1);
const BODY = { body: new Uint8Array([7, 8, 9]) };

function traceOf(): CallTrace {
  return { context: CONTEXT, sentAt: 0, servedUs: 0 };
}

/** Calls once, and waits for the answer. */
function echo(client: TcpRpcClient, address: string, trace?: CallTrace): Promise<number> {
  return new Promise((resolve) => {
    client.start(address, Echo, BODY, 60_000, (error) => resolve(error), trace);
  });
}

Deno.test("A frame with a trace brings both, and others have none", () => {
  const writer = new FrameWriter();
  writer.add(FrameKind.REQUEST, 1, 2, 3, BODY.body, CONTEXT);
  writer.add(FrameKind.REQUEST, 1, 3, 3, BODY.body);
  const parser = new FrameParser(1000);
  parser.push(writer.out.take());
  assert.equal(parser.next(), "frame");
  assert.deepEqual([parser.trace, parser.body], [CONTEXT, BODY.body]);
  assert.equal(parser.next(), "frame");
  assert.deepEqual([parser.trace, parser.body], [undefined, BODY.body]);
});

Deno.test("Other flags, traces of what is no request, and traces cut short are refused", () => {
  const flagged = (kind: number, flags: number, body: Uint8Array) => {
    const writer = new FrameWriter();
    writer.add(kind, 1, 2, 3, body);
    const bytes = writer.out.take();
    bytes[9] = flags;
    const parser = new FrameParser(1000);
    parser.push(bytes);
    return [parser.next(), parser.fault];
  };
  for (
    const [kind, flags] of [[FrameKind.REQUEST, 2], [FrameKind.REQUEST, 3], [FrameKind.ONEWAY, 1]]
  ) {
    assert.deepEqual(flagged(kind!, flags!, CONTEXT), ["broken", `Unknown frame flags ${flags}`]);
  }
  const short = CONTEXT.subarray(1);
  assert.deepEqual(flagged(FrameKind.REQUEST, 1, short), [
    "broken",
    "The frame's trace context is missing",
  ]);
});

Deno.test("The handler sees the trace, and the caller when it left and how long it was served", async () => {
  const timers = new ManualTimers();
  const server = new TcpRpcServer(optionsOf(SERVER, {}, timers));
  const client = new TcpRpcClient(optionsOf(CLIENT));
  const seen: (Uint8Array | undefined)[] = [];
  server.handle(Echo, (request, call) => {
    seen.push(call.trace?.slice());
    timers.advance(20);
    call.reply(request);
  });
  try {
    const address = await server.listen("127.0.0.1:0");
    const trace = traceOf();
    const before = performance.now();
    assert.deepEqual([await echo(client, address, trace), await echo(client, address)], [0, 0]);
    assert.deepEqual(seen, [CONTEXT, undefined]);
    assert(trace.sentAt >= before);
    assert.equal(trace.servedUs, 20_000);
  } finally {
    await client.close();
    await server.close(0);
  }
});
