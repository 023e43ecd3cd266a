// Finds the partitions of a shard that have accepted no writes for a while, for heartbeats and health checks.

import type { Decree, NodeId, PartitionId } from "../../../src/base/ids.ts";
import type { ReplicaObstacle } from "../../../src/replication/io.ts";
import { OBSTACLE_MS, type WriteObstacle } from "../../../src/schema/messages/write_obstacles.ts";
import type { ShardReplicas } from "./shard_replicas.ts";

const CHECK_MS = 500;

type Replicas = Pick<ShardReplicas, "drivers" | "failed">;

/** Samples the replicas, and reports whenever the lasting obstacles change. */
export class ObstacleWatch {
  readonly #node: NodeId;
  readonly #replicas: Replicas;
  readonly #report: (obstacles: WriteObstacle[]) => void;
  #blocked = new Map<PartitionId, { readonly since: number; readonly committed: Decree }>();
  #checkedAt = -Infinity;
  #reported = "[]";

  constructor(node: NodeId, replicas: Replicas, report: (obstacles: WriteObstacle[]) => void) {
    this.#node = node;
    this.#replicas = replicas;
    this.#report = report;
  }

  /** @param now Monotonic ms. */
  tick(now: number): void {
    if (now - this.#checkedAt < CHECK_MS) return;
    this.#checkedAt = now;
    const groups = new Map<string, WriteObstacle>();
    const add = ({ cause, node }: ReplicaObstacle, partition: PartitionId): void => {
      const key = `${cause} ${node}`;
      if (!groups.has(key)) groups.set(key, { cause, node, partitions: [] });
      groups.get(key)!.partitions.push(partition);
    };
    const before = this.#blocked;
    this.#blocked = new Map();
    for (const { core, partition } of this.#replicas.drivers.values()) {
      const obstacle = core.writeObstacle?.(now);
      if (obstacle === undefined) continue;
      const { committed } = core;
      const last = before.get(partition);
      // A busy partition always waits for some member. A full disk, in contrast, still commits deletes.
      const isNew = last === undefined ||
        (obstacle.cause === "silent" && last.committed !== committed);
      const since = isNew ? now : last.since;
      this.#blocked.set(partition, { since, committed });
      if (now - since >= OBSTACLE_MS) add(obstacle, partition);
    }
    for (const partition of this.#replicas.failed.keys()) {
      add({ cause: "ioError", node: this.#node }, partition);
    }
    const obstacles = [...groups.values()];
    const text = JSON.stringify(obstacles);
    if (text !== this.#reported) this.#report(obstacles);
    this.#reported = text;
  }
}
