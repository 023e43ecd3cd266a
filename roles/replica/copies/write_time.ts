// When a committed mutation was written, for lag metrics. It comes from the log, so that a restart or a failover does not reset a lag.

import type { Decree } from "../../../src/base/ids.ts";
import { background } from "../../../src/observe/background.ts";
import type { Replica } from "../replica.ts";
import { oldestPosition, positionOf } from "./changes.ts";

/** Remembers one mutation of each replica, for one consumer of the log. */
export class WriteTimes {
  readonly #read = new WeakMap<object, { readonly decree: Decree; wall?: number | undefined }>();

  /**
   * If the log no longer has the mutation, the result is the time of the oldest one that it has.
   *
   * @param consumer Distinguishes several consumers of one replica.
   * @returns Unix ms; `undefined` while the log is being read
   */
  of(driver: Replica, decree: Decree, consumer: object = driver): number | undefined {
    const known = this.#read.get(consumer);
    if (known?.decree === decree) return known.wall;
    const timestampUs = driver.core.timestampOf?.(decree);
    const entry = { decree, wall: timestampUs === undefined ? undefined : timestampUs / 1000 };
    this.#read.set(consumer, entry);
    if (entry.wall !== undefined) return entry.wall;
    void background("read_write_time", async () => {
      try {
        const found = await positionOf(driver, decree) ?? await oldestPosition(driver);
        if (found !== undefined && found.timestampUs > 0) entry.wall = found.timestampUs / 1000;
      } finally {
        if (entry.wall === undefined) this.#read.delete(consumer);
      }
    });
    return undefined;
  }
}
