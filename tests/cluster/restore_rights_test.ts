// A closed table of a secured cluster is restored in its own place: rights and names meanwhile and afterwards.

import assert from "node:assert/strict";
import { Err } from "../../src/base/errors.ts";
import { type Cluster, openCluster, type StoreError } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { makeStore, restore } from "../support/backup_store.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";

const SECRET = "3b0d2f7e11c84a95a6de";
const PASSWORD = "correct horse";
const WAIT_MS = 120_000;

async function codeOf(operation: () => Promise<unknown>): Promise<number> {
  return await operation().then(() => Err.OK as number, (error: StoreError) => error.code);
}

async function becomes(expected: number, operation: () => Promise<unknown>): Promise<void> {
  let last = -1;
  const isSo = async () => (last = await codeOf(operation)) === expected;
  await waitFor(() => `expected error ${expected}, the last one is ${last}`, isSo, {
    timeoutMs: WAIT_MS,
  });
}

/** The next leader of meta reserves the name, too. */
async function keepsName(cluster: TestCluster, root: Cluster): Promise<void> {
  const { restore: id } = await root.admin.restores.start({
    store: "here",
    table: "t",
    target: "late",
  });
  const isBegun = async () =>
    (await root.admin.listTables()).tables.some(({ name }) => name === `late__restoring_${id}`);
  await waitFor(isBegun, { timeoutMs: WAIT_MS });
  await cluster.kill("m1");
  await cluster.start("m1");
  const making = await root.admin.createTable("late").then(() => "made", String);
  assertNames(making, "INVALID_STATE", '"late"');
  await root.admin.restores.cancel(id);
  await becomes(Err.OK, () => root.admin.createTable("late"));
}

/** A restore goes on after the answer, and keeps to the rights of who began it. */
async function endsWithItsUser(root: Cluster, open: Open): Promise<void> {
  const { users, restores } = root.admin;
  await users.create("boss", { password: PASSWORD, admin: true });
  await using boss = open("boss", PASSWORD);
  await becomes(Err.OK, () => boss.admin.users.list());
  const { restore } = await boss.admin.restores.start({
    store: "here",
    table: "t",
    target: "theirs",
  });
  await users.drop("boss");
  const infoOf = async () => (await restores.status(restore))!.info;
  await waitFor(async () => (await infoOf()).state !== "working", { timeoutMs: WAIT_MS });
  const { state, detail } = await infoOf();
  assert.deepEqual([state, detail], ["cancelled", 'User "boss", who started it, was dropped']);
  assert((await root.admin.listTables()).tables.every(({ name }) => name !== "theirs"));
}

type Open = (user: string, password: string) => Cluster;

async function story(cluster: TestCluster): Promise<void> {
  const open: Open = (user: string, password: string) =>
    openCluster({ meta: cluster.metas, timeoutMs: 20_000, auth: { user, password } });
  await using root = open(CLUSTER_USER, SECRET);
  const { users, backups } = root.admin;
  await root.admin.createTable("t", { partitionCount: 12 });
  for (const name of ["ada", "bob"]) await users.create(name, { password: PASSWORD });
  await users.grant("ada", ["read", "write"], "t");
  await users.grant("bob", ["read", "write"], "t");
  // Random bytes: they take their time at the rate that the settings allow.
  await root.table("t").batchSet(Array.from({ length: 600 }, (_, i) => {
    return { hashKey: `h${i}`, sortKey: "s", value: crypto.getRandomValues(new Uint8Array(5000)) };
  }));
  const backup = await backups.start({ store: "here", tables: ["t"] });
  const isMade = async () => (await backups.status(backup)).info.state === "done";
  await waitFor(isMade, { timeoutMs: WAIT_MS });
  await using ada = open("ada", PASSWORD);
  await using bob = open("bob", PASSWORD);
  await becomes(Err.OK, () => bob.table("t").get("h1", "s"));
  await users.revoke("bob", ["read", "write"], "t");
  await becomes(Err.ACL_DENY, () => bob.table("t").get("h1", "s"));

  const begun = await root.admin.restores.start({ store: "here", table: "t", replace: true });
  const hidden = `t__restoring_${begun.restore}`;
  const isThere = async () =>
    (await root.admin.listTables()).tables.some(({ name }) => name === hidden);
  await waitFor(isThere, { timeoutMs: WAIT_MS });
  for (const user of [ada, bob]) {
    assert.equal(await codeOf(() => user.table(hidden).get("h1", "s")), Err.ACL_DENY);
    assert.equal(await codeOf(() => user.table(hidden).set("planted", "s", "v")), Err.ACL_DENY);
  }
  const held = [
    () => root.admin.renameTable("t", "elsewhere"),
    () => root.admin.dropTable("t"),
    () => root.admin.renameTable(hidden, "mine"),
    () => users.grant("bob", ["read"], hidden),
    () => root.admin.restores.start({ store: "here", table: "t", replace: true }),
  ];
  for (const operation of held) {
    const error = await operation().then(() => undefined, (error: StoreError) => error);
    assertNames(error?.message ?? "", `cancel_restore ${begun.restore}`);
  }
  const infoOf = async () => (await root.admin.restores.status(begun.restore))!.info;
  assert.equal((await infoOf()).state, "working", "all that was asked while it ran");
  await waitFor(async () => (await infoOf()).state !== "working", { timeoutMs: WAIT_MS });
  const { state, detail, access, former } = await infoOf();
  assert.deepEqual([state, detail], ["done", ""]);
  assert.match(access, /^ada \(read, write\), administrators may use it/);
  await becomes(Err.OK, () => ada.table("t").get("h1", "s"));
  await becomes(Err.ACL_DENY, () => bob.table("t").get("h1", "s"));
  assert.equal(await codeOf(() => bob.table(former).get("h1", "s")), Err.ACL_DENY);
  assert.equal(await root.table("t").get("planted", "s"), undefined);

  // The original is a table of its own now; a copy beside it does not undo the revocation.
  const copy = await restore(root, { table: "t", target: "copy" });
  assert.match(copy.access, /^ada \(read, write\), administrators may use it; bob had more/);
  await becomes(Err.OK, () => ada.table("copy").get("h1", "s"));
  assert.equal(await codeOf(() => bob.table("copy").get("h1", "s")), Err.ACL_DENY);

  await endsWithItsUser(root, open);
  await keepsName(cluster, root);
}

Deno.test("A closed table is closed while it is restored, and keeps its rights and its name", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "restore-rights-" });
  const store = makeStore();
  const secret = `${dir}/secret`;
  Deno.writeTextFileSync(secret, `${SECRET}\n`, { mode: 0o600 });
  const settings = {
    ...store.settings,
    "auth": "required",
    "cluster-secret-file": secret,
    "backup-bytes-per-second": "64KiB",
  };
  const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);
  try {
    await withCluster({ settings, dial }, story);
  } finally {
    Deno.removeSync(dir, { recursive: true });
    Deno.removeSync(store.dir, { recursive: true });
  }
});
