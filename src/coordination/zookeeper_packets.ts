// ZooKeeper's client protocol as bytes: the handshake, and each request with the parser of its response. The format is that of
// ZooKeeper's own zookeeper.jute: numbers are big-endian, and strings and bytes are preceded by their length.

import { Buffer } from "node:buffer";
import type { StoredNode, StoreOp } from "./coordinator.ts";

const CREATE = 1;
const DELETE = 2;
const EXISTS = 3;
const GET_DATA = 4;
const SET_DATA = 5;
const GET_ACL = 6;
const GET_CHILDREN = 8;
const PING = 11;
const CHECK = 13;
const MULTI = 14;
const MULTI_READ = 22;
const AUTH = 100;
const CLOSE_SESSION = -11;
const END = -1;
const ANY_VERSION = -1;
/** Flags of a new node. */
const PERSISTENT = 0;
const EPHEMERAL_SEQUENTIAL = 3;
/** The code of an error. */
const NO_NODE = -101;

const ANYBODY = { scheme: "world", id: "anyone" };
/** Stands for the identities with which the session has authenticated. */
const CREATOR = { scheme: "auth", id: "" };
const ALL_RIGHTS = 31;
/** The size of an ACL with one entry, at most. */
const ACL_BYTES = 16 + ANYBODY.scheme.length + ANYBODY.id.length;
/** Of what is told about a node: its version stands behind four numbers of 8 bytes. */
const STAT_BYTES = 68;
const VERSION_AT = 32;
/** Length and number of the request, its type; of a response: length, number, newest change, error. */
const REQUEST_HEAD = 12;
export const RESPONSE_HEAD = 20;
const MULTI_HEAD = 9;

/** A request and the parser of its response. */
export interface PacketRequest<T> {
  /** The whole packet, with the number that its response repeats. */
  toBuffer(xid: number): Buffer;
  /** @param response The whole packet, of a request that succeeded. */
  read(response: Buffer): T;
}

/** What identifies a session to any server of the ensemble. */
export interface SessionTicket {
  readonly id: bigint;
  readonly password: Uint8Array;
  /** The timeout that is requested or was granted. A server grants 0 to an expired session. */
  readonly timeoutMs: number;
}

/** What became of a change of a group: the node's version afterwards, or an error's code. */
export interface ChangeOutcome {
  readonly version: number;
  readonly error: number;
}

class Writer {
  readonly #bytes: Buffer;
  #at = REQUEST_HEAD;

  constructor(size: number) {
    this.#bytes = Buffer.allocUnsafe(REQUEST_HEAD + size);
  }

  int(value: number): this {
    this.#at = this.#bytes.writeInt32BE(value, this.#at);
    return this;
  }

  bool(value: boolean): this {
    this.#at = this.#bytes.writeUInt8(value ? 1 : 0, this.#at);
    return this;
  }

  /** Begins an operation of a group. */
  head(type: number): this {
    return this.int(type).bool(false).int(END);
  }

  /** Ends a group. */
  end(): this {
    return this.int(END).bool(true).int(END);
  }

  text(value: string): this {
    const length = this.#bytes.write(value, this.#at + 4);
    this.int(length);
    this.#at += length;
    return this;
  }

  bytes(value: Uint8Array): this {
    this.int(value.length);
    this.#bytes.set(value, this.#at);
    this.#at += value.length;
    return this;
  }

  /** An ACL that gives all permissions to the creator, or to everybody. */
  acl(isPrivate: boolean): this {
    const { scheme, id } = isPrivate ? CREATOR : ANYBODY;
    return this.int(1).int(ALL_RIGHTS).text(scheme).text(id);
  }

  /** The request; what it was given room for and does not need is left out. */
  request<T>(type: number, read: (response: Buffer) => T): PacketRequest<T> {
    const packet = this.#bytes.subarray(0, this.#at);
    const toBuffer = (xid: number) => {
      packet.writeInt32BE(packet.length - 4, 0);
      packet.writeInt32BE(xid, 4);
      packet.writeInt32BE(type, 8);
      return packet;
    };
    return { toBuffer, read };
  }
}

/** Begins a request with a path, followed by up to `size` bytes. */
function withPath(path: string, size: number): Writer {
  return new Writer(4 + Buffer.byteLength(path) + size).text(path);
}

/** Reads consecutive fields of a response. */
class Reader {
  readonly #response: Buffer;
  #at = RESPONSE_HEAD;

  constructor(response: Buffer) {
    this.#response = response;
  }

  int(): number {
    return this.#response.readInt32BE((this.#at += 4) - 4);
  }

  text(): string {
    const length = Math.max(0, this.int());
    return this.#response.toString("utf8", this.#at, this.#at += length);
  }

  list<T>(read: (reader: this) => T): T[] {
    const items: T[] = [];
    for (let left = this.int(); left > 0; left--) items.push(read(this));
    return items;
  }
}

/** The first packet of a connection. @param zxid The newest change that the session has seen. */
export function handshakePacket({ id, password, timeoutMs }: SessionTicket, zxid: bigint): Buffer {
  // The protocol version at byte 4 and the final read-only flag are both 0.
  const packet = Buffer.alloc(33 + password.length);
  packet.writeInt32BE(packet.length - 4, 0);
  packet.writeBigInt64BE(zxid, 8);
  packet.writeInt32BE(timeoutMs, 16);
  packet.writeBigInt64BE(id, 20);
  packet.writeInt32BE(password.length, 28);
  packet.set(password, 32);
  return packet;
}

/** Reads the response to {@link handshakePacket}. */
export function readHandshake(response: Buffer): SessionTicket {
  const password = new Uint8Array(response.subarray(24, 24 + response.readInt32BE(20)));
  return { id: response.readBigInt64BE(12), password, timeoutMs: response.readInt32BE(8) };
}

/** The path in the notification of a watch, which follows the event type and the session state. */
export function watchedPath(notification: Buffer): string {
  const reader = new Reader(notification);
  reader.int();
  reader.int();
  return reader.text();
}

/** Authenticates the connection. @param credentials USER:PASSWORD */
export function authRequest(credentials: string): PacketRequest<void> {
  return new Writer(18 + Buffer.byteLength(credentials)).int(0).text("digest").text(credentials)
    .request(AUTH, () => {});
}

/** Keeps the session alive. */
export function pingRequest(): PacketRequest<void> {
  return new Writer(0).request(PING, () => {});
}

/** Ends the session; the server then closes the connection. */
export function closeRequest(): PacketRequest<void> {
  return new Writer(0).request(CLOSE_SESSION, () => {});
}

/** Creates a node and returns its path. An ephemeral one gets a sequence number appended. */
export function createRequest(
  path: string,
  value: Uint8Array,
  { isEphemeral, isPrivate }: { readonly isEphemeral: boolean; readonly isPrivate: boolean },
): PacketRequest<string> {
  return withPath(path, 8 + value.length + ACL_BYTES).bytes(value).acl(isPrivate)
    .int(isEphemeral ? EPHEMERAL_SEQUENTIAL : PERSISTENT)
    .request(CREATE, (response) => new Reader(response).text());
}

/** Changes a node, whatever its version. */
export function setRequest(path: string, value: Uint8Array): PacketRequest<void> {
  return withPath(path, 8 + value.length).bytes(value).int(ANY_VERSION).request(SET_DATA, () => {});
}

/** Deletes a node, whatever its version. */
export function deleteRequest(path: string): PacketRequest<void> {
  return withPath(path, 4).int(ANY_VERSION).request(DELETE, () => {});
}

/** Succeeds if the node exists. The watch is set in either case. */
export function existsRequest(path: string, isWatched: boolean): PacketRequest<true> {
  return withPath(path, 1).bool(isWatched).request(EXISTS, () => true);
}

/** Reads the names of a node's children. */
export function childrenRequest(path: string): PacketRequest<string[]> {
  return withPath(path, 1).bool(false)
    .request(GET_CHILDREN, (response) => new Reader(response).list((names) => names.text()));
}

/** Reads whether a node's ACL has an entry for everybody. */
export function isPublicRequest(path: string): PacketRequest<boolean> {
  return withPath(path, 0).request(GET_ACL, (response) =>
    new Reader(response)
      .list((entry) => ({ permissions: entry.int(), scheme: entry.text(), id: entry.text() }))
      .some(({ scheme }) => scheme === ANYBODY.scheme));
}

/** Reads a node. */
export function getRequest(path: string): PacketRequest<StoredNode> {
  return withPath(path, 1).bool(false)
    .request(GET_DATA, (response) => nodeAt(path, response, RESPONSE_HEAD).node);
}

function nodeAt(path: string, response: Buffer, at: number): { node: StoredNode; end: number } {
  // An empty value may come as none.
  const length = Math.max(0, response.readInt32BE(at));
  const stat = at + 4 + length;
  const version = response.readInt32BE(stat + VERSION_AT);
  // A copy: the response is a view of what a socket delivered.
  const value = new Uint8Array(response.subarray(at + 4, stat));
  return { node: { path, value, version }, end: stat + STAT_BYTES };
}

/** Reads many nodes; absent ones are `undefined`. Since ZooKeeper 3.6. */
export function multiReadRequest(
  paths: readonly string[],
): PacketRequest<(StoredNode | undefined)[]> {
  const size = paths.reduce((sum, path) => sum + Buffer.byteLength(path) + MULTI_HEAD + 5, 0);
  const writer = new Writer(size + MULTI_HEAD);
  for (const path of paths) writer.head(GET_DATA).text(path).bool(false);
  return writer.end().request(MULTI_READ, (response) => {
    let at = RESPONSE_HEAD;
    return paths.map((path) => {
      const type = response.readInt32BE(at);
      at += MULTI_HEAD;
      if (type === END) {
        at += 4;
        if (response.readInt32BE(at - 4) === NO_NODE) return undefined;
        throw new Error(`Reading "${path}" failed with ${response.readInt32BE(at - 4)}`);
      }
      const { node, end } = nodeAt(path, response, at);
      at = end;
      return node;
    });
  });
}

/** Room that a change takes in its group, at most. */
export function sizeOf(op: StoreOp): number {
  const bytes = Buffer.byteLength(op.path) + ("value" in op ? op.value.length : 0);
  return bytes + MULTI_HEAD + 16 + ACL_BYTES;
}

/** Changes all nodes or none. @param isPrivate Only the creator may access new nodes. */
export function multiRequest(
  ops: readonly StoreOp[],
  isPrivate = false,
): PacketRequest<ChangeOutcome[]> {
  const size = ops.reduce((sum, op) => sum + sizeOf(op), MULTI_HEAD);
  const writer = new Writer(size);
  for (const op of ops) {
    writer.head(typeOf(op)).text(op.path);
    if ("value" in op) writer.bytes(op.value);
    if (op.op !== "create") writer.int(op.version);
    else writer.acl(isPrivate).int(PERSISTENT);
  }
  return writer.end().request(MULTI, (response) => outcomesOf(ops, response));
}

function typeOf({ op }: StoreOp): number {
  return { create: CREATE, delete: DELETE, set: SET_DATA, check: CHECK }[op];
}

function outcomesOf(ops: readonly StoreOp[], response: Buffer): ChangeOutcome[] {
  let at = RESPONSE_HEAD;
  return ops.map((op) => {
    const type = response.readInt32BE(at);
    at += MULTI_HEAD;
    switch (type) {
      case CREATE:
        at += 4 + response.readInt32BE(at);
        return { version: 0, error: 0 };
      case SET_DATA:
        at += STAT_BYTES;
        return { version: response.readInt32BE(at - STAT_BYTES + VERSION_AT), error: 0 };
      case DELETE:
        return { version: -1, error: 0 };
      case CHECK:
        // It has no result; its version is what was asked for.
        return { version: op.op === "check" ? op.version : -1, error: 0 };
      case END:
        at += 4;
        return { version: -1, error: response.readInt32BE(at - 4) };
      default:
        throw new Error(`The response to a multi request has type ${type}`);
    }
  });
}
