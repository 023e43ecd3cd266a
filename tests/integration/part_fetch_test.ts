// A part of a set on its way to a member: files are used again, and everything that is wrong is told with its file.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { PartAdmission } from "../../roles/replica/services/bulk_load/part_admission.ts";
import {
  fetchPart,
  type PartJob,
  PartProblem,
  PartThreads,
} from "../../roles/replica/services/bulk_load/part_fetch.ts";
import { BytePace } from "../../src/base/byte_pace.ts";
import { partitionIndexOfKey } from "../../src/schema/key_format.ts";
import { inspectSlowly } from "../../storage/leveldb/table_run.ts";
import { diskSpaceOf } from "../../storage/fs/disk_space.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { DirectoryStore, MARK } from "../../storage/objects/directory_store.ts";
import { SET_FILE } from "../../storage/objects/bulk_set.ts";
import { sha256Hex } from "../../storage/objects/record_text.ts";
import { makeSet, type SetRow } from "../support/bulk_set.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const ROWS: SetRow[] = Array.from({ length: 500 }, (_, i) => [`u${i}`, "f", `value ${i}`]);

async function withSet(
  test: (
    job: PartJob,
    dir: string,
    fetch: (job: PartJob) => ReturnType<typeof fetchPart>,
  ) => Promise<void>,
): Promise<void> {
  const dir = Deno.makeTempDirSync();
  try {
    Deno.writeTextFileSync(`${dir}/${MARK}`, "");
    await makeSet(`${dir}/bulk/set`, 2, ROWS);
    Deno.mkdirSync(`${dir}/to`);
    const sha256 = sha256Hex(Deno.readFileSync(`${dir}/bulk/set/${SET_FILE}`));
    const job: PartJob = {
      store: "shelf",
      folder: "set",
      sha256,
      index: 0,
      count: 2,
      to: `${dir}/to`,
      engine: "",
      reserveBytes: 0,
    };
    const store = new DirectoryStore(dir, "bulk");
    const context = { signal: new AbortController().signal, progress: () => {} };
    await test(job, dir, (job) => fetchPart(job, store, new BytePace(1e9), context));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

function tableIn(folder: string): string {
  return `${folder}/${
    [...Deno.readDirSync(folder)].find(({ name }) => name.endsWith(".ldb"))!.name
  }`;
}

Deno.test("A part that is here already is not copied again, and one of an older set is made anew", async () => {
  await withSet(async (job, dir, fetch) => {
    const run = await fetch(job);
    assert.ok(run.rows > 200 && run.tables.length === 1);
    const table = tableIn(job.to);
    const { ino } = Deno.statSync(table);
    assert.deepEqual(await fetch(job), run);
    assert.equal(Deno.statSync(table).ino, ino);
    // The database has rows that are newer than the set.
    const engine = await openLevelEngine(`${dir}/engine`);
    await engine.write(WriteBatch.from([{
      key: new Uint8Array([0, 1, 65]),
      value: new Uint8Array(20),
    }]));
    await engine.flush();
    await engine.close();
    const above = await fetch({ ...job, engine: `${dir}/engine` });
    assert.equal(above.firstSequence, run.firstSequence, "a database counts from 1");
    await makeSet(`${dir}/bulk/set`, 2, ROWS, 0);
    const sha256 = sha256Hex(Deno.readFileSync(`${dir}/bulk/set/${SET_FILE}`));
    const renewed = await fetch({ ...job, sha256, engine: `${dir}/engine` });
    assert.deepEqual([renewed.rows, renewed.firstSequence > 2 ** 28], [run.rows, true]);
  });
});

Deno.test("A set with fewer parts gives each partition its own rows and no others", async () => {
  await withSet(async (job, dir, fetch) => {
    let rows = 0;
    for (let index = 0; index < 6; index++) {
      const to = `${dir}/to${index}`;
      Deno.mkdirSync(to);
      const run = await fetch({ ...job, index, count: 6, to });
      const names = run.tables.map(({ name }) => name);
      assert.deepEqual([...Deno.readDirSync(to)].map(({ name }) => name), names);
      const owns = (key: Uint8Array) => partitionIndexOfKey(key, 6) === index;
      assert.equal((await inspectSlowly(to, names, owns)).rows, run.rows);
      assert.ok(run.firstSequence > Date.now() * 900, "as new as the set");
      rows += run.rows;
    }
    assert.equal(rows, ROWS.length);
  });
});

Deno.test("Whatever is wrong with a part is told with the name of its file, and is final", async () => {
  await withSet(async (job, dir, fetch) => {
    const refused = (job: PartJob, what: RegExp) =>
      assert.rejects(fetch(job), (error: Error) => {
        return error instanceof PartProblem && what.test(error.message);
      });
    await refused({ ...job, sha256: "00" }, /set\/set.json" has changed since/);
    await refused({ ...job, count: 3 }, /2 parts, but the table has 3 partitions/);
    const table = tableIn(`${dir}/bulk/set/0`);
    const good = Deno.readFileSync(table);
    for (const bad of [good.subarray(0, 100), good.with(200, good[200]! ^ 1)]) {
      Deno.writeFileSync(table, bad);
      await refused(job, /\.ldb" has a wrong checksum in the repository/);
    }
    Deno.removeSync(table);
    await refused(job, /\.ldb/);
    await refused({ ...job, index: 1, folder: "none" }, /none/);
  });
});

Deno.test("Near the memory limit, two shards never have a thread at the same time", async () => {
  await withSet(async (job, dir) => {
    Deno.writeTextFileSync(`${dir}/stores.toml`, `[shelf]\nurl = "file://${dir}"\n`);
    const [RealWorker, counts] = [Worker, { live: 0, peak: 0, started: 0 }];
    globalThis.Worker = class extends RealWorker {
      constructor(...args) {
        super(...args);
        counts.started++;
        counts.peak = Math.max(counts.peak, ++counts.live);
      }
      terminate() {
        counts.live--;
        super.terminate();
      }
    };
    using _restore = { [Symbol.dispose]: () => globalThis.Worker = RealWorker };
    const plan = { stores: `${dir}/stores.toml`, bytesPerSecond: 1e9 };
    const counter = new SharedArrayBuffer(4);
    await Promise.all([0, 1].map((shard) => {
      const to = `${dir}/shard${shard}`;
      Deno.mkdirSync(to);
      const threads = new PartThreads(plan, new PartAdmission(() => 40 * 2 ** 20, counter));
      return threads.fetch({ ...job, to }, { signal: new AbortController().signal, progress() {} });
    }));
    assert.deepEqual(counts, { live: 0, peak: 1, started: 2 });
  });
});

Deno.test("A thread that makes a part anew can be ended at any moment, and the process goes on", async () => {
  await withSet(async (job, dir) => {
    const rows: SetRow[] = Array.from({ length: 60_000 }, (_, i) => [`u${i}`, "f", `value ${i}`]);
    await makeSet(`${dir}/bulk/large`, 1, rows);
    const sha256 = sha256Hex(Deno.readFileSync(`${dir}/bulk/large/${SET_FILE}`));
    Deno.writeTextFileSync(`${dir}/stores.toml`, `[shelf]\nurl = "file://${dir}"\n`);
    const threads = new PartThreads({ stores: `${dir}/stores.toml`, bytesPerSecond: 1e9 });
    let renewals = 0;
    for (let n = 0; n < 8; n++) {
      const to = `${dir}/to${n}`;
      Deno.mkdirSync(to);
      const abort = new AbortController();
      const context = { signal: abort.signal, progress: () => {} };
      let end = "";
      const fetching = threads.fetch({ ...job, folder: "large", sha256, to }, context)
        .then(() => end = "made", ({ name }) => end = name);
      // From its database on it is a matter of some hundred milliseconds.
      while (!existsSync(`${to}/renewed/CURRENT`) && end === "") await pause(1);
      await pause(20 * n);
      if (end === "") renewals++;
      abort.abort();
      await fetching;
      assert.match(end, /^(made|AbortError)$/);
    }
    await threads.close();
    assert.ok(renewals > 0);
  });
});

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

Deno.test("The reserve of a data directory is capped at a tenth of its disk for a part too", async () => {
  await withSet(async (job, dir, fetch) => {
    const { totalBytes, freeBytes } = diskSpaceOf(dir);
    const result = fetch({ ...job, reserveBytes: 2 * totalBytes });
    if (freeBytes > totalBytes / 10) assert.ok((await result).rows > 200);
    else await assert.rejects(result, /too little free space/);
  });
});
