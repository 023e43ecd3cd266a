// Decides which stored formats a Redis key may adopt. Every format is always readable, whatever the decision.
// docs/internals/redis-format.md, "Format gate".

import { Version } from "./cluster_version.ts";
import { bool, type Of, struct, withDefault } from "./codec/field.ts";
import { tableDups } from "./dup_records.ts";

/** The table setting that allows all formats (`compact`), only additional rows (`rows`, the default), or none (`basic`). */
export const ENCODINGS_ENV = "redis.encodings";

export const keyFormats = struct({
  /** A key may gain rows that only Redis commands use, such as an index. */
  mayExtend: bool,
  /** A key may also be stored in other rows than those of the basic encoding. */
  mayReencode: bool,
  /** Rows of concurrent writes are merged, so a write must return its key to the basic encoding. */
  isMultiMaster: bool,
  /** A set or a hash may gain a rank index too. */
  mayRankNames: withDefault(bool, false),
});
export type KeyFormats = Readonly<Of<typeof keyFormats>>;

export const BASIC_FORMATS: KeyFormats = {
  mayExtend: false,
  mayReencode: false,
  isMultiMaster: false,
  mayRankNames: false,
};
export const ALL_FORMATS: KeyFormats = {
  mayExtend: true,
  mayReencode: true,
  isMultiMaster: false,
  mayRankNames: true,
};
export const MULTI_MASTER_FORMATS: KeyFormats = { ...BASIC_FORMATS, isMultiMaster: true };

/** The formats that a table's settings and duplications allow. */
export function tableFormats(envs: ReadonlyMap<string, string>): KeyFormats {
  const { role, dups } = tableDups(envs);
  if (role !== undefined && Math.max(role.masters.length, role.next?.length ?? 0) > 1) {
    return MULTI_MASTER_FORMATS;
  }
  if (envs.get(ENCODINGS_ENV) === "basic") return BASIC_FORMATS;
  const isCompact = envs.get(ENCODINGS_ENV) === "compact" && envs.get("redis.types") === "all";
  const versions = [...dups.values()].map(({ version = Version.UNKNOWN }) => version);
  return formatsAt(Math.min(...versions), { ...ALL_FORMATS, mayReencode: isCompact });
}

/** Restricts a table's formats to those that servers of `version` can read. */
export function formatsAt(version: number, table: KeyFormats): KeyFormats {
  if (version >= Version.NAME_RANKS || table.isMultiMaster) return table;
  return version >= Version.REDIS_FORMATS ? { ...table, mayRankNames: false } : BASIC_FORMATS;
}
