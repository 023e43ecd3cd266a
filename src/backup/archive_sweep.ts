// What of a store's archive the sweep may take: bundles and restore points from before the oldest backup that a window needs.
// Invariant: a table that is archived without a policy has no window, so nothing of its store goes.

import { deletionTime } from "../base/clock.ts";
import { ARCHIVE_ENV } from "../schema/table_envs.ts";
import { uselessBefore } from "./archive_window.ts";
import { atStore, type BackupState, type Shelf } from "./backup_state.ts";
import type { ListedName, Trouble } from "./io.ts";
import { archives } from "./points/switches.ts";
import { dateOf } from "./retention.ts";
import { datedBackups } from "./shelf.ts";

const DAY_MS = 86_400_000;
const PAGE = 1000;
/** Objects that go in one sweep: some weeks of a large cluster. */
const OLD_MAX = 500_000;

/** Bundles and restore points that the store dated before this moment are of no use; 0 = all may be. */
export function archiveLimit(s: BackupState, store: string, shelf: Shelf): number {
  const policies = [...s.reign!.policies.values()].map(({ record }) => record)
    .filter((record) => record.store === store && record.archiveSeconds > 0);
  if (policies.some(({ retentionPaused }) => retentionPaused)) return 0;
  const hasWindow = (id: number) => policies.some((record) => archives(record, id));
  for (const { tableId, envs } of s.view.tables) {
    if (envs.get(ARCHIVE_ENV) === store && !hasWindow(tableId)) return 0;
  }
  return uselessBefore(
    policies.map((record) => ({ record, backups: datedBackups(shelf, record.name) })),
    deletionTime(s.now),
  );
}

/** Folder of the bundles, or points, of a day: "20261222", UTC. */
export function dayFolder(at: number): string {
  const { year, month, day } = dateOf(Math.floor(at / DAY_MS));
  return String(year * 10_000 + month * 100 + day);
}

/** Bundles and restore points from before a time, both by the repository's clock and by the cluster time in their names. */
export function findOldArchive(
  s: BackupState,
  store: string,
  before: number,
  done: (names: readonly string[]) => void,
  failed: (trouble: Trouble) => void,
): void {
  if (before <= 0) return done([]);
  const old: string[] = [];
  const look = (prefix: string, then: () => void) => {
    // Each day is a directory, so the listing stops after the last day.
    const end = `${prefix}${dayFolder(before)}/~`;
    const isOld = ({ name, modifiedAt }: ListedName) => modifiedAt < before && name < end;
    const next = (after: string) =>
      atStore(s, store, { op: "list", prefix, after, max: PAGE }, (page) => {
        for (const object of page) if (isOld(object)) old.push(object.name);
        const last = page.at(-1)?.name ?? "";
        const isOver = page.length < PAGE || last > end || old.length > OLD_MAX;
        if (isOver) then();
        else next(last);
      }, failed);
    next("");
  };
  look("log/", () => look("points/", () => done(old)));
}
