// A replica on the real disk takes in tables from outside while its log goes on, and is stopped at every step: a start
// finds all of it or nothing, and never less than was logged.

import assert from "node:assert/strict";
import { resultKey } from "../../../../src/schema/result_rows.ts";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { encodeMutation, type Mutation } from "../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { LEVEL_FORMAT } from "../../../../storage/leveldb/level_format.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { writeRun } from "../../../../storage/leveldb/run_writer.ts";
import { inspectSlowly } from "../../../../storage/leveldb/table_run.ts";
import { keepPart, unfinishedPart, waitingLoads } from "../../../../storage/replicas/part_dir.ts";
import { GenerationSource, ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { ReplicaPlaces } from "../../../../storage/replicas/replica_places.ts";
import type { ReplicaStore } from "../../../../storage/replicas/replica_store.ts";
import { StoredReplicas } from "../../../../storage/replicas/stored_replicas.ts";
import { applyOps, readApplied } from "../../../../storage/rows/apply.ts";
import {
  encodeRoleRow,
  fromKey,
  NOTHING_LOADED,
  readRoleRow,
  ROLE_KEY,
} from "../../../../storage/rows/dup_rows.ts";
import { waitFor } from "../../../support/wait.ts";

const PARTITION = partitionId(1, 0);
const NONE = new Uint8Array(0);
const LOAD = 77;

function keyOf(name: string): Uint8Array {
  return encodeKey(utf8("h"), utf8(name));
}

function mutationOf(decree: number, name: string, value: string): Mutation {
  const body = encodeBody([], [{ key: keyOf(name), value: utf8(value) }]);
  return { ballot: 1, decree, lastCommitted: decree - 1, timestampUs: decree, body };
}

/** Stores in a directory; every file operation may be told to fail. */
function storesIn(dir: string, incarnation: number, step: (what: string) => void = () => {}) {
  const files = {
    ...diskFiles,
    writeFileAtomic: (path: string, bytes: Uint8Array) => {
      step(`write ${path}`);
      return diskFiles.writeFileAtomic(path, bytes);
    },
    discard: (path: string) => {
      step(`discard ${path}`);
      return diskFiles.discard(path);
    },
  };
  const space = () => ({ totalBytes: 1e12, freeBytes: 1e12 });
  const dirs = [{ tag: "d1", path: dir }];
  const disks = new ReplicaPlaces({ files, dirs, reserveBytes: 0, space });
  if (diskFiles.exists(`${dir}/replicas/1.0`)) disks.put(PARTITION, dir);
  return new StoredReplicas({
    files,
    disks,
    sharedLog: `${dir}/shared.0`,
    generations: new GenerationSource(incarnation),
    openEngine: async (path) => {
      step(`open ${path}`);
      const join = (old, part, to) => {
        step(`join ${to}`);
        return LEVEL_FORMAT.join(old, part, to);
      };
      return Object.assign(await openLevelEngine(path), { format: { ...LEVEL_FORMAT, join } });
    },
    privateSegmentBytes: 1 << 20,
    privateReserveBytes: 0,
  }, () => 0);
}

async function put(store: ReplicaStore, mutation: Mutation): Promise<void> {
  const { decree } = mutation;
  store.append({ kind: "mutation", decree, payload: encodeMutation(mutation) });
  await store.engine.write(applyOps([mutation], decree - 1));
}

async function addPart(store: ReplicaStore, names: readonly string[]): Promise<void> {
  const dir = unfinishedPart(store.path, LOAD);
  diskFiles.makeDir(dir);
  const ops = names.map((name) => {
    return { key: keyOf(name), value: utf8("set") } as const;
  });
  async function* blocks() {
    yield ops;
  }
  const tables = await writeRun(dir, 1_800_000_000_000_000, blocks());
  const run = await inspectSlowly(dir, tables, () => true);
  await keepPart(diskFiles, store.path, { load: LOAD, run });
}

function read(store: ReplicaStore, name: string): string | undefined {
  const value = store.engine.get(keyOf(name));
  return value && fromUtf8(value);
}

Deno.test("A replica takes a part in at once or not at all, wherever it is stopped, and its log goes on", async () => {
  let outcomes = "";
  for (let stopAt = 1;; stopAt++) {
    const dir = Deno.makeTempDirSync();
    Deno.mkdirSync(`${dir}/replicas`);
    let steps = Infinity;
    const stores = storesIn(dir, 1, () => {
      if (--steps <= 0) throw new Error("The process ends");
    });
    const { store } = await stores.create(PARTITION, undefined);
    await put(store, mutationOf(1, "a", "old"));
    await put(store, mutationOf(2, "b", "old"));
    await store.checkpoint({ decree: 1, ballot: 1, sessions: NONE });
    await addPart(store, ["b", "c"]);
    assert.deepEqual(waitingLoads(diskFiles, store.path), [LOAD]);
    // Decree 3 takes the part in. The next one is logged before that is done.
    const later = mutationOf(4, "c", "later");
    store.append({ kind: "mutation", decree: 3, payload: encodeMutation({ ...later, decree: 3 }) });
    store.append({ kind: "mutation", decree: 4, payload: encodeMutation(later) });
    steps = stopAt;
    const at = { load: LOAD, replace: false, decree: 3, timestampUs: 3, sessions: NONE };
    const done = await store.takeIn(at, () => Promise.resolve()).then(() => true, () => false);
    if (done) {
      assert.deepEqual(["a", "b", "c"].map((name) => read(store, name)), ["old", "set", "set"]);
    }
    const isOver = done && steps > 0;
    steps = Infinity;
    await store.close();
    const again = await storesIn(dir, 2).reopen(PARTITION);
    const { recovered, store: found } = again!;
    const tail = recovered.tail.map(({ decree }) => decree);
    if (recovered.applied === 3) {
      assert.deepEqual(tail, [4], "what was logged behind it is there");
      assert.deepEqual(["a", "b", "c"].map((name) => read(found, name)), ["old", "set", "set"]);
      outcomes += "+";
    } else {
      assert.ok(!done);
      assert.deepEqual(tail, [2, 3, 4]);
      assert.equal(readApplied(found.engine), 2);
      assert.deepEqual(["a", "b", "c"].map((name) => read(found, name)), ["old", "old", undefined]);
      // The part still waits: it is taken in now.
      await found.takeIn(at, () => Promise.resolve());
      assert.equal(read(found, "c"), "set");
      outcomes += "-";
    }
    await put(found, later);
    await found.checkpoint({ decree: 4, ballot: 1, sessions: NONE });
    await found.close();
    const { manifest, enginePath } = ReplicaDir.open(diskFiles, dir, PARTITION);
    assert.deepEqual([manifest.durable, manifest.engine === manifest.generation], [4, false]);
    const engines = diskFiles.list(`${dir}/replicas/1.0`).filter((name) =>
      /^(data|part)/.test(name)
    );
    // Only a start in between may leave the part behind.
    const isLeft = !done && recovered.applied === 3;
    const engine = enginePath.slice(enginePath.lastIndexOf("/") + 1);
    assert.deepEqual(engines, isLeft ? [engine, `part.${LOAD}`] : [engine]);
    Deno.removeSync(dir, { recursive: true });
    if (isOver) break;
  }
  assert.match(outcomes, /^-+\++$/);
});

Deno.test("A table that lives in several clusters keeps its rows of before, and what it knows of others, also when a set replaces them", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.mkdirSync(`${dir}/replicas`);
  const { store } = await storesIn(dir, 1).create(PARTITION, undefined);
  const role = { term: 3, self: 1, masters: [1] };
  const from = fromKey({ cluster: 2, table: 1, index: 0, count: 1 });
  const ops = [
    { key: ROLE_KEY, value: encodeRoleRow({ role, sinceUs: 7, ...NOTHING_LOADED }) },
    { key: from, value: utf8("heard") },
  ];
  const head = { ballot: 1, decree: 1, lastCommitted: 0, timestampUs: 7 };
  await put(store, { ...head, body: encodeBody([], ops) });
  await put(store, mutationOf(2, "a", "old"));
  await addPart(store, ["b"]);
  const at = { load: LOAD, replace: true, decree: 3, timestampUs: 30, sessions: NONE };
  await store.takeIn(at, () => Promise.resolve());
  assert.deepEqual([read(store, "a"), read(store, "b")], ["old", "set"]);
  assert.equal(fromUtf8(store.engine.get(from)!), "heard");
  const { loads, adopted, ...kept } = readRoleRow(store.engine)!;
  assert.deepEqual(kept, {
    role,
    sinceUs: 7,
    takenUs: 30,
    clearsUs: 30,
    ledUs: undefined,
    ended: [],
  });
  assert.deepEqual([loads.length, adopted.length], [1, 0]);
  await store.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A program that does not know engines apart from their logs refuses to start", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.mkdirSync(`${dir}/replicas`);
  const { store } = await storesIn(dir, 1).create(PARTITION, undefined);
  const manifest = () => Deno.readTextFileSync(`${store.path}/manifest`);
  assert.match(manifest(), /"layout":1/);
  await addPart(store, ["b"]);
  const at = { load: LOAD, replace: true, decree: 1, timestampUs: 1, sessions: NONE };
  await store.takeIn(at, () => Promise.resolve());
  assert.match(manifest(), /"layout":2/);
  // An image begins both anew.
  const staged = await store.stage();
  await staged.engine.flush();
  await staged.commit(1, 5);
  staged.activate(Promise.resolve());
  assert.match(manifest(), /"layout":1/);
  await store.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A replacing load keeps the result rows", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.mkdirSync(dir + "/replicas");
  const { store } = await storesIn(dir, 1).create(PARTITION, undefined);
  const key = resultKey({ session: 1, sequence: 2 });
  const body = encodeBody([], [{ key, value: utf8("popped") }]);
  await put(store, { ballot: 1, decree: 1, lastCommitted: 0, timestampUs: 7, body });
  await put(store, mutationOf(2, "a", "old"));
  await addPart(store, ["b"]);
  const at = { load: LOAD, replace: true, decree: 3, timestampUs: 30, sessions: NONE };
  await store.takeIn(at, () => Promise.resolve());
  const [old, result] = [read(store, "a"), fromUtf8(store.engine.get(key) ?? NONE)];
  await store.close();
  Deno.removeSync(dir, { recursive: true });
  assert.notEqual(old, "old");
  assert.equal(result, "popped");
});

Deno.test("An ingestion uses the links that were prepared for its engine, and has the writes since", async () => {
  for (const isReplaced of [false, true]) {
    const dir = Deno.makeTempDirSync();
    Deno.mkdirSync(`${dir}/replicas`);
    let linked = [];
    const onStep = (what) =>
      void (what.startsWith("join ") && (linked = diskFiles.list(what.slice(5))));
    const { store } = await storesIn(dir, 1, onStep).create(PARTITION, undefined);
    await put(store, mutationOf(1, "a", "old"));
    await addPart(store, ["b"]);
    await waitFor("the preparation", () => store.prepareTakeIn());
    if (isReplaced) {
      const staged = await store.stage();
      await staged.engine.write(applyOps([mutationOf(1, "a", "new")], 0));
      await staged.engine.flush();
      await staged.commit(1, 1);
      staged.activate(Promise.resolve());
    }
    await put(store, mutationOf(2, "c", "late"));
    const at = { load: LOAD, replace: false, decree: 3, timestampUs: 30, sessions: NONE };
    await store.takeIn(at, () => Promise.resolve());
    assert.equal(linked.length === 0, isReplaced);
    assert.deepEqual(["a", "b", "c"].map((name) => read(store, name)), [
      isReplaced ? "new" : "old",
      "set",
      "late",
    ]);
    await store.close();
    assert.deepEqual(diskFiles.list(store.path).filter((name) => /^copy/.test(name)), []);
    Deno.removeSync(dir, { recursive: true });
  }
});
