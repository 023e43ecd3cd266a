// The rows of a rank index. Each node has two, so that an ordinary write does not rewrite its boundaries.
// docs/internals/redis-format.md, "Rank index".

import { compareBytes, EMPTY } from "../../base/bytes.ts";
import { getBigU64BE, getU32BE, putBigU64BE, putU32BE } from "../../base/integers.ts";

export const ROOT = 0n;
const ID_BYTES = 8;
/** The height, and the number of children. */
const HEADER_BYTES = 2;

export type NodePart = "counts" | "layout";

/** A subtree, or at height 0 a leaf, which is a range of score rows. */
export interface Child {
  /** Its inclusive lower bound. That of a node's first child is stored in an ancestor instead. */
  readonly from: Uint8Array;
  /** `undefined` for a leaf. */
  readonly id: bigint | undefined;
  readonly count: number;
}

/** The end of the sort key of a node's row. */
export function nodeRowName(index: bigint, node: bigint, part: NodePart): Uint8Array {
  const name = new Uint8Array(2 * ID_BYTES + 1);
  putBigU64BE(name, 0, index);
  putBigU64BE(name, ID_BYTES, node);
  name[2 * ID_BYTES] = part === "counts" ? 0 : 1;
  return name;
}

export function encodeNode(
  height: number,
  children: readonly Child[],
): Record<NodePart, Uint8Array> {
  const entryBytes = entryBytesAt(height);
  const bounds = children.map(({ from }, i) => i === 0 ? EMPTY : from);
  let end = HEADER_BYTES + children.length * entryBytes;
  const layout = new Uint8Array(bounds.reduce((sum, { length }) => sum + length, end));
  const counts = new Uint8Array(4 * children.length);
  layout.set([height, children.length]);
  for (const [i, { id, count }] of children.entries()) {
    const entry = HEADER_BYTES + i * entryBytes;
    layout.set(bounds[i]!, end);
    putU32BE(layout, entry, end += bounds[i]!.length);
    if (id !== undefined) putBigU64BE(layout, entry + 4, id);
    putU32BE(counts, 4 * i, count);
  }
  return { counts, layout };
}

function entryBytesAt(height: number): number {
  return height === 0 ? 4 : 4 + ID_BYTES;
}

/** A stored node. It is searched in its encoded form, because every write to the set visits one on each level. */
export class RankNode {
  readonly height: number;
  readonly length: number;
  readonly #layout: Uint8Array;
  readonly #counts: Uint8Array;

  /**
   * @param total The number of members that its parent, or the head, gives it.
   * @returns `undefined` if a row is missing, or the rows contradict each other or the parent.
   */
  static read(
    row: (part: NodePart) => Uint8Array | undefined,
    total: number,
    parent: RankNode | undefined,
  ): RankNode | undefined {
    const [counts, layout] = [row("counts"), row("layout")];
    if (counts === undefined || layout === undefined) return undefined;
    const node = new RankNode(layout, counts);
    const { height, length } = node;
    const isValid = counts.length === 4 * length && node.countBefore(length) === total &&
      node.#end(length - 1) === layout.length &&
      (parent === undefined || parent.height === height + 1);
    return isValid ? node : undefined;
  }

  private constructor(layout: Uint8Array, counts: Uint8Array) {
    this.height = layout[0]!;
    this.length = layout[1]!;
    this.#layout = layout;
    this.#counts = counts;
  }

  #entry(i: number): number {
    return HEADER_BYTES + i * entryBytesAt(this.height);
  }

  #end(i: number): number {
    return getU32BE(this.#layout, this.#entry(i));
  }

  from(i: number): Uint8Array {
    return i === 0 ? EMPTY : this.#layout.subarray(this.#end(i - 1), this.#end(i));
  }

  id(i: number): bigint | undefined {
    return this.height === 0 ? undefined : getBigU64BE(this.#layout, this.#entry(i) + 4);
  }

  count(i: number): number {
    return getU32BE(this.#counts, 4 * i);
  }

  countBefore(i: number): number {
    let sum = 0;
    while (i > 0) sum += this.count(--i);
    return sum;
  }

  /** The child whose range has a position. */
  childAt(position: Uint8Array): number {
    let [low, high] = [0, this.length - 1];
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (compareBytes(this.from(middle), position) <= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** The child that has the member of a rank within this node. */
  childOfRank(rank: number): number {
    let i = 0;
    while (i < this.length - 1 && (rank -= this.count(i)) >= 0) i++;
    return i;
  }

  children(): Child[] {
    return Array.from(
      { length: this.length },
      (_, i) => ({ from: this.from(i), id: this.id(i), count: this.count(i) }),
    );
  }

  /** Its counts row with new counts for some children. */
  countsWith(changed: ReadonlyMap<number, number>): Uint8Array {
    const counts = new Uint8Array(this.#counts);
    for (const [i, count] of changed) putU32BE(counts, 4 * i, count);
    return counts;
  }
}
