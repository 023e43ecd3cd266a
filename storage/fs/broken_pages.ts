// Bytes of a file of which the disk cannot give all back. What is missing is replaced by bytes that no checksum is right
// for, and that are not zeros either, which could be taken for space that was never written: a reader finds
// what it would find if their bits had flipped.

import { type FileHandle, isDamaged } from "../../src/base/files.ts";

/** The system reads files in pages: a broken sector costs the one it is in. */
const PAGE_BYTES = 4096;

/** @throws {FilesError} If something else than a broken sector is wrong. */
export function readPages(file: FileHandle, offset: number, size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  for (let at = 0; at < size; at += PAGE_BYTES) {
    const page = bytes.subarray(at, at + PAGE_BYTES);
    try {
      file.read(page, offset + at);
    } catch (error) {
      if (!isDamaged(error)) throw error;
      page.fill(0xff);
    }
  }
  return bytes;
}
