// The rows of a rank index. Each node has two, so that an ordinary write does not rewrite its boundaries.
// docs/internals/redis-format.md, "Rank index".

import { slab } from "../../../base/byte_slab.ts";
import { compareBytes, EMPTY } from "../../../base/bytes.ts";
import { getBigU64BE, getU32BE, putBigU64BE, putU32BE } from "../../../base/integers.ts";
import { assert } from "../../../base/assert.ts";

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

/** A score row that was added or removed. */
export interface CountChange {
  readonly position: Uint8Array;
  readonly delta: 1 | -1;
}

/** The space for changes in a head. They must be fewer than the members of a new leaf, whose stored count excludes them. */
const UNCOUNTED_BYTES_MAX = 512;

/** Appends changes to those in a head; `undefined` if they do not fit. */
export function appendChanges(
  stored: Uint8Array,
  changes: readonly CountChange[],
): Uint8Array | undefined {
  let length = stored.length;
  for (const { position } of changes) {
    if ((length += 2 + position.length) > UNCOUNTED_BYTES_MAX || position.length > 0xff) {
      return undefined;
    }
  }
  const result = slab.take(length);
  result.set(stored);
  let at = stored.length;
  for (const { position, delta } of changes) {
    result[at++] = delta > 0 ? 1 : 0;
    result[at++] = position.length;
    result.set(position, at);
    at += position.length;
  }
  return result;
}

export function decodeChanges(stored: Uint8Array = EMPTY): CountChange[] {
  const changes: CountChange[] = [];
  for (let at = 0; at + 2 <= stored.length;) {
    const delta = stored[at] === 1 ? 1 : -1;
    changes.push({ delta, position: stored.subarray(at + 2, at += 2 + stored[at + 1]!) });
  }
  return changes;
}

export function netChange(changes: readonly CountChange[]): number {
  return changes.reduce((sum, { delta }) => sum + delta, 0);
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
  assert(children.length > 0 && children.length <= 0xff, "A rank node has 1 to 255 children");
  for (const [i, { from, id, count }] of children.entries()) {
    assert((id === undefined) === (height === 0), "Only the lowest rank nodes have leaves");
    assert(count >>> 0 === count, "A count of a rank node is out of range", { count });
    // The bound of the first child is not stored.
    assert(
      i < 2 || compareBytes(children[i - 1]!.from, from) < 0,
      "The bounds of a rank node are out of order",
    );
  }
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

/** A stored node. It is searched in its encoded form, because a command needs few of its children. */
export class RankNode {
  readonly height: number;
  readonly length: number;
  readonly #layout: Uint8Array;
  readonly counts: Uint8Array;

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
    this.counts = counts;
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
    return getU32BE(this.counts, 4 * i);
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
      if (this.#startsBy(middle, position)) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Whether a child starts at or before a position. Unlike {@link from}, it allocates nothing. */
  #startsBy(i: number, position: Uint8Array): boolean {
    const start = this.#end(i - 1);
    for (let at = start, end = this.#end(i); at < end; at++) {
      const order = this.#layout[at]! - (position[at - start] ?? -1);
      if (order !== 0) return order < 0;
    }
    return true;
  }

  /** Changes by the child whose range has them. */
  group(changes: readonly CountChange[]): Map<number, CountChange[]> {
    const groups = new Map<number, CountChange[]>();
    for (const change of changes) {
      const child = this.childAt(change.position);
      if (groups.get(child)?.push(change) === undefined) groups.set(child, [change]);
    }
    return groups;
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

  /** The node with grouped changes counted; the same object if they cancel each other. */
  plus(groups: ReadonlyMap<number, readonly CountChange[]>): RankNode {
    let counts: Uint8Array | undefined;
    for (const [i, changes] of groups) {
      const delta = netChange(changes);
      if (delta !== 0) putU32BE(counts ??= slab.copy(this.counts), 4 * i, this.count(i) + delta);
    }
    return counts === undefined ? this : new RankNode(this.#layout, counts);
  }
}
