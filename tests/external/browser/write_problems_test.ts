// While a real cluster accepts no writes, the shell, the health checks and the dashboard name the cause. When the cause ends,
// writes resume without an operator. docs/operate/troubleshooting.md, "Writes fail".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { withBrowser } from "../../support/browser.ts";
import { SlowDisk } from "../../support/faults/slow_disk.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { MAIN } from "../../support/program.ts";
import { needs } from "../../support/requirements.ts";
import { smallDiskMissing } from "../../support/small_disk.ts";
import { waitFor } from "../../support/wait.ts";

const SERVERS = ["r1", "r2", "r3"];
const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);

async function waitForWarning(cluster: TestCluster, name: string, expected: RegExp) {
  let warning;
  await waitFor(() => `${expected} from ${name}, not "${warning}"`, async () => {
    ({ warning = "" } = await (await fetch(`http://${cluster.httpOf(name)}/healthz`)).json());
    return expected.test(warning);
  }, { timeoutMs: 60_000, intervalMs: 100 });
}

async function expectEverywhere({ cluster, page, picture }, cause: string, file: string) {
  await waitForWarning(cluster, "m1", RegExp(`^4 partitions cannot be written: .*${cause}`));
  const args = [
    "run",
    "-A",
    MAIN,
    "shell",
    "--meta",
    cluster.metas[0],
    "-e",
    "cluster_info; ls -d",
  ];
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  const output = fromUtf8(stdout) + fromUtf8(stderr);
  assert.match(output, RegExp(`write_problem.*${cause}`));
  assert.match(output, RegExp(`4 partitions of "t" cannot be written: .*${cause}`));
  await page.goto(`http://${cluster.httpOf("m1")}/dashboard`);
  await page.getByText("4 partitions not fully served").waitFor();
  await page.getByText(RegExp(`Table t: .*Cause: .*${cause}`)).first().waitFor();
  await picture(file);
  await page.goto("about:blank");
}

function incrementAll({ table }) {
  return Promise.all(KEYS.map((key) => table.incr(key, "")));
}

async function ioErrorsEverywhere(stage) {
  const { cluster, disk } = stage;
  await incrementAll(stage);
  disk.failSyncs();
  const pending = incrementAll(stage);
  await expectEverywhere(stage, "disk I/O errors", "io_errors.png");
  await waitFor(
    "no server looks drained",
    async () => (await stage.admin.listNodes()).every(({ stats }) => !stats.draining),
  );
  disk.setDelay(0);
  assert.deepEqual(await pending, KEYS.map(() => 2n));
  await cluster.waitForTable("t", 3);
  for (const name of SERVERS) assert.doesNotMatch(cluster.outputOf(name), /quarantined|condemned/);
}

async function fullMetaDisk(stage) {
  const { cluster } = stage;
  const disk = cluster.smallDisks.get("m1");
  disk.fill();
  // Each change takes some of the last page of the logs.
  for (let i = 0; !cluster.outputOf("m1").includes("use its reserve"); i++) {
    assert.ok(i < 30, "The meta server does not log that it uses its reserve");
    await cluster.kill(SERVERS[i % 3]);
    await incrementAll(stage);
    await cluster.start(SERVERS[i % 3]);
    await cluster.waitForTable("t", 3);
  }
  await waitForWarning(cluster, "m1", /^The metadata store's disk is full.*reserve/);
  Deno.kill(cluster.pidOf("m1"), "SIGSTOP");
  Deno.truncateSync(`${disk.path}/reserve`);
  disk.free();
  disk.fill();
  Deno.kill(cluster.pidOf("m1"), "SIGCONT");
  const large = stage.admin.updateEnvs("t", { set: { "business.info": "x".repeat(4096) } });
  // If a check fails before this is awaited, its rejection must not hide that failure.
  large.catch(() => {});
  await waitForWarning(cluster, "m1", /nothing can fail over/);
  await cluster.kill("r2");
  await cluster.start("r2");
  // The cause to check is the one that the new process reports after OBSTACLE_MS, not the exit of the old one.
  await cluster.waitForNodes(3);
  await expectEverywhere(stage, "disk is full", "meta_disk_full.png");
  disk.free();
  await Promise.all([large, incrementAll(stage)]);
  await cluster.waitForTable("t", 3);
  await waitForWarning(cluster, "m1", /^$/);
}

async function secondFailureWithoutMeta({ cluster }) {
  await cluster.kill("m1");
  await waitForWarning(cluster, "r1", /serving continues/);
  await cluster.kill("r3");
  const stopped = `^This server cannot write .*${cluster.addressOf("r3")}.*No meta server leads`;
  await waitForWarning(cluster, "r1", RegExp(stopped));
}

Deno.test(
  "status names why writes fail, and they resume by themselves",
  needs("chromium", "cc", smallDiskMissing),
  async () => {
    const controlFile = Deno.makeTempFileSync();
    const disk = await SlowDisk.create(controlFile);
    await withCluster({
      smallDisks: { m1: 32 },
      through: (name) => name === "m1" ? [] : disk.through,
      settings: { "degraded-servers": "off" },
    }, async (cluster) => {
      await cluster.createTable("t", 4, 3);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
      await withBrowser(async (open) => {
        const stage = {
          ...await open(),
          cluster,
          disk,
          admin: client.admin,
          table: client.table("t"),
        };
        await ioErrorsEverywhere(stage);
        await fullMetaDisk(stage);
        await secondFailureWithoutMeta(stage);
      });
    }).finally(() => Deno.removeSync(controlFile));
  },
);
