// Which record an operation touches: uniformly, by Zipf's law, or mostly the newest. The Zipf numbers follow
// Gray et al., "Quickly Generating Billion-Record Synthetic Databases" (SIGMOD 1994), as YCSB does, with ranks
// scattered over the key space by a hash, so that hot records do not share a partition.

import type { Prng } from "../../../src/base/prng.ts";

/** Names of the distributions. */
export const DISTRIBUTIONS = ["uniform", "zipfian", "latest"] as const;
export type DistributionName = (typeof DISTRIBUTIONS)[number];

/** YCSB's skew. */
const THETA = 0.99;

/**
 * Makes a function that draws record numbers in [0, records()).
 *
 * @param records Number of records now; may grow while the benchmark inserts.
 */
export function makeDistribution(
  name: DistributionName,
  records: () => number,
  prng: Prng,
): () => number {
  if (name === "uniform") return () => prng.below(records());
  const zipf = zipfRanks(Math.max(1, records()), prng);
  if (name === "latest") return () => Math.max(0, records() - 1 - (zipf() % records()));
  return () => scatter(zipf(), records());
}

/** Ranks 0, 1, 2, … with probability proportional to 1 / (rank + 1)^THETA. */
function zipfRanks(count: number, prng: Prng): () => number {
  const zetaN = zeta(count);
  const alpha = 1 / (1 - THETA);
  const eta = (1 - Math.pow(2 / count, 1 - THETA)) / (1 - zeta(2) / zetaN);
  return () => {
    const u = prng.float();
    if (u * zetaN < 1) return 0;
    if (u * zetaN < 1 + Math.pow(0.5, THETA)) return 1;
    return Math.min(Math.floor(count * Math.pow(eta * u - eta + 1, alpha)), count - 1);
  };
}

function zeta(count: number): number {
  let sum = 0;
  for (let i = 1; i <= count; i++) sum += 1 / Math.pow(i, THETA);
  return sum;
}

/** A fixed pseudo-random permutation-like spread of ranks (FNV over four bytes). */
function scatter(rank: number, count: number): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < 4; i++) {
    hash = Math.imul(hash ^ ((rank >>> (8 * i)) & 0xff), 0x01000193) >>> 0;
  }
  return hash % count;
}
