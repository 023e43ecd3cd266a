// The listening end: accepts connections, keeps them apart, and closes in order.
// Invariants: whatever one connection sends, others do not notice; there are at most `connectionsMax`
// of them besides a reserve, and the listener goes last. What happens on one of them: serving/server_connection.ts.
// docs/internals/wire-protocol.md, "Frames".

import { Err } from "../base/errors.ts";
import { inMicrotask } from "../base/real_time.ts";
import type { Judge, Verifier } from "../schema/access.ts";
import { Get, Incr, Put, Remove, Ttl } from "../schema/messages/client_rpc.ts";
import type { Rpc } from "../schema/messages/rpc.ts";
import type { Rounds } from "../runtime/scheduler.ts";
import type { Handler, RequestPriority, RpcServer } from "./contract.ts";
import type { Admitted } from "./identity/access_book.ts";
import { type Credentials, isPassword } from "./identity/scram.ts";
import {
  type RpcContext,
  rpcContext,
  type RpcOptions,
  TICK_MS,
  type Ticking,
  tickRounds,
} from "./options.ts";
import { leastNeeded, reserveFor } from "./serving/connection_reserve.ts";
import type { Route } from "./serving/dispatch.ts";
import { type Front, UndecidedConnection } from "./serving/door.ts";
import { OwnConnection } from "./serving/own_connection.ts";
import {
  type ConnectionServer,
  type ServedConnection,
  ServerConnection,
} from "./serving/server_connection.ts";
import { listen, type Listening, type Wire } from "./tcp_transport.ts";

/** Operations on one row, of which there are many: two looks at the clock are 1 % of a get. */
const LIGHT: ReadonlySet<number> = new Set([Get, Ttl, Put, Remove, Incr].map(({ code }) => code));
/** So many refused connections a second are told why; more are just closed. */
const TOLD_MAX = 50;
/** So long a closing server refuses the requests of those who cannot be told that it closes, ms. */
const REFUSING_MS = 1000;
/** So long a refused connection may wait with its first word. */
const REFUSED_MS = 1000;

/** RpcServer over TCP. */
export class TcpRpcServer implements RpcServer, ConnectionServer {
  onBatchEnd: () => void = () => {};
  onDisconnect: (peer: string) => void = () => {};
  judge?: Judge;
  /** Other protocols on the same port; to be filled before it listens. */
  readonly fronts: Front[] = [];
  /** Handlers by code; read by the connections. */
  readonly routes = new Map<number, Route>();
  /** True once `close` was called: nothing new starts. */
  isClosing = false;
  /** Bytes of the requests that run, over all connections. */
  runningBytes = 0;

  readonly #context: RpcContext;
  readonly #rounds: Rounds<Ticking>;
  readonly #connections = new Set<ServedConnection>();
  /** Those that were accepted beyond the limit, oldest first. */
  readonly #reserve = new Set<ServedConnection>();
  /** Those in their handshake or silent since they came, the one that has waited longest first. */
  readonly #pending = new Set<ServedConnection>();
  /** Refused ones that may still say something, and so learn why; with the time until when. */
  readonly #refused = new Map<UndecidedConnection, number>();
  /** Refused ones that were told why since then. */
  #told = 0;
  #toldSince = -Infinity;
  /** The verifier that credentials last failed against, so that a repeated attempt costs no key derivation. */
  readonly #mismatches = new WeakMap<Credentials, Verifier>();
  #listening: Listening | undefined;
  #stopTicks: (() => void) | undefined;
  #forgetBook: (() => void) | undefined;
  // The time of the running turn of the event loop, -1 before it was asked for.
  #turnNow = -1;
  readonly #endTurn = () => {
    this.#turnNow = -1;
  };
  // Set while `close` waits for running calls.
  #closeBy = Infinity;
  #whenIdle: (() => void) | undefined;
  #refuseUntil = -Infinity;

  constructor(options: RpcOptions) {
    this.#context = rpcContext(options);
    this.#rounds = tickRounds(this.#context);
  }

  /** Connections that stand, for metrics. */
  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Monotonic ms; read once for all answers that one event releases, as a log group does. */
  get turnNow(): number {
    if (this.#turnNow < 0) {
      this.#turnNow = this.#context.timers.now();
      inMicrotask(this.#endTurn);
    }
    return this.#turnNow;
  }

  handle<Q, A>(rpc: Rpc<Q, A>, handler: Handler<Q, A>, priority?: RequestPriority): void {
    const isLight = LIGHT.has(rpc.code);
    this.routes.set(rpc.code, { rpc, handler, priority, isLight });
  }

  async listen(address: string): Promise<string> {
    const { accept, audit, timers } = this.#context;
    const refused = (peer: string, reason: string) => audit?.refused(peer, reason);
    const tls = accept?.tls && { book: accept.tls, asks: true, refused };
    this.#listening = await listen(address, (wire) => this.#accept(wire), tls);
    this.#forgetBook = accept?.book.onChange(() => {
      for (const connection of [...this.#connections]) connection.recheck?.();
    });
    this.#stopTicks = timers.every(TICK_MS, () => this.#tick());
    this.#context.log("info", "Listening", { address: this.#listening.address });
    return this.#listening.address;
  }

  /**
   * A connection without a socket, for a front in the own process that speaks for others.
   *
   * @param credentials Absent: for a caller without a name.
   * @returns `undefined`: he is not known here, or not yet, or has another password.
   */
  async openOwn(credentials?: Credentials): Promise<OwnConnection | undefined> {
    const { accept } = this.#context;
    const auth = accept?.auth ?? "off";
    if (credentials === undefined && auth === "required") return undefined;
    let admitted: Admitted | undefined;
    if (credentials !== undefined && auth !== "off") {
      const { user, password } = credentials;
      const { verifier, known } = accept!.book.verifierOf(user);
      if (!known || this.#mismatches.get(credentials) === verifier) return undefined;
      if (!await isPassword(verifier, password)) {
        this.#mismatches.set(credentials, verifier);
        return undefined;
      }
      admitted = accept!.book.admit(user, verifier, auth);
    }
    const own = new OwnConnection(`own:${credentials?.user ?? ""}`, admitted, this, this.#context);
    this.#connections.add(own);
    // What changed while the password was looked at.
    own.recheck();
    return own;
  }

  async close(graceMs: number): Promise<void> {
    if (this.isClosing) return;
    this.isClosing = true;
    for (const connection of this.#connections) connection.sayBye?.();
    await new Promise<void>((idle) => {
      const now = this.#context.timers.now();
      this.#closeBy = now + graceMs;
      const isNeeded = [...this.#connections].some(({ needsRefusals }) => needsRefusals);
      if (isNeeded) this.#refuseUntil = now + Math.min(graceMs, REFUSING_MS);
      this.#whenIdle = idle;
      this.#checkIdle(this.#context.timers.now());
    });
    for (const connection of [...this.#connections]) {
      connection.close(Err.CONNECTION_LOST, "The server is closed");
    }
    this.#stopTicks?.();
    this.#forgetBook?.();
    for (const refused of [...this.#refused.keys()]) refused.drop();
    // Last: until now a stranger who dialed was told why it may not come in.
    await this.#listening?.close();
  }

  /** One connection's read was dispatched. */
  endBatch(): void {
    try {
      this.onBatchEnd();
    } catch (error) {
      this.#context.log("error", "Batch completion callback failed", { error });
    }
  }

  /** A handshake is done. */
  opened(connection: ServedConnection): void {
    this.#pending.delete(connection);
  }

  /** A connection is gone. */
  forget(connection: ServedConnection): void {
    if (connection instanceof UndecidedConnection) this.#refused.delete(connection);
    this.#pending.delete(connection);
    if (!this.#connections.delete(connection)) return;
    // The oldest connection of the reserve takes a regular place that has become free.
    const [successor] = this.#reserve.has(connection) ? [connection] : this.#reserve;
    if (successor !== undefined) this.#reserve.delete(successor);
    const { peer } = connection;
    try {
      this.onDisconnect(peer);
    } catch (error) {
      this.#context.log("error", "Connection loss callback failed", { peer, error });
    }
  }

  #accept(wire: Wire): void {
    const { log, settings } = this.#context;
    const peer = wire.remote;
    const reserve = reserveFor(settings.connectionsMax);
    const isFull = this.#connections.size >= settings.connectionsMax + reserve;
    const refusal = this.isClosing
      ? { code: Err.CONNECT_FAILED, reason: "The server is closing" }
      : isFull && !this.#makeRoom()
      ? { code: Err.BUSY, reason: this.#limitText }
      : undefined;
    if (refusal !== undefined && !this.#mayTell()) return wire.destroy();
    if (refusal === undefined) {
      const connection = this.fronts.length === 0 ? this.#own(wire) : this.#undecided(wire);
      if (reserve > 0 && this.#connections.size >= settings.connectionsMax) {
        this.#reserve.add(connection);
      }
      return this.#welcome(connection);
    }
    log("warn", "Connection refused", { peer, reason: refusal.reason });
    this.#refuse(wire, refusal.code, refusal.reason);
  }

  /** Says why it refuses, as soon as it is known that the other end speaks our protocol. */
  #refuse(wire: Wire, code: number, reason: string): void {
    if (this.fronts.length === 0) return this.#own(wire).close(code, reason);
    const context = this.#context;
    const refused = new UndecidedConnection(wire, this.fronts, this, context, (front) => {
      this.#refused.delete(refused);
      if (front !== undefined) return wire.destroy();
      this.#own(wire).close(code, reason);
    });
    this.#refused.set(refused, context.timers.now() + REFUSED_MS);
  }

  #own(wire: Wire): ServedConnection {
    return new ServerConnection(wire, this, this.#context);
  }

  #undecided(wire: Wire): ServedConnection {
    const context = this.#context;
    const undecided = new UndecidedConnection(wire, this.fronts, this, context, (front, first) => {
      this.#pending.delete(undecided);
      this.#connections.delete(undecided);
      const decided = front === undefined ? this.#own(wire) : front.open(wire, this, context);
      if (this.#reserve.delete(undecided)) this.#reserve.add(decided);
      this.#welcome(decided);
      decided.take(first);
    });
    return undecided;
  }

  #welcome(connection: ServedConnection): void {
    this.#connections.add(connection);
    this.#pending.add(connection);
  }

  /** Closes a connection for a new one. @returns False if all of them stay. */
  #makeRoom(): boolean {
    // A flood of strangers that never log in must keep no user out.
    const [oldest] = this.#pending;
    const closed = oldest === undefined || this.#reserve.has(oldest)
      ? leastNeeded(this.#reserve)
      : oldest;
    if (closed !== undefined) this.#giveWay(closed);
    return closed !== undefined;
  }

  get #limitText(): string {
    return `The server has reached its limit of ${this.#context.settings.connectionsMax} connections`;
  }

  #giveWay(connection: ServedConnection): void {
    const reason = this.#pending.has(connection)
      ? "Too many connections are waiting for their handshake"
      : this.#limitText;
    if (!this.#mayTell()) return connection.drop(reason);
    this.#context.log("warn", "Connection refused", { peer: connection.peer, reason });
    connection.close(Err.BUSY, reason);
  }

  /** Whether one more refused connection is told why: words cost more than the door. */
  #mayTell(): boolean {
    const now = this.#context.timers.now();
    if (now - this.#toldSince >= 1000) {
      this.#toldSince = now;
      this.#told = 0;
    }
    return ++this.#told <= TOLD_MAX;
  }

  #tick(): void {
    const now = this.#context.timers.now();
    this.#rounds.begin(this.#connections);
    for (const [refused, until] of this.#refused) if (now >= until) refused.drop();
    this.#checkIdle(now);
  }

  #checkIdle(now: number): void {
    if (this.#whenIdle === undefined) return;
    let running = 0;
    for (const connection of this.#connections) running += connection.runningCount;
    if (now < this.#refuseUntil || (running > 0 && now < this.#closeBy)) return;
    if (running > 0) this.#context.log("warn", "Closing with requests running", { running });
    this.#whenIdle();
    this.#whenIdle = undefined;
  }
}
