// Servers that do not hear each other although meta hears both: what their primaries said lately. Reading: cut_off.ts.

import type { NodeId } from "../../base/ids.ts";
import type { PartitionState } from "./cluster_state.ts";

/** A server that was found to be cut off is believed to be for so many grace periods. */
const CONVICTED_GRACES = 5;

/** Complaints of servers about each other, servers that were found to be cut off, and since when a single copy is being thought over. */
export class Complaints {
  /** Monotonic ms at which a server was found to be cut off. */
  readonly #cutOff = new Map<NodeId, number>();
  /** From -> about -> monotonic ms. */
  readonly #made = new Map<NodeId, Map<NodeId, number>>();
  readonly #lonely = new WeakMap<
    PartitionState,
    { readonly ballot: number; readonly since: number }
  >();

  add(from: NodeId, about: Iterable<NodeId>, now: number): void {
    const made = this.#made.get(from) ?? new Map<NodeId, number>();
    this.#made.set(from, made);
    for (const node of about) made.set(node, now);
  }

  /** Servers with which `node` has lost contact lately, whichever of the two said so. */
  count(node: NodeId, now: number, forMs: number): number {
    const lost = new Set<NodeId>();
    for (const [from, about] of this.#made) {
      for (const [other, at] of about) {
        if (now - at > forMs) about.delete(other);
        else if (from === node) lost.add(other);
        else if (other === node) lost.add(from);
      }
    }
    return lost.size;
  }

  /** A server stopped leading because it hears no other. */
  convict(node: NodeId, now: number): void {
    this.#cutOff.set(node, now);
  }

  /** Whether that happened lately. */
  isConvicted(node: NodeId, now: number, graceMs: number): boolean {
    return this.convictionLeftMs(node, now, graceMs) > 0;
  }

  /** How much longer a server counts as cut off; 0 if it does not. */
  convictionLeftMs(node: NodeId, now: number, graceMs: number): number {
    return Math.max(0, (this.#cutOff.get(node) ?? -Infinity) + CONVICTED_GRACES * graceMs - now);
  }

  /** For how long the partition has been asked to go on with one copy, ms. */
  lonelyMs(partition: PartitionState, now: number): number {
    const { ballot } = partition.config;
    let known = this.#lonely.get(partition);
    if (known?.ballot !== ballot) this.#lonely.set(partition, known = { ballot, since: now });
    return now - known.since;
  }
}
