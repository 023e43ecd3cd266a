// Servers that learned from an image get the log from before it, if a follower needs that: over real servers.
// docs/internals/replication.md, "The older log" (§11.9).

import assert from "node:assert/strict";
import { Err, StoreError } from "../../src/base/errors.ts";
import { SILENT } from "../../src/observe/logger.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { LOG_BEGIN, type LogPosition } from "../../src/schema/log_position.ts";
import { decodeMutation, encodeMutation, type Mutation } from "../../src/schema/mutation.ts";
import { makeDirDurable } from "../../storage/fs/durable_dir.ts";
import { OlderLog } from "../../storage/wal/older_log.ts";
import { FetchQueue } from "../../roles/replica/copies/fetch_queue.ts";
import { OlderLogs } from "../../roles/replica/copies/older_logs.ts";
import type { ReplicaDriver } from "../../roles/replica/driver/replica_driver.ts";
import { MemoryFiles } from "../sim/memory_files.ts";
import { missingPlaces, oldestPosition, readChanges } from "../../roles/replica/copies/changes.ts";
import { heldAs, holdLog, reachesBack, releaseLog } from "../../roles/replica/copies/log_holds.ts";
import { type Cluster, P, withCluster } from "../unit/roles/replica/group_fixture.ts";
import { waitFor } from "../support/wait.ts";

const LIMITS = { bytesMax: 50_000, mutationsMax: 100 };

function driverOf(cluster: Cluster, node: number) {
  return cluster.nodes[node]!.inbox.drivers.get(P)!;
}

/** Writes more than a segment of the log, and has it given back where it is not needed. */
async function writeMuch(cluster: Cluster, nodes: readonly number[]): Promise<void> {
  const value = "x".repeat(2000);
  for (let i = 0; i < 200; i++) await cluster.put(nodes[0]!, `k${i}`, value);
  for (const node of nodes) {
    const driver = driverOf(cluster, node);
    const { applied } = driver.core;
    await waitFor("a checkpoint", () => {
      driver.deliver({ kind: "checkpointDue" });
      return driver.core.durable >= applied;
    });
  }
}

/** Everything behind a position. */
async function readAll(cluster: Cluster, node: number, from: LogPosition): Promise<Mutation[]> {
  const all: Mutation[] = [];
  for (let after = from;;) {
    const read = await readChanges(driverOf(cluster, node), after, LIMITS);
    if (read.kind !== "mutations") throw new Error(`It is ${read.kind} behind ${after.decree}`);
    if (read.mutations.length === 0) return all;
    all.push(...read.mutations);
    after = read.mutations.at(-1)!;
  }
}

function newestOf({ core }: ReturnType<typeof driverOf>): LogPosition {
  return { decree: core.applied, timestampUs: core.timestampOf!(core.applied)! };
}

const bodies = (all: readonly Mutation[]) => all.map(({ decree, body }) => ({ decree, body }));

Deno.test("A member that learned from an image gets the older log that is held, and nothing else", () =>
  withCluster(3, async (cluster) => {
    await cluster.assign();
    await writeMuch(cluster, [0]);
    await waitFor("the first log has gone", () => driverOf(cluster, 0).store.firstDecree > 1);
    // No log is needed: no server asks for any.
    await cluster.add(1);
    const [leader, plain] = [driverOf(cluster, 0), driverOf(cluster, 1)];
    assert.ok(plain.store.older.until.decree > 0, "it has learned from an image");
    assert.deepEqual(missingPlaces(plain), []);
    await cluster.put(0, "k", "v");
    const place = newestOf(leader);
    const hold = {
      name: "feed/a",
      from: place.decree,
      bytesMax: 2 ** 30,
      timestampUs: place.timestampUs,
    };
    assert.equal(holdLog(leader, hold), true);
    await waitFor("the secondary hears", () => heldAs(plain, "feed/a") !== undefined);
    await writeMuch(cluster, [0, 1]);
    await writeMuch(cluster, [0, 1]);
    const all = await readAll(cluster, 0, place);
    assert.ok(all.length >= 400);
    assert.equal(plain.store.older.end, undefined, "its own log has everything");
    // One more: it comes from an image, and has what is held soon after.
    await cluster.add(2);
    const { store } = driverOf(cluster, 2);
    assert.ok(store.older.until.decree > place.decree);
    await waitFor("the older log comes", () => store.older.isWhole);
    assert.equal(store.older.base!.decree, place.decree - 1);
    assert.deepEqual(bodies(await readAll(cluster, 2, place)), bodies(all));
    assert.ok(store.ownFirstDecree > place.decree, "no member learns from it");
    // It stays over a restart and a checkpoint, and goes when it is not needed any more.
    await cluster.stop(2);
    await cluster.start(2);
    const again = driverOf(cluster, 2);
    assert.ok(again.store.older.isWhole);
    await cluster.add(2);
    await writeMuch(cluster, [0, 1, 2]);
    assert.deepEqual(bodies(await readAll(cluster, 2, place)).slice(0, all.length), bodies(all));
    assert.ok(reachesBack(again, place.decree));
    releaseLog(leader, "feed/a");
    await waitFor("it hears", () => heldAs(again, "feed/a") === undefined);
    await writeMuch(cluster, [0, 1, 2]);
    await waitFor("it is given back", () => again.store.older.end === undefined);
    assert.equal((await readChanges(again, place, LIMITS)).kind, "gone");
    await waitFor(
      "it hears that the last one is committed",
      () => again.core.committed >= again.store.firstDecree,
    );
    assert.ok((await oldestPosition(again))!.decree > place.decree);
  }));

Deno.test("Who leads without the older log gets it from a secondary, and who follows waits", () =>
  withCluster(3, async (cluster) => {
    await cluster.assign();
    await writeMuch(cluster, [0]);
    await cluster.put(0, "k", "v");
    const leader = driverOf(cluster, 0);
    const place = newestOf(leader);
    holdLog(leader, { name: "feed/a", from: place.decree + 1, bytesMax: 2 ** 30 });
    await cluster.add(1);
    await writeMuch(cluster, [0, 1]);
    const all = bodies(await readAll(cluster, 0, place));
    await cluster.add(2);
    const next = driverOf(cluster, 2);
    await waitFor("the older log comes", () => next.store.older.isWhole);
    // As if it had not: no follower is told that it is gone, whatever has come of it meanwhile.
    await next.store.older.drop();
    const kinds = new Set<string>();
    while (!next.store.older.isWhole) {
      kinds.add((await readChanges(next, place, LIMITS)).kind);
      assert.ok(reachesBack(next, place.decree + 1));
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    assert.ok(kinds.isSubsetOf(new Set(["coming", "mutations"])), [...kinds].join());
    await next.store.older.drop();
    await cluster.stop(0);
    cluster.meta.drop(cluster.addresses[0]!);
    const node = cluster.addresses[2]!;
    await waitFor("it leads", () => {
      if (cluster.meta.config.primary === "") {
        cluster.meta.propose(node, "UPGRADE_TO_PRIMARY", node);
      }
      return next.core.readable;
    });
    await waitFor("the older log comes from the other one", () => next.store.older.isWhole);
    assert.deepEqual(bodies(await readAll(cluster, 2, place)).slice(0, all.length), all);
    // With no other member it is gone.
    await cluster.stop(1);
    cluster.meta.drop(cluster.addresses[1]!);
    await waitFor("it is alone", () => next.core.others!.length === 0);
    await next.store.older.drop();
    await waitFor("it is lost", () => !reachesBack(next, place.decree + 1));
    assert.equal((await readChanges(next, place, LIMITS)).kind, "gone");
    assert.equal((await readChanges(next, LOG_BEGIN, LIMITS)).kind, "gone");
  }));

/** A replica that learned from an image at decree 100, and whose log is needed from 41 on; it asks the member that `call` stands for. */
async function lonely(call: (node: string, after: number) => Promise<unknown>) {
  const files = new MemoryFiles();
  await makeDirDurable(files, "/r");
  const until = { decree: 100, timestampUs: 100_000 };
  const own = { partition: P, generation: 7, segmentBytes: 1000, until };
  const older = new OlderLog({ ...own, files, dir: "/r/older.7", note: () => Promise.resolve() });
  const store = {
    ...{ older, base: until, firstDecree: 101, ownFirstDecree: 101, logBytes: 0, isScarce: false },
    checkpoints: [],
    readMutations: (...range: Parameters<OlderLog["readMutations"]>) =>
      older.readMutations(...range),
  };
  const holds = [{ name: "dup/1", from: 41, bytesMax: 2 ** 30 }];
  const core = { status: "secondary", committed: 120, holds, others: ["a", "b"] };
  const driver = { partition: P, closed: false, core, store } as unknown as ReplicaDriver;
  const clock = { ms: 1000, now: () => ({ mono: clock.ms, wall: 0 }) };
  const client = {
    call: (node: string, _: unknown, { after }: { after: number }) => call(node, after),
  } as unknown as RpcClient;
  const logs = new OlderLogs({
    ...{ client, clock, logger: SILENT, drivers: new Map([[P, driver]]), turns: new FetchQueue() },
    addressOf: (node) => node,
    pause: async (ms) => {
      clock.ms += Math.max(1, ms);
      await new Promise((resolve) => setTimeout(resolve, 0));
    },
    received: () => {},
  });
  /** So many ms later, when everything that began has ended. */
  const after = async (ms: number) => {
    clock.ms += ms;
    logs.tick();
    for (let i = 0; i < 100; i++) await new Promise((resolve) => setTimeout(resolve, 0));
  };
  const kind = async () =>
    (await readChanges(driver, { decree: 40, timestampUs: 40_000 }, LIMITS)).kind;
  return { driver, core, files, older, after, kind };
}

function answer(after: number, to: number) {
  const mutations = Array.from({ length: to - after }, (_, i) => {
    const [ballot, decree] = [1, after + 1 + i];
    const rest = { lastCommitted: 0, timestampUs: 1000 * decree, body: new Uint8Array(9) };
    return encodeMutation({ ballot, decree, ...rest });
  });
  return { after, timestampUs: 1000 * after, isFirst: false, mutations };
}

Deno.test("Members that lack the older log are asked once, and then it is gone", async () => {
  const asked: string[] = [];
  const { core, after, kind } = await lonely((node) => {
    asked.push(node);
    return Promise.resolve(answer(90, 90));
  });
  assert.equal(await kind(), "coming", "no member has been asked");
  await after(200);
  assert.deepEqual([asked, await kind()], [["a", "b"], "gone"]);
  await after(5000);
  assert.equal(asked.length, 2);
  // Another member may have it.
  core.others = ["c"];
  assert.equal(await kind(), "coming");
  await after(200);
  assert.deepEqual([asked.slice(2), await kind()], [["c"], "gone"]);
});

Deno.test("The older log comes in pieces, past members that lack it and answers that get lost", async () => {
  let calls = 0;
  const { older, after, kind } = await lonely((node, from) => {
    if (node === "a") return Promise.resolve({ ...answer(90, 90) });
    if (++calls % 3 === 0) return Promise.reject(new StoreError(Err.TIMEOUT));
    // What came first is gone by then.
    if (calls === 4) return older.drop().then(() => answer(from, from + 25));
    // More than is needed: members do not know where the image is.
    return Promise.resolve(answer(from, from + 25));
  });
  for (let i = 0; i < 20 && !older.isWhole; i++) await after(200);
  assert.deepEqual([older.isWhole, older.base!.decree, await kind()], [true, 40, "mutations"]);
});

Deno.test("Another history, and a disk that takes nothing, leave no older log", async () => {
  const strange = await lonely((_, from) => {
    const { mutations, ...rest } = answer(from, 99);
    const last = encodeMutation({
      ...decodeMutation(answer(99, 100).mutations[0]!)!,
      timestampUs: 7,
    });
    return Promise.resolve({ ...rest, mutations: [...mutations, last] });
  });
  for (let i = 0; i < 50 && await strange.kind() === "coming"; i++) await strange.after(1000);
  assert.deepEqual([strange.older.end, await strange.kind()], [undefined, "gone"]);
  const full = await lonely((_, from) => Promise.resolve(answer(from, 100)));
  full.files.bytesFree = 100;
  await full.after(200);
  assert.deepEqual([full.older.end, await full.kind()], [undefined, "gone"]);
  full.files.bytesFree = Infinity;
  await full.after(20_000);
  assert.ok(full.older.isWhole, "it is tried again");
});
