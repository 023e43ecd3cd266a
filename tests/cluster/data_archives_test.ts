// The data of every release opens: each archive has the directories of a crashed cluster, its backup repository, and the
// contents that were written. docs/internals/testing.md, "Data archives".

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { Err, openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { CheckAndSet } from "../../src/schema/messages/client_rpc.ts";
import { restore } from "../support/backup_store.ts";
import { PREVIOUS, ROOT, run } from "../support/previous_version.ts";
import { waitFor } from "../support/wait.ts";
import {
  ArchivedCluster,
  archivedReleases,
  PASSWORD,
  REPOSITORY,
  SECRET,
  unpack,
} from "./archives/archived_cluster.ts";
import { swapRequest } from "./archives/raw_writes.ts";

const ROOT_USER = { user: CLUSTER_USER, password: SECRET };

function connect({ meta }: ArchivedCluster, auth = ROOT_USER) {
  return openCluster({ meta: [meta.address], timeoutMs: 60_000, auth });
}

async function rowsOf(client, table: string) {
  const rows = await Array.fromAsync(client.table(table).fullScan());
  return Object.fromEntries(
    rows.map((row) => [`${fromUtf8(row.hashKey)}/${fromUtf8(row.sortKey)}`, fromUtf8(row.value)]),
  );
}

/** Point reads use the filters of SST files, and wait for locks, which scans do differently. */
async function checkTable(client, table: string, rows) {
  const values = await Promise.all(
    Object.keys(rows).map((key) => client.table(table, { codec: "text" }).get(...key.split("/"))),
  );
  assert.deepEqual(values, Object.values(rows), table);
  assert.deepEqual(await rowsOf(client, table), rows, table);
}

async function checkTables({ client, expected }) {
  const { tables } = await client.admin.listTables();
  for (const [name, { partitionCount, replicaCount, envs }] of Object.entries(expected.tables)) {
    if (name === "dropped") continue;
    const info = tables.find((table) => table.name === name);
    assert.deepEqual([info.partitionCount, info.maxReplicaCount], [partitionCount, replicaCount]);
    for (const [key, value] of Object.entries(envs)) assert.equal(info.envs.get(key), value, name);
    if (name in expected.rows) await checkTable(client, name, expected.rows[name]);
  }
  const { table, key, at } = expected.expiring;
  const expiry = Date.now() / 1000 + await client.table(table).ttl(...key);
  assert.ok(Math.abs(expiry - at) < 60, `The row expires at ${expiry} instead of ${at}`);
  for (const codec of expected.encoded ? ["json", "msgpack"] : []) {
    assert.deepEqual(await client.table("encoded", { codec }).get(codec, ""), expected.encoded);
  }
  if (expected.restoredVersion === undefined) return;
  for await (const { version } of client.table("restored").fullScan({ returnVersion: true })) {
    assert.equal(`${version}`, expected.restoredVersion);
  }
}

async function checkLocksAreReleased({ client, expected }) {
  const keys = Object.entries(expected.lockedKeys).flatMap(([table, hashKeys]) =>
    hashKeys.map((hashKey) => ({ table, hashKey }))
  );
  await client.write(keys.map((key) => ({ ...key, changes: [{ put: "s", value: "new" }] })));
  const values = await client.read(keys.map((key) => ({ ...key, sortKeys: ["s"] })));
  assert.deepEqual(values.flat().map((value) => fromUtf8(value)), keys.map(() => "new"));
}

async function checkRetries({ client, expected }) {
  const { partitions: [{ partition, primary }] } = await client.admin.tableConfig("sessions");
  const rpc = new TcpRpcClient({
    identity: { cluster: "upgrade", node: "", role: "client" },
    dial: clientDialSecurity(ROOT_USER, undefined),
  });
  try {
    for (const swap of expected.swaps) {
      const outcome = await rpc.call(primary, CheckAndSet, { partition, ...swapRequest(swap) }, 6e4)
        .then(({ result }) => result.toBase64(), ({ codeName }) => codeName);
      assert.equal(outcome, swap.isEnded ? "SESSION_EXPIRED" : swap.result, swap.hashKey);
    }
  } finally {
    await rpc.close();
  }
  await checkTable(client, "sessions", expected.rows.sessions);
}

async function checkAccess({ cluster, expected }) {
  for (const [user, permissions] of Object.entries(expected.access)) {
    await using client = connect(cluster, { user, password: PASSWORD });
    const table = client.table("replicated");
    const calls = { read: () => table.get("h0", "s"), write: () => table.set(user, "s", "v") };
    for (const [permission, call] of Object.entries(calls)) {
      const code = await call().then(() => Err.OK, (error) => error.code);
      assert.equal(code, permissions.includes(permission) ? Err.OK : Err.ACL_DENY, user);
    }
  }
}

async function checkSubscription({ cluster, expected }) {
  const { name, position, changes } = expected.subscription;
  await cluster.shell(ROOT, "grant writer read,write followed");
  await using client = connect(cluster, { user: "writer", password: PASSWORD });
  const table = client.table("followed");
  await table.set("new", "s", "v");
  for (const options of [{ from: position }, { name, from: "rows" }]) {
    const received = [];
    for await (const { kind, hashKey } of table.changes(options)) {
      if (kind !== "progress") received.push(`${kind} ${hashKey && fromUtf8(hashKey)}`);
      if (received.length > changes.length) break;
    }
    assert.deepEqual(received, [...changes, "put new"]);
  }
}

async function checkRedis({ cluster, client, expected }) {
  const { keys, replies, backup } = expected.redis;
  const { state, detail } = await restore(client, { backup, table: "redis", target: "redis_copy" });
  assert.equal(state, "done", detail);
  await cluster.shell(ROOT, "use redis", "check_redis_keys", "use redis_copy", "check_redis_keys");
  await Promise.all(["redis", "redis_copy"].map(async (table) => {
    await client.admin.users.grant("writer", ["read", "write"], table);
    await using gateway = await cluster.startGateway(table);
    const redis = new Redis(gateway.address, { username: "writer", password: PASSWORD });
    using _ = { [Symbol.dispose]: () => redis.disconnect() };
    assert.deepEqual((await redis.keys("*")).sort(), keys, table);
    for (const { command: [name, ...args], reply } of replies) {
      // ioredis converts the replies of commands whose names are in lowercase.
      const actual = await redis.call(name.toUpperCase(), ...args);
      assert.deepEqual(actual, reply, `${table}: ${name} ${args.join(" ")}`);
    }
  }));
}

async function checkRestores({ cluster, client, expected }) {
  await Promise.all(expected.restores.map(async ({ options, rows }, i) => {
    const { state, detail } = await restore(client, { ...options, target: `copy${i}` });
    assert.equal(state, "done", `${JSON.stringify(options)}: ${detail}`);
    await checkTable(client, `copy${i}`, rows);
  }));
  await cluster.shell(ROOT, `verify_backup ${expected.redis.backup} --level rows`);
  const [{ policy }] = await client.admin.backups.policies([expected.policy]);
  assert.deepEqual([policy.store, policy.archiveSeconds], [REPOSITORY, 7 * 86_400]);
}

async function checkMetadataBackup({ cluster, client, expected }) {
  await client.admin.users.drop("stranger");
  const output = await cluster.shell(
    ROOT,
    `restore_metadata --time ${expected.metadataBackupTime}`,
  );
  assert.match(output, /restored +user +stranger/);
  await using restored = connect(cluster, { user: "stranger", password: PASSWORD });
  await restored.admin.listTables();
}

async function checkCompactionRule({ cluster, client, expected }) {
  await cluster.shell(ROOT, "manual_compact ruled --yes");
  await checkTable(client, "ruled", expected.afterCompaction);
}

async function checkStoredSetting({ cluster, expected: { storedSetting: [name, value] } }) {
  assert.match(await cluster.shell(ROOT, `server_config meta ${name}`), new RegExp(value));
}

async function checkDroppedTables({ client, expected }) {
  const { admin } = client;
  await admin.recallTable(expected.recall);
  await checkTable(client, "dropped", expected.rows.dropped);
  if (expected.purged === undefined) return;
  await assert.rejects(admin.recallTable(expected.purged), { code: Err.APP_NOT_EXIST });
}

async function checkExpiredRowsAreReclaimed({ cluster, expected: { expired } }) {
  const bytes = () => cluster.sstBytes(expired.tableId);
  await waitFor(
    () => `the expired rows to be reclaimed; ${bytes()} bytes are left`,
    () => bytes() < expired.bytes / 2,
    { timeoutMs: 150_000 },
  );
}

/** The release's export of its metadata can replace the store. */
async function checkImport({ cluster, client, expected }) {
  const { meta, dir } = cluster;
  await cluster.kill();
  meta.dataDir = `${dir}/imported`;
  const flags = ["--cluster=upgrade", `--data-dir=${meta.dataDir}`];
  await run(ROOT, "meta", ...flags, `--import=${dir}/metadata.json`);
  await meta.start(ROOT, []);
  const { tables } = await client.admin.listTables("available");
  assert.deepEqual(
    tables.map(({ name }) => name).sort(),
    Object.keys(expected.tables).filter((name) => name !== "dropped").sort(),
  );
}

/** Each check with the field of expected.json that it needs. The first one needs the rows unchanged. */
const CHECKS = [
  ["Tables, rows and the outcomes of open transactions", "rows", checkTables],
  ["Locks are released", "lockedKeys", checkLocksAreReleased],
  ["Retries get their first results", "swaps", checkRetries],
  ["Users, roles and permissions", "access", checkAccess],
  ["A subscription and a saved position resume", "subscription", checkSubscription],
  ["A stored setting", "storedSetting", checkStoredSetting],
  ["Dropped tables", "recall", checkDroppedTables],
  ["Redis keys, also from a backup", "redis", checkRedis],
  ["Backups, restore points and the log archive", "policy", checkRestores],
  ["A metadata backup", "metadataBackupTime", checkMetadataBackup],
  ["A compaction rule", "afterCompaction", checkCompactionRule],
  ["Expired rows are reclaimed", "expired", checkExpiredRowsAreReclaimed],
  ["Exported metadata", "tables", checkImport],
];

async function openArchive(release: string, dir: string, test: Deno.TestContext) {
  unpack(release, dir);
  const expected = JSON.parse(Deno.readTextFileSync(`${dir}/expected.json`));
  if (expected.quarantined) {
    assert.match(
      await run(ROOT, "shell", "-e", `local_restore ${dir}/${expected.quarantined}`),
      /in use again/,
    );
  }
  await using cluster = new ArchivedCluster(release, dir, {
    "backup-stores": `${dir}/stores.toml`,
  });
  assert.ok(cluster.sstBytes(expected.expired.tableId) >= expected.expired.bytes);
  await cluster.start(ROOT);
  await using client = connect(cluster);
  for (const [name, field, check] of CHECKS) {
    if (!expected[field]) continue;
    const hasPassed = await test.step(name, () => check({ cluster, client, expected }));
    assert.ok(hasPassed, `The servers' logs are in ${dir}`);
  }
}

Deno.test("The previous release has an archive", () => {
  assert.ok(
    archivedReleases().includes(PREVIOUS.slice(0, 8)),
    "Run tests/cluster/archives/make.ts",
  );
});

for (const release of archivedReleases()) {
  Deno.test(`The data of release ${release} opens after a crash`, async (test) => {
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-archive-" }));
    await openArchive(release, dir, test);
    Deno.removeSync(dir, { recursive: true });
  });
}
