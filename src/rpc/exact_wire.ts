// A dialed socket that knows how it ended. The sockets of node:tls do not: with them a reset, which any firewall on
// the way can send, looks like the end that only the other system gives. Servers alone use it, so it may be Deno's.

import { messageOf } from "../base/errors.ts";
import type { TlsBook } from "./identity/tls_book.ts";
import {
  formatAddress,
  parseAddress,
  TLS_HANDSHAKE_MS,
  type Wire,
  type WireEvents,
} from "./tcp_transport.ts";

const CHUNK_BYTES = 16 * 1024;
const ONE_BYTE = new Uint8Array(1);

/** See the file comment. */
export class ExactWire implements Wire {
  readonly remote: string;
  /** "host:port" of this end. */
  readonly local: string;
  readonly closed: Promise<void>;
  /** Whether the other system has closed the stream in order, after the last byte it had to send. */
  hasEnded = false;
  readonly #conn: Deno.Conn;
  #events: WireEvents | undefined;
  #sending: Promise<void> = Promise.resolve();
  #hasFailed = false;
  #markClosed: () => void = () => {};

  private constructor(conn: Deno.Conn) {
    this.#conn = conn;
    this.remote = nameOf(conn.remoteAddr);
    this.local = nameOf(conn.localAddr);
    this.closed = new Promise((resolve) => this.#markClosed = resolve);
  }

  /**
   * Connects to "host:port", encrypted if `book` is given.
   *
   * @param timeoutMs For the TLS handshake: a process that stands still never answers.
   * @throws {Error} If that fails.
   */
  static async dial(
    address: string,
    book: TlsBook | undefined,
    timeoutMs = TLS_HANDSHAKE_MS,
  ): Promise<ExactWire> {
    const { host: hostname, port } = parseAddress(address);
    if (book === undefined) return new ExactWire(await Deno.connect({ hostname, port }));
    const { cert, key, ca, isOptional = false } = book.material;
    const conn = await Deno.connectTls({
      hostname,
      port,
      ...(ca === "" ? {} : { caCerts: [ca] }),
      ...(cert === "" ? {} : { cert, key }),
    });
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      conn.close();
    }, timeoutMs);
    try {
      await conn.handshake();
      return new ExactWire(conn);
    } catch (error) {
      if (isLate) throw new Error(`No TLS handshake within ${timeoutMs} ms`, { cause: error });
      conn.close();
      // A server that has no TLS yet, unless it was its certificate that displeased.
      if (!isOptional || String(error).includes("certificate")) throw error;
      return new ExactWire(await Deno.connect({ hostname, port }));
    } finally {
      clearTimeout(timer);
    }
  }

  open(events: WireEvents): void {
    this.#events = events;
    void this.#read();
  }

  async #read(): Promise<void> {
    let reason = "The peer closed the connection";
    try {
      for (;;) {
        const chunk = new Uint8Array(CHUNK_BYTES);
        const length = await this.#conn.read(chunk);
        if (length === null) break;
        this.#events?.onData(chunk.subarray(0, length));
      }
      this.hasEnded = await this.#takesMore();
    } catch (error) {
      reason = messageOf(error);
      // The stream ended below TLS, which was not told: so does a process that was killed.
      if (error instanceof Deno.errors.UnexpectedEof) this.hasEnded = await this.#takesMore();
    }
    const events = this.#events;
    this.destroy();
    events?.onClose(reason);
  }

  /**
   * Whether only the other side has ended. A reset is told once: if a write was told, a read sees an end, one time in
   * three where both were busy. But a socket that was reset takes no byte more, and one that saw an end does.
   */
  async #takesMore(): Promise<boolean> {
    await this.#sending;
    return !this.#hasFailed && await this.#conn.write(ONE_BYTE).then(() => true, () => false);
  }

  write(bytes: Uint8Array, done: () => void): void {
    this.#sending = this.#sending.then(async () => {
      for (let sent = 0; sent < bytes.length;) {
        sent += await this.#conn.write(bytes.subarray(sent));
      }
      done();
    }).catch(() => {
      this.#hasFailed = true;
    });
  }

  // What comes in is little: it need not be held up.
  pause(): void {}
  resume(): void {}

  end(): void {
    this.#events = undefined;
    void this.#sending.then(() => this.destroy());
  }

  destroy(): void {
    this.#events = undefined;
    try {
      this.#conn.close();
    } catch {
      // It was closed before.
    }
    this.#markClosed();
  }
}

function nameOf(address: Deno.Addr): string {
  const { hostname, port } = address as Deno.NetAddr;
  return formatAddress(hostname, port);
}
