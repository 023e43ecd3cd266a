// Commands on users, roles and their rights. docs/SECURITY.md explains the rights.

import { counted } from "../../../src/base/format.ts";
import type { RightName } from "../../../src/client/mod.ts";
import { namesOfBits, RIGHT_BY_NAME, roleKey, tableRights } from "../../../src/schema/access.ts";
import { tableDups } from "../../../src/schema/dup_records.ts";
import { readPassword } from "../../process/client_security.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { formatTime, type Json } from "../render.ts";
import type { TableInfo } from "../../../src/schema/types.ts";

/** A user by name. */
const USER = argument("<user>", "text", "Name of the user");
const PASSWORD_FILE = option(
  "--password_file",
  "file",
  "File that contains the password; without it, the shell prompts for one",
  {
    content: {
      name: "password",
      brief: "At least 8 characters; omit it for certificate or Kerberos authentication",
    },
  },
);
const USER_OR_ROLE = argument("<user>", "text", "A user, or role:NAME");

function answerChanged(context: Context, text = "OK"): void {
  context.answer("OK", text);
}

/** The password of the file, or what is typed twice. */
async function passwordOf(context: Context, args: Args, user: string): Promise<string> {
  const file = args.text("password_file");
  if (file !== undefined) return (context.io.passwordOf ?? readPassword)(file);
  const ask = context.askSecret;
  if (ask === undefined) {
    throw new UsageProblem(
      "There is no terminal to prompt for the password: add --password_file FILE",
    );
  }
  const password = await ask(`New password for ${user}: `);
  if (await ask("Repeat the password: ") !== password) {
    throw new Error("The passwords do not match");
  }
  return password;
}

const createUser: Command = {
  name: "create_user",
  changes: true,
  group: "users",
  brief: "Create a user who authenticates with a password, a certificate or a Kerberos ticket",
  examples: ["create_user ada", "create_user ops --admin --password_file secret.txt"],
  result: "text",
  positionals: [USER],
  flags: [
    option("--admin", "bool", "Make the user a cluster administrator"),
    PASSWORD_FILE,
    option(
      "--no_password",
      "bool",
      "Allow authentication only with a certificate or Kerberos ticket for this name",
    ),
  ],
  async run(context, args) {
    const user = args.needText("user");
    if (args.has("no_password") && args.has("password_file")) {
      throw new UsageProblem("Choose one of --no_password and --password_file");
    }
    const password = args.has("no_password") ? {} : {
      password: await passwordOf(context, args, user),
    };
    await context.admin.users.create(user, { admin: args.has("admin"), ...password });
    answerChanged(context, `OK, user "${user}" created`);
  },
};

const setPassword: Command = {
  name: "set_password",
  changes: true,
  group: "users",
  brief: "Change a user's password and close the connections that used the old one",
  examples: ["set_password ada"],
  result: "text",
  positionals: [USER],
  flags: [PASSWORD_FILE],
  async run(context, args) {
    const user = args.needText("user");
    const password = await passwordOf(context, args, user);
    await context.admin.users.setPassword(user, password);
    await context.connections.changedPassword(user, password);
    answerChanged(context);
  },
};

const dropUser: Command = {
  name: "drop_user",
  changes: true,
  group: "users",
  brief: "Delete a user who has no table permissions left",
  examples: ["drop_user ada"],
  result: "text",
  positionals: [USER],
  confirm: (args) => `Remove user "${args.needText("user")}"?`,
  async run(context, args) {
    await context.admin.users.drop(args.needText("user"));
    answerChanged(context);
  },
};

const listUsers: Command = {
  name: "list_users",
  group: "users",
  brief: "List the users and their table permissions",
  result: [{ user: "text", admin: "bool", password: "bool", create_time: "text", roles: ["text"] }],
  async run(context) {
    const [users, { tables }] = await Promise.all([
      context.admin.users.list(),
      context.admin.listTables("available"),
    ]);
    const head = ["user", "admin", "password", "create_time", "rights", "roles"];
    const rows = users.map((user): Json[] => [
      user.name,
      user.admin,
      user.hasPassword,
      formatTime(user.createdAt),
      rightsOn(tables, user.name, context.json),
      context.json ? [...user.roles] : user.roles.join(","),
    ]);
    context.answerTable(head, rows);
    context.note(counted(users.length, "user"));
  },
};

/** What tables allow a user or role. */
function rightsOn(tables: readonly TableInfo[], key: string, json: boolean): Json {
  const rights = tables
    .map(({ name, envs }) => [name, namesOfBits(tableRights(envs).get(key))] as const)
    .filter(([, names]) => names.length > 0);
  if (json) return Object.fromEntries(rights);
  return rights.map(([table, names]) => `${table}: ${names.join(",")}`).join("; ");
}

const RIGHTS = argument(
  "<rights>",
  "text",
  "Comma-separated permissions: read, write, admin, duplicate",
);
const TABLE = argument(
  "[table]",
  "table",
  "Name of the table; without it, admin applies to the whole cluster",
);

function rightsOf(args: Args): RightName[] {
  const words = args.needText("rights").split(",").map((word) => word.trim());
  const known = Object.keys(RIGHT_BY_NAME);
  const wrong = words.find((word) => !known.includes(word));
  if (wrong === undefined) return words as RightName[];
  throw new UsageProblem(`Unknown permission "${wrong}": expected ${known.join(", ")}`);
}

const grant: Command = {
  name: "grant",
  changes: true,
  group: "users",
  brief: "Grant a user or role permission to read, write or administer a table",
  details: [
    "The permissions are read, write, admin and duplicate; separate several with commas. Until a",
    "table has a grant, only administrators can use it. Conditional writes and incr require both",
    "read and write.",
    "duplicate is for the user that a remote cluster authenticates as. It allows that cluster to",
    "replicate rows, with their versions, into this table.",
    'See docs/operate/security/authorization.md, "Permissions".',
  ],
  examples: ["grant ada write users", "grant role:readers read users"],
  result: "text",
  positionals: [USER_OR_ROLE, RIGHTS, TABLE],
  async run(context, args) {
    const table = args.text("table") ?? "";
    await context.admin.users.grant(args.needText("user"), rightsOf(args), table);
    answerChanged(context);
    if (table !== "" && !context.json) await tellOfCopies(context, table);
  },
};

/** Permissions are not replicated. */
async function tellOfCopies(context: Context, table: string): Promise<void> {
  const { tables } = await context.admin.listTables("available");
  const envs = tables.find(({ name }) => name === table)?.envs;
  if (envs === undefined || tableDups(envs).dups.size === 0) return;
  context.note(
    "The table has separate permissions in the clusters that it is duplicated to: see query_dup " +
      `${table}`,
  );
}

const revoke: Command = {
  name: "revoke",
  changes: true,
  group: "users",
  brief: "Revoke permissions that were given with grant",
  details: [
    "Permissions are not replicated. If a follower of the table still grants the permission, or",
    "cannot be reached, the revocation applies here, and the command exits with 1 and prints the",
    "command to run in that cluster.",
  ],
  examples: ["revoke ada write users"],
  result: "text",
  positionals: [USER_OR_ROLE, RIGHTS, TABLE],
  async run(context, args) {
    const table = args.text("table") ?? "";
    await context.admin.users.revoke(args.needText("user"), rightsOf(args), table);
    answerChanged(context);
  },
};

// Commands on roles: names that rights are given to, for all who have them. docs/operate/security/authorization.md, "Permissions".

const ROLE = argument("<role>", "text", "Name of the role");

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
  flags: [option("--admin", "bool", "Make the role's members cluster administrators")],
  async run(context, args) {
    const role = args.needText("role");
    await context.admin.users.createRole(role, { admin: args.has("admin") });
    answerChanged(context, `OK, role "${role}" created`);
  },
};

const dropRole: Command = {
  name: "drop_role",
  changes: true,
  group: "users",
  brief: "Delete a role that has no table permissions left, and remove it from its members",
  examples: ["drop_role readers"],
  positionals: [ROLE],
  confirm: (args) => `Remove role "${args.needText("role")}"?`,
  async run(context, args) {
    await context.admin.users.dropRole(args.needText("role"));
    answerChanged(context);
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
    'See docs/operate/security/authorization.md, "Repositories, clusters and names".',
  ],
  examples: [
    "grant_role readers ada",
    "grant_role store:nightly ada",
    "grant_role name:shop_* ada",
  ],
  positionals: [ROLE, USER],
  async run(context, args) {
    await context.admin.users.grantRole(args.needText("role"), args.needText("user"));
    answerChanged(context);
  },
};

const revokeRole: Command = {
  name: "revoke_role",
  changes: true,
  group: "users",
  brief: "Revoke what grant_role granted; the user's own table permissions are kept",
  examples: ["revoke_role readers ada"],
  positionals: [ROLE, USER],
  async run(context, args) {
    await context.admin.users.revokeRole(args.needText("role"), args.needText("user"));
    answerChanged(context);
  },
};

const listRoles: Command = {
  name: "list_roles",
  group: "users",
  brief: "List the roles with their members and table permissions",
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
export const USER_COMMANDS: readonly Command[] = [
  createUser,
  setPassword,
  dropUser,
  listUsers,
  grant,
  revoke,
  createRole,
  dropRole,
  grantRole,
  revokeRole,
  listRoles,
];
