// A real server with a slow disk is excluded under load, operators see why, and it returns when the disk has recovered.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { SlowDisk } from "../support/faults/slow_disk.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { Writer } from "../support/writer.ts";

const PATIENCE = { timeoutMs: 120_000 };

async function shell({ metas, cluster }, ...words) {
  const args = ["run", "-A", MAIN, "shell", "--meta", metas[0], "--cluster", cluster, ...words];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

Deno.test("a server with a slow disk is excluded, shown and readmitted", needs("cc"), async () => {
  const controlFile = Deno.makeTempFileSync();
  const disk = await SlowDisk.create(controlFile);
  // The high floor keeps a busy test machine from making any other server slow.
  const settings = {
    "degraded-window": "5s",
    "degraded-recovery": "1s",
    "degraded-latency": "60ms",
  };
  const through = (name) => name === "r2" ? disk.through : [];
  await withCluster({ settings, through }, async (cluster) => {
    await cluster.createTable("t", 6, 3);
    const client = openCluster({ meta: cluster.metas });
    const writer = await Writer.open(cluster.metas, "t", 2);
    const slow = cluster.addressOf("r2");
    const info = async () => (await client.admin.listNodes()).find(({ node }) => node === slow);
    writer.start();
    try {
      disk.setDelay(1000);
      await waitFor("the exclusion", async () => {
        const { replicas, degradation } = await info();
        return replicas === 0 && degradation?.state === "excluded" && degradation.cause === "disk";
      }, PATIENCE);
      await writer.more(20);
      const rows = JSON.parse(await shell(cluster, "--json", "-e", "nodes"));
      const { status, health, evidence, action } = rows.find(({ address }) => address === slow);
      assert.deepEqual([status, health], ["ALIVE", "excluded"]);
      assert.ok(evidence.length > 0 && action.length > 0);
      const metrics = await (await fetch(`http://${cluster.httpOf("m1")}/metrics`)).text();
      assert.ok(metrics.includes(`pegasus_meta_degraded_nodes{node="${slow}",state="excluded"`));
      disk.setDelay(0);
      await waitFor("its primaries to return", async () => (await info()).primaries > 0, PATIENCE);
      await shell(cluster, "-e", `exclude ${slow}`);
      await waitFor("the manual exclusion", async () => (await info()).replicas === 0, PATIENCE);
      await shell(cluster, "-e", `readmit ${slow}`);
      await cluster.waitForTable("t", 3);
      await writer.stop();
      await writer.verify();
    } finally {
      disk.setDelay(0);
      await writer.stop();
      await Promise.all([writer.close(), client.close()]);
    }
  });
  Deno.removeSync(controlFile);
});
