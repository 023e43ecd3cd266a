// The cluster metadata comes back from a repository: after the loss of the metadata store, and in a new cluster.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { Err, openCluster } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { tableDups } from "../../src/schema/dup_records.ts";
import { ChangeDups, Clusters } from "../../src/schema/messages/regions_rpc.ts";
import { makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { reserveAddress } from "../support/ports.ts";
import { MAIN } from "../support/program.ts";
import { waitFor } from "../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";
const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);

function open(
  { metas },
  user = CLUSTER_USER,
  password = user === CLUSTER_USER ? SECRET : PASSWORD,
) {
  return openCluster({ meta: metas, timeoutMs: 60_000, auth: { user, password } });
}

const tableOf = async (admin) => (await admin.listTables()).tables.find(({ name }) => name === "t");

/** Links the table to a peer that is unreachable. */
async function link(cluster, admin) {
  const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" }, dial });
  const call = (kind, request) => rpc.call(cluster.metas[0], kind, request, 60_000);
  await call(Clusters, { add: { name: "west", id: 1, metas: [], self: true } });
  await call(Clusters, { add: { name: "east", id: 2, metas: [reserveAddress()], self: false } });
  const set = new Map([
    ["dup.role", JSON.stringify({ term: 1, self: 1, masters: [1] })],
    ["dup.1", JSON.stringify({ cluster: 2, table: "t", state: "running" })],
  ]);
  await call(ChangeDups, {
    table: "t",
    revision: (await tableOf(admin)).revision,
    set,
    remove: [],
  });
  await rpc.close();
}

/** A repository that outlives the clusters. */
function setUp(isSecured = true) {
  const { dir, settings: stores } = makeStore();
  Deno.writeTextFileSync(`${dir}/secret`, SECRET, { mode: 0o600 });
  const settings = isSecured
    ? { ...stores, "auth": "required", "cluster-secret-file": `${dir}/secret` }
    : stores;
  const objects = `${dir}/objects/test/metadata`;
  const newest = () =>
    `${objects}/${[...Deno.readDirSync(objects)].map(({ name }) => name).sort().at(-1)}`;
  const shell = async ({ metas }, command, expected = 0) => {
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", MAIN, "shell", "--timeout", "60000", "--yes", "-e", command],
      env: {
        PEGASUS_META: metas[0],
        ...isSecured && { PEGASUS_CLUSTER_SECRET_FILE: `${dir}/secret` },
      },
    }).output();
    assert.equal(code, expected, fromUtf8(stdout) + fromUtf8(stderr));
    return fromUtf8(stdout);
  };
  return { dir, settings, newest, shell };
}

async function checkAccess(cluster) {
  await using app = open(cluster, "app");
  assert.equal(fromUtf8(await app.table("t").get("h", "s")), "v");
  await assert.rejects(app.table("t").set("h", "s", "w"), { code: Err.ACL_DENY });
  await assert.rejects(app.admin.restores.metadata({ store: "here", dryRun: true }), {
    code: Err.ACL_DENY,
  });
  await using gone = open(cluster, "gone");
  await assert.rejects(gone.admin.listTables(), { code: Err.UNAUTHENTICATED });
}

const warningOf = async (admin) => (await admin.clusterInfo()).details.get("warning") ?? "";

/** Deletes the metadata store and recovers the tables. Returns the last backup of that store. */
async function recoverStore(cluster, admin, newest) {
  await cluster.kill("m1");
  const last = newest();
  Deno.removeSync(`${cluster.dir}/m1/data`, { recursive: true });
  await cluster.start("m1");
  await waitFor("the server is seen", async () => (await warningOf(admin)).includes("127.0.0.1"));
  assert.equal((await admin.recover()).state, "done");
  await waitFor(
    "the warning",
    async () => /backups have stopped.*restore_metadata/.test(await warningOf(admin)),
  );
  return last;
}

async function loseStore(cluster, { newest, shell }) {
  await cluster.createTable("t", 1, 1);
  await using root = open(cluster);
  const { admin } = root;
  for (const name of ["app", "gone"]) await admin.users.create(name, { password: PASSWORD });
  await admin.remoteCommand(cluster.metas[0], "store-setting", [
    "replica",
    "log-level",
    "warn",
  ]);
  await link(cluster, admin);
  await shell(
    cluster,
    "use t; set h s v; create_role staff; grant_role staff app; grant_role store:here app; " +
      "grant role:staff read t; add_backup_policy -p nightly -b here -a t -c 3; backup_app t; drop_user gone",
  );
  await waitFor(
    "the change is backed up",
    () => !Deno.readTextFileSync(newest()).includes("gone"),
  );
  assert.equal(Deno.statSync(newest()).mode & 0o077, 0);

  const last = await recoverStore(cluster, admin, newest);
  await admin.restores.metadata({ store: "here", dryRun: true });
  assert.deepEqual([await admin.users.list(), newest()], [[], last]);

  const report = await shell(cluster, "restore_metadata");
  assert.match(report, /s old\n.*"start_dup t 1".*8 restored, 0 kept, 0 skipped/s);
  await checkAccess(cluster);
  assert.equal(tableDups((await tableOf(admin)).envs).dups.get(1).state, "paused");
  const [{ policy, retentionPaused }] = await admin.backups.policies();
  assert.deepEqual([policy.tables, policy.keepCount, policy.enabled, retentionPaused], [
    ["t"],
    3,
    true,
    true,
  ]);
  assert.match(
    await admin.remoteCommand(cluster.metas[0], "stored-config", []),
    /"log-level":"warn"/,
  );
  await waitFor("backups resume", async () => await warningOf(admin) === "" && newest() !== last);
}

async function rebuild(cluster, { dir, newest, shell }) {
  await using root = open(cluster);
  const { restores, backups } = root.admin;
  const last = newest();
  const report = await shell(cluster, "restore_metadata", 1);
  assert.match(report, /skipped +policy nightly: Another cluster.*skipped +link t to east/s);
  assert.equal(newest(), last, "a rehearsal writes nothing");
  Deno.removeSync(`${dir}/objects/test/store.json`);
  const { items } = await restores.metadata({ store: "here" });
  assert.deepEqual(
    items.filter(({ result }) => result === "restored").map(({ name }) => name),
    ["nightly"],
  );
  assert.equal((await restore(root, { table: "t" })).state, "done");
  await root.admin.remoteCommand(cluster.addressOf("r1"), "sync-access", []);
  await checkAccess(cluster);
  await waitFor(
    "the policy adopts the table",
    async () => (await backups.policies())[0].unsaved.includes("t"),
  );

  await shell(cluster, "backup_metadata");
  Deno.writeTextFileSync(newest(), "garbage");
  const { message } = await restores.metadata({ store: "here" }).catch((error) => error);
  const [, fallback] = /is corrupt.*"(restore_metadata --time .*)"/.exec(message);
  const untilMs = Date.parse(fallback.split(" ").at(-1));
  assert((await restores.metadata({ store: "here", untilMs })).at <= untilMs);
}

Deno.test("one command restores the metadata after the loss of its store, and in a new cluster", async () => {
  const setup = setUp();
  const { dir, settings } = setup;
  for (const story of [loseStore, rebuild]) {
    await withCluster({ replicas: 1, settings, dial }, (cluster) => story(cluster, setup));
  }
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("the metadata is restored from an encrypted repository, and resumes on request", async () => {
  const { dir, settings, newest, shell } = setUp();
  Deno.writeTextFileSync(`${dir}/key`, "5a".repeat(32), { mode: 0o600 });
  Deno.writeTextFileSync(`${dir}/stores.toml`, `key-file = "${dir}/key"\n`, { append: true });
  await withCluster({ replicas: 1, settings, dial }, async (cluster) => {
    await cluster.createTable("t", 1, 1);
    await using root = open(cluster);
    const { admin } = root;
    await admin.users.create("app", { password: PASSWORD });
    await link(cluster, admin);
    await shell(
      cluster,
      "use t; set h s v; grant app read t; add_backup_policy -p nightly -b here -a t -c 3; backup_metadata",
    );
    const last = await recoverStore(cluster, admin, newest);
    assert.doesNotMatch(Deno.readTextFileSync(last), /nightly/);

    const report = await shell(cluster, "restore_metadata --resume_retention --resume_replication");
    assert.match(report, /restored +policy nightly\n.*restored +link t to east\n/s);
    await checkAccess(cluster);
    assert.equal(tableDups((await tableOf(admin)).envs).dups.get(1).state, "running");
    assert.equal((await admin.backups.policies())[0].retentionPaused, false);

    await waitFor("backups resume", async () => await warningOf(admin) === "");
    Deno.removeSync(`${dir}/key`);
    await admin.users.create("late", { password: PASSWORD });
    await waitFor("the warning", async () => /not being backed up/.test(await warningOf(admin)));
  });
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("the commands that a restore prints bring replicated tables back from their peer", async () => {
  const { dir, settings, shell } = setUp(false);
  const tables = ["led", "followed", "both"];
  const forEach = (command) => tables.map(command).join("; ");
  await withCluster({ replicas: 1 }, async (east) => {
    await withCluster(
      { replicas: 1, settings },
      (west) =>
        shell(
          west,
          `add_cluster west 1 --self; add_cluster east 2 -m ${east.metas}
        ${forEach((t) => `create ${t} -p 1 -r 1`)}; backup_app '*'
        ${forEach((t) => `use ${t}; set h s newer`)}
        add_dup led east -a copy -w; add_dup followed east -w; add_dup both east --peer -w
        switch_dup followed east; backup_metadata`,
        ),
    );
    await withCluster({ replicas: 1, settings }, async (west) => {
      const report = await shell(west, "restore_metadata", 1);
      await shell(west, `restore_app -a '*'; ${forEach((t) => `rename ${t} old_${t}`)}`);
      const commands = [...report.matchAll(/run there "(.*?)"/g)].map(([, line]) => `${line} -w`);
      await shell(east, `add_cluster west 1 -m ${west.metas}; ${commands.join("; ")}`);
      const rows = await shell(west, `${forEach((t) => `use ${t}; get h s`)}; set h s writable`);
      assert.equal(rows.match(/newer/g).length, tables.length);
    });
  });
  Deno.removeSync(dir, { recursive: true });
});
