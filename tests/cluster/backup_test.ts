// The story of backups on real servers: tables are copied while they are written, and while a server that copies and meta's
// leader die; what is unchanged costs next to nothing; and each backup goes without harm to the others.

import assert from "node:assert/strict";
import { type BackupInfo, type Cluster, openCluster, StoreError } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { pace } from "../support/pace.ts";

const WAIT_MS = 180_000;
const PARTITIONS = 4;
/** Enough to be copied for some seconds at the speed below. */
const ROWS = 600;
const VALUE_BYTES = 4000;
/** What an unchanged table may add to the store. */
const IDLE_BYTES = 64 * 1024;
const SETTINGS = { "backup-bytes-per-second": "128KiB", "checkpoint-interval": "2s" };

type Backups = Cluster["admin"]["backups"];

/** Looks at a backup until something is true; meta may be away meanwhile. */
async function until(
  backups: Backups,
  backup: number,
  isSo: (status: Awaited<ReturnType<Backups["status"]>>) => boolean,
): Promise<Awaited<ReturnType<Backups["status"]>>> {
  let last: Awaited<ReturnType<Backups["status"]>> | undefined;
  const look = async () => {
    try {
      last = await backups.status(backup, true);
      return isSo(last);
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  };
  await waitFor(() => `Backup ${backup}: ${JSON.stringify(last)}`, look, { timeoutMs: WAIT_MS });
  return last!;
}

async function finished(backups: Backups, backup: number): Promise<BackupInfo> {
  const { info } = await until(backups, backup, ({ phase }) => phase === "over");
  assert.deepEqual([info.state, info.detail], ["done", ""]);
  return info;
}

/** Writes until it is told to stop. */
function write(client: Cluster): () => Promise<number> {
  let isOver = false;
  const table = client.table("t");
  const running = (async () => {
    for (let i = 1;; i++) {
      await table.set(`late${i % 50}`, "n", `${i}`);
      if (isOver && i >= 50) return i;
      if (!isOver) await pace();
    }
  })();
  // An unhandled rejection would hide the test's own error. The caller still awaits this promise.
  running.catch(() => {});
  return () => {
    isOver = true;
    return running;
  };
}

/** Kills a server during its upload, and then meta. */
async function killBoth(cluster: TestCluster, backups: Backups, backup: number): Promise<void> {
  // Progress is counted by SST file, so a partition with one file reports none until it is complete.
  const isUploading = (part) => part.state === "copying" && part.bytesDone < part.bytesAll;
  const { parts } = await until(backups, backup, ({ phase, parts }) => {
    assert.notEqual(phase, "over", "The backup ended before an upload was observed");
    return parts.some(isUploading);
  });
  const { source } = parts.find(isUploading)!;
  const victim = ["r1", "r2", "r3"].find((name) => cluster.addressOf(name) === source)!;
  await cluster.kill(victim);
  await cluster.kill("m1");
  await cluster.start("m1");
  await cluster.start(victim);
}

Deno.test("Tables are backed up while they are written and servers die, and each backup stands alone", async () => {
  const store = makeStore();
  await withCluster({ settings: { ...SETTINGS, ...store.settings } }, async (cluster) => {
    await cluster.createTable("t", PARTITIONS, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const { backups, restores } = client.admin;
    try {
      const random = () => crypto.getRandomValues(new Uint8Array(VALUE_BYTES));
      await Promise.all(
        Array.from({ length: ROWS }, (_, i) => client.table("t").set(`h${i}`, "s", random())),
      );

      const stop = write(client);
      const first = await backups.start({ store: "here", tables: ["t"] });
      await killBoth(cluster, backups, first);
      const made = await finished(backups, first);
      await stop();
      assert.deepEqual(made.tables.map(({ name }) => name), ["t"]);
      const whole = { store: "here", table: "t", target: "first", backup: first };
      const { restore: again } = await restores.start(whole);
      const isWhole = async () => (await restores.status(again))?.info.state === "done";
      await waitFor("The first one is whole", isWhole, { timeoutMs: WAIT_MS });
      let large = 0;
      for await (const { value } of client.table("first").fullScan({})) {
        if (value.length === VALUE_BYTES) large++;
      }
      assert.equal(large, ROWS);
      await client.admin.dropTable("first");

      // Nothing is written any more; tables are merged for a while.
      const later: number[] = [];
      let last = made;
      while (later.length === 0 || (last.bytesNew >= IDLE_BYTES && later.length < 6)) {
        last = await finished(backups, await backups.start({ store: "here" }));
        assert.equal(last.cut, "all");
        later.unshift(last.backup);
      }
      assert(last.bytesNew < IDLE_BYTES, `${last.bytesNew} new bytes of ${last.bytesAll}`);

      const list = async () => (await backups.list("here")).map(({ backup }) => backup);
      assert.deepEqual(await list(), [...later, first]);
      for (const backup of [first, ...later.slice(1)]) await backups.remove(backup, "here");
      assert.deepEqual(await list(), [last.backup]);

      const { restore } = await restores.start({ store: "here", table: "t", target: "copy" });
      const isBack = async () => (await restores.status(restore))?.info.state === "done";
      await waitFor("The one that is left is whole", isBack, { timeoutMs: WAIT_MS });
      let rows = 0;
      for await (const _ of client.table("copy").fullScan({})) rows++;
      assert.equal(rows, ROWS + 50);
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});
