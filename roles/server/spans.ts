// Kept requests as spans for OpenTelemetry. The runtime has the exporter: with OTEL_DENO=true it sends spans to
// OTEL_EXPORTER_OTLP_ENDPOINT from threads of its own. Invariants: without it nothing of this is loaded; keys of rows stay
// here, because who may read a collector is not who may read a table. The only importer of the library.
// docs/operate/tracing.md, "OpenTelemetry".

import type { Context, Tracer } from "@opentelemetry/api";
import { errorName } from "../../src/base/errors.ts";
import { formatPartition, tableOf } from "../../src/base/ids.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { reasonOf } from "../../src/observe/trace/stage.ts";
import { spanIdOf, traceIdOf } from "../../src/observe/trace/trace_context.ts";
import type { RequestTrace } from "../../src/schema/messages/load_rpc.ts";

/** Numbers of the library's SpanKind and SpanStatusCode: loading it for them would load it for everybody. */
const KIND = { INTERNAL: 0, SERVER: 1, CLIENT: 2 } as const;
const ERROR = 2;
const SAMPLED = 1;
const ENDPOINTS = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];

/**
 * Exports a request of the server `node`, as a part of the trace that it came with, if any.
 *
 * @returns Name of the trace.
 */
export type ExportSpans = (
  node: string,
  request: RequestTrace,
  context: Uint8Array | undefined,
) => string;

/** Whether the runtime exports anything. */
function isOn(): boolean {
  return ["true", "1"].includes(Deno.env.get("OTEL_DENO") ?? "");
}

/** @returns `undefined` if the runtime exports nothing */
export async function openSpans(
  cluster: string,
  tableName: (tableId: number) => string | undefined,
  logger: Logger,
): Promise<ExportSpans | undefined> {
  if (!isOn()) {
    const given = ENDPOINTS.find((name) => Deno.env.has(name));
    if (given !== undefined) logger.warn(`${given} requires OTEL_DENO=true: nothing is exported`);
    return undefined;
  }
  const { ROOT_CONTEXT, trace } = await import("@opentelemetry/api");
  const tracer = trace.getTracer("pegasus");
  return (node, request, context) => {
    const parent = context === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, {
      traceId: traceIdOf(context),
      spanId: spanIdOf(context),
      // It was kept because it is slow, or because the caller keeps its part.
      traceFlags: SAMPLED,
      isRemote: true,
    });
    const table = tableName(tableOf(request.partition)) ?? "";
    const span = startServerSpan(tracer, { node, cluster, table }, request, parent);
    const inside = trace.setSpan(parent, span);
    for (const { name, from, ms, cause } of request.stages) {
      const startTime = request.at + from;
      const kind = name === "member" ? KIND.CLIENT : KIND.INTERNAL;
      const attributes = { "pegasus.cause": cause };
      tracer.startSpan(name, { kind, startTime, attributes }, inside).end(startTime + ms);
    }
    if (request.error !== 0) span.setStatus({ code: ERROR, message: errorName(request.error) });
    span.end(request.at + request.ms);
    return span.spanContext().traceId;
  };
}

/** The conventions have a host and a port apart. */
function addressOf(end: "server" | "client", address: string): Record<string, string | number> {
  const colon = address.lastIndexOf(":");
  const host = address.slice(0, colon).replace(/^\[|\]$/g, "");
  // A front inside of the process has no port.
  if (colon < 0) return { [`${end}.address`]: address };
  return { [`${end}.address`]: host, [`${end}.port`]: Number(address.slice(colon + 1)) };
}

/** Names of attributes are those of OpenTelemetry's conventions for databases. */
function startServerSpan(
  tracer: Tracer,
  { node, cluster, table }: Readonly<Record<"node" | "cluster" | "table", string>>,
  { operation, partition, at, error, rows, stages, client }: RequestTrace,
  parent: Context,
) {
  const attributes = {
    "db.system.name": "pegasus",
    "db.namespace": cluster,
    "db.operation.name": operation,
    ...addressOf("server", node),
    "pegasus.reason": reasonOf(stages),
    ...(partition === 0 ? {} : { "pegasus.partition": formatPartition(partition) }),
    ...(table === "" ? {} : { "db.collection.name": table }),
    ...(client === "" ? {} : addressOf("client", client)),
    ...(rows === 0 ? {} : { "db.response.returned_rows": rows }),
    ...(error === 0 ? {} : { "error.type": errorName(error) }),
  };
  const name = table === "" ? operation : `${operation} ${table}`;
  return tracer.startSpan(name, { kind: KIND.SERVER, startTime: at, attributes }, parent);
}
