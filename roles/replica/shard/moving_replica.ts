// Moves one replica to another data directory. It stays open, and a member, while rounds of snapshots are copied and verified.
// When little is left, it is closed for a moment to switch. docs/operate/disks.md, "Disks".

import { formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import { CopyPriority } from "../../../src/schema/copy_priority.ts";
import { EngineError } from "../../../storage/engine/engine.ts";
import type { ReplicaCopier } from "../../../storage/replicas/replica_copy.ts";
import type { CopyRate } from "../copies/copy_rate.ts";
import { CopyProgress } from "../driver/copy_progress.ts";
import type { Replica } from "../replica.ts";
import type { ShardHost } from "../service.ts";

/** A cancellation is noticed after at most this much of a pause. */
const POLL_MS = 100;
/** The longest wait for a closed replica to open, or for a flush. */
const WAIT_MS = 10_000;
/** A later round with less than this is not paced, so that few writes arrive during it, and the switch follows. */
const LAST_ROUND_BYTES = 64 * 1024 * 1024;
/** After this many rounds, compaction evidently outruns the rate limit, which then no longer applies. */
const PACED_ROUNDS = 5;
const ROUNDS_MAX = 20;

/** What a move needs of its shard. */
export type MoveHost = Pick<ShardHost, "replicas" | "clock" | "logger" | "lease" | "pause">;

/** One move. */
export class MovingReplica {
  /** The destination. */
  readonly tag: string;
  readonly progress: CopyProgress;
  readonly #host: MoveHost;
  readonly #rate: CopyRate;
  readonly #partition: PartitionId;
  #source: { readonly replica: Replica; readonly engine: Replica["engine"] } | undefined;
  #bytesDone = 0;
  #isCancelled = false;

  constructor(host: MoveHost, rate: CopyRate, partition: PartitionId, tag: string) {
    this.#host = host;
    this.#rate = rate;
    this.#partition = partition;
    this.tag = tag;
    this.progress = new CopyProgress(() => host.clock.now().mono, () => {});
    this.progress.queue();
  }

  /** Makes {@link run} fail soon, unless the switch has begun. */
  cancel(): void {
    this.#isCancelled = true;
  }

  /** @returns The bytes that were copied before the switch. @throws {Error} If the replica has not moved. */
  async run(): Promise<number> {
    const { replicas, logger } = this.#host;
    const partition = this.#partition;
    if (replicas.isClosed(partition)) replicas.open(partition, undefined, { kind: "tick" });
    await this.#wait(WAIT_MS, () => replicas.drivers.has(partition));
    const replica = replicas.drivers.get(partition);
    if (replica === undefined) throw new Error("The replica cannot be opened");
    this.#source = { replica, engine: replica.engine };
    const copier = replicas.stores.copierOf(partition, this.tag);
    try {
      await this.#copyRounds(replica, copier);
      this.#check();
      await replicas.move(copier);
      return this.#bytesDone;
    } catch (error) {
      const isCorrupt = error instanceof EngineError && error.kind === "corruption";
      if (isCorrupt && replica.engine === this.#source.engine) {
        replica.deliver({ kind: "damaged", reason: error.message });
      }
      throw error;
    } finally {
      await copier.cleanUp().catch((error) => {
        const details = { partition: formatPartition(partition), error: String(error) };
        logger.warn("Cannot remove the unused copy of a replica", details);
      });
    }
  }

  async #copyRounds(replica: Replica, copier: ReplicaCopier): Promise<void> {
    const { core, store } = replica;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      await this.#wait(Infinity, () => round === 0 || this.#maySwitch(replica));
      // What is flushed now is neither copied nor replayed during the switch.
      const { applied } = core;
      replica.deliver({ kind: "checkpointDue" });
      await this.#wait(WAIT_MS, () => core.durable >= applied);
      const dir = store.newSnapshotDir?.();
      if (dir === undefined) throw new Error("The replica's files cannot be linked");
      let isLast: boolean;
      try {
        const files = await copier.pending(dir, await dir.freeze(store.engine));
        const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
        isLast = round > 0 && bytes <= LAST_ROUND_BYTES;
        const isPaced = !isLast && round < PACED_ROUNDS;
        this.progress.begin(this.#bytesDone + bytes, this.#bytesDone);
        for (const file of files) await file.copy((chunk) => this.#advance(chunk, isPaced));
      } finally {
        await dir.discard();
      }
      if (isLast && this.#maySwitch(replica)) return;
    }
    throw new Error("The replica changes faster than the destination disk can copy it");
  }

  /** A reopened replica needs the meta leader to rejoin, and a split keeps the child beside its parent. */
  #maySwitch({ core, store }: Replica): boolean {
    return this.#host.lease.held && core.transient !== true && store.table.splitTo === 0;
  }

  async #advance(bytes: number, isPaced: boolean): Promise<void> {
    const refusal = this.#host.replicas.stores.refusal(this.#partition, this.tag);
    if (refusal !== undefined) throw new Error(refusal);
    this.#bytesDone += bytes;
    this.progress.add(bytes);
    await this.#wait(isPaced ? this.#rate.take(bytes, CopyPriority.MOVE) : 0);
  }

  async #wait(msMax: number, isOver = (): boolean => false): Promise<void> {
    this.#check();
    for (let leftMs = msMax; leftMs > 0 && !isOver(); leftMs -= POLL_MS) {
      this.progress.keepAlive();
      await this.#host.pause(Math.min(leftMs, POLL_MS));
      this.#check();
    }
  }

  #check(): void {
    if (this.#isCancelled) throw new Error("The move was cancelled");
    const damage = this.#source?.replica.core.damage;
    if (damage !== undefined) throw new Error(`The replica is corrupt: ${damage}`);
    if (this.#source?.replica.engine !== this.#source?.engine) {
      throw new Error("The replica was closed or replaced during the move");
    }
  }
}
