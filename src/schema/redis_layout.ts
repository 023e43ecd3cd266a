// Which tables are Redis tables for the row tools, and how they store keys. docs/operate/redis-tables.md.

import { colocationOf, type KeyPlacement } from "./redis_colocation.ts";
import { type KeyFormats, tableFormats } from "./redis_formats.ts";

/** The table settings that determine the rows of a Redis key. */
export interface RedisLayout extends KeyPlacement {
  readonly hasCollections: boolean;
  readonly hasPlainExpiry: boolean;
  /** What its settings allow; only the basic encodings if absent. */
  readonly formats?: KeyFormats;
}

/** A layout with every member, as messages carry it. */
export interface TableLayout extends RedisLayout {
  readonly formats: KeyFormats;
  readonly colocation: string | undefined;
}

/** The layout of a table that has any `redis.*` setting; `undefined` for other tables. */
export function redisLayoutOf(
  settings: Iterable<readonly [name: string, value: string]>,
): TableLayout | undefined {
  const envs = new Map(settings);
  if (![...envs.keys()].some((name) => name.startsWith("redis."))) return undefined;
  return {
    hasCollections: envs.get("redis.types") === "all",
    hasPlainExpiry: envs.get("redis.plain_expiry") === "true",
    isSlotted: envs.get("redis.slots") === "true",
    formats: tableFormats(envs),
    colocation: colocationOf(envs),
  };
}

/** How Redis clients use a table without such settings. */
export const DEFAULT_LAYOUT: RedisLayout = {
  hasCollections: false,
  hasPlainExpiry: false,
  isSlotted: false,
};
