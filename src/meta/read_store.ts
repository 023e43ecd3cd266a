// The stored tree as the state of a new reign. Invariant: a tree that is not exactly what a leader
// of this cluster writes is refused as a whole; nothing is guessed. See docs/internals/meta.md, "What is
// stored".

import { messageOf } from "../base/errors.ts";
import { PARTITION_INDEX_END, partitionId, type TableId } from "../base/ids.ts";
import { NO_MARK } from "../schema/types.ts";
import type { MetaEvent, StoredValue } from "./state/io.ts";
import { newDoubt, tieBreakerOf } from "./recovery/doubt.ts";
import { historyChange, NO_HISTORY, withReign } from "./state/history.ts";
import { type MetaState, type NodeList, type Reign, write } from "./state/meta_state.ts";
import {
  BALANCE_PATH,
  BLACK_LIST_PATH,
  CLUSTER_PATH,
  clusterMismatch,
  CLUSTERS_PATH,
  clusterValue,
  DEGRADED_PATH,
  DRAINED_PATH,
  EXCLUDED_PATH,
  FORGOTTEN_PATH,
  HISTORY_PATH,
  LEASES_PATH,
  parsePath,
  readHistory,
  readIdentity,
  readNodeList,
  readPartition,
  readRevision,
  readTableNames,
  REVISION_PATH,
  ROLES_PATH,
  TABLES_PATH,
  USERS_PATH,
} from "./state/stored.ts";
import { inheritRun } from "./balance/stored_run.ts";
import { inheritLeaseBound } from "./servers/lease_bound.ts";
import { storedClusters } from "./regions/clusters.ts";
import { readTable } from "../schema/table_record.ts";
import type { Work } from "./state/work.ts";
import { storedUsers } from "./tables/user_store.ts";

/** To read a stored configuration, in looks at a partition. */
const DECODED = 5;

type Loaded = Extract<MetaEvent, { kind: "loaded" }>;

/**
 * Fills the reign's state; an empty store is prepared first. `done` runs when everything is there, and the store knows of
 * this reign.
 *
 * @returns Why the tree cannot be used; `undefined` if it can.
 */
export function* loadCluster(
  s: MetaState,
  reign: Reign,
  { nodes, newName }: Loaded,
  done: () => void,
): Work<string | undefined> {
  const begin = () => beginHistory(s, reign, done);
  const nodeAt = (wanted: string) => nodes.find(({ path }) => path === wanted);
  const cluster = nodeAt(CLUSTER_PATH);
  if (cluster === undefined) {
    const foreign = nodes.find(({ path }) => parsePath(path).kind !== "other");
    if (foreign !== undefined) {
      return `The metadata store has "${foreign.path}" but not "${CLUSTER_PATH}"`;
    }
    const fresh = { store: newName, former: [], recovering: false };
    reign.revision.reign = newName;
    write(s, reign, [
      { op: "create", path: CLUSTER_PATH, value: clusterValue(s.clusterName, fresh) },
      { op: "create", path: TABLES_PATH, value: new Uint8Array(0) },
    ], () => {
      reign.identity = { ...fresh, version: 0 };
      begin();
    });
    return undefined;
  }
  try {
    const mismatch = clusterMismatch(cluster.value, s.clusterName);
    if (mismatch !== undefined) return mismatch;
    readRevisions(reign, nodes, newName);
    reign.identity = readIdentity(cluster);
    // Half a recovery is no state of a cluster: its nodes only wait to be replaced.
    if (reign.identity.recovering) reign.leftovers = nodes.filter(isTableNode);
    else yield* readTables(s, reign, nodes);
    reign.drained = listOf(nodeAt(DRAINED_PATH)) ?? reign.drained;
    reign.forgotten = listOf(nodeAt(FORGOTTEN_PATH)) ?? reign.forgotten;
    reign.blackList = listOf(nodeAt(BLACK_LIST_PATH)) ?? reign.blackList;
    reign.excluded = listOf(nodeAt(EXCLUDED_PATH)) ?? reign.excluded;
    reign.degraded = listOf(nodeAt(DEGRADED_PATH)) ?? reign.degraded;
    reign.tieBreaker = tieBreakerOf(reign);
    reign.doubt = newDoubt(reign);
    inheritRun(reign, nodeAt(BALANCE_PATH));
    inheritLeaseBound(reign, nodeAt(LEASES_PATH));
    reign.clusters = storedClusters(nodeAt(CLUSTERS_PATH));
    reign.users = storedUsers(nodeAt(USERS_PATH), nodeAt(ROLES_PATH));
  } catch (error) {
    return messageOf(error);
  }
  if (reign.identity.store === "") giveIdentity(s, reign, newName, begin);
  else begin();
  return undefined;
}

/** How far the store is, and who brought it there. */
function readRevisions(reign: Reign, nodes: readonly StoredValue[], newName: string): void {
  const history = nodes.find(({ path }) => path === HISTORY_PATH);
  const stored = nodes.find(({ path }) => path === REVISION_PATH);
  const last = stored === undefined ? NO_MARK : readRevision(stored.value);
  reign.history = withReign(history === undefined ? NO_HISTORY : readHistory(history), last);
  const { revision } = last;
  const sent = Math.max(revision, reign.history.forgotten, reign.revision.sent);
  reign.revision = { reign: newName, sent, stored: 0, hasNode: stored !== undefined };
}

/** The store remembers who wrote before, so that servers that heard of them know it again. */
function beginHistory(s: MetaState, reign: Reign, done: () => void): void {
  write(s, reign, [historyChange(reign.history)], ([version]) => {
    reign.history = { ...reign.history, version: version! };
    done();
  });
}

function listOf(stored: StoredValue | undefined): NodeList | undefined {
  return stored && { nodes: new Set(readNodeList(stored)), version: stored.version, busy: false };
}

/** For a store of before there were identities. */
function giveIdentity(
  s: MetaState,
  reign: Reign,
  newName: string,
  done: () => void,
): void {
  const next = { ...reign.identity, store: newName };
  const value = clusterValue(s.clusterName, next);
  const { version } = reign.identity;
  write(s, reign, [{ op: "set", path: CLUSTER_PATH, value, version }], ([stored]) => {
    reign.identity = { ...next, version: stored! };
    done();
  });
}

function isTableNode({ path }: StoredValue): boolean {
  const { kind } = parsePath(path);
  return kind === "table" || kind === "partition" || kind === "names";
}

function* readTables(s: MetaState, reign: Reign, nodes: readonly StoredValue[]): Work<void> {
  const tables: { id: TableId; node: StoredValue }[] = [];
  const partitions = new Map<number, StoredValue>();
  const names = new Map<TableId, StoredValue>();
  for (const node of nodes) {
    yield 1;
    const name = parsePath(node.path);
    if (name.kind === "table") tables.push({ id: name.table, node });
    else if (name.kind === "names") names.set(name.table, node);
    else if (name.kind === "partition") {
      if (name.index >= PARTITION_INDEX_END) throw new Error(`Unexpected node "${node.path}"`);
      partitions.set(partitionId(name.table, name.index), node);
    }
  }
  tables.sort((a, b) => a.id - b.id);
  reign.cluster.readAt = Math.floor(s.now.wall);
  reign.cluster.unconfirmedReadAt = s.now.mono;
  for (const { id, node } of tables) {
    const info = readTable(node.value, id);
    const table = reign.cluster.putTable(info, node.version);
    const named = names.get(id);
    if (named !== undefined) {
      table.names = readTableNames(named);
      table.namesVersion = named.version;
    }
    for (let index = 0; index < Math.max(info.partitionCount, info.splitTo); index++) {
      const stored = partitions.get(partitionId(id, index));
      if (stored === undefined) {
        // Children come in order too.
        if (index >= info.partitionCount) break;
        // They are written in order, so what is missing is the rest.
        if (info.status === "creating") break;
        throw new Error(`Partition ${index} of table ${id} is not stored`);
      }
      yield DECODED;
      const config = readPartition(stored.value, partitionId(id, index));
      reign.cluster.addPartition(table, config, stored.version);
      const partition = table.partitions[index]!;
      // When they were lost is not stored. The primary reports it.
      if (config.lastDrops.length > 0) {
        partition.dropped = config.lastDrops.map((lost) => ({ node: lost, at: s.now.mono }));
      }
    }
  }
}
