// Frames of the C++ client of Apache Pegasus, and of what is linked with it: a header of 192 bytes that begins with
// "RDSN", the same both ways. It is a struct as it lies in memory, little-endian; the body behind it is Thrift's.
// docs/internals/clients.md, "Thrift frames".

import { toHex, utf8 } from "../base/bytes.ts";
import { getU32LE, putU32LE } from "../base/integers.ts";
import type { Parsed } from "../rpc/cutter.ts";
import { type ThriftWriter, Type } from "./binary.ts";
import { Framing, type Mark, NAME_BYTES_MAX } from "./framing.ts";

/** Where the fields of a header stand. The checksums of header and body are 0 where they are not used. */
const RdsnField = {
  VERSION: 4,
  HEADER_BYTES: 8,
  HEADER_CRC: 12,
  BODY_BYTES: 16,
  BODY_CRC: 20,
  /** Matches answers to requests, 64 bits. */
  ID: 24,
  TRACE: 32,
  /** 48 bytes, ends with a zero. */
  NAME: 40,
  /** The number that a process has for the name, and a hash of its numbers: 0 = go by the name. */
  CODE: 88,
  TABLE: 96,
  PARTITION_INDEX: 100,
  /** 64 bits, see {@link RdsnBit}. */
  CONTEXT: 104,
  /** Packed, 64 bits. */
  FROM: 112,
  TIMEOUT: 120,
  THREAD_HASH: 124,
  PARTITION_HASH: 128,
  /** As the name. */
  ERROR: 136,
  ERROR_CODE: 184,
} as const;

/** Bits of the context that mean something here. */
const RdsnBit = {
  REQUEST: 1,
  /** Four bits: how the body is written. */
  FORMAT: 0x3c0,
  THRIFT_BINARY: 0x40,
  /** The client understands an answer that sends it elsewhere. */
  FORWARD: 0x400,
  BACKUP: 0x800,
} as const;

export const RDSN_HEADER_BYTES = 192;
const MAGIC = 0x4e534452;
/** So much tells the length of a frame. */
const HEAD_BYTES = 20;
const ACK = utf8("_ACK");
const OK = utf8("ERR_OK");
const FORWARD_TO_OTHERS = utf8("ERR_FORWARD_TO_OTHERS");

/** See the file comment. */
export class RdsnFraming extends Framing {
  readonly isCpp = true;
  readonly #from: () => bigint;

  /**
   * @param bytesMax Largest request.
   * @param from This server's packed address.
   */
  constructor(bytesMax: number, from: () => bigint) {
    super(HEAD_BYTES, bytesMax);
    this.#from = from;
  }

  protected override measure(bytes: Uint8Array, at: number, have: number): number {
    if (have < HEAD_BYTES) return 0;
    if (getU32LE(bytes, at) !== MAGIC) {
      return this.break('Not a request: it does not begin with "RDSN"');
    }
    const version = getU32LE(bytes, at + RdsnField.VERSION);
    if (version !== 0) return this.break(`Unknown header version ${version}`);
    const header = getU32LE(bytes, at + RdsnField.HEADER_BYTES);
    if (header !== RDSN_HEADER_BYTES) {
      return this.break(`A header of ${header} bytes, expected ${RDSN_HEADER_BYTES}`);
    }
    return this.bounded(RDSN_HEADER_BYTES + getU32LE(bytes, at + RdsnField.BODY_BYTES));
  }

  protected override deliver(bytes: Uint8Array, at: number, total: number): Parsed {
    const context = getU32LE(bytes, at + RdsnField.CONTEXT);
    if ((context & RdsnBit.REQUEST) === 0) return this.#refuseFrame("It is a response");
    if ((context & RdsnBit.FORMAT) !== RdsnBit.THRIFT_BINARY) {
      return this.#refuseFrame("Its body is not in Thrift's binary protocol");
    }
    const nameAt = at + RdsnField.NAME;
    const nameEnd = bytes.indexOf(0, nameAt);
    if (nameEnd < 0 || nameEnd > nameAt + NAME_BYTES_MAX) {
      return this.#refuseFrame("The function's name is too long");
    }
    this.name = bytes.subarray(nameAt, nameEnd);
    this.tableId = getU32LE(bytes, at + RdsnField.TABLE) | 0;
    this.partitionIndex = getU32LE(bytes, at + RdsnField.PARTITION_INDEX) | 0;
    this.timeoutMs = getU32LE(bytes, at + RdsnField.TIMEOUT) | 0;
    this.isBackup = (context & RdsnBit.BACKUP) !== 0;
    // A copy: a request that is never answered would keep all that came with it.
    this.mark = bytes.slice(at, at + RDSN_HEADER_BYTES);
    this.size = total;
    const from = this.arguments;
    from.bytes = bytes;
    from.at = at + RDSN_HEADER_BYTES;
    from.end = at + total;
    return "frame";
  }

  /** A number of 64 bits, which clients log as 16 digits. */
  override traceIdOf(mark: Mark): string {
    const id = (mark as Uint8Array).slice(RdsnField.TRACE, RdsnField.TRACE + 8).reverse();
    const hex = toHex(id);
    return /^0+$/.test(hex) ? "" : hex.padStart(32, "0");
  }

  #refuseFrame(reason: string): Parsed {
    this.break(`A request cannot be read: ${reason}`);
    return "broken";
  }

  beginAnswer(to: ThriftWriter, _okHead: Uint8Array, mark: Mark): number {
    return this.#begin(to, OK, mark as Uint8Array);
  }

  endAnswer(to: ThriftWriter, at: number): number {
    const { bytes, end } = to.out;
    putU32LE(bytes, at + RdsnField.BODY_BYTES, end - at - RDSN_HEADER_BYTES);
    return end - at;
  }

  refuse(to: ThriftWriter, _name: string, error: string, mark: Mark): void {
    this.#begin(to, utf8(error), mark as Uint8Array);
  }

  forward(to: ThriftWriter, leader: bigint, mark: Mark): boolean {
    const request = mark as Uint8Array;
    if (leader === 0n || (getU32LE(request, RdsnField.CONTEXT) & RdsnBit.FORWARD) === 0) {
      return false;
    }
    const at = this.#begin(to, FORWARD_TO_OTHERS, request);
    to.field(Type.STRUCT, 0);
    to.i64(leader);
    to.stop();
    this.endAnswer(to, at);
    return true;
  }

  /** The header of an answer without a body: that of its request, but for what makes it an answer. */
  #begin(to: ThriftWriter, error: Uint8Array, request: Uint8Array): number {
    const at = to.out.end;
    to.raw(request);
    const { bytes } = to.out;
    const { HEADER_CRC, BODY_BYTES, BODY_CRC, CODE, CONTEXT, ERROR_CODE } = RdsnField;
    for (const field of [HEADER_CRC, BODY_BYTES, BODY_CRC, CODE, CODE + 4]) {
      putU32LE(bytes, at + field, 0);
    }
    const nameAt = at + RdsnField.NAME;
    const ackAt = bytes.indexOf(0, nameAt);
    const nameEnd = nameAt + NAME_BYTES_MAX;
    bytes.set(ACK.subarray(0, nameEnd - ackAt), ackAt);
    bytes.fill(0, Math.min(ackAt + ACK.length, nameEnd), nameEnd + 1);
    bytes[at + CONTEXT]! &= ~RdsnBit.REQUEST;
    const from = this.#from();
    putU32LE(bytes, at + RdsnField.FROM, Number(BigInt.asUintN(32, from)));
    putU32LE(bytes, at + RdsnField.FROM + 4, Number(from >> 32n));
    bytes.fill(0, at + RdsnField.ERROR, at + ERROR_CODE + 8);
    bytes.set(error, at + RdsnField.ERROR);
    return at;
  }
}
