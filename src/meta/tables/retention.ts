// The size limit on dropped tables that can still be recalled. Invariant: a recall period ends early only to save a disk that
// is nearly full, and never in its first hour. docs/operate/disk-space.md, "Retention".

import type { NodeId } from "../../base/ids.ts";
import type { DiskInfo, ReplicaReport } from "../../schema/types.ts";
import type { TableState } from "../state/cluster_state.ts";
import { allows } from "../state/levels.ts";
import { levelNow, type MetaState, note, type Reign } from "../state/meta_state.ts";
import { writeTable } from "./tables.ts";

/** A dropped table can be recalled for this long whatever its size. */
const RECALL_SECONDS_MIN = 3600;

/** Expires the oldest dropped table on a nearly full disk, if the dropped tables on such disks exceed `retention-bytes`. */
export function limitDropped(
  s: MetaState,
  reign: Reign,
  node: NodeId,
  disks: readonly DiskInfo[],
  replicas: readonly ReplicaReport[],
): void {
  const lowDisks = disks.filter(({ state }) => state === "low").map(({ tag }) => tag);
  if (lowDisks.length === 0 || !allows(levelNow(s, reign), "steady")) return;
  // An outdated store may not know that a table was recalled.
  if (reign.cluster.outdated.size > 0) return;
  const now = Math.floor(s.now.wall / 1000);
  let bytes = 0;
  let oldest: TableState | undefined;
  for (const report of replicas) {
    const table = reign.cluster.partition(report.partition)?.table;
    if (table?.info.status !== "dropped" || table.info.expiresAt <= now) continue;
    // It is being recalled or expired, so the total is about to change.
    if (table.busy) return;
    const { droppedAt } = table.info;
    // Only what may expire counts, or one large table would cost all the others their recall period.
    if (droppedAt >= now - RECALL_SECONDS_MIN || !lowDisks.includes(report.disk)) continue;
    bytes += report.bytes;
    if (droppedAt < (oldest?.info.droppedAt ?? Infinity)) oldest = table;
  }
  if (oldest === undefined || bytes <= s.settings.retentionBytes) return;
  const { tableId, name } = oldest.info;
  writeTable(s, reign, oldest, { ...oldest.info, expiresAt: now }, () => {
    note(s, "expiredEarly", { tableId, name, node, bytes });
  }, () => {});
}
