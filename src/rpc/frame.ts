// Frames: the unit in which bytes travel, as one parser and one writer.
// Small frames that leave together are the operations of one batch, and share its checksum.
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

/** The magic and the checksum. An operation of a batch is a frame without them. */
const PREFIX_BYTES = 8;
const OPERATION_HEADER_BYTES = HEADER_BYTES - PREFIX_BYTES;
/** The largest batch that is sent. A receiver can start on it only when all of it has arrived. */
const BATCH_BYTES_MAX = 16 * 1024;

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
  /** A list of frames of the other kinds, each without its magic and checksum. */
  BATCH: 11,
} as const;

/** Bits of `flags`. A receiver refuses those that it does not know, so a sender has asked before (hello.ts). */
const FrameFlag = {
  /** Of a call: the trace that it belongs to stands before its body (trace_context.ts). */
  TRACED: 1,
} as const;

/**
 * Cuts a stream into frames, and a batch into its operations. Their fields are properties, and hold until the next call. The
 * caller may pause between two operations, which bounds the responses that a batch produces at once.
 */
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
  /** The operations of the current batch that have not been delivered are `#batch[#batchAt .. #batchEnd)`. */
  #batch: Uint8Array = EMPTY;
  #batchAt = 0;
  #batchEnd = 0;

  /** @param frameBytesMax See the property. */
  constructor(frameBytesMax: number) {
    super(HEADER_BYTES);
    this.frameBytesMax = frameBytesMax;
  }

  override next(): Parsed {
    return this.#batchAt < this.#batchEnd ? this.#nextOperation() : super.next();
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
    const fault = headerFault(bytes, at + PREFIX_BYTES, FrameKind.BATCH);
    if (fault !== undefined) return this.break(fault);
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
    if (bytes[at + PREFIX_BYTES] !== FrameKind.BATCH) {
      return this.#read(bytes, at + PREFIX_BYTES, end);
    }
    this.#batch = bytes;
    this.#batchAt = at + HEADER_BYTES;
    this.#batchEnd = end;
    return this.#nextOperation();
  }

  #nextOperation(): Parsed {
    const bytes = this.#batch;
    const at = this.#batchAt;
    const bodyAt = at + OPERATION_HEADER_BYTES;
    const end = bodyAt > this.#batchEnd ? bodyAt : bodyAt + getU32LE(bytes, at + 12);
    const fault = end > this.#batchEnd
      ? "An operation of a batch is truncated"
      : headerFault(bytes, at, FrameKind.REQUEST_BY);
    this.#batchAt = fault === undefined ? end : this.#batchEnd;
    if (this.#batchAt === this.#batchEnd) this.#batch = EMPTY;
    if (fault === undefined) return this.#read(bytes, at, end);
    this.break(fault);
    return "broken";
  }

  /** @param at The position of the kind. */
  #read(bytes: Uint8Array, at: number, end: number): Parsed {
    this.kind = bytes[at]!;
    this.code = bytes[at + 2]! | (bytes[at + 3]! << 8);
    this.id = getU32LE(bytes, at + 4);
    this.word = getU32LE(bytes, at + 8);
    const isTraced = bytes[at + 1] === FrameFlag.TRACED;
    const bodyAt = at + OPERATION_HEADER_BYTES + (isTraced ? TRACE_BYTES : 0);
    this.trace = isTraced ? bytes.subarray(bodyAt - TRACE_BYTES, bodyAt) : undefined;
    this.body = bytes.subarray(bodyAt, end);
    return "frame";
  }
}

/** What is wrong with the header whose kind is at `at`, if anything. */
function headerFault(bytes: Uint8Array, at: number, kindMax: number): string | undefined {
  const kind = bytes[at]!;
  if (kind === 0 || kind > kindMax) return `Unknown frame kind ${kind}`;
  const flags = bytes[at + 1]!;
  if (flags === 0) return undefined;
  if (flags !== FrameFlag.TRACED || !isRequest(kind)) return `Unknown frame flags ${flags}`;
  const hasTrace = getU32LE(bytes, at + 12) >= TRACE_BYTES;
  return hasTrace ? undefined : "The frame's trace context is missing";
}

/** Collects frames in one growing buffer, so that many of them leave in one socket write. */
export class FrameWriter {
  readonly out: OutBuffer;
  /** Set once the peer has announced that it reads batches. {@link endBatch} must then precede every `out.take()`. */
  writesBatches = false;
  /** The position of the open batch in the buffer, or -1. */
  #batchAt = -1;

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
    assert(code >= 0 && code <= 0xffff, "Frame code out of range", { code });
    const { out } = this;
    const length = (trace === undefined ? 0 : TRACE_BYTES) + body.length;
    const size = OPERATION_HEADER_BYTES + length;
    const isBatched = this.writesBatches && isOperation(kind) &&
      HEADER_BYTES + size <= BATCH_BYTES_MAX;
    if (!isBatched || out.end - this.#batchAt + size > BATCH_BYTES_MAX) this.endBatch();
    const start = out.end;
    const at = start + (!isBatched ? PREFIX_BYTES : this.#batchAt < 0 ? HEADER_BYTES : 0);
    out.reserve(at + size - start);
    const { bytes } = out;
    putHeader(bytes, at, kind, code, id, word, length);
    if (trace !== undefined) {
      bytes[at + 1] = FrameFlag.TRACED;
      bytes.set(trace, at + OPERATION_HEADER_BYTES);
    }
    out.end = at + size;
    bytes.set(body, out.end - body.length);
    if (!isBatched) this.#putPrefix(start);
    else if (this.#batchAt < 0) this.#batchAt = start;
  }

  /** Completes the open batch, if there is one. */
  endBatch(): void {
    const at = this.#batchAt;
    if (at < 0) return;
    this.#batchAt = -1;
    const { bytes, end } = this.out;
    putHeader(bytes, at + PREFIX_BYTES, FrameKind.BATCH, 0, 0, 0, end - at - HEADER_BYTES);
    this.#putPrefix(at);
  }

  /** Completes the last frame in the buffer, which starts at `at`. */
  #putPrefix(at: number): void {
    const { bytes, end } = this.out;
    putU32LE(bytes, at, MAGIC);
    putU32LE(bytes, at + 4, crc32(bytes.subarray(at + PREFIX_BYTES, end)));
  }
}

function putHeader(
  bytes: Uint8Array,
  at: number,
  kind: number,
  code: number,
  id: number,
  word: number,
  length: number,
): void {
  putU32LE(bytes, at, kind | (code << 16));
  putU32LE(bytes, at + 4, id);
  putU32LE(bytes, at + 8, word);
  putU32LE(bytes, at + 12, length);
}

/** Whether a frame of this kind is sent in batches. The others control the connection. */
function isOperation(kind: number): boolean {
  return kind >= FrameKind.REQUEST && kind <= FrameKind.ERROR;
}

/** Whether a frame of this kind is a call. */
function isRequest(kind: number): boolean {
  return kind === FrameKind.REQUEST || kind === FrameKind.REQUEST_BY;
}

/** Part of the error when TLS bytes arrive on a plaintext connection. */
export const TLS_MISMATCH = "one end uses TLS, the other does not";
