// What the seed of a world in which everything runs at once decides: how many clusters there are, who writes the table that they
// share, and which commands operators know. Each world has some of them only, so that none always hides what others do.

import type { Prng } from "../../../src/base/prng.ts";
import { between, logUniform } from "../chance.ts";
import type { LineRates } from "../regions_plan.ts";

/** See the file comment. */
export interface Plan {
  readonly clusters: 1 | 2 | 3;
  /** Both clusters write the shared table. */
  readonly peers: boolean;
  /** So long operators, programs and faults do what they like, ms. */
  readonly busyMs: number;
  /** Names of commands that no operator gives. */
  readonly without: ReadonlySet<string>;
  /**
   * Programs write the shared table alone, and more than this line between the clusters carries: a backlog meets every
   * command. `undefined` = the line carries everything at once.
   */
  readonly line: LineRates | undefined;
  /** Every write goes into the archive. */
  readonly archives: boolean;
  /** Clusters that split the shared table: a split of one side makes the other one compare, which mends what was lost. */
  readonly splitters: readonly number[];
}

/** Commands that may be missing, each in a third of the worlds. */
const SOME: readonly string[] = [
  "swap",
  "dropAndCreate",
  "restoreReplace",
  "split",
  "splitShared",
  "switch",
  "force",
  "pauseShared",
  "archive",
  "vanish",
  "reuse",
];
/** The same for commands that came later. */
const LATER: readonly string[] = ["drain", "load", "limitLives", "rules", "recall"];

/** One archived cluster in which only transactions run, beside the faults. Their bugs show after far fewer seeds in it. */
export const TRANSACTIONS_ONLY: Plan = {
  clusters: 1,
  peers: false,
  busyMs: 15_000,
  without: new Set(),
  line: undefined,
  archives: true,
  splitters: [],
};

/** @param draw Not shared. */
export function drawPlan(draw: Prng): Plan {
  const clusters = draw.chance(0.5) ? 1 : 2;
  const peers = draw.chance(0.3);
  const without = new Set(SOME.filter(() => draw.chance(1 / 3)));
  const isSlow = clusters === 2 && draw.chance(0.4);
  // Programs write some 6 bytes in a ms.
  const line = isSlow
    ? { distanceMs: between(draw, 5, 50), bytesPerMs: logUniform(draw, 1, 8) }
    : undefined;
  const busyMs = isSlow ? 25_000 : clusters === 1 ? 20_000 : 15_000;
  const splitters = isSlow ? draw.pick([[1], [2], [1, 2]]) : [1, 2, 3];
  const hasThird = clusters === 2 && draw.chance(0.3);
  const archives = draw.chance(0.6);
  for (const name of LATER) if (draw.chance(1 / 4)) without.add(name);
  if (!archives) without.add("archive");
  return {
    ...{ clusters: hasThird ? 3 : clusters, peers, busyMs, without, line, splitters, archives },
  };
}
