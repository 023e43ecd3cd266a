// Determines for WAIT how many secondaries have the writes of a gateway.

import type { PartitionId } from "../../src/base/ids.ts";
import type { Cluster } from "../../src/client/mod.ts";
import { metaOrServers } from "./without_meta.ts";
import type { ServedTable } from "../../src/client/routes/known_servers.ts";

export class WriteCopies {
  /** Settles when no question for the replicas is on its way. */
  #replicas: Promise<unknown> = Promise.resolve();
  /** The answer to the next one. */
  #nextReplicas: Promise<number> | undefined;
  /** By partition: how many others had the last write that was answered. 0: another server answered it. */
  readonly #copies = new Map<PartitionId, number>();

  /** @param shard The shard of an embedded gateway. */
  constructor(
    private readonly cluster: Cluster,
    private readonly table: string,
    private readonly shard: { copies(partition: PartitionId): number | undefined } | undefined,
  ) {}

  /** A write was answered. */
  wrote(partition: PartitionId): void {
    if (this.shard !== undefined) this.#copies.set(partition, this.shard.copies(partition) ?? 0);
  }

  /** Who asks while meta is asked shares the next question: this one may be older than his writes. */
  replicas(enough: number): Promise<number> {
    const here = this.#copiesHere();
    if (here !== undefined && here >= enough) return Promise.resolve(here);
    return this.#nextReplicas ??= this.#replicas.then(() => {
      this.#nextReplicas = undefined;
      const replicas = this.#askReplicas();
      this.#replicas = replicas.catch(() => {});
      return replicas;
    });
  }

  /** Copies of all that was written through this front, as far as its shard knows; `undefined`: nothing was. */
  #copiesHere(): number | undefined {
    let fewest: number | undefined;
    for (const [partition, then] of this.#copies) {
      // Who has joined since has everything from before.
      const copies = this.shard!.copies(partition) ?? then;
      fewest = Math.min(copies, fewest ?? copies);
    }
    return fewest;
  }

  async #askReplicas(): Promise<number> {
    const { admin, servers } = this.cluster;
    const { partitions } = await metaOrServers<Pick<ServedTable, "partitions">>(
      () => admin.tableConfig(this.table),
      () => servers.find({ table: this.table, tableId: 0 }),
    );
    return Math.min(...partitions.map(({ secondaries }) => secondaries.length));
  }
}
