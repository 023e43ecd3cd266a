// Sizes the caches that all databases of the process share. Their capacities are the sums of what shards and databases
// contribute, so a busy replica can use what idle ones leave. docs/internals/storage.md, "Caches".

import { native } from "./binding.ts";

/** A contribution to the capacities. */
export interface CacheShare {
  readonly blockBytes: number;
  readonly indexBytes: number;
  readonly descriptors: number;
}

/** What the caches of the process hold. */
export interface CacheUsage extends CacheShare {
  /** The indexes that point reads had to load from their files. */
  readonly indexMisses: number;
  /** The indexes that were dropped for lack of memory. */
  readonly indexEvictions: number;
}

const shares = new Map<object, CacheShare>();
const total = { blockBytes: 0, indexBytes: 0, descriptors: 0 };

/** Replaces the contribution of an owner, or withdraws it. */
export function contribute(owner: object, share: CacheShare | undefined): void {
  for (const field of ["blockBytes", "indexBytes", "descriptors"] as const) {
    total[field] += (share?.[field] ?? 0) - (shares.get(owner)?.[field] ?? 0);
  }
  if (share === undefined) shares.delete(owner);
  else shares.set(owner, share);
  native.setShare(total.blockBytes, total.indexBytes, total.descriptors);
}

/** Measures the caches. */
export function cacheUsage(): CacheUsage {
  const [blockBytes = 0, indexBytes = 0, descriptors = 0, indexMisses = 0, indexEvictions = 0] =
    new Float64Array(native.measureCaches());
  return { blockBytes, indexBytes, descriptors, indexMisses, indexEvictions };
}
