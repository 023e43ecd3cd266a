// Bounds the memory of a shard's range reads. Every read starts as a short one, which reserves a small budget. One that needs
// more continues if a turn for long reads is free, and otherwise starts again when it gets one. Invariant: a waiting read
// holds neither a reservation nor a snapshot. docs/internals/storage.md, "Range reads".

import type { Clock } from "../../../src/base/clock.ts";
import { EngineError, type RangeBudget } from "../../../storage/engine/engine.ts";
import { RangeQueue } from "./range_queue.ts";

/** The budget of one short read, and the sum of those of a shard. */
const SHORT_BYTES = 64 * 1024;
const SHARD_BYTES = 4 * 1024 * 1024;

/** The error of a read that its caller has to start again. */
export const DEFERRED: EngineError = new EngineError("deferred", "The read waits for its turn");

/** Long reads take turns with their own kind, because a count or a load for a Redis command may take seconds. */
export type RangeKind = "read" | "count" | "load";

/** The state that a request keeps between its attempts. */
interface Request {
  isLongRead: boolean;
}

/** The queues of one shard. */
export class RangeTurns {
  readonly #short: RangeQueue;
  readonly #long: Readonly<Record<RangeKind, RangeQueue>>;

  constructor(clock: Clock, endOfTurn?: (work: () => void) => void) {
    const queue = (slots?: number): RangeQueue => new RangeQueue(clock, endOfTurn, slots);
    this.#short = queue(SHARD_BYTES / SHORT_BYTES);
    this.#long = { read: queue(), count: queue(), load: queue() };
  }

  /** Returns the queue from which a request takes its turn. */
  queueOf(kind: RangeKind, request: Request): RangeQueue {
    return request.isLongRead ? this.#long[kind] : this.#short;
  }

  /** Runs a read that has taken its turn, and ends the turn when the read has settled. */
  hold(
    kind: RangeKind,
    request: Request,
    read: (budget: RangeBudget) => Promise<void> | undefined,
  ): void {
    const turn = new Turn(request, this.queueOf(kind, request), this.#long[kind]);
    let reading: Promise<void> | undefined;
    try {
      reading = read(turn)?.finally(() => turn.end());
    } finally {
      if (reading === undefined) turn.end();
    }
  }
}

class Turn implements RangeBudget {
  leftBytes: number;
  #request: Request | undefined;
  #held: RangeQueue;
  readonly #long: RangeQueue;

  constructor(request: Request, held: RangeQueue, long: RangeQueue) {
    this.leftBytes = held === long ? Infinity : SHORT_BYTES;
    this.#request = request;
    this.#held = held;
    this.#long = long;
  }

  spend(bytes: number): void {
    if (bytes > this.leftBytes) this.extend();
    this.leftBytes -= bytes;
  }

  extend(): void {
    if (this.leftBytes === Infinity) return;
    this.#request!.isLongRead = true;
    if (!this.#long.tryTake()) throw DEFERRED;
    this.leftBytes = Infinity;
    this.#held.done();
    this.#held = this.#long;
  }

  /** A scan keeps this object for its later batches, each of which has a long turn of its own. */
  end(): void {
    this.leftBytes = Infinity;
    this.#request = undefined;
    this.#held.done();
  }
}
