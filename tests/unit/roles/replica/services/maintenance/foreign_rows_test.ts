// Rows of the other half leave an engine, and count as gone only if they are.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { startForeignRows } from "../../../../../../roles/replica/services/maintenance/foreign_rows.ts";
import type { ShardHost } from "../../../../../../roles/replica/service.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";
import { makePaces } from "../../../../../../roles/replica/link/shared_memory.ts";
import { metaKey } from "../../../../../../storage/rows/apply.ts";
import { waitFor } from "../../../../../support/wait.ts";

const PARTITION = partitionId(1, 0);
const keyOf = (name: string) => encodeKey(utf8(name), utf8(""));

Deno.test("Rows of the other half are not gone where tables from outside are being joined to them", async () => {
  const engine = new MemoryEngine();
  await engine.write(WriteBatch.from(["own", "other"].map((name) => {
    return { key: keyOf(name), value: utf8("v") } as const;
  })));
  let mono = 0;
  let isGone = false;
  const guard = {
    hasForeignRows: true,
    count: 2,
    ownsKey: (key: Uint8Array) => key.length === keyOf("own").length,
  };
  const core = { takesIn: true, report: () => ({ maxPrepared: 5, applied: 5, durable: 5 }) };
  const driver = {
    ...{ partition: PARTITION, isMember: true, guard, core, store: { engine } },
    foreignRowsGone: () => {
      isGone = true;
      guard.hasForeignRows = false;
      return Promise.resolve();
    },
  };
  const removal = startForeignRows({
    ...{ logger: SILENT, shardCount: 1, lease: { held: true }, admission: undefined },
    clock: { now: () => ({ mono, wall: mono }) },
    drivers: new Map([[PARTITION, driver]]),
    settings: { splits: { splitRemoveRowsPerSecond: 1000 } },
  } as unknown as ShardHost);
  const pass = async () => {
    // Meta says it again as long as it hears of such rows.
    removal.command!({ kind: "spareHalf", partition: PARTITION });
    for (let i = 0; i < 10; i++) {
      mono += 100;
      removal.tick!();
      await new Promise((resolve) => setTimeout(resolve, 0));
    }
  };
  await pass();
  assert.equal(isGone, false, "the new engine would have them again");
  core.takesIn = false;
  await pass();
  assert.equal(isGone, true);
  assert.equal(engine.get(keyOf("other")), undefined);
  assert.notEqual(engine.get(keyOf("own")), undefined);
  await removal.close!();
});

Deno.test("The cleanup of small rows compacts a small replica once, and a shutdown interrupts that", async () => {
  const engine = new MemoryEngine();
  const keys = Array.from({ length: 12_000 }, (_, i) => keyOf(`${100_000 + i}`));
  await engine.write(WriteBatch.from(keys.map((key) => ({ key, value: utf8("v") }))));
  let [mono, isCompacting] = [0, false];
  engine.compact = (_start, _end, { signal }) => {
    isCompacting = true;
    return new Promise((_, reject) => signal.onabort = () => reject(signal.reason));
  };
  const guard = { hasForeignRows: true, count: 2, ownsKey: () => false };
  const core = { report: () => ({ maxPrepared: 5, applied: 5, durable: 5 }) };
  const driver = { partition: PARTITION, bytes: 0, isMember: true, guard, core, store: { engine } };
  const removal = startForeignRows({
    ...{ logger: SILENT, shardCount: 1, lease: { held: true } },
    clock: { now: () => ({ mono, wall: mono }) },
    drivers: new Map([[PARTITION, driver]]),
    settings: { splits: { splitRemoveRowsPerSecond: 100_000 } },
  });
  removal.command({ kind: "spareHalf", partition: PARTITION });
  await waitFor("the compaction", () => (mono += 100, removal.tick(), isCompacting));
  assert.equal(engine.get(keys.at(-1)), undefined);
  await removal.close();
});

Deno.test("The cleanup of busy replicas reaches the server's rate, on one shard or on several", async () => {
  const [rate, seconds, value] = [20_000, 6, new Uint8Array(16 * 1024)];
  const rows = Array.from({ length: 64 }, () => [keyOf("own"), value]);
  const page = (count, bytes) => rows.slice(0, Math.min(count, Math.ceil(bytes / value.length)));
  const engine = { range: () => ({ next: page, close() {} }), get() {}, write() {}, flush() {} };
  for (const busyShards of [1, 4]) {
    const [paces, kibibytes] = [makePaces(), Array(busyShards).fill(0)];
    let mono = 0;
    const removals = kibibytes.map((_, shard) => {
      const guard = {
        hasForeignRows: true,
        count: 2,
        ownsKey: () => (kibibytes[shard] += 16, true),
      };
      const core = { report: () => ({ maxPrepared: 50, applied: 5, durable: 5 }) };
      const driver = {
        partition: PARTITION,
        bytes: 0,
        isMember: true,
        guard,
        core,
        store: { engine },
      };
      return startForeignRows({
        ...{ logger: SILENT, shardCount: 8, lease: { held: true }, paces },
        clock: { now: () => ({ mono, wall: mono }) },
        drivers: new Map([[PARTITION, driver]]),
        settings: { splits: { splitRemoveRowsPerSecond: rate } },
      });
    });
    for (const removal of removals) removal.command({ kind: "spareHalf", partition: PARTITION });
    while (mono < 1000 * seconds) {
      mono += 100;
      for (const removal of removals) removal.tick();
      await new Promise((resolve) => setTimeout(resolve, 0));
    }
    for (const removal of removals) await removal.close();
    const shares = kibibytes.map((count) => count * busyShards / (rate * seconds));
    assert.ok(shares.every((share) => share > 0.7 && share < 1.3), `${shares}`);
  }
});

Deno.test("A cleanup resumes after a restart, but starts over after another split", async () => {
  for (const count of [2, 4]) {
    const engine = new MemoryEngine();
    const keys = Array.from({ length: 1000 }, (_, i) => keyOf(`${1000 + i}`));
    await engine.write(WriteBatch.from(keys.map((key) => ({ key, value: utf8("v") }))));
    let [mono, visited] = [0, 0];
    const ownsKey = (key) => (visited++, key.at(-1) % guard.count === 0);
    const guard = { hasForeignRows: true, count: 2, ownsKey };
    const core = { report: () => ({ durable: 5 }) };
    const foreignRowsGone = () => guard.hasForeignRows = false;
    const driver = {
      partition: PARTITION,
      isMember: true,
      guard,
      core,
      store: { engine },
      foreignRowsGone,
    };
    const runUntil = async (splitRemoveRowsPerSecond, isDone) => {
      const removal = startForeignRows({
        logger: SILENT,
        clock: { now: () => ({ mono, wall: mono }) },
        drivers: new Map([[PARTITION, driver]]),
        settings: { splits: { splitRemoveRowsPerSecond } },
      });
      removal.command({ kind: "spareHalf", partition: PARTITION });
      await waitFor(() => (mono += 1000, removal.tick(), isDone()));
      await removal.close();
    };
    const progressAtFlush = [];
    const flush = engine.flush.bind(engine);
    engine.flush = () => (progressAtFlush.push(engine.get(metaKey("split"))), flush());
    await runUntil(100, () => visited >= 300);
    assert.deepEqual(progressAtFlush, [undefined], "The deletes are flushed before the progress.");
    assert(visited < 1000);
    guard.count = count;
    await runUntil("auto", () => !guard.hasForeignRows);
    assert.equal(visited === 1000, count === 2);
    for (const key of keys) assert.equal(engine.get(key) !== undefined, ownsKey(key));
  }
});
