// Real servers whose system clocks step, or are wrong from the start. docs/operate/clocks.md.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { assertNear, type ClockedCluster, withClocks, YEAR } from "../support/wrong_clocks.ts";

const ALL = ["m1", "r1", "r2", "r3"];
const OFFSET = "pegasus_clock_offset_seconds";
const LAG = "pegasus_clock_deletion_lag_seconds";

async function offsetShown(cluster: ClockedCluster, name: string, seconds: number): Promise<void> {
  const isShown = async () => {
    const nodes = await cluster.client.admin.listNodes();
    const own = nodes.find(({ node }) => node === cluster.servers.addressOf(name));
    return Math.abs((own?.clockOffsetMs ?? NaN) / 1000 - seconds) < 2;
  };
  await waitFor(`Meta shows an offset of ${seconds} s for ${name}`, isShown);
}

Deno.test("Wrong clocks lose no data and break no lock", needs("faketime"), async (t) => {
  const flagsOf = (name: string) => name === "r1" ? ["--shards=2"] : [];
  await withClocks({ flagsOf }, async (cluster) => {
    const { servers, client: { admin } } = cluster;
    await servers.createTable("t", 6, 3);
    await servers.createTable("dropped", 1, 3);
    await cluster.fill("t");
    await cluster.fill("dropped");
    const { tableId } = (await admin.listTables()).tables.find(({ name }) => name === "dropped")!;
    await admin.dropTable("dropped");

    await t.step("a replica server and the meta server step a year ahead", async () => {
      await cluster.step(["r1", "m1"], YEAR);
      await offsetShown(cluster, "r1", YEAR);
      await cluster.check("t");
      for (const name of ["r1", "m1"]) {
        assertNear(await cluster.metric(name, OFFSET), YEAR, `Offset of ${name}`);
        const [line, ...more] = cluster.logged(name, "The system clock stepped");
        assertNear(Number(/stepMs=(\d+)/.exec(line!)![1]) / 1000, YEAR, "The logged step");
        assert.deepEqual(more, []);
      }
    });

    await t.step("both start with that clock after a power failure", async () => {
      await servers.killAll();
      await servers.startAll();
      await cluster.check("t");
      await offsetShown(cluster, "r1", YEAR);
    });

    await t.step("a server that is a year behind takes over primaries", async () => {
      await cluster.step(["r1", "m1"], 0);
      await cluster.step(["r2"], -YEAR);
      await servers.kill("r3");
      await cluster.check("t");
      await servers.start("r3");
      await cluster.step(["r2"], 0);
      await offsetShown(cluster, "r2", 0);
    });

    await t.step("all clocks step a year ahead, and are corrected", async () => {
      const rows = cluster.client.table("t");
      await cluster.step(ALL, YEAR);
      await waitFor("The cluster follows", async () => !await rows.exist("kept0", "s"));
      for (const name of ALL) {
        const lags = async () => await cluster.metric(name, LAG) > YEAR / 2;
        await waitFor(`${name} delays deletions`, lags);
      }
      // These writes leave every partition with a mutation timestamp in the future.
      await Promise.all(Array.from({ length: 40 }, (_, i) => rows.set(`ahead${i}`, "s", "v")));
      await cluster.step(ALL, 0);
      for (const name of ALL) {
        const isBack = async () =>
          await cluster.metric(name, OFFSET) === 0 && await cluster.metric(name, LAG) === 0;
        await waitFor(`${name} is back at the right time`, isBack);
      }
      await cluster.check("t");
    });

    await admin.recallTable(tableId);
    await cluster.check("dropped");
  });
});
