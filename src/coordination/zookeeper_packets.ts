// The two requests that a leader sends by the hundred thousand, as bytes: reading a node, and changing a group of nodes.
// The library builds an object for each field of an answer, and a Buffer for each number of 8 bytes: 60 us of processor time
// to read a node, and as much for each change of a group, where this takes 3. The format is that of ZooKeeper's own
// zookeeper.jute: numbers are big-endian, strings and bytes have their length before them.

import { Buffer } from "node:buffer";
import type { StoredNode, StoreOp } from "./coordinator.ts";

const CREATE = 1;
const DELETE = 2;
const GET_DATA = 4;
const SET_DATA = 5;
const CHECK = 13;
const MULTI = 14;
const MULTI_READ = 22;
const END = -1;
/** The code of an error. */
const NO_NODE = -101;

const ANYBODY = { scheme: "world", id: "anyone" };
/** Stands for the identities with which the session has authenticated. */
const CREATOR = { scheme: "auth", id: "" };
const ALL_RIGHTS = 31;
/** Of what is told about a node: its version stands behind four numbers of 8 bytes. */
const STAT_BYTES = 68;
const VERSION_AT = 32;
/** Length and number of the request, its type; of an answer: length, number, newest change, error. */
const REQUEST_HEAD = 12;
export const ANSWER_HEAD = 20;
const MULTI_HEAD = 9;

/** A request whose answer is read here. */
export interface PacketRequest<T> {
  /** The library gives it its number. */
  readonly header: { readonly type: number; xid: number };
  toBuffer(): Buffer;
  /** @param answer From its length on, and of a request that did not fail. */
  read(answer: Buffer): T;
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

  /** The request; what it was given room for and does not need is left out. */
  request<T>(type: number, read: (answer: Buffer) => T): PacketRequest<T> {
    const packet = this.#bytes.subarray(0, this.#at);
    const header = { type, xid: 0 };
    const toBuffer = () => {
      packet.writeInt32BE(packet.length - 4, 0);
      packet.writeInt32BE(header.xid, 4);
      packet.writeInt32BE(type, 8);
      return packet;
    };
    return { header, toBuffer, read };
  }
}

/** Reads a node. */
export function getRequest(path: string): PacketRequest<StoredNode> {
  return new Writer(Buffer.byteLength(path) + 5).text(path).bool(false)
    .request(GET_DATA, (answer) => nodeAt(path, answer, ANSWER_HEAD).node);
}

function nodeAt(path: string, answer: Buffer, at: number): { node: StoredNode; end: number } {
  // An empty value may come as none.
  const length = Math.max(0, answer.readInt32BE(at));
  const stat = at + 4 + length;
  const version = answer.readInt32BE(stat + VERSION_AT);
  // A copy: the answer is a view of what a socket delivered.
  const value = new Uint8Array(answer.subarray(at + 4, stat));
  return { node: { path, value, version }, end: stat + STAT_BYTES };
}

/** Reads many nodes; absent ones are `undefined`. Since ZooKeeper 3.6. */
export function multiReadRequest(
  paths: readonly string[],
): PacketRequest<(StoredNode | undefined)[]> {
  const size = paths.reduce((sum, path) => sum + Buffer.byteLength(path) + MULTI_HEAD + 5, 0);
  const writer = new Writer(size + MULTI_HEAD);
  for (const path of paths) writer.head(GET_DATA).text(path).bool(false);
  return writer.end().request(MULTI_READ, (answer) => {
    let at = ANSWER_HEAD;
    return paths.map((path) => {
      const type = answer.readInt32BE(at);
      at += MULTI_HEAD;
      if (type === END) {
        at += 4;
        if (answer.readInt32BE(at - 4) === NO_NODE) return undefined;
        throw new Error(`Reading "${path}" failed with ${answer.readInt32BE(at - 4)}`);
      }
      const { node, end } = nodeAt(path, answer, at);
      at = end;
      return node;
    });
  });
}

/** Room that a change takes in its group, at most. */
export function sizeOf(op: StoreOp): number {
  const bytes = Buffer.byteLength(op.path) + ("value" in op ? op.value.length : 0);
  return bytes + MULTI_HEAD + 12 + ANYBODY.scheme.length + ANYBODY.id.length + 20;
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
    else {
      // One entry of who may do what; 0 = neither ephemeral nor numbered.
      const { scheme, id } = isPrivate ? CREATOR : ANYBODY;
      writer.int(1).int(ALL_RIGHTS).text(scheme).text(id).int(0);
    }
  }
  return writer.end().request(MULTI, (answer) => outcomesOf(ops, answer));
}

function typeOf({ op }: StoreOp): number {
  return { create: CREATE, delete: DELETE, set: SET_DATA, check: CHECK }[op];
}

function outcomesOf(ops: readonly StoreOp[], answer: Buffer): ChangeOutcome[] {
  let at = ANSWER_HEAD;
  return ops.map((op) => {
    const type = answer.readInt32BE(at);
    at += MULTI_HEAD;
    switch (type) {
      case CREATE:
        at += 4 + answer.readInt32BE(at);
        return { version: 0, error: 0 };
      case SET_DATA:
        at += STAT_BYTES;
        return { version: answer.readInt32BE(at - STAT_BYTES + VERSION_AT), error: 0 };
      case DELETE:
        return { version: -1, error: 0 };
      case CHECK:
        // It has no answer; its version is what was asked for.
        return { version: op.op === "check" ? op.version : -1, error: 0 };
      case END:
        at += 4;
        return { version: -1, error: answer.readInt32BE(at - 4) };
      default:
        throw new Error(`A group was answered with type ${type}`);
    }
  });
}
