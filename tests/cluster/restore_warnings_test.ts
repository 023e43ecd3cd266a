// Restores and drops that are refused, and the next steps that their refusals name.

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

Deno.test("a backup that is not a consistent snapshot is listed as such, and restored only on request", async () => {
  const store = makeStore();
  await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    const backup = await backUp(cluster, ["t"]);
    const shell = (line: string) => pegasus("shell", `--meta=${cluster.metas[0]}`, "-e", line);
    const repository = ["--stores", `${store.dir}/stores.toml`, "-b", "here"];
    const commands = (target: string) => [
      () => shell("ls_backup -b here"),
      () => shell(`restore_app t -b here -n ${target} --allow_inconsistent`),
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
    const { code, text } = await shell("restore_app t -b here -n third");
    assert.deepEqual([code, /not a consistent.*--allow_inconsistent/.test(text)], [1, true], text);
    const read = (...flags) =>
      pegasus(
        "backup",
        "export",
        "-",
        "--table=t",
        ...repository,
        "--cluster",
        cluster.cluster,
        ...flags,
      );
    const [newest, named] = [await read(), await read(`--backup=${backup}`)];
    assert.deepEqual([newest.code, named.code], [1, 0], newest.text + named.text);
    assert.match(newest.text, /not a consistent.*by its id/);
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

Deno.test("a restore to a time has all writes before it, or names the nearest backup", async (t) => {
  const store = makeStore();
  const settings = { ...store.settings, lease: "20s", grace: "25s" };
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    const shell = async (line, expected = 0) => {
      const flags = [`--meta=${cluster.metas[0]}`, "--timeout=30000", "--yes"];
      const { code, text } = await pegasus("shell", ...flags, "-e", line);
      assert.equal(code, expected, text);
      return text;
    };
    const listed = await shell(
      "create plain -p 2 -r 1; create kept -p 2 -r 1; use kept; set_app_envs backup.archive here; " +
        "set 1 s a; use plain; set 1 s a; add_compaction_operation -o delete --hashkey_pattern x; " +
        "backup_app plain kept; set 2 s b; set 2 s b --table kept; ls_backup",
    );
    const [shown] = /\d{4}-\S+ \S+Z/.exec(listed.slice(listed.indexOf("new_bytes")));
    const time = new Date().toISOString();
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    await client.table("kept").set("3", "s", "c");
    assert.match(await shell(`restore_app kept --time ${time} -n then`), /has 2 rows/);
    const refusal = await shell(`restore_app plain --time ${time} -n nearest`, 1);
    const [, command] = /no log archive.*run: (.*?)\. /.exec(refusal);
    const both = await shell(`${command}; restore_app plain --time '${shown}' -n shown`);
    assert.match(both, /"nearest" has 1 row.*"shown" has 1 row/s);
    const tables = async () => (await client.admin.listTables("available")).tables;

    await t.step("a restored table has no compaction rule", async () => {
      const ruled = (await tables()).filter(({ envs }) => envs.has("user_specified_compaction"));
      assert.deepEqual(ruled.map(({ name }) => name), ["plain"]);
    });
    await t.step("all tables are restored to the time, or none is", async () => {
      await shell(`restore_app '*' --time ${time} --replace`, 1);
      assert.equal((await tables()).length, 5);
      const text = await shell(`restore_app '*' --time ${time} --replace --allow_inconsistent`);
      assert.match(text, /^(?=.*"plain" has 1 row).*"kept" has 2 rows/s);
    });
    await t.step("a table with an unavailable partition is dropped only by force", async () => {
      await cluster.kill("r1");
      await using hasty = openCluster({ meta: cluster.metas, timeoutMs: 5000 });
      await assert.rejects(hasty.admin.dropTable("then"), /unavailable.*"drop then --force"/);
      await shell("drop then --force");
      assert.ok((await tables()).every(({ name }) => name !== "then"));
    });
  });
  Deno.removeSync(store.dir, { recursive: true });
});
