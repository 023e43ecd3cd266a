// The sorted rows of one Redis key, in memory.

import { Buffer } from "node:buffer";
import { latin, plainBytes } from "../../../src/base/bytes.ts";
import type { KeyView } from "../../../src/redis/evaluator/view/context.ts";
import type { Row, StoredRow } from "../../../src/redis/evaluator/formats/rows.ts";

const CHUNK_MAX = 512;

/** The first index for which a monotonic condition is false. */
function boundary(length: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  for (let high = length; low < high;) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The reverse of `latin`. */
export function fromLatin(text: string): Uint8Array {
  return plainBytes(Buffer.from(text, "latin1"));
}

/** Keys and values are Latin-1 strings, which sort as their bytes do and take less memory than arrays. Rows do not expire. */
export class MemoryRows implements KeyView {
  #head: Uint8Array | undefined;
  #values = new Map<string, string>();
  /** The sort keys in ascending order. No chunk is empty. */
  #chunks: string[][] = [];

  get(sortKey: Uint8Array): StoredRow | undefined {
    if (sortKey.length === 0) return this.#head && { value: this.#head, expireTs: 0 };
    const value = this.#values.get(latin(sortKey));
    return value === undefined ? undefined : { value: fromLatin(value), expireTs: 0 };
  }

  /** The chunk and the index at which a key is, or would be inserted. */
  #find(key: string): [number, number] {
    const chunks = this.#chunks;
    const at = boundary(chunks.length - 1, (i) => chunks[i]!.at(-1)! < key);
    const chunk = chunks[at] ?? [];
    return [at, boundary(chunk.length, (i) => chunk[i]! < key)];
  }

  put(sortKey: Uint8Array, value: Uint8Array): void {
    if (sortKey.length === 0) return void (this.#head = value.slice());
    const [key, { size }] = [latin(sortKey), this.#values];
    if (this.#values.set(key, latin(value)).size === size) return;
    const [at, index] = this.#find(key);
    const chunk = this.#chunks[at] ??= [];
    chunk.splice(index, 0, key);
    if (chunk.length > CHUNK_MAX) this.#chunks.splice(at + 1, 0, chunk.splice(CHUNK_MAX / 2));
  }

  remove(sortKey: Uint8Array): void {
    if (sortKey.length === 0) return void (this.#head = undefined);
    const key = latin(sortKey);
    if (!this.#values.delete(key)) return;
    const [at, index] = this.#find(key);
    if (this.#chunks[at]!.length === 1) this.#chunks.splice(at, 1);
    else this.#chunks[at]!.splice(index, 1);
  }

  range(from: Uint8Array, to: Uint8Array, reverse: boolean, count: number): Row[] {
    const [low, high, chunks] = [latin(from), latin(to), this.#chunks];
    const rows: Row[] = [];
    for (let [at, index] = this.#find(reverse ? high : low); rows.length < count;) {
      if (reverse && index === 0) index = chunks[--at]?.length ?? 0;
      if (!reverse && index === chunks[at]?.length) [at, index] = [at + 1, 0];
      const key = chunks[at]?.[reverse ? --index : index++];
      if (key === undefined || key < low || key >= high) break;
      rows.push({ sortKey: fromLatin(key), value: fromLatin(this.#values.get(key)!) });
    }
    return rows;
  }

  /** A copy with the head and the rows that pass a filter. */
  copy(keeps: (sortKey: Uint8Array) => boolean = () => true): MemoryRows {
    const copy = new MemoryRows();
    copy.#head = this.#head?.slice();
    copy.#chunks = this.#chunks.map((chunk) => chunk.filter((key) => keeps(fromLatin(key)))).filter(
      ({ length }) => length > 0,
    );
    copy.#values = new Map(copy.#chunks.flat().map((key) => [key, this.#values.get(key)!]));
    return copy;
  }
}
