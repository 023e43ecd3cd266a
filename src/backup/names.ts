// Which table had a name at a moment: names go from one table to another, numbers do not. The cluster knows when its tables got
// their names; of other clusters, and of names that an earlier version gave, backups and restore points tell. Pure.
// docs/operate/point-in-time-recovery.md, "Choosing the restore time".

import { isSameTable } from "../schema/backup_records.ts";
import type { ClusterState } from "../meta/state/cluster_state.ts";

/** A table, whatever its name is. */
export interface Known {
  readonly id: number;
  /** Unix seconds: a cluster that was made anew uses numbers again. Absent = not known. */
  readonly createdAt?: number | undefined;
}

/** A table that had the name at a moment, Unix ms. */
export interface Sighting extends Known {
  readonly at: number;
  /** It got the name then. Absent = it may have had it before. */
  readonly isFirst?: boolean;
}

/** Whether two are the same one. */
export function isSame(a: Known, b: Known): boolean {
  return a.id === b.id && isSameTable(a.createdAt, b.createdAt);
}

/** The table that has a name now; `at`: since then for certain. */
export function holderOf(cluster: ClusterState, name: string): Sighting | undefined {
  const table = cluster.byName(name);
  if (table?.info.status !== "available") return undefined;
  const last = table.names.at(-1)?.at ?? 0;
  const { tableId: id, createdAt } = table.info;
  return { id, createdAt, at: Math.max(last, cluster.readAt), isFirst: last >= cluster.readAt };
}

/** When tables got a name or had it, as far as this cluster knows. */
export function historyOf({ tables }: ClusterState, name: string): Sighting[] {
  const found: Sighting[] = [];
  for (const { info, names } of tables.values()) {
    const { tableId: id, createdAt, droppedAt } = info;
    const own = names.filter((one) => one.name === name);
    for (const { at, isFirst } of own) found.push({ id, createdAt, at, isFirst });
    if (info.name !== name || droppedAt === 0) continue;
    // The drop is known to the second.
    found.push({ id, createdAt, at: Math.max(names.at(-1)?.at ?? 0, droppedAt * 1000) });
  }
  return found;
}

/**
 * The table that had a name at a moment.
 *
 * @param seen Tables that had it, at any time
 * @param now The one that has it since a moment
 * @returns None if no table is known to have had it; two if it may have been either
 */
export function tableAt(
  seen: readonly Sighting[],
  now: Sighting | undefined,
  wall: number,
): readonly Sighting[] {
  if (now !== undefined && now.at <= wall) return [now];
  const all = now === undefined ? seen : [...seen, now];
  const before = all.filter(({ at }) => at <= wall).reduce(later, undefined);
  const after = all.filter(({ at }) => at > wall).reduce(earlier, undefined);
  if (before === undefined) return after === undefined ? [] : [after];
  const isClear = after === undefined || isSame(before, after) || after.isFirst === true ||
    (after.createdAt ?? 0) * 1000 > wall;
  return isClear ? [before] : [before, after];
}

function later(best: Sighting | undefined, one: Sighting): Sighting {
  return best === undefined || one.at > best.at ? one : best;
}

function earlier(best: Sighting | undefined, one: Sighting): Sighting {
  return best === undefined || one.at < best.at ? one : best;
}
