// Work in a shard that may take longer than a turn of its event loop should: reads and deletes of any number of rows,
// sweeps, replicas that are made by the hundred. It is done in pieces, and a turn has one piece, however many works there
// are: they share one budget, and requests are served between the pieces. Invariant: no work goes on for a caller that
// has left. docs/ARCHITECTURE.md, "Long work".

/** Longest piece, ms; one that cannot be divided, as opening an engine, may take longer. */
export const PIECE_MS = 1;

/** A caller that waits for the result. An incoming call is one. */
export interface Caller {
  /** Monotonic ms. */
  readonly deadline: number;
  /** Its connection has ended. */
  readonly isGone?: boolean;
}

/** Ends a work whose caller does not wait any more. */
export class CallerLeft extends Error {
  override readonly name = "CallerLeft";
}

/**
 * Pieces that wait for a turn, of this thread. The turn is that of a timer: this runtime lets immediates and message ports
 * follow each other without looking at its sockets (a ping beside slices of 1 ms took 380 ms and more with them, 5 ms at
 * P99 with timers).
 */
const waiting: (() => void)[] = [];

/**
 * Resolves when the next piece of a work may begin.
 *
 * @param now Monotonic ms.
 * @returns Until when the piece may last, monotonic ms.
 * @throws {CallerLeft}
 */
export async function nextPiece(now: () => number, caller?: Caller): Promise<number> {
  checkCaller(now, caller);
  await new Promise<void>((go) => {
    waiting.push(go);
    if (waiting.length === 1) setTimeout(letOneGo, 0);
  });
  checkCaller(now, caller);
  return now() + PIECE_MS;
}

/** A loop over many things that gives up its turn when a piece is over. The first piece begins at once. */
export class Pieces {
  readonly #now: () => number;
  readonly #caller: Caller | undefined;
  #until: number;

  /** @param now Monotonic ms. */
  constructor(now: () => number, caller?: Caller) {
    this.#now = now;
    this.#caller = caller;
    this.#until = now() + PIECE_MS;
  }

  /** What to wait for before the next thing; `undefined` = nothing. @throws {CallerLeft} */
  pause(): Promise<void> | undefined {
    if (this.#now() <= this.#until) return undefined;
    return nextPiece(this.#now, this.#caller).then((until) => void (this.#until = until));
  }
}

/** A rest ends after so long, ms: a step may have waited for other things than cores and disk. */
const REST_MS_MAX = 50;

/**
 * How long a work rests that would keep cores and disks busy by itself, step after step, as a copy for a learner does. Beside short
 * requests it takes half of the time at most.
 *
 * @param stepMs What its last step took.
 * @param isShared Whether short requests come lately.
 */
export function restMs(stepMs: number, isShared: boolean): number {
  return isShared ? Math.min(stepMs, REST_MS_MAX) : 0;
}

function checkCaller(now: () => number, caller: Caller | undefined): void {
  if (caller !== undefined && hasLeft(caller, now())) throw new CallerLeft();
}

/** Whether the answer is not heard. @param now Monotonic ms */
export function hasLeft({ isGone, deadline }: Caller, now: number): boolean {
  return isGone === true || now > deadline;
}

function letOneGo(): void {
  waiting.shift()!();
  if (waiting.length > 0) setTimeout(letOneGo, 0);
}
