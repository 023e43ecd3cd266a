// Ordered sort keys (src/client/typed/ordered_keys.ts) as JSON, in both directions. Invariant: every sort key has a JSON
// form, and that form gives the same bytes again. docs/develop/client-typescript.md, "Ordered sort keys".

import {
  decodeOrderedKey,
  encodeOrderedKey,
  type KeyPart,
  type OrderedKey,
} from "../../src/client/typed/ordered_keys.ts";
import { fromBase64, type Json, jsonBytes, numberText, toBase64 } from "./json_values.ts";

const FORMS =
  'a string, a number, true, false, {"date": "2026-01-31T12:00:00Z"}, {"bigint": "1"}, ' +
  '{"base64": "..."}, or an array of these';
/** A time without an offset would depend on the time zone of the machine. */
const DATE =
  /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)(T\d\d:\d\d(:\d\d(\.\d{1,3}0*)?)?(Z|[+-]\d\d:\d\d))?$/;

function decoded(bytes: Uint8Array): OrderedKey | undefined {
  try {
    return decodeOrderedKey(bytes);
  } catch {
    return undefined;
  }
}

/** Whether the bytes are an ordered key of a kind that other data rarely matches by chance: a tuple, a number or a date. */
export function looksOrdered(bytes: Uint8Array): boolean {
  // Text begins with a higher byte than any ordered key.
  const key = bytes.length > 2 && bytes[0]! < 0x20 ? decoded(bytes) : undefined;
  return key !== undefined && typeof key !== "string" && !(key instanceof Uint8Array);
}

/** A sort key as JSON. One that is not an ordered key becomes `{"raw": ...}`. */
export function orderedJson(bytes: Uint8Array): Json {
  const key = decoded(bytes);
  if (key === undefined) return { raw: jsonBytes(bytes) };
  return Array.isArray(key) ? key.map(partJson) : partJson(key as KeyPart);
}

function partJson(part: KeyPart): Json {
  if (part instanceof Uint8Array) return { base64: toBase64(part) };
  if (part instanceof Date) return { date: part.toISOString() };
  if (typeof part === "bigint") return { bigint: String(part) };
  return part === Infinity || part === -Infinity ? { number: String(part) } : part;
}

/** The inverse of {@link orderedJson}. @throws {RangeError} If the value has none of its forms */
export function orderedBytes(json: unknown): Uint8Array {
  const raw = onlyField(json, "raw");
  if (raw === undefined) {
    return encodeOrderedKey(Array.isArray(json) ? json.map(partOf) : partOf(json));
  }
  const part = partOf(raw);
  if (typeof part === "string") return new TextEncoder().encode(part);
  if (part instanceof Uint8Array) return part;
  throw new RangeError('"raw" must be a string or {"base64": "..."}');
}

function onlyField(json: unknown, name: string): unknown {
  const [first, second] = typeof json === "object" ? Object.entries(json ?? {}) : [];
  return first?.[0] === name && second === undefined ? first[1] : undefined;
}

function partOf(json: unknown): KeyPart {
  if (typeof json === "string" || typeof json === "boolean") return json;
  const digits = numberText(json);
  if (digits !== undefined) return exactNumber(digits);
  const [date, bigint, base64, number] = ["date", "bigint", "base64", "number"].map((name) => {
    const field = onlyField(json, name);
    return typeof field === "string" ? field : numberText(field);
  });
  if (date !== undefined) return dateOf(date);
  if (bigint !== undefined && /^-?\d{1,600}$/.test(bigint)) return BigInt(bigint);
  if (number === "Infinity" || number === "-Infinity") return Number(number);
  const bytes = base64 === undefined ? undefined : fromBase64(base64);
  if (bytes !== undefined) return bytes;
  throw new RangeError(`expected ${FORMS}`);
}

/** Two 64-bit identifiers would round to the same number, and so address the same row. */
function exactNumber(digits: string): number {
  const number = Number(digits);
  const isRounded = !Number.isFinite(number) ||
    (/^-?\d{16,}$/.test(digits) && String(number) !== digits && BigInt(number) !== BigInt(digits));
  if (!isRounded) return number;
  throw new RangeError(`${digits} would be rounded; an integer is {"bigint": "${digits}"}`);
}

function dateOf(text: string): Date {
  const day = DATE.exec(text)?.[1];
  const date = new Date(text);
  // The parser takes February 30 for a day in March.
  const isValid = day !== undefined && !Number.isNaN(date.getTime()) &&
    new Date(day).toISOString().startsWith(day);
  if (isValid) return date;
  throw new RangeError(
    `"${text}" is not a date such as 2026-01-31, or a time with an offset such as 2026-01-31T12:00:00Z`,
  );
}
