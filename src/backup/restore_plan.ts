// What a restore begins with: which backup, which of its tables and partitions, and what the new table shall be. Pure;
// everything that can be refused is refused here, before anything is made. docs/internals/backup-format.md, "Restoring".

import { toHex } from "../base/bytes.ts";
import { counted } from "../base/format.ts";
import { listNames } from "../base/name_list.ts";
import {
  markRevoked,
  namesOf,
  NOBODY_LISTED,
  RIGHT_ENVS,
  type RightEnv,
  type Starter,
} from "../schema/access.ts";
import type {
  BackupManifest,
  BackupPoint,
  BackupTable,
  PointTable,
  RestoreCut,
} from "../schema/backup_records.ts";
import { encodeKey, partitionIndexOfKey } from "../schema/key_format.ts";
import type { StartRestore } from "../schema/messages/restore_rpc.ts";
import type { RequestOf } from "../schema/messages/rpc.ts";
import { DUP_PREFIX } from "../schema/dup_records.ts";
import { ARCHIVE_ENV, ROW_RULES } from "../schema/table_envs.ts";
import { minMembers } from "../schema/partition_config.ts";
import { nameProblem } from "../meta/state/table_rules.ts";
import { isSame, type Known, type Sighting } from "./names.ts";
import { lacksPartition } from "./runs/cut.ts";
import { redisLayoutOf } from "../schema/redis_layout.ts";
import { hashKeysNamed } from "../redis/evaluator/key_rows/names.ts";

export type RestoreRequest = RequestOf<typeof StartRestore>;

/** A restore as it is stored; everything large is in the manifest. */
export interface RestoreRecord {
  readonly restore: number;
  readonly work: RestoreRequest["work"];
  readonly store: string;
  /** Cluster that made the backup. */
  readonly cluster: string;
  /** That cluster is not this one, although it may have the same name. */
  readonly isOfLostCluster?: boolean;
  /** The periods in which the repository had another writer than the chosen one, Unix ms. */
  readonly excluded?: readonly { readonly from: number; readonly until: number }[];
  /** The manifest. */
  readonly manifest: string;
  readonly backup: number;
  /** The restore point whose moment it is, an object; "" = that of the backup, or what `untilUs` says. */
  readonly point: string;
  /** Exactly this moment by the clock of each partition, microseconds; 0 = a common one. */
  readonly untilUs: number;
  readonly cut: "all" | "partition";
  /** The moment that the rows are of, and from there to the moment of the restore, ms. */
  readonly at: number;
  /** The cut of the backup, Unix ms. Absent = not known. */
  readonly base?: number;
  /** As some server has said: see `restore_partition`. Absent = nothing is lacking. */
  readonly lacksSince?: number;
  /** Of a restore to an exact time. Absent (ed72639b and earlier) = transactions were not examined. */
  readonly transactions?: RestoreCut;
  readonly shiftMs: number;
  /** Names in the backup. */
  readonly tables: readonly string[];
  /** The name that the table gets; "" = no table is made. */
  readonly target: string;
  /** The name that it has until then, and the number that it must exceed. */
  readonly hidden: string;
  readonly idAbove: number;
  readonly partitionCount: number;
  readonly maxReplicaCount: number;
  /** The expected size of each new partition; absent if it is not known. */
  readonly partitionBytes?: number;
  /** It fails if the log archive turns out to end before `at`, or to leave a transaction undecided. */
  readonly isStrict?: boolean;
  /** It restores the newest data, so an earlier end fails it only if that may divide a transaction. */
  readonly isToEnd?: boolean;
  /** The ID of the first of the restores that replace their tables together (restore_group.ts). */
  readonly group?: number;
  /** Hex; none = all rows. */
  readonly hashKeys: readonly string[];
  readonly ttl: RestoreRequest["ttl"];
  readonly replace: boolean;
  /** The name that a table gets which has the wanted one. */
  readonly former: string;
  readonly skipDamaged: boolean;
  readonly state: "working" | "done" | "failed" | "cancelled";
  /** `removing`: it has ended without a table. */
  readonly phase: "creating" | "writing" | "naming" | "removing" | "over";
  readonly detail: string;
  /** Parts that are through, by their objects' last names. */
  readonly done: readonly string[];
  readonly skipped: readonly string[];
  readonly rows: number;
  readonly endedAt: number;
  /** Users who get into the table, as text. An earlier version stores none. */
  readonly access?: string;
  /** Absent = no rights were asked for. */
  readonly by?: Starter;
}

/** What of a manifest is looked at when one is chosen. */
export interface ShelfEntry {
  readonly object: string;
  readonly backup: number;
  readonly cutAt: number;
  /** `lastUs`: when the last write in it was made, by the clock of its partition, microseconds; 0 = not known. */
  readonly tables: readonly (Known & {
    readonly name: string;
    readonly lastUs: number;
    /** It had never been written to. */
    readonly isEmpty?: boolean;
    /** The repository of its log archive. */
    readonly archive?: string | undefined;
  })[];
  /** As in the manifest. */
  readonly policy?: string;
  readonly identity?: string | undefined;
  readonly isRecovering?: boolean | undefined;
}

/** What of the cluster counts for a plan. */
export interface PlanView {
  readonly cluster: string;
  /** Unix ms. */
  readonly wall: number;
  readonly aliveCount: number;
  /** The number of replica servers, including those that are down. */
  readonly serverCount: number;
  readonly hasTable: (name: string) => boolean;
  /** Why a table cannot give its name away; `undefined` = it can. */
  readonly whyKept: (name: string) => string | undefined;
  /** A moment for people, also as a part of a name: "20261221T221500Z". */
  readonly stampOf: (wall: number) => string;
}

/** Stands between the name that a table will have and the number of its restore. */
const HIDDEN = "__restoring_";

/** Whether a table may be one that a restore is making. */
export function isHidden(name: string): boolean {
  return /^\d+$/.test(name.split(HIDDEN)[1] ?? "");
}

/** Whether a table may be one that a restore has replaced. */
export function isFormer(name: string): boolean {
  return /__\d{8}T\d{6}Z$/.test(name);
}

/** A number that no client of an earlier cluster has met: its newest tables may be in no backup. */
const ID_DISTANCE = 100;

/** Name of the manifest as its object has it: the backup, then the reign that wrote it. */
export function entryOf(object: string, manifest: BackupManifest): ShelfEntry {
  const { backup, cutAt, tables, policy, identity, isRecovering } = manifest;
  return {
    object,
    backup,
    cutAt,
    policy,
    identity,
    isRecovering,
    tables: tables.map(({ id, name, createdAt, parts, envs }) => {
      const times = parts.map(({ timestampUs = 0 }) => timestampUs);
      // A table without a write is older than each of its writes, whatever the clock of the leader said.
      const isNew = parts.every(({ decree }) => decree === 0);
      const lastUs = times.reduce((a, b) => Math.max(a, b), isNew ? 1 : 0);
      return { id, name, createdAt, lastUs, isEmpty: isNew, archive: envs[ARCHIVE_ENV] };
    }),
  };
}

/** Tables that had a name at the moments of backups. */
export function sightingsOf(shelf: readonly ShelfEntry[], name: string): Sighting[] {
  return shelf.flatMap(({ tables, cutAt }) =>
    tables.filter((table) => table.name === name)
      .map(({ id, createdAt }) => ({ id, createdAt, at: cutAt }))
  );
}

/** What a restore is made of: a backup, and if its moment is a later one, the point with its decrees. */
export interface RestoreSource {
  readonly manifest: BackupManifest;
  readonly point?: BackupPoint | undefined;
}

/** A table of a point, if all that was written between the backup and it is in the archive of this store. */
export function archivedTable(
  point: BackupPoint,
  wanted: Known | string,
  store: string,
): PointTable | undefined {
  return point.tables.find((table) =>
    (typeof wanted === "string" ? table.name === wanted : isSame(table, wanted)) &&
    table.envs[ARCHIVE_ENV] === store
  );
}

/** Restore points before a moment that are later than every backup of a table, newest first. */
export function pointsBefore<Point extends { readonly at: number; readonly name: string }>(
  points: readonly Point[],
  shelf: readonly ShelfEntry[],
  table: Known,
  untilMs: number,
): Point[] {
  const cuts = shelf.filter(({ tables }) => tables.some((one) => isSame(one, table)))
    .map(({ cutAt }) => cutAt);
  const backupAt = Math.max(0, ...cuts.filter((at) => at <= untilMs));
  const early = points.filter(({ at }) => at <= untilMs && at > backupAt);
  // The archive had passed those that meta made by itself.
  const own = early.filter(({ name }) => name === "");
  return own.length > 0 ? own : early;
}

/** The last moment of a table that a point lacks, because its archive had ended then; Infinity = nothing is known. */
export function lastMoment({ gaps }: BackupPoint, table: Known): number {
  return gaps?.findLast((gap) => gap.until === 0 && gap.table === table.id)?.from ?? Infinity;
}

/** The part of a backup that has the rows of a partition: its own, or that of its nearest ancestor if it was split off later. */
export function partOf(
  { parts, partitionCount }: Pick<BackupTable, "parts" | "partitionCount">,
  index: number,
): BackupTable["parts"][number] | undefined {
  let count = partitionCount;
  while (count <= index) count *= 2;
  for (; count >= partitionCount; count /= 2) {
    const part = parts.find((one) => one.index === index % count);
    if (part !== undefined) return part;
  }
  return undefined;
}

/** Why a point cannot be reached from a backup; `undefined` if it can. */
export function pointProblem(
  then: PointTable,
  manifest: BackupManifest,
): string | undefined {
  if (lacksPartition(then)) {
    return "The restore point was taken during a split and lacks a partition; use another point " +
      "or another --time";
  }
  const { cuts } = then;
  const base = manifest.tables.find((table) => isSame(table, then));
  const isBefore = base !== undefined && cuts.every(({ index, decree }) => {
    const part = partOf(base, index);
    // A partition that was split off later is restored from its ancestor's part.
    return part !== undefined && (part.index !== index || part.decree <= decree);
  }) && base.parts.every(({ index }) => cuts.some((cut) => cut.index === index));
  if (isBefore) return undefined;
  return `Backup ${manifest.backup} does not contain all partitions that the table had at that ` +
    "time: omit -t, or use another --time";
}

/** What a backup is chosen by. */
export type BackupWish =
  & Pick<RestoreRequest, "backup" | "untilMs" | "table" | "store">
  & {
    /** The table, whatever its name is. */
    readonly known?: Known | undefined;
    /** The moment is one of its writes: leaders date their backups by different clocks. */
    readonly isOfWrites?: boolean;
  };

/** When the last write of a restore point was made, Unix ms. */
export function lastWriteOf({ cuts }: PointTable, at: number): number {
  const times = cuts.map(({ timestampUs }) => timestampUs / 1000);
  return times.reduce((a, b) => Math.max(a, b), 0) || at;
}

/** The backups that may be meant, the newest one first. @returns Why there is none, as a text */
export function chooseBackups(
  shelf: readonly ShelfEntry[],
  { backup, untilMs, table, store, known, isOfWrites = false }: BackupWish,
  stampOf: PlanView["stampOf"],
): readonly [ShelfEntry, ...ShelfEntry[]] | string {
  // A table that was renamed since is the same one.
  const isIt = (one: ShelfEntry["tables"][number]) =>
    known === undefined ? one.name === table : isSame(one, known);
  const has = ({ tables }: ShelfEntry) => table === "" || tables.some(isIt);
  const named = shelf.filter((entry) => backup === 0 || entry.backup === backup);
  if (named.length === 0) {
    return backup === 0
      ? `Repository "${store}" has no backup of this cluster; to use another cluster's backup, ` +
        "name that cluster with -c"
      : `Repository "${store}" has no backup ${backup}; ls_backup lists its backups`;
  }
  const holding = named.filter(has);
  if (holding.length === 0) {
    const names = new Set(named.flatMap(({ tables }) => tables.map(({ name }) => name)));
    return `There is no table "${table}" in ${backup === 0 ? "any backup" : `backup ${backup}`}; ` +
      `available: ${listNames([...names].sort()) || "none"}`;
  }
  const momentOf = ({ cutAt, tables }: ShelfEntry) =>
    (isOfWrites && (tables.find(isIt)?.lastUs ?? 0) / 1000) || cutAt;
  const early = holding.filter((entry) => untilMs === 0 || momentOf(entry) <= untilMs);
  // Of one backup that several leaders wrote the last one counts.
  const reignOf = ({ object }: ShelfEntry) => Number(object.split(".").at(-1));
  const [newest, ...others] = early.toSorted((a, b) =>
    momentOf(b) - momentOf(a) || b.cutAt - a.cutAt || reignOf(b) - reignOf(a)
  );
  if (newest !== undefined) return [newest, ...others];
  const oldest = holding.reduce((a, b) => b.cutAt < a.cutAt ? b : a);
  const first = oldest.cutAt;
  if (backup !== 0) {
    return `Backup ${backup} is from ${stampOf(first)}, which is after the requested time: omit -t`;
  }
  return `The oldest backup is from ${stampOf(first)}, which is after the requested time: ` +
    `choose a later --time, or restore that backup with -t ${oldest.backup} instead`;
}

/** The first backup whose time is this one, exactly or in the whole seconds in which backups are listed. */
export function backupShownAt(
  shelf: readonly ShelfEntry[],
  untilMs: number,
): ShelfEntry | undefined {
  return shelf.filter(({ cutAt }) => cutAt === untilMs || cutAt - cutAt % 1000 === untilMs)
    .sort((a, b) => a.cutAt - b.cutAt)[0];
}

/** What an operator can do if a table cannot be restored to the requested time. */
export function alternatives(
  { store, cluster, table, target, replace }: Pick<
    RestoreRequest,
    "store" | "cluster" | "table" | "target" | "replace"
  >,
  backup: { readonly backup: number; readonly at: number },
): string {
  const words = [
    `restore_app ${table} -b ${store} -t ${backup.backup}`,
    cluster && `-c ${cluster}`,
    target && `-n ${target}`,
    replace && "--replace",
  ];
  return `To restore the backup of ${new Date(backup.at).toISOString()}, run: ` +
    `${words.filter(Boolean).join(" ")}. To accept the newest data up to the requested time, add ` +
    "--allow_inconsistent";
}

/** The backup that is meant. @returns Why there is none, as a text */
export function chooseBackup(
  shelf: readonly ShelfEntry[],
  wish: BackupWish,
  stampOf: PlanView["stampOf"],
): ShelfEntry | string {
  const found = chooseBackups(shelf, wish, stampOf);
  return typeof found === "string" ? found : found[0];
}

/** A number above all that tables of these backups have. */
export function idAboveOf(shelf: readonly ShelfEntry[]): number {
  let highest = 0;
  for (const { tables } of shelf) for (const { id } of tables) highest = Math.max(highest, id);
  return highest + ID_DISTANCE;
}

/**
 * The record that a restore begins with.
 *
 * @param known The table, whatever its name was; absent = the one that had the name then
 * @returns Why it cannot, as a text
 */
export function planRestore(
  request: RestoreRequest,
  restore: number,
  from: { readonly object: string; readonly point: string; readonly idAbove: number },
  { manifest, point }: RestoreSource,
  view: PlanView,
  known?: Known,
): RestoreRecord | string {
  const { work, table: name, replace, hashKeys, store, exact, untilMs } = request;
  const tables = known === undefined
    ? tablesOf({ manifest, point }, name === "" ? [] : [name])
    : tablesOf({ manifest, point }, []).filter((one) => isSame(one, known));
  const makes = work === "restore";
  const [table] = tables;
  const at = exact ? untilMs : point?.at ?? manifest.cutAt;
  if (table === undefined) return `Backup ${manifest.backup} has no table "${name}"`;
  if (makes && name === "") return "A restore requires a table name";
  if (work === "read" && (name === "" || hashKeys.length === 0)) {
    return "Reading rows requires a table and hash keys";
  }
  const target = makes ? request.target || name : "";
  const partitionCount = request.partitionCount || table.partitionCount;
  const maxReplicaCount = request.maxReplicaCount || table.maxReplicaCount;
  const cut = exact ? "partition" : point?.cut ?? manifest.cut;
  if (cut !== "all" && !exact && (makes || work === "read") && !request.allowInconsistent) {
    return `Backup ${manifest.backup} is not a consistent snapshot, and may contain parts of ` +
      "transactions: choose another one with -t, or accept it with --allow_inconsistent";
  }
  const problem = makes
    ? targetProblem(target, replace, view) ?? serversProblem(maxReplicaCount, view)
    : undefined;
  if (problem !== undefined) return problem;
  return {
    ...pickPlain(request),
    restore,
    cluster: request.cluster || view.cluster,
    manifest: from.object,
    backup: manifest.backup,
    point: exact ? "" : from.point,
    untilUs: exact ? untilMs * 1000 : 0,
    cut,
    at,
    base: manifest.cutAt,
    shiftMs: Math.max(0, view.wall - at),
    tables: tables.map((one) => one.name),
    target,
    hidden: makes ? `${target.slice(0, 90)}${HIDDEN}${restore}` : "",
    idAbove: from.idAbove,
    partitionCount,
    maxReplicaCount,
    ...makes && hashKeys.length === 0 &&
      { partitionBytes: Math.ceil(bytesOf(table) / partitionCount) },
    ...exact && name !== "" && !request.allowInconsistent && { isStrict: true },
    hashKeys: hashKeys.map(toHex),
    store,
    former: makes ? `${target.slice(0, 90)}__${view.stampOf(view.wall)}` : "",
    state: "working",
    phase: makes ? "creating" : "writing",
    detail: "",
    done: [],
    skipped: [],
    rows: 0,
    endedAt: 0,
  };
}

/** A restore to an exact time with its cut. The time that it reports is the earliest at which one of its logs ends. */
export function withCut(record: RestoreRecord, transactions: RestoreCut): RestoreRecord {
  const ends = transactions.ends.map(({ untilUs }) => Math.floor(untilUs / 1000));
  const at = Math.min(record.at, ...ends);
  return { ...record, transactions, at, shiftMs: record.shiftMs + record.at - at };
}

/** Tables as they were at the moment of the restore. @param names In the backup or at the point; none = all */
export function tablesOf(
  { manifest, point }: RestoreSource,
  names: readonly string[],
): readonly BackupTable[] {
  const isWanted = ({ name }: { readonly name: string }) =>
    names.length === 0 || names.includes(name);
  if (point === undefined) return manifest.tables.filter(isWanted);
  return point.tables.filter(isWanted).flatMap(({ cuts: _, ...then }) => {
    const base = manifest.tables.find(({ id }) => id === then.id);
    return base === undefined ? [] : [{ ...then, parts: base.parts }];
  });
}

function bytesOf({ parts }: BackupTable): number {
  return parts.reduce((sum, { data = 0 }) => sum + data, 0);
}

function pickPlain({ work, ttl, replace, skipDamaged }: RestoreRequest) {
  return { work, ttl, replace, skipDamaged };
}

/** Servers that are down get their replicas later, but the others must be able to accept writes. */
function serversProblem(count: number, { aliveCount, serverCount }: PlanView): string | undefined {
  if (count <= serverCount && minMembers(count) <= aliveCount) return undefined;
  if (count > serverCount && serverCount > 0) {
    return `Replica count ${count}: the cluster has only ${counted(serverCount, "server")}; add ` +
      `more, or restore with --replica_count ${serverCount}`;
  }
  // A frozen cluster gives a new table no primary, whatever its replica count.
  const step = 2 * aliveCount < serverCount
    ? "more, which may be empty"
    : "more, or choose a lower --replica_count";
  return `Replica count ${count}: only ${aliveCount} of ${serverCount} servers are alive; start ${step}`;
}

function targetProblem(target: string, replace: boolean, view: PlanView): string | undefined {
  const bad = nameProblem(target);
  if (bad !== undefined) return bad;
  if (replace || !view.hasTable(target)) return view.whyKept(target);
  return `Table "${target}" already exists: choose another name, or use --replace to swap the two`;
}

/** Whether a partition of a table may have rows of these hash keys. While it is split there are two counts. */
export function mayHold(
  { partitionCount, envs }: BackupTable,
  index: number,
  hashKeys: readonly Uint8Array[],
): boolean {
  if (hashKeys.length === 0) return true;
  const layout = redisLayoutOf(Object.entries(envs));
  return hashKeys.values().flatMap((name) => hashKeysNamed(layout, [name])).some((hashKey) => {
    if (hashKey.length === 0) return true;
    const key = encodeKey(hashKey, new Uint8Array(0));
    return [partitionCount / 2, partitionCount, partitionCount * 2].some((count) =>
      Number.isInteger(count) && partitionIndexOfKey(key, count) === index
    );
  });
}

/** Who of a cluster's users and roles there is now, with the second in which he was made. */
export type MadeAt = (user: string) => number | undefined;

/** The variables of a table as they were, with rights only for those who are the same users as then (B11). */
export function restoredEnvs(
  { envs, grants = [] }: BackupTable,
  madeAt: MadeAt,
): Map<string, string> {
  const same = new Set(
    grants.filter(({ user, createdAt }) => madeAt(user) === createdAt).map(({ user }) => user),
  );
  // Other clusters know nothing of the restored table, and a compaction rule may be what deleted its rows.
  const own = Object.entries(envs)
    .filter(([name]) => !name.startsWith(DUP_PREFIX) && name !== ROW_RULES);
  const before = new Map(own);
  const result = new Map(before);
  for (const env of Object.keys(RIGHT_ENVS) as RightEnv[]) {
    const names = namesOf(before.get(env));
    if (names.length === 0) continue;
    const left = names.filter((name) => name === NOBODY_LISTED || same.has(name));
    if (left.length > 0) result.set(env, left.join(","));
    else result.delete(env);
  }
  markRevoked(before, result);
  return result;
}
