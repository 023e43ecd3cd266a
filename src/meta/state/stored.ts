// Meta's state as it is stored: one node per table, one per partition, as JSON that an operator can
// read with the store's own tools. Invariant: what is read back is checked field by field; unknown
// fields of a newer version are an error, because writing the node again would lose them. See
// docs/internals/meta.md, "What is stored".

import { fromHex, toHex } from "../../base/bytes.ts";
import {
  formatPartition,
  indexOf,
  type PartitionId,
  type TableId,
  tableOf,
} from "../../base/ids.ts";
import { type RoleRecord, roleRecord, type UserRecord, userRecord } from "../../schema/access.ts";
import { type ClusterRecord, clusterRecord } from "../../schema/dup_records.ts";
import { bool, type Field, list, str, struct, u53 } from "../../schema/codec/field.ts";
import { fromJson, pick, toJson } from "../../schema/codec/json_record.ts";
import type { StoredValue } from "./io.ts";
import {
  type PartitionConfig,
  partitionConfig,
  type StoreMark,
  storeMark,
} from "../../schema/types.ts";

/** Version of the layout. */
const LAYOUT = 1;

/** Parent of all tables. */
export const TABLES_PATH = "/tables";
/** Name of the cluster and version of the layout. */
export const CLUSTER_PATH = "/cluster";

/** The reigns of this store. */
export const HISTORY_PATH = "/history";
/** The present reign, and the number of its newest group of changes. */
export const REVISION_PATH = "/revision";

/** The longest lease that a leader grants (servers/lease_bound.ts). */
export const LEASES_PATH = "/leases";

/** Servers that an operator drains. */
export const DRAINED_PATH = "/drained";

/** Servers that are gone for good, though partitions remember them as lost members. */
export const FORGOTTEN_PATH = "/forgotten";

/** Servers that get no new replica. */
export const BLACK_LIST_PATH = "/blacklist";

/** Servers that an operator excluded. */
export const EXCLUDED_PATH = "/excluded";

/** The server that the leader excluded because it is degraded. */
export const DEGRADED_PATH = "/degraded";

/** Whether the balancer has a run to finish (balance/stored_run.ts). */
export const BALANCE_PATH = "/balance";

/** Everybody who has a name. */
export const USERS_PATH = "/users";

/** What rights are given to beside users. Servers that know no roles leave it alone. */
export const ROLES_PATH = "/roles";

/** This cluster and the others that tables are shared with. */
export const CLUSTERS_PATH = "/clusters";

/** Node of a table. */
export function tablePath(table: TableId): string {
  return `${TABLES_PATH}/${table}`;
}

/** Node of a partition. */
export function partitionPath(partition: PartitionId): string {
  return `${TABLES_PATH}/${tableOf(partition)}/${indexOf(partition)}`;
}

/**
 * Node with the names that a table has had. It is one of its own because leaders of versions without it refuse tables with
 * fields that they do not know, and leave other nodes alone.
 */
export function namesPath(table: TableId): string {
  return `${TABLES_PATH}/${table}/names`;
}

/** What a path names. */
export type PathName =
  | { readonly kind: "cluster" | "tables" | "other" }
  | { readonly kind: "table" | "names"; readonly table: TableId }
  | { readonly kind: "partition"; readonly table: TableId; readonly index: number };

/** The inverse of the path functions. */
export function parsePath(path: string): PathName {
  if (path === CLUSTER_PATH) return { kind: "cluster" };
  if (path === TABLES_PATH) return { kind: "tables" };
  const match = /^\/tables\/([1-9]\d{0,9})(?:\/(\d{1,5}|names))?$/.exec(path);
  if (match === null) return { kind: "other" };
  const table = Number(match[1]);
  if (match[2] === undefined) return { kind: "table", table };
  if (match[2] === "names") return { kind: "names", table };
  return { kind: "partition", table, index: Number(match[2]) };
}

/** Which store this is, and what it may be taken for. */
export interface Identity {
  /** Made with the store; replica servers keep it. "" in a store of before there were identities. */
  readonly store: string;
  /** Identities it had before: servers that know one of them belong to it. */
  readonly former: readonly string[];
  /** Tables are being rebuilt from replica servers: what is stored of them is not whole. */
  readonly recovering: boolean;
  /** Version of the node. */
  readonly version: number;
}

const CLUSTER_KEYS = ["layout", "cluster", "store", "former", "recovering"];

/** Bytes of the cluster node. */
export function clusterValue(
  cluster: string,
  { store, former, recovering }: Omit<Identity, "version">,
): Uint8Array {
  return toJson({ layout: LAYOUT, cluster, store, former, recovering });
}

/** @throws {Error} If the bytes are not a cluster node. */
export function readIdentity({ value, version }: StoredValue): Identity {
  const plain = fromJson(value, "cluster", CLUSTER_KEYS);
  const { store = "", former = [], recovering = false } = plain;
  const areTexts = Array.isArray(former) && former.every((id) => typeof id === "string");
  if (typeof store === "string" && areTexts && typeof recovering === "boolean") {
    return { store, former, recovering, version };
  }
  throw new Error("The stored cluster has an identity that cannot be read");
}

/** Why this store is not ours; `undefined` if it is. */
export function clusterMismatch(value: Uint8Array, cluster: string): string | undefined {
  const { layout } = fromJson(value, "cluster", CLUSTER_KEYS);
  if (layout !== LAYOUT) {
    return `The metadata has layout ${layout}, but this version supports ` +
      `${LAYOUT}`;
  }
  return ownerMismatch(value, cluster);
}

/** The same, as far as a standby must know: it reads nothing else yet. */
export function ownerMismatch(value: Uint8Array, cluster: string): string | undefined {
  const { cluster: stored } = fromJson(value, "cluster", CLUSTER_KEYS);
  if (stored === cluster) return undefined;
  return `The metadata belongs to cluster "${stored}", not to "${cluster}": correct --cluster, ` +
    "or give each cluster its own root or directory (--coordinator, --data-dir)";
}

/** The reigns that wrote this store. */
export interface History {
  /** Up to here they are not named any more: who knows one of them is believed. */
  readonly forgotten: number;
  /** Oldest first, each with its last revision; without the present one. */
  readonly reigns: readonly StoreMark[];
  /** Version of the node; -1 = nothing is stored. */
  readonly version: number;
}

/** Bytes of the history. */
export function historyValue({ forgotten, reigns }: Omit<History, "version">): Uint8Array {
  return toJson({ forgotten, reigns: reigns.map(({ reign, revision }) => [reign, revision]) });
}

/** @throws {Error} If the bytes are not a history. */
export function readHistory({ value, version }: StoredValue): History {
  const { forgotten, reigns } = fromJson(value, "history", ["forgotten", "reigns"]);
  const read = list(storeMark).read(reigns, "history");
  return { forgotten: u53.read(forgotten, "forgotten"), reigns: read, version };
}

/** Bytes of the newest revision. */
export function revisionValue({ reign, revision }: StoreMark): Uint8Array {
  return toJson({ reign, revision });
}

/** @throws {Error} If the bytes are not a revision. */
export function readRevision(value: Uint8Array): StoreMark {
  const { reign, revision } = fromJson(value, "revision", ["reign", "revision"]);
  return storeMark.read([reign, revision], "revision");
}

/** Under the leader of `epoch`, no server holds a longer lease than `leaseMs`; 0 = unknown. */
interface LeaseBound {
  readonly epoch: number;
  readonly leaseMs: number;
}

/** Bytes of a bound on leases. */
export function leaseBoundValue({ epoch, leaseMs }: LeaseBound): Uint8Array {
  return toJson({ epoch, leaseMs });
}

/** @throws {Error} If the bytes are not a bound on leases. */
export function readLeaseBound(value: Uint8Array): LeaseBound {
  const { epoch, leaseMs } = fromJson(value, "lease bound", ["epoch", "leaseMs"]);
  return { epoch: u53.read(epoch, "epoch"), leaseMs: u53.read(leaseMs, "leaseMs") };
}

/** Bytes of a node that lists servers. */
export function nodeListValue(nodes: readonly string[]): Uint8Array {
  return toJson({ nodes });
}

/** @throws {Error} If the bytes are not a list of servers. */
export function readNodeList({ path, value }: StoredValue): string[] {
  const { nodes } = fromJson(value, `list "${path}"`, ["nodes"]);
  if (Array.isArray(nodes) && nodes.every((node) => typeof node === "string")) return nodes;
  throw new Error(`The stored "${path}" is not a list of addresses`);
}

const CLUSTER_RECORD_KEYS = ["name", "id", "metas", "self"] as const satisfies readonly (
  keyof ClusterRecord
)[];

/** Bytes of the node of clusters. */
export function clustersValue(clusters: readonly ClusterRecord[]): Uint8Array {
  return toJson({ clusters: clusters.map((one) => pick(one, CLUSTER_RECORD_KEYS)) });
}

/** @throws {Error} If the bytes are not a list of clusters. */
export function readClusters(value: Uint8Array): ClusterRecord[] {
  const { clusters } = fromJson(value, "list of clusters", ["clusters"]);
  if (!Array.isArray(clusters)) throw new Error("The stored list of clusters is not a list");
  return clusters.map((plain: Record<string, unknown>, i) => {
    const what = `cluster ${i}`;
    const known = fromJson(toJson(plain), what, CLUSTER_RECORD_KEYS);
    return clusterRecord.read(CLUSTER_RECORD_KEYS.map((key) => known[key]), what);
  });
}

/** Bytes of the node of users; bytes in it as hexadecimal digits. */
export function usersValue(users: readonly UserRecord[]): Uint8Array {
  return toJson({
    users: users.map(({ name, admin, createdAt, verifier }) => ({
      name,
      admin,
      createdAt,
      ...(verifier === undefined ? {} : {
        salt: toHex(verifier.salt),
        iterations: verifier.iterations,
        storedKey: toHex(verifier.storedKey),
        serverKey: toHex(verifier.serverKey),
      }),
    })),
  });
}

/** @throws {Error} If the bytes are not a list of users. */
export function readUsers(value: Uint8Array): UserRecord[] {
  const { users } = fromJson(value, "list of users", ["users"]);
  if (!Array.isArray(users)) throw new Error("The stored list of users is not a list");
  return users.map((plain: Record<string, unknown>, i) => {
    const what = `user ${i}`;
    const known = fromJson(toJson(plain), what, [...USER_KEYS, ...VERIFIER_KEYS]);
    const [salt, iterations, stored, server] = VERIFIER_KEYS.map((key) => known[key]);
    const verifier = salt === undefined
      ? null
      : [keyOf(salt, what), iterations, keyOf(stored, what), keyOf(server, what)];
    return userRecord.read([known.name, known.admin, verifier, known.createdAt], what);
  });
}

/** Bytes of the node of roles. @param changedAt Unix seconds. */
export function rolesValue(roles: readonly RoleRecord[], changedAt: number): Uint8Array {
  return toJson({ changedAt, roles: roles.map((role) => pick(role, ROLE_KEYS)) });
}

/**
 * Roles with those members that are still who they were: a leader of an earlier version, which knows no roles, may have
 * dropped a user since, and made another one of that name.
 *
 * @throws {Error} If the bytes are not a list of roles.
 */
export function readRoles(
  value: Uint8Array,
  users: ReadonlyMap<string, UserRecord>,
): Map<string, RoleRecord> {
  const { changedAt, roles } = fromJson(value, "list of roles", ["changedAt", "roles"]);
  const since = u53.read(changedAt, "changedAt");
  if (!Array.isArray(roles)) throw new Error("The stored list of roles is not a list");
  return new Map(roles.map((plain: Record<string, unknown>, i) => {
    const what = `role ${i}`;
    const known = fromJson(toJson(plain), what, ROLE_KEYS);
    const role = roleRecord.read(ROLE_KEYS.map((key) => known[key]), what);
    const members = role.members.filter((name) =>
      (users.get(name)?.createdAt ?? Infinity) <= since
    );
    return [role.name, { ...role, members }];
  }));
}

const ROLE_KEYS = ["name", "admin", "createdAt", "members"] as const satisfies readonly (
  keyof RoleRecord
)[];

const USER_KEYS = ["name", "admin", "createdAt"] as const;
const VERIFIER_KEYS = ["salt", "iterations", "storedKey", "serverKey"] as const;

function keyOf(digits: unknown, what: string): Uint8Array {
  const key = typeof digits === "string" ? fromHex(digits) : undefined;
  if (key !== undefined) return key;
  throw new Error(`The stored ${what} has a key that is not hexadecimal`);
}

/** A name that a table has, or had. */
export interface TableName {
  readonly name: string;
  /** Unix ms. */
  readonly at: number;
  /** The table got the name then; false = it had the name then, and may have had it before. */
  readonly isFirst: boolean;
}

const tableName: Field<TableName> = struct({ name: str, at: u53, isFirst: bool });

/** Bytes of the names of a table, oldest first. */
export function tableNamesValue(names: readonly TableName[]): Uint8Array {
  return toJson({ names: names.map(({ name, at, isFirst }) => [name, at, isFirst]) });
}

/** @throws {Error} If the bytes are no names. */
export function readTableNames({ path, value }: StoredValue): TableName[] {
  const { names } = fromJson(value, `"${path}"`, ["names"]);
  return list(tableName).read(names, path);
}

const PARTITION_KEYS = [
  "ballot",
  "primary",
  "secondaries",
  "lastDrops",
  "maxReplicaCount",
  "committedHint",
  "count",
] as const satisfies readonly (keyof PartitionConfig)[];

/** Bytes of a partition node. The own count is there only if it was split: earlier versions do not know it. */
export function partitionValue(config: PartitionConfig): Uint8Array {
  const { count, ...plain } = pick(config, PARTITION_KEYS);
  return toJson(count === 0 ? plain : { ...plain, count });
}

/** @throws {Error} If the bytes are not a configuration. */
export function readPartition(value: Uint8Array, partition: PartitionId): PartitionConfig {
  const what = `partition ${formatPartition(partition)}`;
  const plain = fromJson(value, what, PARTITION_KEYS);
  const list = [partition, ...PARTITION_KEYS.map((key) => plain[key])];
  if (plain.count === undefined) list.pop();
  return partitionConfig.read(list, what);
}
