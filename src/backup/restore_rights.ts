// The variables of restored tables, and above all their rights. Pure. Invariants: a table is closed to every user until it
// has its rows; a restore never undoes a revocation, so a table that replaces another one has the rights of that one, and any
// other has only those that its source still grants. docs/reference/backups.md, "Properties of a restored table".

import { listNames } from "../base/name_list.ts";
import {
  ACCESS_ENVS,
  ALLOWED_ENV,
  ENV_OF_RIGHT,
  markRevoked,
  namesOf,
  namesOfBits,
  NOBODY_LISTED,
  RIGHT_ENVS,
  SHARED_WITH_ENV,
  type TableRights,
  tableRights,
} from "../schema/access.ts";
import type { BackupTable } from "../schema/backup_records.ts";
import { ARCHIVE_ENV, PLACEMENT_ENVS } from "../schema/table_envs.ts";
import { type MadeAt, restoredEnvs } from "./restore_plan.ts";

type Envs = ReadonlyMap<string, string>;

/** The variables of a table while its rows are written: only administrators and servers get in. */
export function unfinishedEnvs({ envs }: BackupTable): Map<string, string> {
  return new Map([
    [ALLOWED_ENV, NOBODY_LISTED],
    ...Object.entries(envs).filter(([name]) => PLACEMENT_ENVS.has(name)),
  ]);
}

/** The tables of the cluster that decide about the rights of a restored one. */
export interface PresentTables {
  /** The table that gives up its name. */
  readonly replaced?: Envs | undefined;
  /** The table that was backed up, and the one that has its name now. */
  readonly sources?: readonly Envs[];
  /** Whether the backup is of another cluster, or of a lost one. */
  readonly isForeign?: boolean;
}

/** The variables that a restored table gets with its name. */
export function finalEnvs(
  table: BackupTable,
  madeAt: MadeAt,
  { replaced, sources = [], isForeign = false }: PresentTables = {},
): Map<string, string> {
  const envs = restoredEnvs(table, madeAt);
  // The store of an archive that no policy ends is never cleaned: only a replacement goes on with it.
  envs.delete(ARCHIVE_ENV);
  // After the loss of a cluster, applications create their tables again. Nothing was revoked on those.
  const decides = (other: Envs): boolean => !isForeign || ACCESS_ENVS.some((env) => other.has(env));
  if (replaced === undefined) return sources.filter(decides).reduce(limitedTo, envs);
  for (const env of [...decides(replaced) ? ACCESS_ENVS : [], ARCHIVE_ENV]) {
    setOrDelete(envs, env, replaced.get(env) ?? "");
  }
  return envs;
}

/** The same variables, with only the rights that `source` grants too. */
function limitedTo(before: Map<string, string>, source: Envs): Map<string, string> {
  const envs = new Map(before);
  const shared = namesOf(source.get(SHARED_WITH_ENV));
  const guests = namesOf(envs.get(SHARED_WITH_ENV)).filter((name) => shared.includes(name));
  setOrDelete(envs, SHARED_WITH_ENV, guests.join(","));
  const now = tableRights(source);
  for (const [user, bits] of tableRights(before)) {
    const left = bits & (now.get(user) ?? 0);
    if (left === bits) continue;
    const lists: readonly string[] = namesOfBits(left).map((right) => ENV_OF_RIGHT[right]);
    for (const env of Object.keys(RIGHT_ENVS)) {
      const others = namesOf(envs.get(env)).filter((name) => name !== user);
      setOrDelete(envs, env, [...others, ...lists.includes(env) ? [user] : []].join(","));
    }
  }
  markRevoked(new Map([...before, ...source]), envs);
  return envs;
}

function setOrDelete(envs: Map<string, string>, name: string, value: string): void {
  if (value === "") envs.delete(name);
  else envs.set(name, value);
}

/** Variables to set, and then those to delete, for a table to have the rights of another one. */
export function rightsChange(other: Envs): { set: Map<string, string>; keys: string[] } {
  return {
    set: new Map([...other].filter(([name]) => ACCESS_ENVS.includes(name))),
    keys: ACCESS_ENVS.filter((name) => !other.has(name)),
  };
}

/** The variables of a table that was replaced: the archive goes on with the name. */
export function formerEnvs(envs: Envs): Map<string, string> {
  return new Map([...envs].filter(([name]) => name !== ARCHIVE_ENV));
}

/** What {@link accessText} looks at. */
export interface Entrance {
  readonly envs: Envs;
  /** The table in the backup. */
  readonly then: BackupTable;
  readonly madeAt: MadeAt;
}

/** The users who get in, as text without a point at its end. */
export function accessText({ envs, then, madeAt }: Entrance): string {
  const rights = tableRights(envs);
  const named = [...rights].map(([user, bits]) => `${user} (${namesOfBits(bits).join(", ")})`);
  return [
    `${listNames([...named, "administrators"])} may use it`,
    ...revokedText(tableRights(restoredEnvs(then, madeAt)), rights),
    ...strangersText(then, madeAt, rights),
  ].join("; ");
}

/** The users and roles that have fewer rights than in the backup. */
function revokedText(then: TableRights, now: TableRights): string[] {
  const names = [...then].flatMap(([user, bits]) => bits & ~(now.get(user) ?? 0) ? [user] : []);
  return names.length === 0 ? [] : [`${listNames(names)} had more permissions at that time`];
}

/** Users who had rights then and are gone, or whose names belong to others now. */
function strangersText(
  { envs, grants = [] }: BackupTable,
  madeAt: MadeAt,
  rights: TableRights,
): string[] {
  const then = new Set(Object.keys(RIGHT_ENVS).flatMap((env) => namesOf(envs[env])));
  const gone = [...then].filter((user) =>
    user !== NOBODY_LISTED && !rights.has(user) &&
    !grants.some((grant) => grant.user === user && grant.createdAt === madeAt(user))
  );
  return gone.length === 0
    ? []
    : [`${listNames(gone)} had permissions at that time, but has since been dropped or recreated`];
}
