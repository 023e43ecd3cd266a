// The runbook "The whole cluster is lost" of docs/operate/disaster-recovery.md, with three replicas and MinIO on loopback.

import assert from "node:assert/strict";
import { openStore } from "../../../roles/process/backup_stores.ts";
import type { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { EMPTY, equalBytes } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { replicaPath } from "../../../storage/replicas/replica_dir.ts";
import { TestS3 } from "../../support/s3_servers.ts";
import { waitFor } from "../../support/wait.ts";
import { type Dataset, hashKeyOf } from "./dataset.ts";
import { measureStep } from "./resources.ts";
import { pegasus, planCluster, TABLE } from "./rig.ts";

export const DISASTER_PARTITIONS = 8;
const UNTHROTTLED = ["--backup-bytes-per-second=64GiB", "--copy-bytes-per-second=0B"];
const WAIT = { timeoutMs: 600_000 };
const CHECKED_ROWS = 10_000;

/** Yields the figures of the named steps. @param parts The rows of each partition. */
export async function* measureDisaster(
  dir: string,
  parts: Dataset[],
  names: string[],
  signal: AbortSignal,
) {
  await using s3 = await TestS3.start("minio");
  await s3.makeBucket("backups");
  const { endpoint, keyId, secret } = s3.place;
  const stores = `${dir}/stores.toml`;
  diskFiles.makeDir(dir);
  Deno.writeTextFileSync(`${dir}/credentials`, `${keyId}\n${secret}\n`);
  Deno.writeTextFileSync(
    stores,
    `[east]\nurl = "s3://backups"\nendpoint = "${endpoint}"\ncredentials-file = "${dir}/credentials"\n`,
  );
  const plan = (name: string, count: number, flags: string[]): LocalCluster =>
    planCluster(`${dir}/${name}`, count, (server) => server.startsWith("r") ? flags : [], stores);
  console.error("Backing up the cluster that will be lost");
  await backUp(plan("lost", 1, UNTHROTTLED), parts, signal);
  await pegasus(signal, "backup", "ls", "--stores", stores, "-b", "east", "--cluster", "large");
  for (const step of names) {
    const servers = plan(step, 3, step === "disaster" ? [] : UNTHROTTLED);
    try {
      if (step === "disaster-verify") {
        const verify = ["backup", "verify", "--stores", stores, "-b", "east", "--cluster", "large"];
        yield await measureStep(servers, step, () => pegasus(signal, ...verify));
        continue;
      }
      await (await openStore(stores, "east", "large")).remove(["store.json"]);
      await using client = await start(servers);
      yield await measureStep(servers, step, async () => {
        await shell(servers, signal, "restore_metadata -b east");
        await shell(
          servers,
          signal,
          "restore_app -b east -a '*' --lost_cluster --replace --replica_count 3",
        );
      });
      await check(client, parts);
      const log = Deno.readTextFileSync(pathsOf(servers.dir, "m1").outputFile);
      assert.doesNotMatch(log, /cannot install files/);
    } finally {
      await servers.killAll();
    }
    await diskFiles.discard(servers.dir);
  }
}

function shell({ metas }: LocalCluster, signal: AbortSignal, line: string): Promise<void> {
  return pegasus(signal, "shell", `--meta=${metas[0]}`, "--timeout=60000", "-e", line);
}

async function start(servers: LocalCluster) {
  await servers.startAll();
  const client = openCluster({ meta: servers.metas, timeoutMs: 60_000 });
  const isUp = async () => (await client.admin.listNodes()).length === servers.replicas.length;
  await waitFor("the servers", isUp, WAIT);
  return client;
}

/** One server with one replica makes the same backup as three, and gets its rows through hard links. */
async function backUp(servers: LocalCluster, parts: Dataset[], signal: AbortSignal): Promise<void> {
  try {
    await using client = await start(servers);
    await client.admin.createTable(TABLE, { partitionCount: parts.length, replicaCount: 1 });
    const table = client.table(TABLE);
    for (const { firstRow } of parts) await table.set(hashKeyOf(firstRow), "", "");
    const { partitions } = await client.admin.tableConfig(TABLE);
    await servers.stop("r1");
    const disks = [pathsOf(servers.dir, "r1").dataDir, `${servers.dir}/r1/disk2`];
    for (const [index, { partition }] of partitions.entries()) {
      const disk = disks.find((one) => diskFiles.exists(replicaPath(one, partition)))!;
      await parts[index]!.plant(disk, partition);
    }
    await servers.start("r1");
    for (const { firstRow } of parts) await table.get(hashKeyOf(firstRow), "");
    await shell(servers, signal, `backup_app ${TABLE} -b east; backup_metadata -b east`);
  } finally {
    await servers.killAll();
  }
  await diskFiles.discard(servers.dir);
}

async function check(client, parts: Dataset[]): Promise<void> {
  const rows = parts.reduce((sum, part) => sum + part.rows, 0);
  assert.equal((await client.admin.restores.list())[0].rows, rows);
  for (const { secondaries } of (await client.admin.tableConfig(TABLE)).partitions) {
    assert.equal(secondaries.length, 2);
  }
  // Every partition has all of its keys below this index.
  const end = Math.floor(0.9 * rows);
  for (let index = 0; index < end; index += Math.ceil(end / CHECKED_ROWS)) {
    const value = await client.table(TABLE).get(hashKeyOf(index), "");
    assert(equalBytes(value ?? EMPTY, parts[0]!.valueOf(index, 0)), `Row ${index} is wrong`);
  }
}
