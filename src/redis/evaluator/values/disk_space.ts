// What a write command does to disk space, which decides whether a full disk accepts it.
// docs/operate/disks.md, "A disk is full".

import { FULL_DISK_TTL_BYTES_MAX } from "../../../schema/messages/write_size.ts";

/** A disk that fills up refuses the writes with the highest need first. */
export const SpaceNeed = { DELETE: 0, TTL: 1, STORE: 2 } as const;

export interface SpaceCost {
  readonly need: (typeof SpaceNeed)[keyof typeof SpaceNeed];
  /** How many bytes the command may store if it is evaluated on a full disk. */
  readonly bytesMax: number;
}

/** For elements that a command moves, and for its reply, which is logged for retries. */
const STORED_BYTES_MAX = 64 * 1024;

/** The values of `space` in the declaration of a command. */
export const SPACE_COSTS = {
  /** It may store new data. */
  "stores": { need: SpaceNeed.STORE, bytesMax: STORED_BYTES_MAX },
  /** It is a part of an edit that may store new data. Once it has been accepted, it must be able to finish. */
  "stores in steps": { need: SpaceNeed.STORE, bytesMax: Infinity },
  "sets TTL": { need: SpaceNeed.TTL, bytesMax: FULL_DISK_TTL_BYTES_MAX },
  "sets field TTL": { need: SpaceNeed.TTL, bytesMax: STORED_BYTES_MAX },
  /** It removes data, but may have a large reply or move the remaining elements. */
  "removes": { need: SpaceNeed.DELETE, bytesMax: STORED_BYTES_MAX },
  /** It removes data, and rewrites rows only instead of deleting many more. */
  "frees": { need: SpaceNeed.DELETE, bytesMax: Infinity },
} as const satisfies Record<string, SpaceCost>;
