// Rows of a piece of memory (spill.ts) in the order of their keys: three-way radix quicksort, which looks at four bytes of a
// key at a time and at none twice. Sorting names of JavaScript instead takes three times as long and ten times the memory.

import { HEAD_BYTES } from "./spill.ts";

/** Fewer rows than this are sorted by comparing whole keys. */
const FEW = 12;

/** Where the rows of a piece begin. */
export function startsOf(bytes: Uint8Array): Uint32Array {
  const starts = new Uint32Array(Math.ceil(bytes.length / HEAD_BYTES));
  let rows = 0;
  for (let at = 0; at < bytes.length; rows++) {
    starts[rows] = at;
    at += HEAD_BYTES + u32(bytes, at) + u32(bytes, at + 4);
  }
  return starts.slice(0, rows);
}

/** A number of a row's head. */
export function u32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>>
    0;
}

/** Compares the keys of two rows, from a byte on up to which they are equal. */
export function compareRows(
  a: Uint8Array,
  aStart: number,
  b: Uint8Array,
  bStart: number,
  depth = 0,
): number {
  const [aLength, bLength] = [u32(a, aStart), u32(b, bStart)];
  const length = Math.min(aLength, bLength);
  const [aKey, bKey] = [aStart + HEAD_BYTES, bStart + HEAD_BYTES];
  for (let i = depth; i < length; i++) {
    const difference = a[aKey + i]! - b[bKey + i]!;
    if (difference !== 0) return difference;
  }
  return aLength - bLength;
}

/** Sorts places of rows by their keys. */
export function sortRows(bytes: Uint8Array, starts: Uint32Array): void {
  new Sorter(bytes, starts).sort(0, starts.length, 0, false);
}

class Sorter {
  readonly #bytes: Uint8Array;
  readonly #starts: Uint32Array;
  /** Four bytes of each row's key, at the depth that is looked at. */
  readonly #digits: Uint32Array;

  constructor(bytes: Uint8Array, starts: Uint32Array) {
    this.#bytes = bytes;
    this.#starts = starts;
    this.#digits = new Uint32Array(starts.length);
  }

  /** @param isFilled The digits of these rows are those of the depth. */
  sort(from: number, to: number, depth: number, isFilled: boolean): void {
    const digits = this.#digits;
    while (to - from > FEW) {
      if (!isFilled) this.#fill(from, to, depth);
      const pivot = median(digits[from]!, digits[(from + to) >>> 1]!, digits[to - 1]!);
      let [low, at, high] = [from, from, to];
      while (at < high) {
        const digit = digits[at]!;
        if (digit < pivot) this.#swap(low++, at++);
        else if (digit > pivot) this.#swap(at, --high);
        else at++;
      }
      this.sort(from, low, depth, true);
      this.sort(high, to, depth, true);
      // Those that are equal so far: by their next bytes, unless some of them have none.
      if (this.#hasEnds(low, high, depth + 4)) return this.#compare(low, high, depth);
      [from, to, depth, isFilled] = [low, high, depth + 4, false];
    }
    this.#insert(from, to, depth);
  }

  #fill(from: number, to: number, depth: number): void {
    const bytes = this.#bytes;
    for (let i = from; i < to; i++) {
      const start = this.#starts[i]!;
      const left = u32(bytes, start) - depth;
      const at = start + HEAD_BYTES + depth;
      this.#digits[i] = (left > 0 ? bytes[at]! << 24 : 0) | (left > 1 ? bytes[at + 1]! << 16 : 0) |
        (left > 2 ? bytes[at + 2]! << 8 : 0) | (left > 3 ? bytes[at + 3]! : 0);
    }
  }

  #swap(i: number, j: number): void {
    const [starts, digits] = [this.#starts, this.#digits];
    const start = starts[i]!;
    starts[i] = starts[j]!;
    starts[j] = start;
    const digit = digits[i]!;
    digits[i] = digits[j]!;
    digits[j] = digit;
  }

  #hasEnds(from: number, to: number, depth: number): boolean {
    for (let i = from; i < to; i++) {
      if (u32(this.#bytes, this.#starts[i]!) < depth) return true;
    }
    return false;
  }

  #compare(from: number, to: number, depth: number): void {
    const bytes = this.#bytes;
    this.#starts.subarray(from, to).sort((a, b) => compareRows(bytes, a, bytes, b, depth));
  }

  #insert(from: number, to: number, depth: number): void {
    const [bytes, starts] = [this.#bytes, this.#starts];
    for (let i = from + 1; i < to; i++) {
      const start = starts[i]!;
      let at = i;
      while (at > from && compareRows(bytes, start, bytes, starts[at - 1]!, depth) < 0) {
        starts[at] = starts[at - 1]!;
        at--;
      }
      starts[at] = start;
    }
  }
}

function median(a: number, b: number, c: number): number {
  return a < b ? (b < c ? b : Math.max(a, c)) : (a < c ? a : Math.max(b, c));
}
