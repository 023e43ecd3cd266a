// Transactions that only save time, because their commands can also run without them. Invariant: one that certainly had no effect
// causes no error. docs/internals/redis-gateway.md, "Writes".

import { StoreError } from "../../../base/errors.ts";
import { ListingsNeeded } from "../../evaluator/commands/scripts/listings.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";
import { Refusal } from "../../evaluator/values/reply.ts";
import type { GroupReplies } from "./group_commit.ts";

/** After a failure, no transaction is tried for a multiple of the time that it has wasted. */
const PAUSE_FACTOR_MIN = 2;
const PAUSE_FACTOR_MAX = 64;
const PAUSE_MS_MAX = 10_000;
/** A failure doubles the factor, and a success multiplies it by this. */
const RECOVERY = 0.8;

/** The optional transactions of one kind, which pause together after a failure. */
export class OptionalCommits {
  #pauseFactor = PAUSE_FACTOR_MIN;
  /** Monotonic ms. */
  #pausedUntil = -Infinity;

  get isPaused(): boolean {
    return performance.now() < this.#pausedUntil;
  }

  /** @returns `undefined` if nothing was done. @throws What `attempt` throws, if it may have had an effect */
  async run(attempt: () => Promise<GroupReplies>): Promise<GroupReplies> {
    if (this.isPaused) return undefined;
    const startedAt = performance.now();
    try {
      const replies = await attempt();
      this.#pauseFactor = Math.max(PAUSE_FACTOR_MIN, this.#pauseFactor * RECOVERY);
      return replies;
    } catch (error) {
      // Concurrent failures usually have one cause, and count once.
      if (!this.isPaused) this.#pause(performance.now() - startedAt);
      if (hadNoEffect(error)) return undefined;
      throw error;
    }
  }

  #pause(wastedMs: number): void {
    this.#pausedUntil = performance.now() + Math.min(PAUSE_MS_MAX, this.#pauseFactor * wastedMs);
    this.#pauseFactor = Math.min(PAUSE_FACTOR_MAX, 2 * this.#pauseFactor);
  }
}

function hadNoEffect(error: unknown): boolean {
  if (error instanceof StoreError) return error.outcome === "not done";
  return error instanceof Refusal || error instanceof ListingsNeeded || error instanceof KeyBusy;
}
