// Both ends of a file snapshot on real databases, with a connection that the test controls.

import assert from "node:assert/strict";
import { CopyRate } from "../../roles/replica/copies/copy_rate.ts";
import { FetchQueue } from "../../roles/replica/copies/fetch_queue.ts";
import { FilePull } from "../../roles/replica/copies/file_pull.ts";
import { FileSource } from "../../roles/replica/copies/file_source.ts";
import { CopyProgress } from "../../roles/replica/driver/copy_progress.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { SILENT } from "../../src/observe/logger.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import {
  SnapshotClose,
  SnapshotOpen,
  SnapshotRead,
} from "../../src/schema/messages/replica_rpc.ts";
import { encodeMutation, type Mutation } from "../../src/schema/mutation.ts";
import { encodeBody } from "../../src/schema/mutation_body.ts";
import type { Database } from "../../storage/engine/engine.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { LEVEL_FORMAT } from "../../storage/leveldb/level_format.ts";
import { SnapshotDir } from "../../storage/replicas/snapshot_dir.ts";
import { applyOps, readApplied, readSessions } from "../../storage/rows/apply.ts";

const ROW_BYTES = 400_000;
const keyOf = (decree: number): Uint8Array => encodeKey(utf8(`row${decree}`), EMPTY);

/** A primary with two SST files, and its learner. */
class Pair {
  readonly root = Deno.makeTempDirSync({ prefix: "file-snapshot-" });
  readonly log: Mutation[] = [];
  readonly events: string[] = [];
  readonly engines: Database[] = [];
  now = 0;
  receivedBytes = 0;
  /** Runs before each request, and may fail it. */
  before = (_rpc: unknown, _request): void => {};
  /** Runs after the primary has linked its files. */
  afterLinks = async (): Promise<void> => {};
  readonly #clock = { now: () => ({ mono: this.now, wall: this.now }) };
  readonly #rate = new CopyRate(this.#clock, {});
  readonly source = new FileSource({
    clock: this.#clock,
    logger: SILENT,
    incarnation: 1,
    rate: this.#rate,
  });
  readonly #progress = new CopyProgress(() => 0, () => this.events.push("restarted"));
  readonly #learner = new FilePull({
    isScarce: false,
    newSnapshotDir: () => this.#dir("received"),
  });
  #count = 0;
  driver;

  static async start(): Promise<Pair> {
    const pair = new Pair();
    const enginePath = `${pair.root}/primary`;
    const engine = await openLevelEngine(enginePath, { compression: false });
    pair.engines.push(engine);
    pair.driver = {
      ...{ partition: 1, engine, guard: { hasForeignRows: false } },
      store: { engine, enginePath, newSnapshotDir: () => pair.#dir("links") },
      core: { applied: 0, learnerSignature: () => 7, copyPriority: () => 2 },
      whenQuiescent: (take: () => void) => pair.afterLinks().then(take),
      deliver: ({ kind }) => pair.events.push(kind),
    };
    for (let i = 0; i < 2; i++) await pair.write().then(() => engine.flush());
    return pair;
  }

  #dir(kind: string): SnapshotDir {
    return new SnapshotDir(diskFiles, LEVEL_FORMAT, `${this.root}/${kind}/${++this.#count}`);
  }

  async write(): Promise<void> {
    const decree = this.log.length + 1;
    const body = encodeBody([], [{
      key: keyOf(decree),
      value: new Uint8Array(ROW_BYTES).fill(decree),
    }]);
    this.log.push({ ballot: 1, decree, lastCommitted: 0, timestampUs: 100 + decree, body });
    await this.driver.engine.write(applyOps(this.log.slice(-1), decree - 1));
    Object.assign(this.driver.core, { applied: decree, sessionsImage: utf8(`window ${decree}`) });
  }

  copy(from = "primary"): ReturnType<FilePull["run"]> {
    const call = async (_address: string, rpc: unknown, request) => {
      this.before(rpc, request);
      if (rpc === SnapshotOpen) return await this.source.open(this.driver, request);
      if (rpc === SnapshotRead) return await this.source.read(this.driver, request);
      if (rpc === SnapshotClose) return await this.source.close(this.driver, request);
      const mutations = this.log.slice(request.position - 1).map((one) => encodeMutation(one));
      return { rows: [], mutations, decree: this.log.length };
    };
    const options = {
      ...{ client: { call }, node: "learner", turns: new FetchQueue(), rate: this.#rate },
      pull: {
        partition: 1,
        from,
        priority: () => 2,
        signature: 7,
        progress: this.#progress,
        isBacklogged: () => false,
      },
      pause: async () => {},
      received: (bytes: number) => this.receivedBytes += bytes,
    };
    this.receivedBytes = 0;
    return this.#learner.run(options, ++this.#count, async (dir) => {
      const path = `${this.root}/staged${this.#count}`;
      diskFiles.makeDir(path);
      await dir!.install(path);
      this.engines.push(await openLevelEngine(path, { createIfMissing: false }));
      return this.engines.at(-1);
    });
  }

  assertEqual(): void {
    const [primary, copy] = this.engines;
    assert.equal(readApplied(copy!), this.log.length);
    for (const { decree } of this.log) {
      assert.deepEqual(copy!.get(keyOf(decree)), primary!.get(keyOf(decree)));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.source.forget(1);
    for (const engine of this.engines) await engine.close();
    diskFiles.remove(this.root);
  }
}

Deno.test("A file snapshot includes the writes and sessions from while its files were linked", async () => {
  await using pair = await Pair.start();
  pair.driver.guard.hasForeignRows = true;
  pair.afterLinks = () => pair.write();
  const sessions = utf8("window 3");
  assert.deepEqual(await pair.copy(), {
    decree: 3,
    timestampUs: 103,
    sessions,
    hasForeignRows: true,
  });
  pair.assertEqual();
  assert.equal(readSessions(pair.engines[1]!).decree, 3);
});

Deno.test("After a broken connection, complete files are kept only for the same database", async () => {
  for (const [from, files, events] of [["primary", 1, []], ["another", 2, ["restarted"]]]) {
    await using pair = await Pair.start();
    // Each of the two large files has two chunks, so one of them is completed.
    let lastChunks = 0;
    pair.before = (rpc, { offset }) => {
      if (rpc === SnapshotRead && offset > 0 && lastChunks++ > 0) {
        throw new StoreError(Err.CONNECTION_LOST);
      }
    };
    await assert.rejects(pair.copy(), { code: Err.CONNECTION_LOST });
    pair.before = () => {};
    await pair.copy(from);
    assert.deepEqual([Math.round(pair.receivedBytes / ROW_BYTES), pair.events], [files, events]);
    pair.assertEqual();
  }
});

Deno.test("A corrupt block is never installed, and the primary learns of it", async () => {
  await using pair = await Pair.start();
  const path = pair.driver.engine.tableFiles().find((one) => Deno.statSync(one).size > ROW_BYTES);
  const file = diskFiles.open(path, "write");
  file.write(utf8("corrupt"), ROW_BYTES / 2);
  file.close();
  await assert.rejects(pair.copy(), /received file is corrupt/);
  assert.deepEqual([pair.events, pair.engines.length], [["damaged"], 1]);
});

Deno.test("Rows are copied from an old row format, a corrupt replica or a full disk", async () => {
  const causes: ((pair: Pair) => void)[] = [
    ({ driver }) => driver.store.engine = { isUnsealed: true },
    ({ driver }) => driver.core.damage = "a block",
    ({ driver }) => driver.store.isScarce = true,
  ];
  for (const cause of causes) {
    await using pair = await Pair.start();
    cause(pair);
    assert.equal(await pair.copy(), undefined);
  }
});

Deno.test("A file snapshot lasts for as long as it is read, and is then deleted", async () => {
  await using pair = await Pair.start();
  const { source, driver } = pair;
  const head = { partition: 1, from: "learner", signature: 7, attempt: 1 };
  await assert.rejects(source.open(driver, { ...head, signature: 6 }), {
    code: Err.WRONG_SIGNATURE,
  });
  await source.open(driver, head);
  const readAfter = (minutes: number): Promise<unknown> => {
    pair.now += minutes * 60_000;
    source.expire();
    return source.read(driver, { ...head, file: 0, offset: 0, length: 10, received: 0 });
  };
  for (let i = 0; i < 100; i++) await readAfter(1);
  await assert.rejects(readAfter(3), { code: Err.LEARN_SOURCE_LOST });
  await source.forget(1);
  assert.deepEqual(diskFiles.list(`${pair.root}/links`), []);
});

Deno.test("After read errors in a file snapshot, only its SST files are verified", async () => {
  await using pair = await Pair.start();
  const { engine, store } = pair.driver;
  const unreadableFiles = new Set();
  const newSnapshotDir = () =>
    Object.assign(store.newSnapshotDir(), { read: () => Promise.reject({ code: "EIO" }) });
  const driver = { ...pair.driver, store: { ...store, newSnapshotDir } };
  Object.defineProperty(engine, "unreadableFiles", { value: unreadableFiles });
  const head = { partition: 1, from: "learner", signature: 7, attempt: 1 };
  const { snapshot: { files } } = await pair.source.open(driver, head);
  assert.ok(files.some(({ name }) => name === "CURRENT"));
  for (const file of files.keys()) {
    const request = { ...head, file, received: 0, offset: 0, length: 1 };
    await assert.rejects(pair.source.read(driver, request), { code: "EIO" });
  }
  assert.deepEqual(unreadableFiles, new Set(engine.tableFiles()));
  await pair.source.forget(1);
});
