// Who needs log from before the image that a replica began with, and which member has it: pure decisions; the driver around
// them (roles/replica/copies/older_logs.ts) asks and writes. Invariant: it counts as lost only when every other member has
// said that it has nothing of what is needed, or does not answer. Rules: docs/internals/replication.md, "The older log" (§11.9).

import type { Decree, NodeId } from "../../base/ids.ts";
import type { LogHold } from "../../schema/log_hold.ts";

/** Behind which mutations followers want to go on, ascending. @param until Nothing from there on is missing. */
export function olderPlaces(
  holds: readonly LogHold[],
  until: Decree,
  ownBytes: number,
): readonly Decree[] {
  // What has no room beside the own log would be given back at once.
  return holds.filter(({ from, bytesMax }) => from - 1 < until && bytesMax > ownBytes)
    .map(({ from }) => Math.max(0, from - 1)).sort((a, b) => a - b);
}

export type OlderStep =
  /** Ask for what follows a mutation. */
  | { readonly kind: "ask"; readonly node: NodeId; readonly after: Decree }
  /** A member that does not answer now may still have it. */
  | { readonly kind: "wait" }
  | { readonly kind: "lost" };

/** Without an answer so often in a row, a member counts as one that has nothing. */
const FAILURES_MAX = 5;
const RETRY_MS = 500;

/** See the file comment. One for each search. */
export class OlderSearch {
  /** Behind which mutation a member can go on at the earliest; Infinity = it has nothing. */
  readonly #oldest = new Map<NodeId, Decree>();
  readonly #failures = new Map<NodeId, { readonly count: number; readonly at: number }>();
  /** The child of a split has no log before this mutation, although its holds name the one before. */
  #birth: Decree = 0;

  /**
   * @param end What has come reaches so far; undefined = nothing has.
   * @param others Members that may have it, the best first.
   * @param now Monotonic ms.
   */
  next(
    places: readonly Decree[],
    end: Decree | undefined,
    others: readonly NodeId[],
    now: number,
  ): OlderStep {
    const starts = places.map((place) => Math.max(place, this.#birth));
    const able = (after: Decree) => others.filter((node) => this.#oldestOf(node) <= after);
    // What has come is of no use if no member has what follows it.
    const wanted = end === undefined ? starts : [end, ...starts.filter((place) => place > end)];
    const after = wanted.find((place) => able(place).length > 0);
    if (after === undefined) return { kind: "lost" };
    const node = able(after).find((one) => {
      const { at = -Infinity } = this.#failures.get(one) ?? {};
      return now >= at + RETRY_MS;
    });
    return node === undefined ? { kind: "wait" } : { kind: "ask", node, after };
  }

  #oldestOf(node: NodeId): Decree {
    return this.#oldest.get(node) ?? 0;
  }

  /** A member has given what it was asked for. */
  got(node: NodeId): void {
    this.#failures.delete(node);
  }

  /** A member has less. @param oldest It can go on behind this mutation at the earliest */
  heard(node: NodeId, oldest: Decree, isBirth = false): void {
    if (isBirth) this.#birth = oldest;
    this.#failures.delete(node);
    this.#oldest.set(node, oldest);
  }

  /** There was no answer, or one that says "not now". */
  failed(node: NodeId, now: number): void {
    const count = (this.#failures.get(node)?.count ?? 0) + 1;
    this.#failures.set(node, { count, at: now });
    if (count >= FAILURES_MAX) this.#oldest.set(node, Infinity);
  }
}
