// Requests that wait until a transaction has settled their hash keys, or until a write that races with a row's expiry is applied.
// Invariants: a request continues as soon as the rows can be read; each wait lasts a second at most, after which the request is
// refused as not done. docs/internals/transactions.md.

import { EMPTY } from "../../../src/base/bytes.ts";
import type { Clock, Now } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import { spansHashKeys } from "../driver/scans.ts";
import type { DelayLine } from "./delay_line.ts";
import type { PendingRequest } from "./pending_request.ts";

const WAIT_MS = 1000;
const LOCKED =
  "The hash key is locked by a transaction, or a write to it is still being replicated";

/** How reads name their rows: by raw keys, by a hash key, or as a range of raw keys. */
interface ReadKeys {
  readonly partition: number;
  readonly key?: Uint8Array;
  readonly keys?: readonly Uint8Array[];
  readonly hashKey?: Uint8Array;
  readonly startKey?: Uint8Array;
  readonly stopKey?: Uint8Array;
}

interface Waiting {
  readonly isFree: () => boolean;
  readonly go: () => void;
  readonly onEnd: (() => void) | undefined;
  isOver: boolean;
}

/** See the file comment. */
export class LockWaits {
  readonly #line: DelayLine;
  readonly #flush: () => void;
  readonly #clock: Clock;
  readonly #waiting = new Map<
    ReplicaDriver,
    { all: Waiting[]; readonly unsubscribe: () => void }
  >();

  /** @param flush Forms mutations of writes that went on. */
  constructor(line: DelayLine, flush: () => void, clock: Clock) {
    this.#line = line;
    this.#flush = flush;
    this.#clock = clock;
  }

  /** Whether a linearizable read cannot be served now. In that case it has been queued or refused. */
  holdsRead(driver: ReplicaDriver, request: ReadKeys, pending: PendingRequest, now: Now): boolean {
    const { hashKey, key, keys = key && [key] } = request;
    const known = hashKey === undefined ? keys : [encodeKey(hashKey, EMPTY)];
    if (known === undefined) return this.#holdsScan(driver, request, pending, now);
    const isHidden = (wallMs: number) => known.some((one) => driver.hidesRow(one, wallMs));
    if (!isHidden(now.wall)) return false;
    this.#addRead(driver, pending, now, isHidden);
    return true;
  }

  /**
   * A scan over several hash keys is a snapshot only if none of them is locked when it opens. It first waits for the locks that
   * it finds, without affecting anybody, because one of them may be stuck. If new locks have appeared by then, it reserves the
   * range and waits for those.
   */
  #holdsScan(
    driver: ReplicaDriver,
    { startKey: from = EMPTY, stopKey: to = EMPTY }: ReadKeys,
    pending: PendingRequest,
    now: Now,
  ): boolean {
    const { locks, expiringRows, appliedUs: arrivalUs } = driver;
    const isWide = spansHashKeys(from, to);
    const hasWaited = pending.hasWaitedForLocks;
    const lockedUntilUs = !hasWaited ? arrivalUs : isWide ? Infinity : -1;
    const isHidden = (wallMs: number) => {
      const { appliedUs } = driver;
      if (expiringRows?.blocks(isWide ? undefined : from, wallMs, appliedUs) === true) return true;
      const open = locks?.hiding(from, to, appliedUs) ?? [];
      return open.some(({ sinceUs }) => sinceUs <= lockedUntilUs);
    };
    if (!isHidden(now.wall)) return false;
    pending.hasWaitedForLocks = true;
    const release = hasWaited && isWide ? locks?.reserve({ from, to }) : undefined;
    this.#addRead(driver, pending, now, isHidden, release);
    return true;
  }

  #addRead(
    driver: ReplicaDriver,
    { call, retry }: PendingRequest,
    now: Now,
    isHidden: (wallMs: number) => boolean,
    onEnd?: () => void,
  ): void {
    const isFree = () => !driver.core.readable || !isHidden(this.#clock.now().wall);
    this.add(driver, call, now.mono, isFree, retry, onEnd);
  }

  /**
   * Lets a request go on when it is free.
   *
   * @param now Monotonic ms.
   * @param onEnd Called once when the wait is over, whatever the reason.
   */
  add(
    driver: ReplicaDriver,
    call: IncomingCall<never>,
    now: number,
    isFree: () => boolean,
    go: () => void,
    onEnd?: () => void,
  ): void {
    const one: Waiting = { isFree, go, onEnd, isOver: false };
    const ms = Math.min(WAIT_MS, Math.max(0, call.deadline - now) / 2);
    const refuse = () => {
      if (one.isOver) return;
      one.isOver = true;
      onEnd?.();
      call.fail(Err.BUSY, LOCKED);
      this.#release(driver);
    };
    if (!this.#line.add(ms, refuse)) return refuse();
    const known = this.#waiting.get(driver);
    if (known !== undefined) return void known.all.push(one);
    const unsubscribe = driver.onApplied(() => {
      const isDue = this.#waiting.get(driver)?.all.some(({ isFree }) => isFree()) === true;
      // Not in the middle of what the replica is doing.
      if (isDue) queueMicrotask(() => this.#release(driver));
    });
    this.#waiting.set(driver, { all: [one], unsubscribe });
  }

  #release(driver: ReplicaDriver): void {
    const waiting = this.#waiting.get(driver);
    if (waiting === undefined) return;
    const free = waiting.all.filter((one) => !one.isOver && one.isFree());
    for (const one of free) one.isOver = true;
    waiting.all = waiting.all.filter(({ isOver }) => !isOver);
    if (waiting.all.length === 0) {
      this.#waiting.delete(driver);
      waiting.unsubscribe();
    }
    for (const { onEnd } of free) onEnd?.();
    for (const { go } of free) go();
    if (free.length > 0) this.#flush();
  }
}
