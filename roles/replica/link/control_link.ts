// How the control part of a replica server (beacons, config sync) and a shard talk: plain messages, so that
// a shard may live in its own thread (shard_thread.ts). The one exception is the leases, which every read checks:
// two numbers each, in memory that both sides see. Rules: docs/internals/replication.md, "Reads" (§8).

import type { WriteObstacle } from "../../../src/schema/messages/write_obstacles.ts";
import type { ReplicaEffect, ReplicaMachine } from "../../../src/replication/io.ts";
import type { NodeEffect, NodeEvent } from "../../../src/replication/node/node_io.ts";
import { type Clock, machineWall, type Now, uptime } from "../../../src/base/clock.ts";
import type { PartitionId, TableId } from "../../../src/base/ids.ts";
import type { TlsMaterial } from "../../../src/rpc/identity/certificates.ts";
import type { AccessState } from "../../../src/schema/access.ts";
import type { ClusterRecord } from "../../../src/schema/dup_records.ts";
import type { DiskSpaceLevel } from "../../../src/schema/messages/health_rpc.ts";
import type { ConfigProposalMessage } from "../../../src/schema/messages/meta_rpc.ts";
import type { PartitionConfig, ReplicaReport, TableInfo } from "../../../src/schema/types.ts";
import type { DataDir } from "../../../storage/replicas/data_dir.ts";

/** From the control part to a shard. */
export type ShardCommand =
  /** Effects of the server's core that the control part passes on. */
  | Extract<NodeEffect, { kind: "contact" | "nodes" | "tables" | "config" | "missing" }>
  /** With the identity of the metadata store. */
  | Extract<NodeEffect, { kind: "outage" }> & { readonly store: string }
  | Extract<NodeEffect, { kind: "proposal" | "closeReplica" | "garbage" | "spareHalf" }>
  /** The identity of the metadata store, which clients compare with that of their routes. */
  | { readonly kind: "store"; readonly store: string }
  /** Answer to `updateConfig`. */
  | {
    readonly kind: "configReply";
    readonly partition: PartitionId;
    readonly attempt: number;
    readonly error: number;
    readonly config: PartitionConfig | undefined;
  }
  /** This cluster and others that tables are shared with. */
  | { readonly kind: "clusters"; readonly clusters: readonly ClusterRecord[] }
  /** The users that meta lets in. */
  | { readonly kind: "access"; readonly access: AccessState }
  /** A data directory may be used from now on. */
  | { readonly kind: "diskAdded"; readonly dir: DataDir }
  /** New connections use these certificates, and those that were revoked end. */
  | { readonly kind: "tls"; readonly material: TlsMaterial }
  /** A child that another shard has cut belongs here. */
  | { readonly kind: "birth"; readonly partition: PartitionId; readonly isNewborn: boolean }
  /** A data directory is not used any more. */
  | { readonly kind: "diskLost"; readonly tag: string }
  /** Asks for a `reports` message with the same number. */
  | { readonly kind: "collect"; readonly request: number };

/** From a shard to the control part. */
export type ShardReport =
  /** Effects of a replica's core that the shard passes on. */
  | Extract<ReplicaEffect, { kind: "updateConfig" }> & {
    readonly partition: PartitionId;
    readonly closed?: ReplicaReport | undefined;
  }
  | Extract<ReplicaEffect, { kind: "requestConfigSync" | "outlived" }>
  /** A child was cut that belongs to another shard. */
  | { readonly kind: "birth"; readonly partition: PartitionId; readonly isNewborn: boolean }
  /** The free space on the disks of this shard's log and replicas. */
  | {
    readonly kind: "diskSpace";
    readonly shard: number;
    readonly space: DiskSpaceLevel;
    readonly fullPaths: readonly string[];
  }
  /** An unusually large message is occupying the network. */
  | { readonly kind: "largeTransfer" }
  /** The partitions of the shard that accept no writes have changed. */
  | { readonly kind: "obstacles"; readonly shard: number; readonly obstacles: WriteObstacle[] }
  /** Something in a data directory failed. */
  | { readonly kind: "diskSuspect"; readonly tag: string }
  /** Another server's message about a meta outage came in on this shard's port. */
  | Extract<NodeEvent, { kind: "outagePoll" | "outageVote" }>
  /** A proposal of meta came in on this shard's port. */
  | { readonly kind: "proposal"; readonly proposal: ConfigProposalMessage }
  | {
    readonly kind: "reports";
    readonly request: number;
    readonly replicas: readonly ReplicaReport[];
    /** Tables of these replicas, as last heard of. */
    readonly tables: readonly TableInfo[];
    /** Whether the shard can hold replicas: false after its log failed. */
    readonly usable: boolean;
  };

/** The newest description of each table. */
export function newestTables(tables: readonly TableInfo[]): TableInfo[] {
  const newest = new Map<TableId, TableInfo>();
  for (const table of tables) {
    const known = newest.get(table.tableId);
    if (known === undefined || table.revision > known.revision) newest.set(table.tableId, table);
  }
  return [...newest.values()];
}

const MONO = 0;
const WALL = 1;
/** The deadlines of the outage lease follow those of the lease from meta. */
const OUTAGE = 2;

/** What decides whether the leases cover a replica. */
type LeaseHolder = Pick<ReplicaMachine, "isUnconfirmed" | "holdsGroupLease">;

/**
 * The lease as every reader of a shard sees it. Both numbers are 8 bytes at their natural alignment, which the
 * machines this runs on read and write as a whole; a reader that sees one of an older beacon only stops earlier.
 */
export class LeaseGate {
  readonly #deadlines: Float64Array;
  readonly #clock: Clock;
  readonly #aheadMs: number;

  /**
   * @param memory 32 bytes or more; shared by the control part (writer) and the shards (readers).
   * @param aheadMs By how much the writer's monotonic clock is ahead of this one, at most (shard_worker.ts).
   */
  constructor(clock: Clock, memory: ArrayBufferLike = new ArrayBuffer(32), aheadMs = 0) {
    this.#clock = clock;
    this.#deadlines = new Float64Array(memory, 0, 4);
    this.#aheadMs = aheadMs;
  }

  /** Sets both deadlines: uptime in ms and Unix ms. */
  set(deadlineMono: number, deadlineWall: number): void {
    this.#deadlines[MONO] = deadlineMono;
    this.#deadlines[WALL] = deadlineWall;
  }

  /** The same for the outage lease (§21). */
  setOutage(deadlineMono: number, deadlineWall: number): void {
    this.#deadlines[OUTAGE + MONO] = deadlineMono;
    this.#deadlines[OUTAGE + WALL] = deadlineWall;
  }

  /** Whether the server holds an outage lease at this moment. */
  get isInOutage(): boolean {
    return this.#holds(OUTAGE, this.#clock.now());
  }

  /** Whether a primary may serve at `now`: under the lease from meta, or under an outage lease and its group lease (§21). */
  covers(replica: LeaseHolder, now: Now = this.#clock.now()): boolean {
    if (replica.isUnconfirmed !== true && this.heldAt(now)) return true;
    return this.#holds(OUTAGE, now) && replica.holdsGroupLease?.(now) === true;
  }

  /** For how long the lease from meta or the outage lease holds, ms; 0 = neither does. */
  get remainingMs(): number {
    const now = this.#clock.now();
    return Math.max(0, this.#leftMs(0, now), this.#leftMs(OUTAGE, now));
  }

  #leftMs(offset: number, now: Now): number {
    const mono = this.#deadlines[offset + MONO]! - this.#aheadMs - uptime(now);
    return Math.min(mono, this.#deadlines[offset + WALL]! - machineWall(now));
  }

  /** Whether the lease holds at this moment. Asked for every request: buffered ones run before timers. */
  get held(): boolean {
    return this.heldAt(this.#clock.now());
  }

  /** The same for a reading of the clock that was taken in this turn of the event loop. */
  heldAt(now: Now): boolean {
    return this.#holds(0, now);
  }

  #holds(offset: number, now: Now): boolean {
    return uptime(now) + this.#aheadMs < this.#deadlines[offset + MONO]! &&
      machineWall(now) < this.#deadlines[offset + WALL]!;
  }
}
