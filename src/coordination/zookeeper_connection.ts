// The connection of one ZooKeeper session: it connects to one server after another, resumes the session there, and matches
// responses to requests. Invariants: a session that has ended stays ended; every request settles, at the latest when the
// session ends; a request is sent at most once, and only after the credentials; no response can throw into the event loop.
// docs/internals/meta.md, "ZooKeeper".

import { Buffer } from "node:buffer";
import net from "node:net";
import { nextTick } from "node:process";
import { startTls, type TlsOptions } from "../runtime/tls_connect.ts";
import { backoffMs } from "../base/clock.ts";
import { messageOf } from "../base/errors.ts";
import { CoordinatorError } from "./coordinator.ts";
import type { ZkServer } from "./zookeeper_address.ts";
import { errorOf } from "./zookeeper_errors.ts";
import { formatServer, ZkMembers, type ZkResolver } from "./zookeeper_members.ts";
import {
  authRequest,
  closeRequest,
  handshakePacket,
  type PacketRequest,
  pingRequest,
  readHandshake,
  RESPONSE_HEAD,
  type SessionTicket,
  watchedPath,
} from "./zookeeper_packets.ts";

/** PEM texts; `cert` and `key` are "" without a client certificate. */
export interface ZkTls {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** How a session authenticates and encrypts. */
export interface ZkSecurity {
  /** USER:PASSWORD for digest authentication, which also makes new nodes private; "" = none. */
  readonly credentials: string;
  /** Called for each connection, so that renewed certificates need no restart. Absent: plaintext. */
  readonly tls?: () => ZkTls;
}

/** What a session is opened with. */
export interface ZkOptions {
  readonly servers: readonly ZkServer[];
  /** @default the system's resolver */
  readonly resolve?: ZkResolver | undefined;
  /** Asked of the store, which may give another one: see {@link ZkConnection.sessionMs}. */
  readonly sessionMs: number;
  readonly security?: ZkSecurity | undefined;
  /** The connection stands, for the first time or again. */
  readonly onConnected: (server: string) => void;
  readonly onDisconnected: (server: string, reason: string) => void;
  /** An attempt to connect has failed; the next one follows by itself. */
  readonly onDialFailed?: (server: string, reason: string) => void;
  /** A request was answered. */
  readonly onHeard?: () => void;
  /** The session is over; every call fails from now on. Not called after `end`. */
  readonly onEnd: (reason: string) => void;
}

/** A connection attempt, and the connection that results from it. */
interface Attempt {
  /** The server and, if that is a name, its address; for the log. */
  member: string;
  /** Absent during the name lookup. */
  socket?: net.Socket;
}

interface Call {
  readonly xid: number;
  readonly request: PacketRequest<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: CoordinatorError) => void;
}

const NO_BYTES = Buffer.alloc(0);
/** Request numbers that the protocol reserves. */
const NOTIFICATION_XID = -1;
const PING_XID = -2;
const AUTH_XID = -4;
const XID_MAX = 2 ** 31 - 1;
/** Pauses between rounds over all servers while none can be reached. */
const DIAL_PAUSE_MIN_MS = 50;
const DIAL_PAUSE_MAX_MS = 1000;
/** A server gets this part of a session's length, within bounds, to connect and confirm the session. */
const HANDSHAKE_PART = 1 / 6;
const HANDSHAKE_MIN_MS = 500;
const HANDSHAKE_MAX_MS = 2000;
/** A handshake response has about 40 bytes. A larger length comes from another protocol. */
const HANDSHAKE_BYTES_MAX = 1024;
const PING_PART = 1 / 3;
/** A server gets so long to confirm the end of a session. */
const CLOSE_MS = 1000;
const CLOSED =
  "The server closed the connection: it has no quorum, or it expects other TLS settings";

/** See the file comment. */
export class ZkConnection {
  readonly #options: ZkOptions;
  #ticket: SessionTicket;
  /** The newest change that the session has seen. A server that is behind it refuses the connection. */
  #zxid = 0n;
  #xid = 0;
  readonly #members: ZkMembers;
  #attempt: Attempt | undefined;
  /** The socket, once its server has confirmed the session. */
  #confirmed: net.Socket | undefined;
  /** Calls in the order of their requests: all of them have been sent if `#confirmed` is set, and otherwise none. */
  readonly #calls = new Map<number, Call>();
  readonly #watches = new Map<string, Set<() => void>>();
  /** The next connection attempt, the end of a handshake, or the next ping. */
  #timer: ReturnType<typeof setTimeout> | undefined;
  #endReason: string | undefined;
  /** Connection attempts since the last response. A member that drops every new connection thus causes no busy loop. */
  #dials = 0;
  /** Attempts that have timed out since the last connection. */
  #timeouts = 0;

  /** Begins to connect at once, and again whenever the connection breaks, until the session ends. */
  constructor(options: ZkOptions) {
    this.#options = options;
    this.#ticket = { id: 0n, password: new Uint8Array(16), timeoutMs: options.sessionMs };
    this.#members = new ZkMembers(options.servers, options.resolve);
    this.#dialLater();
  }

  /** The session timeout that ZooKeeper has granted, in ms. */
  get sessionMs(): number {
    return this.#ticket.timeoutMs;
  }

  /** Sends a request, as soon as there is a connection. @throws {CoordinatorError} */
  call<T>(request: PacketRequest<T>): Promise<T> {
    if (this.#endReason !== undefined) {
      return Promise.reject(new CoordinatorError("unknown", this.#endReason));
    }
    return new Promise<unknown>((resolve, reject) => {
      const xid = this.#xid = this.#xid % XID_MAX + 1;
      this.#calls.set(xid, { xid, request, resolve, reject });
      this.#send(request, xid);
    }) as Promise<T>;
  }

  /** Calls `onChange` once: at the next notification about a path, or after a reconnect, which discards the server's watches. */
  watch(path: string, onChange: () => void): void {
    this.#watches.set(path, (this.#watches.get(path) ?? new Set<() => void>()).add(onChange));
  }

  /** Drops the connection and continues with the next member. An attempt that is in progress keeps its own timeout. */
  redial(reason: string): void {
    if (this.#confirmed !== undefined) this.#drop(this.#attempt!, reason);
  }

  /**
   * Ends the session. If it is connected, ZooKeeper deletes its ephemeral nodes at once.
   *
   * @returns When the connection is closed.
   */
  end(reason: string): Promise<void> {
    const socket = this.#attempt?.socket;
    if (this.#endReason === undefined) {
      this.#endReason = reason;
      clearTimeout(this.#timer);
      this.#rejectCalls(reason);
      if (this.#confirmed === undefined) socket?.destroy();
      else this.#send(closeRequest(), this.#xid % XID_MAX + 1);
    }
    if (socket === undefined) return Promise.resolve();
    const timer = setTimeout(() => socket.destroy(), CLOSE_MS);
    return new Promise((resolve) =>
      socket.once("close", () => {
        clearTimeout(timer);
        resolve();
      })
    );
  }

  /** Requests of one iteration of the event loop leave together. */
  #send(request: PacketRequest<unknown>, xid: number): void {
    const socket = this.#confirmed;
    if (socket === undefined) return;
    if (socket.writableCorked === 0) {
      socket.cork();
      nextTick(() => socket.uncork());
    }
    socket.write(request.toBuffer(xid));
  }

  #after(ms: number, run: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(run, ms);
  }

  #dialLater(): void {
    const round = Math.floor(this.#dials++ / this.#members.count);
    const pauseMs = backoffMs(round, DIAL_PAUSE_MIN_MS, DIAL_PAUSE_MAX_MS);
    this.#after(round === 0 ? 0 : pauseMs * (0.5 + Math.random() / 2), () => this.#dial());
  }

  /**
   * Attempts are short at first, because a leader has little time to find a working member, and a starting member can accept a
   * connection that it never serves. The timeout doubles with each round of timeouts, so that a slow ensemble can be joined.
   */
  #attemptTimeoutMs(): number {
    const { count } = this.#members;
    const leastMs = this.#options.security?.tls === undefined ? HANDSHAKE_MIN_MS : HANDSHAKE_MAX_MS;
    const quickMs = Math.max(leastMs, Math.min(HANDSHAKE_MAX_MS, this.sessionMs * HANDSHAKE_PART));
    const grownMs = quickMs * 2 ** Math.floor(this.#timeouts / count);
    return Math.ceil(Math.max(quickMs, Math.min(grownMs, this.sessionMs / count)));
  }

  /** Starts an attempt. Its timeout covers the name lookup, the connection and the handshake. */
  #dial(): void {
    const { server, address } = this.#members.next();
    const attempt: Attempt = this.#attempt = { member: formatServer(server) };
    const timeoutMs = this.#attemptTimeoutMs();
    this.#after(timeoutMs, () => {
      this.#timeouts++;
      const subject = attempt.socket === undefined ? "The name lookup" : "The server";
      this.#drop(attempt, `${subject} did not respond within ${timeoutMs} ms`);
    });
    address.then((found) => {
      if (this.#attempt !== attempt || this.#endReason !== undefined) return;
      if (found.host !== server.host) attempt.member += ` (${formatServer(found)})`;
      this.#connect(attempt, server.host, found);
    }).catch((error) => this.#drop(attempt, messageOf(error)));
  }

  /** @param name The configured host, which the server's certificate must name. */
  #connect(attempt: Attempt, name: string, address: ZkServer): void {
    const files = this.#options.security?.tls?.();
    const tcp = attempt.socket = net.connect(address).setNoDelay();
    tcp.on("error", (error) => this.#drop(attempt, messageOf(error)));
    tcp.once("connect", () => {
      if (files === undefined) return this.#greet(attempt, tcp);
      const encrypted = startTls(tcp, tlsOptions(name, address, files));
      if (encrypted === undefined) return;
      attempt.socket = encrypted.on("error", (error) => this.#drop(attempt, messageOf(error)));
      encrypted.once("close", () => this.#drop(attempt, CLOSED));
      encrypted.once("secureConnect", () => this.#greet(attempt, encrypted));
    });
  }

  /** Sends the session handshake on an established connection, and reads what follows. */
  #greet(attempt: Attempt, socket: net.Socket): void {
    socket.write(handshakePacket(this.#ticket, this.#zxid));
    let rest: Buffer = NO_BYTES;
    socket.on("data", (chunk: Buffer) => {
      try {
        rest = this.#receive(socket, rest.length === 0 ? chunk : Buffer.concat([rest, chunk]));
      } catch (error) {
        const reason = `ZooKeeper sent an invalid response: ${messageOf(error)}`;
        if (this.#confirmed === socket) this.#fail(reason);
        this.#drop(attempt, reason);
      }
    });
    socket.once("end", () => this.#drop(attempt, CLOSED));
    socket.once("close", () => this.#drop(attempt, CLOSED));
  }

  /** Handles the complete packets. @returns The beginning of the next one. */
  #receive(socket: net.Socket, bytes: Buffer): Buffer {
    while (bytes.length >= 4 && !socket.destroyed && this.#endReason === undefined) {
      const end = 4 + bytes.readInt32BE(0);
      const isTooLarge = this.#confirmed === undefined && end > HANDSHAKE_BYTES_MAX;
      if (end < RESPONSE_HEAD || isTooLarge) throw new Error(`a packet of ${end} bytes`);
      if (bytes.length < end) break;
      const packet = bytes.subarray(0, end);
      if (this.#confirmed === undefined) this.#onHandshake(socket, readHandshake(packet));
      else this.#onResponse(packet);
      bytes = bytes.subarray(end);
    }
    return bytes;
  }

  #onHandshake(socket: net.Socket, ticket: SessionTicket): void {
    if (ticket.timeoutMs <= 0) return this.#fail("The ZooKeeper session has expired");
    const { security, onConnected } = this.#options;
    const isResumed = this.#ticket.id !== 0n;
    const { member } = this.#attempt!;
    [this.#ticket, this.#confirmed] = [ticket, socket];
    this.#timeouts = 0;
    if (security?.credentials) this.#send(authRequest(security.credentials), AUTH_XID);
    for (const { request, xid } of this.#calls.values()) this.#send(request, xid);
    this.#pingLater();
    if (isResumed) { for (const path of [...this.#watches.keys()]) this.#notify(path); }
    onConnected(member);
  }

  #pingLater(): void {
    this.#after(this.sessionMs * PING_PART, () => {
      this.#send(pingRequest(), PING_XID);
      this.#pingLater();
    });
  }

  #onResponse(packet: Buffer): void {
    const xid = packet.readInt32BE(4);
    const error = packet.readInt32BE(RESPONSE_HEAD - 4);
    if (xid === NOTIFICATION_XID) return this.#notify(watchedPath(packet));
    if (xid === AUTH_XID && error !== 0) return this.#fail("ZooKeeper refused the credentials");
    if (xid !== AUTH_XID) this.#dials = 0;
    if (xid < 0) return;
    const call = this.#calls.get(xid);
    if (call === undefined) throw new Error(`there is no request ${xid}`);
    this.#options.onHeard?.();
    const zxid = packet.readBigInt64BE(8);
    if (zxid > this.#zxid) this.#zxid = zxid;
    if (error === 0) call.resolve(call.request.read(packet));
    else call.reject(errorOf(error));
    this.#calls.delete(xid);
  }

  #notify(path: string): void {
    const watches = this.#watches.get(path) ?? [];
    this.#watches.delete(path);
    for (const onChange of watches) onChange();
  }

  /** Ends an attempt or its connection, reports the first cause, and continues with the next member. */
  #drop(attempt: Attempt, reason: string): void {
    if (this.#attempt !== attempt) return;
    const wasConnected = this.#confirmed !== undefined;
    this.#attempt = this.#confirmed = undefined;
    attempt.socket?.destroy();
    if (this.#endReason !== undefined) return;
    this.#dialLater();
    if (!wasConnected) return this.#options.onDialFailed?.(attempt.member, reason);
    this.#rejectCalls("The connection to ZooKeeper was lost");
    this.#options.onDisconnected(attempt.member, reason);
  }

  #rejectCalls(reason: string): void {
    for (const { reject } of this.#calls.values()) reject(new CoordinatorError("unknown", reason));
    this.#calls.clear();
  }

  #fail(reason: string): void {
    if (this.#endReason !== undefined) return;
    void this.end(reason);
    this.#options.onEnd(reason);
  }
}

function tlsOptions(name: string, { host }: ZkServer, { ca, cert, key }: ZkTls): TlsOptions {
  const expected = net.isIP(name) === 0 ? { servername: name } : {};
  return { host, ...expected, ca, ...cert === "" ? {} : { cert, key } };
}
