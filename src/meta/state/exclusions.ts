// What the meta leader remembers about degraded servers besides the stored lists. servers/exclusion.ts changes it.

import type { NodeId } from "../../base/ids.ts";
import type { Degradation } from "../../schema/messages/health_rpc.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import { DegradationDetector } from "./degradation.ts";
import type { MetaSettings } from "./io.ts";

/** The automatic exclusions of one server. All times are monotonic ms. */
export interface ExclusionRecord {
  cause: Degradation["cause"];
  evidence: string;
  /** The evidence is a stalled disk. Its end is unambiguous, so lesser signs of trouble do not delay the readmission. */
  isForStall: boolean;
  /** Exclusions that followed soon after a readmission. Each one doubles the recovery period. */
  relapses: number;
  /** Since when the excluded server has been healthy; Infinity if it is not. */
  healthySince: number;
  /** The start of the current exclusion; -Infinity if there is none, or an operator or an earlier leader began it. */
  excludedAt: number;
  readmittedAt: number;
  /** An operator readmitted the server, which overrides the evidence until then. */
  trustedUntil: number;
}

/** The end of a full or stalled disk is unambiguous, so its server waits only for this share of the recovery period. */
export const BLOCKING_RECOVERY_SHARE = 1 / 10;

/** How long a server must be healthy before it is readmitted. */
export function recoveryMsOf({ degradedRecoveryMs }: MetaSettings, relapses: number): number {
  return degradedRecoveryMs * 2 ** relapses;
}

/** An excluded server that should hand over its primaries. */
export interface HandOverWatch {
  /** When this leader began to move work away from it. */
  readonly since: number;
  /** Its number of primaries in the last round. */
  primaries: number;
  /** Its heartbeats are refused until then, so that its lease expires. */
  fencedUntil: number;
  /** When the primary of each configuration was last asked to let it trail. */
  trailProposedAt?: WeakMap<PartitionConfig, number>;
}

/** See the file comment. */
export interface Exclusions {
  readonly detector: DegradationDetector;
  readonly records: Map<NodeId, ExclusionRecord>;
  readonly handOvers: Map<NodeId, HandOverWatch>;
  /** Servers that are excluded for a full or stalled disk, and when it last was in that state. */
  readonly blocking: Map<NodeId, number>;
  /** For how many consecutive rounds each server has reported a full disk. */
  fullRounds: ReadonlyMap<NodeId, number>;
  nextRoundAt: number;
}

/** The state of a new leader. */
export function newExclusions(): Exclusions {
  return {
    detector: new DegradationDetector(),
    records: new Map(),
    handOvers: new Map(),
    blocking: new Map(),
    fullRounds: new Map(),
    nextRoundAt: -Infinity,
  };
}
