// Names that an operation has reserved, and the unfinished table that it is making.

import assert from "node:assert/strict";
import { notWhile } from "../../../../src/meta/state/reserved.ts";
import { Err, World } from "../world.ts";

const creation = (name: string) => ({
  ...{ name, partitionCount: 2, maxReplicaCount: 3, envs: new Map(), successIfExists: false },
});

function holding(names: string[], unfinished: string): World {
  const w = new World(3);
  for (const name of ["orders", "other", unfinished]) w.table(name, 2);
  const hold = notWhile('table "orders" is being restored');
  w.core.reservations = {
    whyNameHeld: (name) => [...names, unfinished].includes(name) ? hold : undefined,
    whyUnfinished: (name) => name === unfinished ? hold : undefined,
    isUnfinished: (name) => name === unfinished,
  };
  return w;
}

Deno.test("No other table gets a reserved name, and the one that has it keeps it", () => {
  const w = holding(["orders", "free", "gone"], "half");
  const split = (action: "start" | "query") =>
    w.ask("splitTable", { table: "orders", action, partitionCount: 0, parent: undefined });
  const dropped = w.ok("listTables", { status: undefined }).tables.length;
  assert.equal(dropped, 3);
  const refused = [
    w.ask("createTable", creation("free")),
    w.ask("renameTable", { oldName: "other", newName: "free" }),
    w.ask("renameTable", { oldName: "orders", newName: "elsewhere" }),
    w.ask("dropTable", { name: "orders", reserveSeconds: 0, successIfNotExists: false }),
    w.ask("renameTable", { oldName: "half", newName: "mine" }),
    w.ask("setMaxReplicaCount", { table: "orders", maxReplicaCount: 1 }),
    split("start"),
  ];
  for (const answer of refused) {
    assert.equal(answer?.error, Err.INVALID_STATE);
    assert.equal(answer.detail, 'Not allowed while table "orders" is being restored');
  }
  assert.equal(split("query")?.error, 0);
  assert.equal(w.ask("createTable", creation("orders"))?.error, Err.APP_EXIST);
  w.ok("renameTable", { oldName: "other", newName: "another" });
  w.ok("createTable", creation("fresh"));
});

Deno.test("A dropped table does not come back under a reserved name", () => {
  const w = holding(["gone"], "half");
  const { tableId } = w.ok("createTable", creation("passing"));
  w.ok("dropTable", { name: "passing", reserveSeconds: 1000, successIfNotExists: false });
  w.core.reservations = {
    ...w.core.reservations,
    whyNameHeld: (name) => name === "passing" ? notWhile("it is restored") : undefined,
  };
  const recall = (newName: string) => w.ask("recallTable", { tableId, newName });
  assert.equal(recall("")?.error, Err.INVALID_STATE);
  assert.equal(recall("passing")?.error, Err.INVALID_STATE);
  assert.equal(recall("back")?.error, 0);
});

Deno.test("Only the operation changes a table that is being made, which then gets its variables with its name", () => {
  const w = holding(["free"], "half");
  const set = new Map([["default_ttl", "5"]]);
  const change = (table: string) =>
    w.ask("updateTableEnvs", { table, action: "set", set, keys: [] })?.error;
  assert.equal(change("half"), Err.INVALID_STATE);
  assert.equal(change("other"), 0);
  assert.equal(
    w.ask("setMaxReplicaCount", { table: "half", maxReplicaCount: 1 })?.error,
    Err.INVALID_STATE,
  );
  const grant = { user: "ada", rights: ["read" as const], table: "half", revoke: false };
  assert.equal(w.ask("grant", grant)?.error, Err.INVALID_STATE);
  const body = { oldName: "half", newName: "free" };
  const own = { envs: new Map([["default_ttl", "7"]]) };
  w.event({ kind: "request", token: 999_999, request: { name: "renameTable", body, own } });
  const named = w.ok("listTables", { status: undefined }).tables.find(({ name }) =>
    name === "free"
  );
  assert.deepEqual([...named!.envs], [["default_ttl", "7"]]);
});
