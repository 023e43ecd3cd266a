// One process of engine_model_test.ts. It continues the history of a database, checks every read against a model, and prints
// what it has covered. The rows are a function of the seed and of the number of the last batch, which is stored with them.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, rmSync } from "node:fs";
import { sleep } from "../../src/base/async.ts";
import { compareBytes, EMPTY, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, nextHashKey } from "../../src/schema/key_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { joinAnyTables } from "../../storage/leveldb/joined_tables.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { readVersion, tablesOf } from "../../storage/leveldb/level_manifest.ts";
import { writeRun } from "../../storage/leveldb/run_writer.ts";
import { inspectSlowly } from "../../storage/leveldb/table_run.ts";
import { FaultyDisk } from "../support/faults/faulty_disk.ts";
import { randomBytes, seeded } from "../support/seed.ts";

const [root, turn, ending] = Deno.args;
const [dir, durableFile] = [`${root}/db`, `${root}/durable`];
const random = seeded(`process ${turn}`);
const covered = { levels: 0, ranges: 0, loads: 0, cancelled: 0, errors: 0 };

/** Some hash keys end in 0xff, and some sort keys are empty or the immediate successor of another one. */
const HASH_KEYS = [EMPTY, ...Array.from({ length: 520 }, (_, i) => Uint8Array.of(i >> 8, i))];
const WIDTH = 16;
const sortKeyOf = (i) => i === 0 ? EMPTY : Uint8Array.of(i >> 1, ...i % 2 ? [0] : []);
const KEYS = HASH_KEYS.flatMap((hashKey) =>
  Array.from({ length: WIDTH }, (_, i) => encodeKey(hashKey, sortKeyOf(i))).sort(compareBytes)
);
const LAST_BATCH = encodeKey(utf8("last batch"), EMPTY);
const NOISE = randomBytes(seeded("noise"), 1 << 17);
const LOAD_EVERY = 70;

/** Half of the hash keys fit in a block, and the others span many. Batch 0 stands for an absent row. */
function valueOf(row, batch) {
  const at = (row * 7919 + batch * 104_729) % 100_003;
  return batch === 0 ? undefined : NOISE.subarray(at, at + at % (row & WIDTH ? 100 : 24_000));
}

/** Returns ascending rows, each with the batch of its new value. */
function changesOf(batch) {
  const draw = seeded(`batch ${batch}`);
  const deletes = batch % LOAD_EVERY === 0 ? 0 : [0, 0, 0.2, 0.9][draw.below(4)];
  const gap = [1, 4, 200][draw.below(3)];
  let row = draw.below(KEYS.length - 40 * gap) - 1;
  return Array.from(
    { length: 40 },
    () => [row += 1 + draw.below(gap), draw.chance(deletes) ? 0 : batch],
  );
}

function assertBytes(found, wanted, what) {
  assert(found && wanted ? Buffer.compare(found, wanted) === 0 : found === wanted, what);
}

/** Most ranges start with short pages, and some of those continue with long ones. */
function randomBudget() {
  return {
    leftBytes: [Infinity, 2000, 65_536, 1e6][random.below(4)],
    extend() {
      this.leftBytes = Infinity;
    },
    spend(bytes) {
      assert((this.leftBytes -= bytes) >= 0, "A short page exceeds its budget");
    },
  };
}

/** Reads the rows from `first` to `last` in random pages, from a snapshot that is `ageMs` old. */
async function checkRange(engine, model, first, last, ageMs = 0) {
  const reverse = random.chance(0.5);
  const isWhole = last % WIDTH === WIDTH - 1;
  const upper = isWhole
    ? { lt: nextHashKey(HASH_KEYS[Math.floor(last / WIDTH)]) }
    : { lte: KEYS[last] };
  const range = engine.range({ gte: KEYS[first], ...upper, reverse, budget: randomBudget() });
  // A snapshot of the published addon would hold up writes.
  const snapshot = isBuiltAddon ? engine.snapshot() : undefined;
  try {
    if (ageMs > 0) await sleep(ageMs);
    for (let row = reverse ? last : first, isFull = true; isFull;) {
      if (last - first < 500 && random.chance(0.1)) {
        range.seek(KEYS[row = first + random.below(last - first + 1)]);
      }
      const [count, wanted] = [1 + random.below(Math.min(200, last - first + 2)), []];
      for (; row >= first && row <= last && wanted.length < count; row += reverse ? -1 : 1) {
        if (model[row] > 0) wanted.push(row);
      }
      const found = await range.next(count);
      assert.equal(found.length, wanted.length, `The rows from ${first} to ${last}`);
      for (const [i, row] of wanted.entries()) {
        assertBytes(found[i][0], KEYS[row], `The key of row ${row}`);
        assertBytes(found[i][1], valueOf(row, model[row]), `The value of row ${row}`);
      }
      if (snapshot) assertBytes(snapshot.get(KEYS[last]), valueOf(last, model[last]), "A snapshot");
      isFull = found.length === count;
    }
    covered.ranges++;
  } finally {
    snapshot?.close();
    await range.close();
  }
}

/** An injected error may fail a call, but is never a corruption. */
function excuse(error) {
  if (error.kind === "closed") return;
  if (error === "cancelled") return void covered.cancelled++;
  if (ending !== "errors" || !["io", "noSpace", "noFile"].includes(error.kind)) throw error;
  covered.errors++;
}

const durable = () => existsSync(durableFile) ? Number(Deno.readTextFileSync(durableFile)) : 0;
const noteDurable = (batch) => Deno.writeTextFileSync(durableFile, `${Math.max(batch, durable())}`);

/** Each load pushes the older files a level down. */
async function load(engine, ops) {
  const [part, joined] = [`${root}/part`, `${root}/joined`];
  for (const path of [part, joined]) {
    rmSync(path, { recursive: true, force: true });
    Deno.mkdirSync(path);
  }
  await engine.flush();
  const run = await inspectSlowly(part, await writeRun(part, 1, [ops]), () => true);
  await joinAnyTables(engine, { dir: part, run }, joined);
  await engine.close();
  rmSync(dir, { recursive: true });
  Deno.renameSync(joined, dir);
  covered.loads++;
}

async function checkReads(engine, model) {
  const row = random.below(KEYS.length);
  const head = row - row % WIDTH;
  if (random.chance(0.3)) await engine.fetch(KEYS.slice(head, row + 3));
  assertBytes(engine.get(KEYS[row]), valueOf(row, model[row]), `A get of row ${row}`);
  await checkRange(engine, model, head, head + WIDTH - 1);
  await checkRange(engine, model, head + random.below(row - head + 1), row);
}

function* startBackgroundWork(engine, model, batch) {
  const first = random.below(KEYS.length - 400);
  const last = first + random.below(400);
  if (random.chance(0.05)) yield checkRange(engine, model.slice(), first, last, random.below(300));
  if (random.chance(0.08)) yield engine.flush().then(() => noteDurable(batch));
  if (!random.chance(0.03)) return;
  const stop = new AbortController();
  if (random.chance(0.7)) setTimeout(() => stop.abort("cancelled"), random.below(40));
  yield engine.compact(KEYS[first], KEYS[last], { signal: stop.signal });
}

/** Works until the next load, or for so many batches. */
async function openAndWork(batches) {
  const engine = await openLevelEngine(dir, {
    ...{ tableBytes: 1 << 20, cacheBytes: 1 << 20, manifestBytesMax: 3000 },
    writeBufferBytes: 300_000 + random.below(3e6),
    openFilesMax: 1 + random.below(20),
  });
  const jobs = [];
  try {
    const model = new Int32Array(KEYS.length);
    const apply = (batch) => changesOf(batch).forEach(([row, value]) => model[row] = value);
    let batch = Number(fromUtf8(engine.get(LAST_BATCH) ?? EMPTY));
    assert(batch >= durable(), "Flushed rows are lost");
    for (let i = 1; i <= batch; i++) apply(i);
    await checkRange(engine, model, 0, KEYS.length - 1);
    for (let row = 0; row < KEYS.length; row += WIDTH) {
      await checkRange(engine, model, row, row + WIDTH - 1);
    }
    const levels = new Set(tablesOf(readVersion(dir)).map(({ level }) => level));
    covered.levels = Math.max(covered.levels, levels.size);
    if (ending === "errors") {
      new FaultyDisk().inject("randomErrors", `${dir}*`, 40, random.uint32());
    }
    while (batches-- > 0) {
      const ops = changesOf(++batch).map(([row, of]) => ({
        key: KEYS[row],
        value: valueOf(row, of),
      }));
      ops.push({ key: LAST_BATCH, value: utf8(`${batch}`) });
      if (batch % LOAD_EVERY === 0 && ending === "close") return await load(engine, ops);
      await engine.write(WriteBatch.from(ops));
      apply(batch);
      await checkReads(engine, model).catch(excuse);
      for (const job of startBackgroundWork(engine, model, batch)) jobs.push(job.catch(excuse));
      engine.tick(performance.now());
    }
    if (ending !== "kill") return;
    console.log(JSON.stringify(covered));
    Deno.kill(Deno.pid, "SIGKILL");
  } finally {
    await engine.close();
    await Promise.all(jobs);
    new FaultyDisk().heal();
  }
}

assert.equal(isBuiltAddon, Deno.env.get("PEGASUS_ENGINE_ADDON") === "built");
for (let i = 0; i < 2; i++) await openAndWork(LOAD_EVERY + random.below(30)).catch(excuse);
console.log(JSON.stringify(covered));
