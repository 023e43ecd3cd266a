// Gives back what no backup of a store needs any more. Invariants: never while a backup is made there; an object goes when
// two looks, a day apart by the store's own clock (the leader's if the store is full), found that no backup needs it, and another look at the backups finds none
// that does; a listing is not believed if it lacks a backup that meta knows of; what cannot be read ends the sweep.
// docs/internals/backup-format.md, "The sweep".

import { deletionTime } from "../base/clock.ts";
import {
  BACKUP_VERSION,
  type BackupManifest,
  type BackupPart,
  type SweepList,
  tailsOf,
} from "../schema/backup_records.ts";
import { archiveLimit, findOldArchive } from "./archive_sweep.ts";
import { atStore, type BackupState, inTurn, type Shelf } from "./backup_state.ts";
import type { ListedName, Trouble } from "./io.ts";
import { beginRemoval, endRemoval, forget, REMOVAL_MS, unlessPinned } from "./removal.ts";
import { listAll, lookAt } from "./shelf.ts";

/** By the store's clock: an object, and the first look that found it useless, are at least so old. */
const AGE_MS = 86_400_000;
/** The objects in one of the lists that a sweep stores, and in one removal request. */
const LIST_MAX = 50_000;
const REMOVE_MAX = 100;
/** Parts that are read at the same time. */
const READS_MAX = 8;
/** Folders that are swept. */
const FOLDERS = ["tables/", "parts/", "tails/"] as const;
const LISTS = "sweep/";

/** A sweep on its way. */
interface Sweep {
  readonly store: string;
  /** Names of objects that a backup needs. */
  readonly needed: Set<string>;
  /** Manifests whose parts were looked at. */
  readonly read: Set<string>;
  /** Older bundles and restore points are of no use, by the store's clock, Unix ms. */
  archiveBefore: number;
  readonly failed: (trouble: Trouble) => void;
}

/** Sweeps a store. @param ended With how many objects are gone, or why none is */
export function sweep(
  s: BackupState,
  store: string,
  ended: (removed: number, problem: string) => void,
): void {
  const { unreadable, removals } = s.reign!;
  if (unreadable !== "") return ended(0, unreadable);
  if (removals.has(store)) return ended(0, "an earlier removal may still be in progress");
  // Absent: nothing was ever written there.
  const failed = ({ kind, detail }: Trouble) => ended(0, kind === "absent" ? "" : detail);
  const own: Sweep = {
    store,
    needed: new Set(),
    read: new Set(),
    archiveBefore: Infinity,
    failed,
  };
  collect(s, own, () =>
    findUseless(s, own, (useless) =>
      compare(s, own, useless, (twice) => {
        if (twice.length === 0 && own.archiveBefore === 0) return ended(0, "");
        // Backups may have come since, also from a leader that leads no more.
        collect(s, own, () =>
          findOldArchive(s, store, own.archiveBefore, (old) => {
            const names = twice.filter((name) => !own.needed.has(name));
            removeAll(s, own, [...names, ...old], (removed) => ended(removed, ""));
          }, failed));
      })));
}

/** A backup is to be made there: a sweep has to wait. */
function isWanted(s: BackupState, store: string): boolean {
  return [...s.reign!.runs.values()].some(({ record }) => record.store === store);
}

/** Adds to `needed` what the backups of the store need. */
function collect(s: BackupState, own: Sweep, done: () => void): void {
  const { store, failed } = own;
  if (isWanted(s, store)) return failed({ kind: "busy", detail: "a backup is running" });
  unlessPinned(s, store, () =>
    lookAt(s, store, (shelf) =>
      checkKnown(s, own, shelf, () => {
        const broken = [...shelf.backups.values()].find(({ problem }) => problem !== "");
        if (broken !== undefined) {
          return failed({ kind: "wrong", detail: `${broken.object}: ${broken.problem}` });
        }
        own.archiveBefore = Math.min(own.archiveBefore, archiveLimit(s, store, shelf));
        const unread = [...shelf.backups.keys()].filter((name) => !own.read.has(name));
        inTurn(unread, (name, next) => readManifest(s, own, name, next), done);
      }), failed), failed);
}

/** Every backup that meta knows of is listed, or certainly gone. */
function checkKnown(s: BackupState, own: Sweep, shelf: Shelf, done: () => void): void {
  const known = [...s.reign!.over.values()].map(({ record }) => record)
    .filter(({ store, state }) => store === own.store && state === "done");
  const missing = known.find(({ point }) => !shelf.backups.has(point));
  if (missing === undefined) return done();
  atStore(s, own.store, { op: "get", name: missing.point }, () => {
    own.failed({ kind: "wrong", detail: `the listing lacks ${missing.point}` });
  }, (trouble) => {
    if (trouble.kind !== "absent") return own.failed(trouble);
    forget(s, missing.backup, () => checkKnown(s, own, shelf, done));
  });
}

function readManifest(s: BackupState, own: Sweep, name: string, done: () => void): void {
  atStore(s, own.store, { op: "get", name }, (record) => {
    const parts = (record as BackupManifest).tables.flatMap((table) => table.parts)
      .map(({ object }) => object).filter((object) => !own.needed.has(object));
    readParts(s, own, parts, () => {
      own.read.add(name);
      done();
    });
  }, own.failed);
}

function readParts(s: BackupState, own: Sweep, parts: readonly string[], done: () => void): void {
  let [at, left, isOver] = [0, parts.length, false];
  if (left === 0) return done();
  const next = () => {
    const name = parts[at++];
    if (name === undefined || isOver) return;
    atStore(s, own.store, { op: "get", name }, (record) => {
      const part = record as BackupPart;
      own.needed.add(name);
      for (const tail of tailsOf(part)) own.needed.add(tail.object);
      for (const file of part.files) own.needed.add(`tables/${file.name.slice(0, 2)}/${file.name}`);
      if (--left === 0) done();
      else next();
    }, (trouble) => {
      const isGone = trouble.kind === "absent";
      const damage = { kind: "wrong", detail: `A backup is corrupt: ${name} is missing` };
      if (!isOver) own.failed(isGone ? damage : trouble);
      isOver = true;
    });
  };
  for (let i = 0; i < READS_MAX; i++) next();
}

/** What no backup needs now. */
function findUseless(
  s: BackupState,
  own: Sweep,
  done: (useless: readonly ListedName[]) => void,
): void {
  const useless: ListedName[] = [];
  inTurn(FOLDERS, (folder, next) =>
    listAll(s, own.store, folder, (listed) => {
      for (const object of listed) {
        if (!own.needed.has(object.name)) useless.push(object);
      }
      next();
    }, own.failed), () => done(useless));
}

/** Remembers what is useless, and finds what was so a day ago. The store tells the time: it dates what is written. */
function compare(
  s: BackupState,
  own: Sweep,
  useless: readonly ListedName[],
  done: (twice: readonly string[]) => void,
): void {
  const { store, failed } = own;
  const now = String(Math.floor(s.now.wall)).padStart(13, "0");
  const list = `${LISTS}${now}.${s.reign!.epoch}`;
  const unlessFull = (trouble: Trouble) =>
    trouble.kind === "full" ? compareWhenFull(s, own, useless, done) : failed(trouble);
  writeLists(
    s,
    { ...own, failed: unlessFull },
    list,
    useless,
    () =>
      listAll(s, store, LISTS, (lists) => {
        s.reign!.unstoredLists.delete(store);
        const at = lists.find(({ name }) => name === list)?.modifiedAt;
        if (at === undefined) {
          return failed({
            kind: "wrong",
            detail: "the listing lacks an object that was just written",
          });
        }
        const isOld = ({ modifiedAt }: ListedName) => modifiedAt <= at - AGE_MS;
        // The newest of the old ones: what it lacks was needed or new then.
        const old = lists.filter(isOld).toSorted((a, b) => b.modifiedAt - a.modifiedAt);
        if (old[0] === undefined) {
          own.archiveBefore = 0;
          return done([]);
        }
        const newest = sweepOf(old[0].name);
        const names = old.map(({ name }) => name);
        readLists(s, own, names.filter((name) => sweepOf(name) === newest), (before) => {
          const twice = useless.filter((object) => before.has(object.name) && isOld(object));
          const gone = names.filter((name) => sweepOf(name) !== newest);
          atStore(s, store, { op: "remove", names: gone }, () => {
            done(twice.map(({ name }) => name));
          }, failed);
        });
      }, failed),
  );
}

/** A full repository cannot tell the time, so the leader's clock dates the lists, which may be an earlier leader's. */
function compareWhenFull(
  s: BackupState,
  own: Sweep,
  useless: readonly ListedName[],
  done: (twice: readonly string[]) => void,
): void {
  listAll(s, own.store, LISTS, (lists) => {
    const old = lists.filter(({ name, modifiedAt }) =>
      Math.max(modifiedAt, parseInt(name.slice(LISTS.length))) <= deletionTime(s.now) - AGE_MS
    );
    const newest = old.at(-1);
    if (newest === undefined) return compareInMemory(s, own, useless, done);
    const names = old.map(({ name }) => name).filter((one) =>
      sweepOf(one) === sweepOf(newest.name)
    );
    const stored = { ...own };
    readLists(s, stored, names, (before) =>
      compareInMemory(s, own, useless, (twice) => {
        own.archiveBefore = Math.max(own.archiveBefore, stored.archiveBefore);
        const listed = useless.filter(({ name, modifiedAt }) =>
          before.has(name) && modifiedAt <= newest.modifiedAt
        );
        done([...new Set([...twice, ...listed.map(({ name }) => name)])]);
      }));
  }, own.failed);
}

/** A full repository takes no list, so the leader remembers what is useless, and measures the day with its own clock. */
function compareInMemory(
  s: BackupState,
  own: Sweep,
  useless: readonly ListedName[],
  done: (twice: readonly string[]) => void,
): void {
  const { unstoredLists } = s.reign!;
  const before = unstoredLists.get(own.store);
  const isOld = before !== undefined && before.at <= s.now.mono - AGE_MS;
  if (before === undefined || isOld) {
    const dates = new Map(useless.map(({ name, modifiedAt }) => [name, modifiedAt]));
    unstoredLists.set(own.store, { at: s.now.mono, dates, archiveBefore: own.archiveBefore });
  }
  own.archiveBefore = isOld ? Math.min(own.archiveBefore, before.archiveBefore) : 0;
  const twice = useless.filter(({ name, modifiedAt }) =>
    isOld && before.dates.get(name) === modifiedAt
  );
  done(twice.map(({ name }) => name));
}

/** Returns what the names of the lists of one sweep have in common. */
function sweepOf(list: string): string {
  return list.split(".", 2).join(".");
}

/** Each list is valid by itself, so one that is missing only delays the removal of its objects. */
function writeLists(
  s: BackupState,
  { store, failed, archiveBefore }: Sweep,
  first: string,
  useless: readonly ListedName[],
  done: () => void,
): void {
  const length = Math.max(1, Math.ceil(useless.length / LIST_MAX));
  inTurn(Array.from({ length }, (_, i) => i), (i, next) => {
    const names = useless.slice(i * LIST_MAX, (i + 1) * LIST_MAX).map(({ name }) => name);
    const record: SweepList = { version: BACKUP_VERSION, requires: [], names, archiveBefore };
    atStore(s, store, { op: "put", name: i === 0 ? first : `${first}.${i}`, record }, next, failed);
  }, done);
}

function readLists(
  s: BackupState,
  own: Sweep,
  lists: readonly string[],
  done: (names: ReadonlySet<string>) => void,
): void {
  const names = new Set<string>();
  inTurn(lists, (name, next) =>
    atStore(s, own.store, { op: "get", name }, (record) => {
      const list = record as SweepList;
      for (const object of list.names) names.add(object);
      own.archiveBefore = Math.min(own.archiveBefore, list.archiveBefore ?? 0);
      next();
    }, own.failed), () => done(names));
}

/** Removes objects, until a backup is to be made. */
function removeAll(
  s: BackupState,
  own: Sweep,
  names: readonly string[],
  done: (removed: number) => void,
): void {
  const { store } = own;
  const next = (at: number) => {
    const some = names.slice(at, at + REMOVE_MAX);
    if (some.length === 0 || isWanted(s, store)) {
      endRemoval(s, store);
      return done(Math.min(at, names.length));
    }
    atStore(s, store, { op: "remove", names: some }, () => next(at + REMOVE_MAX), (trouble) => {
      s.reign!.removals.set(store, s.now.mono + REMOVAL_MS);
      own.failed(trouble);
    });
  };
  if (names.length === 0) return done(0);
  beginRemoval(s, store, () => next(0), own.failed);
}
