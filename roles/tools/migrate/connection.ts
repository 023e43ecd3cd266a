// A connection to the source or the target, with TLS and login.

import { withTimeout } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import {
  encodeRequests,
  ErrorReply,
  type Request,
  type Response,
  RespReader,
  textOf,
  TransientError,
} from "./resp.ts";
import { connect, type TlsOptions, type Transport } from "./transport.ts";

export interface Endpoint {
  /** For messages, such as "the source 10.0.0.1:6379". It has no password. */
  readonly name: string;
  readonly hostname: string;
  readonly port: number;
  /** `undefined` = no TLS. */
  readonly tls: TlsOptions | undefined;
  readonly user: string;
  readonly password: string;
}

const CONNECT_MS = 10_000;
/** A server that sends nothing for this long is taken for dead. DUMP of a very large key can take a minute. */
const SILENCE_MS = 120_000;
/** A gateway rewrites every row of a key that it renames. */
const RENAME_MS = 3_600_000;
/** An idle connection is replaced after this time, because the server's `timeout` may have closed it. */
const IDLE_MS = 5000;

/** Errors of a server that is starting, busy, full or failing over. */
export const RETRYABLE =
  /^(TRYAGAIN|UNKNOWN|LOADING|BUSY|MASTERDOWN|NOMASTERLINK|CLUSTERDOWN|OOM) |^ERR max number of clients/;

/** What to do if the source cannot be followed. */
export const FILE_ROUTE =
  "stop the writers, export an RDB file (with BGSAVE, or as a backup of a managed service), and import it with --from FILE";

/** Returns a response unless it is an error. @throws {Error} */
export function checked({ name }: Endpoint, command: Request, response: Response): Response {
  if (!(response instanceof ErrorReply)) return response;
  // The reply to an unknown command repeats its arguments, which for AUTH include the password.
  const reason = response.text.replace(/, with args beginning with.*/s, "");
  const text = `${command[0]} failed at ${name}: ${reason}`;
  throw RETRYABLE.test(response.text) ? new TransientError(text) : new Error(text);
}

/** One socket. */
export class Socket implements Disposable {
  readonly reader: RespReader;
  readonly #endpoint: Endpoint;
  readonly #conn: Transport;
  #isClosed = false;
  #silenceMs: number = SILENCE_MS;

  private constructor(endpoint: Endpoint, conn: Transport) {
    this.#endpoint = endpoint;
    this.#conn = conn;
    this.reader = new RespReader(endpoint.name, () => this.#read());
  }

  /** Connects and logs in. */
  static async open(endpoint: Endpoint): Promise<Socket> {
    const { name, hostname, port, tls, user, password } = endpoint;
    const signal = AbortSignal.timeout(CONNECT_MS);
    const conn = await connect(hostname, port, tls, signal).catch((error) =>
      signal.aborted ? "timeout" : messageOf(error)
    );
    if (typeof conn === "string") throw new TransientError(`Cannot connect to ${name}: ${conn}`);
    const socket = new Socket(endpoint, conn);
    if (password !== "") await socket.must(["AUTH", ...user === "" ? [] : [user], password]);
    return socket;
  }

  async #read(): Promise<Uint8Array> {
    const bytes = await withTimeout(this.#conn.read(), this.#silenceMs).catch(messageOf);
    if (bytes instanceof Uint8Array) return bytes;
    throw this.#lost(bytes === null ? "it was closed" : bytes ?? "timeout");
  }

  #lost(why: string): Error {
    this[Symbol.dispose]();
    const { name, tls } = this.#endpoint;
    const hint = tls
      ? "it requires a client certificate, use --tls-cert and --tls-key"
      : "it requires TLS, use rediss://";
    return new TransientError(
      `Lost the connection to ${name}: ${why}${this.reader.consumed === 0 ? `; if ${hint}` : ""}`,
    );
  }

  async write(requests: readonly Request[]): Promise<void> {
    const bytes = encodeRequests(requests);
    try {
      await this.#conn.write(bytes);
    } catch (error) {
      throw this.#lost(messageOf(error));
    }
  }

  /** Sends a pipeline. @param bulkMax See {@link RespReader.response}. */
  async ask(requests: readonly Request[], bulkMax?: number): Promise<Response[]> {
    this.#silenceMs = requests[0]?.[0] === "RENAME" ? RENAME_MS : SILENCE_MS;
    const read = async (): Promise<Response[]> => {
      const responses: Response[] = [];
      while (responses.length < requests.length) {
        responses.push(await this.reader.response(bulkMax));
      }
      return responses;
    };
    return (await Promise.all([read(), this.write(requests)]))[0];
  }

  /** Sends a command of the handshake. If that fails, the socket is closed. */
  async must(request: Request): Promise<Response> {
    try {
      return checked(this.#endpoint, request, (await this.ask([request]))[0]!);
    } catch (error) {
      this[Symbol.dispose]();
      throw error;
    }
  }

  [Symbol.dispose](): void {
    if (!this.#isClosed) this.#conn.close();
    this.#isClosed = true;
  }
}

/** A database cannot be selected. */
export class NoDatabase extends Error {
  override readonly name = "NoDatabase";
}

/** A server, with one socket for each database, so that a failed SELECT can never misdirect a pipeline. Calls must not overlap. */
export class Server implements Disposable {
  readonly #sockets = new Map<number, { readonly socket: Socket; usedAt: number }>();

  /** Sent on each new socket. Their replies are ignored. */
  protected readonly setup: Request[] = [];

  constructor(readonly endpoint: Endpoint) {}

  /** @throws {NoDatabase} */
  async ask(db: number, requests: readonly Request[], bulkMax?: number): Promise<Response[]> {
    if (requests.length === 0) return [];
    let known = this.#sockets.get(db);
    if (known === undefined || performance.now() - known.usedAt > IDLE_MS) {
      known?.socket[Symbol.dispose]();
      this.#sockets.delete(db);
      this.#sockets.set(db, known = { socket: await this.#open(db), usedAt: 0 });
    }
    const responses = await known.socket.ask(requests, bulkMax);
    known.usedAt = performance.now();
    return responses;
  }

  /** Sends one command. @throws {Error} If the reply is an error */
  async must(db: number, request: Request): Promise<Response> {
    return checked(this.endpoint, request, (await this.ask(db, [request]))[0]!);
  }

  /** The keys of a database, page by page. */
  async *scan(db: number, ...options: Request): AsyncGenerator<Uint8Array[]> {
    let cursor = "0";
    do {
      const [next, keys] = await this.must(db, [
        "SCAN",
        cursor,
        "COUNT",
        1000,
        ...options,
      ]) as Response[];
      cursor = textOf(next);
      yield keys as Uint8Array[];
    } while (cursor !== "0");
  }

  async #open(db: number): Promise<Socket> {
    const socket = await Socket.open(this.endpoint);
    if (this.setup.length > 0) await socket.ask(this.setup);
    if (db === 0) return socket;
    await socket.must(["SELECT", db]).catch((error) => {
      if (error instanceof TransientError) throw error;
      throw new NoDatabase(`database ${db} cannot be used: ${messageOf(error)}`);
    });
    return socket;
  }

  [Symbol.dispose](): void {
    for (const { socket } of this.#sockets.values()) socket[Symbol.dispose]();
    this.#sockets.clear();
  }
}
