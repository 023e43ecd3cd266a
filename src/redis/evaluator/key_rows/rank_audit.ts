// Checks a rank index against the rows that it counts. It holds the index, which is about a thousandth of the collection.

import { EMPTY, latin } from "../../../base/bytes.ts";
import type { Row } from "../formats/rows.ts";
import { type CollectionHead, kindOf, RANKED_KINDS, restOf } from "../formats/heads.ts";
import { decodeChanges, netChange, nodeRowName, RankNode, ROOT } from "../formats/rank_nodes.ts";

interface CountedLeaf {
  /** One character per byte. */
  readonly from: string;
  /** The members that have not been seen yet. */
  missing: number;
}

/** Takes the rows of one collection in key order, in which the index precedes the counted rows. */
export class RankAudit {
  readonly #head: CollectionHead;
  readonly #rows = new Map<string, Uint8Array>();
  #leaves: CountedLeaf[] | undefined;
  #current = 0;

  constructor(head: CollectionHead) {
    this.#head = head;
  }

  add({ sortKey, value }: Row): void {
    const kind = kindOf(sortKey);
    const { counted, nodes } = RANKED_KINDS[this.#head.type];
    if (kind === nodes) this.#rows.set(latin(restOf(sortKey)), new Uint8Array(value));
    if (kind !== counted) return;
    const leaves = this.#leaves ??= this.#allLeaves();
    const position = latin(restOf(sortKey));
    while (this.#current + 1 < leaves.length && leaves[this.#current + 1]!.from <= position) {
      this.#current++;
    }
    leaves[this.#current]!.missing--;
  }

  get isExact(): boolean {
    return this.#rows.size === 0 && this.#leaves?.every(({ missing }) => missing === 0) === true;
  }

  #allLeaves(): CountedLeaf[] {
    const changes = decodeChanges(this.#head.uncounted);
    const leaves = this.#leavesOf(ROOT, EMPTY, this.#head.members - netChange(changes));
    for (const { position, delta } of changes) {
      const text = latin(position);
      leaves.findLast(({ from }) => from <= text)!.missing += delta;
    }
    return leaves;
  }

  /** Consumes the rows of a subtree. */
  #leavesOf(id: bigint, from: Uint8Array, count: number, parent?: RankNode): CountedLeaf[] {
    const node = RankNode.read(
      (part) => {
        const name = latin(nodeRowName(this.#head.rankIndex!, id, part));
        const value = this.#rows.get(name);
        this.#rows.delete(name);
        return value;
      },
      count,
      parent,
    );
    if (node === undefined || node.length === 0) return [{ from: latin(from), missing: Infinity }];
    return node.children().flatMap((child, i) => {
      const start = i === 0 ? from : child.from;
      return child.id === undefined
        ? [{ from: latin(start), missing: child.count }]
        : this.#leavesOf(child.id, start, child.count, node);
    });
  }
}
