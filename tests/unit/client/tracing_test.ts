// What the client tells of its operations: those that were slow, those that are kept, and what they waited for.

import assert from "node:assert/strict";
import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { OperationTrace, TraceOptions } from "../../../src/client/mod.ts";
import type { CallDone, CallTrace } from "../../../src/rpc/contract.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import { readTraceparent, traceIdOf } from "../../../src/observe/trace/trace_context.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { coded } from "../../support/errors.ts";

const PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/** Servers that take so long for a data operation, by a clock of their own. */
class SlowServers extends FakeCluster {
  now = 1000;
  serveMs = 0;
  /** Of that, as they say. */
  servedMs = 0;
  readonly contexts: (Uint8Array | undefined)[] = [];
  readonly clock: Clock = { now: () => ({ mono: this.now, wall: 1_700_000_000_000 + this.now }) };

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
    trace?: CallTrace,
  ): void {
    const isData = rpc.code >= 100 && rpc.name !== "open_session" && address.startsWith("n");
    if (isData) this.contexts.push(trace?.context);
    if (trace !== undefined) trace.sentAt = this.now;
    super.start(address, rpc, request, timeoutMs, (...answer) => {
      if (isData) this.now += this.serveMs;
      if (trace !== undefined) trace.servedUs = this.servedMs * 1000;
      done(...answer);
    });
  }
}

function open(trace: TraceOptions | undefined) {
  const servers = new SlowServers();
  servers.addTable("t", 2);
  const told: OperationTrace[] = [];
  const logged: string[] = [];
  const options = trace &&
    { trace: { onTrace: (one: OperationTrace) => void told.push(one), ...trace } };
  const cluster = new Cluster(servers, {
    meta: ["m1:1"],
    log: (level, message) => void logged.push(`${level} ${message}`),
    ...options,
  }, servers.clock);
  return { servers, told, logged, cluster, table: cluster.table("t") };
}

Deno.test("A slow operation names the server that had it, or the way there", async () => {
  const { servers, told, cluster, table } = open({ slowMs: 100 });
  await table.set("h", "s", "v");
  assert.equal(told.length, 0);
  servers.serveMs = 120;
  servers.servedMs = 110;
  await table.set("h", "s", "v");
  servers.servedMs = 1;
  await table.ttl("h", "s");
  const [put, ttl] = told;
  assert.match(put!.reason, /^waited 120 ms for n\d:1, which took 110 ms; see its slow_requests/);
  assert.match(ttl!.reason, /^waited 120 ms for the round trip to n\d:1/);
  assert.deepEqual([put!.operation, put!.table, put!.attempts, put!.error], ["put", "t", 1, ""]);
  await cluster.close();
});

Deno.test("Servers are told the span of the caller, or a new trace", async () => {
  let parent: string | undefined = PARENT;
  const { servers, told, cluster, table } = open({ slowMs: 1, parent: () => parent });
  await table.set("h", "s", "v");
  assert.equal(told.at(-1)!.traceparent, PARENT);
  assert.deepEqual(servers.contexts.at(-1), readTraceparent(PARENT));
  parent = undefined;
  servers.serveMs = 5;
  await table.set("h", "s", "v");
  const { traceparent } = told.at(-1)!;
  assert.notEqual(traceparent, PARENT);
  assert.deepEqual(servers.contexts.at(-1), readTraceparent(traceparent));
  await cluster.close();
});

Deno.test("An operation may be called with a traceparent, also where nothing else is traced", async () => {
  const { servers, cluster, table, logged } = open(undefined);
  await table.set("h", "s", "v");
  assert.deepEqual(servers.contexts.splice(0), [undefined]);
  const traceparent = PARENT;
  await table.set("h", "s", "v", { traceparent });
  await table.get("h", "s", { traceparent });
  await table.multiGet("h", ["s"], { traceparent });
  await table.batchGet([{ hashKey: "h", sortKey: "s" }], { traceparent });
  await table.batchSet([{ hashKey: "h", sortKey: "s", value: "v" }], { traceparent });
  assert.equal(servers.contexts.length, 5);
  for (const context of servers.contexts) assert.equal(traceIdOf(context!), PARENT.slice(3, 35));
  assert.equal(logged.filter((line) => line === "debug Traced operation").length, 5);
  await cluster.close();
});

Deno.test("An operation that is tried again tells what it waited for in between", async () => {
  const { servers, told, cluster, table } = open({ slowMs: 1 });
  await table.set("h", "s", "v");
  servers.serveMs = 5;
  let failures = 3;
  servers.fault = ({ name }) => name === "put" && failures-- > 0 ? { before: Err.BUSY } : undefined;
  // Pauses are those of the real clock, and time stands still here.
  const timer = setInterval(() => servers.now += 10, 1);
  await table.set("h", "s", "v").finally(() => clearInterval(timer));
  const { stages, attempts } = told.at(-1)!;
  assert.equal(attempts, 4);
  assert(stages.some(({ name }) => name === "pause"), JSON.stringify(stages));
  await cluster.close();
});

Deno.test("Functions of the application that throw end no operation, and wrong options are refused", async () => {
  const broken = () => {
    throw new Error("Broken");
  };
  const { cluster, table, logged } = open({ slowMs: 0, oneIn: 1, parent: broken, onTrace: broken });
  await table.set("h", "s", "v");
  assert(logged.includes("warn The trace.parent callback failed"));
  assert(logged.includes("warn The trace.onTrace callback failed"));
  await cluster.close();
  assert.throws(() => open({ slowMs: -1 }), coded("INVALID_ARGUMENT", "trace.slowMs", -1));
  assert.throws(() => open({ slow: 1 } as TraceOptions), /"trace" has no option "slow"/);
});
