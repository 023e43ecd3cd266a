// The steps of `bench:large`, in the order in which they run. Each leaves the partition with three members.

import assert from "node:assert/strict";
import { crc32 } from "../../../src/base/crc.ts";
import { REPLICATION } from "../../../src/config/replica_settings.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../src/schema/key_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../../storage/leveldb/level_engine.ts";
import { ReplicaDir, replicaPath } from "../../../storage/replicas/replica_dir.ts";
import type { Rig } from "./rig.ts";

const DEFAULT_RATE = `${REPLICATION.fields.copyBytesPerSecond.default}B`;

/** One measured operation. Only `run` is measured, and it throws if the operation has a wrong result. */
export interface Step {
  readonly name: string;
  /** The verifying client does not run beside it. */
  readonly isOffline?: boolean;
  /** It moves the whole replica once, so it has a rate. */
  readonly movesData?: boolean;
  prepare?(rig: Rig): Promise<void>;
  run(rig: Rig): Promise<void>;
  cleanUp?(rig: Rig): Promise<void>;
}

/** A server returns without its replica. The blacklist delays the repair until the measurement begins. */
function rebuild(name: string, rate: string): Step {
  const blackList = async ({ client, servers }: Rig, action: "add" | "remove"): Promise<void> => {
    for (const node of servers.replicas) await client.admin.blackList(action, node);
  };
  return {
    name,
    movesData: true,
    async prepare(rig) {
      await blackList(rig, "add");
      await rig.servers.stop(rig.victim);
      await rig.untilMembers(2);
      await diskFiles.discard(replicaPath(rig.dataDirOf(rig.victim), rig.partition));
      await rig.servers.start(rig.victim);
      await rig.configure("copy-bytes-per-second", rate);
    },
    async run(rig) {
      const before = rig.snapshots;
      await rig.client.admin.blackList("remove", rig.servers.entry(rig.victim).address);
      await rig.untilMembers(3);
      assert.equal(rig.snapshots - before, 1, "The rebuild must take one snapshot");
    },
    async cleanUp(rig) {
      await blackList(rig, "remove");
      await rig.configure("copy-bytes-per-second", DEFAULT_RATE);
    },
  };
}

/** The yardstick for an unthrottled rebuild. */
const cp: Step = {
  name: "cp",
  movesData: true,
  async run({ options: { data, dir, signal } }) {
    const args = ["-c", 'cp -r "$0" "$1" && sync', data.path, `${dir}/cp`];
    assert.ok((await new Deno.Command("sh", { args, signal }).spawn().status).success, "cp failed");
  },
  cleanUp: ({ options }) => diskFiles.discard(`${options.dir}/cp`),
};

const reboot: Step = {
  name: "reboot",
  async run(rig) {
    const before = rig.snapshots;
    await rig.servers.kill(rig.victim);
    await Promise.all([rig.untilMembers(2), rig.pause(rig.options.absenceSeconds)]);
    await rig.servers.start(rig.victim);
    await rig.untilMembers(3);
    assert.equal(rig.snapshots, before, "A reboot must take no snapshot");
  },
};

async function digestOf(rig: Rig, name: string): Promise<{ rows: number; checksum: number }> {
  const { enginePath } = ReplicaDir.open(diskFiles, rig.dataDirOf(name), rig.partition);
  const engine = await openLevelEngine(enginePath, { createIfMissing: false, isInUse: true });
  const iterator = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  let [rows, checksum] = [0, 0];
  try {
    for (let page; (page = await iterator.next(1000)).length > 0; rows += page.length) {
      rig.options.signal.throwIfAborted();
      for (const [key, value] of page) checksum = crc32(value, crc32(key, checksum));
    }
  } finally {
    await iterator.close();
    await engine.close();
  }
  return { rows, checksum };
}

/** Compares every row of the rebuilt replica with another member's. It stops the cluster. */
const compare: Step = {
  name: "compare",
  isOffline: true,
  async run(rig) {
    await rig.verifier.checkWritten();
    const other = (await rig.settle()).find((name) => name !== rig.victim)!;
    await rig.servers.stopAll();
    const [rebuilt, original] = await Promise.all(
      [rig.victim, other].map((name) => digestOf(rig, name)),
    );
    assert.deepEqual(rebuilt, original);
    assert.equal(rebuilt!.rows, rig.options.data.rows);
  },
};

/** The steps that measure rebuilds and reboots. */
export const STEPS: readonly Step[] = [
  { name: "baseline", run: (rig) => rig.pause(rig.options.baselineSeconds) },
  rebuild("rebuild", DEFAULT_RATE),
  rebuild("rebuild-unthrottled", "0B"),
  cp,
  reboot,
  compare,
];
