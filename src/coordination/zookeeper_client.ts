// One ZooKeeper session with promises: the only file that knows node-zookeeper-client. Invariants: a session
// that ended stays ended; every call settles, at the latest when the session ends; no answer of a server can
// throw into the event loop. It repairs what the library does wrong; each place says so. See docs/internals/meta.md,
// "ZooKeeper".

import { Buffer } from "node:buffer";
import net from "node:net";
import { nextTick } from "node:process";
import tls from "node:tls";
// @ts-types="./zookeeper_library.d.ts"
import library from "node-zookeeper-client";
import type { StoredNode, StoreOp } from "./coordinator.ts";
import type { Acl, Client, ConnectionManager, Exception, Server } from "./zookeeper_library.d.ts";
import {
  ANSWER_HEAD,
  type ChangeOutcome,
  getRequest,
  multiReadRequest,
  multiRequest,
  type PacketRequest,
  sizeOf,
} from "./zookeeper_packets.ts";

/**
 * Why a call failed: a condition did not hold; the store does not accept it (`refused`, nothing changed); or
 * it is not known whether it happened (`lost`).
 */
export type ZkErrorCode =
  | "noNode"
  | "nodeExists"
  | "badVersion"
  | "notEmpty"
  | "refused"
  | "lost";

/** A failed call. */
export class ZkError extends Error {
  override readonly name = "ZkError";
  readonly code: ZkErrorCode;
  /** The operation of a group that failed; -1 if unknown or no group. */
  readonly opIndex: number;

  constructor(code: ZkErrorCode, message: string, opIndex = -1) {
    super(message);
    this.code = code;
    this.opIndex = opIndex;
  }
}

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
export interface ZkClientOptions {
  readonly servers: readonly Server[];
  /** Asked of the store, which may give another one: see {@link ZkClient.sessionMs}. */
  readonly sessionMs: number;
  readonly security?: ZkSecurity | undefined;
  /** The connection stands, for the first time or again. */
  readonly onConnected: () => void;
  readonly onDisconnected: () => void;
  /** An attempt to connect has failed; the next one follows by itself. */
  readonly onDialFailed?: (server: string, reason: string) => void;
  /** A request was answered. */
  readonly onHeard?: () => void;
  /** The session is over; every call fails from now on. Not called after `end`. */
  readonly onEnd: (reason: string) => void;
}

const CODES: Readonly<Record<number, ZkErrorCode>> = {
  [-101]: "noNode",
  [-103]: "badVersion",
  [-110]: "nodeExists",
  [-111]: "notEmpty",
  // Malformed, unsupported, not permitted, below an ephemeral node, bad access list, bad credentials.
  [-5]: "refused",
  [-6]: "refused",
  [-8]: "refused",
  [-102]: "refused",
  [-108]: "refused",
  [-114]: "refused",
  [-115]: "refused",
  [-119]: "refused",
  [-125]: "refused",
  [-127]: "refused",
};

/** Codes of newer servers that the library does not know; it would end the process' session over one. */
const NEWER_CODES: Readonly<Record<number, string>> = {
  [-118]: "the session has moved to another server",
  [-119]: "the server is read-only",
  [-122]: "the request took too long",
  [-125]: "the quota of the root, or of a node above it, is exceeded (listquota, setquota)",
  [-127]: "the server has too much to do",
};

const { create } = library.Exception;
library.Exception.create = (code) => {
  try {
    return create(code);
  } catch {
    const text = NEWER_CODES[code] ?? "an error that is not known here";
    return Object.assign(new Error(`${text} [${code}]`), { code, getCode: () => code });
  }
};

const NO_BYTES = Buffer.alloc(0);
/** The library's number of a connection that is established. */
const CONNECTED = 2;
/** A packet of 1 MiB makes a server drop the connection (jute.maxbuffer). */
const GROUP_BYTES_MAX = 1_000_000;
/** Code of a change that was not tried because another one of its group failed. */
const NOT_TRIED = -2;
/** Pauses between rounds over all servers while none can be reached. */
const DIAL_PAUSE_MIN_MS = 50;
const DIAL_PAUSE_MAX_MS = 1000;
/** A server gets this part of a session's length, within bounds, to connect and confirm the session. */
const HANDSHAKE_PART = 1 / 6;
const HANDSHAKE_MIN_MS = 500;
const HANDSHAKE_MAX_MS = 2000;
/** A server gets so long to confirm the end of a session. */
const CLOSE_MS = 1000;

/** See the file comment. */
export class ZkClient {
  readonly #options: ZkClientOptions;
  readonly #client: Client;
  /** Rejects one call that is under way. */
  readonly #waiting = new Set<(error: ZkError) => void>();
  #endReason: string | undefined;
  #dialTimer: ReturnType<typeof setTimeout> | undefined;
  #handshakeTimer: ReturnType<typeof setTimeout> | undefined;
  #readsGroups = true;
  /** Dials since the last connection. */
  #dials = 0;
  /** Index of the next server to dial. */
  #next: number;

  /** Begins to connect at once, and again whenever the connection breaks, until the session ends. */
  constructor(options: ZkClientOptions) {
    this.#options = options;
    this.#next = Math.floor(Math.random() * options.servers.length);
    const servers = options.servers.map(({ host, port }) => `${host}:${port}`).join(",");
    this.#client = library.createClient(servers, {
      sessionTimeout: options.sessionMs,
      retries: 0,
    });
    this.#repair(this.#client.connectionManager);
    this.#client.on("connected", () => this.#onConnected());
    this.#client.on("disconnected", () => this.#onDisconnected());
    this.#client.on("expired", () => this.#fail("The store ended the session"));
    this.#client.on("authenticationFailed", () => this.#fail("The store refused the credentials"));
    if (this.#isPrivate) {
      this.#client.addAuthInfo("digest", Buffer.from(options.security!.credentials));
    }
    this.#client.connect();
  }

  /** Session timeout the store gave, ms. The store ends the session after so long without a word. */
  get sessionMs(): number {
    return this.#client.getSessionTimeout();
  }

  get #isPrivate(): boolean {
    return Boolean(this.#options.security?.credentials);
  }

  /** Whether the ACL of a node has an entry for everybody. */
  async isPublic(path: string): Promise<boolean> {
    const acl = await this.#call<Acl[]>((done) => this.#client.getACL(path, done));
    return acl.some(({ id }) => id.scheme === "world");
  }

  /** Creates a node; an ephemeral one gets a sequence number appended. @returns Its path. */
  create(path: string, value: Uint8Array, isEphemeral: boolean, isShared = false): Promise<string> {
    const { EPHEMERAL_SEQUENTIAL, PERSISTENT } = library.CreateMode;
    const mode = isEphemeral ? EPHEMERAL_SEQUENTIAL : PERSISTENT;
    const { CREATOR_ALL_ACL, OPEN_ACL_UNSAFE } = library.ACL;
    const acl = this.#isPrivate && !isShared ? CREATOR_ALL_ACL : OPEN_ACL_UNSAFE;
    return this.#call((done) => this.#client.create(path, bufferOf(value), acl, mode, done));
  }

  /** Changes a node, whatever its version. */
  set(path: string, value: Uint8Array): Promise<void> {
    return this.#call<void>((done) =>
      this.#client.setData(path, bufferOf(value), -1, (error) => done(error))
    );
  }

  /** Removes a node, whatever its version. */
  remove(path: string): Promise<void> {
    return this.#call<void>((done) => this.#client.remove(path, -1, done));
  }

  /** The node, or `undefined`. */
  async get(path: string): Promise<StoredNode | undefined> {
    try {
      return await this.#ask(getRequest(path));
    } catch (error) {
      if (error instanceof ZkError && error.code === "noNode") return undefined;
      throw error;
    }
  }

  /** The nodes that exist, in the order of the paths. */
  async getAll(paths: readonly string[]): Promise<(StoredNode | undefined)[]> {
    if (paths.length > 1 && this.#readsGroups) {
      try {
        return await this.#ask(multiReadRequest(paths));
      } catch (error) {
        if (!(error instanceof ZkError) || error.code !== "refused") throw error;
        // ZooKeeper 3.5 does not know this request.
        this.#readsGroups = false;
      }
    }
    return await Promise.all(paths.map((path) => this.get(path)));
  }

  /** Whether the node exists. `onChange` is called at most once, when it is made, changed or removed. */
  exists(path: string, onChange?: () => void): Promise<boolean> {
    return this.#call<boolean>((done) =>
      this.#client.exists(path, onChange, (error, stat) => {
        if (error) done(error);
        else done(null, stat !== null);
      })
    );
  }

  /** Names of the children, sorted; empty if there is no such node. */
  async children(path: string): Promise<string[]> {
    try {
      const names = await this.#call<string[]>((done) => this.#client.getChildren(path, done));
      return names.sort();
    } catch (error) {
      if (error instanceof ZkError && error.code === "noNode") return [];
      throw error;
    }
  }

  /** Applies all operations or none. @returns The version of each node afterwards, -1 for a removed one. */
  async multi(ops: readonly StoreOp[]): Promise<number[]> {
    const size = ops.reduce((sum, op) => sum + sizeOf(op), 0);
    if (size > GROUP_BYTES_MAX) {
      const text = `Cannot write a group of ${size} bytes: ZooKeeper takes ${GROUP_BYTES_MAX}; ` +
        "write less at once";
      throw new ZkError("refused", text);
    }
    const outcomes = await this.#ask(multiRequest(ops, this.#isPrivate));
    const index = outcomes.findIndex(({ error }) => error !== 0 && error !== NOT_TRIED);
    if (index >= 0) throw groupError(outcomes, index);
    return outcomes.map(({ version }) => version);
  }

  /** Drops the connection; the session goes on with the next server that answers. */
  redial(): void {
    this.#client.connectionManager.socket?.destroy();
  }

  /**
   * Ends the session, politely if the connection stands: then the store removes its ephemeral nodes at once.
   *
   * @returns When the connection is closed.
   */
  end(reason: string): Promise<void> {
    const manager = this.#client.connectionManager;
    if (this.#endReason === undefined) {
      this.#endReason = reason;
      clearTimeout(this.#dialTimer);
      clearTimeout(this.#handshakeTimer);
      for (const reject of this.#waiting) reject(new ZkError("lost", reason));
      this.#waiting.clear();
      // The library would dial again after a close that comes while it is connecting.
      manager.connect = () => {};
      if (manager.state === CONNECTED) this.#client.close();
      else manager.socket?.destroy();
    }
    const { socket } = manager;
    if (socket === undefined || socket.closed) return Promise.resolve();
    const timer = setTimeout(() => socket.destroy(), CLOSE_MS);
    return new Promise((resolve) =>
      socket.once("close", () => {
        clearTimeout(timer);
        resolve();
      })
    );
  }

  #call<T>(run: (done: (error?: Error | null, value?: T) => void) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#endReason !== undefined) return reject(new ZkError("lost", this.#endReason));
      this.#waiting.add(reject);
      try {
        run((error, value) => {
          if (!this.#waiting.delete(reject)) return;
          if (error) reject(error instanceof ZkError ? error : zkError(error as Exception));
          else resolve(value as T);
        });
      } catch (error) {
        // The library checks paths and sizes with assertions, before it sends anything.
        this.#waiting.delete(reject);
        reject(new ZkError("refused", `Cannot ask ZooKeeper: ${textOf(error)}`));
      }
    });
  }

  /** Requests of one turn of the event loop leave together. */
  #ask<T>(request: PacketRequest<T>): Promise<T> {
    const { connectionManager } = this.#client;
    const { socket } = connectionManager;
    if (socket?.writableCorked === 0) {
      socket.cork();
      nextTick(() => socket.uncork());
    }
    return this.#call<T>((done) => connectionManager.queue(request, done));
  }

  /** Takes one answer. @returns False if its request was the library's. */
  #answered(manager: ConnectionManager, answer: Buffer): boolean {
    const [asked] = manager.pendingQueue;
    if (asked === undefined || !("read" in asked.request)) return false;
    if (answer.readInt32BE(4) !== asked.request.header.xid) return false;
    manager.pendingQueue.shift();
    // What a server must have seen that is dialed next.
    answer.copy(manager.zxid, 0, 8, 16);
    const code = answer.readInt32BE(ANSWER_HEAD - 4);
    if (code === 0) asked.callback(null, asked.request.read(answer));
    else asked.callback(library.Exception.create(code));
    return true;
  }

  #repair(manager: ConnectionManager): void {
    let rest: Buffer = NO_BYTES;
    // Dialing: growing pauses, and a timer that can be stopped; the library's own cannot, and it knows no TLS.
    manager.findNextServer = () => {
      clearTimeout(this.#handshakeTimer);
      // Half an answer of the last connection would be read as the beginning of the next one's first.
      rest = NO_BYTES;
      const { servers } = this.#options;
      const server = servers[this.#next++ % servers.length]!;
      const round = Math.floor(this.#dials++ / servers.length);
      const pauseMs = Math.min(DIAL_PAUSE_MAX_MS, DIAL_PAUSE_MIN_MS * 2 ** Math.min(round, 10));
      const delayMs = round === 0 ? 0 : pauseMs * (0.5 + Math.random() / 2);
      this.#dialTimer = setTimeout(() => this.#dial(manager, server), delayMs);
    };
    // Parsing: the library throws on error codes and answers it does not know, and copies everything that has arrived
    // behind an answer for each of them; so it gets one at a time.
    const parse = manager.onSocketData;
    manager.onSocketData = (chunk) => {
      rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      try {
        while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
          const end = 4 + rest.readInt32BE(0);
          const answer = rest.subarray(0, end);
          rest = rest.subarray(end);
          // Signs of life of the library, and news of nodes, have negative numbers.
          if (answer.readInt32BE(4) >= 0) this.#options.onHeard?.();
          if (!this.#answered(manager, answer)) parse.call(manager, answer);
        }
      } catch (error) {
        this.#fail(`The store sent what cannot be read: ${textOf(error)}`);
      }
    };
  }

  #dial(manager: ConnectionManager, server: Server): void {
    const { security, onDialFailed } = this.#options;
    const failed = (error: unknown): void => {
      if (manager.state !== CONNECTED) {
        onDialFailed?.(`${server.host}:${server.port}`, textOf(error));
      }
    };
    let socket: net.Socket;
    try {
      socket = security?.tls === undefined
        ? net.connect(server)
        : connectTls(server, security.tls());
    } catch (error) {
      failed(error);
      return manager.onSocketClosed();
    }
    manager.socket = socket.setNoDelay();
    socket.once(
      security?.tls === undefined ? "connect" : "secureConnect",
      () => manager.onSocketConnected(),
    );
    socket.on("data", (chunk: Buffer) => manager.onSocketData(chunk));
    socket.on("drain", () => manager.onSocketDrain());
    socket.on("error", failed);
    socket.once(
      "end",
      () =>
        failed(
          "The server closed the connection: it has no quorum, or it expects other TLS settings",
        ),
    );
    socket.once("close", () => manager.onSocketClosed());
    this.#watchHandshake();
  }

  /** A server that is just starting may accept and never answer; the library would wait for ever. */
  #watchHandshake(): void {
    const limitMs = Math.min(HANDSHAKE_MAX_MS, this.#options.sessionMs * HANDSHAKE_PART);
    const leastMs = this.#options.security?.tls === undefined ? HANDSHAKE_MIN_MS : HANDSHAKE_MAX_MS;
    this.#handshakeTimer = setTimeout(() => this.redial(), Math.max(leastMs, limitMs));
  }

  #onConnected(): void {
    clearTimeout(this.#handshakeTimer);
    this.#dials = 0;
    if (this.#endReason === undefined) this.#options.onConnected();
  }

  #onDisconnected(): void {
    if (this.#endReason === undefined) this.#options.onDisconnected();
  }

  #fail(reason: string): void {
    if (this.#endReason !== undefined) return;
    void this.end(reason);
    this.#options.onEnd(reason);
  }
}

function connectTls({ host, port }: Server, { ca, cert, key }: ZkTls): net.Socket {
  return tls.connect({ host, port, ca, ...cert === "" ? {} : { cert, key } });
}

function bufferOf(value: Uint8Array): Buffer {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** After an expiry the library reports lost connections: both leave the outcome open. */
function zkError(error: Exception): ZkError {
  return new ZkError(CODES[error.code] ?? "lost", `ZooKeeper answered: ${error.message}`);
}

function groupError(outcomes: readonly ChangeOutcome[], index: number): ZkError {
  const { code, message } = zkError(library.Exception.create(outcomes[index]!.error));
  return new ZkError(code, message, index);
}
