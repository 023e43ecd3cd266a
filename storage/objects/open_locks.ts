// Settles the locks that are open where a restored log ends, as the meta leader has decided (transaction_cut.ts).
// docs/internals/transactions.md, "Point-in-time restores".

import { latin } from "../../src/base/bytes.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { lockedRows, openTransactions } from "../../src/schema/messages/transaction_records.ts";
import { encodeValue, EXPIRE_TS_MAX } from "../../src/schema/value_format.ts";
import type { BatchOp, Engine } from "../engine/engine.ts";
import { lockedKey, OPEN_KEY } from "../rows/locks.ts";
import { transactionId } from "./transaction_history.ts";

/** What becomes of open locks. */
export interface LockOutcomes {
  readonly committed: readonly string[];
  readonly aborted: readonly string[];
  /** The expiry of rows that are written without a TTL, in seconds since 2016; 0 = never. */
  readonly defaultExpireTs: number;
}

/** Settles the locks of one part of a backup, once after its own log and once after the log of each partition split from it. */
export class OpenLocks {
  /** Locks whose outcome is not known. Their changes are not restored. */
  undecided = 0;
  readonly #engine: Engine;
  readonly #outcomes: LockOutcomes;
  /** A child's log still lists the locks that it inherited from its parent. */
  readonly #settled = new Set<string>();

  constructor(engine: Engine, outcomes: LockOutcomes) {
    this.#engine = engine;
    this.#outcomes = outcomes;
  }

  /** @param timestampUs Becomes the version of the rows. @throws {EngineError} */
  async settle(timestampUs: number): Promise<void> {
    const { committed, aborted, defaultExpireTs } = this.#outcomes;
    const open = this.#engine.get(OPEN_KEY);
    if (open === undefined) return;
    const ops: BatchOp[] = [];
    for (const { hashKey, name } of decode(openTransactions, open, "locks").locks) {
      const id = transactionId(name);
      const lock = `${id} ${latin(hashKey)}`;
      if (this.#settled.has(lock) || aborted.includes(id)) continue;
      this.#settled.add(lock);
      const stored = committed.includes(id) ? this.#engine.get(lockedKey(hashKey)) : undefined;
      if (stored === undefined) {
        this.undecided++;
        continue;
      }
      for (const row of decode(lockedRows, stored, "locked rows").rows) {
        const key = encodeKey(hashKey, row.sortKey);
        const expireTs = row.expireTs === EXPIRE_TS_MAX ? 0 : row.expireTs || defaultExpireTs;
        ops.push(
          row.isRemoved === 1
            ? { type: "del", key }
            : { type: "put", key, value: encodeValue(row.value, expireTs, timestampUs) },
        );
      }
    }
    if (ops.length > 0) await this.#engine.write(ops);
  }
}
