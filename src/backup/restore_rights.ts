// The variables of restored tables, and above all their rights. Pure. Invariants: a table is closed to every user until it
// has its rows; a table that replaces another one has the rights of that one, so that rights which were revoked since the backup
// do not come back. docs/reference/backups.md, "Properties of a restored table".

import { listNames } from "../base/name_list.ts";
import {
  ACCESS_ENVS,
  namesOf,
  namesOfBits,
  NOBODY_LISTED,
  RIGHT_BY_NAME,
  RIGHT_ENVS,
  type RightEnv,
  type TableRights,
  tableRights,
} from "../schema/access.ts";
import type { BackupTable } from "../schema/backup_records.ts";
import { ARCHIVE_ENV, PLACEMENT_ENVS } from "../schema/table_envs.ts";
import { type MadeAt, restoredEnvs } from "./restore_plan.ts";

type Envs = ReadonlyMap<string, string>;

/** The variables of a table while its rows are written: only administrators and servers get in. */
export function unfinishedEnvs({ envs }: BackupTable): Map<string, string> {
  const closed: RightEnv = "replica_access_controller.allowed_users";
  return new Map([
    [closed, NOBODY_LISTED],
    ...Object.entries(envs).filter(([name]) => PLACEMENT_ENVS.has(name)),
  ]);
}

/**
 * The variables that a restored table gets with its name.
 *
 * @param replaced Those of the table that has given up the name
 */
export function finalEnvs(
  table: BackupTable,
  madeAt: MadeAt,
  replaced?: Envs,
): Map<string, string> {
  const envs = restoredEnvs(table, madeAt);
  // The store of an archive that no policy ends is never cleaned: only a replacement goes on with it.
  envs.delete(ARCHIVE_ENV);
  if (replaced === undefined) return envs;
  for (const env of [...ACCESS_ENVS, ARCHIVE_ENV]) {
    const value = replaced.get(env);
    if (value === undefined) envs.delete(env);
    else envs.set(env, value);
  }
  return envs;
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
  /** The table that the backup is of, as it is now, unless the restored one takes its place. */
  readonly source: { readonly name: string; readonly envs: Envs } | undefined;
}

/** The users who get in, as text without a point at its end. */
export function accessText({ envs, then, madeAt, source }: Entrance): string {
  const rights = tableRights(envs);
  const named = [...rights.users].filter(([user]) => user !== NOBODY_LISTED)
    .map(([user, bits]) => `${user} (${namesOfBits(bits).join(", ")})`);
  const users = rights.restricted
    ? `${listNames([...named, "administrators"])} may use it`
    : `every user may read and write it${named.length === 0 ? "" : `, beside ${listNames(named)}`}`;
  return [users, ...moreText(rights, source), ...strangersText(then, madeAt, rights)].join("; ");
}

/** Rights that were taken away since, or closed to all others. */
function moreText(rights: TableRights, source: Entrance["source"]): string[] {
  if (source === undefined) return [];
  const now = tableRights(source.envs);
  if (now.restricted && !rights.restricted) {
    return [`access to table "${source.name}" is now restricted`];
  }
  const more = [...rights.users].filter(([user, bits]) => {
    const own = (now.users.get(user) ?? 0) |
      (now.restricted ? 0 : RIGHT_BY_NAME.read | RIGHT_BY_NAME.write);
    return user !== NOBODY_LISTED && (bits & ~own) !== 0;
  });
  if (more.length === 0) return [];
  return [
    `table "${source.name}" now grants fewer permissions to ` +
    `${listNames(more.map(([user]) => user))}`,
  ];
}

/** Users who had rights then and are gone, or whose names belong to others now. */
function strangersText(
  { envs, grants = [] }: BackupTable,
  madeAt: MadeAt,
  { users }: TableRights,
): string[] {
  const then = new Set(Object.keys(RIGHT_ENVS).flatMap((env) => namesOf(envs[env])));
  const gone = [...then].filter((user) =>
    user !== NOBODY_LISTED && !users.has(user) &&
    !grants.some((grant) => grant.user === user && grant.createdAt === madeAt(user))
  );
  return gone.length === 0
    ? []
    : [`${listNames(gone)} had permissions at that time, but has since been dropped or recreated`];
}
