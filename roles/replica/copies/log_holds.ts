// How parts of a server say that they need the log of a partition: the primary's replica is told, all members hear it with
// group checks, and their manifests have it (src/schema/log_hold.ts). Invariant: a log is held before anybody looks
// whether it still reaches back far enough, so that nothing goes in between.

import type { Decree } from "../../../src/base/ids.ts";
import type { LogHold } from "../../../src/schema/log_hold.ts";
import { isComing } from "./changes.ts";
import type { Replica } from "../replica.ts";

type Held = Pick<Replica, "core" | "store" | "deliver">;

/**
 * Holds the log from a decree on, or moves a hold forward; only its primary's word reaches the other members.
 *
 * @returns Whether the log here still has that mutation, or has not come to it yet.
 */
export function holdLog(driver: Held, hold: LogHold): boolean {
  driver.deliver({ kind: "holdLog", name: hold.name, hold });
  return reachesBack(driver, hold.from);
}

/** The log is not needed any more under this name. */
export function releaseLog(driver: Held, name: string): void {
  if (heldAs(driver, name) === undefined) return;
  driver.deliver({ kind: "holdLog", name, hold: undefined });
}

/** What is held under a name, under every primary. */
export function heldAs({ core }: Held, name: string): LogHold | undefined {
  return core.holds?.find((hold) => hold.name === name);
}

/** Whether the log here has everything from a decree on, or gets it from another member. */
export function reachesBack(driver: Held, from: Decree): boolean {
  const { core, store } = driver;
  return from > core.committed || store.firstDecree <= from || isComing(driver, from - 1);
}
