// Sockets, and nothing else: with serving/deno_sockets.ts the only file that knows TCP. It uses node:net so that the client
// library runs on Deno and Node alike, and so that TLS can come from node:tls with the same shape.
// Between servers Deno's own sockets are not faster: 48 k against 46 k round trips/s with one message outstanding,
// 1.0 M against 1.4 M small messages/s in batches of 32, where neither is the limit
// (tests/bench/rpc_round_trips.ts).
// Invariant: after `onClose` a wire reports nothing more.

import net from "node:net";
import tls from "node:tls";
import { concatBytes } from "../base/bytes.ts";
import { inMicrotask, realTime } from "../base/real_time.ts";
import { Backlog, peerReadBudget, readBudget, type Source } from "./read_budget.ts";
import type { TlsMaterial } from "./identity/certificates.ts";
import type { Certified } from "./identity/security.ts";
import { certifiedBy, endWhenRevoked, REVOKED, Shown } from "./identity/shown.ts";
import type { TlsBook } from "./identity/tls_book.ts";
import { HandshakeQueue } from "./serving/handshake_queue.ts";
import { resumeReading, stopReading, tcpHandleOf } from "../runtime/socket_pause.ts";
import { startTls } from "../runtime/tls_connect.ts";

/** What a wire reports. */
export interface WireEvents {
  /** The size of the message that the next bytes belong to, if it has begun. @default 0 */
  readonly partialFrameBytes?: number;
  /** Bytes arrived. The chunk is fresh and belongs to the receiver. */
  onData(chunk: Uint8Array): void;
  /**
   * The other end sends nothing more, and may still read. Only Deno's own sockets tell it.
   *
   * @returns Whether the receiver will end the wire; else it ends with what was written. Absent: false.
   */
  onEnd?(): boolean;
  /** The stream is over, once; `reason` is for people. */
  onClose(reason: string): void;
}

/** One open connection as a stream of bytes. */
export interface Wire {
  /** "host:port" of the other end. */
  readonly remote: string;
  /** Port of this end; absent: not known. */
  readonly localPort?: number;
  /** It is a TLS connection. */
  readonly isEncrypted?: boolean;
  /** The name in the other end's certificate; absent = it showed none, or our authority did not sign it. */
  readonly certified?: Certified | undefined;
  /** How long its input waits before it is read. Absent: not known. */
  readonly backlog?: Pick<Backlog, "ageMs" | "waitedMs"> | undefined;
  /** Settles when the socket is gone for good. */
  readonly closed: Promise<void>;
  /** Starts delivering; called again, it goes on with another receiver. */
  open(events: WireEvents): void;
  /** Sends bytes; `done` runs when the kernel has taken them and they may be overwritten. */
  write(bytes: Uint8Array, done: () => void): void;
  /** From now on it is read ahead of the connections of clients. Absent: all are read alike. */
  prefer?(): void;
  pause(): void;
  resume(): void;
  /** Sends what was written, then closes; gives up after {@link LINGER_MS}. */
  end(): void;
  /** Closes at once. */
  destroy(): void;
}

/** A bound listener. */
export interface Listening {
  /** Bound "host:port". */
  readonly address: string;
  close(): Promise<void>;
}

/** A TLS handshake must be done within, ms. */
export const TLS_HANDSHAKE_MS = 10_000;
/** Most TLS handshakes of one listener at a time. */
const TLS_PENDING_MAX = 1000;
/** The number of a listener's connections that may wait for their first byte or for the start of their handshake. */
const TLS_WAITING_MAX = 10_000;
const TOO_MANY_HANDSHAKES = "Too many TLS handshakes are pending";
/** More than a client sends before the server's first response, including early data. */
const TLS_HELLO_BYTES_MAX = 32 * 1024;
/**
 * The application protocol that servers offer each other. No listener selects it. It only moves a handshake to the front of
 * the queue, so a client that imitates it gains no permission.
 */
const SERVER_PROTOCOL = "pegasus-peer";
/** The kernel drops connection attempts beyond this backlog, which delays them by a second or more. */
const BACKLOG = 4096;

/** How long a closing wire waits for its last bytes to leave, ms. */
export const LINGER_MS = 1000;

/** Splits "host:port" or "[v6]:port". @throws {RangeError} */
export function parseAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([^\]\s]+)\]|([^:\s]+)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  if (match === null || port > 65535) {
    throw new RangeError(`Cannot use address "${address}": expected host:port without spaces`);
  }
  return { host: match[1] ?? match[2]!, port };
}

/** The reverse of {@link parseAddress}. */
export function formatAddress(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

class TcpWire implements Wire, Source {
  readonly remote: string;
  readonly localPort: number;
  readonly isEncrypted: boolean;
  readonly certified: Certified | undefined;
  readonly closed: Promise<void>;
  /** Only of the connections of clients. */
  backlog: Backlog | undefined;
  readonly #socket: net.Socket;
  #events: WireEvents | undefined;
  #reason = "The peer closed the connection";
  #budget = readBudget;
  /** Asked for by its receiver. */
  #isPaused = false;
  /** Asked for by the budget. */
  #isResting = false;
  /**
   * The socket does not read. It is stopped at the end of its own data event alone, when no read is under way: one that is
   * stopped and goes on during a read makes Deno 2.4 and 2.5 read twice into one buffer, and mixes up what comes. So one
   * more chunk may come after a pause.
   */
  #isStopped = false;

  constructor(socket: net.Socket, certified?: Certified) {
    this.#socket = socket;
    this.certified = certified;
    this.remote = remoteOf(socket);
    this.localPort = socket.localPort ?? 0;
    this.isEncrypted = socket instanceof tls.TLSSocket;
    socket.setNoDelay(true);
    socket.on("error", (error: Error) => this.#reason = error.message);
    this.closed = new Promise((resolve) => {
      socket.on("close", () => {
        const events = this.#events;
        this.#events = undefined;
        events?.onClose(this.#reason);
        resolve();
      });
    });
    // There is no listener yet, and a socket without one takes little by itself. It is not paused: if it is resumed
    // before its first read ends, Deno 2.4 reads twice at a time and mixes up what comes.
    tcpHandleOf(socket)?.readStop();
  }

  /** Marks it as the accepting end. */
  accepted(): this {
    this.backlog = new Backlog(this.isEncrypted);
    return this;
  }

  open(events: WireEvents): void {
    const isOpen = this.#events !== undefined;
    this.#events = events;
    if (isOpen) return;
    this.#socket.on("data", (chunk: Uint8Array) => {
      if (this.#events === undefined) return;
      this.#budget.spend(this, chunk.byteLength, this.#events.partialFrameBytes);
      // A Buffer's views are Buffers, whose slice() does not copy: nothing above may meet one.
      this.#events.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength));
      if (!this.#isPaused && !this.#isResting) return;
      this.#isStopped = true;
      stopReading(this.#socket);
    });
    tcpHandleOf(this.#socket)?.readStart();
  }

  write(bytes: Uint8Array, done: () => void): void {
    this.#socket.write(bytes, done);
  }

  prefer(): void {
    this.#budget = peerReadBudget;
    this.backlog = undefined;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#goOn();
  }

  rest(): void {
    this.#isResting = true;
  }

  wake(): void {
    this.#isResting = false;
    this.#goOn();
  }

  #goOn(): void {
    if (!this.#isStopped || this.#isPaused || this.#isResting) return;
    this.#isStopped = false;
    resumeReading(this.#socket);
  }

  end(): void {
    // What still arrives is discarded: a socket closed with unread bytes resets and loses our last
    // words.
    this.#events = undefined;
    this.#isPaused = this.#isResting = false;
    this.#goOn();
    this.#socket.end();
    const timer = realTime.setTimeout(() => this.#socket.destroy(), LINGER_MS);
    this.#socket.on("close", () => realTime.clearTimeout(timer));
  }

  destroy(): void {
    this.#events = undefined;
    this.#socket.destroy();
  }
}

/**
 * Whether a socket is its own other end. Ports of outgoing connections come from the same range as most of ours; while
 * no program listens on one of those, a machine that keeps dialing itself there gets through to itself some day (with an even
 * port after 43 600 attempts, measured once), and as long as that stands no server can listen there.
 */
export function isSelfConnected(socket: net.Socket): boolean {
  return socket.localPort === socket.remotePort && socket.localAddress === socket.remoteAddress;
}

/** What a TLS end sees of one that speaks TCP only: it answers in another language, or just goes. */
const NO_TLS: ReadonlySet<string | undefined> = new Set([
  "ERR_SSL_WRONG_VERSION_NUMBER",
  "ECONNRESET",
]);

/** What only TLS connections need. */
export interface TlsDialOptions {
  /** The listener starts this handshake before those of clients. */
  readonly isServer?: boolean | undefined;
  /** The TCP connection is established, and the TLS handshake is pending. */
  readonly onConnected?: () => void;
}

/**
 * Connects to "host:port", encrypted if `book` is given. Exactly one of the callbacks runs, unless the returned function
 * cancels before.
 *
 * @returns Cancels the attempt.
 */
export function dial(
  address: string,
  opened: (wire: Wire) => void,
  failed: (reason: string) => void,
  book?: TlsBook,
  options: TlsDialOptions = {},
): () => void {
  const fail = (error: Error) => failed(error.message || "Connection failed");
  let cancel = connect(
    address,
    opened,
    (error) => {
      const isPlain = book?.material.isOptional === true && NO_TLS.has(error.code);
      if (isPlain) cancel = connect(address, opened, fail);
      else if (BAD_CERTIFICATE.test(error.code ?? "")) cancel = tellEnd(address, error, fail);
      else fail(error);
    },
    book,
    options,
  );
  return () => cancel();
}

/** Codes of connections that fail for what the other end has shown. */
const BAD_CERTIFICATE = /CERT|VERIFY|SIGNATURE/;

/** Looks at the certificate that was refused: runtimes do not say when it ended. @returns Cancels that */
function tellEnd(address: string, error: Error, failed: (error: Error) => void): () => void {
  const target = parseAddress(address);
  const tcp = net.connect(target);
  let encrypted: tls.TLSSocket | undefined;
  let reason = error;
  tcp.once("connect", () => {
    encrypted = startTls(tcp, { host: target.host, rejectUnauthorized: false });
    encrypted?.on("error", () => {}).once("secureConnect", () => {
      const { valid_to: end, subject } = encrypted!.getPeerCertificate();
      if (Date.parse(end) < realTime.wall()) {
        reason = new Error(`The server's certificate, "${subject.CN}", expired ${end}: renew it`);
      }
      encrypted!.destroy();
    });
    if (encrypted !== undefined) tcp.off("close", tell);
    encrypted?.once("close", tell);
  });
  const tell = (): void => failed(reason);
  tcp.on("error", () => {}).once("close", tell);
  return () => void (encrypted ?? tcp).off("close", tell).destroy();
}

function connect(
  address: string,
  opened: (wire: Wire) => void,
  failed: (error: Error & { readonly code?: string }) => void,
  book?: TlsBook,
  { isServer, onConnected }: TlsDialOptions = {},
): () => void {
  let target: { host: string; port: number };
  try {
    target = parseAddress(address);
  } catch (error) {
    inMicrotask(() => failed(error as Error));
    return () => {};
  }
  let socket = net.connect({ ...target, noDelay: true });
  let over = false;
  const onError = (error: Error): void => {
    if (over) return;
    over = true;
    failed(error);
  };
  // A server that speaks TCP only, or dislikes our certificate, just goes away.
  const onClose = (): void => {
    const error = new Error("The server closed the connection immediately");
    onError(Object.assign(error, { code: "ECONNRESET" }));
  };
  const onReady = (): void => {
    over = true;
    opened(new TcpWire(socket));
  };
  socket.on("error", onError).once("close", onClose).once("connect", () => {
    if (over || socket.destroyed) return;
    if (isSelfConnected(socket)) {
      return void socket.destroy(new Error("No server is listening at this address"));
    }
    if (book === undefined) return onReady();
    const encrypted = startTls(socket, {
      host: target.host,
      ...pemOf(book.material),
      ...(isServer === true ? { ALPNProtocols: [SERVER_PROTOCOL] } : {}),
    });
    if (encrypted === undefined) return;
    // The TCP socket may close before the TLS socket reports why.
    socket.off("close", onClose);
    socket = encrypted.on("error", onError).once("close", onClose).once("secureConnect", () => {
      if (over || encrypted.destroyed) return;
      const { material } = book;
      if (new Shown(encrypted, material).isRevokedBy(material)) {
        return void encrypted.destroy(new Error(REVOKED));
      }
      endWhenRevoked(encrypted, book);
      onReady();
    });
    onConnected?.();
  });
  return () => {
    if (over) return;
    over = true;
    socket.destroy();
  };
}

/** Whether a server can connect to "host:port" in time. The connection is closed again. */
export function canDial(address: string, book: TlsBook, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const finish = (wire?: Wire): void => {
      realTime.clearTimeout(timer);
      cancel();
      wire?.destroy();
      resolve(wire !== undefined);
    };
    const timer = realTime.setTimeout(() => finish(), timeoutMs);
    const cancel = dial(address, finish, () => finish(), book, { isServer: true });
  });
}

/**
 * Asks whether anybody listens on "host:port".
 *
 * @returns "refused" only if the other machine itself said that no program does.
 */
export function probe(
  address: string,
  timeoutMs: number,
): Promise<"listening" | "refused" | "unknown"> {
  return new Promise((resolve) => {
    const socket = net.connect({ ...parseAddress(address), timeout: timeoutMs });
    const end = (verdict: "listening" | "refused" | "unknown") => {
      socket.destroy();
      resolve(verdict);
    };
    socket.once("connect", () => end(isSelfConnected(socket) ? "refused" : "listening"));
    socket.once("timeout", () => end("unknown"));
    socket.once("error", (error: Error & { code?: string }) => {
      end(error.code === "ECONNREFUSED" ? "refused" : "unknown");
    });
  });
}

function pemOf({ cert, key, ca }: TlsMaterial): tls.SecureContextOptions {
  return { ...(cert === "" ? {} : { cert, key }), ...(ca === "" ? {} : { ca: [ca] }) };
}

/** Whether servers can ask callers for certificates. With Deno 2.4 they cannot. */
export function canAskForCertificates(): boolean {
  return tls.createServer({}) instanceof net.Server;
}

/** Whether a listener can take other certificates. With Deno 2.4 it cannot. */
export function canRenewCertificates(): boolean {
  return typeof tls.Server.prototype?.setSecureContext === "function" && canAskForCertificates();
}

/** How a listener encrypts. */
export interface ListenSecurity {
  readonly book: TlsBook;
  /** Whether callers are asked for certificates, if there is an authority to judge them. */
  readonly asks: boolean;
  /** A TLS handshake has failed. A peer that only disconnects or times out is not reported. */
  refused(remote: string, reason: string): void;
}

/** The first byte of every TLS connection; no other protocol here begins with it. */
const TLS_HANDSHAKE = 0x16;

/** The errors of a handshake whose peer has gone, as TCP health checks and clients with a timeout do. */
const ABANDONED: ReadonlySet<string | undefined> = new Set([
  "ECONNRESET",
  "EPIPE",
  "ERR_TLS_HANDSHAKE_TIMEOUT",
]);

function createServer(
  host: string,
  security: ListenSecurity | undefined,
  accepted: (wire: Wire) => void,
): net.Server {
  const plain = (socket: net.Socket) => accepted(new TcpWire(socket).accepted());
  if (security === undefined) return net.createServer({ noDelay: true }, plain);
  const encrypted = createTlsServer(host, security, accepted);
  const isOptional = security.book.material.isOptional === true;
  // The TLS server of Deno 2.4 cannot take over a socket.
  if (!isOptional && !canAskForCertificates()) return encrypted;
  const queue = new HandshakeQueue(realTime.setImmediate);
  const waiting = new Set<net.Socket>();
  const front = net.createServer({ noDelay: true }, (socket) => {
    waiting.add(socket);
    if (waiting.size > TLS_WAITING_MAX) {
      const [oldest] = waiting;
      waiting.delete(oldest!);
      security.refused(remoteOf(oldest!), TOO_MANY_HANDSHAKES);
      oldest!.destroy();
    }
    const handOver = (isTls: boolean): void => {
      waiting.delete(socket);
      if (isTls) encrypted.emit("connection", socket);
      else plain(socket);
    };
    socket.once("close", () => waiting.delete(socket));
    awaitHandshake(socket, queue, isOptional, handOver);
  });
  front.once("close", () => encrypted.emit("close"));
  return front;
}

function remoteOf(socket: net.Socket): string {
  return formatAddress(socket.remoteAddress ?? "unknown", socket.remotePort ?? 0);
}

/**
 * Holds a new connection until the queue starts its handshake. It keeps reading, so that a client which has given up costs
 * no handshake.
 *
 * @param isOptional Plain connections are accepted too. They are handed over at once, and may stay silent indefinitely.
 */
function awaitHandshake(
  socket: net.Socket,
  queue: HandshakeQueue,
  isOptional: boolean,
  handOver: (isTls: boolean) => void,
): void {
  let received: Uint8Array | undefined;
  let withdraw: (() => void) | undefined;
  const startTimer = () => realTime.setTimeout(() => socket.destroy(), TLS_HANDSHAKE_MS);
  let timer = isOptional ? undefined : startTimer();
  const stopWaiting = (): void => {
    if (timer !== undefined) realTime.clearTimeout(timer);
    withdraw?.();
  };
  const start = (isTls: boolean): void => {
    stopWaiting();
    if (socket.destroyed || socket.readableEnded) return;
    socket.off("readable", read);
    socket.unshift(received);
    received = undefined;
    handOver(isTls);
  };
  const read = (): void => {
    const chunk: (Uint8Array & { includes(text: string): boolean }) | null = socket.read();
    if (chunk === null) return;
    if (received !== undefined) {
      received = concatBytes([received, chunk]);
      if (received.length > TLS_HELLO_BYTES_MAX) socket.destroy();
      return;
    }
    received = chunk;
    if (chunk[0] !== TLS_HANDSHAKE) return start(!isOptional);
    timer ??= startTimer();
    withdraw = queue.add(() => start(true), chunk.includes(SERVER_PROTOCOL));
  };
  socket.on("error", () => {});
  socket.once("close", stopWaiting);
  socket.on("readable", read);
}

function createTlsServer(
  host: string,
  security: ListenSecurity,
  accepted: (wire: Wire) => void,
): net.Server {
  // Certificates are asked for and not demanded: a user may prove himself by a password instead.
  const { book, asks, refused } = security;
  const ownPem = () => pemOf(asks ? book.material : { ...book.material, ca: "" });
  const options = {
    ...ownPem(),
    requestCert: asks && book.material.ca !== "",
    rejectUnauthorized: false,
    handshakeTimeout: TLS_HANDSHAKE_MS,
    // Where Deno 2.4 looks for it; see `bind`.
    host,
  };
  const pending = new Map<string, net.Socket>();
  // A failed TLS socket has usually lost its address, which only the TCP socket below it still has.
  const reasons: string[] = [];
  const evicted = new WeakSet<net.Socket>();
  const nameOf = (socket: net.Socket) => `${socket.remoteAddress} ${socket.remotePort}`;
  const server = tls.createServer(options, (socket) => {
    pending.delete(nameOf(socket));
    endWhenRevoked(socket, book);
    accepted(new TcpWire(socket, certifiedBy(socket, book.material)).accepted());
  });
  const forget = book.onChange(() => server.setSecureContext?.(ownPem()));
  server.once("close", forget);
  server.on("connection", (socket: net.Socket) => {
    const name = nameOf(socket);
    pending.set(name, socket);
    const remote = remoteOf(socket);
    socket.once("close", () => {
      if (!pending.delete(name) && !evicted.has(socket)) return;
      // The error of the handshake may come just before or just after this event.
      setTimeout(() => {
        const reason = evicted.has(socket) ? TOO_MANY_HANDSHAKES : reasons.shift();
        if (reason !== undefined) refused(remote, reason);
      });
    });
    if (pending.size <= TLS_PENDING_MAX) return;
    // The one that has waited longest gives way, so that a flood of silent ones keeps no other out.
    const [oldest, given] = pending.entries().next().value!;
    pending.delete(oldest);
    evicted.add(given);
    given.destroy();
  });
  server.on("tlsClientError", (error: Error & { code?: string }, socket: net.Socket) => {
    if (ABANDONED.has(error.code)) return void socket.destroy();
    const { remoteAddress, remotePort = 0 } = socket;
    if (remoteAddress !== undefined) {
      pending.delete(nameOf(socket));
      refused(formatAddress(remoteAddress, remotePort), error.message);
    } else {
      reasons.push(error.message);
      if (reasons.length > TLS_PENDING_MAX) reasons.shift();
    }
    socket.destroy();
  });
  return server;
}

/** Starts listening. The TLS server of Deno 2.4 is a thing of its own: no host, and it throws. */
function bind(server: net.Server, port: number, host: string, done: () => void): void {
  if (server instanceof net.Server) {
    server.listen(port, host, BACKLOG, done);
    return;
  }
  const other = server as unknown as { listen(port: number, done: () => void): void };
  try {
    other.listen(port, () => inMicrotask(done));
  } catch (error) {
    (server as net.Server).emit("error", error);
  }
}

/** Listens on "host:port" (port 0: any free one). @throws {Error} If it cannot bind. */
export function listen(
  address: string,
  accepted: (wire: Wire) => void,
  security?: ListenSecurity,
): Promise<Listening> {
  const { host, port } = parseAddress(address);
  const server = createServer(host, security, accepted);
  return new Promise((resolve, reject) => {
    server.once("error", (error: Error) => {
      reject(new Error(`Cannot listen on ${address}: ${error.message}`, { cause: error }));
    });
    bind(server, port, host, () => {
      const bound = (server.address() as net.AddressInfo).port;
      const close = () =>
        new Promise<void>((closed) => {
          // By then every wire has ended or was destroyed. Deno 2.4 may forget to count one down, and
          // would wait for it for ever.
          const timer = realTime.setTimeout(closed, 2 * LINGER_MS);
          server.close(() => {
            realTime.clearTimeout(timer);
            closed();
          });
        });
      resolve({ address: formatAddress(host, bound), close });
    });
  });
}
