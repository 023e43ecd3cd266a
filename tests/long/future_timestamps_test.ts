// Partitions that wrong clocks on all servers have pushed a year into the future work again with correct ones: TTLs without a
// command, and cross-region replication after a copy. docs/operate/clocks.md, "Future timestamps".

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { FakeClock } from "../support/fake_clock.ts";
import { withCluster } from "../support/harness.ts";
import { releasesMissing, ROOT, run, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor, waitForSuccess } from "../support/wait.ts";
import { assertNear, check, fill, YEAR } from "../support/wrong_clocks.ts";

/** A client adopts the cluster time, so the one that writes in the future is not used afterwards. */
async function inFuture(meta: Server, use): Promise<void> {
  await using client = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
  await use(client);
}

Deno.test(
  "A partition with timestamps in the future has correct TTLs after an upgrade",
  needs("faketime", "git", releasesMissing),
  async () => {
    const store = makeStore();
    const settings = {
      ...store.settings,
      "archive-interval": "500ms",
      "restore-point-interval": "2s",
    };
    await withPrevious(async (dir, old) => {
      const lines = Object.entries(settings).map(([name, value]) => `${name} = "${value}"\n`);
      Deno.writeTextFileSync(`${dir}/pegasus.toml`, lines.join(""), { append: true });
      const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
      const clock = new FakeClock(`${dir}/clock`);
      meta.env = replica.env = clock.env;
      const restart = async (program: string, seconds: number) => {
        await Promise.all([replica.stop(), meta.stop()]);
        clock.set(seconds);
        await meta.start(program, []);
        await replica.start(program, [`--meta=${meta.address}`]);
      };
      await using client = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
      const { admin } = client;
      const table = client.table("t");
      try {
        await restart(old, YEAR);
        await inFuture(meta, async (future) => {
          await waitFor(async () => (await future.admin.listNodes()).length === 1);
          await future.admin.createTable("t", { partitionCount: 2, replicaCount: 1 });
          await fill(future.table("t"));
        });

        await restart(ROOT, 0);
        await fill(table);
        await check(table);
        await admin.updateEnvs("t", { set: { default_ttl: "600" } });
        await waitForSuccess("The default TTL applies", async () => {
          await table.set("default", "s", "v");
          assertNear(await table.ttl("default", "s"), 600, "The default TTL");
          return true;
        });

        const policy = { store: "here", tables: ["t"], archiveSeconds: 86_400 };
        await admin.backups.changePolicy("p", "add", policy);
        const restorableUntil = async () =>
          (await admin.backups.policies(["p"], 1))[0].moments[0]?.spans.at(-1)?.until ?? 0;
        await waitFor("The first backup is made", async () => await restorableUntil() > 0);
        await table.set("late", "s", "v");
        const writtenAt = Date.now();
        await waitFor("A restore point is made", async () => await restorableUntil() > writtenAt);
        const wish = { store: "here", table: "t", target: "restored", untilMs: Date.now() };
        const refusal = await admin.restores.start(wish).catch(String);
        const [, time] = /timestamps in the future.*--time (\S+Z)/.exec(refusal);
        const { restore } = await admin.restores.start({ ...wish, untilMs: Date.parse(time) });
        const infoOf = async () => (await admin.restores.status(restore))!.info;
        await waitFor("The restore ends", async () => (await infoOf()).state !== "working");
        assert.equal((await infoOf()).state, "done", (await infoOf()).detail);
        assert.equal(await client.table("restored").exist("late", "s"), true);
        await check(client.table("restored"));
      } finally {
        await Promise.all([replica.kill(), meta.kill()]);
      }
    });
    Deno.removeSync(store.dir, { recursive: true });
  },
);

Deno.test(
  "Copying a table with future timestamps makes its cross-region replication work again",
  needs("faketime", "git", releasesMissing),
  () =>
    withCluster({ replicas: 1 }, (east) =>
      withPrevious(async (dir, old) => {
        const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
        const clock = new FakeClock(`${dir}/clock`);
        meta.env = replica.env = clock.env;
        const shell = (address: string, commands: string) =>
          run(ROOT, "shell", `--meta=${address}`, "-e", commands);
        const inWest = (commands: string) => shell(meta.address, commands);
        await using west = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
        await using follower = openCluster({ meta: east.metas, timeoutMs: 30_000 });
        const restart = async (program: string, seconds: number) => {
          await Promise.all([replica.stop(), meta.stop()]);
          clock.set(seconds);
          await meta.start(program, []);
          await replica.start(program, [`--meta=${meta.address}`]);
        };
        try {
          await restart(old, 0);
          await waitFor(async () => (await west.admin.listNodes()).length === 1);
          await inWest(`add_cluster west 1 --self; add_cluster east 2 -m ${east.metas}`);
          await inWest("create orders -p 2 -r 1; add_dup orders east --wait");
          await restart(old, YEAR);
          await inFuture(meta, (future) => fill(future.table("orders")));
          await restart(ROOT, 0);
          await fill(west.table("orders"));
          await west.table("orders").set("late", "s", "v");
          const isRefused = async () => /a day ahead/.test(await inWest("query_dup orders -d"));
          await waitFor("East refuses the rows", isRefused);
          assert.equal(await follower.table("orders").exist("late", "s"), false);

          await inWest("create orders_new -p 2 -r 1; use orders; copy_data orders_new");
          await inWest("remove_dup orders 1 --force; drop orders --yes; rename orders_new orders");
          await shell(east.metas[0], "drop orders --yes");
          await inWest("add_dup orders east --wait");

          await inWest("use orders; set after s v");
          await using reader = openCluster({ meta: east.metas, timeoutMs: 30_000 });
          const copy = reader.table("orders");
          await waitFor("East receives new writes", () => copy.exist("after", "s"));
          assert.equal(await copy.exist("late", "s"), true);
          assertNear(await copy.ttl("kept0", "s"), 30 * 86_400, "The TTL in east");
        } finally {
          await Promise.all([replica.kill(), meta.kill()]);
        }
      })),
);
