// Decides when a listener starts each TLS handshake. One takes more than a millisecond of CPU time, so thousands that
// run together would delay every request by seconds, and would all exceed their clients' timeouts.
// Invariant: an event-loop iteration starts at most STARTS_PER_ITERATION of them.
// docs/internals/wire-protocol.md, "Closing and reconnecting".

/** Enough to keep the thread busy, and about 8 ms of work including the logins. */
export const STARTS_PER_ITERATION = 4;

/** Handshakes of other servers start first. Within each class, the newest is first, because its client is still waiting. */
export class HandshakeQueue {
  readonly #nextIteration: (run: () => void) => void;
  readonly #ofServers: Waiting[] = [];
  readonly #ofClients: Waiting[] = [];
  #isScheduled = false;

  /** @param nextIteration Runs a function after the event loop has polled the sockets. */
  constructor(nextIteration: (run: () => void) => void) {
    this.#nextIteration = nextIteration;
  }

  /** @returns A function that withdraws the handshake. It does nothing after the start. */
  add(start: () => void, isOfServer: boolean): () => void {
    const waiting: Waiting = { start };
    const stack = isOfServer ? this.#ofServers : this.#ofClients;
    stack.push(waiting);
    this.#schedule();
    return () => {
      waiting.start = undefined;
      // Under sustained overload, the bottom of the stack is never reached otherwise.
      while (stack.length > 0 && stack[0]!.start === undefined) stack.shift();
    };
  }

  #schedule(): void {
    if (this.#isScheduled || this.#ofServers.length + this.#ofClients.length === 0) return;
    this.#isScheduled = true;
    this.#nextIteration(this.#startSome);
  }

  readonly #startSome = (): void => {
    this.#isScheduled = false;
    try {
      for (let started = 0; started < STARTS_PER_ITERATION;) {
        const waiting = this.#ofServers.pop() ?? this.#ofClients.pop();
        if (waiting === undefined) break;
        if (waiting.start !== undefined) started++;
        waiting.start?.();
      }
    } finally {
      this.#schedule();
    }
  };
}

interface Waiting {
  start: (() => void) | undefined;
}
