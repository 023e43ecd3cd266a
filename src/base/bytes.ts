// Byte-string helpers. Keys are compared as unsigned bytes, shorter first on a common prefix.

import { Buffer } from "node:buffer";

/** The empty byte string. */
export const EMPTY: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** A loop converts so many characters of ASCII sooner than a call of the runtime does. */
const SHORT_MAX = 24;
const ASCII_MAX = 0x7f;

/** UTF-8 bytes of a text. */
export function utf8(text: string): Uint8Array {
  if (text.length > SHORT_MAX) return encoder.encode(text);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > ASCII_MAX) return encoder.encode(text);
    bytes[i] = code;
  }
  return bytes;
}

/** Text of UTF-8 bytes; invalid sequences become U+FFFD. */
export function fromUtf8(bytes: Uint8Array): string {
  if (bytes.length > SHORT_MAX) return decoder.decode(bytes);
  for (let i = 0; i < bytes.length; i++) if (bytes[i]! > ASCII_MAX) return decoder.decode(bytes);
  return latin(bytes);
}

/** The runtime converts longer byte strings faster. */
const LATIN_SHORT_MAX = 512;

/** Bytes as a text with a character for each: a key of a Map, a string of Lua. */
export function latin(bytes: Uint8Array): string {
  // 16 times faster than with "...": these are an array to it.
  if (bytes.length <= LATIN_SHORT_MAX) {
    return String.fromCharCode.apply(null, bytes as unknown as number[]);
  }
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

/**
 * The same memory as a plain Uint8Array. Node's Buffer is a subclass whose `slice()` does not copy and whose `toString()` decodes
 * UTF-8, and its views are Buffers too, so bytes that come from a library are converted where they enter.
 */
export function plainBytes(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array
    ? bytes
    : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Up to this length, copying word by word costs less than creating views. */
const COPIED_BYTES_MAX = 256;

/** Copies a part of one buffer to another. @returns Where the copy ends. */
export function copyWords(
  source: DataView,
  from: number,
  to: number,
  target: DataView,
  at: number,
): number {
  if (to - from > COPIED_BYTES_MAX) {
    const part = new Uint8Array(source.buffer, source.byteOffset + from, to - from);
    new Uint8Array(target.buffer, target.byteOffset + at, part.length).set(part);
    return at + part.length;
  }
  for (; from + 4 <= to; from += 4, at += 4) target.setInt32(at, source.getInt32(from, true), true);
  while (from < to) target.setUint8(at++, source.getUint8(from++));
  return at;
}

/** Negative, zero or positive as `a` sorts before, with or after `b`. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Whether two byte strings are equal. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Whether `bytes` begin with `prefix`. It allocates nothing. */
export function startsWithBytes(bytes: Uint8Array, prefix: Uint8Array, start = 0): boolean {
  // After one read beyond the end, V8 would compile a loop that is five times slower for every caller.
  if (start + prefix.length > bytes.length) return false;
  for (let i = 0; i < prefix.length; i++) if (bytes[start + i] !== prefix[i]) return false;
  return true;
}

/** Whether two byte strings are equal, or both absent. */
export function equalIfAny(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === undefined || b === undefined ? a === b : equalBytes(a, b);
}

/** FNV-1a of a part of `bytes`, 32 bits, begun with `seed`. */
export function hashBytes(bytes: Uint8Array, at: number, length: number, seed: number): number {
  let hash = seed;
  for (let i = at; i < at + length; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193);
  return hash;
}

/** All parts in one new array. */
export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const all = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

/** The smallest key that is greater. */
export function successor(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** Lower-case hexadecimal. */
export function toHex(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += byte.toString(16).padStart(2, "0");
  return text;
}

/** Bytes of hexadecimal text; `undefined` if it is not. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-fA-F]*$/.test(text)) return undefined;
  const bytes = new Uint8Array(text.length / 2);
  for (let i = 0; i < bytes.length; i++) bytes[i] = parseInt(text.slice(i * 2, i * 2 + 2), 16);
  return bytes;
}
