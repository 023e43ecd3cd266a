// Bytes that are kept in a temporary file because they may not fit into memory: a snapshot, the command stream, a large value.

import { fileProblem } from "./file_problem.ts";

/** Random access to bytes on disk. */
export interface ByteFile {
  readonly size: number;
  /** Returns a new array, which is shorter than `length` only at the end of the file. */
  read(position: number, length: number): Uint8Array;
}

function readAt(file: Deno.FsFile, position: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  file.seekSync(position, Deno.SeekMode.Start);
  let have = 0;
  while (have < length) {
    const count = file.readSync(bytes.subarray(have));
    if (count === null) break;
    have += count;
  }
  return bytes.subarray(0, have);
}

/** @throws {Error} If it is not a readable file */
export function openByteFile(path: string): ByteFile & Disposable {
  try {
    const { size, isFile } = Deno.statSync(path);
    if (!isFile) throw new Error("it is not a regular file");
    const file = Deno.openSync(path);
    const read = (position: number, length: number) => readAt(file, position, length);
    return { size, read, [Symbol.dispose]: () => file.close() };
  } catch (error) {
    throw fileProblem("read", `"${path}"`, error);
  }
}

/** A temporary file. It is unlinked at once, so that nothing remains even if the process is killed. */
export class Spool implements ByteFile, Disposable {
  size = 0;
  readonly #file: Deno.FsFile;

  constructor() {
    try {
      const path = Deno.makeTempFileSync({ prefix: "pegasus-spool-" });
      this.#file = Deno.openSync(path, { read: true, write: true });
      Deno.removeSync(path);
    } catch (error) {
      throw fileProblem("write", "a temporary file (TMPDIR chooses its directory)", error);
    }
  }

  append(bytes: Uint8Array): void {
    try {
      this.#file.seekSync(this.size, Deno.SeekMode.Start);
      for (let at = 0; at < bytes.length;) at += this.#file.writeSync(bytes.subarray(at));
    } catch (error) {
      throw fileProblem("write", "a temporary file (TMPDIR chooses its directory)", error);
    }
    this.size += bytes.length;
  }

  read(position: number, length: number): Uint8Array {
    return readAt(this.#file, position, Math.min(length, this.size - position));
  }

  truncate(size: number): void {
    this.#file.truncateSync(this.size = size);
  }

  [Symbol.dispose](): void {
    this.#file.close();
  }
}

/** A queue starts a new file at this size, so that the files that have been read can be deleted. */
const SEGMENT_BYTES = 64 * 1024 * 1024;
const READ_BYTES = 256 * 1024;

/** A first-in, first-out queue of bytes on disk. */
export class SpoolQueue implements Disposable {
  readonly #segments: Spool[] = [];
  #position = 0;

  push(bytes: Uint8Array): void {
    if ((this.#segments.at(-1)?.size ?? Infinity) >= SEGMENT_BYTES) {
      this.#segments.push(new Spool());
    }
    this.#segments.at(-1)!.append(bytes);
  }

  /** The next bytes; `undefined` if the queue is empty. */
  shift(): Uint8Array | undefined {
    if (this.#segments.length > 1 && this.#position === this.#segments[0]!.size) {
      this.#segments.shift()![Symbol.dispose]();
      this.#position = 0;
    }
    const [first] = this.#segments;
    if (first === undefined || this.#position === first.size) return undefined;
    const bytes = first.read(this.#position, READ_BYTES);
    this.#position += bytes.length;
    return bytes;
  }

  [Symbol.dispose](): void {
    for (const segment of this.#segments.splice(0)) segment[Symbol.dispose]();
  }
}
