// Roles: what several users are allowed together. A table names a role as it names a user, "role:NAME", so that its rights
// follow the same rules; who has which role stands beside the users. Invariants: members are users that exist; a role has
// no roles, so that what a user may do is found by one look. Rules: docs/internals/meta.md, "Users".

import { Err } from "../../base/errors.ts";
import {
  isPlace,
  MEMBERSHIPS_MAX,
  roleKey,
  type RoleRecord,
  ROLES_MAX,
  userNameProblem,
} from "../../schema/access.ts";
import type { MetaBody, Token } from "../state/io.ts";
import { fail, type MetaState, type Reign, reply } from "../state/meta_state.ts";
import { whyNamed } from "./rights.ts";
import { storeUsers } from "./user_store.ts";

function unknownRole(s: MetaState, token: Token, role: string): void {
  fail(s, token, Err.OBJECT_NOT_FOUND, `Role "${role}" does not exist; list_roles lists all roles`);
}

function tooMany(s: MetaState, token: Token): void {
  fail(s, token, Err.BUSY, `The limit of ${ROLES_MAX} roles has been reached`);
}

/** The right to a place need not be made before it is given; `undefined`: the name is no place's. */
function newPlace(s: MetaState, name: string): RoleRecord | undefined {
  if (!isPlace(name)) return undefined;
  return { name, admin: false, createdAt: Math.floor(s.now.wall / 1000), members: [] };
}

/** Makes a role without users. */
export function onCreateRole(
  s: MetaState,
  reign: Reign,
  { name, admin }: MetaBody<"createRole">,
  token: Token,
): void {
  const { roles } = reign.users;
  const problem = userNameProblem(name, "Role");
  if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
  if (roles.has(name)) return fail(s, token, Err.INVALID_ARGUMENT, `Role "${name}" already exists`);
  if (roles.size >= ROLES_MAX) return tooMany(s, token);
  const createdAt = Math.floor(s.now.wall / 1000);
  const next = new Map(roles).set(name, { name, admin, createdAt, members: [] });
  storeUsers(s, reign, token, { roles: next }, () => reply<"createRole">(s, token, {}));
}

/** Removes a role, also from users who have it. */
export function onDropRole(
  s: MetaState,
  reign: Reign,
  { name }: MetaBody<"dropRole">,
  token: Token,
): void {
  if (!reign.users.roles.has(name)) return unknownRole(s, token, name);
  const named = whyNamed(reign, roleKey(name));
  if (named !== undefined) return fail(s, token, named.error, `Role "${name}" ${named.reason}`);
  const next = new Map(reign.users.roles);
  next.delete(name);
  storeUsers(s, reign, token, { roles: next }, () => reply<"dropRole">(s, token, {}));
}

/** Gives a role to a user, or takes it back. */
export function onGrantRole(
  s: MetaState,
  reign: Reign,
  { role: name, user, revoke }: MetaBody<"grantRole">,
  token: Token,
): void {
  const { byName, roles } = reign.users;
  const role = roles.get(name) ?? newPlace(s, name);
  if (role === undefined) return unknownRole(s, token, name);
  if (!byName.has(user)) {
    const text = `User "${user}" does not exist; list_users lists all users, and create_user ` +
      "with --no_password creates one who logs in with a certificate";
    return fail(s, token, Err.OBJECT_NOT_FOUND, text);
  }
  const has = role.members.includes(user);
  if (revoke && !has) {
    return fail(s, token, Err.INVALID_ARGUMENT, `User "${user}" does not have the role "${name}"`);
  }
  if (!revoke && has) return reply<"grantRole">(s, token, {});
  const count = [...roles.values()].reduce((sum, { members }) => sum + members.length, 0);
  if (!revoke && count >= MEMBERSHIPS_MAX) {
    const text = `The limit of ${MEMBERSHIPS_MAX} role memberships has been reached`;
    return fail(s, token, Err.BUSY, text);
  }
  const members = revoke
    ? role.members.filter((member) => member !== user)
    : [...role.members, user];
  const next = new Map(roles).set(name, { ...role, members });
  if (members.length === 0 && isPlace(name)) next.delete(name);
  if (next.size > ROLES_MAX) return tooMany(s, token);
  storeUsers(s, reign, token, { roles: next }, () => reply<"grantRole">(s, token, {}));
}

/** All roles and who has them. */
export function onListRoles(s: MetaState, reign: Reign, token: Token): void {
  const roles = [...reign.users.roles.values()].sort((a, b) => a.name < b.name ? -1 : 1);
  reply<"listRoles">(s, token, { roles });
}
