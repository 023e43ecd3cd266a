// Users and the rights of tables, as meta keeps them. Invariants: a right of a table is a name in one of its variables,
// so that it survives with the table and travels with it; a user cannot be dropped while a table names it, and a recalled
// table names no user who came later, so that rights are not inherited by taking an old name. Rules: docs/internals/meta.md, "Users".

import { Err } from "../../base/errors.ts";
import {
  isPlace,
  MEMBERSHIPS_MAX,
  RIGHT_ENVS,
  roleKey,
  roleOf,
  type RoleRecord,
  ROLES_MAX,
  tableRights,
  userNameProblem,
  USERS_MAX,
} from "../../schema/access.ts";
import { envProblem } from "../../schema/table_envs.ts";
import type { MetaBody, Token } from "../state/io.ts";
import { fail, type MetaState, type Reign, reply } from "../state/meta_state.ts";
import { changeRight, revokeProblem, whyNamed } from "./rights.ts";
import { changeable, changeTable } from "./table_changes.ts";
import { accessStateOf, storeUsers, USERS_BUSY } from "./user_store.ts";

/** Makes a user, or gives one another password. */
export function onPutUser(
  s: MetaState,
  reign: Reign,
  { name, action, admin, verifier }: MetaBody<"putUser">,
  token: Token,
): void {
  const { byName } = reign.users;
  const known = byName.get(name);
  const problem = userNameProblem(name);
  if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
  if (action === "password" && known === undefined) return unknown(s, reign, token, name);
  if (action === "create" && known !== undefined) {
    const text = `User "${name}" already exists; set_password changes its password`;
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  if (known === undefined && byName.size >= USERS_MAX) {
    return fail(s, token, Err.BUSY, `The limit of ${USERS_MAX} users has been reached`);
  }
  const wrong = verifier !== undefined &&
    (verifier.salt.length < 8 || verifier.salt.length > 64 || verifier.storedKey.length !== 32 ||
      verifier.serverKey.length !== 32 || verifier.iterations < 4096 ||
      verifier.iterations > 200_000);
  if (wrong) {
    return fail(s, token, Err.INVALID_ARGUMENT, "The password verifier has invalid field lengths");
  }
  const record = known === undefined
    ? { name, admin, verifier, createdAt: Math.floor(s.now.wall / 1000) }
    : { ...known, verifier };
  const next = new Map(byName).set(name, record);
  storeUsers(s, reign, token, { byName: next }, () => reply<"putUser">(s, token, {}));
}

/** No user has this name. @param key As rights name them. */
function unknown(s: MetaState, { users }: Reign, token: Token, key: string): void {
  const role = roleOf(key);
  const hint = users.roles.has(key) ? `; for the role with this name, use ${roleKey(key)}` : "";
  const text = role === undefined
    ? `User "${key}" does not exist; list_users lists all users${hint}`
    : `Role "${role}" does not exist; list_roles lists all roles`;
  fail(s, token, Err.OBJECT_NOT_FOUND, text);
}

/** Removes a user, also from his roles. */
export function onDropUser(
  s: MetaState,
  reign: Reign,
  { name }: MetaBody<"dropUser">,
  token: Token,
): void {
  const { byName, roles } = reign.users;
  if (!byName.has(name)) return unknown(s, reign, token, name);
  const named = whyNamed(reign, name);
  if (named !== undefined) return fail(s, token, named.error, `User "${name}" ${named.reason}`);
  const next = new Map(byName);
  next.delete(name);
  const isMember = [...roles.values()].some(({ members }) => members.includes(name));
  const left = new Map(
    [...roles].map((
      [role, record],
    ) => [role, { ...record, members: record.members.filter((member) => member !== name) }]),
  );
  const stored = isMember ? { byName: next, roles: left } : { byName: next };
  storeUsers(s, reign, token, stored, () => reply<"dropUser">(s, token, {}));
}

/** Everybody, without what would help to guess passwords. */
export function onListUsers(s: MetaState, reign: Reign, _body: unknown, token: Token): void {
  const { byName, roles } = reign.users;
  const rolesOf = (user: string) =>
    [...roles.values()].filter(({ members }) => members.includes(user)).map(({ name }) => name);
  const users = [...byName.values()]
    .map(({ name, admin, verifier, createdAt }) => {
      const hasPassword = verifier !== undefined;
      return { name, admin, hasPassword, createdAt, roles: rolesOf(name).sort() };
    })
    .sort((a, b) => a.name < b.name ? -1 : 1);
  reply<"listUsers">(s, token, { users });
}

/** Tells a server the users that it may let in. */
export function onSyncUsers(
  s: MetaState,
  reign: Reign,
  { digest }: MetaBody<"syncUsers">,
  token: Token,
): void {
  const isKnown = digest === reign.users.digest;
  reply<"syncUsers">(s, token, { access: isKnown ? undefined : accessStateOf(reign.users) });
}

/** Gives or takes rights. */
export function onGrant(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"grant">,
  token: Token,
): void {
  const { user, rights, table: name, revoke } = request;
  const role = roleOf(user);
  const { byName, roles } = reign.users;
  const isKnown = role === undefined ? byName.has(user) : roles.has(role);
  // Rights of a user who is gone can still be taken away.
  if (!isKnown && !(revoke && name !== "")) return unknown(s, reign, token, user);
  if (name === "") return onGrantAll(s, reign, request, token);
  // The user may be gone before the table is stored.
  if (reign.users.busy) return fail(s, token, Err.BUSY, USERS_BUSY);
  const table = changeable(s, reign, name, token);
  if (table === undefined) return;
  const envs = new Map(table.info.envs);
  for (const right of rights) changeRight(envs, user, right, revoke);
  const problem = revoke
    ? revokeProblem(table.info, envs, user, rights)
    : Object.keys(RIGHT_ENVS).map((env) => envProblem(env, envs.get(env) ?? "")).find((p) => p);
  if (problem !== undefined) {
    const hint = revoke ? byRoles(reign, table.info.envs, user) : "";
    return fail(s, token, Err.INVALID_ARGUMENT, problem + hint);
  }
  changeTable(s, reign, table, { ...table.info, envs }, token, () => {
    reply<"grant">(s, token, {});
  });
}

/** Makes a user or a role an administrator, or one no more. */
function onGrantAll(
  s: MetaState,
  reign: Reign,
  { user, rights, revoke }: MetaBody<"grant">,
  token: Token,
): void {
  if (rights.length !== 1 || rights[0] !== "admin") {
    const text = "Only admin can be granted without a table: name a table for read and write";
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  const { byName, roles } = reign.users;
  const role = roleOf(user);
  const next = role === undefined
    ? { byName: new Map(byName).set(user, { ...byName.get(user)!, admin: !revoke }) }
    : { roles: new Map(roles).set(role, { ...roles.get(role)!, admin: !revoke }) };
  storeUsers(s, reign, token, next, () => reply<"grant">(s, token, {}));
}

/** Which roles of a user have rights on a table: what is not his own cannot be revoked from him. */
function byRoles(reign: Reign, envs: ReadonlyMap<string, string>, user: string): string {
  const rights = tableRights(envs);
  const found = [...reign.users.roles.values()]
    .filter(({ name, members }) => members.includes(user) && rights.has(roleKey(name)))
    .map(({ name }) => name);
  return found.length === 0 ? "" : "; the user has permissions there through the role " +
    `${found.join(" and ")}`;
}

// Roles: what several users are allowed together. A table names a role as it names a user, "role:NAME", so that its rights
// follow the same rules; who has which role stands beside the users. Invariants: members are users that exist; a role has
// no roles, so that what a user may do is found by one look. Rules: docs/internals/meta.md, "Users".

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
  if (!reign.users.roles.has(name)) return unknown(s, reign, token, roleKey(name));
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
  if (role === undefined) return unknown(s, reign, token, roleKey(name));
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
export function onListRoles(s: MetaState, reign: Reign, _body: unknown, token: Token): void {
  const roles = [...reign.users.roles.values()].sort((a, b) => a.name < b.name ? -1 : 1);
  reply<"listRoles">(s, token, { roles });
}
