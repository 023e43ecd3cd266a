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

/** TypeScript does not declare these standard functions yet. */
export const { rawJSON, isRawJSON } = JSON as unknown as {
  rawJSON(text: string): unknown;
  isRawJSON(value: unknown): value is { readonly rawJSON: string };
};

/** Parses JSON and keeps the digits of its numbers: 248480010225057793 is not a JavaScript number, and 1.10 would lose its zero. */
export function parseExactJson(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, context?: { readonly source: string }) => {
    const isExact = typeof value !== "number" || Number.isSafeInteger(value);
    return isExact ? value : rawJSON(context!.source);
  });
}

/** The digits of a number from {@link parseExactJson}; `undefined` for any other value. */
export function numberText(value: unknown): string | undefined {
  return typeof value === "number" ? String(value) : isRawJSON(value) ? value.rawJSON : undefined;
}
