// What goes into meta's state machine and what comes out of it. The core (meta.ts) takes one event
// at a time and pushes effects; it never waits, reads a clock or talks to anybody.
// roles/meta/meta_driver.ts performs the effects on real machines, tests/sim/ under the simulator.
// Invariant: whatever an effect shows to anybody - an answer, a proposal - was confirmed by the
// store before. The rules are in docs/internals/meta.md.

import type { NodeId } from "../../base/ids.ts";
import {
  Balance,
  Beacon,
  ClusterInfo,
  type ConfigProposalMessage,
  ConfigSync,
  ControlMeta,
  CreateTable,
  Drain,
  DropTable,
  ForgetNode,
  type FunctionLevel,
  ListNodes,
  ListTables,
  MoveReplica,
  Propose,
  QueryConfig,
  RecallTable,
  RenameTable,
  SetMaxReplicaCount,
  UpdateConfig,
  UpdateTableEnvs,
} from "../../schema/messages/meta_rpc.ts";
import {
  CreateRole,
  DropRole,
  DropUser,
  Grant,
  GrantRole,
  ImportUsers,
  ListRoles,
  ListUsers,
  PutUser,
  SyncUsers,
} from "../../schema/messages/access_rpc.ts";
import {
  BlackList,
  DddDiagnose,
  Recover,
  ReportStored,
  SplitTable,
} from "../../schema/messages/operator_rpc.ts";
import { ExcludeNode } from "../../schema/messages/health_rpc.ts";
import { ChangeDups, Clusters } from "../../schema/messages/regions_rpc.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import type { CLOCK_EVENTS } from "../../base/cluster_time.ts";

/** What identifies a request to the driver; the core only hands it back. */
export type Token = unknown;

/** The requests that the core answers, by name. The driver registers a handler for each. */
export const META_REQUESTS = {
  queryConfig: QueryConfig,
  beacon: Beacon,
  configSync: ConfigSync,
  updateConfig: UpdateConfig,
  createTable: CreateTable,
  dropTable: DropTable,
  recallTable: RecallTable,
  renameTable: RenameTable,
  listTables: ListTables,
  updateTableEnvs: UpdateTableEnvs,
  setMaxReplicaCount: SetMaxReplicaCount,
  listNodes: ListNodes,
  clusterInfo: ClusterInfo,
  controlMeta: ControlMeta,
  propose: Propose,
  balance: Balance,
  moveReplica: MoveReplica,
  drain: Drain,
  forgetNode: ForgetNode,
  putUser: PutUser,
  dropUser: DropUser,
  listUsers: ListUsers,
  grant: Grant,
  createRole: CreateRole,
  dropRole: DropRole,
  grantRole: GrantRole,
  listRoles: ListRoles,
  syncUsers: SyncUsers,
  importUsers: ImportUsers,
  recover: Recover,
  reportStored: ReportStored,
  blackList: BlackList,
  excludeNode: ExcludeNode,
  dddDiagnose: DddDiagnose,
  splitTable: SplitTable,
  clusters: Clusters,
  changeDups: ChangeDups,
} as const;

/** Name of a request. */
export type MetaRequestName = keyof typeof META_REQUESTS;

/** Body of a request by its name. */
export type MetaBody<Name extends MetaRequestName> = RequestOf<(typeof META_REQUESTS)[Name]>;

/** Response to a request by its name. */
export type MetaAnswer<Name extends MetaRequestName> = ResponseOf<(typeof META_REQUESTS)[Name]>;

/** Sent by an operation of this process with its own requests, never over the network. */
export interface OwnOrder {
  /** With `renameTable`: the variables that the table has from the same moment on. */
  readonly envs?: ReadonlyMap<string, string>;
}

/** One request, decoded. */
export type MetaRequest = {
  [Name in MetaRequestName]: {
    readonly name: Name;
    readonly body: MetaBody<Name>;
    /** Present: the operation asks that has reserved the names; see reserved.ts. */
    readonly own?: OwnOrder;
  };
}[MetaRequestName];

/** One node of the store as read; the same shape as in src/coordination/coordinator.ts. */
export interface StoredValue {
  readonly path: string;
  readonly value: Uint8Array;
  readonly version: number;
}

/** What a replica server says it holds. */
export type Stock = RequestOf<typeof ReportStored>;

/** One change of an atomic group; the same shape as in src/coordination/coordinator.ts. */
export type StoreChange =
  | { readonly op: "delete"; readonly path: string; readonly version: number }
  | { readonly op: "create"; readonly path: string; readonly value: Uint8Array }
  | {
    readonly op: "set";
    readonly path: string;
    readonly value: Uint8Array;
    readonly version: number;
  };

/** The change that gives a node a value. @param version Of the stored node; -1 creates it. */
export function putChange(path: string, value: Uint8Array, version: number): StoreChange {
  return version < 0 ? { op: "create", path, value } : { op: "set", path, value, version };
}

/**
 * How a store effect ended. `refused`: a condition did not hold or the reign is over; nothing
 * changed. `denied`: the store does not take such a change now, for want of room or rights; nothing
 * changed. `unknown`: it may have happened.
 */
export type StoreResult =
  | { readonly kind: "done"; readonly versions: readonly number[] }
  | { readonly kind: "refused" | "denied" | "unknown"; readonly reason: string };

export type MetaEvent =
  /** Time passes. Every 100 ms. */
  | { readonly kind: "tick" }
  /**
   * Until when, on the monotonic clock, this process may act as leader without hearing from the
   * store again. Told before anything else whenever it changed.
   */
  | { readonly kind: "leaderUntil"; readonly mono: number }
  /** What is wrong with the metadata store, if anything; repeated. */
  | { readonly kind: "storeProblem"; readonly problem: StoreProblem | undefined }
  | { readonly kind: "elected"; readonly epoch: number }
  | { readonly kind: "following"; readonly leader: NodeId }
  | { readonly kind: "lost"; readonly reason: string }
  /** Answer to the load effect of the same reign: every node below "/", in any order. */
  | {
    readonly kind: "loaded";
    readonly epoch: number;
    readonly nodes: readonly StoredValue[];
    /** Names the reign, and a store that has no name: never the same twice, also not by one process. */
    readonly newName: string;
  }
  /** Answer to the store effect of the same number. */
  | { readonly kind: "stored"; readonly write: number; readonly result: StoreResult }
  /**
   * Answer to the readBack effect: the nodes in the order of its paths; `nodes` undefined = reading
   * failed.
   */
  | {
    readonly kind: "readBack";
    readonly write: number;
    readonly nodes: readonly (StoredValue | undefined)[] | undefined;
  }
  | { readonly kind: "request"; readonly token: Token; readonly request: MetaRequest }
  /** The live meta servers, including this one, and those that belong to the cluster but are down. */
  | {
    readonly kind: "candidates";
    readonly names: readonly string[];
    readonly dead: readonly string[];
  }
  /** Answer to the askRivals effect: the most servers that another candidate is in touch with. */
  | { readonly kind: "rivals"; readonly servers: number }
  /**
   * It is proven that a process of a server has ended, or serves nothing any more (docs/internals/meta.md, "Proof of process exit").
   * `ranAt`: monotonic ms at which it ran still; `incarnation`: which one it was, 0 = it did not say.
   */
  | {
    readonly kind: "ended";
    readonly node: NodeId;
    readonly incarnation: number;
    readonly ranAt: number;
  }
  /** What the effect of this name asked for. */
  | { readonly kind: "goOn" };

export type MetaEffect =
  /**
   * Read the whole tree; report `loaded`. Repeat by itself while reading fails and the reign lasts.
   */
  | { readonly kind: "load"; readonly epoch: number }
  /** Write all changes or none, in the name of the reign; report `stored`. */
  | {
    readonly kind: "store";
    readonly epoch: number;
    readonly write: number;
    readonly changes: readonly StoreChange[];
  }
  /** Read these nodes; report `readBack`. */
  | { readonly kind: "readBack"; readonly write: number; readonly paths: readonly string[] }
  /** Tell the other candidates with how many servers this one is in touch; 0 = nothing. */
  | { readonly kind: "tellRivals"; readonly servers: number }
  /** Ask what they tell; report `rivals`. */
  | { readonly kind: "askRivals" }
  /** Resign, and stand for election again behind all others. */
  | { readonly kind: "giveWay" }
  /** Report `goOn` soon, after what waits already: not everything fits into one step. */
  | { readonly kind: "goOn" }
  /** One-way, may be lost. */
  | { readonly kind: "send"; readonly to: NodeId; readonly message: ConfigProposalMessage }
  | { readonly kind: "reply"; readonly token: Token; readonly response: unknown }
  | {
    readonly kind: "fail";
    readonly token: Token;
    readonly error: number;
    readonly detail: string;
  }
  /**
   * Another process wrote what only the leader writes, or the store's content is unusable: stop this
   * process.
   */
  | { readonly kind: "abdicate"; readonly reason: string }
  /** For logs and the simulator's coverage counters. */
  | {
    readonly kind: "note";
    readonly event: MetaNote;
    readonly details: Readonly<Record<string, unknown>>;
  };

/** Things worth knowing that happened inside the core. */
export type MetaNote =
  | keyof typeof CLOCK_EVENTS
  | "leading"
  | "stopped"
  | "nodeAlive"
  | "nodeDead"
  | "nodeLeft"
  | "nodeRestarted"
  | "detectorPaused"
  | "staleBeacon"
  | "config"
  | "split"
  | "refusedChange"
  /** A primary hears none of its members, and another one shall lead. */
  | "cutOff"
  | "unknownReplica"
  | "oldStore"
  | "noCandidate"
  | "cureGivenUp"
  | "storeUnknown"
  | "storeRefused"
  | "table"
  | "expiredEarly"
  | "level"
  | "balance"
  | "drain"
  | "users"
  | "foreignServer"
  | "notListed"
  | "oldServer"
  | "leaseTooLong"
  | "nodeUnstable"
  | "blackList"
  | "nodeExcluded"
  | "nodeReadmitted"
  /** An excluded server did not hand over its primaries, so its lease is not renewed. */
  | "nodeFenced"
  /** Another cluster is known, or has other meta servers. */
  | "clusters"
  | "newestStore"
  | "givesWay"
  | "recovery";

/** Intervals, limits and policies. All times in ms. */
export interface MetaSettings {
  /**
   * How long a server may serve after an acknowledged beacon was sent; known here to check
   * `graceMs`.
   */
  readonly leaseMs: number;
  /** A server without a beacon for so long is dead. Longer than `leaseMs`. */
  readonly graceMs: number;
  /** A shorter grace period, which applies while no server can hold a longer lease than this one. @default none */
  readonly shortLeases?: { readonly leaseMs: number; readonly graceMs: number };
  readonly failureCheckMs: number;
  /** Servers send a beacon this often. */
  readonly beaconIntervalMs: number;
  /** A server whose process has provably ended is dead at once, not at the end of the grace period. */
  readonly fastFailover: boolean;
  readonly cureIntervalMs: number;
  /** A lost member is expected back for so long before another server gets its place. */
  readonly replicaAssignDelayMs: number | "auto";
  /** A proposal that brought nothing for so long makes another candidate preferred. */
  readonly proposalGiveUpMs: number;
  /** Members being added at the same time, per receiving server. */
  readonly addSecondaryMax: number;
  /** A server that was restarted so often, each time within `unstableWindowMs` of the last, is unstable; 0 = never. */
  readonly unstableRestarts: number;
  readonly unstableWindowMs: number;
  /** What is done about degraded servers. "replace" never lowers the number of replicas; "report" only shows them. */
  readonly degradedServers: "exclude" | "replace" | "report" | "off";
  /** Delays below this never make a server degraded. */
  readonly degradedLatencyMs: number;
  /** A server is degraded if it was slow for most of this time. */
  readonly degradedWindowMs: number;
  /** How long an excluded server must be healthy before it returns for the first time. */
  readonly degradedRecoveryMs: number;
  /** An idle replica beside a partition that was whole for so long is garbage. */
  readonly garbageDelayMs: number;
  /** Servers that may join, "host:port,host:port"; "" = every server. */
  readonly allowList: string;
  readonly functionLevel: FunctionLevel;
  /** Percent of the known servers that must be alive; fewer freeze the cluster. */
  readonly alivePercentMin: number;
  readonly partitionCountMax: number;
  /** Default life of a dropped table's data, seconds. */
  readonly dropReserveSeconds: number;
  /** For how long irreversible deletions lag after a large forward step of the cluster time. */
  readonly clockStepDelayMs: number;
  /** Bytes of recallable dropped tables that a server with a nearly full disk keeps. */
  readonly retentionBytes: number;
  /** Partition nodes written in one group while a table is made. */
  readonly storeBatch: number;
  /**
   * Partitions looked at in one step; one for which a server was chosen among a hundred counts for 26. The rest follows
   * when everybody else had a turn.
   */
  readonly stepPartitions: number;
}

/** Defaults of {@link MetaSettings}. */
export const META_DEFAULTS: MetaSettings = {
  leaseMs: 5000,
  graceMs: 6000,
  failureCheckMs: 250,
  beaconIntervalMs: 1000,
  fastFailover: true,
  cureIntervalMs: 1000,
  replicaAssignDelayMs: "auto",
  proposalGiveUpMs: 10_000,
  addSecondaryMax: 20,
  unstableRestarts: 5,
  unstableWindowMs: 600_000,
  degradedServers: "exclude",
  degradedLatencyMs: 20,
  degradedWindowMs: 10_000,
  degradedRecoveryMs: 30_000,
  garbageDelayMs: 600_000,
  allowList: "",
  functionLevel: "steady",
  alivePercentMin: 50,
  partitionCountMax: 1024,
  dropReserveSeconds: 604_800,
  clockStepDelayMs: 3_600_000,
  retentionBytes: 16 * 2 ** 30,
  storeBatch: 100,
  stepPartitions: 1000,
};

/** Something about the metadata store that an operator has to fix. */
export interface StoreProblem {
  /** The cause and the next step. */
  readonly text: string;
  /** No change is being stored. */
  readonly isBlocking: boolean;
}
