// Commands on roles: names that rights are given to, for all who have them. docs/operate/security/authorization.md, "Permissions".

import { roleKey } from "../../../src/schema/access.ts";
import type { Command, Positional } from "../declare.ts";
import { counted, formatTime, type Json } from "../render.ts";
import { rightsOn, SOON, USER } from "./users.ts";

const ROLE: Positional = { name: "role", type: "text", brief: "Name of the role" };

const createRole: Command = {
  name: "create_role",
  changes: true,
  group: "users",
  brief: "Create a role; permissions granted to role:NAME apply to all its members",
  details: [
    "Then grant permissions to the role and assign it to users, for example with grant",
    "role:readers read orders and grant_role readers ada.",
    'See docs/operate/security/authorization.md, "Permissions".',
  ],
  examples: ["create_role readers", "create_role operators --admin"],
  positionals: [ROLE],
  flags: [{ name: "admin", type: "bool", brief: "Make the role's members cluster administrators" }],
  async run(context, args) {
    const role = args.needText("role");
    await context.admin.users.createRole(role, { admin: args.has("admin") });
    context.answer("OK", `OK, role "${role}" created`);
    context.note(SOON);
  },
};

const dropRole: Command = {
  name: "drop_role",
  changes: true,
  group: "users",
  brief: "Delete a role that has no table permissions left, and remove it from its members",
  examples: ["drop_role readers"],
  positionals: [ROLE],
  flags: [],
  confirm: (args) => `Remove role "${args.needText("role")}"?`,
  async run(context, args) {
    await context.admin.users.dropRole(args.needText("role"));
    context.answer("OK", "OK");
    context.note(SOON);
  },
};

const grantRole: Command = {
  name: "grant_role",
  changes: true,
  group: "users",
  brief: "Grant a user a role, or a permission on a repository, a cluster or table names",
  details: [
    "A role must be created first, but these permissions need not be: store:NAME allows loads from",
    "that repository, cluster:NAME allows duplicating and copying tables to that cluster, and",
    "name:NAME allows renaming a table to that name. NAME may end in *.",
    'See docs/operate/security/authorization.md, "Stores, clusters and names".',
  ],
  examples: [
    "grant_role readers ada",
    "grant_role store:nightly ada",
    "grant_role name:shop_* ada",
  ],
  positionals: [ROLE, USER],
  flags: [],
  async run(context, args) {
    await context.admin.users.grantRole(args.needText("role"), args.needText("user"));
    context.answer("OK", "OK");
    context.note(SOON);
  },
};

const revokeRole: Command = {
  name: "revoke_role",
  changes: true,
  group: "users",
  brief: "Revoke what grant_role granted; the user's own table permissions are kept",
  examples: ["revoke_role readers ada"],
  positionals: [ROLE, USER],
  flags: [],
  async run(context, args) {
    await context.admin.users.revokeRole(args.needText("role"), args.needText("user"));
    context.answer("OK", "OK");
    context.note(SOON);
  },
};

const listRoles: Command = {
  name: "list_roles",
  group: "users",
  brief: "List the roles with their members and table permissions",
  positionals: [],
  flags: [],
  async run(context) {
    const [roles, { tables }] = await Promise.all([
      context.admin.users.listRoles(),
      context.admin.listTables("available"),
    ]);
    const rows = roles.map(({ name, admin, createdAt, members }): Json[] => [
      name,
      admin,
      formatTime(createdAt),
      rightsOn(tables, roleKey(name), context.json),
      context.json ? [...members] : members.join(","),
    ]);
    context.answerTable(["role", "admin", "create_time", "rights", "users"], rows);
    context.note(counted(roles.length, "role"));
  },
};

/** See the file comment. */
export const ROLE_COMMANDS: readonly Command[] = [
  createRole,
  dropRole,
  grantRole,
  revokeRole,
  listRoles,
];
