// Concurrent operations share a frame whatever their options, and each keeps its own timeout, cancellation, retries and outcome.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import net from "node:net";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { GETS_IN_FLIGHT_MAX } from "../../../../src/client/calls/get_lane.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { FrameKind, HEADER_BYTES } from "../../../../src/rpc/frame.ts";
import { TcpRpcClient } from "../../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import { Get, Incr, OpenSession, Put } from "../../../../src/schema/messages/client_rpc.ts";
import { QueryConfig } from "../../../../src/schema/messages/meta_rpc.ts";
import { CLIENT, SERVER } from "../../rpc/fixture.ts";
import { FakeCluster } from "../fake_cluster.ts";

const KEYS = Array.from({ length: 32 }, (_, i) => `k${i}`);
const TRACEPARENT = `00-${"ab".repeat(16)}-${"cd".repeat(8)}-01`;

/** Serves a fake cluster over sockets, behind a relay that keeps what the client sends. */
async function withSockets(story) {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const server = new TcpRpcServer({ identity: SERVER });
  const traces = [];
  for (const rpc of [QueryConfig, OpenSession, Get, Put, Incr]) {
    server.handle(rpc, (request, call) => {
      if (call.trace !== undefined) traces.push(fromUtf8(request.key.subarray(2)));
      fake.start(rpc === QueryConfig ? "m1:1" : "n1:1", rpc, request, 0, (code, response) => {
        if (code === Err.OK) call.reply(response);
        else call.fail(code);
      });
    });
  }
  const port = Number((await server.listen("127.0.0.1:0")).split(":")[1]);
  const sent = [];
  const relay = net.createServer((socket) => {
    const onward = net.connect(port, "127.0.0.1").on("error", () => socket.destroy());
    socket.on("data", (chunk) => sent.push(chunk)).on("error", () => onward.destroy());
    socket.pipe(onward).pipe(socket);
  });
  await new Promise((listening) => relay.listen(0, "127.0.0.1", listening));
  const dialMap = new Map([
    ["m1:1", `127.0.0.1:${port}`],
    ["n1:1", `127.0.0.1:${relay.address().port}`],
  ]);
  const cluster = new Cluster(new TcpRpcClient({ identity: CLIENT, dialMap }), {
    meta: ["m1:1"],
    timeoutMs: 60_000,
  });
  /** The number of batches that the client has sent since the last call. */
  const takeBatches = () => {
    const bytes = Buffer.concat(sent.splice(0));
    let count = 0;
    for (let at = 0; at < bytes.length; at += HEADER_BYTES + bytes.readUInt32LE(at + 20)) {
      if (bytes[at + 8] === FrameKind.BATCH) count++;
    }
    return count;
  };
  try {
    const table = cluster.table("t");
    for (const key of KEYS) await table.set(key, "", "1");
    takeBatches();
    await story({ fake, table, takeBatches, traces });
  } finally {
    await cluster.close();
    await server.close(0);
    await new Promise((closed) => relay.close(closed));
  }
}

const OPTIONS = [undefined, {}, { timeoutMs: 90_000 }, { signal: new AbortController().signal }];

Deno.test("Concurrent gets and sets are batched whatever their options", () =>
  withSockets(async ({ table, takeBatches, traces }) => {
    const optionsOf = (i) => i === 7 ? { traceparent: TRACEPARENT } : OPTIONS[i % OPTIONS.length];
    await Promise.all(KEYS.map((key, i) => table.set(key, "", key, { ...optionsOf(i), ttl: 99 })));
    // The first writes leave at once, and the others as the next wave.
    assert.ok([1, 2].includes(takeBatches()));
    const values = await Promise.all(KEYS.map((key, i) => table.get(key, "", optionsOf(i))));
    assert.equal(takeBatches(), 1);
    assert.deepEqual(values.map(fromUtf8), KEYS);
    assert.equal(values[1].buffer.byteLength, 2, "a value has memory of its own");
    assert.deepEqual(traces, ["k7", "k7"]);
  }));

Deno.test("Each operation of a batch has its own timeout, cancellation, retries and outcome", () =>
  withSockets(async ({ fake, table }) => {
    const fates = new Map([
      ["k1", { silent: true }],
      ["k2", { silent: true }],
      ["k3", { before: Err.ACL_DENY }],
      ["k4", { after: Err.TIMEOUT }],
    ]);
    fake.fault = ({ request }) => {
      const key = request.key && fromUtf8(request.key.subarray(2));
      const fate = fates.get(key);
      fates.delete(key);
      return fate;
    };
    const abort = new AbortController();
    const codeOf = (promise) => promise.then(() => Err.OK, ({ code }) => code);
    const cancelled = codeOf(table.get("k1", "", { signal: abort.signal }));
    const results = await Promise.all([
      table.get("k0", "").then(fromUtf8),
      codeOf(table.get("k2", "", { timeoutMs: 50 })),
      codeOf(table.set("k3", "", "x")),
      table.incr("k4", ""),
    ]);
    assert.deepEqual(results, ["1", Err.TIMEOUT, Err.ACL_DENY, 2n]);
    abort.abort();
    assert.equal(await cancelled, Err.CANCELLED);
  }));

Deno.test("More gets than a connection takes wait for their turn, and find a new primary", async () => {
  const fake = new FakeCluster();
  const { partitions: [partition] } = fake.addTable("t", 1);
  const cluster = new Cluster(fake, { meta: ["m1:1"], timeoutMs: 60_000 });
  const table = cluster.table("t");
  await table.set("k", "", "v");
  fake.takeNames();
  let [inFlight, inFlightMax] = [0, 0];
  const start = fake.start.bind(fake);
  fake.start = (address, rpc, request, ms, done) => {
    if (rpc !== Get) return start(address, rpc, request, ms, done);
    inFlightMax = Math.max(inFlightMax, address === "n1:1" ? ++inFlight : 0);
    start(address, rpc, request, ms, (...result) => {
      if (address === "n1:1") inFlight--;
      done(...result);
    });
  };
  const abort = new AbortController();
  const gets = Array.from({ length: GETS_IN_FLIGHT_MAX + 100 }, () => table.get("k", ""));
  const cancelled = table.get("k", "", { signal: abort.signal }).catch(({ code }) => code);
  abort.abort();
  partition.primary = "n2:1";
  partition.ballot++;
  assert.ok((await Promise.all(gets)).every((value) => fromUtf8(value) === "v"));
  assert.deepEqual([inFlightMax, await cancelled], [GETS_IN_FLIGHT_MAX, Err.CANCELLED]);
  await cluster.close();
});
