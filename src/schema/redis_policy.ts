// How a Redis gateway executes the commands of a table. It follows from the table's settings, and travels with the routes.
// docs/internals/redis-gateway.md, "The table's policy".

import { bool, choice, type Of, optional, str, struct } from "./codec/field.ts";
import { tableDups } from "./dup_records.ts";
import { PIPELINES_ENV } from "./table_envs.ts";
import { colocationOf } from "./redis_colocation.ts";

/**
 * The default of {@link PIPELINES_ENV}, which the meta server stores when it creates a table. It is kept among the settings, so
 * that backups and servers of earlier builds preserve it, but users can neither see nor change it.
 */
export const PIPELINES_DEFAULT_ENV = "default.redis.pipelines";

export const redisPolicy = struct({
  /** "legacy" is "concurrent", except that an MGET beyond the transaction limits runs key by key instead of from a snapshot. */
  pipelines: choice("legacy", "ordered", "concurrent"),
  /** False if another cluster writes to the table. */
  hasTransactions: bool,
  /** Whether the table limits requests per second. A transaction counts as one request, however many commands it has. */
  limitsRequests: bool,
  /** See redis_colocation.ts. It never changes. */
  colocation: optional(str),
});
export type RedisPolicy = Of<typeof redisPolicy>;

/** Applies if a meta server or proxy of an earlier build provides the routes. */
export const LEGACY_POLICY: RedisPolicy = {
  pipelines: "legacy",
  hasTransactions: true,
  limitsRequests: false,
  colocation: undefined,
};

export function redisPolicyOf(envs: ReadonlyMap<string, string>): RedisPolicy {
  const mode = envs.get(PIPELINES_ENV) ?? envs.get(PIPELINES_DEFAULT_ENV);
  const { role } = tableDups(envs);
  return {
    pipelines: mode === "ordered" || mode === "concurrent" ? mode : "legacy",
    hasTransactions: role?.masters.every((id) => id === role.self) ?? true,
    limitsRequests: envs.has("replica.write_throttling") || envs.has("replica.read_throttling"),
    colocation: colocationOf(envs),
  };
}

export function isSamePolicy(a: RedisPolicy | undefined, b: RedisPolicy | undefined): boolean {
  return a?.pipelines === b?.pipelines && a?.hasTransactions === b?.hasTransactions &&
    a?.limitsRequests === b?.limitsRequests && a?.colocation === b?.colocation;
}

/** The settings of a table that users see. */
export function visibleEnvs(envs: ReadonlyMap<string, string>): Map<string, string> {
  const visible = new Map(envs);
  visible.delete(PIPELINES_DEFAULT_ENV);
  return visible;
}
