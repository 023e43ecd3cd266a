// Applies the server's budget for retained log. It renews the claims that save a copy, divides the space of each disk among all
// claims, and deletes the excess of replicas that will not take a checkpoint soon enough. A nearly full disk takes checkpoints
// early to free the rest of the log. docs/reference/disk-space.md, "Log budget".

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
  type LogSpace,
  marginOf,
  tailBytesOf,
} from "../../../../src/space/log_budget.ts";

const CHECK_MS = 2000;
/** The distance of checks while a disk is nearly full, because writes can use up the rest within seconds. */
const SCARCE_CHECK_MS = 500;
/** How soon the start of a shortage is noticed while writes are fast enough to outrun the headroom. */
const BURST_LOOK_MS = 100;
/** Replicas that one check trims at most; each takes some syncs. */
const TRIMS_MAX = 16;
/** A smaller excess is not worth trimming. */
const EXCESS_BYTES_MIN = 1024 * 1024;
/** The excess may be part of a segment that stays, so a trim is not repeated sooner. */
const TRIM_PAUSE_MS = 60_000;
/** Checkpoints that one check starts at most on a nearly full disk. */
const CHECKPOINTS_MAX = 2;
/** The same while writes could outrun the headroom, because log that waits for a checkpoint cannot be deleted. */
const BURST_CHECKPOINTS_MAX = 8;
/** Consumers lose log only after a disk has been nearly full for so long, in which every shard has made several checks. */
const CONSUMER_GRACE_MS = 2000;
/** Once this part of the headroom is used, one check of every shard is enough. */
const URGENT_PART = 1 / 4;
const WARNING_PAUSE_MS = 60_000;
/** The half-life of the peak write rate. */
const RATE_HALF_LIFE_MS = 5000;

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
  /** The size of its log at the last check. */
  logBytes: number;
}

/** One disk, as the replicas of this shard use it. */
interface Disk {
  /** The recent peak of the growth of the logs, in bytes per second. */
  rate: number;
  /** The recent peak of the speed at which the disk loses space to all shards, in bytes per second. */
  fillRate: number;
  /** It is treated as nearly full this many bytes early. */
  marginBytes: number;
  /** Its spare space at the last check. */
  spareBytes: number;
  /** Since when it has been treated as nearly full, monotonic ms. */
  scarceSince: number | undefined;
  /** The size from which the newest segment of a log is deleted too; Infinity unless it is nearly full. */
  tailBytes: number;
  /** Monotonic ms. */
  checkedAt: number;
  warnedAt: number;
}

interface Entry {
  readonly driver: Replica;
  readonly one: Tracked;
  readonly disk: Disk;
  readonly demand: LogDemand;
}

type Host = Pick<
  ShardHost,
  "clock" | "logger" | "drivers" | "settings" | "shardCount"
>;

/** Starts the service of a shard. */
export function startLogRetention(host: Host): ShardService {
  const tracked = new WeakMap<Replica, Tracked>();
  const disks = new Map<unknown, Disk>();
  const diskOf = ({ store }: Replica): Disk => {
    if (!disks.has(store.disk?.device)) disks.set(store.disk?.device, newDisk());
    return disks.get(store.disk?.device)!;
  };
  const any = (test: (driver: Replica, disk: Disk) => boolean): boolean =>
    host.drivers.values().some((driver) => test(driver, diskOf(driver)));
  let [lookAt, checkAt] = [0, 0];
  return {
    tick() {
      const now = host.clock.now().mono;
      if (now < lookAt) return;
      const isAmple = !any(isScarce);
      const isBurst = any((_, { marginBytes }) => marginBytes > 0);
      lookAt = now + (isAmple && isBurst ? BURST_LOOK_MS : SCARCE_CHECK_MS);
      if (now < checkAt && isAmple && !any(isFillingFast)) return;
      // The check after a shortage lifts the limits.
      checkAt = isAmple ? now + CHECK_MS : now;
      const drivers = [...host.drivers.values()].filter(({ closed }) => !closed);
      const bytesMax = shareOfBudget(host, drivers);
      const entries = drivers.map((driver): Entry => {
        const { core: { committed, holds = [] }, store } = driver;
        const one = tracked.get(driver) ?? track(driver, now);
        tracked.set(driver, one);
        if (committed !== one.committed) [one.committed, one.changedAt] = [committed, now];
        store.retained.claimForLearners(driver);
        store.retained.claimForAbsent(driver, now);
        claimReserve(host, driver, one, bytesMax, now);
        return { driver, one, disk: diskOf(driver), demand: store.retained.demand(holds) };
      });
      for (const [disk, same] of Map.groupBy(entries, ({ disk }) => disk)) {
        limitDisk(host, disk, same, measure(host, disk, same, now));
        warnOfLosses(host, disk, same, now);
      }
      deleteExcess(host, entries, now);
    },
  };
}

function newDisk(): Disk {
  const times = { scarceSince: undefined, checkedAt: -Infinity, warnedAt: -Infinity };
  return {
    rate: 0,
    fillRate: 0,
    marginBytes: 0,
    spareBytes: -Infinity,
    tailBytes: Infinity,
    ...times,
  };
}

function isScarce({ store }: Replica, { marginBytes }: Disk): boolean {
  return store.isScarce || (store.disk?.spareBytes ?? Infinity) < marginBytes;
}

/** Whether the disk has lost more than its headroom since the last check, so that the write rate must be measured again. */
function isFillingFast({ store: { disk } }: Replica, { spareBytes }: Disk): boolean {
  return disk !== undefined && spareBytes - disk.spareBytes > disk.headroomBytes;
}

/** Updates what is known of a disk. @returns Its space, with the margin counted as headroom. */
function measure(host: Host, disk: Disk, entries: readonly Entry[], now: number): LogSpace {
  let grown = 0;
  for (const { one, demand } of entries) {
    grown += Math.max(0, demand.total - one.logBytes);
    one.logBytes = demand.total;
  }
  const elapsedMs = now - disk.checkedAt;
  disk.checkedAt = now;
  const peak = (before: number, bytes: number): number =>
    Math.max(1000 * bytes / elapsedMs, before / 2 ** (elapsedMs / RATE_HALF_LIFE_MS));
  disk.rate = peak(disk.rate, grown);
  const places = entries.map(({ driver }) => driver.store.disk);
  const headroom = places[0]?.headroomBytes ?? 0;
  const spareNow = Math.min(...places.map((place) => place?.spareBytes ?? Infinity));
  const lostBytes = disk.spareBytes - spareNow;
  disk.fillRate = peak(disk.fillRate, Number.isFinite(lostBytes) ? lostBytes : 0);
  // The other shards count only as far as the disk shows their writes, each of which it stores at least twice.
  const logRate = Math.max(disk.rate, Math.min(disk.rate * host.shardCount, disk.fillRate / 2));
  disk.marginBytes = marginOf(logRate, headroom);
  const isShort = entries.some(({ driver }) => isScarce(driver, disk));
  disk.scarceSince = isShort ? disk.scarceSince ?? now : undefined;
  disk.spareBytes = spareNow;
  const spareBytes = disk.spareBytes - disk.marginBytes;
  const headroomBytes = headroom + disk.marginBytes;
  // A single refused write makes the shortage infinite for a second, which must not cost a consumer its position.
  const isUrgent = disk.marginBytes > 0 || -spareBytes > URGENT_PART * headroomBytes;
  const graceMs = isUrgent && spareBytes > -Infinity ? SCARCE_CHECK_MS : CONSUMER_GRACE_MS;
  const isStillScarce = now - (disk.scarceSince ?? now) >= graceMs;
  return { spareBytes, headroomBytes, shards: host.shardCount, isStillScarce };
}

/** Divides the budget of one disk among its replicas. */
function limitDisk(host: Host, disk: Disk, entries: readonly Entry[], space: LogSpace): void {
  disk.tailBytes = disk.scarceSince === undefined ? Infinity : tailBytesOf(space, entries.length);
  const limits = divideLogBudget(entries.map(({ demand }) => demand), space);
  const total = entries.reduce((sum, { demand }) => sum + demand.total, 0);
  // The replicas of a nearly full disk must still be able to move away, so learners may use half of its headroom.
  const teachers = entries.filter(({ driver }) => driver.core.hasLearners).length;
  const learnerMin = Math.min(
    host.settings.logs.privateLogReserveBytes,
    space.headroomBytes / 2 / space.shards / Math.max(1, teachers),
  );
  for (const [i, { driver: { store, core } }] of entries.entries()) {
    const learner = Math.max(limits[i]!.learner, core.hasLearners ? learnerMin : 0);
    store.retained.limits = { ...limits[i]!, learner };
    store.retained.shareBytes = (total + space.spareBytes / space.shards) / entries.length;
  }
}

/** Logs one warning for the replicas of a disk whose consumers exceed the budget. */
function warnOfLosses(host: Host, disk: Disk, entries: readonly Entry[], now: number): void {
  const over = entries.filter(({ demand, driver }) =>
    demand.consumer > driver.store.retained.limits.consumer
  ).map(({ driver }) => driver);
  if (over.length === 0 || now - disk.warnedAt < WARNING_PAUSE_MS) return;
  disk.warnedAt = now;
  const names = over.flatMap(({ store, core }) =>
    store.retained.consumersOverLimit(core.holds ?? [])
  );
  host.logger.warn("The disk is nearly full, so log that consumers still need is deleted", {
    partition: formatPartition(over[0]!.partition),
    partitions: over.length,
    consumers: [...new Set(names)].join(", "),
    keptBytes: over[0]!.store.retained.limits.consumer,
  });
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
  }).filter(({ excess, disk }) => excess >= Math.min(excessMin, disk.tailBytes)).sort((a, b) =>
    (b.demand.total - b.kept) - (a.demand.total - a.kept)
  );
  let [trims, checkpoints] = [0, 0];
  for (const { driver, one, disk, isOverBudget } of excesses) {
    const { core: { durable, committed } } = driver;
    const isScarce = disk.scarceSince !== undefined;
    const isIdle = durable === committed && one.changedAt < now;
    const isDue = isOverBudget || (isIdle && (isScarce || now - one.trimmedAt >= pauseMs));
    const checkpointsMax = disk.marginBytes > 0 ? BURST_CHECKPOINTS_MAX : CHECKPOINTS_MAX;
    if (isScarce && durable < committed && checkpoints++ < checkpointsMax) {
      driver.deliver({ kind: "checkpointDue" });
    } else if (isDue && trims++ < TRIMS_MAX) trim(host, driver, one, disk.tailBytes, now);
  }
}

function track({ core: { committed }, store: { logBytes } }: Replica, now: number): Tracked {
  const [ages, recentAges] = [new DecreeAges(), new DecreeAges()];
  const untrimmed = { trimmedAt: -Infinity, emptyWrite: -1 };
  return { ages, recentAges, committed, logBytes, changedAt: now, ...untrimmed };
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

function trim(host: Host, driver: Replica, one: Tracked, tailBytes: number, now: number): void {
  const { core, store, partition } = driver;
  one.trimmedAt = now;
  store.trimLog(core.ballot, () => core.holds ?? [], tailBytes).catch((error) => {
    const details = { partition: formatPartition(partition), error: String(error) };
    host.logger.warn("Cannot delete old log segments", details);
  });
  // A consumer that has caught up still holds the newest segment. Once every member has taken a checkpoint, which ends its
  // segment, one empty write starts a small new one on all of them.
  const checkpointMs = store.isScarce ? CHECK_MS : host.settings.replication.checkpointIntervalMs;
  const areSealed = now - one.changedAt >= 2 * checkpointMs;
  if (!areSealed || !driver.isPrimary || one.emptyWrite === one.committed) return;
  one.emptyWrite = one.committed + 1;
  driver.propose({ kind: "empty" }, 1).catch((error) => {
    reportFailure("trim_log", error, [isWriteFailure]);
    one.emptyWrite = -1;
  });
}
