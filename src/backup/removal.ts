// The end of backups: an operator removes one, or a policy has newer ones. Only the manifest is removed here; what no backup
// else needs is the sweep's business, so that backups can go in any order.

import {
  atStore,
  type BackupState,
  inTurn,
  note,
  persist,
  type Shelf,
  type Stored,
} from "./backup_state.ts";
import { deletionTime } from "../base/clock.ts";
import type { BackupPin } from "../schema/backup_records.ts";
import { BACKUP_ROOT, type ListedName, type Trouble } from "./io.ts";
import { basesOf } from "./archive_window.ts";
import { runPath, type RunRecord } from "./records.ts";
import { expired } from "./retention.ts";
import { datedBackups, listAll, lookAt } from "./shelf.ts";

/** Signature of the cluster that writes to a store. */
const OWNER = "store.json";
/** An object for each restore that reads. */
const PINS = "pins/";
/** Bad runs that are remembered. */
const FAILED_MAX = 50;
/** A removal that was given up may still reach the store for so long. */
export const REMOVAL_MS = 600_000;

/** Node that is there while objects of a store are being removed. */
function removalPath(store: string): string {
  return `${BACKUP_ROOT}/removals/${store}`;
}

/**
 * Before objects are removed from a store. Meta's store knows of it, because a removal that is on its way may arrive after
 * this leader's end: the next one lets no server write there for a while.
 */
export function beginRemoval(
  s: BackupState,
  store: string,
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const { removals } = s.reign!;
  removals.set(store, Infinity);
  const create = { op: "create", path: removalPath(store), value: new Uint8Array(0) } as const;
  persist(s, [create], done, (trouble) => {
    removals.delete(store);
    failed(trouble);
  });
}

/** All removals were answered. */
export function endRemoval(s: BackupState, store: string): void {
  const { removals } = s.reign!;
  removals.set(store, Infinity);
  const gone = { op: "delete", path: removalPath(store), version: 0 } as const;
  persist(s, [gone], () => removals.delete(store), () => {
    removals.set(store, s.now.mono + REMOVAL_MS);
  });
}

/** Removals that were given up so long ago that they cannot arrive any more. */
export function tickRemovals(s: BackupState): void {
  for (const [store, until] of s.reign!.removals) if (s.now.mono >= until) endRemoval(s, store);
}

/** Removes a backup from a store, also if another cluster wrote its manifest. */
export function removeBackup(
  s: BackupState,
  store: string,
  backup: number,
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const look = (then: (shelf: Shelf) => void) =>
    unlessPinned(s, store, () => lookAt(s, store, then, failed), failed);
  look(({ backups }) => {
    const names = [...backups.values()].filter(({ info }) => info?.backup === backup)
      .map(({ object }) => object);
    if (names.length === 0 && s.reign!.over.get(backup)?.record.store !== store) {
      return failed({ kind: "absent", detail: `There is no backup ${backup} in "${store}"` });
    }
    atStore(s, store, { op: "remove", names }, () => {
      for (const name of names) backups.delete(name);
      note(s, "backupRemoved", { backup, store });
      forget(s, backup, done);
    }, failed);
  });
}

/** Removes what meta remembers of a run that is over. */
export function forget(s: BackupState, backup: number, done: () => void): void {
  const { over } = s.reign!;
  const known = over.get(backup);
  if (known === undefined) return done();
  over.delete(backup);
  const change = { op: "delete", path: runPath(backup), version: known.version } as const;
  persist(s, [change], done, () => {
    over.set(backup, known);
    done();
  });
}

/** Before something is removed: ends with `held` if a restore reads the store, and `denied` if it is another cluster's. */
export function unlessPinned(
  s: BackupState,
  store: string,
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const check = ({ name }: ListedName, next: () => void) =>
    atStore(s, store, { op: "get", name }, (record) => {
      if ((record as BackupPin).until <= deletionTime(s.now)) return next();
      const id = name.slice(PINS.length);
      const detail =
        `Not allowed while restore ${id} reads from repository "${store}" (cancel_restore ` +
        `${id} cancels that)`;
      failed({ kind: "held", detail });
    }, (trouble) => trouble.kind === "absent" ? next() : failed(trouble));
  const checkAll = () => listAll(s, store, PINS, (pins) => inTurn(pins, check, done), failed);
  const claim = () => atStore(s, store, { op: "claim" }, checkAll, failed);
  // A store without backups is not signed only to be swept.
  atStore(s, store, { op: "get", name: OWNER }, claim, failed);
}

/** Removes what the policies of a store keep no longer. */
export function retain(s: BackupState, store: string): void {
  forgetFailed(s);
  const failed = ({ kind, detail }: Trouble) =>
    note(s, kind === "held" ? "retentionDeferred" : "backupStoreFails", { store, kind, detail });
  lookAt(s, store, (shelf) => {
    for (const { record } of s.reign!.policies.values()) {
      if (record.store !== store || record.retentionPaused === true) continue;
      const own = datedBackups(shelf, record.name);
      const needed = new Set(basesOf(record, own, deletionTime(s.now)));
      for (const shown of expired(record, own, s.zoneMinutes)) {
        if (!needed.has(shown)) removeBackup(s, store, shown.backup, () => {}, failed);
      }
    }
  }, failed);
}

function forgetFailed(s: BackupState): void {
  const isBad = ({ record }: Stored<RunRecord>) => record.state !== "done";
  const bad = [...s.reign!.over.values()].filter(isBad).map(({ record }) => record.backup);
  const [oldest] = bad.sort((a, b) => a - b);
  if (bad.length > FAILED_MAX) forget(s, oldest!, () => {});
}
