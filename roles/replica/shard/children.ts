// The children of partitions that become two, between their cut and their birth. Invariant: a child is opened only when
// the replica of its parent here has adopted the doubled count, or is not here at all; one that came to nothing goes as
// soon as its parent has another ballot with the old count. Rules: docs/internals/replication.md, "Split" (§18).

import { formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { PartitionConfig } from "../../../src/schema/types.ts";
import type { UnbornChild } from "../../../storage/replicas/child_dir.ts";
import type { ReplicaStores } from "../../../storage/replicas/replica_store.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { ShardReport } from "../link/control_link.ts";
import type { ShardReplicas } from "./shard_replicas.ts";

/** What the children need of their shard. */
export interface ShardChildrenOptions {
  readonly shard: number;
  readonly shardCount: number;
  readonly stores: ReplicaStores;
  readonly replicas: ShardReplicas;
  readonly logger: Logger;
  readonly report: (report: ShardReport) => void;
}

/** See the file comment. */
export class ShardChildren {
  readonly #options: ShardChildrenOptions;
  readonly #unborn = new Map<PartitionId, UnbornChild>();
  /** Cut in this life of the process: they have said nothing to anybody. */
  readonly #newborn = new Set<PartitionId>();
  /** What meta said of children that are not born yet. */
  readonly #configs = new Map<PartitionId, PartitionConfig>();

  constructor(options: ShardChildrenOptions) {
    this.#options = options;
    this.#look();
  }

  #look(): void {
    this.#unborn.clear();
    for (const child of this.#options.stores.children()) this.#unborn.set(child.partition, child);
  }

  /** A replica of this shard has made its child. */
  wasCut({ partition }: ReplicaDriver): void {
    this.#look();
    for (const child of this.#unborn.values()) {
      if (child.parent === partition) this.#newborn.add(child.partition);
    }
  }

  /** A replica has heard its own count under another ballot: what was cut of it is born, or goes. */
  decided({ partition, core }: ReplicaDriver, count: number): void {
    for (const child of [...this.#unborn.values()]) {
      if (child.parent !== partition) continue;
      if (count >= child.count) this.#bear(child.partition);
      else if (core.ballot > child.ballot) this.#remove(child.partition);
    }
  }

  /**
   * Meta counts on a partition that is not served here.
   *
   * @returns Whether it is a child that waits for its birth.
   */
  awaits(config: PartitionConfig): boolean {
    const { partition, count } = config;
    if (count === 0) return false;
    if (!this.#unborn.has(partition)) this.#look();
    const child = this.#unborn.get(partition);
    if (child === undefined) return false;
    this.#configs.set(partition, config);
    const { replicas, shard, shardCount } = this.#options;
    const parent = replicas.drivers.get(child.parent);
    // In another shard the parent's replica decides.
    const isOurs = child.parent % shardCount === shard;
    const isDecided = parent === undefined
      ? !replicas.holds(child.parent)
      : (parent.core.count ?? 0) >= count;
    if (isOurs && isDecided) this.#bear(partition);
    return true;
  }

  #bear(partition: PartitionId): void {
    const { shard, shardCount, report } = this.#options;
    const isNewborn = this.#newborn.delete(partition);
    this.#unborn.delete(partition);
    if (partition % shardCount === shard) return this.bear(partition, isNewborn);
    report({ kind: "birth", partition, isNewborn });
  }

  /** Opens a child of this shard; the replica of its parent has adopted the doubled count. */
  bear(partition: PartitionId, isNewborn: boolean): void {
    const config = this.#configs.get(partition);
    this.#configs.delete(partition);
    this.#unborn.delete(partition);
    const event = config === undefined
      ? { kind: "tick" } as const
      : { kind: "config", config } as const;
    this.#options.logger.info("Partition split", { child: formatPartition(partition) });
    this.#options.replicas.bear(partition, isNewborn, event);
  }

  #remove(partition: PartitionId): void {
    this.#unborn.delete(partition);
    this.#newborn.delete(partition);
    this.#options.stores.removeChild(partition).catch((error) => {
      const details = { child: formatPartition(partition), error: String(error) };
      this.#options.logger.warn("Cannot remove the leftovers of a split", details);
    });
  }
}
