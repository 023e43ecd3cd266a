// The world "regions": clusters that share a table over links that fail. A seed's name starts with the kind of topology.

import { runRegions } from "./regions.ts";
import { KINDS } from "./regions_plan.ts";
import { reportOf, type SimWorld } from "./seed_report.ts";

const REQUIRED: readonly string[] = [
  // Faults, and what operators do.
  "regions.cut",
  "regions.dark",
  "regions.pause",
  "regions.start",
  "regions.begunAgain",
  "regions.historyLost",
  "regions.forced",
  "regions.switched",
  // Streams: first copies, lost logs, two senders at a time.
  "regions.copied",
  "regions.broken",
  "regions.mended",
  "regions.overtaken",
  // Versions.
  "regions.won",
  "regions.lost",
  "regions.future",
  "regions.forgotten",
  "learn.image",
  // Who writes.
  "regions.handing",
  "regions.tookOver",
  // Three clusters: two that delete a row, and a write that comes late.
  "regions.three.won",
  "regions.three.mended",
  "regions.three.forgotten",
  "regions.three.tookOver",
  "regions.three.lateForTwo",
  // Tables that are split, on either side.
  "regions.halved.split",
  "regions.halved.mended",
  "regions.halved.forgotten",
  "regions.halved.tookOver",
  // Lines that carry too little.
  "regions.late",
  "regions.full",
];

export const world: SimWorld = {
  required: REQUIRED,
  requiredSeeds: 300,
  seedOf: (number) => `${KINDS[number % KINDS.length]}-${number}`,
  async run({ seed }, onTrace) {
    const kind = KINDS.find((name) => seed.startsWith(name)) ?? "follower";
    const { events, rows, coverage, failure } = await runRegions({ seed, kind, onTrace });
    return reportOf(seed, { events, operations: rows, coverage, failure });
  },
};
