// Rows in the installed files of a backup keep their old timestamps on disk. A database replaces them with the time of the
// restore whenever it reads a row (leveldb/row_checksum.ts), so nothing above it sees the old ones. Invariant: a row that is
// written after the restore is read as it was written. docs/internals/backup-format.md, "Installing files".

import { slab } from "../../src/base/byte_slab.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { getU64BE, putU64BE } from "../../src/base/integers.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import {
  clusterIdOf,
  encodeValue,
  expireTsOf,
  isTombstone,
  timestampUsAt,
  timestampUsOf,
  userDataOf,
  VALUE_HEADER_BYTES,
} from "../../src/schema/value_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { type EngineSnapshot, META_KEY_PREFIX } from "./engine.ts";

/**
 * The row with the timestamp of the mutation that installed the files: u64 big-endian, in microseconds. A ninth byte means
 * that the database has rows with {@link STAND_IN_ID}.
 */
export const RESTORED_KEY: Uint8Array = new Uint8Array([...META_KEY_PREFIX, ...utf8("restored")]);

/**
 * Another cluster can send rows that predate both the restore and cluster IDs. They are stored with this ID, so that they are
 * not taken for restored rows. Every build can read such a row.
 */
const STAND_IN_ID = 127;
/** The byte of a value's header that has the cluster ID, above the tombstone bit. */
const ID_AT = VALUE_HEADER_BYTES - 1;

/** Returns the put of that row. A database uses it from its next flush on. */
export function restoreTimeOp(timestampUs: number, hasStandIns: boolean = false): BodyOp {
  const value = new Uint8Array(hasStandIns ? 9 : 8);
  putU64BE(value, 0, timestampUs);
  return { key: RESTORED_KEY, value };
}

/** Returns 0 if no backup was installed. @throws {EngineError} */
export function readRestoreTime(source: Pick<EngineSnapshot, "get">): number {
  const value = source.get(RESTORED_KEY);
  return value === undefined ? 0 : getU64BE(value, 0);
}

/** Returns the value of a user row with a timestamp of at least `restoredUs`, unless it is of a replicated write. */
export function withRestoreTime(stored: Uint8Array, restoredUs: number): Uint8Array {
  if (!predates(stored, restoredUs, 0)) return stored;
  return encodeValue(userDataOf(stored), expireTsOf(stored), restoredUs, 0, slab);
}

function predates(stored: Uint8Array, us: number, clusterId: number): boolean {
  return stored.length >= VALUE_HEADER_BYTES && timestampUsOf(stored) < us &&
    clusterIdOf(stored) === clusterId && !isTombstone(stored);
}

function withClusterId(stored: Uint8Array, clusterId: number): Uint8Array {
  const copy = slab.copy(stored);
  copy[ID_AT] = 2 * clusterId;
  return copy;
}

/** Translates between the versions of a restored database's rows and those on its disk. */
export class RestoredVersions {
  readonly #us: number;
  #hasStandIns: boolean;

  private constructor(row: Uint8Array) {
    this.#us = getU64BE(row, 0);
    this.#hasStandIns = row.length > 8;
  }

  /** Returns `undefined` if no backup was installed. @throws {EngineError} */
  static of(source: Pick<EngineSnapshot, "get">): RestoredVersions | undefined {
    const row = source.get(RESTORED_KEY);
    return row && new RestoredVersions(row);
  }

  fromDisk(key: Uint8Array, stored: Uint8Array): Uint8Array {
    if (!isUserKey(key)) return stored;
    return this.#hasStandIns && predates(stored, this.#us, STAND_IN_ID)
      ? withClusterId(stored, 0)
      : withRestoreTime(stored, this.#us);
  }

  /** Returns `batch` itself unless it has rows that would be taken for restored ones. */
  toDisk(batch: WriteBatch): WriteBatch {
    const looksRestored = ({ key, value }: BodyOp): boolean =>
      value !== undefined && predates(value, this.#us, 0) && isUserKey(key);
    let isFound = false;
    for (let i = 0; i < batch.count && !isFound; i++) {
      const op = batch.at(i);
      // Decoding only the header keeps ordinary writes free of allocations.
      isFound = op.valueLength >= VALUE_HEADER_BYTES &&
        timestampUsAt(op.bytes, op.valueAt) < this.#us &&
        looksRestored({ key: op.key(), value: op.value() });
    }
    if (!isFound) return batch;
    this.#hasStandIns = true;
    const ops = [...batch].map((op) =>
      looksRestored(op) ? { key: op.key, value: withClusterId(op.value!, STAND_IN_ID) } : op
    );
    return WriteBatch.from([...ops, restoreTimeOp(this.#us, true)]);
  }
}
