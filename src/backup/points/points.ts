// Restore points that meta makes by itself: a cut over the archived tables, stored when the archive has passed it, so that
// each that is listed can be restored. A table whose archive has a hole is in none until a new backup ends it, and its policy
// makes that at once. docs/internals/backup-format.md, "Restore points".

import { isTimeInDoubt } from "../../base/clock.ts";
import type { TableId } from "../../base/ids.ts";
import {
  type ArchiveGap,
  BACKUP_VERSION,
  type BackupPoint,
  type PointTable,
} from "../../schema/backup_records.ts";
import { ARCHIVE_ENV } from "../../schema/table_envs.ts";
import { archiveLimit, dayFolder } from "../archive_sweep.ts";
import { atStore, type BackupState, note } from "../backup_state.ts";
import type { Trouble } from "../io.ts";
import { tablesOf } from "../policy_tables.ts";
import { partitionsOf, pointTables, takeCut } from "../runs/cut.ts";
import { startRun } from "../runs/start.ts";
import { backupsOf, lookAt } from "../shelf.ts";
import { type Span, spansOf } from "./coverage.ts";
import { isWhole, nameOf, open, readOn, rebase } from "./follow.ts";
import { type Follow, newFollow } from "./follow_state.ts";
import { archives } from "./switches.ts";

/** The archive has passed a cut some seconds later, ms. */
const SOON_MS = 5000;
/** Looks at the archive when no points are made, ms. */
const LOOK_MS = 60_000;
/** From one backup that ends a hole to the next, ms. */
const BASE_MS = 600_000;

/** Looks after the archive of every store that has one. */
export function tickPoints(s: BackupState): void {
  const { follows } = s.reign!;
  const byStore = archivedTables(s);
  for (const store of follows.keys()) if (!byStore.has(store)) follows.delete(store);
  for (const [store, tables] of byStore) {
    let follow = follows.get(store);
    if (follow === undefined) follows.set(store, follow = newFollow(store));
    const f = follow;
    if (f.isBusy || s.now.mono < f.nextAt) continue;
    f.isBusy = true;
    const end = (pauseMs: number) => {
      f.isBusy = false;
      f.nextAt = s.now.mono + pauseMs;
    };
    const pause = s.settings.pointMs || LOOK_MS;
    const cutAt = f.next?.mono ?? s.now.mono;
    look(s, f, tables, () => {
      // The next cut is due so long after the last one, not after it was stored.
      const left = f.next === undefined ? cutAt + pause - s.now.mono : SOON_MS;
      end(Math.min(pause, Math.max(SOON_MS, left)));
    }, () => end(pause));
  }
}

function archivedTables(s: BackupState): Map<string, TableId[]> {
  const byStore = new Map<string, TableId[]>();
  for (const { tableId, envs } of s.view.tables) {
    const store = envs.get(ARCHIVE_ENV) ?? "";
    if (!s.view.stores.includes(store)) continue;
    const tables = byStore.get(store);
    if (tables === undefined) byStore.set(store, [tableId]);
    else tables.push(tableId);
  }
  return byStore;
}

function look(
  s: BackupState,
  f: Follow,
  tables: readonly TableId[],
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  open(s, f, () =>
    rebase(s, f, tables, () =>
      readOn(s, f, () => {
        noteGaps(s, f, tables);
        wantBase(s, f, tables);
        if (f.next !== undefined) return writePoint(s, f, done, failed);
        cut(s, f, tables.filter((id) => isWhole(s, f, id)));
        done();
      }, failed), failed), failed);
}

/** From the last certain moment on nothing is, unless what seemed to be lost is found. */
function noteGaps(s: BackupState, f: Follow, tables: readonly TableId[]): void {
  const isOver = ({ table, until }: ArchiveGap) => until === 0 && isWhole(s, f, table);
  f.gaps = f.gaps.filter((gap) => !tables.includes(gap.table) || !isOver(gap));
  for (const table of tables) {
    const from = f.provenAt.get(table);
    if (from === undefined || isWhole(s, f, table)) continue;
    if (f.gaps.some((gap) => gap.table === table && gap.until === 0)) continue;
    f.gaps.push({ table, from, until: 0 });
    note(s, "archiveGap", { store: f.store, table: s.view.table(table)?.name ?? table, from });
  }
}

/** Lets a policy make a backup of tables that have none, or none since a hole. */
function wantBase(s: BackupState, f: Follow, tables: readonly TableId[]): void {
  const { policies, runs } = s.reign!;
  if (s.now.mono < f.baseAt) return;
  const broken = tables.filter((id) => !isWhole(s, f, id));
  for (const { record, busy } of policies.values()) {
    const own = broken.filter((id) => archives(record, id));
    if (!record.enabled || busy || record.store !== f.store || own.length === 0) continue;
    if ([...runs.values()].some((run) => run.record.policy === record.name)) continue;
    f.baseAt = s.now.mono + BASE_MS;
    const there = tablesOf(s.view, record);
    const { name: policy, store } = record;
    startRun(s, { policy, store, tables: there }, () => {}, () => {});
  }
}

/** One moment of all tables that can be restored from now on, if anything was written. */
function cut(s: BackupState, f: Follow, tables: readonly TableId[]): void {
  if (s.settings.pointMs === 0 || !f.isNew || tables.length === 0 || s.reign!.cutting) return;
  const partitions = partitionsOf(s.view, tables);
  f.isNew = false;
  takeCut(s, { tables, partitions, isOneMoment: true }, (found) => {
    if (typeof found === "string" || isTimeInDoubt(s.now)) {
      f.isNew = true;
      return;
    }
    f.next = { at: found.at, mono: s.now.mono, tables: pointTables(found) };
    f.nextAt = Math.min(f.nextAt, s.now.mono + SOON_MS);
  });
}

/** Stores the cut as soon as the archive has passed it. */
function writePoint(
  s: BackupState,
  f: Follow,
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const { at, tables } = f.next!;
  // One that got a hole meanwhile waits for its backup, and is restorable from that one on.
  const whole = tables.filter(({ id }) =>
    s.view.table(id) !== undefined && isWhole(s, f, id) && (f.provenAt.get(id) ?? 0) <= at
  );
  const isReached = ({ id, cuts }: PointTable) =>
    cuts.every((cut) => f.coverage.reaches(nameOf(id, cut.index), cut));
  if (!whole.every(isReached)) return done();
  f.next = undefined;
  // A restore finds only stored points, so the time is not reported as restorable before that.
  const stored = (): void => {
    for (const { id } of whole) f.provenAt.set(id, at);
    done();
  };
  const cutAgain = (trouble: Trouble): void => {
    f.isNew = true;
    failed(trouble);
  };
  if (whole.length === 0 || isSame(whole, f.last)) return stored();
  lookAt(s, f.store, (shelf) => {
    f.floor = Math.max(f.floor, archiveLimit(s, f.store, shelf));
    f.gaps = f.gaps.filter(({ until }) => until === 0 || until >= f.floor);
    const point: BackupPoint = {
      version: BACKUP_VERSION,
      requires: [],
      cluster: s.view.cluster,
      name: "",
      cut: "all",
      at,
      tables: whole,
      gaps: f.gaps,
      since: f.floor,
    };
    const name = `points/${dayFolder(at)}/${String(at).padStart(13, "0")}`;
    atStore(s, f.store, { op: "put", name, record: point }, () => {
      f.last = point;
      stored();
    }, cutAgain);
  }, cutAgain);
}

/** Nothing was written, and no table was changed. */
function isSame(tables: readonly PointTable[], last: BackupPoint | undefined): boolean {
  const textOf = (some: readonly PointTable[]) =>
    JSON.stringify(some.map((table) => ({
      ...table,
      cuts: table.cuts.map(({ index, decree, count }) => [index, decree, count]),
    })));
  return last !== undefined && textOf(tables) === textOf(last.tables);
}

/** Moments that each archived table of a store can be restored as of; none while that is not known yet. */
export function restorable(
  s: BackupState,
  store: string,
  tables: readonly TableId[],
  done: (spans: ReadonlyMap<TableId, readonly Span[]>) => void,
  failed: (trouble: Trouble) => void,
): void {
  const f = s.reign!.follows.get(store);
  if (f === undefined || !f.isOpen) return done(new Map());
  lookAt(s, store, (shelf) => {
    const floor = Math.max(f.floor, archiveLimit(s, store, shelf));
    const spans = tables.flatMap((id) => {
      const provenAt = f.provenAt.get(id);
      if (provenAt === undefined) return [];
      const cuts = backupsOf(shelf)
        .filter(({ info, storedAt }) =>
          Math.min(info.startedAt, storedAt || Infinity) >= floor &&
          info.tables.some((table) => table.id === id)
        )
        .map(({ info }) => info.cutAt);
      const gaps = f.gaps.filter(({ table }) => table === id);
      return [[id, spansOf(cuts, gaps, provenAt)] as const];
    });
    done(new Map(spans));
  }, failed);
}
