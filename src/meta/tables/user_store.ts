// Users and roles as meta stores them and tells them to servers. Invariants: one change at a time, whichever of the two
// nodes it writes; a role's members are users that exist, and are the same persons as when they got it.
// Rules: docs/internals/meta.md, "Users".

import { crc64 } from "../../base/crc.ts";
import { Err } from "../../base/errors.ts";
import {
  type AccessState,
  type KnownUser,
  roleKey,
  type RoleRecord,
  type UserRecord,
} from "../../schema/access.ts";
import { putChange, type StoreChange, type StoredValue, type Token } from "../state/io.ts";
import {
  fail,
  failDenied,
  type MetaState,
  note,
  type Reign,
  type Users,
  write,
} from "../state/meta_state.ts";
import {
  readRoles,
  readUsers,
  ROLES_PATH,
  rolesValue,
  USERS_PATH,
  usersValue,
} from "../state/stored.ts";

/** Why nothing that names a user can be stored now. */
export const USERS_BUSY = "Another user or role is being changed; try again";

/** What the two nodes say; absent = it was never stored. @throws {Error} If one cannot be read. */
export function storedUsers(
  users?: Omit<StoredValue, "path">,
  roles?: Omit<StoredValue, "path">,
): Users {
  const all = users === undefined ? [] : readUsers(users.value);
  const byName = new Map(all.map((user) => [user.name, user]));
  return knownUsers({
    byName,
    roles: roles === undefined ? new Map() : readRoles(roles.value, byName),
    version: users?.version ?? -1,
    rolesVersion: roles?.version ?? -1,
  });
}

function knownUsers(known: Omit<Users, "digest" | "busy">): Users {
  const { byName, roles } = known;
  const values = [usersValue([...byName.values()]), rolesValue([...roles.values()], 0)];
  const digest = values.map((value) => crc64(value).toString(16)).join("-");
  return { ...known, digest, busy: false };
}

/** Everybody, with what his roles give him. */
export function usersWithRoles({ byName, roles }: Pick<Users, "byName" | "roles">): KnownUser[] {
  const rolesOf = new Map<string, RoleRecord[]>();
  for (const role of roles.values()) {
    for (const user of role.members) rolesOf.set(user, [...rolesOf.get(user) ?? [], role]);
  }
  return [...byName.values()].map((user) => {
    const own = rolesOf.get(user.name) ?? [];
    const admin = user.admin || own.some((role) => role.admin);
    return { ...user, admin, roles: own.map(({ name }) => roleKey(name)) };
  });
}

/** As servers are told. */
export function accessStateOf(users: Users): AccessState {
  const told = usersWithRoles(users).map((user) => ({ ...user, roles: [...user.roles ?? []] }));
  return { version: users.version + 1, users: told, digest: users.digest };
}

/** What is to be stored; absent = it stays. */
interface NextUsers {
  readonly byName?: ReadonlyMap<string, UserRecord>;
  readonly roles?: ReadonlyMap<string, RoleRecord>;
}

/** Stores the next users and roles; `done` runs when they are. */
export function storeUsers(
  s: MetaState,
  reign: Reign,
  token: Token,
  next: NextUsers,
  done: () => void,
): void {
  const { users } = reign;
  if (users.busy) return fail(s, token, Err.BUSY, USERS_BUSY);
  users.busy = true;
  reign.waiting.add(token);
  const { byName = users.byName, roles = users.roles } = next;
  const changes: StoreChange[] = [];
  if (next.byName !== undefined) {
    changes.push(putChange(USERS_PATH, usersValue([...byName.values()]), users.version));
  }
  if (next.roles !== undefined) {
    // Later than every member was made, whatever the clock says: see `readRoles`.
    const made = [...byName.values()].map(({ createdAt }) => createdAt);
    const changedAt = Math.max(Math.floor(s.now.wall / 1000), ...made);
    const value = rolesValue([...roles.values()], changedAt);
    changes.push(putChange(ROLES_PATH, value, users.rolesVersion));
  }
  write(s, reign, changes, (stored) => {
    const versionOf = (path: string, before: number) =>
      stored[changes.findIndex((change) => change.path === path)] ?? before;
    const version = versionOf(USERS_PATH, users.version);
    const rolesVersion = versionOf(ROLES_PATH, users.rolesVersion);
    reign.users = knownUsers({ byName, roles, version, rolesVersion });
    for (const node of reign.detector.nodes) node.syncHint++;
    note(s, "users", { users: byName.size, roles: roles.size });
    done();
  }, (reason) => {
    users.busy = false;
    failDenied(s, token, reason);
  });
}
