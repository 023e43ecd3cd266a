// The clusters that this one knows, and the variables by which a table belongs to several. Invariants: an id names one
// cluster for ever, because it is in the versions of rows; what duplications say in a table's variables changes by
// `change_dups` only, and only if the table was not changed since. Rules: docs/internals/duplication.md, "Where state lives".

import { Err } from "../../base/errors.ts";
import {
  CLUSTER_ID_MAX,
  type ClusterRecord,
  DUP_PREFIX,
  tableDups,
} from "../../schema/dup_records.ts";
import { type MetaBody, putChange, type StoredValue, type Token } from "../state/io.ts";
import {
  fail,
  failDenied,
  type KnownClusters,
  type MetaState,
  note,
  type Reign,
  reply,
  write,
} from "../state/meta_state.ts";
import { CLUSTERS_PATH, clustersValue, readClusters } from "../state/stored.ts";
import { changeable, changeTable } from "../tables/table_changes.ts";

const NAME = /^[0-9A-Za-z._-]{1,64}$/;

/** @param stored Absent: none was ever stored. @throws {Error} If they cannot be read */
export function storedClusters(stored?: StoredValue): KnownClusters {
  if (stored === undefined) return { records: [], version: -1, busy: false };
  return { records: readClusters(stored.value), version: stored.version, busy: false };
}

/** Tells the clusters, or takes one more. */
export function onClusters(
  s: MetaState,
  reign: Reign,
  { add }: MetaBody<"clusters">,
  token: Token,
): void {
  const { records, version, busy } = reign.clusters;
  if (add === undefined) return reply<"clusters">(s, token, { clusters: [...records] });
  const problem = clusterProblem(records, add) ?? (add.self ? otherSelf(reign, add.id) : undefined);
  if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
  if (busy) return fail(s, token, Err.BUSY, "The clusters are being changed; try again");
  const next = [...records.filter(({ id }) => id !== add.id), add].sort((a, b) => a.id - b.id);
  reign.clusters.busy = true;
  reign.waiting.add(token);
  write(s, reign, [putChange(CLUSTERS_PATH, clustersValue(next), version)], ([stored]) => {
    reign.clusters = { records: next, version: stored!, busy: false };
    // Servers ship to them.
    for (const node of reign.detector.nodes) node.syncHint++;
    note(s, "clusters", { name: add.name, id: add.id, metas: add.metas.join(",") });
    reply<"clusters">(s, token, { clusters: next });
  }, (reason) => {
    reign.clusters.busy = false;
    failDenied(s, token, reason);
  });
}

/** After meta's store was lost and rebuilt, tables know still which id this cluster has. */
function otherSelf({ cluster }: Reign, id: number): string | undefined {
  for (const { info } of cluster.tables.values()) {
    const { role } = tableDups(info.envs);
    if (role === undefined || role.self === id) continue;
    return `This cluster's ID is ${role.self} and cannot change, because the rows of table ` +
      `"${info.name}" contain it`;
  }
  return undefined;
}

/** Why a cluster cannot be known so; `undefined` if it can. One that is known may get other meta servers. */
export function clusterProblem(
  known: readonly ClusterRecord[],
  { name, id, metas, self }: ClusterRecord,
): string | undefined {
  if (!NAME.test(name)) {
    return `Cluster name ${
      JSON.stringify(name)
    }: expected 1 to 64 letters, digits, dots, dashes or ` +
      "underscores";
  }
  if (id < 1 || id > CLUSTER_ID_MAX) return `Cluster ID ${id}: expected 1 to ${CLUSTER_ID_MAX}`;
  if (!self && metas.length === 0) return `Cluster "${name}" needs meta server addresses`;
  const strange = metas.find((meta) => !/^\S+:\d{1,5}$/.test(meta));
  if (strange !== undefined) return `"${strange}" is not a meta server address: expected host:port`;
  const sameId = known.find((one) => one.id === id);
  if (sameId !== undefined && (sameId.name !== name || sameId.self !== self)) {
    return `ID ${id} belongs to cluster "${sameId.name}" and cannot be reused, because rows ` +
      "contain it";
  }
  const sameName = known.find((one) => one.name === name);
  if (sameName !== undefined && sameName.id !== id) {
    return `Cluster "${name}" has ID ${sameName.id}, which cannot change because rows contain it`;
  }
  const own = known.find((one) => one.self);
  if (self && own !== undefined && own.id !== id) {
    return `This cluster is "${own.name}" with ID ${own.id}, which cannot change because rows ` +
      "contain it";
  }
  return undefined;
}

/** Changes what duplications say in the variables of a table. */
export function onChangeDups(
  s: MetaState,
  reign: Reign,
  { table: name, revision, set, remove }: MetaBody<"changeDups">,
  token: Token,
): void {
  const table = changeable(s, reign, name, token);
  if (table === undefined) return;
  if (table.info.revision !== revision) {
    return fail(s, token, Err.TRY_AGAIN, `Table "${name}" has been changed in the meantime`);
  }
  const strange = [...set.keys(), ...remove].find((key) => !key.startsWith(DUP_PREFIX));
  if (strange !== undefined) {
    return fail(s, token, Err.INVALID_ARGUMENT, `"${strange}" is not a duplication setting`);
  }
  const envs = new Map([...table.info.envs, ...set]);
  for (const key of remove) envs.delete(key);
  changeTable(s, reign, table, { ...table.info, envs }, token, () => {
    reply<"changeDups">(s, token, { table: table.info });
  });
}
