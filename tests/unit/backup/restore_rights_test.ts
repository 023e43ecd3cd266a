// Rights of restored tables: closed while they are made, and without the rights that were revoked since the backup.

import assert from "node:assert/strict";
import {
  accessText,
  finalEnvs,
  formerEnvs,
  unfinishedEnvs,
} from "../../../src/backup/restore_rights.ts";
import { mayUse, Rank, Right, tableRights } from "../../../src/schema/access.ts";
import type { BackupTable } from "../../../src/schema/backup_records.ts";

const READ = "replica_access_controller.read_users";
const WRITE = "replica_access_controller.write_users";

function backupOf(envs: Record<string, string>, grants: BackupTable["grants"] = []): BackupTable {
  const numbers = { id: 3, partitionCount: 4, maxReplicaCount: 3, createdAt: 100 };
  return { ...numbers, name: "orders", envs, grants, parts: [] };
}
const users = new Map([["ada", 5], ["bob", 6], ["eve", 9]]);
const madeAt = (user: string) => users.get(user);
const ADA = { user: "ada", createdAt: 5 };
const BOB = { user: "bob", createdAt: 6 };

Deno.test("An unfinished table is closed to every user, whatever the table was, and has its slots", () => {
  for (const envs of [{}, { [READ]: "ada" }, { "redis.slots": "true", default_ttl: "5" }]) {
    const made = unfinishedEnvs(backupOf(envs, [ADA]));
    const ada = { name: "ada", rank: Rank.USER };
    assert(
      !mayUse(tableRights(made), ada, Right.READ) && !mayUse(tableRights(made), ada, Right.WRITE),
    );
    assert(mayUse(tableRights(made), { name: "", rank: Rank.SERVER }, Right.WRITE));
    assert.equal(made.get("redis.slots"), (envs as Record<string, string>)["redis.slots"]);
    assert.equal(made.get("default_ttl"), undefined, "nothing changes the rows on their way");
  }
});

Deno.test("A table that takes the place of another one has its rights and its archive, the rest is of then", () => {
  const then = backupOf({ default_ttl: "5", "backup.archive": "old", [WRITE]: "bob" }, [BOB]);
  const closed = new Map([[READ, "ada"], ["default_ttl", "9"]]);
  assert.deepEqual([...finalEnvs(then, madeAt, { replaced: closed })], [["default_ttl", "5"], [
    READ,
    "ada",
  ]]);
  const open = new Map([["backup.archive", "here"]]);
  const opened = finalEnvs(then, madeAt, { replaced: open });
  assert.deepEqual([...opened].sort(), [["backup.archive", "here"], ["default_ttl", "5"]]);
  assert.deepEqual([...formerEnvs(new Map([...open, ["default_ttl", "9"]]))], [[
    "default_ttl",
    "9",
  ]]);
  // A table of its own: the rights of then, and no archive that would never end.
  assert.deepEqual([...finalEnvs(then, madeAt)].sort(), [["default_ttl", "5"], [WRITE, "bob"]]);
});

Deno.test("The answer names who gets in, what the table has taken away since, and who is another user", () => {
  const tell = (then: BackupTable, now?: Record<string, string>) => {
    const sources = now ? [new Map(Object.entries(now))] : [];
    return accessText({ envs: finalEnvs(then, madeAt, { sources }), then, madeAt });
  };
  assert.equal(tell(backupOf({}), { [READ]: "ada" }), "administrators may use it");
  assert.equal(
    tell(backupOf({ [READ]: "ada,bob" }, [ADA, BOB]), { [READ]: "ada" }),
    "ada (read), administrators may use it; bob had more permissions at that time",
  );
  assert.equal(
    tell(backupOf({ [READ]: "ada,eve" }, [ADA, { user: "eve", createdAt: 8 }]), { [READ]: "ada" }),
    "ada (read), administrators may use it; eve had permissions at that time, but has since been " +
      "dropped or recreated",
  );
});

const ALLOWED = "replica_access_controller.allowed_users";
const ADMIN = "replica_access_controller.admin_users";
const envsOf = (envs) => new Map(Object.entries(envs));

Deno.test("A table under another name has only the rights that both the backup and its sources grant", () => {
  const then = backupOf({ [ALLOWED]: "ada", [ADMIN]: "bob", "redis.shared_with": "a,b" }, [
    ADA,
    BOB,
  ]);
  const restored = (...sources) =>
    Object.fromEntries(finalEnvs(then, madeAt, { sources: sources.map(envsOf) }));
  assert.deepEqual(restored(then.envs), then.envs);
  assert.deepEqual(
    restored({ [READ]: "ada,bob,eve", [WRITE]: "bob", "redis.shared_with": "b,c" }),
    {
      [READ]: "ada,bob",
      [WRITE]: "bob",
      "redis.shared_with": "b",
    },
  );
  assert.deepEqual(restored(then.envs, { [WRITE]: "ada" }), { [WRITE]: "ada" });
  assert.deepEqual(restored({}), { [ALLOWED]: "-" });
});

Deno.test("After the loss of a cluster, a table that was never granted takes no rights from the backup", () => {
  const then = backupOf({ [READ]: "ada" }, [ADA]);
  const mayRead = (present) =>
    [{ replaced: envsOf(present) }, { sources: [envsOf(present)] }].map((tables) =>
      tableRights(finalEnvs(then, madeAt, { ...tables, isForeign: true })).has("ada")
    );
  assert.deepEqual(mayRead({}), [true, true]);
  assert.deepEqual(mayRead({ [READ]: "-" }), [false, false]);
});
