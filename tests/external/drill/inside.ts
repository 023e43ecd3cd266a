// The program of drill_test.ts, which runs as root in namespaces of its own. Its arguments are a directory and a checkout of
// the previous release. The procedures are the code blocks of the manual, with only the names of repositories, directories and the cluster replaced.

import assert from "node:assert/strict";
import { setUpMachines, SLOW, step } from "../../support/installed/machines.ts";
import { CODE_CACHE_FLAGS } from "../../support/program.ts";
import { blocksOf, ROOT } from "../../support/terminal.ts";
import { waitFor } from "../../support/wait.ts";
import { type Acknowledged, Application, USER } from "./application.ts";
import { checkFeed, checkKeys, checkRule, checkSubscription, createState } from "./inherited.ts";

const [dir, previous] = Deno.args as [string, string];
const UPGRADE = "docs/operate/upgrade.md";
const FIRST = ["db1", "db2", "db3"];
const DEPLOY = "docs/operate/deploy-systemd.md";
const RECOVERY = "docs/operate/disaster-recovery.md";
const LOADED_ROWS = 500;
const PARTS = ["deno.json", "deno.lock", "package.json", "roles", "src", "storage", "node_modules"];
const { sh, until, boot, destroy, useProgram } = await setUpMachines(dir, [...FIRST, "db4"]);

/** The code blocks of a section, for this cluster. The machine may be busy, so the shell gets a longer timeout. */
function manual(page: string, section: string): string[] {
  return blocksOf(page, section).map((block) =>
    block.replace(/-b (east|local)\b/g, "-b default").replaceAll("local/monday", "default/monday")
      .replaceAll(".onebox/backup", "backup").replaceAll("--cluster prod", "--cluster orders")
      .replaceAll("pegasus shell -e", "pegasus shell --timeout 60000 -e").trim()
  );
}

const shell = (commands: string) => sh(`pegasus shell --timeout 60000 -e "${commands}"`);
const isFullyReplicated = () =>
  until('pegasus shell --json -e "ls -d"', /^(?=[^]*"unhealthy":0)(?![^]*"unhealthy":[1-9])/);

/** Writes an executable that runs one shared copy of the sources. Packing one and unpacking it on each host would take minutes. */
async function writeExecutable(name: string, root: string): Promise<void> {
  const app = `/run/${name}`;
  const parts = PARTS.map((part) => `'${root}/${part}'`).join(" ");
  const run = `/run/deno run --quiet --no-prompt --cached-only -A ${app}/roles/main.ts`;
  // The copy has no built engine, without which a replica server would refuse to start.
  const env = `DENO_DIR=${app}/cache DENO_NO_UPDATE_CHECK=1 PEGASUS_ENGINE_ADDON=any`;
  const fast =
    `DENO_UNSTABLE_LAZY_DYNAMIC_IMPORTS=1 DENO_V8_FLAGS=\${DENO_V8_FLAGS:-${CODE_CACHE_FLAGS}}`;
  // The servers would otherwise all compile the sources at their first start.
  await sh(`mkdir ${app}; cp -a ${parts} ${app}
    [ -f /run/deno ] || install -m 755 '${Deno.execPath()}' /run/deno
    for role in meta replica; do env -i ${env} ${fast} ${run} $role --help; done
    chown -R 10001 ${app}`);
  Deno.writeTextFileSync(`${dir}/${name}`, `#!/bin/sh\n${env} ${fast} exec ${run} "$@"\n`);
}

/** Installs three new hosts. Returns the output of `init`. */
async function deploy(executable: string): Promise<string> {
  for (const name of FIRST) await boot(name);
  const output = await sh(
    `${manual(DEPLOY, "A cluster without ZooKeeper")[0]} --redis cache --executable ${executable}`,
  );
  const [block] = manual(DEPLOY, "A secure cluster on three machines");
  await Promise.all(block!.split("\n").filter((line) => line.startsWith("scp")).map(sh));
  await until('pegasus shell -e "nodes"', /3 alive/);
  return output;
}

async function setUp(): Promise<void> {
  const [, createCache] = /create the table: pegasus shell -e "(.*)"/.exec(
    await deploy("pegasus-previous"),
  )!;
  Deno.writeTextFileSync(`${dir}/password`, USER.password, { mode: 0o600 });
  await shell(
    `${createCache} -p 2; create users -p 8; create_user app --password_file password; ` +
      "grant app read,write users; grant app read,write cache",
  );
  await sh(manual("docs/operate/backup-restore.md", "Making a backup")[1]!);
}

/** Makes the servers archive their logs at once, which a look at a restore to the current time does. */
async function archiveNow(): Promise<void> {
  for (const table of ["users", "cache"]) {
    await shell(`restore_app ${table} -n unused --time now --exact --dry_run`);
  }
}

/** Returns a time at which a row had a value that only the previous release's log archive has. */
async function overwriteRow(): Promise<string> {
  await until('pegasus shell -e "ls_backup"', /nightly +done .*users/);
  await shell("set marker s earlier --table users");
  const time = new Date().toISOString();
  await archiveNow();
  await shell("set marker s later --table users");
  return time;
}

/** Checks that all servers run the sources of an executable. */
async function expectRunning(executable: string): Promise<void> {
  const commands = await sh(`for host in ${FIRST.join(" ")}; do ip netns pids $host; done |
    while read -r pid; do tr '\\0' ' ' < /proc/$pid/cmdline || true; done`);
  assert.deepEqual([...new Set(commands.match(/(?<=\/run\/)[\w-]+(?=\/roles)/g))], [executable]);
}

async function upgrade(): Promise<void> {
  useProgram(ROOT);
  const [keep, replace] = manual(UPGRADE, "Upgrading");
  await sh(`rm pegasus-previous\n${keep}`);
  // This stands for the executable that `init` would pack.
  await sh("cp --remove-destination pegasus-new pegasus-cluster/pegasus");
  await sh(replace!);
  await expectRunning("pegasus-new");
}

async function checkInherited(application: Application): Promise<void> {
  await checkSubscription(application);
  await checkRule(application, shell);
  await checkFeed(application);
}

async function rollBack(): Promise<void> {
  await sh(manual(UPGRADE, "Rollback")[0]!);
  await expectRunning("pegasus-previous");
}

async function bulkLoad(): Promise<void> {
  const rows = Array.from({ length: LOADED_ROWS }, (_, i) => {
    return `${JSON.stringify({ hash_key: "loaded", sort_key: `${i}`, value: "v" })}\n`;
  });
  Deno.writeTextFileSync(`${dir}/rows.jsonl`, rows.join(""));
  const [make, load] = manual("docs/develop/bulk-load.md", "Bulk load")[0]!.split("\n");
  await sh(`${make}\nchown -R 10001 backup/bulk`);
  await until('pegasus shell -e "use users; get_app_envs"', /backup\.archive/);
  // The table exists already, so that it has a log archive and the application's rows.
  const output = await sh(load!.replace("create users -p 8; ", ""));
  assert.match(output, /succeeded.*Point-in-time recovery has resumed/s);
}

async function scaleOut(): Promise<void> {
  const [init, install, nodes, balance] = manual("docs/operate/scaling.md", "Adding servers")[1]!
    .split("\n");
  await boot("db4");
  await sh(`${init}\n${install}`);
  await until(nodes!.split("#")[0]!, /db4:34801 +ALIVE/);
  await sh(balance!);
  assert.match(await shell("app users -d"), /db4:34801/);
}

/** The host has the embedded metadata store, so this loses both. */
async function loseMetaHost(application: Application): Promise<void> {
  const [replace, move, recover, restore] = manual(RECOVERY, "The meta host is lost");
  await destroy("db1");
  await sh(move!);
  await until('pegasus shell -e "cluster_info"', /(db[234]:34801.*){3}/);
  await sh(recover!);
  await waitFor(
    "the gateway refuses the lost user",
    async () => /^WRONGPASS/.test(await application.failedLogin()),
    { ...SLOW, intervalMs: 500 },
  );
  await sh(restore!);
  await application.verify();
  step("rebuilt the metadata");
  await boot("db1");
  await sh(replace!.split("\n")[0]!);
  await until('pegasus shell -e "nodes"', /4 alive/);
  await isFullyReplicated();
}

/** Returns the writes that must survive. They are in the log archive, but in no backup. */
async function loseCluster(application: Application): Promise<Acknowledged> {
  await until('pegasus shell -e "ls_backup --all"', /^(?![^]*running)[^]* done /);
  const archived = await application.verify();
  await archiveNow();
  for (const name of ["db2", "db1", "db3", "db4"]) await destroy(name);
  await application.stop();
  return archived;
}

async function recoverCluster(): Promise<void> {
  const [verify, metadata, restore, enable] = manual(RECOVERY, "The whole cluster is lost");
  await sh(
    `sed 's,/mnt/pegasus-backup,${dir}/backup,' pegasus-cluster/stores.toml > stores.toml
    mv pegasus-cluster lost`,
  );
  assert.match(await sh(verify!), /is intact/);
  await deploy("pegasus-new");
  await sh("rm backup/orders/store.json");
  await sh(metadata!);
  // An application creates its table, and the restored policy backs that up before the operator continues.
  await shell("create users -p 1; set h s placeholder --table users");
  await until('pegasus shell -e "ls_backup"', /nightly +done +\w+ +users /);
  assert.match(await sh(restore!), /Restoring .* of the lost cluster "orders" as of 20/);
  await sh(enable!);
}

await writeExecutable("pegasus-previous", previous);
await writeExecutable("pegasus-new", ROOT);
useProgram(previous);
await setUp();
const application = new Application(
  dir,
  (await import(`${previous}/src/client/mod.ts`)).openCluster,
);
await createState(application, shell);
const beforeUpgrade = await overwriteRow();
application.startWriting();
await application.verify();
step("installed");
for (
  const procedure of [upgrade, checkInherited, rollBack, upgrade, bulkLoad, scaleOut, loseMetaHost]
) {
  await procedure(application);
  await application.verify();
  if (procedure === rollBack) await checkKeys(application);
  step(procedure.name);
}
const archived = await loseCluster(application);
step("lost all hosts");
await recoverCluster();
const successor = new Application(dir);
await successor.expect(archived);
assert.equal(await successor.cluster.table("users").sortKeyCount("loaded"), LOADED_ROWS);
await checkKeys(successor);
await shell(
  `restore_app users -n past --lost_cluster --time ${beforeUpgrade} --exact --partition_count 1`,
);
assert.match(await shell("get marker s --table past"), /"earlier"/);
successor.startWriting();
await successor.verify();
step(`restored ${archived.native.length} native and ${archived.redis.length} Redis writes`);
Deno.exit(0);
