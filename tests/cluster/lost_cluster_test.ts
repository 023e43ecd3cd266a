// A cluster with the recommended backup policy ingests a bulk load, is lost, and is restored into a replacement that has already
// backed up tables of its own. docs/operate/disaster-recovery.md, "The whole cluster is lost".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { makeStore, restore } from "../support/backup_store.ts";
import { makeSet } from "../support/bulk_set.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { waitFor } from "../support/wait.ts";

const WAIT = { timeoutMs: 120_000 };

async function shell({ metas }: TestCluster, commands: string): Promise<string> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", MAIN, "shell", "--timeout", "60000", "--yes", "-e", commands],
    env: { PEGASUS_META: metas[0]! },
  }).output();
  const output = fromUtf8(stdout) + fromUtf8(stderr);
  assert.equal(code, 0, output);
  return output;
}

async function loadAndLose(cluster: TestCluster, dir: string): Promise<void> {
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  const { backups } = client.admin;
  await makeSet(`${dir}/objects/bulk/monday`, 2, [["a", "s", "loaded"]]);
  await shell(
    cluster,
    "create orders -p 2 -r 1; create plain -p 1 -r 1; set h s plain --table plain; " +
      "backup_app plain; add_backup_policy -p nightly -a orders -c 14 --archive 7d",
  );
  await waitFor("the first backup", async () => (await backups.list("here")).length > 1, WAIT);
  await client.table("orders").set("a", "s", "before");
  const beforeMs = Date.now() + 1;
  const loaded = await shell(cluster, "bulk_load start orders here/monday --wait");
  assert.match(loaded, /succeeded.*Point-in-time recovery has resumed/s);

  const exact = { table: "orders", exact: true };
  const undone = await restore(client, { ...exact, target: "undone", untilMs: beforeMs });
  assert.deepEqual([undone.state, undone.lacksSince], ["done", 0]);
  assert.equal(fromUtf8((await client.table("undone").get("a", "s"))!), "before");

  await client.table("orders").set("b", "s", "archived");
  await waitFor("the last write is archived", async () => {
    const writtenMs = Date.now();
    const look = { ...exact, work: "files", untilMs: writtenMs } as const;
    return (await restore(client, look)).state === "done";
  }, WAIT);
  await shell(cluster, "backup_metadata");
  await cluster.killAll();
}

async function replace(cluster: TestCluster): Promise<void> {
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  await shell(
    cluster,
    "restore_metadata; create orders -p 1 -r 1; set a s placeholder --table orders; backup_app '*'",
  );
  assert.match(
    await shell(cluster, "restore_app '*' --dry_run"),
    /has all 3 partitions.*plain, orders of the lost cluster "test" as of 20/s,
  );
  assert.match(
    await shell(cluster, "restore_app '*' --replace"),
    /Restoring plain, orders of the lost cluster "test" as of 20/,
  );
  const rows = "get a s --table orders; get b s --table orders; get h s --table plain";
  assert.match(await shell(cluster, rows), /loaded.*archived.*plain/s);

  await shell(cluster, "set b s newer --table orders; backup_app orders");
  assert.equal((await restore(client, { table: "orders", target: "own" })).lostCluster, false);
  await shell(cluster, "restore_app orders -n lost --lost_cluster");
  const both = await shell(cluster, "get b s --table own; get b s --table lost");
  assert.match(both, /newer.*archived/s);
}

Deno.test("a replacement restores the lost cluster's bulk load and log archive, not its own backups", async () => {
  const { dir, settings } = makeStore();
  await withCluster({ replicas: 1, settings }, (cluster) => loadAndLose(cluster, dir));
  Deno.removeSync(`${dir}/objects/test/store.json`);
  await withCluster({ replicas: 1, settings }, replace);
  Deno.removeSync(dir, { recursive: true });
});
