// What a command of a structure answers, apart from any protocol: a front writes it as RESP2 or RESP3 (what differs
// there has a kind of its own here). On the way from the server it is a compact form: a byte for the kind, then a
// length or a count as a varint, or 8 bytes of a number, then the bytes or the items.

import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import type { ByteSlab } from "../../../base/byte_slab.ts";
import { scratch, scratchView } from "../../../base/integers.ts";
import { putVarint, tryVarint, varintSize } from "../../../base/varint.ts";

/** One answer; `items` of a `map` and of `pairs` are flat: a, 1, b, 2. */
export type Reply =
  /** No value. RESP2: `$-1`, RESP3: `_`. */
  | { readonly kind: "nil" }
  /** No value where an array is expected. RESP2: `*-1`, RESP3: `_`. */
  | { readonly kind: "nilArray" }
  /** A word of the protocol, as `OK` or a type's name. */
  | { readonly kind: "simple"; readonly text: string }
  /** Begins with a code, as `ERR` or `WRONGTYPE`. Nothing was changed, unless a script says that it is done. */
  | { readonly kind: "error"; readonly text: string; readonly isDone?: true }
  /** Of 64 bits with a sign. */
  | { readonly kind: "integer"; readonly value: number | bigint }
  | { readonly kind: "bytes"; readonly value: Uint8Array }
  /** RESP2: its text as bytes ({@link doubleText}). */
  | { readonly kind: "double"; readonly value: number }
  | { readonly kind: "array"; readonly items: readonly Reply[] }
  /** RESP2: a flat array. */
  | { readonly kind: "map"; readonly items: readonly Reply[] }
  /** RESP2: an array. */
  | { readonly kind: "set"; readonly items: readonly Reply[] }
  /** RESP2: a flat array, RESP3: an array of arrays of two. */
  | { readonly kind: "pairs"; readonly items: readonly Reply[] }
  /** RESP2: an array of arrays of two, RESP3: a map. */
  | { readonly kind: "entries"; readonly items: readonly Reply[] }
  /** The answer of a script, and then channels and messages in turn: the front sends them, and gives the answer. */
  | { readonly kind: "sending"; readonly items: readonly Reply[] };

export const OK: Reply = { kind: "simple", text: "OK" };
export const NIL: Reply = { kind: "nil" };
export const NIL_ARRAY: Reply = { kind: "nilArray" };

export function integer(value: number | bigint): Reply {
  return { kind: "integer", value };
}

/** @param value Absent: nothing is there */
export function bytes(value: Uint8Array | undefined): Reply {
  return value === undefined ? NIL : { kind: "bytes", value };
}

export function array(items: readonly Reply[]): Reply {
  return { kind: "array", items };
}

export function double(value: number): Reply {
  return { kind: "double", value };
}

export function simple(text: string): Reply {
  return { kind: "simple", text };
}

/** An error reply; `text` begins with its code. */
export function refusal(text: string): Reply {
  return { kind: "error", text };
}

export function textReply(text: string): Reply {
  return bytes(utf8(text));
}

export function setReply(items: readonly Reply[]): Reply {
  return { kind: "set", items };
}

export function mapReply(entries: Readonly<Record<string, Reply>>): Reply {
  const items = Object.entries(entries).flatMap(([name, value]) => [textReply(name), value]);
  return { kind: "map", items };
}

/** Whether a read or a pop has found nothing. */
export function isNothing(reply: Reply): boolean {
  const { kind } = reply;
  if (kind === "bytes" || kind === "integer") return false;
  return kind === "nil" || kind === "nilArray" ||
    ("items" in reply && deferredItemsOf(reply) === undefined && reply.items.length === 0);
}

// Numbers of the wire; never used again for something else.
const KINDS = [
  "nil",
  "nilArray",
  "simple",
  "error",
  "integer",
  "bytes",
  "double",
  "array",
  "map",
  "set",
  "pairs",
  "entries",
  "sending",
] as const;
const NUMBERS: ReadonlyMap<Reply["kind"], number> = new Map(KINDS.map((kind, i) => [kind, i]));

const [INTEGER, BYTES, DOUBLE, ARRAY] = (["integer", "bytes", "double", "array"] as const)
  .map((kind) => KINDS.indexOf(kind)) as [number, number, number, number];

/** The items of a list of this length are decoded only if they are asked for. */
const ENCODED_ITEMS_MIN = 16;

/** Arrays within arrays: scripts have eight, in the answers of a request, some of them with messages. */
const DEPTH_MAX = 10;

const INT64_END = 2 ** 63;

/** A score or coordinate as text: the fewest digits that read back as the same number, written as Redis does since 7.2. */
export function doubleText(value: number): string {
  if (Number.isNaN(value)) return "nan";
  if (!Number.isFinite(value)) return value > 0 ? "inf" : "-inf";
  if (Number.isSafeInteger(value)) return String(value);
  if (Number.isInteger(value) && Math.abs(value) < INT64_END) return String(BigInt(value));
  const [mantissa, power] = value.toExponential().split("e") as [string, string];
  const digits = mantissa.replace(/[-.]/g, "");
  const exponent = Number(power);
  // Of the last digit.
  const last = exponent - digits.length + 1;
  const sign = value < 0 ? "-" : "";
  if (last >= 0 && exponent < digits.length + 7) return sign + digits + "0".repeat(last);
  if (last >= 0 || (last <= -7 && Math.abs(exponent) >= 4)) return `${mantissa}e${power}`;
  const padded = digits.padStart(1 - last, "0");
  return `${sign}${padded.slice(0, last)}.${padded.slice(last)}`;
}

const OK_TEXT = utf8("OK");

/** @param slab For a result that is not kept. */
export function encodeReply(reply: Reply, slab?: ByteSlab): Uint8Array {
  const size = sizeOf(reply);
  const encoded = slab === undefined ? new Uint8Array(size) : slab.take(size);
  put(encoded, 0, reply);
  return encoded;
}

function textBytes(text: string): Uint8Array {
  return text === "OK" ? OK_TEXT : utf8(text);
}

/** @returns `undefined` if the bytes are not one whole reply. Byte strings in it are views. */
export function decodeReply(encoded: Uint8Array): Reply | undefined {
  const reader = new ReplyReader(encoded);
  try {
    const reply = reader.next(0);
    return reader.at === encoded.length ? reply : undefined;
  } catch (error) {
    if (error === MALFORMED) return undefined;
    throw error;
  }
}

/** The replies of one request. */
export interface AgedReplies extends ReadonlyArray<Reply> {
  /** For each reply, how long the keys that its command read had been unchanged; absent if that was not reported. */
  agesUs?: readonly number[] | undefined;
}

function sizeOf(reply: Reply): number {
  switch (reply.kind) {
    case "nil":
    case "nilArray":
      return 1;
    case "integer":
    case "double":
      return 9;
    case "simple":
    case "error": {
      const { length } = textBytes(reply.text);
      return 1 + varintSize(length) + length;
    }
    case "bytes":
      return 1 + varintSize(reply.value.length) + reply.value.length;
    default: {
      const deferred = deferredItemsOf(reply);
      if (deferred !== undefined) return 1 + varintSize(deferred.count) + deferred.size;
      let size = 1 + varintSize(reply.items.length);
      for (const item of reply.items) size += sizeOf(item);
      return size;
    }
  }
}

/** @returns Where it ends. */
function put(bytes: Uint8Array, at: number, reply: Reply): number {
  if (reply.kind === "bytes") {
    bytes[at] = BYTES;
    return putBytes(bytes, at + 1, reply.value);
  }
  bytes[at++] = NUMBERS.get(reply.kind)!;
  switch (reply.kind) {
    case "nil":
    case "nilArray":
      return at;
    case "integer":
      scratchView.setBigInt64(0, BigInt(reply.value));
      return putScratch(bytes, at);
    case "double":
      scratchView.setFloat64(0, reply.value);
      return putScratch(bytes, at);
    case "simple":
    case "error":
      return putBytes(bytes, at, textBytes(reply.text));
    default: {
      const deferred = deferredItemsOf(reply);
      if (deferred !== undefined) return deferred.put(bytes, putVarint(bytes, at, deferred.count));
      at = putVarint(bytes, at, reply.items.length);
      for (const item of reply.items) at = put(bytes, at, item);
      return at;
    }
  }
}

/** Writes what precedes a byte string of this length. @returns Where the string goes. */
export function putBytesHead(bytes: Uint8Array, at: number, length: number): number {
  bytes[at] = BYTES;
  return putVarint(bytes, at + 1, length);
}

function putScratch(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < 8; i++) bytes[at++] = scratch[i]!;
  return at;
}

function putBytes(bytes: Uint8Array, at: number, value: Uint8Array): number {
  at = putVarint(bytes, at, value.length);
  bytes.set(value, at);
  return at + value.length;
}

const MALFORMED = new Error("The bytes are not a reply");

type ListReply = Extract<Reply, { readonly items: unknown }>;

/** The items of a list that are not objects yet. There is at least one. */
export interface DeferredItems {
  readonly count: number;
  /** The length of their compact form. */
  readonly size: number;
  /** That form, if they were received in it. It has been validated. */
  readonly bytes?: Uint8Array;
  /** Writes that form. @returns Where it ends. */
  put(target: Uint8Array, at: number): number;
  create(): Reply[];
  /** The result of {@link create}. */
  items?: Reply[];
}

/** The items of a list that nobody has looked at yet. They are encoded, or written to a client, without creating objects. */
export function deferredItemsOf(reply: ListReply): DeferredItems | undefined {
  const { deferred } = reply as { readonly deferred?: DeferredItems };
  return deferred?.items === undefined ? deferred : undefined;
}

/** All lists share one getter. V8 would keep that of an object literal, and so the whole reply, until a full collection. */
const ITEMS: PropertyDescriptor = {
  enumerable: true,
  get(this: { readonly deferred: DeferredItems }): Reply[] {
    return this.deferred.items ??= this.deferred.create();
  },
};

/** A list whose items are created when they are first asked for. */
export function deferredList(kind: ListReply["kind"], deferred: DeferredItems): Reply {
  const list = Object.defineProperty({ kind }, "deferred", { value: deferred });
  return Object.defineProperty(list, "items", ITEMS) as Reply;
}

/** Reads replies in their compact form, one after another. */
export class ReplyReader {
  at = 0;

  constructor(readonly bytes: Uint8Array) {}

  /** If a byte string is next, moves to its first byte and returns its length. Otherwise returns -1. */
  enterBytes(): number {
    if (this.bytes[this.at] !== BYTES) return -1;
    this.at++;
    return this.#varint();
  }

  /** If an array is next, moves to its first item and returns their number. Otherwise returns -1. */
  enterArray(): number {
    if (this.bytes[this.at] !== ARRAY) return -1;
    this.at++;
    return this.#varint();
  }

  list(count: number, depth: number): Reply[] {
    const items = Array<Reply>(count);
    for (let i = 0; i < count; i++) items[i] = this.next(depth + 1);
    return items;
  }

  /** Validates replies without decoding them. */
  #pass(count: number, depth: number): void {
    for (let i = 0; i < count; i++) {
      const kind = this.bytes[this.#skip(1)]!;
      if (kind === INTEGER || kind === DOUBLE) this.#skip(8);
      else if (kind >= ARRAY) {
        if (kind >= KINDS.length || depth + 1 === DEPTH_MAX) throw MALFORMED;
        this.#pass(this.#varint(), depth + 1);
      } else if (kind === BYTES || KINDS[kind] === "simple" || KINDS[kind] === "error") {
        this.#skip(this.#varint());
      }
    }
  }

  /** The next 8 bytes. */
  #number(): DataView {
    const at = this.#skip(8);
    for (let i = 0; i < 8; i++) scratch[i] = this.bytes[at + i]!;
    return scratchView;
  }

  /** Skips the text "OK" if it is next, and returns whether it did. */
  #skipsOk(): boolean {
    const { bytes, at } = this;
    const isOk = bytes[at] === 2 && bytes[at + 1] === OK_TEXT[0] && bytes[at + 2] === OK_TEXT[1];
    if (isOk) this.at += 3;
    return isOk;
  }

  next(depth: number): Reply {
    const kind = KINDS[this.bytes[this.#skip(1)]!];
    switch (kind) {
      case "nil":
        return NIL;
      case "nilArray":
        return NIL_ARRAY;
      case "integer": {
        const value = this.#number().getBigInt64(0);
        const small = Number(value);
        return { kind, value: Number.isSafeInteger(small) ? small : value };
      }
      case "double":
        return { kind, value: this.#number().getFloat64(0) };
      case "simple":
        return this.#skipsOk() ? OK : { kind, text: fromUtf8(this.#value()) };
      case "error":
        return { kind, text: fromUtf8(this.#value()) };
      case "bytes":
        return { kind, value: this.#value() };
      case undefined:
        throw MALFORMED;
      default:
        return this.#items(kind, depth);
    }
  }

  #items(kind: Extract<Reply, { items: unknown }>["kind"], depth: number): Reply {
    const count = this.#varint();
    // Every item has a byte at least, so that a false count costs nothing.
    if (depth === DEPTH_MAX || count > this.bytes.length - this.at) throw MALFORMED;
    if (depth !== 1 || count < ENCODED_ITEMS_MIN) return { kind, items: this.list(count, depth) };
    const start = this.at;
    this.#pass(count, depth);
    const bytes = this.bytes.subarray(start, this.at);
    const put = (
      target: Uint8Array,
      at: number,
    ): number => (target.set(bytes, at), at + bytes.length);
    const create = (): Reply[] => new ReplyReader(bytes).list(count, 1);
    return deferredList(kind, { count, size: bytes.length, bytes, put, create });
  }

  #value(): Uint8Array {
    return this.bytes.subarray(this.#skip(this.#varint()), this.at);
  }

  /** @returns Where the skipped part begins. */
  #skip(length: number): number {
    if ((this.at += length) > this.bytes.length) throw MALFORMED;
    return this.at - length;
  }

  #varint(): number {
    const value = tryVarint(this.bytes, this);
    if (value < 0) throw MALFORMED;
    return value;
  }
}

/** The approximate encoded size of a reply. */
export function replyBytesOf(reply: Reply): number {
  if (reply.kind === "bytes") return reply.value.length + 8;
  if (!("items" in reply)) return 8;
  const deferred = deferredItemsOf(reply);
  if (deferred !== undefined) return 8 + deferred.size + 6 * deferred.count;
  let bytes = 8;
  for (const item of reply.items) bytes += replyBytesOf(item);
  return bytes;
}

/** An error reply that a command throws. */
export class Refusal extends Error {
  override readonly name = "Refusal";
}

/** Returns the result of `work`, or the error reply for the {@link Refusal} that it throws. */
export function orRefusal<T>(work: () => T): T | Reply {
  try {
    return work();
  } catch (error) {
    if (error instanceof Refusal) return refusal(error.message);
    throw error;
  }
}
