// Which users of a table another cluster would refuse.

import assert from "node:assert/strict";
import { peopleOf, refusedThere, type Told } from "../../../../src/meta/regions/users_there.ts";
import { type RoleRecord, tableRights } from "../../../../src/schema/access.ts";

const PREFIX = "replica_access_controller";
const rightsOf = (read: string, write = "") =>
  tableRights(new Map([[`${PREFIX}.read_users`, read], [`${PREFIX}.write_users`, write]]));
const UNGRANTED = tableRights(new Map());

const user = (name: string, more = {}) => ({ name, admin: false, hasPassword: true, ...more });
const role = (name: string, ...members: string[]): RoleRecord => {
  return { name, admin: false, createdAt: 1, members };
};
const HERE = peopleOf(
  [user("app"), user("ada"), user("eve"), user("node", { hasPassword: false })],
  [role("readers", "ada")],
);

function refused(rights: typeof UNGRANTED, told: Told): string[] {
  return refusedThere(HERE, rights, told).map(({ name, there }) => `${name} ${there}`);
}

Deno.test("Users that the other cluster does not know, or gives no such right, are named", () => {
  const closed = rightsOf("app,node,role:readers", "app");
  const people = peopleOf([user("app"), user("eve")], []);
  // Who has no right here is none of its users; who comes with a certificate needs no entry there.
  assert.deepEqual(refused(closed, { people, rights: closed }), ["ada unknown"]);
  assert.deepEqual(refused(closed, { people, rights: rightsOf("app") }), [
    ...["ada unknown", "app barred", "node barred"],
  ]);
  assert.deepEqual(refused(UNGRANTED, { people, rights: UNGRANTED }), []);
  const all = peopleOf([user("app"), user("ada")], [role("readers", "ada")]);
  assert.deepEqual(refused(closed, { people: all, rights: closed }), []);
});

Deno.test("Of a cluster that does not tell its users only the rights on the table are known", () => {
  const closed = rightsOf("app,ada", "app");
  assert.deepEqual(refused(closed, { rights: closed }), []);
  assert.deepEqual(refused(closed, { rights: rightsOf("app", "app") }), ["ada barred"]);
  assert.deepEqual(refused(closed, { rights: UNGRANTED }), ["ada barred", "app barred"]);
  assert.deepEqual(refused(closed, {}), ["ada untold", "app untold"]);
});

Deno.test("Who may not see the users hears of those that the table names", () => {
  const closed = rightsOf("app");
  const none = new Map();
  assert.deepEqual(refusedThere(none, closed, { rights: rightsOf("ada") }), [
    { name: "app", there: "barred" },
  ]);
  assert.deepEqual(refusedThere(none, UNGRANTED, { rights: UNGRANTED }), []);
});
