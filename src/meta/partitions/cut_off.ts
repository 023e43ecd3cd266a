// A primary hears nothing of a member that meta hears: who of the two is cut off? A machine that fails slowly loses its
// peers first, and as a primary it would take out one living member after the other, and be the only one that may lead
// when it is gone itself. Rules: docs/internals/meta.md, "Isolated primaries".

import type { NodeId } from "../../base/ids.ts";
import { minMembers } from "../../schema/partition_config.ts";
import type { PartitionState } from "../state/cluster_state.ts";
import type { MetaBody } from "../state/io.ts";
import { isExcluded, type Reign } from "../state/meta_state.ts";

/** Starting the probes of a link and finding it down takes up to this many rounds. */
const PROBE_ROUNDS = 8;

/** What becomes of a primary's wish to take a member out. */
export type Verdict =
  | "granted"
  /** Another member shall lead. */
  | "passOn"
  /** It would not let writes resume, and this may last. */
  | "useless"
  /** The last secondary responds again, so writes resume sooner if it stays. */
  | "withdrawn"
  /** Not now: the asker repeats it. */
  | "later";

/** See the file comment. `probeRoundMs` is 0 if servers do not probe each other. */
export function judgeRemoval(
  reign: Reign,
  partition: PartitionState,
  { change, node, from, silent, withdrawn }: MetaBody<"updateConfig">,
  { now, graceMs, probeRoundMs }: {
    readonly now: number;
    readonly graceMs: number;
    readonly probeRoundMs: number;
  },
): Verdict {
  const { detector, complaints } = reign;
  const { primary, secondaries } = partition.config;
  if (change !== "DOWNGRADE_TO_INACTIVE" || from !== primary || node === from) return "granted";
  const others = secondaries.filter((member) => detector.isAlive(member));
  const health = reign.exclusions.detector;
  const report = probeRoundMs > 0 ? health.reportOf(from) : undefined;
  const stopsWrites = report !== undefined && others.length === 1 && others[0] === node &&
    (report.minMembers || minMembers(partition.config.maxReplicaCount)) > 1;
  if (stopsWrites && withdrawn) return "withdrawn";
  const isCut = stopsWrites && silent.includes(node) && health.isLinkDown(from, node);
  // The one that remains is the only possible primary, and needs a new member. An exclusion may have blamed the wrong end.
  if (isCut && !health.reachesPeer(from)) {
    health.watch(from, node);
    return health.reachesPeer(node) ? "passOn" : "useless";
  }
  const hasBadLinks = (server: NodeId): boolean =>
    isExcluded(reign, server) && reign.exclusions.detector.findingOf(server).cause === "network";
  if (hasBadLinks(node)) return "granted";
  // The link between the two may be at fault, and they may not be probing each other yet.
  reign.exclusions.detector.watch(from, node);
  const lost = new Set(silent.filter((member) => detector.isAlive(member)));
  complaints.add(from, lost, now);
  if (!lost.has(node)) return "granted";
  if (hasBadLinks(from)) return "passOn";
  if (others.some((member) => !lost.has(member))) return "granted";
  // Alone against several; or against one that misses fewer servers than the primary does.
  if (others.length > 1) return "passOn";
  if (isCut) return "granted";
  if (stopsWrites && complaints.lonelyMs(partition, now) <= PROBE_ROUNDS * probeRoundMs) {
    return "later";
  }
  const wasCutOff = (server: NodeId) => complaints.isConvicted(server, now, graceMs);
  if (wasCutOff(node) && !wasCutOff(from)) return "granted";
  const [own, its] = [from, node].map((one) => complaints.count(one, now, 2 * graceMs));
  if (own! > its!) return "passOn";
  if (own! < its!) return "granted";
  // Nothing tells which of the two it is. Who falls silent for meta as well shows it within a grace period.
  return complaints.lonelyMs(partition, now) > graceMs ? "granted" : "later";
}
