// Who may do what: users, roles, and what tables allow them.

import { read } from "./api.js";
import { element, section, tableOf, wordsCell } from "./dom.js";
import { actionButton, buttonCell, formButton } from "./forms.js";
import { drawerOf } from "./refresh.js";

export const title = "Users";

const REFRESH_MS = 5000;

/** One row for each table on which a user or role has permissions. */
function permissionsOf(users, roles) {
  const holders = [
    ...users.map(({ user, rights }) => [user, "user", rights]),
    ...roles.map(({ role, rights }) => [role, "role", rights]),
  ];
  const rows = holders.flatMap(([name, kind, rights]) =>
    Object.entries(rights ?? {}).map(([table, names]) => ({
      cells: [name, kind, wordsCell(table), wordsCell(names.join(", "))],
    }))
  );
  const none = "No table grants permissions to a user or role.";
  return tableOf(["name", "kind", "table", "permissions"], rows, none);
}

function mayText(admin) {
  return admin ? "✔ administrator" : "as granted";
}

export async function show(holder, _words, _query, refresher) {
  const draw = drawerOf(holder, partsOf);
  await refresher.every(
    REFRESH_MS,
    async () => draw(await Promise.all([read("list_users"), read("list_roles")])),
  );
}

function partsOf([users, roles]) {
  const opens = (text, operation, preset) => formButton(text, operation, { preset });
  const userRows = users.map(({ user, admin, password, roles: own }) => ({
    cells: [
      user,
      mayText(admin),
      own.join(", ") || "-",
      buttonCell([
        ...(password ? [opens("Password…", "set_password", { user })] : []),
        opens("Grant…", "grant", { user, rights: "read" }),
        opens("Revoke…", "revoke", { user, rights: "read" }),
        actionButton("Remove…", "drop_user", { user }, {}, "danger"),
      ]),
    ],
  }));
  const roleRows = roles.map(({ role, admin, users: members }) => ({
    cells: [
      role,
      mayText(admin),
      wordsCell(members.join(", ") || "-"),
      buttonCell([
        opens("Assign…", "grant_role", { role }),
        actionButton("Remove…", "drop_role", { role }, {}, "danger"),
      ]),
    ],
  }));
  const none = "No users. The auth setting controls whether servers require authentication.";
  return [
    element("h2", { text: "Users and permissions", className: "title" }),
    element("div", { className: "tools" }, [
      formButton("New user…", "create_user"),
      formButton("New role…", "create_role"),
    ]),
    section("Users", [
      tableOf(["user", "access", "roles", ""], userRows, none),
    ]),
    section("Roles", [tableOf(["role", "access", "users", ""], roleRows, "No roles.")]),
    section("Table permissions", [permissionsOf(users, roles)]),
  ];
}
