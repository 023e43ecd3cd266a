// Which user a Kerberos principal is, and which are none.

import assert from "node:assert/strict";
import {
  type KerberosRules,
  readPrincipalMap,
  serviceProblem,
  userOfPrincipal,
} from "../../../src/schema/principal_map.ts";

function rules(realms: string[], map = ""): KerberosRules {
  return { service: "pegasus", host: "", realms, map: readPrincipalMap(map) };
}

function outcome(principal: string, given: KerberosRules): string {
  const mapped = userOfPrincipal(principal, given);
  return "user" in mapped ? mapped.user : `! ${mapped.problem}`;
}

Deno.test("userOfPrincipal: one part of the one accepted realm is the user of that name", () => {
  const one = rules(["A"]);
  assert.equal(outcome("alice@A", one), "alice");
  assert.match(outcome("alice@B", one), /^! The realm of "alice@B" is not accepted/);
  assert.match(outcome("alice/admin@A", one), /^! .*has several components/);
  // Two people of one name are two users.
  const two = rules(["A", "B"]);
  assert.equal(outcome("alice@A", two), "alice@A");
  assert.equal(outcome("alice@B", two), "alice@B");
});

Deno.test("userOfPrincipal: what is no name of a user is no user", () => {
  const one = rules(["A"], "*/x@A = *");
  const strange = ["@cluster@A", "-@A", "a,b@A", `${"x".repeat(65)}@A`, "a\\/b@A", "a\\@A@A", "a"];
  for (const name of [...strange, "@A", "", "a b@A", "ä@A", "-/x@A", "/x@A", "a/@A", "a/b/c@A"]) {
    assert.match(outcome(name, one), /^! /, name);
  }
  assert.match(outcome(`${"y".repeat(64)}@A`, rules(["A", "B"])), /^! User name/);
});

Deno.test("userOfPrincipal: a map names whole principals, or a part behind any name", () => {
  const map = rules(
    ["CORP"],
    `# jobs
    etl/node7@CORP = etl   # and one of them
    */admin@CORP = *.admin
    */backup@CORP = backup

    old@CORP = new`,
  );
  assert.equal(outcome("etl/node7@CORP", map), "etl");
  assert.match(outcome("etl/node8@CORP", map), /several components/);
  assert.equal(outcome("ada/admin@CORP", map), "ada.admin");
  assert.equal(outcome("ada/backup@CORP", map), "backup");
  assert.equal(outcome("old@CORP", map), "new");
  assert.match(outcome("$&/admin@CORP", map), /^! User name/);
  // The map makes no realm accepted.
  assert.match(outcome("ada@X", rules(["CORP"], "ada@X = ada")), /not accepted/);
});

Deno.test("readPrincipalMap refuses lines that mean nothing, and names them", () => {
  const bad: [string, RegExp][] = [
    ["ada@A = ada\nada", /^Error: Line 2, "ada": expected PRINCIPAL@REALM = USER/],
    ["ada = ada", /expected PRINCIPAL/],
    ["a*/x@A = b", /expected PRINCIPAL/],
    ["ada@A = @cluster", /User name "@cluster"/],
    ["*/x@A = *,*", /User name/],
    ["ada@A = a\nada@A = b", /is already mapped/],
  ];
  for (const [text, reason] of bad) assert.throws(() => readPrincipalMap(text), reason, text);
});

Deno.test("serviceProblem: a ticket for another service of the same key table is none for us", () => {
  const any = rules(["A"]);
  assert.equal(serviceProblem("pegasus/db1@A", any), undefined);
  for (const other of ["http/db1@A", "pegasus@A", "pegasus/db1/x@A", "pegasus\\/db1@A"]) {
    assert.match(serviceProblem(other, any)!, /this server is pegasus\/HOST$/);
  }
  const one = { ...any, host: "db" };
  assert.equal(serviceProblem("pegasus/db@A", one), undefined);
  assert.match(serviceProblem("pegasus/db1@A", one)!, /this server is pegasus\/db$/);
});
