// Draws random members of a hash, set or sorted set. A draw chooses ranks among all members, and finds them by counting or through
// the rank index, so it does not depend on the names. docs/develop/redis-compatibility.md, "Random members".

import { Prng } from "../../../base/prng.ts";
import { SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import type { RankedRows, Row } from "../formats/rows.ts";
import { Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import {
  type CollectionType,
  memberKey,
  restOf,
  scoreBytes,
  sortedScore,
} from "../formats/heads.ts";
import { intArg } from "../values/numbers.ts";
import { BASE_LIMITS, TooManyRows } from "../values/limits.ts";
import {
  expectRows,
  firstReply,
  flatMapPages,
  listReply,
  loaded,
  mapPages,
  type Pages,
} from "../view/paging.ts";
import { Collection, memberReply } from "./members.ts";
import { mayIndex, RankIndex, TREE_SHAPE } from "./rank_index.ts";
import { Ranks } from "./ranks.ts";

/** Up to this many members are counted, so that their writes need not maintain an index. */
const COUNTED_MAX = 10_000;
/** The rows that a draw by the index reads on average. */
export const ROWS_PER_DRAW = TREE_SHAPE.leafRows / 4;
/** The independent draws of one evaluation by the index, each of which loads a range. 5,000 of them exceeded a timeout of 60 s. */
const INDEXED_DRAWS_MAX = 256;
/** A script or transaction that needs more takes this many runs of neighbors. */
const RUNS = 64;
/** The memory for the rows that one command reads or shuffles, and what each takes besides its key and value. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;
const ROW_BYTES = 100;
/** The rows in one page of a paged draw. */
const PAGE_ROWS = 256;
/** Further draws, in each attempt, that make up for those that meet expired hash fields. */
const SPARE_DRAWS = [0, 8, 128];
/** The draws with repetitions of an ordinary and of a paged evaluation. */
const REPEATED_MAX = 100_000;
const PAGED_REPEATED_MAX = 100_000_000;

/** Each command takes one number from the request, so the later ones ask for the same rows whether or not this one had its own. */
export function randomFor(context: CommandContext): Prng {
  return new Prng(String(context.chance()));
}

/** Ranks below `length` in random order. @param count Negative if they may repeat. */
function randomRanks(random: Prng, length: number, count: number): number[] {
  if (count < 0) return Array.from({ length: length && -count }, () => random.below(length));
  // A Fisher-Yates shuffle that stores only the ranks that it has moved.
  const moved = new Map<number, number>();
  return Array.from({ length: Math.min(count, length) }, (_, i) => {
    const other = i + random.below(length - i);
    const rank = moved.get(other) ?? other;
    moved.set(other, moved.get(i) ?? i);
    return rank;
  });
}

/** Different ranks in {@link RUNS} runs, in random order. The runs are rotated by a random rank, so every rank has the same chance. */
function ranksInRuns(random: Prng, length: number, count: number): number[] {
  const total = Math.min(Math.abs(count), length);
  const gaps = Array.from({ length: RUNS }, () => random.below(length - total + 1)).sort((a, b) =>
    a - b
  );
  const start = random.below(length);
  return randomRanks(random, total, total)
    .map((i) => (start + i + gaps[Math.floor(i * RUNS / total)]!) % length);
}

function drawFrom(random: Prng, rows: RankedRows, count: number): readonly Row[] {
  if (count >= rows.length) return rows.slice(0);
  return randomRanks(random, rows.length, count).map((rank) => rows.slice(rank, rank + 1)[0]!);
}

/**
 * Draws members in an ordinary evaluation.
 *
 * @param count Negative if members may repeat.
 * @param isRead A command that is too large is repeated page by page.
 */
export function draw(from: Collection, count: number, isRead = false): readonly Row[] {
  const { key: { context }, head } = from;
  const random = randomFor(context);
  if (from.size === 0 || count === 0) return [];
  const { members } = head!;
  const wanted = Math.abs(count);
  if (members > COUNTED_MAX && wanted < members) {
    const isCountable = (): boolean => members <= BASE_LIMITS.rows && fitsInMemory(from, members);
    if (mayIndex(context) || hasIndex(from)) {
      const isFew = wanted === 1 ||
        (wanted <= INDEXED_DRAWS_MAX && fitsInMemory(from, wanted * ROWS_PER_DRAW));
      const rows = isFew || !isCountable() ? drawByIndex(random, from, count, isFew) : undefined;
      if (rows !== undefined) return rows;
    } else if (isRead && context.mode.kind === "budgeted" && !isCountable()) {
      throw new TooManyRows();
    }
  }
  return drawFrom(random, from.ranked(), count);
}

function hasIndex({ key, head }: Collection): boolean {
  return new RankIndex(key, head!).exists;
}

/** Estimates from the first member whether one evaluation should read this many. */
function fitsInMemory({ key, head, kind }: Collection, rows: number): boolean {
  const [first] = key.members(head!.generation, kind, { count: 1 });
  const bytes = first === undefined ? 0 : first.sortKey.length + first.value.length;
  return rows * (ROW_BYTES + key.nameBytes + bytes) <= HELD_BYTES_MAX;
}

/** @returns `undefined` if too many draws have met expired fields. */
function drawByIndex(
  random: Prng,
  from: Collection,
  count: number,
  isFew: boolean,
): Row[] | undefined {
  const { key, size } = from;
  const [{ context }, head, wanted] = [key, from.head!, Math.abs(count)];
  const ranks = new Ranks(key, head);
  if (!isFew && context.mode.kind === "budgeted") {
    // The large forms cannot wait for the index.
    ranks.awaitIndex();
    throw new TooManyRows();
  }
  for (const spare of SPARE_DRAWS) {
    const draws = Math.ceil((wanted + spare * Math.sqrt(wanted)) * head.members / size);
    const rows = ranks.rowsAt(
      (isFew ? randomRanks : ranksInRuns)(random, head.members, Math.sign(count) * draws),
    )
      .map((row) => asMember(from, row))
      .filter(({ sortKey }) => size === head.members || from.get(restOf(sortKey)) !== undefined);
    if (rows.length >= Math.min(wanted, count < 0 ? wanted : size) || context.lacksRows()) {
      return rows.slice(0, wanted);
    }
  }
  return undefined;
}

/** The member of a row that the rank index counts. */
function asMember({ head }: Collection, row: Row): Row {
  if (head!.type !== "zset") return row;
  const position = restOf(row.sortKey);
  return {
    sortKey: memberKey(head!.generation, "member", position.subarray(8)),
    value: scoreBytes(sortedScore(position)),
  };
}

/** {@link draw} in a paged evaluation. */
function* drawPages(all: Collection, count: number, seed: string): Pages<Row> {
  const random = new Prng(seed);
  const size = yield* all.count();
  if (size === 0 || count === 0) return;
  // Each draw by the index takes a few requests, which cost about as much as reading several leaves.
  const isSparse = Math.abs(count) * 4 * TREE_SHAPE.leafRows < size;
  if (isSparse && size === all.head!.members && hasIndex(all)) {
    const { key } = all;
    for (const rank of randomRanks(random, size, count)) {
      const position = yield* new Ranks(key, all.head!).positionOf(rank);
      if (position === undefined) {
        throw new Refusal("ERR the rank index does not match the members: run check_redis_keys");
      }
      const name = all.head!.type === "zset" ? position.subarray(8) : position;
      const sortKey = memberKey(all.head!.generation, all.kind, name);
      yield [{ sortKey, value: (yield* loaded(key.context, () => all.get(name)))! }];
    }
  } else yield* shuffledPages(random, selectedPages(random, all, size, count));
}

/** Draws in one pass over all members, in their order. */
function* selectedPages(random: Prng, all: Collection, size: number, count: number): Pages<Row> {
  let [left, passed] = [Math.abs(count), 0];
  // With repetitions, this is the next of the sorted draws: the least of `left` uniform numbers above the last one.
  let next = 0;
  const advance = (): number => next += (size - next) * (1 - random.float() ** (1 / left));
  if (count < 0) advance();
  for (const page of all.pages()) {
    let rows: Row[] = [];
    for (const row of page) {
      const isLast = ++passed >= size;
      const isDrawn = (): boolean =>
        count < 0 ? isLast || next < passed : random.below(size - passed + 1) < left;
      // A copy, because a row keeps its whole page in memory.
      for (let copy: Row | undefined; left > 0 && isDrawn();) {
        rows.push(copy ??= { sortKey: row.sortKey.slice(), value: row.value.slice() });
        if (--left === 0 || count > 0) break;
        advance();
        if (rows.length < PAGE_ROWS) continue;
        yield rows;
        rows = [];
      }
    }
    yield rows;
    if (left === 0) return;
  }
}

/** Shuffles as many consecutive rows as fit into memory. */
function* shuffledPages(random: Prng, pages: Pages<Row>): Pages<Row> {
  const held: Row[] = [];
  let bytes = 0;
  function* release(): Pages<Row> {
    while (held.length > 0) {
      yield Array.from({ length: Math.min(PAGE_ROWS, held.length) }, () => {
        const [at, last] = [random.below(held.length), held.at(-1)!];
        const row = held[at]!;
        held[at] = last;
        held.pop();
        return row;
      });
    }
    bytes = 0;
  }
  for (const page of pages) {
    for (const row of page) {
      held.push(row);
      bytes += ROW_BYTES + row.sortKey.length + row.value.length;
    }
    yield* bytes > HELD_BYTES_MAX ? release() : [[]];
  }
  yield* release();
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
    if (seed === undefined && wanted < 0 && from.size > 0) {
      if (context.mode.kind === "budgeted") expectRows(context, -wanted);
      if (wanted < -REPEATED_MAX) throw new Refusal("ERR value is out of range");
    }
    const rows = (): Pages<Row> =>
      seed === undefined ? [draw(from, wanted, true)] : drawPages(from, wanted, seed);
    if (option !== undefined) {
      return listReply(context, "pairs", () => flatMapPages(rows(), pairs!.of));
    }
    const names = (): Pages<Reply> => mapPages(rows(), memberReply);
    return count === undefined ? firstReply(context, names()) : listReply(context, "array", names);
  };
}
