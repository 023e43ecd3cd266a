// The checksum of LevelDB's SST files and manifests. It is most of the work of verifying or writing them in TypeScript.

import { crc32c as portable } from "../../src/base/crc.ts";
import { loadFailure, native } from "./addon/built/binding.ts";

/** CRC-32C, from the built addon if that is loaded. */
export const crc32c: (bytes: Uint8Array) => number = loadFailure === undefined
  ? native.crc32c
  : portable;
