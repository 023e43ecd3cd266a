// When a table may have a name. Servers go on serving a table that was renamed, so a client that has asked meta a
// moment ago still writes there under the old name. Invariant: while a client that reaches meta may do so no other table has
// the name. docs/internals/meta.md, "Tables".

import { Err } from "../../base/errors.ts";
import type { TableId } from "../../base/ids.ts";
import { NAME_LEASE_MS } from "../../schema/messages/meta_rpc.ts";
import type { AnyRpc } from "../../schema/messages/rpc.ts";
import type { ClusterState, TableState } from "../state/cluster_state.ts";
import type { MetaState, Reign } from "../state/meta_state.ts";

/**
 * Why a change of a table is left undone: the sender means one that had the name before, or one that has been changed since. See
 * `defineTableChange`.
 */
export function whyLate(
  cluster: ClusterState,
  rpc: AnyRpc,
  request: object,
): { readonly error: number; readonly detail: string } | undefined {
  const { meant = 0, revision = 0 } = request as {
    readonly meant?: TableId;
    readonly revision?: number;
  };
  const name = meant === 0 ? undefined : rpc.changedTable?.(request);
  const info = name === undefined ? undefined : cluster.byName(name)?.info;
  if (info === undefined) return undefined;
  if (info.tableId !== meant) {
    const detail =
      `Another table has taken the name "${name}" since this request was sent, and is left ` +
      "unchanged";
    return { error: Err.APP_NOT_EXIST, detail };
  }
  if (revision === 0 || info.revision === revision) return undefined;
  return {
    error: Err.CONFLICT,
    detail: `Table "${name}" has been changed since this request was sent`,
  };
}

/** The table has another name from now on. */
export function giveUpName(s: MetaState, { givenUp }: Reign, table: TableState, name: string) {
  for (const [old, { until }] of givenUp) if (until <= s.now.mono) givenUp.delete(old);
  givenUp.set(name, { table, until: s.now.mono + NAME_LEASE_MS });
}

/** Why `table`, or a new one, cannot have the name yet; `undefined` if it can. */
export function whyNameWaits(
  s: MetaState,
  { givenUp, namesFrom }: Reign,
  name: string,
  table?: TableState,
): string | undefined {
  const held = givenUp.get(name);
  if (held === undefined && s.now.mono < namesFrom) {
    const seconds = Math.ceil((namesFrom - s.now.mono) / 1000);
    return `Clients may still resolve "${name}" to a table that had this name under the previous ` +
      `meta leader: it is free in ${seconds} s`;
  }
  if (held === undefined || held.table === table || held.until <= s.now.mono) return undefined;
  const seconds = Math.ceil((held.until - s.now.mono) / 1000);
  const { info } = held.table;
  return `Clients may still resolve "${name}" to table "${info.name}", which had this name: it ` +
    `is free in ${seconds} s`;
}

/**
 * Why a dropped table cannot come back under the name yet: another one has or had its old name since, and clients may not
 * know.
 */
export function whyRecallWaits(
  s: MetaState,
  reign: Reign,
  name: string,
  table: TableState,
): string | undefined {
  const { info } = table;
  // The drop is known to the second.
  const leftMs = (info.droppedAt + 1) * 1000 + NAME_LEASE_MS - s.now.wall;
  if (name === info.name || leftMs <= 0 || !hadSuccessor(s, reign, table)) return undefined;
  const seconds = Math.ceil(leftMs / 1000);
  return `Clients may still resolve "${info.name}" to the dropped table: it can be recalled in ` +
    `${seconds} s`;
}

/** Whether another table has, gets, or had the name of a dropped one after it. */
function hadSuccessor(
  s: MetaState,
  { cluster, names, givenUp }: Reign,
  table: TableState,
): boolean {
  const { name, droppedAt } = table.info;
  const held = givenUp.get(name);
  if (held !== undefined && held.table !== table && held.until > s.now.mono) return true;
  if (names.has(name) || cluster.byName(name) !== undefined) return true;
  return [...cluster.tables.values()].some((other) =>
    other !== table && other.info.name === name && other.info.droppedAt >= droppedAt
  );
}
