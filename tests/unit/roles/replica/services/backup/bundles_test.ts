// What an archiver makes of the logs of its shard, over replicas and a store of the test.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import type { ArchiveIndex } from "../../../../../../src/schema/backup_records.ts";
import { encodeIngest } from "../../../../../../src/schema/ingest_body.ts";
import { archivedIn, type LogHold, withHold } from "../../../../../../src/schema/log_hold.ts";
import { LOG_BEGIN } from "../../../../../../src/schema/log_position.ts";
import { encodeMutation, type Mutation } from "../../../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { ARCHIVE_ENV } from "../../../../../../src/schema/table_envs.ts";
import { readBundleIndex } from "../../../../../../storage/objects/log_bundle.ts";
import { sha256Hex } from "../../../../../../storage/objects/record_text.ts";
import { Archiver } from "../../../../../../roles/replica/services/backup/archiver.ts";
import type { UploadThread } from "../../../../../../roles/replica/services/backup/uploads.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { tableInfo } from "../../../../../support/table_info.ts";
import { MapStore } from "../../../../storage/objects/part_fixture.ts";

const VALUE_BYTES = 100_000;

/** A replica that leads and has these mutations in its log, from 1 on. */
function leader(index: number, log: readonly Mutation[], status = "primary") {
  const core = { status, committed: log.length, holds: [] as LogHold[], readable: true, ballot: 3 };
  const store = {
    base: LOG_BEGIN,
    older: { until: LOG_BEGIN },
    checkpoints: [],
    firstDecree: 1,
    logBytes: 0,
    readMutations: (first: number, last: number, bytesMax: number) =>
      Promise.resolve(
        log.slice(first - 1, last).slice(0, Math.ceil(bytesMax / VALUE_BYTES)).map(encodeMutation),
      ),
  };
  const deliver = ({ hold }: { hold: LogHold }) =>
    void (core.holds = [...withHold(core.holds, hold)]);
  return { partition: partitionId(1, index), core, store, deliver };
}

function mutation(
  decree: number,
  body = encodeBody([], [{
    key: utf8("k"),
    value: new Uint8Array(VALUE_BYTES),
  }]),
): Mutation {
  return { ballot: 3, decree, lastCommitted: decree - 1, timestampUs: decree, body };
}

function archiverOf(
  leaders: ReturnType<typeof leader>[],
  into: MapStore,
  now,
  memoryBytes?,
): Archiver {
  const run: UploadThread["program"]["run"] = async (job) => {
    assert(job.kind === "bytes" && job.store === "here");
    await into.put(job.object, job.body, sha256Hex(job.body));
    return undefined;
  };
  return new Archiver({
    clock: { now: () => now },
    logger: SILENT,
    node: "n1:1",
    shard: 0,
    memoryBytes,
    intervalMs: 1000,
    logBytesMax: 2 ** 30,
    drivers: new Map(leaders.map((one) => [one.partition, one as unknown as ReplicaDriver])),
    tableOf: () => tableInfo({ envs: new Map([[ARCHIVE_ENV, "here"]]) }),
    uploads: { program: { run }, close: () => Promise.resolve() },
    isLeased: () => true,
  });
}

/** Collects once, for as long as there is something. @returns Indexes of the bundles, in order */
async function collect(
  leaders: ReturnType<typeof leader>[],
  memoryBytes?,
): Promise<ArchiveIndex[]> {
  const into = new MapStore();
  const now = { mono: 0, wall: Date.UTC(2026, 11, 22) };
  const archiver = archiverOf(leaders, into, now, memoryBytes);
  archiver.tick();
  now.mono = 2000;
  archiver.tick();
  for (let turns = 0; turns < 2000; turns++) await null;
  await archiver.close();
  const found: ArchiveIndex[] = [];
  for await (const bundle of into.list("")) found.push(await readBundleIndex(into, bundle));
  return found;
}

Deno.test("One bundle has all partitions that lead, and a long log makes several", async () => {
  const long = Array.from({ length: 200 }, (_, i) => mutation(i + 1));
  const leaders = [
    leader(0, long.slice(0, 3)),
    leader(1, long),
    leader(2, long.slice(0, 5)),
    leader(3, long.slice(0, 5), "secondary"),
  ];
  const bundles = await collect(leaders);
  assert.deepEqual(leaders.map(({ core }) => archivedIn(core.holds)), [3, 200, 5, 0]);
  assert.ok(bundles.length > 1 && bundles.length < 5, `${bundles.length} bundles`);
  const sections = bundles.flatMap((index) => index.sections).filter((s) => s.partition === "1.1");
  let next = 1;
  for (const { first, last, firstUs } of sections) {
    assert.deepEqual([first, firstUs], [next, next]);
    next = last + 1;
  }
  assert.equal(next, 201);
});

Deno.test("A shard with little memory writes smaller bundles", async () => {
  const log = Array.from({ length: 100 }, (_, i) => mutation(i + 1));
  const leaders = [0, 1].map((index) => leader(index, log, "primary"));
  const bundles = await collect(leaders, 256 * 2 ** 20);
  assert.deepEqual(leaders.map(({ core }) => archivedIn(core.holds)), [100, 100]);
  for (const { sections } of bundles) {
    const bytes = sections.reduce((sum, { bytes }) => sum + bytes, 0);
    assert.ok(bytes < 2.5 * 2 ** 20, `${bytes} bytes`);
  }
});

Deno.test("Tables from outside are a hole", async () => {
  const ingest = mutation(3, encodeIngest({ load: 9, replace: false }, 0));
  const one = leader(0, [mutation(1), mutation(2), ingest, mutation(4)]);
  const [bundle] = await collect([one]);
  assert.deepEqual(bundle!.sections.map(({ first, last }) => [first, last]), [[1, 2], [4, 4]]);
  assert.deepEqual(bundle!.holes, [{ partition: "1.0", first: 3, last: 3, loadedUs: 3 }]);
  assert.equal(archivedIn(one.core.holds), 4);
});

Deno.test("A bundle tells what its mutations follow, and where everything is archived", async () => {
  const log = [mutation(1), mutation(2), mutation(3), mutation(4)];
  const one = leader(0, log);
  // It took over the first three from another primary.
  Object.assign(one.core, { reconcileEnd: 3, count: 2 });
  const behind = leader(1, log.slice(0, 1));
  behind.core.readable = false;
  const [bundle] = await collect([one, behind]);
  const told = bundle!.sections.map(({ partition, first, afterUs, isFirst }) => {
    return [partition, first, afterUs, isFirst];
  });
  assert.deepEqual(told, [["1.0", 1, 0, true], ["1.0", 4, 3, undefined], ["1.1", 1, 0, true]]);
  // Who has just begun to lead may not know yet what was committed.
  assert.deepEqual(bundle!.whole, [{ table: 1, ends: [[0, 4, 2]] }]);
  assert.equal(bundle!.at, Date.UTC(2026, 11, 22));
});

Deno.test("The lag of a partition that is never idle is the age of its oldest missing write", async () => {
  const now = { mono: 0, wall: Date.UTC(2026, 11, 22) };
  const log: Mutation[] = [];
  // Like a busy replica, it no longer has the oldest missing write in its cache.
  const busy = leader(0, log);
  const into = new MapStore();
  const archiver = archiverOf([busy], into, now);
  const lagAfter = async (seconds: number) => {
    for (let i = 0; i < seconds; i++) {
      now.mono += 1000;
      now.wall += 1000;
      for (const step of [() => archiver.tick(), () => {}]) {
        log.push({ ...mutation(log.length + 1, encodeBody([], [])), timestampUs: now.wall * 1000 });
        busy.core.committed = log.length;
        step();
        for (let turns = 0; turns < 200; turns++) await null;
      }
    }
    return [...archiver.view.lagSeconds.values()];
  };
  assert.deepEqual(await lagAfter(120), [0]);
  into.put = () => Promise.reject(new Error("The repository is down"));
  assert.deepEqual(await lagAfter(90), [90]);
  await archiver.close();
});
