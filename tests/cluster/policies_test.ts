// A policy of backups in a cluster of real processes: it finds the table that has the name, backs up new ones soon, and proves
// what it made, also after an object has vanished from the store.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 120_000;

/** Removes the largest table of the store, as a lifecycle rule might. */
function removeObject(dir: string): void {
  const tables = [...Deno.readDirSync(`${dir}/objects/test/tables`)].flatMap(({ name }) => {
    const folder = `${dir}/objects/test/tables/${name}`;
    return [...Deno.readDirSync(folder)].map((file) => `${folder}/${file.name}`);
  });
  const [largest] = tables.toSorted((a, b) => Deno.statSync(b).size - Deno.statSync(a).size);
  Deno.removeSync(largest!);
}

Deno.test("A policy goes on with the restored table, and heals what vanished from its store", async () => {
  const store = makeStore();
  const settings = { ...store.settings, "archive-interval": "500ms" };
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const { backups } = client.admin;
    try {
      await cluster.createTable("other", 1, 1);
      const policy = {
        store: "here",
        tables: [],
        archiveSeconds: 86_400,
        verify: "bytes" as const,
      };
      await backups.changePolicy("p", "add", policy);
      const stateOf = async () => (await backups.policies(["p"], 1))[0]!;
      /** Until the newest backup has a table, and is verified. */
      const provenWith = async (name: string, after = 0) => {
        let found = await stateOf();
        const isSo = async () => {
          found = await stateOf();
          const [newest] = found.backups;
          return newest !== undefined && newest.backup > after &&
            newest.tables.some((table) => table.name === name) &&
            found.verified.backup === newest.backup;
        };
        await waitFor(() => JSON.stringify(found), isSo, { timeoutMs: WAIT_MS });
        return { ...found, newest: found.backups[0]! };
      };
      await provenWith("other");
      await cluster.createTable("t", 2, 1);
      await client.table("t").batchSet(Array.from({ length: 500 }, (_, i) => {
        return { hashKey: `h${i}`, sortKey: "s", value: `v${i}`.repeat(100) };
      }));
      const first = await provenWith("t");
      assert.equal(first.verified.problem, "");

      const idOf = async (name: string) =>
        (await client.admin.listTables()).tables.find((table) => table.name === name)?.tableId;
      const before = await idOf("t");
      const replaced = await restore(client, { table: "t", replace: true });
      assert.deepEqual([replaced.state, replaced.detail], ["done", ""]);
      const next = await provenWith("t", first.newest.backup);
      const id = next.newest.tables.find(({ name }) => name === "t")!.id;
      assert.deepEqual([id, id === before], [await idOf("t"), false]);

      removeObject(store.dir);
      const again = await backups.start({ store: "here" });
      await waitFor(async () => (await backups.status(again)).info.state === "done", {
        timeoutMs: WAIT_MS,
      });
      const proof = await restore(client, { work: "bytes", backup: again });
      assert.deepEqual([proof.state, proof.detail], ["done", ""]);
      const copy = await restore(client, { table: "t", target: "copy", backup: again });
      assert.deepEqual([copy.state, copy.detail], ["done", ""]);
      assert.match(fromUtf8((await client.table("copy").get("h7", "s"))!), /^v7v7/);
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});
