// Performs the transfers of a learner, one at a time, and reports their outcome to its core. A cancelled transfer delivers
// nothing more. docs/internals/replication.md, "Learning" (§11).

import { assert } from "../../../src/base/assert.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { FilesError } from "../../../src/base/files.ts";
import { formatPartition, type NodeId, type PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type {
  NoteName,
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
} from "../../../src/replication/io.ts";
import type { Mutation } from "../../../src/schema/mutation.ts";
import { EngineError, type ReplicaEngine } from "../../../storage/engine/engine.ts";
import type { ReplicaStore, StagedGeneration } from "../../../storage/replicas/replica_store.ts";
import type { SnapshotDir } from "../../../storage/replicas/snapshot_dir.ts";
import type { InstalledImage } from "../../../storage/rows/image.ts";
import { CopyProgress } from "./copy_progress.ts";

/** Opens the engine of a new generation, which is empty or consists of received files. A copy calls it at most once. */
export type StageEngine = (from?: SnapshotDir) => Promise<ReplicaEngine>;

/** One copy from the primary. `cancelled` turns true when it is not wanted any more. */
export interface Pull {
  readonly partition: PartitionId;
  readonly from: NodeId;
  readonly signature: number;
  readonly progress: CopyProgress;
  /** Its current `CopyPriority`. */
  readonly priority: () => number;
  /** Whether so much of the fetched log is not applied yet that the next chunk should wait. */
  readonly isBacklogged: () => boolean;
  cancelled: boolean;
}

/** Whether a request of a copy failed for a reason that a retry may overcome. */
export function isInterruption(error: unknown): error is StoreError {
  const codes: number[] = [Err.BUSY, Err.TIMEOUT, Err.CONNECTION_LOST, Err.CONNECT_FAILED];
  return error instanceof StoreError && codes.includes(error.code);
}

/** A learner may have gigabytes of log to fetch, and holds about this much of it in memory. */
const BACKLOG_BYTES_MAX = 16 * 1024 * 1024;

/** What a learner needs of its shard. */
export interface LearningHost {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The core noted something; it is in the log already. */
  noted(event: NoteName): void;
  /** Copies the primary's image into an engine that it stages, and returns what it stands for. */
  pullImage(pull: Pull, stage: StageEngine): Promise<InstalledImage>;
  /** Copies logged mutations first..last of the primary; `onChunk` gets them in order. */
  pullLog(
    pull: Pull & { readonly first: number; readonly last: number },
    onChunk: (mutations: readonly Mutation[], done: boolean) => void,
  ): Promise<void>;
}

/** What it needs of its replica's driver. */
interface Learner {
  readonly core: ReplicaMachine;
  readonly store: Pick<ReplicaStore, "stage">;
  isClosed(): boolean;
  deliver(event: ReplicaEvent<never>): void;
  install(signature: number, staged: StagedGeneration, image: InstalledImage): Promise<void>;
  /** These two return whether the error is of their kind, and so has been handled. */
  closesForIo(error: unknown): boolean;
  waitsForRoom(error: unknown): boolean;
}

/** The transfers of one replica. */
export class Learning {
  readonly progress: CopyProgress;
  readonly #host: LearningHost;
  readonly #replica: Learner;
  #pull: Pull | undefined;

  constructor(host: LearningHost, replica: Learner) {
    this.#host = host;
    this.#replica = replica;
    this.progress = new CopyProgress(
      () => host.clock.now().mono,
      (bytes) => this.#onCopyRestarted(bytes),
    );
  }

  cancel(): void {
    if (this.#pull !== undefined) this.#pull.cancelled = true;
    this.#pull = undefined;
    this.progress.cancel();
  }

  #startPull(from: NodeId, signature: number, phase: "snapshot" | "log"): Pull {
    if (this.#pull !== undefined) this.#pull.cancelled = true;
    const { core, core: { partition } } = this.#replica;
    const { progress } = this;
    const isBacklogged = (): boolean =>
      (core.heldBytes ?? 0) > BACKLOG_BYTES_MAX && core.applied < core.report().maxPrepared;
    const priority = (): number => core.copyPriority();
    progress.attempt(signature, phase);
    return this.#pull = {
      partition,
      from,
      signature,
      progress,
      priority,
      isBacklogged,
      cancelled: false,
    };
  }

  #onCopyRestarted(discardedBytes: number): void {
    this.#host.noted("copyRestarted");
    const details = { partition: formatPartition(this.#replica.core.partition), discardedBytes };
    this.#host.logger.warn("The copy of a replica starts over", details);
  }

  async fetchLog(effect: Extract<ReplicaEffect, { kind: "fetchLog" }>): Promise<void> {
    const { from, signature, first, last } = effect;
    const pull = this.#startPull(from, signature, "log");
    try {
      await this.#host.pullLog(Object.assign(pull, { first, last }), (mutations, done) => {
        if (pull.cancelled) return;
        if (done) pull.progress.succeed();
        this.#replica.deliver({ kind: "logFetched", signature, mutations, done });
      });
    } catch (error) {
      this.#onFetchFailed(pull, error);
    }
  }

  async fetchImage(effect: Extract<ReplicaEffect, { kind: "fetchImage" }>): Promise<void> {
    const pull = this.#startPull(effect.from, effect.signature, "snapshot");
    let staged = undefined as StagedGeneration | undefined;
    const stage: StageEngine = async (from) =>
      (staged = await this.#replica.store.stage(from)).engine;
    try {
      const image = await this.#host.pullImage(pull, stage);
      assert(staged !== undefined, "A snapshot was copied without an engine");
      await staged.engine.flush();
      if (!pull.cancelled && !this.#replica.isClosed()) {
        pull.progress.succeed();
        return await this.#replica.install(pull.signature, staged, image);
      }
      await staged.discard();
    } catch (error) {
      await staged?.discard().catch((cause) => {
        const details = { partition: formatPartition(pull.partition), error: String(cause) };
        this.#host.logger.warn("Cannot discard a new generation", details);
      });
      this.#onFetchFailed(pull, error);
    }
  }

  #onFetchFailed(pull: Pull, error: unknown): void {
    const { cancelled, signature } = pull;
    if (cancelled || this.#replica.closesForIo(error)) return;
    pull.progress.fail();
    const local = !this.#replica.waitsForRoom(error) &&
      (error instanceof EngineError || error instanceof FilesError);
    const reason = error instanceof Error ? error.message : String(error);
    const details = {
      partition: formatPartition(this.#replica.core.partition),
      from: pull.from,
      reason,
    };
    this.#host.logger.info("A transfer from the primary failed", details);
    const interrupted = isInterruption(error) ? { isInterrupted: true } : {};
    this.#replica.deliver({ kind: "fetchFailed", signature, local, reason, ...interrupted });
  }
}
