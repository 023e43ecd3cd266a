// The disk space of the servers as it changes during a plan, and the reasons why copies were ruled out.

import type { NodeId, PartitionId } from "../../base/ids.ts";
import { addReplica, type DiskUse, fits, noSpaceText, Utilization } from "../state/disk_use.ts";
import type { Move, SpaceView } from "../state/shares.ts";

/** A plan's own copy of the servers' space. */
export class SpacePlan {
  /** For each server that could not take a replica, the reason. */
  readonly refusals = new Map<NodeId, string>();
  readonly #uses: ReadonlyMap<NodeId, DiskUse>;
  readonly #bytesOf: SpaceView["bytesOf"];
  readonly #utilization: Utilization;

  /** @param targets The servers that share the data in the end */
  constructor(view: SpaceView | undefined, targets: readonly NodeId[]) {
    this.#uses = new Map(Array.from(view?.uses ?? [], ([node, use]) => [node, { ...use }]));
    this.#bytesOf = view?.bytesOf ?? (() => 0);
    this.#utilization = new Utilization(targets.map((node) => this.#uses.get(node)));
  }

  bytesOf(partition: PartitionId): number {
    return this.#bytesOf(partition);
  }

  /** Whether a replica fits on a server. */
  fits(partition: PartitionId, node: NodeId): boolean {
    const use = this.#uses.get(node);
    if (use === undefined) return true;
    const bytes = this.#bytesOf(partition);
    if (fits(use, bytes)) return true;
    if (!this.refusals.has(node)) this.refusals.set(node, noSpaceText(node, use, bytes));
    return false;
  }

  /** Whether a replica would leave a server's utilization close to that of the others. */
  staysEven(partition: PartitionId, node: NodeId): boolean {
    const bytes = this.#uses.has(node) ? this.#bytesOf(partition) : 0;
    return bytes === 0 || this.#utilization.allows(this.#uses.get(node), bytes);
  }

  /** The same for a copy that is optional, and is therefore ruled out otherwise. */
  permits(partition: PartitionId, node: NodeId): boolean {
    if (this.staysEven(partition, node)) return true;
    if (!this.refusals.has(node)) {
      this.refusals.set(node, `${node} would have much fuller disks than the other servers`);
    }
    return false;
  }

  utilizationOf(node: NodeId): number {
    return this.#utilization.of(this.#uses.get(node));
  }

  isExcessive(node: NodeId): boolean {
    return this.#utilization.isExcessive(this.#uses.get(node));
  }

  apply({ partition, kind, from, to }: Move): void {
    if (kind === "movePrimary") return;
    const bytes = this.#bytesOf(partition);
    addReplica(this.#uses.get(from), -bytes);
    addReplica(this.#uses.get(to), bytes);
  }
}
