// Notices when the metadata store is short of space, rejects changes or does not confirm them. All times are monotonic ms.

import type { StoreSpace } from "../../src/coordination/coordinator.ts";
import type { StoreProblem, StoreResult } from "../../src/meta/state/io.ts";

/** Longer than the interval at which a rejected change is retried. */
const LASTING_MS = 3000;

const FULL = "The metadata store's disk is full";
const FREE_SPACE = "free space in the meta server's data-dir";

/** Follows the writes of the meta core. */
export class StoreWatch {
  #pending = 0;
  #progressAt = 0;
  #rejection = { reason: "", at: -Infinity };

  sent(now: number): void {
    if (this.#pending++ === 0) this.#progressAt = now;
  }

  finished(result: StoreResult, now: number): void {
    this.#pending--;
    this.#progressAt = now;
    if (result.kind === "denied") this.#rejection = { reason: result.reason, at: now };
  }

  problem(space: StoreSpace, now: number): StoreProblem | undefined {
    const blocking = (text: string) => ({ text, isBlocking: true });
    if (space === "none") return blocking(`${FULL}, so nothing can fail over: ${FREE_SPACE}`);
    if (now - this.#rejection.at < LASTING_MS) {
      return blocking(
        `The metadata store rejects changes (${this.#rejection.reason}): check its quota and permissions`,
      );
    }
    if (this.#pending > 0 && now - this.#progressAt >= LASTING_MS) {
      return blocking("The metadata store confirms no changes: check its disk, or ZooKeeper");
    }
    if (space === "enough") return undefined;
    return {
      text: `${FULL}, and changes are using up its reserve: ${FREE_SPACE}`,
      isBlocking: false,
    };
  }
}
