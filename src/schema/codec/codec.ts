// Messages to bytes and back: msgpack of positional arrays. The only importer of the msgpack library, and of the part
// without its native addon: looking for that asks for files, the machine and FFI, which a client need not be allowed.
// The addon decodes texts faster, 1500 of them in 0.2 instead of 0.3 ms; rows are bytes.

import { Buffer } from "node:buffer";
import { Packr } from "npm:msgpackr@2.1.3/pack";
import { plainBytes } from "../../base/bytes.ts";
import { type Field, SchemaError } from "./field.ts";
import { Packer, Unpacker } from "./pack.ts";
import { flawOf } from "./well_formed.ts";

// Integers over 32 bits travel as 64-bit integers and come back as numbers while they are safe.
const packr = new Packr({
  useRecords: false,
  mapsAsObjects: false,
  variableMapSize: true,
  int64AsType: "auto",
  encodeUndefinedAsNil: true,
  // deno-lint-ignore no-explicit-any
} as any);

/** Returns a writer of standard MessagePack, for values that `src/client/typed/storable.ts` has checked. */
export function newValuePacker(): { pack(value: unknown): Uint8Array } {
  return new Packr({ useRecords: false });
}

/** After a larger message, the library starts again with a small buffer. */
const KEPT_BYTES_MAX = 1024 * 1024;
const START_BYTES = 64 * 1024;

const packer = new Packer();
const unpacker = new Unpacker();

/** Encodes a value of `field`. The result is a fresh array the caller owns. */
export function encode<T>(field: Field<T>, value: T): Uint8Array {
  const bytes = encodeShared(field, value);
  return field.direct === undefined ? bytes : bytes.slice();
}

/** The same for a caller that copies the bytes at once: they hold until the next message is encoded. */
export function encodeShared<T>(field: Field<T>, value: T): Uint8Array {
  const { direct } = field;
  if (direct === undefined) return packPlain(field.write(value));
  packer.begin();
  direct.write(packer, value);
  return packer.end();
}

function packPlain(plain: unknown): Uint8Array {
  const bytes = plainBytes(packr.pack(plain));
  // The library's buffer grows to four times the largest message and never shrinks, and later messages fill all of it.
  if (bytes.length > KEPT_BYTES_MAX) packr.useBuffer(Buffer.allocUnsafeSlow(START_BYTES));
  return bytes;
}

/**
 * Decodes bytes of `field`. Byte strings in the result may be views into `encoded`; they are never Buffers.
 *
 * @throws {Error} If the bytes are not msgpack, or not of the declared shape (SchemaError).
 */
export function decode<T>(field: Field<T>, encoded: Uint8Array, path: string): T {
  const bytes = plainBytes(encoded);
  const { direct } = field;
  if (direct !== undefined) {
    unpacker.begin(bytes);
    const value = direct.read(unpacker);
    if (unpacker.whole) return value;
  }
  const flaw = flawOf(bytes);
  if (flaw !== undefined) throw new SchemaError(`Field "${path}": ${flaw}`);
  return field.read(packr.unpack(bytes), path);
}
