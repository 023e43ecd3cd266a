// What operators are told about a backup that is not a consistent snapshot, and about a restore that does not fit.

import assert from "node:assert/strict";
import { inParallel } from "../../src/base/async.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore, markInconsistent } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { needs } from "../support/requirements.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { waitFor } from "../support/wait.ts";

const MIB = 1024 * 1024;

async function pegasus(...args: string[]) {
  const command = new Deno.Command(Deno.execPath(), { args: ["run", "-A", MAIN, ...args] });
  const { code, stdout, stderr } = await command.output();
  return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

Deno.test("a backup that is not a consistent snapshot says so when it is listed and restored", async () => {
  const store = makeStore();
  await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    const backup = await backUp(cluster, ["t"]);
    const shell = (line: string) => pegasus("shell", `--meta=${cluster.metas[0]}`, "-e", line);
    const repository = ["--stores", `${store.dir}/stores.toml`, "-b", "here"];
    const commands = (target: string) => [
      () => shell("ls_backup -b here"),
      () => shell(`restore_app t -b here -n ${target}`),
      () => pegasus("backup", "ls", ...repository, "--cluster", cluster.cluster),
    ];
    const warning = `backup ${backup} is not a consistent snapshot`;
    for (const [target, warns] of [["first", false], ["second", true]]) {
      for (const run of commands(target)) {
        const { code, text } = await run();
        assert.deepEqual([code, text.includes(warning)], [0, warns], text);
      }
      if (warns) break;
      // The leader caches manifests, which never change.
      await cluster.stop("m1");
      markInconsistent(store.dir);
      await cluster.start("m1");
      await cluster.waitForTable("t", 1);
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

Deno.test(
  "a restore that does not fit is refused before it creates a table",
  needs(smallDiskMissing),
  async () => {
    const store = makeStore();
    const options = { replicas: 1, smallDisks: { r1: 256 }, settings: store.settings };
    await withCluster(options, async (cluster) => {
      await cluster.createTable("t", 2, 1);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
      const random = seeded("rows");
      const keys = Array.from({ length: 300 }, (_, i) => `row ${i}`);
      await inParallel(
        keys,
        4,
        (key) => client.table("t").set(key, "", randomBytes(random, 100_000)),
      );
      await backUp(cluster, ["t"]);
      const disk = cluster.smallDisks.get("r1")!;
      const restore = (dryRun: boolean) =>
        client.admin.restores.start({ store: "here", table: "t", target: "copy", dryRun })
          .then(() => "accepted", String);
      assert.equal(await restore(true), "accepted");
      await waitFor("the meta leader knows that the disk is nearly full", async () => {
        disk.fill(35 * MIB);
        return await restore(true) !== "accepted";
      });
      assert.match(await restore(false), /Cannot restore "copy".*disk space for only/);
      assert.deepEqual((await client.admin.listTables()).tables.map(({ name }) => name), ["t"]);
      disk.free();
      await waitFor("the restore fits again", async () => await restore(true) === "accepted");
    });
    Deno.removeSync(store.dir, { recursive: true });
  },
);
