// What hashes, sets and sorted sets have in common: a row for each member, which is looked up, removed, or scanned page by page.

import { concatBytes, EMPTY, fromUtf8, latin, utf8 } from "../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import type { RankedRows, Row } from "../formats/rows.ts";
import { array, bytes, integer, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { globOf } from "../values/glob.ts";
import {
  behind,
  type CollectionHead,
  type CollectionType,
  type MemberKind,
  nameIn,
  restOf,
  timeBytes,
  timeFrom,
} from "../formats/heads.ts";
import { inlineValue } from "../formats/inline_fields.ts";
import { BYTES_PER_STEP } from "../values/limits.ts";
import { intArg } from "../values/numbers.ts";
import { StructureKey } from "./structure_key.ts";
import {
  computedReply,
  expectRows,
  finish,
  joinPages,
  type ListKind,
  mapWork,
  type Pages,
  type Work,
} from "../view/paging.ts";
import { findPosition, POSITION_MARK, recordPosition } from "./member_cursors.ts";
import { memberCount, memberPages, type PagedRange } from "./member_pages.ts";
import { RankIndex, UNINDEXED_MAX } from "./rank_index.ts";
import { type Columns, rowsReply } from "./row_lists.ts";
import type { CountChange } from "../formats/rank_nodes.ts";

/**
 * Up to so many members with short names and values are given at once, whatever COUNT says, and more of a set that has only
 * whole numbers: as a Redis 7.2 does. Programs that show pages rely on COUNT for all others.
 */
const AT_ONCE_MAX = 128;
const NUMBERS_AT_ONCE_MAX = 512;
const SHORT_BYTES_MAX = 64;
const WHOLE_NUMBER = /^(0|-?[1-9]\d{0,17})$/;
/** A page ends sooner if it has this many bytes. */
const PAGE_BYTES_MAX = 4 * 1024 * 1024;
const PAGE_DEFAULT = 10;
const PAGE_MAX = 10_000;
const MARK = new Uint8Array([POSITION_MARK]);
/** In a script or transaction, HLEN subtracts at most this many expired fields. In Redis, too, it includes those that have not been removed yet. */
const COUNTED_MAX = 100_000;
const START = utf8("0");

/** A hash, a set or a sorted set as a command finds it. */
export class Collection {
  readonly key: StructureKey;
  /** `undefined` if the key does not exist. */
  readonly head: CollectionHead | undefined;
  /** The kind of the rows that are sorted by the names of members. */
  readonly kind: MemberKind;
  readonly #context: CommandContext;
  /** Whether hash fields may have expired without having been removed. */
  readonly #mayHaveExpired: boolean;

  /** @throws {Refusal} If the key has another type */
  constructor(context: CommandContext, name: Uint8Array, type: CollectionType) {
    this.key = new StructureKey(context, name);
    this.head = this.key.of(type);
    this.kind = type === "hash" ? "field" : "member";
    this.#context = context;
    this.#mayHaveExpired = (this.head?.fieldTtls?.firstMs ?? Infinity) <= context.nowMs;
  }

  /** Only for a collection without field TTLs, or in an ordinary evaluation. */
  get size(): number {
    return this.#mayHaveExpired ? finish(this.count()) : this.head?.members ?? 0;
  }

  /** The number of members that have not expired. */
  *count(): Work<number> {
    if (!this.#mayHaveExpired) return this.size;
    const { generation, members, fieldTtls } = this.head!;
    const { count, firstMs, lastMs } = fieldTtls!;
    const { nowMs, mode } = this.#context;
    if (lastMs <= nowMs) return members - count;
    const most = mode.kind === "atomic" ? COUNTED_MAX : Infinity;
    const range = { from: timeBytes(firstMs), to: timeBytes(nowMs + 1), count: most };
    return members - (yield* memberCount(this.#context, this.key, generation, "deadline", range));
  }

  get(member: Uint8Array): Uint8Array | undefined {
    const inline = this.head?.inline;
    if (inline !== undefined) {
      const value = inlineValue(inline, member);
      this.#context.pay((value?.length ?? 0) / BYTES_PER_STEP);
      return value;
    }
    const value = this.head && this.key.getMember(this.head.generation, this.kind, member);
    if (value === undefined || !this.#mayHaveExpired) return value;
    const time = this.key.getMember(this.head!.generation, "expiry", member);
    return time !== undefined && timeFrom(time) <= this.#context.nowMs ? undefined : value;
  }

  /** The members in the order of their names; all of them without a range. */
  pages(range?: PagedRange): Pages<Row> {
    const [context, { key, head, kind }] = [this.#context, this];
    if (head === undefined) return [];
    if (range === undefined) expectRows(context, head.members);
    const pages = memberPages(context, key, head.generation, kind, range);
    return this.#mayHaveExpired ? joinPages(context, pages, (rows) => this.unexpired(rows)) : pages;
  }

  /** A reply with all members. */
  reply(kind: ListKind, ...columns: Columns): Reply {
    const length = this.#mayHaveExpired ? undefined : columns.length * this.size;
    return rowsReply(this.#context, kind, () => this.pages(), columns, length);
  }

  /** All members of a collection that exists, to draw a few from. */
  ranked(): RankedRows {
    const { key, head, kind } = this;
    if (this.#mayHaveExpired) return this.unexpired(key.members(head!.generation, kind));
    return key.rankedMembers(head!.generation, kind);
  }

  /** The expiry times of consecutive fields of a hash, in Unix ms; 0 = never. */
  expiries(rows: readonly Row[]): readonly number[] {
    if (rows.length === 0) return [];
    const range = { from: restOf(rows[0]!.sortKey), to: behind(restOf(rows.at(-1)!.sortKey)) };
    const times = new Map(
      this.key.members(this.head!.generation, "expiry", range)
        .map(({ sortKey, value }) => [latin(restOf(sortKey)), timeFrom(value)]),
    );
    return rows.map(({ sortKey }) => times.get(latin(restOf(sortKey))) ?? 0);
  }

  /** Consecutive members without the hash fields that have expired. */
  unexpired(rows: readonly Row[]): readonly Row[] {
    if (!this.#mayHaveExpired) return rows;
    const times = this.expiries(rows);
    return rows.filter((_, i) => times[i] === 0 || times[i]! > this.#context.nowMs);
  }

  /** Removes members of a set. @returns How many of them existed */
  remove(members: Args): number {
    const { key, head } = this;
    if (head === undefined) return 0;
    const removed = members.filter((member) => {
      if (this.get(member) === undefined) return false;
      key.removeMember(head.generation, this.kind, member);
      return true;
    });
    saveSet(key, head, removed, -1);
    return removed.length;
  }
}

/** Stores the head of a set whose rows for `members` were just added or removed. */
export function saveSet(
  key: StructureKey,
  head: CollectionHead,
  members: Args,
  delta: CountChange["delta"],
): void {
  if (members.length === 0) return;
  const size = head.members + delta * members.length;
  if (head.rankIndex === undefined && size <= UNINDEXED_MAX) {
    return key.put({ ...head, members: size });
  }
  key.put(new RankIndex(key, head).update(members.map((position) => ({ position, delta })), size));
}

/** The name of a member as a reply. */
export function memberReply(row: Row): Reply {
  return bytes(nameIn(row));
}

/** HLEN and its like. */
export function countMembers(type: CollectionType): Handler {
  return (context, [name]) =>
    computedReply(context, mapWork(new Collection(context, name!, type).count(), integer));
}

/** SREM. */
export function removeMembers(type: "set"): Handler {
  return (context, [name, ...members]) =>
    integer(new Collection(context, name!, type).remove(members));
}

/** The options behind the cursor of a scan. */
export interface ScanOptions {
  count: number;
  fits: (name: Uint8Array) => boolean;
  /** "" = any. */
  type: string;
}

/** @param hasType The command is SCAN, which also takes TYPE. @throws {Refusal} */
export function scanOptionsOf(args: Args, hasType = false): ScanOptions {
  const options: ScanOptions = { count: PAGE_DEFAULT, fits: () => true, type: "" };
  for (let i = 0; i < args.length; i += 2) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    if (value === undefined) throw new Refusal(SYNTAX_ERROR);
    if (word === "MATCH") options.fits = globOf(value);
    else if (word === "TYPE" && hasType) options.type = fromUtf8(value).toLowerCase();
    else if (word === "COUNT" && intArg(value) >= 1) {
      options.count = Math.min(intArg(value), PAGE_MAX);
    } else throw new Refusal(SYNTAX_ERROR);
  }
  return options;
}

function isAtOnce({ type, members }: CollectionHead, rows: readonly Row[]): boolean {
  const isShort = ({ sortKey, value }: Row) =>
    Math.max(restOf(sortKey).length, value.length) <= SHORT_BYTES_MAX;
  if (members <= AT_ONCE_MAX && rows.every(isShort)) return true;
  return type === "set" &&
    rows.every(({ sortKey }) => WHOLE_NUMBER.test(fromUtf8(restOf(sortKey))));
}

/**
 * HSCAN and its like. The place is "0" at the beginning and when all is said, and else ">" and the member that was looked at
 * last. Clients see a number instead (member_cursors.ts), which the command also accepts.
 *
 * @param itemsOf What a row is in the answer.
 */
export function scanMembers(
  type: CollectionType,
  itemsOf: (row: Row) => readonly Reply[],
): Handler {
  return (context, [name, cursor, ...options]) => {
    const collection = new Collection(context, name!, type);
    const { key, head, kind } = collection;
    const { count, fits } = scanOptionsOf(options);
    const isNumber = cursor![0] !== POSITION_MARK;
    if (isNumber && !/^\d{1,20}$/.test(fromUtf8(cursor!))) {
      throw new Refusal("ERR invalid cursor");
    }
    if (head === undefined) return array([bytes(START), array([])]);
    const place = isNumber ? findPosition(context, name!, fromUtf8(cursor!)) : cursor;
    const isStart = place === undefined;
    const read = (from: Uint8Array, count: number, bytesMax: number) =>
      key.membersWithin(head.generation, kind, { from, count }, bytesMax);
    const isSmall = isStart && head.members <= NUMBERS_AT_ONCE_MAX &&
      (head.type === "set" || head.members <= AT_ONCE_MAX);
    let page = isSmall ? read(EMPTY, head.members + 1, PAGE_BYTES_MAX) : undefined;
    if (page === undefined || !isAtOnce(head, page.rows)) {
      const from = isStart
        ? EMPTY
        : behind(key.completeName(head.generation, kind, place.subarray(1)));
      page = read(from, count, PAGE_BYTES_MAX);
    }
    const { rows, goesOn } = page;
    const next = goesOn
      ? concatBytes([MARK, key.storedName(head.generation, kind, restOf(rows.at(-1)!.sortKey))])
      : START;
    recordPosition(context, name!, cursor!, goesOn ? next : undefined);
    const found = collection.unexpired(rows).filter(({ sortKey }) => fits(restOf(sortKey)));
    return array([bytes(next), array(found.flatMap(itemsOf))]);
  };
}
