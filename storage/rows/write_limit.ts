// The size limit of the rows that one write puts into a mutation. A mutation travels in one frame, and one that did not fit could
// never be replicated. Requests are smaller than this, but commands such as SETRANGE, and old values, can make them grow.

import type { WriteBatch } from "../../src/schema/write_batch.ts";

const MIB = 1024 * 1024;

/** A frame of 64 MiB also holds the earlier writes of the mutation, which are at most 8 MiB. */
export const WRITE_EFFECT_BYTES_MAX: number = 48 * MIB;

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

/** Whether a write of this size could not be replicated. */
export function exceedsFrame(bytes: number, bytesMax: number, resultBytes = 0): boolean {
  // The result is in the mutation too, and may use most of the margin of the frame.
  return bytes > bytesMax || bytes + resultBytes > bytesMax * 9 / 8;
}
