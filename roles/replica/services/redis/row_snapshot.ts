// The rows of a partition at one time, in any order of access. It consists of two iterators, because a native LevelDB snapshot must
// not outlive a write (storage/leveldb/level_moment.ts). It delays no write, but keeps the files and memtables of its time.

import { compareBytes, EMPTY, equalBytes, successor } from "../../../../src/base/bytes.ts";
import { hashKeyOf, isHeadKey, nextHashKey } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { SnapshotRead } from "../../../../src/schema/messages/snapshot_rpc.ts";
import { BytesPacker, unpackBytes } from "../../../../src/schema/packed_bytes.ts";
import { VALUE_HEADER_BYTES } from "../../../../src/schema/value_format.ts";
import {
  type Engine,
  type EngineIterator,
  type Entry,
  META_KEY_PREFIX,
  type PinnedBuffer,
} from "../../../../storage/engine/engine.ts";
import { expiryMsOf } from "../../../../storage/rows/redis/row_layout.ts";
import { RangeReader } from "../../driver/range_reader.ts";
import { OLDEST_VERSION, tooOld } from "../../../../src/schema/cluster_version.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";

type Request = Pick<RequestOf<typeof SnapshotRead>, "keys" | "range" | "version">;
type Range = NonNullable<Request["range"]>;
type Page = ResponseOf<typeof SnapshotRead>;

const PAGE_BYTES = 512 * 1024;
const PAGE_ROWS_MAX = 4096;
/** A seek costs about as much as reading this many rows. */
const SEEK_ROWS = 16;
/** The length of the hash key, at the start of a raw key. */
const LENGTH_BYTES = 2;

/** Serves point and range reads from one snapshot of a partition. */
export class RowSnapshot {
  readonly #forward: EngineIterator;
  readonly #backward: EngineIterator;
  readonly #nowMs: number;
  /** The iterators that have read since the last {@link releaseBlocks}. */
  readonly #positioned = new Set<EngineIterator>();
  /** Reads take turns, because a retry may arrive while the first attempt still uses an iterator. */
  #tail: Promise<unknown> = Promise.resolve();

  /** @param nowMs Rows that have expired by this time are left out. @throws {EngineError} */
  constructor(engine: Engine, nowMs: number) {
    this.#nowMs = nowMs;
    this.#forward = engine.range({ lt: META_KEY_PREFIX });
    this.#backward = engine.range({ lt: META_KEY_PREFIX, reverse: true });
  }

  /** Both iterators keep the same buffers. */
  get pinned(): readonly PinnedBuffer[] {
    return this.#forward.pinned ?? [];
  }

  /** @throws {EngineError | StoreError} */
  read({ keys, range, version }: Request): Promise<Page> {
    if (version < OLDEST_VERSION) {
      return Promise.reject(
        new StoreError(Err.PROTOCOL_VERSION, tooOld("The gateway or client library")),
      );
    }
    const page = this.#tail.then(() =>
      range?.headsOnly
        ? this.#heads(range)
        : range
        ? this.#range(range)
        : this.#lookUp(unpackBytes(keys))
    );
    this.#tail = page.catch(() => {});
    return page;
  }

  /**
   * Moves the iterators out of their range. At a position, each holds one block of every level and the last rows that it has read,
   * which take tens of megabytes if neighboring keys have large values. The next page has to read those blocks again.
   */
  async releaseBlocks(): Promise<void> {
    await (this.#tail = this.#tail.then(async () => {
      for (const iterator of this.#positioned) {
        this.#positioned.delete(iterator);
        iterator.seek(META_KEY_PREFIX);
        await iterator.next(1);
      }
      // The next read reports a failure of the engine.
    }).catch(() => {}));
  }

  async close(): Promise<void> {
    await this.#tail;
    // They fail only if the engine has closed them already.
    await Promise.allSettled([this.#forward.close(), this.#backward.close()]);
  }

  #isLive([key, stored]: Entry): boolean {
    const expiresAtMs = expiryMsOf(key, stored);
    return expiresAtMs === 0 || expiresAtMs > this.#nowMs;
  }

  /** Lists hash keys in ascending order, and seeks past the members of large ones. */
  async #heads({ from, to, count }: Range): Promise<Page> {
    this.#positioned.add(this.#forward);
    this.#forward.seek(from);
    const after = (key: Uint8Array): Uint8Array => nextHashKey(hashKeyOf(key)!);
    const reader = new RangeReader(this.#forward, {
      skipTo: (key) => isHeadKey(key) ? undefined : after(key),
    });
    const heads = new BytesPacker();
    let [left, bytes] = [Math.min(count, PAGE_ROWS_MAX), 0];
    while (await reader.fill(left)) {
      const { block } = reader;
      for (let row = reader.take(); row >= 0; row = reader.take()) {
        if (block.sortKeyLength(row) > 0) continue;
        const key = block.key(row);
        if (compareBytes(key, to) >= 0) return { rows: heads.take(), next: undefined };
        if (this.#isLive([key, block.value(row)])) heads.add(key, LENGTH_BYTES);
      }
      if ((left -= block.length) <= 0 || (bytes += block.dataBytes) >= PAGE_BYTES) {
        return { rows: heads.take(), next: after(block.key(block.length - 1)) };
      }
    }
    return { rows: heads.take(), next: undefined };
  }

  async #range({ from, to, reverse, count }: Range): Promise<Page> {
    const iterator = reverse ? this.#backward : this.#forward;
    this.#positioned.add(iterator);
    iterator.seek(reverse ? to : from);
    // A reverse seek includes the row at the exclusive bound.
    const block = await iterator.next(Math.min(count, PAGE_ROWS_MAX), PAGE_BYTES);
    if (reverse && block.length > 0 && equalBytes(block[0]![0], to)) {
      block.shift();
      block.push(...await iterator.next(1));
    }
    const isWithin = ([key]: Entry): boolean =>
      reverse ? compareBytes(key, from) >= 0 : compareBytes(key, to) < 0;
    const isComplete = block.length === 0 || !isWithin(block.at(-1)!);
    const rows = new BytesPacker();
    const sortKeyAt = LENGTH_BYTES + (hashKeyOf(from)?.length ?? 0);
    for (const row of isComplete ? block.filter(isWithin) : block) {
      if (!this.#isLive(row)) continue;
      rows.add(row[0], sortKeyAt);
      rows.add(row[1], VALUE_HEADER_BYTES);
    }
    if (isComplete) return { rows: rows.take(), next: undefined };
    const [last] = block.at(-1)!;
    return { rows: rows.take(), next: reverse ? last : successor(last) };
  }

  /** Reads blocks of rows, which grow while they contain enough of the keys to save seeks. */
  async #lookUp(keys: readonly Uint8Array[]): Promise<Page> {
    const values = new BytesPacker();
    this.#positioned.add(this.#forward);
    for (let i = 0, size = 1; i < keys.length && values.end < PAGE_BYTES;) {
      const start = i;
      this.#forward.seek(keys[i]!);
      const block = await this.#forward.next(size, PAGE_BYTES);
      for (let at = 0; i < keys.length && values.end < PAGE_BYTES;) {
        const row = block[at];
        const order = row === undefined ? 1 : compareBytes(row[0], keys[i]!);
        if (order < 0) {
          if (++at === block.length) break;
          continue;
        }
        values.add(order === 0 && this.#isLive(row!) ? row![1] : EMPTY);
        i++;
      }
      const found = i - start;
      const needed = Math.ceil((keys.length - i) * size / found);
      size = Math.min(found * SEEK_ROWS, needed, PAGE_ROWS_MAX);
    }
    return { rows: values.take(), next: undefined };
  }
}
