// Bounds the commands that all Redis connections of a thread hold: those being read, waiting, running, or queued in MULTI.
// A connection that needs more than is free is paused, and resumed in arrival order. Connections that each hold a part of a
// command could wait for each other forever, so one of them may always exceed the share (an overdraft) until it has finished.
// docs/operate/overload.md, "Redis clients".

import type { MemoryAccount } from "../../base/memory_budget.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";

/** A connection that holds no more than this is never paused. */
const SMALL_BYTES = 16 * 1024;
/** While other connections wait, an overdraft is revoked if its client has sent less than this in this time. */
const OVERDRAFT_BYTES = 1024 * 1024;
export const OVERDRAFT_MS = 5000;
/** An overdraft is exclusive while its client sends that much in this time, because it may grow to the size of a transaction. */
const GROWING_MS = 500;

/** A connection, as the accounting sees it. */
export interface CommandHolder {
  /** The bytes that are charged to it. Only {@link CommandMemory} changes this. */
  chargedBytes: number;
  /** All bytes that it has read from its client. */
  readonly receivedBytes: number;
  /** The bytes that it was paused for have been charged. */
  resume(): void;
  /** Discards its incomplete command and its open transaction, unless it is executing commands. */
  evict(): void;
}

/** The accounting for one thread. */
class CommandMemory {
  readonly #account: MemoryAccount;
  /** The paused connections in arrival order, with the bytes that each needs. */
  readonly #paused = new Map<CommandHolder, number>();
  /** When {@link tick} last saw each overdraft make progress, in monotonic ms, and what its connection had received by then. */
  readonly #overdrafts = new Map<CommandHolder, { at: number; bytes: number } | undefined>();
  #isResuming = false;

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  /**
   * Sets the bytes that a connection holds or is about to read. 0 releases everything.
   *
   * @returns False if the connection has to pause until its `resume` is called.
   */
  require(holder: CommandHolder, bytes: number): boolean {
    const growth = bytes - holder.chargedBytes;
    const isGranted = growth <= 0 || bytes <= SMALL_BYTES || this.#overdrafts.has(holder) ||
      (this.#paused.size === 0 && this.#fits(growth));
    if (isGranted) this.#charge(holder, bytes);
    else this.#paused.set(holder, bytes);
    if (this.#paused.size + this.#overdrafts.size === 0) return true;
    if (isGranted) this.#paused.delete(holder);
    if (growth < 0 || bytes === 0) this.#overdrafts.delete(holder);
    this.#resumeSoon();
    return isGranted;
  }

  /** Charges memory that pausing cannot free, such as subscriptions. A negative number releases it. */
  retain(bytes: number): void {
    this.#account.usedBytes += bytes;
  }

  /** Revokes stalled overdrafts, and grants another one if those that exist are slow and use little. */
  tick(now: number): void {
    if (this.#paused.size === 0) {
      for (const holder of this.#overdrafts.keys()) this.#overdrafts.set(holder, undefined);
      return;
    }
    for (const [holder, last] of this.#overdrafts) {
      const bytes = holder.receivedBytes;
      if (last === undefined || bytes - last.bytes >= OVERDRAFT_BYTES) {
        this.#overdrafts.set(holder, { at: now, bytes });
      } else if (now - last.at >= OVERDRAFT_MS && this.#overdrafts.delete(holder)) holder.evict();
    }
    const isGrowing = this.#overdrafts.values().some((last) => now - last!.at < GROWING_MS);
    this.#resume(!isGrowing && !this.#account.isExhausted);
  }

  #fits(growth: number): boolean {
    return this.#account.usedBytes + growth <= this.#account.limitBytes;
  }

  #charge(holder: CommandHolder, bytes: number): void {
    this.#account.usedBytes += bytes - holder.chargedBytes;
    holder.chargedBytes = bytes;
  }

  /** A resumed connection executes commands, which must not happen inside another connection's call. */
  #resumeSoon(): void {
    if (this.#isResuming) return;
    this.#isResuming = true;
    queueMicrotask(() => {
      this.#isResuming = false;
      this.#resume(false);
    });
  }

  #resume(mayAddOverdraft: boolean): void {
    for (const [holder, bytes] of this.#paused) {
      if (!this.#fits(bytes - holder.chargedBytes)) {
        if (this.#overdrafts.size > 0 && !mayAddOverdraft) return;
        mayAddOverdraft = false;
        this.#overdrafts.set(holder, undefined);
      }
      this.#paused.delete(holder);
      this.#charge(holder, bytes);
      holder.resume();
    }
  }
}

/** The accounting of this thread. */
export const commandMemory: CommandMemory = new CommandMemory(threadMemory.accounts.redis_commands);
