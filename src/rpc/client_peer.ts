// One address as a client sees it: dialed on demand, kept, dialed again when it breaks.
// Invariants: a call is sent at most once, and reported as never sent (CONNECT_FAILED, BUSY,
// CLOSED) only if that is certain; calls and messages that wait for a connection are bounded in
// number and bytes; after a failed attempt no call dials again before the pause is over.
// docs/internals/wire-protocol.md, "Frames".

import { Err } from "../base/errors.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { inMicrotask } from "../base/real_time.ts";
import { Right } from "../schema/access.ts";
import { decode, encodeShared } from "../schema/codec/codec.ts";
import type { AnyRpc } from "../schema/messages/rpc.ts";
import type { Call } from "./calls.ts";
import { ClientConnection, type ConnectionUser } from "./client_connection.ts";
import type { Connection } from "./connection.ts";
import type { ClusterIdentity } from "./contract.ts";
import { otherCluster } from "./identity/hello.ts";
import { FrameKind, type FrameParser, HEADER_BYTES } from "./frame.ts";
import type { RpcContext } from "./options.ts";
import { dial, TLS_HANDSHAKE_MS } from "./tcp_transport.ts";

const U32_MAX = 0xffffffff;
const S32_MAX = 0x7fffffff;
/** Why a handshake failed, if a caller can do something with it. */
const TOLD: ReadonlySet<number> = new Set([Err.PROTOCOL_VERSION, Err.BUSY, Err.UNAUTHENTICATED]);

/** With so many calls in flight the next one may wait for others to share its socket write. */
const CALLS_BUSY = 4;

/** An address without a connection is forgotten after this long without a call, ms. */
const UNUSED_MS = 600_000;

/** A frame that waits for a connection; a message if it has no call. */
interface Waiting {
  readonly rpc: AnyRpc;
  readonly body: Uint8Array;
  readonly call: Call | undefined;
}

/** What a peer tells its client. */
export interface PeerEvents {
  /** The number of unfinished calls to all addresses. */
  inFlight(): number;
  /** For how long before this tick the sockets may not have been read. */
  unreadMs(): number;
  /** Runs the call's `done`, now. */
  finish(call: Call, code: number, response: unknown, detail: string): void;
  /** Runs it after the current call into the client has returned. */
  finishLater(call: Call, code: number, detail: string): void;
  onPeer(event: "down" | "reconnected"): void;
  /** A socket was opened; it is gone when `closed` settles. */
  onWire(closed: Promise<void>): void;
}

/** The client's side of one address. */
export class ClientPeer implements ConnectionUser {
  readonly #address: string;
  readonly #dialAddress: string;
  readonly #context: RpcContext;
  readonly #events: PeerEvents;

  /** Where new calls go: open, or in its handshake. */
  #current: ClientConnection | undefined;
  readonly #retired = new Set<ClientConnection>();
  readonly #opinion: AnswerProbe;
  #cancelDial: (() => void) | undefined;
  #dialBy = Infinity;
  /** Until then, the attempt outlasts the connect timeout, because its TLS handshake is in the server's queue. */
  #queuedUntil = -Infinity;

  #waiting: Waiting[] = [];
  #waitingBytes = 0;
  // Pause after the last failure, and when it is over.
  #pauseMs = 0;
  #pauseUntil = -Infinity;
  // A message was dropped during the pause: dial when it is over, so that its sender hears
  // "reconnected".
  #isWanted = false;
  #hadConnection = false;
  #isClosed = false;
  #openedAt = 0;
  #usedAt = -Infinity;
  #lastFailure = { code: Err.CONNECT_FAILED as number, reason: "" };

  /**
   * @param dialAddress Where the address is reached; differs from it only in tests and behind
   * proxies.
   */
  constructor(address: string, dialAddress: string, context: RpcContext, events: PeerEvents) {
    this.#address = address;
    this.#dialAddress = dialAddress;
    // A server may not know the name by which it was dialed.
    this.#context = {
      ...context,
      onTransfer: (_peer, bytes) => context.onTransfer?.(address, bytes),
    };
    this.#events = events;
    this.#opinion = new AnswerProbe(dialAddress, this.#context, {
      onWire: (closed) => events.onWire(closed),
      isRight: (connection) => this.#replaceSilent(connection),
    });
  }

  /** The cluster of the connected server. */
  get cluster(): ClusterIdentity | undefined {
    return this.#current?.connection.peerCluster;
  }

  /**
   * Sends a call, or a message if `done` is absent. `request` is encoded only if it will be taken, or
   * is encoded already.
   */
  start(
    rpc: AnyRpc,
    request: unknown,
    isEncoded: boolean,
    timeoutMs: number,
    done: Call["done"] | undefined,
    trace?: Call["trace"],
    expected?: ClusterIdentity,
  ): void {
    const now = this.#context.timers.now();
    const wholeMs = Math.min(U32_MAX, Math.max(1, Math.ceil(timeoutMs)));
    const call = done === undefined
      ? undefined
      : { rpc, deadline: now + wholeMs, done, trace, expected };
    const refusal = this.#refusal(now);
    if (refusal !== undefined) return this.#refuse(call, refusal.code, refusal.reason);
    const bytes = isEncoded ? request as Uint8Array : encodeShared(rpc.request, request);
    const { frameBytesMax } = this.#context.settings;
    const frameBytes = bytes.length + HEADER_BYTES + (trace?.context.length ?? 0);
    if (frameBytes > frameBytesMax) {
      const reason = `The message has ${bytes.length} bytes, but the frame limit is ` +
        `${frameBytesMax}`;
      if (call === undefined) {
        this.#context.log("warn", "Dropped a message that exceeds the frame limit", {
          peer: this.#address,
          rpc: rpc.name,
          reason,
        });
      }
      return this.#refuse(call, Err.FRAME_TOO_LARGE, reason);
    }
    this.#usedAt = now;
    const current = this.#current;
    if (current?.connection.isOpen === true) this.#send(current, rpc, bytes, call, wholeMs);
    else {
      this.#waiting.push({ rpc, body: bytes.slice(), call });
      this.#waitingBytes += bytes.length;
      if (current === undefined && this.#cancelDial === undefined) this.#dial(now);
    }
  }

  /** Whether nothing is connected or waiting, and nothing has been sent for a long time, as after a server's removal. */
  isUnused(now: number): boolean {
    return now - this.#usedAt >= UNUSED_MS && this.#current === undefined &&
      this.#cancelDial === undefined &&
      this.#retired.size === 0 && this.#waiting.length === 0 && !this.#isWanted;
  }

  /** Looks at the clock: deadlines, the attempt to connect, the next attempt. */
  tick(now: number): void {
    const late = (call: Call, code: number, detail: string) =>
      this.#events.finish(call, code, undefined, detail);
    const readAt = now - this.#events.unreadMs();
    for (const retired of [...this.#retired]) {
      retired.calls.expire(readAt, late);
      retired.leaveIfIdle();
      retired.connection.tick(now);
    }
    this.#current?.calls.expire(readAt, late);
    this.#current?.connection.tick(now);
    this.#opinion.look(this.#current?.connection, now);
    if (readAt >= this.#dialBy) this.#onDialTimeout(now);
    if (this.#waiting.length > 0) this.#expireWaiting(now);
    if (this.#isWanted && now >= this.#pauseUntil) {
      this.#isWanted = false;
      if (this.#current === undefined && this.#cancelDial === undefined) this.#dial(now);
    }
  }

  /** Gives everything up: calls that may have been sent get CONNECTION_LOST, the others `code`. */
  close(code: number, reason: string): void {
    // First, so that the end of a connection starts no new attempt.
    this.#isClosed = true;
    this.#cancelDial?.();
    this.#opinion.forget();
    this.#failWaiting(code, reason);
    for (const retired of [...this.#retired]) retired.connection.close(0, reason);
    this.#current?.connection.close(0, reason);
  }

  /** The handshake is done: what waited goes out. */
  onOpen(opened: ClientConnection): void {
    const now = this.#context.timers.now();
    const isBack = this.#hadConnection;
    this.#hadConnection = true;
    this.#openedAt = now;
    this.#dialBy = Infinity;
    this.#isWanted = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    for (const { rpc, body, call } of waiting) {
      const leftMs = call === undefined ? 0 : Math.ceil(call.deadline - now);
      if (call === undefined || leftMs > 0) this.#send(opened, rpc, body, call, leftMs);
      else this.#refuse(call, Err.CONNECT_FAILED, "No connection within the deadline");
    }
    if (isBack) this.#events.onPeer("reconnected");
  }

  /** A new connection was answered while the current one is silent: that one is dead, and the server is not. */
  #replaceSilent(opened: ClientConnection): void {
    const silent = this.#current!;
    this.#current = opened;
    opened.adopt(this);
    this.onOpen(opened);
    // Its calls fail now, and a repeated one finds the new connection.
    silent.connection.drop("The connection was unresponsive while a new one responded");
  }

  /** An answer came. */
  onAnswer(call: Call, frame: FrameParser): void {
    if (frame.kind === FrameKind.ERROR) {
      const code = frame.word === 0 ? Err.INTERNAL : frame.word;
      return this.#events.finish(call, code, undefined, fromUtf8(frame.body));
    }
    if (call.trace !== undefined) call.trace.servedUs = frame.word;
    let response: unknown;
    try {
      response = decode(call.rpc.response, frame.body, call.rpc.name);
    } catch (error) {
      this.#context.log("error", "Cannot decode a response", {
        peer: this.#address,
        rpc: call.rpc.name,
        error,
      });
      // The request may well have been executed.
      const detail = `The response cannot be decoded: ${(error as Error).message}`;
      return this.#events.finish(call, Err.INTERNAL, undefined, detail);
    }
    this.#events.finish(call, 0, response, "");
  }

  /** The server closes soon: new calls dial again. */
  onRetired(connection: ClientConnection): void {
    if (this.#current !== connection) return;
    this.#current = undefined;
    this.#retired.add(connection);
    this.#onLost(connection.calls.size > 0);
    connection.leaveIfIdle();
  }

  /** A connection is gone. */
  onClosed(connection: ClientConnection, code: number, reason: string): void {
    const calls = connection.calls.clear();
    this.#retired.delete(connection);
    const wasCurrent = this.#current === connection;
    if (wasCurrent) this.#current = undefined;
    if (wasCurrent && this.#dialBy !== Infinity && !this.#isClosed) {
      // It never came to a handshake.
      return this.#onDialFailed(TOLD.has(code) ? code : Err.CONNECT_FAILED, reason);
    }
    for (const call of calls) {
      const code = call.isHeld === true ? Err.CONNECT_FAILED : Err.CONNECTION_LOST;
      this.#events.finish(call, code, undefined, reason);
    }
    // A retired connection was replaced when it was retired.
    if (wasCurrent) this.#onLost(calls.length > 0);
  }

  // The connection that new calls would have used is gone. If it was in use, so that a caller waits
  // to hear what became of the other side, dial again at once.
  #onLost(hadCalls: boolean): void {
    if (this.#isClosed) return;
    const now = this.#context.timers.now();
    const { keepAliveMs, reconnectMinMs, reconnectMaxMs } = this.#context.settings;
    // A connection that lasted clears its record; one that breaks as soon as it opens is not dialed
    // in a loop.
    if (now - this.#openedAt > reconnectMaxMs) this.#pauseMs = 0;
    if (this.#pauseMs > 0) this.#pauseAfterFailure(now);
    else this.#pauseMs = reconnectMinMs;
    // A caller that heard of the loss may have called again already: a second connection would take the place of the
    // first, and the calls of that one would be forgotten.
    if (this.#current !== undefined || this.#cancelDial !== undefined) return;
    if (!hadCalls && now - this.#usedAt >= keepAliveMs) return;
    if (now >= this.#pauseUntil) this.#dial(now);
    else this.#isWanted = true;
  }

  // Why a call cannot be taken now; `undefined` if it can.
  #refusal(now: number): { code: number; reason: string } | undefined {
    const { inflightMax, sendBufferBytesMax } = this.#context.settings;
    const current = this.#current;
    if (current?.connection.isOpen === true) {
      if (current.calls.size >= inflightMax) {
        return { code: Err.BUSY, reason: `${inflightMax} calls are in flight` };
      }
      if (current.connection.stream.congested) {
        return { code: Err.BUSY, reason: "The server is not reading requests" };
      }
      return undefined;
    }
    if (current === undefined && this.#cancelDial === undefined && now < this.#pauseUntil) {
      return this.#lastFailure;
    }
    if (this.#waiting.length >= inflightMax || this.#waitingBytes >= sendBufferBytesMax) {
      return { code: Err.BUSY, reason: "Too many calls are waiting for the connection" };
    }
    return undefined;
  }

  #refuse(call: Call | undefined, code: number, reason: string): void {
    if (call !== undefined) this.#events.finishLater(call, code, reason);
    else if (this.#current === undefined) this.#isWanted = true;
  }

  #send(
    to: ClientConnection,
    rpc: AnyRpc,
    body: Uint8Array,
    call: Call | undefined,
    leftMs: number,
  ): void {
    const { sentFrameBytesMax, peerCluster } = to.connection;
    const other = call?.expected && otherCluster(call.expected, peerCluster);
    if (other !== undefined) {
      // A metadata recovery changes the identity, which only a new handshake reveals.
      inMicrotask(() => to.onBye());
      const reason = `${this.#address} leads to a server of another cluster (${other}). ` +
        "Clients must reach every server at its advertised address, so forwarding the meta port is not enough";
      this.#lastFailure = { code: Err.CONNECT_FAILED, reason };
      return this.#refuse(call, Err.CONNECT_FAILED, reason);
    }
    if (body.length + HEADER_BYTES + (call?.trace?.context.length ?? 0) > sentFrameBytesMax) {
      const reason =
        `The message has ${body.length} bytes, but the frame limit is ${sentFrameBytesMax}`;
      return this.#refuse(call, Err.FRAME_TOO_LARGE, reason);
    }
    if (call === undefined) return to.connection.send(FrameKind.ONEWAY, rpc.code, 0, 0, body);
    const id = to.calls.add(call);
    if (rpc.audited) return this.#sendBy(to, id, body.slice(), call);
    // Responses from other servers will cause more reads in this iteration. Writes have waited for their wave already.
    const calls = rpc.rights === Right.READ ? this.#events.inFlight() : to.calls.size;
    const canWait = calls >= CALLS_BUSY;
    const { trace } = call;
    if (trace !== undefined) trace.sentAt = this.#context.timers.now();
    to.connection.send(FrameKind.REQUEST, rpc.code, id, leftMs, body, canWait, trace?.context);
  }

  /**
   * Sends a change of the cluster so that the server does not begin it when its caller has given up: it may come late, out of the
   * buffers of a process or network that stood still, and would undo what was done since.
   */
  #sendBy({ connection }: ClientConnection, id: number, body: Uint8Array, call: Call): void {
    call.isHeld = true;
    connection.askClock((clock) => {
      const now = this.#context.timers.now();
      const leftMs = Math.min(S32_MAX, Math.floor(call.deadline - now));
      // Its end is told with the next tick.
      if (leftMs <= 0) return;
      call.isHeld = false;
      const { rpc, trace } = call;
      if (trace !== undefined) trace.sentAt = now;
      const by = (clock + leftMs) >>> 0;
      connection.send(FrameKind.REQUEST_BY, rpc.code, id, by, body, false, trace?.context);
    });
  }

  #dial(now: number): void {
    const { settings: { connectTimeoutMs }, timers, dial: security } = this.#context;
    this.#dialBy = now + connectTimeoutMs;
    this.#queuedUntil = -Infinity;
    this.#cancelDial = dial(
      this.#dialAddress,
      (wire) => {
        this.#cancelDial = undefined;
        // The login of a queued connection gets its own timeout.
        if (this.#queuedUntil !== -Infinity) this.#dialBy = timers.now() + connectTimeoutMs;
        this.#queuedUntil = -Infinity;
        this.#events.onWire(wire.closed);
        this.#current = new ClientConnection(wire, this.#context, this, this.#dialBy);
      },
      (reason) => this.#onDialFailed(Err.CONNECT_FAILED, reason),
      security?.tls,
      {
        isServer: security?.isServer,
        onConnected: () => this.#queuedUntil = timers.now() + TLS_HANDSHAKE_MS,
      },
    );
  }

  /** Calls fail on time in any case. A queued handshake continues, because a new one would only add to the server's load. */
  #onDialTimeout(now: number): void {
    const { connectTimeoutMs } = this.#context.settings;
    const reason = `No connection within ${connectTimeoutMs} ms`;
    if (now < this.#queuedUntil) {
      this.#dialBy = now + connectTimeoutMs;
      return this.#reportFailure(Err.CONNECT_FAILED, reason);
    }
    this.#cancelDial?.();
    this.#onDialFailed(Err.CONNECT_FAILED, reason);
  }

  #onDialFailed(code: number, reason: string): void {
    this.#cancelDial = undefined;
    this.#dialBy = Infinity;
    this.#pauseAfterFailure(this.#context.timers.now());
    this.#reportFailure(code, reason);
  }

  #reportFailure(code: number, reason: string): void {
    this.#lastFailure = { code, reason: `Cannot connect to ${this.#address}: ${reason}` };
    this.#context.log("debug", "Connecting failed", { peer: this.#address, reason });
    this.#failWaiting(code, this.#lastFailure.reason);
    this.#events.onPeer("down");
  }

  #pauseAfterFailure(now: number): void {
    const { reconnectMinMs, reconnectMaxMs } = this.#context.settings;
    this.#pauseMs = Math.min(reconnectMaxMs, Math.max(reconnectMinMs, this.#pauseMs * 2));
    this.#pauseUntil = now + this.#pauseMs;
  }

  #failWaiting(code: number, reason: string): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    for (const { call } of waiting) {
      if (call !== undefined) this.#events.finishLater(call, code, reason);
      else this.#isWanted = true;
    }
  }

  #expireWaiting(now: number): void {
    const kept: Waiting[] = [];
    for (const one of this.#waiting) {
      if (one.call === undefined || one.call.deadline > now) kept.push(one);
      else {
        this.#waitingBytes -= one.body.length;
        this.#refuse(one.call, Err.CONNECT_FAILED, "No connection within the deadline");
      }
    }
    this.#waiting = kept;
  }
}

/** What follows from an attempt. */
interface ProbeEvents {
  /** A socket was opened; it is gone when `closed` settles. */
  onWire(closed: Promise<void>): void;
  /** The connection was answered, and the first one is silent still. It belongs to the receiver. */
  isRight(connection: ClientConnection): void;
}

/**
 * A second connection beside one that owes an answer and says nothing: if the server answers there, the first
 * connection is dead and its server is not, which no waiting would have told apart from a server that stands still.
 * So a half-open connection is left after half a second, and a slow server never is. Invariant: at most one
 * attempt per address. docs/internals/wire-protocol.md, "Closing and reconnecting".
 */
class AnswerProbe implements ConnectionUser {
  readonly #address: string;
  readonly #context: RpcContext;
  readonly #events: ProbeEvents;
  #cancelDial: (() => void) | undefined;
  #connection: ClientConnection | undefined;
  #isOpen = false;
  /** No attempt before, monotonic ms. */
  #pauseUntil = -Infinity;

  constructor(address: string, context: RpcContext, events: ProbeEvents) {
    this.#address = address;
    this.#context = context;
    this.#events = events;
  }

  /** @param first The connection in use; call it after its own tick. */
  look(first: Connection | undefined, now: number): void {
    if (first?.isOpen !== true || !first.isSuspect(now)) return this.forget();
    const connection = this.#connection;
    if (connection === undefined) {
      if (this.#cancelDial === undefined && now >= this.#pauseUntil) this.#ask(now);
      return;
    }
    // Only now, a tick after it was opened: what both ends said at the same time was read by then.
    if (this.#isOpen) {
      this.#connection = undefined;
      this.#isOpen = false;
      return this.#events.isRight(connection);
    }
    connection.connection.tick(now);
  }

  /** Ends the attempt. */
  forget(): void {
    this.#cancelDial?.();
    this.#cancelDial = undefined;
    const connection = this.#connection;
    this.#connection = undefined;
    this.#isOpen = false;
    connection?.connection.close(0, "Not needed");
  }

  onOpen(): void {
    this.#isOpen = true;
  }

  onAnswer(): void {}

  onRetired(): void {
    this.forget();
  }

  onClosed(): void {
    this.#connection = undefined;
    this.#isOpen = false;
  }

  #ask(now: number): void {
    const { connectTimeoutMs, reconnectMaxMs } = this.#context.settings;
    this.#pauseUntil = now + reconnectMaxMs;
    this.#cancelDial = dial(
      this.#address,
      (wire) => {
        this.#cancelDial = undefined;
        this.#events.onWire(wire.closed);
        this.#connection = new ClientConnection(wire, this.#context, this, now + connectTimeoutMs);
      },
      () => this.#cancelDial = undefined,
      this.#context.dial?.tls,
      { isServer: this.#context.dial?.isServer },
    );
  }
}
