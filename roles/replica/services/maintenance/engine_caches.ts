// Contributes a shard's part of the memory budget to the caches that all databases of the server share, and reports when the
// indexes do not fit. docs/internals/storage.md, "Caches".

import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { cacheUsage, contribute } from "../../../../storage/leveldb/addon/built/shared_caches.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";
import type { ShardHost, ShardService } from "../../service.ts";

/** Below this scale of the budget, the process is close to its memory limit. */
const CRITICAL_SCALE = 0.25;
/** Reloading indexes is expensive, so their capacity changes by only this part of their share per tick. */
const STEP = 0.01;
/** The indexes do not fit if point reads load this many in one interval, while as many are evicted. */
const RELOADS_MAX = 100;
const INTERVAL_MS = 10_000;
const WARNING_INTERVAL_MS = 600_000;

/** Indexes may take twice their share while the process has memory to spare, and half of it close to the limit. */
function nextFactor(factor: number, scale: number): number {
  if (scale < CRITICAL_SCALE) return Math.max(0.5, factor - 10 * STEP);
  const target = scale < 1 ? 1 : 2;
  return Math.max(factor - STEP, Math.min(factor + STEP, target));
}

/** Starts the service of a shard. The published addon has no shared caches. */
export function startEngineCaches(
  host: Pick<ShardHost, "settings" | "shard" | "shardCount" | "clock" | "logger">,
): ShardService | undefined {
  if (!isBuiltAddon) return undefined;
  const { block_cache: blocks, indexes } = threadMemory.accounts;
  blocks.measure = (): number => cacheUsage().blockBytes / host.shardCount;
  indexes.measure = (): number => cacheUsage().indexBytes / host.shardCount;
  let factor = 2;
  const resize = (): void => {
    factor = nextFactor(factor, threadMemory.scale);
    contribute(threadMemory, {
      // With a fixed size, each database contributes its own.
      blockBytes: host.settings.engine.cacheBytes ? 0 : blocks.limitBytes,
      indexBytes: Math.floor(factor * indexes.limitBytes),
      descriptors: 0,
    });
  };
  resize();
  if (host.shard > 0) return { tick: resize };
  let [before, checkedAt, warnedAt] = [cacheUsage(), host.clock.now().mono, -Infinity];
  return {
    tick(): void {
      resize();
      const { mono } = host.clock.now();
      if (mono - checkedAt < INTERVAL_MS) return;
      const now = cacheUsage();
      const reloads = Math.min(
        now.indexMisses - before.indexMisses,
        now.indexEvictions - before.indexEvictions,
      );
      [before, checkedAt] = [now, mono];
      if (reloads < RELOADS_MAX || mono - warnedAt < WARNING_INTERVAL_MS) return;
      warnedAt = mono;
      host.logger.warn(
        "Reads are slower because the indexes of SST files do not fit in memory; raise memory-limit",
        { reloads, indexBytes: now.indexBytes },
      );
    },
    collect({ engine }): void {
      const { indexMisses, descriptors } = cacheUsage();
      engine.indexMisses.child().value = indexMisses;
      engine.openFiles.child().set(descriptors);
    },
  };
}
