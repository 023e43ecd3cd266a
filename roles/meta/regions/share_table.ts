// How a table begins to live in another cluster. Each step may be repeated, and what is there already is fine: an operator
// whose command lost its answer gives it again. Last comes what makes the own servers ship. docs/operate/cross-region-replication.md.

import { Err, errorName, StoreError } from "../../../src/base/errors.ts";
import type { TableId } from "../../../src/base/ids.ts";
import { copiesOf } from "../../../src/meta/regions/copies.ts";
import { termAbove } from "../../../src/meta/regions/handover.ts";
import { peopleOf, refusedThere } from "../../../src/meta/regions/users_there.ts";
import type { Users } from "../../../src/meta/state/meta_state.ts";
import { RIGHT_ENVS, tableRights } from "../../../src/schema/access.ts";
import {
  type ClusterRecord,
  type DupRecord,
  type DupRole,
  ROLE_ENV,
} from "../../../src/schema/dup_records.ts";
import { ListRoles, ListUsers } from "../../../src/schema/messages/access_rpc.ts";
import {
  ClusterInfo,
  CreateTable,
  ListTables,
  QueryConfig,
} from "../../../src/schema/messages/meta_rpc.ts";
import {
  type AddDup,
  Clusters,
  ShareTable,
  type UserThere,
} from "../../../src/schema/messages/regions_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../../src/schema/messages/rpc.ts";
import { PIPELINES_DEFAULT_ENV } from "../../../src/schema/redis_policy.ts";
import { isSlotted, PIPELINES_ENV, SLOTS_ENV } from "../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { refuse, type TaskHost } from "../leader_tasks.ts";
import { originOf, type OwnTables, type SharedTable } from "./own_tables.ts";
import type { Peers } from "./peer_metas.ts";
import { COLOCATE_ENV, colocationOf } from "../../../src/schema/redis_colocation.ts";
import { ENCODINGS_ENV } from "../../../src/schema/redis_formats.ts";
import { hasOldServer, tooOld } from "../../../src/schema/cluster_version.ts";

/** What it works with. */
export interface Sharing {
  readonly host: Pick<TaskHost, "metas" | "clock">;
  readonly tables: OwnTables;
  readonly peers: Peers;
  /** See `RegionDriver`. */
  readonly announce: (id: TableId, role: DupRole, newcomer: ClusterRecord) => Promise<void>;
}

type Request = RequestOf<typeof AddDup>;
type Response = ResponseOf<typeof AddDup>;

/** Creation takes time, and a new cluster reports a table as missing only after its grace period. */
const TABLE_TIMEOUT_MS = 20_000;

/** Variables that a copy has, too. Throttles are for the clients of a cluster, and so are rules for compactions. */
const SHARED_ENVS = [
  PIPELINES_ENV,
  PIPELINES_DEFAULT_ENV,
  ENCODINGS_ENV,
  ...["default_ttl", "business.info", "redis.types", "redis.plain_expiry", SLOTS_ENV, COLOCATE_ENV],
  ...Object.keys(RIGHT_ENVS),
];

/**
 * Users of a table that the other cluster would refuse after a switch.
 *
 * @param users Of this cluster, as far as the asker may know them.
 */
export async function usersThere(
  { tables, peers }: Sharing,
  { table, cluster }: Pick<Request, "table" | "cluster">,
  users: Pick<Users, "byName" | "roles">,
): Promise<UserThere[]> {
  const { self } = tables;
  const peer = tables.cluster(cluster);
  const { info, dups } = tables.named(table);
  const remote = nameThere(dups, peer);
  const own = [...users.byName.values()]
    // Clusters come as users, too.
    .filter(({ name }) => !tables.clusters.some((one) => name === `dup_${one.name}`))
    .map((user) => ({ ...user, hasPassword: user.verifier !== undefined }));
  const people = peopleOf(own, [...users.roles.values()]);
  const rights = tableRights(info.envs);
  if (people.size === 0 && rights.size === 0) return [];
  const ask = <Q, A>(rpc: Rpc<Q, A>, request: Q) =>
    peers.call(peer, self.name, rpc, request).catch(unlessRefused);
  const [listed, roles, found] = await Promise.all([
    ask(ListUsers, {}),
    ask(ListRoles, {}),
    ask(ListTables, { status: "available" }),
  ]);
  const there = found?.tables.find(({ name }) => name === remote);
  return refusedThere(people, rights, {
    ...(listed && roles ? { people: peopleOf(listed.users, roles.roles) } : {}),
    ...(there ? { rights: tableRights(there.envs) } : {}),
  });
}

/** For optional requests: a refusal or an outage of the other cluster becomes `undefined`, and a bug is thrown. */
function unlessRefused(error: unknown): undefined {
  if (error instanceof StoreError) return undefined;
  throw error;
}

function nameThere(dups: SharedTable["dups"], peer: ClusterRecord): string | undefined {
  return [...dups.values()].find((dup) => dup.cluster === peer.id)?.table;
}

/** What the other cluster's table has, if the request wishes for something: one that was there already keeps its own. */
export async function sizeThere(
  { tables, peers }: Sharing,
  { table, cluster, remotePartitions, remoteReplicas }: Request,
): Promise<Pick<Response, "remotePartitions" | "remoteReplicas">> {
  const unknown = { remotePartitions: 0, remoteReplicas: 0 };
  if (remotePartitions === 0 && remoteReplicas === 0) return unknown;
  const peer = tables.cluster(cluster);
  const name = nameThere(tables.named(table).dups, peer);
  const found = await peers.call(peer, tables.self.name, ListTables, { status: "available" })
    .catch(unlessRefused);
  const there = found?.tables.find((one) => one.name === name);
  if (there === undefined) return unknown;
  return { remotePartitions: there.partitionCount, remoteReplicas: there.maxReplicaCount };
}

/** Begins a duplication. @throws {StoreError} Some of the other cluster's part may be done then */
export async function shareTable(
  around: Sharing,
  request: Request,
): Promise<Pick<Response, "dup" | "isOld">> {
  const { tables, peers, host: { clock } } = around;
  const { self } = tables;
  const peer = tables.cluster(request.cluster);
  if (peer.self) refuse(`The table is already in "${peer.name}": choose another cluster`);
  const table = tables.named(request.table);
  const remote = request.remoteTable === "" ? table.info.name : request.remoteTable;
  const existing = existingDup(table, peer, remote, request.peer);
  if (existing !== undefined) return { dup: existing, isOld: true };
  refuseTakenTarget(tables, table, peer, remote);
  await introduce(around, self, peer);
  let role = roleOf(table.role, self, peer, request.peer);
  const origin = originOf(self, table);
  await acquaint(around, table, peer);
  const isNew = await makeTable(around, peer, table.info, remote, role, request);
  for (;;) {
    const { term, masters, ...joined } = await peers.call(peer, self.name, ShareTable, {
      table: remote,
      from: table.info.name,
      cluster: self.id,
      action: "join" as const,
      needsRows: request.peer && !request.noCopy,
      mayHaveRows: isNew || request.peer || request.noCopy,
      term: role.term,
      masters: [...role.masters],
      origin,
      copies: [
        ...copiesOf(table.info.name, { role, dups: table.dups }),
        { cluster: peer.id, table: remote },
      ],
    });
    if (hasOldServer(joined.version)) refuse(tooOld(`A server of ${peer.name}`));
    if (term === role.term && masters.join() === role.masters.join()) break;
    if (term < role.term) refuse(`"${remote}" in ${peer.name} is being switched over: try again`);
    // It had a life of its own there.
    role = { ...role, term: termAbove(term, self.id) };
  }
  if (request.peer) await around.announce(table.info.tableId, role, peer);
  const dup = Math.max(0, ...table.dups.keys()) + 1;
  const record: DupRecord = {
    cluster: peer.id,
    table: remote,
    state: "running",
    failMode: "slow",
    ...request.noCopy ? { begin: "log" } : { begin: "rows", isFirst: true },
    createdAt: Math.floor(clock.now().wall),
  };
  await tables.change(table.info.tableId, (now) => {
    if (now.dups.has(dup)) refuse("Another duplication of the table was started in the meantime");
    const isOlder = (now.role?.term ?? 0) < role.term;
    const isMaster = isOlder || now.role?.masters.includes(peer.id) === true;
    if (request.peer && !isMaster) refuse("The master cluster has changed: try again");
    return { ...(isOlder ? { role } : {}), origin, dups: new Map([[dup, record]]) };
  });
  return { dup, isOld: false };
}

/** The number of the table's duplication to a cluster, if it has one. @throws {StoreError} If it differs from the request */
function existingDup(
  { info, role, dups }: SharedTable,
  peer: ClusterRecord,
  remote: string,
  isPeer: boolean,
): number | undefined {
  const known = [...dups].find(([, { cluster }]) => cluster === peer.id);
  if (known === undefined) return undefined;
  const [dup, { table: there }] = known;
  if (isPeer && role?.masters.includes(peer.id) !== true) {
    refuse(
      `${peer.name} is a follower: run remove_dup ${info.name} ${dup}, then add it with --peer`,
    );
  }
  if (there === remote) return dup;
  refuse(`Table "${info.name}" is already duplicated to "${there}" in ${peer.name}`);
}

/** Two tables in one would be neither. */
export function refuseTakenTarget(
  tables: OwnTables,
  { info }: SharedTable,
  peer: ClusterRecord,
  remote: string,
): void {
  for (const other of tables.shared()) {
    if (other.info.tableId === info.tableId) continue;
    for (const dup of other.dups.values()) {
      if (dup.cluster !== peer.id || dup.table !== remote) continue;
      refuse(
        `"${remote}" in ${peer.name} already follows "${other.info.name}": choose another name`,
      );
    }
  }
}

function roleOf(
  known: DupRole | undefined,
  self: ClusterRecord,
  peer: ClusterRecord,
  isPeer: boolean,
): DupRole {
  const role = known ?? { term: termAbove(0, self.id), self: self.id, masters: [self.id] };
  if (!role.masters.includes(self.id) || role.next !== undefined) {
    refuse("Another cluster accepts the writes of this table: run add_dup there");
  }
  if (!isPeer || role.masters.includes(peer.id)) return role;
  const term = known === undefined ? role.term : termAbove(role.term, self.id);
  return { ...role, term, masters: [...role.masters, peer.id].sort((a, b) => a - b) };
}

/** Both clusters must know each other by the same ids before a row moves. */
async function introduce(
  { tables, peers, host }: Sharing,
  self: ClusterRecord,
  peer: ClusterRecord,
): Promise<void> {
  const ask = <Q, A>(rpc: Rpc<Q, A>, request: Q) => peers.call(peer, self.name, rpc, request);
  const { details } = await ask(ClusterInfo, {});
  if (tables.view.identities.includes(details.get("store") ?? "")) {
    refuse(`The meta servers of "${peer.name}" are those of this cluster`);
  }
  const { clusters } = await ask(Clusters, { add: undefined });
  const itself = clusters.find((one) => one.self);
  if (itself !== undefined && (itself.id !== peer.id || itself.name !== peer.name)) {
    refuse(
      `The cluster at ${peer.metas.join(",")} is "${itself.name}" with ID ${itself.id}, but is ` +
        `registered here as "${peer.name}" with ID ${peer.id}`,
    );
  }
  const reachable = self.metas.length > 0 ? self.metas : host.metas();
  const us = { ...self, metas: [...reachable], self: false };
  const known = clusters.find(({ id }) => id === us.id);
  const missing = [
    ...(itself === undefined ? [{ ...peer, metas: [], self: true }] : []),
    ...(known?.name === us.name && known.metas.length > 0 ? [] : [us]),
  ];
  for (const add of missing) {
    const how = add.self ? "--self" : `-m ${add.metas.join(",")}`;
    const command = `add_cluster ${add.name} ${add.id} ${how}`;
    await byAdministrator(peer, command, () => ask(Clusters, { add }));
  }
}

/** The table's clusters ship to each other, if they know each other. Where that is for an administrator, a switch says so. */
async function acquaint(
  { tables, peers }: Sharing,
  { dups }: SharedTable,
  peer: ClusterRecord,
): Promise<void> {
  const { self, clusters } = tables;
  const others = clusters.filter(({ id }) => [...dups.values()].some((dup) => dup.cluster === id));
  const pairs = others.flatMap((other) => [[other, peer], [peer, other]] as const);
  await Promise.all(pairs.map(([to, add]) => makeKnown(peers, self, to, add).catch(unlessRefused)));
}

/** One cluster learns of another one. @throws {StoreError} */
export async function makeKnown(
  peers: Peers,
  self: ClusterRecord,
  to: ClusterRecord,
  add: ClusterRecord,
): Promise<void> {
  const { clusters } = await peers.call(to, self.name, Clusters, { add: undefined });
  if (clusters.some(({ id }) => id === add.id)) return;
  await peers.call(to, self.name, Clusters, { add: { ...add, self: false } });
}

/** @returns Whether it was not there */
async function makeTable(
  around: Sharing,
  peer: ClusterRecord,
  info: TableInfo,
  name: string,
  role: DupRole,
  request: Request,
): Promise<boolean> {
  const { tables: { self }, peers } = around;
  const { remotePartitions, remoteReplicas } = request;
  const query = { table: name, indices: [0], known: undefined };
  const known = await peers.call(peer, self.name, QueryConfig, query, TABLE_TIMEOUT_MS)
    .catch((error) => {
      if (error instanceof StoreError && error.code === Err.APP_NOT_EXIST) return undefined;
      throw error;
    });
  if (known !== undefined) {
    const hasSameSlots = known.isSlotted === isSlotted(info.envs);
    if (hasSameSlots && known.redisPolicy?.colocation === colocationOf(info.envs)) return false;
    const setting = hasSameSlots ? COLOCATE_ENV : SLOTS_ENV;
    refuse(
      `"${name}" in ${peer.name} has a different ${setting}: Redis keys would not be found there`,
    );
  }
  const partitionCount = remotePartitions || info.partitionCount;
  const maxReplicaCount = remoteReplicas || info.maxReplicaCount;
  const envs = new Map([...info.envs].filter(([key]) => SHARED_ENVS.includes(key)));
  // From its first moment on it takes no writes that this cluster would never hear of.
  envs.set(ROLE_ENV, JSON.stringify({ ...role, self: peer.id }));
  const command = `create ${name} -p ${partitionCount} -r ${maxReplicaCount}; ` +
    `grant dup_${self.name} duplicate ${name}`;
  const create = () =>
    peers.call(peer, self.name, CreateTable, {
      name,
      partitionCount,
      maxReplicaCount,
      envs,
      successIfExists: true,
    }, TABLE_TIMEOUT_MS);
  await byAdministrator(peer, command, create);
  return true;
}

/** What the user of this cluster may not do there is for an administrator there. */
async function byAdministrator(
  { name }: ClusterRecord,
  command: string,
  ask: () => Promise<unknown>,
): Promise<void> {
  try {
    await ask();
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    const hint = error.code === Err.ACL_DENY ? `; an administrator can run there: ${command}` : "";
    throw new StoreError(
      error.code,
      `Cluster "${name}" rejected the request (${errorName(error.code)}): ${error.detail}${hint}`,
    );
  }
}
