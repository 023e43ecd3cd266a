// Disk space that the embedded store keeps for itself, so that failovers still work when another program has filled its disk.
// The file's content is meaningless. docs/internals/meta.md, "Embedded store".

import { type FileHandle, type Files, isNoSpace } from "../base/files.ts";
import { Prng } from "../base/prng.ts";

/** Enough for about 10,000 configuration changes in both logs. */
const RESERVE_BYTES = 8 * 1024 * 1024;
const GROWTH_BYTES = 1024 * 1024;
/** Space is released in small steps, because the other program may take whatever is left over. */
const RELEASE_BYTES = 16 * 1024;

/** A file that grows while there is space, and shrinks when the store needs it. */
export class SpaceReserve {
  readonly #files: Files;
  readonly #path: string;
  #file: FileHandle | undefined;

  constructor(files: Files, dir: string) {
    this.#files = files;
    this.#path = `${dir}/reserve`;
    if (files.exists(this.#path)) this.#file = files.open(this.#path, "write");
  }

  /** Takes one step toward the full size. @returns False if the disk is full. @throws {FilesError} */
  grow(): boolean {
    try {
      const file = this.#file ??= this.#files.open(this.#path, "create");
      const size = file.size();
      // A surplus would hide a full disk until the store had used it up.
      const bytes = Math.min(GROWTH_BYTES, RESERVE_BYTES - size);
      if (bytes > 0) file.write(incompressible(bytes), size);
      return true;
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      return false;
    }
  }

  /** Releases more with each attempt of the same write. @returns False if nothing is left. @throws {FilesError} */
  release(attempts: number): boolean {
    const size = this.#file?.size() ?? 0;
    if (size === 0) return false;
    try {
      this.#file!.truncate(Math.max(0, size - RELEASE_BYTES * 2 ** (attempts - 1)));
      return true;
    } catch (error) {
      // A copy-on-write file system may need space even for this.
      if (!isNoSpace(error)) throw error;
      return false;
    }
  }

  close(): void {
    this.#file?.close();
  }
}

/** A compressing file system would store zeros in no space. */
function incompressible(length: number): Uint8Array {
  const prng = new Prng(length);
  return new Uint8Array(new Uint32Array(Math.ceil(length / 4)).map(() => prng.uint32()).buffer);
}
