// Adds the users and roles of a metadata backup. Invariants: existing ones are not overwritten; a restored one keeps its creation
// time, by which table backups identify it; and a user or role that has only the name of one in the backup gets no membership.

import { Err } from "../../base/errors.ts";
import { isPlace, MEMBERSHIPS_MAX, ROLES_MAX, USERS_MAX } from "../../schema/access.ts";
import type { MetaBody, Token } from "../state/io.ts";
import { fail, type MetaState, type Reign, reply, type Users } from "../state/meta_state.ts";
import { storeUsers } from "./user_store.ts";

type Accounts = Pick<Users, "byName" | "roles">;

/** The users and roles after an import. */
export function mergeUsers(current: Accounts, saved: MetaBody<"importUsers">): Accounts {
  const savedUsers = new Map(saved.users.map((user) => [user.name, user]));
  const byName = new Map([...savedUsers, ...current.byName]);
  const isSameUser = (name: string): boolean =>
    savedUsers.has(name) && savedUsers.get(name)!.createdAt === byName.get(name)!.createdAt;
  const roles = new Map(current.roles);
  for (const role of saved.roles) {
    const existing = roles.get(role.name);
    const members = role.members.filter(isSameUser);
    if (existing === undefined) roles.set(role.name, { ...role, members });
    else if (existing.createdAt === role.createdAt || isPlace(role.name)) {
      // If both the user and the role still exist, a missing membership has been revoked.
      const added = members.filter((name) => !current.byName.has(name));
      roles.set(role.name, { ...existing, members: [...existing.members, ...added] });
    }
  }
  return { byName, roles };
}

/** Stores the missing users and roles in one write. */
export function onImportUsers(
  s: MetaState,
  reign: Reign,
  saved: MetaBody<"importUsers">,
  token: Token,
): void {
  const next = mergeUsers(reign.users, saved);
  const memberships = next.roles.values().reduce((sum, { members }) => sum + members.length, 0);
  if (
    next.byName.size > USERS_MAX || next.roles.size > ROLES_MAX || memberships > MEMBERSHIPS_MAX
  ) {
    const limits = `${USERS_MAX} users, ${ROLES_MAX} roles or ${MEMBERSHIPS_MAX} role memberships`;
    return fail(s, token, Err.INVALID_ARGUMENT, `The cluster would have more than ${limits}`);
  }
  storeUsers(s, reign, token, next, () => reply<"importUsers">(s, token, {}));
}
