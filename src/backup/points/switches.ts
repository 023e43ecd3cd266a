// Which tables are archived: those of the policies that want it. Meta's own core keeps the variable that says so; servers go by it
// (docs/internals/backup-format.md, "The archive"). Invariant: a variable that no policy has asked for stays as it is.

import type { TableId } from "../../base/ids.ts";
import { ARCHIVE_ENV } from "../../schema/table_envs.ts";
import type { TableInfo } from "../../schema/types.ts";
import type { StoreChange } from "../../meta/state/io.ts";
import { type BackupState, persist, setEnv } from "../backup_state.ts";
import { type PolicyRecord, type Unarchived, unarchivedPath, unarchivedValue } from "../records.ts";

/** What does not work is tried again, ms. */
const PAUSE_MS = 5000;

/** Whether a policy archives a table. */
export function archives(
  { archiveSeconds, archiveEnd, tables }: PolicyRecord,
  table: TableId,
): boolean {
  return archiveSeconds > 0 && archiveEnd === 0 && (tables.length === 0 || tables.includes(table));
}

/** The policy that archives one of the same tables elsewhere; a table has one archive. */
export function rivalOf(s: BackupState, record: PolicyRecord): PolicyRecord | undefined {
  const ids = record.tables.length > 0 ? record.tables : [...s.view.tables].map((t) => t.tableId);
  return [...s.reign!.policies.values()].map((other) => other.record).find((other) =>
    other.name !== record.name && other.store !== record.store &&
    ids.some((id) => archives(record, id) && archives(other, id))
  );
}

/** Dropped tables that can be recalled: they come back with their variables. */
function recallable({ view, now }: BackupState): TableInfo[] {
  return [...view.dropped].filter(({ expiresAt }) => now.wall < expiresAt * 1000);
}

/**
 * What a change of a policy leaves to be switched off. It is stored with the change, because another leader may have to do that.
 *
 * @param after Absent: the policy is removed
 * @returns What is stored, and what to do then
 */
export function unarchive(
  s: BackupState,
  before: PolicyRecord,
  after: PolicyRecord | undefined,
): { readonly changes: readonly StoreChange[]; readonly then: () => void } {
  const tables = [...s.view.tables, ...recallable(s)].map(({ tableId }) => tableId)
    .filter((id) => archives(before, id) && !(after !== undefined && archives(after, id)));
  return remember(s, { store: before.store, tables });
}

function remember(s: BackupState, left: Unarchived): ReturnType<typeof unarchive> {
  if (left.tables.length === 0) return { changes: [], then: () => {} };
  const { unarchived, epoch } = s.reign!;
  const path = unarchivedPath(`${epoch}.${++s.lastNumber}`);
  return {
    changes: [{ op: "create", path, value: unarchivedValue(left) }],
    then: () => void unarchived.set(path, left),
  };
}

/** Sets and takes away variables until they are as policies want them. */
export function tickSwitches(s: BackupState): void {
  const { policies, unarchived, switches } = s.reign!;
  if (s.now.mono < switches.nextAt) return;
  switches.nextAt = s.now.mono + PAUSE_MS;
  const all = [...policies.values()].map(({ record }) => record)
    .filter(({ archiveSeconds }) => archiveSeconds > 0);
  if (all.length + unarchived.size === 0) return;
  // It is archived, and no policy wants that any more.
  const isLeft = ({ tableId, envs }: TableInfo, { store, tables }: Unarchived) =>
    envs.get(ARCHIVE_ENV) === store && tables.includes(tableId) &&
    !all.some((record) => record.store === store && archives(record, tableId));
  for (const table of s.view.tables) {
    const wanted = all.filter((record) => archives(record, table.tableId)).map(({ store }) =>
      store
    );
    const isFine = wanted.length > 0
      ? wanted.includes(table.envs.get(ARCHIVE_ENV) ?? "")
      : ![...unarchived.values()].some((one) => isLeft(table, one));
    if (!isFine) setEnv(s, table.name, ARCHIVE_ENV, wanted[0] ?? "");
  }
  const known = [...s.view.tables, ...recallable(s)];
  for (const [path, one] of [...unarchived]) {
    const tables = known.filter((table) => isLeft(table, one)).map(({ tableId }) => tableId);
    if (tables.length === one.tables.length) continue;
    // The others are done: a variable that is set by hand from now on stays.
    const rest = remember(s, { store: one.store, tables });
    unarchived.delete(path);
    persist(
      s,
      [{ op: "delete", path, version: 0 }, ...rest.changes],
      rest.then,
      () => unarchived.set(path, one),
    );
  }
}
