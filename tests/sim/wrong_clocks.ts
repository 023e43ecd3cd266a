// Wrong system clocks on a minority of a cluster's servers, and rule S24: whatever such a clock shows, every write is evaluated
// and stamped with the true time. S22 and the programs that use TTLs compare expiry with these timestamps, so together they check
// TTLs against the true time.

import type { Now } from "../../src/base/clock.ts";
import type { Prng } from "../../src/base/prng.ts";
import { logUniform } from "./chance.ts";
import type { NodeClock } from "./clocks.ts";
import { type Env, Violation, WALL_START } from "./env.ts";

const YEAR_MS = 365 * 86_400_000;
/** The tolerance of the leader and that of a server, with the delay of a heartbeat. */
const ERROR_MS = 2000;
/** Clocks run up to 0.1% fast or slow. */
const DRIFT = 0.001;
/** A cluster that is being founded knows too few servers to outvote one. */
const FOUNDED_MS = 3000;

/** See the file comment. One per cluster. */
export class WrongClocks {
  readonly #env: Env;
  readonly #clocks: readonly NodeClock[];
  /** The range in which the right clocks differ from the virtual time. */
  readonly #offsets: { readonly min: number; readonly max: number };
  readonly #isChecked: boolean;
  #wrong: { readonly clock: NodeClock; readonly ms: number } | undefined;
  #correctedAt = 0;
  /** When each write was queued: the virtual time minus its server's monotonic clock. A suspend increases it. */
  readonly #queued = new WeakMap<object, number>();

  /** @param metas None if a script stands for the meta servers: it establishes no cluster time. */
  constructor(env: Env, servers: readonly NodeClock[], metas: readonly NodeClock[]) {
    const { clockStepMs, wrongClockMs } = env.swarm.faults;
    this.#env = env;
    this.#clocks = [...servers, ...metas];
    // Where no clock steps, the system clock alone must reveal a suspend.
    for (const clock of this.#clocks) clock.countsSuspends = clockStepMs > 0 || wrongClockMs > 0;
    const trueMs = WALL_START + env.scheduler.now;
    const offsets = [...servers, ...metas].map((clock) => clock.now().wall - trueMs);
    this.#offsets = { min: Math.min(...offsets), max: Math.max(...offsets) };
    // Those steps add up until a majority is wrong.
    this.#isChecked = metas.length > 0 && clockStepMs === 0;
  }

  /** Steps one clock by up to ten years, or corrects the one that is wrong. */
  change(chance: Prng): void {
    const { scheduler, coverage } = this.#env;
    if (this.#wrong !== undefined) return this.correct();
    // The last report of the corrected clock must not count together with the next wrong one.
    if (!this.#isChecked || scheduler.now < this.#correctedAt + FOUNDED_MS) return;
    const ms = logUniform(chance, 1000, 10 * YEAR_MS) * (chance.chance(0.5) ? 1 : -1);
    const clock = chance.pick(this.#clocks);
    this.#wrong = { clock, ms };
    clock.step(ms);
    coverage.hit(ms > 0 ? "clock.ahead" : "clock.behind");
  }

  correct(): void {
    this.#wrong?.clock.step(-this.#wrong.ms);
    this.#wrong = undefined;
    this.#correctedAt = this.#env.scheduler.now;
  }

  /** A replica has admitted a write at `now`. */
  queued(op: object, now: Now): void {
    this.#queued.set(op, this.#env.scheduler.now - now.mono);
  }

  /** S24, for a write that a server evaluates at `now`. */
  check(node: string, op: object, now: Now, timestampUs: number): void {
    const { scheduler, swarm: { faults }, coverage, healed } = this.#env;
    // Worlds move all clocks when the faults are over.
    if (!this.#isChecked || healed) return;
    const trueMs = WALL_START + scheduler.now;
    const errorMs = ERROR_MS + DRIFT * scheduler.now;
    const aheadMs = Math.max(now.wall, timestampUs / 1000) - trueMs - this.#offsets.max;
    // A machine that was suspended is behind until it hears from the leader.
    const maySleep = faults.suspendMs > 0 || faults.sleepingLeaderMs > 0;
    // A write that a suspend overtakes uses a time at which it was already in progress.
    const sleptMs = scheduler.now - now.mono - (this.#queued.get(op) ?? scheduler.now - now.mono);
    const behindMs = maySleep ? 0 : trueMs - sleptMs + this.#offsets.min - now.wall;
    if (Math.max(aheadMs, behindMs) > errorMs) {
      const details = { node, aheadMs, behindMs };
      this.#env.fatal ??= new Violation("S24", "A write used a wrong time", details);
    }
    if (Math.abs(now.system! - now.wall) > 60_000) coverage.hit("clock.ignoredByWrite");
  }
}
