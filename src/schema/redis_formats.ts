// Decides which stored formats a Redis key may adopt. Every format is always readable, whatever the decision.
// docs/internals/redis-format.md, "Format gate".

import { bool, type Of, struct } from "./codec/field.ts";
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
  /** Always equal to `mayExtend`. Gateways that speak only protocol 1 read it for sets and hashes. */
  mayRankNames: bool,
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
  const { role } = tableDups(envs);
  if (role !== undefined && Math.max(role.masters.length, role.next?.length ?? 0) > 1) {
    return MULTI_MASTER_FORMATS;
  }
  if (envs.get(ENCODINGS_ENV) === "basic") return BASIC_FORMATS;
  const isCompact = envs.get(ENCODINGS_ENV) === "compact" && envs.get("redis.types") === "all";
  return { ...ALL_FORMATS, mayReencode: isCompact };
}
