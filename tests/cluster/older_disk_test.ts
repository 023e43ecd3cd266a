// The data directory of a replica server is replaced by an older copy of itself, as when an operator restores a snapshot of
// its disk: no acknowledged row is lost, whichever server comes back first. docs/internals/replication.md, "Restart" (§12.6).

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { sleep } from "../../src/base/async.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { Writer } from "../support/writer.ts";

/** Writes, copies the directory of a stopped server, writes on, and puts the copy back when `end` has ended servers. */
async function goBack(
  cluster: TestCluster,
  server: string,
  end: () => Promise<void>,
): Promise<Writer> {
  const writer = await Writer.open(cluster.metas, "t");
  writer.start();
  await writer.more(100);
  await cluster.stop(server);
  const dir = `${cluster.dir}/${server}/data`;
  cpSync(dir, `${cluster.dir}/older`, { recursive: true });
  await cluster.start(server);
  // An incarnation is the start time in seconds, or its predecessor plus one. A copy that starts with the same
  // incarnation exits and must be restarted (§12.2), but no real disk is rolled back that quickly.
  const incarnationPassed = sleep(2000);
  await cluster.waitForTable("t", 3);
  await writer.more(300);
  await incarnationPassed;
  await writer.stop();
  await end();
  Deno.removeSync(dir, { recursive: true });
  Deno.renameSync(`${cluster.dir}/older`, dir);
  return writer;
}

Deno.test("An older copy of a server's disk, started at once, costs no row", async () => {
  await withCluster({ replicas: 3, settings: { grace: "6s", lease: "5s" } }, async (cluster) => {
    await cluster.createTable("t", 6, 3);
    const writer = await goBack(cluster, "r1", () => cluster.kill("r1"));
    await cluster.start("r1");
    await cluster.waitForTable("t", 3);
    await writer.verify();
    await writer.close();
  });
});

Deno.test("An older copy of a disk that is back first after an outage costs no row", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.createTable("t", 6, 3);
    const servers = ["r1", "r2", "r3"];
    const writer = await goBack(cluster, "r1", async () => {
      await Promise.all(servers.map((name) => cluster.kill(name)));
    });
    await cluster.start("r1");
    await cluster.waitForNodes(1);
    for (const name of ["r2", "r3"]) await cluster.start(name);
    await cluster.waitForTable("t", 3);
    await writer.verify();
    writer.start();
    await writer.more(100);
    await writer.stop();
    await writer.verify();
    await writer.close();
    assert.ok(
      !cluster.outputOf("r2").includes("is corrupt and was closed"),
      "A whole copy was given up",
    );
  });
});
