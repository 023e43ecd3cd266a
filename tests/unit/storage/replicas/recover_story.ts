// The stage of recover_shard_test.ts: shards on a forgetful disk that log what a seed says, and a plain model of what
// must be there after a crash.

import assert from "node:assert/strict";
import { type Files, FilesError } from "../../../../src/base/files.ts";
import type { Prng } from "../../../../src/base/prng.ts";
import { decodeMutation, type Mutation } from "../../../../src/schema/mutation.ts";
import { type LogRecord, type PrivateLog, RecordKind } from "../../../../storage/wal/log.ts";
import { decodeBallot } from "../../../../storage/wal/log_format.ts";
import {
  type RecoveredShard,
  recoverShard,
  removeForeignSharedLogs,
} from "../../../../storage/replicas/recover_shard.ts";
import type { StoragePlan } from "../../../../storage/replicas/data_dir.ts";
import { ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import type { MemoryFiles } from "../../../sim/memory_files.ts";
import { ballotRecord, mutationRecord, PARTITION } from "../wal/log_fixture.ts";

function versions(mutations: readonly Mutation[]): string {
  return mutations.map(({ decree, ballot }) => `${decree}@${ballot}`).join(" ");
}

/** One replica of the simulated shard: everything ever logged, and what was confirmed. */
export interface Model {
  readonly partition: number;
  generation: number;
  records: LogRecord[];
  confirmed: number;
  ballot: number;
  next: number;
}

/** What the first `count` records leave above `durable`, written as plainly as possible. */
function fold(records: readonly LogRecord[], count: number, durable: number): string {
  const kept = new Map<number, number>();
  for (const record of records.slice(0, count)) {
    if (record.kind === RecordKind.BALLOT) {
      const { ballot, reconcileEnd } = decodeBallot(record.payload)!;
      for (const [d, b] of kept) if (d > reconcileEnd && b < ballot) kept.delete(d);
    } else {
      const { ballot, decree } = decodeMutation(record.payload)!;
      if (decree > durable && (kept.get(decree) ?? 0) <= ballot) kept.set(decree, ballot);
    }
  }
  return [...kept].sort(([a], [b]) => a - b).map(([d, b]) => `${d}@${b}`).join(" ");
}

function nextRecord(model: Model, prng: Prng): LogRecord {
  const sequence = model.records.length + 1;
  const { partition, generation } = model;
  if (prng.chance(0.1)) {
    const reconcileEnd = Math.max(0, model.next - 1 - prng.below(4));
    model.next = reconcileEnd + 1;
    return { ...ballotRecord(sequence, ++model.ballot, reconcileEnd, partition), generation };
  }
  const decree = model.next++;
  const bytes = prng.below(300);
  return mutationRecord(sequence, { partition, generation, decree, ballot: model.ballot, bytes });
}

export const SHARD_COUNT_MAX = 2;

const STORAGE = storageOf("/data", "/logs");

export function storageOf(path: string, logDir: string): Omit<StoragePlan, "incarnation"> {
  const dataDirs = [{ tag: "a", path }, { tag: "b", path: `${path}/second` }];
  return { dataDirs, logDir, formerLogDirs: [], lostLog: "", wasClean: true, boot: "" };
}

export async function openShard(files: Files, incarnation: number, prng: Prng, shardCount = 1) {
  const shards: RecoveredShard[] = [];
  for (let shard = 0; shard < shardCount; shard++) {
    shards.push(
      await recoverShard({
        files,
        storage: STORAGE,
        shard,
        shardCount,
        incarnation,
        fsync: "group",
        sharedSegmentBytes: 800 + prng.below(3000),
        privateSegmentBytes: 500 + prng.below(1000),
      }),
    );
  }
  await removeForeignSharedLogs(files, STORAGE, shardCount);
  return shards;
}

/** Checks a recovered replica against its model and forgets what was lost legally. */
export function check(
  model: Model,
  found: RecoveredShard["replicas"][number],
  label: string,
): void {
  const { recovery, dir, privateLog } = found;
  assert.ok(
    recovery.lastSequence >= model.confirmed,
    `${label}: ${recovery.lastSequence} of ${model.confirmed} confirmed records`,
  );
  assert.equal(
    versions(recovery.mutations),
    fold(model.records, recovery.lastSequence, dir.manifest.durable),
    label,
  );
  for (const mutation of recovery.mutations) {
    const original = model.records.find(({ kind, payload }) => {
      const m = kind === RecordKind.MUTATION ? decodeMutation(payload)! : undefined;
      return m?.decree === mutation.decree && m.ballot === mutation.ballot &&
        m.timestampUs === mutation.timestampUs;
    });
    assert.deepEqual(decodeMutation(original!.payload), mutation, label);
  }
  assert.equal(privateLog.lastSequence, recovery.lastSequence, label);
  assert.equal(privateLog.syncedSequence, recovery.lastSequence, label);
  model.records = model.records.slice(0, recovery.lastSequence);
  model.confirmed = recovery.lastSequence;
  const last = [...fold(model.records, Infinity, 0).matchAll(/(\d+)@/g)].at(-1);
  model.next = Number(last?.[1] ?? 0) + 1;
  model.ballot = recovery.ballot;
}

/** Random appends, syncs, checkpoints and collections on all replicas. */
export async function work(
  shards: readonly RecoveredShard[],
  models: readonly Model[],
  prng: Prng,
): Promise<void> {
  const found = new Map(
    shards.flatMap((shard, s) =>
      shard.replicas.map((replica) =>
        [replica.dir.manifest.partition, { ...replica, shard: s }] as const
      )
    ),
  );
  const pending = shards.map(() => new Map<number, () => void>());
  shards.forEach(({ sharedLog }, s) => {
    sharedLog.onDurable = (position) => {
      for (const [p, confirm] of pending[s]!) {
        if (p > position) break;
        confirm();
        pending[s]!.delete(p);
      }
    };
  });
  const synced = (partition: number, generation: number): number => {
    const model = models.find((m) => m.partition === partition && m.generation === generation);
    const log: PrivateLog | undefined = found.get(partition)?.privateLog;
    return model === undefined || log === undefined ? Infinity : log.syncedSequence;
  };
  for (let step = 0; step < 25; step++) {
    for (const model of models) {
      const replica = found.get(model.partition);
      if (replica === undefined) continue;
      for (let i = prng.below(3); i > 0; i--) {
        const record = nextRecord(model, prng);
        model.records.push(record);
        const position = shards[replica.shard]!.sharedLog.append(record);
        pending[replica.shard]!.set(position, () => model.confirmed = record.sequence);
        replica.privateLog.append(record);
      }
      if (prng.chance(0.3)) replica.privateLog.write();
      if (prng.chance(0.15)) await replica.privateLog.sync();
      if (prng.chance(0.05)) await checkpoint(model, replica);
    }
    for (const { sharedLog } of shards) if (prng.chance(0.2)) await sharedLog.collect(synced);
    for (let i = prng.below(10); i > 0; i--) await Promise.resolve();
  }
}

/** The engine's part is only pretended: everything confirmed is durable in it. */
async function checkpoint(
  model: Model,
  { dir, privateLog }: RecoveredShard["replicas"][number],
): Promise<void> {
  const held = fold(model.records, model.confirmed, 0);
  const durable = Number([...held.matchAll(/(\d+)@/g)].at(-1)?.[1] ?? 0);
  // Only what no later truncation can take back may be durable; the model truncates at most 3
  // decrees.
  const safe = Math.max(dir.manifest.durable, durable - 8);
  const { ballot } = model;
  const { syncedSequence } = privateLog;
  await dir.update({ durable: safe, ballot, syncedSequence, savedSequence: syncedSequence });
  await privateLog.collect(safe, 0);
}

export async function crash(
  files: MemoryFiles,
  shards: readonly RecoveredShard[],
  prng: Prng,
): Promise<void> {
  const stopped = shards.map(({ sharedLog }) => sharedLog);
  for (const log of stopped) log.onDurable = () => {};
  if (prng.chance(0.3)) files.processCrash();
  else files.powerLoss(prng);
  files.fault = () => {
    throw new FilesError("io", "Cannot do it: the process is dead");
  };
  for (const { sharedLog, replicas } of shards) {
    await sharedLog.close();
    for (const { privateLog } of replicas) await privateLog.close().catch(() => {});
  }
  files.fault = () => {};
}

export async function createReplicas(
  files: Files,
  count: number,
  dataDir = "/data",
): Promise<Model[]> {
  const models: Model[] = [];
  for (let i = 0; i < count; i++) {
    const partition = PARTITION + i;
    // The last one is on the second disk.
    const path = storageOf(dataDir, "").dataDirs[i === 2 ? 1 : 0]!.path;
    await ReplicaDir.create(files, path, {
      partition,
      generation: 1,
      ballot: 1,
      durable: 0,
      syncedSequence: 0,
      tableName: "t",
      partitionCount: count,
      info: null,
      copies: 0,
    });
    models.push({ partition, generation: 1, records: [], confirmed: 0, ballot: 1, next: 1 });
  }
  return models;
}
