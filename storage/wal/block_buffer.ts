// Records on their way to a log file: encoded as they are queued, into blocks in one reused buffer,
// so that writing a group is one call and queueing copies each payload at most once. A burst goes on in further buffers:
// one that grew with it would copy everything again and again. Writer's half of docs/internals/log-format.md; the reader's is
// log_reader.ts.

import { viewOf } from "../../src/base/bytes.ts";
import { clear } from "../../src/base/arrays.ts";
import { BLOCK_BYTES, blocks, grown } from "../../src/base/block_pool.ts";
import type { FileHandle } from "../../src/base/files.ts";
import {
  BLOCK_HEAD_BYTES,
  putRecord,
  putRecordHead,
  RECORD_HEAD_BYTES,
  recordBytes,
  sealBlock,
} from "./log_format.ts";
import type { LogRecord } from "./log.ts";

const BLOCK_BODY_BYTES_MAX = 1024 * 1024;
/** A buffer that one burst grew beyond this many times its start is given back after the burst. */
const GROWTH_KEPT = 32;
/** The first buffer grows until it holds so much. Less costs memory that is allocated for each burst. */
const GROWN_BYTES_MAX = 4 * 1024 * 1024;
/** Size of the others, unless a single record is larger. */
const FURTHER_BYTES = 1024 * 1024;

/** What a buffer holds. */
interface Filled {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly used: number;
  /** Offsets of its blocks. */
  readonly blocks: readonly number[];
  /** The payload of the last record, if it was not copied into the buffer. */
  readonly tail: Uint8Array | undefined;
}

/** Queue of encoded blocks. */
export class BlockBuffer {
  readonly #startBytes: number;
  /** Those before the current one, in order. */
  readonly #full: Filled[] = [];
  #fullBytes = 0;
  #bytes: Uint8Array;
  #view: DataView;
  /** Offsets of the current buffer's blocks; the last one is still growing. */
  #blocks: number[] = [];
  /** Bytes used of the current buffer. */
  #used = 0;

  /** @param startBytes First capacity; small where thousands of logs have one. */
  constructor(startBytes: number) {
    this.#startBytes = startBytes;
    this.#bytes = new Uint8Array(startBytes);
    this.#view = viewOf(this.#bytes);
  }

  /** Bytes queued, block heads included. */
  get size(): number {
    return this.#fullBytes + this.#used;
  }

  /** Queues a record. Its payload must not change until `clear`. */
  append(record: LogRecord): void {
    const length = recordBytes(record);
    if (length > BLOCK_BODY_BYTES_MAX) return this.#appendLarge(record);
    this.#reserve(length + BLOCK_HEAD_BYTES);
    const blockFrom = this.#blocks.at(-1);
    const fits = blockFrom !== undefined &&
      this.#used - blockFrom - BLOCK_HEAD_BYTES + length <= BLOCK_BODY_BYTES_MAX;
    if (!fits) {
      this.#blocks.push(this.#used);
      this.#used += BLOCK_HEAD_BYTES;
    }
    putRecord(this.#bytes, this.#view, this.#used, record);
    this.#used += length;
  }

  /** A record that fills a block is written from its own memory, because a copy takes as long as the write. */
  #appendLarge(record: LogRecord): void {
    this.#reserve(BLOCK_HEAD_BYTES + RECORD_HEAD_BYTES);
    this.#blocks.push(this.#used);
    putRecordHead(this.#view, this.#used + BLOCK_HEAD_BYTES, record);
    this.#used += BLOCK_HEAD_BYTES + RECORD_HEAD_BYTES;
    this.#nextBuffer(BLOCK_BYTES, record.payload);
  }

  /**
   * Finishes the queued blocks for their place in the log and writes them there; they stay queued until `clear`.
   *
   * @param place Of the first block: where in the file, and its position in the log.
   * @param synced Position up to which the log is on stable storage.
   * @returns Bytes written.
   * @throws {FilesError} What the file says; some of them may have been written then.
   */
  write(
    file: Pick<FileHandle, "write">,
    place: { at: number; position: number },
    synced: number,
  ): number {
    let done = 0;
    const writeOne = ({ bytes, view, used, blocks, tail }: Filled) => {
      for (let i = 0; i < blocks.length; i++) {
        const at = blocks[i]!;
        const length = (blocks[i + 1] ?? used) - at - BLOCK_HEAD_BYTES;
        const block = { length, position: place.position + done + at, synced };
        sealBlock(bytes, view, at, block, i === blocks.length - 1 ? tail : undefined);
      }
      file.write(bytes.subarray(0, used), place.at + done);
      done += used;
      if (tail === undefined) return;
      file.write(tail, place.at + done);
      done += tail.length;
    };
    for (const filled of this.#full) writeOne(filled);
    if (this.#used > 0) writeOne(this.#current());
    return done;
  }

  /** Forgets what was queued. */
  clear(): void {
    if (this.#full.length > 0) this.#keepFirst();
    clear(this.#blocks);
    this.#used = 0;
    if (this.#bytes.length > GROWTH_KEPT * this.#startBytes) this.#resize(this.#startBytes);
  }

  #keepFirst(): void {
    const [first, ...others] = this.#full;
    for (const { bytes } of others) blocks.give(bytes);
    blocks.give(this.#bytes);
    this.#use(first!.bytes);
    this.#full.length = 0;
    this.#fullBytes = 0;
  }

  #current(tail?: Uint8Array): Filled {
    return { bytes: this.#bytes, view: this.#view, used: this.#used, blocks: this.#blocks, tail };
  }

  /** Makes room for so much more in the current buffer, or in a new one. */
  #reserve(bytes: number): void {
    const needed = this.#used + bytes;
    if (needed <= this.#bytes.length) return;
    if (this.#full.length === 0 && this.#used < GROWN_BYTES_MAX) {
      return this.#resize(Math.max(needed, this.#bytes.length * 2));
    }
    this.#nextBuffer(Math.max(bytes, FURTHER_BYTES));
  }

  #nextBuffer(capacity: number, tail?: Uint8Array): void {
    this.#full.push(this.#current(tail));
    this.#fullBytes += this.#used + (tail?.length ?? 0);
    this.#blocks = [];
    this.#used = 0;
    this.#use(blocks.take(capacity));
  }

  #resize(capacity: number): void {
    this.#use(grown(this.#bytes, this.#used, capacity));
  }

  #use(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
  }
}
