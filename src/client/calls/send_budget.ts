// Limits what a client sends to a partition that responds with BUSY. Backoff alone does not: an application that offers ten
// times the capacity would still send all its first attempts, and each several times again. After a BUSY every attempt
// needs a token, and tokens come from successes, so the client sends little more than the partition completes. An
// operation without a token waits in the client, and fails with BUSY if its deadline passes first.

import type { PartitionId } from "../../base/ids.ts";

/** The limit ends so long after the last BUSY. */
const LIMITED_MS = 1000;
const FIRST_TOKENS = 16;
const TOKENS_MAX = 256;
/** Above 1, so that the rate grows again when the partition has recovered. */
const TOKENS_PER_SUCCESS = 1.25;
/** Lets attempts through when none succeeds. */
const TOKENS_PER_MS = 20 / 1000;

interface Bucket {
  tokens: number;
  /** Monotonic ms. */
  filledAt: number;
  busyAt: number;
}

/** See the file comment. A table has one for its reads and one for its writes. */
export class SendBudget {
  readonly #buckets = new Map<PartitionId, Bucket>();

  /** Whether an attempt may be sent now; it then has used a token. @param now Monotonic ms. */
  take(partition: PartitionId, now: number): boolean {
    const bucket = this.#buckets.size === 0 ? undefined : this.#buckets.get(partition);
    if (bucket === undefined) return true;
    fill(bucket, TOKENS_PER_MS * Math.max(0, now - bucket.filledAt));
    bucket.filledAt = now;
    if (bucket.tokens < 1) return false;
    bucket.tokens--;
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
    if (bucket !== undefined) fill(bucket, TOKENS_PER_SUCCESS);
  }

  /** An attempt got BUSY. @param now Monotonic ms. */
  refused(partition: PartitionId, now: number): void {
    const bucket = this.#buckets.get(partition);
    if (bucket !== undefined) bucket.busyAt = now;
    else this.#buckets.set(partition, { tokens: FIRST_TOKENS, filledAt: now, busyAt: now });
  }
}

function fill(bucket: Bucket, tokens: number): void {
  bucket.tokens = Math.min(TOKENS_MAX, bucket.tokens + tokens);
}
