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
  assert.deepEqual([...finalEnvs(then, madeAt, closed)], [["default_ttl", "5"], [READ, "ada"]]);
  const open = new Map([["backup.archive", "here"]]);
  const opened = finalEnvs(then, madeAt, open);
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
    const source = now && { name: "orders", envs: new Map(Object.entries(now)) };
    return accessText({ envs: finalEnvs(then, madeAt), then, madeAt, source });
  };
  assert.equal(tell(backupOf({})), "every user may read and write it");
  assert.equal(
    tell(backupOf({}), { [READ]: "ada" }),
    'every user may read and write it; access to table "orders" is now restricted',
  );
  assert.equal(
    tell(backupOf({ [READ]: "ada,bob" }, [ADA, BOB]), { [READ]: "ada" }),
    'ada (read), bob (read), administrators may use it; table "orders" now grants fewer ' +
      "permissions to bob",
  );
  assert.equal(
    tell(backupOf({ [READ]: "ada,eve" }, [ADA, { user: "eve", createdAt: 8 }]), { [READ]: "ada" }),
    "ada (read), administrators may use it; eve had permissions at that time, but has since been " +
      "dropped or recreated",
  );
});
