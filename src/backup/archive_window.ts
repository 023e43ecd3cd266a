// What an archive of mutations needs to stay: the backups that its window is restored from, and the bundles since the oldest
// of them. Pure. Invariant: a backup leaves the window only when both the repository's clock and the cluster time say so.
// docs/operate/point-in-time-recovery.md, "Archive retention".

import type { PolicyRecord } from "./records.ts";

const DAY_MS = 86_400_000;

/** What of a policy says how far back its tables can be restored. */
export type Archiving = Pick<PolicyRecord, "archiveSeconds" | "archiveEnd">;

/** What of a backup counts. */
export interface DatedBackup {
  readonly backup: number;
  /** By the clock of meta's leader then, Unix ms. */
  readonly startedAt: number;
  readonly cutAt: number;
  /** By the store's clock, Unix ms: its cut was before. */
  readonly storedAt: number;
}

/** The earliest time that must be restorable. It counts from the newest backup, so a policy that stops making backups loses nothing. */
function windowStart({ archiveSeconds }: Archiving, newest: DatedBackup, now: number): number {
  return Math.min(newest.storedAt, now) - archiveSeconds * 1000;
}

/**
 * The backups that a policy's archive needs, newest first: those of its window, because each ends a hole or brings a new
 * table, and the last one before it.
 *
 * @param backups Good ones of the policy
 * @param now The deletion time, in Unix ms
 */
export function basesOf<Shown extends DatedBackup>(
  archiving: Archiving,
  backups: readonly Shown[],
  now: number,
): Shown[] {
  const newest = backups.toSorted((a, b) => b.backup - a.backup);
  if (archiving.archiveSeconds === 0 || newest.length === 0) return [];
  const start = windowStart(archiving, newest[0]!, now);
  // Nothing was archived since a day before the window.
  if (archiving.archiveEnd > 0 && archiving.archiveEnd + DAY_MS < start) return [];
  const windowMs = archiving.archiveSeconds * 1000;
  const before = newest.findIndex(({ storedAt, cutAt }) =>
    storedAt <= newest[0]!.storedAt - windowMs && cutAt <= now - windowMs
  );
  return before < 0 ? newest : newest.slice(0, before + 1);
}

/**
 * Bundles and restore points of a store from before this moment, by its clock, are of no use; 0 = all may be.
 *
 * @param policies All that archive in the store, or did, each with its good backups
 * @param now The deletion time, in Unix ms
 */
export function uselessBefore(
  policies: readonly { readonly record: Archiving; readonly backups: readonly DatedBackup[] }[],
  now: number,
): number {
  const limits = policies.filter(({ record }) => record.archiveSeconds > 0)
    .map(({ record, backups }) => {
      if (backups.length === 0) return 0;
      const newest = backups.reduce((a, b) => b.backup > a.backup ? b : a);
      const bases = basesOf(record, backups, now);
      const base = bases.at(-1) ?? newest;
      // A listing that lacks the base must cost nothing of the window.
      const start = bases.length === 0 ? Infinity : windowStart(record, newest, now);
      // Clocks may differ, and a backup takes its time: a day more costs little.
      return Math.min(base.startedAt, base.storedAt, start) - DAY_MS;
    });
  return limits.length === 0 ? 0 : Math.max(0, Math.min(...limits));
}
