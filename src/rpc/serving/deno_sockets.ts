// Listening by Deno's own sockets, for ports whose clients send small requests over many connections. Invariants: those of
// every wire (tcp_transport.ts); one read at most is under way, so that a wire that is paused reads nothing more by itself.

import { setImmediate } from "node:timers";
import { sleep } from "../../base/async.ts";
import { EMPTY } from "../../base/bytes.ts";
import { readBudget, type Source } from "../read_budget.ts";
import {
  formatAddress,
  LINGER_MS,
  listen,
  type Listening,
  type ListenSecurity,
  parseAddress,
  type Wire,
  type WireEvents,
} from "../tcp_transport.ts";

/** Small requests share a buffer; a read that fills the rest of one is followed by a large one. */
const BUFFER_BYTES = 4 * 1024;
const LARGE_BUFFER_BYTES = 64 * 1024;
/** With more open wires than this, a wire keeps a large buffer only while its reads fill it. */
const MANY_WIRES = 256;
let openWires = 0;
/** Room for a read at least. */
const READ_BYTES_MIN = 1024;
/** What is there is read at once, before the event loop goes on: after so many reads it does. */
const READS_MAX = 32;
/** Pause after a connection could not be accepted, as without free files, ms. */
const ACCEPT_PAUSE_MS = 100;

interface Written {
  rest: Uint8Array;
  readonly done: () => void;
}

/** A wire over one of Deno's own sockets, plain or encrypted. */
export class DenoWire implements Wire, Source {
  readonly remote: string;
  readonly localPort: number;
  readonly closed: Promise<void>;
  readonly #connection: Deno.TcpConn | Deno.TlsConn;
  readonly #markClosed: () => void;
  #events: WireEvents | undefined;
  #buffer: Uint8Array = EMPTY;
  /** The last read filled its buffer. */
  #wasFull = false;
  /** The buffer was read into up to here. */
  #at = 0;
  #reads = 0;
  #isReading = false;
  #isPaused = false;
  #isResting = false;
  /** On its way to the kernel, the first one by now. */
  readonly #writing: Written[] = [];
  /** The other end sends nothing more. */
  #isEnded = false;
  /** Nothing more is written. */
  #isLeaving = false;
  #isClosed = false;
  #linger: ReturnType<typeof setTimeout> | undefined;

  constructor(connection: Deno.TcpConn | Deno.TlsConn) {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    openWires++;
    this.#markClosed = resolve;
    this.#connection = connection;
    const { hostname, port } = connection.remoteAddr;
    this.remote = formatAddress(hostname, port);
    this.localPort = connection.localAddr.port;
    try {
      if ("setNoDelay" in connection) connection.setNoDelay(true);
    } catch {
      // It is gone already, as the first read will tell.
    }
  }

  open(events: WireEvents): void {
    this.#events = events;
    this.#read();
  }

  #read(): void {
    const isStopped = this.#isPaused || this.#isResting;
    if (this.#isReading || isStopped || this.#isEnded || this.#isClosed) return;
    this.#isReading = true;
    if (++this.#reads % READS_MAX === 0) setImmediate(this.#readNow);
    else this.#readNow();
  }

  readonly #readNow = (): void => {
    if (this.#isClosed) return;
    if (this.#buffer.length - this.#at < READ_BYTES_MIN) {
      this.#buffer = new Uint8Array(this.#wasFull ? LARGE_BUFFER_BYTES : BUFFER_BYTES);
      this.#at = 0;
    }
    const room = this.#at === 0 ? this.#buffer : this.#buffer.subarray(this.#at);
    this.#connection.read(room).then(this.#take, this.#readFailed);
  };

  readonly #take = (count: number | null): void => {
    this.#isReading = false;
    if (this.#isClosed) return;
    if (count === null) {
      this.#isEnded = true;
      if (!this.onInputEnd()) this.#leave();
      return;
    }
    const end = this.#at + count;
    const chunk = this.#buffer.subarray(this.#at, end);
    this.#at = end;
    const isFull = end === this.#buffer.length;
    if (isFull || (openWires > MANY_WIRES && this.#buffer.length > BUFFER_BYTES)) {
      // The next buffer is allocated by the next read, because a paused wire needs none.
      this.#buffer = EMPTY;
      this.#at = 0;
    }
    this.#wasFull = isFull;
    if (this.#events !== undefined) {
      readBudget.spend(this, count);
      this.#events.onData(chunk);
    }
    this.#read();
  };

  /** The peer sends nothing more. Returns whether the receiver will end the wire. */
  protected onInputEnd(): boolean {
    return this.#events?.onEnd?.() === true;
  }

  /** A killed process ends its TLS stream without a close notification. */
  readonly #readFailed = (error: Error): void =>
    error instanceof Deno.errors.UnexpectedEof ? this.#take(null) : this.#fail(error);

  readonly #fail = (error: Error): void => this.#close(error.message);

  write(bytes: Uint8Array, done: () => void): void {
    if (this.#isLeaving || this.#isClosed) return;
    if (this.#writing.push({ rest: bytes, done }) === 1) this.#send();
  }

  #send(): void {
    this.#connection.write(this.#writing[0]!.rest).then(this.#sent, this.#fail);
  }

  readonly #sent = (count: number): void => {
    if (this.#isClosed) return;
    const first = this.#writing[0]!;
    if (count < first.rest.length) {
      first.rest = first.rest.subarray(count);
      return this.#send();
    }
    this.#writing.shift();
    const isLast = this.#writing.length === 0 && this.#isLeaving;
    if (this.#writing.length > 0) this.#send();
    first.done();
    if (isLast) this.#finish();
  };

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#read();
  }

  rest(): void {
    this.#isResting = true;
  }

  wake(): void {
    this.#isResting = false;
    this.#read();
  }

  end(): void {
    this.#events = undefined;
    // What still arrives is discarded: a socket closed with unread bytes resets and loses our last words.
    this.#isPaused = this.#isResting = false;
    if (this.#isClosed || this.#linger !== undefined) return;
    this.#linger = setTimeout(() => this.#close(""), LINGER_MS);
    this.#read();
    this.#leave();
  }

  /** Closes when all is sent and the other end has nothing more to say. */
  #leave(): void {
    this.#isLeaving = true;
    if (this.#writing.length === 0) this.#finish();
  }

  #finish(): void {
    if (this.#isEnded || this.#isClosed) this.#close("The peer closed the connection");
    else this.#connection.closeWrite().catch(this.#fail);
  }

  destroy(): void {
    this.#events = undefined;
    this.#close("");
  }

  #close(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    openWires--;
    clearTimeout(this.#linger);
    this.#connection.close();
    const events = this.#events;
    this.#events = undefined;
    events?.onClose(reason);
    this.#markClosed();
  }
}

/** Whether `accept` failed because that one client had already gone, as TCP health checks do, and not for lack of a resource. */
function isClientGone(error: unknown): boolean {
  const { NotConnected, ConnectionAborted, ConnectionReset } = Deno.errors;
  return [NotConnected, ConnectionAborted, ConnectionReset].some((kind) => error instanceof kind);
}

/** Accepts until the listener is closed. */
async function acceptAll(
  listener: Deno.TcpListener,
  accepted: (connection: Deno.TcpConn) => void,
  isClosing: () => boolean,
): Promise<void> {
  while (!isClosing()) {
    let connection: Deno.TcpConn;
    try {
      connection = await listener.accept();
    } catch (error) {
      if (isClosing() || isClientGone(error)) continue;
      await sleep(ACCEPT_PAUSE_MS);
      continue;
    }
    accepted(connection);
  }
}

function listenPlain(address: string, accepted: (wire: Wire) => void): Listening {
  const { host: hostname, port } = parseAddress(address);
  let listener: Deno.TcpListener;
  try {
    listener = Deno.listen({ hostname, port });
  } catch (cause) {
    throw new Error(`Cannot listen on ${address}: ${(cause as Error).message}`, { cause });
  }
  const wires = new Set<Wire>();
  let isClosing = false;
  const accept = (connection: Deno.TcpConn) => {
    const wire = new DenoWire(connection);
    wires.add(wire);
    wire.closed.then(() => wires.delete(wire));
    accepted(wire);
  };
  const accepting = acceptAll(listener, accept, () => isClosing);
  const close = async () => {
    if (!isClosing) listener.close();
    isClosing = true;
    await accepting;
    await Promise.all([...wires].map((wire) => wire.closed));
  };
  return { address: formatAddress(hostname, listener.addr.port), close };
}

/** Deno 2.4 keeps a connection that is closed while its client reads nothing until the client goes; 2.9 closes it. */
function canClose(): boolean {
  const [major, minor] = Deno.version.deno.split(".").map(Number);
  return major! > 2 || (major === 2 && minor! >= 9);
}

/**
 * Listens as {@link listen} does, at less cost for each request: a small one and its answer are 15 us of processor time, with
 * node:net 20. Encrypted connections, and those of older runtimes, are node:net's.
 */
export async function listenCheaply(
  address: string,
  accepted: (wire: Wire) => void,
  security?: ListenSecurity,
): Promise<Listening> {
  if (security !== undefined || !canClose()) return await listen(address, accepted, security);
  return listenPlain(address, accepted);
}
