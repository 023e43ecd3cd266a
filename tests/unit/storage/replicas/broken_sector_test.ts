// A disk that cannot give back a sector of the shared log: the shard starts, and only replicas that may have lost
// something by it are condemned, or know it. docs/internals/log-format.md, "Reading".

import assert from "node:assert/strict";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { recoverShard } from "../../../../storage/replicas/recover_shard.ts";
import { ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { mutationRecord, PARTITION } from "../wal/log_fixture.ts";

const LOG = "/data/shared.0/log.000000000";
/** Written to its private log as well; only to the shared log; only at the beginning, then idle. */
const [SAFE, BEHIND, IDLE] = [PARTITION, PARTITION + 1, PARTITION + 2] as const;
const RECORDS = 50;

function recover(files: MemoryFiles, incarnation: number) {
  const dataDirs = [{ tag: "a", path: "/data" }];
  const place = { dataDirs, logDir: "/data", formerLogDirs: [] };
  return recoverShard({
    files,
    storage: { ...place, lostLog: "", wasClean: false, boot: "" },
    ...{ shard: 0, shardCount: 1, incarnation, fsync: "group", sharedSegmentBytes: 20_000 },
  });
}

/** A shard that was killed after {@link RECORDS} records of 500 bytes of each busy replica. */
async function crashed(): Promise<MemoryFiles> {
  const files = new MemoryFiles();
  for (const partition of [SAFE, BEHIND, IDLE]) {
    const counts = { generation: 1, ballot: 1, durable: 0, syncedSequence: 0, copies: 0 };
    const table = { tableName: "t", partitionCount: 3, info: null };
    await ReplicaDir.create(files, "/data", { partition, ...counts, ...table });
  }
  const { sharedLog, replicas } = await recover(files, 1);
  const write = async (partition: PartitionId, sequence: number) => {
    const record = mutationRecord(sequence, { partition, bytes: 500 });
    const { privateLog } = replicas.find(({ dir }) => dir.manifest.partition === partition)!;
    if (partition !== BEHIND) privateLog.append(record);
    const durable = new Promise((resolve) => sharedLog.onDurable = resolve);
    sharedLog.append(record);
    await durable;
  };
  await write(IDLE, 1);
  for (let sequence = 1; sequence <= RECORDS; sequence++) {
    for (const partition of [SAFE, BEHIND]) await write(partition, sequence);
  }
  for (const { privateLog } of replicas) await privateLog.sync();
  files.processCrash();
  return files;
}

function breakSector(files: MemoryFiles, broken: string, at: number): void {
  files.isBroken = (path, from, to) => path === broken && from < at + 512 && to > at;
}

Deno.test("recoverShard condemns only those that a broken sector may have cost something", async () => {
  const files = await crashed();
  breakSector(files, `${LOG}1`, 10_000);
  const { replicas, condemned, damage } = await recover(files, 2);
  assert.deepEqual(condemned.map(({ partition }) => partition), [BEHIND]);
  assert.deepEqual(replicas.map(({ recovery }) => recovery.lastSequence), [RECORDS, 1]);
  assert.deepEqual(damage.map(({ file }) => file), [`${LOG}1`]);
});

Deno.test("recoverShard takes a broken sector at the end for a torn tail, not for nothing", async () => {
  const files = await crashed();
  const last = `/data/shared.0/${files.list("/data/shared.0").at(-1)}`;
  const blocks = files.readFile(last).findLastIndex((byte) => byte !== 0);
  breakSector(files, last, blocks - 100);
  const { replicas, condemned } = await recover(files, 2);
  assert.deepEqual(condemned, []);
  const behind = replicas.find(({ dir }) => dir.manifest.partition === BEHIND)!;
  assert.ok(behind.recovery.lastSequence < RECORDS);
  assert.ok(behind.recovery.tornTail, "it does not lead before it has asked the others");
});
