// The wall clock of one server jumps and comes back. No lease may be prolonged by it, which the clients of registers
// would see as stale reads, and no row may go before its time.

import type { Prng } from "../../src/base/prng.ts";
import { FakeClock } from "../support/fake_clock.ts";
import { SORT, type Workload } from "./workload.ts";
import { waitForSuccess } from "../support/wait.ts";

const DAY_SECONDS = 86_400;
const LIFE_SECONDS = 10 * DAY_SECONDS;

/** Retries an operation until some primary responds. The workload judges the latency that clients see. */
function answered(operation: () => Promise<unknown>): Promise<boolean> {
  return waitForSuccess("a response", () => operation().then(() => true));
}

/**
 * Moves a clock by so many seconds, and back, each time for longer than a lease.
 *
 * @throws {Error} If a row that lives for days does not.
 */
export async function moveClock(
  { workload: { table }, chance }: { readonly workload: Workload; readonly chance: Prng },
  clock: FakeClock,
  seconds: number,
  leaseMs: number,
): Promise<void> {
  const row = `keeps its time ${chance.below(1e9)}`;
  await answered(() => table.set(row, SORT, row, { ttl: LIFE_SECONDS }));
  for (const offset of [seconds, 0]) {
    clock.set(offset);
    await new Promise((resolve) => setTimeout(resolve, FakeClock.seenMs + leaseMs));
    let left: number | undefined;
    await answered(async () => left = await table.ttl(row, SORT));
    if (left === undefined || Math.abs(left - LIFE_SECONDS) > 2 * DAY_SECONDS) {
      throw new Error(`A row of ${LIFE_SECONDS} s has ${left} s with a clock at ${offset} s`);
    }
  }
}
