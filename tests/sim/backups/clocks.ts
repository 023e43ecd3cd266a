// Clock steps in the simulated world of backups. One clock at a time is wrong by up to ten years: that of the meta leader's machine,
// that of the repository, or those of most servers. The checks of this world use the true time. The vote that yields the cluster
// time runs in the other worlds, so this file only models its result (docs/internals/time.md).

import type { Now } from "../../../src/base/clock.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { between, logUniform } from "../chance.ts";
import type { Timeline } from "./timeline.ts";

const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;
/** The default of `clock-step-delay`. A majority that is ahead for longer may delete live data. */
const DELAY_MS = HOUR;

const KINDS = ["leader", "repository", "majority"] as const;

/** See the file comment. */
export class SimClocks {
  /** By how much each kind of clock is ahead now, in ms. */
  readonly aheadMs = { leader: 0, repository: 0, majority: 0 };
  readonly #time: Timeline;
  #isQuiet = false;

  constructor(time: Timeline) {
    this.#time = time;
  }

  /** What the meta leader reads when the cluster time is `skewMs` ahead, apart from steps. */
  now(skewMs: number): Now {
    const { now } = this.#time;
    const wall = now + skewMs + this.aheadMs.majority;
    return { mono: now, wall, system: wall + this.aheadMs.leader, deletion: now + skewMs };
  }

  /** Steps and corrects clocks until {@link calm}. */
  stepOn(chance: Prng, note: (event: string, details: { ms: number }) => void): void {
    this.#time.in(between(chance, 0, 12 * HOUR), () => {
      if (this.#isQuiet) return;
      const kind = chance.pick(KINDS);
      const isBack = kind !== "majority" && chance.chance(0.5);
      const ms = Math.floor(logUniform(chance, HOUR, 10 * YEAR)) * (isBack ? -1 : 1);
      this.aheadMs[kind] = ms;
      note(`clock.${kind}.${isBack ? "behind" : "ahead"}`, { ms });
      this.#time.in(between(chance, 1000, kind === "majority" ? DELAY_MS : 24 * HOUR), () => {
        this.aheadMs[kind] = 0;
        note("clock.corrected", { ms: -ms });
        this.stepOn(chance, note);
      });
    });
  }

  /** Corrects all clocks for good. */
  calm(): void {
    this.#isQuiet = true;
    for (const kind of KINDS) this.aheadMs[kind] = 0;
  }
}
