// Checks a part of a dataset before a Redis table ingests it. Ingestion cannot rewrite rows, so a part that would leave an
// inconsistent or unreachable key fails the load. docs/operate/redis-tables.md, "Bulk load".

import { equalBytes, fromUtf8 } from "../../../../src/base/bytes.ts";
import { SortedGrouper } from "../../../../src/redis/evaluator/key_rows/grouping.ts";
import { hasMemberRows } from "../../../../src/redis/evaluator/formats/head_row.ts";
import { isMemberRow } from "../../../../src/redis/evaluator/key_rows/names.ts";
import { StoredKey } from "../../../../src/redis/evaluator/key_rows/stored_key.ts";
import { BytesPacker } from "../../../../src/schema/packed_bytes.ts";
import { decodeKey } from "../../../../src/schema/key_format.ts";
import type { RedisLayout } from "../../../../src/schema/redis_layout.ts";
import { expireTsOf, userDataOf } from "../../../../src/schema/value_format.ts";
import { RunProblem } from "../../../../storage/leveldb/table_run.ts";
import { needsBasicEncoding } from "../../../../src/redis/evaluator/key_rows/encodings.ts";

/** The Redis table that a part is for. */
export interface RedisTarget {
  readonly layout: RedisLayout;
  /** The partition has rows that the load keeps. */
  readonly isMerged: boolean;
  readonly nowMs: number;
}

const NAME_BYTES_SHOWN = 100;

/** Takes the rows of a part in key order. Its methods throw {@link RunProblem}. */
export class RedisCheck {
  readonly #target: RedisTarget;
  readonly #grouper: SortedGrouper;
  readonly #collections = new BytesPacker();
  #last: Uint8Array | undefined;

  constructor(target: RedisTarget) {
    this.#target = target;
    this.#grouper = new SortedGrouper(target.layout, false, (unit) => {
      if (unit instanceof StoredKey) this.#check(unit);
    });
  }

  readonly add = (rawKey: Uint8Array, stored: Uint8Array): void => {
    const row = { ...decodeKey(rawKey)!, value: userDataOf(stored), expireTs: expireTsOf(stored) };
    const key = this.#grouper.add(row);
    const { layout, isMerged } = this.#target;
    const isCollection = key === undefined
      ? isMemberRow(layout, row)
      : hasMemberRows(key.row.value);
    if (!isMerged || !isCollection || (this.#last && equalBytes(this.#last, row.hashKey))) return;
    this.#collections.add(this.#last = new Uint8Array(row.hashKey));
  };

  /** @returns The packed hash keys of the collections that are merged into the partition, which must have no rows there. */
  end(): Uint8Array {
    this.#grouper.end();
    return this.#collections.take();
  }

  #check(key: StoredKey): void {
    const { layout, nowMs } = this.#target;
    if (!key.existsAt(nowMs) && key.expiryProblem === undefined) return;
    const problem = key.repairableProblem ?? key.placementProblem(layout);
    if (problem === undefined && !needsBasicEncoding(key, layout)) return;
    const name = JSON.stringify(fromUtf8(key.name.key.subarray(0, NAME_BYTES_SHOWN)));
    const colocate = layout.colocation ? ` --colocate '${layout.colocation}'` : "";
    if (problem === undefined) {
      throw new RunProblem(
        `Redis key ${name} has a compact encoding. Set redis.encodings=compact, or load the input files with import`,
      );
    }
    const remedy = key.repairableProblem === key.expiryProblem
      ? `Build the dataset with --redis ${layout.isSlotted ? "slots" : "tags"}${colocate}`
      : "Build the dataset from a complete export";
    throw new RunProblem(`Redis key ${name} cannot be loaded: ${problem}. ${remedy}`);
  }
}
