// The tables that a policy means. Policies follow names: when a restore, a rename or `create` gives the name of one of their
// tables to another table, that one is backed up from then on. A table that was only renamed stays in its policies.
// Invariant: names and numbers are stored together, so that the next leader follows from the same place.
// docs/operate/backup-restore.md, "Policies and retention".

import type { TableId } from "../base/ids.ts";
import { ARCHIVE_ENV } from "../schema/table_envs.ts";
import { putChange, type StoreChange } from "../meta/state/io.ts";
import {
  type BackupReign,
  type BackupState,
  note,
  persist,
  type PolicyState,
} from "./backup_state.ts";
import type { ClusterView } from "../meta/cluster_view.ts";
import { archives, unarchive } from "./points/switches.ts";
import { NAMES_PATH, namesValue, policyPath, type PolicyRecord, policyValue } from "./records.ts";
import { startRun } from "./runs/start.ts";

/** A name that no table has had for so long, ms, is given up for the new name of the table that had it. */
const SETTLE_MS = 3_600_000;
/** Servers have begun to archive a table so long after its variable was set, ms. */
const ARCHIVED_MS = 5000;
/** Looks for tables without a backup, ms. Many that are made one after the other share their first one. */
const LOOK_MS = 1000;
const SHARED_MS = 30_000;
/** Pause after a first backup that failed, ms. */
const RETRY_MS = 600_000;

/** Tables of a policy that can be backed up. */
export function tablesOf(view: ClusterView, { tables }: PolicyRecord): TableId[] {
  const all = tables.length > 0 ? tables : [...view.tables].map(({ tableId }) => tableId);
  return all.filter((id) => view.table(id) !== undefined);
}

/** The name of a table of a policy, also if there is no such table now. */
export function nameIn(s: BackupState, id: TableId): string {
  return s.view.table(id)?.name ?? s.reign!.tables.names.get(id) ?? String(id);
}

/** Follows the names of all tables that policies name. */
export function followNames(s: BackupState): void {
  const { policies, tables } = s.reign!;
  if (tables.busy || [...policies.values()].some(({ busy }) => busy)) return;
  const names = new Map<TableId, string>();
  const moved: { policy: PolicyState; next: PolicyRecord }[] = [];
  for (const policy of policies.values()) {
    const { record } = policy;
    const ids = record.tables.map((id) => {
      const name = settledName(s, id);
      const now = name === undefined ? id : s.view.tableNamed(name)?.tableId ?? id;
      // The name that the table has counts more than one that it had.
      if (name !== undefined && (now !== id || !names.has(now))) names.set(now, name);
      return now;
    });
    if (ids.every((id, i) => id === record.tables[i])) continue;
    moved.push({ policy, next: { ...record, tables: [...new Set(ids)] } });
  }
  const isSame = names.size === tables.names.size &&
    [...names].every(([id, name]) => tables.names.get(id) === name);
  if (!isSame || moved.length > 0) store(s, names, moved);
}

/** The name by which policies know a table; `undefined` = none. */
function settledName({ now, view, reign }: BackupState, id: TableId): string | undefined {
  const { names, freeSince } = reign!.tables;
  const own = view.table(id)?.name;
  const name = names.get(id) ?? own;
  if (own === undefined || own === name || view.tableNamed(name!) !== undefined) {
    freeSince.delete(id);
    return name;
  }
  const since = freeSince.get(id) ?? now.mono;
  freeSince.set(id, since);
  return now.mono - since < SETTLE_MS ? name : own;
}

function store(
  s: BackupState,
  names: ReadonlyMap<TableId, string>,
  moved: readonly { readonly policy: PolicyState; readonly next: PolicyRecord }[],
): void {
  const { tables } = s.reign!;
  const left = moved.map(({ policy, next }) => unarchive(s, policy.record, next));
  const changes: StoreChange[] = [
    putChange(NAMES_PATH, namesValue(names), tables.version),
    ...moved.map(({ policy, next }) => {
      const path = policyPath(next.name);
      return { op: "set", path, value: policyValue(next), version: policy.version } as const;
    }),
    ...left.flatMap((one) => one.changes),
  ];
  tables.busy = true;
  for (const { policy } of moved) policy.busy = true;
  persist(s, changes, ([version, ...versions]) => {
    Object.assign(tables, { names, version, busy: false });
    for (const [i, { policy, next }] of moved.entries()) {
      Object.assign(policy, { record: next, version: versions[i], busy: false });
      left[i]!.then();
      const now = next.tables.map((id) => nameIn(s, id));
      note(s, "backupPolicy", { action: "follow", name: next.name, tables: now });
    }
  }, () => {
    tables.busy = false;
    for (const { policy } of moved) policy.busy = false;
  });
}

/** Starts a backup for each policy with an archived table that has none since its creation or its last bulk load. */
export function startFirst(s: BackupState): void {
  const { policies, runs, tables } = s.reign!;
  if (s.now.mono < tables.lookAt) return;
  tables.lookAt = s.now.mono + LOOK_MS;
  for (const { record, busy } of policies.values()) {
    if (!record.enabled || busy || record.archiveSeconds === 0 || record.archiveEnd > 0) continue;
    if ([...runs.values()].some((run) => run.record.policy === record.name)) continue;
    const all = tablesOf(s.view, record);
    const due = all.filter((id) => archives(record, id) && isFirstDue(s, record.store, id));
    if (due.length === 0) continue;
    for (const id of due) tables.firstAt.set(id, s.now.mono + RETRY_MS);
    tables.lookAt = s.now.mono + SHARED_MS;
    const { name: policy, store } = record;
    startRun(s, { policy, store, tables: all }, () => {}, () => {});
  }
}

function isFirstDue(s: BackupState, store: string, id: TableId): boolean {
  const { based, firstAt, loadedAt: seenLoads } = s.reign!.tables;
  if (s.view.table(id)!.envs.get(ARCHIVE_ENV) !== store) return false;
  const loadedAt = s.view.loadedAt(id);
  // The pause after an earlier attempt must not delay the backup of a new load.
  if (seenLoads.get(id) !== loadedAt) firstAt.delete(id);
  seenLoads.set(id, loadedAt);
  const need = `${store} ${loadedAt}`;
  if (based.get(id) === need) return false;
  if (hasBackup(s, store, id, loadedAt)) {
    based.set(id, need);
    firstAt.delete(id);
    return false;
  }
  const at = firstAt.get(id) ?? s.now.mono + ARCHIVED_MS;
  firstAt.set(id, at);
  return s.now.mono >= at;
}

/** Whether meta knows of a good backup of a table. @param since The earliest time of its snapshot, Unix ms */
export function hasBackup(
  { reign }: Pick<BackupState, "reign">,
  store: string,
  id: TableId,
  since = 0,
): boolean {
  return [...reign!.over.values(), ...reign!.runs.values()].some(({ record }) =>
    record.state === "done" && record.store === store && record.tables.includes(id) &&
    record.cutAt >= since
  );
}

/** Whether a repository has a restored policy that no operator has enabled yet. */
export function isRecovering({ policies }: BackupReign, store: string): boolean {
  return policies.values().some(({ record }) => record.store === store && record.retentionPaused);
}
