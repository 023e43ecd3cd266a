// HTTP on the port of our own protocol: tools of Apache Pegasus ask for pages there, because the original serves them on
// one port. Their metrics requests are served here, because each shard is a node to them, and all other requests
// are redirected to the HTTP server of the process. docs/develop/pegasus-clients.md, "Administration".

import { concatBytes, EMPTY, utf8 } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { type Principal, TRUSTED } from "../schema/access.ts";
import type { AnyRpc } from "../schema/messages/rpc.ts";
import { ReplicaLoad } from "../schema/messages/load_rpc.ts";
import { type Asker, Dispatch } from "../rpc/serving/dispatch.ts";
import type { RpcContext } from "../rpc/options.ts";
import type { Front } from "../rpc/serving/door.ts";
import type { ConnectionServer, ServedConnection } from "../rpc/serving/server_connection.ts";
import type { Wire, WireEvents } from "../rpc/tcp_transport.ts";
import type { Talk } from "./admin/admin_message.ts";
import { metaMetrics, type MetricsQuery, metricsQueryOf, replicaMetrics } from "./admin/metrics.ts";
import { Refused } from "./message.ts";

/** A request whose head is longer is refused. */
const HEAD_BYTES_MAX = 16 * 1024;

const latin1 = new TextDecoder("latin1");

/** Where the pages are. */
export interface HttpPlace {
  /** 0 = this server has none. */
  readonly port: number;
  /** For callers that do not say by which name they reached the server. */
  readonly host: string;
}

/** The server that an HTTP request reached. */
export interface HttpSide extends HttpPlace {
  /** The port of the request. */
  readonly rpcPort: number;
  readonly residentBytes: number;
}

/**
 * The whole answer to the first request of a connection.
 *
 * @param first All that came so far; it begins with "GET " or "POST".
 * @returns `undefined` while the head of the request is not complete
 */
export function redirectHttp(first: Uint8Array, place: HttpPlace): Uint8Array | undefined {
  const text = latin1.decode(first.subarray(0, HEAD_BYTES_MAX));
  const end = /\r?\n\r?\n/.exec(text);
  if (end === null) {
    if (first.length < HEAD_BYTES_MAX) return undefined;
    return answer("431 Request Header Fields Too Large", "The request headers are too long");
  }
  const [line = "", ...headers] = text.slice(0, end.index).split(/\r?\n/);
  const target = /^(?:GET|POST) (\/[\x21-\x7e]*) HTTP\/1\.[01]$/.exec(line)?.[1];
  if (target === undefined) return answer("400 Bad Request", "Expected a path and HTTP/1.1");
  if (place.port === 0) {
    return answer("404 Not Found", "This server has no HTTP port: start it with --http HOST:PORT");
  }
  const host = hostOf(headers) ?? place.host;
  // Without a scheme: both ports have TLS, or none.
  const location = `//${host}:${place.port}${target}`;
  return answer("307 Temporary Redirect", `The HTTP API is at ${location}`, [
    `location: ${location}`,
  ]);
}

/** The name or address by which the caller reached the server, without its port. */
function hostOf(headers: readonly string[]): string | undefined {
  for (const header of headers) {
    const match = /^host:[ \t]*([\w.-]+|\[[\da-fA-F:.]+\])(?::\d*)?[ \t]*$/i.exec(header);
    if (match !== null) return match[1];
  }
  return undefined;
}

function answer(
  status: string,
  text: string,
  headers: readonly string[] = [],
  type = "text/plain",
): Uint8Array {
  const body = `${text}\n`;
  return utf8([
    `HTTP/1.1 ${status}`,
    ...headers,
    `content-type: ${type}`,
    `content-length: ${utf8(body).length}`,
    "connection: close",
    "",
    body,
  ].join("\r\n"));
}

/** Takes connections that begin with HTTP. @param place Asked for each of them */
export function httpFronts(place: () => HttpSide): Front[] {
  return ["GET ", "POST"].map((magic) => ({
    magic,
    open: (wire, server, context) => new HttpCaller(wire, server, context, place()),
  }));
}

/** A metrics request in progress. */
interface Collecting {
  readonly talk: Talk<string>;
  /** The response if this turns out to be a meta server. */
  readonly ofMeta: () => string;
}

/** One caller: it gets one answer. */
class HttpCaller implements ServedConnection, WireEvents, Asker<Collecting> {
  /** Metrics are only collected where Thrift clients need no login either. */
  readonly who: Principal = TRUSTED;
  readonly readAt: number;
  isOpen = true;
  readonly #wire: Wire;
  readonly #server: ConnectionServer;
  readonly #context: RpcContext;
  readonly #side: HttpSide;
  readonly #until: number;
  #dispatch: Dispatch<Collecting> | undefined;
  #first: Uint8Array = EMPTY;

  constructor(wire: Wire, server: ConnectionServer, context: RpcContext, side: HttpSide) {
    this.#wire = wire;
    this.#server = server;
    this.#context = context;
    this.#side = side;
    this.readAt = context.timers.now();
    this.#until = this.readAt + context.settings.frameTimeoutMs;
    wire.open(this);
  }

  get peer(): string {
    return this.#wire.remote;
  }

  get remote(): string {
    return this.#wire.remote;
  }

  get runningCount(): number {
    return this.#dispatch?.runningCount ?? 0;
  }

  take(chunk: Uint8Array): void {
    this.onData(chunk);
  }

  onData(chunk: Uint8Array): void {
    if (!this.isOpen || this.#dispatch !== undefined) return;
    this.#first = concatBytes([this.#first, chunk]);
    const redirect = redirectHttp(this.#first, this.#side);
    if (redirect === undefined) return;
    const head = latin1.decode(this.#first.subarray(0, HEAD_BYTES_MAX));
    const query = metricsQueryOf(/^GET (\S+) HTTP/.exec(head)?.[1] ?? "");
    if (query === undefined) return this.#respond(redirect);
    if (this.#context.accept?.auth !== "required") return this.#collect(query);
    this.#respond(
      answer("403 Forbidden", "This server requires authentication: use pegasus shell"),
    );
  }

  #collect(query: MetricsQuery): void {
    const { host, rpcPort: port, residentBytes } = this.#side;
    const source = { host, port, residentBytes, now: this.#context.timers.now() };
    this.#dispatch = new Dispatch(this, this.#server, this.#context);
    const ofMeta = () => metaMetrics(query, source);
    this.#advance({ talk: replicaMetrics(query, source), ofMeta }, undefined);
    this.#server.endBatch();
    this.#dispatch.endBatch();
  }

  #advance(ticket: Collecting, response: unknown): void {
    let step: ReturnType<Talk<string>["next"]>;
    try {
      step = ticket.talk.next(response);
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      return this.#respond(answer("400 Bad Request", error.message));
    }
    if (step.done === true) return this.#respondJson(step.value);
    const { rpc, request } = step.value;
    const route = this.#dispatch!.admit(rpc.code, ticket, 0);
    if (route !== undefined) this.#dispatch!.start(route, request, ticket, this.#until, 0);
  }

  answer(_rpc: AnyRpc, ticket: Collecting, response: unknown): number {
    this.#advance(ticket, response);
    return 0;
  }

  fail(rpcCode: number, ticket: Collecting, error: number, detail: string): void {
    const isMeta = rpcCode === ReplicaLoad.code && error === Err.HANDLER_NOT_FOUND;
    if (isMeta) this.#respondJson(ticket.ofMeta());
    else this.#respond(answer("503 Service Unavailable", detail));
  }

  #respondJson(json: string): void {
    this.#respond(answer("200 OK", json, [], "application/json"));
  }

  #respond(bytes: Uint8Array): void {
    if (!this.isOpen) return;
    this.#wire.write(bytes, () => {});
    this.#wire.end();
    this.#end();
  }

  onClose(): void {
    this.#end();
  }

  tick(now: number): void {
    if (now >= this.#until) this.drop();
  }

  recheck(): void {}
  close(): void {
    this.drop();
  }

  drop(): void {
    if (!this.isOpen) return;
    this.#wire.destroy();
    this.#end();
  }

  #end(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#dispatch?.close();
    this.#server.forget(this);
  }
}
