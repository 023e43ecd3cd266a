// The names in the variables of a table that say who may use it. Pure.
// Rules: docs/operate/security/authorization.md, "Permissions".

import { Err } from "../../base/errors.ts";
import { listNames } from "../../base/name_list.ts";
import {
  ALLOWED_ENV,
  ENV_OF_RIGHT,
  hasDataGrants,
  namesOf,
  NOBODY_LISTED,
  RIGHT_BY_NAME,
  RIGHT_ENVS,
  type RightEnv,
  type RightName,
  roleOf,
  tableRights,
} from "../../schema/access.ts";
import type { Reign, Users } from "../state/meta_state.ts";
import type { TableInfo } from "../../schema/types.ts";

/** Whether any right of the table is this user's. */
function isNamed(envs: ReadonlyMap<string, string>, user: string): boolean {
  return Object.keys(RIGHT_ENVS).some((env) => namesOf(envs.get(env)).includes(user));
}

/** Why a user or role cannot be removed: tables name it. `undefined` if none does. */
export function whyNamed(
  { cluster }: Reign,
  key: string,
): { readonly error: number; readonly reason: string } | undefined {
  const all = [...cluster.tables.values()];
  // What is being stored may name it.
  if (all.some(({ busy }) => busy)) {
    return {
      error: Err.BUSY,
      reason: "may have permissions on a table that is being changed; " +
        "try again",
    };
  }
  const names = all.filter(({ info }) => info.status !== "dropped" && isNamed(info.envs, key))
    .map(({ info }) => info.name);
  if (names.length === 0) return undefined;
  const reason = `has permissions on ${listNames(names)}: revoke them first`;
  return { error: Err.INVALID_ARGUMENT, reason };
}

/** Why taking these rights away would not do what it says. */
export function revokeProblem(
  { name, envs: before }: TableInfo,
  after: ReadonlyMap<string, string>,
  user: string,
  rights: readonly RightName[],
): string | undefined {
  const had = tableRights(before).get(user) ?? 0;
  for (const right of rights) {
    const bit = RIGHT_BY_NAME[right];
    if ((had & bit) === 0) return `User "${user}" was not granted ${right} on table "${name}"`;
    if (((tableRights(after).get(user) ?? 0) & bit) !== 0) {
      return `User "${user}" has ${right} as administrator of table "${name}": revoke admin`;
    }
  }
  return undefined;
}

/** Adds a name to the list of a right, or takes it out of every list that gives it. */
export function changeRight(
  envs: Map<string, string>,
  user: string,
  right: RightName,
  revoke: boolean,
): void {
  const own = ENV_OF_RIGHT[right];
  if (!revoke) {
    const names = namesOf(envs.get(own)).filter((name) => name !== NOBODY_LISTED);
    if (!names.includes(user)) envs.set(own, [...names, user].join(","));
    return;
  }
  if ((right === "read" || right === "write") && namesOf(envs.get(ALLOWED_ENV)).includes(user)) {
    // Who is listed for both rights and loses one keeps the other.
    changeRight(envs, user, right === "read" ? "write" : "read", false);
    without(envs, ALLOWED_ENV, user);
  }
  without(envs, own, user);
}

/** Takes a name out of a list. The last grant leaves a mark, for the reason that `markRevoked` gives. */
function without(envs: Map<string, string>, env: RightEnv, user: string): void {
  const hadGrants = hasDataGrants(envs);
  const left = namesOf(envs.get(env)).filter((name) => name !== user);
  if (left.length > 0) envs.set(env, left.join(","));
  else envs.delete(env);
  if (hadGrants && !hasDataGrants(envs)) envs.set(env, NOBODY_LISTED);
}

/**
 * The variables of a table that was dropped at `droppedAt`, Unix seconds, without the names that now are no one's
 * or perhaps another one's: users and roles that are gone, and those that were made since.
 */
export function withoutStrangers(
  before: ReadonlyMap<string, string>,
  { byName, roles }: Pick<Users, "byName" | "roles">,
  droppedAt: number,
): Map<string, string> {
  const envs = new Map(before);
  for (const env of Object.keys(RIGHT_ENVS) as RightEnv[]) {
    for (const name of namesOf(before.get(env))) {
      const role = roleOf(name);
      const found = role === undefined ? byName.get(name) : roles.get(role);
      const isKnown = name === NOBODY_LISTED ||
        (found !== undefined && found.createdAt < droppedAt);
      if (!isKnown) without(envs, env, name);
    }
  }
  return envs;
}
