// The cluster as cores see it that run beside meta's own: what the leader knows, read and never changed.

import type { NodeId, PartitionId, TableId } from "../base/ids.ts";
import type { PartitionConfig, TableInfo } from "../schema/types.ts";

/** As of now. */
export interface ClusterView {
  readonly cluster: string;
  /** Identity of meta's store, and those it had before. */
  readonly identities: readonly string[];
  /** Names of the stores in the operator's file. */
  readonly stores: readonly string[];
  /** Tables that can be used. */
  readonly tables: Iterable<TableInfo>;
  /** Those that were dropped, or are being: with their variables they can be recalled until they expire. */
  readonly dropped: Iterable<TableInfo>;
  table(id: TableId): TableInfo | undefined;
  tableNamed(name: string): TableInfo | undefined;
  /** The table that a restore has put in this one's place since a time, Unix ms; "pending" while neither has the name. */
  successorOf(id: TableId, since: number): TableId | "pending" | undefined;
  /** When a bulk load last finished changing a table, Unix ms; 0 if none has. */
  loadedAt(id: TableId): number;
  /** Configurations of a table, by index. */
  partitions(id: TableId): readonly PartitionConfig[];
  config(partition: PartitionId): PartitionConfig | undefined;
  /** Where the part of a server listens that has the partition. */
  address(node: NodeId, partition: PartitionId): string;
  /** Replica servers that are alive. */
  readonly nodes: readonly NodeId[];
  /** It serves, and may be given work. */
  isAlive(node: NodeId): boolean;
  /** It is being emptied, or has no room. */
  isSpared(node: NodeId): boolean;
  /** When a user, or a role by its key, was made, Unix seconds; `undefined` = there is none of this name. */
  madeAt(user: string): number | undefined;
  /** Repairs come first: no backup begins. "" = none is needed. */
  readonly unsteady: string;
}
