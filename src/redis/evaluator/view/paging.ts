// Commands that may read any number of rows. They are written once, as generators of pages. An ordinary evaluation runs them to the
// end at once. A large one runs over a snapshot, and its driver loads rows and sends the reply between two pages.
// docs/internals/redis-gateway.md.

import { concatBytes } from "../../../base/bytes.ts";
import { BASE_LIMITS, checkRows, TooManyRows } from "../values/limits.ts";
import { type CommandContext, limitsOf, rowBudgetOf } from "./context.ts";
import { array, bytes, NIL, type Reply } from "../values/reply.ts";

/** A sequence in bounded pieces. Even an empty page lets the driver load rows, so a consumer yields once for each page that it takes. */
export type Pages<T> = Iterable<readonly T[]>;

/** A computation that yields only empty pages. */
export type Work<R> = Generator<readonly never[], R, undefined>;

export type ListKind = Extract<Reply, { readonly items: unknown }>["kind"];

/** Refuses an ordinary evaluation before it reads rows in vain. @param discount How many of them cost as much as one row @throws {TooManyRows} */
export function expectRows(context: CommandContext, rows: number, discount = 1): void {
  if (context.mode.kind === "paged") return;
  if (rows > discount * rowBudgetOf(context)) throw new TooManyRows();
  checkRows(rows, limitsOf(context));
}

/**
 * The only way for a generator to read rows.
 *
 * @param read Is repeated until its rows are loaded, so it must change nothing. It should read at most `pageRows` rows.
 */
export function* loaded<T>({ mode }: CommandContext, read: (pageRows: number) => T): Work<T> {
  return mode.kind === "paged" ? yield* mode.pager.load(read) : read(Infinity);
}

export function* mapPages<T, U>(pages: Pages<T>, map: (item: T) => U): Pages<U> {
  for (const page of pages) yield page.map((item) => map(item));
}

export function* flatMapPages<T, U>(pages: Pages<T>, map: (item: T) => readonly U[]): Pages<U> {
  for (const page of pages) {
    const items: U[] = [];
    for (const item of page) for (const one of map(item)) items.push(one);
    yield items;
  }
}

/** Transforms pages with a function that reads further rows. It is subject to the rules of {@link loaded}. */
export function* joinPages<T, U>(
  context: CommandContext,
  pages: Pages<T>,
  join: (items: readonly T[]) => readonly U[],
): Pages<U> {
  for (const page of pages) {
    if (page.length === 0) yield [];
    for (let at = 0, end = 0; at < page.length; at = end) {
      yield yield* loaded(context, (pageRows) => join(page.slice(at, end = at + pageRows)));
    }
  }
}

export function* slicePages<T>(pages: Pages<T>, offset: number, count = Infinity): Pages<T> {
  if (count <= 0) return;
  let at = 0;
  for (const page of pages) {
    yield page.slice(Math.max(0, offset - at), offset + count - at);
    if ((at += page.length) >= offset + count) return;
  }
}

/** Merges sorted sequences. Equal items stay in the order of their sequences. */
export function* mergePages<T>(
  parts: readonly Pages<T>[],
  order: (a: T, b: T) => number,
): Pages<T> {
  if (parts.length <= 1) return yield* parts[0] ?? [];
  const half = parts.length >> 1;
  const left = mergePages(parts.slice(0, half), order)[Symbol.iterator]();
  const right = mergePages(parts.slice(half), order)[Symbol.iterator]();
  let a: readonly T[] | undefined = [];
  let b: readonly T[] | undefined = [];
  let [i, j, size] = [0, 0, 0];
  let page: T[] = [];
  while (a !== undefined || b !== undefined) {
    if (i === a?.length || j === b?.length) {
      // Pages grow to the size of those that come in. Otherwise each level of the merge would halve them.
      if (page.length >= size && size > 0) {
        yield page;
        page = [];
      }
      const next: readonly T[] | undefined = (i === a?.length ? left : right).next().value;
      if (i === a?.length) [a, i] = [next, 0];
      else [b, j] = [next, 0];
      if (next?.length === 0) yield [];
      else size = next?.length ?? size;
    } else if (b === undefined || (a !== undefined && order(a[i]!, b[j]!) <= 0)) {
      page.push(a![i++]!);
    } else page.push(b[j++]!);
  }
  yield page;
}

export function* countOf(pages: Pages<unknown>): Work<number> {
  let count = 0;
  for (const { length } of pages) {
    count += length;
    yield [];
  }
  return count;
}

export function* mapWork<R, S>(work: Work<R>, map: (result: R) => S): Work<S> {
  return map(yield* work);
}

/** All items at once. Only for an ordinary evaluation, which never waits between pages. */
export function collect<T>(pages: Pages<T>): readonly T[] {
  const all = [...pages];
  return all.length === 1 ? all[0]! : all.flat();
}

/** The result of a computation. Only for an ordinary evaluation. */
export function finish<R>(work: Work<R>): R {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** The content of a reply. Without a length, its pages may be read twice, because RESP sends the length first. */
export interface PagedContent<T> {
  readonly pages: () => Pages<T>;
  readonly length: number | undefined;
}

/** Stands for a part of a large reply that is produced while it is sent. Code that does not expect one sees an error. */
export class DeferredReply {
  readonly kind = "error";
  readonly text = "ERR the reply is too large to be used here";

  constructor(
    readonly content:
      | { readonly kind: "computed"; readonly work: Work<Reply> }
      | { readonly kind: "bulk" } & PagedContent<Uint8Array>
      | { readonly kind: ListKind } & PagedContent<Reply>,
  ) {}
}

/** @param length The number of items, if it is known. Maps and pairs have two items per entry. */
export function listReply(
  context: CommandContext,
  kind: ListKind,
  pages: () => Pages<Reply>,
  length?: number,
): Reply {
  if (context.mode.kind !== "paged") return { kind, items: collect(pages()) };
  return new DeferredReply({ kind, pages, length: trustedLength(context, length) });
}

/** An array with one item for each name, as in HMGET. @param lookUp Is subject to the rules of {@link loaded}. */
export function lookupReply(
  context: CommandContext,
  names: readonly Uint8Array[],
  lookUp: (name: Uint8Array) => Reply,
): Reply {
  if (context.mode.kind === "paged") {
    const pages = (): Pages<Reply> => joinPages(context, [names], (some) => some.map(lookUp));
    return new DeferredReply({ kind: "array", pages, length: names.length });
  }
  let total = 0;
  return array(names.map((name) => {
    const item = lookUp(name);
    if (item.kind !== "bytes") return item;
    total += held(context, item.value)!.length;
    if (total > BASE_LIMITS.replyBytes && context.mode.kind === "budgeted") {
      throw new TooManyRows();
    }
    return item;
  }));
}

/** A length that comes from a head, unless concurrent masters may have left a head that differs from its rows. */
export function trustedLength(
  { rules }: CommandContext,
  length: number | undefined,
): number | undefined {
  return rules.formats?.mayExtend === true ? length : undefined;
}

/** A string of `length` bytes. */
export function bulkReply(
  context: CommandContext,
  length: number,
  pages: Pages<Uint8Array>,
): Reply {
  if (context.mode.kind !== "paged") return bytes(concatBytes(collect(pages)));
  return new DeferredReply({ kind: "bulk", pages: () => pages, length });
}

export function unsizedBulkReply(context: CommandContext, pages: () => Pages<Uint8Array>): Reply {
  if (context.mode.kind !== "paged") return bytes(concatBytes(collect(pages())));
  return new DeferredReply({ kind: "bulk", pages, length: undefined });
}

export function computedReply(context: CommandContext, work: Work<Reply>): Reply {
  return context.mode.kind !== "paged"
    ? finish(work)
    : new DeferredReply({ kind: "computed", work });
}

/** The first item of some pages, or nil. */
export function firstReply(context: CommandContext, pages: Pages<Reply>): Reply {
  function* first(): Work<Reply> {
    for (const [item] of pages) {
      if (item !== undefined) return item;
      yield [];
    }
    return NIL;
  }
  return computedReply(context, first());
}

/** Of values that are held until all of an answer is there. */
const HELD_BYTES_PER_STEP = 16;

/** Pays for a value that becomes a part of an answer with others. */
export function held(
  context: CommandContext,
  value: Uint8Array | undefined,
): Uint8Array | undefined {
  if (value !== undefined) context.pay(value.length / HELD_BYTES_PER_STEP);
  return value;
}
