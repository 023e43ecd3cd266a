// The commands that move replicas between the data directories of their server, and that show where they are.
// docs/operate/disks.md, "Disks".

import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import { formatPartition, parsePartition, type PartitionId } from "../../../src/base/ids.ts";
import type { ReplicaReport } from "../../../src/schema/types.ts";
import { shardOf } from "../../../storage/replicas/recover_shard.ts";
import type { RemoteCommands } from "../../server/remote_commands.ts";
import { CopyRate } from "../copies/copy_rate.ts";
import type { ShardHost, ShardService } from "../service.ts";
import { type MoveHost, MovingReplica } from "./moving_replica.ts";

/** Starts the service of a shard. */
export function startDiskMoves(host: ShardHost): ShardService {
  const { clock, settings, paces, shard, shardCount } = host;
  const rate = new CopyRate(clock, settings.replication, paces?.copiesReceived);
  return new DiskMoves(host, rate, (partition) => shardOf(partition, shardCount) === shard);
}

class DiskMoves implements ShardService {
  readonly commands: RemoteCommands = {
    "disk-migrate": {
      args: "PARTITION DISK",
      brief: "Move a replica to another data directory",
      // What is no partition is refused by the first shard.
      run: (words) => this.#isOurs(parsePartition(words[0] ?? "") ?? 0) ? this.#start(words) : "",
    },
    "disk-replicas": {
      brief: "Print each replica's data directory, in machine-readable form",
      run: () => this.#host.replicas.reports().map((report) => this.#lineOf(report)).join("\n"),
    },
  };
  readonly #host: MoveHost;
  readonly #rate: CopyRate;
  readonly #isOurs: (partition: PartitionId) => boolean;
  readonly #running = new Map<PartitionId, { move: MovingReplica; done: Promise<void> }>();
  /** Why the last move of a replica failed. */
  readonly #failures = new Map<PartitionId, string>();

  constructor(host: MoveHost, rate: CopyRate, isOurs: (partition: PartitionId) => boolean) {
    this.#host = host;
    this.#rate = rate;
    this.#isOurs = isOurs;
  }

  /**
   * Takes "1.3 tag". The tag of the disk that the replica is on cancels its move.
   *
   * @throws {StoreError} INVALID_ARGUMENT, OBJECT_NOT_FOUND, INVALID_STATE
   */
  #start(words: readonly string[]): string {
    const partition = parsePartition(words[0] ?? "");
    const tag = words[1] ?? "";
    if (partition === undefined || words.length !== 2) {
      throw new StoreError(
        Err.INVALID_ARGUMENT,
        "Expected a partition and a disk, as in 1.3 data2",
      );
    }
    const name = formatPartition(partition);
    const { stores, drivers } = this.#host.replicas;
    const from = stores.locate(partition);
    if (from === "") {
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no replica of ${name} here`);
    }
    const running = this.#running.get(partition)?.move;
    if (from === tag) {
      running?.cancel();
      return `${name} is on ${tag}`;
    }
    if (running?.tag === tag) return `${name} moves to ${tag}`;
    if (running !== undefined) {
      throw new StoreError(Err.INVALID_STATE, `${name} is still moving to ${running.tag}`);
    }
    const refusal = stores.refusal(partition, tag);
    if (refusal !== undefined) throw new StoreError(Err.INVALID_STATE, refusal);
    if (drivers.get(partition)?.core.status === "primary" && !this.#isOnlyReplica(partition)) {
      throw new StoreError(
        Err.INVALID_STATE,
        `${name} is primary here; move the primary to another server first`,
      );
    }
    const move = new MovingReplica(this.#host, this.#rate, partition, tag);
    const { logger } = this.#host;
    const details = { partition: name, from, to: tag };
    const done = move.run().then((bytes) => {
      logger.info("Replica moved to another disk", { ...details, bytes });
    }, (error) => {
      this.#failures.set(partition, messageOf(error));
      logger.warn("Cannot move a replica to another disk", { ...details, error: String(error) });
    }).finally(() => this.#running.delete(partition));
    this.#failures.delete(partition);
    this.#running.set(partition, { move, done });
    return `${name} moves to ${tag}`;
  }

  /** The primary of a table with one replica cannot hand its role over, so it moves as it is. */
  #isOnlyReplica(partition: PartitionId): boolean {
    const config = this.#host.replicas.drivers.get(partition)?.core.config;
    return config?.maxReplicaCount === 1 && config.secondaries.length === 0;
  }

  #lineOf({ partition, status, disk, bytes, copy }: ReplicaReport): string {
    const { progress } = this.#running.get(partition)?.move ?? {};
    // Shells wait for a move for as long as its replica is shown as a learner.
    const move = progress?.isStalled === false
      ? { status: "learner", role: status, copy: progress.report }
      : { moveFailure: this.#failures.get(partition) };
    return JSON.stringify({
      partition: formatPartition(partition),
      status,
      disk,
      bytes,
      copy,
      isOnly: this.#isOnlyReplica(partition) || undefined,
      isScarce: this.#host.replicas.drivers.get(partition)?.store.isScarce || undefined,
      ...move,
    });
  }

  async close(): Promise<void> {
    for (const { move } of this.#running.values()) move.cancel();
    await Promise.all(this.#running.values().map(({ done }) => done));
  }
}
