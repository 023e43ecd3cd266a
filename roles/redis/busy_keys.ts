// Makes commands wait for a large write on one of their keys, as they would in Redis. docs/internals/redis-large-writes.md.

import { sleep } from "../../src/base/async.ts";
import { backoffMs } from "../../src/base/clock.ts";
import { Err, hasCode, StoreError } from "../../src/base/errors.ts";
import { KeyBusy } from "../../src/redis/evaluator/formats/marks.ts";
import type { Suspend } from "../../src/redis/gateway/host.ts";

const WAIT_MS_MAX = 600_000;
const PAUSE_MS = { first: 5, most: 200 } as const;

function isBusy(error: unknown): error is Error {
  return error instanceof KeyBusy || hasCode(error, Err.KEY_BUSY);
}

/** Repeats a request while it has no effect because a key is busy. @throws {StoreError} KEY_BUSY after ten minutes */
export function whenFree<T>(
  request: () => Promise<T>,
  suspend: Suspend = (work) => work(),
): Promise<T> {
  return request().catch(async (error: unknown) => {
    for (let pauses = 0, startedAt = performance.now(); isBusy(error); pauses++) {
      const waitedMs = performance.now() - startedAt;
      if (waitedMs >= WAIT_MS_MAX) throw new StoreError(Err.KEY_BUSY);
      await suspend(() => sleep(backoffMs(pauses, PAUSE_MS.first, PAUSE_MS.most)), waitedMs);
      try {
        return await request();
      } catch (next) {
        error = next;
      }
    }
    throw error;
  });
}
