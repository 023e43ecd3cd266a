// A restored row has the time of its restore as its version, wherever versions are read or compared.

import assert from "node:assert/strict";
import { SETS_FOLDER } from "../../roles/process/backup_stores.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { makeSet } from "../support/bulk_set.ts";
import { withCluster } from "../support/harness.ts";
import { releasesMissing, ROOT, run, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const rowsOf = async (table) =>
  Object.fromEntries(
    (await Array.fromAsync(table.fullScan({ returnVersion: true })))
      .map((
        { hashKey, value, version },
      ) => [fromUtf8(hashKey), { value: fromUtf8(value), version }]),
  );

/** Replicates the table "copy" in both directions. */
async function makePeers(here, westMetas, there, eastMetas) {
  await here.admin.regions.add("west", 1, [], true);
  await here.admin.regions.add("east", 2, eastMetas);
  await there.admin.regions.add("east", 2, [], true);
  await there.admin.regions.add("west", 1, westMetas);
  await here.admin.regions.share("copy", "east", { peer: true });
}

Deno.test("Restored rows win against older writes of another cluster, and lose against a later bulk load", async () => {
  const store = makeStore();
  await withCluster(
    { replicas: 1, settings: store.settings },
    (west) =>
      withCluster({ replicas: 1 }, async (east) => {
        await using here = openCluster({ meta: west.metas, timeoutMs: 60_000 });
        await using there = openCluster({ meta: east.metas, timeoutMs: 60_000 });
        await west.createTable("t", 2, 1);
        await east.createTable("copy", 2, 1);
        for (const key of ["undone", "later", "kept"]) await here.table("t").set(key, "s", "good");
        await backUp(west, ["t"]);
        await makeSet(`${store.dir}/objects/${SETS_FOLDER}/old`, 2, [["loaded", "s", "old"]]);
        await there.table("copy").set("undone", "s", "bad");
        await there.table("copy").set("theirs", "s", "old");
        const { theirs } = await rowsOf(there.table("copy"));
        assert.equal((await restore(here, { table: "t", target: "copy" })).state, "done");
        await there.table("copy").set("later", "s", "new");
        const { undone, kept } = await rowsOf(here.table("copy"));

        await makePeers(here, west.metas, there, east.metas);
        const bothHave = async (values) => {
          let found;
          const isSo = async () => {
            found = await Promise.all([here, there].map((one) => rowsOf(one.table("copy"))));
            const textOf = (rows) =>
              Object.keys(rows).sort().map((key) => `${key}=${rows[key].value}`).join();
            return found.every((rows) => textOf(rows) === values);
          };
          await waitFor(() => Deno.inspect(found), isSo, { timeoutMs: 60_000 });
          assert.deepEqual(found[0], found[1]);
          return found[0];
        };
        const merged = await bothHave("kept=good,later=new,theirs=old,undone=good");
        assert.deepEqual([merged.undone, merged.kept, merged.theirs], [undone, kept, theirs]);

        // The dataset is older than the restore, but its rows must not be taken for restored ones.
        await run(
          ROOT,
          "shell",
          `--meta=${west.metas[0]}`,
          "-e",
          "bulk_load start copy here/old --replace --wait",
        );
        await bothHave("loaded=old");
      }),
  );
  Deno.removeSync(store.dir, { recursive: true });
});

Deno.test(
  "A table that the previous release has restored receives older rows of a peer, and survives a rollback and a second upgrade",
  needs("git", releasesMissing),
  () =>
    withPrevious((dir, old) =>
      withCluster({ replicas: 1 }, async (east) => {
        const store = makeStore();
        const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
        const flags = [`--backup-stores=${store.dir}/stores.toml`];
        const restart = async (program) => {
          await Promise.all([meta.stop(), replica.stop()]);
          await meta.start(program, flags);
          await replica.start(program, [...flags, `--meta=${meta.address}`]);
        };
        await using here = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
        await using there = openCluster({ meta: east.metas, timeoutMs: 60_000 });
        const rows = () => rowsOf(here.table("copy"));
        try {
          await east.createTable("copy", 1, 1);
          await there.table("copy").set("theirs", "s", "old");
          const { theirs } = await rowsOf(there.table("copy"));
          await restart(old);
          const commands =
            "create t -p 1 -r 1; use t; set kept s good; backup_app t; restore_app t -n copy";
          await run(old, "shell", `--meta=${meta.address}`, "--timeout=60000", "-e", commands);
          const { kept } = await rows();

          await restart(ROOT);
          await makePeers(here, [meta.address], there, east.metas);
          await waitFor("the peer's row", async () => "theirs" in await rows(), {
            timeoutMs: 60_000,
          });
          assert.deepEqual(await rows(), { kept, theirs });

          // The checkpoint makes the earlier build read the row from the database instead of replaying the log.
          await here.admin.remoteCommand(replica.address, "checkpoint", []);
          await restart(old);
          assert.deepEqual(await rows(), { kept, theirs });
          await here.table("copy").set("later", "s", "new");
          const { later } = await rows();

          await restart(ROOT);
          assert.deepEqual(await rows(), { kept, theirs, later });
        } finally {
          await Promise.all([meta.kill(), replica.kill()]);
          Deno.removeSync(store.dir, { recursive: true });
        }
      })
    ),
);
