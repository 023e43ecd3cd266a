// After a crash, the offline commands read the writes that only the shared log has, or they fail.

import assert from "node:assert/strict";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "../shell/fake_shell.ts";
import { LAST, makeDirs, rescued, written } from "./one_replica.ts";

const run = (...args: string[]) => runOn(new FakeCluster(), "--json", ...args);

Deno.test("The offline commands find every acknowledged row of a crashed server", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-offline-" });
  try {
    const { crashed, stopped } = await makeDirs(`${dir}/server`);
    const replica = `${crashed}/replicas/1.0`;
    const assertScanned = async (...flags: string[]) => {
      const [status, out, err] = await run("local_scan", replica, ...flags);
      const rows = new Map(JSON.parse(out).map((row) => [row.sort_key, row.value]));
      assert.deepEqual([status, rows, err], [0, written(), ""]);
    };
    assert.deepEqual(await rescued(crashed), { rows: written(), damage: [] });
    await assertScanned();
    assert.equal((await run("local_get", replica, "h", `row 0${LAST} 0`))[0], 0);
    assert.equal((await run("local_get", replica, "h", `row 0${LAST - 10} 1`))[1], "null\n");

    Deno.renameSync(`${crashed}/shared.0`, `${dir}/shared.0`);
    assert.match((await rescued(crashed)).damage.join(), /last writes may be missing/);
    assert.equal((await run("local_scan", replica))[0], 1);
    assert.equal((await run("local_get", replica, "h", "row 001 2"))[0], 1);
    await assertScanned("--log_dir", dir);

    Deno.removeSync(`${stopped}/shared.0`, { recursive: true });
    assert.deepEqual(await rescued(stopped), { rows: written(), damage: [] });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
