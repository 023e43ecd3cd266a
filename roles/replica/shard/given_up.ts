// Replicas that a shard gave up while it ran: their disk or log failed, or their rows are damaged. One of them may have
// been the last copy, and its disk may come back. Invariants: what the shared log has of a replica stays, there or in a log
// of its own, until another server leads its partition, or a new replica here is a member of it; meta hears of the replica
// as long. The log of a replica on a failed disk stays a while longer, so that the replica can catch up if the disk returns.
// docs/internals/storage.md, "Abandoned replicas".

import { Semaphore } from "../../../src/base/async.ts";
import { NO_NODE, type NodeId, type PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { PartitionConfig, ReplicaReport, TableInfo } from "../../../src/schema/types.ts";
import type { GivenUp, KeptLog } from "../../../storage/replicas/kept_log.ts";
import type { ReplicaStores } from "../../../storage/replicas/replica_store.ts";

/** Others take over within a moment; after so long the shared log is not held up for the replica any more, ms. */
const WAIT_MS = 10_000;

/** How long the log of a superseded replica waits for its disk, ms. */
const RETURN_MS = 3_600_000;

interface Entry {
  readonly lost: GivenUp;
  readonly isOnFailedDisk: boolean;
  /** Set once other servers have everything that it held. It is not reported from then on. */
  superseded?: { until?: number };
  /** Where its log is; `undefined` = in the shared log. */
  kept: KeptLog | undefined;
  /** When its log is kept elsewhere, monotonic ms; `undefined` = not set yet. */
  dueAt: number | undefined;
}

/** What the replicas that were given up need of their shard. */
export interface GivenUpOptions {
  readonly stores: Pick<ReplicaStores, "keepLogs" | "dropLog">;
  readonly logger: Logger;
}

/** See the file comment. */
export class GivenUpReplicas {
  readonly #options: GivenUpOptions;
  readonly #entries = new Map<PartitionId, Entry>();
  /** The partitions whose replicas had logged nothing when their disk failed. */
  readonly #empty = new Set<PartitionId>();
  /** Logs that are not needed any more, and are still there. */
  readonly #done: KeptLog[] = [];
  /** One look after the other. */
  readonly #keeping = new Semaphore(1);

  constructor(options: GivenUpOptions) {
    this.#options = options;
  }

  /** Takes a replica to which nothing is written any more. */
  add(lost: GivenUp, isOnFailedDisk = false): void {
    const { partition, maxPrepared } = lost.report;
    if (maxPrepared === 0) {
      if (isOnFailedDisk) this.#empty.add(partition);
      return;
    }
    this.#empty.delete(partition);
    const report: ReplicaReport = { ...lost.report, status: "error", bytes: 0, disk: "" };
    this.forget(partition);
    this.#entries.set(partition, {
      lost: { ...lost, report },
      isOnFailedDisk,
      kept: undefined,
      dueAt: undefined,
    });
  }

  /** Takes one that an earlier process gave up. */
  found(kept: KeptLog): void {
    this.#entries.set(kept.report.partition, {
      lost: kept,
      isOnFailedDisk: true,
      kept,
      dueAt: undefined,
    });
  }

  /** Reports of those that may be a last copy. */
  get reports(): ReplicaReport[] {
    return this.#needed.map(({ lost }) => lost.report);
  }

  /** Their tables. */
  get tables(): TableInfo[] {
    return this.#needed.map(({ lost }) => lost.table);
  }

  get #needed(): Entry[] {
    return [...this.#entries.values()].filter(({ superseded }) => superseded === undefined);
  }

  /** What a replica held, and its log unless that is still in the shared log. */
  find(partition: PartitionId): Pick<Entry, "lost" | "kept"> | undefined {
    return this.#entries.get(partition);
  }

  /** Whether the last replica that was lost with its disk had logged nothing. */
  wasEmpty(partition: PartitionId): boolean {
    return this.#empty.has(partition);
  }

  /**
   * Forgets a replica whose own log is complete again. Its kept log is gone for good when this resolves, because it would
   * make the replica look complete after a later failure.
   *
   * @returns Whether it was still known.
   * @throws {FilesError}
   */
  async reclaim(lost: GivenUp): Promise<boolean> {
    const { partition } = lost.report;
    const entry = this.#entries.get(partition);
    if (entry?.lost !== lost) return false;
    if (entry.kept !== undefined) await this.#options.stores.dropLog(entry.kept);
    return this.#entries.get(partition) === entry && this.#entries.delete(partition);
  }

  /** Whether its log is kept elsewhere. */
  isKept(partition: PartitionId): boolean {
    return this.#entries.get(partition)?.kept !== undefined;
  }

  /** Highest sequence of a generation for which the shared log is not needed; `undefined` = not known here. */
  covered(partition: PartitionId, generation: number): number | undefined {
    const entry = this.#entries.get(partition);
    if (entry === undefined || entry.lost.generation !== generation) return undefined;
    return entry.kept === undefined ? entry.lost.sequence : Infinity;
  }

  /**
   * Takes meta's word on a partition. That this server is no member is not enough: the last one leaves as well.
   *
   * @param isOpen A new replica is open here.
   */
  heard(config: PartitionConfig, self: NodeId, isOpen: boolean): void {
    const entry = this.#entries.get(config.partition);
    if (entry === undefined) return;
    const members = [config.primary, ...config.secondaries].filter((node) => node !== NO_NODE);
    const isLed = config.primary !== NO_NODE;
    if (isLed && (isOpen || !members.includes(self))) {
      if (isOpen || !entry.isOnFailedDisk) return this.forget(config.partition);
      return void (entry.superseded ??= {});
    }
    if (members.every((node) => node === self)) entry.dueAt = -Infinity;
  }

  /** What the replica had is not needed any more. */
  forget(partition: PartitionId): void {
    const { kept } = this.#entries.get(partition) ?? {};
    this.#entries.delete(partition);
    if (kept !== undefined) this.#done.push(kept);
  }

  /**
   * Keeps logs for which it is time, and removes those that are not needed. One that cannot be kept is tried again with
   * the next call.
   *
   * @param now Monotonic ms; Infinity = the shared log is about to be closed in order, and it is time for all.
   * @returns Whether the next start can do without the shared log.
   */
  keep(now: number): Promise<boolean> {
    return this.#keeping.run(async () => {
      for (const [partition, { superseded }] of this.#entries) {
        if (superseded === undefined || now === Infinity) continue;
        if (now >= (superseded.until ??= now + RETURN_MS)) this.forget(partition);
      }
      while (this.#done.length > 0) await this.#drop(this.#done.pop()!);
      return await this.#keep(now);
    });
  }

  async #drop(log: KeptLog): Promise<void> {
    try {
      await this.#options.stores.dropLog(log);
    } catch (error) {
      // It has all it claims to have, whichever start finds it.
      this.#warn("Cannot remove the log of an abandoned replica", error);
    }
  }

  async #keep(now: number): Promise<boolean> {
    const { stores, logger } = this.#options;
    const waiting = [...this.#entries.values()].filter(({ kept }) => kept === undefined);
    for (const entry of waiting) entry.dueAt ??= now + WAIT_MS;
    const due = waiting.filter(({ dueAt }) => dueAt! <= now);
    if (due.length === 0) return waiting.length === 0;
    try {
      const { kept, bytes } = await stores.keepLogs(due.map(({ lost }) => lost));
      for (const [i, entry] of due.entries()) {
        entry.kept = kept[i]!;
        // Others may have taken over meanwhile.
        if (this.#entries.get(entry.lost.report.partition) !== entry) this.#done.push(kept[i]!);
      }
      logger.warn("Kept the logs of abandoned replicas", { replicas: due.length, bytes });
      return due.length === waiting.length;
    } catch (error) {
      this.#warn("Cannot keep the logs of abandoned replicas", error);
      // A superseded replica is not worth holding up the shared log.
      for (const [partition, { superseded, kept }] of this.#entries) {
        if (superseded !== undefined && kept === undefined) this.forget(partition);
      }
      return this.#entries.values().every(({ kept }) => kept !== undefined);
    }
  }

  #warn(message: string, error: unknown): void {
    this.#options.logger.warn(message, { error: String(error) });
  }
}
