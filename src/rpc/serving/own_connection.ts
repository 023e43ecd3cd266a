// Requests of the own process to its server: without a socket, through the same door as those of others, with the same rights,
// limits, metrics and audit. What is asked in one turn arrives together. Invariants: every call ends once, and never while it is
// started; messages are copied through their codec unless the RPC declares `inProcess`; a user whose credentials are revoked is
// refused.

import { setImmediate } from "node:timers";
import { Err } from "../../base/errors.ts";
import { type Principal, TRUSTED } from "../../schema/access.ts";
import { decode, encode } from "../../schema/codec/codec.ts";
import type { AnyRpc, Rpc } from "../../schema/messages/rpc.ts";
import { type Call, CallTable } from "../calls.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import type { CallDone, CallTrace } from "../contract.ts";
import type { Admitted } from "../identity/access_book.ts";
import type { RpcContext } from "../options.ts";
import { type Asker, Dispatch } from "./dispatch.ts";
import type { ConnectionServer, ServedConnection } from "./server_connection.ts";

/** After responses of so many bytes, the remaining requests wait for the next event-loop iteration, as behind a full socket. */
const ITERATION_BYTES_MAX = 1024 * 1024;
const { responses } = threadMemory.accounts;

/** A request that has not left yet. */
interface Due {
  readonly call: Call;
  /** The encoded request, or a shallow copy of one that is passed as an object. */
  readonly body: unknown;
  readonly bytes: number;
}

function dueOf(call: Call, request: unknown): Due {
  const bytes = call.rpc.inProcess?.requestBytes(request);
  // The client rewrites the head of its request for each attempt.
  if (bytes !== undefined) return { call, body: { ...request as object }, bytes };
  const body = encode(call.rpc.request, request);
  return { call, body, bytes: body.length };
}

/** How a call has ended, until its caller hears it. */
interface Ended {
  readonly call: Call;
  readonly error: number;
  readonly response: unknown;
  readonly detail: string;
}

/** See the file comment. */
export class OwnConnection implements ServedConnection, Asker<number> {
  readonly peer: string;
  readonly remote = "";
  isOpen = true;
  /** Why its user is not heard any more, here or elsewhere; "" = he is. */
  refusal = "";
  readAt = 0;
  readonly #admitted: Admitted | undefined;
  readonly #server: ConnectionServer;
  readonly #context: RpcContext;
  readonly #dispatch: Dispatch<number>;
  readonly #calls = new CallTable();
  #due: Due[] = [];
  #ended: Ended[] = [];
  /** Of the responses since the last pause. */
  #answeredBytes = 0;
  /** The part of them that is charged to the memory budget. It is not 0 while dispatching is paused. */
  #chargedBytes = 0;

  /**
   * @param name For logs.
   * @param admitted The user that it speaks for; absent = the process itself, which may do everything.
   */
  constructor(
    name: string,
    admitted: Admitted | undefined,
    server: ConnectionServer,
    context: RpcContext,
  ) {
    this.peer = name;
    this.#admitted = admitted;
    this.#server = server;
    this.#context = context;
    this.#dispatch = new Dispatch(this, server, context);
  }

  get who(): Principal {
    return this.#admitted?.principal ?? TRUSTED;
  }

  get runningCount(): number {
    return this.#dispatch.runningCount;
  }

  /** As {@link RpcClient.start}. */
  start<Q, A>(
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
    trace?: CallTrace,
  ): void {
    const deadline = this.#context.timers.now() + timeoutMs;
    const call: Call = { rpc, deadline, done, trace };
    if (!this.isOpen) {
      return this.#end(call, Err.CONNECT_FAILED, undefined, "The connection is closed");
    }
    const due = dueOf(call, request);
    if (this.#due.push(due) === 1) queueMicrotask(() => this.#dispatchDue());
  }

  #dispatchDue(): void {
    const due = this.#due;
    this.readAt = this.#context.timers.now();
    let started = 0;
    while (started < due.length && this.#chargedBytes === 0) {
      const { call, body, bytes } = due[started++]!;
      const id = this.#calls.add(call);
      const { rpc, deadline, trace } = call;
      if (trace !== undefined) trace.sentAt = this.readAt;
      const route = this.#dispatch.admit(rpc.code, id, bytes);
      if (route === undefined) continue;
      let request = body;
      try {
        if (body instanceof Uint8Array) request = decode(rpc.request, body, rpc.name);
      } catch (error) {
        this.#dispatch.refuse(rpc.code, id, Err.INVALID_DATA, (error as Error).message);
        continue;
      }
      this.#dispatch.start(route, request, id, deadline, bytes, trace?.context);
    }
    due.splice(0, started);
    this.#server.endBatch();
    this.#dispatch.endBatch();
  }

  /** Large responses count against the budget until the caller has had an iteration to pass them on. */
  #charge(bytes: number): void {
    this.#answeredBytes += bytes;
    if (this.#answeredBytes < ITERATION_BYTES_MAX) return;
    if (this.#chargedBytes === 0) setImmediate(() => this.#resume());
    responses.usedBytes += this.#answeredBytes - this.#chargedBytes;
    this.#chargedBytes = this.#answeredBytes;
  }

  #resume(): void {
    responses.usedBytes -= this.#chargedBytes;
    this.#answeredBytes = this.#chargedBytes = 0;
    if (this.#due.length > 0) this.#dispatchDue();
  }

  answer(rpc: AnyRpc, id: number, response: unknown, servedUs: number): number | string {
    const body = rpc.inProcess === undefined ? encode(rpc.response, response) : undefined;
    const bytes = body?.length ?? rpc.inProcess!.responseBytes(response);
    const { frameBytesMax } = this.#context.settings;
    if (bytes > frameBytesMax) {
      return `The response has ${bytes} bytes, but the frame limit is ${frameBytesMax}`;
    }
    const call = this.#calls.take(id);
    if (call === undefined) return bytes;
    this.#charge(bytes);
    if (call.trace !== undefined) call.trace.servedUs = servedUs;
    this.#end(call, Err.OK, body ? decode(rpc.response, body, rpc.name) : response, "");
    return bytes;
  }

  fail(_rpcCode: number, id: number, error: number, detail: string): void {
    const call = this.#calls.take(id);
    if (call !== undefined) this.#end(call, error, undefined, detail);
  }

  #end(call: Call, error: number, response: unknown, detail: string): void {
    if (this.#ended.push({ call, error, response, detail }) === 1) {
      queueMicrotask(() => this.#tell());
    }
  }

  #tell(): void {
    const ended = this.#ended;
    this.#ended = [];
    for (const { call, error, response, detail } of ended) {
      try {
        call.done(error, response, detail);
      } catch (cause) {
        this.#context.log("error", "Call completion callback failed", {
          rpc: call.rpc.name,
          cause,
        });
      }
    }
  }

  tick(now: number): void {
    this.#dispatch.tick(now);
    this.#calls.expire(now, (call, code, detail) => this.#end(call, code, undefined, detail));
  }

  recheck(): void {
    if (this.#admitted === undefined) return;
    const { book, auth } = this.#context.accept!;
    const reason = book.recheck(this.#admitted, auth);
    if (reason === undefined) return;
    this.refusal = reason;
    this.close(Err.UNAUTHENTICATED, reason);
  }

  take(): void {}

  drop(reason: string): void {
    this.close(Err.CONNECTION_LOST, reason);
  }

  close(_code: number, reason: string): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#dispatch.close();
    for (const { call } of this.#due.splice(0)) {
      this.#end(call, Err.CONNECT_FAILED, undefined, reason);
    }
    for (const call of this.#calls.clear()) {
      this.#end(call, Err.CONNECTION_LOST, undefined, reason);
    }
    this.#server.forget(this);
  }
}
