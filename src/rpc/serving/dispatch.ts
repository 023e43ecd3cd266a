// The one door for requests, whatever protocol they came by: who may send them, how many may run and for how long,
// and what is kept of them for metrics and audit. Invariants: a request is answered at most once; past its deadline a
// running one is forgotten within a tick; a connection has at most `inflightMax` requests running, all together
// `inflightBytesMax` bytes of them; nothing is decoded for a caller whose rank is too low.
//
// A protocol's connection calls `admit`, decodes the request, and calls `start`; what the handler answers comes back
// to it as the request's response, with the `ticket` it gave. Its first bytes: door.ts.

import { clear } from "../../base/arrays.ts";
import { Err } from "../../base/errors.ts";
import { shedCounts } from "../../base/shed_counts.ts";
import { longTurns } from "../../observe/long_turns.ts";
import { traceIdOf } from "../../observe/trace/trace_context.ts";
import type { Judge, Principal } from "../../schema/access.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import { type AnyRpc, rankDenial, refusalOf } from "../../schema/messages/rpc.ts";
import type { Handler, IncomingCall, MemoryReservation, RequestPriority } from "../contract.ts";
import type { RpcContext } from "../options.ts";
import { type Listed, RunningCalls } from "./running_calls.ts";

/** Requests that run, over all connections of this thread. */
const requests = threadMemory.accounts.requests;
/** Heartbeats and other small requests are admitted for longer when memory is short. */
const SMALL_BYTES = 4096;
/** A request reserves at most this part of the share. One that exceeded it alone would get all others refused. */
const RESERVED_PART_MAX = 0.6;
/** Smaller requests are not shed for backlog. A native client has too few outstanding to build one; a Thrift client can. */
const BACKLOG_BYTES_MIN = 1024;
/** A request may spend this part of its timeout in socket buffers. */
const BACKLOG_PART = 0.6;

/** The number of the thread's last batch. */
let batches = 0;

/** A registered handler. */
export interface Route {
  readonly rpc: AnyRpc;
  // deno-lint-ignore no-explicit-any
  readonly handler: Handler<any, any>;
  /** Set if its requests start within the scheduler's budget. */
  readonly priority?: RequestPriority | undefined;
  /** Its handler does little: how long it has the thread is not looked at. */
  readonly isLight?: boolean;
}

/** What dispatch needs of the server that it is of. */
export interface DispatchServer {
  /** Handlers by code. */
  readonly routes: ReadonlyMap<number, Route>;
  /** See RpcServer. */
  readonly judge?: Judge;
  /** Nothing new starts any more. */
  readonly isClosing: boolean;
  /** Monotonic ms; read once for all answers that one event releases, as a log group does. */
  readonly turnNow: number;
  /** Bytes of the requests that run, over all connections. */
  runningBytes: number;
}

/** The connection whose requests are dispatched. `T` is what it needs to answer one. */
export interface Asker<T> {
  /** Name of the other end, for logs. */
  readonly peer: string;
  /** "host:port" of its socket as it is seen here. */
  readonly remote: string;
  /** False: an answer will not be heard. */
  readonly isOpen: boolean;
  readonly who: Principal;
  /** Monotonic ms of the socket read that brought what is dispatched now. */
  readonly readAt: number;
  /** An upper bound of how long that read's requests waited in socket buffers, ms. @default 0 */
  readonly waitedMs?: number;
  /**
   * Sends a response.
   *
   * @param servedUs Of a request that belongs to a trace: since the socket read that brought it, microseconds; else 0.
   * @returns Its bytes; or why it cannot be sent, and nothing was.
   */
  answer(rpc: AnyRpc, ticket: T, response: unknown, servedUs: number): number | string;
  /** Sends an error. */
  fail(rpcCode: number, ticket: T, error: number, detail: string): void;
  /** See {@link IncomingCall}. */
  readonly keepsPartition?: boolean;
  /** Name of the trace that a request belongs to, where its protocol has one that is no context. */
  traceIdOf?(ticket: T): string;
}

/** A request between dispatch and answer. `peer` and `deadline` are what handlers read. */
class DispatchedCall<T>
  implements IncomingCall<unknown>, MemoryReservation, Listed<DispatchedCall<T>> {
  previous: DispatchedCall<T> | undefined = undefined;
  next: DispatchedCall<T> | undefined = undefined;
  isListed = false;
  readonly deadline: number;
  readonly rpc: AnyRpc;
  readonly ticket: T;
  /** When it was read off the socket, and the observer's name for it; -1 = not observed. */
  startedAt = 0;
  tag = -1;
  bytes = 0;
  /** The request, if its end is to be kept and was not yet. */
  audited: unknown;
  throttledMs = 0;
  subject: unknown;
  readonly trace: Uint8Array | undefined;
  readonly #dispatch: Dispatch<T>;

  constructor(
    dispatch: Dispatch<T>,
    rpc: AnyRpc,
    ticket: T,
    deadline: number,
    trace: Uint8Array | undefined,
  ) {
    this.deadline = deadline;
    this.rpc = rpc;
    this.ticket = ticket;
    this.trace = trace;
    this.#dispatch = dispatch;
  }

  get readAt(): number {
    return this.startedAt;
  }

  get reservation(): MemoryReservation {
    return this;
  }

  resize(bytes: number): void {
    this.#dispatch.resize(this, bytes);
  }

  get batch(): number {
    return this.#dispatch.batchOf(this);
  }

  get peer(): string {
    return this.#dispatch.asker.peer;
  }

  get remote(): string {
    return this.#dispatch.asker.remote;
  }

  get traceId(): string {
    if (this.trace !== undefined) return traceIdOf(this.trace);
    return this.#dispatch.asker.traceIdOf?.(this.ticket) ?? "";
  }

  get openedAt(): number {
    return this.#dispatch.openedAt;
  }

  get who(): Principal {
    return this.#dispatch.asker.who;
  }

  get keepsPartition(): boolean {
    return this.#dispatch.asker.keepsPartition === true;
  }

  get isGone(): boolean {
    return !this.#dispatch.asker.isOpen;
  }

  reply(response: unknown): void {
    const isWaiting = this.#dispatch.finish(this);
    if (this.audited !== undefined) this.#audit(Err.OK, "");
    if (isWaiting) this.#dispatch.answer(this, response);
  }

  fail(code: number, detail = ""): void {
    const isWaiting = this.#dispatch.finish(this);
    const isForbidden = isWaiting && code === Err.ACL_DENY;
    if (this.audited !== undefined || isForbidden) this.#audit(code, detail);
    if (isWaiting) this.#dispatch.fail(this, code, detail);
  }

  /** What was changed is kept although the answer is not waited for any more, and once. */
  #audit(error: number, detail: string): void {
    const request = this.audited;
    this.audited = undefined;
    this.#dispatch.audit(this.rpc, request, error, detail);
  }
}

/** The requests of one connection. See the file comment. */
export class Dispatch<T> {
  readonly asker: Asker<T>;
  readonly openedAt: number;
  readonly #server: DispatchServer;
  readonly #context: RpcContext;
  // Requests that were not answered while they were dispatched. Invariant: holds no request past
  // its deadline for longer than a tick, so that a handler that never answers cannot use up the
  // limit.
  readonly #running = new RunningCalls<DispatchedCall<T>>();
  #earliest = Infinity;
  // Admitted requests that wait for their turn.
  #waiting = 0;
  // The request being dispatched, while it is not answered.
  #dispatched: DispatchedCall<T> | undefined;
  // The number of the open batch, or 0.
  #batch = 0;
  // Observed requests of this batch that were answered while they were dispatched.
  readonly #answeredAtOnce: number[] = [];

  constructor(asker: Asker<T>, server: DispatchServer, context: RpcContext) {
    this.asker = asker;
    this.openedAt = context.timers.now();
    this.#server = server;
    this.#context = context;
  }

  /** Requests that run, or wait for their turn. */
  get runningCount(): number {
    return this.#running.size + this.#waiting;
  }

  /** Whether a request of one of these kinds is running. */
  isRunning(rpcs: readonly AnyRpc[]): boolean {
    let isFound = false;
    this.#running.forEach((call) => void (isFound ||= rpcs.includes(call.rpc)));
    return isFound;
  }

  /** An admitted request waits for its turn, or (-1) does so no more. */
  wait(bytes: number, sign: 1 | -1): void {
    this.#waiting += sign;
    this.#account(sign * bytes);
  }

  #account(bytes: number): void {
    this.#server.runningBytes += bytes;
    requests.usedBytes += bytes;
  }

  /** See {@link MemoryReservation.resize}. A call that has ended reserves nothing. */
  resize(call: DispatchedCall<T>, bytes: number): void {
    if (!call.isListed) return;
    const reserved = Math.min(bytes, Math.ceil(RESERVED_PART_MAX * requests.limitBytes));
    this.#account(reserved - call.bytes);
    call.bytes = reserved;
  }

  #hasMemoryFor(bytes: number): boolean {
    const { inflightBytesMax } = this.#context.settings;
    if (inflightBytesMax > 0) return this.#server.runningBytes + bytes <= inflightBytesMax;
    return bytes <= SMALL_BYTES ? !requests.isOverrun : !requests.isExhausted;
  }

  /**
   * Whether a request may be decoded and started.
   *
   * @param bytes Its size.
   * @param timeoutMs How long its client waits for it.
   * @returns Its handler; `undefined` if it was refused.
   */
  admit(code: number, ticket: T, bytes: number, timeoutMs = Infinity): Route | undefined {
    if (this.#server.isClosing) {
      return this.refuse(code, ticket, Err.CONNECT_FAILED, "The server is closing");
    }
    const route = this.#server.routes.get(code);
    if (route === undefined || route.rpc.kind !== "call") {
      return this.refuse(code, ticket, Err.HANDLER_NOT_FOUND, `No handler for request ${code}`);
    }
    const { who } = this.asker;
    if (route.rpc.rank > who.rank) {
      return this.#forbid(route.rpc, ticket, rankDenial(route.rpc, who, route.rpc.rank));
    }
    if (this.runningCount >= this.#context.settings.inflightMax) {
      const detail = "Too many concurrent requests on this connection";
      return this.refuse(code, ticket, Err.BUSY, detail);
    }
    if (bytes >= BACKLOG_BYTES_MIN && (this.asker.waitedMs ?? 0) > BACKLOG_PART * timeoutMs) {
      shedCounts.socket_backlog++;
      return this.refuse(code, ticket, Err.BUSY, "Requests arrive faster than they can be read");
    }
    if (!this.#hasMemoryFor(bytes)) {
      shedCounts.request_memory++;
      return this.refuse(
        code,
        ticket,
        Err.BUSY,
        "The requests in progress exceed the server's size limit",
      );
    }
    return route;
  }

  /** The next request has arrived with those before it, and {@link endBatch} will follow without a wait. */
  continueBatch(): void {
    this.#batch ||= ++batches;
  }

  /** See {@link IncomingCall.batch}. */
  batchOf(call: DispatchedCall<T>): number {
    return this.#dispatched === call ? this.#batch : 0;
  }

  /**
   * Hands a decoded request to its handler, unless the asker may not send it.
   *
   * @param deadline Monotonic ms after which the answer is not waited for.
   * @param trace See {@link IncomingCall}.
   */
  start(
    { rpc, handler, isLight }: Route,
    request: unknown,
    ticket: T,
    deadline: number,
    bytes: number,
    trace?: Uint8Array,
  ): void {
    if (rpc.touches !== undefined) {
      const reason = refusalOf(rpc, request, this.asker.who, this.#server.judge);
      if (reason !== undefined) return void this.#forbid(rpc, ticket, reason, request);
    }
    const call = new DispatchedCall(this, rpc, ticket, deadline, trace);
    call.startedAt = this.asker.readAt;
    if (rpc.audited && rpc.changes?.(request) !== false) call.audited = request;
    const { observer } = this.#context;
    if (observer !== undefined) {
      call.tag = observer.started(rpc, request, bytes);
    }
    this.#dispatched = call;
    // Other handlers may take long, or change what admission has checked.
    if (!isLight) this.#batch = 0;
    const { timers } = this.#context;
    const since = isLight ? 0 : timers.now();
    try {
      handler(request, call);
    } catch (error) {
      this.logThrow(rpc, error);
      call.fail(Err.INTERNAL, "The handler failed; see the server's log");
    }
    if (!isLight) longTurns.took(rpc.name, since, timers.now());
    if (this.#dispatched === undefined) return;
    this.#dispatched = undefined;
    this.#running.add(call);
    this.resize(call, bytes);
    if (deadline < this.#earliest) this.#earliest = deadline;
  }

  /** Answers a request that does not start. */
  refuse(rpcCode: number, ticket: T, code: number, detail: string): undefined {
    this.#context.observer?.refused(rpcCode, code);
    this.asker.fail(rpcCode, ticket, code, detail);
  }

  /** @param request Absent: it was not read. */
  #forbid(rpc: AnyRpc, ticket: T, detail: string, request?: unknown): undefined {
    this.audit(rpc, request, Err.ACL_DENY, detail);
    this.refuse(rpc.code, ticket, Err.ACL_DENY, detail);
  }

  /** Tells the audit what was done. */
  audit(rpc: AnyRpc, request: unknown, error: number, detail: string): void {
    const { who, peer } = this.asker;
    this.#context.audit?.ended({ who, peer, rpc, request, error, detail });
  }

  /** Says that a handler threw. */
  logThrow(rpc: AnyRpc, error: unknown): void {
    const { peer } = this.asker;
    this.#context.log("error", "Handler failed", { rpc: rpc.name, peer, error });
  }

  /** Everything of one socket read was dispatched. */
  endBatch(): void {
    this.#batch = 0;
    const tags = this.#answeredAtOnce;
    if (tags.length === 0) return;
    const { observer, timers } = this.#context;
    const ms = timers.now() - this.asker.readAt;
    for (let i = 0; i < tags.length; i++) observer!.took(tags[i]!, ms);
    clear(tags);
  }

  /** Forgets what is not waited for any more. */
  tick(now: number): void {
    if (now < this.#earliest) return;
    this.#earliest = Infinity;
    this.#running.forEach((call) => {
      if (call.deadline <= now) this.#expire(call, now);
      else if (call.deadline < this.#earliest) this.#earliest = call.deadline;
    });
  }

  /** The connection is gone: no caller waits. */
  close(): void {
    this.#running.forEach((call) => this.#end(call));
    this.#earliest = Infinity;
  }

  /** Takes a call out of those that run; false if it is not one of them. */
  #end(call: DispatchedCall<T>): boolean {
    if (!this.#running.delete(call)) return false;
    this.#account(-call.bytes);
    return true;
  }

  #expire(call: DispatchedCall<T>, now: number): void {
    this.#end(call);
    const { observer } = this.#context;
    if (observer === undefined) return;
    observer.answered(call.tag, Err.TIMEOUT, 0);
    observer.took(call.tag, now - call.startedAt);
  }

  /**
   * Ends a call; false if it was answered before, is past its deadline, or its connection is gone.
   */
  finish(call: DispatchedCall<T>): boolean {
    if (this.#dispatched === call) {
      this.#dispatched = undefined;
      if (call.tag >= 0) this.#answeredAtOnce.push(call.tag);
      return this.asker.isOpen;
    }
    if (!this.#end(call)) return false;
    if (call.tag >= 0) {
      this.#context.observer!.took(call.tag, this.#server.turnNow - call.startedAt);
    }
    return true;
  }

  /** Sends the response of a request that has started. */
  answer(call: DispatchedCall<T>, response: unknown): void {
    const servedUs = call.trace === undefined
      ? 0
      : Math.round((this.#context.timers.now() - call.startedAt) * 1000);
    const sent = this.asker.answer(call.rpc, call.ticket, response, servedUs);
    if (typeof sent === "string") return this.fail(call, Err.FRAME_TOO_LARGE, sent);
    if (call.tag >= 0) this.#context.observer!.answered(call.tag, Err.OK, sent);
  }

  /** Answers a request that has started with an error. */
  fail(call: DispatchedCall<T>, code: number, detail: string): void {
    if (call.tag >= 0) this.#context.observer!.answered(call.tag, code, 0);
    this.asker.fail(call.rpc.code, call.ticket, code, detail);
  }
}
