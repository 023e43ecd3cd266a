// Tells the replicas of a shard that time passes: those that heard something in every tick, the others more rarely. With
// 256 idle partitions this is most of what a server does. Invariant: every replica is ticked once in SETTLED_TICKS.

import type { ReplicaEvent } from "../../../src/replication/io.ts";
import { Rounds, type Scheduler } from "../../../src/runtime/scheduler.ts";

const TICK: ReplicaEvent = { kind: "tick" };

/**
 * Replicas without traffic are ticked every so many ticks, members that wait for nothing but their next group check
 * once a second. 256 idle partitions cost three times as much if all are ticked every 200 ms.
 */
const IDLE_TICKS = 2;
const SETTLED_TICKS = 10;
/** So many (2^9) take their turn together, so that what they tell their groups shares packets; more would stall. */
const TOGETHER_BITS = 9;

/** What is ticked. */
interface Replica {
  /** Whether it heard something since the last tick. */
  busy: boolean;
  /** What the core said after the last tick, unless it heard something since. */
  settled: boolean;
  readonly core: { readonly settled?: boolean };
  /** Its open scans. Only this ends those of clients that are gone: each keeps replaced tables on the disk. */
  readonly scans: { expire(now: number): void };
  /** @returns Whether its store has failed, so that it closes. */
  noticeFailure(): boolean;
  deliver(event: ReplicaEvent): void;
  writeLog(): void;
}

/** See the file comment. */
export class ReplicaTicks {
  readonly #replicas: ReadonlyMap<number, Replica>;
  readonly #rounds: Rounds<Replica>;
  readonly #due = new Set<Replica>();
  /**
   * The replicas that also write their private logs, which each does once in {@link SETTLED_TICKS}. With many partitions, a
   * write in every tick would be a system call per mutation. The shared log has these records already.
   */
  readonly #logsDue = new Set<Replica>();
  #ticks = 0;
  /** Of the last tick, monotonic ms. */
  #now = 0;

  constructor(replicas: ReadonlyMap<number, Replica>, scheduler: Scheduler) {
    this.#replicas = replicas;
    this.#rounds = new Rounds(scheduler, (replica) => this.#tickOne(replica));
  }

  /**
   * @param isNews Whether any replica heard something since the last tick.
   * @param now Monotonic ms.
   */
  tick(isNews: boolean, now: number): void {
    this.#ticks++;
    // In between no replica is due, unless they are so many that they take turns.
    const isBetween = this.#ticks % IDLE_TICKS !== 0 && this.#replicas.size <= 1 << TOGETHER_BITS;
    if (isBetween && !isNews) return;
    this.#now = now;
    let i = 0;
    for (const replica of this.#replicas.values()) {
      const phase = this.#ticks + (i++ >> TOGETHER_BITS);
      const rare = replica.settled ? SETTLED_TICKS : IDLE_TICKS;
      if (replica.busy || phase % rare === 0) this.#due.add(replica);
      if (phase % SETTLED_TICKS === 0) this.#logsDue.add(replica);
    }
    this.#rounds.begin(this.#due);
  }

  #tickOne(replica: Replica): void {
    this.#due.delete(replica);
    const isLogDue = this.#logsDue.delete(replica);
    if (replica.noticeFailure()) return;
    replica.busy = false;
    replica.scans.expire(this.#now);
    replica.deliver(TICK);
    if (isLogDue) replica.writeLog();
    replica.settled = replica.core.settled ?? false;
  }
}
