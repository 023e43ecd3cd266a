// Sorts any number of items in bounded memory. A large sort packs each page into a sorted run, and merges the runs. If they exceed
// the memory, it keeps only the lowest items, and reads its input again for the others.

import { compareBytes, EMPTY } from "../../../base/bytes.ts";
import type { CommandContext, Pager } from "../view/context.ts";
import { collect, mergePages, type Pages, slicePages, type Work } from "../view/paging.ts";

/** Items are ordered by `score` and then by `text`. Equal items keep their order. */
export interface Sortable {
  readonly score: number;
  readonly text?: Uint8Array;
  readonly member: Uint8Array;
}

export interface SortOptions {
  readonly isDescending?: boolean;
  readonly offset?: number;
  readonly count?: number;
}

/** A sequence that can be read more than once. */
export interface Sorted {
  readonly length: number;
  readonly pages: () => Pages<Sortable>;
}

interface Item extends Required<Sortable> {
  /** Its position in the input. */
  readonly index: number;
}

type Order<T> = (a: T, b: T) => number;

/** The items that are unpacked from all runs together. */
const UNPACKED_ITEMS = 16_384;
const RUN_ITEMS = 2048;
const RUN_BYTES = 256 * 1024;
/** The score, the index and two offsets of a packed item. */
const ITEM_BYTES = 20;

/** @param input Must yield the same items each time. */
export function* sorted(
  { mode }: CommandContext,
  input: () => Pages<Sortable>,
  { isDescending = false, offset = 0, count = Infinity }: SortOptions = {},
): Work<Sorted> {
  const sign = isDescending ? -1 : 1;
  const order: Order<Sortable> = (a, b) => {
    if (a.score !== b.score) return a.score < b.score ? -sign : sign;
    return sign * compareBytes(a.text ?? EMPTY, b.text ?? EMPTY);
  };
  if (mode.kind !== "paged") {
    const items = collect(input()).toSorted(order).slice(offset, offset + count);
    return { length: items.length, pages: () => [items] };
  }
  const stable: Order<Item> = (a, b) => order(a, b) || a.index - b.index;
  const { pager } = mode;
  let first: Pass | undefined = new Pass(pager, stable, offset + count);
  const end = Math.min(offset + count, yield* first.read(input(), undefined));
  function* all(): Pages<Item> {
    let last: Item | undefined;
    for (let done = 0; done < end;) {
      const pass = first ?? new Pass(pager, stable, end - done);
      if (first === undefined) yield* pass.read(input(), last);
      first = undefined;
      for (const page of pass.take()) {
        last = page.at(-1) ?? last;
        done += page.length;
        yield page;
      }
    }
  }
  return { length: Math.max(0, end - offset), pages: () => slicePages(all(), offset, count) };
}

/** The pages of a sort whose length is not needed. */
export function* sortedPages(sort: Work<Sorted>): Pages<Sortable> {
  yield* (yield* sort).pages();
}

/** One reading of the input, which keeps as many of the lowest items as are wanted and fit. */
class Pass {
  readonly #pager: Pager;
  readonly #order: Order<Item>;
  readonly #wanted: number;
  #runs: Run[] = [];
  #items = 0;
  #bytes = 0;
  /** Items above this one have been dropped. */
  #ceiling: Item | undefined;

  constructor(pager: Pager, order: Order<Item>, wanted: number) {
    this.#pager = pager;
    this.#order = order;
    this.#wanted = Math.max(1, wanted);
  }

  /** @param floor The last item of the pass before. @returns The length of the input. */
  *read(input: Pages<Sortable>, floor: Item | undefined): Work<number> {
    const order = this.#order;
    let index = 0;
    for (const page of input) {
      const kept: Item[] = [];
      for (const { score, text = EMPTY, member } of page) {
        const item = { score, text, member, index: index++ };
        if (floor !== undefined && order(item, floor) <= 0) continue;
        if (this.#ceiling === undefined || order(item, this.#ceiling) < 0) kept.push(item);
      }
      this.#add(kept.sort(order));
      yield [];
      if (this.#items > 2 * this.#wanted || this.#bytes > this.#pager.sortBytes) {
        yield* this.#dropHighest();
      }
    }
    return index;
  }

  #add(items: readonly Item[]): void {
    if (items.length === 0) return;
    const run = new Run(items);
    this.#runs.push(run);
    this.#items += items.length;
    this.#bytes += run.bytes;
  }

  *#dropHighest(): Work<void> {
    for (const page of slicePages(this.take(), 0, this.#wanted)) {
      this.#add(page);
      this.#ceiling = page.at(-1) ?? this.#ceiling;
      yield [];
      if (this.#bytes > this.#pager.sortBytes / 2) return;
    }
  }

  /** Removes all items, and returns them in order. */
  take(): Pages<Item> {
    const runs = this.#runs.splice(0);
    this.#items = this.#bytes = 0;
    const size = Math.min(RUN_ITEMS, Math.ceil(UNPACKED_ITEMS / runs.length));
    return evenPages(mergePages(runs.map((run) => run.pages(size)), this.#order));
  }
}

function* evenPages(pages: Pages<Item>): Pages<Item> {
  let [items, bytes] = [[] as Item[], 0];
  for (const page of pages) {
    for (const item of page) {
      bytes += bytesOf(item);
      if (items.push(item) < RUN_ITEMS && bytes < RUN_BYTES) continue;
      yield items;
      [items, bytes] = [[], 0];
    }
  }
  yield items;
}

function bytesOf({ text, member }: Item): number {
  return text.length + member.length;
}

/** Sorted items in typed arrays. As objects they would take ten times the memory. */
class Run {
  readonly bytes: number;
  readonly #scores: Float64Array;
  /** For each item, its index and the ends of its text and its member. */
  readonly #numbers: Uint32Array;
  readonly #data: Uint8Array;

  constructor(items: readonly Item[]) {
    const data = this.#data = new Uint8Array(items.reduce((sum, item) => sum + bytesOf(item), 0));
    const numbers = this.#numbers = new Uint32Array(3 * items.length);
    this.#scores = new Float64Array(items.length);
    this.bytes = data.length + ITEM_BYTES * items.length;
    let at = 0;
    items.forEach(({ score, text, member, index }, i) => {
      this.#scores[i] = score;
      numbers[3 * i] = index;
      data.set(text, at);
      data.set(member, numbers[3 * i + 1] = at += text.length);
      numbers[3 * i + 2] = at += member.length;
    });
  }

  *pages(size: number): Pages<Item> {
    const [scores, numbers] = [this.#scores, this.#numbers];
    let at = 0;
    const upTo = (end: number): Uint8Array =>
      end === at ? EMPTY : this.#data.subarray(at, at = end);
    for (let i = 0; i < scores.length;) {
      const page: Item[] = [];
      for (; page.length < size && i < scores.length; i++) {
        const text = upTo(numbers[3 * i + 1]!);
        const member = upTo(numbers[3 * i + 2]!);
        page.push({ score: scores[i]!, text, member, index: numbers[3 * i]! });
      }
      yield page;
    }
  }
}
