// What the dashboard shows of a cluster: the answer of /meta/overview, as data.

import type { Degradation } from "../../../../src/schema/messages/health_rpc.ts";
import type { RequestRates, ServerNumbers } from "../../watch/load_history.ts";
import type { ServerBuild } from "../../watch/server_builds.ts";
import type { GatewayView } from "../../watch/gateways.ts";
import type { ServerPoint } from "../../watch/server_history.ts";
import type { RecentChange } from "./recent_changes.ts";
import type { HotspotRow } from "../../watch/watching.ts";
import type { AvailabilityShares } from "../../watch/prober.ts";
import type { PartitionWait } from "../../../../src/schema/messages/meta_rpc.ts";
import type { MetaAnswer } from "../../../../src/meta/state/io.ts";

/** See the file comment. */
export interface Problem {
  readonly level: "critical" | "warning" | "info";
  readonly text: string;
  /** The operation of the admin API that is the next step. */
  readonly action?: {
    readonly label: string;
    readonly operation: string;
    readonly args: Readonly<Record<string, string | number>>;
  };
}

/** Words of /metrics (`pegasus_meta_partitions`), worst last. */
export type Health = "healthy" | "degraded" | "unwritable" | "unreadable";

/** One partition. */
export interface PartitionView {
  /** "1.3". */
  readonly partition: string;
  readonly index: number;
  readonly ballot: number;
  readonly health: Health;
  /** Why it cannot be written, with the next step. */
  readonly writeProblem?: string;
  /** What its repair or move is waiting for. */
  readonly wait?: Omit<PartitionWait, "partition">;
  /** "" = none. */
  readonly primary: string;
  readonly secondaries: readonly string[];
  /** Servers that learn it now. */
  readonly learners: readonly string[];
  /** Requests per second; `null` = not known. */
  readonly readsPerSecond: number | null;
  readonly writesPerSecond: number | null;
}

/** One table. */
export interface TableView {
  readonly id: number;
  readonly name: string;
  readonly maxReplicaCount: number;
  readonly partitions: readonly PartitionView[];
  /** Of all replicas, as of the last checkpoints. */
  readonly bytes: number;
  readonly rates: RequestRates;
  /** Present while it is being split. */
  readonly split?: MetaAnswer<"splitTable">;
}

/** One replica server. */
export interface NodeView {
  readonly node: string;
  readonly alive: boolean;
  /** Everything moves away from it. */
  readonly draining: boolean;
  /** Present while the server is suspected or excluded. */
  readonly degradation?: Degradation | undefined;
  /** By how much its system clock is ahead of the cluster time; null = not reported. */
  readonly clockOffsetMs: number | null;
  /** The cluster has no time, and the offset is from the meta leader's clock. */
  readonly isClockDisputed?: boolean | undefined;
  readonly replicas: number;
  readonly primaries: number;
  readonly learners: number;
  readonly beaconAgeMs: number;
  readonly httpPort: number;
  /** 0 = not told. */
  readonly diskTotalBytes: number;
  readonly diskFreeBytes: number;
  /** Data directories that are not in order, in words. */
  readonly badDisks: readonly string[];
  /** `null` = the server did not tell its numbers. */
  readonly numbers: ServerNumbers | null;
  /** The newest point of its history. */
  readonly latest?: ServerPoint | null;
  readonly build?: ServerBuild | null;
}

/** One meta server. */
export interface MetaView {
  readonly address: string;
  readonly state: "leader" | "standby" | "dead";
  readonly build?: ServerBuild | null;
}

/** The answer of /meta/overview. */
export interface Overview {
  readonly cluster: string;
  readonly leader: string;
  readonly level: string;
  /** What meta says an operator must act on; "" = nothing. */
  readonly warning: string;
  /** Names the servers that use the slower published addon; "" if there are none. */
  readonly storageEngine: string;
  /** Unix milliseconds. */
  readonly at: number;
  readonly problems: readonly Problem[];
  readonly metas: readonly MetaView[];
  readonly nodes: readonly NodeView[];
  /** All, or those that were asked for. */
  readonly tables: readonly TableView[];
  /** Of all tables. */
  readonly totals: {
    readonly tables: number;
    readonly partitions: number;
    /** Partitions that refuse reads or writes. */
    readonly stopped: number;
  };
  readonly changes: readonly RecentChange[];
  /** Oldest first; of the table that was asked for, or of all. */
  readonly history: readonly ({ readonly at: number } & RequestRates)[];
  /** Oldest first; empty unless a server was asked for. */
  readonly serverHistory: readonly ServerPoint[];
  readonly gateways: readonly GatewayView[];
  readonly balance: {
    readonly running: boolean;
    /** Why nothing can move now; "" = it can. */
    readonly waitsFor: string;
    readonly moving: number;
    readonly next: readonly {
      readonly partition: string;
      readonly kind: string;
      readonly from: string;
      readonly to: string;
    }[];
  };
  /** Those in progress; only administrators see them. */
  readonly restores: readonly { readonly target: string; readonly detail: string }[];
  readonly hotspots: readonly HotspotRow[];
  readonly availability: AvailabilityShares;
}
