// Clients that wait for something to come into a key. Invariant: only the one that has waited longest for a key takes from
// it, and wakes the next when it goes. The front tells a waiter of its own writes, when they leave and when they are done; the
// server tells it of other writes.

import { withTimeout } from "../../base/async.ts";
import { latin } from "../../base/bytes.ts";
import type { Command } from "../evaluator/commands/command.ts";
import { keysNamedBy } from "../evaluator/commands/command_table.ts";
import type { Reply } from "../evaluator/values/reply.ts";

/** A write that may put something into a key. */
interface Filling {
  readonly table: string;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
}

/** A client that waits, until it is woken. */
export class Waiter {
  readonly keys: readonly string[];
  /** The reply, once CLIENT UNBLOCK or the end of the connection has ended the wait. */
  end: Reply | undefined;
  #wake: (() => void) | undefined;
  #isWoken = false;
  #expect: (() => void) | undefined;
  #isExpecting = false;

  constructor(keys: readonly string[]) {
    this.keys = keys;
  }

  wake(): void {
    this.#isWoken = true;
    this.#wake?.();
  }

  /** A write is on its way that may fill one of the keys. */
  expect(): void {
    this.#isExpecting = true;
    this.#expect?.();
  }

  /** Whether such a write leaves before some work ends, or has left since the last time. @throws What the work throws */
  async expectsBefore(work: Promise<unknown>): Promise<boolean> {
    if (!this.#isExpecting) {
      await Promise.race([
        work,
        new Promise<void>((go) => this.#expect = go),
      ]);
    }
    const isExpecting = this.#isExpecting;
    this.#isExpecting = false;
    return isExpecting;
  }

  /** Resolves when something has come since the last time, or after so many ms. */
  async woken(ms: number): Promise<void> {
    if (!this.#isWoken) await withTimeout(new Promise<void>((wake) => this.#wake = wake), ms);
    this.#isWoken = false;
  }
}

/** See the file comment. */
export class Arrivals {
  /** How many wait. */
  size = 0;
  readonly #waiters = new Map<string, Set<Waiter>>();
  /** The newest write that may fill a key, until it is done: a client may begin to wait just behind it. */
  #newest: Filling | undefined;

  /** @param table Keys of other tables are others. */
  enter(table: string, keys: readonly Uint8Array[]): Waiter {
    this.size++;
    const waiter = new Waiter(keys.map((key) => nameOf(table, key)));
    for (const key of waiter.keys) {
      const waiters = this.#waiters.get(key);
      if (waiters === undefined) this.#waiters.set(key, new Set([waiter]));
      else waiters.add(waiter);
    }
    if (this.#newest !== undefined) this.#tellOf(this.#newest);
    return waiter;
  }

  leave(waiter: Waiter): void {
    this.size--;
    for (const key of waiter.keys) {
      const waiters = this.#waiters.get(key);
      waiters?.delete(waiter);
      if (waiters?.size === 0) this.#waiters.delete(key);
      else this.#firstOf(key)?.wake();
    }
  }

  /** Whether no other client has waited longer for a key. @param place Of the key among those of the waiter. */
  isFirst(waiter: Waiter, place: number): boolean {
    return this.#firstOf(waiter.keys[place]!) === waiter;
  }

  #firstOf(key: string): Waiter | undefined {
    return this.#waiters.get(key)?.values().next().value;
  }

  /** A command is on its way: a script may fill any key that it names. */
  sent(table: string, command: Command, args: readonly Uint8Array[]): void {
    if (command.access !== "write") return;
    if (command.group !== "scripting" && command.fills === undefined) return;
    this.#newest = { table, command, args };
    if (this.#waiters.size > 0) this.#tellOf(this.#newest);
  }

  #tellOf({ table, command, args }: Filling): void {
    const place = command.fills;
    for (const key of place === undefined ? keysNamedBy(command, args) : [args[place]!]) {
      this.#firstOf(nameOf(table, key))?.expect();
    }
  }

  /** A command was done: it may have put something into a key. */
  done(table: string, { fills }: Command, args: readonly Uint8Array[]): void {
    if (this.#newest?.args === args) this.#newest = undefined;
    if (this.#waiters.size === 0 || fills === undefined) return;
    this.#firstOf(nameOf(table, args[fills]!))?.wake();
  }
}

function nameOf(table: string, key: Uint8Array): string {
  return `${table} ${latin(key)}`;
}
