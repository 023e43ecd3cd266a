// A shard's part in taking back a failed data directory. The shard first reviews its replicas there, and reopens the intact
// ones once the server has recorded that the directory is in use again. docs/internals/storage.md, "Abandoned replicas".

import type { Files } from "../../../src/base/files.ts";
import { formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { GivenUp } from "../../../storage/replicas/kept_log.ts";
import { moveReplicaAside, replicaPath } from "../../../storage/replicas/replica_dir.ts";
import type { ReplicaPlaces } from "../../../storage/replicas/replica_places.ts";
import { type Finding, reviewDir } from "../../../storage/replicas/returned_dir.ts";
import type { ShardReplicas } from "./shard_replicas.ts";

/** The dependencies of {@link ReturningDisks}. */
export interface ReturningDisksOptions {
  readonly files: Files;
  readonly logger: Logger;
  readonly places: Pick<ReplicaPlaces, "paths" | "locate" | "put">;
  readonly replicas: Pick<ShardReplicas, "givenUp" | "holds" | "addClosed">;
  /** The directory of the shard's shared log. */
  readonly sharedLog: string;
  readonly isLogWorking: () => boolean;
  readonly isOwn: (partition: PartitionId) => boolean;
  readonly nowSeconds: () => number;
}

/** Reviews returned directories, and reopens their replicas. */
export class ReturningDisks {
  readonly #options: ReturningDisksOptions;
  readonly #requests: { readonly path: string; readonly result: PromiseWithResolvers<void> }[] = [];
  /** The replicas that have passed a review, by directory. */
  readonly #intact = new Map<string, Set<GivenUp>>();

  constructor(options: ReturningDisksOptions) {
    this.#options = options;
  }

  /** Resolves when the next {@link run} has reviewed the directory. @throws {Error} If it cannot be used yet. */
  review(path: string): Promise<void> {
    const result = Promise.withResolvers<void>();
    this.#requests.push({ path, result });
    return result.promise;
  }

  /** Does the pending work. The shared log must not be collected meanwhile. @throws {FilesError} */
  async run(): Promise<void> {
    for (const { path, result } of this.#requests.splice(0)) {
      await this.#review(path).then(result.resolve, result.reject);
    }
    for (const [path, intact] of this.#intact) {
      for (const lost of intact) {
        if (!this.#options.places.paths.includes(path)) break;
        await this.#reopen(path, lost);
        intact.delete(lost);
      }
      if (intact.size === 0) this.#intact.delete(path);
    }
  }

  /** Fails the reviews that have not begun. */
  close(): void {
    for (const { result } of this.#requests.splice(0)) {
      result.reject(new Error("The server is stopping"));
    }
  }

  async #review(dataDir: string): Promise<void> {
    const { files, logger, places, replicas, sharedLog, isOwn } = this.#options;
    if (!this.#options.isLogWorking()) throw new Error("The shared log has failed");
    const found = new Map<PartitionId, GivenUp>();
    const findingOf = (partition: PartitionId): Finding => {
      if (!isOwn(partition)) return "foreign";
      const entry = replicas.givenUp.find(partition);
      if (places.locate(partition) !== undefined) return "obsolete";
      if (replicas.holds(partition)) {
        throw new Error(`Replica ${formatPartition(partition)} is still being closed`);
      }
      if (entry === undefined) return replicas.givenUp.wasEmpty(partition) ? "obsolete" : "unknown";
      const { lost, lost: { generation, sequence }, kept } = entry;
      found.set(partition, lost);
      return { partition, generation, sequence, kept };
    };
    const intact = await reviewDir({
      files,
      dataDir,
      sharedLog,
      findingOf,
      timestamp: this.#options.nowSeconds(),
      onQuarantined: (partition, reason) =>
        logger.error("Replica quarantined", {
          partition: formatPartition(partition),
          dataDir,
          reason,
        }),
    });
    this.#intact.set(dataDir, new Set(intact.map((partition) => found.get(partition)!)));
  }

  async #reopen(dataDir: string, lost: GivenUp): Promise<void> {
    const { files, logger, places, replicas, nowSeconds } = this.#options;
    const { partition } = lost.report;
    // An operator may have added an empty disk under the same path since the review.
    if (!files.exists(replicaPath(dataDir, partition))) return;
    const isFree = (): boolean =>
      !replicas.holds(partition) && places.locate(partition) === undefined;
    if (!isFree() || !await replicas.givenUp.reclaim(lost) || !isFree()) {
      await moveReplicaAside(files, dataDir, partition, { reason: "gar", timestamp: nowSeconds() });
      return;
    }
    places.put(partition, dataDir);
    replicas.addClosed({ ...lost, report: { ...lost.report, status: "inactive" } }, true);
    logger.info("Replica is back with its disk", { partition: formatPartition(partition) });
  }
}
