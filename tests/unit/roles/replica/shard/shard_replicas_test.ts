// The replicas of a shard on a full disk and at the end of their server: none is given up, and none is left open.

import assert from "node:assert/strict";
import { FilesError, isNoSpace } from "../../../../../src/base/files.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { NEW_REPLICA } from "../../../../../src/replication/io.ts";
import { threadScheduler } from "../../../../../src/runtime/scheduler.ts";
import { emptyConfig } from "../../../../../src/schema/partition_config.ts";
import type { PartitionConfig } from "../../../../../src/schema/types.ts";
import type { PeerMessage } from "../../../../../src/schema/messages/replica_rpc.ts";
import { EngineError } from "../../../../../storage/engine/engine.ts";
import { ShardReplicas } from "../../../../../roles/replica/shard/shard_replicas.ts";
import type {
  OpenedReplica,
  ReplicaStores,
} from "../../../../../storage/replicas/replica_store.ts";
import { FakeStore, NO_CHILDREN } from "../fake_store.ts";
import { turn, World } from "../driver/driver_world.ts";
import { UnopenedChildError } from "../../../../../storage/replicas/child_dir.ts";
import { waitFor } from "../../../../support/wait.ts";

const keepAll: ReplicaStores["keepLogs"] = (lost) => {
  return Promise.resolve({ kept: lost.map((one) => ({ ...one, path: "kept" })), bytes: 1 });
};

/** Replicas of a shard, with one open replica unless it is empty, whose disk may be full. */
class ReplicasWorld {
  readonly world = new World();
  readonly store = this.world.store;
  readonly partition = this.store.partition;
  readonly aside: string[] = [];
  readonly moved: string[] = [];
  readonly replicas: ShardReplicas;
  readonly unkept: string[] = [];
  /** What is in a directory that fails. */
  dropped: number[] = [];
  isFull = false;
  keepLogs = keepAll;
  repairOutcome = "repaired";
  create: () => Promise<OpenedReplica> = () => Promise.reject(new Error("Not expected"));
  reopen: () => Promise<OpenedReplica | undefined> = () => Promise.resolve(undefined);
  bear: () => Promise<OpenedReplica | undefined> = () => Promise.resolve(undefined);
  /** How often meta should have been told what is stored. */
  told = 0;
  now = 0;
  #pauses: (() => void)[] = [];

  constructor({ isEmpty = false } = {}) {
    const close = this.store.close.bind(this.store);
    this.store.close = async () => {
      await close();
      if (this.isFull) throw new FilesError("noSpace", "Cannot write: disk full");
    };
    this.replicas = new ShardReplicas({
      scheduler: threadScheduler,
      stores: {
        create: () => this.create(),
        reopen: () => this.reopen(),
        moveAside: async (_partition, reason) => void this.aside.push(reason),
        locate: () => "data1",
        refusal: () => undefined,
        ...NO_CHILDREN,
        bear: () => this.bear(),
        move: async ({ dirs }) => void this.moved.push(dirs.to),
        repairLogs: async () =>
          new Map([[this.partition, { outcome: this.repairOutcome, reason: "" }]]),
        drop: () => this.dropped,
        keepLogs: (lost) => this.keepLogs(lost),
        dropLog: async ({ path }) => void this.unkept.push(path),
      },
      logger: SILENT,
      build: () => this.world.driver,
      opened() {},
      onChange: () => void this.told++,
      now: () => this.now,
      pause: () => new Promise((resolve) => this.#pauses.push(resolve)),
    });
    if (isEmpty) return;
    this.replicas.add({ store: this.store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
  }

  get covered(): number {
    return this.replicas.covered(this.partition, 1);
  }

  /** Time passes until the next try. */
  async retry(): Promise<void> {
    for (let i = 0; this.#pauses.length === 0; i++) {
      assert.ok(i < 1000, "Nothing is tried again");
      await turn();
    }
    this.#pauses.shift()!();
    await turn();
  }
}

Deno.test("ShardReplicas keeps a replica whose log cannot be saved for want of space, and closes it when it can", async () => {
  const full = new ReplicasWorld();
  full.isFull = true;
  full.replicas.close(full.world.driver, "Test", "stays");
  for (let i = 0; i < 3; i++) {
    await full.retry();
    assert.equal(full.covered, 0, "the shared log has the end of its log");
    assert.deepEqual(full.replicas.reports().map(({ status }) => status), ["inactive"]);
  }
  full.replicas.discard(full.partition);
  full.isFull = false;
  await full.retry();
  assert.deepEqual([full.covered, full.replicas.isClosed(full.partition)], [Infinity, true]);
  assert.deepEqual(full.aside, []);
});

Deno.test("ShardReplicas moves a replica off a full disk when the end of its log is saved", async () => {
  const full = new ReplicasWorld();
  full.isFull = true;
  const { driver } = full.world;
  driver.finish = (reason, fate) => full.replicas.close(driver, reason, fate);
  full.reopen = async () => ({ store: full.store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
  const moved = full.replicas.move({ partition: full.partition, dirs: { to: "data2" } });
  assert.equal(full.replicas.reports().length, 1);
  await full.retry();
  assert.deepEqual([full.moved, full.covered], [[], 0]);
  full.isFull = false;
  await full.retry();
  assert.deepEqual([full.moved, full.aside], [["data2"], []]);
  await moved;
  await waitFor("the replica to reopen", () => full.replicas.drivers.has(full.partition));
});

Deno.test("ShardReplicas ends on a full disk with everything closed, nothing given up, and says so", async () => {
  for (const isClosing of [false, true]) {
    const full = new ReplicasWorld();
    full.isFull = true;
    if (isClosing) full.replicas.close(full.world.driver, "Test", "reopen");
    await turn();
    const ended = assert.rejects(full.replicas.closeAll(), isNoSpace);
    if (isClosing) await full.retry();
    await ended;
    assert.ok(full.store.calls.includes("close"));
    assert.deepEqual(full.aside, []);
  }
});

Deno.test("ShardReplicas closes a replica that was being opened when the server ends", async () => {
  const ending = new ReplicasWorld();
  let open: (opened: OpenedReplica) => void = () => {};
  ending.create = () => new Promise((resolve) => open = resolve);
  const other = ending.partition + 1;
  ending.replicas.open(other, undefined, { kind: "tick" });
  let isOver = false;
  const over = ending.replicas.closeAll().then(() => isOver = true);
  for (let i = 0; i < 5; i++) await turn();
  assert.equal(isOver, false);
  const store = new FakeStore(other);
  open({ store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
  await over;
  assert.deepEqual([store.calls, ending.store.calls], [["close"], ["close"]]);
});

Deno.test("ShardReplicas opens a replica that found no room at the start when there is room", async () => {
  for (const isOver of [true, false]) {
    const late = new ReplicasWorld({ isEmpty: true });
    const { partition, replicas, store } = late;
    late.reopen = () => Promise.reject(new FilesError("noSpace", "Cannot write: disk full"));
    const report = { ...late.world.core.report(), status: "inactive", bytes: 0 } as const;
    replicas.addClosed({ report, table: store.table, generation: 1 }, false);
    for (let i = 0; i < 2; i++) {
      await late.retry();
      assert.equal(late.covered, 0, "only the shared log may have the end of its log");
      assert.deepEqual(replicas.reports().map(({ status }) => status), ["inactive"]);
    }
    if (isOver) {
      await assert.rejects(replicas.closeAll(), /needs the shared log for 1.0/);
      continue;
    }
    late.reopen = () => Promise.resolve({ store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
    await late.retry();
    assert.deepEqual([...replicas.drivers.keys()], [partition]);
    await replicas.closeAll();
    assert.deepEqual([store.calls, late.aside], [["close"], []]);
  }
});

Deno.test("ShardReplicas makes no empty replica of one that was set aside while it waited for room", async () => {
  const late = new ReplicasWorld({ isEmpty: true });
  let created = 0;
  late.create = () => {
    created++;
    return Promise.reject(new Error("Not expected"));
  };
  late.reopen = () => Promise.reject(new FilesError("noSpace", "Cannot write: disk full"));
  const report = { ...late.world.core.report(), status: "inactive", bytes: 0 } as const;
  late.replicas.addClosed({ report, table: late.store.table, generation: 1 }, false);
  await turn();
  late.replicas.discard(late.partition);
  await turn();
  assert.deepEqual([late.aside, late.covered], [["gar"], Infinity]);
  await late.retry();
  assert.deepEqual([created, late.replicas.holds(late.partition)], [0, false]);
});

Deno.test("ShardReplicas tells meta of a damaged replica, and sets it aside only for a learner", async () => {
  const late = new ReplicasWorld({ isEmpty: true });
  const { partition, replicas, store } = late;
  late.reopen = () => Promise.reject(new EngineError("corruption", "A table is damaged"));
  const report = { ...late.world.core.report(), status: "inactive", bytes: 0 } as const;
  replicas.addClosed({ report, table: store.table, generation: 1 }, true);
  await turn();
  const held = () => replicas.reports().map(({ status, committed }) => [status, committed]);
  assert.deepEqual(held(), [["error", report.committed]]);
  // Meta asks for the last copy all the same.
  replicas.open(partition, undefined, { kind: "tick" });
  await turn();
  assert.deepEqual([held().length, late.aside, late.covered], [1, [], Infinity]);
  late.create = () => Promise.resolve({ store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
  replicas.open(partition, undefined, { kind: "message", message: {} as PeerMessage });
  await turn();
  assert.deepEqual([late.aside, [...replicas.drivers.keys()]], [["err"], [partition]]);
});

/** Closes the replica as damaged after it has committed nine mutations. */
async function giveUp(world: ReplicasWorld): Promise<void> {
  world.world.core.committed = 9;
  world.replicas.close(world.world.driver, "Its disk failed", "damaged");
  for (let i = 0; i < 3; i++) await turn();
}

function configOf(partition: number, primary: string, secondaries: string[] = []): PartitionConfig {
  return { ...emptyConfig(partition, 3), ballot: 5, primary, secondaries };
}

Deno.test("A replica that was given up is told to meta, and the shared log keeps it, until others lead", async () => {
  const lost = new ReplicasWorld();
  const { replicas, partition } = lost;
  await giveUp(lost);
  const held = () => replicas.reports().map(({ status, committed }) => [status, committed]);
  assert.deepEqual([held(), lost.covered], [[["error", 9]], 0]);
  assert.equal(await replicas.givenUp.keep(0), false);
  assert.equal(lost.covered, 0, "others take over within a moment");
  replicas.givenUp.heard(configOf(partition, "", ["n2"]), "n1", false);
  replicas.givenUp.heard(configOf(partition, "n2", ["n1"]), "n1", false);
  assert.equal(lost.covered, 0, "no server leads, or this one still counts");
  replicas.givenUp.heard(configOf(partition, "n2"), "n1", false);
  assert.deepEqual([held(), lost.covered], [[], Infinity]);
  assert.deepEqual([await replicas.givenUp.keep(1e6), lost.unkept], [true, []]);
  await replicas.closeAll();
});

Deno.test("The log of the last copy is kept when meta names no other server, and goes when one leads", async () => {
  for (const config of [configOf, (partition: number) => configOf(partition, "n1")]) {
    const lost = new ReplicasWorld();
    const { replicas, partition } = lost;
    await giveUp(lost);
    replicas.givenUp.heard(config(partition, ""), "n1", false);
    lost.keepLogs = () => Promise.reject(new FilesError("noSpace", "No room"));
    assert.equal(await replicas.givenUp.keep(0), false);
    assert.equal(lost.covered, 0, "it is tried again");
    lost.keepLogs = keepAll;
    assert.equal(await replicas.givenUp.keep(0), true);
    assert.deepEqual([lost.covered, replicas.reports().length], [Infinity, 1]);
    replicas.givenUp.heard(configOf(partition, "n1"), "n1", true);
    assert.deepEqual([await replicas.givenUp.keep(0), lost.unkept], [true, ["kept"]]);
    assert.deepEqual(replicas.reports(), []);
  }
});

Deno.test("A server that ends in order keeps the logs first, or needs its shared log again", async () => {
  for (const fails of [false, true]) {
    const lost = new ReplicasWorld();
    await giveUp(lost);
    if (fails) lost.keepLogs = () => Promise.reject(new FilesError("io", "broken"));
    const over = lost.replicas.closeAll();
    if (fails) await assert.rejects(over, /needs the shared log for 1\.0/);
    else await over;
    assert.equal(lost.covered, fails ? 0 : Infinity);
  }
});

Deno.test("A closed replica on a disk that fails is given up as well", async () => {
  const lost = new ReplicasWorld();
  const { replicas, partition } = lost;
  lost.world.core.committed = 9;
  replicas.close(lost.world.driver, "Test", "stays");
  for (let i = 0; i < 3; i++) await turn();
  assert.equal(lost.covered, Infinity);
  lost.dropped = [partition];
  replicas.loseDisk("data1");
  assert.deepEqual([lost.covered, replicas.isClosed(partition)], [0, false]);
  assert.deepEqual(replicas.reports().map(({ status }) => status), ["error"]);
  replicas.discard(partition);
  assert.deepEqual([lost.covered, replicas.reports()], [Infinity, []]);
});

Deno.test("A child hears what its primary sent while it was being opened", async () => {
  const young = new ReplicasWorld({ isEmpty: true });
  const { replicas, partition, store, world } = young;
  const early = { kind: "peerReconnected", node: "n2" } as const;
  assert.equal(replicas.keepForChild(partition, early), false, "No replica is being opened");
  const opened = Promise.withResolvers<OpenedReplica>();
  young.bear = () => opened.promise;
  replicas.bear(partition, true, { kind: "tick" });
  assert.equal(replicas.keepForChild(partition, early), true);
  opened.resolve({ store, recovered: NEW_REPLICA, maxReplicaCount: 3 });
  for (let i = 0; i < 3; i++) await turn();
  assert.deepEqual(world.core.kinds(), ["tick", "peerReconnected"]);
  assert.equal(replicas.keepForChild(partition, early), false);
});

Deno.test("ShardReplicas tells meta of hundreds of new replicas now and then, and of the last ones, too", async () => {
  const many = new ReplicasWorld({ isEmpty: true });
  const { store } = many;
  many.create = () => Promise.resolve({ store, recovered: NEW_REPLICA, maxReplicaCount: 1 });
  const make = async (index: number) => {
    many.replicas.open(partitionId(7, index), undefined, { kind: "tick" });
    await turn();
  };
  await make(0);
  assert.equal(many.told, 1, "a table of one partition is known at once");
  for (let i = 1; i < 200; i++) {
    await make(i);
    many.now += 10;
    many.replicas.tick();
  }
  assert.ok(many.told <= 3, `told ${many.told} times in two seconds`);
  const before = many.told;
  many.now += 10_000;
  many.replicas.tick();
  many.replicas.tick();
  assert.equal(many.told, before + 1);
});

/** A replica that was closed after an I/O error. */
async function afterIoError() {
  const world = new ReplicasWorld();
  const opened = [];
  world.reopen = async () => void opened.push("reopened");
  world.create = async () => void opened.push("created");
  world.replicas.close(world.world.driver, "EIO", "ioError");
  while (world.told === 0) await turn();
  const attempt = async (outcome, event = "message", unwritten = []) => {
    world.repairOutcome = outcome;
    await world.replicas.repair(new Set(unwritten));
    if (world.replicas.failed.size > 0) {
      world.replicas.open(world.partition, undefined, { kind: event });
    }
    await turn();
  };
  return { world, opened, attempt };
}

Deno.test("ShardReplicas keeps a replica and its shared log records until its log is repaired", async () => {
  const { world, opened, attempt } = await afterIoError();
  for (let i = 0; i < 5; i++) await attempt("diskFails");
  await attempt("repaired", "message", [world.partition]);
  assert.deepEqual([opened, world.aside, world.covered], [[], [], 0]);
  await attempt("repaired");
  assert.deepEqual([opened, world.aside], [["reopened"], []]);
});

Deno.test("ShardReplicas replaces a replica whose files keep failing only when a primary rebuilds it", async () => {
  const { world, opened, attempt } = await afterIoError();
  for (let i = 0; i < 5; i++) await attempt("filesFail", "proposal");
  assert.deepEqual([opened, world.aside], [[], []]);
  await attempt("filesFail");
  assert.deepEqual([opened, world.aside], [["created"], ["err"]]);
});

Deno.test("ShardReplicas quarantines a replica whose log does not verify after an I/O error", async () => {
  const { world, opened, attempt } = await afterIoError();
  await attempt("corrupt");
  assert.deepEqual([opened, world.aside], [[], ["err"]]);
});

for (const kind of ["io", "noSpace"]) {
  Deno.test(`A child that fails to open (${kind}) is reported to meta and opened later`, async () => {
    const shard = new ReplicasWorld({ isEmpty: true });
    const { replicas, partition, store } = shard;
    const cause = new FilesError(kind, "Cannot sync");
    shard.bear = () => Promise.reject(cause);
    replicas.bear(partition, true, { kind: "tick" });
    for (let i = 0; i < 3; i++) await turn();
    assert.equal(replicas.holds(partition), false, "The directory has not been renamed");

    const manifest = {
      partition,
      generation: 1,
      ballot: 4,
      durable: 9,
      syncedSequence: 0,
      info: {},
    };
    shard.bear = () => Promise.reject(new UnopenedChildError(manifest, cause));
    await shard.retry();
    const [{ status, ballot, committed }] = replicas.reports();
    assert.deepEqual([status, ballot, committed, shard.told], ["inactive", 4, 9, 1]);
    assert.equal(replicas.reopening(partition).maxPrepared, 9);

    shard.reopen = () => Promise.resolve({ store, recovered: NEW_REPLICA, maxReplicaCount: 3 });
    await shard.retry();
    assert.deepEqual([replicas.drivers.has(partition), shard.aside], [true, []]);
  });
}

Deno.test("A database that cannot be read is replaced only after several periodic attempts", async () => {
  const { world, opened, attempt } = await afterIoError();
  world.reopen = () =>
    Promise.reject(new EngineError("io", "Unreadable", { cause: { code: "EIO" } }));
  const invite = async () => {
    world.replicas.open(world.partition, undefined, { kind: "message" });
    for (let i = 0; i < 3; i++) await turn();
  };
  await attempt("repaired");
  for (let i = 0; i < 5; i++) await invite();
  for (let i = 0; i < 3; i++) await world.retry();
  assert.deepEqual([opened, world.aside], [[], []]);
  await invite();
  assert.deepEqual([opened, world.aside], [["created"], ["err"]]);
});

Deno.test("The log of a replica on a failed disk is kept for an hour after others have taken over", async () => {
  const { replicas: { givenUp }, partition, unkept } = new ReplicasWorld({ isEmpty: true });
  givenUp.add({ generation: 1, sequence: 5, report: { partition, maxPrepared: 9 } }, true);
  givenUp.heard(configOf(partition, "n2"), "n1", false);
  assert.deepEqual(givenUp.reports, []);
  for (const now of [0, 10_000, 3_599_999]) await givenUp.keep(now);
  assert.deepEqual([givenUp.find(partition)?.kept?.path, unkept], ["kept", []]);
  await givenUp.keep(3_600_000);
  assert.deepEqual([givenUp.find(partition), unkept], [undefined, ["kept"]]);
});
