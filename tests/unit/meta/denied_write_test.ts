// Stories of MetaCore: its store takes no more, for want of room or rights. No reign ends over that.

import assert from "node:assert/strict";
import type { MetaBody, MetaRequestName } from "../../../src/meta/state/io.ts";
import { Err, World } from "./world.ts";
import { assertNames } from "../../support/errors.ts";

const REASON = "the quota is exceeded";

const creation = (name: string): MetaBody<"createTable"> => ({
  name,
  partitionCount: 4,
  maxReplicaCount: 3,
  envs: new Map(),
  successIfExists: false,
});

function deny(w: World): void {
  const { write } = w.held.shift()!;
  w.event({ kind: "stored", write, result: { kind: "denied", reason: REASON } });
}

/** The request fails with the store's reason, and is done as soon as the store takes it. */
function failsOnce<N extends MetaRequestName>(w: World, name: N, body: MetaBody<N>): void {
  w.holdStore = true;
  const token = w.send(name, body);
  deny(w);
  const answer = w.answer(token)!;
  assert.equal(answer.error, Err.STORE_FAILED, name);
  assertNames(answer.detail, "the quota is exceeded");
  w.holdStore = false;
  w.ok(name, body);
  assert.equal(w.abdicated, undefined);
}

Deno.test("A command that meta's store refuses fails with the reason, and can be repeated", () => {
  const w = new World(4);
  failsOnce(w, "createTable", creation("a"));
  failsOnce(w, "updateTableEnvs", {
    table: "a",
    action: "set",
    set: new Map([["default_ttl", "5"]]),
    keys: [],
  });
  failsOnce(w, "renameTable", { oldName: "a", newName: "b" });
  failsOnce(w, "blackList", { node: "n9:1", action: "add" });
  failsOnce(w, "drain", { node: "n4:1", drained: true });
  failsOnce(w, "dropTable", { name: "b", reserveSeconds: 0, successIfNotExists: false });
  assert.deepEqual(w.ok("listTables", { status: undefined }).tables.map(({ name }) => name), ["b"]);
});

Deno.test("A table whose creation has begun is finished later, and who waits for it hears why", () => {
  const w = new World(3, { storeBatch: 2 });
  w.holdStore = true;
  const token = w.send("createTable", creation("t"));
  w.release();
  deny(w);
  assert.match(w.answer(token)!.detail, /"t" will be complete as soon as .* the quota is exceeded/);
  w.run(2000);
  w.readBack();
  w.holdStore = false;
  w.release();
  assert.equal(w.ok("listTables", { status: undefined }).tables[0]!.status, "available");
});

Deno.test("A change of members that meta's store refuses is written when it takes it again", () => {
  const w = new World(4);
  const id = w.table("temp", 1);
  const { ballot, primary } = w.stored(id);
  w.holdStore = true;
  w.node(primary).up = false;
  for (let i = 0; i < 100 && w.held.length === 0; i++) w.run(200);
  deny(w);
  assert.equal(w.held.length, 0, "not at once");
  w.run(2000);
  w.readBack();
  assert.equal(w.held.length, 1);
  w.holdStore = false;
  w.release();
  assert.ok(w.stored(id).ballot > ballot);
  assert.notEqual(w.stored(id).primary, primary);
  assert.equal(w.abdicated, undefined);
});
