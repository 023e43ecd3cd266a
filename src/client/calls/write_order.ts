// The order of one client's writes to one hash key: they take effect in the order of their calls, also when some are
// refused and repeated. Writes follow each other without waiting for answers; each names the one before it, and the
// partition takes it after that one only (docs/internals/replication.md, "Order of writes"). Here are the writes that are not over, so
// that each finds the one before it, and waits while that one is not on its way. Writes to other hash keys never wait.
// Pure: client and simulator tell what happens, and let go what is returned. Costs 70 ns per write (tests/bench/client_bench.ts).

import { EMPTY, hashBytes } from "../../base/bytes.ts";
import { adviceOf, Err } from "../../base/errors.ts";

/** Lists of writes, by hash. */
const LISTS = 1024;
const SEED = 0x811c9dc5;

/** A write in its order. The other fields belong to {@link WriteOrder}. */
export interface OrderedWrite {
  /** What names it in the partition; without a session nothing does. */
  readonly session: object | undefined;
  readonly sequence: number;
  /** Hash of the hash key. Two hash keys of the same hash count as one. */
  orderHash: number;
  /** Neighbours in the list, in order of their calls. */
  before: OrderedWrite | undefined;
  behind: OrderedWrite | undefined;
  /** An attempt is on its way. */
  isOut: boolean;
  /** It was refused or lost although it was the first one: nothing follows it before its answer is there. */
  isAlone: boolean;
  /** It was refused before its turn: it waits until the write before it moves. */
  isEarly: boolean;
  /** It waits for the write before it. */
  isHeld: boolean;
}

/** See the file comment. */
export class WriteOrder<W extends OrderedWrite> {
  /** The newest write of each list. */
  readonly #newest = new Array<W | undefined>(LISTS).fill(undefined);

  /** A write was called. Rows without a hash key are spread, and ordered, by their sort keys. */
  enter(write: W, { hashKey, sortKey }: { hashKey: Uint8Array; sortKey: Uint8Array }): void {
    const key = hashKey.length > 0 ? hashKey : sortKey;
    const hash = hashBytes(key, 0, key.length, SEED);
    const newest = this.#newest[hash & (LISTS - 1)];
    write.orderHash = hash;
    write.before = newest;
    if (newest !== undefined) newest.behind = write;
    this.#newest[hash & (LISTS - 1)] = write;
  }

  /** Whether a write may leave now; otherwise it is held until `left` or `over` return it. */
  mayLeave(write: W): boolean {
    const first = beforeOf(write);
    write.isHeld = first !== undefined && !mayFollow(write, first);
    return !write.isHeld;
  }

  /** An attempt leaves. @returns The held write that may follow it */
  left(write: W): W | undefined {
    write.isOut = true;
    return released(write);
  }

  /** The attempt has ended, or is not waited for any more. */
  ended(write: W): void {
    write.isOut = false;
    write.isAlone = beforeOf(write) === undefined;
  }

  /** Whether a refusal says no more than that it is not the write's turn: what is first must be let in first. */
  wasEarly(write: W, code: number): boolean {
    write.isEarly = beforeOf(write) !== undefined && adviceOf(code) === "backoff";
    return write.isEarly || code === Err.OUT_OF_ORDER;
  }

  /**
   * The sequence after which the partition may take the write; 0 = at once. Its own one, which nothing comes after, if the
   * write before it has gone over to another session since this one was let go.
   */
  sequenceBefore(write: W): number {
    const first = beforeOf(write);
    if (first === undefined) return 0;
    return first.session === write.session ? first.sequence : write.sequence;
  }

  /** The write is over. @returns The held write that may leave now */
  over(write: W): W | undefined {
    const { before, behind } = write;
    if (before !== undefined) before.behind = behind;
    if (behind !== undefined) behind.before = before;
    else this.#newest[write.orderHash & (LISTS - 1)] = before as W | undefined;
    return released(write);
  }
}

/**
 * Stands for a transaction among the writes to one hash key. It has no session, so it waits until the earlier writes are over, and
 * later ones wait until it is removed.
 */
export class WriteBarrier<W extends OrderedWrite> implements OrderedWrite {
  readonly session = undefined;
  readonly sequence = 0;
  orderHash = 0;
  before: OrderedWrite | undefined = undefined;
  behind: OrderedWrite | undefined = undefined;
  isOut = false;
  isAlone = false;
  isEarly = false;
  isHeld = false;
  /** Resolves when the earlier writes are over; `undefined` if there are none. */
  readonly opened: Promise<void> | undefined;
  open: () => void = () => {};
  readonly #order: WriteOrder<OrderedWrite>;
  readonly #owner: object;

  /** @param owner Barriers of one owner do not wait for each other if their hash keys have the same hash. */
  constructor(order: WriteOrder<W>, hashKey: Uint8Array, owner: object) {
    this.#order = order;
    this.#owner = owner;
    this.#order.enter(this, { hashKey, sortKey: EMPTY });
    const first = beforeOf(this);
    const isOwn = first instanceof WriteBarrier && first.#owner === owner;
    if (isOwn || this.#order.mayLeave(this)) return;
    this.opened = new Promise((resolve) => this.open = resolve);
  }

  /** @returns The held write that may leave now */
  remove(): W | undefined {
    return this.#order.over(this) as W | undefined;
  }
}

function beforeOf(write: OrderedWrite): OrderedWrite | undefined {
  let one = write.before;
  while (one !== undefined && one.orderHash !== write.orderHash) one = one.before;
  return one;
}

/**
 * The partition knows the order of two writes of one session; otherwise the first one must be over. Behind one that is
 * repeated thousands would be refused with it, and use up what the table may take.
 */
function mayFollow(write: OrderedWrite, first: OrderedWrite): boolean {
  return first.isOut && !first.isAlone && !write.isEarly && first.session !== undefined &&
    first.session === write.session;
}

/** The next write behind one that has moved, if it was held and may leave. */
function released<W extends OrderedWrite>(moved: W): W | undefined {
  let next = moved.behind;
  while (next !== undefined && next.orderHash !== moved.orderHash) next = next.behind;
  if (next === undefined) return undefined;
  next.isEarly = false;
  if (!next.isHeld) return undefined;
  const first = beforeOf(next);
  if (first !== undefined && !mayFollow(next, first)) return undefined;
  next.isHeld = false;
  if (!(next instanceof WriteBarrier)) return next as W;
  next.open();
  return undefined;
}
