// Who may do what: users, roles, and what tables allow them.

import { run } from "./api.js";
import { element, section, tableOf, wordsCell } from "./dom.js";
import { actionButton, buttonCell, formButton } from "./forms.js";

export const title = "Users";

function rightsText(rights) {
  const parts = Object.entries(rights ?? {}).map(([table, names]) =>
    `${table}: ${names.join(", ")}`
  );
  return parts.join("; ") || "-";
}

function mayText(admin) {
  return admin ? "✔ administrator" : "as granted";
}

export async function show(holder) {
  const again = () => void show(holder);
  const [users, roles] = await Promise.all([run("list_users"), run("list_roles")]);
  const opens = (text, operation, preset) => formButton(text, operation, { preset, done: again });
  const userRows = users.result.map(({ user, admin, password, rights, roles: own }) => ({
    cells: [
      user,
      mayText(admin),
      wordsCell(rightsText(rights)),
      own.join(", ") || "-",
      buttonCell([
        ...(password ? [opens("Password…", "set_password", { user })] : []),
        opens("Grant…", "grant", { user, rights: "read" }),
        opens("Revoke…", "revoke", { user, rights: "read" }),
        actionButton("Remove…", "drop_user", { user }, { done: again }, "danger"),
      ]),
    ],
  }));
  const roleRows = roles.result.map((role) => {
    const [name, ...rest] = Object.values(role);
    return {
      cells: [
        String(name),
        ...rest.map((value) =>
          wordsCell(typeof value === "object" ? JSON.stringify(value) : String(value))
        ),
        buttonCell([
          opens("Assign…", "grant_role", { role: name }),
          actionButton("Remove…", "drop_role", { role: name }, { done: again }, "danger"),
        ]),
      ],
    };
  });
  const none = "No users. The auth setting controls whether servers require authentication.";
  holder.replaceChildren(
    element("h2", { text: "Users and permissions", className: "title" }),
    element("div", { className: "tools" }, [
      formButton("New user…", "create_user", { done: again }),
      formButton("New role…", "create_role", { done: again }),
    ]),
    section("Users", [
      tableOf(["user", "access", "table permissions", "roles", ""], userRows, none),
    ]),
    section("Roles", [tableOf([...Object.keys(roles.result[0] ?? {}), ""], roleRows, "No roles.")]),
  );
}
