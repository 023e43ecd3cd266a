// The rank index of a collection: a B+-tree that counts its score rows, members or fields. A leaf may have any size, and a
// collection without an index is one leaf. Commands only adjust counts, and large leaves are split in the background, which is also
// how an index is built. A position is the end of a counted row's sort key, or a prefix of one.
// docs/internals/redis-format.md, "Rank index".

import { compareBytes, EMPTY } from "../../../base/bytes.ts";
import type { CommandContext } from "../view/context.ts";
import {
  type CollectionHead,
  type MemberKind,
  RANKED_KINDS,
  restOf,
  withoutRankIndex,
} from "../formats/heads.ts";
import {
  appendChanges,
  type Child,
  type CountChange,
  decodeChanges,
  encodeNode,
  netChange,
  type NodePart,
  nodeRowName,
  RankNode,
  ROOT,
} from "../formats/rank_nodes.ts";
import type { StructureKey } from "./structure_key.ts";
import { assert } from "../../../base/assert.ts";

/** The sizes of a tree. They are not part of the format. */
export interface TreeShape {
  /** The members of a new leaf. One with more than twice as many is split. */
  readonly leafRows: number;
  readonly childrenMax: number;
  /** The most leaves that one step creates. */
  readonly stepLeaves: number;
}

export const TREE_SHAPE: TreeShape = { leafRows: 256, childrenMax: 128, stepLeaves: 32 };

/**
 * A larger set or sorted set is indexed before it is asked for a rank. A script would otherwise have to wait for about a second, and
 * a follower cluster, which cannot build an index, would count the members for each command.
 */
export const UNINDEXED_MAX = 250_000;
/** A step reads about this many bytes of members at most. */
const STEP_BYTES = 2 * 1024 * 1024;
/** Neighbors that have a longer prefix in common stay in one leaf. */
const BOUND_BYTES_MAX = 1024;

/** The score rows from `from` up to `to`. */
export interface Leaf {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
  /** The rank of its first member. */
  readonly rank: number;
  readonly count: number;
}

/** Stands for a leaf whose path is not loaded yet, so that the rows of the whole set are not loaded with it. */
export const UNLOADED: Leaf = { from: EMPTY, to: EMPTY, rank: 0, count: 0 };

/** A node on the path to a leaf, and the child by which the path continues. */
interface PathStep {
  readonly id: bigint;
  readonly node: RankNode;
  readonly child: number;
}

type Choice = (node: RankNode, firstRank: number) => number;

/** Whether the table allows an index to be built for a collection. */
export function mayIndex({ rules: { formats } }: CommandContext): boolean {
  return formats?.mayExtend === true;
}

/** The index as of one head. An index with an inconsistent node counts as absent, and so is replaced when it is needed. */
export class RankIndex {
  readonly #context: CommandContext;
  readonly #key: StructureKey;
  readonly #head: CollectionHead;
  readonly #nodes: MemberKind;
  #id: bigint | undefined;

  constructor(key: StructureKey, head: CollectionHead) {
    this.#context = key.context;
    this.#key = key;
    this.#head = head;
    this.#nodes = RANKED_KINDS[head.type].nodes;
    this.#id = key.context.rules.formats?.isMultiMaster === true ? undefined : head.rankIndex;
  }

  get exists(): boolean {
    return this.#id !== undefined;
  }

  leafAt(position: Uint8Array): Leaf {
    return this.#descend((node) => node.childAt(position)).leaf;
  }

  leafOfRank(rank: number): Leaf {
    return this.#descend((node, firstRank) => node.childOfRank(rank - firstRank)).leaf;
  }

  /** Asks for the leaf that starts at `from` to be split. See {@link StructureKey.requestReorganization}. */
  requestSplit(from: Uint8Array, mustWait = false): void {
    if (!mayIndex(this.#context)) return;
    this.#key.requestReorganization(from, mustWait);
  }

  #descend(choose: Choice): { readonly leaf: Leaf; readonly path: PathStep[] } {
    const whole: Leaf = { from: EMPTY, to: undefined, rank: 0, count: this.#head.members };
    const path: PathStep[] = [];
    let leaf = whole;
    let uncounted = decodeChanges(this.#head.uncounted);
    for (let id = this.exists ? ROOT : undefined; id !== undefined;) {
      const stored = this.#read(id, leaf.count - netChange(uncounted), path.at(-1)?.node);
      if (stored === undefined) {
        if (this.#context.lacksRows()) return { leaf: UNLOADED, path: [] };
        this.requestSplit(leaf.from);
        return { leaf: whole, path: [] };
      }
      const groups = stored.group(uncounted);
      const node = stored.plus(groups);
      const child = choose(node, leaf.rank);
      uncounted = groups.get(child) ?? [];
      path.push({ id, node: stored, child });
      leaf = {
        from: child === 0 ? leaf.from : node.from(child),
        to: child === node.length - 1 ? leaf.to : node.from(child + 1),
        rank: leaf.rank + node.countBefore(child),
        count: node.count(child),
      };
      id = node.id(child);
    }
    return { leaf, path };
  }

  /** Takes the changes of one command, which leaves so many members. @returns The head to store. */
  update(changes: readonly CountChange[], members: number): CollectionHead {
    const head = this.#head;
    if (this.exists && members > TREE_SHAPE.leafRows) {
      // The head is written anyway. Writing the nodes each time made a pipelined ZADD 36% to 84% slower.
      const uncounted = appendChanges(head.uncounted ?? EMPTY, changes);
      if (uncounted !== undefined) return { ...head, members, uncounted };
      const all = decodeChanges(head.uncounted).concat(changes);
      const root = { id: ROOT, from: EMPTY, count: members - netChange(all) };
      if (this.#update(root, all)) return { ...head, members, uncounted: EMPTY };
    }
    const isLarge = head.type !== "hash" && members > Math.max(UNINDEXED_MAX, head.members);
    if (isLarge && !this.#context.lacksRows()) this.requestSplit(EMPTY);
    return { ...withoutRankIndex(head), members };
  }

  /** @returns False if a node is unusable. The others are visited even so, so that missing rows are loaded together. */
  #update(own: Child, changes: readonly CountChange[], parent?: RankNode): boolean {
    const node = this.#read(own.id!, own.count, parent);
    if (node === undefined) return false;
    const groups = node.group(changes);
    let [isValid, losesChild] = [true, false];
    for (const [i, group] of groups) {
      const child = {
        id: node.id(i),
        from: i === 0 ? own.from : node.from(i),
        count: node.count(i),
      };
      const count = child.count + netChange(group);
      if (child.id !== undefined) isValid = this.#update(child, group, node) && isValid;
      else if (count > Math.max(child.count, 2 * TREE_SHAPE.leafRows)) {
        this.requestSplit(child.from);
      }
      isValid &&= count >= 0;
      losesChild ||= count === 0;
    }
    if (!isValid) return false;
    const next = node.plus(groups);
    if (losesChild) {
      this.#write(
        own.id!,
        node.height,
        next.children().filter(({ count }) => count > 0),
      );
    } else if (next !== node) this.#put(own.id!, "counts", next.counts);
    return true;
  }

  /**
   * One bounded step of splitting the leaf at a position.
   *
   * @param putHead Stores the head, which changes only when the step starts an index.
   * @returns Where the remainder of the leaf starts if that needs another step, and otherwise whether anything was done.
   */
  split(
    position: Uint8Array,
    shape: TreeShape = TREE_SHAPE,
    putHead: (head: CollectionHead) => void = (head) => this.#key.put(head),
  ): Uint8Array | boolean {
    const { leaf, path } = this.#descend((node) => node.childAt(position));
    let children = leaf.count > 2 * shape.leafRows ? this.#divide(leaf, shape) : [];
    if (children.length < 2) return false;
    const remainder = children.at(-1)!;
    if (path.length === 0) {
      this.#id = this.#context.nextGeneration();
      putHead({ ...withoutRankIndex(this.#head), rankIndex: this.#id });
    } else children = this.#withoutUncounted(children, leaf.to);
    let height = path[0]?.node.height ?? 0;
    for (const { id, node, child } of path.reverse()) {
      children = node.children().toSpliced(
        child,
        1,
        { ...children[0]!, from: node.from(child) },
        ...children.slice(1),
      );
      if (id !== ROOT) children = this.#writeLevel(node.height, children, shape, id);
    }
    while (children.length > shape.childrenMax) {
      children = this.#writeLevel(height++, children, shape);
    }
    const counted = children.reduce((sum, { count }) => sum + count, 0);
    const uncounted = path.length === 0 ? 0 : netChange(decodeChanges(this.#head.uncounted));
    assert(
      counted + uncounted === this.#head.members,
      "A split has changed the total of a rank index",
    );
    // The root is written even if it is unchanged, because transactions check its version.
    this.#write(ROOT, height, children);
    return remainder.count > 2 * shape.leafRows ? remainder.from : true;
  }

  /** Cuts new leaves from the start of a large one. The last result is the remainder. */
  #divide({ from, to, count }: Leaf, { leafRows, stepLeaves }: TreeShape): Child[] {
    const read = (leaves: number) =>
      this.#key.rankedMembers(this.#head.generation, RANKED_KINDS[this.#head.type].counted, {
        from,
        to,
        count: leaves * leafRows + 1,
      });
    const leafBytes = read(1).slice(0).reduce(
      (sum, { sortKey, value }) => sum + sortKey.length + value.length,
      1,
    );
    const rows = read(
      Math.min(Math.floor(count / leafRows) - 1, stepLeaves, Math.ceil(STEP_BYTES / leafBytes)),
    );
    const starts = [{ from, rank: 0 }];
    for (let rank = leafRows; rank < rows.length; rank += leafRows) {
      const [before, after] = rows.slice(rank - 1, rank + 1).map(({ sortKey }) => restOf(sortKey));
      const length = 1 +
        after!.subarray(0, BOUND_BYTES_MAX).findIndex((byte, i) => byte !== before![i]);
      if (length > 0) starts.push({ from: after!.subarray(0, length), rank });
    }
    return starts.map(({ from, rank }, i) => {
      return { from, id: undefined, count: (starts[i + 1]?.rank ?? count) - rank };
    });
  }

  /** Consecutive leaves up to `end` with the counts that a node stores for them. */
  #withoutUncounted(leaves: readonly Child[], end: Uint8Array | undefined): Child[] {
    const changes = decodeChanges(this.#head.uncounted);
    const before = (bound: Uint8Array | undefined): number =>
      netChange(
        changes.filter(({ position }) => bound === undefined || compareBytes(position, bound) < 0),
      );
    return leaves.map((leaf, i) => {
      return {
        ...leaf,
        count: leaf.count - before(leaves[i + 1]?.from ?? end) + before(leaf.from),
      };
    });
  }

  /** Stores children in as few nodes as possible, and returns these. */
  #writeLevel(
    height: number,
    children: readonly Child[],
    shape: TreeShape,
    firstId?: bigint,
  ): Child[] {
    const size = Math.ceil(children.length / Math.ceil(children.length / shape.childrenMax));
    const nodes: Child[] = [];
    for (let at = 0; at < children.length; at += size) {
      const some = children.slice(at, at + size);
      const id = (at === 0 ? firstId : undefined) ?? this.#context.nextGeneration();
      this.#write(id, height, some);
      nodes.push({
        id,
        from: some[0]!.from,
        count: some.reduce((sum, { count }) => sum + count, 0),
      });
    }
    return nodes;
  }

  #read(id: bigint, count: number, parent: RankNode | undefined): RankNode | undefined {
    const row = (part: NodePart): Uint8Array | undefined =>
      this.#key.getMember(this.#head.generation, this.#nodes, nodeRowName(this.#id!, id, part));
    return RankNode.read(row, count, parent);
  }

  /** A node without children is removed. */
  #write(id: bigint, height: number, children: readonly Child[]): void {
    const rows = children.length === 0 ? undefined : encodeNode(height, children);
    this.#put(id, "counts", rows?.counts);
    this.#put(id, "layout", rows?.layout);
  }

  #put(id: bigint, part: NodePart, value: Uint8Array | undefined): void {
    const name = nodeRowName(this.#id!, id, part);
    if (value === undefined) this.#key.removeMember(this.#head.generation, this.#nodes, name);
    else this.#key.putMember(this.#head.generation, this.#nodes, name, value);
  }
}
