// Which version of a row wins where several clusters write it. What a row becomes depends on the versions that came, not on
// their order, their repetition or their way. Pure, over values as they are stored (src/schema/value_format.ts).
// docs/internals/duplication.md, "Conflict resolution".

import { compareBytes } from "../base/bytes.ts";
import { clusterIdOf, timestampUsOf } from "../schema/value_format.ts";

/** Where the version is in a stored value. */
const TAG_AT = 4;
const TAG_END = 12;

/** Until when a partition has seen what a cluster wrote, microseconds; 0 = it knows of nothing. */
export type Seen = (clusterId: number) => number;

/** Orders two stored values by their versions: unsigned numbers of 64 bits. */
export function compareVersions(a: Uint8Array, b: Uint8Array): number {
  for (let i = TAG_AT; i < TAG_END; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;
  return 0;
}

/**
 * Whether a value that comes from another cluster takes the place of what is stored.
 *
 * @param seen With a value that was found by comparing: whether it was here already, and has been deleted and forgotten
 * since. Absent = it comes from the log, and was never here.
 */
export function wins(
  stored: Uint8Array | undefined,
  incoming: Uint8Array,
  seen?: Seen,
): boolean {
  if (stored === undefined) {
    return seen === undefined || timestampUsOf(incoming) > seen(clusterIdOf(incoming));
  }
  const order = compareVersions(incoming, stored);
  // One version with two contents: from before clusters had ids.
  return order === 0 ? compareBytes(incoming, stored) > 0 : order > 0;
}

/**
 * The time of a version that a client writes here: that of its mutation, or just after what it replaces if the clock of
 * another cluster is ahead.
 *
 * @param isDeleted The write removes the row.
 */
export function localVersionUs(
  stored: Uint8Array | undefined,
  timestampUs: number,
  clusterId: number,
  isDeleted = false,
): number {
  if (stored === undefined) return timestampUs;
  const storedUs = timestampUsOf(stored);
  const isNewer = storedUs === timestampUs
    ? 2 * clusterId + (isDeleted ? 1 : 0) > stored[TAG_END - 1]!
    : timestampUs > storedUs;
  return isNewer ? timestampUs : storedUs + 1;
}
