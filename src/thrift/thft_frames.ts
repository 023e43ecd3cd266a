// Frames of the Java, Go, Python and Node.js clients of Apache Pegasus: requests that begin with "THFT" in both
// versions of their header, and the answers to them. docs/internals/clients.md, "Thrift frames".

import { getI32BE } from "../base/integers.ts";
import { OutBuffer } from "../base/out_buffer.ts";
import type { Parsed } from "../rpc/cutter.ts";
import { ThriftError, ThriftWriter, Type } from "./binary.ts";
import { Framing, type Mark, NAME_BYTES_MAX } from "./framing.ts";

const MAGIC = 0x54484654;
/** Header of version 0, whose fields stand at fixed places. */
const HEADER_0_BYTES = 48;
/** Before the fields of version 1. */
const HEADER_1_BYTES = 16;
/** All fields of version 1. */
const USUAL_FIELDS_BYTES = 37;
/** So much tells the length of a frame of either version. */
const HEAD_BYTES = 20;
/** How Thrift's messages begin: strict, and a call or one without an answer. */
const CALL = 0x80010001 | 0;
const ONEWAY = 0x80010004 | 0;
const REPLY = 0x80010002 | 0;

/** See the file comment. Its marks are sequence ids. */
export class ThftFraming extends Framing {
  readonly isCpp = false;

  /** @param bytesMax Largest request. */
  constructor(bytesMax: number) {
    super(HEAD_BYTES, bytesMax);
  }

  protected override measure(bytes: Uint8Array, at: number, have: number): number {
    if (have < HEAD_BYTES) return 0;
    if (getI32BE(bytes, at) !== MAGIC) {
      return this.break('Not a request: it does not begin with "THFT"');
    }
    const version = getI32BE(bytes, at + 4);
    if (version !== 0 && version !== 1) return this.break(`Unknown header version ${version}`);
    const second = getI32BE(bytes, at + 8) >>> 0;
    if (version === 0 && second !== HEADER_0_BYTES) {
      return this.break(`A header of ${second} bytes, expected ${HEADER_0_BYTES}`);
    }
    const head = version === 0 ? HEADER_0_BYTES : HEADER_1_BYTES + second;
    const total = head + (getI32BE(bytes, at + (version === 0 ? 16 : 12)) >>> 0);
    // The beginning of a message is in every body, and a stop byte in every header of version 1.
    return this.bounded(Math.max(total, HEAD_BYTES));
  }

  protected override deliver(bytes: Uint8Array, at: number, total: number): Parsed {
    const from = this.arguments;
    from.bytes = bytes;
    from.end = at + total;
    this.size = total;
    try {
      if (getI32BE(bytes, at + 4) === 0) this.#readHeader0(bytes, at);
      else this.#readHeader1(bytes, at);
      const begin = from.i32();
      if (begin !== CALL && begin !== ONEWAY) {
        throw new ThriftError("Not a Thrift call in strict binary encoding");
      }
      this.name = from.blob();
      if (this.name.length > NAME_BYTES_MAX) {
        throw new ThriftError("The function's name is too long");
      }
      this.mark = from.i32();
    } catch (error) {
      if (!(error instanceof ThriftError)) throw error;
      this.break(`A request cannot be read: ${error.message}`);
      return "broken";
    }
    return "frame";
  }

  #readHeader0(bytes: Uint8Array, at: number): void {
    this.tableId = getI32BE(bytes, at + 24);
    this.partitionIndex = getI32BE(bytes, at + 28);
    // This version tells a wrong time, or none.
    this.timeoutMs = 0;
    this.isBackup = false;
    this.arguments.at = at + HEADER_0_BYTES;
  }

  #readHeader1(bytes: Uint8Array, at: number): void {
    const from = this.arguments;
    if (isUsualHeader(bytes, at)) {
      this.tableId = getI32BE(bytes, at + 19);
      this.partitionIndex = getI32BE(bytes, at + 26);
      this.timeoutMs = getI32BE(bytes, at + 33);
      this.isBackup = bytes[at + 51] !== 0;
      from.at = at + HEADER_1_BYTES + USUAL_FIELDS_BYTES;
      return;
    }
    from.at = at + HEADER_1_BYTES;
    this.tableId = this.partitionIndex = this.timeoutMs = 0;
    this.isBackup = false;
    for (let id = from.field(); id >= 0; id = from.field()) {
      if (id === 1 && from.type === Type.I32) this.tableId = from.i32();
      else if (id === 2 && from.type === Type.I32) this.partitionIndex = from.i32();
      else if (id === 3 && from.type === Type.I32) this.timeoutMs = from.i32();
      else if (id === 5 && from.type === Type.BOOL) this.isBackup = from.bool();
      else from.skip(from.type);
    }
    from.at = at + HEADER_1_BYTES + getI32BE(bytes, at + 8);
  }

  beginAnswer(to: ThriftWriter, head: Uint8Array, sequence: Mark): number {
    const at = to.out.end;
    to.i32(0);
    to.raw(head);
    to.i32(sequence as number);
    return at;
  }

  endAnswer(to: ThriftWriter, at: number): number {
    const length = to.out.end - at;
    to.patch(at, length);
    return length;
  }

  refuse(to: ThriftWriter, name: string, error: string, sequence: Mark): void {
    this.endAnswer(to, this.beginAnswer(to, answerHead(name, error), sequence));
  }

  forward(): boolean {
    return false;
  }
}

/**
 * Whether a header of version 1 has all five fields in their order, as the Java client writes them. Read at fixed places
 * they take 70 ns less of the 430 that a get takes in its connection.
 */
function isUsualHeader(bytes: Uint8Array, at: number): boolean {
  return getI32BE(bytes, at + 8) === USUAL_FIELDS_BYTES && i24(bytes, at + 16) === 0x080001 &&
    i24(bytes, at + 23) === 0x080002 && i24(bytes, at + 30) === 0x080003 &&
    i24(bytes, at + 37) === 0x0a0004 && i24(bytes, at + 48) === 0x020005 && bytes[at + 52] === 0;
}

/**
 * What stands between the length of an answer and its sequence id: the same for all answers of a function with this
 * outcome.
 */
export function answerHead(name: string, error: string): Uint8Array {
  const to = new ThriftWriter(new OutBuffer(128));
  to.text(error);
  to.i32(REPLY);
  to.text(`${name}_ACK`);
  return to.out.take();
}

function i24(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
}
