// All rows of a partition in the order of their keys, whatever their size: pieces are sorted in memory, and if there are
// several, each goes to a file of its own, and they are merged.

import { diskFiles } from "../../../storage/fs/disk_files.ts";
import type { FileHandle } from "../../../src/base/files.ts";
import { compareRows, sortRows, startsOf, u32 } from "./row_order.ts";
import { HEAD_BYTES, readBlocks, type SpillBlock } from "./spill.ts";

/** Bytes of a sorted file that are read at a time. */
const WINDOW_BYTES = 1024 * 1024;
/** The number of files that are merged at a time, which bounds memory and file descriptors. */
const FAN_IN = 64;

/** Rows one after the other. What `bytes` was stays as it is. */
export interface RowStream {
  readonly bytes: Uint8Array;
  /** Where the row begins that stands here. */
  readonly start: number;
  /** Goes to the next one. @returns False if there is none */
  next(): boolean;
}

/** Bytes of a row, with its head. */
export function rowLength(bytes: Uint8Array, start: number): number {
  return HEAD_BYTES + u32(bytes, start) + u32(bytes, start + 4);
}

/** Rows of one piece of memory. */
class Piece implements RowStream {
  readonly bytes: Uint8Array;
  readonly starts: Uint32Array;
  #at = -1;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.starts = startsOf(bytes);
    sortRows(bytes, this.starts);
  }

  get start(): number {
    return this.starts[this.#at]!;
  }

  next(): boolean {
    return ++this.#at < this.starts.length;
  }
}

function writeRows(rows: RowStream, path: string): void {
  const file = diskFiles.open(path, "create");
  try {
    const window = new Uint8Array(WINDOW_BYTES);
    let [used, end] = [0, 0];
    const flush = (): void => {
      file.write(window.subarray(0, used), end);
      end += used;
      used = 0;
    };
    while (rows.next()) {
      const { bytes, start } = rows;
      const row = bytes.subarray(start, start + rowLength(bytes, start));
      if (used + row.length > window.length) flush();
      if (row.length > window.length) {
        file.write(row, end);
        end += row.length;
      } else {
        window.set(row, used);
        used += row.length;
      }
    }
    flush();
  } finally {
    file.close();
  }
}

/** Rows of a file that {@link writeRows} wrote. */
class SortedFile implements RowStream {
  bytes: Uint8Array = new Uint8Array();
  start = 0;
  readonly #file: FileHandle;
  readonly #size: number;
  /** Where `bytes` stands in the file. */
  #offset = 0;
  #isBegun = false;

  constructor(file: FileHandle) {
    this.#file = file;
    this.#size = file.size();
  }

  next(): boolean {
    if (this.#isBegun) this.start += rowLength(this.bytes, this.start);
    this.#isBegun = true;
    if (this.#offset + this.start >= this.#size) return false;
    const left = this.bytes.length - this.start;
    if (left < HEAD_BYTES) this.#read(WINDOW_BYTES);
    const length = rowLength(this.bytes, this.start);
    if (this.bytes.length - this.start < length) this.#read(Math.max(length, WINDOW_BYTES));
    return true;
  }

  /** Another piece, from the row that stands here on. */
  #read(length: number): void {
    this.#offset += this.start;
    this.start = 0;
    const bytes = new Uint8Array(Math.min(length, this.#size - this.#offset));
    this.#file.read(bytes, this.#offset);
    this.bytes = bytes;
  }
}

/** The rows of several streams. */
class Merge implements RowStream {
  /** Those that have rows, the smallest key last. */
  readonly #streams: RowStream[] = [];
  #isBegun = false;

  constructor(streams: readonly RowStream[]) {
    for (const stream of streams) if (stream.next()) this.#place(stream);
  }

  get bytes(): Uint8Array {
    return this.#streams.at(-1)!.bytes;
  }

  get start(): number {
    return this.#streams.at(-1)!.start;
  }

  next(): boolean {
    if (this.#isBegun) {
      const first = this.#streams.pop()!;
      if (first.next()) this.#place(first);
    }
    this.#isBegun = true;
    return this.#streams.length > 0;
  }

  #place(stream: RowStream): void {
    let [low, high] = [0, this.#streams.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#streams[middle]!;
      if (compareRows(other.bytes, other.start, stream.bytes, stream.start) > 0) low = middle + 1;
      else high = middle;
    }
    this.#streams.splice(low, 0, stream);
  }
}

/**
 * Shows the rows of some blocks in the order of their keys.
 *
 * @param dir For files of pieces; they are gone when this resolves.
 * @param pieceBytes Held in memory at a time; a single block may have more.
 */
export async function withSortedRows<T>(
  dir: string,
  blocks: readonly SpillBlock[],
  pieceBytes: number,
  use: (rows: RowStream) => Promise<T>,
): Promise<T> {
  const pieces = piecesOf(blocks, pieceBytes);
  if (pieces.length === 1) return await use(new Piece(readBlocks(pieces[0]!)));
  const paths: string[] = [];
  let count = 0;
  const save = (rows: RowStream): void => {
    paths.push(`${dir}/piece.${count++}`);
    writeRows(rows, paths.at(-1)!);
  };
  try {
    for (const piece of pieces) save(new Piece(readBlocks(piece)));
    while (paths.length > FAN_IN) {
      await withMerged(paths.splice(0, Math.min(FAN_IN, paths.length - FAN_IN + 1)), save);
    }
    return await withMerged(paths.splice(0), use);
  } finally {
    for (const path of paths) diskFiles.remove(path);
  }
}

/** Merges sorted files, and removes them. */
async function withMerged<T>(
  paths: readonly string[],
  use: (rows: RowStream) => T | Promise<T>,
): Promise<T> {
  const files: FileHandle[] = [];
  try {
    for (const path of paths) files.push(diskFiles.open(path, "read"));
    return await use(new Merge(files.map((file) => new SortedFile(file))));
  } finally {
    for (const file of files) file.close();
    for (const path of paths) diskFiles.remove(path);
  }
}

function piecesOf(blocks: readonly SpillBlock[], pieceBytes: number): SpillBlock[][] {
  const pieces: SpillBlock[][] = [[]];
  let bytes = 0;
  for (const block of blocks) {
    if (bytes > 0 && bytes + block.length > pieceBytes) {
      pieces.push([]);
      bytes = 0;
    }
    pieces.at(-1)!.push(block);
    bytes += block.length;
  }
  return pieces;
}
