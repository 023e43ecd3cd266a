// Replies as RESP2 or RESP3, written behind what a connection sends next. Invariant: a reply is one whole value of the
// protocol whatever is in it, so that a line break in a message moves no answer to another question.

import { utf8 } from "../../base/bytes.ts";
import type { OutBuffer } from "../../base/out_buffer.ts";
import { deferredItemsOf, doubleText, type Reply, ReplyReader } from "../evaluator/values/reply.ts";
import type { ListKind } from "../evaluator/view/paging.ts";

/** Version of the protocol that a client speaks. */
export type RespVersion = 2 | 3;

/** What a front answers by itself can be text for people, too. */
export type FrontReply = Reply | {
  /** RESP2: its bytes. */
  readonly kind: "verbatim";
  readonly text: string;
} | {
  /** Not asked for. RESP2: an array. */
  readonly kind: "push";
  readonly items: readonly Reply[];
} | {
  /** What there is to say was said. */
  readonly kind: "nothing";
};

/** Room for a type, the longest number and the end of a line. */
const HEAD_BYTES = 24;
const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;

const OK_LINE = utf8("+OK\r\n");
const NULL_2 = utf8("$-1\r\n");
const NULL_ARRAY_2 = utf8("*-1\r\n");
const NULL_3 = utf8("_\r\n");

/** See the file comment. */
export function writeReply(out: OutBuffer, reply: FrontReply, version: RespVersion): void {
  switch (reply.kind) {
    case "nil":
      return raw(out, version === 2 ? NULL_2 : NULL_3);
    case "nilArray":
      return raw(out, version === 2 ? NULL_ARRAY_2 : NULL_3);
    case "simple":
      return reply.text === "OK" ? raw(out, OK_LINE) : line(out, "+", reply.text);
    case "error":
      return line(out, "-", reply.text);
    case "integer":
      return integer(out, reply.value);
    case "bytes":
      return bulk(out, reply.value);
    case "double": {
      const text = doubleText(reply.value);
      if (version === 3) return line(out, ",", text);
      head(out, "$", text.length);
      return asciiLine(out, text);
    }
    case "verbatim": {
      if (version === 2) return bulk(out, utf8(reply.text));
      const bytes = utf8(`txt:${reply.text}`);
      head(out, "=", bytes.length);
      return ended(out, bytes);
    }
    case "nothing":
      return;
    case "push":
      head(out, version === 3 ? ">" : "*", reply.items.length);
      for (const item of reply.items) writeReply(out, item, version);
      return;
    default:
      return items(out, reply, version);
  }
}

function items(
  out: OutBuffer,
  list: Extract<Reply, { readonly items: readonly Reply[] }>,
  version: RespVersion,
): void {
  const encoded = deferredItemsOf(list);
  const reader = encoded?.bytes && new ReplyReader(encoded.bytes);
  const count = encoded?.count ?? list.items.length;
  const hasPairs = isPaired(list.kind, version);
  listHead(out, list.kind, count, version);
  if (encoded !== undefined) out.reserve(encoded.size + 6 * count);
  for (let i = 0; i < count; i++) {
    if (hasPairs && i % 2 === 0) head(out, "*", 2);
    if (reader === undefined) writeReply(out, list.items[i]!, version);
    else transcode(out, reader, version);
  }
}

/** Shorter strings are copied byte by byte, which costs less than a view of them. */
const VIEW_BYTES_MIN = 64;

/** Writes the next reply of a reader. */
function transcode(out: OutBuffer, reader: ReplyReader, version: RespVersion): void {
  const count = reader.enterArray();
  if (count >= 0) {
    head(out, "*", count);
    for (let i = 0; i < count; i++) transcode(out, reader, version);
    return;
  }
  const length = reader.enterBytes();
  if (length < 0) return writeReply(out, reader.next(2), version);
  const { bytes: source, at: start } = reader;
  reader.at += length;
  if (length >= VIEW_BYTES_MIN) return bulk(out, source.subarray(start, start + length));
  head(out, "$", length);
  out.reserve(length + 2);
  const { bytes, end } = out;
  for (let i = 0; i < length; i++) bytes[end + i] = source[start + i]!;
  bytes[end + length] = CR;
  bytes[end + length + 1] = LF;
  out.end = end + length + 2;
}

function asciiLine(out: OutBuffer, text: string): void {
  out.reserve(text.length + 2);
  for (let i = 0; i < text.length; i++) out.bytes[out.end++] = text.charCodeAt(i);
  out.bytes[out.end++] = CR;
  out.bytes[out.end++] = LF;
}

/** Whether every two items of a list are wrapped in an array. */
export function isPaired(kind: ListKind, version: RespVersion): boolean {
  return kind === (version === 3 ? "pairs" : "entries");
}

export function listHead(
  out: OutBuffer,
  kind: ListKind,
  items: number,
  version: RespVersion,
): void {
  if (version === 3 && (kind === "map" || kind === "entries")) head(out, "%", items / 2);
  else if (version === 3 && kind === "set") head(out, "~", items);
  else head(out, "*", isPaired(kind, version) ? items / 2 : items);
}

function integer(out: OutBuffer, value: number | bigint): void {
  if (typeof value === "number" && value >= 0) return head(out, ":", value);
  line(out, ":", String(value));
}

/** A type and a count or length from 0. */
export function head(out: OutBuffer, type: string, value: number): void {
  out.reserve(HEAD_BYTES);
  const { bytes } = out;
  let at = out.end;
  bytes[at++] = type.charCodeAt(0);
  if (value < 100) {
    if (value >= 10) bytes[at++] = ZERO + (value / 10 | 0);
    bytes[at++] = ZERO + value % 10;
  } else {
    const text = String(value);
    for (let i = 0; i < text.length; i++) bytes[at++] = text.charCodeAt(i);
  }
  bytes[at++] = CR;
  bytes[at++] = LF;
  out.end = at;
}

function bulk(out: OutBuffer, value: Uint8Array): void {
  head(out, "$", value.length);
  ended(out, value);
}

function ended(out: OutBuffer, value: Uint8Array): void {
  out.reserve(value.length + 2);
  out.bytes.set(value, out.end);
  out.end += value.length;
  out.bytes[out.end++] = CR;
  out.bytes[out.end++] = LF;
}

export function raw(out: OutBuffer, value: Uint8Array): void {
  out.reserve(value.length);
  out.bytes.set(value, out.end);
  out.end += value.length;
}

/** Text that must not end before its end. */
function line(out: OutBuffer, type: string, text: string): void {
  raw(out, utf8(`${type}${text.replace(/[\r\n]/g, " ")}\r\n`));
}
