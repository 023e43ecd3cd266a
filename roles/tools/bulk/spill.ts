// Rows on their way from the files they came in to the partition they belong to: one file for each worker, in blocks of one
// partition each. Invariant: what is held in memory is a block for each partition. A row lies there as
//
//   u32 key length | u32 value length | u32 file | u32 row | f64 version | key | value
//
// in little-endian byte order. Blocks also pass through the shuffle of a Spark job.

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

/** Takes rows together with their partition. */
export interface RowSink {
  add(partition: number, row: SpilledRow): void;
}

/** Takes a block. Its bytes are reused after the call. */
type OnBlock = (partition: number, bytes: Uint8Array, rows: number) => void;

/** Collects rows into blocks of one partition each. A row that is larger than a block gets one of its own. */
export class BlockBuilder implements RowSink {
  readonly #blockBytes: number;
  readonly #onBlock: OnBlock;
  readonly #buffers: ({ readonly bytes: Uint8Array; used: number; rows: number } | undefined)[];

  constructor(partitions: number, blockBytes: number, onBlock: OnBlock) {
    this.#blockBytes = blockBytes;
    this.#onBlock = onBlock;
    this.#buffers = Array.from({ length: partitions }, () => undefined);
  }

  add(partition: number, row: SpilledRow): void {
    const { hashKey, sortKey, value } = row;
    const length = HEAD_BYTES + KEY_HEAD_BYTES + hashKey.length + sortKey.length +
      VALUE_HEADER_BYTES + value.length;
    if (length > this.#blockBytes) {
      const alone = new Uint8Array(length);
      putRow(alone, 0, row);
      return this.#onBlock(partition, alone, 1);
    }
    const buffer = this.#buffers[partition] ??= {
      bytes: new Uint8Array(this.#blockBytes),
      used: 0,
      rows: 0,
    };
    if (buffer.used + length > this.#blockBytes) this.#emit(partition);
    buffer.used = putRow(buffer.bytes, buffer.used, row);
    buffer.rows++;
  }

  /** Emits the blocks that are not full. */
  flush(): void {
    for (const partition of this.#buffers.keys()) this.#emit(partition);
  }

  #emit(partition: number): void {
    const buffer = this.#buffers[partition];
    if (buffer === undefined || buffer.used === 0) return;
    this.#onBlock(partition, buffer.bytes.subarray(0, buffer.used), buffer.rows);
    buffer.used = buffer.rows = 0;
  }
}

/** Writes the blocks of all partitions to one file. */
export class SpillWriter implements RowSink {
  readonly #file: FileHandle;
  readonly #builder: BlockBuilder;
  readonly #parts: { readonly blocks: SpillBlock[]; rows: number; bytes: number }[];
  #end = 0;

  constructor(path: string, partitions: number, blockBytes: number) {
    this.#file = diskFiles.open(path, "create");
    this.#parts = Array.from({ length: partitions }, () => ({ blocks: [], rows: 0, bytes: 0 }));
    this.#builder = new BlockBuilder(partitions, blockBytes, (partition, bytes, rows) => {
      const part = this.#parts[partition]!;
      this.#file.write(bytes, this.#end);
      part.blocks.push({ path, offset: this.#end, length: bytes.length });
      part.rows += rows;
      part.bytes += bytes.length;
      this.#end += bytes.length;
    });
  }

  add(partition: number, row: SpilledRow): void {
    this.#builder.add(partition, row);
  }

  /** Writes what is left. @returns What there is, by partition */
  end(): SpillPart[] {
    this.#builder.flush();
    this.#file.close();
    return this.#parts;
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
