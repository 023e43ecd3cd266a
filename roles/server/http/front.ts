// The door of the HTTP server. The runtime's server takes any number of connections and waits for ever for the rest of
// a request, so that a stranger could use up the process' file descriptors, which the data path needs too. It listens
// on a loopback port of its own, and this stands in front of it: it counts connections, looks for the end of each
// request's head, and passes bytes on. Invariants: a newcomer is always let in, the one who was silent longest goes;
// every state of a connection has an end. Numbers: docs/reference/limits.md, "HTTP".

import type { Logger } from "../../../src/observe/logger.ts";
import { everyBeat } from "../../../src/runtime/beat.ts";
import type { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import { dial, listen, type Wire } from "../../../src/rpc/tcp_transport.ts";

/** Bounds of a front. */
export interface FrontLimits {
  readonly connectionsMax: number;
  /** Bytes of a request until its body begins. */
  readonly headBytesMax: number;
  readonly bodyBytesMax: number;
  /** From the first byte of a request, or from the connection, to the end of its head, ms. */
  readonly headMsMax: number;
  /** From there to the first byte of the answer, ms: a profile takes up to 5 minutes. */
  readonly answerMsMax: number;
  /** From one piece of an answer to the next one, or to the next request, ms. */
  readonly idleMsMax: number;
}

/** What servers have. */
export const FRONT_LIMITS: FrontLimits = {
  connectionsMax: 256,
  headBytesMax: 16 * 1024,
  bodyBytesMax: 32 * 1024 * 1024,
  headMsMax: 10_000,
  answerMsMax: 310_000,
  idleMsMax: 60_000,
};

/** The limits of a proxy, where each change feed and each row operation takes a connection. */
export const PROXY_FRONT_LIMITS: FrontLimits = { ...FRONT_LIMITS, connectionsMax: 2256 };

/** Who is at the other end of a connection. */
export interface Caller {
  /** "host:port" of his socket. */
  readonly address: string;
  /** He came by TLS. */
  readonly isEncrypted: boolean;
  /** Aborted when his connection has ended. */
  readonly gone: AbortSignal;
}

/** A listening front. */
export interface Front {
  /** Bound "host:port". */
  readonly address: string;
  readonly connections: number;
  /** Whose bytes come to the server behind from this port of the machine; `undefined`: of no connection. */
  callerAt(port: number): Caller | undefined;
  close(): Promise<void>;
}

const CHECK_MS = 500;
/** Ends the head of a request. */
const HEAD_END = "\r\n\r\n";
const LINE_FEED = 0x0a;

/**
 * Listens and passes everything on to `inner`.
 *
 * @throws {Error} If the address cannot be listened on.
 */
export async function openFront(
  address: string,
  inner: string,
  { logger, tls, limits = FRONT_LIMITS }: {
    readonly logger: Logger;
    readonly tls?: TlsBook | undefined;
    readonly limits?: FrontLimits;
  },
): Promise<Front> {
  const visitors = new Set<Visitor>();
  const accepted = (wire: Wire) => {
    if (visitors.size >= limits.connectionsMax) {
      let silent: Visitor | undefined;
      for (const visitor of visitors) {
        if (silent === undefined || visitor.heardAt < silent.heardAt) silent = visitor;
      }
      silent?.end();
      logger.warn("Too many HTTP connections", { most: limits.connectionsMax });
    }
    const visitor = new Visitor(wire, inner, limits, () => visitors.delete(visitor));
    visitors.add(visitor);
  };
  const stopLooking = everyBeat(CHECK_MS, () => {
    const now = performance.now();
    for (const visitor of visitors) visitor.check(now);
  });
  const refused = (remote: string, reason: string) =>
    logger.debug("HTTP connection rejected", { remote, reason });
  // No certificate is asked for: administrators have a token.
  const security = tls && { book: tls, asks: false, refused };
  try {
    const listening = await listen(address, accepted, security);
    return {
      address: listening.address,
      get connections() {
        return visitors.size;
      },
      callerAt(port) {
        for (const visitor of visitors) if (visitor.port === port) return visitor.caller;
        return undefined;
      },
      close: async () => {
        stopLooking();
        for (const visitor of visitors) visitor.end();
        await listening.close();
      },
    };
  } catch (error) {
    stopLooking();
    throw error;
  }
}

/** One connection, and its other half to the server. */
class Visitor {
  /** When it was last answered, or came; monotonic ms. */
  heardAt = performance.now();
  readonly caller: Caller;
  readonly #gone = new AbortController();
  readonly #wire: Wire;
  readonly #limits: FrontLimits;
  readonly #onEnd: () => void;
  #back: Wire | undefined;
  readonly #cancelDial: () => void;
  #deadline: number;
  /** The head that is being received, or the line between two chunks of a body; "" between requests. */
  #head = "";
  /** Bytes of the body, or of a chunk of it, that have not come yet. */
  #bodyBytes = 0;
  /** Where a body is that comes in chunks, each behind its length (RFC 9112, 7.1). */
  #chunks: "none" | "more" | "trailer" = "none";
  /** Bytes of its chunks so far. */
  #chunkedBytes = 0;
  #ended = false;

  constructor(wire: Wire, inner: string, limits: FrontLimits, onEnd: () => void) {
    const { signal: gone } = this.#gone;
    this.caller = { address: wire.remote, isEncrypted: wire.isEncrypted === true, gone };
    this.#wire = wire;
    this.#limits = limits;
    this.#onEnd = onEnd;
    this.#deadline = this.heardAt + limits.headMsMax;
    this.#cancelDial = dial(inner, (back) => this.#connected(back), () => this.end());
  }

  /** Of this machine, from which the server behind hears him; 0 = not yet. */
  get port(): number {
    return this.#back?.localPort ?? 0;
  }

  check(now: number): void {
    if (now > this.#deadline) this.end();
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#gone.abort();
    this.#cancelDial();
    this.#wire.destroy();
    this.#back?.destroy();
    this.#onEnd();
  }

  #connected(back: Wire): void {
    if (this.#ended) return back.destroy();
    this.#back = back;
    back.open({
      onData: (chunk) => this.#answer(chunk),
      // What the server said last is on its way.
      onClose: () => this.#finish(),
    });
    this.#wire.open({
      onData: (chunk) => this.#ask(chunk),
      onClose: () => this.end(),
    });
  }

  #ask(chunk: Uint8Array): void {
    if (this.#ended) return;
    const now = performance.now();
    for (let at = 0; at < chunk.length && !this.#ended;) {
      if (this.#bodyBytes === 0) {
        at = this.#chunks === "none" ? this.#takeHead(chunk, at, now) : this.#takeLine(chunk, at);
        continue;
      }
      const taken = Math.min(this.#bodyBytes, chunk.length - at);
      this.#bodyBytes -= taken;
      at += taken;
    }
    if (this.#head.length > this.#limits.headBytesMax) this.end();
    if (this.#ended) return;
    this.#wire.pause();
    this.#back!.write(chunk, () => {
      if (!this.#ended) this.#wire.resume();
    });
  }

  /** Reads on in the head of a request. @returns Where it ends, or the chunk does */
  #takeHead(chunk: Uint8Array, from: number, now: number): number {
    const { headMsMax, answerMsMax, bodyBytesMax } = this.#limits;
    if (this.#head === "") this.#deadline = Math.min(this.#deadline, now + headMsMax);
    for (let at = from; at < chunk.length; at++) {
      this.#head += String.fromCharCode(chunk[at]!);
      if (chunk[at] !== LINE_FEED || !this.#head.endsWith(HEAD_END)) continue;
      this.#bodyBytes = Number(/\r\ncontent-length: *(\d{1,15})\r/i.exec(this.#head)?.[1] ?? 0);
      if (this.#bodyBytes > bodyBytesMax) this.end();
      if (/\r\ntransfer-encoding:[^\r]*chunked/i.test(this.#head)) {
        this.#chunks = "more";
        this.#bodyBytes = this.#chunkedBytes = 0;
      }
      this.#head = "";
      this.#deadline = now + answerMsMax;
      return at + 1;
    }
    return chunk.length;
  }

  /** Reads on in a line of a body in chunks: a length, or what stands behind the last chunk. @returns As the other */
  #takeLine(chunk: Uint8Array, from: number): number {
    const found = chunk.indexOf(LINE_FEED, from);
    const end = found < 0 ? chunk.length : found + 1;
    // Longer ones end the connection.
    const part = chunk.subarray(from, Math.min(end, from + this.#limits.headBytesMax + 1));
    this.#head += String.fromCharCode(...part);
    if (found < 0) return end;
    const line = this.#head.trim();
    this.#chunkedBytes += this.#head.length;
    this.#head = "";
    if (this.#chunks === "trailer") {
      if (line === "") this.#chunks = "none";
    } else {
      const length = parseInt(/^[\da-f]{1,8}(?=\s*(;|$))/i.exec(line)?.[0] ?? "", 16);
      if (length === 0) this.#chunks = "trailer";
      // With the line end behind it.
      else this.#bodyBytes = length + 2;
      this.#chunkedBytes += length;
    }
    if (!(this.#chunkedBytes <= this.#limits.bodyBytesMax)) this.end();
    return end;
  }

  #answer(chunk: Uint8Array): void {
    if (this.#ended) return;
    this.heardAt = performance.now();
    this.#deadline = this.heardAt + this.#limits.idleMsMax;
    this.#back!.pause();
    this.#wire.write(chunk, () => {
      if (!this.#ended) this.#back!.resume();
    });
  }

  #finish(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#gone.abort();
    this.#wire.end();
    this.#onEnd();
  }
}
