// HTTP on the port of our own protocol: tools of Apache Pegasus ask for pages there, because the original serves them on
// one port. They are sent to the HTTP server of the process. docs/develop/pegasus-clients.md, "Administration".

import { concatBytes, EMPTY, utf8 } from "../base/bytes.ts";
import type { RpcContext } from "../rpc/options.ts";
import type { Front } from "../rpc/serving/door.ts";
import type { ConnectionServer, ServedConnection } from "../rpc/serving/server_connection.ts";
import type { Wire, WireEvents } from "../rpc/tcp_transport.ts";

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
    return answer("431 Request Header Fields Too Large", "The head of the request is too long");
  }
  const [line = "", ...headers] = text.slice(0, end.index).split(/\r?\n/);
  const target = /^(?:GET|POST) (\/[\x21-\x7e]*) HTTP\/1\.[01]$/.exec(line)?.[1];
  if (target === undefined) return answer("400 Bad Request", "Expected a path and HTTP/1.1");
  if (place.port === 0) {
    return answer("404 Not Found", "This server has no pages: start it with --http HOST:PORT");
  }
  const host = hostOf(headers) ?? place.host;
  // Without a scheme: both ports have TLS, or none.
  const location = `//${host}:${place.port}${target}`;
  return answer("307 Temporary Redirect", `The pages are at ${location}`, [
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

function answer(status: string, reason: string, headers: readonly string[] = []): Uint8Array {
  const body = `${reason}\n`;
  return utf8([
    `HTTP/1.1 ${status}`,
    ...headers,
    "content-type: text/plain",
    `content-length: ${body.length}`,
    "connection: close",
    "",
    body,
  ].join("\r\n"));
}

/** Takes connections that begin with HTTP. @param place Asked for each of them */
export function httpFronts(place: () => HttpPlace): Front[] {
  return ["GET ", "POST"].map((magic) => ({
    magic,
    open: (wire, server, context) => new HttpCaller(wire, server, context, place()),
  }));
}

/** One caller: it gets one answer. */
class HttpCaller implements ServedConnection, WireEvents {
  readonly runningCount = 0;
  readonly needsRefusals = false;
  readonly #wire: Wire;
  readonly #server: ConnectionServer;
  readonly #place: HttpPlace;
  readonly #until: number;
  #first: Uint8Array = EMPTY;
  #isOver = false;

  constructor(wire: Wire, server: ConnectionServer, context: RpcContext, place: HttpPlace) {
    this.#wire = wire;
    this.#server = server;
    this.#place = place;
    this.#until = context.timers.now() + context.settings.frameTimeoutMs;
    wire.open(this);
  }

  get peer(): string {
    return this.#wire.remote;
  }

  take(chunk: Uint8Array): void {
    this.onData(chunk);
  }

  onData(chunk: Uint8Array): void {
    if (this.#isOver) return;
    this.#first = concatBytes([this.#first, chunk]);
    const answer = redirectHttp(this.#first, this.#place);
    if (answer === undefined) return;
    this.#wire.write(answer, () => {});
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
  sayBye(): void {}

  close(): void {
    this.drop();
  }

  drop(): void {
    if (this.#isOver) return;
    this.#wire.destroy();
    this.#end();
  }

  #end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#server.forget(this);
  }
}
