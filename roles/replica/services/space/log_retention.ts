// Applies the server-wide limits on size and age to the log reserve of each replica. A checkpoint deletes the segments beyond
// them; this service does it for idle replicas, which take no checkpoints. Log that recovery, a subscription, a backup or
// another cluster needs is never affected. docs/operate/disk-space.md, "Retention".

import { type Decree, formatPartition } from "../../../../src/base/ids.ts";
import { DecreeAges, fairShare, LOG_SHARE } from "../../../../src/space/log_reserve.ts";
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
const NO_LIMITS = { from: 0, bytesMax: Infinity };

interface Tracked {
  readonly ages: DecreeAges;
  committed: Decree;
  /** Monotonic ms. */
  changedAt: number;
  trimmedAt: number;
  /** The decree of the last empty write. */
  emptyWrite: Decree;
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
      const { privateLogReserveBytes } = host.settings.logs;
      const { retentionBytes, retentionMs } = host.settings.retention;
      const drivers = [...host.drivers.values()].filter(({ closed }) => !closed);
      const sizes = drivers.map(({ store }) => Math.min(store.logBytes, privateLogReserveBytes));
      const bytesMax = fairShare(sizes, shareOf(LOG_SHARE * retentionBytes, host));
      let trims = 0;
      for (const driver of drivers) {
        const { committed } = driver.core;
        const one = tracked.get(driver) ??
          {
            ages: new DecreeAges(),
            committed,
            changedAt: now,
            trimmedAt: -Infinity,
            emptyWrite: -1,
          };
        tracked.set(driver, one);
        if (committed !== one.committed) [one.committed, one.changedAt] = [committed, now];
        const from = one.ages.firstRecent(committed, now, retentionMs);
        // A learner that finds the log gone after its snapshot has to start over.
        const excess = driver.store.limitReserve(
          driver.core.hasLearners ? NO_LIMITS : { from, bytesMax },
        );
        const isIdle = driver.core.durable === committed && one.changedAt < now;
        const isDue =
          excess >= Math.min(EXCESS_BYTES_MIN, host.settings.logs.privateLogSegmentBytes) &&
          isIdle &&
          now - one.trimmedAt >= Math.min(TRIM_PAUSE_MS, retentionMs);
        if (isDue && trims++ < TRIMS_MAX) trim(host, driver, one, now);
      }
    },
  };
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
  const areSealed = now - one.changedAt >= 2 * host.settings.replication.checkpointIntervalMs;
  if (!areSealed || !driver.isPrimary || one.emptyWrite === one.committed) return;
  one.emptyWrite = one.committed + 1;
  driver.propose({ kind: "empty" }, 1).catch((error) => {
    reportFailure("trim_log", error, [isWriteFailure]);
    one.emptyWrite = -1;
  });
}
