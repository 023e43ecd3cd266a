// Environment variables of a table: which exist, what they may hold, and what they mean to a replica server.
// Names and meanings follow the original; an unknown one is refused, so that a typo does not look like a
// setting. Meta checks, stores and distributes them; replica servers act on those they know. Invariant: whatever
// `envProblem` lets pass, `parseTableEnvs` understands. See docs/reference/table-settings.md.

import {
  guestRights,
  RIGHT_ENVS,
  SHARED_WITH_ENV,
  type TableRights,
  tableRights,
  USER_NAME,
} from "./access.ts";
import { type DupRole, tableDups } from "./dup_records.ts";
import { NO_ROW_RULES, readRowRules, type RowRules } from "./row_rules.ts";
import { type RedisLayout, redisLayoutOf } from "./redis_layout.ts";
import { ENCODINGS_ENV, type KeyFormats, tableFormats } from "./redis_formats.ts";
import { COLOCATE_ENV, COLOCATE_SYNTAX, colocationOf } from "./redis_colocation.ts";

/**
 * Characters of a value, whatever its pattern: 200 names of users fit. All values of a table together are some
 * 100 KB, because meta's store takes 1 MB and one answer of meta holds many tables.
 */
const ENV_VALUE_MAX = 16 * 1024;

const BOOL = { pattern: /^(true|false)$/, expected: "true or false" };
const COUNT = { pattern: /^\d{1,9}$/, expected: "a non-negative integer" };
const LONG = { pattern: /^\d{1,15}$/, expected: "a non-negative integer" };
const RATE = String.raw`\d{1,12}[KM]?`;
// At most one of each, in any order.
const DELAY = String.raw`${RATE}\*delay\*\d{1,9}`;
const REJECT = String.raw`${RATE}\*reject\*\d{1,9}`;
const LIMITS = `${DELAY}|${REJECT}|${DELAY},${REJECT}|${REJECT},${DELAY}`;
const THROTTLE = {
  pattern: new RegExp(`^(${LIMITS})$`),
  expected: "like 100K*delay*20,200K*reject*20",
};
const TEXT = { pattern: /^[\s\S]{0,4096}$/, expected: "at most 4096 characters" };
const LEVEL = { pattern: /^(-1|[1-9]\d?)$/, expected: "-1 or a level from 1" };
const BOTTOMMOST = { pattern: /^(force|skip)$/, expected: "force or skip" };

const ONE_USER = `(?:role:)?${USER_NAME.source.slice(1, -1)}`;
const USERS = {
  pattern: new RegExp(`^(-|${ONE_USER}( *, *${ONE_USER}){0,199})?$`),
  expected: "at most 200 comma-separated users or roles (role:NAME), or - for none",
};

/** Name of the variable with rules for rows. */
export const ROW_RULES = "user_specified_compaction";

/** Name of the variable with the store that a table's mutations are archived in (docs/operate/backup-restore.md). */
export const ARCHIVE_ENV = "backup.archive";

/**
 * Name of the variable with which keys of Redis' clients are placed by slots (docs/internals/redis-format.md). Where the keys of a
 * table are follows from it, so it never changes.
 */
export const SLOTS_ENV = "redis.slots";

/** The settings that determine where keys are stored, with their defaults. */
export const PLACEMENT_ENVS: ReadonlyMap<string, string> = new Map([[SLOTS_ENV, "false"], [
  COLOCATE_ENV,
  "",
]]);

/** Name of the variable with the flags of Redis's `notify-keyspace-events` (docs/develop/redis.md). */
export const KEYSPACE_EVENTS_ENV = "redis.notify_keyspace_events";

/** Name of the variable that says whether the commands of a Redis pipeline take effect in order (redis_policy.ts). */
export const PIPELINES_ENV = "redis.pipelines";

/** The syntax of a table setting, and its description in docs/reference/table-settings.md, which may have Markdown links. */
interface TableSetting {
  readonly pattern: RegExp;
  readonly expected: string;
  readonly doc: string;
}

const NO_EFFECT = "Accepted for Apache Pegasus, but has no effect.";
const rateLimit = (what: string): TableSetting => ({
  ...THROTTLE,
  doc: `The [rate limit](../operate/tables.md#rate-limits-and-quotas) for ${what}.`,
});

export const TABLE_SETTINGS: Readonly<Record<string, TableSetting>> = {
  [ARCHIVE_ENV]: {
    pattern: /^[0-9A-Za-z_-]{1,64}$/,
    expected: "the name of a backup repository",
    doc: "[Archives the table's log](../operate/point-in-time-recovery.md) there.",
  },
  "business.info": { ...TEXT, doc: "A description for people. It has no effect." },
  "changes.keep": {
    pattern: /^\d{1,6}[KMG]$/,
    expected: "a size such as 512M or 2G",
    doc: "The log retained for [change feeds](../develop/change-data-capture.md#table-settings).",
  },
  "changes.old_value": { ...BOOL, doc: "Includes previous values in change feeds." },
  "default_ttl": {
    ...COUNT,
    doc:
      "The [TTL](../develop/ttl.md) in seconds of rows that are written without one; 0 for none.",
  },
  "manual_compact.disabled": {
    ...BOOL,
    doc: "Disables both schedules and `manual_compact`, and cancels running compactions.",
  },
  "manual_compact.max_concurrent_running_count": { ...COUNT, doc: NO_EFFECT },
  "manual_compact.once.trigger_time": {
    ...LONG,
    doc: "Compacts the table once at this Unix time. A server that starts later skips it.",
  },
  "manual_compact.once.target_level": { ...LEVEL, doc: NO_EFFECT },
  "manual_compact.once.bottommost_level_compaction": { ...BOTTOMMOST, doc: NO_EFFECT },
  "manual_compact.periodic.trigger_time": {
    pattern: /^([01]?\d|2[0-3]):[0-5]\d(,([01]?\d|2[0-3]):[0-5]\d)*$/,
    expected: "times of day like 3:00,21:00",
    doc: "Compacts the table daily, in each server's time zone.",
  },
  "manual_compact.periodic.target_level": { ...LEVEL, doc: NO_EFFECT },
  "manual_compact.periodic.bottommost_level_compaction": { ...BOTTOMMOST, doc: NO_EFFECT },
  [COLOCATE_ENV]: {
    ...COLOCATE_SYNTAX,
    doc: "Keeps the keys of a [job queue](../develop/redis.md#job-queues) in one partition. " +
      "It can be set only by `create`.",
  },
  [ENCODINGS_ENV]: {
    pattern: /^(compact|rows|basic)$/,
    expected: "compact, rows or basic",
    doc: "The [encodings of Redis keys](../operate/redis-tables.md#encodings). " +
      "`create` sets `compact` with `redis.types=all`.",
  },
  [KEYSPACE_EVENTS_ENV]: {
    pattern: /^[KEAg$lshzxetdn]{1,32}$/,
    expected: "flags of keyspace notifications, such as Ex or KEA",
    doc: "Enables [keyspace notifications](../develop/redis.md), and implies `changes.old_value`.",
  },
  [PIPELINES_ENV]: {
    pattern: /^(ordered|concurrent)$/,
    expected: "ordered or concurrent",
    doc: "Whether the commands of a [Redis pipeline](../develop/redis.md#pipelines) take effect " +
      "in order. New tables are ordered.",
  },
  "redis.plain_expiry": {
    ...BOOL,
    doc: "Stores Redis strings with a TTL as plain rows, which limits its precision to seconds.",
  },
  [SHARED_WITH_ENV]: {
    pattern: /^[\w.:-]{1,128}( *, *[\w.:-]{1,128}){0,63}$/,
    expected: "at most 64 comma-separated table names",
    doc: "Lets the users of these tables use this table's " +
      "[Redis channels and functions](../develop/redis.md).",
  },
  [SLOTS_ENV]: {
    ...BOOL,
    doc: "Places Redis keys by cluster slot. It can be set only by `create`.",
  },
  "redis.types": {
    pattern: /^(all|strings)$/,
    expected: "all or strings",
    doc: "`all` enables Redis collections, and reserves sort keys from byte `ff` on for them.",
  },
  "replica.deny_client_request": {
    pattern: /^(timeout|reconfig)\*(all|write|read)$/,
    expected: "timeout or reconfig, *, all, write or read",
    doc: "Blocks client requests, by not responding (`timeout`) or with `INVALID_STATE` " +
      "(`reconfig`). Example: `reconfig*write`.",
  },
  "replica.backup_request_throttling": rateLimit("stale reads"),
  "replica.read_throttling": rateLimit("linearizable reads"),
  "replica.read_throttling_by_size": {
    ...rateLimit("bytes returned"),
    pattern: new RegExp(`^(${RATE}|${LIMITS})$`),
    expected: "like 100K or 100K*reject*20",
  },
  "replica.rocksdb_iteration_threshold_time_ms": {
    ...LONG,
    doc: "The time limit of one [range read](data-operations.md#read-limits); 0 for none.",
  },
  "replica.write_throttling": rateLimit("writes"),
  "replica.write_throttling_by_size": rateLimit("bytes written"),
  "replica.slow_query_threshold": {
    pattern: /^([2-9]\d|[1-9]\d{2,11})$/,
    expected: "milliseconds from 20",
    doc: "The threshold for [slow requests](../operate/tracing.md).",
  },
  [ROW_RULES]: {
    pattern: /^[\s\S]*$/,
    expected: "JSON with operations and their rules; see docs/operate/tables.md",
    doc: "[Compaction rules](../operate/tables.md#compaction-rules).",
  },
  ...Object.fromEntries(
    Object.keys(RIGHT_ENVS).map((env) => [env, {
      ...USERS,
      doc: "[Permissions](../operate/security/authorization.md#how-permissions-are-stored). " +
        "Change them with `grant` and `revoke`.",
    }]),
  ),
};

const ROCKSDB = "it tunes RocksDB, and the engine here is LevelDB";

/** Variables of the original that mean nothing here, and why: refused, so that no operator relies on them. */
const NOT_HERE: Readonly<Record<string, string>> = {
  "replica.rocksdb_block_cache_enabled": ROCKSDB,
  "replica.split.validate_partition_hash": "a key's partition is always checked",
  "replica_access_controller.ranger_policies": "permissions are granted per user; see " +
    "docs/SECURITY.md",
  "rocksdb.allow_ingest_behind": ROCKSDB,
  "rocksdb.checkpoint.reserve_min_count": ROCKSDB,
  "rocksdb.checkpoint.reserve_time_seconds": ROCKSDB,
  "rocksdb.num_levels": ROCKSDB,
  "rocksdb.usage_scenario": ROCKSDB,
  "rocksdb.write_buffer_size":
    `${ROCKSDB}; for all tables of a server: --engine-write-buffer-bytes`,
};

/** Every variable and what it may hold, in words. */
export function knownTableEnvs(): [name: string, allowed: string][] {
  return Object.entries(TABLE_SETTINGS).map(([name, { expected }]) => [name, expected]);
}

/** Whether the name is that of a table variable, here or in Apache Pegasus. */
export function isEnvName(key: string): boolean {
  return Object.hasOwn(TABLE_SETTINGS, key) || Object.hasOwn(NOT_HERE, key);
}

/** Why a variable cannot be set so; `undefined` if it can. */
export function envProblem(key: string, value: string): string | undefined {
  const known = Object.hasOwn(TABLE_SETTINGS, key) ? TABLE_SETTINGS[key] : undefined;
  if (known === undefined) {
    const reason = Object.hasOwn(NOT_HERE, key) ? NOT_HERE[key] : undefined;
    if (reason !== undefined) return `Table setting "${key}" cannot be set: ${reason}`;
    const prefix = key.split(".")[0]!;
    const near = Object.keys(TABLE_SETTINGS).filter((name) => name.startsWith(prefix));
    const names = near.length > 0 ? near : Object.keys(TABLE_SETTINGS);
    return `Unknown table setting "${key}"; known settings: ${names.join(", ")}`;
  }
  if (value.length > ENV_VALUE_MAX) {
    return `Table setting "${key}" has ${value.length} characters: expected ${known.expected}, ` +
      `at most ${ENV_VALUE_MAX} characters`;
  }
  if (!known.pattern.test(value)) {
    return `Table setting "${key}" is "${value}": expected ${known.expected}`;
  }
  const rules = key === ROW_RULES ? readRowRules(value) : NO_ROW_RULES;
  return typeof rules === "string" ? `Table setting "${key}": ${rules}` : undefined;
}

/** One half of a throttle: from `units` per second on, requests wait or are refused after `ms`. */
export interface RateStep {
  /** For the whole table; each partition gets its share. */
  readonly units: number;
  readonly ms: number;
}

/** `100K*delay*20,200K*reject*20`, taken apart. At least one half is there. */
export interface RateLimit {
  readonly delay: RateStep | undefined;
  readonly reject: RateStep | undefined;
}

/** Which client requests are turned away: without an answer (`timeout`), or to another server (`reconfig`). */
export interface DenyRule {
  readonly mode: "timeout" | "reconfig";
  readonly what: "all" | "read" | "write";
}

/** What the variables of a table tell its replicas. */
export interface TableEnvs {
  /** TTL of rows written without one, seconds; 0 = none. */
  readonly defaultTtlSeconds: number;
  /** Hashes, sets, sorted sets and lists may be made here, and what is left of them is deleted. */
  readonly hasCollections: boolean;
  /** Strings of Redis' clients are stored plainly also with an expiry, which then has whole seconds. */
  readonly hasPlainExpiry: boolean;
  /** Keys of Redis' clients are placed by slots. */
  readonly isSlotted: boolean;
  /** The key prefixes that act as hash tags. */
  readonly colocation: string | undefined;
  /** Present in a Redis table, whose keys the row tools treat as wholes. */
  readonly redis: RedisLayout | undefined;
  /** The flags of keyspace notifications; "" if they are off. */
  readonly keyspaceEvents: string;
  /** What Redis keys may use once all servers support it. */
  readonly allowedFormats: KeyFormats;
  readonly rights: TableRights;
  /** Present if users of other tables may use the Redis channels and function libraries. */
  readonly guests: TableRights | undefined;
  readonly deny: DenyRule | undefined;
  /** Requests per second. */
  readonly reads: RateLimit | undefined;
  readonly staleReads: RateLimit | undefined;
  readonly writes: RateLimit | undefined;
  /** Bytes of keys and values per second. */
  readonly writeBytes: RateLimit | undefined;
  /** Bytes returned per second; 0 = no limit. */
  readonly readBytes: number;
  /** Reads that take longer are logged, ms; `undefined` = the server's default. */
  readonly slowReadMs: number | undefined;
  /** Time one range read may take, ms; 0 = any, `undefined` = the server's default. */
  readonly rangeTimeMs: number | undefined;
  readonly compaction: CompactionRule;
  /** For those who follow its changes: log kept by each replica, bytes, and whether values from before are in it. */
  readonly changes: { readonly bytes: number; readonly keepsOld: boolean };
  /** Which rows a compaction deletes, or gives another end. */
  readonly rowRules: RowRules;
  /** Who may write; `undefined` = the table lives in this cluster only. */
  readonly role: DupRole | undefined;
}

/** When the replicas of a table are compacted without being told so. */
export interface CompactionRule {
  readonly disabled: boolean;
  /** Once, as soon as this time has come, Unix seconds; 0 = never. */
  readonly onceAt: number;
  /** Every day at these minutes after midnight, server's time. */
  readonly minutes: readonly number[];
}

/**
 * Why a variable of a table that exists cannot get another value; `undefined` if it can.
 *
 * @param value `undefined` = it is to go.
 */
export function fixedProblem(
  envs: ReadonlyMap<string, string>,
  key: string,
  value: string | undefined,
): string | undefined {
  const unset = PLACEMENT_ENVS.get(key);
  if (unset === undefined || (envs.get(key) ?? unset) === (value ?? unset)) return undefined;
  return `Table setting "${key}" determines key placement and can be set only by create: copy ` +
    "the rows to another table";
}

/** Whether a table places keys of Redis' clients by slots. */
export function isSlotted(envs: ReadonlyMap<string, string>): boolean {
  return envs.get(SLOTS_ENV) === "true";
}

/** Nothing set. */
export const NO_ENVS: TableEnvs = parseTableEnvs(new Map());

/** Whether a table logs the previous value with each write. Keyspace notifications need it to tell an expiry from a deletion. */
export function keepsOldValues(envs: ReadonlyMap<string, string>): boolean {
  return envs.get("changes.old_value") === "true" ||
    /[KE]/.test(envs.get(KEYSPACE_EVENTS_ENV) ?? "");
}

/** Reads the variables of a table; one that cannot be read counts as not set. */
export function parseTableEnvs(envs: ReadonlyMap<string, string>): TableEnvs {
  const valid = (key: string): string | undefined => {
    const value = envs.get(key);
    return value === undefined || envProblem(key, value) !== undefined ? undefined : value;
  };
  const limit = (key: string) => parseLimit(valid(key));
  const number = (key: string) => {
    const value = valid(key);
    return value === undefined ? undefined : Number(value);
  };
  const flags = valid(KEYSPACE_EVENTS_ENV) ?? "";
  const keyspaceEvents = /[KE]/.test(flags) ? flags : "";
  return {
    keyspaceEvents,
    defaultTtlSeconds: number("default_ttl") ?? 0,
    hasCollections: valid("redis.types") === "all",
    hasPlainExpiry: valid("redis.plain_expiry") === "true",
    isSlotted: isSlotted(envs),
    colocation: colocationOf(envs),
    redis: redisLayoutOf(envs),
    allowedFormats: tableFormats(envs),
    rights: tableRights(envs),
    guests: guestRights(envs),
    deny: parseDeny(valid("replica.deny_client_request")),
    reads: limit("replica.read_throttling"),
    staleReads: limit("replica.backup_request_throttling"),
    writes: limit("replica.write_throttling"),
    writeBytes: limit("replica.write_throttling_by_size"),
    readBytes: parseReadBytes(valid("replica.read_throttling_by_size")),
    slowReadMs: number("replica.slow_query_threshold"),
    rangeTimeMs: number("replica.rocksdb_iteration_threshold_time_ms"),
    compaction: {
      disabled: valid("manual_compact.disabled") === "true",
      onceAt: number("manual_compact.once.trigger_time") ?? 0,
      minutes: parseTimesOfDay(valid("manual_compact.periodic.trigger_time")),
    },
    changes: {
      bytes: parseSize(valid("changes.keep")),
      keepsOld: keepsOldValues(envs),
    },
    rowRules: parseRowRules(envs.get(ROW_RULES)),
    role: tableDups(envs).role,
  };
}

function parseRowRules(value: string | undefined): RowRules {
  const rules = value === undefined ? NO_ROW_RULES : readRowRules(value);
  return typeof rules === "string" ? NO_ROW_RULES : rules;
}

function parseTimesOfDay(value: string | undefined): number[] {
  return (value ?? "").split(",").filter((time) => time !== "").map((time) => {
    const [hours, minutes] = time.split(":");
    return 60 * Number(hours) + Number(minutes);
  });
}

/** Parses a value of `replica.deny_client_request`. */
export function parseDeny(value: string | undefined): DenyRule | undefined {
  if (value === undefined) return undefined;
  const [mode, what] = value.split("*") as [DenyRule["mode"], DenyRule["what"]];
  return { mode, what };
}

function parseLimit(value: string | undefined): RateLimit | undefined {
  if (value === undefined) return undefined;
  let delay: RateStep | undefined;
  let reject: RateStep | undefined;
  for (const part of value.split(",")) {
    const [rate, kind, ms] = part.split("*") as [string, string, string];
    const step = { units: parseRate(rate), ms: Number(ms) };
    if (kind === "delay") delay = step;
    else reject = step;
  }
  return { delay, reject };
}

/** Of the long form only the reject half counts: there is nothing to delay once the bytes are read. */
function parseReadBytes(value: string | undefined): number {
  if (value === undefined) return 0;
  return value.includes("*") ? parseLimit(value)?.reject?.units ?? 0 : parseRate(value);
}

function parseSize(value = "0K"): number {
  return Number(value.slice(0, -1)) * 1024 ** (1 + "KMG".indexOf(value.at(-1)!));
}

/** K = 1024, M = 1024 * 1024, for requests as for bytes. */
function parseRate(text: string): number {
  const factor = text.endsWith("K") ? 1024 : text.endsWith("M") ? 1024 * 1024 : 1;
  return Number(factor === 1 ? text : text.slice(0, -1)) * factor;
}
