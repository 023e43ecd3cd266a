// Makes the data archive of a release: deno run -A tests/cluster/archives/make.ts COMMIT
// The release's own servers, shell, gateway and client library write everything, and the servers are then killed.
// docs/internals/testing.md, "Data archives".

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, statSync } from "node:fs";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { run } from "../../support/previous_version.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { ArchivedCluster, pack, PASSWORD, REPOSITORY, SECRET } from "./archived_cluster.ts";
import { RawWriter } from "./raw_writes.ts";
import { writeRedisKeys } from "./redis_keys.ts";
import { Release } from "./release.ts";

/** The Unix time in seconds at which rows with a TTL expire. */
const EXPIRY = Date.UTC(2090, 0) / 1000;

const release = await Release.checkOut(Deno.args[0] ?? assert.fail("Name the release's commit"));
if (release.has("builtEngine") && Deno.env.get("PEGASUS_ENGINE_ADDON") !== "published") {
  await run(release.dir, "engine");
}
const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-archive-" }));
console.log(`The servers' logs are in ${dir} until the archive is complete`);
Deno.mkdirSync(`${dir}/repository`);
Deno.writeTextFileSync(`${dir}/repository/pegasus-store`, "");
await using cluster = new ArchivedCluster(
  release.name,
  dir,
  release.has("backups")
    ? { "backup-stores": `${dir}/stores.toml`, "archive-interval": "500ms" }
    : {},
);
const { meta, replicas } = cluster;
// Without the sweeper, expired rows and the members of deleted Redis keys stay on disk.
await cluster.start(release.dir, ["--sweep-rows-per-second=0"]);
const shell = (...commands: string[]) => cluster.shell(release.dir, ...commands);
const { openCluster } = await import(`${release.dir}/src/client/mod.ts`);
const open = (user: string, password: string) =>
  openCluster({ meta: [meta.address], timeoutMs: 60_000, auth: { user, password } });
const client = open(await release.exported("CLUSTER_USER"), SECRET);
const { admin } = client;
const raw = await RawWriter.open(release, admin);

/** What the test checks. `rows` has each table's values by "HASH_KEY/SORT_KEY". */
const expected = { rows: {}, tables: {}, restores: [], swaps: [] };

async function create(name: string, partitionCount: number, replicaCount = 1, envs = {}) {
  await admin.createTable(name, { partitionCount, replicaCount, envs });
  expected.rows[name] = {};
  expected.tables[name] = { partitionCount, replicaCount, envs };
}

async function put(table: string, key: string, value: string, options = {}) {
  await client.table(table).set(...key.split("/"), value, options);
  expected.rows[table][key] = value;
}

async function remove(table: string, key: string) {
  await client.table(table).del(...key.split("/"));
  delete expected.rows[table][key];
}

async function fill(table: string, value: string, count: number) {
  await Promise.all(Array.from({ length: count }, (_, i) => put(table, `h${i}/s`, value + i)));
}

async function checkpoint() {
  for (const { address } of replicas) await admin.remoteCommand(address, "checkpoint", []);
}

/** Puts "home" and "party" on different servers, and returns these. */
async function createTransactionTables() {
  const servers = [];
  for (const table of ["home", "party"]) {
    await create(table, 1);
    const { partitions: [{ primary }] } = await admin.tableConfig(table);
    servers.push(replicas.find(({ address }) => address === primary));
  }
  assert.notEqual(...servers);
  return servers;
}

async function writeRows() {
  await create("rows", 2);
  await create("replicated", 1, 2, { "replica.slow_query_threshold": "500" });
  await fill("rows", "first", 40);
  await fill("replicated", "first", 10);
  await put("rows", "empty/", "");
  await put("rows", "expiring/s", "later", { ttl: EXPIRY - Math.floor(Date.now() / 1000) });
  expected.expiring = { table: "rows", key: ["expiring", "s"], at: EXPIRY };
  if (release.has("splits")) {
    await shell("partition_split start rows --wait");
    expected.tables.rows.partitionCount = 4;
  }
  if (release.has("codecs")) {
    await create("encoded", 1);
    delete expected.rows.encoded;
    expected.encoded = { name: "Ada", born: 1815, tags: ["a", null, 2.5] };
    for (const codec of ["json", "msgpack"]) {
      await client.table("encoded", { codec }).set(codec, "", expected.encoded);
    }
  }
}

/** The equal values take space in SST files, whose blocks are compressed separately, but not in the archive. */
async function writeExpiredRows() {
  await create("expired", 1);
  const value = createHash("shake128", { outputLength: 5000 }).digest();
  const rows = Array.from({ length: 400 }, (_, i) => `s${i}`);
  await Promise.all(rows.map((key) => client.table("expired").set("h", key, value, { ttl: 1 })));
  const { tableId } = await admin.tableConfig("expired");
  expected.expired = { tableId, bytes: rows.length * value.length };
}

async function loadInBulk() {
  await create("loaded", 1);
  await put("loaded", "written/s", "before");
  const row = { hash_key: "loaded", sort_key: "s", value: "in bulk" };
  Deno.writeTextFileSync(`${dir}/rows.jsonl`, `${JSON.stringify(row)}\n`);
  const output = `--output=${dir}/repository/bulk/dataset`;
  await run(release.dir, "bulk", "make", `--input=${dir}/rows.jsonl`, "--partitions=1", output);
  await shell(`bulk_load start loaded ${REPOSITORY}/dataset --wait`);
  expected.rows.loaded["loaded/s"] = row.value;
}

async function addCompactionRule() {
  await create("ruled", 1);
  await put("ruled", "kept/s", "v");
  await put("ruled", "tmp_1/s", "v");
  await shell(
    "add_compaction_operation -o delete --hashkey_pattern tmp_ --hashkey_match prefix --table ruled",
  );
  expected.afterCompaction = { "kept/s": "v" };
}

async function addUsers() {
  const names = ["writer", "reader", "stranger"];
  const grantee = release.has("roles") ? "role:readers" : "reader";
  await shell(
    ...names.map((name) => `create_user ${name} --password_file ${dir}/password`),
    ...release.has("roles") ? ["create_role readers", "grant_role readers reader"] : [],
    "grant writer read,write replicated",
    `grant ${grantee} read replicated`,
  );
  expected.access = { writer: ["read", "write"], reader: ["read"], stranger: [] };
}

async function writeRedis() {
  const compact = release.has("compactEncodings") ? { "redis.encodings": "compact" } : {};
  await create("redis", 2, 1, { "redis.types": "all", ...compact });
  delete expected.rows.redis;
  await shell("grant writer read,write redis");
  await using gateway = await cluster.startGateway("redis", `${release.dir}/roles/main.ts`);
  const redis = new Redis(gateway.address, { username: "writer", password: PASSWORD });
  try {
    expected.redis = await writeRedisKeys(release, redis, client.table("redis"), EXPIRY);
  } finally {
    redis.disconnect();
  }
}

/** Leaves a subscription whose consumer has received the row "consumed", but not the later changes. */
async function subscribe() {
  await create("followed", 1);
  await put("followed", "earlier/s", "v");
  await shell("grant writer read,write followed");
  await using consumer = open("writer", PASSWORD);
  let progressEvents = 0;
  const options = { name: "index", from: "rows", progressMs: 100 };
  for await (const { kind, position } of consumer.table("followed").changes(options)) {
    if (kind === "ready") await put("followed", "consumed/s", "v");
    if (kind === "put" || progressEvents > 0) progressEvents++;
    expected.subscription = { name: options.name, position };
    // The servers store the position of the consumer's last request.
    if (progressEvents > 15) break;
  }
  await put("followed", "missed/s", "v");
  await remove("followed", "earlier/s");
  expected.subscription.changes = ["put missed", "delete earlier"];
}

async function transact(value: string) {
  const rows = ["home", "party"].flatMap((table) => ["a", "b"].map((key) => [table, key]));
  const changes = [{ put: "s", value }];
  await client.write(rows.map(([table, hashKey]) => ({ table, hashKey, changes })));
  for (const [table, key] of rows) expected.rows[table][`${key}/s`] = value;
}

/** Prepares a transaction whose commit also changes the expected rows. */
async function slowTransaction(name: string) {
  const hashKeys = [`${name}1`, `${name}2`];
  const { lock, commit } = await raw.transaction(name, hashKeys);
  return {
    lock,
    async commit() {
      await commit();
      expected.rows.home[`${name}/s`] = name;
      for (const key of hashKeys) expected.rows.party[`${key}/s`] = name;
    },
  };
}

/** Takes a backup while a table is written to, so that it has a tail. The release's own restore shows where it was cut. */
async function backUp(tables: string[]) {
  let isDone = false;
  const writing = (async () => {
    for (let i = 0; !isDone; i++, await sleep(5)) await put("busy", `h/${i}`, "v");
  })();
  const backup = await admin.backups.start({ store: REPOSITORY, tables });
  await waitFor(async () => (await admin.backups.status(backup)).info.state === "done");
  isDone = true;
  await writing;
  await shell(`restore_app busy -t ${backup} -n restored`);
  const options = release.has("installedRestores") ? { returnVersion: true } : {};
  const rows = await Array.fromAsync(client.table("restored").fullScan(options));
  expected.rows.restored = Object.fromEntries(rows.map((_, i) => [`h/${i}`, "v"]));
  expected.tables.restored = expected.tables.busy;
  if (options.returnVersion) expected.restoredVersion = `${rows[0].version}`;
  const { rows: saved, restored } = structuredClone(expected.rows);
  expected.restores.push(
    { options: { backup, table: "rows" }, rows: saved },
    { options: { backup, table: "rows", partitionCount: 1 }, rows: saved },
    { options: { backup, table: "busy" }, rows: restored },
  );
  expected.redis.backup = backup;
}

async function writeLogArchive(tables: string[]) {
  const expectRestores = (options) => {
    for (const table of tables) {
      const rows = structuredClone(expected.rows[table]);
      expected.restores.push({ options: { ...options, table }, rows });
    }
  };
  const change = async (value: string) => {
    if (release.has("transactions")) await transact(value);
    else await Promise.all(tables.map((table) => put(table, "a/s", value)));
  };
  await change("at the restore point");
  await shell("restore_point named");
  expectRestores({ point: "named" });
  await change("at the exact time");
  await put("home", "deleted/s", "v");
  // A transaction that has locks at the time of the restore, and commits later, is left out.
  const late = release.has("transactions") ? await slowTransaction("late") : undefined;
  await late?.lock();
  await sleep(200);
  expectRestores({ untilMs: Date.now(), exact: true });
  await sleep(200);
  await late?.commit();
  await remove("home", "deleted/s");
  await change("after the exact time");
  // A restore point is stored only when the archive has reached it.
  await shell("restore_point last", "restore_app party --point last --dry_run -n unused");
}

async function writeBackups() {
  await create("busy", 1);
  const archived = ["home", "party"];
  for (const table of archived) await put(table, "base/s", "v");
  await shell(`add_backup_policy -p policy -a ${archived} -c 0 --archive 7d`);
  expected.policy = "policy";
  await waitForSuccess("the base backup", () => shell(`backup_app ${archived.join(" ")}`));
  await backUp(["rows", "busy", "redis"]);
  const tails = readdirSync(`${dir}/repository`, { recursive: true })
    .filter((name) => /\/tails\/.+\/./.test(name));
  assert.ok(tails.some((name) => statSync(`${dir}/repository/${name}`).size > 0), "a tail");
  await writeLogArchive(archived);
}

async function dropTables() {
  await create("dropped", 1);
  await put("dropped", "h/s", "recalled");
  const { tableId } = await admin.tableConfig("dropped");
  await admin.dropTable("dropped", { reserveSeconds: EXPIRY - Math.floor(Date.now() / 1000) });
  expected.recall = tableId;
  if (!release.has("purgedTables")) return;
  expected.purged = await admin.createTable("purged", { partitionCount: 2, replicaCount: 1 });
  await admin.dropTable("purged", { reserveSeconds: 1 });
  await waitFor("the purge", async () => {
    const { tables } = await admin.listTables("dropped");
    return tables.every(({ name, partitionCount }) => name !== "purged" || partitionCount === 0);
  });
}

/** Each swap is followed by another write, which a retry that is applied again would overwrite. */
async function swap(hashKey: string, previous: string, isEnded = false) {
  await put("sessions", `${hashKey}/`, previous);
  const done = await raw.swap(hashKey, "swapped");
  assert.ok(Buffer.from(done.result, "base64").includes(previous));
  await put("sessions", `${hashKey}/`, "later");
  if (isEnded) await raw.endSession(done);
  expected.swaps.push({ ...done, isEnded });
}

/** Leaves locks of a committed, an abandoned and an incomplete transaction. The last one is the client library's. */
async function leaveLocks(party) {
  const committed = await slowTransaction("committed");
  const abandoned = await slowTransaction("abandoned");
  await Promise.all([committed.lock(), abandoned.lock()]);
  Deno.kill(party.pid, "SIGSTOP");
  await committed.commit();
  transact("incomplete").then(() => assert.fail("A stopped server has responded"), () => {});
  await sleep(300);
  expected.lockedKeys = { home: ["a", "b"], party: ["committed2", "abandoned1", "abandoned2"] };
}

/** That release quarantines all replicas of a directory that has moved, and discards its shared log. */
async function quarantine(server) {
  Deno.renameSync(server.dataDir, server.dataDir += ".moved");
  await server.start(release.dir, [`--meta=${meta.address}`]);
  await server.stop();
  Deno.renameSync(server.dataDir, server.dataDir = server.dataDir.replace(/\.moved$/, ""));
  assert.ok(readdirSync(`${server.dataDir}/replicas`).every((name) => name.includes(".err")));
  expected.quarantined = basename(server.dataDir);
}

await waitFor(async () => (await admin.listNodes()).filter(({ alive }) => alive).length === 2);
const [, party] = await createTransactionTables();
await writeRows();
await addUsers();
await writeExpiredRows();
await create("sessions", 1);
await swap("small", "previous");
await swap("large", "previous".repeat(5000));
if (release.has("sessionExpiry")) await swap("ended", "previous", true);
if (release.has("redis")) await writeRedis();
if (release.has("bulkLoads")) await loadInBulk();
if (release.has("compactionRules")) await addCompactionRule();
if (release.has("subscriptions")) await subscribe();
if (release.has("storedSettings")) {
  expected.storedSetting = ["cure-interval", "300ms"];
  await shell(`server_config ${expected.storedSetting.join(" set ")}`);
}
if (release.has("backups")) await writeBackups();
if (release.has("metadataBackups")) {
  await shell("backup_metadata");
  expected.metadataBackupTime = new Date().toISOString();
}
await dropTables();
await checkpoint();
await waitFor(
  "the rows to reach SST files",
  () => cluster.sstBytes(expected.expired.tableId) >= expected.expired.bytes,
);

// These writes are only in the log.
await fill("rows", "second", 20);
await remove("rows", "h39/s");
await fill("replicated", "second", 5);
await swap("logged", "previous");
if (release.has("transactions")) await leaveLocks(party);
if (!release.has("movedDirectories")) await admin.remoteCommand(party.address, "flush-log", []);
await cluster.kill();
if (!release.has("movedDirectories")) await quarantine(party);

// This file only reserves disk space, with random bytes that would make up most of the archive.
const reserve = `${meta.dataDir}/reserve`;
if (existsSync(reserve)) Deno.writeFileSync(reserve, new Uint8Array(statSync(reserve).size));
const store = ["--cluster=upgrade", `--data-dir=${meta.dataDir}`];
await run(release.dir, "meta", ...store, `--export=${dir}/metadata.json`);
Deno.writeTextFileSync(`${dir}/expected.json`, JSON.stringify(expected, undefined, 1));
console.log(`The archive of ${release.name} has ${pack(release.name, dir)} bytes`);
Deno.removeSync(dir, { recursive: true });
// The client library is still retrying the incomplete transaction.
Deno.exit();
