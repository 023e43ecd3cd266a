// Disk moves of an open replica, with a copier that only counts. The simulator moves real files.

import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { startDiskMoves } from "../../../../../roles/replica/shard/disk_moves.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { EngineError } from "../../../../../storage/engine/engine.ts";

const P = partitionId(1, 3);

/** One replica on disk a, which takes 10 s to copy. */
function shard(status = "secondary") {
  const state = { now: 0, disk: "a", held: true, error: undefined, calls: [], pauses: [] };
  const replica = {
    ...{ engine: {}, core: { status, applied: 1, durable: 1 } },
    store: {
      table: { splitTo: 0 },
      newSnapshotDir: () => ({ freeze() {}, discard() {} }),
    },
    deliver: ({ kind }) => kind === "damaged" && state.calls.push(kind),
  };
  const copy = (onBytes) => state.error ? Promise.reject(state.error) : onBytes(10);
  const files = Array(100).fill({ bytes: 10, copy });
  const copier = {
    pending: () => files.splice(0),
    cleanUp: async () => state.calls.push("cleanUp"),
  };
  const service = startDiskMoves({
    ...{ shard: 0, shardCount: 1, logger: SILENT, lease: state },
    settings: { replication: { copyBytesPerSecond: 100 } },
    clock: { now: () => ({ mono: state.now, wall: state.now }) },
    pause: () => new Promise((resolve) => state.pauses.push(resolve)),
    replicas: {
      drivers: new Map([[P, replica]]),
      isClosed: () => false,
      reports: () => [{ partition: P, status, disk: state.disk }],
      move: () => state.disk = "b",
      stores: {
        locate: () => state.disk,
        refusal: (_, tag) => tag === "x" ? "No" : undefined,
        copierOf: () => copier,
      },
    },
  });
  const start = (...words) => service.commands["disk-migrate"].run(words);
  /** Returns what is shown of the replica then. */
  const after = async (seconds: number) => {
    for (let i = 0; i < 10 * seconds; i++) {
      state.now += 100;
      for (const resume of state.pauses.splice(0)) resume();
      await turn();
    }
    return JSON.parse(service.commands["disk-replicas"].run());
  };
  return { state, replica, service, start, after };
}

Deno.test("A disk move refuses bad arguments, primaries and a second destination", () => {
  const { start } = shard();
  assert.throws(() => start("1.3"), /Expected a partition and a disk/);
  assert.throws(() => start("1.3", "x"), /No/);
  assert.match(start("1.3", "a"), /is on a/);
  assert.throws(() => shard("primary").start("1.3", "b"), { codeName: "INVALID_STATE" });
  const only = shard("primary");
  only.replica.core.config = { maxReplicaCount: 1, secondaries: [] };
  assert.match(only.start("1.3", "b"), /moves to b/);
  for (let i = 0; i < 2; i++) assert.match(start("1.3", "b"), /moves to b/);
  assert.throws(() => start("1.3", "c"), /still moving to b/);
});

Deno.test("A disk move is paced, is shown until it stalls, and switches only under a meta leader", async () => {
  const { state, start, after } = shard();
  start("1.3", "b");
  const { status, role, copy } = await after(5);
  assert.deepEqual([status, role, Math.round(copy.bytesDone / 100)], ["learner", "secondary", 5]);
  state.now += 121_000;
  assert.equal((await after(0)).copy, undefined);
  state.held = false;
  assert.equal((await after(10)).disk, "a");
  state.held = true;
  assert.deepEqual(await after(1), { partition: "1.3", status: "secondary", disk: "b" });
});

for (
  const [cause, interrupt, text] of [
    ["a cancellation", ({ start }) => start("1.3", "a"), /cancelled/],
    ["a shutdown", ({ service }) => service.close(), /cancelled/],
    ["a new database", ({ replica }) => replica.engine = {}, /replaced/],
    [
      "corruption",
      ({ state }) => state.error = new EngineError("corruption", "bad block"),
      /bad block/,
    ],
  ]
) {
  Deno.test(`After ${cause}, a moving replica stays in place and its copy is removed`, async () => {
    const one = shard();
    one.start("1.3", "b");
    await one.after(1);
    interrupt(one);
    const { disk, moveFailure } = await one.after(1);
    assert.equal(disk, "a");
    assert.match(moveFailure, text);
    assert.deepEqual(
      one.state.calls,
      cause === "corruption" ? ["damaged", "cleanUp"] : ["cleanUp"],
    );
  });
}

Deno.test("A disk move does not switch while its table is being split", async () => {
  const { replica, start, after } = shard();
  start("1.3", "b");
  await after(5);
  replica.store.table.splitTo = 8;
  assert.equal((await after(10)).disk, "a");
  replica.store.table.splitTo = 0;
  assert.equal((await after(1)).disk, "b");
});
