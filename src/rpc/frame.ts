// Frames: the unit in which bytes travel, as one parser and one writer.
// Invariant: a frame leaves the parser only if its magic, kind, flags, length and checksum are
// right.
// The layout is docs/internals/wire-protocol.md, "Frames"; all integers are little-endian.

import { assert } from "../base/assert.ts";
import { EMPTY } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import { getU32LE, putU32LE } from "../base/integers.ts";
import { OutBuffer } from "../base/out_buffer.ts";
import { TRACE_BYTES } from "../observe/trace/trace_context.ts";
import { Cutter, type Parsed } from "./cutter.ts";

/** Size of the header before every body. */
export const HEADER_BYTES = 24;

/** The first four bytes of every frame, "PGS1" read as a little-endian integer. */
export const MAGIC = 0x31534750;

/** What a frame is. The numbers travel; never reused. */
export const FrameKind = {
  /** First frame in both directions: who I am. */
  HELLO: 1,
  /** A call; `word` is the time its caller still waits, in ms. */
  REQUEST: 2,
  /** A message without an answer. */
  ONEWAY: 3,
  /** The answer to the request of the same id. */
  RESPONSE: 4,
  /** The failure of the request of the same id; `word` is the error code, the body a text. */
  ERROR: 5,
  /** Are you there? */
  PING: 6,
  /** I am; `word` is my clock, monotonic ms modulo 2^32. */
  PONG: 7,
  /** I close: `word` 0 after the running calls, otherwise now, with an error code and a text. */
  BYE: 8,
  /** Question and answer about who the dialer is, between the two HELLOs. */
  AUTH: 9,
  /** A REQUEST whose `word` is the time by the receiver's clock when its caller gives up. */
  REQUEST_BY: 10,
} as const;

const KIND_MAX = 10;

/** Bits of `flags`. A receiver refuses those that it does not know, so a sender has asked before (hello.ts). */
const FrameFlag = {
  /** Of a call: the trace that it belongs to stands before its body (trace_context.ts). */
  TRACED: 1,
} as const;

/** Cuts a stream into frames. The fields of a frame are properties, and hold until the next call. */
export class FrameParser extends Cutter {
  kind = 0;
  code = 0;
  id = 0;
  word = 0;
  body: Uint8Array = EMPTY;
  /** Of a traced request. */
  trace: Uint8Array | undefined;
  /** Largest frame accepted, header included, bytes; may be raised between frames. */
  frameBytesMax: number;

  /** @param frameBytesMax See the property. */
  constructor(frameBytesMax: number) {
    super(HEADER_BYTES);
    this.frameBytesMax = frameBytesMax;
  }

  protected override measure(bytes: Uint8Array, at: number, have: number): number {
    if (have < HEADER_BYTES || getU32LE(bytes, at) !== MAGIC) {
      // Byte by byte, so that the first wrong one is enough: no waiting for the rest of a foreign
      // HTTP.
      for (let i = 0; i < 4 && i < have; i++) {
        if (bytes[at + i] !== ((MAGIC >>> (8 * i)) & 0xff)) {
          // Alerts and handshakes of TLS begin with these.
          const hint = i === 0 && (bytes[at] === 21 || bytes[at] === 22) ? `: ${TLS_MISMATCH}` : "";
          return this.break(
            `Not a frame: byte ${i} is ${bytes[at + i]}, expected the magic "PGS1"${hint}`,
          );
        }
      }
      return 0;
    }
    const kind = bytes[at + 8]!;
    if (kind === 0 || kind > KIND_MAX) return this.break(`Unknown frame kind ${kind}`);
    const flags = bytes[at + 9]!;
    if (flags !== 0) {
      const isTraced = flags === FrameFlag.TRACED && isRequest(kind);
      if (!isTraced) return this.break(`Unknown frame flags ${flags}`);
      if (getU32LE(bytes, at + 20) < TRACE_BYTES) {
        return this.break("The frame's trace context is missing");
      }
    }
    const total = HEADER_BYTES + getU32LE(bytes, at + 20);
    if (total > this.frameBytesMax) {
      return this.break(`Frame of ${total} bytes, at most ${this.frameBytesMax} are allowed`);
    }
    return total;
  }

  protected override deliver(bytes: Uint8Array, at: number, total: number): Parsed {
    const end = at + total;
    const sum = crc32(bytes.subarray(at + 8, end));
    if (sum !== getU32LE(bytes, at + 4)) {
      this.break(`Frame checksum is ${getU32LE(bytes, at + 4)}, but its content has ${sum}`);
      return "broken";
    }
    this.kind = bytes[at + 8]!;
    this.code = bytes[at + 10]! | (bytes[at + 11]! << 8);
    this.id = getU32LE(bytes, at + 12);
    this.word = getU32LE(bytes, at + 16);
    const isTraced = bytes[at + 9] === FrameFlag.TRACED;
    const bodyAt = at + HEADER_BYTES + (isTraced ? TRACE_BYTES : 0);
    this.trace = isTraced ? bytes.subarray(at + HEADER_BYTES, bodyAt) : undefined;
    this.body = bytes.subarray(bodyAt, end);
    return "frame";
  }
}

/** Collects frames in one growing buffer, so that many of them leave in one socket write. */
export class FrameWriter {
  readonly out: OutBuffer;

  /** @param startBytes First size of the buffer. */
  constructor(startBytes?: number) {
    this.out = new OutBuffer(startBytes);
  }

  /**
   * Appends one frame. Bounds: `code` 16 bits, `id` and `word` 32 bits, unsigned. The body is
   * copied. `trace`: of a request that belongs to one.
   */
  add(
    kind: number,
    code: number,
    id: number,
    word: number,
    body: Uint8Array,
    trace?: Uint8Array,
  ): void {
    const { out } = this;
    const at = out.end;
    const bodyAt = at + HEADER_BYTES + (trace === undefined ? 0 : TRACE_BYTES);
    const end = bodyAt + body.length;
    assert(code >= 0 && code <= 0xffff, "Frame code out of range", { code });
    out.reserve(end - at);
    const { bytes } = out;
    putU32LE(bytes, at, MAGIC);
    bytes[at + 8] = kind;
    bytes[at + 9] = trace === undefined ? 0 : FrameFlag.TRACED;
    bytes[at + 10] = code & 0xff;
    bytes[at + 11] = code >>> 8;
    putU32LE(bytes, at + 12, id);
    putU32LE(bytes, at + 16, word);
    putU32LE(bytes, at + 20, end - at - HEADER_BYTES);
    if (trace !== undefined) bytes.set(trace, at + HEADER_BYTES);
    bytes.set(body, bodyAt);
    putU32LE(bytes, at + 4, crc32(bytes.subarray(at + 8, end)));
    out.end = end;
  }
}

/** Whether a frame of this kind is a call. */
function isRequest(kind: number): boolean {
  return kind === FrameKind.REQUEST || kind === FrameKind.REQUEST_BY;
}

/** Part of the error when TLS bytes arrive on a plaintext connection. */
export const TLS_MISMATCH = "one end uses TLS, the other does not";
