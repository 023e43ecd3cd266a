// Moves of replicas between the data directories of their server. A member is never closed for it: the move begins
// when the replica has left the group, which an operator asks of its primary, and while it is away the group is
// one short, as after any removal. The copy then learns what it missed. docs/operate/disks.md, "Disks".

import type { Clock } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { formatPartition, parsePartition, type PartitionId } from "../../../src/base/ids.ts";
import { DISK_MOVE_BLOCKED } from "../../../src/base/frozen_texts.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { shardOf } from "../../../storage/replicas/recover_shard.ts";
import type { RemoteCommands } from "../../server/remote_commands.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { ShardHost, ShardService } from "../service.ts";
import type { ShardReplicas } from "./shard_replicas.ts";

/** A replica that has not left its group by then stays where it is, ms. */
const WAIT_MS = 60_000;

/** Starts them, with the command that asks for one. */
export function startDiskMoves({ replicas, clock, shard, shardCount }: ShardHost): ShardService {
  return new DiskMoves(replicas, clock, (partition) => shardOf(partition, shardCount) === shard);
}

/** See the file comment. */
export class DiskMoves implements ShardService {
  readonly commands: RemoteCommands = {
    "disk-migrate": {
      args: "PARTITION DISK",
      brief: "Move a replica to another data directory",
      // What is no partition is refused by the first shard.
      run: (words) => this.#isOurs(parsePartition(words[0] ?? "") ?? 0) ? this.start(words) : "",
    },
  };
  readonly #isOurs: (partition: PartitionId) => boolean;
  readonly #replicas: ShardReplicas;
  readonly #clock: Clock;
  /** Where replicas shall go that are still members, and until when that counts, monotonic ms. */
  readonly #waiting = new Map<PartitionId, { readonly tag: string; readonly until: number }>();

  constructor(
    replicas: ShardReplicas,
    clock: Clock,
    isOurs: (partition: PartitionId) => boolean = () => true,
  ) {
    this.#isOurs = isOurs;
    this.#replicas = replicas;
    this.#clock = clock;
    replicas.intercepts = (driver, message) => this.#takes(driver, message);
  }

  /**
   * Takes "1.3 tag". @returns What happens now, for people; it begins with "waits" if the replica must leave its
   * group first.
   *
   * @throws {StoreError} INVALID_ARGUMENT, OBJECT_NOT_FOUND, INVALID_STATE
   */
  start(words: readonly string[]): string {
    const partition = parsePartition(words[0] ?? "");
    const tag = words[1] ?? "";
    if (partition === undefined || words.length !== 2) {
      throw new StoreError(
        Err.INVALID_ARGUMENT,
        "Expected a partition and a disk, as in 1.3 data2",
      );
    }
    const name = formatPartition(partition);
    const { stores } = this.#replicas;
    const from = stores.locate(partition);
    if (from === "") {
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no replica of ${name} here`);
    }
    if (from === tag) return `${name} is on ${tag}`;
    const refusal = stores.refusal(partition, tag);
    if (refusal !== undefined) throw new StoreError(Err.INVALID_STATE, refusal);
    if (this.#replicas.drivers.get(partition)?.core.status === "primary") {
      throw new StoreError(
        Err.INVALID_STATE,
        `${name} is primary here; move the primary to another server first`,
      );
    }
    if (this.#hasLeft(partition) && this.#replicas.move(partition, tag)) {
      return `${name} moves to ${tag}`;
    }
    this.#waiting.set(partition, { tag, until: this.#clock.now().mono + WAIT_MS });
    return `${DISK_MOVE_BLOCKED} until ${name} has left its group, then moves it to ${tag}`;
  }

  /** Begins the moves of replicas that have heard that they are no members any more. */
  tick(): void {
    if (this.#waiting.size === 0) return;
    const now = this.#clock.now().mono;
    for (const [partition, { tag, until }] of this.#waiting) {
      if (now < until && !(this.#hasLeft(partition) && this.#replicas.move(partition, tag))) {
        continue;
      }
      this.#waiting.delete(partition);
    }
  }

  /** One that waits for meta's word is what it was until it has heard it. */
  #hasLeft(partition: PartitionId): boolean {
    const core = this.#replicas.drivers.get(partition)?.core;
    return core === undefined || (core.status === "inactive" && core.transient !== true);
  }

  /** A primary that takes the replica for a learner has removed it: it moves before it learns. */
  #takes({ partition, core }: ReplicaDriver, { kind, body }: PeerMessage): boolean {
    const wanted = this.#waiting.get(partition);
    if (wanted === undefined || kind !== "groupCheck" || body.role !== "learner") return false;
    // The new ballot may have come before, with a prepare or with the word that the replica is no member; a member of a
    // ballot never hears that it is a learner of it.
    const isNews = body.ballot > core.ballot ||
      (body.ballot === core.ballot && core.status !== "learner");
    if (!isNews || !this.#replicas.move(partition, wanted.tag)) return false;
    this.#waiting.delete(partition);
    return true;
  }
}
