// What meta's leader has ordered from this server, and asks about until it is over. A repeated order finds its job, and
// starts nothing anew. Invariant: a job that no order names any more is given up.

import type { Clock } from "../../src/base/clock.ts";
import type { Logger } from "../../src/observe/logger.ts";

/** Work that was ordered. */
export interface Job {
  /** Without an order for so long it is given up, ms. */
  readonly idleMs: number;
  /** Resolves when nothing of it runs any more. @param isWanted It goes on later: what is on disk stays */
  stop(isWanted: boolean): Promise<void>;
}

interface Entry<J> {
  readonly job: J;
  askedAt: number;
}

const LOOK_MS = 1000;

/** Running work that shows no progress for so long has failed, ms. */
export const STALL_MS = 900_000;
export const STALLED = `The work has made no progress for ${STALL_MS / 60_000} minutes`;

/** See the file comment. */
export class OrderTable<Key, J extends Job> {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #entries = new Map<Key, Entry<J>>();
  readonly #ending = new Map<Key, Promise<void>>();
  #lookAt = 0;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  get jobs(): J[] {
    return [...this.#entries.values()].map(({ job }) => job);
  }

  /** The job that an order names. */
  find(key: Key): J | undefined {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.askedAt = this.#now;
    return entry?.job;
  }

  add(key: Key, job: J): void {
    this.#entries.set(key, { job, askedAt: this.#now });
  }

  /** Resolves when nothing that was ordered under the key runs any more. @param isWanted See {@link Job.stop} */
  end(key: Key, isWanted = false): Promise<void> {
    const before = this.#ending.get(key) ?? Promise.resolve();
    const job = this.#entries.get(key)?.job;
    if (job === undefined) return before;
    this.#entries.delete(key);
    const stopping = job.stop(isWanted).catch((error) => {
      this.#logger.warn("Cannot remove the files of a finished task", { error: String(error) });
    });
    const ending = Promise.all([before, stopping]).then(() => {
      if (this.#ending.get(key) === ending) this.#ending.delete(key);
    });
    this.#ending.set(key, ending);
    return ending;
  }

  /** Time passes. @returns Whether it looked at its jobs, as it does every second */
  tick(): boolean {
    if (this.#entries.size === 0 || this.#now < this.#lookAt) return false;
    this.#lookAt = this.#now + LOOK_MS;
    for (const [key, { job, askedAt }] of [...this.#entries]) {
      if (this.#now - askedAt > job.idleMs) void this.end(key);
    }
    return true;
  }

  /** Stops everything; what is on disk stays for the next start. */
  async close(): Promise<void> {
    for (const key of [...this.#entries.keys()]) void this.end(key, true);
    await Promise.all(this.#ending.values());
  }

  get #now(): number {
    return this.#clock.now().mono;
  }
}
