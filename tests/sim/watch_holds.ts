// Rule S23: neither checkpoints nor the retention limits remove log that a named subscription holds. A consumer cannot tell
// that from the log that a lost disk takes with it, so the rule is checked at each replica, around every step of its core.

import { type Decree, formatPartition } from "../../src/base/ids.ts";
import type { ReplicaCore } from "../../src/replication/replica.ts";
import { type LogHold, SUBSCRIPTION } from "../../src/schema/log_hold.ts";
import { logPath } from "../../storage/replicas/replica_dir.ts";
import type { ReplicaStore } from "../../storage/replicas/replica_store.ts";
import { Violation } from "./env.ts";
import type { MemoryFiles } from "./memory_files.ts";

/** Watches the log of one open replica. */
export class HoldWatch {
  readonly #store: ReplicaStore;
  readonly #files: MemoryFiles;
  readonly #count: (name: string) => void;
  /** The holds that the log reached back to at the last look. */
  #reached: readonly LogHold[] = [];
  #generation = 0;
  #first: Decree = 0;

  constructor(store: ReplicaStore, files: MemoryFiles, count: (name: string) => void) {
    this.#store = store;
    this.#files = files;
    this.#count = count;
  }

  /** @throws {Violation} */
  look({ holds, committed }: Pick<ReplicaCore, "holds" | "committed">): void {
    if (this.#reached.length === 0 && !holds.some(isSubscription)) return;
    const { partition, generation, firstDecree: first } = this.#store;
    // A snapshot starts a new log, and the replica then fetches the older one from other members.
    if (generation === this.#generation && first > this.#first) {
      for (const { name, id } of this.#reached) {
        const hold = holds.find((one) => one.name === name && one.id === id);
        if (hold === undefined) continue;
        this.#count("feed.logHeld");
        // The last mutation that a consumer has taken proves its position. A learner that has not got that far may have an empty log.
        const isEmpty = committed < hold.from && first > committed;
        if (first <= Math.max(1, hold.from) || isEmpty) continue;
        // A start does not read old segments, so the corruption of one shows only when a consumer reads it.
        if (this.#files.hasFlippedFile(`${logPath(this.#store.path, generation)}/`)) continue;
        const details = { partition: formatPartition(partition), hold, before: this.#first, first };
        throw new Violation("S23", "Log that a subscription holds was removed", details);
      }
    }
    this.#generation = generation;
    this.#first = first;
    // No simulated log comes near the size limit of a subscription.
    this.#reached = holds.filter((hold) => isSubscription(hold) && first <= Math.max(1, hold.from));
  }
}

function isSubscription({ name, bytesMax }: LogHold): boolean {
  return name.startsWith(SUBSCRIPTION) && bytesMax > 0;
}
