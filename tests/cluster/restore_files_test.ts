// A restore that installs the files of a backup, with crashes and with servers of an earlier build.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { toHex, utf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  run,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const ROWS = 3000;
const WAIT = { timeoutMs: 120_000 };

const scan = (table) => Array.fromAsync(table.fullScan({ returnVersion: true }));
const contentOf = (rows) =>
  rows.map(({ hashKey, value, expireTs }) => `${toHex(hashKey)} ${toHex(value)} ${expireTs}`)
    .sort();

Deno.test("Installed files survive crashes, have newer versions than the rows they replace, and can be split", async () => {
  const store = makeStore();
  const settings = { ...store.settings, "backup-bytes-per-second": "1MiB" };
  await withCluster({ settings }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    await cluster.createTable("t", 4, 3);
    const [table, copy] = [client.table("t"), client.table("copy")];
    await table.batchSet(Array.from({ length: ROWS }, (_, i) => {
      const value = createHash("shake128", { outputLength: 2000 }).update(`${i}`).digest();
      return { hashKey: `h${i}`, sortKey: "s", value, expireTs: i % 2 * 2 ** 31 };
    }));
    const before = contentOf(await scan(table));
    await backUp(cluster, ["t"]);
    await table.set("h1", "s", "wrong");
    const newest = (await scan(table)).reduce(
      (max, { version }) => version > max ? version : max,
      0n,
    );

    const restoring = restore(client, { table: "t", target: "copy" });
    await waitFor("a download", async () => {
      const [info] = await client.admin.restores.list();
      return info?.detail === "installing files" && info.bytesDone > 0;
    }, WAIT);
    await cluster.kill("r1");
    await cluster.start("r1");
    const { state, rows } = await restoring;
    assert.deepEqual([state, rows], ["done", ROWS]);
    assert.doesNotMatch(cluster.outputOf("m1"), /cannot install files/);

    const check = async () => {
      const found = await scan(copy);
      assert.deepEqual(contentOf(found), before);
      assert.ok(found.every(({ version }) => version > newest));
    };
    await check();
    await cluster.killAll();
    await cluster.startAll();
    await cluster.waitForTable("copy", 3);
    await client.admin.splitTable("copy", "start");
    await waitFor(
      "the split",
      async () => (await client.admin.splitTable("copy", "query")).splitTo === 0,
      WAIT,
    );
    await cluster.kill("r2");
    await check();
  });
  Deno.removeSync(store.dir, { recursive: true });
});

Deno.test(
  "A backup of 88cba0c5 is restored before and after an upgrade, and survives a rollback",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const store = makeStore();
      const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
      const flags = [`--backup-stores=${store.settings["backup-stores"]}`];
      await using client = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
      const restart = async (program) => {
        await replica.stop();
        await replica.start(program, [...flags, `--meta=${meta.address}`]);
      };
      const fallbacks = () =>
        Deno.readTextFileSync(meta.log).split("cannot install files").length - 1;
      try {
        await meta.start(ROOT, flags);
        await restart(old);
        await waitFor(
          "the server",
          async () => (await client.admin.listNodes()).length === 1,
          WAIT,
        );
        await client.admin.createTable("t", { partitionCount: 2, replicaCount: 1 });
        await client.table("t").batchSet(
          Array.from(
            { length: 100 },
            (_, i) => ({ hashKey: `h${i}`, sortKey: "s", value: `${i}` }),
          ),
        );
        const rows = contentOf(await scan(client.table("t")));
        await run(ROOT, "shell", `--meta=${meta.address}`, "-e", "backup_app t -b here");
        for (const [target, next] of [["written", ROOT], ["installed", old]]) {
          assert.equal((await restore(client, { table: "t", target })).rows, 100);
          await restart(next);
          assert.deepEqual(contentOf(await scan(client.table(target))), rows);
          assert.equal(fallbacks(), 2);
        }
      } finally {
        await Promise.all([meta.kill(), replica.kill()]);
        Deno.removeSync(store.dir, { recursive: true });
      }
    }, RELEASES.find((commit) => commit.startsWith("88cba0c5"))),
);

Deno.test(
  "Members of 7c4cab32 install files together with newer ones, and keep the versions after their upgrade",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const store = makeStore();
      const meta = new Server("meta", "m1", dir);
      const [older, newer] = ["r1", "r2"].map((name) => new Server("replica", name, dir));
      const flags = [`--backup-stores=${store.settings["backup-stores"]}`];
      const replicaFlags = [...flags, `--meta=${meta.address}`];
      await using client = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
      try {
        await meta.start(ROOT, flags);
        await Promise.all([older.start(old, replicaFlags), newer.start(ROOT, replicaFlags)]);
        await waitFor(
          "the servers",
          async () => (await client.admin.listNodes()).length === 2,
          WAIT,
        );
        await client.admin.createTable("t", { partitionCount: 2, replicaCount: 2 });
        await client.table("t").batchSet(
          Array.from(
            { length: 100 },
            (_, i) => ({ hashKey: `h${i}`, sortKey: "s", value: `${i}` }),
          ),
        );
        await run(ROOT, "shell", `--meta=${meta.address}`, "-e", "backup_app t -b here");
        assert.equal((await restore(client, { table: "t", target: "copy" })).rows, 100);
        assert.doesNotMatch(Deno.readTextFileSync(meta.log), /cannot install files/);
        const versions = async () =>
          (await scan(client.table("copy"))).map(({ version }) => version).sort();
        const before = await versions();
        // Each partition has one version, and both can be installed in the same millisecond.
        assert(new Set(before).size <= 2);
        const originals = await scan(client.table("t"));
        assert(before.every((restored) => originals.every(({ version }) => version < restored)));
        await older.stop();
        await older.start(ROOT, replicaFlags);
        await waitFor("both members", async () => {
          const { partitions } = await client.admin.tableConfig("copy");
          return partitions.every(({ secondaries }) => secondaries.length === 1);
        }, WAIT);
        await newer.stop();
        assert.deepEqual(await versions(), before);
        assert.deepEqual(
          contentOf(await scan(client.table("copy"))),
          contentOf(
            Array.from(
              { length: 100 },
              (_, i) => ({ hashKey: utf8(`h${i}`), value: utf8(`${i}`), expireTs: 0 }),
            ),
          ),
        );
      } finally {
        await Promise.all([meta, older, newer].map((server) => server.kill()));
        Deno.removeSync(store.dir, { recursive: true });
      }
    }, RELEASES.find((commit) => commit.startsWith("7c4cab32"))),
);
