// Applies the server's budget for retained log. It renews the claims that save a copy, divides the space of each disk among all
// claims, and deletes the excess of replicas that will not take a checkpoint soon enough. A nearly full disk takes checkpoints
// early to free the rest of the log. docs/operate/disks.md, "Log budget".

import { type Decree, formatPartition } from "../../../../src/base/ids.ts";
import {
  DecreeAges,
  fairShare,
  LOG_SHARE,
  SMALL_SERVER_BYTES,
} from "../../../../src/space/log_reserve.ts";
import { RESERVE } from "../../../../storage/replicas/retained_log.ts";
import { type ShardHost, type ShardService, shareOf } from "../../service.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import {
  divideLogBudget,
  type LogDemand,
  type LogPurpose,
} from "../../../../src/space/log_budget.ts";

const CHECK_MS = 2000;
/** Replicas that one check trims at most; each takes some syncs. */
const TRIMS_MAX = 16;
/** A smaller excess is not worth trimming. */
const EXCESS_BYTES_MIN = 1024 * 1024;
/** The excess may be part of a segment that stays, so a trim is not repeated sooner. */
const TRIM_PAUSE_MS = 60_000;
/** Checkpoints that one check starts at most on a nearly full disk. */
const CHECKPOINTS_MAX = 4;
/** The log for a member that has left is kept for so long, and up to this multiple of `private-log-reserve-bytes`. */
const ABSENCE_MS = 30 * 60_000;
const ABSENCE_RESERVES = 16;
/** Consumers lose log only after a disk has been nearly full for so long, in which every shard has made a check. */
const CONSUMER_GRACE_MS = CHECK_MS;
const WARNING_PAUSE_MS = 60_000;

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
  /** Since when its disk has been nearly full, monotonic ms. */
  scarceSince?: number | undefined;
  warnedAt?: number;
  /** Since when the partition has lacked a member, monotonic ms. */
  shortSince?: number | undefined;
}

interface Entry {
  readonly driver: Replica;
  readonly one: Tracked;
  readonly demand: LogDemand;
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
      const entries = drivers.map((driver): Entry => {
        const { core: { committed, holds = [] }, store } = driver;
        const one = tracked.get(driver) ?? track(committed, now);
        tracked.set(driver, one);
        if (committed !== one.committed) [one.committed, one.changedAt] = [committed, now];
        one.scarceSince = store.isScarce ? one.scarceSince ?? now : undefined;
        store.retained.claimForLearners(driver);
        claimForAbsent(host, driver, one, now);
        claimReserve(host, driver, one, bytesMax, now);
        return { driver, one, demand: store.retained.demand(holds) };
      });
      for (const same of Map.groupBy(entries, ({ driver }) => driver.store.disk?.device).values()) {
        limitDisk(host, same, now);
      }
      deleteExcess(host, entries, now);
    },
  };
}

/** Divides the budget of one disk among its replicas. */
function limitDisk(host: Host, entries: readonly Entry[], now: number): void {
  const limits = divideLogBudget(entries.map(({ demand }) => demand), {
    spareBytes: Math.min(...entries.map(({ driver }) => driver.store.disk?.spareBytes ?? Infinity)),
    shards: host.shardCount,
    isStillScarce: entries.some(({ one }) => now - (one.scarceSince ?? now) >= CONSUMER_GRACE_MS),
  });
  for (const [i, { driver: { store, core, partition }, one, demand }] of entries.entries()) {
    const limit = limits[i]!;
    // The replicas of a nearly full disk must still be able to move away.
    const learner = Math.max(
      limit.learner,
      core.hasLearners ? host.settings.logs.privateLogReserveBytes : 0,
    );
    store.retained.limits = { ...limit, learner };
    if (demand.consumer <= limit.consumer || now - (one.warnedAt ?? -Infinity) < WARNING_PAUSE_MS) {
      continue;
    }
    one.warnedAt = now;
    host.logger.warn("The disk is nearly full, so log that consumers still need is deleted", {
      partition: formatPartition(partition),
      consumers: store.retained.consumersOverLimit(core.holds ?? []).join(", "),
      keptBytes: limit.consumer,
    });
  }
}

function deleteExcess(host: Host, entries: readonly Entry[], now: number): void {
  const excessMin = Math.min(EXCESS_BYTES_MIN, host.settings.logs.privateLogSegmentBytes);
  const pauseMs = Math.min(TRIM_PAUSE_MS, recentMsOf(host));
  const excesses = entries.map((entry) => {
    const { demand, driver: { store: { retained: { limits } } } } = entry;
    const purposes = Object.keys(limits) as LogPurpose[];
    const kept = Math.max(...purposes.map((purpose) => Math.min(demand[purpose], limits[purpose])));
    const isOverBudget = purposes.some((purpose) => demand[purpose] > kept);
    // Only the reserve is subtracted, because another claim may hold nothing but the newest segment, which a trim replaces.
    return {
      ...entry,
      isOverBudget,
      kept,
      excess: demand.total - Math.min(demand.reserve, limits.reserve),
    };
  }).filter(({ excess }) => excess >= excessMin).sort((a, b) =>
    (b.demand.total - b.kept) - (a.demand.total - a.kept)
  );
  let [trims, checkpoints] = [0, 0];
  for (const { driver, one, isOverBudget } of excesses) {
    const { core: { durable, committed }, store: { isScarce } } = driver;
    const isIdle = durable === committed && one.changedAt < now;
    const isDue = isOverBudget || (isIdle && (isScarce || now - one.trimmedAt >= pauseMs));
    if (isScarce && durable < committed && checkpoints++ < CHECKPOINTS_MAX) {
      driver.deliver({ kind: "checkpointDue" });
    } else if (isDue && trims++ < TRIMS_MAX) trim(host, driver, one, now);
  }
}

function track(committed: Decree, now: number): Tracked {
  const [ages, recentAges] = [new DecreeAges(), new DecreeAges()];
  return { ages, recentAges, committed, changedAt: now, trimmedAt: -Infinity, emptyWrite: -1 };
}

/** Every member keeps the log for one that is away, because any of them may be the primary when it returns. */
function claimForAbsent(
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
  store.retained.claim("absent member", "absent", 1, isKept ? bytesMax : 0);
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

function claimReserve(
  host: Host,
  { core, store, bytes }: Replica,
  { ages, recentAges }: Tracked,
  bytesMax: number,
  now: number,
): void {
  const from = recentAges.firstRecent(core.committed, now, recentMsOf(host));
  const olderFrom = ages.firstRecent(core.committed, now, host.settings.retention.retentionMs);
  if (core.hasLearners) store.retained.claim(RESERVE, "reserve", 0, Infinity);
  else store.retained.claim(RESERVE, "reserve", from, bytesMax);
  // A snapshot is cheaper to send than a log that is larger than the data.
  store.retained.claim("older reserve", "reserve", olderFrom, Math.min(bytesMax, bytes));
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
