// All tables are replaced from a backup while a server is down, and a backup starts during the switch.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { waitFor } from "../support/wait.ts";

const NAMES = ["a", "b"];

Deno.test("tables are replaced together, keep their replica count, and are in a concurrent backup", async () => {
  const { dir, settings } = makeStore();
  await withCluster({ settings }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const { admin } = client;
    const write = (value) =>
      Promise.all(NAMES.map((name) => client.table(name).set("h", "s", value)));
    for (const name of NAMES) await cluster.createTable(name, 1, 3);
    await write("good");
    await backUp(cluster, []);
    await write("bad");
    await cluster.kill("r3");
    await cluster.waitForExactly(2);

    const command = "restore_app '*' -b here --replace";
    const shell = new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", MAIN, "shell", "--meta", cluster.metas[0], "--yes", "-e", command],
    }).output();
    let backup;
    await waitFor("both tables are replaced", async () => {
      const { tables } = await admin.listTables("available");
      const named = tables.filter(({ name }) => NAMES.includes(name));
      const old = named.filter(({ tableId }) => tableId <= 2).length;
      assert(old === 0 || old === named.length, "old and restored tables are visible together");
      if (old < 2) backup ??= backUp(cluster, []);
      return old === 0 && named.length === 2;
    }, { timeoutMs: 120_000 });
    assert.match(fromUtf8((await shell).stdout), /"a" has 1 row.*"b" has 1 row/s);

    await cluster.start("r3");
    const look = { store: "here", backup: await backup, work: "files", dryRun: true };
    const { tables } = await admin.restores.start(look);
    for (const name of NAMES) {
      assert(tables.includes(name), `the backup has only ${tables}`);
      await cluster.waitForTable(name, 3);
      assert.equal(fromUtf8(await client.table(name).get("h", "s")), "good");
    }
  });
  Deno.removeSync(dir, { recursive: true });
});
