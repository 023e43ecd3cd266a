// Who needs the log of a partition, and from where on: the archive of backups, named subscriptions, other clusters. The
// primary knows it, all members keep their logs accordingly, and the next primary goes on (docs/internals/replication.md, §14).
// Invariant: a hold only moves forward until it is released; one that begins again under its name is another generation,
// which nothing of the former one moves.

import { utf8 } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import type { Decree } from "../base/ids.ts";
import type { LogPosition } from "./log_position.ts";
import { optional, str, struct, u53 } from "./codec/field.ts";

/** One who needs it. */
export interface LogHold {
  /** `archive`, or a kind and a name: `feed/search`. */
  readonly name: string;
  /** The first mutation that is still needed. */
  readonly from: Decree;
  /** The log is kept up to this size for it, and beyond that it goes; 0 = only the place is remembered. */
  readonly bytesMax: number;
  /** Of the mutation `from`, microseconds, where that is a position; for the archive of the one before it. */
  readonly timestampUs?: number | undefined;
  /**
   * Generation: a name that was released and begins again has another one. Absent: it has none.
   * The shipper of a duplication keeps a time here.
   */
  readonly id?: number | undefined;
  /** User who began it; absent or "" = no particular one. */
  readonly owner?: string | undefined;
}

/** On the wire and in manifests. */
export const logHold = struct({
  name: str,
  from: u53,
  bytesMax: u53,
  timestampUs: optional(u53),
  id: optional(u53),
  owner: optional(str),
});

/** Name of the archive of backups, whose place travelled alone before there were others. */
export const ARCHIVE = "archive";

/** Until a primary has told its bound. */
const ARCHIVE_BYTES_MAX = 2 ** 30;

/** The same holds with one of them set, or moved forward; another generation takes the place of the one before. */
export function withHold(holds: readonly LogHold[], hold: LogHold): readonly LogHold[] {
  const before = holds.find(({ name }) => name === hold.name);
  const isLater = before === undefined || before.id !== hold.id || hold.from > before.from;
  if (!isLater && before.bytesMax === hold.bytesMax) return holds;
  const next = isLater ? hold : { ...before, bytesMax: hold.bytesMax };
  return [...holds.filter((one) => one !== before), next];
}

/**
 * What a member holds after its primary has told what is needed.
 */
export function heardHolds(own: readonly LogHold[], told: readonly LogHold[]): readonly LogHold[] {
  // A place that was confirmed once stays so, also if this member has not heard of it yet.
  return told.map((hold) => withHold(own, hold).find(({ name }) => name === hold.name)!);
}

/** Checksum of names and generations: members with the same one know the same holds. Never 0. */
export function holdsMark(holds: readonly LogHold[]): number {
  const names = holds.map(({ name, id = 0 }) => `${name} ${id}`);
  return crc32(utf8(names.sort().join("\n"))) || 1;
}

/** Up to where the archive has everything; 0 = not known. */
export function archivedIn(holds: readonly LogHold[]): Decree {
  return (holds.find(({ name }) => name === ARCHIVE)?.from ?? 1) - 1;
}

/** The archive has everything up to a decree, from a record that has no other holds. */
export function withArchived(holds: readonly LogHold[], archived: Decree): readonly LogHold[] {
  const { bytesMax } = holds.find(({ name }) => name === ARCHIVE) ??
    { bytesMax: ARCHIVE_BYTES_MAX };
  return withHold(holds, { name: ARCHIVE, from: archived + 1, bytesMax });
}

/** Before the names of subscriptions to changes. */
export const SUBSCRIPTION = "feed/";
export const SUBSCRIPTION_NAME = /^[0-9A-Za-z_][0-9A-Za-z_.-]{0,63}$/;
/** Of one table. */
export const SUBSCRIPTIONS_MAX = 100;
/** Behind the name of one that has not begun in a partition: the log waits for it, and it stands nowhere yet. */
export const NOT_BEGUN = "?";

/** What the half needs that a partition gives away: subscriptions go on there from its first mutation on. */
export function holdsOfChild(
  holds: readonly LogHold[],
  { decree, timestampUs }: LogPosition,
): readonly LogHold[] {
  return holds.filter(({ name }) => name.startsWith(SUBSCRIPTION)).map((hold) => {
    if (isFormer(hold)) return hold;
    const name = hold.name.endsWith(NOT_BEGUN) ? hold.name : hold.name + NOT_BEGUN;
    return { ...hold, name, from: decree, timestampUs };
  });
}

/** No mutation has this timestamp. */
const FORMER_US = 1;
/** The generation that clients see for a {@link formerHold}. */
export const FORMER_ID = 1;

/**
 * Stands for a subscription of the table that had the name of this one before, or took its writes in another cluster: its
 * place is in another log, and its follower must hear of that.
 *
 * @param ledUs When the partition last took the writes over from another cluster; 0 = never. It is kept in the `id`.
 */
export function formerHold(name: string, ledUs: number): LogHold {
  const id = FORMER_ID + ledUs;
  return { name: SUBSCRIPTION + name, from: 0, bytesMax: 0, timestampUs: FORMER_US, id };
}

/** Whether the partition has taken the writes over since it stored a {@link formerHold}. */
export function hasLedSince({ id = FORMER_ID }: LogHold, ledUs: number): boolean {
  return ledUs > id - FORMER_ID;
}

/** Whether a hold is a {@link formerHold}. */
export function isFormer({ from, timestampUs }: LogHold): boolean {
  return from === 0 && timestampUs === FORMER_US;
}
