// Owns the log that one replica retains beyond what recovery needs. Every reason to retain some is a claim with a purpose, and
// the server's budget limits each purpose (src/space/log_budget.ts). Invariant: nothing after the durable decree is deleted, and
// what stays has no gap. docs/reference/disk-space.md, "Log budget".

import type { Decree } from "../../src/base/ids.ts";
import type { LogHold } from "../../src/schema/log_hold.ts";
import type { TableEnvs } from "../../src/schema/table_envs.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import type { LogBytes, LogDemand, LogPurpose } from "../../src/space/log_budget.ts";
import { learnerLogBytes } from "../../src/space/log_reserve.ts";
import type { PrivateLog } from "../wal/log.ts";
import type { OlderLog } from "../wal/older_log.ts";

/** Asks for the log from a decree on. Beyond `bytesMax`, its oldest part is deleted all the same. */
interface LogClaim {
  readonly name: string;
  readonly purpose: LogPurpose;
  readonly from: Decree;
  readonly bytesMax: number;
}

/** The logs of the active generation. */
interface Logs {
  readonly log: PrivateLog;
  readonly older: OlderLog;
  /** The holds in the manifest. A restart continues from their positions. */
  readonly saved: readonly LogHold[];
}

/** The log for a member that has left is kept for so long, and up to this multiple of `private-log-reserve-bytes`. */
const ABSENCE_MS = 30 * 60_000;
const ABSENCE_RESERVES = 16;
/** For this long, even a log that is larger than the data stays, because the meta leader chooses a learner by its start. */
const LEARNER_CHOICE_MS = 60_000;

/** The name of the claim that a replica starts with, until the server has divided its budget. */
export const RESERVE = "reserve";

/** The claims on one replica's log. The holds that its group replicates count as claims of consumers. */
export class RetainedLog {
  /** Set from the server's budget. Like claims, they apply from the next checkpoint or trim. */
  limits: LogBytes = { consumer: Infinity, learner: Infinity, absent: Infinity, reserve: Infinity };
  /** This replica's even share of the space for log on its disk. */
  shareBytes = Infinity;
  readonly #claims = new Map<string, LogClaim>();
  readonly #logs: () => Logs;
  readonly #reserveBytesMax: number;
  /** Since when the partition has lacked a member, monotonic ms. */
  #shortSince: number | undefined;

  /** @param reserveBytesMax The setting `private-log-reserve-bytes`. */
  constructor(logs: () => Logs, reserveBytesMax: number) {
    this.#logs = logs;
    this.#reserveBytesMax = reserveBytesMax;
    this.claim(RESERVE, "reserve", 0, Infinity);
  }

  /** Adds a claim, or replaces the one of the same name. */
  claim(name: string, purpose: LogPurpose, from: Decree, bytesMax: number): void {
    this.#claims.set(name, { name, purpose, from, bytesMax });
  }

  release(name: string): void {
    this.#claims.delete(name);
  }

  /** Claims as much as the table setting `changes.keep` specifies. */
  claimForTable({ changes }: TableEnvs): void {
    this.claim("changes.keep", "consumer", 1, changes.bytes);
  }

  /** Claims what the learners of a replica still need, which is nothing if it has none. */
  claimForLearners(
    { core, bytes }: {
      readonly core: { readonly learnersNeedFrom?: Decree };
      readonly bytes: number;
    },
  ): void {
    this.claim("learners", "learner", core.learnersNeedFrom ?? Infinity, learnerLogBytes(bytes));
  }

  /** Every member keeps the log for one that is away, because any of them may be the primary when it returns. */
  claimForAbsent(
    { core: { config }, bytes }: {
      readonly core: { readonly config?: PartitionConfig | undefined };
      readonly bytes: number;
    },
    now: number,
  ): void {
    if (config !== undefined) {
      const isShort = config.secondaries.length + 1 < config.maxReplicaCount;
      const hasLost = isShort && config.lastDrops.length > 0;
      this.#shortSince = hasLost ? this.#shortSince ?? now : undefined;
    }
    const shortMs = now - (this.#shortSince ?? -Infinity);
    const wanted = Math.max(bytes, shortMs < LEARNER_CHOICE_MS ? this.#reserveBytesMax : 0);
    const bytesMax = Math.min(wanted, ABSENCE_RESERVES * this.#reserveBytesMax);
    this.claim("absent member", "absent", 1, shortMs < ABSENCE_MS ? bytesMax : 0);
  }

  /** Log is deleted in whole segments, so a small reserve or share needs segments of at most this size. */
  get segmentBytes(): number {
    const reserve = Math.min(this.#claims.get(RESERVE)!.bytesMax, this.limits.reserve);
    return Math.min(reserve / 2, this.shareBytes / 4);
  }

  /** How much of the existing log is claimed. */
  demand(holds: readonly LogHold[]): LogDemand {
    const { log, older } = this.#logs();
    const demand = {
      total: log.bytes + older.bytes,
      consumer: 0,
      learner: 0,
      absent: 0,
      reserve: 0,
    };
    for (const claim of this.#all(holds)) {
      demand[claim.purpose] = Math.max(demand[claim.purpose], this.#bytesOf(claim));
    }
    return demand;
  }

  /** How much of the existing log each claim retains, except the reserve. The sizes overlap. */
  holders(holds: readonly LogHold[]): { readonly name: string; readonly bytes: number }[] {
    return this.#all(holds).filter(({ purpose }) => purpose !== "reserve")
      .map((claim) => ({ name: claim.name, bytes: this.#bytesOf(claim) }));
  }

  /** The names of the consumers that claim more than the budget allows. */
  consumersOverLimit(holds: readonly LogHold[]): string[] {
    return this.#all(holds).filter((one) =>
      one.purpose === "consumer" && this.#bytesOf(one) > this.limits.consumer
    )
      .map(({ name }) => name);
  }

  /** Deletes the log that is not claimed, and what exceeds the limit of a claim: the furthest behind first. */
  async collect(durable: Decree, holdsNow: () => readonly LogHold[]): Promise<void> {
    const { log, older } = this.#logs();
    for (let step = 0, isLast = false; !isLast; step++) {
      let [upTo, others] = [durable, 0];
      // A hold can arrive at any await, so the limits are read immediately before each log is cut. Within a step they only get
      // stricter, because cutting the replica's own log further than the older one would leave a hole between them.
      const tighten = (): void => {
        const behind = this.#all([...this.#logs().saved, ...holdsNow()])
          .filter(({ purpose, from }) => purpose !== "reserve" && from - 1 <= durable)
          .sort((a, b) => a.from - b.from);
        const next = behind[step];
        isLast = next === undefined;
        // The last mutation that a follower has proves the place from which it wants to go on.
        if (next !== undefined) upTo = Math.min(upTo, next.from - 2);
        others = Math.max(others, ...behind.slice(0, step).map((claim) => this.#limitOf(claim)));
      };
      // First, or there would be a hole before the log. Learners do not need it.
      await older.collect(() => {
        tighten();
        return { upTo, reserveBytes: others - log.bytes };
      });
      tighten();
      const reserves = this.#all([]).filter(({ purpose }) => purpose === "reserve")
        .map((claim) => Math.min(this.#bytesOf(claim), this.#limitOf(claim)));
      await log.collect(upTo, Math.max(others, ...reserves));
    }
  }

  #all(holds: readonly LogHold[]): LogClaim[] {
    const held = holds.map(({ name, from, bytesMax }): LogClaim => ({
      name,
      purpose: "consumer",
      from,
      bytesMax,
    }));
    return [...this.#claims.values(), ...held].filter(({ from, bytesMax }) =>
      from < Infinity && bytesMax > 0
    );
  }

  /** Whole segments are kept. A claim's own limit is rounded up to them, and the budget is rounded down. */
  #limitOf(claim: LogClaim): number {
    const limit = this.limits[claim.purpose];
    if (this.#bytesOf(claim) <= limit) return claim.bytesMax;
    const { log, older } = this.#logs();
    return limit < log.bytes
      ? log.recentBytes(0, limit)
      : log.bytes + older.recentBytes(0, limit - log.bytes);
  }

  /** The size of the segments that a claim retains if the budget does not limit it. */
  #bytesOf({ purpose, from, bytesMax }: LogClaim): number {
    const { log, older } = this.#logs();
    if (purpose === "reserve") {
      return Math.min(this.#reserveBytesMax, log.recentBytes(from, bytesMax));
    }
    const own = log.coveringBytes(from - 1, bytesMax);
    return own < bytesMax && from <= older.until.decree ? own + older.bytes : own;
  }
}
