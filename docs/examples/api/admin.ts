// The examples of docs/reference/client-api.md that administer a cluster. Each block is the example of the method that its
// comment names. They need particular servers, repositories and regions, so only their released versions are run.

import type { Admin } from "../../../src/client/mod.ts";

declare const admin: Admin;
declare const password: string;
declare const backupId: number, restoreId: number, dupId: number;

// Admin.withSignal
{
  await admin.withSignal(AbortSignal.timeout(1000)).renameTable("users", "people");
}

// Admin.createTable
{
  await admin.createTable("sessions", { partitionCount: 16, envs: { default_ttl: "86400" } });
}

// Admin.dropTable
{
  await admin.dropTable("sessions", { reserveSeconds: 3600, ignoreMissing: true });
}

// Admin.recallTable
{
  const [dropped] = (await admin.listTables("dropped")).tables;
  if (dropped !== undefined) await admin.recallTable(dropped.tableId, "sessions_old");
}

// Admin.renameTable
{
  await admin.renameTable("people", "users");
}

// Admin.listTables
{
  const { tables, health } = await admin.listTables("available");
  for (const table of tables) console.log(table.name, health.get(table.tableId));
}

// Admin.tableConfig
{
  console.log((await admin.tableConfig("users")).partitionCount);
}

// Admin.updateEnvs
{
  await admin.updateEnvs("users", { set: { "changes.old_value": "true" } });
}

// Admin.setReplicaCount
{
  await admin.setReplicaCount("users", 2);
}

// Admin.listNodes
{
  for (const { node, alive } of await admin.listNodes()) console.log(node, alive);
}

// Admin.clusterInfo
{
  console.log(await admin.clusterInfo());
}

// Admin.metaLevel
{
  console.log(await admin.metaLevel());
}

// Admin.setMetaLevel
{
  await admin.setMetaLevel("lively");
}

// Admin.propose
{
  const [config] = (await admin.tableConfig("users")).partitions;
  if (config !== undefined) {
    await admin.propose(config.partition, "ADD_SECONDARY", {
      target: config.primary,
      node: "db4:34801",
    });
  }
}

// Admin.balance
{
  console.log(await admin.balance("plan"));
}

// Admin.drain
{
  await admin.drain("db3:34801", true);
}

// Admin.exclude
{
  await admin.exclude("db3:34801", true);
}

// Admin.recover
{
  const { state, lines } = await admin.recover({ nodes: ["db1:34801", "db2:34801", "db3:34801"] });
  if (state === "failed") console.error(lines.join("\n"));
}

// Admin.recoveryState
{
  console.log((await admin.recoveryState()).state);
}

// Admin.blackList
{
  await admin.blackList("add", "db3:34801");
}

// Admin.splitTable
{
  await admin.splitTable("users", "start");
  console.log(await admin.splitTable("users", "query"));
}

// Admin.bulkLoad
{
  await admin.bulkLoad("users", "start", { store: "s3", folder: "datasets/users" });
}

// Admin.dddDiagnose
{
  console.log(await admin.dddDiagnose());
}

// Admin.exportState
{
  console.log(await admin.exportState());
}

// Admin.moveReplica
{
  const [config] = (await admin.tableConfig("users")).partitions;
  if (config !== undefined) {
    const { partition, primary } = config;
    await admin.moveReplica({ partition, kind: "movePrimary", from: primary, to: "db2:34801" });
  }
}

// Admin.forgetNode
{
  await admin.forgetNode("db3:34801");
}

// Admin.serverInfo
{
  console.log((await admin.serverInfo(admin.leader)).version);
}

// Admin.remoteCommand
{
  console.log(await admin.remoteCommand("db1:34801", "help", []));
}

// Admin.replicaLoad
{
  console.log(await admin.replicaLoad("db1:34801"));
}

// Admin.slowRequests
{
  const query = { countMax: 10, tableId: 0, msMin: 100, all: false, trace: "" };
  console.log((await admin.slowRequests("db1:34801", query)).requests);
}

// Admin.detectHotkey
{
  const [config] = (await admin.tableConfig("users")).partitions;
  if (config !== undefined) {
    const { partition, primary } = config;
    await admin.detectHotkey(primary, { partition, kind: "read", action: "start" });
  }
}

// Users.create
{
  await admin.users.create("app", { password });
}

// Users.setPassword
{
  await admin.users.setPassword("app", password);
}

// Users.drop
{
  await admin.users.drop("app");
}

// Users.list
{
  console.log((await admin.users.list()).map((user) => user.name));
}

// Users.createRole
{
  await admin.users.createRole("readers");
}

// Users.dropRole
{
  await admin.users.dropRole("readers");
}

// Users.grantRole
{
  await admin.users.grantRole("readers", "app");
}

// Users.revokeRole
{
  await admin.users.revokeRole("readers", "app");
}

// Users.listRoles
{
  console.log((await admin.users.listRoles()).map((role) => role.name));
}

// Users.grant
{
  await admin.users.grant("app", ["read", "write"], "users");
}

// Users.revoke
{
  await admin.users.revoke("app", ["write"], "users");
}

// Backups.start
{
  console.log(await admin.backups.start({ store: "s3", tables: ["users"] }));
}

// Backups.stores
{
  console.log(await admin.backups.stores());
}

// Backups.list
{
  console.log(await admin.backups.list("s3", { table: "users" }));
}

// Backups.status
{
  console.log(await admin.backups.status(backupId));
}

// Backups.cancel
{
  await admin.backups.cancel(backupId);
}

// Backups.remove
{
  await admin.backups.remove(backupId, "s3");
}

// Backups.changePolicy
{
  await admin.backups.changePolicy("daily", "add", {
    store: "s3",
    tables: ["users"],
    intervalSeconds: 86400,
    keepCount: 7,
  });
}

// Backups.policies
{
  console.log(await admin.backups.policies(["daily"], 3));
}

// Backups.saveMetadata
{
  await admin.backups.saveMetadata("s3");
}

// Backups.claimRepository
{
  await admin.backups.claimRepository("s3");
}

// Backups.restorePoint
{
  await admin.backups.restorePoint("before_migration", "s3");
}

// Restores.start
{
  const { restore } = await admin.restores.start({
    store: "s3",
    table: "users",
    target: "users_copy",
  });
  console.log(restore);
}

// Restores.status
{
  console.log((await admin.restores.status(restoreId))?.info);
}

// Restores.list
{
  console.log(await admin.restores.list());
}

// Restores.metadata
{
  const { ageMs, items } = await admin.restores.metadata({ store: "s3" });
  console.log(ageMs, items.filter(({ result }) => result === "skipped"));
}

// Restores.cancel
{
  await admin.restores.cancel(restoreId);
}

// Regions.list
{
  console.log((await admin.regions.list()).map((region) => region.name));
}

// Regions.add
{
  await admin.regions.add("west", 1, [], true);
  await admin.regions.add("east", 2, ["east1:34601"]);
}

// Regions.share
{
  console.log((await admin.regions.share("users", "east")).dup);
}

// Regions.change
{
  await admin.regions.change("users", dupId, "pause");
}

// Regions.status
{
  console.log(await admin.regions.status("users"));
}

// Regions.switchTo
{
  console.log(await admin.regions.switchTo("users", "east"));
}

// Regions.compare
{
  console.log(await admin.regions.compare("users", dupId, { repair: true }));
}
