// Whose backups a restore uses when a repository has those of a lost cluster and of its replacement.

import assert from "node:assert/strict";
import {
  chooseCluster,
  lastTables,
  lostTablesOf,
  sharedChoice,
} from "../../../src/backup/lost_cluster.ts";
import type { ShelfEntry } from "../../../src/backup/restore_plan.ts";

/** @param tables Such as "orders:1", with a trailing "-" if the table is empty */
function backup(
  at: number,
  identity: string | undefined,
  tables: string,
  more: Partial<ShelfEntry> = {},
): ShelfEntry {
  return {
    object: `backups/${at}.1`,
    backup: at,
    cutAt: at,
    identity,
    policy: "nightly",
    tables: tables.split(" ").map((text) => {
      const [name, id] = text.split(":") as [string, string];
      const createdAt = ["new", "abandoned", "second"].indexOf(identity) + 2;
      return { name, id: parseInt(id), createdAt, lastUs: 0, isEmpty: id.endsWith("-") };
    }),
    ...more,
  };
}

const LOST = backup(10, "old", "orders:1 users:2");
const RECOVERING = { isRecovering: true };

/** The IDs of the chosen lost cluster's backups, "own", or the refusal. */
function choose(shelf: ShelfEntry[], wish = {}, self = {}): number[] | string {
  const chosen = chooseCluster(
    shelf,
    { identities: ["new"], tables: [], isRecovering: false, ...self },
    { table: "", untilMs: 0, exact: false, lostCluster: false, ...wish },
  );
  return typeof chosen === "object" ? chosen.backups.map((one) => one.backup) : chosen ?? "own";
}

Deno.test("backups that a replacement makes before its restore never hide the lost cluster", () => {
  for (const wish of [{}, { table: "orders" }]) {
    assert.deepEqual(choose([LOST], wish), [10]);
    assert.deepEqual(choose([LOST, backup(20, "new", "orders:1-")], wish), [10]);
    const written = backup(20, "new", "orders:1", RECOVERING);
    assert.deepEqual(choose([LOST, written], { ...wish, untilMs: 30 }), [10]);
    const manual = backup(20, "new", "orders:1", { policy: "" });
    assert.deepEqual(choose([LOST, manual], wish, RECOVERING), [10]);
    assert.equal(choose([LOST, manual], wish), "own");
    assert.deepEqual(choose([LOST, manual], { ...wish, lostCluster: true }), [10]);
  }
});

Deno.test("an abandoned replacement does not hide the lost cluster either", () => {
  const shelf = [LOST, backup(20, "abandoned", "orders:1", RECOVERING)];
  assert.deepEqual(choose(shelf), [10]);
  assert.deepEqual(choose(shelf, { lostCluster: true }), [10]);
  assert.deepEqual(choose([LOST, backup(20, "second", "orders:103", RECOVERING)]), [20]);
});

Deno.test("restored tables use their own backups, and a partial recovery needs a choice", () => {
  const partial = [LOST, backup(20, "new", "orders:103 users:1", RECOVERING)];
  assert.equal(choose(partial, { table: "orders" }, RECOVERING), "own");
  assert.deepEqual(choose(partial, { table: "users" }, RECOVERING), [10]);
  assert.match(String(choose(partial, {}, RECOVERING)), /lack users.*--lost_cluster/);
  const complete = [...partial, backup(30, "new", "orders:103 users:104", RECOVERING)];
  assert.equal(choose(complete, {}, RECOVERING), "own");
});

Deno.test("a cluster in regular use keeps its backups after the loss of its metadata store", () => {
  const shelf = [LOST, backup(20, "new", "orders:1"), backup(30, "new", "orders:1", RECOVERING)];
  assert.equal(choose(shelf, {}, RECOVERING), "own");
  assert.match(String(choose(shelf.slice(1), { lostCluster: true })), /no backup of an earlier/);
});

Deno.test("backups without an identity are recognized by their tables", () => {
  const shelf = [backup(10, undefined, "orders:1")];
  assert.equal(choose(shelf, {}, { tables: [{ id: 1, createdAt: 1 }] }), "own");
  assert.deepEqual(choose(shelf, {}, { tables: [{ id: 1, createdAt: 2 }] }), [10]);
});

Deno.test("a lost cluster's tables are those of all its policies and manual backups", () => {
  const backups = [
    backup(10, "old", "orders:1 dropped:2 before:3"),
    backup(20, "old", "logs:4", { policy: "hourly" }),
    backup(30, "old", "orders:1 after:3"),
    backup(40, "old", "scratch:5", { policy: "" }),
  ];
  assert.deepEqual(lastTables(backups, 0).sort(), ["after", "logs", "orders", "scratch"]);
  assert.deepEqual(lastTables(backups, 15).sort(), ["before", "dropped", "orders"]);
});

Deno.test("a restore of all tables to a time gives each of them that time", () => {
  const found = { backup: 7, at: 7, lostCluster: false };
  assert.deepEqual(sharedChoice({}, found), { backup: 7 });
  assert.deepEqual(sharedChoice({ untilMs: 9 }, found), { untilMs: 9, backup: 0 });
  assert.deepEqual(sharedChoice({ exact: true }, found), { untilMs: 7, backup: 0 });
});

Deno.test("an upgrade, a rollback or a rebuilt metadata store does not divide a lost cluster", () => {
  const manual = { policy: "" };
  const before = backup(10, undefined, "orders:1 users:2");
  for (const table of ["", "orders", "users"]) {
    for (const tables of ["users:2", "added:3"]) {
      const upgraded = [before, backup(20, "old", tables, manual)];
      assert.deepEqual(choose(upgraded, { table }), [10, 20]);
      assert.deepEqual(choose([...upgraded, backup(30, undefined, "late:4")], { table }), [
        10,
        20,
        30,
      ]);
    }
    assert.deepEqual(choose([LOST, backup(20, "rebuilt", "users:2", manual)], { table }), [10, 20]);
  }
});

Deno.test("a replacement does not continue the backups of an earlier build", () => {
  const before = backup(10, undefined, "orders:1 users:2");
  assert.deepEqual(choose([before, backup(20, "abandoned", "orders:1-")]), [10]);
  assert.deepEqual(choose([before, backup(20, "abandoned", "orders:3", RECOVERING)]), [10]);
  assert.deepEqual(choose([before, backup(20, "new", "orders:3-")]), [10]);
});

Deno.test("the last restore point reveals tables that a policy's last backup lacks", () => {
  const backups = [LOST, backup(20, "old", "orders:1")];
  const { tables } = backup(30, "old", "orders:1 users:2 fresh:3");
  assert.deepEqual(lostTablesOf(backups, 0, { at: 30, tables }), {
    restorable: ["orders", "users"],
    missing: ["fresh"],
  });
  const foreign = { at: 30, tables: backup(30, "new", "other:1").tables };
  for (const point of [undefined, { at: 15, tables }, foreign]) {
    assert.deepEqual(lostTablesOf(backups, 0, point), { restorable: ["orders"], missing: [] });
  }
});
