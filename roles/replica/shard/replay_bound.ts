// Bounds the log that a restart has to replay. Checkpoints by time and by number of mutations do not, because a mutation
// may have a megabyte and a shard may have a thousand replicas. When the bytes logged since the last checkpoints exceed
// the bound, the replicas that have logged most take a checkpoint. The same pass measures the mutations and sessions in memory.

import type { Metrics } from "../../../src/observe/metrics.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import { type ShardService, shareOf, type StartService } from "../service.ts";

/** The default bound is this multiple of the memtable share, so that it rarely flushes a memtable early. */
const MEMTABLE_SHARES = 2;
const AUTO_BYTES_MAX = 2 ** 30;
/** The replicas are summed up once in so many ticks. */
const CHECK_TICKS = 5;
/** Number of checkpoints that one check starts at most; each takes several syncs. */
const CHECKPOINTS_MAX = 16;

type Replica = Pick<ReplicaDriver, "replayBytes" | "deliver"> & {
  readonly core: { readonly heldBytes?: number; readonly sessionBytes?: number };
};

/** See the file comment. */
export class ReplayBound implements ShardService {
  readonly #replicas: ReadonlyMap<number, Replica>;
  readonly #bytesMax: number;
  #ticks = 0;

  constructor(replicas: ReadonlyMap<number, Replica>, bytesMax: number) {
    this.#replicas = replicas;
    this.#bytesMax = bytesMax;
  }

  get #bytes(): number {
    let bytes = 0;
    for (const replica of this.#replicas.values()) bytes += replica.replayBytes;
    return bytes;
  }

  #sum(field: keyof Replica["core"]): number {
    let bytes = 0;
    for (const { core } of this.#replicas.values()) bytes += core[field] ?? 0;
    return bytes;
  }

  tick(): void {
    if (++this.#ticks % CHECK_TICKS !== 0) return;
    threadMemory.accounts.mutation_cache.usedBytes = this.#sum("heldBytes");
    threadMemory.accounts.sessions.usedBytes = this.#sum("sessionBytes");
    let excess = this.#bytes - this.#bytesMax;
    if (excess <= 0) return;
    const largestFirst = [...this.#replicas.values()].sort((a, b) => b.replayBytes - a.replayBytes);
    for (const replica of largestFirst.slice(0, CHECKPOINTS_MAX)) {
      if (excess <= 0) return;
      excess -= replica.replayBytes;
      replica.deliver({ kind: "checkpointDue" });
    }
  }

  collect(metrics: Metrics): void {
    metrics.memory.replayBytes.child().set(this.#bytes);
  }
}

/** Starts the service of a shard. */
export const startReplayBound: StartService = (host) => {
  const auto = MEMTABLE_SHARES * threadMemory.accounts.memtables.limitBytes;
  const configured = shareOf(host.settings.logs.replayLogBytesMax, host);
  return new ReplayBound(host.replicas.drivers, configured || Math.min(auto, AUTO_BYTES_MAX));
};
