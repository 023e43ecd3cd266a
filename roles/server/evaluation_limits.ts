// Gives the Redis evaluator of a thread its limits. docs/develop/redis-compatibility.md, "Limits of scripts and transactions".

import { detectorTimings, type Settings } from "../../src/config/settings.ts";
import { memoryOf } from "../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { effectBytesMaxFor } from "../../storage/rows/write_limit.ts";

/** A heartbeat may be due a fifth of the lease before an evaluation starts, and its response has to arrive afterwards. */
const LEASE_PART = 0.4;
/** The thread may be a secondary of other partitions, whose primaries remove it after `prepare-timeout`. */
const PREPARE_PART = 2 / 3;
/** A shard that stalls for 5 s stops the heartbeats of its server. */
const SHARD_MS_MAX = 3000;
/** A gateway holds no lease, but the commands of its other clients wait. */
const TIMEOUT_PART = 0.4;

/** The memory budget of the thread must have been configured. */
export function raiseEvaluationLimits(role: "replica" | "redis", settings: Settings): void {
  const ms = role === "redis" ? TIMEOUT_PART * settings.redisClients.redisTimeoutMs : Math.min(
    LEASE_PART * detectorTimings(settings).replica.leaseMs,
    PREPARE_PART * settings.replication.prepareTimeoutMs,
    SHARD_MS_MAX,
  );
  const mutationBytes = effectBytesMaxFor(settings.rpc.frameBytesMax);
  memoryOf(threadMemory).raiseLimits(() => performance.now(), Math.round(ms), mutationBytes);
}
