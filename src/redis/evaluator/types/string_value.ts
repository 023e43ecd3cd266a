// A string as commands see it, whether it is stored in its head or in chunks. docs/internals/redis-format.md, "Chunked strings".

import { EMPTY } from "../../../base/bytes.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { BYTES_PER_STEP, TooManyRows } from "../values/limits.ts";
import { bytes, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { type ChunkedHead, type Head, isPlainString, type StringHead } from "../formats/heads.ts";
import { bulkReply, collect, flatMapPages, loaded, mapPages, type Pages } from "../view/paging.ts";
import { memberPages } from "./member_pages.ts";
import { StructureKey } from "./structure_key.ts";
import {
  assemble,
  CHUNK_BYTES,
  chunkAt,
  chunkName,
  clip,
  countOnes,
  decodeChunk,
  encodeChunk,
  endOf,
  type Segment,
  segmentOf,
  splitIntoChunks,
} from "../formats/chunks.ts";

/** A partial write stores a longer string in chunks. Every HyperLogLog is shorter. */
const PLAIN_WRITE_BYTES_MAX = 16 * 1024;
/** So does a partial read or a TTL change of a string that is longer than this. */
const PLAIN_READ_BYTES_MAX = 256 * 1024;
/** The limit of Redis. */
const CHUNKED_BYTES_MAX = 512 * 1024 * 1024;
/** Up to this many bytes are read chunk by chunk, which needs no range to be loaded. */
const PAGE_BYTES = 32 * CHUNK_BYTES;

type AnyStringHead = StringHead | ChunkedHead;

/** A command needs more of a string at once than an ordinary evaluation may hold. */
export class TooManyBytes extends TooManyRows {
  override readonly message =
    `ERR the command would read more than ${REDIS_VALUE_BYTES_MAX} bytes of a string: use GETRANGE`;
}

/** The whole value of a string. @throws {Refusal} If the key has another type, or the value is too long */
export function stringValue(
  key: StructureKey,
  head: AnyStringHead | undefined = key.of("string"),
): Uint8Array | undefined {
  if (head === undefined || isPlainString(head)) return head?.value;
  return new StringValue(key, head).read(0, head.length);
}

/** The same as a reply, which can be streamed. */
export function stringReply(key: StructureKey, head: AnyStringHead | undefined): Reply {
  if (head === undefined || isPlainString(head)) return bytes(head?.value);
  return new StringValue(key, head).reply(0, head.length);
}

/** @throws {Refusal} If the key has another type */
export function openString(context: CommandContext, name: Uint8Array): StringValue {
  const key = new StructureKey(context, name);
  return new StringValue(key, key.of("string"));
}

/** As {@link openString}, for a command that reads only a part. A long plain string is converted in the background. */
export function openPart(context: CommandContext, name: Uint8Array): StringValue {
  const string = openString(context, name);
  if (string.needsChunks) string.key.requestReorganization(EMPTY, false);
  return string;
}

/** Changes the expiry time of a key of any type. A long plain string would be rewritten each time, so it is converted. */
export function putExpiry(key: StructureKey, head: Head, expireMs: number): void {
  if (head.type !== "string") return key.put({ ...head, expireMs });
  const string = new StringValue(key, { ...head, expireMs });
  const isLive = expireMs === 0 || expireMs > key.context.nowMs;
  // Another master may have replaced the string and swept its chunks, and this head may win over that one.
  const mustRewrite = !isPlainString(head) && key.context.rules.formats?.isMultiMaster === true;
  if (isLive && (string.needsChunks || mustRewrite)) string.save();
  else key.put(string.head!);
}

/** Replaces a key with a string that arrives in segments, in the encoding that suits partial access. */
export class StringBuilder {
  readonly #key: StructureKey;
  readonly #length: number;
  /** The value of a plain string, or the generation of a chunked one. */
  readonly #target: Uint8Array | bigint;
  #ones = 0;

  /** @param wasChunked It comes from strings of this table, so it may be as long as they are even if the format gate is closed. */
  constructor(key: StructureKey, length: number, wasChunked: boolean) {
    checkLength(key, length, wasChunked);
    const isPlain = length <= (mayChunk(key) ? PLAIN_WRITE_BYTES_MAX : REDIS_VALUE_BYTES_MAX);
    this.#key = key;
    this.#length = length;
    this.#target = isPlain ? new Uint8Array(length) : key.context.nextGeneration();
  }

  /** No two segments may touch the same chunk. */
  add(segment: Segment): void {
    const target = this.#target;
    if (typeof target !== "bigint") return target.set(segment.bytes, segment.at);
    for (const part of splitIntoChunks(segment)) {
      const value = encodeChunk(part);
      if (value === undefined) continue;
      this.#key.putMember(target, "chunk", chunkName(chunkAt(part.at)), value);
      this.#ones += countOnes(part.bytes);
    }
  }

  save(expireMs: number = this.#key.newExpiry()): void {
    const [target, length, ones] = [this.#target, this.#length, this.#ones];
    if (typeof target !== "bigint") this.#key.putString(target, expireMs);
    else this.#key.put({ type: "string", expireMs, generation: target, length, ones });
  }
}

function mayChunk({ context }: StructureKey): boolean {
  return context.rules.formats?.mayReencode === true;
}

function checkLength(key: StructureKey, length: number, isChunked: boolean): void {
  const hasChunks = mayChunk(key) || isChunked;
  const most = hasChunks ? CHUNKED_BYTES_MAX : REDIS_VALUE_BYTES_MAX;
  if (length <= most) return;
  const advice = length > CHUNKED_BYTES_MAX ? "" : ": a longer one needs redis.encodings=compact";
  throw new Refusal(`ERR string exceeds maximum allowed size (${most} bytes)${advice}`);
}

/** One command's view of a string. A key that does not exist is an empty one. Changes take effect with {@link save}. */
export class StringValue {
  #length: number;
  /** The chunks that have been written to, by number. */
  #edits: Map<number, Segment> | undefined;
  #addedOnes = 0;

  constructor(readonly key: StructureKey, readonly head: AnyStringHead | undefined) {
    this.#length = head === undefined ? 0 : isPlainString(head) ? head.value.length : head.length;
  }

  get length(): number {
    return this.#length;
  }

  get #chunked(): ChunkedHead | undefined {
    return this.head === undefined || isPlainString(this.head) ? undefined : this.head;
  }

  /** The number of bits that are set, if it is known without counting. */
  get knownOnes(): number | undefined {
    return this.#chunked?.ones;
  }

  /** Whether it is plain, and so long that {@link save} should convert it even without a change. */
  get needsChunks(): boolean {
    return this.#length > PLAIN_READ_BYTES_MAX && this.#chunked === undefined && mayChunk(this.key);
  }

  /** A copy of the bytes from `from` up to `to`, including unsaved changes. Those beyond the end are zeros. */
  read(from: number, to: number): Uint8Array {
    if (to - from > REDIS_VALUE_BYTES_MAX) throw new TooManyBytes();
    // The zeros between chunks take memory too.
    this.key.context.pay((to - from) / BYTES_PER_STEP);
    return assemble(this.#chunksIn(from, to), from, to);
  }

  #chunksIn(from: number, to: number): Segment[] {
    const { head, key } = this;
    const segments: Segment[] = [];
    for (let chunk = chunkAt(from); chunk * CHUNK_BYTES < Math.min(to, this.#length); chunk++) {
      const edited = this.#edits?.get(chunk);
      if (edited !== undefined) segments.push(edited);
      else if (head === undefined) continue;
      else if (isPlainString(head)) {
        segments.push(
          clip({ at: 0, bytes: head.value }, chunk * CHUNK_BYTES, (chunk + 1) * CHUNK_BYTES),
        );
      } else if (chunk * CHUNK_BYTES < head.length) {
        const value = key.getMember(head.generation, "chunk", chunkName(chunk));
        if (value !== undefined) segments.push(decodeChunk(chunk, value));
      }
    }
    return segments;
  }

  /** Stored bytes as a reply, which is streamed if it is long. The range must lie within the string. */
  reply(from: number, to: number): Reply {
    const { context } = this.key;
    if (context.mode.kind !== "paged") return bytes(this.read(from, to));
    return bulkReply(context, to - from, this.bytePages(from, to));
  }

  /** Stored bytes, including the zeros between chunks. */
  bytePages(from: number, to: number): Pages<Uint8Array> {
    return mapPages(
      this.sparsePages(from, to),
      (part) => typeof part === "number" ? new Uint8Array(part) : part,
    );
  }

  /** The same, except that a number stands for that many zeros. */
  *sparsePages(from: number, to: number): Pages<Uint8Array | number> {
    let at = from;
    function* zerosUpTo(end: number): Pages<number> {
      for (; at < end; at += PAGE_BYTES) yield [Math.min(PAGE_BYTES, end - at)];
    }
    for (const page of this.segments(from, to)) {
      yield [];
      for (const segment of page) {
        yield* zerosUpTo(segment.at);
        yield [segment.bytes];
        at = endOf(segment);
      }
    }
    yield* zerosUpTo(to);
  }

  /** What is stored from `from` up to `to`, in order, with at most one nonempty segment for each chunk. */
  *segments(from = 0, to = this.#length): Pages<Segment> {
    const { key } = this;
    const head = this.#chunked;
    const within = (segment: Segment): Segment[] =>
      [clip(segment, from, to)].filter(({ bytes }) => bytes.length > 0);
    if (head === undefined || to - from <= PAGE_BYTES) {
      const chunks = yield* loaded(key.context, () => this.#chunksIn(from, to));
      return yield chunks.flatMap(within);
    }
    const isLarge = Math.min(head.ones * CHUNK_BYTES, to - from) > REDIS_VALUE_BYTES_MAX;
    // A row budget would notice that only after the chunks were loaded.
    if (isLarge && key.context.mode.kind === "budgeted") throw new TooManyBytes();
    const range = { from: chunkName(chunkAt(from)), to: chunkName(chunkAt(to - 1) + 1) };
    const rows = memberPages(key.context, key, head.generation, "chunk", range);
    yield* flatMapPages(rows, (row) => within(segmentOf(row)));
  }

  /** Appends zeros up to a length. Call it before the first {@link write}. @throws {Refusal} If that is too long */
  grow(length: number): void {
    if (length <= this.#length) return;
    checkLength(this.key, length, this.#chunked !== undefined);
    this.#length = length;
  }

  /** Overwrites bytes within the length. */
  write(at: number, bytes: Uint8Array): void {
    const edits = this.#edits ??= new Map<number, Segment>();
    for (const part of splitIntoChunks({ at, bytes })) {
      const chunk = chunkAt(part.at);
      const start = chunk * CHUNK_BYTES;
      const edited = edits.get(chunk) ??
        { at: start, bytes: this.read(start, Math.min(start + CHUNK_BYTES, this.#length)) };
      edits.set(chunk, edited);
      const target = clip(edited, part.at, endOf(part)).bytes;
      if (this.#chunked !== undefined) this.#addedOnes += countOnes(part.bytes) - countOnes(target);
      target.set(part.bytes);
    }
  }

  save(): void {
    const { key, length } = this;
    const head = this.#chunked;
    // Chunks that concurrent masters change in place would be merged into a value that neither wrote.
    if (head === undefined || key.context.rules.formats?.isMultiMaster === true) {
      return this.saveAs(key);
    }
    for (const [chunk, segment] of this.#edits ?? []) {
      const value = encodeChunk(segment);
      if (value === undefined) key.removeMember(head.generation, "chunk", chunkName(chunk));
      else key.putMember(head.generation, "chunk", chunkName(chunk), value);
    }
    key.put({ ...head, length, ones: Math.max(0, head.ones + this.#addedOnes) });
  }

  /** Writes the whole string to a key, which may be in another table. */
  saveAs(target: StructureKey): void {
    const edits = this.#edits;
    const kept = collect(this.segments()).filter(({ at }) => edits?.has(chunkAt(at)) !== true);
    const wasChunked = this.#chunked !== undefined && target.context === this.key.context;
    const builder = new StringBuilder(target, this.#length, wasChunked);
    for (const segment of [...kept, ...edits?.values() ?? []]) builder.add(segment);
    builder.save(this.head?.expireMs);
  }
}
