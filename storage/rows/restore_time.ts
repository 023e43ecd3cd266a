// Rows in the installed files of a backup keep their old timestamps. Scans report the time of the restore instead, so that a
// consumer that compares versions prefers them to the rows they replaced. docs/internals/backup-format.md, "Installing files".

import { getU64BE, putU64BE } from "../../src/base/integers.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import {
  clusterIdOf,
  encodeValue,
  expireTsOf,
  timestampUsOf,
  userDataOf,
} from "../../src/schema/value_format.ts";
import { metaKey, type RowSource } from "./apply.ts";

/** The row with the timestamp of the mutation that installed the files: u64 big-endian, in microseconds. */
export const RESTORED_KEY: Uint8Array = metaKey("restored");

/** Returns the put of that row. */
export function restoreTimeOp(timestampUs: number): BodyOp {
  const value = new Uint8Array(8);
  putU64BE(value, 0, timestampUs);
  return { key: RESTORED_KEY, value };
}

/** Returns 0 if no backup was installed. @throws {EngineError} */
export function readRestoreTime(source: RowSource): number {
  const value = source.get(RESTORED_KEY);
  return value === undefined ? 0 : getU64BE(value, 0);
}

/** Returns a stored value with the timestamp that clients see. */
export function withRestoreTime(stored: Uint8Array, restoredUs: number): Uint8Array {
  if (restoredUs === 0 || timestampUsOf(stored) >= restoredUs || clusterIdOf(stored) !== 0) {
    return stored;
  }
  return encodeValue(userDataOf(stored), expireTsOf(stored), restoredUs);
}
