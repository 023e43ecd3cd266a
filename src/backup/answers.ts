// What operators ask about single backups: begin, list, look, cancel, remove; and restore points.

import { Err, StoreError } from "../base/errors.ts";
import { BACKUP_VERSION, type BackupPoint } from "../schema/backup_records.ts";
import type { BackupInfo } from "../schema/messages/backup_admin_rpc.ts";
import type { Token } from "../meta/state/io.ts";
import { dayFolder } from "./archive_sweep.ts";
import { atStore, type BackupState, fail, inTurn, note, reply } from "./backup_state.ts";
import { partitionsOf, pointTables, takeCut } from "./runs/cut.ts";
import type { BackupAnswer, BackupBody, Trouble } from "./io.ts";
import { idsOf } from "./policies.ts";
import type { RunRecord } from "./records.ts";
import { removeBackup } from "./removal.ts";
import type { Part, Run } from "./runs/run_state.ts";
import { backupsOf, lookAt } from "./shelf.ts";
import { checkStore, storeProblem } from "./store_check.ts";
import { startRun } from "./runs/start.ts";

/** Backups that are made at the same time. */
const RUNS_MAX = 32;
/** Cuts for one restore point. */
const CUTS_MAX = 5;
const POINT_NAME = /^[0-9A-Za-z_-]{1,64}$/;

/** Makes a backup that a user asked for. */
export function onStartBackup(
  s: BackupState,
  { tables: names, store, allowInconsistent }: BackupBody<"startBackup">,
  token: Token,
): void {
  let tables: number[];
  try {
    tables = names.length > 0
      ? idsOf(s.view, names)
      : [...s.view.tables].map(({ tableId }) => tableId);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return fail(s, token, error.code, error.detail);
  }
  if (tables.length === 0) return fail(s, token, Err.INVALID_STATE, "There is no table");
  if (s.reign!.runs.size >= RUNS_MAX) {
    const detail = `${RUNS_MAX} backups are already running; cancel_backup cancels one`;
    return fail(s, token, Err.INVALID_STATE, detail);
  }
  checkStore(s, store, (problem) => {
    if (problem !== "") return fail(s, token, Err.INVALID_ARGUMENT, problem);
    startRun(s, { policy: "", store, tables, allowInconsistent }, (backup) => {
      reply<"startBackup">(s, token, { backup });
    }, refuse(s, token));
  });
}

/** Tells a caller that a store, or meta's own, does not do what they want. */
function refuse(s: BackupState, token: Token): (trouble: Trouble) => void {
  const codes: Record<string, number> = {
    absent: Err.OBJECT_NOT_FOUND,
    busy: Err.BUSY,
    held: Err.INVALID_STATE,
  };
  return ({ kind, detail }) => fail(s, token, codes[kind] ?? Err.STORE_FAILED, detail);
}

/** What is in a store, newest first. */
export function onListBackups(
  s: BackupState,
  { store, table, all }: BackupBody<"listBackups">,
  token: Token,
): void {
  const stores = [...s.view.stores];
  if (store === "") return reply<"listBackups">(s, token, { backups: [], stores });
  const problem = storeProblem(s.view, store);
  if (problem !== "") return fail(s, token, Err.INVALID_ARGUMENT, problem);
  lookAt(s, store, (shelf) => {
    const good = backupsOf(shelf).map(({ info }) => info);
    const listed = new Set(good.map(({ backup }) => backup));
    const others = all ? [...running(s), ...failed(s)] : [];
    const backups = [...good, ...others.filter((info) => !listed.has(info.backup))]
      .filter((info) => info.store === store)
      .flatMap((info) => table === "" ? info : onlyTable(info, table))
      .sort((a, b) => b.backup - a.backup);
    reply<"listBackups">(s, token, { backups, stores });
  }, refuse(s, token));
}

function running(s: BackupState): BackupInfo[] {
  return [...s.reign!.runs.values()].map((run) => infoOf(s, run.record, run));
}

function failed(s: BackupState): BackupInfo[] {
  return [...s.reign!.over.values()].filter(({ record }) => record.state !== "done")
    .map(({ record }) => infoOf(s, record, undefined));
}

/** A backup without what it says of other tables. */
function onlyTable(info: BackupInfo, name: string): BackupInfo[] {
  const tables = info.tables.filter((table) => table.name === name);
  const bytesAll = tables.reduce((sum, { bytes }) => sum + bytes, 0);
  return tables.length === 0 ? [] : [{ ...info, tables, bytesAll }];
}

function infoOf(s: BackupState, record: RunRecord, run: Run | undefined): BackupInfo {
  const { backup, policy, store, state, cut, cutAt } = record;
  const parts = [...run?.parts.values() ?? []];
  const sum = (some: readonly Part[], key: "bytesAll" | "bytesNew") =>
    some.reduce((total, part) => total + part[key], 0);
  const tables = record.tables.map((id) => {
    const { name = "", partitionCount = 0 } = s.view.table(id) ?? {};
    return {
      id,
      name,
      partitionCount,
      bytes: sum(parts.filter((p) => p.table === id), "bytesAll"),
    };
  });
  const detail = record.detail || (run?.detail ?? "");
  return {
    backup,
    policy,
    store,
    state,
    cut,
    startedAt: backup,
    cutAt,
    tables,
    detail,
    bytesAll: sum(parts, "bytesAll"),
    bytesNew: sum(parts, "bytesNew"),
  };
}

/** How far a backup is, or what became of it. */
export function onBackupStatus(
  s: BackupState,
  { backup, table, parts }: BackupBody<"backupStatus">,
  token: Token,
): void {
  const run = s.reign!.runs.get(backup);
  const over = s.reign!.over.get(backup)?.record;
  const tell = (info: BackupInfo) => {
    // A user who may ask about one table hears nothing of others.
    if (table !== "" && info.tables.some(({ name }) => name !== table)) return unknown();
    reply<"backupStatus">(s, token, statusOf(info, run, parts));
  };
  const unknown = () => fail(s, token, Err.OBJECT_NOT_FOUND, `There is no backup ${backup}`);
  const record = run?.record ?? over;
  if (record !== undefined && record.state !== "done") return tell(infoOf(s, record, run));
  // It may be of a time that meta does not remember.
  const stores = record === undefined ? [...s.view.stores] : [record.store];
  inTurn(stores, (store, next) =>
    lookAt(s, store, (shelf) => {
      const found = backupsOf(shelf).find(({ info }) => info.backup === backup);
      if (found === undefined) next();
      else tell(found.info);
    }, refuse(s, token)), unknown);
}

function statusOf(
  info: BackupInfo,
  run: Run | undefined,
  withParts: boolean,
): BackupAnswer<"backupStatus"> {
  if (run === undefined || info.state !== "running") {
    const progress = info.state === "done" ? 1000 : 0;
    return { info, phase: "over", progress, parts: [] };
  }
  const parts = [...run.parts.values()];
  const done = parts.reduce((sum, part) => sum + shareOf(part), 0);
  run.progress = Math.max(run.progress, Math.floor(999 * done / Math.max(1, parts.length)));
  const told = withParts ? parts : [];
  return {
    info,
    phase: run.phase === "releasing" ? "over" : run.phase,
    progress: run.progress,
    parts: told.map(({ partition, state, node: source, attempt, bytesAll, bytesDone, detail }) => {
      return { partition, state, source, attempt, bytesAll, bytesDone, detail };
    }),
  };
}

/** How much of the work on a partition is done, 0 to 1. */
function shareOf({ state, bytesDone, bytesAll }: Part): number {
  if (state === "finished") return 1;
  if (state === "copied" || state === "finishing") return 0.95;
  return state === "waiting" || bytesAll === 0 ? 0 : 0.95 * Math.min(1, bytesDone / bytesAll);
}

/** Ends a run without a backup. */
export function onCancelBackup(
  s: BackupState,
  { backup }: BackupBody<"cancelBackup">,
  token: Token,
): void {
  const run = s.reign!.runs.get(backup);
  if (run === undefined || run.record.state !== "running") {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `Backup ${backup} is not running`);
  }
  if (run.phase === "sealing" || run.ending?.state === "done") {
    return fail(
      s,
      token,
      Err.INVALID_STATE,
      "The backup is almost complete; remove it with remove_backup afterwards",
    );
  }
  run.ending = { state: "cancelled", detail: "cancelled by an operator" };
  reply<"cancelBackup">(s, token, {});
}

/** Removes a backup. */
export function onRemoveBackup(
  s: BackupState,
  { backup, store }: BackupBody<"removeBackup">,
  token: Token,
): void {
  const problem = storeProblem(s.view, store);
  if (problem !== "") return fail(s, token, Err.INVALID_ARGUMENT, problem);
  if (s.reign!.runs.has(backup)) {
    return fail(
      s,
      token,
      Err.INVALID_STATE,
      `Backup ${backup} is running; cancel_backup cancels it`,
    );
  }
  removeBackup(s, store, backup, () => reply<"removeBackup">(s, token, {}), refuse(s, token));
}

/** Remembers one moment of all tables. */
export function onRestorePoint(
  s: BackupState,
  { name, store }: BackupBody<"makeRestorePoint">,
  token: Token,
): void {
  const problem = POINT_NAME.test(name)
    ? storeProblem(s.view, store)
    : `Restore point ${JSON.stringify(name)}: expected 1 to 64 letters, digits, "_" or "-"`;
  if (problem !== "") return fail(s, token, Err.INVALID_ARGUMENT, problem);
  const attempt = (left: number): void => {
    const tables = [...s.view.tables].map(({ tableId }) => tableId);
    const partitions = partitionsOf(s.view, tables);
    if (partitions.length === 0) return fail(s, token, Err.INVALID_STATE, "There is no table");
    takeCut(s, { tables, partitions, isOneMoment: true }, (found) => {
      if (typeof found === "string") {
        if (left > 1) return attempt(left - 1);
        return fail(
          s,
          token,
          Err.BUSY,
          `Could not pause writes on all partitions at once: ${found}`,
        );
      }
      const point: BackupPoint = {
        version: BACKUP_VERSION,
        requires: [],
        cluster: s.view.cluster,
        name,
        cut: "all",
        at: found.at,
        tables: pointTables(found),
      };
      const object = `points/${dayFolder(found.at)}/${found.at}-${name}`;
      atStore(s, store, { op: "put", name: object, record: point }, () => {
        note(s, "restorePoint", { name, store, partitions: partitions.length });
        reply<"makeRestorePoint">(s, token, { at: found.at, partitions: partitions.length });
      }, refuse(s, token));
    });
  };
  attempt(CUTS_MAX);
}
