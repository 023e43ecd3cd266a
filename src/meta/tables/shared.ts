// What may not be done by hand to a table that lives in several clusters: they know it by its name, and by variables that
// only belong together. docs/internals/duplication.md, "Where state lives".

import { DUP_PREFIX, tableDups } from "../../schema/dup_records.ts";
import type { Reign } from "../state/meta_state.ts";

/** Why a table may not be dropped or renamed; `undefined` if it may. */
export function whyShared(
  reign: Reign,
  name: string,
  envs: ReadonlyMap<string, string>,
): string | undefined {
  const { dups } = tableDups(envs);
  if (dups.size === 0) return undefined;
  const places = [...dups].map(([id, { cluster, table }]) => {
    const other = reign.clusters.records.find((one) => one.id === cluster)?.name ?? `${cluster}`;
    return `"${table}" in ${other}: remove_dup ${name} ${id}`;
  });
  return `Table "${name}" is duplicated; remove the duplication first (${places.join("; ")})`;
}

/** Why the table that has a name cannot give it away; `undefined` if it can, or there is none. */
export function whyKept(reign: Reign, name: string): string | undefined {
  const table = reign.cluster.byName(name);
  return table && whyShared(reign, name, table.info.envs);
}

/** Why a variable is not for users to change; `undefined` if it is. */
export function reservedProblem(key: string): string | undefined {
  if (!key.startsWith(DUP_PREFIX)) return undefined;
  return `Table setting "${key}" is managed by the duplication commands: query_dup, switch_dup, ` +
    "...";
}
