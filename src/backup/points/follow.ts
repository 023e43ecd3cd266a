// What meta's leader knows of a store's archive: it reads the index of every bundle once, from the newest restore point or
// backup on, and so knows up to where each partition can be restored. Invariant: all of it is measured from what the store has.

import { deletionTime } from "../../base/clock.ts";
import { formatPartition, partitionId, type TableId } from "../../base/ids.ts";
import { type BackupManifest, type BackupPoint, isSameTable } from "../../schema/backup_records.ts";
import type { BackupInfo } from "../../schema/messages/backup_admin_rpc.ts";
import { dayFolder } from "../archive_sweep.ts";
import { atStore, type BackupState, inTurn } from "../backup_state.ts";
import type { ListedName, Trouble } from "../io.ts";
import { backupsOf, listAll, lookAt } from "../shelf.ts";
import type { Follow } from "./follow_state.ts";

/** Bundles are named by the clocks of servers, and come late: most looks go back a little, some far, ms. */
const LATE_MS = 300_000;
const VERY_LATE_MS = 4 * 3_600_000;
const DEEP_EVERY = 10;
const DEEP_MS = 3_600_000;
const PAGE = 1000;
const BASELESS_LOOKS = 3;
/** Indexes that are read at the same time. */
const READS_MAX = 16;
/** A restore point that meta makes by itself has no name. */
const OWN_POINT = /^points\/\d+\/(\d{13})$/;

type Failed = (trouble: Trouble) => void;

/** Goes on from the newest restore point: earlier leaders have proven it. */
export function open(s: BackupState, f: Follow, done: () => void, failed: Failed): void {
  if (f.isOpen) return done();
  listAll(s, f.store, "points/", (points) => {
    const newest = points.findLast(({ name }) => OWN_POINT.test(name))?.name;
    const end = () => {
      f.isOpen = true;
      done();
    };
    if (newest === undefined) return end();
    atStore(s, f.store, { op: "get", name: newest }, (record) => {
      const point = record as BackupPoint;
      const isOurs = point.tables.every(({ id, createdAt }) =>
        isSameTable(createdAt, s.view.table(id)?.createdAt)
      );
      // It is of a cluster that is gone.
      if (!isOurs) return end();
      f.last = point;
      f.gaps = [...point.gaps ?? []];
      f.floor = point.since ?? 0;
      f.readUntil = point.at;
      for (const { table, from, until } of f.gaps) if (until === 0) f.provenAt.set(table, from);
      for (const { id, cuts } of point.tables) {
        f.provenAt.set(id, point.at);
        for (const cut of cuts) f.coverage.begin(nameOf(id, cut.index), cut);
      }
      end();
    }, failed);
  }, failed);
}

/** "3.0" */
export function nameOf(table: TableId, index: number): string {
  return formatPartition(partitionId(table, index));
}

/** Whether everything that is written to a table will be restorable. */
export function isWhole(s: BackupState, { coverage }: Follow, table: TableId): boolean {
  return [...s.view.partitions(table).keys()].every((index) => {
    const name = nameOf(table, index);
    return coverage.isKnown(name) && !coverage.isBroken(name);
  });
}

/** Without a backup before them mutations are of no use: the only one may have been removed. */
function checkBases(
  s: BackupState,
  f: Follow,
  tables: readonly TableId[],
  backups: readonly { readonly info: BackupInfo }[],
): void {
  for (const id of tables) {
    const since = Math.max(0, ...f.gaps.map(({ table, until }) => table === id ? until : 0));
    const usable = backups.filter(({ info }) =>
      info.startedAt >= f.floor && info.tables.some((table) => table.id === id)
    );
    const hasBase = usable.some(({ info }) => info.cutAt >= since);
    const looks = hasBase || !isWhole(s, f, id) ? 0 : (f.baseless.get(id) ?? 0) + 1;
    f.baseless.set(id, looks);
    // A listing may lack something for a while.
    if (looks < BASELESS_LOOKS) continue;
    for (const index of s.view.partitions(id).keys()) f.coverage.forget(nameOf(id, index));
    // The archive may also be complete from an older backup that was made during the last gap, so it is checked again from there.
    const last = f.gaps.find(({ table, until }) => table === id && until === since);
    const from = last?.from ?? 0;
    if (!usable.some(({ info }) => info.cutAt > from)) continue;
    f.gaps = f.gaps.filter((gap) => gap !== last);
    if (from === 0) f.provenAt.delete(id);
    else f.provenAt.set(id, from);
    f.begun.delete(id);
  }
}

/** Begins anew with the newest backup of each table that is not whole. */
export function rebase(
  s: BackupState,
  f: Follow,
  tables: readonly TableId[],
  done: () => void,
  failed: Failed,
): void {
  lookAt(s, f.store, (shelf) => {
    // A backup that was made while all clocks were ahead is no base, because no later one would count as newer.
    const latest = deletionTime(s.now) + LATE_MS;
    const backups = backupsOf(shelf).filter(({ info }) => info.cutAt <= latest);
    checkBases(s, f, tables, backups);
    const broken = tables.filter((id) => !isWhole(s, f, id));
    inTurn(broken, (id, next) => {
      const newest = backups.find(({ info }) => info.tables.some((table) => table.id === id));
      if (newest === undefined || f.begun.get(id) === newest.object) return next();
      atStore(s, f.store, { op: "get", name: newest.object }, (record) => {
        f.begun.set(id, newest.object);
        const manifest = record as BackupManifest;
        const then = manifest.tables.find((table) => table.id === id);
        const isIt = isSameTable(then?.createdAt, s.view.table(id)?.createdAt);
        if (isIt) beginWith(f, id, manifest);
        next();
      }, failed);
    }, done);
  }, failed);
}

function beginWith(f: Follow, id: TableId, { tables, startedAt, cutAt }: BackupManifest): void {
  const before = f.provenAt.get(id) ?? 0;
  // It is older than what was lost.
  if (cutAt <= before) return;
  for (const part of tables.find((table) => table.id === id)!.parts) {
    const { index, decree, timestampUs = 0 } = part;
    f.coverage.begin(nameOf(id, index), { decree, timestampUs });
  }
  f.gaps = f.gaps.filter((gap) => gap.table !== id || gap.until > 0);
  f.gaps.push({ table: id, from: before, until: cutAt });
  f.provenAt.set(id, cutAt);
  // What was read without knowing of the table is read again.
  f.readUntil = Math.min(f.readUntil, startedAt);
  f.looks = 0;
  f.seen.clear();
}

/** Reads what was archived since the last look. */
export function readOn(s: BackupState, f: Follow, done: () => void, failed: Failed): void {
  const now = s.now.wall;
  const isDeep = f.looks % DEEP_EVERY === 0 || now - f.deepUntil > DEEP_MS;
  const since = Math.min(now, f.readUntil, isDeep ? f.deepUntil : Infinity);
  const from = Math.max(0, since - (isDeep ? VERY_LATE_MS : LATE_MS));
  const hour = String(Math.floor(from / 3_600_000) % 24).padStart(2, "0");
  const next = (after: string) =>
    atStore(s, f.store, { op: "list", prefix: "log/", after, max: PAGE }, (page) => {
      const unread = page.filter(({ name }) => !f.seen.has(name));
      readAll(s, f, unread, () => {
        if (page.length === PAGE) return next(page.at(-1)!.name);
        if (isDeep) {
          f.coverage.looked();
          const old = `log/${dayFolder(from)}/${hour}/`;
          for (const name of f.seen) if (name < old) f.seen.delete(name);
          f.deepUntil = now;
        }
        f.readUntil = now;
        f.looks++;
        done();
      }, failed);
    }, failed);
  next(`log/${dayFolder(from)}/${hour}/${String(Math.floor(from)).padStart(13, "0")}`);
}

function readAll(
  s: BackupState,
  f: Follow,
  bundles: readonly ListedName[],
  done: () => void,
  failed: Failed,
): void {
  let [at, left, isOver] = [0, bundles.length, false];
  if (left === 0) return done();
  const next = () => {
    const bundle = bundles[at++];
    if (bundle === undefined || isOver) return;
    const { name, bytes } = bundle;
    const end = () => {
      f.seen.add(name);
      if (--left === 0) done();
      else next();
    };
    atStore(s, f.store, { op: "index", name, bytes }, (index) => {
      // An earlier cluster may have had other tables of these numbers.
      const isOurs = ({ partition, madeAt }: { partition: string; madeAt?: number }) =>
        isSameTable(madeAt, s.view.table(parseInt(partition))?.createdAt);
      const [sections, holes] = [index.sections.filter(isOurs), index.holes.filter(isOurs)];
      if (f.coverage.take({ sections, holes })) f.isNew = true;
      end();
    }, (trouble) => {
      // What a damaged bundle had is missing.
      if (trouble.kind === "wrong" || trouble.kind === "absent") return end();
      if (!isOver) failed(trouble);
      isOver = true;
    });
  };
  for (let i = 0; i < READS_MAX; i++) next();
}
