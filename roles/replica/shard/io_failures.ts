// The recent I/O errors of a shard: when to try its disk again, and which replicas fail although the disk works.
// All times are monotonic ms. docs/internals/storage.md, "I/O errors".

import { backoffMs } from "../../../src/base/clock.ts";
import type { PartitionId } from "../../../src/base/ids.ts";

/** The delay doubles with each relapse, so that an unreliable disk does not keep rejoining its replica groups. */
const RETRY_MIN_MS = 500;
const RETRY_MAX_MS = 16_000;
/** The delay returns to its minimum after this long without an error. */
const RELAPSE_MS = 60_000;
/** A replica keeps failing if it has had this many errors of its own within the window. */
const ERRORS_MAX = 3;
const WINDOW_MS = 600_000;
/** Longer than RELAPSE_MS and RETRY_MAX_MS together, so that a reopening interrupts reads only briefly. */
const READ_ONLY_MS = 80_000;

/** Paces the recovery from I/O errors. */
export class IoFailures {
  readonly #errors = new Map<PartitionId, readonly number[]>();
  readonly #unpardoned = new Set<PartitionId>();
  #relapses = 0;
  #retryAt = -Infinity;

  /** A log or replica that was in service has failed. Errors before the next attempt count as one. */
  delayRetry(now: number): void {
    if (now < this.#retryAt) return;
    this.#relapses = now - this.#retryAt < RELAPSE_MS ? this.#relapses + 1 : 0;
    this.#retryAt = now + backoffMs(this.#relapses, RETRY_MIN_MS, RETRY_MAX_MS);
  }

  mayRetry(now: number): boolean {
    return now >= this.#retryAt;
  }

  /** Records an error in the replica's own files. */
  blame(partition: PartitionId, now: number): void {
    this.#errors.set(partition, [...this.#errors.get(partition) ?? [], now].slice(-ERRORS_MAX));
    this.#unpardoned.add(partition);
  }

  /** The replica's last error was that of its whole disk, and says nothing about its own files. */
  pardon(partition: PartitionId): void {
    const errors = this.#errors.get(partition);
    if (errors === undefined || !this.#unpardoned.delete(partition)) return;
    this.#errors.set(partition, errors.slice(0, -1));
  }

  keepsFailing(partition: PartitionId, now: number): boolean {
    return now - (this.#errors.get(partition)?.at(-ERRORS_MAX) ?? -Infinity) < WINDOW_MS;
  }

  /** Whether a last member with a failed engine should serve reads for now, instead of being reopened. */
  defersReopening(partition: PartitionId, now: number): boolean {
    return this.keepsFailing(partition, now) &&
      now - this.#errors.get(partition)!.at(-1)! < READ_ONLY_MS;
  }

  /** The replica's files are no longer used. */
  forget(partition: PartitionId): void {
    this.#errors.delete(partition);
    this.#unpardoned.delete(partition);
  }
}
