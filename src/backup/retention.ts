// Which backups of a policy may go. Pure. Kept are those of the newest slots of its schedule, and the newest of each day and
// month that has any, so that a policy that stops making backups loses none to time. Slots are counted, not backups: those
// that are made between two times, for a new table or a hole of the archive, push none of the others out. Order goes by number, never by a clock.

import type { BackupInfo } from "../schema/messages/backup_admin_rpc.ts";
import type { PolicyRecord } from "./records.ts";
import { slotAt, type Zone } from "./schedule.ts";

const DAY_MS = 86_400_000;

/** What of a policy says how long. */
export type Keeping = Pick<
  PolicyRecord,
  "keepCount" | "keepDaily" | "keepMonthly" | "intervalSeconds" | "startMinute"
>;

/** See the file comment. @param backups Good ones of one policy, in any order */
export function expired<Shown extends Pick<BackupInfo, "backup" | "startedAt">>(
  { keepCount, keepDaily, keepMonthly, ...timing }: Keeping,
  backups: readonly Shown[],
  zone: Zone,
): Shown[] {
  if (keepCount === 0 && keepDaily === 0 && keepMonthly === 0) return [];
  const newest = backups.toSorted((a, b) => b.backup - a.backup);
  // Whatever is asked for, the last one stays.
  const kept = new Set(newest.slice(0, 1));
  const slots = new Set<number>();
  for (const shown of newest) {
    slots.add(slotAt(timing, shown.startedAt, zone));
    if (slots.size > keepCount) break;
    kept.add(shown);
  }
  const dayOf = ({ startedAt }: Shown) => {
    return Math.floor((startedAt + zone(startedAt) * 60_000) / DAY_MS);
  };
  for (
    const [count, periodOf] of [
      [keepDaily, dayOf],
      [keepMonthly, (shown: Shown) => monthOf(dayOf(shown))],
    ] as const
  ) {
    const periods = new Set<number>();
    for (const shown of newest) {
      const period = periodOf(shown);
      if (periods.has(period)) continue;
      if (periods.size >= count) break;
      periods.add(period);
      kept.add(shown);
    }
  }
  return newest.filter((shown) => !kept.has(shown));
}

/** Number of the month that holds a day since 1970. */
function monthOf(day: number): number {
  const { year, month } = dateOf(day);
  return year * 12 + month;
}

/** The date of a day since 1970, in the Gregorian calendar. */
export function dateOf(day: number): { year: number; month: number; day: number } {
  // Years begin with March here, so that the day of a leap year is the last one of 400 years, 4 years and a year.
  const shifted = day + 719_468;
  const era = Math.floor(shifted / 146_097);
  const inEra = shifted - era * 146_097;
  const leaps = Math.floor(inEra / 1460) - Math.floor(inEra / 36_524) +
    Math.floor(inEra / 146_096);
  const year = Math.floor((inEra - leaps) / 365);
  const inYear = inEra - (365 * year + Math.floor(year / 4) - Math.floor(year / 100));
  const month = Math.floor((5 * inYear + 2) / 153);
  return {
    year: era * 400 + year + (month >= 10 ? 1 : 0),
    month: month < 10 ? month + 3 : month - 9,
    day: inYear - Math.floor((153 * month + 2) / 5) + 1,
  };
}
