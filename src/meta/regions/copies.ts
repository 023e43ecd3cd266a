// In which clusters a table lives, as the one that takes its writes tells all others: each ships to every other one, so that
// the cluster that takes the writes next has followers. Pure. docs/internals/duplication.md, "Several followers".

import {
  type ClusterRecord,
  type DupRecord,
  type DupRole,
  dupsOfOurs,
  type TableDups,
} from "../../schema/dup_records.ts";
import type { TableCopy } from "../../schema/messages/dup_rpc.ts";

/** What a cluster says of a table. */
export interface CopiesTold {
  /** Id of who says it. */
  readonly cluster: number;
  readonly term: number;
  readonly masters: readonly number[];
  /** Itself included; none = it does not say. */
  readonly copies: readonly TableCopy[];
  /** The name of its table, if it has joined and this cluster may not have heard of that; else "". */
  readonly newcomer: string;
  /** Of its table; 0 = it does not say. */
  readonly revision: number;
}

/** The only cluster that takes writes; `undefined` = there are several, or that is not settled. */
export function masterOf({ masters, next }: DupRole): number | undefined {
  return masters.length === 1 && next === undefined ? masters[0] : undefined;
}

/** What a cluster tells others. */
export function copiesOf(
  name: string,
  { role, dups }: Pick<TableDups, "role" | "dups">,
): TableCopy[] {
  if (role === undefined || masterOf(role) !== role.self) return [];
  return [{ cluster: role.self, table: name }, ...dupsOfOurs(dups)]
    .map(({ cluster, table }) => ({ cluster, table }));
}

/**
 * What a cluster changes when it is told.
 *
 * @param known A cluster that was not made known here is shipped nothing.
 * @param now Unix ms.
 * @param isJoining This cluster becomes a copy by what it is told.
 * @returns By the number of the duplication; `undefined` = it ends.
 */
export function changedCopies(
  { role, dups }: Pick<TableDups, "role" | "dups">,
  told: CopiesTold,
  known: readonly ClusterRecord[],
  now: number,
  isJoining = false,
): ReadonlyMap<number, DupRecord | undefined> {
  const changes = new Map<number, DupRecord | undefined>();
  let next = Math.max(0, ...dups.keys());
  const clusters = new Set([...dups.values()].map(({ cluster }) => cluster));
  const begin = ({ cluster, table }: TableCopy, marks: Partial<DupRecord> = {}) => {
    const isKnown = known.some(({ id }) => id === cluster);
    if (cluster === role!.self || clusters.has(cluster) || !isKnown) return;
    const mode = { state: "running", failMode: "slow", begin: "rows" } as const;
    changes.set(++next, { cluster, table, ...mode, ...marks, createdAt: Math.floor(now) });
  };
  if (role !== undefined && masterOf(role) === role.self && told.newcomer !== "") {
    // The writes were taken by force before the former master had told of this copy.
    if (dups.size > 0) begin({ cluster: told.cluster, table: told.newcomer });
    return changes;
  }
  const isMaster = role !== undefined && told.term === role.term &&
    masterOf(role) === told.cluster && told.cluster !== role.self;
  // The end of the duplication to the master ends all others: what it said before came late. A cluster that took the writes
  // by force may be the one that is not known here yet.
  const isCopy = dups.size > 0;
  if (!isMaster || !isCopy || told.copies.length === 0) return changes;
  for (const [id, { cluster, thrift, listed: [term, revision] = [0, 0] }] of dups) {
    const isLate = term === told.term && told.revision < revision && told.revision > 0;
    if (thrift !== undefined || isLate) continue;
    if (!told.copies.some((copy) => copy.cluster === cluster)) changes.set(id, undefined);
  }
  for (const copy of told.copies) {
    begin(copy, isJoining ? { isUnheard: true } : { listed: [told.term, told.revision] });
  }
  return changes;
}
