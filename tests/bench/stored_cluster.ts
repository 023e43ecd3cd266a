// The state of a large cluster as its leader would have stored it, written into a store that no meta server has used yet:
// making a hundred thousand partitions one after the other would take longer than everything that is measured with them.

import { type NodeId, partitionId } from "../../src/base/ids.ts";
import { ZooKeeperCoordinator } from "../../src/coordination/zookeeper.ts";
import {
  CLUSTER_PATH,
  clusterValue,
  partitionPath,
  partitionValue,
  tablePath,
  TABLES_PATH,
} from "../../src/meta/state/stored.ts";
import { tableValue } from "../../src/schema/table_record.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import type { StateNode } from "../../roles/meta/state_file.ts";
import { writeTree } from "../../roles/meta/state_tree.ts";
import { tableInfo } from "../support/table_info.ts";

const SESSION_MS = 30_000;
/** Identity of the store, which its servers know. */
export const STORE = "stored by meta_scale.ts";

/** Partitions of tables t1, t2 and so on, with three members each, spread evenly over the servers. */
export function spread(
  nodes: readonly NodeId[],
  tables: number,
  partitions: number,
): PartitionConfig[] {
  return Array.from({ length: tables * partitions }, (_, i) => {
    const node = (n: number) => nodes[(i + n * (1 + i % 7)) % nodes.length]!;
    return {
      partition: partitionId(1 + Math.floor(i / partitions), i % partitions),
      ballot: 3,
      primary: node(0),
      secondaries: [node(1), node(2)],
      lastDrops: [],
      maxReplicaCount: 3,
      committedHint: 0,
      count: 0,
    };
  });
}

/** Stores these tables. */
export async function storeCluster(
  address: string,
  cluster: string,
  configs: readonly PartitionConfig[],
  partitionCount: number,
): Promise<void> {
  const identity = { store: STORE, former: [], recovering: false };
  const nodes: StateNode[] = [
    { path: CLUSTER_PATH, value: clusterValue(cluster, identity) },
    { path: TABLES_PATH, value: new Uint8Array(0) },
  ];
  for (let tableId = 1; tableId <= configs.length / partitionCount; tableId++) {
    const table = tableInfo({ tableId, name: `t${tableId}`, partitionCount });
    nodes.push({ path: tablePath(tableId), value: tableValue(table) });
  }
  for (const config of configs) {
    nodes.push({ path: partitionPath(config.partition), value: partitionValue(config) });
  }
  const store = new ZooKeeperCoordinator({ address, sessionMs: SESSION_MS });
  await writeTree(store, cluster, nodes);
  await store.close();
}
