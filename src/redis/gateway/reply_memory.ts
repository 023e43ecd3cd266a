// Bounds the replies that all Redis connections of a thread gather at the same time. The size of a reply is unknown until it
// has arrived, so commands reserve an estimate that follows the recent replies to the same command. Commands with small
// replies never wait. The others start in arrival order, while the share has room and unsent output is within its own share.
// A sudden burst of one read command starts gradually, because its replies may be unlike the recent ones.
// docs/operate/overload.md, "Redis clients".

import { setImmediate } from "node:timers";
import type { MemoryAccount } from "../../base/memory_budget.ts";
import { type Listed, RunningCalls } from "../../rpc/serving/running_calls.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import { COMMANDS } from "../evaluator/commands/command_table.ts";

const MIB = 1024 * 1024;
/** Commands whose estimate is at most this never wait. */
const SMALL_BYTES = 16 * 1024;
/** A burst starts with as many commands as the share has room for at this size. */
const BURST_BYTES = 4 * MIB;
/** A burst whose commands do not complete, as during a failover, doubles at this interval. */
const BURST_STEP_MS = 500;
/**
 * For this many steps, the doubling skips the commands for a partition that still owes a reply. If that reply is late because
 * it is large, they would all time out behind it. If the partition has failed, they could not complete either.
 */
const HELD_STEPS = 6;
/** An estimate rises at once, and falls by this part of its error with each reply. */
const DECAY = 1 / 8;

/** The name under which the reads of blocked clients are estimated. */
export const BLOCKED_READ = "blocked read";

/** The recent cost of one command. */
class CommandCost {
  /** Per word of the request, because both a pipeline and an MGET return more as they grow. */
  bytesPerWord: number | undefined;
  /** The groups that have started, or wait for memory. */
  readonly running: RunningCalls<Reservation> = new RunningCalls();
  /** How far `running` may exceed the initial burst. Each reply during a burst raises it by one. */
  window: number;
  /** The groups that wait for the window, each with the function that starts it. */
  readonly burst: Map<Reservation, () => void> = new Map();

  constructor(name: string) {
    const reads = name === BLOCKED_READ ||
      COMMANDS.get(name)?.access === "read";
    this.window = reads ? 0 : Infinity;
  }

  record(bytesPerWord: number): void {
    const known = this.bytesPerWord ?? bytesPerWord;
    this.bytesPerWord = Math.max(bytesPerWord, known + DECAY * (bytesPerWord - known));
  }
}

/** The connection that a group of commands belongs to. */
export interface Requester {
  /** The partition of the group's first key, if it has a key. */
  partition(): number | undefined;
}

/** The memory that is reserved for one group of commands. */
export class Reservation implements Listed<Reservation> {
  previous: Reservation | undefined = undefined;
  next: Reservation | undefined = undefined;
  isListed = false;
  bytes = 0;
  /** The steps of a burst that it has waited for. */
  steps = 0;
  isSuspended = false;
  isFinished = false;

  constructor(
    readonly cost: CommandCost,
    readonly words: number,
    readonly requester: Requester | undefined,
  ) {}
}

/** The accounting for one thread. */
class ReplyMemory {
  readonly #replies: MemoryAccount;
  readonly #output: MemoryAccount;
  readonly #costs = new Map<string, CommandCost>();
  readonly #waiting = new Set<() => void>();
  #largeCount = 0;
  #steppedAt = 0;

  /** @param output The account of the bytes that sockets have not taken yet. */
  constructor(replies: MemoryAccount, output: MemoryAccount) {
    this.#replies = replies;
    this.#output = output;
  }

  /** Whether unsent output delays other clients, or is far beyond its share. */
  get isOutputShort(): boolean {
    return this.#output.isOverrun || (this.#output.isExhausted && this.#waiting.size > 0);
  }

  /**
   * Reserves memory for the replies to a group of commands. Pass the result to {@link finish}.
   *
   * @param name The name of the first command, from a bounded set of names.
   */
  reserve(
    name: string,
    words: number,
    requester?: Requester,
  ): Reservation | Promise<Reservation> {
    let cost = this.#costs.get(name);
    if (cost === undefined) this.#costs.set(name, cost = new CommandCost(name));
    return this.#acquire(new Reservation(cost, words, requester));
  }

  /** Releases a reservation during some work, and then waits for it like a new one. */
  async suspend<T>(reservation: Reservation, work: () => Promise<T>): Promise<T> {
    if (reservation.isSuspended || reservation.isFinished) return await work();
    reservation.isSuspended = true;
    this.#release(reservation);
    try {
      return await work();
    } finally {
      await this.#acquire(reservation);
      reservation.isSuspended = false;
      if (reservation.isFinished) this.#release(reservation);
    }
  }

  #acquire(reservation: Reservation): Reservation | Promise<Reservation> {
    const { cost } = reservation;
    if (cost.running.size < this.#windowOf(cost)) {
      return this.#admit(reservation);
    }
    return new Promise((resolve) =>
      cost.burst.set(reservation, () => resolve(this.#admit(reservation)))
    );
  }

  #windowOf(cost: CommandCost): number {
    return cost.window + Math.ceil(this.#replies.limitBytes / BURST_BYTES);
  }

  #admit(reservation: Reservation): Reservation | Promise<Reservation> {
    reservation.cost.running.add(reservation);
    const take = (): Reservation => {
      this.#take(reservation.bytes = this.#estimate(reservation));
      return reservation;
    };
    if (this.#estimate(reservation) <= SMALL_BYTES || this.#isFree) return take();
    return new Promise((resolve) => this.#waiting.add(() => resolve(take())));
  }

  #continueBurst(cost: CommandCost): void {
    for (const [reservation, start] of cost.burst) {
      if (cost.running.size >= this.#windowOf(cost)) return;
      cost.burst.delete(reservation);
      start();
    }
  }

  /** Starts up to one more window of a burst, so that a failed partition does not delay the commands for the others. */
  #doubleBurst(cost: CommandCost): void {
    const owing = new Set<number | undefined>();
    cost.running.forEach(({ requester }) => owing.add(requester?.partition()));
    let room = this.#windowOf(cost);
    for (const [reservation, start] of cost.burst) {
      if (reservation.steps++ < HELD_STEPS) {
        const partition = reservation.requester?.partition();
        if (partition !== undefined && owing.has(partition)) continue;
        owing.add(partition);
      }
      if (room-- <= 0) continue;
      cost.window++;
      cost.burst.delete(reservation);
      start();
    }
  }

  /** Adapts the windows of bursts, and notices output that has drained. */
  tick(now: number): void {
    this.wake();
    if (now - this.#steppedAt < BURST_STEP_MS) return;
    this.#steppedAt = now;
    for (const cost of this.#costs.values()) {
      if (cost.burst.size === 0) cost.window = Math.max(cost.running.size, cost.window * 0.8);
      else this.#doubleBurst(cost);
      this.#continueBurst(cost);
    }
  }

  /** Records the cost of the commands, and releases their reservation. Only the first call has an effect. */
  finish(reservation: Reservation, bytes: number): void {
    const { cost, words } = reservation;
    if (reservation.isFinished) return;
    reservation.isFinished = true;
    cost.record(Math.max(0, bytes) / words);
    if (cost.burst.size > 0) cost.window++;
    if (!reservation.isSuspended) this.#release(reservation);
  }

  #release(reservation: Reservation): void {
    reservation.cost.running.delete(reservation);
    this.#giveBack(reservation.bytes);
    this.#continueBurst(reservation.cost);
  }

  /** Waits until output of a known size may be written. The caller writes it in the same iteration of the event loop. */
  async awaitRoom(bytes: number): Promise<void> {
    if (bytes <= SMALL_BYTES) return;
    if (this.#isFree) this.#take(bytes);
    else await new Promise<void>((resolve) => this.#waiting.add(() => resolve(this.#take(bytes))));
    this.#giveBack(bytes);
  }

  /** Starts the waiting commands for which there is room. */
  wake(): void {
    for (const start of this.#waiting) {
      if (!this.#hasRoom) return;
      this.#waiting.delete(start);
      start();
    }
  }

  get #hasRoom(): boolean {
    const { usedBytes, limitBytes } = this.#replies;
    return (this.#largeCount === 0 || usedBytes < limitBytes) && !this.#output.isExhausted;
  }

  get #isFree(): boolean {
    return this.#waiting.size === 0 && this.#hasRoom;
  }

  #estimate({ cost: { bytesPerWord }, words }: Reservation): number {
    return Math.min(Math.ceil((bytesPerWord ?? 0) * words), this.#replies.limitBytes);
  }

  #take(bytes: number): void {
    this.#replies.usedBytes += bytes;
    if (bytes > SMALL_BYTES) this.#largeCount++;
  }

  /** A large reservation lasts until the event loop has polled, so that the other clients are served in between. */
  #giveBack(bytes: number): void {
    if (bytes <= SMALL_BYTES) return void (this.#replies.usedBytes -= bytes);
    setImmediate(() => {
      this.#replies.usedBytes -= bytes;
      this.#largeCount--;
      this.wake();
    });
  }
}

/** The accounting of this thread. */
export const replyMemory: ReplyMemory = new ReplyMemory(
  threadMemory.accounts.redis_replies,
  threadMemory.accounts.responses,
);
