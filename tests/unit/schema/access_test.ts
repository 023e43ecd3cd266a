// Who may do what with a table, and who may send which request.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { RPC_BY_CODE } from "../../../src/schema/messages/registry.ts";
import { structureRights } from "../../../src/schema/messages/structure_rpc.ts";
import {
  mayUse,
  Rank,
  Right,
  tableRights,
  type Touch,
  touchDenial,
  userNameProblem,
} from "../../../src/schema/access.ts";
import { needsRead } from "../../../src/redis/evaluator/commands/command_table.ts";

const PREFIX = "replica_access_controller.";

function rights(envs: Record<string, string>) {
  return tableRights(new Map(Object.entries(envs).map(([key, value]) => [PREFIX + key, value])));
}

function user(name: string, rank: number = Rank.USER) {
  return { name, rank };
}

Deno.test("mayUse: only administrators use a table without grants", () => {
  for (const none of [rights({}), rights({ read_users: "" }), rights({ allowed_users: "-" })]) {
    for (const right of Object.values(Right)) {
      assert.equal(mayUse(none, user("ada"), right), false);
      assert.equal(mayUse(none, user("ada", Rank.ADMIN), right), true);
    }
  }
});

Deno.test("mayUse: each list gives its right and closes the table to others", () => {
  const closed = rights({ read_users: "ada", write_users: "bob", admin_users: "eve" });
  assert.equal(mayUse(closed, user("ada"), Right.READ), true);
  assert.equal(mayUse(closed, user("ada"), Right.WRITE), false);
  assert.equal(mayUse(closed, user("bob"), Right.WRITE), true);
  assert.equal(mayUse(closed, user("bob"), Right.READ | Right.WRITE), false);
  assert.equal(mayUse(closed, user("eve"), Right.READ | Right.WRITE | Right.ADMIN), true);
  assert.equal(mayUse(closed, user("mallory"), Right.READ), false);
  assert.equal(mayUse(closed, user(""), Right.READ), false);
  const both = rights({ allowed_users: "ada", read_users: "bob" });
  assert.equal(mayUse(both, user("ada"), Right.READ | Right.WRITE), true);
  assert.equal(mayUse(both, user("bob"), Right.WRITE), false);
});

Deno.test("mayUse: a grant of admin or duplicate gives nothing to others", () => {
  const table = rights({ admin_users: "eve", duplicate_users: "dup_west" });
  for (const right of Object.values(Right)) assert.equal(mayUse(table, user("ada"), right), false);
  assert.equal(mayUse(table, user("dup_west"), Right.READ), false);
  assert.equal(mayUse(table, user("eve"), Right.ADMIN), true);
});

Deno.test("mayUse: a user's rights are his own and those of his roles together", () => {
  const closed = rights({ read_users: "role:readers", write_users: "ada,role:writers" });
  const may = (needed: number, ...roles: string[]) =>
    mayUse(closed, { name: "ada", rank: Rank.USER, roles }, needed);
  assert.equal(may(Right.WRITE), true);
  assert.equal(may(Right.READ), false);
  assert.equal(may(Right.READ, "role:writers"), false);
  assert.equal(may(Right.READ | Right.WRITE, "role:others", "role:readers"), true);
  // A server that knows no roles opens nothing for them, nor for a user with the name of one.
  assert.equal(mayUse(closed, user("eve"), Right.READ), false);
  assert.equal(mayUse(closed, user("readers"), Right.READ), false);
  assert.notEqual(userNameProblem("role:readers"), undefined);
});

Deno.test("userNameProblem keeps out what lists and logs could misread", () => {
  for (const good of ["ada", "svc-1.billing", "a@b", "_x"]) {
    assert.equal(userNameProblem(good), undefined, good);
  }
  for (const bad of ["", "@cluster", "a,b", "a b", "-x", "é", "x".repeat(65), "a\nb"]) {
    assert.notEqual(userNameProblem(bad), undefined, bad);
  }
});

Deno.test("touchDenial: stores, clusters and names take a right of their own, which the refusal names", () => {
  const touches: readonly Touch[] = [{ store: "nightly" }, { cluster: "east" }, {
    newName: "shop_2",
  }];
  const taken = (rank: number, ...places: string[]) => {
    const who = { name: "ada", rank, roles: places.map((place) => `role:${place}`) };
    return touches.map((touch) => touchDenial(touch, who) === undefined ? 1 : 0).join("");
  };
  assert.equal(taken(Rank.USER), "000");
  assert.equal(taken(Rank.ADMIN), "111");
  assert.equal(taken(Rank.USER, "store:nightly"), "100");
  assert.equal(taken(Rank.USER, "store:night", "cluster:*", "name:shop_*"), "011");
  assert.equal(taken(Rank.USER, "nightly", "*", "shop_2", "name:other*", "store:nightly2"), "000");
  assert.equal(
    touchDenial(touches[0]!, user("ada")),
    'User "ada" may not read the repository "nightly"; an administrator can allow it: ' +
      "grant_role store:nightly ada",
  );
});

Deno.test("Every request that changes the cluster is kept in the audit, and says so itself", () => {
  const asks =
    /^(list_|query_)|_(status|info)$|^(gets?|changes|slow_requests|replica_load|outage_routes)$/;
  for (const rpc of RPC_BY_CODE.values()) {
    // Rows are not kept, nor what servers tell each other.
    const isOfRows = rpc.rights !== 0 && rpc.name !== "subscription";
    if (rpc.kind !== "call" || rpc.rank === Rank.SERVER || isOfRows) continue;
    assert.equal(rpc.audited, !asks.test(rpc.name), rpc.name);
  }
});

Deno.test("structureRights: commands that answer with numbers take the right to write alone", () => {
  const both = Right.READ | Right.WRITE;
  const rightsOf = (...lines: string[]) => {
    const commands = lines.map((line) => {
      const [name, ...args] = line.split(" ");
      return { name: name!, args: args.map(utf8) };
    });
    return structureRights({ commands, watched: [] }, needsRead);
  };
  assert.equal(rightsOf("DEL k", "hset k f v", "zadd k 1 m", "set k v ex 10"), Right.WRITE);
  for (const line of ["incr k", "lpop k", "eval return 1", "set k v GET", "zadd k INCR 1 m"]) {
    assert.equal(rightsOf("del k", line), both, line);
  }
  const watched = [{ key: utf8("k"), version: 0 }];
  assert.equal(
    structureRights({ commands: [{ name: "del", args: [utf8("k")] }], watched }, needsRead),
    both,
  );
});
