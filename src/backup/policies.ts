// Policies: what operators ask about them, and the backups they make. Rules: docs/operate/backup-restore.md, "Policies and retention".

import { Err, StoreError } from "../base/errors.ts";
import type { TableId } from "../base/ids.ts";
import { listNames } from "../base/name_list.ts";
import type { BackupInfo, BackupPolicy } from "../schema/messages/backup_admin_rpc.ts";
import type { ClusterView } from "../meta/cluster_view.ts";
import { putChange, type Token } from "../meta/state/io.ts";
import {
  type BackupReign,
  type BackupState,
  fail,
  inTurn,
  note,
  persist,
  type PolicyState,
  reply,
} from "./backup_state.ts";
import type { Archiving } from "./archive_window.ts";
import type { BackupAnswer, BackupBody, BackupEvent, Trouble } from "./io.ts";
import { NAMES_PATH, namesValue, policyPath, type PolicyRecord, policyValue } from "./records.ts";
import { hasBackup, nameIn, tablesOf } from "./policy_tables.ts";
import { restorable } from "./points/points.ts";
import { archives, rivalOf, unarchive } from "./points/switches.ts";
import { isDue, nextDue, slotAt } from "./schedule.ts";
import { backupsOf, lookAt } from "./shelf.ts";
import { checkStore, storeProblem } from "./store_check.ts";
import { startRun } from "./runs/start.ts";

/** Shortest interval, seconds. */
const INTERVAL_MIN = 300;
/** IDs from here downward stand for tables that do not exist yet. */
const PLACEHOLDER_ID = 2 ** 32 - 1;
const DAY_MINUTES = 1440;
const NAME = /^[0-9A-Za-z_][0-9A-Za-z_.-]{0,63}$/;

/** What holds unless it is said otherwise: every night, two weeks. */
const DEFAULTS = { intervalSeconds: 86_400, startMinute: 120, keepCount: 14 } as const;

type Change = BackupBody<"changeBackupPolicy">;

function invalid(detail: string): StoreError {
  return new StoreError(Err.INVALID_ARGUMENT, detail);
}

/** Adds, changes or removes a policy. */
export function onChangePolicy(s: BackupState, change: Change, token: Token): void {
  if (change.store === undefined) return changePolicy(s, change, token);
  checkStore(s, change.store, (problem) => {
    if (problem !== "") return fail(s, token, Err.INVALID_ARGUMENT, problem);
    changePolicy(s, change, token);
  });
}

function changePolicy(s: BackupState, change: Change, token: Token): void {
  const { policies } = s.reign!;
  const known = policies.get(change.name);
  let next: PolicyRecord;
  try {
    next = change.action === "add" ? added(s, change, known) : changed(s, change, known);
  } catch (error) {
    if (error instanceof StoreError) return fail(s, token, error.code, error.detail);
    throw error;
  }
  if (known?.busy === true) {
    return fail(s, token, Err.BUSY, `Policy "${change.name}" is being changed; try again`);
  }
  const path = policyPath(next.name);
  const left = known && unarchive(s, known.record, change.action === "remove" ? undefined : next);
  const answer = () => {
    left?.then();
    // A script may take the archive's base backup next, so the tables change at the next tick.
    s.reign!.switches.nextAt = -Infinity;
    note(s, "backupPolicy", { action: change.action, ...shown(s, next) });
    reply<"changeBackupPolicy">(s, token, { policy: shown(s, next) });
  };
  const denied = ({ detail }: { readonly detail: string }) => {
    if (known !== undefined) known.busy = false;
    else policies.delete(next.name);
    fail(
      s,
      token,
      Err.STORE_FAILED,
      `Nothing was changed, because the metadata store rejected it: ${detail}`,
    );
  };
  const value = policyValue(next);
  if (known === undefined) {
    const state: PolicyState = { record: { ...next, enabled: false }, version: 0, busy: true };
    policies.set(next.name, state);
    return persist(s, [{ op: "create", path, value }], () => {
      Object.assign(state, { record: next, busy: false });
      answer();
    }, denied);
  }
  known.busy = true;
  const { version } = known;
  if (change.action === "remove") {
    return persist(s, [{ op: "delete", path, version }, ...left!.changes], () => {
      policies.delete(next.name);
      answer();
    }, denied);
  }
  persist(s, [{ op: "set", path, value, version }, ...left!.changes], ([stored]) => {
    Object.assign(known, { record: next, version: stored, busy: false });
    answer();
  }, denied);
}

/** Adds a policy of a metadata backup. Policies follow names, so it adopts tables that are restored later. */
export function onRestorePolicy(
  s: BackupState,
  { policy, retentionPaused, token }: Extract<BackupEvent, { kind: "restorePolicy" }>,
): void {
  if (s.reign === undefined || s.reign.tables.busy || s.reign.policies.has(policy.name)) {
    return fail(s, token, Err.BUSY, "The backup policies are being changed; try again");
  }
  const { policies, tables } = s.reign;
  const names = new Map(tables.names);
  let free = PLACEHOLDER_ID;
  const ids = policy.tables.map((name) => {
    while (names.has(free)) free--;
    const id = s.view.tableNamed(name)?.tableId ?? free;
    if (!names.has(id)) names.set(id, name);
    return id;
  });
  let record: PolicyRecord;
  try {
    record = checked(s, {
      ...policy,
      tables: ids,
      retentionPaused,
      archiveEnd: 0,
      slot: 0,
      since: 0,
    });
  } catch (error) {
    if (error instanceof StoreError) return fail(s, token, error.code, error.detail);
    throw error;
  }
  const state: PolicyState = { record, version: 0, busy: true };
  const before = tables.names;
  policies.set(record.name, state);
  Object.assign(tables, { names, busy: true });
  const changes = [
    putChange(NAMES_PATH, namesValue(names), tables.version),
    putChange(policyPath(record.name), policyValue(record), -1),
  ];
  persist(s, changes, ([version]) => {
    Object.assign(tables, { version, busy: false });
    state.busy = false;
    note(s, "backupPolicy", { action: "restore", ...policy });
    reply<"changeBackupPolicy">(s, token, { policy });
  }, ({ detail }) => {
    Object.assign(tables, { names: before, busy: false });
    policies.delete(record.name);
    fail(s, token, Err.STORE_FAILED, detail);
  });
}

function added(s: BackupState, change: Change, known: PolicyState | undefined): PolicyRecord {
  const { name, store, tables } = change;
  if (!NAME.test(name)) {
    throw invalid(
      `Policy name ${JSON.stringify(name)}: expected 1 to 64 letters, digits, "_", "." or "-"`,
    );
  }
  if (known !== undefined) {
    throw invalid(`Policy "${name}" already exists; modify_backup_policy changes it`);
  }
  if (store === undefined) {
    throw invalid("The repository is missing: add_backup_policy -b REPOSITORY");
  }
  if (tables === undefined) throw invalid("Name the tables, or * for all");
  const given = { ...withoutAbsent(change), archiveSeconds: change.archiveSeconds ?? 0 };
  const archive = { archiveSeconds: 0, archiveEnd: 0 };
  const none = { keepDaily: 0, keepMonthly: 0, ...archive, verify: "no" as const };
  const start = { ...DEFAULTS, ...none, ...given, store, name };
  return checked(s, { ...start, tables: idsOf(s.view, tables), enabled: true, slot: 0, since: 0 });
}

function changed(s: BackupState, change: Change, known: PolicyState | undefined): PolicyRecord {
  const { name, action } = change;
  if (known === undefined) {
    const all = listNames([...s.reign!.policies.keys()].sort()) || "there is none";
    throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no policy "${name}": ${all}`);
  }
  const { record } = known;
  if (action === "remove") return record;
  if (action === "disable") return { ...record, enabled: false };
  // What was missed meanwhile is not made up for.
  if (action === "enable") return checked(s, { ...record, enabled: true, retentionPaused: false });
  const tables = change.tables === undefined
    ? joined(s, record.tables, change)
    : idsOf(s.view, change.tables);
  const next = { ...record, ...withoutAbsent(change), ...archiving(s, change, record), tables };
  const isRetimed = next.intervalSeconds !== record.intervalSeconds ||
    next.startMinute !== record.startMinute;
  return isRetimed
    ? checked(s, next)
    : { ...checked(s, next), slot: record.slot, since: record.since };
}

/** The numbers and the store that a change gives. */
function withoutAbsent(change: Change): Partial<PolicyRecord> {
  const { store, intervalSeconds, startMinute, keepCount, keepDaily, keepMonthly, verify } = change;
  const given = { store, intervalSeconds, startMinute, keepCount, keepDaily, keepMonthly, verify };
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
}

/** What is archived can be restored for as long as was promised, also when no more is. */
function archiving(
  { now }: BackupState,
  { archiveSeconds }: Change,
  before: Archiving,
): Partial<Archiving> {
  if (archiveSeconds === undefined) return {};
  if (archiveSeconds > 0) return { archiveSeconds, archiveEnd: 0 };
  return before.archiveSeconds === 0 || before.archiveEnd > 0
    ? {}
    : { archiveEnd: Math.floor(now.wall) };
}

function joined(
  s: BackupState,
  before: readonly TableId[],
  { addTables, removeTables }: Change,
): readonly TableId[] {
  const { view } = s;
  if (addTables.length + removeTables.length === 0) return before;
  if (before.length === 0) {
    throw invalid("The policy covers all tables, so none can be added or removed");
  }
  // A table that does not exist any more is still known by its name.
  const leaving = removeTables.map((name) =>
    String(before.find((id) => nameIn(s, id) === name) ?? name)
  );
  const gone = new Set(idsOf(view, leaving, before));
  const tables = [...new Set([...before, ...idsOf(view, addTables)])].filter((id) => !gone.has(id));
  if (tables.length > 0) return tables;
  throw invalid("No table would be left; use disable_backup_policy instead");
}

/** Rules that hold for every policy. The present slot counts as served: the first backup is made at the next start. */
function checked(s: BackupState, record: PolicyRecord): PolicyRecord {
  const problem = storeProblem(s.view, record.store);
  if (problem !== "") throw invalid(problem);
  if (record.intervalSeconds < INTERVAL_MIN) {
    throw invalid(
      `The interval is ${record.intervalSeconds} s, expected at least ${INTERVAL_MIN} s`,
    );
  }
  const rival = rivalOf(s, record);
  if (rival !== undefined) {
    const { name, store } = rival;
    throw invalid(
      `Policy "${name}" already archives some of the tables in "${store}"; a table can have only ` +
        "one log archive",
    );
  }
  if (record.startMinute >= DAY_MINUTES) throw invalid("The start time is not a time of day");
  const slot = slotAt(record, s.now.wall, s.zoneMinutes);
  return { ...record, slot, since: Math.floor(s.now.wall) };
}

/** Tables by name or number. @param others Numbers that are taken although there is no such table any more @throws {StoreError} */
export function idsOf(
  view: ClusterView,
  names: readonly string[],
  others: readonly TableId[] = [],
): TableId[] {
  return [
    ...new Set(names.map((name) => {
      const id = view.tableNamed(name)?.tableId;
      if (id !== undefined) return id;
      const number = Number(name);
      if (view.table(number) !== undefined || others.includes(number)) return number;
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no table "${name}"`);
    })),
  ];
}

/** A policy as operators see it, with the names of its tables. */
export function shown(
  s: BackupState,
  { slot: _, since: __, retentionPaused: ___, archiveEnd, ...record }: PolicyRecord,
): BackupPolicy {
  return {
    ...record,
    archiveSeconds: archiveEnd > 0 ? 0 : record.archiveSeconds,
    tables: record.tables.map((id) => nameIn(s, id)),
  };
}

/** Begins what is due. */
export function tickPolicies(s: BackupState): void {
  const { policies, runs } = s.reign!;
  for (const policy of policies.values()) {
    const { record, busy } = policy;
    if (!record.enabled || busy || !isDue(record, s.now.wall, s.zoneMinutes)) continue;
    // Never two of one policy: the next one is late.
    if ([...runs.values()].some((run) => run.record.policy === record.name)) continue;
    policy.busy = true;
    const next = { ...record, slot: slotAt(record, s.now.wall, s.zoneMinutes) };
    const path = policyPath(record.name);
    const also = { op: "set", path, value: policyValue(next), version: policy.version } as const;
    const tables = tablesOf(s.view, record);
    const { store } = record;
    startRun(s, { policy: record.name, store, tables, also }, (_, version) => {
      Object.assign(policy, { record: next, version, busy: false });
    }, () => policy.busy = false);
  }
}

/** When the newest good backup of a policy was made, as far as meta remembers, Unix ms; 0 = never. */
export function newestOf({ over, runs }: BackupReign, policy: string): number {
  const good = [...over.values(), ...runs.values()]
    .map(({ record }) => record)
    .filter((record) => record.policy === policy && record.state === "done");
  return Math.max(0, ...good.map(({ cutAt }) => cutAt));
}

type Told = BackupAnswer<"listBackupPolicies">["policies"][number];

/** Policies and how they go. */
export function onListPolicies(
  s: BackupState,
  { names, backups: count }: BackupBody<"listBackupPolicies">,
  token: Token,
): void {
  const { policies } = s.reign!;
  const missing = names.find((name) => !policies.has(name));
  if (missing !== undefined) {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `There is no policy "${missing}"`);
  }
  const wanted = [...policies.values()].map(({ record }) => record)
    .filter(({ name }) => names.length === 0 || names.includes(name))
    .sort((a, b) => a.name < b.name ? -1 : 1);
  const told: Told[] = [];
  inTurn(wanted, (record, next) => {
    const tell = (backups: BackupInfo[], moments: Told["moments"]) => {
      told.push({ ...tellOf(s, record, backups), moments });
      next();
    };
    if (count === 0) return tell([], []);
    const failed = ({ detail }: Trouble) => fail(s, token, Err.STORE_FAILED, detail);
    lookAt(s, record.store, (shelf) => {
      const own = backupsOf(shelf).map(({ info }) => info)
        .filter(({ policy }) => policy === record.name);
      momentsOf(s, record, (moments) => tell(own.slice(0, count), moments), failed);
    }, failed);
  }, () => reply<"listBackupPolicies">(s, token, { policies: told }));
}

/** What of a policy's tables can be restored. */
function momentsOf(
  s: BackupState,
  record: PolicyRecord,
  done: (moments: Told["moments"]) => void,
  failed: (trouble: Trouble) => void,
): void {
  const tables = [...s.view.tables].filter(({ tableId }) => archives(record, tableId));
  if (tables.length === 0) return done([]);
  restorable(s, record.store, tables.map(({ tableId }) => tableId), (spans) => {
    done(tables.map(({ tableId, name: table }) => {
      return { table, spans: [...spans.get(tableId) ?? []] };
    }));
  }, failed);
}

function unsavedOf(
  s: BackupState,
  record: PolicyRecord,
  backups: readonly BackupInfo[],
): TableId[] {
  return tablesOf(s.view, record).filter((id) => {
    const isListed = backups.some(({ tables }) => tables.some((table) => table.id === id));
    return !isListed && !hasBackup(s, record.store, id);
  });
}

/** Why a policy does not protect its tables; "" = it does. @param backups Those that the repository lists */
export function problemOf(
  s: BackupState,
  record: PolicyRecord,
  backups: readonly BackupInfo[] = [],
): string {
  const { name, store, since, intervalSeconds } = record;
  const { proofs, follows } = s.reign!;
  const isOverdue = (at: number): boolean =>
    s.now.wall - Math.max(at, since) > 2 * intervalSeconds * 1000;
  const about = (what: string, tables: readonly TableId[]): string =>
    tables.length === 0 ? "" : `${what}: ${listNames(tables.map((id) => nameIn(s, id)))}`;
  if (s.uploads?.isForeign(store)) {
    return `Another cluster writes to repository "${store}"; see claim_backup_store`;
  }
  if (proofs.get(name)?.problem) return "The newest backup failed its verification";
  if (isOverdue(Math.max(newestOf(s.reign!, name), ...backups.map(({ cutAt }) => cutAt)))) {
    return "The newest backup is more than two intervals old";
  }
  const archived = tablesOf(s.view, record).filter((id) => archives(record, id));
  const gaps = (follows.get(store)?.gaps ?? []).filter(({ until }) => until === 0);
  const forgotten = unsavedOf(s, record, backups)
    .filter((id) => isOverdue((s.view.table(id)?.createdAt ?? 0) * 1000));
  return about("Tables without a backup", forgotten) ||
    about("The log archive is behind", archived.filter((id) => s.uploads?.isLate(id))) ||
    about(
      "The log archive has a gap",
      archived.filter((id) => gaps.some((gap) => gap.table === id)),
    );
}

function tellOf(
  s: BackupState,
  record: PolicyRecord,
  backups: BackupInfo[],
): Omit<Told, "moments"> {
  const newestAt = Math.max(newestOf(s.reign!, record.name), ...backups.map(({ cutAt }) => cutAt));
  const nextAt = record.enabled ? Math.floor(nextDue(record, s.now.wall, s.zoneMinutes)) : 0;
  const unsaved = unsavedOf(s, record, backups);
  const { backup = 0, problem = "" } = s.reign!.proofs.get(record.name) ?? {};
  const failure = record.enabled ? problemOf(s, record, backups) : "";
  const healthy = failure === "";
  return {
    problem: failure,
    policy: shown(s, record),
    nextAt,
    newestAt,
    healthy,
    backups,
    unsaved: unsaved.map((id) => nameIn(s, id)),
    verified: { backup, problem },
    retentionPaused: record.retentionPaused === true,
  };
}
