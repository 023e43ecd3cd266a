// What a server answers to orders of a load before it copies anything.

import assert from "node:assert/strict";
import {
  PartOrders,
  type PartOrdersOptions,
} from "../../../../../../roles/replica/services/bulk_load/part_orders.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import type { TakePart } from "../../../../../../src/schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../../../src/schema/messages/rpc.ts";
import { MemoryFiles } from "../../../../../sim/memory_files.ts";

Deno.test("a set fits once the table's partitions are known, and is refused only then", () => {
  const guard = { count: 0 };
  const driver = () => ({ engine: { makeFiles() {} }, core: {}, guard });
  const orders = new PartOrders({ driver } as unknown as PartOrdersOptions);
  const partition = partitionId(1, 0);
  const order = { load: 1, partition, step: "copy", parts: 2 } as unknown as RequestOf<
    typeof TakePart
  >;
  const ask = (): ResponseOf<typeof TakePart> => {
    let answer: ResponseOf<typeof TakePart> | undefined;
    orders.take(order, { reply: (report) => void (answer = report), fail: assert.fail });
    return answer!;
  };
  assert.equal(ask().state, "working");
  guard.count = 4;
  const { state, detail } = ask();
  assert.deepEqual([state, detail], [
    "failed",
    "The table has 4 partitions, but the dataset has 2 parts",
  ]);
});

Deno.test("Parts of a missed load are removed, but not those of a paused or logged one", async () => {
  let [parts, mono] = [[1, 7], 0];
  const core = { part: 7, ingested: { load: 1 }, takesIn: false };
  const driver = {
    ...{ partition: 1, engine: {}, core },
    deliver: ({ load }) => core.part = load,
    store: { dropParts: (goes) => parts = parts.filter((load) => !goes(load)) },
  };
  const orders = new PartOrders({
    clock: { now: () => ({ mono }) },
    driver: () => driver,
    drivers: () => [driver],
  });
  const after = async (minutes, each = () => {}) => {
    for (let i = 0; i < minutes; i++, mono += 60_000) {
      each();
      orders.tick();
      await new Promise((resolve) => setTimeout(resolve));
    }
    return [parts, core.part];
  };
  assert.deepEqual(await after(2), [[7], 7]);
  const pause = () => orders.take({ load: 7, partition: 1, step: "pause" }, { reply() {} });
  assert.deepEqual(await after(70, pause), [[7], 7]);
  core.takesIn = true;
  assert.deepEqual(await after(70), [[7], 7]);
  core.takesIn = false;
  assert.deepEqual(await after(1), [[], 0]);
});

Deno.test("A shard downloads one part of a backup while it verifies another, and installs only in the named ballot", async () => {
  const [started, events] = [[], []];
  const drivers = [0, 1, 2].map((partition) => ({
    ...{ partition, engine: { get() {} }, core: { ballot: 4 }, guard: { count: 3 } },
    store: { path: `/${partition}` },
    deliver({ kind, load }) {
      events.push(kind);
      this.core.part ??= load;
    },
  }));
  const options = {
    ...{ clock: { now: () => ({ mono: 0, wall: 0 }) }, files: new MemoryFiles(), copied() {} },
    driver: (partition) => drivers[partition],
    restore: (_job, { progress }) => new Promise((resolve) => started.push({ progress, resolve })),
  };
  let orders = new PartOrders(options);
  let report;
  const ask = (partition, more) =>
    orders.take(
      { load: 1, partition, step: "copy", parts: 3, replace: true, backup: {}, ...more },
      { reply: (one) => report = one },
    );
  const count = () => new Promise((resolve) => setTimeout(() => resolve(started.length)));
  for (const partition of [0, 1, 2]) ask(partition);
  assert.equal(await count(), 1);
  for (const i of [0, 1]) {
    started[i].progress({ done: 5, all: 10 });
    assert.equal(await count(), 2);
  }
  started[0].resolve({ rows: 9 });
  assert.equal(await count(), 3);
  // The server restarts.
  orders = new PartOrders(options);
  ask(0, { step: "take", ballot: 3 });
  assert.deepEqual([report.state, report.restored, events], ["ready", { rows: 9 }, ["partReady"]]);
  ask(0, { step: "take", ballot: 4 });
  assert.deepEqual(events, ["partReady", "ingest"]);
});

/** A shard with four partitions, whose builds never end by themselves. */
function shardOfRestores() {
  const time = { mono: 0, wall: 0 };
  const started = [];
  const drivers = [0, 1, 2, 3].map((partition) => ({
    ...{ partition, engine: { get() {} }, core: {}, guard: { count: 4 } },
    store: { path: `/${partition}` },
  }));
  const orders = new PartOrders({
    ...{ clock: { now: () => time }, files: new MemoryFiles(), copied() {}, logger: { warn() {} } },
    driver: (partition) => drivers[partition],
    drivers: () => [],
    restore: ({ index }, context) =>
      new Promise((_, reject) => started.push({ index, reject, ...context })),
  });
  const ask = async (partition, restore) => {
    let report;
    const order = { load: 1, partition, step: "copy", parts: 4, backup: { restore } };
    orders.take(order, { reply: (one) => report = one });
    await new Promise((resolve) => setTimeout(resolve));
    return report;
  };
  return { time, started, orders, ask };
}

Deno.test("A small restore does not wait for the parts of a large one", async () => {
  const { started, ask } = shardOfRestores();
  for (const partition of [0, 1, 2]) await ask(partition, 100);
  started[0].progress({ done: 5, all: 10 });
  await ask(2, 100);
  await ask(3, 200);
  assert.deepEqual(started.map(({ index }) => index), [0, 1, 3]);
});

Deno.test("A build without progress fails and frees its place, even if its thread never returns", async () => {
  const { time, started, orders, ask } = shardOfRestores();
  for (const partition of [0, 1]) await ask(partition, 100);
  const after = (minutes) => {
    time.mono += minutes * 60_000;
    orders.tick();
    return ask(0, 100);
  };
  assert.equal((await after(10)).state, "working");
  started[0].progress({ done: 1, all: 10 });
  assert.equal((await after(10)).state, "working");
  const { state, detail } = await after(10);
  assert.deepEqual([state, detail], ["failed", "The work has made no progress for 15 minutes"]);
  assert.deepEqual(started.map(({ signal }) => signal.aborted), [true, false]);
});

Deno.test("A failure to read the repository is reported once, and a later order retries", async () => {
  const { time, started, ask } = shardOfRestores();
  await ask(0, 100);
  started[0].reject(
    Object.assign(new Error("refused"), { name: "StoreProblem", kind: "unreachable" }),
  );
  await ask(1, 100);
  const { state, cause, detail } = await ask(0, 100);
  assert.deepEqual([state, cause, detail], ["failed", "repository", "refused"]);
  started[1].progress({ done: 5, all: 10 });
  time.mono += 2000;
  assert.equal((await ask(0, 100)).state, "working");
  assert.deepEqual(started.map(({ index }) => index), [0, 1, 0]);
});
