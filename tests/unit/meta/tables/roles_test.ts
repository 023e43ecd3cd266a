// Stories of MetaCore: roles, who has them, and what they may do.

import assert from "node:assert/strict";
import { envProblem } from "../../../../src/schema/table_envs.ts";
import { MEMBERSHIPS_MAX, type RightName, ROLES_MAX } from "../../../../src/schema/access.ts";
import { ROLES_PATH, USERS_PATH, usersValue } from "../../../../src/meta/state/stored.ts";
import { readUsers } from "../../../../src/meta/state/stored.ts";
import { Err, World } from "../world.ts";
import { assertRefused } from "../../../support/errors.ts";

const READERS = "replica_access_controller.read_users";

function put(name: string) {
  return { name, action: "create" as const, admin: false, verifier: undefined };
}

function grant(user: string, rights: RightName[], table: string, revoke = false) {
  return { user, rights, table, revoke };
}

function member(role: string, user: string, revoke = false) {
  return { role, user, revoke };
}

/** A world with table "t", users ada and eve, and a role that ada has. */
function peopled(): World {
  const w = new World(3);
  const options = { partitionCount: 1, maxReplicaCount: 3, envs: new Map<string, string>() };
  w.ok("createTable", { name: "t", ...options, successIfExists: false });
  // Before there are users.
  w.ok("createRole", { name: "readers", admin: false });
  for (const name of ["ada", "eve"]) w.ok("putUser", put(name));
  w.ok("grantRole", member("readers", "ada"));
  return w;
}

/** What servers are told: users with their roles; "!" = administrator. */
function told(w: World): string {
  const { users } = w.ok("syncUsers", { version: 0, digest: "" }).access!;
  return users.map(({ name, admin, roles }) => `${name}${admin ? "!" : ""}:${roles}`).join(" ");
}

Deno.test("Roles are told to servers with the users, survive the leader, and hint every server", () => {
  const w = peopled();
  assert.equal(told(w), "ada:role:readers eve:");
  const hints = () => [...w.core.reign!.detector.nodes].map(({ syncHint }) => syncHint);
  const [before, known] = [hints(), w.ok("syncUsers", { version: 0, digest: "" }).access!];
  w.ok("grantRole", member("readers", "eve"));
  assert.deepEqual(hints(), before.map((hint) => hint + 1));
  assert.notEqual(w.ok("syncUsers", known).access, undefined, "something new");
  w.restartMeta();
  assert.equal(told(w), "ada:role:readers eve:role:readers");
  w.ok("grantRole", member("readers", "ada", true));
  assert.equal(told(w), "ada: eve:role:readers");
  assert.deepEqual(w.ok("listUsers", {}).users.map(({ roles }) => roles), [[], ["readers"]]);
});

Deno.test("A role gets rights as a user does, and may be an administrator", () => {
  const w = peopled();
  w.ok("grant", grant("role:readers", ["read"], "t"));
  const [table] = w.ok("listTables", { status: undefined }).tables;
  assert.equal(table!.envs.get(READERS), "role:readers");
  assert.equal(envProblem(READERS, "ada, role:readers"), undefined);
  assert.match(envProblem(READERS, "group:readers")!, /or roles \(role:NAME\)/);
  const refusal = w.ask("dropRole", { name: "readers" });
  assert.match(refusal!.detail, /Role "readers" has permissions on t: revoke them first/);
  // What is not a user's own cannot be taken from him.
  const wrong = w.ask("grant", grant("ada", ["read"], "t", true));
  assert.match(
    wrong!.detail,
    /was not granted read .*the user has permissions there through the role readers/,
  );
  w.ok("grant", grant("role:readers", ["admin"], ""));
  assert.equal(told(w), "ada!:role:readers eve:");
  w.ok("grant", grant("role:readers", ["admin"], "", true));
  w.ok("grant", grant("role:readers", ["read"], "t", true));
  w.ok("dropRole", { name: "readers" });
  assert.equal(told(w), "ada: eve:");
});

Deno.test("No user inherits a role with a name, nor what a role of that name was allowed", () => {
  const w = peopled();
  w.run(2000);
  w.ok("dropUser", { name: "ada" });
  w.ok("putUser", put("ada"));
  assert.equal(told(w), "eve: ada:");
  w.ok("grantRole", member("readers", "eve"));
  w.run(2000);
  // A leader of an earlier version writes users only.
  const node = w.tree.get(USERS_PATH)!;
  const later = readUsers(node.value).map((user) =>
    user.name === "eve" ? { ...user, createdAt: user.createdAt + 1000 } : user
  );
  w.tree.set(USERS_PATH, { ...node, value: usersValue(later) });
  w.restartMeta();
  assert.equal(told(w), "eve: ada:");
  w.ok("grant", grant("role:readers", ["read"], "t"));
  w.run(2000);
  w.ok("dropTable", { name: "t", reserveSeconds: 3600, successIfNotExists: false });
  w.run(2000);
  w.ok("dropRole", { name: "readers" });
  w.ok("createRole", { name: "readers", admin: false });
  const { table } = w.ok("recallTable", { tableId: 1, newName: "" });
  assert.equal(table.envs.get(READERS), "-", "closed, and open to no user");
});

Deno.test("Earlier versions can read the users of a cluster with roles", () => {
  const w = peopled();
  const { users } = JSON.parse(new TextDecoder().decode(w.tree.get(USERS_PATH)!.value));
  assert.deepEqual(Object.keys(users[0]), ["name", "admin", "createdAt"]);
  assert.ok(w.tree.has(ROLES_PATH));
});

Deno.test("Roles with impossible names, members or fates are refused with a reason", () => {
  const w = peopled();
  const refused = (answer: ReturnType<typeof w.ask>, error: number, reason: RegExp) => {
    assert.equal(answer?.error, error);
    assert.match(answer!.detail, reason);
  };
  const create = (name: string) => w.ask("createRole", { name, admin: false });
  refused(create("role:x"), Err.INVALID_ARGUMENT, /"role:x"/);
  refused(create("readers"), Err.INVALID_ARGUMENT, /"readers"/);
  refused(w.ask("dropRole", { name: "x" }), Err.OBJECT_NOT_FOUND, /"x"/);
  refused(w.ask("grantRole", member("x", "ada")), Err.OBJECT_NOT_FOUND, /"x"/);
  refused(w.ask("grantRole", member("readers", "bob")), Err.OBJECT_NOT_FOUND, /--no_password/);
  const taken = w.ask("grantRole", member("readers", "eve", true));
  refused(taken, Err.INVALID_ARGUMENT, /"eve".*"readers"/);
  refused(
    w.ask("grant", grant("readers", ["read"], "t")),
    Err.OBJECT_NOT_FOUND,
    /role:readers/,
  );
  const missing = w.ask("grant", grant("role:x", ["read"], "t"));
  refused(missing, Err.OBJECT_NOT_FOUND, /Role "x" does not exist; list_roles/);
  for (let i = 1; i < ROLES_MAX; i++) w.ok("createRole", { name: `r${i}`, admin: false });
  refused(create("more"), Err.BUSY, /100 roles has been reached/);
  // What is stored fits into one request of a store that takes 1 MB.
  assert.ok(MEMBERSHIPS_MAX * 67 + ROLES_MAX * 150 < 500_000);
});

Deno.test("The right to a place is a role of its name, which is there while a user has it", () => {
  const w = peopled();
  w.ok("grantRole", member("store:nightly", "ada"));
  assert.equal(told(w), "ada:role:readers,role:store:nightly eve:");
  w.restartMeta();
  assert.equal(told(w), "ada:role:readers,role:store:nightly eve:");
  w.ok("grantRole", member("store:nightly", "ada", true));
  assert.deepEqual(w.ok("listRoles", {}).roles.map(({ name }) => name), ["readers"]);
  for (const wrong of ["disk:nightly", "store:", "store:a b", "name:a*b"]) {
    assertRefused(w.ask("grantRole", member(wrong, "ada")), "OBJECT_NOT_FOUND");
  }
  // On a table it means nothing.
  w.ok("grantRole", member("store:*", "ada"));
  assertRefused(w.ask("grant", grant("role:store:*", ["read"], "t")), "INVALID_ARGUMENT", 200);
});
