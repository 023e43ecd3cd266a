// Up to where partitions are archived without a gap, as the indexes of bundles tell. Pure. An old and a new primary may have
// archived the same mutations, and bundles may be found in any order. Invariants: what is said to be reached is in the store;
// mutations that were lost since, and others that have their numbers now, are never one line.

import {
  type ArchiveGap,
  type ArchiveIndex,
  type ArchiveSection,
  historyOf,
} from "../../schema/backup_records.ts";
import type { LogPosition } from "../../schema/log_position.ts";

/** Looks at everything after which a section that is still missing does not come any more. */
const PATIENCE = 3;

interface Line {
  /** The first mutation that is not known to be archived. */
  next: number;
  /** Of the one before it, microseconds; 0 = not known. */
  lastUs: number;
  /** Sections beyond it. */
  waiting: Section[];
  /** Lost for good, as some bundle says. */
  holes: { readonly first: number; readonly last: number }[];
  /** Looks since it went on, while others wait. */
  looks: number;
  /** The partition has another history since. */
  isForked: boolean;
}

type Section = Pick<ArchiveSection, "first" | "last" | "firstUs" | "lastUs" | "afterUs">;

/** See the file comment. */
export class Coverage {
  readonly #lines = new Map<string, Line>();

  /** A backup or a restore point has everything up to a mutation. @param partition As in "3.0" */
  begin(partition: string, { decree, timestampUs }: LogPosition): void {
    const line = this.#lines.get(partition);
    const next = { next: decree + 1, lastUs: timestampUs };
    if (line === undefined || isLater(line, { decree, timestampUs })) {
      const empty = { waiting: [], holes: [], looks: 0, isForked: false };
      this.#lines.set(partition, { ...next, ...empty });
    } else if (decree >= line.next) {
      Object.assign(line, next, { isForked: false });
      goOn(line);
    }
  }

  /** @returns Whether it brought anything new. */
  take({ sections, holes }: Pick<ArchiveIndex, "sections" | "holes">): boolean {
    let isNew = false;
    for (const { partition, first, last } of holes) {
      const line = this.#lines.get(partition);
      if (line !== undefined && last >= line.next) line.holes.push({ first, last });
    }
    for (const section of sections) {
      const { partition, first, last } = section;
      const line = this.#lines.get(partition);
      if (line === undefined || !isOf(line, section) || last < line.next) continue;
      isNew = true;
      if (!line.waiting.some((one) => one.first === first && one.last === last)) {
        line.waiting.push(section);
      }
      goOn(line);
    }
    return isNew;
  }

  /** All bundles that may bring something were looked at. */
  looked(): void {
    for (const line of this.#lines.values()) if (line.waiting.length > 0) line.looks++;
  }

  /** Nothing is known of it any more. */
  forget(partition: string): void {
    this.#lines.delete(partition);
  }

  isKnown(partition: string): boolean {
    return this.#lines.has(partition);
  }

  /** @param place A mutation that was committed */
  reaches(partition: string, place: LogPosition): boolean {
    const line = this.#lines.get(partition);
    if (line === undefined || line.next <= place.decree) return false;
    if (isLater(line, place)) line.isForked = true;
    return !line.isForked;
  }

  /** What comes next will not be found. */
  isBroken(partition: string): boolean {
    const line = this.#lines.get(partition);
    if (line === undefined) return false;
    const isLost = line.holes.some(({ first, last }) => first <= line.next && line.next <= last);
    return isLost || line.isForked || line.looks >= PATIENCE;
  }
}

/** Whether a section is of the same history; it is noticed if a later one has begun. */
function isOf(line: Line, section: Section): boolean {
  const history = historyOf(section, { decree: line.next - 1, timestampUs: line.lastUs });
  if (history === "later") line.isForked = true;
  return history === "same";
}

/** Whether a mutation is of a history that began after the line was known so far. */
function isLater({ next, lastUs }: Line, { decree, timestampUs }: LogPosition): boolean {
  return decree < next && timestampUs > 0 && lastUs > 0 && timestampUs > lastUs;
}

function goOn(line: Line): void {
  for (;;) {
    const found = line.waiting.find(({ first, last }) => first <= line.next && last >= line.next);
    if (found === undefined) break;
    if (!isOf(line, found)) {
      line.waiting = line.waiting.filter((one) => one !== found);
      continue;
    }
    line.next = found.last + 1;
    line.lastUs = found.lastUs;
    line.looks = 0;
  }
  for (const section of line.waiting) if (section.last < line.next) isOf(line, section);
  line.waiting = line.waiting.filter(({ last }) => last >= line.next);
  line.holes = line.holes.filter(({ last }) => last >= line.next);
  if (line.waiting.length === 0) line.looks = 0;
}

/** From when to when something can be restored, Unix ms. */
export interface Span {
  readonly from: number;
  readonly until: number;
}

/**
 * Moments of one table that can be restored.
 *
 * @param cuts Moments of the backups that have it, since when the archive is whole
 * @param until The last moment that is archived for certain
 */
export function spansOf(
  cuts: readonly number[],
  gaps: readonly Pick<ArchiveGap, "from" | "until">[],
  until: number,
): Span[] {
  const spans: Span[] = [];
  let since = 0;
  const end = { from: until, until: 0 };
  for (const gap of [...gaps.toSorted((a, b) => a.from - b.from), end]) {
    // Each stretch between two gaps begins with its first backup.
    const from = Math.min(...cuts.filter((at) => at >= since && at <= gap.from));
    if (from <= gap.from) spans.push({ from, until: gap.from });
    since = gap.until === 0 ? Infinity : gap.until;
  }
  return spans;
}
