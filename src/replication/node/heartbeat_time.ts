// A replica server's part in deciding the cluster time: it reports its clocks with every heartbeat, and adopts the time in the
// leader's response. docs/internals/time.md.

import { deletionTime, type Now } from "../../base/clock.ts";
import { CLOCK_TOLERANCE_MS, type ClusterTime } from "../../base/cluster_time.ts";
import type { ClockReport, ClockVerdict } from "../../schema/messages/clock_records.ts";

/** See the file comment. Every parameter of the type `Now` is a reading of the machine's own clocks. */
export class HeartbeatTime {
  readonly time: ClusterTime;
  /** Monotonic ms of the step that delays deletions. */
  #delayedSince: number | undefined;
  /** When the heartbeat with the newest verdict was sent, in monotonic ms. */
  #newestAt = -Infinity;
  /** Whether a majority has backed the time. A tentative time must not come back to the leader as evidence. */
  #isBacked = false;
  #isDisputed = false;

  constructor(time: ClusterTime) {
    this.time = time;
  }

  /** Whether this server must not serve, because the clocks disagree and no majority has backed its time. */
  get isDisputed(): boolean {
    return this.#isDisputed;
  }

  report(machine: Now): ClockReport {
    const { wall, deletion = wall } = this.time.read(machine);
    const since = this.#delayedSince;
    return {
      system: wholeMs(machine.wall),
      time: this.#isBacked && this.time.isKnown ? wholeMs(wall) : undefined,
      delay: since === undefined
        ? undefined
        : { time: wholeMs(deletion), ageMs: wholeMs(machine.mono - since) },
    };
  }

  /** The time that goes with an outage vote. It is the deletion time, so that a step in doubt cannot spread without its delay. */
  timeForVote(machine: Now): number | undefined {
    return this.time.isKnown ? wholeMs(deletionTime(this.time.read(machine))) : undefined;
  }

  /** Takes the leader's response to a heartbeat. */
  hear(machine: Now, sent: Now, verdict: ClockVerdict | undefined): void {
    if (sent.mono < this.#newestAt || verdict === undefined) return;
    this.#newestAt = sent.mono;
    this.#isDisputed ||= verdict.isDisputed === true && !this.#isBacked;
    const { time, delay } = verdict;
    if (time === undefined) return;
    // First the delay, so that no other thread sees the new time without it.
    if (delay !== undefined) this.time.delayDeletion(machine, delay.time);
    const before = this.time.read(machine).wall;
    if (!this.time.hear(machine, sent, time)) return;
    this.#isDisputed = false;
    if (delay === undefined) this.time.delayDeletion(machine, Infinity);
    if (Math.abs(this.time.read(machine).wall - before) > CLOCK_TOLERANCE_MS) {
      this.#isBacked = false;
    }
    this.#isBacked ||= delay?.time !== 0;
    this.#delayedSince = delay?.time ? machine.mono - delay.ageMs : undefined;
  }
}

function wholeMs(ms: number): number {
  return Math.max(0, Math.floor(ms));
}
