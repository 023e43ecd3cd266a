// Applies the server-wide limits on size and age to the log reserve of each replica. A checkpoint deletes the segments beyond
// them; this service does it for idle replicas, which take no checkpoints. Log that recovery, a subscription, a backup or
// another cluster needs is never affected. A nearly full disk keeps no reserve, and takes checkpoints early to free the
// rest of the log. docs/operate/disk-space.md, "Retention".

import { type Decree, formatPartition } from "../../../../src/base/ids.ts";
import {
  DecreeAges,
  fairShare,
  LOG_SHARE,
  SMALL_SERVER_BYTES,
} from "../../../../src/space/log_reserve.ts";
import { keepLearnerLog, type ReserveLimits } from "../../../../storage/replicas/replica_store.ts";
import { type ShardHost, type ShardService, shareOf } from "../../service.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import { reportFailure } from "../../../../src/observe/background.ts";

const CHECK_MS = 2000;
/** Replicas that one check trims at most; each takes some syncs. */
const TRIMS_MAX = 16;
/** A smaller excess is not worth trimming. */
const EXCESS_BYTES_MIN = 1024 * 1024;
/** Consumers may hold the excess, so a trim is not repeated sooner. */
const TRIM_PAUSE_MS = 60_000;
/** Checkpoints that one check starts at most on a nearly full disk. */
const CHECKPOINTS_MAX = 4;
/** The log for a member that has left is kept for so long, and up to this multiple of `private-log-reserve-bytes`. */
const ABSENCE_MS = 30 * 60_000;
const ABSENCE_RESERVES = 16;
const NO_LIMITS = { from: 0, bytesMax: Infinity };
const NO_RESERVE = { from: 0, bytesMax: 0 };

interface Tracked {
  /** For `retention`. */
  readonly ages: DecreeAges;
  /** For `private-log-reserve-age`. */
  readonly recentAges: DecreeAges;
  committed: Decree;
  /** Monotonic ms. */
  changedAt: number;
  trimmedAt: number;
  /** The decree of the last empty write. */
  emptyWrite: Decree;
  /** Since when the partition has lacked a member, monotonic ms. */
  shortSince?: number | undefined;
}

type Host = Pick<
  ShardHost,
  "clock" | "logger" | "drivers" | "settings" | "shardCount"
>;

/** Starts the service of a shard. */
export function startLogRetention(host: Host): ShardService {
  const tracked = new WeakMap<Replica, Tracked>();
  let checkAt = 0;
  return {
    tick() {
      const now = host.clock.now().mono;
      if (now < checkAt) return;
      checkAt = now + CHECK_MS;
      const drivers = [...host.drivers.values()].filter(({ closed }) => !closed);
      const bytesMax = shareOfBudget(host, drivers);
      const excessMin = Math.min(EXCESS_BYTES_MIN, host.settings.logs.privateLogSegmentBytes);
      const pauseMs = Math.min(TRIM_PAUSE_MS, recentMsOf(host));
      const urgent: Replica[] = [];
      let trims = 0;
      for (const driver of drivers) {
        const { committed, durable } = driver.core;
        const one = tracked.get(driver) ?? track(committed, now);
        tracked.set(driver, one);
        if (committed !== one.committed) [one.committed, one.changedAt] = [committed, now];
        keepLearnerLog(driver);
        keepForAbsent(host, driver, one, now);
        const excess = driver.store.limitReserve(limitsOf(host, driver, one, bytesMax, now));
        if (excess < excessMin) continue;
        const { isScarce } = driver.store;
        if (isScarce && durable < committed) urgent.push(driver);
        const isIdle = durable === committed && one.changedAt < now;
        const isDue = isIdle && (isScarce || now - one.trimmedAt >= pauseMs);
        if (isDue && trims++ < TRIMS_MAX) trim(host, driver, one, now);
      }
      urgent.sort((a, b) => b.store.logBytes - a.store.logBytes);
      for (const one of urgent.slice(0, CHECKPOINTS_MAX)) one.deliver({ kind: "checkpointDue" });
    },
  };
}

function track(committed: Decree, now: number): Tracked {
  const [ages, recentAges] = [new DecreeAges(), new DecreeAges()];
  return { ages, recentAges, committed, changedAt: now, trimmedAt: -Infinity, emptyWrite: -1 };
}

/** Every member keeps the log for one that is away, because any of them may be the primary when it returns. */
function keepForAbsent(
  host: Host,
  { core, store, bytes }: Replica,
  one: Tracked,
  now: number,
): void {
  const { config } = core;
  if (config !== undefined) {
    const isShort = config.secondaries.length + 1 < config.maxReplicaCount;
    one.shortSince = isShort && config.lastDrops.length > 0 ? one.shortSince ?? now : undefined;
  }
  const isKept = now - (one.shortSince ?? -Infinity) < ABSENCE_MS;
  const bytesMax = Math.min(bytes, ABSENCE_RESERVES * host.settings.logs.privateLogReserveBytes);
  store.keepLog("absent member", isKept ? 1 : Infinity, bytesMax);
}

/** The largest reserve per replica with which the shard stays within its part of the server's budget. */
function shareOfBudget(host: Host, drivers: readonly Replica[]): number {
  const { logs, retention } = host.settings;
  const dataBytes = drivers.reduce((sum, { bytes }) => sum + bytes, 0);
  const budget = Math.min(
    shareOf(LOG_SHARE * retention.retentionBytes, host),
    Math.max(dataBytes, shareOf(SMALL_SERVER_BYTES, host)),
  );
  const sizes = drivers.map(({ store }) => Math.min(store.logBytes, logs.privateLogReserveBytes));
  return fairShare(sizes, budget);
}

function recentMsOf({ settings: { logs, retention } }: Host): number {
  return Math.min(retention.retentionMs, logs.privateLogReserveAgeMs);
}

function limitsOf(
  host: Host,
  { core, store, bytes }: Replica,
  { ages, recentAges }: Tracked,
  bytesMax: number,
  now: number,
): ReserveLimits {
  const from = recentAges.firstRecent(core.committed, now, recentMsOf(host));
  // A snapshot is cheaper to send than a log that is larger than the data.
  const older = {
    from: ages.firstRecent(core.committed, now, host.settings.retention.retentionMs),
    bytesMax: Math.min(bytesMax, bytes),
  };
  // A nearly full disk drops the log that is held for learners, but its replicas must still be able to move away.
  if (core.hasLearners) {
    const { privateLogReserveBytes } = host.settings.logs;
    return store.isScarce ? { from: 0, bytesMax: privateLogReserveBytes } : NO_LIMITS;
  }
  return store.isScarce ? NO_RESERVE : { from, bytesMax, older };
}

function trim(host: Host, driver: Replica, one: Tracked, now: number): void {
  const { core, store, partition } = driver;
  one.trimmedAt = now;
  store.trimLog(core.ballot, () => core.holds ?? []).catch((error) => {
    const details = { partition: formatPartition(partition), error: String(error) };
    host.logger.warn("Cannot delete old log segments", details);
  });
  // The newest segment always stays. Once every member has taken a checkpoint, which ends its segment, one empty write
  // starts a small new one on all of them.
  const checkpointMs = store.isScarce ? CHECK_MS : host.settings.replication.checkpointIntervalMs;
  const areSealed = now - one.changedAt >= 2 * checkpointMs;
  if (!areSealed || !driver.isPrimary || one.emptyWrite === one.committed) return;
  one.emptyWrite = one.committed + 1;
  driver.propose({ kind: "empty" }, 1).catch((error) => {
    reportFailure("trim_log", error, [isWriteFailure]);
    one.emptyWrite = -1;
  });
}
