// A replica as services see it. They can read its state and its rows and propose writes, but they cannot step its core,
// open or close it. docs/ARCHITECTURE.md, "Extension points".

import type { Decree, PartitionId } from "../../src/base/ids.ts";
import type {
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
  WriteRequest,
} from "../../src/replication/io.ts";
import type { SkippedRows } from "../../src/space/empty_spans.ts";
import type { ReplicaEngine } from "../../storage/engine/engine.ts";
import type { ReplicaStore } from "../../storage/replicas/replica_store.ts";
import type { Locks } from "../../storage/rows/locks.ts";
import type { Versions } from "../../storage/rows/versions.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import type { PartitionGuard } from "./driver/partition_guard.ts";
import { StoreError } from "../../src/base/errors.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import type { KeyFormats } from "../../src/schema/redis_formats.ts";

/** The outcome of a write that was committed and applied. */
export interface Written {
  readonly decree: Decree;
  /** Encoded result, if the operation returns one. */
  readonly result: Uint8Array | undefined;
}

/** The exactly-once session in whose name a write is proposed. */
export type WriteSession = Pick<WriteRequest, "session" | "sequence" | "answeredBelow" | "user">;

/** What a service may tell the replication core. */
export type ServiceEvent = Extract<
  ReplicaEvent,
  {
    kind:
      | "hold"
      | "release"
      | "holdLog"
      | "partReady"
      | "ingest"
      | "checkpointDue"
      | "damaged"
      | "readFailed";
  }
>;

/** The token of a cut is who hears of it. */
export type CutToken = (
  answer: Extract<ReplicaEffect, { kind: "held" | "released" }>,
) => void;

/** See the file comment. */
export interface Replica {
  readonly partition: PartitionId;
  /** It is the primary, has finished reconciliation and holds the lease, so it may serve reads and propose writes. */
  readonly isPrimary: boolean;
  /** It is the primary or a secondary, as far as it knows. */
  readonly isMember: boolean;
  readonly closed: boolean;
  /** Replication state. */
  readonly core: Omit<ReplicaMachine, "step">;
  /** The table's settings, permissions and key ownership. */
  readonly guard: PartitionGuard;
  /** The stored formats that Redis keys may adopt. */
  readonly formats: KeyFormats;
  /** The rows; `undefined` while the engine is being replaced or closed. */
  readonly engine: ReplicaEngine | undefined;
  /** Approximate size of the engine, as last measured. */
  readonly bytes: number;
  /** Timestamp of the last applied mutation, in microseconds; 0 = not known. */
  readonly appliedUs: number;
  /** The log and the files. */
  readonly store: Omit<ReplicaStore, "append" | "checkpoint" | "stage" | "takeIn" | "close">;
  /** Row versions of a duplicated table, and transaction locks, as the primary tracks them. */
  readonly versions: Versions | undefined;
  readonly locks: Locks | undefined;
  /** Long runs of expired rows that reads have met. The sweeper takes them out. */
  readonly skipped: SkippedRows[];
  /**
   * Replicates a write of the server's own. It is not throttled or shed. The promise settles at the latest when the replica
   * is closed.
   *
   * @param bytes Approximate size, which bounds queues and mutations.
   * @throws {StoreError} PARENT_PARTITION_MISUSED if a split has moved one of its keys, or any error of a client's write.
   */
  propose(op: WriteOp, bytes: number, session?: WriteSession): Promise<Written>;
  /** Calls a listener, which must not throw, whenever something may have been committed or applied. @returns Its removal. */
  onApplied(listener: () => void): () => void;
  /** Shows each batch to a listener, which must not throw, just before the engine applies it. @returns Its removal. */
  onBatch(listener: (ops: WriteBatch, decree: Decree) => void): () => void;
  deliver(event: ServiceEvent): void;
  /** Closes it and keeps its data. It reopens when its disk works again. */
  finish(reason: string, fate: "ioError"): void;
  /** Measures {@link bytes} again. */
  measure(): void;
  /** Records that the rows which a split gave to the other half have been removed. */
  foreignRowsGone(): Promise<void>;
}

/** Matches the failure of a proposal, which is routine during a failover, a split or a shortage of disk space. */
export function isWriteFailure(error: unknown): boolean {
  return error instanceof StoreError;
}
