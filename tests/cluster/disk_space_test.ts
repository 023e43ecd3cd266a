// Every replica of an idle cluster gives back the space of expired and deleted rows, and of old log.

import assert from "node:assert/strict";
import { compactionsOf, isOpen, startCompaction } from "../../roles/cluster/table_compaction.ts";
import { openCluster } from "../../src/client/mod.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { fileBytes } from "../support/file_bytes.ts";
import { waitFor } from "../support/wait.ts";

const SERVERS = ["r1", "r2", "r3"];
const MIB = 1024 * 1024;
/** Of 9 MiB. The last few MiB of rows go only after half a minute without deletes. */
const BYTES_LEFT = { data: 5 * MIB, log: 1.5 * MIB };
const SETTINGS = { "checkpoint-interval": "1s", "retention": "3s" };

/** Bytes of a table's files on each server: `data` for the engines' table files, `log` for the private logs. */
function bytesOf(cluster: TestCluster, tableId: number, kind: "data" | "log"): number[] {
  const pattern = new RegExp(
    `^${tableId}\\.\\d+/${kind}\\.\\d+/${kind === "data" ? ".*ldb$" : "."}`,
  );
  return SERVERS.map((name) => fileBytes(`${cluster.dir}/${name}/data/replicas`, pattern));
}

function rowsOf(count: number) {
  return Array.from({ length: count }, (_, i) => {
    return { sortKey: `s${i}`, value: crypto.getRandomValues(new Uint8Array(20_000)) };
  });
}

Deno.test("Expired rows, deleted rows and old log leave the disk of every replica", async () => {
  await withCluster({ settings: SETTINGS }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const shrinks = (what: string, tableId: number, kind: "data" | "log") =>
      waitFor(
        () => `${what}: ${bytesOf(cluster, tableId, kind)} bytes are left`,
        () => bytesOf(cluster, tableId, kind).every((bytes) => bytes < BYTES_LEFT[kind]),
        { timeoutMs: 150_000, intervalMs: 250 },
      );
    try {
      const ids: number[] = [];
      for (const name of ["deleted", "expired", "manual"]) {
        await cluster.createTable(name, 1, 3);
        ids.push((await client.admin.tableConfig(name)).tableId);
      }
      const [deleted, expired, manual] = ids as [number, number, number];
      for (let i = 0; i < 12; i++) await client.table("deleted").multiSet(`h${i}`, rowsOf(40));
      await waitFor("table files", () => Math.min(...bytesOf(cluster, deleted, "data")) > 8 * MIB);
      await waitFor("the reported size", async () => {
        const line = await client.admin.remoteCommand(cluster.addressOf("r1"), "disk-usage", [
          `${deleted}`,
        ]);
        const usage = JSON.parse(line.slice(line.indexOf("{")));
        return usage.table === "deleted" && usage.live_bytes > 8 * MIB &&
          usage.reclaimable_bytes === 0;
      });
      await client.table("deleted").set("kept", "", "value");
      const sortKeys = rowsOf(40).map(({ sortKey }) => sortKey);
      for (let i = 0; i < 12; i++) await client.table("deleted").multiDel(`h${i}`, sortKeys);
      for (let i = 0; i < 12; i++) {
        await client.table("expired").multiSet(`h${i}`, rowsOf(40), { ttl: 3 });
      }

      // Too little for an automatic compaction.
      await client.table("manual").multiSet("h", rowsOf(5), { ttl: 1 });
      await waitFor("the expiry", async () => !(await client.table("manual").exist("h", "s0")));
      const nodes = SERVERS.map((name) => cluster.addressOf(name));
      await startCompaction(client.admin, nodes, manual);
      for (const node of nodes) {
        await waitFor(
          "the compaction",
          async () => !(await compactionsOf(client.admin, node, manual)).some(isOpen),
        );
      }
      await waitFor("the files", () => Math.max(...bytesOf(cluster, manual, "data")) < 10_000);

      await waitFor("the expiry", async () => !(await client.table("expired").exist("h11", "s0")));
      await shrinks("deleted rows", deleted, "data");
      await shrinks("expired rows", expired, "data");
      await shrinks("log", deleted, "log");
      await shrinks("log", expired, "log");
      assert.equal(await client.table("deleted").exist("kept", ""), true);
    } finally {
      await client.close();
    }
  });
});
