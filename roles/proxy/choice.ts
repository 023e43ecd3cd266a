// Which cluster a client of the proxy is sent to for a table. Pure. Invariant: two tables that only share their name are
// never taken for one. docs/operate/cross-region-replication.md, "The proxy".

import { Err } from "../../src/base/errors.ts";
import type { DupRole } from "../../src/schema/dup_records.ts";

/** One cluster as it was seen last. */
export interface ClusterView {
  readonly name: string;
  /** Whether it answers. */
  readonly isUp: boolean;
  /** Its tables are known only from its replica servers, so some may be missing. */
  readonly isPartial?: boolean;
  /** What each table says of who writes it; `undefined`: it was never duplicated. Absent: it has never answered. */
  readonly tables: ReadonlyMap<string, DupRole | undefined> | undefined;
}

/** Where to ask, or why no cluster can be asked. */
export type Choice =
  | { readonly cluster: string }
  | { readonly error: number; readonly detail: string };

/**
 * @param clusters In the order of the setting.
 * @param before The choice that stands.
 */
export function chooseCluster(
  table: string,
  clusters: readonly ClusterView[],
  pinned: string | undefined,
  before: string | undefined,
): Choice {
  if (pinned !== undefined) return pinnedTo(pinned, clusters);
  const found = clusters.filter(({ tables }) => tables?.has(table) === true);
  const [first] = found;
  if (first === undefined) return missing(table, clusters);
  if (found.length === 1) return { cluster: first.name };
  const roles = found.map((view) => ({ view, role: view.tables!.get(table) }));
  const known = roles.flatMap(({ role }) => role === undefined ? [] : [role]);
  if (known.length < found.length) {
    // The other one may just have been made, to become a copy of this one.
    if (found.some(({ name }) => name === before)) return { cluster: before! };
    const names = found.map(({ name }) => name);
    const detail = `Clusters ${names.join(" and ")} both have a table "${table}" that is not ` +
      `duplicated between them: choose one with --pin ${table}=${names[0]}`;
    return { error: Err.INVALID_STATE, detail };
  }
  const masters = newest(known).masters;
  const leading = roles.filter(({ role }) => masters.includes(role!.self)).map(({ view }) => view);
  // The masters may be clusters that this proxy does not know: others still answer reads.
  const [choice = first] = leading.filter(({ isUp }) => isUp).concat(leading);
  return { cluster: choice.name };
}

/** The decision that holds. Of one that is being carried out, who has carried it out knows more. */
export function newest(roles: readonly DupRole[]): DupRole {
  return roles.reduce((best, role) => {
    if (role.term !== best.term) return role.term > best.term ? role : best;
    return best.next !== undefined && role.next === undefined ? role : best;
  });
}

function pinnedTo(cluster: string, clusters: readonly ClusterView[]): Choice {
  if (clusters.some(({ name }) => name === cluster)) return { cluster };
  const names = clusters.map(({ name }) => name).join(", ");
  const detail = `The table is pinned to "${cluster}", which is not one of the clusters ${names}`;
  return { error: Err.INVALID_STATE, detail };
}

function missing(table: string, clusters: readonly ClusterView[]): Choice {
  const silent = clusters.filter(({ tables, isPartial }) => tables === undefined || isPartial).map((
    { name },
  ) => name);
  if (silent.length === 0) {
    const names = clusters.map(({ name }) => name).join(", ");
    return {
      error: Err.APP_NOT_EXIST,
      detail: `No cluster has a table "${table}": looked in ${names}`,
    };
  }
  const detail = `Cannot locate table "${table}": ${silent.join(", ")} did not respond yet`;
  return { error: Err.SERVICE_NOT_ACTIVE, detail };
}
