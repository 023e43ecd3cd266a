// A cluster that replaces a lost one has the same name, and writes its backups into the same directory. This file decides whose
// backups a restore uses, so that the tables of a new, empty cluster never hide the lost data. Pure.
// docs/operate/disaster-recovery.md, "Which cluster a restore uses".

import { listNames } from "../base/name_list.ts";
import type { RestoreInfo } from "../schema/messages/restore_rpc.ts";
import { isSame, type Known } from "./names.ts";
import { idAboveOf, type RestoreRequest, type ShelfEntry } from "./restore_plan.ts";

/** The cluster that restores. */
export interface RestoringCluster {
  /** The current and former identities of its metadata store; none if the backups have another cluster name. */
  readonly identities: readonly string[];
  /** Its tables, including dropped ones. */
  readonly tables: readonly Known[];
  /** Whether it has a restored backup policy that no operator has enabled yet. */
  readonly isRecovering: boolean;
}

/** What is left of a lost cluster. */
export interface LostCluster {
  /** Oldest first. */
  readonly backups: readonly ShelfEntry[];
  /** The time of its successor's first backup in Unix ms, or Infinity. Later objects are not its own. */
  readonly replacedAt: number;
}

type Wish = Pick<RestoreRequest, "table" | "untilMs" | "exact" | "lostCluster">;
type BackedUpTable = ShelfEntry["tables"][number];

/**
 * Chooses the cluster whose backups a restore uses. An empty `table` stands for all tables.
 *
 * @returns `undefined` for the restoring cluster itself, or the reason why the operator must choose.
 */
export function chooseCluster(
  shelf: readonly ShelfEntry[],
  self: RestoringCluster,
  wish: Wish,
): LostCluster | string | undefined {
  const { own, earlier } = groupByCluster(shelf, self);
  const clusters = [...earlier, own];
  const tablesOf = (i: number): BackedUpTable[] =>
    meaningfulTables(clusters[i]!, clusters.slice(0, i).flat(), wish, {
      isRecovering: i === earlier.length && self.isRecovering,
    }).filter(({ name }) => wish.table === "" || name === wish.table);
  const index = earlier.findLastIndex((_, i) => tablesOf(i).length > 0);
  if (index < 0) {
    const what = wish.table === "" ? "" : ` with the table "${wish.table}"`;
    return wish.lostCluster
      ? `The repository has no backup of an earlier cluster${what}; omit --lost_cluster to ` +
        "restore this cluster's own"
      : undefined;
  }
  const lost = { backups: earlier[index]!, replacedAt: clusters[index + 1]![0]?.cutAt ?? Infinity };
  const recovered = new Set(tablesOf(earlier.length).map(({ name }) => name));
  if (wish.lostCluster || recovered.size === 0) return lost;
  if (wish.table !== "" || !self.isRecovering || isEstablished(own)) return undefined;
  const missing = lastTables(lost.backups, 0).filter((name) => !recovered.has(name));
  if (missing.length === 0) return undefined;
  return `This cluster's backups lack ${listNames(missing)} of the cluster that it replaces. ` +
    "Choose the lost cluster's data with --lost_cluster, or one backup with -t ID";
}

/**
 * The backups of each cluster, oldest first. An identity alone does not tell clusters apart, because builds up to 6052a369 wrote
 * none, and a cluster gets a new one when it rebuilds its metadata store.
 */
function groupByCluster(
  shelf: readonly ShelfEntry[],
  { identities, tables }: RestoringCluster,
): { own: ShelfEntry[]; earlier: ShelfEntry[][] } {
  const isOwn = ({ identity }: ShelfEntry): boolean => identities.includes(identity!);
  const ownTables = [...tables, ...tablesIn(shelf.filter(isOwn))];
  const own: ShelfEntry[] = [];
  const earlier: ShelfEntry[][] = [];
  for (const run of runsOfIdentity(shelf)) {
    const { identity } = run[0]!;
    if (identity === undefined ? overlaps(tablesIn(run), ownTables) : isOwn(run[0]!)) {
      own.push(...run);
      continue;
    }
    const last = earlier.at(-1);
    const cluster = earlier.findLast((backups) => isSameCluster(backups, run)) ??
      (last !== undefined && mayContinue(last, run) ? last : undefined);
    if (cluster === undefined) earlier.push(run);
    else cluster.push(...run);
  }
  return { own, earlier };
}

/** Sorts backups by age, and splits them wherever the identity changes. */
function runsOfIdentity(shelf: readonly ShelfEntry[]): ShelfEntry[][] {
  const runs: ShelfEntry[][] = [];
  for (const entry of shelf.toSorted((a, b) => a.backup - b.backup)) {
    const run = runs.at(-1);
    if (run !== undefined && run[0]!.identity === entry.identity) run.push(entry);
    else runs.push([entry]);
  }
  return runs;
}

/** Each table of some backups once, as it is in the last of them. */
function tablesIn(backups: readonly ShelfEntry[]): BackedUpTable[] {
  const tables = backups.flatMap((entry) => entry.tables);
  return [...new Map(tables.map((table) => [`${table.id} ${table.createdAt}`, table])).values()];
}

function overlaps(some: readonly Known[], others: readonly Known[]): boolean {
  return some.some((table) => others.some((other) => isSame(table, other)));
}

/** Whether an identity or a table proves that one cluster made both series of backups. */
function isSameCluster(before: readonly ShelfEntry[], run: readonly ShelfEntry[]): boolean {
  const { identity } = run[0]!;
  return (identity !== undefined && before.some((entry) => entry.identity === identity)) ||
    overlaps(tablesIn(before).filter(({ createdAt }) => createdAt), tablesIn(run));
}

/**
 * Whether an upgrade or a rollback may lie between backups that have no table in common. They count as one cluster's unless
 * something contradicts that, because a restore would otherwise omit the tables of the older ones.
 */
function mayContinue(before: readonly ShelfEntry[], run: readonly ShelfEntry[]): boolean {
  const { identity, isRecovering } = run[0]!;
  if (isRecovering || (identity !== undefined && before.at(-1)!.identity !== undefined)) {
    return false;
  }
  const older = tablesIn(before);
  // A cluster assigns table IDs in ascending order, and its replacement starts again at 1.
  return !tablesIn(run).some(({ id, createdAt = 0 }) =>
    older.some((old) => id <= old.id && createdAt > (old.createdAt || Infinity))
  );
}

/**
 * The tables in a cluster's backups, without placeholders. A placeholder was created before the cluster's first restore, which
 * skips table IDs, and is either empty or was backed up during a recovery.
 */
function meaningfulTables(
  backups: readonly ShelfEntry[],
  inherited: readonly ShelfEntry[],
  { untilMs, exact }: Wish,
  { isRecovering }: Pick<RestoringCluster, "isRecovering">,
): BackedUpTable[] {
  const tables = backups.flatMap((entry) => entry.tables);
  if (inherited.length === 0 || isEstablished(backups)) return tables;
  const firstRestoredId = idAboveOf(inherited);
  const isReplacement = isRecovering || backups.some((entry) => entry.isRecovering);
  // The log archive may have rows of a table that was empty at the time of its backup.
  const usesArchive = exact || untilMs > 0;
  return tables.filter((table) =>
    table.id >= firstRestoredId || (!isReplacement && (usesArchive || isWritten(table)))
  );
}

/** Whether a policy has backed up rows outside a recovery, which shows that the cluster is in regular use. */
function isEstablished(backups: readonly ShelfEntry[]): boolean {
  return backups.some(({ policy, isRecovering, tables }) =>
    policy && !isRecovering && tables.some(isWritten)
  );
}

function isWritten({ isEmpty }: BackedUpTable): boolean {
  return isEmpty !== true;
}

/**
 * The names of the tables that a lost cluster had last. They can be in different backups, because each policy and each manual
 * backup has its own tables. A table that has left its policy's backups counts as dropped.
 *
 * @param backups Oldest first
 * @param untilMs Later backups are ignored; 0 for none
 */
export function lastTables(backups: readonly ShelfEntry[], untilMs: number): string[] {
  const names = new Map<number, string>();
  const previous = new Map<string, ShelfEntry>();
  for (const entry of backups.filter(({ cutAt }) => untilMs === 0 || cutAt <= untilMs)) {
    if (entry.policy) {
      for (const { id } of previous.get(entry.policy)?.tables ?? []) names.delete(id);
      previous.set(entry.policy, entry);
    }
    for (const { id, name } of entry.tables) names.set(id, name);
  }
  return [...new Set(names.values())];
}

/** The names of a lost cluster's tables. */
export interface LostTables {
  readonly restorable: readonly string[];
  /** These have a log archive, but the cluster was lost before their first backup. */
  readonly missing: readonly string[];
}

/** {@link lastTables}, completed by the tables of the last restore point before `untilMs`. */
export function lostTablesOf(
  backups: readonly ShelfEntry[],
  untilMs: number,
  point:
    | { readonly at: number; readonly tables: readonly (Known & { readonly name: string })[] }
    | undefined,
): LostTables {
  const restorable = new Set(lastTables(backups, untilMs));
  const missing: string[] = [];
  const usable = backups.filter(({ cutAt }) => untilMs === 0 || cutAt <= untilMs);
  const backedUp = tablesIn(usable);
  // A policy's later backup knows better which tables have been dropped, and a point without a known table is another cluster's.
  const isCurrent = point !== undefined && overlaps(point.tables, backedUp) &&
    usable.every(({ policy, cutAt }) => !policy || cutAt <= point.at);
  for (const table of isCurrent ? point.tables : []) {
    const known = backedUp.find((one) => isSame(one, table));
    if (known === undefined) missing.push(table.name);
    else restorable.add(known.name);
  }
  return { restorable: [...restorable], missing };
}

/**
 * The options that give all tables of a restore the same source, even if another backup finishes meanwhile.
 *
 * @param found The source that was found for all tables together
 */
export function sharedChoice(
  { untilMs = 0, exact = false, backup = 0 }: Partial<RestoreRequest>,
  found: Pick<RestoreInfo, "backup" | "at" | "lostCluster">,
): Partial<RestoreRequest> {
  if (found.lostCluster) {
    return { lostCluster: true, untilMs: untilMs || found.at, exact: exact || untilMs === 0 };
  }
  return untilMs > 0 || exact ? { untilMs: untilMs || found.at, backup } : { backup: found.backup };
}
