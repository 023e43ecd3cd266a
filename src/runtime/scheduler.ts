// The cooperative scheduler of a thread. All work that can be deferred shares one time budget per event-loop iteration, so that
// ordinary requests, which do not pass through here, wait for one budget at most. Invariants: tasks of one priority start in
// order, and every priority that has work gets a slice in every iteration. docs/ARCHITECTURE.md, "Long work".

import { realTime } from "../base/real_time.ts";
import { type Clock, systemClock } from "../base/clock.ts";

/** A priority may run this long after its first task of an iteration, in ms, even if the others have spent the budget. */
const SLICE_MS = 1;

/** In the order in which they run. A priority stops `untilMs` after the start of the iteration, or after `count` tasks. */
const PRIORITIES = {
  /** Heartbeats on the meta leader. Reading and answering one takes three times as long as its task. */
  heartbeat: { untilMs: 5, count: 50 },
  /** Requests to the meta leader, and confirmations of its store, which arrive by the thousand. */
  request: { untilMs: 5, count: Infinity },
  /** Reads for blocked Redis clients, which wake up by the thousand. Most of their time is spent after the task. */
  poll: { untilMs: 5, count: 25 },
  /** Timers and control work. */
  maintenance: { untilMs: 2, count: Infinity },
  /** Long asynchronous jobs, which take turns. */
  background: { untilMs: 0, count: 1 },
} as const;

export type Priority = keyof typeof PRIORITIES;

type Task = () => void;

/** The tasks of one priority, and what they have used of this iteration. */
class Queue {
  waiting: Task[] = [];
  /** The index of the next waiting task. */
  head = 0;
  started = 0;
  /** Monotonic ms; valid if a task has started. */
  deadline = 0;

  constructor(readonly untilMs: number, readonly count: number) {}
}

/** See the file comment. */
export class Scheduler {
  /** Runs a task in a later iteration. A timer leaves the thread idle for about 1 ms, in which it serves its sockets. */
  nextIteration: (task: Task) => void = (task) => void realTime.setTimeout(task, 0);
  readonly #now: () => number;
  readonly #queues = Object.fromEntries(
    Object.entries(PRIORITIES).map((
      [name, { untilMs, count }],
    ) => [name, new Queue(untilMs, count)]),
  ) as Readonly<Record<Priority, Queue>>;
  readonly #ordered = Object.values(this.#queues);
  #startedAt = 0;
  #isScheduled = false;
  /** The number of calls on the stack that run tasks. */
  #depth = 0;

  /** @param now Monotonic ms. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Whether a request may start now. If not, the caller passes it to {@link defer}. */
  tryStart(priority: "heartbeat" | "request" | "poll"): boolean {
    const queue = this.#queues[priority];
    this.#resetIfIdle();
    if (queue.waiting.length > 0 || !this.#hasRoom(queue)) return false;
    this.#start(queue);
    // Nothing else would reset the budget.
    this.#schedule();
    return true;
  }

  /** Runs a task in a later iteration. */
  defer(priority: Priority, task: Task): void {
    this.#queues[priority].waiting.push(task);
    this.#schedule();
  }

  /**
   * Calls `step` as maintenance work until it returns false: at once while the budget lasts, and then in later iterations. An
   * exception ends it.
   */
  repeat(step: () => boolean): void {
    this.begin("maintenance");
    this.#depth++;
    try {
      while (step()) {
        if (this.leftMs("maintenance") < 0) {
          return this.defer("maintenance", () => this.repeat(step));
        }
      }
    } finally {
      this.#depth--;
    }
  }

  /** Waits for a background slice in a later iteration. */
  async yield(): Promise<void> {
    await new Promise<void>((resolve) => this.defer("background", resolve));
    this.#queues.background.deadline = this.#now() + SLICE_MS;
  }

  /** Begins work without waiting. It gets what its priority has left of this iteration. */
  begin(priority: Priority): void {
    this.#resetIfIdle();
    this.#start(this.#queues[priority]);
  }

  /** How long work that has begun may continue, in ms. It is negative when the work has to yield. */
  leftMs(priority: Priority): number {
    return this.#queues[priority].deadline - this.#now();
  }

  /** What a background job awaits before its next step; `undefined` while its slice lasts. */
  pause(): Promise<void> | undefined {
    return this.leftMs("background") < 0 ? this.yield() : undefined;
  }

  /** An idle scheduler is not called in every iteration, so work that begins then begins a new budget. */
  #resetIfIdle(): void {
    if (this.#isScheduled || this.#depth > 0) return;
    this.#startedAt = this.#now();
    for (const queue of this.#ordered) queue.started = 0;
  }

  #hasRoom({ started, count, deadline }: Queue): boolean {
    return started === 0 || (started < count && this.#now() < deadline);
  }

  #start(queue: Queue): void {
    if (queue.started++ > 0) return;
    queue.deadline = Math.max(this.#startedAt + queue.untilMs, this.#now() + SLICE_MS);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.nextIteration(this.#iterate);
  }

  readonly #iterate = (): void => {
    this.#isScheduled = false;
    this.#resetIfIdle();
    this.#depth++;
    try {
      for (const queue of this.#ordered) this.#drain(queue);
    } finally {
      this.#depth--;
      const { heartbeat, request, poll } = this.#queues;
      const isWaiting = this.#ordered.some(({ waiting }) => waiting.length > 0);
      if (isWaiting || heartbeat.started + request.started + poll.started > 0) this.#schedule();
    }
  };

  /** Tasks that these tasks defer wait for the next iteration. */
  #drain(queue: Queue): void {
    for (let left = queue.waiting.length - queue.head; left > 0 && this.#hasRoom(queue); left--) {
      const task = queue.waiting[queue.head++]!;
      if (2 * queue.head >= queue.waiting.length) {
        queue.waiting = queue.waiting.slice(queue.head);
        queue.head = 0;
      }
      this.#start(queue);
      task();
    }
  }
}

/** The scheduler of this thread. */
export const threadScheduler: Scheduler = new Scheduler(() => realTime.mono());

const byClock = new WeakMap<Clock, Scheduler>([[systemClock, threadScheduler]]);

/** The scheduler for an injected clock. Each simulated process has its own clock, and so its own scheduler in simulated time. */
export function schedulerOf(clock: Clock): Scheduler {
  if (clock.machine !== undefined) return schedulerOf(clock.machine);
  if (!byClock.has(clock)) byClock.set(clock, new Scheduler(() => clock.now().mono));
  return byClock.get(clock)!;
}

/** Passes over a collection as maintenance work, one pass at a time. Items that a set gains during a pass are visited too. */
export class Rounds<T> {
  readonly #scheduler: Scheduler;
  readonly #visit: (item: T) => void;
  #isRunning = false;

  constructor(scheduler: Scheduler, visit: (item: T) => void) {
    this.#scheduler = scheduler;
    this.#visit = visit;
  }

  /** Begins a pass, unless one is running. An exception ends the pass. */
  begin(items: Iterable<T>): void {
    if (this.#isRunning) return;
    const left = items[Symbol.iterator]();
    this.#scheduler.repeat(() => {
      this.#isRunning = false;
      const { done, value } = left.next();
      if (done === true) return false;
      this.#visit(value);
      return this.#isRunning = true;
    });
  }
}
