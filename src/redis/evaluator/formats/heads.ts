// How a structure is kept in rows: its key is a hash key, the row with the empty sort key (the head) says what it is, and
// its members are further rows that name this life of it, its generation. So a key ends, or becomes something else, with
// one row. Invariant: members of another generation than the head's are nothing; the sweeper deletes them. Format and
// vectors: docs/internals/redis-format.md.

import {
  getBigU64BE,
  getU32BE,
  putBigU64BE,
  putU32BE,
  scratch,
  scratchView,
} from "../../../base/integers.ts";
import { slab } from "../../../base/byte_slab.ts";
import { concatBytes, EMPTY, equalBytes } from "../../../base/bytes.ts";
import { slottedHashKey, taggedHashKey, taggedName } from "../../../schema/key_format.ts";
import {
  EPOCH_2016_SECONDS,
  EXPIRE_TS_MAX,
  VALUE_HEADER_BYTES,
} from "../../../schema/value_format.ts";
import { type Mark, markOf, withMark } from "./marks.ts";
import type { KeyPlacement } from "../../../schema/redis_colocation.ts";
import { inlineCount, inlineFields } from "./inline_fields.ts";
import type { Row } from "./rows.ts";
import { colocatedHashKey, colocatedName } from "../values/colocated_keys.ts";

/** First byte of heads that are not a plain string, and of the sort keys of members. */
const MARK = 0xff;
const VERSION = 0;

const STRING_HEAD_BYTES = 11;
const COLLECTION_HEAD_BYTES = 23;
/** A hash has this version while it has field TTLs, so that servers without them refuse it and keep its rows. */
const FIELD_TTL_VERSION = 1;
const FIELD_TTL_HEAD_BYTES = 51;
/** The same for a collection with a rank index, and for a string in chunks. */
const RANKED_VERSIONS: Readonly<Record<CollectionType, number>> = { zset: 1, set: 1, hash: 3 };
const RANKED_FIELD_TTL_VERSION = 4;
const RANKED_HEAD_BYTES = 31;
const CHUNKED_VERSION = 1;
const CHUNKED_HEAD_BYTES = 31;
/** A hash whose fields follow its expiry time and generation. */
const INLINE_VERSION = 2;
const INLINE_HEAD_BYTES = 19;
const LIST_HEAD_BYTES = 35;
const STREAM_HEAD_BYTES = 63;
/** Mark, generation and kind, in front of every member's sort key. */
export const MEMBER_HEAD_BYTES = 10;

/** Types with members that are counted, by the letter of their heads. */
const COLLECTIONS = { 0x68: "hash", 0x74: "set", 0x7a: "zset" } as const;
const STRING = 0x73;
const LIST = 0x6c;
/** A stream is a list of a later version: servers that know none refuse it, and let its members live. */
const STREAM_VERSION = 1;
/** A stream with groups: servers that know none refuse it, and let its rows live. */
const GROUPED_VERSION = 2;
/** In front of the name of a group: its life, and the length of the name. */
const GROUP_BYTES = 10;
/** Of all groups in a head: every new entry writes them again. */
const GROUPS_BYTES_MAX = 32 * 1024;

export type CollectionType = (typeof COLLECTIONS)[keyof typeof COLLECTIONS];
const LETTERS: Readonly<Record<CollectionType, number>> = { hash: 0x68, set: 0x74, zset: 0x7a };

interface Life {
  /** Unix ms; 0 = never. */
  readonly expireMs: number;
  /** An unfinished edit. Only tools see it, and they keep it. */
  readonly unfinished?: Mark;
}

export interface StringHead extends Life {
  readonly type: "string";
  readonly value: Uint8Array;
}

/** A string whose bytes are in member rows (types/string_value.ts). */
export interface ChunkedHead extends Life {
  readonly type: "string";
  readonly generation: bigint;
  readonly length: number;
  /** The number of bits that are set. */
  readonly ones: number;
}

export interface CollectionHead extends Life {
  readonly type: CollectionType;
  readonly generation: bigint;
  /** Includes expired hash fields that have not been removed yet. */
  readonly members: number;
  /** All fields of a small hash (inline_fields.ts), which has no member rows. */
  readonly inline?: Uint8Array;
  readonly fieldTtls?: FieldTtls;
  /** The ID of its rank index (rank_index.ts). */
  readonly rankIndex?: bigint;
  /** The latest changes of members, which the nodes of that index do not count yet (rank_nodes.ts). */
  readonly uncounted?: Uint8Array;
}

/** A summary of the fields of a hash that have a TTL. Times are Unix ms. */
export interface FieldTtls {
  readonly count: number;
  /** No field expires earlier. */
  readonly firstMs: number;
  /** The latest expiry time. */
  readonly lastMs: number;
}

/** Elements have the positions `first` up to `next`, exclusive. */
export interface ListHead extends Life {
  readonly type: "list";
  readonly generation: bigint;
  readonly first: bigint;
  readonly next: bigint;
}

/** Names are numbers of 128 bits: milliseconds, and a number in them. */
export interface StreamHead extends Life {
  readonly type: "stream";
  readonly generation: bigint;
  readonly length: number;
  /** The highest name that an entry ever had. */
  readonly last: bigint;
  /** The highest name of an entry that was deleted by it; 0 = none. */
  readonly deleted: bigint;
  /** Entries that were ever added. */
  readonly added: bigint;
  readonly groups: readonly GroupName[];
}

/** A group of consumers. Its rows name its life as those of a collection name theirs, so that it ends with its name. */
export interface GroupName {
  readonly name: Uint8Array;
  readonly life: bigint;
}

export type Head = StringHead | ChunkedHead | CollectionHead | ListHead | StreamHead;

/** Whether a key is a string that is stored in its head. */
export function isPlainString(head: Head): head is StringHead {
  return "value" in head;
}

/** The head for a key whose index rows are left out or become orphans. The index is built again when it is needed. */
export function withoutRankIndex<H extends Head>(head: H): H {
  if (!("rankIndex" in head)) return head;
  const { rankIndex: _id, uncounted: _changes, ...rest } = head;
  return rest as H;
}

export function rankIndexOf(head: Head | undefined): bigint | undefined {
  return head !== undefined && "members" in head ? head.rankIndex : undefined;
}

/** The value of a head row for readers that are not shown the rank index of a set or hash. */
export function withoutNameIndex(stored: Uint8Array): Uint8Array {
  if (stored[0] !== MARK) return stored;
  const mark = markOf(stored);
  const head = decodeHead(mark?.plain ?? stored, 0);
  if (typeof head === "string" || head.type === "zset" || rankIndexOf(head) === undefined) {
    return stored;
  }
  const plain = encodeHead(withoutRankIndex(head));
  return mark === undefined ? plain : withMark(plain, mark);
}

/** When a key stops existing, in Unix ms; 0 = never. A hash also does when its last field expires. */
export function effectiveExpiryMs(head: Head): number {
  if (head.unfinished !== undefined) return 0;
  const { expireMs } = head;
  const ttls = head.type === "hash" ? head.fieldTtls : undefined;
  if (ttls === undefined || ttls.count < (head as CollectionHead).members) return expireMs;
  return Math.min(expireMs || Infinity, ttls.lastMs);
}

export function hasExpired(head: Head, nowMs: number): boolean {
  const expireMs = effectiveExpiryMs(head);
  return expireMs !== 0 && expireMs <= nowMs;
}

/** The expiry time of a head while RESTORE stores its members (dump/staged_restore.ts). It has always passed. */
export const STAGING_EXPIRE_MS = 1;

/** Where the first element of a list is put: there is room on both sides. */
export const LIST_MIDDLE = 2n ** 63n;

/**
 * Reads the row with the empty sort key.
 *
 * @param expireTs Of the row, seconds since 2016; 0 = never.
 * @returns What is wrong, as text, if it is of a later version or broken.
 */
export function decodeHead(stored: Uint8Array, expireTs: number): Head | string {
  const letter = stored[0] === MARK ? stored[1] : undefined;
  const collection = letter === undefined
    ? undefined
    : COLLECTIONS[letter as keyof typeof COLLECTIONS];
  if (letter !== STRING && letter !== LIST && collection === undefined) {
    // Written by a program that knows no structures, or without need of a mark.
    const expireMs = expireTs === 0 ? 0 : (expireTs + EPOCH_2016_SECONDS) * 1000;
    return { type: "string", expireMs, value: stored };
  }
  const mark = markOf(stored);
  if (mark !== undefined) {
    const head = decodeHead(mark.plain, expireTs);
    // A hold is dropped, so whoever rewrites the head ends it.
    return typeof head === "string" || mark.edit.length === 0
      ? head
      : { ...head, unfinished: mark };
  }
  if (letter === LIST && (stored[2] === STREAM_VERSION || stored[2] === GROUPED_VERSION)) {
    return decodeStream(stored);
  }
  if (collection === "hash" && stored[2] === INLINE_VERSION) return decodeInline(stored);
  if (collection === "hash" && isFieldTtlVersion(stored[2])) return decodeHash(stored);
  if (collection !== undefined && stored[2] === RANKED_VERSIONS[collection]) {
    return decodeRanked(collection, stored);
  }
  if (letter === STRING && stored[2] === CHUNKED_VERSION) return decodeChunked(stored);
  if (stored.length > 2 && stored[2] !== VERSION) {
    return `its format is version ${stored[2]}, which a later version of the servers wrote`;
  }
  if (letter === STRING) {
    if (stored.length < STRING_HEAD_BYTES) return "its first row is truncated";
    const expireMs = Number(getBigU64BE(stored, 3));
    return { type: "string", expireMs, value: stored.subarray(STRING_HEAD_BYTES) };
  }
  if (stored.length !== (letter === LIST ? LIST_HEAD_BYTES : COLLECTION_HEAD_BYTES)) {
    return "its first row has the wrong length for a structure";
  }
  // Most live for ever, and a number of 64 bits costs an allocation.
  const lives = getU32BE(stored, 3) === 0 && getU32BE(stored, 7) === 0;
  const expireMs = lives ? 0 : Number(getBigU64BE(stored, 3));
  const generation = getBigU64BE(stored, 11);
  if (collection !== undefined) {
    return { type: collection, expireMs, generation, members: getU32BE(stored, 19) };
  }
  const [first, next] = [getBigU64BE(stored, 19), getBigU64BE(stored, 27)];
  return { type: "list", expireMs, generation, first, next };
}

/** Tests a stored head, including its value header, without decoding it. */
export function hasFieldTtls(row: Uint8Array): boolean {
  let at = VALUE_HEADER_BYTES;
  if (row[at] === MARK && row[at + 1] === LIST) {
    at = row.length - (markOf(row.subarray(at))?.plain.length ?? 0);
  }
  return row[at] === MARK && row[at + 1] === LETTERS.hash && isFieldTtlVersion(row[at + 2]);
}

function isFieldTtlVersion(version: number | undefined): boolean {
  return version === FIELD_TTL_VERSION || version === RANKED_FIELD_TTL_VERSION;
}

function decodeHash(stored: Uint8Array): CollectionHead | string {
  const isRanked = stored[2] === RANKED_FIELD_TTL_VERSION;
  const end = FIELD_TTL_HEAD_BYTES;
  if (isRanked ? stored.length < end + 8 : stored.length !== end) {
    return "its first row has the wrong length for a hash";
  }
  return {
    type: "hash",
    expireMs: timeFrom(stored, 23),
    generation: getBigU64BE(stored, 11),
    members: getU32BE(stored, 19),
    fieldTtls: {
      count: getU32BE(stored, 31),
      firstMs: timeFrom(stored, 35),
      lastMs: timeFrom(stored, 43),
    },
    ...isRanked && { rankIndex: getBigU64BE(stored, end), uncounted: stored.subarray(end + 8) },
  };
}

/** The effective expiry time stands where every head has its expiry time, so {@link headExpiryMs} needs no special case. */
function encodeHash(head: CollectionHead, { count, firstMs, lastMs }: FieldTtls): Uint8Array {
  const { rankIndex, uncounted = EMPTY } = head;
  const index = rankIndex === undefined
    ? EMPTY
    : concatBytes([positionBytes(rankIndex), uncounted]);
  const stored = marked(LETTERS.hash, FIELD_TTL_HEAD_BYTES + index.length, effectiveExpiryMs(head));
  stored[2] = rankIndex === undefined ? FIELD_TTL_VERSION : RANKED_FIELD_TTL_VERSION;
  stored.set(index, FIELD_TTL_HEAD_BYTES);
  putBigU64BE(stored, 11, head.generation);
  putU32BE(stored, 19, head.members);
  stored.set(timeBytes(head.expireMs), 23);
  putU32BE(stored, 31, count);
  stored.set(timeBytes(firstMs), 35);
  stored.set(timeBytes(lastMs), 43);
  return stored;
}

function decodeRanked(type: CollectionType, stored: Uint8Array): CollectionHead | string {
  if (stored.length < RANKED_HEAD_BYTES) {
    return "its first row has the wrong length for an indexed collection";
  }
  return {
    type,
    expireMs: timeFrom(stored, 3),
    generation: getBigU64BE(stored, 11),
    members: getU32BE(stored, 19),
    rankIndex: getBigU64BE(stored, 23),
    uncounted: stored.subarray(RANKED_HEAD_BYTES),
  };
}

function encodeRanked(head: CollectionHead, rankIndex: bigint): Uint8Array {
  const { uncounted = EMPTY } = head;
  const stored = marked(LETTERS[head.type], RANKED_HEAD_BYTES + uncounted.length, head.expireMs);
  stored[2] = RANKED_VERSIONS[head.type];
  putBigU64BE(stored, 11, head.generation);
  putU32BE(stored, 19, head.members);
  putBigU64BE(stored, 23, rankIndex);
  stored.set(uncounted, RANKED_HEAD_BYTES);
  return stored;
}

function decodeChunked(stored: Uint8Array): ChunkedHead | string {
  if (stored.length !== CHUNKED_HEAD_BYTES) {
    return "its first row has the wrong length for a chunked string";
  }
  return {
    type: "string",
    expireMs: timeFrom(stored, 3),
    generation: getBigU64BE(stored, 11),
    length: getU32BE(stored, 19),
    ones: Number(getBigU64BE(stored, 23)),
  };
}

function encodeChunked(head: ChunkedHead): Uint8Array {
  const stored = marked(STRING, CHUNKED_HEAD_BYTES, head.expireMs);
  stored[2] = CHUNKED_VERSION;
  putBigU64BE(stored, 11, head.generation);
  putU32BE(stored, 19, head.length);
  putBigU64BE(stored, 23, BigInt(head.ones));
  return stored;
}

function decodeInline(stored: Uint8Array): CollectionHead | string {
  const inline = stored.subarray(INLINE_HEAD_BYTES);
  const members = inlineCount(inline);
  if (!members) return "its first row has the wrong length for a hash";
  return {
    type: "hash",
    expireMs: timeFrom(stored, 3),
    generation: getBigU64BE(stored, 11),
    members,
    inline,
  };
}

function encodeInline({ expireMs, generation }: CollectionHead, inline: Uint8Array): Uint8Array {
  const stored = marked(LETTERS.hash, INLINE_HEAD_BYTES + inline.length, expireMs);
  stored[2] = INLINE_VERSION;
  putBigU64BE(stored, 11, generation);
  stored.set(inline, INLINE_HEAD_BYTES);
  return stored;
}

export type InlineHead = CollectionHead & { readonly inline: Uint8Array };

export function isInline(head: Head): head is InlineHead {
  return head.type === "hash" && head.inline !== undefined;
}

/** The rows that an inline hash would have in the basic encoding. */
export function inlineRows({ generation, inline }: InlineHead): Row[] {
  return inlineFields(inline).map(({ name, value }) => ({
    sortKey: memberKey(generation, "field", name),
    value,
  }));
}

/** Unix ms as 8 bytes that sort by time. */
export function timeBytes(ms: number): Uint8Array {
  return positionBytes(BigInt(ms));
}

export function timeFrom(bytes: Uint8Array, at = 0): number {
  return getU32BE(bytes, at) * 2 ** 32 + getU32BE(bytes, at + 4);
}

function decodeStream(stored: Uint8Array): StreamHead | string {
  const groups = groupsIn(stored);
  if (groups === undefined || (groups.length === 0) !== (stored[2] === STREAM_VERSION)) {
    return "its first row has the wrong length for a stream";
  }
  return {
    type: "stream",
    expireMs: Number(getBigU64BE(stored, 3)),
    generation: getBigU64BE(stored, 11),
    length: getU32BE(stored, 19),
    last: entryNameFrom(stored, 23),
    deleted: entryNameFrom(stored, 39),
    added: getBigU64BE(stored, 55),
    groups,
  };
}

/** The groups in the head of a stream; `undefined` if it is cut off. */
function groupsIn(stored: Uint8Array): readonly GroupName[] | undefined {
  const groups: GroupName[] = [];
  let at = STREAM_HEAD_BYTES;
  while (at + GROUP_BYTES <= stored.length) {
    const end = at + GROUP_BYTES + ((stored[at + 8]! << 8) | stored[at + 9]!);
    const name = stored.subarray(at + GROUP_BYTES, end);
    groups.push({ name, life: getBigU64BE(stored, at) });
    at = end;
  }
  return at === stored.length ? groups : undefined;
}

function groupsBytes(groups: readonly GroupName[]): number {
  return groups.reduce((sum, { name }) => sum + GROUP_BYTES + name.length, 0);
}

/** Whether a stream can have these groups. */
export function haveRoom(groups: readonly GroupName[]): boolean {
  return groupsBytes(groups) <= GROUPS_BYTES_MAX;
}

function encodeStream(head: StreamHead): Uint8Array {
  const { groups } = head;
  const stored = marked(LIST, STREAM_HEAD_BYTES + groupsBytes(groups), head.expireMs);
  stored[2] = groups.length === 0 ? STREAM_VERSION : GROUPED_VERSION;
  putBigU64BE(stored, 11, head.generation);
  putU32BE(stored, 19, head.length);
  stored.set(entryNameBytes(head.last), 23);
  stored.set(entryNameBytes(head.deleted), 39);
  putBigU64BE(stored, 55, head.added);
  let at = STREAM_HEAD_BYTES;
  for (const { name, life } of groups) {
    putBigU64BE(stored, at, life);
    stored[at + 8] = name.length >> 8;
    stored[at + 9] = name.length;
    stored.set(name, at + GROUP_BYTES);
    at += GROUP_BYTES + name.length;
  }
  return stored;
}

/** The name of an entry of a stream as 16 bytes that sort as it does. */
export function entryNameBytes(name: bigint): Uint8Array {
  const bytes = slab.take(16);
  putBigU64BE(bytes, 0, name >> 64n);
  putBigU64BE(bytes, 8, name);
  return bytes;
}

export function entryNameFrom(bytes: Uint8Array, at = 0): bigint {
  return (getBigU64BE(bytes, at) << 64n) | getBigU64BE(bytes, at + 8);
}

/** @param hasPlainExpiry Strings keep whole seconds only, and native readers see their value. */
export function encodeHead(head: Head, hasPlainExpiry = false): Uint8Array {
  if (head.unfinished !== undefined) {
    const { unfinished, ...plain } = head;
    return withMark(encodeHead(plain), unfinished);
  }
  const { expireMs } = head;
  if (head.type === "string") {
    if (!isPlainString(head)) return encodeChunked(head);
    const { value } = head;
    if (value[0] !== MARK && (expireMs === 0 || hasPlainExpiry)) return value;
    const stored = marked(STRING, STRING_HEAD_BYTES + value.length, expireMs);
    stored.set(value, STRING_HEAD_BYTES);
    return stored;
  }
  if (head.type === "stream") return encodeStream(head);
  if (head.type === "hash" && head.inline) return encodeInline(head, head.inline);
  if (head.type === "hash" && head.fieldTtls) return encodeHash(head, head.fieldTtls);
  if (head.type !== "list" && head.rankIndex !== undefined) {
    return encodeRanked(head, head.rankIndex);
  }
  const isList = head.type === "list";
  const stored = isList
    ? marked(LIST, LIST_HEAD_BYTES, expireMs)
    : marked(LETTERS[head.type], COLLECTION_HEAD_BYTES, expireMs);
  putBigU64BE(stored, 11, head.generation);
  if (isList) {
    putBigU64BE(stored, 19, head.first);
    putBigU64BE(stored, 27, head.next);
  } else putU32BE(stored, 19, head.members);
  return stored;
}

function marked(letter: number, length: number, expireMs: number): Uint8Array {
  const stored = slab.take(length);
  stored[0] = MARK;
  stored[1] = letter;
  stored[2] = VERSION;
  if (expireMs !== 0) putBigU64BE(stored, 3, BigInt(expireMs));
  return stored;
}

/**
 * When a head expires, in Unix ms; 0 = never. It accepts any value, because native clients write rows with an empty sort key too.
 *
 * @param expireTs Of the row, seconds since 2016.
 */
export function headExpiryMs(value: Uint8Array, expireTs: number): number {
  if (expireTs === 0) return 0;
  if (value[0] === MARK && value.length >= STRING_HEAD_BYTES) {
    const expireMs = getU32BE(value, 3) * 2 ** 32 + getU32BE(value, 7);
    if (rowExpiryOf(expireMs) === expireTs) return expireMs;
  }
  return (expireTs + EPOCH_2016_SECONDS) * 1000;
}

/** The expiry of a head's row: the first whole second at which it is over; 0 = never. */
export function rowExpiryOf(expireMs: number): number {
  if (expireMs === 0) return 0;
  const seconds = Math.ceil(expireMs / 1000) - EPOCH_2016_SECONDS;
  return seconds >= EXPIRE_TS_MAX ? 0 : Math.max(1, seconds);
}

/** What a member row is for. */
export type MemberKind =
  | "field"
  | "expiry"
  | "deadline"
  | "member"
  | "score"
  | "rank"
  | "nameRank"
  | "chunk"
  | "request"
  | "tail"
  | "element"
  | "entry"
  | "group"
  | "consumer"
  | "pending"
  | "control"
  | "input"
  | "owned"
  /** Never stored (member_cursors.ts). */
  | "cursor";
const KINDS: Readonly<Record<MemberKind, number>> = {
  field: 0x66,
  expiry: 0x78,
  deadline: 0x64,
  member: 0x6d,
  score: 0x73,
  rank: 0x72,
  nameRank: 0x52,
  chunk: 0x62,
  request: 0x71,
  tail: 0x74,
  element: 0x69,
  entry: 0x65,
  group: 0x67,
  consumer: 0x63,
  pending: 0x70,
  control: 0x44,
  input: 0x49,
  owned: 0x6f,
  cursor: 0x3f,
};

const KIND_NAMES: ReadonlyMap<number, MemberKind> = new Map(
  Object.entries(KINDS).map(([kind, letter]) => [letter, kind as MemberKind]),
);

/** The kind of a member's sort key; `undefined` if this version does not know it. */
export function kindOf(sortKey: Uint8Array): MemberKind | undefined {
  return KIND_NAMES.get(sortKey[MEMBER_HEAD_BYTES - 1]!);
}

/** The sort key of a member; with an empty rest the start of all of this kind. */
export function memberKey(generation: bigint, kind: MemberKind, rest: Uint8Array): Uint8Array {
  const key = slab.take(MEMBER_HEAD_BYTES + rest.length);
  key[0] = MARK;
  putBigU64BE(key, 1, generation);
  key[9] = KINDS[kind];
  key.set(rest, MEMBER_HEAD_BYTES);
  return key;
}

/** Whether it is the row of a group of consumers, which is written with all that they get and acknowledge. */
export function isGroupRow(sortKey: Uint8Array): boolean {
  return sortKey.length === MEMBER_HEAD_BYTES && sortKey[0] === MARK && sortKey[9] === KINDS.group;
}

/** The rows that the rank index of a type counts, and its own. The latter sort first, so that it can be checked in one pass. */
export const RANKED_KINDS: Readonly<
  Record<CollectionType, { readonly counted: MemberKind; readonly nodes: MemberKind }>
> = {
  zset: { counted: "score", nodes: "rank" },
  set: { counted: "member", nodes: "nameRank" },
  hash: { counted: "field", nodes: "nameRank" },
};

/** Whether the row of a key is a part of a node of a rank index. */
export function isRankRow(sortKey: Uint8Array): boolean {
  return sortKey[9] === KINDS.rank || sortKey[9] === KINDS.nameRank;
}

/** Whether a row has the counts of the root of a rank index, which every split of a leaf writes. */
export function isRankRoot(sortKey: Uint8Array): boolean {
  return sortKey.length === MEMBER_HEAD_BYTES + 17 && isRankRow(sortKey) &&
    sortKey.subarray(MEMBER_HEAD_BYTES + 8).every((byte) => byte === 0);
}

/** Whether reading a row asks for its key to be reorganized. Such a row is never stored. */
export function isRequestRow(sortKey: Uint8Array): boolean {
  return sortKey.length > MEMBER_HEAD_BYTES && sortKey[9] === KINDS.request;
}

/** Whether a row is that of a consumer of a stream. */
export function isConsumerRow(sortKey: Uint8Array): boolean {
  return sortKey[0] === MARK && sortKey[9] === KINDS.consumer;
}

/** Whether a row holds the expiry time of a hash field. */
export function isExpiryRow(sortKey: Uint8Array): boolean {
  return sortKey[0] === MARK && sortKey[9] === KINDS.expiry;
}

/** Where all members of a kind end. */
export function kindEnd(generation: bigint, kind: MemberKind): Uint8Array {
  const key = memberKey(generation, kind, EMPTY);
  // Kinds are letters.
  key[MEMBER_HEAD_BYTES - 1]!++;
  return key;
}

/** The next name there can be. */
export function behind(name: Uint8Array): Uint8Array {
  return concatBytes([name, NOTHING]);
}

const NOTHING = new Uint8Array(1);

/** What {@link memberKey} was given as the rest, as a view. */
export function restOf(sortKey: Uint8Array): Uint8Array {
  return sortKey.subarray(MEMBER_HEAD_BYTES);
}

/** {@link restOf} the sort key of a row. */
export function nameIn(row: Row): Uint8Array {
  return row.sortKeyFrom?.(MEMBER_HEAD_BYTES) ?? restOf(row.sortKey);
}

/** The generation that a sort key names; `undefined` if it is none of a member. */
export function generationOf(sortKey: Uint8Array): bigint | undefined {
  if (sortKey.length < MEMBER_HEAD_BYTES || sortKey[0] !== MARK) return undefined;
  return getBigU64BE(sortKey, 1);
}

/**
 * Whether a member belongs to nothing any more: its key has ended, is something else, or is a list that was cut.
 *
 * @param head What is stored there; `undefined` = nothing that lives.
 */
export function isLeftOver(sortKey: Uint8Array, head: Uint8Array | undefined): boolean {
  const generation = generationOf(sortKey);
  if (generation === undefined) return false;
  const found = head === undefined ? undefined : decodeHead(head, 0);
  // Of a later version: this one does not know what belongs to it.
  if (typeof found === "string") return false;
  return found === undefined || !isMemberOf(found, sortKey);
}

/** Whether a row is a part of the key that has this head. */
export function isMemberOf(head: Head, sortKey: Uint8Array): boolean {
  if (isPlainString(head)) return false;
  const generation = generationOf(sortKey);
  if (head.generation !== generation) {
    if (generation !== undefined && sortKey[9] === KINDS.input) {
      // A staging head has no mark, although the key that it precedes may have one.
      return head.unfinished?.id === generation || head.expireMs === STAGING_EXPIRE_MS;
    }
    return head.type === "stream" && head.groups.some(({ life }) => life === generation);
  }
  if ("members" in head && sortKey[9] === KINDS[RANKED_KINDS[head.type].nodes]) {
    return head.rankIndex === getBigU64BE(sortKey, MEMBER_HEAD_BYTES);
  }
  if (isInline(head)) return false;
  if (head.type !== "list" || sortKey.length !== MEMBER_HEAD_BYTES + 8) return true;
  const position = getBigU64BE(sortKey, MEMBER_HEAD_BYTES);
  return position >= head.first && position < head.next;
}

/** A position as 8 bytes. */
export function positionBytes(position: bigint): Uint8Array {
  const bytes = slab.take(8);
  putBigU64BE(bytes, 0, position);
  return bytes;
}

/** A score as the value of a member's row. */
export function scoreBytes(score: number, bytes: Uint8Array = slab.take(8)): Uint8Array {
  // 0 and -0 are one score.
  scratchView.setFloat64(0, score === 0 ? 0 : score);
  for (let i = 0; i < 8; i++) bytes[i] = scratch[i]!;
  return bytes;
}

export function scoreOf(bytes: Uint8Array): number {
  // A view of its own costs more than eight bytes.
  for (let i = 0; i < 8; i++) scratch[i] = bytes[i]!;
  return scratchView.getFloat64(0);
}

/** A score as 8 bytes that sort as numbers do. */
export function sortableScore(score: number, bytes?: Uint8Array): Uint8Array {
  return flipped(scoreBytes(score, bytes));
}

/** What names the row of a member by its score. */
export function scoreIndex(score: number, member: Uint8Array): Uint8Array {
  const index = slab.take(8 + member.length);
  scratchView.setFloat64(0, score === 0 ? 0 : score);
  index.set(flipped(scratch));
  index.set(member, 8);
  return index;
}

/** What {@link sortableScore} was given, from the start of `bytes`. */
export function sortedScore(bytes: Uint8Array): number {
  const isPositive = bytes[0]! >= 0x80;
  for (let i = 0; i < 8; i++) {
    scratch[i] = bytes[i]! ^ (isPositive ? (i === 0 ? 0x80 : 0) : 0xff);
  }
  return scratchView.getFloat64(0);
}

function flipped(score: Uint8Array): Uint8Array {
  const isNegative = score[0]! >= 0x80;
  for (let i = 0; i < 8; i++) score[i]! ^= isNegative ? 0xff : i === 0 ? 0x80 : 0;
  return score;
}

const OPEN = 0x7b;
const CLOSE = 0x7d;

/**
 * The hash key of a Redis key. The empty one has none of its own, and what begins with its stand-in makes room. Keys with the
 * same text between the first "{" and the next "}" are together in one partition, as they are in one slot of Redis.
 */
export function hashKeyFor(key: Uint8Array, placement?: KeyPlacement): Uint8Array {
  if (placement?.isSlotted) return slottedHashKey(key, slab);
  const colocated = placement?.colocation && colocatedHashKey(key, placement.colocation);
  if (colocated) return colocated;
  // For keys of ordinary length a loop is faster than the call of indexOf().
  let open = 0;
  while (open < key.length && key[open] !== OPEN) open++;
  if (open < key.length) {
    const close = key.indexOf(CLOSE, open + 1);
    if (close > open + 1) return taggedHashKey(key, open + 1, close, slab);
  }
  if (key.length > 0 && key[0] !== MARK) return key;
  const hashKey = new Uint8Array(key.length + 1);
  hashKey[0] = MARK;
  hashKey.set(key, 1);
  return hashKey;
}

/** The Redis key of a hash key. */
export function keyFrom(hashKey: Uint8Array): Uint8Array {
  if (hashKey[0] !== MARK) return hashKey;
  return colocatedName(hashKey) ?? taggedName(hashKey) ?? hashKey.subarray(1);
}

/** Whether Redis clients look for a key under this hash key. A native row may have one that they would encode differently. */
export function isRedisHashKey(hashKey: Uint8Array, placement: KeyPlacement): boolean {
  return equalBytes(hashKeyFor(keyFrom(hashKey), placement), hashKey);
}

/** Whether a client has derived a hash key without the table's `redis.colocate`, which stores that key elsewhere. */
export function ignoresColocation(hashKey: Uint8Array, { colocation }: KeyPlacement): boolean {
  const expected = colocation && colocatedHashKey(keyFrom(hashKey), colocation);
  return expected ? !equalBytes(expected, hashKey) : false;
}
