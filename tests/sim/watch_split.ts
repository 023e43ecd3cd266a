// What the judge asks of partitions that became two, beyond what it asks of all (docs/internals/replication.md, §18): rows of the other
// half stay until every partition has been whole for a while (S19), a follower calls its rows fresh only when it knows which
// are its own (S20), and a child is stored when each member holds it (S21).

import { formatPartition, type PartitionId, tableOf } from "../../src/base/ids.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import { type Env, Violation } from "./env.ts";
import { membersOf } from "./watch_config.ts";
import type { Machine } from "./machine.ts";
import type { WatchedReplica } from "./watched.ts";

/** Clocks of servers go up to 0.1 % wrong. */
const CLOCKS = 0.99;

/** Since when a partition has had all its members, and the longest time before that; virtual ms. */
interface Wholeness {
  readonly count: number;
  since: number;
  longest: number;
}

/** See the file comment. */
export class SplitWatch {
  readonly #whole = new Map<PartitionId, Wholeness>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Meta's store holds a new configuration. */
  configStored(config: PartitionConfig): void {
    const { partition, count, maxReplicaCount } = config;
    const now = this.#now();
    let known = this.#whole.get(partition);
    // What was before a split says nothing of what was divided by it.
    if (known?.count !== count) known = { count, since: Infinity, longest: 0 };
    this.#whole.set(partition, known);
    const isWhole = membersOf(config).length >= maxReplicaCount;
    if (isWhole) known.since = Math.min(known.since, now);
    else {
      known.longest = Math.max(known.longest, now - known.since);
      known.since = Infinity;
    }
  }

  /** S21: meta was asked for a child that this member of it would not find after power loss. */
  childStored(child: PartitionId, { id, disk }: Machine): void {
    if (disk.holdsChild(child)) return;
    const details = { node: id, child: formatPartition(child) };
    throw new Violation("S21", "A child was stored before each member held it", details);
  }

  /** S19: meta says that replicas may remove what they have of other partitions. */
  halvesSpared(partitions: readonly PartitionId[], { swarm, coverage }: Env): void {
    if (partitions.length === 0) return;
    coverage.hit("split.spareHalf");
    const now = this.#now();
    for (const [partition, { since, longest }] of this.#whole) {
      if (tableOf(partition) !== tableOf(partitions[0]!)) continue;
      const wholeMs = Math.max(longest, now - since);
      if (wholeMs >= CLOCKS * swarm.meta.garbageDelayMs) continue;
      const details = { partition: formatPartition(partition), wholeMs };
      throw new Violation("S19", "Rows go that may be the last copy of a partition", details);
    }
  }

  /** S20: a follower has heard that its rows are fresh. @param count The own count of its ballot; 0 = never split */
  freshHeard({ core, server, partition }: WatchedReplica, count: number): void {
    if (count === 0 || core.count === count) return;
    throw new Violation("S20", "A follower calls rows of another partition fresh", {
      node: server.id,
      partition: formatPartition(partition),
      ballot: core.ballot,
      count: core.count,
      expected: count,
    });
  }
}
