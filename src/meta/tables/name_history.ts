// Which names a table has had, and since when: a restore to a moment means the table that had the name then, also under a leader
// that was not there. Invariant: a name is stored in one group with the change that gives it, so neither is there without the
// other. Leaders of versions without this change names and leave nothing here. docs/internals/meta.md, "Tables".

import type { Now } from "../../base/clock.ts";
import type { TableInfo } from "../../schema/types.ts";
import type { ClusterState, TableState } from "../state/cluster_state.ts";
import { putChange, type StoreChange } from "../state/io.ts";
import { namesPath, type TableName, tableNamesValue } from "../state/stored.ts";

/** A table is remembered with so many names: their node must fit into any store. */
export const TABLE_NAMES_MAX = 1000;

/** The names of a table once it is what `next` says; `undefined` = the same. @param wall Unix ms. */
export function namesAfter(
  { readAt }: ClusterState,
  { info, names }: TableState,
  next: TableInfo,
  wall: number,
): readonly TableName[] | undefined {
  const isSame = info.status === "available" && next.name === info.name;
  if (isSame || next.status !== "available") return undefined;
  const last = names.at(-1);
  const isKnown = last?.name === info.name || info.status === "creating";
  const before = { name: info.name, at: Math.max(readAt, last?.at ?? 0), isFirst: false };
  const now = { name: next.name, at: Math.floor(wall), isFirst: true };
  return [...names, ...(isKnown ? [] : [before]), now].slice(-TABLE_NAMES_MAX);
}

/** Dates the reading of the store, once the cluster time is known. A leader that has just started may have a wrong clock. */
export function confirmReadTime(cluster: ClusterState, now: Now): void {
  if (cluster.unconfirmedReadAt === undefined) return;
  const readAt = cluster.readAt = Math.floor(now.wall - (now.mono - cluster.unconfirmedReadAt));
  cluster.unconfirmedReadAt = undefined;
  for (const table of cluster.tables.values()) {
    // The time of an earlier leader may have been ahead.
    table.names = table.names.map((one) => one.at > now.wall ? { ...one, at: readAt } : one);
  }
}

/** When another table got the name of one that had it before, and has it again, Unix ms; `undefined` = none did. */
export function otherNamedAt(
  { tables }: Pick<ClusterState, "tables">,
  table: TableState,
): number | undefined {
  const { name } = table.info;
  const [first, again] = table.names.filter((one) => one.name === name);
  // So it is with most tables, and every client asks.
  if (first === undefined || again === undefined) return undefined;
  let last: number | undefined;
  for (const other of tables.values()) {
    if (other === table) continue;
    for (const one of other.names) {
      if (one.name === name && one.at >= first.at) last = Math.max(last ?? 0, one.at);
    }
  }
  return last;
}

/** The change that stores the names of a table. */
export function namesChange(
  { info: { tableId }, namesVersion: version }: TableState,
  names: readonly TableName[],
): StoreChange {
  return putChange(namesPath(tableId), tableNamesValue(names), version);
}
