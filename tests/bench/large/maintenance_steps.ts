// The steps of `bench:large` that measure maintenance. They need far more time and space at full size, so they run only on request.

import assert from "node:assert/strict";
import { SETS_FOLDER } from "../../../roles/process/backup_stores.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { makeSet, type SetRow } from "../../support/bulk_set.ts";
import { hashKeyOf } from "./dataset.ts";
import { planCluster, type Rig, SERVERS, TABLE } from "./rig.ts";
import type { Step } from "./steps.ts";

const backUp = (rig: Rig): Promise<void> => rig.shell(`backup_app ${TABLE} -b local`);

/** The primary is killed and restarted at once. The step ends when it is a member again. */
const crash: Step = {
  name: "crash",
  async run(rig) {
    const [before, [primary]] = [rig.snapshots, await rig.members()];
    await rig.servers.kill(primary!);
    await rig.servers.start(primary!);
    await rig.until(async () => /primary|secondary/.test(await rig.command(primary!, "replicas")));
    await rig.untilMembers(3);
    assert.equal(rig.snapshots, before, "A restart must take no snapshot");
  },
};

/** The step with flags runs first, and leaves its backup to the other. */
function restore(name: string, ...flags: string[]): Step {
  const restartAll = async (rig: Rig, flags: string[]): Promise<void> => {
    for (const server of SERVERS) await rig.restart(server, ...flags);
  };
  return {
    name,
    movesData: true,
    async prepare(rig) {
      if (flags.length > 0) await restartAll(rig, flags);
      await backUp(rig);
    },
    async run(rig) {
      await rig.shell(`restore_app ${TABLE} -b local -n restored --replica_count 1`);
      const { rows } = rig.options.data;
      assert.equal((await rig.client.admin.restores.list())[0]!.rows, rows);
      assert.ok(await rig.client.table("restored").get(hashKeyOf(rows - 1), ""));
    },
    async cleanUp(rig) {
      await rig.client.admin.dropTable("restored");
      if (flags.length > 0) return await restartAll(rig, []);
      // The cluster may write to the repository while it is being removed.
      const { dir } = rig.options;
      diskFiles.rename(`${dir}/backup/large`, `${dir}/old-backup`);
      await diskFiles.discard(`${dir}/old-backup`);
    },
  };
}

const diskMigration: Step = {
  name: "disk-migration",
  movesData: true,
  async run(rig) {
    const name = (await rig.members()).at(-1)!;
    const [from, { address }] = [rig.dataDirOf(name), rig.servers.entry(name)];
    const { stats } = (await rig.client.admin.listNodes()).find(({ node }) => node === address)!;
    const { tag } = stats!.disks.find(({ path }) => path !== from)!;
    const before = rig.snapshots;
    await rig.shell(`disk_migrate ${formatPartition(rig.partition)} ${address} ${tag}`);
    await rig.untilMembers(3);
    assert.notEqual(rig.dataDirOf(name), from);
    assert.equal(rig.snapshots, before, "No other server may copy the replica meanwhile");
  },
};

/** A server begins a pass when it starts. The pass skips files that are compacted before it reaches them. */
const scrub: Step = {
  name: "scrub",
  movesData: true,
  prepare: (rig) => rig.restart(rig.victim, "--scrub-bytes-per-second=64MiB"),
  async run(rig) {
    const scrubbed = async (): Promise<number> =>
      Number((await rig.command(rig.victim, "metrics", "scrub_bytes_total")).split(" ").at(-1));
    await rig.until(async () => {
      const before = await scrubbed();
      await rig.pause(2);
      return before > 0 && await scrubbed() === before;
    });
  },
};

/** Adds a thousand rows that are spread over the whole key range. */
const bulkLoad: Step = {
  name: "bulk-load",
  async prepare({ options: { dir, data } }) {
    const rowOf = (
      i: number,
    ): SetRow => [hashKeyOf(Math.floor(i * data.rows / 1000)), "added", "v"];
    await makeSet(
      `${dir}/backup/${SETS_FOLDER}/added`,
      1,
      Array.from({ length: 1000 }, (_, i) => rowOf(i)),
    );
  },
  async run(rig) {
    await rig.shell(`bulk_load start ${TABLE} local/added --wait`);
    assert.ok(await rig.client.table(TABLE).get(hashKeyOf(0), "added"));
  },
};

/** The first copy to another cluster, which has one server. */
const duplication: Step = {
  name: "duplication",
  movesData: true,
  async run(rig) {
    const { regions } = rig.client.admin;
    const other = planCluster(`${rig.options.dir}/other`, 1);
    try {
      await other.startAll();
      await using remote = openCluster({ meta: other.metas });
      await rig.until(async () => (await remote.admin.listNodes()).length === 1);
      await regions.add("here", 1, [], true);
      await regions.add("other", 2, other.metas);
      await regions.share(TABLE, "other", { remoteReplicas: 1 });
      await rig.until(async () =>
        (await regions.status(TABLE))[0]!.streams[0]!.state === "following"
      );
      assert.ok(await remote.table(TABLE).get(hashKeyOf(rig.options.data.rows - 1), ""));
    } finally {
      await other.killAll();
    }
  },
  cleanUp: ({ options }) => diskFiles.discard(`${options.dir}/other`),
};

/** Includes the cleanup, but not the ten minutes for which that waits by default. */
const split: Step = {
  name: "split",
  async prepare(rig) {
    await rig.command("m1", "config-set", "garbage-delay", "1s");
    for (const name of await rig.members()) {
      await rig.restart(name, "--split-remove-rows-per-second=100000");
    }
  },
  async run(rig) {
    await rig.client.admin.splitTable(TABLE, "start");
    await rig.until(async () => {
      const { partitionCount, splitTo, uncleaned } = await rig.client.admin.splitTable(
        TABLE,
        "query",
      );
      return partitionCount === 2 && splitTo === 0 && uncleaned === 0;
    });
  },
};

/** They run in this order, after the other steps. */
export const MAINTENANCE_STEPS: readonly Step[] = [
  crash,
  { name: "backup", movesData: true, run: backUp },
  restore("restore-unthrottled", "--backup-bytes-per-second=64GiB"),
  restore("restore"),
  diskMigration,
  scrub,
  bulkLoad,
  { name: "compaction", run: (rig) => rig.shell(`manual_compact ${TABLE}`) },
  duplication,
  split,
];
