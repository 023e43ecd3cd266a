// The cluster time as one process keeps it. The process uses its system clock while that agrees with the cluster, and otherwise
// counts on its monotonic clock from the last agreed time. Invariant: once the time is known, a step of the system clock never
// changes it without the word of another server. docs/internals/time.md.

import { type Clock, type Now, sleptMs, uptime } from "./clock.ts";

/** A system clock that is further from the cluster time is ignored, in ms. It is used again within half of this. */
export const CLOCK_TOLERANCE_MS = 500;
/** A smaller change between the system clock and the monotonic clock is not a step, in ms. */
const STEP_MS_MIN = 100;

/** Size of the state that the threads of a server share. */
export const CLUSTER_TIME_BYTES = 32;
/** Indexes into that state. The bases are Unix ms minus the writer's monotonic ms. */
const [MODE, BASE, DELETION_BASE, SUSPENDED] = [0, 1, 2, 3];
/** A lease can outlast a short suspend, so that counts at once, in ms. A longer one needs the word of another server. */
const COUNTED_SUSPEND_MS_MAX = 30_000;

const Mode = {
  /** Nothing has been heard yet: the system clock is used, but nothing is deleted by it. */
  UNKNOWN: 0,
  /** The system clock agrees with the cluster. */
  SYSTEM: 1,
  /** The system clock is ignored. */
  MONOTONIC: 2,
  /** The peers are too old to compare clocks, so the system clock is used whatever it does. */
  UNCHECKED: 3,
} as const;

/** Log levels and messages for what happens to the time. */
export const CLOCK_EVENTS = {
  clockStepped: [
    "warn",
    "The system clock stepped; this process keeps the cluster time unless most servers step too",
  ],
  clockIgnored: ["warn", "The system clock differs from the cluster time and is ignored"],
  clockAccepted: ["info", "The system clock agrees with the cluster time and is used again"],
  timeMoved: ["warn", "The cluster time moved to follow the clocks of most servers"],
  clocksDisputed: [
    "warn",
    "The clocks disagree without a majority, so nothing is served; correct the wrong clock or " +
    "start more replica servers. Offsets from this server's clock, in ms",
  ],
  deletionDelayed: [
    "warn",
    "The clocks of most servers stepped forward, so expired data is kept for now; if the new " +
    "time is wrong, correct the clocks before the delay ends",
  ],
} as const;

/** Receives an event with its size in ms. */
export type OnClockEvent = (
  event: keyof typeof CLOCK_EVENTS,
  details: Readonly<Record<string, number>>,
) => void;

/** Writes the events to a log. */
export function logClockEvents(
  log: (level: "warn" | "info", message: string, details: Record<string, number>) => void,
): OnClockEvent {
  return (event, details) => log(CLOCK_EVENTS[event][0], CLOCK_EVENTS[event][1], details);
}

/** Whether the system clock stepped, or the machine was suspended, between two readings of the machine's clocks. */
export function hasStepped(now: Now, since: Now): boolean {
  return Math.abs(now.wall - since.wall - (now.mono - since.mono)) > STEP_MS_MIN ||
    sleptMs(now, since) > STEP_MS_MIN;
}

/** See the file comment. Every `machine` parameter is a reading of the machine's own clocks. */
export class ClusterTime {
  readonly #state: Float64Array;
  readonly #aheadMs: number;
  readonly #onEvent: OnClockEvent;
  /** The last reading that {@link observe} accepted. */
  #observed: Now | undefined;
  #suspectsStep = false;
  #confirmed: Now | undefined;
  /** By how much the cluster time was ahead of the system clock at {@link #confirmed}. */
  #confirmedAheadMs = 0;
  /** The least by which the system clock differed when it was last accepted. */
  #toleratedMs = 0;

  /**
   * @param options `state` has {@link CLUSTER_TIME_BYTES} bytes and one writer. A thread that only reads it passes `aheadMs`,
   * by which the writer's monotonic clock is ahead of its own.
   */
  constructor(options: { onEvent?: OnClockEvent; state?: Float64Array; aheadMs?: number } = {}) {
    this.#state = options.state ?? new Float64Array(CLUSTER_TIME_BYTES / 8);
    this.#aheadMs = options.aheadMs ?? 0;
    this.#onEvent = options.onEvent ?? (() => {});
  }

  /** Whether the time has ever been compared with that of the cluster. */
  get isKnown(): boolean {
    return this.#state[MODE] === Mode.SYSTEM || this.#state[MODE] === Mode.MONOTONIC;
  }

  /** False after a step until the next {@link set}: the machine may have been suspended, and its monotonic clock with it. */
  isConfirmed(machine: Now): boolean {
    if (this.#state[MODE] === Mode.UNCHECKED) return true;
    return this.#confirmed !== undefined && !hasStepped(machine, this.#confirmed);
  }

  /** Converts a reading of the machine's clocks into the cluster time. */
  read({ mono, wall: system, suspended }: Now): Now {
    const state = this.#state;
    const mode = state[MODE];
    if (mode === Mode.UNKNOWN) return { mono, wall: system, system, deletion: 0, suspended };
    if (mode === Mode.UNCHECKED) return { mono, wall: system, system, deletion: system, suspended };
    const base = state[BASE]!;
    const suspendMs = Math.min((suspended ?? 0) - state[SUSPENDED]!, COUNTED_SUSPEND_MS_MAX);
    const counted = mono + this.#aheadMs + base + Math.max(0, suspendMs);
    // Every reading is checked, because requests run before the timer that would notice a step.
    const isRight = mode === Mode.SYSTEM && Math.abs(system - counted) <= STEP_MS_MIN;
    const wall = isRight ? system : Math.floor(counted);
    const delayed = Math.floor(mono + this.#aheadMs + state[DELETION_BASE]!);
    return { mono, wall, system, deletion: Math.max(0, Math.min(wall, delayed)), suspended };
  }

  /** By how much the system clock is ahead of the cluster time, in ms. */
  offsetMs(machine: Now): number {
    const ignoredMs = machine.wall - this.read(machine).wall;
    return Math.round(ignoredMs === 0 ? this.#toleratedMs : ignoredMs);
  }

  /** The cluster time as a clock. */
  over(machine: Clock): Clock {
    const mono = machine.mono?.bind(machine) ?? (() => machine.now().mono);
    return { now: () => this.read(machine.now()), mono, machine };
  }

  /** Looks for a step of the system clock; call it regularly. After "unsure", the next call decides. */
  observe(machine: Now): "steady" | "unsure" | "stepped" {
    const before = this.#observed ?? machine;
    const isStep = hasStepped(machine, before);
    // A thread that is descheduled between reading the two clocks sees a step once.
    this.#suspectsStep = isStep && !this.#suspectsStep;
    if (this.#suspectsStep) return "unsure";
    this.#observed = machine;
    const isSystem = this.#state[MODE] === Mode.SYSTEM;
    if (!isStep) {
      if (isSystem) this.#store(machine, machine.wall);
      return "steady";
    }
    if (isSystem) this.#state[MODE] = Mode.MONOTONIC;
    if (this.isKnown) {
      const stepMs = Math.round(machine.wall - before.wall - (machine.mono - before.mono));
      this.#onEvent("clockStepped", { stepMs, offsetMs: this.offsetMs(machine) });
    }
    return "stepped";
  }

  /** Learns that the cluster time is now between `earliest` and `latest`, in Unix ms. */
  set(machine: Now, earliest: number, latest = earliest): void {
    const state = this.#state;
    const { isKnown } = this;
    const wasIgnored = state[MODE] === Mode.MONOTONIC;
    const before = this.read(machine).wall;
    const { wall: system } = machine;
    const isRight = wasIgnored
      ? Math.max(system - earliest, latest - system) <= CLOCK_TOLERANCE_MS / 2
      : Math.max(system - latest, earliest - system) <= CLOCK_TOLERANCE_MS;
    const wall = isRight ? system : Math.min(Math.max(before, earliest), latest);
    // Readings are rounded down, so the time would fall behind if each were stored again.
    if (isRight || !wasIgnored || Math.abs(wall - before) >= 1) this.#store(machine, wall);
    state[MODE] = isRight ? Mode.SYSTEM : Mode.MONOTONIC;
    this.#confirmed = machine;
    this.#confirmedAheadMs = wall - system;
    this.#toleratedMs = isRight ? system - Math.min(Math.max(system, earliest), latest) : 0;
    if (isRight === wasIgnored) {
      const offsetMs = this.offsetMs(machine);
      this.#onEvent(isRight ? "clockAccepted" : "clockIgnored", { offsetMs });
    }
    const byMs = Math.round(wall - before);
    const hasMoved = isKnown && (wasIgnored || isRight) && Math.abs(byMs) > CLOCK_TOLERANCE_MS;
    if (hasMoved) this.#onEvent("timeMoved", { byMs });
  }

  /**
   * Learns the time from the response to a request that was sent at `sent`.
   *
   * @returns False if the response was ignored, because the machine may have been suspended since.
   */
  hear(machine: Now, sent: Now, time: number): boolean {
    if (hasStepped(machine, sent)) return false;
    // Both readings agree, so a step before them is real. It is reported before what follows from it.
    if (this.observe(machine) === "unsure") this.observe(machine);
    this.set(machine, time, time + machine.mono - sent.mono);
    return true;
  }

  /**
   * Makes up for a suspend while no meta server leads. The time moves forward only as far as both this machine's clocks and
   * another server's `time` (Unix ms) show, and stays unconfirmed.
   */
  catchUp(machine: Now, time: number): void {
    if (!this.isKnown || this.isConfirmed(machine)) return;
    const confirmed = this.#confirmed ?? machine;
    const own = Math.max(machine.wall, confirmed.wall + uptime(machine) - uptime(confirmed));
    const wall = Math.min(time, own + this.#confirmedAheadMs);
    const byMs = Math.round(wall - this.read(machine).wall);
    if (byMs <= CLOCK_TOLERANCE_MS) return;
    if (this.observe(machine) === "unsure") this.observe(machine);
    this.#store(machine, wall);
    this.#state[MODE] = Mode.MONOTONIC;
    this.#onEvent("timeMoved", { byMs });
  }

  #store(machine: Now, wall: number): void {
    // In this order, so that no other thread counts a suspend twice.
    this.#state[SUSPENDED] = machine.suspended ?? 0;
    this.#state[BASE] = wall - machine.mono;
  }

  /** Makes irreversible deletions count from an earlier time, in Unix ms. 0 stops them, and `Infinity` ends the delay. */
  delayDeletion(machine: Now, time: number): void {
    this.#state[DELETION_BASE] = time === 0 ? -Infinity : time - machine.mono;
  }

  /** Uses the system clock unchecked, until the next {@link set}. */
  useSystemClock(): void {
    this.#state[MODE] = Mode.UNCHECKED;
  }
}
