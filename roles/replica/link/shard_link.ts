// What the control part of a replica server knows of a shard, whether it runs in this thread (shard.ts) or in one
// of its own (shard_thread.ts), and what is said between two threads. Everything that crosses is plain data.
// Invariant: the steps of a start are taken in order, one shard after the other where they touch what shards
// share: `recover` reads logs that another shard's `recover` repairs. Page: docs/ARCHITECTURE.md, "Shards".

import type { NodeId, TableId } from "../../../src/base/ids.ts";
import type { Settings } from "../../../src/config/settings.ts";
import type { LogDetails, LogLevel } from "../../../src/observe/logger.ts";
import type { FamilyDump } from "../../../src/observe/metric.ts";
import type { ReplicaSettings } from "../../../src/replication/io.ts";
import type { StoragePlan } from "../../../storage/replicas/data_dir.ts";
import type { SecurityOptions } from "../../../src/rpc/identity/security.ts";
import type { AuditEntry } from "../../server/audit.ts";
import type { ShardCommand, ShardReport } from "./control_link.ts";
import type { ServerPaces } from "./shared_memory.ts";
import type { ReplicaReport } from "../../../src/schema/types.ts";

/** Which requests are kept with what they waited for. */
export type TraceSettings = Settings["traces"];

/** What a shard is started with. */
export interface ShardPlan {
  /** This shard's number and how many there are: it holds the partitions p with p mod count = shard. */
  readonly shard: number;
  readonly shardCount: number;
  /** Data directories and logs. */
  readonly storage: StoragePlan;
  /** Of the whole server, under the names that they were loaded with (src/config/replica_settings.ts). */
  readonly settings: Settings;
  /** @default the shard shares its rate limits with no other */
  readonly paces?: ServerPaces;
  /** "host:port" to listen on; port 0 takes a free one. */
  readonly listen: string;
  readonly security: SecurityOptions;
  readonly dialMap: ReadonlyMap<string, string>;
  readonly httpPort: number;
  readonly version: string;
  /** Unix ms. */
  readonly startedAt: number;
}

/** Performs a maintenance command on the whole server. @throws {StoreError} INVALID_ARGUMENT */
export type RunRemote = (command: string, args: readonly string[]) => Promise<string>;

/** One shard, as the control part sees it. The first three steps come once and in this order. */
export interface ShardLink {
  /** Reads the logs, one shard at a time. @throws {FilesError | LayoutError} */
  recover(): Promise<void>;
  /** Opens the engines of what is stored. @returns How many replicas it has. */
  open(): Promise<number>;
  /**
   * Serves from now on. Not before every shard has recovered: from then on logs are given back.
   *
   * @param node Name of the server; "" = it follows from the address that is bound now.
   * @returns Bound "host:port".
   */
  listen(node: NodeId): Promise<string>;
  /** Serves Redis clients, once it listens. @returns The port for cluster clients; 0 = it serves none */
  openFront(): Promise<number>;
  command(command: ShardCommand): void;
  /** Prepares its replicas in a failed data directory for the command `diskAdded`. @throws {Error} If it cannot yet. */
  reviewDisk(path: string): Promise<void>;
  view(): Promise<ShardView>;
  metrics(): Promise<readonly FamilyDump[]>;
  /** Its part of a maintenance command. @throws {StoreError} INVALID_ARGUMENT */
  remote: RunRemote;
  /** New settings of a running server. */
  configure(replication: ReplicaSettings, traces: TraceSettings): void;
  /** Refuses new work, answers what runs; the listener is closed when it resolves. */
  stopServing(): Promise<void>;
  /** Closes everything; resolves when the last engine is closed. Legal after any step. */
  close(): Promise<void>;
}

/** What a shard in a thread of its own asks and tells the control part. */
export interface ControlProgram {
  /** Monotonic ms of the control part. */
  clock(): Promise<number>;
  log(level: LogLevel, message: string, details: LogDetails | undefined): void;
  report(report: ShardReport): void;
  audit(entry: AuditEntry): void;
  /** A maintenance command came in on the shard's port. */
  remote: RunRemote;
}

/** What a shard shows of itself on request; plain data, because a shard may be another thread. */
export interface ShardView {
  readonly replicas: readonly ReplicaReport[];
  /** Names of the tables by number, as far as they are known. */
  readonly tableNames: ReadonlyMap<TableId, string>;
  readonly waitingRecords: number;
  readonly waitingThrottled: number;
  readonly abnormalReads: number;
  readonly sharedLog: { readonly bytes: number; readonly poisoned: boolean };
  readonly disksFull: number;
}
