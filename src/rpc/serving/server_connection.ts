// One accepted connection of our own protocol: its frames become requests of dispatch, and answers become frames.
// Invariants: past its deadline a request does not start; a connection ends with what let its dialer in.
// docs/internals/wire-protocol.md, "Frames".

import { Err } from "../../base/errors.ts";
import { utf8 } from "../../base/bytes.ts";
import { shedCounts } from "../../base/shed_counts.ts";
import { type Principal, Rank, TRUSTED } from "../../schema/access.ts";
import { decode, encodeShared } from "../../schema/codec/codec.ts";
import { DropUser, PutUser } from "../../schema/messages/access_rpc.ts";
import type { AnyRpc } from "../../schema/messages/rpc.ts";
import { Connection, type ConnectionOwner } from "../connection.ts";
import type { IncomingCall } from "../contract.ts";
import { type Asker, Dispatch, type DispatchServer, type Route } from "./dispatch.ts";
import { FrameKind, type FrameParser, HEADER_BYTES } from "../frame.ts";
import type { RpcContext } from "../options.ts";
import type { Wire } from "../tcp_transport.ts";

const U32_MAX = 0xffffffff;

/** What runs when a ticket or certificate ends has so long to be answered, ms. */
export const LEAVE_MS = 5000;

/** What a connection needs of its server, whatever protocol it speaks. */
export interface ConnectionServer extends DispatchServer {
  /** One connection's read was dispatched. */
  endBatch(): void;
  /** A handshake is done. */
  opened(connection: ServedConnection): void;
  /** A connection is gone. */
  forget(connection: ServedConnection): void;
}

/** What a server needs of a connection, whatever protocol it speaks. */
export interface ServedConnection {
  /** Name of the other end, for logs. */
  readonly peer: string;
  /** Requests that run. */
  readonly runningCount: number;
  /** The rank that its login or its requests have shown. @default that of a user */
  readonly provenRank?: number;
  /** Its protocol has no farewell: the other end learns from refusals that it has to go elsewhere. */
  readonly needsRefusals?: boolean;
  /** Takes what came before the connection knew its protocol. */
  take(chunk: Uint8Array): void;
  /** Looks at the clock. */
  tick(now: number): void;
  /** The users have changed: what this one may do has, too. */
  recheck?(): void;
  /** The server closes after the running requests. Absent: the protocol cannot say so. */
  sayBye?(): void;
  /** Says why, if the protocol can, and closes. */
  close(code: number, reason: string): void;
  /** Closes without a word. */
  drop(reason: string): void;
}

/** What handlers of one-way messages get: answers go nowhere. */
class NoAnswer implements IncomingCall<unknown> {
  readonly deadline = Infinity;
  readonly #client: ServerConnection;

  constructor(client: ServerConnection) {
    this.#client = client;
  }

  get peer(): string {
    return this.#client.peer;
  }

  get who(): Principal {
    return this.#client.who;
  }

  reply(): void {}
  fail(): void {}
}

/** See the file comment. A request is found again by its id. */
export class ServerConnection implements ServedConnection, ConnectionOwner, Asker<number> {
  /** Who dialed, once the handshake is done. */
  who: Principal = TRUSTED;
  readonly #connection: Connection;
  readonly #dispatch: Dispatch<number>;
  readonly #server: ConnectionServer;
  readonly #context: RpcContext;
  readonly #noAnswer: NoAnswer;
  readonly #wire: Wire;
  // When what the dialer showed ends, monotonic ms.
  #admittedUntil = Infinity;
  #isLeaving = false;
  #isServer = false;
  // Why the credentials are no longer valid; "" while they are.
  #revocation = "";
  // When the request was read that has waited for its turn and begins now; -1 = none does.
  #waitedSince = -1;

  constructor(wire: Wire, server: ConnectionServer, context: RpcContext) {
    this.#wire = wire;
    this.#server = server;
    this.#context = context;
    this.#noAnswer = new NoAnswer(this);
    this.#dispatch = new Dispatch(this, server, context);
    const { timers, settings } = context;
    const handshakeBy = timers.now() + settings.frameTimeoutMs;
    this.#connection = new Connection(wire, context, this, "acceptor", handshakeBy);
  }

  get peer(): string {
    return this.#connection.peer;
  }

  get remote(): string {
    return this.#connection.stream.remote;
  }

  get isOpen(): boolean {
    return this.#connection.isOpen;
  }

  get readAt(): number {
    return this.#waitedSince < 0 ? this.#connection.stream.readAt : this.#waitedSince;
  }

  get waitedMs(): number {
    return this.#wire.backlog?.waitedMs ?? 0;
  }

  get runningCount(): number {
    return this.#dispatch.runningCount;
  }

  get provenRank(): number {
    if (this.#isServer) return Rank.SERVER;
    // Without authentication, every caller has the highest rank.
    return this.who.name === "" ? Rank.USER : Math.min(this.who.rank, Rank.ADMIN);
  }

  take(chunk: Uint8Array): void {
    this.#connection.stream.onData(chunk);
  }

  sayBye(): void {
    if (this.isOpen) this.#connection.sayBye();
  }

  close(code: number, reason: string): void {
    this.#connection.close(code, reason);
  }

  drop(reason: string): void {
    this.#connection.drop(reason);
  }

  onOpen(): void {
    const { peer, admitted } = this.#connection;
    this.who = admitted!.principal;
    const { until } = admitted!;
    if (until !== Infinity) this.#admittedUntil = this.#connection.stream.now + until - Date.now();
    this.#server.opened(this);
    this.#context.log("debug", "Connection accepted", { peer });
    if (this.#server.isClosing) this.#connection.sayBye();
  }

  onFrame(frame: FrameParser): void {
    if (frame.kind === FrameKind.ONEWAY) return this.#onMessage(frame);
    const { id, code, body, trace } = frame;
    const { now } = this.#connection.stream;
    const deadline = frame.kind === FrameKind.REQUEST_BY
      ? now + ((frame.word - Math.floor(now)) | 0)
      : this.#connection.stream.readAt + frame.word;
    // The caller no longer waits: work and answer would be in vain.
    if (deadline <= now) return void shedCounts.deadline++;
    const route = this.#dispatch.admit(code, id, body.length, deadline - now);
    if (route === undefined) return;
    if (route.rpc.rank === Rank.SERVER) this.#isServer = true;
    const { priority } = route;
    const { scheduler } = this.#context;
    if (priority === undefined || scheduler.tryStart(priority)) {
      this.#dispatch.continueBatch();
      return this.#begin(route, id, deadline, body, trace);
    }
    // The frame is a view of what the socket delivered.
    const [bytes, context] = [body.slice(), trace?.slice()];
    const { readAt } = this.#connection.stream;
    this.#dispatch.wait(bytes.length, 1);
    scheduler.defer(priority, () => {
      this.#dispatch.wait(bytes.length, -1);
      if (!this.isOpen || deadline <= this.#context.timers.now()) return;
      this.#waitedSince = readAt;
      this.#begin(route, id, deadline, bytes, context);
      this.onBatchEnd();
      this.#waitedSince = -1;
    });
  }

  #begin(
    route: Route,
    id: number,
    deadline: number,
    body: Uint8Array,
    trace: Uint8Array | undefined,
  ): void {
    if (this.#revocation !== "") {
      return this.#dispatch.refuse(route.rpc.code, id, Err.UNAUTHENTICATED, this.#revocation);
    }
    let request: unknown;
    try {
      request = decode(route.rpc.request, body, route.rpc.name);
    } catch (error) {
      return this.#dispatch.refuse(
        route.rpc.code,
        id,
        Err.INVALID_DATA,
        (error as Error).message,
      );
    }
    this.#dispatch.start(route, request, id, deadline, body.length, trace);
  }

  recheck(): void {
    const { admitted } = this.#connection;
    if (admitted === undefined) return;
    const { book, auth } = this.#context.accept!;
    this.#revocation ||= book.recheck(admitted, auth) ?? "";
    // Users who change their own password or drop themselves still get the response.
    if (this.#revocation === "" || this.#dispatch.isRunning([PutUser, DropUser])) return;
    this.close(Err.UNAUTHENTICATED, this.#revocation);
  }

  #onMessage(frame: FrameParser): void {
    const route: Route | undefined = this.#server.routes.get(frame.code);
    if (route !== undefined && route.rpc.rank > this.who.rank) {
      const detail = "Rejected a message that only servers may send";
      return this.#dispatch.audit(route.rpc, undefined, Err.ACL_DENY, detail);
    }
    if (route === undefined || route.rpc.kind !== "oneway") {
      this.#context.log("warn", "Dropped a message without a handler", {
        peer: this.peer,
        code: frame.code,
      });
      return;
    }
    // Only servers send one-way messages.
    this.#isServer = true;
    this.#wire.prefer?.();
    let body: unknown;
    try {
      body = decode(route.rpc.request, frame.body, route.rpc.name);
    } catch (error) {
      this.#context.log("warn", "Dropped a message that cannot be decoded", {
        peer: this.peer,
        rpc: route.rpc.name,
        error,
      });
      return;
    }
    try {
      route.handler(body, this.#noAnswer);
    } catch (error) {
      this.#dispatch.logThrow(route.rpc, error);
    }
  }

  onBatchEnd(): void {
    this.#server.endBatch();
    this.#dispatch.endBatch();
  }

  // A client that leaves closes its socket; there is nothing more to do.
  onBye(): void {}

  onClose(code: number, reason: string): void {
    if (code === Err.UNAUTHENTICATED) this.#context.audit?.refused(this.peer, reason);
    this.#dispatch.close();
    this.#server.forget(this);
  }

  tick(now: number): void {
    this.#connection.tick(now);
    if (now >= this.#admittedUntil) this.#leave(now);
    if (this.#revocation !== "") this.recheck();
    this.#dispatch.tick(now);
  }

  /** What let the dialer in has ended. What runs is answered before, and he comes back with what is next. */
  #leave(now: number): void {
    if (this.runningCount > 0 && now < this.#admittedUntil + LEAVE_MS) {
      if (!this.#isLeaving) this.sayBye();
      this.#isLeaving = true;
      return;
    }
    const reason = `The ${this.#connection.admitted!.shown} of user "${this.who.name}" has expired`;
    this.close(Err.UNAUTHENTICATED, reason);
  }

  answer(rpc: AnyRpc, id: number, response: unknown, servedUs: number): number | string {
    const body = encodeShared(rpc.response, response);
    const frameBytesMax = this.#connection.sentFrameBytesMax;
    if (body.length + HEADER_BYTES > frameBytesMax) {
      return `The response has ${body.length} bytes, but the frame limit is ${frameBytesMax}`;
    }
    this.#connection.send(FrameKind.RESPONSE, rpc.code, id, Math.min(U32_MAX, servedUs), body);
    if (this.#revocation !== "") queueMicrotask(() => this.recheck());
    return body.length;
  }

  fail(rpcCode: number, id: number, error: number, detail: string): void {
    this.#connection.send(FrameKind.ERROR, rpcCode, id, error, utf8(detail));
  }
}
