// What hashes, sets and sorted sets have in common: a row for each member, which is looked up, removed, scanned page by page,
// or drawn at random.

import { compareBytes, concatBytes, EMPTY, fromUtf8, latin, utf8 } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import type { RankedRows, Row } from "../formats/rows.ts";
import { array, bytes, integer, Refusal, type Reply, textReply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { globOf } from "../values/glob.ts";
import {
  behind,
  type CollectionHead,
  type CollectionType,
  memberKey,
  type MemberKind,
  restOf,
  scoreBytes,
  timeBytes,
  timeFrom,
} from "../formats/heads.ts";
import { intArg } from "../values/numbers.ts";
import { StructureKey } from "./structure_key.ts";
import {
  collect,
  computedReply,
  expectRows,
  finish,
  firstReply,
  flatMapPages,
  joinPages,
  type ListKind,
  listReply,
  loaded,
  mapPages,
  mapWork,
  type Pages,
  slicePages,
  type Work,
} from "../view/paging.ts";
import { memberCount, memberPages, type PagedRange } from "./member_pages.ts";
import { SKIPPED_PER_ROW } from "../view/row_budget.ts";
import { Ranks } from "./ranks.ts";
import { assert } from "../../../base/assert.ts";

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
/** In front of the name of a member in the place where a scan goes on. */
const PLACE_MARK = 0x3e;
const MARK = new Uint8Array([PLACE_MARK]);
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

  /** A reply with all members. @param columns Each yields one item for a member. */
  reply(kind: ListKind, ...columns: readonly ((row: Row) => Reply)[]): Reply {
    const length = this.#mayHaveExpired ? undefined : columns.length * this.size;
    const pages = () => flatMapPages(this.pages(), (row) => columns.map((column) => column(row)));
    return listReply(this.#context, kind, pages, length);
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
    let removed = 0;
    for (const member of members) {
      if (this.get(member) === undefined) continue;
      key.removeMember(head.generation, this.kind, member);
      removed++;
    }
    if (removed > 0) key.put({ ...head, members: head.members - removed });
    return removed;
  }
}

/** The name of a member as a reply. */
export function memberReply({ sortKey }: Row): Reply {
  return bytes(restOf(sortKey));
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
 * last: fronts and scripts keep it behind a number.
 *
 * @param itemsOf What a row is in the answer.
 */
export function scanMembers(
  type: CollectionType,
  itemsOf: (row: Row) => readonly Reply[],
): Handler {
  return (context, [name, place, ...options]) => {
    const collection = new Collection(context, name!, type);
    const { key, head, kind } = collection;
    const { count, fits } = scanOptionsOf(options);
    const isStart = place![0] !== PLACE_MARK;
    if (isStart && !/^\d{1,20}$/.test(fromUtf8(place!))) {
      throw new Refusal("ERR invalid cursor");
    }
    if (head === undefined) return array([bytes(START), array([])]);
    const read = (from: Uint8Array, count: number, bytesMax: number) =>
      key.membersWithin(head.generation, kind, { from, count }, bytesMax);
    const isSmall = isStart && head.members <= NUMBERS_AT_ONCE_MAX &&
      (head.type === "set" || head.members <= AT_ONCE_MAX);
    let page = isSmall ? read(EMPTY, head.members + 1, PAGE_BYTES_MAX) : undefined;
    if (page === undefined || !isAtOnce(head, page.rows)) {
      const from = isStart
        ? EMPTY
        : behind(key.completeName(head.generation, kind, place!.subarray(1)));
      page = read(from, count, PAGE_BYTES_MAX);
    }
    const { rows, goesOn } = page;
    const next = goesOn
      ? concatBytes([MARK, key.storedName(head.generation, kind, restOf(rows.at(-1)!.sortKey))])
      : START;
    const found = collection.unexpired(rows).filter(({ sortKey }) => fits(restOf(sortKey)));
    return array([bytes(next), array(found.flatMap(itemsOf))]);
  };
}

const SCANS: ReadonlySet<string> = new Set(["hscan", "sscan", "zscan"]);

/** Clients and scripts read a cursor as a number: numbers for the places where scans go on. */
export interface PlaceNumbers {
  numberOf(place: Uint8Array): string;
  /** `undefined`: not known; the scan begins again. */
  placeBehind(cursor: string): Uint8Array | undefined;
}

/** The arguments of a command, with the place for its number. */
export function placeArgs(name: string, args: Args, numbers: PlaceNumbers): Args {
  if (!SCANS.has(name)) return args;
  const [key, cursor, ...options] = args;
  const place = numbers.placeBehind(fromUtf8(cursor!));
  return place === undefined ? args : [key!, place, ...options];
}

/** The answer to a command, with a number for the place. */
export function cursorReply(name: string, reply: Reply, numbers: PlaceNumbers): Reply {
  if (!SCANS.has(name) || reply.kind !== "array") return reply;
  const [place, members] = reply.items;
  if (place?.kind !== "bytes" || place.value[0] !== PLACE_MARK) return reply;
  return array([textReply(numbers.numberOf(place.value)), members!]);
}

// A draw is uniform if it chooses ranks among all members. Where that would cost too much, it chooses among the neighbors of a random
// name instead. docs/develop/redis-compatibility.md, "Random members".

/** Every command may count this many members. */
const DRAWN_FROM_MAX = 10_000;
/** Outside scripts and MULTI, whose commands share one limit on work, it may count this many, if they have about this size at most. */
const RANKED_MAX = { members: 100_000, bytes: 16 * 1024 * 1024 };
/** The rank index serves this many draws, each of which reads up to half of a leaf. */
const INDEXED_DRAWS_MAX = 100;
const NEIGHBOURS = 256;
/** So much of two names tells which bytes such names have. */
const ALPHABET_BYTES = 64;

/** Each command takes one number from the request, so the later ones ask for the same rows whether or not this one had its own. */
function randomFor(context: CommandContext): Prng {
  return new Prng(String(context.chance()));
}

/** Members to draw from. */
function candidates(random: Prng, all: Collection, count: number): RankedRows {
  const { key, head, kind } = all;
  const { generation, members } = head!;
  if (members <= DRAWN_FROM_MAX || count >= members) return all.ranked();
  if (head!.type === "zset" && count <= INDEXED_DRAWS_MAX && key.context.rules.formats?.mayExtend) {
    return byRankIndex(all);
  }
  if (mayRankAll(all)) return all.ranked();
  const from = randomName(random, all);
  const wanted = Math.max(NEIGHBOURS, count);
  const rows = key.members(generation, kind, { from, count: wanted });
  const rest = key.members(generation, kind, { count: wanted - rows.length });
  const found = [...all.unexpired(rows), ...all.unexpired(rest)];
  return found.length >= count || found.length === rows.length + rest.length
    ? found
    : collect(all.pages());
}

function mayRankAll({ key, head, kind }: Collection): boolean {
  const { mode } = key.context;
  const { generation, members, fieldTtls } = head!;
  if (mode.kind !== "budgeted" || fieldTtls !== undefined) return false;
  if (members > Math.min(RANKED_MAX.members, SKIPPED_PER_ROW * mode.rowsMax)) return false;
  const [{ sortKey, value }] = key.members(generation, kind, { count: 1 }) as [Row];
  return members * (key.nameBytes + sortKey.length + value.length) <= RANKED_MAX.bytes;
}

/** The members of a sorted set by their ranks. A row that is not loaded yet is empty, and the evaluation is then repeated. */
function byRankIndex({ key, head }: Collection): RankedRows {
  const ranks = new Ranks(key, head!);
  const { generation, members } = head!;
  const slice = (rank: number): Row[] => {
    const position = finish(ranks.positionOf(rank));
    if (position === undefined) {
      assert(key.context.lacksRows(), "A sorted set has no member at a rank below its size");
      return [{ sortKey: memberKey(generation, "member", EMPTY), value: scoreBytes(0) }];
    }
    const sortKey = memberKey(generation, "member", position.subarray(8));
    return [{
      sortKey,
      value: key.getMember(generation, "member", restOf(sortKey)) ?? scoreBytes(0),
    }];
  };
  return { length: members, slice };
}

function randomName(random: Prng, { key, head, kind }: Collection): Uint8Array {
  const [first] = key.members(head!.generation, kind, { count: 1 });
  const [last] = key.members(head!.generation, kind, { count: 1, reverse: true });
  return between(random, restOf(first!.sortKey), restOf(last!.sortKey));
}

/** A name between two others, of bytes such as theirs. */
function between(random: Prng, low: Uint8Array, high: Uint8Array): Uint8Array {
  let same = 0;
  while (same < low.length && low[same] === high[same]) same++;
  const end = same + ALPHABET_BYTES;
  const tails = [...low.subarray(same, end), ...high.subarray(same, end)];
  const [least, most] = [Math.min(...tails), Math.max(...tails)];
  const length = Math.min(Math.max(low.length, high.length), same + 8);
  const name = new Uint8Array(length);
  name.set(low.subarray(0, same));
  for (let i = same; i < length; i++) {
    const [from, to] = i === same ? [low[i] ?? 0, high[i]!] : [least, most];
    name[i] = from + random.below(to - from + 1);
  }
  return compareBytes(name, low) < 0 ? low : name;
}

/** So many different members, in no order that means anything. */
export function drawDifferent(
  context: CommandContext,
  from: Collection,
  count: number,
): readonly Row[] {
  const random = randomFor(context);
  const all = from.size === 0 || count === 0 ? [] : candidates(random, from, count);
  return shuffled(random, all, count);
}

function shuffled(random: Prng, all: RankedRows, count: number): readonly Row[] {
  if (count >= all.length) return all.slice(0);
  // A Fisher-Yates shuffle that stores only the ranks that it has moved.
  const moved = new Map<number, number>();
  return Array.from({ length: count }, (_, i) => {
    const other = i + random.below(all.length - i);
    const rank = moved.get(other) ?? other;
    moved.set(other, moved.get(i) ?? i);
    return rowAt(all, rank);
  });
}

function rowAt(rows: RankedRows, rank: number): Row {
  return rows.slice(rank, rank + 1)[0]!;
}

/** Most members that are drawn with repetitions: each is a part of the answer. */
const REPEATED_MAX = 100_000;
const PAGED_REPEATED_MAX = 100_000_000;

/** @param count Negative if members may repeat. */
function draw(context: CommandContext, from: Collection, count: number): readonly Row[] {
  if (count >= 0 || from.size === 0) return drawDifferent(context, from, Math.max(0, count));
  if (context.mode.kind === "budgeted") expectRows(context, -count);
  if (count < -REPEATED_MAX) throw new Refusal("ERR value is out of range");
  const random = randomFor(context);
  const rows = candidates(random, from, -count);
  return Array.from(
    { length: -count },
    () => rowAt(rows, random.below(rows.length)),
  );
}

/** As {@link draw}, from the pages of all members, or of a window of them that starts at a random name. Only each page is shuffled. */
function* drawPages(
  context: CommandContext,
  all: Collection,
  count: number,
  seed: string,
): Pages<Row> {
  const total = Math.abs(count);
  const members = yield* all.count();
  const size = members <= Math.max(RANKED_MAX.members, SKIPPED_PER_ROW * total)
    ? members
    : Math.max(DRAWN_FROM_MAX, total);
  if (size === 0) return;
  const start = yield* loaded(context, () => randomName(new Prng(seed), all));
  function* around(): Pages<Row> {
    yield* all.pages({ from: start });
    yield* all.pages({ to: start });
  }
  const random = new Prng(`${seed} draws`);
  let [left, unseen] = [count < 0 ? total : Math.min(total, size), size];
  for (const page of slicePages(around(), 0, size)) {
    // Each page gets its share of the draws, rounded at random.
    let share = page.length && Math.floor(left * page.length / unseen + random.float());
    left -= share;
    unseen -= page.length;
    yield count >= 0 ? shuffled(random, page, share) : [];
    for (; count < 0 && share > 0; share -= NEIGHBOURS) {
      const length = Math.min(share, NEIGHBOURS);
      yield Array.from({ length }, () => page[random.below(page.length)]!);
    }
  }
}

/** HRANDFIELD and its like. @param pairs The option that adds values or scores, and a row's items with it */
export function randomMembers(
  type: CollectionType,
  pairs?: { readonly option: string; readonly of: (row: Row) => readonly Reply[] },
): Handler {
  return (context, [name, count, option, ...rest]) => {
    if ((option !== undefined && wordOf(option) !== pairs?.option) || rest.length > 0) {
      throw new Refusal(SYNTAX_ERROR);
    }
    const from = new Collection(context, name!, type);
    const wanted = count === undefined ? 1 : intArg(count);
    if (wanted < -PAGED_REPEATED_MAX) throw new Refusal("ERR value is out of range");
    const seed = context.mode.kind === "paged" ? String(context.chance()) : undefined;
    const rows = (): Pages<Row> =>
      seed === undefined ? [draw(context, from, wanted)] : drawPages(context, from, wanted, seed);
    if (option !== undefined) {
      return listReply(context, "pairs", () => flatMapPages(rows(), pairs!.of));
    }
    const names = (): Pages<Reply> => mapPages(rows(), memberReply);
    return count === undefined ? firstReply(context, names()) : listReply(context, "array", names);
  };
}
