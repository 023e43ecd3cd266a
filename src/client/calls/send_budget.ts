// Limits what a client sends to a partition that responds with BUSY. Backoff alone does not: an application that offers ten
// times the capacity would still send all its first attempts, and each several times again. After a BUSY every attempt
// needs a token, and tokens come from successes, so the client sends little more than the partition completes. An
// operation without a token waits in the client, and fails with BUSY if its deadline passes first.

import type { PartitionId } from "../../base/ids.ts";
import { TokenBucket } from "../../base/token_bucket.ts";

/** The limit ends so long after the last BUSY. */
const LIMITED_MS = 1000;
const FIRST_TOKENS = 16;
const TOKENS_MAX = 256;
/** Above 1, so that the rate grows again when the partition has recovered. */
const TOKENS_PER_SUCCESS = 1.25;
/** Lets attempts through when none succeeds. */
const TOKENS_PER_SECOND = 20;

class Bucket extends TokenBucket {
  /** When the last BUSY came, in monotonic ms. */
  busyAt: number;

  constructor(now: number) {
    super({ perSecond: TOKENS_PER_SECOND, capacity: TOKENS_MAX, tokens: FIRST_TOKENS }, now);
    this.busyAt = now;
  }
}

/** See the file comment. A table has one for its reads and one for its writes. */
export class SendBudget {
  readonly #buckets = new Map<PartitionId, Bucket>();

  /** Whether an attempt may be sent now; it then has used a token. @param now Monotonic ms. */
  take(partition: PartitionId, now: number): boolean {
    const bucket = this.#buckets.size === 0 ? undefined : this.#buckets.get(partition);
    if (bucket === undefined) return true;
    if (bucket.refill(now) < 1) return false;
    bucket.take(1);
    // While tokens are short the application still offers too much, although the server no longer sees it.
    if (now - bucket.busyAt > LIMITED_MS && bucket.tokens >= FIRST_TOKENS) {
      this.#buckets.delete(partition);
    }
    return true;
  }

  isLimited(partition: PartitionId): boolean {
    return this.#buckets.has(partition);
  }

  succeeded(partition: PartitionId): void {
    const bucket = this.#buckets.size === 0 ? undefined : this.#buckets.get(partition);
    bucket?.add(TOKENS_PER_SUCCESS);
  }

  /** An attempt got BUSY. @param now Monotonic ms. */
  refused(partition: PartitionId, now: number): void {
    const bucket = this.#buckets.get(partition);
    if (bucket !== undefined) bucket.busyAt = now;
    else this.#buckets.set(partition, new Bucket(now));
  }
}
