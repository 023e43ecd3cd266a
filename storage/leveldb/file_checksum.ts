// The checksum of LevelDB's SST files and manifests. It is most of the work of verifying or writing them in TypeScript.

import { crc32c as portable } from "../../src/base/crc.ts";
import { builtAddonPath, sonameOf } from "./addon/built_addon.ts";

const SYMBOLS = { pegasus_crc32c: { parameters: ["buffer", "u32"], result: "u32" } } as const;
/** Smaller inputs are not worth loading a library. */
const NATIVE_BYTES_MIN = 1024;

let chosen: ((bytes: Uint8Array) => number) | undefined;

/** It uses FFI, because Deno never frees the descriptors of a worker that has loaded an addon through Node-API. */
function choose(): (bytes: Uint8Array) => number {
  try {
    const { pegasus_crc32c } = Deno.dlopen(sonameOf(builtAddonPath()), SYMBOLS).symbols;
    return (bytes) => pegasus_crc32c(bytes as Uint8Array<ArrayBuffer>, bytes.length);
  } catch {
    return portable;
  }
}

/** CRC-32C, with the processor's instruction if any thread of the process has loaded the built addon. */
export function crc32c(bytes: Uint8Array): number {
  return bytes.length < NATIVE_BYTES_MIN ? portable(bytes) : (chosen ??= choose())(bytes);
}
