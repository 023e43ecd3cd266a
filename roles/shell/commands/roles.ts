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
  brief: "Make a role: rights are given to role:NAME, for all who have it",
  details: [
    'See docs/operate/security/authorization.md, "Permissions":',
    "Then grant role:readers read orders, and grant_role readers ada.",
  ],
  examples: ["create_role readers", "create_role operators --admin"],
  positionals: [ROLE],
  flags: [{ name: "admin", type: "bool", brief: "Its users may do everything" }],
  async run(context, args) {
    const role = args.needText("role");
    await context.admin.users.createRole(role, { admin: args.has("admin") });
    context.answer("OK", `OK, role "${role}" exists`);
    context.note(SOON);
  },
};

const dropRole: Command = {
  name: "drop_role",
  changes: true,
  group: "users",
  brief: "Remove a role that has no rights on tables any more, also from its users",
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
  brief: "Give a user a role, or a right that is on no table: a store, a cluster, names of tables",
  details: [
    'See docs/operate/security/authorization.md, "Stores, clusters and names":',
    "A role has to be made first, a right has not: store:NAME to load from that store, cluster:NAME to",
    "duplicate and copy tables to that cluster, name:NAME to rename a table to it. NAME may end in *.",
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
  brief: "Take back what grant_role gave; what the user was granted on tables stays",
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
  brief: "List the roles, who has them, and what tables allow them",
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
