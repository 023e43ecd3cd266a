// What is done with one part of a backup: its rows go into a table, or it is proven that they could. Invariants: a row is
// written as it stood, with its own end; an object that is missing or damaged ends the work, and is named; memory holds a
// few tables and some batches of rows, the folder the tables once. docs/internals/backup-format.md, "Restoring".

import { inParallel, sleep } from "../../../../src/base/async.ts";
import type { BatchRow } from "../../../../src/client/mod.ts";
import {
  type BackupPart,
  type ObjectRef,
  tableObject,
  tailsOf,
} from "../../../../src/schema/backup_records.ts";
import { RowBlock } from "../../../../src/schema/codec/row_block.ts";
import type { RestorePartition } from "../../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { corruptionIn } from "../../../../storage/leveldb/level_tables.ts";
import type { ArchiveReader } from "../../../../storage/objects/archive_reader.ts";
import { type ObjectStore, StoreProblem } from "../../../../storage/objects/object_store.ts";
import {
  fetchObject,
  type OpenTables,
  type PartRow,
  readPart,
  rebuildPart,
  type RebuiltPart,
  requireTail,
} from "../../../../storage/objects/part_reader.ts";
import { hashKeysNamed, isMemberRow } from "../../../../src/redis/evaluator/key_rows/names.ts";
import { type RestoredBlock, RestoredRows, ttlChangeOf } from "./restored_rows.ts";
import { decodeKey } from "../../../../src/schema/key_format.ts";
import { SortedGrouper } from "../../../../src/redis/evaluator/key_rows/grouping.ts";

/** What is asked for. */
export type PartOrder = Omit<RequestOf<typeof RestorePartition>, "step" | "metas">;

/** How far it is. */
export interface PartProgress {
  readonly rows: number;
  /** Read from the store, and written; both count. */
  readonly bytesAll: number;
  readonly bytesDone: number;
  /** As in `restore_partition`. */
  readonly lacksSince: number;
  readonly undecided: number;
}

/** What the work uses. */
export interface PartTools {
  readonly store: ObjectStore;
  /** Of the same store: what was written after a backup. */
  readonly archive: ArchiveReader;
  /** A folder for nothing else; it may hold what an earlier attempt has left. */
  readonly dir: string;
  /** What the folder may take. */
  readonly roomBytes: number;
  /** Stores rows, however long that takes. @throws {StoreError} If it cannot be */
  readonly write: (rows: readonly BatchRow[]) => Promise<void>;
  /** Returns the pause before a download, in ms. Writes are paced by a {@link WriteWindow}. */
  readonly pace: (bytes: number) => number;
  readonly signal: AbortSignal;
  readonly onProgress: (progress: PartProgress) => void;
  /** Unix ms. */
  readonly wall: () => number;
  /** See PartOrder of part_reader.ts. */
  readonly openTables?: OpenTables;
}

/** With the bytes of the backup that it stands for. */
type SizedBlock = RestoredBlock & { readonly bytes: number };

/** Objects that are looked at, or read, at a time. */
const LOOKS = 8;
const READS = 2;
/** What a `read` answers at most; more is an error. */
const FOUND_BYTES_MAX = 4 * 1024 * 1024;

/** Does it. @returns Rows that were asked for. @throws {Error} With what is wrong, and where */
export function doPart(order: PartOrder, tools: PartTools): Promise<RowBlock> {
  return new PartWork(order, tools).run();
}

class PartWork {
  readonly #order: PartOrder;
  readonly #tools: PartTools;
  readonly #progress = { rows: 0, bytesAll: 0, bytesDone: 0, lacksSince: 0, undecided: 0 };

  constructor(order: PartOrder, tools: PartTools) {
    this.#order = order;
    this.#tools = tools;
  }

  async run(): Promise<RowBlock> {
    const { work } = this.#order;
    if (work === "files" || work === "bytes") {
      const part = await readPart(this.#tools.store, this.#order);
      requireTail(part, this.#order.object);
      await this.#look(part, work === "bytes");
      return new RowBlock();
    }
    return await this.#rebuild();
  }

  /** Whether every object of the part is there, and if wanted, whether it is what it was. */
  async #look(part: BackupPart, reads: boolean): Promise<void> {
    const tables = part.files.map(({ name, bytes }) => {
      return { object: tableObject(name), sha256: name, bytes, isTable: true };
    });
    const tail = tailsOf(part).map((ref) => ({ ...ref, isTable: false }));
    const refs = [...tables, ...tail];
    const width = reads ? READS : LOOKS;
    this.#progress.bytesAll = refs.reduce((sum, { bytes }) => sum + bytes, 0);
    await inParallel(refs, width, async (ref) => {
      this.#tools.signal.throwIfAborted();
      await (reads ? this.#read(ref) : this.#find(ref));
      this.#advance(ref.bytes, 0);
    });
  }

  /** The last byte is there, so all are. */
  async #find({ object, bytes }: ObjectRef): Promise<void> {
    const { length } = await this.#tools.store.get(object, { offset: bytes - 1, length: 1 });
    if (length !== 1) throw new StoreProblem("wrong", `"${object}" does not have ${bytes} bytes`);
  }

  async #read({ object, sha256, bytes, isTable }: ObjectRef & { isTable: boolean }): Promise<void> {
    await this.#wait(bytes);
    const body = await fetchObject(this.#tools.store, object, sha256);
    const corruption = isTable ? corruptionIn(body) : undefined;
    if (corruption === undefined) return;
    const text = `"${object}" was already corrupt when it was stored: ${corruption}`;
    throw new StoreProblem("wrong", text);
  }

  async #rebuild(): Promise<RowBlock> {
    const { object, sha256, decree, untilUs, shiftMs, redis, hashKeys } = this.#order;
    const { store, archive, dir, roomBytes, signal, wall, openTables } = this.#tools;
    const goesOn = decree !== 0 || untilUs !== 0;
    let fetched = 0;
    const part = await rebuildPart({
      ...this.#order,
      hashKeys: hashKeysNamed(redis, hashKeys),
      store,
      ref: { object, sha256 },
      dir,
      archive: goesOn ? archive : undefined,
      signal,
      openTables,
      onBytes: (done, all) => {
        if (all > roomBytes) {
          throw new Error(`The part has ${all} bytes, but the disk has only ${roomBytes} free`);
        }
        this.#progress.bytesAll = 2 * all;
        this.#advance(done - fetched, 0);
        fetched = done;
      },
      onReplay: () => this.#advance(0, 0),
      pause: (bytes) => this.#wait(bytes),
    });
    this.#progress.lacksSince = lacksSince(part);
    this.#progress.undecided = part.undecided;
    const found = new RowBlock();
    try {
      const asOfMs = Math.min(this.#order.asOfMs ?? Infinity, wall() - shiftMs);
      const blocks = part.rows(secondsSince2016(asOfMs));
      if (this.#order.work === "restore") await this.#write(this.#restored(blocks, asOfMs));
      else await this.#show(blocks, found);
    } finally {
      await part.close();
    }
    this.#advance(this.#progress.bytesAll - this.#progress.bytesDone, 0);
    return found;
  }

  async #show(blocks: AsyncIterable<PartRow[]>, found: RowBlock): Promise<void> {
    const { redis } = this.#order;
    const keys = redis && new SortedGrouper(redis, false, () => {});
    for await (const rows of blocks) {
      this.#tools.signal.throwIfAborted();
      if (this.#order.work === "read") {
        for (const { key, value, expireTs } of rows) {
          const row = { ...decodeKey(key)!, value, expireTs };
          const isOrphan = keys && keys.add(row) === undefined && isMemberRow(redis, row);
          if (!isOrphan) found.add(key, value, expireTs);
        }
        if (found.dataBytes > FOUND_BYTES_MAX) {
          const text =
            `There are more than ${FOUND_BYTES_MAX} bytes of rows: restore them into a table`;
          throw new Error(text);
        }
      }
      this.#advance(sizeOf(rows), rows.length);
    }
  }

  async #write(blocks: AsyncIterable<SizedBlock>): Promise<void> {
    const writing = new Set<Promise<void>>();
    const window = new WriteWindow();
    let pauseMs = 0;
    let failure: { readonly error: unknown } | undefined;
    for await (const { rows, count, bytes } of blocks) {
      this.#tools.signal.throwIfAborted();
      if (rows.length === 0) {
        this.#advance(bytes, 0);
        continue;
      }
      const startedAt = performance.now();
      const done = this.#tools.write(rows).then(
        () => {
          this.#advance(bytes, count);
          pauseMs = window.took(performance.now() - startedAt);
        },
        (error) => void (failure ??= { error }),
      ).finally(() => writing.delete(done));
      writing.add(done);
      while (writing.size >= window.width) await Promise.race(writing);
      if (pauseMs > 0) await sleep(pauseMs);
      if (failure !== undefined) break;
    }
    await Promise.all(writing);
    if (failure !== undefined) throw failure.error;
  }

  async *#restored(blocks: AsyncIterable<PartRow[]>, asOfMs: number): AsyncGenerator<SizedBlock> {
    const ttl = ttlChangeOf(this.#order, asOfMs);
    const restored = new RestoredRows(this.#order.redis, ttl, this.#tools.wall);
    for await (const rows of blocks) yield { ...restored.take(rows), bytes: sizeOf(rows) };
    yield { ...restored.end(), bytes: 0 };
  }

  #advance(bytes: number, rows: number): void {
    const progress = this.#progress;
    progress.rows += rows;
    progress.bytesDone = Math.min(progress.bytesAll, progress.bytesDone + bytes);
    this.#tools.onProgress({ ...progress });
  }

  async #wait(bytes: number): Promise<void> {
    const ms = this.#tools.pace(bytes);
    if (ms > 0) await sleep(ms);
  }
}

/** Returns the time after which the archive may lack writes, as `restore_partition` reports it. */
export function lacksSince({ wholeUntil }: RebuiltPart): number {
  return wholeUntil < Infinity ? Math.max(1, Math.floor(wholeUntil)) : 0;
}

function sizeOf(rows: readonly PartRow[]): number {
  return rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
}

/** More are of no use, ms: also where others write, a block takes less. */
const GOOD_MS = 50;
const WIDTH_MAX = 8;
const PAUSE_MS_MAX = 1000;

/**
 * How many blocks of rows a restore has on their way. Invariant: it takes what the servers have left: as soon as its writes
 * take longer than a moment, others wait as long, and it does less at once, or pauses.
 */
export class WriteWindow {
  #width = 1;

  /** Blocks that may be on their way. */
  get width(): number {
    return Math.floor(this.#width);
  }

  /** A block was written. @param ms So long it took @returns How long to wait before the next one, ms */
  took(ms: number): number {
    const isAlone = this.width === 1;
    if (ms <= GOOD_MS) {
      this.#width = Math.min(WIDTH_MAX, this.#width + 1 / this.width);
      return 0;
    }
    this.#width = Math.max(1, this.#width / 2);
    return isAlone ? Math.min(ms, PAUSE_MS_MAX) : 0;
  }
}
