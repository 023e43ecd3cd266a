// Recovery of whole shards from real files on a forgetful disk, with a plain model of what was
// logged: what was confirmed is there, in the right versions, or the replica is condemned; never a
// wrong record. docs/internals/log-format.md, "Replay".

import assert from "node:assert/strict";
import { FilesError } from "../../../../src/base/files.ts";
import { recoverShard } from "../../../../storage/replicas/recover_shard.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { mutationRecord, PARTITION } from "../wal/log_fixture.ts";

import {
  check,
  crash,
  createReplicas,
  openShard,
  SHARD_COUNT_MAX,
  storageOf,
  work,
} from "./recover_story.ts";
import { seeded } from "../../../support/seed.ts";
Deno.test("recoverShard brings back everything confirmed over crashes", async () => {
  let collected = 0;
  for (let seed = 0; seed < 60; seed++) {
    const prng = seeded(`recover ${seed}`);
    const files = new MemoryFiles();
    const models = await createReplicas(files, 3);
    for (let life = 1; life <= 4; life++) {
      const shards = await openShard(files, life, prng, 1 + prng.below(SHARD_COUNT_MAX));
      const label = `seed ${seed}, life ${life}`;
      assert.deepEqual(shards.flatMap((shard) => shard.condemned), [], label);
      assert.deepEqual(shards.flatMap((shard) => shard.damage), [], label);
      const replicas = shards.flatMap((shard) => shard.replicas);
      assert.equal(replicas.length, models.length, label);
      for (const model of models) {
        const found = replicas.find(({ dir }) => dir.manifest.partition === model.partition);
        check(model, found!, label);
      }
      await work(shards, models, prng);
      await crash(files, shards, prng);
      if (!files.exists("/logs/shared.0/log.0000000001")) collected++;
    }
  }
  assert.ok(collected > 10, `segments were collected in ${collected} lives`);
});

Deno.test("recoverShard condemns rather than lose or invent after bit rot", async () => {
  let condemned = 0;
  let clean = 0;
  let torn = 0;
  for (let seed = 0; seed < 150; seed++) {
    const prng = seeded(`rot ${seed}`);
    const files = new MemoryFiles();
    const models = await createReplicas(files, 3);
    await work(await openShard(files, 1, prng), models, prng);
    const shards = await openShard(files, 2, prng);
    for (const shard of shards) shard.replicas.forEach((r, i) => check(models[i]!, r, "first"));
    await work(shards, models, prng);
    await crash(files, shards, prng);
    // One confirmed place breaks, half of the time in the last segment: its newest block cannot be told from a
    // torn one, but then the replica knows that it may lack something.
    const logs = [
      "/logs/shared.0",
      ...models.map((m) => {
        const index = m.partition - PARTITION;
        return `/data/${index === 2 ? "second/" : ""}replicas/1.${index}/log.1`;
      }),
    ];
    const dir = prng.pick(logs);
    const names = files.list(dir);
    if (names.length < 2) continue;
    const isLast = prng.chance(0.5);
    const path = `${dir}/${isLast ? names.at(-1) : names[prng.below(names.length - 1)]}`;
    files.flipBits(path, prng, 1 + prng.below(3));
    const [shard] = await openShard(files, 3, prng);
    for (const model of models) {
      const found = shard!.replicas.find((r) => r.dir.manifest.partition === model.partition);
      const given = shard!.condemned.some((c) => c.partition === model.partition);
      assert.notEqual(found === undefined, !given, `seed ${seed}`);
      if (found === undefined) condemned++;
      else if (isLast && found.recovery.tornTail) torn++;
      else {
        clean++;
        check(model, found, `seed ${seed}, ${path}`);
      }
    }
  }
  const counts = `${condemned} condemned, ${clean} clean, ${torn} torn`;
  assert.ok(condemned > 20 && clean > 100 && torn > 20, counts);
});

Deno.test("recoverShard condemns a replica whose last record was in a lost shared segment", async () => {
  const prng = seeded("lost segment");
  const files = new MemoryFiles();
  await createReplicas(files, 2);
  const [shard] = await openShard(files, 1, prng);
  const { sharedLog, replicas: [, other] } = shard;
  const append = (record) =>
    new Promise((resolve) => {
      sharedLog.onDurable = resolve;
      sharedLog.append(record);
    });
  await append(mutationRecord(1));
  // Only the tables of the later segments show that this record existed.
  for (let sequence = 1; sequence <= 10; sequence++) {
    const record = mutationRecord(sequence, { partition: PARTITION + 1, bytes: 2000 });
    other.privateLog.append(record);
    await append(record);
  }
  await other.privateLog.sync();
  await crash(files, [shard], prng);
  files.remove(`/logs/shared.0/${files.list("/logs/shared.0")[0]}`);
  const [{ condemned }] = await openShard(files, 2, prng);
  assert.deepEqual(condemned.map(({ partition }) => partition), [PARTITION]);
});

Deno.test("recoverShard makes durable what a process that ended left in the page cache", async () => {
  const manifest = {
    ...{ partition: PARTITION, generation: 1, ballot: 0, durable: 0, syncedSequence: 0 },
    ...{ tableName: "t", partitionCount: 1, info: null, copies: 0 },
  };
  const never = new Promise<void>(() => {});
  // The process ends before it can sync the name of a replica, its manifest, or the directory of a log.
  const REPLICA = "/data/replicas/1.0";
  for (const cut of ["/data/replicas", REPLICA, "/logs"]) {
    for (let seed = 0; seed < 30; seed++) {
      const prng = seeded(`cut ${cut} ${seed}`);
      const files = new MemoryFiles();
      files.makeDir("/logs");
      files.makeDir("/data/replicas");
      for (const path of ["/", "/data"]) await files.syncDir(path);
      const life = async () => {
        const dir = await ReplicaDir.create(files, "/data", manifest);
        await dir.update({ ballot: 7 });
        await openShard(files, 1, prng);
      };
      files.delay = (path) => path === cut && files.exists(REPLICA) ? never : Promise.resolve();
      life();
      for (let turn = 0; turn < 200; turn++) await null;
      files.processCrash();
      files.delay = () => Promise.resolve();
      const [second] = await openShard(files, 2, prng);
      const found = second!.replicas.map(({ dir }) => dir.manifest.ballot);
      // It goes on, and what it writes is confirmed; then the power fails.
      const record = mutationRecord(1, { decree: 1, bytes: 10 });
      const durable = new Promise<number>((resolve) => second!.sharedLog.onDurable = resolve);
      second!.sharedLog.append(record);
      await durable;
      files.powerLoss(prng);
      const [third] = await openShard(files, 3, prng);
      const label = `cut ${cut}, seed ${seed}`;
      assert.deepEqual(third!.replicas.map(({ dir }) => dir.manifest.ballot), found, label);
      assert.equal(third!.replicas[0]?.recovery.lastSequence, 1, label);
    }
  }
});

Deno.test("recoverShard condemns an unreadable manifest and removes the unborn", async () => {
  const files = new MemoryFiles();
  const prng = seeded(1);
  await createReplicas(files, 2);
  files.makeDir("/data/replicas/2.0.new/data.1");
  files.flipBits("/data/replicas/1.0/manifest", prng, 1);
  const [shard] = await openShard(files, 1, prng);
  assert.deepEqual(shard!.condemned.map(({ partition }) => partition), [PARTITION]);
  assert.match(shard!.condemned[0]!.reason, /checksum is wrong/);
  assert.equal(shard!.replicas.length, 1);
  assert.equal(files.exists("/data/replicas/2.0.new"), false);
});

Deno.test("recoverShard condemns no replica because too many files are open", async () => {
  const files = new MemoryFiles();
  const prng = seeded(3);
  const [model] = await createReplicas(files, 1);
  const shards = await openShard(files, 1, prng);
  await work(shards, [model!], prng);
  await crash(files, shards, prng);
  files.fault = (operation, path) => {
    if (operation !== "open" || !path.includes("/replicas/")) return;
    throw new FilesError("noFile", `Cannot open "${path}": too many open files`);
  };
  await assert.rejects(openShard(files, 1, prng), { kind: "noFile" });
  files.fault = () => {};
  const [shard] = await openShard(files, 1, prng);
  assert.deepEqual([shard!.condemned, shard!.replicas.length], [[], 1]);
});

Deno.test("recoverShard takes nothing of an earlier life of the same partition", async () => {
  const files = new MemoryFiles();
  const prng = seeded(2);
  const [model] = await createReplicas(files, 1);
  const shards = await openShard(files, 1, prng);
  await work(shards, [model!], prng);
  await crash(files, shards, prng);
  await ReplicaDir.open(files, "/data", PARTITION).moveAside("err", 1);
  await ReplicaDir.create(files, "/data", {
    partition: PARTITION,
    generation: 2,
    ballot: 1,
    durable: 0,
    syncedSequence: 0,
    tableName: "t",
    partitionCount: 1,
    info: null,
    copies: 0,
  });
  const [shard] = await openShard(files, 2, prng);
  assert.deepEqual(shard!.replicas[0]!.recovery.mutations, []);
  assert.equal(await shard!.sharedLog.collect(() => 0) >= 0, true);
});

Deno.test("recoverShard works on the real disk", async () => {
  const dataDir = Deno.makeTempDirSync();
  const prng = seeded(5);
  const models = await createReplicas(diskFiles, 3, dataDir);
  const open = (incarnation: number) =>
    recoverShard({
      files: diskFiles,
      storage: storageOf(dataDir, dataDir),
      shard: 0,
      shardCount: 1,
      incarnation,
      fsync: "group",
      sharedSegmentBytes: 2000,
      privateSegmentBytes: 1000,
    });
  for (let life = 1; life <= 3; life++) {
    const shard = await open(life);
    assert.deepEqual([shard.condemned, shard.damage], [[], []]);
    shard.replicas.forEach((replica, i) => check(models[i]!, replica, `life ${life}`));
    await work([shard], models, prng);
    await shard.sharedLog.close();
    for (const { privateLog } of shard.replicas) await privateLog.close();
  }
  Deno.removeSync(dataDir, { recursive: true });
});
