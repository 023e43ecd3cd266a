// Turns a part of a backup into the database of a restored partition. It verifies every row, and writes only those that must
// differ from the backup. Invariants: the rows equal those that part_work.ts would write; they depend only on the order and the
// replayed mutations. docs/internals/backup-format.md, "Installing files".

import { sleep } from "../../../../src/base/async.ts";
import { equalBytes, latin, successor } from "../../../../src/base/bytes.ts";
import {
  encodeKey,
  ownsKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../../src/schema/key_format.ts";
import type { RestoredPart } from "../../../../src/schema/messages/part_rpc.ts";
import {
  clusterIdOf,
  encodeValue,
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import {
  type Engine,
  type Entry,
  FORMAT_KEY,
  META_KEY_PREFIX,
  type RangeOptions,
  type RowTest,
} from "../../../../storage/engine/engine.ts";
import { StoreProblem } from "../../../../storage/objects/object_store.ts";
import { rebuildPart, rowOf } from "../../../../storage/objects/part_reader.ts";
import { readRoleRow } from "../../../../storage/rows/dup_rows.ts";
import { lacksSince, type PartOrder, type PartTools } from "./part_work.ts";
import { type RestoredBlock, RestoredRows, ttlChangeOf } from "./restored_rows.ts";

/** A part of a backup, and the partition that receives it. */
export interface DatabaseJob {
  readonly backup: PartOrder;
  readonly index: number;
  readonly count: number;
  /** An existing directory, which may hold the downloads of an earlier attempt. */
  readonly to: string;
}

type Tools =
  & Pick<PartTools, "store" | "archive" | "pace" | "signal" | "openTables">
  & {
    /** The space that the disk has now, beyond its reserve. */
    readonly freeBytes: () => number;
    /** Each byte counts when it is downloaded, and again when it is verified. */
    readonly progress: (done: number, all: number) => void;
  };

const BLOCK_ROWS = 1000;
const BLOCK_BYTES = 256 * 1024;
const BLOCKS_PER_REPORT = 16;

/** Leaves a closed and durable database in `job.to`. @throws {StoreProblem | EngineError} */
export async function buildDatabase(job: DatabaseJob, tools: Tools): Promise<RestoredPart> {
  const { backup, count, to: dir } = job;
  const { store, archive, freeBytes, signal, openTables, progress } = tools;
  let fileBytes = 0;
  const rebuilt = await rebuildPart({
    ...backup,
    store,
    dir,
    signal,
    openTables,
    ref: backup,
    isModified: true,
    archive: backup.decree !== 0 || backup.untilUs !== 0 ? archive : undefined,
    onBytes(done: number, all: number): void {
      if (all - done > freeBytes()) refuse(`the disk has no space for ${all - done} more bytes`);
      fileBytes = all;
      progress(done, 2 * all);
    },
    onReplay: () => progress(fileBytes, 2 * fileBytes),
    async pause(bytes: number): Promise<void> {
      const ms = tools.pace(bytes);
      if (ms > 0) await sleep(ms, signal);
    },
  });
  try {
    const { engine, history, undecided, part } = rebuilt;
    if (part.count !== count) refuse(`it is one of ${part.count} partitions, not of ${count}`);
    if ("isUnsealed" in engine && engine.isUnsealed) refuse("its rows have no checksums");
    const corrections = new Corrections(job, readRoleRow(engine) !== undefined);
    let blocks = 0;
    for await (const block of blocksToCorrect(engine, corrections)) {
      signal.throwIfAborted();
      await write(engine, corrections.of(block));
      if (++blocks % BLOCKS_PER_REPORT !== 0) continue;
      if (freeBytes() < 0) refuse("the disk is nearly full");
      const verified = await engine.approximateSize(USER_KEYS_START, block[0]![0]);
      progress(fileBytes + Math.min(verified, fileBytes), 2 * fileBytes);
    }
    await write(engine, corrections.end());
    await deleteReplicaState(engine);
    await engine.flush();
    progress(2 * fileBytes, 2 * fileBytes);
    return { history, undecided, rows: corrections.rows, lacksSince: lacksSince(rebuilt) };
  } finally {
    await rebuilt.close();
  }
}

function refuse(reason: string): never {
  throw new StoreProblem("wrong", `The part's files cannot be installed: ${reason}`);
}

/** Yields all user rows, except those that the engine can verify and count by itself. */
async function* blocksToCorrect(engine: Engine, corrections: Corrections): AsyncGenerator<Entry[]> {
  const { unchanged } = corrections;
  if (unchanged === undefined || engine.skipRows === undefined) {
    return yield* blocksOf(engine, { gte: USER_KEYS_START, lt: USER_KEYS_END });
  }
  for (let from = USER_KEYS_START;;) {
    const { rows, next } = await engine.skipRows(from, unchanged);
    corrections.rows += rows;
    if (next === undefined) return;
    const iterator = engine.range({ gte: next, lt: USER_KEYS_END });
    const block = await iterator.next(BLOCK_ROWS, BLOCK_BYTES).finally(() => iterator.close());
    if (block.length === 0) return;
    yield block;
    from = successor(block.at(-1)![0]);
  }
}

async function* blocksOf(engine: Engine, range: RangeOptions): AsyncGenerator<Entry[]> {
  const iterator = engine.range(range);
  try {
    for (;;) {
      const block = await iterator.next(BLOCK_ROWS, BLOCK_BYTES);
      if (block.length === 0) return;
      yield block;
    }
  } finally {
    await iterator.close();
  }
}

async function write(engine: Engine, batch: WriteBatch): Promise<void> {
  if (batch.count > 0) await engine.write(batch);
  batch.release();
}

/** Locks, sessions, and the progress of duplication and maintenance belong to the original table. */
async function deleteReplicaState(engine: Engine): Promise<void> {
  for await (const block of blocksOf(engine, { gte: META_KEY_PREFIX })) {
    const batch = new WriteBatch();
    for (const [key] of block) if (!equalBytes(key, FORMAT_KEY)) batch.delete(key);
    await write(engine, batch);
  }
}

/** Takes the rows of a part in key order, and returns the writes that turn them into the restored rows. */
class Corrections {
  /** The rows so far that clients could read when the restore began. */
  rows: number = 0;
  readonly #job: DatabaseJob;
  readonly #wasReplicated: boolean;
  readonly #asOfSeconds: number;
  readonly #startSeconds: number;
  readonly #startUs: number;
  /** Absent if no key, value or expiry can change. */
  readonly #rewriter: RestoredRows | undefined;

  constructor(job: DatabaseJob, wasReplicated: boolean) {
    // The ID of a restore is the time when it began.
    const { restore: startMs, redis, ttl } = job.backup;
    const asOfMs = Math.min(job.backup.asOfMs ?? Infinity, startMs);
    this.#job = job;
    this.#wasReplicated = wasReplicated;
    this.#asOfSeconds = secondsSince2016(asOfMs);
    this.#startSeconds = secondsSince2016(startMs);
    this.#startUs = 1000 * startMs;
    this.#rewriter = redis === undefined && ttl === "keep"
      ? undefined
      : new RestoredRows(redis, ttlChangeOf(job.backup, asOfMs), () => startMs);
  }

  /** A test for rows that {@link of} would only count, if there is one. */
  get unchanged(): RowTest | undefined {
    if (this.#rewriter !== undefined || this.#wasReplicated) return undefined;
    const { index, count } = this.#job;
    return {
      index,
      count,
      liveAt: this.#asOfSeconds,
      countedAt: this.#startSeconds,
      writtenBy: this.#startUs,
    };
  }

  of(block: readonly Entry[]): WriteBatch {
    const { index, count } = this.#job;
    const batch = new WriteBatch();
    const live: Entry[] = [];
    for (const entry of block) {
      const { 0: key, 1: stored } = entry;
      if (isExpired(stored, this.#asOfSeconds) || !ownsKey(key, index, count)) batch.delete(key);
      else live.push(entry);
    }
    if (this.#rewriter !== undefined) {
      return this.#compare(live, this.#rewriter.take(live.map(rowOf)), batch);
    }
    for (const { 0: key, 1: stored } of live) {
      if (!isExpired(stored, this.#startSeconds)) this.rows++;
      if (this.#keepsVersion(stored)) continue;
      batch.put(key, encodeValue(userDataOf(stored), expireTsOf(stored), this.#startUs));
    }
    return batch;
  }

  end(): WriteBatch {
    return this.#compare([], this.#rewriter?.end() ?? { rows: [], count: 0 }, new WriteBatch());
  }

  /** The head of a Redis key that continues in the next block is deleted here, and written again there. */
  #compare(before: readonly Entry[], after: RestoredBlock, batch: WriteBatch): WriteBatch {
    const left = new Map(before.map((entry) => [latin(entry[0]), entry]));
    for (const { hashKey, sortKey, value, expireTs } of after.rows) {
      const key = encodeKey(hashKey, sortKey);
      const id = latin(key);
      const stored = left.get(id)?.[1];
      left.delete(id);
      const isSame = stored !== undefined && this.#keepsVersion(stored) &&
        expireTsOf(stored) === expireTs && equalBytes(userDataOf(stored), value);
      if (!isSame) batch.put(key, encodeValue(value, expireTs, this.#startUs));
    }
    for (const [key] of left.values()) batch.delete(key);
    this.rows += after.count;
    return batch;
  }

  /** Versions that other clusters know, or that lie in the future, would decide conflicts wrongly. */
  #keepsVersion(stored: Uint8Array): boolean {
    return !this.#wasReplicated && clusterIdOf(stored) === 0 &&
      timestampUsOf(stored) <= this.#startUs;
  }
}
