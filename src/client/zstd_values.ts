// Values compressed by the client, as the original's Java client stores them: each value is one zstd frame. Invariants: only
// a value that is exactly one whole frame is unpacked, any other is handed out as it is stored, because a table may hold
// both; what is unpacked is bounded, because a stored value of 1 MiB can stand for 32 GiB. docs/reference/client-behavior.md, "Compression".

import * as zlib from "node:zlib";
import { assert } from "../base/assert.ts";
import { Err, StoreError } from "../base/errors.ts";
import type { Check, Data } from "./options.ts";
import { bytesOf } from "./options.ts";

/** What the runtime has, or not: Node.js from 22.15 on, Deno from 2.7 on. */
interface Zstd {
  zstdCompressSync(
    bytes: Uint8Array,
    options: { pledgedSrcSize: number; chunkSize: number },
  ): Uint8Array;
  zstdDecompressSync(
    bytes: Uint8Array,
    options: { maxOutputLength: number; chunkSize: number },
  ): Uint8Array;
}

/** Most bytes that the values of one answer may unpack to, and that a value may have when it is written. */
const UNPACKED_BYTES_MAX = 128 * 1024 * 1024;

/** Checks that do not look at the value. */
const BLIND_CHECKS: ReadonlySet<string> = new Set<Check["type"]>([
  "no_check",
  "exist",
  "not_exist",
]);

/** Most bytes unpacked at a time. */
const CHUNK_BYTES_MAX = 1024 * 1024;

const MAGIC = 0xfd2fb528;
/** Bytes of the header's fields by their two bits. */
const DICTIONARY_BYTES = [0, 1, 2, 4] as const;
const SIZE_BYTES = [0, 2, 4, 8] as const;
/** Types of blocks: bytes as they are, one byte again and again, compressed, and none. */
const RLE_BLOCK = 1;
const COMPRESSED_BLOCK = 2;
const RESERVED_BLOCK = 3;
/** Most bytes of a compressed block's content. */
const BLOCK_BYTES_MAX = 128 * 1024;

/** Most bytes behind one whole zstd frame; `undefined` for all other bytes. RFC 8878, §3.1.1. */
function sizeOfFrame(bytes: Uint8Array): number | undefined {
  if (bytes.length < 9) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (view.getUint32(0, true) !== MAGIC) return undefined;
  const head = bytes[4]!;
  const isSingleSegment = (head & 0x20) !== 0;
  const sizeBytes = SIZE_BYTES[head >>> 6]! || (isSingleSegment ? 1 : 0);
  let at = 5 + (isSingleSegment ? 0 : 1) + DICTIONARY_BYTES[head & 3]! + sizeBytes;
  for (let size = 0;;) {
    if (at + 3 > bytes.length) return undefined;
    const block = bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16);
    const [isLast, type, blockSize] = [(block & 1) !== 0, (block >>> 1) & 3, block >>> 3];
    if (type === RESERVED_BLOCK) return undefined;
    size += type === COMPRESSED_BLOCK ? BLOCK_BYTES_MAX : blockSize;
    at += 3 + (type === RLE_BLOCK ? 1 : blockSize);
    if (!isLast) continue;
    const checksumBytes = (head & 0x04) !== 0 ? 4 : 0;
    return at + checksumBytes === bytes.length ? size : undefined;
  }
}

/** Without the methods of Node's Buffer, whose slice() is no copy. */
function plain(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** See the file comment. */
export class ZstdValues {
  readonly #zstd: Zstd;
  readonly #bytesMax: number;

  /**
   * @param bytesMax See {@link UNPACKED_BYTES_MAX}.
   * @throws {StoreError} INVALID_ARGUMENT if the runtime has no zstd
   */
  constructor(bytesMax = UNPACKED_BYTES_MAX) {
    this.#bytesMax = bytesMax;
    this.#zstd = zlib as unknown as Zstd;
    try {
      // Some versions have the functions, and nothing behind them.
      this.pack("");
    } catch (cause) {
      throw new StoreError(
        Err.INVALID_ARGUMENT,
        "This runtime does not support zstd: compression requires Node.js 22.15, Deno 2.7 or newer",
        { cause },
      );
    }
  }

  /** The stored form of a value. @throws {StoreError} */
  pack(value: Data): Uint8Array {
    const bytes = bytesOf("value", value);
    if (bytes.length > this.#bytesMax) {
      const text = `The value has ${bytes.length} bytes, at most ${this.#bytesMax} are allowed`;
      throw new StoreError(Err.INVALID_DATA, text);
    }
    // With the size in its head Java reads the value in one go. Room for all of it: Deno 2.9.6 ends a frame that does not
    // fit into one chunk with a second, empty one.
    const chunkSize = bytes.length + (bytes.length >>> 8) + 512;
    const packed = this.#zstd.zstdCompressSync(bytes, { pledgedSrcSize: bytes.length, chunkSize });
    assert(sizeOfFrame(packed) !== undefined, "A value must become one zstd frame");
    return plain(packed);
  }

  /** The value behind its stored form. @throws {StoreError} INVALID_DATA if it is broken, or larger than `bytesMax` */
  unpack(stored: Uint8Array, bytesMax = this.#bytesMax): Uint8Array {
    const size = sizeOfFrame(stored);
    if (size === undefined) return stored;
    try {
      // The runtime refuses 0, and takes 64 bytes at least at a time. In one chunk it is five times faster.
      const maxOutputLength = Math.max(1, bytesMax);
      const chunkSize = Math.min(Math.max(64, size), CHUNK_BYTES_MAX);
      return plain(this.#zstd.zstdDecompressSync(stored, { maxOutputLength, chunkSize }));
    } catch (cause) {
      const isTooLarge = (cause as { code?: unknown }).code === "ERR_BUFFER_TOO_LARGE";
      const text = isTooLarge
        ? `The values of a response decompress to more than ${this.#bytesMax} bytes: read fewer ` +
          "at once"
        : "A value looks compressed but cannot be decompressed: read it without compression";
      throw new StoreError(Err.INVALID_DATA, text, { cause });
    }
  }

  /** Rows of one answer with their values. @throws {StoreError} */
  unpackRows<R extends { readonly value: Uint8Array }>(rows: readonly R[]): R[] {
    let left = this.#bytesMax;
    return rows.map((row) => {
      const value = this.unpack(row.value, left);
      left -= value.length;
      return value === row.value ? row : { ...row, value };
    });
  }

  /** Refuses conditions on what is compressed. @throws {StoreError} INVALID_ARGUMENT */
  checkCheck({ type }: Check): void {
    if (BLIND_CHECKS.has(type)) return;
    const text = `The check "${type}" compares stored values, which are compressed: only ` +
      `${[...BLIND_CHECKS].join(", ")} work with compression`;
    throw new StoreError(Err.INVALID_ARGUMENT, text);
  }
}
