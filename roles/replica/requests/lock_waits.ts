// Requests that wait until a transaction has settled the hash keys that they are about. Invariants: a request goes on as soon as
// the settled rows can be read; it waits for a second at most, and then is refused as not done. docs/develop/transactions.md.

import { Err } from "../../../src/base/errors.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { DelayLine } from "./delay_line.ts";

const WAIT_MS = 1000;
const LOCKED = "A transaction that is not settled has locked the hash key";

interface Waiting {
  readonly isFree: () => boolean;
  readonly go: () => void;
  isOver: boolean;
}

/** See the file comment. */
export class LockWaits {
  readonly #line: DelayLine;
  readonly #flush: () => void;
  readonly #waiting = new Map<
    ReplicaDriver,
    { all: Waiting[]; readonly follow: () => void }
  >();

  /** @param flush Forms mutations of writes that went on. */
  constructor(line: DelayLine, flush: () => void) {
    this.#line = line;
    this.#flush = flush;
  }

  /**
   * Lets a request go on when it is free.
   *
   * @param now Monotonic ms.
   */
  add(
    driver: ReplicaDriver,
    call: IncomingCall<never>,
    now: number,
    isFree: () => boolean,
    go: () => void,
  ): void {
    const one: Waiting = { isFree, go, isOver: false };
    const ms = Math.min(WAIT_MS, Math.max(0, call.deadline - now) / 2);
    const refuse = () => {
      if (one.isOver) return;
      one.isOver = true;
      call.fail(Err.BUSY, LOCKED);
      this.#release(driver);
    };
    if (!this.#line.add(ms, refuse)) return call.fail(Err.BUSY, LOCKED);
    const known = this.#waiting.get(driver);
    if (known !== undefined) return void known.all.push(one);
    const follow = () => {
      const isDue = this.#waiting.get(driver)?.all.some(({ isFree }) => isFree()) === true;
      // Not in the middle of what the replica is doing.
      if (isDue) queueMicrotask(() => this.#release(driver));
    };
    this.#waiting.set(driver, { all: [one], follow });
    driver.followers.add(follow);
  }

  #release(driver: ReplicaDriver): void {
    const waiting = this.#waiting.get(driver);
    if (waiting === undefined) return;
    const free = waiting.all.filter((one) => !one.isOver && one.isFree());
    for (const one of free) one.isOver = true;
    waiting.all = waiting.all.filter(({ isOver }) => !isOver);
    if (waiting.all.length === 0) {
      this.#waiting.delete(driver);
      driver.followers.delete(waiting.follow);
    }
    for (const { go } of free) go();
    if (free.length > 0) this.#flush();
  }
}
