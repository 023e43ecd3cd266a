// Sends the batches of a draft, for the gateway and for the shell's row tools. The caller supplies the request, because the shell
// must also work without the permission `read`. docs/internals/redis-large-writes.md, "Drafts".

import { retry } from "../../../base/async.ts";
import { DraftConflict } from "../../evaluator/commands/large_writes/draft_commands.ts";
import { largeWriteId } from "../../evaluator/formats/leases.ts";
import { isTransient } from "../errors.ts";

/** The most attempts of a large write, and of each of its steps. */
export const ATTEMPTS_MAX = 6;
export const RETRY_MS = 100;

export function newWriteId(): bigint {
  return largeWriteId(crypto.getRandomValues(new BigUint64Array(1))[0]!);
}

/** Retries a step that may run twice (D5). A large draft has thousands, so on a busy server it would otherwise keep starting again. */
export function retrying<T>(step: () => Promise<T>): Promise<T> {
  return retry(
    step,
    (error, attempts) =>
      isTransient(error) && attempts < ATTEMPTS_MAX ? attempts * RETRY_MS : undefined,
  );
}

/** Stores one batch at a time, while the caller computes the next one. */
export class DraftSender {
  /** A batch has failed, and may still arrive. */
  hasLateBatch = false;
  /** Settles when the last batch is stored. It rejects with {@link DraftConflict} if the lease has expired (D2). */
  stored: Promise<void> | undefined;

  /**
   * Waits for the previous batch, and starts to store the next one.
   *
   * @param number Counts the batches of one key. Batch 0 creates the lease, so a late copy of it must not exist (D5).
   * @param request Stores the batch and renews the lease. It returns false if the lease has expired.
   */
  async send(number: number, request: () => Promise<boolean>, isIdempotent = true): Promise<void> {
    await this.stored;
    const attempt = async (): Promise<void> => {
      try {
        if (!await request()) throw new DraftConflict();
      } catch (error) {
        this.hasLateBatch = true;
        throw error;
      }
    };
    this.stored = number > 0 && isIdempotent ? retrying(attempt) : attempt();
    // The failure is thrown where the promise is awaited.
    this.stored.catch(() => {});
  }
}
