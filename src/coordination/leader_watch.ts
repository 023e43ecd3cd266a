// How a candidate that waits notices that the leader is gone, without waiting until ZooKeeper ends its session:
// that takes up to a tick longer than the session, and all leases may have run out by then. Invariant: a leader's
// place is taken away only when its reign is over by its own rules, because its process is gone, or because
// it promised to stop after so long without a sign of life in the store. Rules: docs/internals/meta.md, "ZooKeeper".

import { fromUtf8, utf8 } from "../base/bytes.ts";
import type { Clock } from "../base/clock.ts";
import { isZkTransient } from "./zookeeper_errors.ts";
import { background } from "../observe/background.ts";
import type { LogCallback } from "../observe/logger.ts";
import type { StoreOp } from "./coordinator.ts";
import type { ZkClient } from "./zookeeper_client.ts";

/** Pause between two looks, ms. */
const LOOK_MS = 200;
/** A promise counts for so much longer: clocks run at different rates. */
const PATIENCE = 1.1;

/** Tells of the ends of processes; see src/rpc/life_watch.ts. */
export interface Lives {
  /** @returns Ends the watch. */
  watch(address: string, onEnded: () => void): () => void;
}

/** What a watch needs. */
export interface LeaderWatchOptions {
  readonly client: ZkClient;
  /** Node that holds the leader's promise. */
  readonly signPath: string;
  readonly clock: Clock;
  readonly log: LogCallback;
  /** Tells of the ends of candidates' processes, by their addresses. */
  readonly lives?: Lives | undefined;
}

/**
 * What a leader promises with its election. Its signs of life are changes of its place: one small write each, which the
 * store has to log six times per session.
 *
 * @param place Its node in the queue.
 * @param reignMs It leads for so long at most after it sent its newest sign.
 */
export function promiseOf(signPath: string, place: string, reignMs: number): StoreOp {
  return {
    op: "set",
    path: signPath,
    value: utf8(`${Math.ceil(reignMs)} at ${place}`),
    version: -1,
  };
}

/** See the file comment. */
export class LeaderWatch {
  readonly #options: LeaderWatchOptions;
  /** The leader's node in the queue; "" = none is watched. */
  #place = "";
  #stopWatch: (() => void) | undefined;
  readonly #timers = new Set<ReturnType<typeof setTimeout>>();

  constructor(options: LeaderWatchOptions) {
    this.#options = options;
  }

  /** Watches this leader instead of the one before. @param name Its address. */
  watch(place: string, name: string): void {
    if (place === this.#place) return;
    this.stop();
    this.#place = place;
    // The place was made by the process that is watched now, or by an earlier one.
    if (name !== "") {
      this.#stopWatch = this.#options.lives?.watch(name, () => {
        this.#repeat(place, () => this.#remove(place, "its process has exited"));
      });
    }
    this.#repeat(place, this.#signs(place));
  }

  stop(): void {
    this.#place = "";
    this.#stopWatch?.();
    this.#stopWatch = undefined;
    for (const timer of this.#timers) clearTimeout(timer);
    this.#timers.clear();
  }

  /** A look that removes the leader when its newest sign is too old. */
  #signs(place: string): () => Promise<void> {
    const { client, clock, signPath } = this.#options;
    let newest = "";
    let overAt = Infinity;
    return async () => {
      const [promise, own] = await Promise.all([client.get(signPath), client.get(place)]);
      if (promise === undefined || own === undefined) return;
      const words = fromUtf8(promise.value).split(" ");
      // The promise is that of an earlier leader.
      if (words.at(-1) !== place) return;
      const { mono } = clock.now();
      const sign = `${promise.version} ${own.version}`;
      if (sign !== newest) {
        // Counted from now, not from when it was sent: the leader's own count ends earlier.
        newest = sign;
        overAt = mono + Number(words[0]) * PATIENCE;
      } else if (mono >= overAt) {
        // A newer sign that this server of the store has not heard of yet keeps the leader.
        const isNewest: StoreOp = { op: "check", path: signPath, version: promise.version };
        await this.#remove(place, "it sends no heartbeats", own.version, [isNewest]);
      }
    };
  }

  async #remove(
    place: string,
    reason: string,
    version = -1,
    conditions: readonly StoreOp[] = [],
  ): Promise<void> {
    if (this.#place !== place) return;
    this.#options.log("info", "Replacing the meta leader", { reason });
    await this.#options.client.multi([...conditions, { op: "delete", path: place, version }]);
  }

  #repeat(place: string, look: () => Promise<void>): void {
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      // A removal that failed is tried again; one that was done wakes the queue.
      void background("watch_leader", look, [isZkTransient]).finally(() => {
        if (this.#place === place) this.#repeat(place, look);
      });
    }, LOOK_MS);
    this.#timers.add(timer);
  }
}
