// Backups of the cluster metadata that replica servers do not have: their format, names and retention. Pure.
// docs/internals/backup-format.md, "Cluster metadata".

import { fromUtf8, utf8 } from "../base/bytes.ts";
import type { MetaBody } from "../meta/state/io.ts";
import type { Users } from "../meta/state/meta_state.ts";
import { readUsers, usersValue } from "../meta/state/stored.ts";
import type { RoleRecord } from "../schema/access.ts";
import type { Versioned } from "../schema/backup_records.ts";
import { type ClusterRecord, type DupRecord, nameOfCluster } from "../schema/dup_records.ts";
import type { BackupPolicy } from "../schema/messages/backup_admin_rpc.ts";

/** The directory of the metadata backups in a repository. */
export const METADATA_PREFIX = "metadata/";
const KEEP_NEWEST = 24;
const KEEP_DAYS = 30;
const DAY_MS = 86_400_000;

type Values = Readonly<Record<string, string>>;

/** What is backed up. */
export interface ClusterMetadata {
  /** As in the metadata store, with the password verifiers. */
  readonly users: readonly { readonly name: string }[];
  readonly roles: readonly RoleRecord[];
  readonly policies: readonly BackupPolicy[];
  readonly config: {
    readonly meta: Values;
    readonly replica: Values;
    readonly stores: Readonly<Record<string, Values>>;
  };
  readonly clusters: readonly ClusterRecord[];
  readonly links: readonly SavedLink[];
}

/** A replication link of a table. */
interface SavedLink {
  readonly table: string;
  readonly link: DupRecord;
  /** The IDs of the clusters that accepted the table's writes. @default only this cluster */
  readonly masters?: readonly number[] | undefined;
}

/** The content of an object. */
export interface MetadataBackup extends Versioned, ClusterMetadata {
  /** Unix ms. */
  readonly at: number;
}

/** What the name of an object states. */
export interface MetadataName {
  readonly object: string;
  /** The time of the backup in Unix ms, raised if necessary so that IDs increase. */
  readonly id: number;
  /** Identifies the metadata store that wrote it. Unlike the store's identity, it does not survive `recover`. */
  readonly generation: string;
}

/** The name of the backup that follows `newest`. */
export function nextName(
  newest: MetadataName | undefined,
  generation: string,
  at: number,
): MetadataName {
  const id = Math.max(at, (newest?.id ?? 0) + 1);
  const object = `${METADATA_PREFIX}${String(id).padStart(13, "0")}.${generation}`;
  return { object, id, generation };
}

/** The backups among the names of a listing, newest first. */
export function parseNames(objects: readonly string[]): MetadataName[] {
  return objects.flatMap((object) => {
    const [, id, generation] = /^metadata\/(\d+)\.([\w-]+)$/.exec(object) ?? [];
    return generation === undefined ? [] : [{ object, id: Number(id), generation }];
  }).sort((a, b) => b.id - a.id);
}

/** The objects that may be deleted. Those of a lost metadata store never are. @param names Newest first */
export function expiredMetadata(names: readonly MetadataName[], generation: string): string[] {
  const own = names.filter((name) => name.generation === generation);
  const days = Map.groupBy(own, ({ id }) => Math.floor(id / DAY_MS));
  const daily = new Set(Array.from(days.values(), ([newest]) => newest).slice(0, KEEP_DAYS));
  return own.slice(KEEP_NEWEST).filter((name) => !daily.has(name)).map(({ object }) => object);
}

/** Users and roles in the format of a backup. */
export function encodeAccounts(
  { byName, roles }: Pick<Users, "byName" | "roles">,
): Pick<ClusterMetadata, "users" | "roles"> {
  const { users } = JSON.parse(fromUtf8(usersValue([...byName.values()])));
  return { users, roles: [...roles.values()] };
}

/** The inverse of {@link encodeAccounts}. @throws {Error} If the users are invalid. */
export function decodeAccounts({ users, roles }: ClusterMetadata): MetaBody<"importUsers"> {
  return { users: readUsers(utf8(JSON.stringify({ users }))), roles: [...roles] };
}

/** The kinds of metadata of which a backup has something that the cluster lacks. */
export function missingKinds(saved: ClusterMetadata, current: ClusterMetadata): string[] {
  const present = namesByKind(current);
  return Object.entries(namesByKind(saved))
    .filter(([kind, names]) => !new Set(names).isSubsetOf(new Set(present[kind])))
    .map(([kind]) => kind);
}

function namesByKind(metadata: ClusterMetadata): Record<string, string[]> {
  const { users, roles, policies, config, clusters } = metadata;
  const nameOf = ({ name }: { readonly name: string }): string => name;
  return {
    "users": users.map(nameOf),
    "roles": roles.map(nameOf),
    "backup policies": policies.map(nameOf),
    "meta server settings": Object.keys(config.meta),
    "replica server settings": Object.keys(config.replica),
    "repositories": Object.keys(config.stores),
    "replication peers": clusters.map(nameOf),
  };
}

/**
 * The commands that recreate the link of a lost table. The link itself cannot be restored, because a restored table is older than
 * what its peer has received, and only the operator knows whose rows to keep.
 */
export function relinkAdvice(
  { table, link, masters }: SavedLink,
  clusters: readonly ClusterRecord[],
): string {
  const own = clusters.find(({ self }) => self)?.id ?? 0;
  const [self, peer] = [own, link.cluster].map((id) => nameOfCluster(clusters, id));
  const writers = masters ?? [own];
  const mode = writers.includes(own) && writers.includes(link.cluster) ? " --peer" : "";
  const here = `add_dup ${table} ${peer} -a ${link.table}`;
  if (link.thrift !== undefined) {
    return `Restore the table, and run "${here} --thrift ${link.thrift}"`;
  }
  const master = writers.find((id) => id !== own);
  if (master !== undefined && !writers.includes(link.cluster)) {
    return `Recreate the link to ${
      nameOfCluster(clusters, master)
    }, and then see "query_dup ${table}"`;
  }
  const promote = master === undefined ? `switch_dup ${link.table} ${peer} --force; ` : "";
  const there =
    `${promote}remove_dup ${link.table} ${self} --force; add_dup ${link.table} ${self} -a ${table}${mode}`;
  return `To copy the table from ${peer}, rename any restored one, and run there "${there}". ` +
    `If ${peer} has lost it too, restore it, and run here "${here}${mode}"`;
}
