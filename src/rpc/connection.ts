// One connection of our protocol, the same for both ends: handshake, frames by their kind, signs of life.
// Invariants: a handshake and a silent peer end in time; whatever a peer sends, at worst its own connection is
// closed, with the reason in the log.
// docs/internals/wire-protocol.md, "Frames".

import { Err, errorName } from "../base/errors.ts";
import { EMPTY, fromUtf8, utf8 } from "../base/bytes.ts";
import { Rank } from "../schema/access.ts";
import type { ClusterIdentity } from "./contract.ts";
import { FrameKind, FrameParser, FrameWriter, HEADER_BYTES } from "./frame.ts";
import { FrameStream, type StreamOwner } from "./frame_stream.ts";
import type { Admitted } from "./identity/access_book.ts";
import { AcceptorHandshake, DialerHandshake, type HandshakeStep } from "./identity/handshake.ts";
import { HELLO_BYTES_MAX } from "./identity/hello.ts";
import type { RpcContext } from "./options.ts";
import type { Wire } from "./tcp_transport.ts";

// Two looks at the clock further apart than this: the event loop stood still.
const STALL_MS = 200;
/** A probe leaves after this part of `answerProbeMs`, and after as much again it is a suspicion. */
const PROBE_PART = 1 / 4;
/** More than this may take long, and a probe waits behind it. */
const SUSPECT_BYTES_MAX = 64 * 1024;

/** The interval between receipts, which tell the sender of a long transfer that its bytes are arriving. */
const RECEIPT_MS = 200;

/** What a connection's owner does with it. */
export interface ConnectionOwner {
  /** Both ends fit. */
  onOpen(): void;
  /** A REQUEST, ONEWAY, RESPONSE or ERROR; read the parser before returning. */
  onFrame(frame: FrameParser): void;
  /** Everything of one socket read was delivered. */
  onBatchEnd(): void;
  /** The peer takes no new calls here and will close after the running ones. */
  onBye(): void;
  /**
   * The connection is gone, once. `code` is what the peer gave as its reason, or CONNECTION_LOST.
   */
  onClose(code: number, reason: string): void;
}

/** One end of an open socket. */
export class Connection implements StreamOwner {
  /** Name of the other end: its node after the handshake, before that its socket address. */
  peer: string;
  /** At the dialing end: the cluster of the server, after the handshake. */
  peerCluster: ClusterIdentity = {};
  /** Whether the handshake is done and the connection stands. */
  isOpen = false;
  /** Why the peer said that it closes; 0 = it has not, or not yet. */
  farewell = 0;

  readonly stream: FrameStream;
  readonly #context: RpcContext;
  readonly #owner: ConnectionOwner;
  readonly #isDialer: boolean;
  readonly #handshakeBy: number;
  #handshake: AcceptorHandshake | DialerHandshake | undefined;
  /** Who the dialer is; meaningful at the accepting end once open. */
  admitted: Admitted | undefined;
  readonly #parser = new FrameParser(HELLO_BYTES_MAX + HEADER_BYTES);
  readonly #writer = new FrameWriter();

  // When the probe of a silent peer left, -1 = it is not silent; and how long its answer may take.
  #pingedAt = -1;
  #pongMs = 0;
  // Of a dialer: something was sent since the last read, and since when that is known, -1 = not yet.
  #isOwed = false;
  #owedSince = -1;
  // What was sent since then.
  #owedBytes = 0;
  #tickedAt: number;
  // When the next receipt is due; Infinity if the last read ended with a complete frame.
  #receiptAt = Infinity;
  #clockAskers: ((clock: number) => void)[] = [];

  /** @param handshakeBy Monotonic ms by which the handshake must be done. */
  constructor(
    wire: Wire,
    context: RpcContext,
    owner: ConnectionOwner,
    end: "dialer" | "acceptor",
    handshakeBy: number,
  ) {
    this.#context = context;
    this.#owner = owner;
    this.#isDialer = end === "dialer";
    this.#handshakeBy = handshakeBy;
    this.peer = wire.remote;
    const { out } = this.#writer;
    this.stream = new FrameStream(wire, this.#parser, out, context, this, !this.#isDialer);
    this.#tickedAt = this.stream.now;
    if (end === "dialer") {
      const handshake = new DialerHandshake(context);
      this.#handshake = handshake;
      this.send(FrameKind.HELLO, 0, 0, 0, handshake.hello());
    } else this.#handshake = new AcceptorHandshake(context, wire);
  }

  /** Queues a frame. @param canWait See {@link FrameStream.queued}. @param trace Left out if the peer knows none */
  send(
    kind: number,
    code: number,
    id: number,
    word: number,
    body: Uint8Array,
    canWait = false,
    trace?: Uint8Array,
  ): void {
    if (this.stream.isClosed) return;
    this.#writer.add(kind, code, id, word, body, trace);
    this.stream.queued(canWait);
  }

  /** Asks for the peer's clock: at `answer` it shows this or more. Never answered if the connection ends before. */
  askClock(answer: (clock: number) => void): void {
    this.#clockAskers.push(answer);
    this.send(FrameKind.PING, 0, 0, 0, EMPTY);
  }

  /** Looks at the clock: closes what is late, probes what is silent. */
  tick(now: number): void {
    if (this.stream.isClosed) return;
    if (!this.isOpen && now >= this.#handshakeBy) {
      const cause = this.#handshake?.slowCause ?? "";
      return this.#fault(`The handshake timed out${cause}`);
    }
    const late = this.stream.lateness(now);
    if (late !== undefined) return this.#fault(late);
    // While we do not read, silence is our own doing; a peer that never reads was dealt with above.
    if (this.stream.isPaused || !this.isOpen) return;
    this.#checkSilence(now);
  }

  #checkSilence(now: number): void {
    const { keepAliveMs, answerProbeMs } = this.#context.settings;
    // If this process stood still, what the peer said meanwhile waits in the socket: it is innocent.
    const stoodStillMs = now - this.#tickedAt - STALL_MS;
    this.#tickedAt = now;
    if (stoodStillMs > 0 && this.#pingedAt !== -1) this.#pingedAt += stoodStillMs;
    if (stoodStillMs > 0 && this.#owedSince !== -1) this.#owedSince += stoodStillMs;
    if (this.#isOwed && this.#owedSince === -1) this.#owedSince = now;
    if (this.#pingedAt !== -1) {
      if (now - this.#pingedAt < this.#pongMs) return;
      return this.#fault(`The peer sent nothing for ${Math.round(now - this.stream.readAt)} ms`);
    }
    const probeMs = PROBE_PART * answerProbeMs;
    const isLate = this.#owedSince !== -1 && now - this.#owedSince >= probeMs;
    if (!isLate && now - this.stream.readAt < keepAliveMs) return;
    this.#pingedAt = now;
    const lateMs = answerProbeMs - probeMs + Math.min(2 * answerProbeMs, keepAliveMs);
    this.#pongMs = isLate
      ? Math.min(lateMs, this.stream.readAt + 2 * keepAliveMs - now)
      : keepAliveMs;
    this.send(FrameKind.PING, 0, 0, 0, EMPTY);
  }

  /** Whether a probe was not answered for a while although little was sent. */
  isSuspect(now: number): boolean {
    return this.#pingedAt !== -1 && this.#owedBytes <= SUSPECT_BYTES_MAX &&
      now - this.#pingedAt >= PROBE_PART * this.#context.settings.answerProbeMs;
  }

  /** Announces that this end closes after the running calls. */
  sayBye(): void {
    this.send(FrameKind.BYE, 0, 0, 0, EMPTY);
  }

  /** Sends what is queued, says why if `code` is not 0, and closes. The owner is told. */
  close(code: number, reason: string): void {
    if (this.stream.isClosed) return;
    if (code !== 0) this.send(FrameKind.BYE, 0, 0, code, utf8(reason));
    this.stream.end();
    this.#over(Err.CONNECTION_LOST, reason);
  }

  /** Closes at once, without a word. The owner is told. */
  drop(reason: string): void {
    if (this.stream.isClosed) return;
    this.stream.destroy();
    this.#over(Err.CONNECTION_LOST, reason);
  }

  onRead(): void {
    this.#pingedAt = -1;
    this.#isOwed = false;
    this.#owedSince = -1;
    this.#owedBytes = 0;
  }

  onFlush(): void {
    this.#writer.endBatch();
  }

  onSent(bytes: number): void {
    this.#isOwed = this.#isDialer;
    this.#owedBytes += bytes;
  }

  onBatchEnd(): void {
    this.#owner.onBatchEnd();
    this.#sendReceipt();
  }

  /** The sender's probes wait behind its transfer, so it would otherwise hear nothing and give up. */
  #sendReceipt(): void {
    const { partialFrameBytes, now } = this.stream;
    if (partialFrameBytes === 0 || !this.isOpen) return void (this.#receiptAt = Infinity);
    this.#receiptAt = Math.min(this.#receiptAt, now + RECEIPT_MS);
    if (now < this.#receiptAt) return;
    this.#receiptAt = now + RECEIPT_MS;
    this.#pong(partialFrameBytes);
    this.#context.onTransfer?.(this.peer, partialFrameBytes);
  }

  #onReceipt(frameBytes: number): void {
    // A client's word is not enough for a server to keep its unread responses in memory.
    if (this.#isDialer || this.admitted?.principal.rank === Rank.SERVER) {
      this.stream.peerIsReading();
    }
    this.#context.onTransfer?.(this.peer, frameBytes);
  }

  #pong(id: number): void {
    // A dialer never stops reading, so a flood of pings must not fill its output.
    if (this.stream.congested) return;
    const clock = Math.floor(this.#context.timers.now()) >>> 0;
    this.send(FrameKind.PONG, 0, id, clock, EMPTY);
  }

  onFault(reason: string): void {
    this.#fault(reason);
  }

  onGone(reason: string): void {
    this.#context.log("debug", "Connection closed", { peer: this.peer, reason });
    this.#over(Err.CONNECTION_LOST, reason);
  }

  onFrame(): void {
    const frame = this.#parser;
    const { kind } = frame;
    if (!this.isOpen && kind !== FrameKind.BYE) return this.#onHandshake(kind, frame.body);
    switch (kind) {
      case FrameKind.REQUEST:
      case FrameKind.REQUEST_BY:
      case FrameKind.ONEWAY:
        if (this.#isDialer) return this.#fault("Unexpected request from the server side");
        return this.#owner.onFrame(frame);
      case FrameKind.RESPONSE:
      case FrameKind.ERROR:
        if (!this.#isDialer) return this.#fault("Unexpected response from the client side");
        return this.#owner.onFrame(frame);
      case FrameKind.PING:
        return this.#pong(frame.id);
      case FrameKind.PONG:
        // Pings of this end have the ID 0.
        if (frame.id !== 0) return this.#onReceipt(frame.id);
        for (const answer of this.#clockAskers.splice(0)) answer(frame.word);
        return;
      case FrameKind.BYE:
        return this.#onBye(frame);
      default:
        return this.#fault("Unexpected second handshake");
    }
  }

  #onHandshake(kind: number, body: Uint8Array): void {
    const step = this.#handshake!.take(kind, body);
    if (step.later === undefined) return this.#onStep(step);
    this.stream.hold();
    step.later.then((next) => {
      if (this.stream.isClosed) return;
      this.#onStep(next);
      this.stream.release();
    });
  }

  #onStep({ fault, send, isOpen, bodyBytesMax }: HandshakeStep): void {
    const handshake = this.#handshake!;
    const { peerName } = handshake;
    if (peerName !== "") this.peer = peerName;
    if (fault !== undefined) return this.#fault(fault.reason, fault.code);
    if (bodyBytesMax !== undefined) this.#parser.frameBytesMax = bodyBytesMax + HEADER_BYTES;
    if (isOpen === true) {
      this.#handshake = undefined;
      this.#parser.frameBytesMax = this.#context.settings.frameBytesMax;
      this.isOpen = true;
      this.admitted = handshake.admitted;
      if (handshake instanceof DialerHandshake) this.peerCluster = handshake.peerCluster;
      const { name } = handshake.admitted.principal;
      if (name !== "" && peerName === "") this.peer = `${name}@${this.stream.remote}`;
    }
    if (send !== undefined) this.send(send.kind, 0, 0, 0, send.body);
    if (isOpen !== true) return;
    this.#writer.writesBatches = handshake instanceof DialerHandshake;
    this.#owner.onOpen();
  }

  /** The largest frame that the peer accepts, which is the same throughout a cluster. A larger one would close the connection. */
  get sentFrameBytesMax(): number {
    return this.#context.settings.frameBytesMax;
  }

  #onBye(frame: FrameParser): void {
    if (frame.word === 0) {
      if (this.isOpen) this.#owner.onBye();
      return;
    }
    this.farewell = frame.word;
    const reason = `The peer closed the connection: ${fromUtf8(frame.body)}`;
    // A server that shuts down says so to all its peers.
    const level = frame.word === Err.CONNECTION_LOST ? "debug" : "warn";
    this.#context.log(level, "Connection closed by the peer", {
      peer: this.peer,
      error: errorName(frame.word),
      reason: fromUtf8(frame.body),
    });
    this.stream.destroy();
    this.#over(frame.word, reason);
  }

  #fault(reason: string, code: number = Err.PROTOCOL_ERROR): void {
    if (this.stream.isClosed) return;
    const message = code === Err.CONNECT_FAILED
      ? "Connection refused during startup"
      : "Connection closed after a protocol violation by the peer";
    this.#context.log("warn", message, { peer: this.peer, remote: this.stream.remote, reason });
    // The peer may not even speak our protocol; what it can read, it gets.
    this.send(FrameKind.BYE, 0, 0, code, utf8(reason));
    this.stream.end();
    const isTold = code === Err.PROTOCOL_VERSION || code === Err.UNAUTHENTICATED;
    this.#over(isTold ? code : Err.CONNECTION_LOST, reason);
  }

  #over(code: number, reason: string): void {
    this.isOpen = false;
    this.#handshake?.end();
    this.#owner.onClose(code, reason);
  }
}
