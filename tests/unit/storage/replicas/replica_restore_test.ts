// Replicas that were moved aside come back with everything their logs have, wherever those are, and never in the place
// of a copy that has at least as recent.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { FilesError } from "../../../../src/base/files.ts";
import { formatPartition } from "../../../../src/base/ids.ts";
import { restoreReplicas } from "../../../../storage/replicas/replica_restore.ts";
import { appliedOp, sessionsOp } from "../../../../storage/rows/apply.ts";
import { keepAsideLogs } from "../../../../storage/replicas/aside_log.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { keepLogs } from "../../../../storage/replicas/kept_log.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import {
  recoverShard,
  removeForeignSharedLogs,
} from "../../../../storage/replicas/recover_shard.ts";
import { listAside, listReplicas, ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { mutationRecord, PARTITION } from "../wal/log_fixture.ts";
import { seeded } from "../../../support/seed.ts";

const [A, B] = ["a", "b"].map((tag) => ({ tag, path: `/${tag}` })) as [DataDir, DataDir];
type DataDir = { readonly tag: string; readonly path: string };

/** An engine is a file with the decree it has applied. */
function openEngine(files: MemoryFiles): (dir: string) => Promise<MemoryEngine> {
  return (dir) => {
    const applied = Number(fromUtf8(files.readFile(`${dir}/applied`)));
    const engine = new MemoryEngine();
    engine.writeNow([appliedOp(applied), sessionsOp(0, new Uint8Array(0))]);
    return Promise.resolve(engine);
  };
}

interface Story {
  readonly dir?: DataDir;
  readonly generation?: number;
  readonly ballot?: number;
  /** Last decree in the private log. */
  readonly logged: number;
  readonly applied?: number;
}

async function makeReplica(files: MemoryFiles, story: Story): Promise<void> {
  const { dir: { path } = A, generation = 1, ballot = 1, logged, applied = 0 } = story;
  const dir = await ReplicaDir.create(files, path, {
    ...{ partition: PARTITION, generation, ballot, durable: 0, syncedSequence: 0, copies: 0 },
    ...{ tableName: "users", partitionCount: 4, info: { maxReplicaCount: 3 } },
  });
  await files.writeFileAtomic(`${dir.enginePath}/applied`, utf8(String(applied)));
  const { log } = await openPrivateLog({ files, dir: dir.logPath, generation }, () => {});
  for (let i = 1; i <= logged; i++) log.append(mutationRecord(i, { generation, ballot }));
  await log.close();
}

/**
 * One life of a server: what it finds, condemns and moves aside. `append`: what its shared log gets. `failing`: the disk
 * that fails just before the end.
 */
async function live(
  files: MemoryFiles,
  dirs: readonly DataDir[],
  append: readonly number[] = [],
  failing = "",
) {
  const opened = await DataDirs.open(files, dirs, { logDir: "", nowSeconds: 0 });
  const { plan } = opened;
  const { incarnation } = plan;
  const shard = { files, storage: plan, shard: 0, shardCount: 1, incarnation } as const;
  const { sharedLog, condemned, replicas } = await recoverShard({ ...shard, fsync: "group" });
  for (const { partition, dataDir } of condemned) {
    await ReplicaDir.open(files, dataDir, partition).moveAside("err", incarnation);
  }
  const kept = await keepAsideLogs(files, plan, opened.bad.length > 0 && !plan.wasClean);
  await opened.recovered();
  await removeForeignSharedLogs(files, plan, 1);
  await sharedLog.collect(() => Infinity);
  for (const sequence of append) sharedLog.append(mutationRecord(sequence));
  await sharedLog.close();
  await opened.exclude(failing, "broken");
  await opened.close(false);
  return { kept, condemned, replicas };
}

async function restore(files: MemoryFiles, dirs: readonly DataDir[] = [A]) {
  const opened = await DataDirs.open(files, dirs, { logDir: "", nowSeconds: 0 });
  try {
    const { plan } = opened;
    const outcomes = await restoreReplicas({ files, plan, openEngine: openEngine(files) });
    return outcomes.map(({ left }) => left);
  } finally {
    await opened.close(false);
  }
}

/** Last decrees of the replicas that the next start finds. */
async function found(files: MemoryFiles, dirs: readonly DataDir[] = [A]) {
  const { replicas, condemned } = await live(files, dirs);
  assert.deepEqual(condemned, []);
  return replicas.map(({ recovery }) => recovery.mutations.length);
}

Deno.test("restoreReplicas() brings back what a lost log condemned", async () => {
  const files = new MemoryFiles();
  await live(files, [A]);
  await makeReplica(files, { logged: 5 });
  files.remove("/a/shared.0");
  assert.equal((await live(files, [A])).condemned.length, 1);
  assert.deepEqual([listReplicas(files, "/a"), listAside(files, "/a").length], [[], 1]);
  assert.deepEqual(await restore(files), [""]);
  assert.deepEqual(listAside(files, "/a"), []);
  assert.deepEqual(await found(files), [5]);
  assert.deepEqual(await restore(files), [], "nothing is left to do");
});

Deno.test("keepAsideLogs() saves the end of replicas whose disk was missing", async () => {
  const files = new MemoryFiles();
  await live(files, [A, B]);
  await makeReplica(files, { dir: B, logged: 5 });
  await live(files, [A, B], [6, 7]);
  files.rename("/b", "/unmounted");
  assert.equal((await live(files, [A, B])).kept, 1);
  files.rename("/unmounted", "/b");
  await live(files, [A, B]);
  assert.deepEqual(listReplicas(files, "/b"), [], "the server went on without it");
  assert.deepEqual(await restore(files, [A, B]), [""]);
  assert.deepEqual(await found(files, [A, B]), [7]);
});

Deno.test("A crash right after a disk has failed leaves the end of its replicas beside them", async () => {
  const files = new MemoryFiles();
  await live(files, [A, B]);
  await makeReplica(files, { dir: B, logged: 5 });
  await live(files, [A, B], [6, 7], "b");
  const { kept, replicas } = await live(files, [A, B]);
  assert.deepEqual([kept, replicas], [1, []], "it is not known what the server went on without");
  assert.deepEqual(await restore(files, [A, B]), [""]);
  assert.deepEqual(await found(files, [A, B]), [7]);
});

Deno.test("restoreReplicas() uses what a running server kept of a replica that it moved aside", async () => {
  const files = new MemoryFiles();
  await live(files, [A]);
  await makeReplica(files, { logged: 5 });
  await live(files, [A], [6, 7]);
  const report = { partition: PARTITION, ballot: 1, status: "error", committed: 7 } as const;
  const decrees = { lastPrepared: 7, maxPrepared: 7, durable: 0, applied: 7, mutationBallot: 1 };
  const lost = {
    report: {
      ...report,
      ...decrees,
      bytes: 0,
      disk: "",
      restarted: false,
      foreignRows: false,
      splitProblem: "",
      count: 0,
    },
    table: tableInfo(),
    generation: 1,
    sequence: 5,
    dataDir: "/a",
  };
  await keepLogs(files, "/a/shared.0", [lost], 17);
  await ReplicaDir.open(files, "/a", PARTITION).moveAside("err", 17);
  files.remove("/a/shared.0/log.0000000001");
  assert.deepEqual(await restore(files), [""]);
  assert.deepEqual(await found(files), [7]);
});

Deno.test("restoreReplicas() takes the copy with the most history, and leaves a better one in use", async () => {
  const stories: { name: string; aside: Story[]; inUse?: Story; left: RegExp[]; has: number }[] = [
    { name: "of two", aside: [{ logged: 3 }, { logged: 4 }], left: [/^$/, /in use/], has: 4 },
    {
      name: "a later reign counts more",
      aside: [{ logged: 9 }, { logged: 2, ballot: 3 }],
      left: [/^$/, /in use/],
      has: 2,
    },
    {
      name: "at least as recent",
      aside: [{ logged: 3 }],
      inUse: { logged: 3 },
      left: [/in use/],
      has: 3,
    },
    { name: "an empty one", aside: [{ logged: 3 }], inUse: { logged: 0 }, left: [/^$/], has: 3 },
    {
      name: "a database that is ahead",
      aside: [{ logged: 3, applied: 5 }, { logged: 2 }],
      left: [/has mutation 5, but its logs end at 3/, /^$/],
      has: 2,
    },
  ];
  for (const { name, aside, inUse, left, has } of stories) {
    const files = new MemoryFiles();
    await live(files, [A]);
    for (const [i, copy] of aside.entries()) {
      await makeReplica(files, { ...copy, generation: i + 1 });
      await ReplicaDir.open(files, "/a", PARTITION).moveAside("err", 100 + i);
    }
    if (inUse !== undefined) await makeReplica(files, { ...inUse, generation: 9 });
    const outcomes = await restore(files);
    assert.equal(outcomes.length, left.length, name);
    for (const [i, outcome] of outcomes.entries()) assert.match(outcome, left[i]!, name);
    assert.deepEqual(await found(files), [has], name);
  }
});

Deno.test("restoreReplicas() can be repeated, whenever the machine stopped", async () => {
  let done = 0;
  for (let seed = 0; seed < 80; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    await live(files, [A]);
    await makeReplica(files, { logged: 5 });
    await ReplicaDir.open(files, "/a", PARTITION).moveAside("err", 100);
    await makeReplica(files, { logged: 1, generation: 2 });
    let calls = 1 + prng.below(60);
    files.fault = () => {
      if (--calls <= 0) throw new FilesError("io", "the machine stops");
    };
    await restore(files).then(() => done++, () => {});
    files.fault = () => {};
    files.powerLoss(prng);
    await restore(files);
    assert.deepEqual(await found(files), [5], `seed ${seed}`);
    const names = files.list("/a/replicas").map((name) => name.split(".").slice(0, 3).join("."));
    assert.deepEqual(names, [formatPartition(PARTITION), `${formatPartition(PARTITION)}.err`]);
  }
  assert.ok(done > 5 && done < 75, `${done} done`);
});
