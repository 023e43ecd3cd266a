// What the rest of the system knows of the network: typed calls, one-way messages, peers that come and go.
// Frames and connections are behind it (docs/internals/wire-protocol.md, "Frames"); tests use the real thing on loopback or
// the simulator's network.

import type { NodeId } from "../base/ids.ts";
import type { Judge, Principal } from "../schema/access.ts";
import type { Rpc } from "../schema/messages/rpc.ts";

/** One incoming call, answered exactly once: synchronously or later. Handlers return nothing and no promise. */
export interface IncomingCall<A> {
  /** Monotonic ms after which the caller no longer waits. Work that has not started by then is dropped. */
  readonly deadline: number;
  /** Who asks, for logs: "host:port" of the socket, or the node's name after the handshake. */
  readonly peer: string;
  /** "host:port" of the asker's socket as it is seen here. Absent: the own process. */
  readonly remote?: string;
  /** When its connection was opened, monotonic ms. Absent: the own process. */
  readonly openedAt?: number;
  /** Who asks, as far as it was proven. Absent: the own process. */
  readonly who?: Principal;
  /** Its connection has ended: the answer will not be heard, nor what it names be asked for. */
  readonly isGone?: boolean;
  /** Its client repeats a refused request to the partition that it named first, whatever it hears of a split. */
  readonly keepsPartition?: boolean;
  /** What was called. Absent: nothing, the own process works by itself. */
  readonly rpc?: { readonly name: string };
  /** When the request was read off its socket, monotonic ms. Absent: as `rpc`. */
  readonly readAt?: number;
  /**
   * The same number for consecutive single-row operations of one connection that arrived together, and only while they are being
   * dispatched. Otherwise it is 0 or absent.
   */
  readonly batch?: number;
  /** The trace that the request belongs to (trace_context.ts). Absent: none that is known. */
  readonly trace?: Uint8Array | undefined;
  /** Name of the trace, 32 hexadecimal digits, also where another protocol has names only; "" = none. */
  readonly traceId?: string;
  /** For traces: so long a throttle made it wait, ms. */
  throttledMs?: number;
  /** For traces: how long a write waited for the rows that it reads, in ms. */
  loadedMs?: number;
  /** For traces: the last refusal was internal. The server loads the missing rows and evaluates the write again. */
  isRetried?: boolean;
  /** For traces: what is asked for. Kept until the answer. */
  subject?: unknown;
  /** Absent for calls that the server makes up itself. */
  readonly reservation?: MemoryReservation;
  /** Answers. A second answer, or one after the connection closed, is ignored. */
  reply(response: A): void;
  /** Answers with an error code and a detail for people (for FORWARD_TO_OTHERS: the leader's address). */
  fail(code: number, detail?: string): void;
}

/** The memory that a request holds in the `requests` share, from its admission until its response or deadline. */
export interface MemoryReservation {
  /** Initially the size of the request. */
  readonly bytes: number;
  /** Changes the size, whether or not the share has room. */
  resize(bytes: number): void;
}

/** Takes a request. A throw is logged and answered INTERNAL (unknown outcome). */
export type Handler<Q, A> = (request: Q, call: IncomingCall<A>) => void;

/** A priority of src/runtime/scheduler.ts. */
export type RequestPriority = "heartbeat" | "request";

/** The listening side. */
export interface RpcServer {
  /**
   * Registers the handler of an RPC; for one-way messages the call's reply goes nowhere.
   *
   * @param priority For requests that may arrive by the thousand: they start within the scheduler's budget. Others start at once.
   */
  handle<Q, A>(rpc: Rpc<Q, A>, handler: Handler<Q, A>, priority?: RequestPriority): void;
  /** Called after each batch of frames of one socket read was dispatched: the place to flush batched work. */
  onBatchEnd: () => void;
  /** A connection ended; `peer` is the node's name if it has one, else its socket address. */
  onDisconnect?: (peer: string) => void;
  /** Decides about requests that are for some users. Absent: administrators alone may send them. */
  judge?: Judge;
  /** Starts listening on "host:port"; port 0 takes a free one. @returns the bound "host:port". */
  listen(address: string): Promise<string>;
  /** Stops accepting, answers what is running within `graceMs`, closes connections; the listener goes last. */
  close(graceMs: number): Promise<void>;
}

/** What a caller wants to know of the way of its call, for a trace. Filled in by the client. */
export interface CallTrace {
  /** Travels with the request to servers that understand it (trace_context.ts). */
  readonly context: Uint8Array;
  /** When the request left for its socket, monotonic ms; 0 = it did not. */
  sentAt: number;
  /** So long the server had it, microseconds; 0 = it did not say. */
  servedUs: number;
}

/** Identifies a cluster. A field is empty or absent if it is unknown. */
export interface ClusterIdentity {
  /** The cluster's name, which need not be unique. */
  readonly cluster?: string;
  /** The identity of its metadata store. */
  readonly store?: string;
}

/** How a call ended: `error` 0 with a response, or an error code with a detail. */
export type CallDone<A> = (error: number, response: A | undefined, detail: string) => void;

/** The dialing side: one connection per address, opened on demand and kept. */
export interface RpcClient {
  /**
   * Calls without a promise. `done` runs exactly once: with the answer, CONNECT_FAILED (never sent),
   * CONNECTION_LOST or TIMEOUT (may have happened), BUSY (too many in flight, never sent), or the server's code.
   * It never runs inside `start`.
   *
   * @param expected The call fails with CONNECT_FAILED if the address leads to a server of another cluster.
   */
  start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
    trace?: CallTrace,
    expected?: ClusterIdentity,
  ): void;
  /** The same with an encoded request, e.g. one that goes to several servers; it is copied. */
  startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void;
  /** The same as a promise. @throws {StoreError} With the code `start` would report. */
  call<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    expected?: ClusterIdentity,
  ): Promise<A>;
  /** The cluster of the server that is connected at an address. */
  clusterAt?(address: string): ClusterIdentity | undefined;
  /** Sends a one-way message; dropped silently if there is no connection and none can be made. */
  send<Q>(address: string, rpc: Rpc<Q, Record<never, never>>, body: Q): void;
  /**
   * Reports connections to `address` changing: "down" = connecting was refused or timed out, "reconnected" = an
   * earlier connection broke and a new one is up. Messages sent before may be lost.
   */
  onPeer: (address: NodeId, event: "down" | "reconnected") => void;
  /** Called with every beat (beat.ts), 100 ms apart, once anything was sent: a timer that costs its users nothing. Responses of the last `unreadMs` may be unread. */
  onTick?: ((unreadMs?: number) => void) | undefined;
  /** Closes the connection to one address, if any. */
  disconnect(address: string): void;
  close(): Promise<void>;
}

/** Limits and timers of connections. */
export interface RpcSettings {
  /** Largest frame accepted or sent, bytes. */
  readonly frameBytesMax: number;
  /** Unanswered calls per connection, on both sides; more answer BUSY. */
  readonly inflightMax: number;
  /** Bytes of requests that wait for their answers at one server, over all connections; more answer BUSY. 0 = the memory budget decides. */
  readonly inflightBytesMax: number;
  /** Bytes waiting in a socket before its reader is paused or its sender answers BUSY. */
  readonly sendBufferBytesMax: number;
  readonly connectTimeoutMs: number;
  /** A started frame must be complete within this time; slower peers are cut off. */
  readonly frameTimeoutMs: number;
  /** A silent connection is probed after this time and dropped after twice as long (half-open detection). */
  readonly keepAliveMs: number;
  /**
   * A dialed connection that brought nothing since something was sent is probed after this time, and dropped when
   * twice as long has passed without a sign of life.
   */
  readonly answerProbeMs: number;
  /** Pause before dialing again: doubles from the first to the second bound. */
  readonly reconnectMinMs: number;
  readonly reconnectMaxMs: number;
  /** Connections accepted by one server; more are refused with a logged reason. */
  readonly connectionsMax: number;
}

/** Defaults of {@link RpcSettings}. */
export const RPC_DEFAULTS: RpcSettings = {
  frameBytesMax: 64 * 1024 * 1024,
  inflightMax: 10_000,
  inflightBytesMax: 0,
  sendBufferBytesMax: 16 * 1024 * 1024,
  connectTimeoutMs: 2000,
  frameTimeoutMs: 10_000,
  keepAliveMs: 10_000,
  answerProbeMs: 1000,
  reconnectMinMs: 20,
  reconnectMaxMs: 300,
  connectionsMax: 10_000,
};
