// The size limit of the rows that one write puts into a mutation. A mutation travels in one frame, and one that did not fit could
// never be replicated. Requests are smaller than this, but commands such as SETRANGE, and old values, can make them grow.

import { Err, type ErrorCode } from "../../src/base/errors.ts";
import type { GroupView } from "../../src/replication/io.ts";
import { Version } from "../../src/schema/cluster_version.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

const MIB = 1024 * 1024;

/** A frame of 64 MiB also holds the earlier writes of the mutation, which are at most 8 MiB. */
export const WRITE_EFFECT_BYTES_MAX: number = 48 * MIB;
/** The same for the 16 MiB frames of servers before `Version.LARGE_WRITES`. */
const SMALL_EFFECT_BYTES_MAX = 14 * MIB;

/** The limit with a configured frame size. Below 16 MiB, frames have always been too small for the largest writes. */
export function effectBytesMaxFor(frameBytesMax: number): number {
  return Math.min(WRITE_EFFECT_BYTES_MAX, Math.max(frameBytesMax, 16 * MIB) * 3 / 4);
}

/** The size of the operations from index `first` on. */
export function effectBytes(batch: WriteBatch, first: number): number {
  let bytes = 0;
  for (let i = first; i < batch.count; i++) {
    const { keyLength, valueLength } = batch.at(i);
    bytes += keyLength + Math.max(0, valueLength) + (batch.oldValues[i]?.length ?? 0);
  }
  return bytes;
}

/** The error for a write of this size if some member of the group could not receive it. */
export function sizeRefusal(
  bytes: number,
  bytesMax: number,
  group: GroupView | undefined,
  resultBytes = 0,
): ErrorCode | undefined {
  // The result is in the mutation too, and may use most of the margin of the frame.
  const total = bytes + resultBytes;
  if (bytes > bytesMax || total > bytesMax * 9 / 8) return Err.INVALID_DATA;
  if (total <= SMALL_EFFECT_BYTES_MAX || group === undefined) return undefined;
  const version = group.lowestVersion();
  if (version === undefined) return Err.TRY_AGAIN;
  return version < Version.LARGE_WRITES ? Err.INVALID_DATA : undefined;
}
