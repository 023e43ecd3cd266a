// What administrators and users ask meta about users and rights. Codes 350-359. Passwords do not
// travel: a client that sets one sends what a server keeps of it (access.ts, `verifier`).

import { accessState, roleRecord, ROLES_MAX, userRecord, USERS_MAX, verifier } from "../access.ts";
import {
  bool,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u53,
  withDefault,
} from "../codec/field.ts";
import { defineRpc, defineTableChange, meantTable, seenRevision } from "./rpc.ts";

/** Makes a user, or gives one another password. A user may change his own. */
export const PutUser = defineRpc({
  code: 350,
  name: "put_user",
  access: "user",
  touches: ({ action, name, verifier }) =>
    action === "password" && verifier !== undefined ? [{ passwordOf: name }] : ["admin"],
  audited: true,
  request: {
    name: str,
    action: choice("create", "password"),
    /** With `create`: the user is an administrator. */
    admin: bool,
    /** Absent: the user comes with a certificate. */
    verifier: optional(verifier),
  },
  response: {},
});

/** Removes a user; refused while tables name it. */
export const DropUser = defineRpc({
  code: 351,
  name: "drop_user",
  access: "admin",
  request: { name: str },
  response: {},
});

/** A user as shown to administrators. */
const userInfo = struct({
  name: str,
  admin: bool,
  hasPassword: bool,
  createdAt: u53,
  roles: withDefault(list(str, ROLES_MAX), []),
});
export type UserInfo = Of<typeof userInfo>;

export const ListUsers = defineRpc({
  code: 352,
  name: "list_users",
  access: "admin",
  audited: false,
  request: {},
  response: { users: list(userInfo, 10_000) },
});

/** A replica server asks for the users that may log in, after each config sync. */
export const SyncUsers = defineRpc({
  code: 354,
  name: "sync_users",
  access: "server",
  request: {
    /** Of the users the asker knows. */
    version: u53,
    /** The same; "" = of none yet, or from a server that compares versions only: it is told everything. */
    digest: withDefault(str, ""),
  },
  response: { /** Absent: they are still the same. */ access: optional(accessState) },
});

/** Makes a role: a name that rights are given to, for all who have it. */
export const CreateRole = defineRpc({
  code: 355,
  name: "create_role",
  access: "admin",
  request: { name: str, /** Users who have it are administrators. */ admin: bool },
  response: {},
});

/** Removes a role; refused while tables name it. */
export const DropRole = defineRpc({
  code: 356,
  name: "drop_role",
  access: "admin",
  request: { name: str },
  response: {},
});

/** Gives a role to a user, or takes it back. */
export const GrantRole = defineRpc({
  code: 357,
  name: "grant_role",
  access: "admin",
  request: { role: str, user: str, revoke: bool },
  response: {},
});

export const ListRoles = defineRpc({
  code: 358,
  name: "list_roles",
  access: "admin",
  audited: false,
  request: {},
  response: { roles: list(roleRecord, ROLES_MAX) },
});

/** Adds the missing users and roles of a metadata backup. */
export const ImportUsers = defineRpc({
  code: 359,
  name: "import_users",
  access: "server",
  request: { users: list(userRecord, USERS_MAX), roles: list(roleRecord, ROLES_MAX) },
  response: {},
});

/** Gives or takes rights: of one table, or (table "", right admin) of the whole cluster. */
export const Grant = defineTableChange({
  code: 353,
  name: "grant",
  access: "user",
  touches: ({ table }) => [table === "" ? "admin" : { table, right: "admin" }],
  audited: true,
  changedTable: ({ table }) => table || undefined,
  request: {
    /** Or a role, as "role:NAME". */
    user: str,
    rights: list(choice("read", "write", "admin", "duplicate"), 4),
    table: str,
    revoke: bool,
    meant: meantTable,
    revision: seenRevision,
  },
  response: {},
});
