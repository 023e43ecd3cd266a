// Rows on their way from the files they came in to the partition they belong to: one file for each worker, in blocks of one
// partition each. Invariant: what is held in memory is a block for each partition. A row lies there as
//
//   u32 key length | u32 value length | u32 file | u32 row | f64 version | key | value
//
// in the order of this machine, for no other program reads it.

import type { FileHandle } from "../../../src/base/files.ts";
import { putKey } from "../../../src/schema/key_format.ts";
import { putValue, VALUE_HEADER_BYTES } from "../../../src/schema/value_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";

/** Bytes in front of a row's key. */
export const HEAD_BYTES = 24;
/** Bytes of a key beside its two parts: the length of the first. */
const KEY_HEAD_BYTES = 2;

/** A place in a spill file. */
export interface SpillBlock {
  readonly path: string;
  readonly offset: number;
  readonly length: number;
}

/** What one worker has of one partition. */
export interface SpillPart {
  readonly blocks: readonly SpillBlock[];
  readonly rows: number;
  readonly bytes: number;
}

/** Where a row came from, and which of two counts. */
export interface RowOrigin {
  readonly file: number;
  readonly row: number;
  /** The largest of a key wins, if that was asked for. */
  readonly version: number;
}

interface Buffer {
  bytes: Uint8Array;
  used: number;
  readonly blocks: SpillBlock[];
  rows: number;
  size: number;
}

/** A row as it comes in, with the place it came from. */
export interface SpilledRow extends RowOrigin {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  readonly value: Uint8Array;
  /** As the engine stores it, with the time of its write. */
  readonly expireTs: number;
  readonly timestampUs: number;
}

/** Puts a row at `at`, where there is room. @returns Where it ends */
function putRow(bytes: Uint8Array, at: number, row: SpilledRow): number {
  const view = viewOf(bytes);
  const valueAt = putKey(bytes, at + HEAD_BYTES, row.hashKey, row.sortKey);
  const end = putValue(bytes, valueAt, row.value, row.expireTs, row.timestampUs);
  view.setUint32(at, valueAt - at - HEAD_BYTES, true);
  view.setUint32(at + 4, end - valueAt, true);
  view.setUint32(at + 8, row.file, true);
  view.setUint32(at + 12, row.row, true);
  view.setFloat64(at + 16, row.version, true);
  return end;
}

/** See the file comment. */
export class SpillWriter {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #blockBytes: number;
  readonly #buffers: (Buffer | undefined)[];
  #end = 0;

  constructor(path: string, partitions: number, blockBytes: number) {
    this.#path = path;
    this.#file = diskFiles.open(path, "create");
    this.#blockBytes = blockBytes;
    this.#buffers = new Array<Buffer | undefined>(partitions).fill(undefined);
  }

  add(partition: number, row: SpilledRow): void {
    const { hashKey, sortKey, value } = row;
    const length = HEAD_BYTES + KEY_HEAD_BYTES + hashKey.length + sortKey.length +
      VALUE_HEADER_BYTES + value.length;
    const buffer = this.#buffers[partition] ??= {
      bytes: new Uint8Array(this.#blockBytes),
      used: 0,
      blocks: [],
      rows: 0,
      size: 0,
    };
    if (buffer.used + length > buffer.bytes.length) this.#write(buffer);
    buffer.rows++;
    buffer.size += length;
    if (length <= buffer.bytes.length) {
      buffer.used = putRow(buffer.bytes, buffer.used, row);
      return;
    }
    const alone = { ...buffer, bytes: new Uint8Array(length), used: length };
    putRow(alone.bytes, 0, row);
    this.#write(alone);
  }

  /** Writes what is left. @returns What there is, by partition */
  end(): SpillPart[] {
    const parts = this.#buffers.map((buffer) => {
      if (buffer === undefined) return { blocks: [], rows: 0, bytes: 0 };
      this.#write(buffer);
      return { blocks: buffer.blocks, rows: buffer.rows, bytes: buffer.size };
    });
    this.#file.close();
    return parts;
  }

  #write(buffer: Buffer): void {
    if (buffer.used === 0) return;
    this.#file.write(buffer.bytes.subarray(0, buffer.used), this.#end);
    buffer.blocks.push({ path: this.#path, offset: this.#end, length: buffer.used });
    this.#end += buffer.used;
    buffer.used = 0;
  }
}

const views = new WeakMap<ArrayBufferLike, DataView>();

/** The same view each time. */
function viewOf({ buffer }: Uint8Array): DataView {
  let view = views.get(buffer);
  if (view === undefined) views.set(buffer, view = new DataView(buffer));
  return view;
}

/** Reads blocks one after the other into one piece of memory. */
export function readBlocks(blocks: readonly SpillBlock[]): Uint8Array {
  const bytes = new Uint8Array(blocks.reduce((sum, { length }) => sum + length, 0));
  const files = new Map<string, FileHandle>();
  let at = 0;
  try {
    for (const { path, offset, length } of blocks) {
      const file = files.get(path) ?? diskFiles.open(path, "read");
      files.set(path, file);
      if (file.read(bytes.subarray(at, at + length), offset) < length) {
        throw new Error(`"${path}" is truncated: another program changed it`);
      }
      at += length;
    }
  } finally {
    for (const file of files.values()) file.close();
  }
  return bytes;
}
