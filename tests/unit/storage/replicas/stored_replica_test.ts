// The store of one replica while its generation is replaced.

import assert from "node:assert/strict";
import { oldestPosition, readChanges } from "../../../../roles/replica/copies/changes.ts";
import { FilesError, isNoSpace } from "../../../../src/base/files.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { encodeMutation, type Mutation } from "../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { SessionWindow } from "../../../../src/replication/window/session_window.ts";
import type { ReplicaReport } from "../../../../src/schema/types.ts";
import { applyOps } from "../../../../storage/rows/apply.ts";
import type { LogHold } from "../../../../src/schema/log_hold.ts";
import type { ReplicaStore } from "../../../../storage/replicas/replica_store.ts";
import { GenerationSource } from "../../../../storage/replicas/replica_dir.ts";
import { ReplicaPlaces } from "../../../../storage/replicas/replica_places.ts";
import { isUnusable, StoredReplicas } from "../../../../storage/replicas/stored_replicas.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import { EngineError } from "../../../../storage/engine/engine.ts";
import { ReplicaReplay } from "../../../../storage/replicas/replay.ts";
import { withBodies } from "../../../../storage/replicas/streamed_replay.ts";
import { ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { seeded } from "../../../support/seed.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

function emptyDisk(): MemoryFiles {
  const files = new MemoryFiles();
  files.makeDir("/data/replicas");
  return files;
}

/** Options of stores in one directory with room. */
function optionsOf(files: MemoryFiles) {
  const dirs = [{ tag: "d1", path: "/data" }];
  const space = () => ({ totalBytes: 1e12, freeBytes: 1e12 });
  return {
    ...{ files, privateSegmentBytes: 1000, privateReserveBytes: 0 },
    disks: new ReplicaPlaces({ files, dirs, reserveBytes: 0, space }),
    sharedLog: "/logs/shared.0",
    generations: new GenerationSource(1),
  };
}

async function newStore(files: MemoryFiles): Promise<ReplicaStore> {
  // A server makes its data directory durable when it starts.
  for (const dir of ["/", "/data"]) await files.syncDir(dir);
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => Promise.resolve(new MemoryEngine()),
  }, () => 0);
  return (await stores.create(partitionId(1, 0), undefined)).store;
}

function payloadOf(decree: number): Uint8Array {
  const mutation = { ballot: 1, decree, lastCommitted: 0, timestampUs: decree };
  return encodeMutation({ ...mutation, body: new Uint8Array(50) });
}

/** 60 mutations in many segments. */
async function fillLog(store: ReplicaStore, first = 1): Promise<void> {
  for (let decree = first; decree < first + 60; decree++) {
    store.append({ kind: "mutation", decree, payload: payloadOf(decree) });
    store.writeLog();
    await store.syncLog();
  }
}

Deno.test("StoredReplica gives a checkpoint up whose generation an image has replaced", async () => {
  const files = emptyDisk();
  const store = await newStore(files);
  store.append({ kind: "ballot", ballot: 1, reconcileEnd: 0 });
  // The checkpoint waits for the log of the old generation, while an image is installed and the old one removed.
  const [before] = files.list("/data/replicas/1.0").filter((name) => name.startsWith("log."));
  let release = () => {};
  const held = new Promise<void>((resolve) => release = resolve);
  files.delay = (path) => path.includes(before!) ? held : Promise.resolve();
  const checkpoint = store.checkpoint({ decree: 0, ballot: 1, sessions: new Uint8Array(0) });
  const staged = await store.stage();
  await staged.commit(1, 0);
  staged.activate(Promise.resolve());
  files.removeDurably(`/data/replicas/1.0/${before}`);
  release();
  assert.equal(await checkpoint, false);
  // Its own generation is whole, and a checkpoint of it is one.
  files.delay = () => Promise.resolve();
  assert.equal(await store.checkpoint({ decree: 0, ballot: 1, sessions: new Uint8Array(0) }), true);
  await store.close();
});

Deno.test("StoredReplica has a ballot that was adopted during a checkpoint, also when the log that had it is given back", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  const openEngine = () => Promise.resolve(new MemoryEngine());
  const stores = new StoredReplicas({ ...optionsOf(files), openEngine }, () => 0);
  const { store } = await stores.create(partition, undefined);
  const checkpoint = store.checkpoint({ decree: 60, ballot: 1, sessions: new Uint8Array(0) });
  store.append({ kind: "ballot", ballot: 7, reconcileEnd: 0 });
  // A learner copies what was written under earlier ballots.
  const filled = fillLog(store);
  assert.equal(await checkpoint, true);
  await filled;
  await store.checkpoint({ decree: 60, ballot: 1, sessions: new Uint8Array(0) });
  assert.ok(store.firstDecree > 50);
  assert.equal(ReplicaDir.open(files, "/data", partition).manifest.ballot, 7);
  await store.close();
});

Deno.test("StoredReplica knows who needs its log after an image, whenever the machine stops", async () => {
  const files = emptyDisk();
  const store = await newStore(files);
  const staged = await store.stage();
  const holds = [{ name: "dup/1", from: 5, bytesMax: 1e9 }];
  // The checkpoint that was to write them was of the former generation.
  await staged.commit(1, 20, holds);
  files.powerLoss(seeded(1));
  assert.deepEqual(ReplicaDir.open(files, "/data", partitionId(1, 0)).manifest.holds, holds);
});

Deno.test("StoredReplica keeps its log for others, but not beyond the server's budget", async () => {
  const store = await newStore(emptyDisk());
  await fillLog(store);
  const holds = [{ name: "dup/1", from: 5, bytesMax: 1e9 }];
  const at = { decree: 60, ballot: 1, sessions: new Uint8Array(0), holds };
  await store.checkpoint(at);
  assert.ok(store.firstDecree <= 5);
  store.retained.limits = { ...store.retained.limits, consumer: 0 };
  await store.checkpoint(at);
  assert.ok(store.firstDecree > 5);
});

Deno.test("StoredReplica keeps its log for who comes while a checkpoint is written", async () => {
  const store = await newStore(emptyDisk());
  await fillLog(store);
  let holds: LogHold[] = [];
  const at = { decree: 60, ballot: 1, sessions: new Uint8Array(0), holds };
  const checkpoint = store.checkpoint(at, () => holds);
  assert.ok(store.firstDecree <= 5);
  holds = [{ name: "feed/late", from: 5, bytesMax: 1e9 }];
  await checkpoint;
  assert.ok(store.firstDecree <= 5);
  assert.equal((await store.readMutations(5, 60, 1e9))?.length, 56);
  holds = [];
  await store.checkpoint(at, () => holds);
  assert.ok(store.firstDecree > 5);
});

/** A replica that was built from an image at decree 60, with mutations 1 to 60 in its older log and 61 to 120 in its own. */
async function storeWithOlderLog(): Promise<ReplicaStore> {
  const store = await newStore(emptyDisk());
  const staged = await store.stage();
  await staged.commit(1, 60);
  staged.activate(Promise.resolve());
  await store.older.begin({ decree: 0, timestampUs: 0 });
  assert.ok(await store.older.add(Array.from({ length: 60 }, (_, i) => payloadOf(i + 1))));
  await fillLog(store, 61);
  return store;
}

/**
 * Takes a checkpoint of {@link storeWithOlderLog} again and again, and calls `change` one microtask later each time.
 *
 * @param change Returns the holds from then on.
 */
async function changeHoldsDuringCheckpoint(
  before: readonly LogHold[],
  change: (store: ReplicaStore) => readonly LogHold[],
  check: (store: ReplicaStore, turns: number) => Promise<void>,
): Promise<void> {
  for (let turns = 0, isDone = false; !isDone; turns++) {
    const store = await storeWithOlderLog();
    let holds = before;
    let hasEnded = false;
    const at = { decree: 120, ballot: 1, sessions: new Uint8Array(0) };
    const checkpoint = store.checkpoint(at, () => holds).then(() => hasEnded = true);
    for (let i = 0; i < turns; i++) await null;
    isDone = hasEnded;
    holds = change(store);
    await checkpoint;
    await check(store, turns);
    await store.close();
  }
}

Deno.test("StoredReplica keeps the log for a hold that arrives at any point of a checkpoint", async () => {
  for (const from of [5, 70]) {
    let [wasThere, kept] = [false, 0];
    await changeHoldsDuringCheckpoint([], (store) => {
      wasThere = store.firstDecree < from;
      return [{ name: "feed/late", from, bytesMax: 1e9 }];
    }, async (store, turns) => {
      if (!wasThere) return;
      assert.ok(store.firstDecree < from, `hold at ${from} after ${turns} microtasks`);
      assert.ok((await store.readMutations(from - 1, 120, 1e9))?.length);
      kept++;
    });
    assert.ok(kept > 0);
  }
});

Deno.test("StoredReplica leaves no hole after the older log when a hold ends during a checkpoint", async () => {
  const holds = [{ name: "feed/ending", from: 5, bytesMax: 1e9 }];
  await changeHoldsDuringCheckpoint(holds, () => [], async (store, turns) => {
    if (store.firstDecree > 60) return;
    assert.equal((await store.readMutations(61, 120, 1e9))?.length, 60, `${turns} microtasks`);
  });
});

Deno.test("StoredReplicas condemn a replica whose engine has applied another mutation than its log holds", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  let engine = new MemoryEngine();
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => Promise.resolve(engine),
  }, () => 0);
  const mutation = (ballot: number, timestampUs: number): Mutation => {
    return { ballot, decree: 1, lastCommitted: 0, timestampUs, body: new Uint8Array(0) };
  };
  const { store } = await stores.create(partition, undefined);
  // A mutation that no other member had; what was committed in its place went with the power, but the engine has it.
  store.append({ kind: "mutation", decree: 1, payload: encodeMutation(mutation(1, 111)) });
  await store.close();
  const reopen = async (applied: Mutation) => {
    engine = engine.survivor("process");
    engine.writeNow([...applyOps([applied], 0)]);
    const dir = ReplicaDir.open(files, "/data", partition);
    const { generation } = dir.manifest;
    const recovery = new ReplicaReplay(dir.manifest);
    const opened = await openPrivateLog({ files, dir: dir.logPath, generation }, (record) => {
      recovery.privateRecord(record);
    });
    recovery.privateEnd(opened);
    return { dir, log: opened.log, result: recovery.result() };
  };
  const other = await reopen(mutation(3, 222));
  await assert.rejects(
    stores.open(other.dir, other.log, other.result),
    /The engine has applied a different mutation 1 than the one in the logs/,
  );
  // The same one, prepared again under a larger ballot, is the same.
  const same = await reopen(mutation(3, 111));
  const { recovered } = await stores.open(same.dir, same.log, same.result);
  assert.equal(recovered.committed, 1);
});

Deno.test("StoredReplicas remember over an end in order that a replica may lack something", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  const engine = new MemoryEngine();
  const storesOf = (boot: string, wasUnsynced: boolean) =>
    new StoredReplicas({
      ...{ ...optionsOf(files), boot, wasUnsynced },
      openEngine: () => Promise.resolve(engine.survivor("process")),
    }, () => 0);
  const open = async (boot: string, wasUnsynced: boolean) => {
    const dir = ReplicaDir.open(files, "/data", partition);
    const recovery = new ReplicaReplay(dir.manifest);
    const { generation } = dir.manifest;
    const opened = await openPrivateLog({ files, dir: dir.logPath, generation }, () => {});
    recovery.privateEnd(opened);
    return storesOf(boot, wasUnsynced).open(dir, opened.log, recovery.result());
  };
  const created = await storesOf("b1", false).create(partition, undefined);
  await created.store.close();
  // Another start of the operating system, after an end that was not in order.
  const doubted = await open("b2", true);
  assert.equal(doubted.recovered.mayLack, true);
  await doubted.store.close();
  const again = await open("b2", false);
  assert.equal(
    again.recovered.mayLack,
    true,
    "the server ended in order, and the replica is what it was",
  );
  // A primary vouches for it.
  await again.store.checkpoint({ decree: 0, ballot: 0, sessions: new Uint8Array(0), whole: true });
  await again.store.close();
  const whole = await open("b2", true);
  assert.equal(whole.recovered.mayLack, false);
  await whole.store.close();
});

Deno.test("StoredReplicas keep the log of one that was given up beside the one that learns in its place", async () => {
  const files = emptyDisk();
  files.makeDir("/logs/shared.0");
  const partition = partitionId(1, 0);
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => Promise.resolve(new MemoryEngine()),
  }, () => 17_000);
  const { store } = await stores.create(partition, undefined);
  const report: ReplicaReport = {
    ...{ partition, ballot: 3, status: "error", committed: 8, lastPrepared: 9, maxPrepared: 9 },
    ...{ durable: 0, applied: 8, bytes: 0, disk: "", mutationBallot: 3, restarted: false },
    ...{ foreignRows: false, count: 0, splitProblem: "" },
  };
  const lost = { generation: 1, sequence: 5, report, table: tableInfo() };
  const { kept } = await stores.keepLogs([lost]);
  assert.deepEqual(kept.map(({ path }) => path), ["/data/replicas/1.0.kept.17"]);
  await store.close();
});

Deno.test("StoredReplica closes its engine on a full disk, and its log when there is room, with nothing missing", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  const engines: MemoryEngine[] = [];
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => {
      engines.push(engines.at(-1)?.survivor("process") ?? new MemoryEngine());
      return Promise.resolve(engines.at(-1)!);
    },
  }, () => 0);
  const { store } = await stores.create(partition, undefined);
  store.append({ kind: "ballot", ballot: 6, reconcileEnd: 0 });
  store.writeLog();
  store.append({ kind: "ballot", ballot: 7, reconcileEnd: 0 });
  files.bytesFree = 0;
  for (let i = 0; i < 2; i++) await assert.rejects(store.close(), isNoSpace);
  await assert.rejects(engines[0]!.write([]), { kind: "closed" });
  files.bytesFree = Infinity;
  await store.close();
  for (const path of ["/", "/data"]) await files.syncDir(path);
  files.powerLoss(seeded("full"));
  const again = await stores.reopen(partition);
  assert.equal(again?.recovered.ballot, 7);
  await again?.store.close();
});

Deno.test("StoredReplica whose log has failed says at its end that something is missing", async () => {
  const files = emptyDisk();
  const engine = new MemoryEngine();
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => Promise.resolve(engine),
  }, () => 0);
  const { store } = await stores.create(partitionId(1, 0), undefined);
  files.fault = (operation) => {
    if (operation === "write") throw new FilesError("io", "Cannot write: injected");
  };
  // So much is written at once, and no caller has heard yet that it failed.
  store.append({ kind: "mutation", decree: 1, payload: new Uint8Array(200_000) });
  files.fault = () => {};
  await assert.rejects(store.close(), /injected/);
  await assert.rejects(engine.write(WriteBatch.from([])), { kind: "closed" });
});

Deno.test("StoredReplicas leave a replica where it is that turns out to be damaged when it is opened again", async () => {
  for (const damage of ["engine", "manifest"]) {
    const files = emptyDisk();
    const partition = partitionId(1, 0);
    let isDamaged = false;
    const stores = new StoredReplicas({
      ...optionsOf(files),
      openEngine: () =>
        isDamaged
          ? Promise.reject(new EngineError("corruption", "A table is damaged"))
          : Promise.resolve(new MemoryEngine()),
    }, () => 5000);
    const { store } = await stores.create(partition, undefined);
    await store.close();
    if (damage === "engine") isDamaged = true;
    else files.overwrite("/data/replicas/1.0/manifest", new Uint8Array([1, 2, 3]));
    await assert.rejects(stores.reopen(partition), isUnusable, damage);
    assert.deepEqual(files.list("/data/replicas"), ["1.0"]);
    await stores.moveAside(partition, "err");
    assert.deepEqual(files.list("/data/replicas"), ["1.0.err.5"]);
    assert.equal(stores.locate(partition), "");
  }
});

Deno.test("StoredReplica leaves no engine open of a generation whose log cannot be made", async () => {
  const files = emptyDisk();
  const engines: MemoryEngine[] = [];
  const stores = new StoredReplicas({
    ...optionsOf(files),
    openEngine: () => {
      engines.push(new MemoryEngine());
      if (engines.length === 2) {
        files.fault = () => {
          throw new FilesError("io", "The disk is gone");
        };
      }
      return Promise.resolve(engines.at(-1)!);
    },
  }, () => 0);
  const { store } = await stores.create(partitionId(1, 0), undefined);
  await assert.rejects(store.stage(), /gone/);
  await assert.rejects(engines[1]!.write([]), { kind: "closed" });
  files.fault = () => {};
  await store.close();
});

Deno.test("Replicas of a table note one after the other what meta says of it, and a replica that closes does so before", async () => {
  const files = emptyDisk();
  const openEngine = () => Promise.resolve(new MemoryEngine());
  const stores = new StoredReplicas({ ...optionsOf(files), openEngine }, () => 0);
  const partitions = Array.from({ length: 8 }, (_, i) => partitionId(1, i));
  const opened = await Promise.all(partitions.map((one) => stores.create(one, undefined)));
  const waiting: (() => void)[] = [];
  files.delay = () => new Promise((go) => waiting.push(go));
  const table = tableInfo({ tableId: 1, name: "renamed", partitionCount: 8, revision: 5 });
  for (const { store } of opened) store.describe(table);
  const turn = () => new Promise((resolve) => setTimeout(resolve, 0));
  await turn();
  assert.equal(waiting.length, 1);
  const noted = () =>
    partitions.filter((one) =>
      ReplicaDir.open(files, "/data", one).manifest.tableName === "renamed"
    );
  const closing = opened[7]!.store.close();
  await turn();
  assert.equal(waiting.length, 2);
  files.delay = () => Promise.resolve();
  for (const go of waiting) go();
  await closing;
  assert.ok(noted().includes(partitions[7]!));
  while (noted().length < partitions.length) await turn();
  for (const { store } of opened.slice(0, 7)) await store.close();
});

Deno.test("StoredReplica leaves a small end of its log unsynced until it is asked for all", async () => {
  const store = await newStore(emptyDisk());
  store.append({ kind: "ballot", ballot: 1, reconcileEnd: 0 });
  await store.syncLog(64 * 1024);
  assert.equal(store.covered(store.generation), 0);
  await store.syncLog();
  assert.equal(store.covered(store.generation), 1);
  await store.close();
});

Deno.test("StoredReplicas replays a log that it does not keep in memory", async () => {
  for (const keptBytesMax of [0, 700]) {
    const files = emptyDisk();
    const partition = partitionId(1, 0);
    const engine = new MemoryEngine();
    engine.close = () => Promise.resolve();
    const streamedReplay = { keptBytesMax, sessionsMax: 10, sessionResultsMax: 1000 };
    const options = { ...optionsOf(files), openEngine: () => Promise.resolve(engine) };
    const stores = new StoredReplicas({ ...options, streamedReplay }, () => 0);
    const { store } = await stores.create(partition, undefined);
    const log = (decree: number, ballot: number, value: number) => {
      const [session, sequence] = [1, decree - 1];
      const record = { session, sequence, answeredBelow: 0, error: 0, fingerprint: 0 };
      const ops = [{ key: Uint8Array.of(0, 1, decree % 200), value: Uint8Array.of(value) }];
      const body = encodeBody([{ ...record, result: undefined }], ops);
      const head = { ballot, decree, lastCommitted: Math.max(0, decree - 2), timestampUs: decree };
      store.append({ kind: "mutation", decree, payload: encodeMutation({ ...head, body }) });
    };
    for (let decree = 1; decree <= 500; decree++) log(decree, 1, 1);
    // A new primary drops the last two and writes others.
    store.append({ kind: "ballot", ballot: 2, reconcileEnd: 498 });
    for (let decree = 499; decree <= 600; decree++) log(decree, 2, 2);
    await store.close();

    const { recovered, store: again } = (await stores.reopen(partition))!;
    assert.deepEqual([recovered.applied, recovered.appliedUs], [598, 598]);
    assert.deepEqual(recovered.tail.map(({ decree }) => decree), [599, 600]);
    assert.ok(recovered.tail.every(({ body }) => body.length > 0));
    assert.deepEqual([98, 99, 199].map((row) => engine.get(Uint8Array.of(0, 1, row))![0]), [
      1,
      2,
      1,
    ]);
    const window = new SessionWindow(10, 1000);
    window.load(recovered.sessions, recovered.applied);
    assert.deepEqual([window.has(1, 597), window.has(1, 598)], [true, false]);
    await again.close();
  }
});

Deno.test("A log that cannot be read during replay is a failure of its replica", async () => {
  const payload = encodeMutation({
    ...{ ballot: 1, decree: 1, lastCommitted: 0, timestampUs: 1 },
    body: encodeBody([], []),
  });
  const replay = new ReplicaReplay({ durable: 0, ballot: 1 } as never, { bytes: 0 });
  replay.privateRecord({ kind: "mutation", decree: 1, sequence: 1, payload } as never);
  const { mutations } = replay.result();
  for (const [cause, kind] of [["io", "io"], ["damaged", "corruption"]] as const) {
    const log = { readMutations: () => Promise.reject(new FilesError(cause, "No")) };
    await assert.rejects(Array.fromAsync(withBodies(log, mutations)), {
      name: "EngineError",
      kind,
    });
  }
});

Deno.test("StoredReplica trims its reserve by size and age, but no log that is held or not durable", async () => {
  const stores = new StoredReplicas({
    ...optionsOf(emptyDisk()),
    privateReserveBytes: 1e9,
    openEngine: () => Promise.resolve(new MemoryEngine()),
  }, () => 0);
  const { store } = await stores.create(partitionId(1, 0), undefined);
  await fillLog(store);
  await store.checkpoint({ decree: 55, ballot: 1, sessions: new Uint8Array(0) });
  assert.equal(store.firstDecree, 1);
  const trim = async (from: number, bytesMax: number, heldFrom = Infinity) => {
    store.retained.claim("reserve", "reserve", from, bytesMax);
    assert(store.retained.demand([]).reserve < store.logBytes);
    await store.trimLog(2, () => [{ name: "feed", from: heldFrom, bytesMax: 1e9 }]);
    return store.firstDecree;
  };
  assert.equal(await trim(61, 0, 2), 1);
  const first = await trim(20, Infinity);
  assert(first > 10 && first <= 20, `${first}`);
  await trim(0, 3000);
  assert(store.logBytes <= 3000 && store.logBytes > 1000, `${store.logBytes}`);
  assert(await trim(61, 0) <= 56);
});

/** A store with a large reserve and 60 durable mutations, and a function that restarts it. */
async function idleStore(holds: LogHold[], table = tableInfo()) {
  const engine = new MemoryEngine();
  engine.close = () => Promise.resolve();
  const stores = new StoredReplicas({
    ...optionsOf(emptyDisk()),
    privateReserveBytes: 1e9,
    openEngine: () => Promise.resolve(engine),
  }, () => 0);
  const { store } = await stores.create(partitionId(1, 0), undefined);
  store.describe(table);
  await fillLog(store);
  await store.checkpoint({ decree: 60, ballot: 1, sessions: new Uint8Array(0), holds });
  const restart = async () => {
    await store.close();
    return (await stores.reopen(partitionId(1, 0)))!;
  };
  return { store, restart };
}

Deno.test("StoredReplica saves the positions of holds before it trims the log behind them", async () => {
  const hold = { name: "feed/search", from: 2, bytesMax: 1e9, id: 7 };
  const { store, restart } = await idleStore([hold]);
  store.retained.claim("reserve", "reserve", 0, 0);
  // The consumer has caught up. The replica is idle, so no checkpoint has saved that.
  await store.trimLog(1, () => [{ ...hold, from: 50 }]);
  const { store: again, recovered } = await restart();
  assert(again.firstDecree > 2 && again.firstDecree < 50, `${again.firstDecree}`);
  assert.deepEqual(recovered.holds!.map(({ from }) => from), [50]);
  await again.close();
});

Deno.test("StoredReplica keeps the log of changes.keep after a restart, before meta has described the table", async () => {
  const table = tableInfo({ revision: 2, envs: new Map([["changes.keep", "1G"]]) });
  const { store } = await (await idleStore([], table)).restart();
  store.retained.claim("reserve", "reserve", 0, 0);
  await store.trimLog(1, () => []);
  assert.equal(store.firstDecree, 1);
  await store.close();
});

Deno.test("StoredReplica keeps the log at the saved position of a hold that moves during a checkpoint", async () => {
  const hold = { name: "feed/search", from: 2, bytesMax: 1e9, id: 7 };
  const { store, restart } = await idleStore([hold]);
  store.retained.claim("reserve", "reserve", 0, 0);
  let from = 10;
  const at = { decree: 60, ballot: 1, sessions: new Uint8Array(0), holds: [hold] };
  await store.checkpoint(at, () => [{ ...hold, from: from += 10 }]);
  const { store: again, recovered } = await restart();
  const saved = recovered.holds![0]!.from;
  assert(again.firstDecree > 2 && again.firstDecree < saved, `${again.firstDecree}, ${saved}`);
  await again.close();
});

Deno.test("A consumer continues at the end of a log that retention has deleted entirely", async () => {
  const { store, restart } = await idleStore([]);
  const commit = async (decree, bytes) => {
    const position = { decree, timestampUs: 1000 + decree };
    const body = new Uint8Array(bytes);
    const payload = encodeMutation({ ballot: 1, lastCommitted: 0, ...position, body });
    store.append({ kind: "mutation", decree, payload });
    await store.checkpoint({ ...position, ballot: 1, sessions: new Uint8Array(0) });
    return position;
  };
  const end = await commit(61, 1000);
  // The newest segment always stays. This one has no mutation.
  store.append({ kind: "ballot", ballot: 1, reconcileEnd: 61 });
  await store.syncLog();
  store.retained.claim("reserve", "reserve", 0, 0);
  await store.trimLog(1, () => []);
  assert(store.firstDecree > 61);
  assert.deepEqual(await oldestPosition({ core: { committed: 61 }, store }), end);

  store.retained.claim("reserve", "reserve", 0, Infinity);
  await commit(62, 50);
  await commit(63, 50);
  const replica = { core: { committed: 63 }, store: (await restart()).store };
  const read = (after) => readChanges(replica, after, { bytesMax: 1e6, mutationsMax: 10 });
  assert.deepEqual((await read(end)).mutations.map(({ decree }) => decree), [62, 63]);
  assert.equal((await read({ ...end, timestampUs: 7 })).kind, "otherHistory");
  assert.deepEqual(await read({ decree: 60, timestampUs: 60 }), { kind: "gone", oldest: end });
  await replica.store.close();
});

Deno.test("A replica can be created after the quarantine of its predecessor has failed", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  const openEngine = () => Promise.resolve(new MemoryEngine());
  const stores = new StoredReplicas({ ...optionsOf(files), openEngine }, () => 0);
  await (await stores.create(partition, undefined)).store.close();
  files.rename = () => {
    delete files.rename;
    throw new FilesError("io", "Cannot rename");
  };
  await assert.rejects(stores.moveAside(partition, "err"), /Cannot rename/);
  await (await stores.create(partition, undefined)).store.close();
  assert.deepEqual(files.list("/data/replicas").sort(), ["1.0", "1.0.err.0"]);
});

Deno.test("A child whose rename cannot be synced is a closed replica, and opens only after a sync", async () => {
  const files = emptyDisk();
  const partition = partitionId(1, 0);
  await (await newStore(files)).close();
  await files.writeFileAtomic("/data/replicas/1.0/born", new Uint8Array(0));
  files.rename("/data/replicas/1.0", "/data/replicas/1.0.child");
  const openEngine = () => Promise.resolve(new MemoryEngine());
  const stores = new StoredReplicas({ ...optionsOf(files), openEngine }, () => 0);
  const syncDir = files.syncDir.bind(files);
  files.syncDir = (path) =>
    path === "/data/replicas" ? Promise.reject(new FilesError("io", "Cannot sync")) : syncDir(path);
  await assert.rejects(stores.bear(partition, true), { name: "UnopenedChildError" });
  await assert.rejects(stores.reopen(partition), /Cannot sync/);
  files.syncDir = syncDir;
  await (await stores.reopen(partition)).store.close();
});
