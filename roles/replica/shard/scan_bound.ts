// Keeps the open scans of a shard within their share of the memory budget. A scan that waits for its client holds two
// blocks of rows, and keeps the memtable of its snapshot alive after that has been flushed. When the share is exceeded, the
// scans that have waited longest are closed. Their clients continue behind the last row, with a new snapshot.

import type { MemoryAccount } from "../../../src/base/memory_budget.ts";
import type { ScanContexts } from "../driver/scans.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import type { ShardService, StartService } from "../service.ts";

/** A scan whose client has asked more recently is closed only if the share is overrun. */
const SLOW_MS = 1000;
/** While no scan is open, the replicas are checked once in so many ticks. */
const IDLE_TICKS = 5;

type Scans = Pick<ScanContexts, "heldBytes" | "idleSince" | "giveWay">;

/** See the file comment. */
export class ScanBound implements ShardService {
  readonly #replicas: ReadonlyMap<number, { readonly scans: Scans }>;
  readonly #account: MemoryAccount;
  readonly #now: () => number;
  #ticks = 0;

  /** @param now Monotonic ms. */
  constructor(
    replicas: ReadonlyMap<number, { readonly scans: Scans }>,
    account: MemoryAccount,
    now: () => number,
  ) {
    this.#replicas = replicas;
    this.#account = account;
    this.#now = now;
  }

  tick(): void {
    const account = this.#account;
    if (this.#ticks++ % IDLE_TICKS !== 0 && account.usedBytes === 0) return;
    const open: Scans[] = [];
    account.usedBytes = 0;
    for (const { scans } of this.#replicas.values()) {
      if (scans.idleSince === Infinity) continue;
      open.push(scans);
      account.usedBytes += scans.heldBytes;
    }
    while (account.isExceeded) {
      const oldest = open.reduce((a, b) => b.idleSince < a.idleSince ? b : a);
      if (this.#now() - oldest.idleSince < SLOW_MS && !account.isOverrun) return;
      account.usedBytes -= oldest.heldBytes;
      oldest.giveWay();
      account.usedBytes += oldest.heldBytes;
    }
  }
}

/** Starts the service of a shard. */
export const startScanBound: StartService = ({ replicas, clock }) =>
  new ScanBound(replicas.drivers, threadMemory.accounts.scans, () => clock.now().mono);
