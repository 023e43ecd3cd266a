// Settles the locks that are open where a restored log ends, as the meta leader has decided (transaction_cut.ts).
// docs/internals/transactions.md, "Point-in-time restores".

import { EMPTY, latin } from "../../src/base/bytes.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { encodeValue, EXPIRE_TS_MAX } from "../../src/schema/value_format.ts";
import type { Engine } from "../engine/engine.ts";
import { changesOfLock, lockedKey, readTransactions } from "../rows/transaction_rows.ts";
import { transactionId } from "./transaction_history.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/** What becomes of open locks. */
export interface LockOutcomes {
  readonly committed: readonly string[];
  readonly aborted: readonly string[];
  /** The expiry of rows that are written without a TTL, in seconds since 2016; 0 = never. */
  readonly defaultExpireTs: number;
}

/** A partition that was split from a part since its backup. */
export interface Child {
  readonly index: number;
  /** The partition count in the backup. */
  readonly partCount: number;
}

/** Whether a hash key belongs to a child, or to a partition that was split from it later. */
function isOf({ index, partCount }: Child, hashKey: Uint8Array): boolean {
  let count = partCount;
  while (count <= index) count *= 2;
  return partitionIndexOf(hashKey, EMPTY, count) === index;
}

/** Settles the locks of one part of a backup, once after its own log and once after the log of each partition split from it. */
export class OpenLocks {
  readonly #engine: Engine;
  readonly #outcomes: LockOutcomes;
  /** A parent and its child may both list a lock. */
  readonly #undecided = new Set<string>();
  /** The lock rows that each child inherited, by its index. */
  readonly #inherited = new Map<number, BodyOp[]>();

  constructor(engine: Engine, outcomes: LockOutcomes) {
    this.#engine = engine;
    this.#outcomes = outcomes;
  }

  /** The number of locks whose outcome is not known. Their changes are not restored. */
  get undecided(): number {
    return this.#undecided.size;
  }

  /** Saves the locks at the split point of a child, because the parent's later mutations discard them. */
  save(child: number): void {
    const { keys, locks } = readTransactions(this.#engine);
    const all = [...keys, ...locks.map(({ hashKey }) => lockedKey(hashKey))];
    const copyOf = (value?: Uint8Array) => value && new Uint8Array(value);
    this.#inherited.set(child, all.map((key) => ({ key, value: copyOf(this.#engine.get(key)) })));
  }

  /** Replaces the locks of the previous log with the saved ones, before the child's log is applied. @throws {EngineError} */
  async inherit(child: number): Promise<void> {
    const removals = readTransactions(this.#engine).keys.map((key) => ({ key, value: undefined }));
    await this.#engine.write(WriteBatch.from([...removals, ...this.#inherited.get(child) ?? []]));
  }

  /** @param timestampUs Becomes the version of the rows. @param child Whose log was applied last, if not the part's own. @throws {EngineError} */
  async settle(timestampUs: number, child?: Child): Promise<void> {
    const { committed, aborted, defaultExpireTs } = this.#outcomes;
    const ops = new WriteBatch();
    for (const { hashKey, name } of readTransactions(this.#engine).locks) {
      const id = transactionId(name);
      // A child also lists the locks that it inherited for other keys. Their lock rows may belong to later transactions by now.
      if (aborted.includes(id) || (child !== undefined && !isOf(child, hashKey))) continue;
      const stored = committed.includes(id) ? this.#engine.get(lockedKey(hashKey)) : undefined;
      if (stored === undefined) {
        this.#undecided.add(`${id} ${latin(hashKey)}`);
        continue;
      }
      const rows = changesOfLock(hashKey, stored).flatMap((one) =>
        one.rows.map((row) => ({ ...row, key: encodeKey(one.hashKey, row.sortKey) }))
      );
      for (const { key, ...row } of rows) {
        const expireTs = row.expireTs === EXPIRE_TS_MAX ? 0 : row.expireTs || defaultExpireTs;
        if (row.isRemoved === 1) ops.delete(key);
        else ops.put(key, encodeValue(row.value, expireTs, timestampUs));
      }
    }
    if (ops.count > 0) await this.#engine.write(ops);
  }
}
