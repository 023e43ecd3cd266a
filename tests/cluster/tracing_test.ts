// A request followed from a program through a real cluster into a collector of OpenTelemetry, which speaks OTLP over HTTP
// with JSON as the specification has it.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { slowQuery } from "../../roles/cluster/slow_requests.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER = "00f067aa0ba902b7";

interface Span {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
  readonly name: string;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly attributes: readonly {
    readonly key: string;
    readonly value: { readonly stringValue?: string };
  }[];
}

/** Takes what exporters send to /v1/traces. */
function startCollector() {
  const spans: Span[] = [];
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const body = await request.json();
    if (new URL(request.url).pathname === "/v1/traces") {
      for (const { scopeSpans } of body.resourceSpans) {
        for (const { scope, spans: some } of scopeSpans) {
          if (scope.name === "pegasus") spans.push(...some);
        }
      }
    }
    return Response.json({});
  });
  return { spans, address: `http://127.0.0.1:${server.addr.port}`, close: () => server.shutdown() };
}

/** Runs `story` with variables that processes started by it inherit. */
async function withEnv(env: Record<string, string>, story: () => Promise<void>): Promise<void> {
  const before = new Map(Object.keys(env).map((name) => [name, Deno.env.get(name)]));
  for (const [name, value] of Object.entries(env)) Deno.env.set(name, value);
  try {
    await story();
  } finally {
    for (const [name, value] of before) {
      if (value === undefined) Deno.env.delete(name);
      else Deno.env.set(name, value);
    }
  }
}

function attributeOf({ attributes }: Span, name: string): string | undefined {
  return attributes.find(({ key }) => key === name)?.value.stringValue;
}

Deno.test("A write is followed from its program through all servers into a collector", async () => {
  const collector = startCollector();
  const env = {
    OTEL_DENO: "true",
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.address,
    OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
    OTEL_BSP_SCHEDULE_DELAY: "200",
    OTEL_DENO_CONSOLE: "ignore",
  };
  await withEnv(env, () =>
    withCluster({}, async (cluster) => {
      await cluster.createTable("t", 1, 3);
      await using client = openCluster({ meta: cluster.metas });
      const table = client.table("t");
      await table.set("h", "s", "not kept");
      await table.set("h", "s", "v", { traceparent: `00-${TRACE}-${CALLER}-01` });
      const own = () => collector.spans.filter(({ traceId }) => traceId === TRACE);
      await waitFor(() => `There are ${own().length} spans`, () => own().length >= 5);
      const server = own().find(({ parentSpanId }) => parentSpanId === CALLER)!;
      assert.equal(server.name, "put t");
      for (const end of ["server", "client"]) {
        assert.equal(attributeOf(server, `${end}.address`), "127.0.0.1");
      }
      assert.match(attributeOf(server, "pegasus.reason")!, /^waited .* for /);
      const inside = own().filter(({ parentSpanId }) => parentSpanId === server.spanId);
      const names = inside.map(({ name }) => name).filter((name) => name !== "queue").sort();
      assert.deepEqual(names, ["apply", "log", "member", "member"]);
      for (const { startTimeUnixNano, endTimeUnixNano } of inside) {
        assert(BigInt(startTimeUnixNano) >= BigInt(server.startTimeUnixNano));
        assert(BigInt(endTimeUnixNano) > BigInt(startTimeUnixNano));
      }
      assert.equal(JSON.stringify(own()).includes('"h"'), false, "keys stay in the cluster");

      const { partitions } = await client.admin.tableConfig("t");
      const query = slowQuery({ trace: TRACE });
      const { requests } = await client.admin.slowRequests(partitions[0]!.primary, query);
      assert.deepEqual(requests.map(({ operation, trace }) => [operation, trace]), [[
        "put",
        TRACE,
      ]]);
    }));
  await collector.close();
});
