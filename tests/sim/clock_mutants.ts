// Bugs in the cluster time.

import type { Mutant } from "./mutant.ts";

const VOTE = "src/meta/state/clock_vote.ts";
const VOTE_TEST = "tests/unit/meta/state/clock_vote_test.ts";

export const CLOCK_MUTANTS: readonly Mutant[] = [
  {
    name: "M480 a step of the system clock reaches requests before it is noticed",
    file: "src/base/cluster_time.ts",
    test: VOTE_TEST,
    edits: [[" && Math.abs(system - counted) <= STEP_MS_MIN;", ";"]],
  },
  {
    name: "M481 one clock that is ahead moves the cluster time",
    file: VOTE,
    often: "wrongClockMs",
    edits: [["clocks.at(-majority)!", "clocks.at(-1)!"]],
  },
  {
    name: "M482 deletions follow a large step at once",
    file: VOTE,
    test: VOTE_TEST,
    edits: [["if (!isLarge || delayMs === 0) return;", "if (isLarge || !isLarge) return;"]],
  },
  {
    name: "M483 a server starts to serve before it knows the cluster time",
    file: "roles/replica/control/node_driver.ts",
    test: "tests/unit/roles/replica/control/node_driver_test.ts",
    edits: [['isUnchecked && this.state !== "connected"', "false"]],
  },
  {
    name: "M590 a heartbeat that arrives late counts as a vote",
    file: VOTE,
    test: VOTE_TEST,
    edits: [[">= this.#settings.beaconIntervalMs / 2;", ">= 0;"]],
  },
  {
    name: "M627 a guess decides between clocks that have no majority",
    file: VOTE,
    test: VOTE_TEST,
    edits: [["if (this.#isBacked) return false;", "return false;"]],
  },
  {
    name: "M628 a server keeps serving by a time that is disputed",
    file: "roles/replica/control/node_driver.ts",
    test: "tests/unit/roles/replica/control/node_driver_test.ts",
    edits: [["return this.#options.lease.set(0, 0);", ";"]],
  },
  {
    name: "M629 a suspend extends a lease if the system clock is set back",
    file: "src/base/clock.ts",
    often: "clockStepMs",
    edits: [["now.mono + (now.suspended ?? 0)", "now.mono"]],
  },
];
