// How a meta server decides the cluster time: its own system clock and those that replica servers report in their heartbeats
// have one vote each. Invariant: an established time moves only when a majority of all known servers says that it is wrong, and a
// large forward move delays irreversible deletions. docs/internals/time.md.

import { machineWall, type Now } from "../../base/clock.ts";
import { CLOCK_TOLERANCE_MS, ClusterTime, type OnClockEvent } from "../../base/cluster_time.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ClockReport, ClockVerdict } from "../../schema/messages/clock_records.ts";
import { TIME_UNDECIDED, touchMs } from "../../schema/messages/meta_rpc.ts";
import type { MetaSettings } from "./io.ts";

/** A forward move of more than this delays deletions, in ms. */
const LARGE_STEP_MS = 60_000;
/** With more voters than this, they are counted at intervals and not at every heartbeat. */
const FEW_VOTERS = 16;
const COUNT_INTERVAL_MS = 100;

type ClockSettings = Pick<MetaSettings, "beaconIntervalMs" | "graceMs" | "clockStepDelayMs">;

/** A server's last report. Its times are minus this server's monotonic clock, and too early by the heartbeat's delay. */
interface Vote {
  readonly system: number;
  /** The cluster time that the server keeps, if it knows one. */
  readonly time: number | undefined;
  readonly heardAt: number;
}

/** A report that only a wrong clock or a delayed heartbeat can explain. */
interface Doubt {
  /** As in {@link Vote}. */
  readonly system: number;
  readonly heardAt: number;
}

/** See the file comment. Every `machine` parameter is a reading of the machine's own clocks. */
export class ClockVote {
  readonly time: ClusterTime;
  readonly #settings: ClockSettings;
  readonly #onEvent: OnClockEvent;
  readonly #votes = new Map<NodeId, Vote>();
  /** Servers whose report counts once they repeat it. */
  readonly #doubts = new Map<NodeId, Doubt>();
  /** Servers of builds that report no clock. */
  readonly #abstainers = new Set<NodeId>();
  /** `tentative`: too few servers are up to decide, so they get a time but delete nothing by it. */
  #state: "open" | "tentative" | "agreed" = "open";
  /** Monotonic ms. */
  #openSince: number | undefined;
  #countedAt = -Infinity;
  /** Since when a majority has been behind the cluster time, and the latest time that it allowed meanwhile. */
  #behind: { readonly since: number; latest: number } | undefined;
  /** The time before a large step, minus the monotonic clock, and when the step was. */
  #delay: { readonly base: number; readonly since: number } | undefined;
  #isPending = false;
  /** The vote is open because this server's own clock has stepped. */
  #isAfterStep = false;
  /** A majority has agreed on the time, under this leader or an earlier one. Otherwise it is at best a guess. */
  #isBacked = false;
  /** The last backed time that a minority's guess replaced, minus the monotonic clock. */
  #replacedBase: number | undefined;
  /** The time is withheld because a report contradicts the others. That may also be a single delayed heartbeat. */
  #isDisputed = false;
  /** The contradicting clocks have repeated their reports. */
  #isDisputeConfirmed = false;

  constructor(
    settings: ClockSettings,
    onEvent: OnClockEvent,
  ) {
    this.#settings = settings;
    this.#onEvent = onEvent;
    this.time = new ClusterTime({ onEvent });
  }

  /** Whether this server has just started, and is about to hear the clocks that can correct its own. */
  get isPending(): boolean {
    return this.#isPending;
  }

  /** Whether the cluster has no time, because the clocks disagree and neither a majority nor an earlier agreement decides. */
  get isDisputed(): boolean {
    return this.#isDisputeConfirmed;
  }

  /** Long enough to hear every running server. */
  get #listenMs(): number {
    return touchMs(this.#settings.beaconIntervalMs);
  }

  /** By how much a server's system clock is ahead of the cluster time, in ms; `undefined` if it has not reported lately. */
  offsetMs(node: NodeId, now: Now): number | undefined {
    const vote = this.#votes.get(node);
    if (vote === undefined) return undefined;
    // In a dispute, the only reference is this server's own clock.
    const measured = vote.system - ((this.#isDisputed ? machineWall(now) : now.wall) - now.mono);
    if (vote.time === undefined) return Math.round(measured);
    // The sender's own comparison does not include the delay of the heartbeat.
    const reported = vote.system - vote.time;
    return Math.round(reported === 0 && agree(measured, 0) ? measured : reported);
  }

  /** Takes the report of a heartbeat. */
  hear(machine: Now, node: NodeId, report: ClockReport | undefined): void {
    if (report === undefined) {
      this.#votes.delete(node);
      this.#doubts.delete(node);
      return void this.#abstainers.add(node);
    }
    const { mono } = machine;
    const { system, time, delay } = report;
    this.#abstainers.delete(node);
    const vote = { system: system - mono, time: time && time - mono, heardAt: mono };
    if (this.#isPrompt(machine, node, vote)) {
      this.#votes.set(node, vote);
      this.#doubts.delete(node);
    }
    if (this.#state !== "agreed" && delay !== undefined && delay.time > 0) {
      this.#delay ??= { base: delay.time - mono, since: mono - delay.ageMs };
    }
  }

  /**
   * Whether a heartbeat arrived without much delay. It did if it matches this server's clock or time, or an earlier heartbeat: a
   * wrong clock repeats its error, but heartbeats that were held up arrive together or with different delays.
   */
  #isPrompt(machine: Now, node: NodeId, { system, time = system, heardAt }: Vote): boolean {
    // A delay can cancel the error of a clock that is ahead, so a clock that its own server ignores proves nothing.
    const isSameClock = agree(system, time) && agree(system, machine.wall - machine.mono);
    if (isSameClock || agree(time, this.#base(machine))) return true;
    const [counted, doubt] = [this.#votes.get(node), this.#doubts.get(node)];
    if (counted !== undefined && agree(system, counted.system)) return true;
    // A delay cannot make a report later than the one that counts.
    if (
      counted !== undefined && system > counted.system &&
      time > (counted.time ?? counted.system) + CLOCK_TOLERANCE_MS
    ) return true;
    if (doubt !== undefined && agree(system, doubt.system)) {
      return heardAt - doubt.heardAt >= this.#settings.beaconIntervalMs / 2;
    }
    this.#doubts.set(node, { system, heardAt });
    return false;
  }

  /** What the leader tells a server. */
  verdict(machine: Now): ClockVerdict {
    const isDisputed = this.#isDisputed;
    if (this.#state === "open") return { time: undefined, delay: undefined, isDisputed };
    const { wall, deletion = wall } = this.time.read(machine);
    const time = Math.max(0, Math.floor(wall));
    if (this.#state === "tentative") return { time, delay: { time: 0, ageMs: 0 }, isDisputed };
    const delay = this.#delay &&
      { time: Math.floor(deletion), ageMs: Math.floor(machine.mono - this.#delay.since) };
    return { time, delay, isDisputed };
  }

  /** The time that goes with routes. */
  timeForClients(machine: Now): number | undefined {
    if (this.#isDisputed) return TIME_UNDECIDED;
    if (!this.time.isKnown) return undefined;
    if (this.#isAfterStep || !this.time.isConfirmed(machine)) return TIME_UNDECIDED;
    return Math.max(1, Math.floor(this.time.read(machine).wall));
  }

  /** Counts the votes. @param servers Number of replica servers, dead or alive; `undefined` unless this server leads. */
  count(machine: Now, servers: number | undefined): void {
    const { mono } = machine;
    const own = this.time.observe(machine);
    if (own === "unsure") return;
    if (own === "stepped") {
      // If the machine was suspended, the votes have aged by an unknown time.
      this.#votes.clear();
      this.#isAfterStep = true;
      this.#reopen(mono);
    }
    this.#openSince ??= mono;
    if (this.#votes.size > FEW_VOTERS && mono - this.#countedAt < COUNT_INTERVAL_MS) return;
    this.#countedAt = mono;
    for (const reports of [this.#votes, this.#doubts]) {
      for (const [node, { heardAt }] of reports) {
        if (mono - heardAt > 2 * this.#listenMs) reports.delete(node);
      }
    }
    if (servers === undefined) this.#reopen(mono);
    if (this.#state === "open") this.#adoptKeptTime(machine);
    let heard = this.#votes.size;
    for (const node of this.#doubts.keys()) if (!this.#votes.has(node)) heard++;
    const voters = Math.max(heard, (servers ?? 0) - this.#abstainers.size);
    const rounds = heard > this.#votes.size ? 2 : 1;
    const hasListened = mono - this.#openSince >= rounds * this.#listenMs;
    if (servers !== undefined && this.#votes.size > 0) this.#decide(machine, voters, hasListened);
    this.#noteDispute(machine, hasListened && servers !== undefined);
    const isAlone = heard === 0 && (voters === 0 || this.#abstainers.size > 0);
    if (!this.time.isKnown && isAlone && servers !== undefined) this.time.useSystemClock();
    if (this.#state !== "open" || hasListened || servers === undefined) this.#isAfterStep = false;
    this.#isPending = this.#isDisputed || (!this.time.isKnown && !isAlone && !hasListened);
    this.#updateDelay(machine);
  }

  /** The offset of each reported clock from this server's own, in ms, including those that await their confirmation. */
  #offsets({ wall, mono }: Now): Map<NodeId, number> {
    const reports = [...this.#votes, ...this.#doubts];
    return new Map(reports.map(([node, { system }]) => [node, Math.round(system - wall + mono)]));
  }

  /** Whether nothing backs the time and some clocks contradict each other. */
  #isContested(machine: Now): boolean {
    if (this.#isBacked) return false;
    const offsets = [0, ...this.#offsets(machine).values()];
    return !agree(Math.min(...offsets), Math.max(...offsets));
  }

  /** A write that finds a row expired replaces it for good, so a guess is withdrawn as soon as one clock contradicts it. */
  #noteDispute(machine: Now, hasListened: boolean): void {
    this.#isDisputed = (hasListened || this.#state === "tentative") && this.#isContested(machine);
    if (!this.#isDisputed) return void (this.#isDisputeConfirmed = false);
    this.#state = "open";
    if (this.#isDisputeConfirmed) return;
    const clocks = [
      machine.wall - machine.mono,
      ...this.#votes.values().map(({ system }) => system),
    ];
    if (agree(Math.min(...clocks), Math.max(...clocks))) return;
    this.#isDisputeConfirmed = true;
    this.#onEvent("clocksDisputed", Object.fromEntries(this.#offsets(machine)));
  }

  #reopen(mono: number): void {
    this.#state = "open";
    this.#openSince = mono;
    this.#behind = undefined;
  }

  /** The time that running servers keep survives a change of the leader, whatever the new leader's clock says. */
  #adoptKeptTime(machine: Now): void {
    const kept = [...this.#votes.values()].flatMap(({ time }) => time ?? []);
    if (kept.length === 0) return;
    this.#isBacked = true;
    const base = this.#base(machine);
    const median = medianNear(kept, base);
    // Heartbeats that were delayed make the kept time look earlier than it is.
    const isLate = this.time.isKnown && median < base && base - median < 2 * this.#listenMs;
    this.time.set(machine, machine.mono + (isLate || agree(median, base) ? base : median));
  }

  #decide(machine: Now, voters: number, hasListened: boolean): void {
    const votes = [...this.#votes.values()];
    const own = machine.wall - machine.mono;
    const clocks = [own, ...votes.map(({ system }) => system)].sort((a, b) => a - b);
    const majority = Math.floor((voters + 1) / 2) + 1;
    const isUnanimous = agree(clocks[0]!, clocks.at(-1)!);
    if (!isUnanimous && !this.#isBacked && this.#replacedBase !== undefined) {
      // The guess would not have been made if this clock had been heard earlier.
      this.#isBacked = true;
      this.time.set(machine, machine.mono + this.#replacedBase);
    }
    let base = this.#base(machine);
    // After a power failure, the machine with the wrong clock may be the first one back.
    const mayGuess = !this.#isContested(machine) &&
      (this.time.isKnown || machine.mono - this.#openSince! >= this.#settings.graceMs);
    if (clocks.length < majority) {
      if (this.#state === "agreed") return;
      if (!hasListened || !mayGuess || !(isUnanimous || this.time.isKnown)) return;
      this.#state = "tentative";
      if (isUnanimous && !agree(own, base) && this.#isBacked) {
        this.#isBacked = false;
        this.#replacedBase = base;
      }
      // After a suspend, the kept time is behind every clock.
      return this.#move(machine, isUnanimous ? own : Math.max(base, clocks[0]!));
    }
    // A majority says that it is at least `earliest`, and a majority that it is at most `latest`.
    const [earliest, latest] = [clocks.at(-majority)!, clocks[majority - 1]!];
    if (this.#state !== "agreed") {
      const wanted = Math.max(base, earliest);
      const isBacked = clocks.filter((clock) => agree(clock, wanted)).length >= majority;
      if (!isBacked && !hasListened) return;
      if (!isBacked) {
        // Nothing can decide between the only two clocks of a cluster.
        if (voters === 1 && this.#isContested(machine)) return;
        // The replica servers decide a tie, because a meta server often shares its machine with one of them.
        const times = votes.map(({ time, system }) => time ?? system);
        const median = medianNear(times, base);
        const isDecided = times.length === voters ||
          2 * times.filter((time) => agree(time, median)).length > voters;
        // The system clocks of a minority do not replace a time that this server has kept.
        const guess = isDecided || !this.time.isKnown
          ? median
          : medianNear(votes.map(({ time }) => time ?? base), base);
        base = guess - latest > CLOCK_TOLERANCE_MS ? latest : guess;
        if (!isDecided) {
          if (!mayGuess) return;
          this.#state = "tentative";
          return this.#move(machine, Math.max(base, earliest));
        }
      }
      this.#state = "agreed";
      this.#isBacked = true;
    }
    if (earliest - base > CLOCK_TOLERANCE_MS) base = earliest;
    this.#move(machine, this.#movedBack(machine.mono, base, latest));
  }

  /** Delayed heartbeats look like clocks that are behind, so the time moves back only if they stay behind. */
  #movedBack(mono: number, base: number, latest: number): number {
    if (base - latest <= CLOCK_TOLERANCE_MS) {
      this.#behind = undefined;
      return base;
    }
    const behind = this.#behind ??= { since: mono, latest };
    behind.latest = Math.max(behind.latest, latest);
    // Every vote of the start has been replaced or has expired by then.
    if (mono - behind.since <= 2 * this.#listenMs) return base;
    this.#behind = undefined;
    return behind.latest;
  }

  #move(machine: Now, base: number): void {
    const before = this.#base(machine);
    const stepMs = Math.round(base - before);
    const isLarge = this.time.isKnown && stepMs > LARGE_STEP_MS;
    this.time.set(machine, machine.mono + base);
    const delayMs = this.#settings.clockStepDelayMs;
    if (!isLarge || delayMs === 0) return;
    this.#delay = { base: Math.min(before, this.#delay?.base ?? Infinity), since: machine.mono };
    this.#onEvent("deletionDelayed", { stepMs, delayMs });
  }

  #updateDelay(machine: Now): void {
    if (this.#delay !== undefined) {
      const isOver = machine.mono - this.#delay.since >= this.#settings.clockStepDelayMs;
      const isUndone = this.#state === "agreed" &&
        this.#base(machine) - this.#delay.base < LARGE_STEP_MS / 2;
      if (isOver || isUndone) this.#delay = undefined;
    }
    const time = machine.mono + (this.#delay?.base ?? Infinity);
    this.time.delayDeletion(machine, this.#state === "agreed" ? time : 0);
  }

  /** The cluster time minus the monotonic clock. */
  #base(machine: Now): number {
    return this.time.read(machine).wall - machine.mono;
  }
}

function agree(a: number, b: number): boolean {
  return Math.abs(a - b) <= CLOCK_TOLERANCE_MS;
}

/** The median; of two middle values, the one that is closer to `near`. */
function medianNear(values: readonly number[], near: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const [low, high] = [sorted[(sorted.length - 1) >> 1]!, sorted[sorted.length >> 1]!];
  return near - low <= high - near ? low : high;
}
