// The encodings of values in typed tables. Each stores its plain standard format with no header, so that the shell and
// programs in other languages read the same rows.

import { invalidArgument, typeName } from "../failures.ts";
import { parseJson, stringifyJson } from "./json_values.ts";
import { packValue, unpackValue } from "./msgpack_values.ts";

/** Converts the values of a table. Both functions are synchronous, and throw if they cannot convert a value. */
export interface Codec<Value> {
  /** Returns what is stored. A string is stored as UTF-8. Bytes are copied, so their buffer may be reused. */
  encode(value: Value): Uint8Array | string;
  /** The bytes may share memory with other rows of the same response. */
  decode(bytes: Uint8Array): Value;
}

/** Name of a built-in codec. */
export type CodecName = "json" | "text" | "msgpack";

// Replacement characters would turn different keys into the same string, and a leading BOM is part of the text.
const utf8Decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @throws {TypeError} If the bytes are not UTF-8 */
export function decodeText(bytes: Uint8Array): string {
  return utf8Decoder.decode(bytes);
}

function encodeText(value: unknown): string {
  if (typeof value === "string") return value;
  throw new TypeError(`expected a string, got ${typeName(value)}`);
}

const BUILT_IN: Readonly<Record<CodecName, Codec<unknown>>> = {
  json: { encode: stringifyJson, decode: (bytes) => parseJson(decodeText(bytes)) },
  text: { encode: encodeText, decode: decodeText },
  msgpack: { encode: packValue, decode: (bytes) => unpackValue(bytes, decodeText) },
};

/** The `codec` option of a table. @throws {StoreError} INVALID_ARGUMENT */
export function toCodec(codec: CodecName | Codec<unknown>): Codec<unknown> {
  if (typeof codec === "string") {
    if (Object.hasOwn(BUILT_IN, codec)) return BUILT_IN[codec];
  } else if (typeof codec?.encode === "function" && typeof codec.decode === "function") {
    return codec;
  }
  const given = typeof codec === "string" ? `"${codec}"` : typeName(codec);
  throw invalidArgument(
    "codec",
    `must be "json", "text", "msgpack" or an object with encode and decode, got ${given}`,
  );
}
