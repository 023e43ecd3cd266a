// The cluster as the core of backups sees it: what meta's own core knows while it leads, read and never changed.

import { Err, StoreError } from "../../src/base/errors.ts";
import { NO_NODE, type NodeId, type PartitionId, type TableId } from "../../src/base/ids.ts";
import type { ClusterView } from "../../src/meta/cluster_view.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { isDrained } from "../../src/meta/servers/drain.ts";
import type { TableState } from "../../src/meta/state/cluster_state.ts";
import { isExcluded, type Reign } from "../../src/meta/state/meta_state.ts";
import { roleOf } from "../../src/schema/access.ts";
import { shardAddress } from "../../src/schema/shard_address.ts";
import type { PartitionConfig, TableInfo } from "../../src/schema/types.ts";

/** See the file comment. */
export class CoreView implements ClusterView {
  readonly #core: Pick<MetaCore, "cluster" | "unsteady" | "reign" | "reservations" | "loadedAt">;
  readonly #stores: () => readonly string[];

  constructor(
    core: Pick<MetaCore, "cluster" | "unsteady" | "reign" | "reservations" | "loadedAt">,
    stores: () => readonly string[] = () => [],
  ) {
    this.#core = core;
    this.#stores = stores;
  }

  get cluster(): string {
    return this.#core.cluster;
  }

  /** @throws {StoreError} If another process leads by now: a caller that waited here asks that one */

  get #reign(): Reign {
    const { reign } = this.#core;
    if (reign === undefined) throw new StoreError(Err.FORWARD_TO_OTHERS, "");
    return reign;
  }

  get stores(): readonly string[] {
    return this.#stores();
  }

  get identities(): readonly string[] {
    const { store, former } = this.#reign.identity;
    return [store, ...former];
  }

  get tables(): Iterable<TableInfo> {
    return [...this.#reign.cluster.tables.values()].filter((table) => this.#isUsable(table))
      .map(({ info }) => info);
  }

  get dropped(): Iterable<TableInfo> {
    return [...this.#reign.cluster.tables.values()].map(({ info }) => info)
      .filter(({ status }) => status === "dropping" || status === "dropped");
  }

  table(id: TableId): TableInfo | undefined {
    const table = this.#reign.cluster.tables.get(id);
    return table !== undefined && this.#isUsable(table) ? table.info : undefined;
  }

  tableNamed(name: string): TableInfo | undefined {
    const table = this.#reign.cluster.byName(name);
    return table !== undefined && this.#isUsable(table) ? table.info : undefined;
  }

  loadedAt(id: TableId): number {
    return this.#core.loadedAt(id);
  }

  successorOf(id: TableId, since: number): TableId | "pending" | undefined {
    return this.#core.reservations.successorOf(this.table(id)?.name ?? "", since);
  }

  partitions(id: TableId): readonly PartitionConfig[] {
    return this.#reign.cluster.tables.get(id)?.partitions.map(({ config }) => config) ?? [];
  }

  config(partition: PartitionId): PartitionConfig | undefined {
    return this.#reign.cluster.partition(partition)?.partition.config;
  }

  address(node: NodeId, partition: PartitionId): string {
    const ports = this.#reign.detector.get(node)?.shardPorts ?? [];
    return shardAddress(node, ports, partition);
  }

  get nodes(): readonly NodeId[] {
    return [...this.#reign.detector.nodes].filter(({ alive }) => alive).map(({ node }) => node);
  }

  isAlive(node: NodeId): boolean {
    return this.#reign.detector.isAlive(node);
  }

  isSpared(node: NodeId): boolean {
    const reign = this.#reign;
    const disks = reign.detector.get(node)?.stats?.disks ?? [];
    return isDrained(reign, node) || isExcluded(reign, node) ||
      disks.some(({ state }) => state !== "good");
  }

  madeAt(user: string): number | undefined {
    const { byName, roles } = this.#reign.users;
    const role = roleOf(user);
    return (role === undefined ? byName.get(user) : roles.get(role))?.createdAt;
  }

  get unsteady(): string {
    return this.#core.unsteady;
  }

  /** One that a restore is making has half of its rows. */
  #isUsable({ info }: TableState): boolean {
    return info.status === "available" && !this.#core.reservations.isUnfinished(info.name);
  }
}

/** Partitions of a table by the address of the server that leads them. @param orDid Where none leads now, those that did last, too */
export function leadersOf(
  view: Pick<ClusterView, "partitions" | "address">,
  table: TableId,
  orDid = false,
): Map<string, PartitionId[]> {
  const leaders = new Map<string, PartitionId[]>();
  for (const { partition, primary, lastDrops } of view.partitions(table)) {
    for (const node of primary !== NO_NODE ? [primary] : orDid ? lastDrops : []) {
      const address = view.address(node, partition);
      leaders.set(address, [...leaders.get(address) ?? [], partition]);
    }
  }
  return leaders;
}
