// Removes the partitions of a dropped table from the metadata store once it can no longer be recalled. The table's own node
// stays, with a partition count of 0, so that its ID is never reused and a server that returns later still removes its replicas.
// Invariant: each write lowers the stored count and deletes those partitions together, so any leader can read the store and
// continue. docs/internals/meta.md, "Tables".

import { deletionTime } from "../../base/clock.ts";
import type { TableInfo } from "../../schema/types.ts";
import type { TableState } from "../state/cluster_state.ts";
import type { StoreChange } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import { levelNow, type MetaState, type Reign } from "../state/meta_state.ts";
import { NO_ROW } from "../state/reports.ts";
import { partitionPath } from "../state/stored.ts";
import { writeTable } from "./tables.ts";

const CHECK_MS = 5000;
/** Longer settings, such as compaction rules, are removed too. Restores still need the name of the log archive. */
const SETTING_LENGTH_MAX = 1024;

/** Whether a table is dropped, and its data may be deleted. */
export function isExpired(s: MetaState, { status, expiresAt }: TableInfo): boolean {
  return status === "dropped" && deletionTime(s.now) >= expiresAt * 1000;
}

/** Purges the expired tables that no live server has replicas of, one at a time. */
export function tickPurge(s: MetaState, reign: Reign): void {
  if (s.now.mono < reign.nextPurgeAt) return;
  reign.nextPurgeAt = s.now.mono + CHECK_MS;
  const { cluster, detector, doubt } = reign;
  // An outdated store may not know that a table was recalled, and only the ballots of its partitions would show that.
  if (doubt !== undefined || cluster.outdated.size > 0) return;
  if (!allows(levelNow(s, reign), "steady")) return;
  if ([...detector.nodes].some(({ alive, collected }) => alive && !collected)) return;
  const table = cluster.tables.values().find(({ info, partitions, busy }) =>
    !busy && partitions.length > 0 && isExpired(s, info) &&
    partitions.every(({ firstReport, inFlight }) => firstReport === NO_ROW && !inFlight)
  );
  if (table !== undefined) purgeBatch(s, reign, table);
}

function purgeBatch(s: MetaState, reign: Reign, table: TableState): void {
  const { info, partitions } = table;
  const partitionCount = Math.max(0, partitions.length - s.settings.storeBatch);
  const deletes = partitions.slice(partitionCount).map(({ partition, version }): StoreChange => (
    { op: "delete", path: partitionPath(partition), version }
  ));
  const envs = new Map([...info.envs].filter(([, value]) => value.length <= SETTING_LENGTH_MAX));
  const next = { ...info, partitionCount, envs, splitTo: 0, splitPaused: false, splitHeld: [] };
  const done = (): void => {
    reign.cluster.removePartitions(table, partitionCount);
    reign.nextPurgeAt = s.now.mono;
  };
  writeTable(s, reign, table, next, done, () => {}, deletes);
}
