// Values of rows, and answers about them, as JSON.

import { Buffer, isUtf8 } from "node:buffer";

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Anything JSON can say. */
export type Json = string | number | boolean | null | readonly Json[] | {
  readonly [k: string]: Json;
};

/** Bytes as JSON: text if they are UTF-8, else {"base64": ...}. The same form as import and export use. */
export function jsonBytes(bytes: Uint8Array): Json {
  return isUtf8(bytes) ? decoder.decode(bytes) : { base64: toBase64(bytes) };
}

/** JSON in which no character has a meaning for a terminal: JSON.stringify leaves some control characters. */
export function jsonText(value: Json): string {
  return JSON.stringify(value).replace(
    /[\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Standard base64. A string that is built byte by byte would take 32 bytes of heap for each byte. */
export function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

/** Bytes of base64 text; `undefined` if it is not. */
export function fromBase64(text: string): Uint8Array | undefined {
  try {
    // Unlike Buffer, atob refuses invalid text.
    return new Uint8Array(Buffer.from(atob(text), "latin1"));
  } catch {
    return undefined;
  }
}
