// A dialed socket that knows how it ended. The sockets of node:tls do not: with them a reset, which any firewall on
// the way can send, looks like the end that only the other system gives. Servers alone use it, so it may be Deno's.

import type { TlsBook } from "./identity/tls_book.ts";
import { DenoWire } from "./serving/deno_sockets.ts";
import { formatAddress, parseAddress, TLS_HANDSHAKE_MS } from "./tcp_transport.ts";

const ONE_BYTE = new Uint8Array(1);

/** See the file comment. */
export class ExactWire extends DenoWire {
  /** "host:port" of this end. */
  readonly local: string;
  /** Whether the other system has closed the stream in order, after the last byte it had to send. */
  hasEnded = false;

  private constructor(conn: Deno.TcpConn | Deno.TlsConn) {
    super(conn);
    this.local = formatAddress(conn.localAddr.hostname, conn.localAddr.port);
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
      await conn.handshake().finally(() => clearTimeout(timer));
      // After a stall of this process, the timer can fire although the handshake has succeeded.
      if (!isLate) return new ExactWire(conn);
    } catch (error) {
      if (!isLate) {
        conn.close();
        // A server that has no TLS yet, unless it was its certificate that displeased.
        if (!isOptional || String(error).includes("certificate")) throw error;
        return new ExactWire(await Deno.connect({ hostname, port }));
      }
    }
    throw new Error(`No TLS handshake within ${timeoutMs} ms`);
  }

  /**
   * Finds out whether only the other side has ended. A reset is reported once: if a write received it, a read sees an end,
   * one time in three where both were busy. But a socket that was reset accepts no further byte, and one that saw an end does.
   */
  protected override onInputEnd(): boolean {
    this.write(ONE_BYTE, () => this.hasEnded = true);
    return false;
  }
}
