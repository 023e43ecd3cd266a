// The checksum of an exported Parquet file: a CRC-32 of all its bytes, as the last entry of the footer's metadata. The
// checksums of compressed pages do not cover page headers, null flags or the footer.

import { Buffer } from "node:buffer";
import { crc32 } from "../../src/base/crc.ts";
import type { PlacedFile } from "./fields.ts";

/** The entry as it is while the checksum is computed. */
export const BLANK_CHECKSUM = { key: "pegasus.crc32", value: "00000000" } as const;
/** The entry is within so many bytes of the end of a file. */
const TAIL_BYTES = 256;
const READ_BYTES = 4 * 1024 * 1024;

/** The bytes of the checksum's value within the end of a file. */
function valueIn(tail: Uint8Array, value: string): Buffer {
  const bytes = Buffer.from(tail.buffer, tail.byteOffset, tail.length);
  const at = bytes.indexOf(value, bytes.lastIndexOf(BLANK_CHECKSUM.key));
  return bytes.subarray(at, at + value.length);
}

function hex(crc: number): string {
  return crc.toString(16).padStart(BLANK_CHECKSUM.value.length, "0");
}

/** Fills in the checksum. @param crc That of the bytes before the footer */
export function sealFooter(footer: Uint8Array, crc: number): void {
  valueIn(footer, BLANK_CHECKSUM.value).write(hex(crc32(footer, crc)));
}

/** Reads the whole file. @param expected The value of its entry @throws {Error} If the file is corrupt */
export async function verifyChecksum(file: PlacedFile, expected: string): Promise<void> {
  const end = Math.max(0, file.size - TAIL_BYTES);
  let crc = 0;
  for (let at = 0; at < end; at += READ_BYTES) {
    crc = crc32(await file.read(at, Math.min(READ_BYTES, end - at)), crc);
  }
  const tail = Uint8Array.from(await file.read(end, TAIL_BYTES));
  valueIn(tail, expected).fill("0");
  if (hex(crc32(tail, crc)) === expected) return;
  throw new Error("The file is corrupt: its checksum does not match its content");
}
