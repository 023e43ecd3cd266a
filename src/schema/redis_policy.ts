// How a Redis gateway executes the commands of a table. It follows from the table's settings, and travels with the routes.
// docs/internals/redis-gateway.md, "The table's policy".

import { bool, choice, type Of, optional, str, struct } from "./codec/field.ts";
import { tableDups } from "./dup_records.ts";
import { PIPELINES_ENV } from "./table_envs.ts";
import { colocationOf } from "./redis_colocation.ts";

/**
 * A hidden setting that the meta server stores when it creates a table. After a rollback to a build that speaks only protocol 1,
 * a table without it would have concurrent pipelines.
 */
export const PIPELINES_DEFAULT_ENV = "default.redis.pipelines";

export const redisPolicy = struct({
  /** "legacy" means "ordered". Meta servers that speak only protocol 1 send it. */
  pipelines: choice("legacy", "ordered", "concurrent"),
  /** False if another cluster writes to the table. */
  hasTransactions: bool,
  /** Whether the table limits requests per second. A transaction counts as one request, however many commands it has. */
  limitsRequests: bool,
  /** See redis_colocation.ts. It never changes. */
  colocation: optional(str),
});
export type RedisPolicy = Of<typeof redisPolicy>;

export function redisPolicyOf(envs: ReadonlyMap<string, string>): RedisPolicy {
  const { role } = tableDups(envs);
  return {
    pipelines: envs.get(PIPELINES_ENV) === "concurrent" ? "concurrent" : "ordered",
    hasTransactions: role?.masters.every((id) => id === role.self) ?? true,
    limitsRequests: envs.has("replica.write_throttling") || envs.has("replica.read_throttling"),
    colocation: colocationOf(envs),
  };
}

export function isSamePolicy(a: RedisPolicy, b: RedisPolicy): boolean {
  return a.pipelines === b.pipelines && a.hasTransactions === b.hasTransactions &&
    a.limitsRequests === b.limitsRequests && a.colocation === b.colocation;
}

/** The settings of a table that users see. */
export function visibleEnvs(envs: ReadonlyMap<string, string>): Map<string, string> {
  const visible = new Map(envs);
  visible.delete(PIPELINES_DEFAULT_ENV);
  return visible;
}
