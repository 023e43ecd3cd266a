// What a running server gave up with a disk is whole again when the disk is back, if its log was kept, and is never
// taken for whole if it was not.

import assert from "node:assert/strict";
import { FilesError } from "../../../../src/base/files.ts";
import type { ReplicaReport } from "../../../../src/schema/types.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { dropKept, keepLogs, listKept } from "../../../../storage/replicas/kept_log.ts";
import { recoverShard } from "../../../../storage/replicas/recover_shard.ts";
import { listAside, listReplicas, ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { GivenUpReplicas } from "../../../../roles/replica/shard/given_up.ts";
import { ReturningDisks } from "../../../../roles/replica/shard/returning_disks.ts";
import { SILENT } from "../../../../src/observe/logger.ts";
import { reviewDir } from "../../../../storage/replicas/returned_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { mutationRecord, PARTITION } from "../wal/log_fixture.ts";
import { seeded } from "../../../support/seed.ts";

const DIRS = [{ tag: "a", path: "/a" }, { tag: "b", path: "/b" }];
const REPORT: ReplicaReport = {
  partition: PARTITION,
  ballot: 3,
  status: "error",
  committed: 8,
  lastPrepared: 9,
  maxPrepared: 9,
  durable: 0,
  applied: 8,
  bytes: 0,
  disk: "",
  mutationBallot: 3,
  restarted: false,
  foreignRows: false,
  splitProblem: "",
  count: 0,
  replaces: undefined,
  shortMs: undefined,
};
const LOST = { generation: 1, sequence: 5, report: REPORT, table: tableInfo(), dataDir: "/a" };

async function start(files: MemoryFiles) {
  const dirs = await DataDirs.open(files, DIRS, { logDir: "/log", nowSeconds: 0 });
  const { incarnation } = dirs.plan;
  const shard = { files, storage: dirs.plan, shard: 0, shardCount: 1, incarnation } as const;
  const recovered = await recoverShard({ ...shard, fsync: "group" });
  await dirs.recovered();
  return { dirs, ...recovered };
}

/** A server whose disk b fails: its own log has 5 records there, the shared log the 4th to 9th. */
async function loseDisk(files: MemoryFiles, logged = 5) {
  const running = await start(files);
  const manifest = { partition: PARTITION, generation: 1, ballot: 3, durable: 0, copies: 0 };
  const table = { tableName: "t", partitionCount: 1, info: null, syncedSequence: 0 };
  const dir = await ReplicaDir.create(files, "/b", { ...manifest, ...table });
  const { log } = await openPrivateLog({ files, dir: dir.logPath, generation: 1 }, () => {});
  for (let i = 1; i <= logged; i++) log.append(mutationRecord(i));
  await log.close();
  const durable = new Promise<void>((resolve) => {
    running.sharedLog.onDurable = (position) => position === 12 && resolve();
  });
  for (let i = 4; i <= 9; i++) {
    running.sharedLog.append(mutationRecord(i));
    running.sharedLog.append(mutationRecord(i, { partition: PARTITION + 1 }));
  }
  await durable;
  assert.equal(await running.dirs.exclude("b", "broken"), true);
  files.rename("/b", "/away");
  await files.syncDir("/");
  return running;
}

async function end({ dirs, sharedLog }: Awaited<ReturnType<typeof start>>, clean: boolean) {
  await sharedLog.close();
  await dirs.close(clean);
}

Deno.test("A replica whose disk comes back has what was kept of the shared log", async () => {
  for (const clean of [true, false]) {
    const files = new MemoryFiles();
    const running = await loseDisk(files);
    const { kept } = await keepLogs(files, "/log/shared.0", [LOST], 17);
    assert.deepEqual(kept.map(({ sequence, path }) => [sequence, path]), [
      [9, "/a/replicas/1.0.kept.17"],
    ]);
    await end(running, clean);
    files.remove("/log/shared.0");
    files.makeDir("/log/shared.0");

    const without = await start(files);
    assert.deepEqual(without.kept, kept, "it is known while the disk is away");
    await end(without, clean);
    files.rename("/away", "/b");
    const back = await start(files);
    assert.deepEqual(back.condemned, []);
    assert.deepEqual(back.replicas.map(({ recovery }) => recovery.mutations.length), [9]);
    assert.deepEqual([back.kept, listKept(files, ["/a"])], [[], []], "its own log has it now");
    await back.dirs.exclude("b", "broken again, and nothing is kept");
    await end(back, clean);
    assert.deepEqual((await start(files)).replicas, []);
    assert.equal(listAside(files, "/b")[0]?.reason, "err");
  }
});

Deno.test("A replica that lacks a record, or is of another life, does not count as whole", async () => {
  const cases: { lost: typeof LOST; logged: number; condemned: RegExp[]; reason: string }[] = [
    {
      lost: LOST,
      logged: 2,
      condemned: [/continues at sequence 4, but the last one is 2/],
      reason: "",
    },
    {
      lost: { ...LOST, sequence: 11 },
      logged: 5,
      condemned: [/held records up to sequence 11, but the last one found is 9/],
      reason: "",
    },
    { lost: { ...LOST, generation: 2 }, logged: 5, condemned: [], reason: "err" },
  ];
  for (const { lost, logged, condemned, reason } of cases) {
    const files = new MemoryFiles();
    const running = await loseDisk(files, logged);
    await keepLogs(files, "/log/shared.0", [lost], 17);
    await end(running, true);
    files.rename("/away", "/b");
    const back = await start(files);
    assert.equal(back.condemned.length, condemned.length);
    for (const [i, pattern] of condemned.entries()) {
      assert.match(back.condemned[i]!.reason, pattern);
    }
    assert.deepEqual(back.replicas, []);
    assert.equal(back.kept.length, 1, "it stays for an operator");
    assert.equal(listAside(files, "/b")[0]?.reason ?? "", reason);
  }
});

Deno.test("keepLogs() keeps all or nothing, whenever the machine stops", async () => {
  let done = 0;
  for (let seed = 0; seed < 150; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    await loseDisk(files);
    let calls = 1 + prng.below(40);
    files.fault = () => {
      if (--calls <= 0) throw new FilesError("io", "the machine stops");
    };
    const isDone = await keepLogs(files, "/log/shared.0", [LOST], 17).then(() => true, () => false);
    if (isDone) done++;
    files.fault = () => {};
    files.powerLoss(prng);
    files.rename("/away", "/b");
    const back = await start(files);
    const whole = back.replicas.map(({ recovery }) => recovery.mutations.length);
    const isBack = whole.length > 0;
    assert.deepEqual(whole, isBack ? [9] : [], `seed ${seed}`);
    if (isDone) assert.ok(isBack, `seed ${seed}`);
    assert.deepEqual(listReplicas(files, "/b").length, whole.length, `seed ${seed}`);
    assert.deepEqual(files.list("/a/replicas"), [], `seed ${seed}: nothing is left`);
  }
  assert.ok(done > 15 && done < 135, `${done} done`);
});

Deno.test("dropKept() forgets a log, and can be repeated", async () => {
  const files = new MemoryFiles();
  await loseDisk(files);
  const { kept: [log] } = await keepLogs(files, "/log/shared.0", [LOST], 17);
  files.makeDir(`${log!.path}.new/shared`);
  await dropKept(files, log!);
  assert.deepEqual(files.list("/a/replicas"), []);
});

/** Takes the disk back into the running server. @returns The reasons of the quarantines. */
async function takeBack(files: MemoryFiles, { dirs }, finding) {
  const reasons: string[] = [];
  await dirs.takeBack(DIRS[1], () =>
    reviewDir({
      ...{ files, dataDir: "/b", sharedLog: "/log/shared.0", timestamp: 18 },
      findingOf: () => finding,
      onQuarantined: (_partition, reason) => reasons.push(reason),
    }));
  return reasons;
}

const FOUND = { partition: PARTITION, generation: 1, sequence: 5 };

Deno.test("A disk that returns to a running server has complete replicas, whenever the machine stops", async () => {
  for (let operations = 0, isDone = false; !isDone; operations++) {
    const files = new MemoryFiles();
    const running = await loseDisk(files);
    const { kept: [kept] } = await keepLogs(files, "/log/shared.0", [LOST], 17);
    await running.sharedLog.close();
    files.remove("/log/shared.0");
    files.makeDir("/log/shared.0");
    files.rename("/away", "/b");
    for (const dir of ["/", "/log"]) await files.syncDir(dir);
    let left = operations;
    files.fault = () => {
      if (left-- <= 0) throw new FilesError("io", "The power is gone");
    };
    isDone = await takeBack(files, running, { ...FOUND, kept }).then(() => dropKept(files, kept))
      .then(() => true, () => false);
    files.fault = () => {};
    files.powerLoss(seeded(`return ${operations}`));
    const { replicas } = await start(files);
    assert.deepEqual(
      replicas.map(({ recovery }) => recovery.mutations.length),
      [9],
      `${operations}`,
    );
  }
});

Deno.test("A disk that returns with older, damaged or unknown data has its replica quarantined", async () => {
  const damage = (files: MemoryFiles) => {
    const { logPath } = ReplicaDir.open(files, "/b", PARTITION);
    const path = `${logPath}/${files.list(logPath)[0]}`;
    files.overwrite(path, files.readFile(path).map((byte, i) => i === 20 ? ~byte : byte));
  };
  const cases = [
    { logged: 2, finding: FOUND, reason: /continues at sequence 4/ },
    { logged: 5, finding: { ...FOUND, sequence: 11 }, reason: /logs end at sequence 9/ },
    { logged: 5, finding: { ...FOUND, generation: 2 }, reason: /not the replica that was lost/ },
    { logged: 5, finding: "unknown", reason: /no longer has the log records/ },
    { logged: 5, finding: FOUND, reason: /corrupt|continues at sequence/, change: damage },
  ];
  for (const { logged, finding, reason, change } of cases) {
    const files = new MemoryFiles();
    const running = await loseDisk(files, logged);
    files.rename("/away", "/b");
    change?.(files);
    assert.match((await takeBack(files, running, finding)).join(), reason);
    assert.deepEqual([listReplicas(files, "/b"), listAside(files, "/b")[0].reason], [[], "err"]);
  }
});

Deno.test("A replica that was empty when its disk failed is garbage when the disk returns", async () => {
  for (const [maxPrepared, expected] of [[0, "gar"], [9, "err"]]) {
    const files = new MemoryFiles();
    await loseDisk(files);
    files.rename("/away", "/b");
    const givenUp = new GivenUpReplicas({});
    givenUp.add({ ...LOST, report: { ...LOST.report, maxPrepared: 0 } }, true);
    givenUp.add({ ...LOST, report: { ...LOST.report, maxPrepared } }, true);
    givenUp.forget(PARTITION);
    const disks = new ReturningDisks({
      ...{ files, logger: SILENT, sharedLog: "/log/shared.0", nowSeconds: () => 18 },
      places: { paths: [], locate: () => undefined },
      replicas: { givenUp, holds: () => false },
      isLogWorking: () => true,
      isOwn: () => true,
    });
    await Promise.all([disks.review("/b"), disks.run()]);
    assert.deepEqual(listAside(files, "/b").map(({ reason }) => reason), [expected]);
  }
});
