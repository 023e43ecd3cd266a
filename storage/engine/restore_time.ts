// Rows in the installed files of a backup keep their old timestamps on disk. A database replaces them with the time of the
// restore whenever it reads a row (leveldb/row_checksum.ts), so nothing above it sees the old ones.
// docs/internals/backup-format.md, "Installing files".

import { utf8 } from "../../src/base/bytes.ts";
import { getU64BE, putU64BE } from "../../src/base/integers.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import {
  clusterIdOf,
  encodeValue,
  expireTsOf,
  isTombstone,
  timestampUsOf,
  userDataOf,
  VALUE_HEADER_BYTES,
} from "../../src/schema/value_format.ts";
import { type EngineSnapshot, META_KEY_PREFIX } from "./engine.ts";

/** The row with the timestamp of the mutation that installed the files: u64 big-endian, in microseconds. */
export const RESTORED_KEY: Uint8Array = new Uint8Array([...META_KEY_PREFIX, ...utf8("restored")]);

/** Returns the put of that row. */
export function restoreTimeOp(timestampUs: number): BodyOp {
  const value = new Uint8Array(8);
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
  const isRestored = stored.length >= VALUE_HEADER_BYTES && timestampUsOf(stored) < restoredUs &&
    clusterIdOf(stored) === 0 && !isTombstone(stored);
  return isRestored ? encodeValue(userDataOf(stored), expireTsOf(stored), restoredUs) : stored;
}
