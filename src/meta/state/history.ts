// Which states the store has been through: its reigns, each with a random name and the number of its last group of
// changes. Replica servers remember the newest state they have heard of, so an older copy of the store, or one that
// went another way, shows itself by not knowing it. Invariants: the number grows with every group, in the same write;
// a server hears only of what is stored. Rules: docs/internals/meta.md, "Detecting a stale metadata store".

import { NO_MARK, type StoreMark } from "../../schema/types.ts";
import { putChange, type StoreChange } from "./io.ts";
import {
  type History,
  HISTORY_PATH,
  historyValue,
  REVISION_PATH,
  revisionValue,
} from "./stored.ts";

/** Reigns that are remembered by name. */
const REIGNS_MAX = 100;
/** Changes that only a lost store had seen have smaller numbers than this after the newest one that was heard of. */
const LOST_MAX = 1_000_000;

/** Of a store of before there was one. */
export const NO_HISTORY: History = { forgotten: 0, reigns: [], version: -1 };

/** The present reign's changes. */
export interface Revision {
  /** Its random name. */
  reign: string;
  /** Number of the newest group that was sent to the store, and of the newest that is known to be stored. */
  sent: number;
  stored: number;
  /** The node exists. */
  hasNode: boolean;
}

/** Whether the store has been where a server saw it. */
export function knows({ forgotten, reigns }: History, now: Revision, mark: StoreMark): boolean {
  if (mark.revision <= forgotten) return true;
  const reign = mark.reign === now.reign
    ? { revision: now.sent }
    : reigns.find((one) => one.reign === mark.reign);
  return reign !== undefined && mark.revision <= reign.revision;
}

/** The next group of changes counts itself. */
export function countGroup(revision: Revision): StoreChange {
  const value = revisionValue({ reign: revision.reign, revision: ++revision.sent });
  return revision.hasNode
    ? { op: "set", path: REVISION_PATH, value, version: ANY_VERSION }
    : { op: "create", path: REVISION_PATH, value };
}

/** Groups of one reign reach the store in their order, and no other reign's do. */
const ANY_VERSION = -1;

/** The history as a new reign finds it: the one before it, which wrote `last`, has ended. */
export function withReign({ forgotten, reigns, version }: History, last: StoreMark): History {
  const all = last.reign === "" ? reigns : [...reigns, last];
  const kept = all.slice(-REIGNS_MAX);
  const dropped = all.at(-REIGNS_MAX - 1);
  return { forgotten: Math.max(forgotten, dropped?.revision ?? 0), reigns: kept, version };
}

/** History of a rebuilt store: whatever servers know of the lost one is past. @param told The newest they have told. */
export function rebuiltHistory({ version }: History, told: number): History {
  return { forgotten: told + LOST_MAX, reigns: [], version };
}

/** Writes a history. */
export function historyChange(history: History): StoreChange {
  return putChange(HISTORY_PATH, historyValue(history), history.version);
}

/** What servers are told; nothing while it is in doubt whether this is the newest store. */
export function markOf({ reign, stored }: Revision, isInDoubt: boolean): StoreMark {
  return isInDoubt || stored === 0 ? NO_MARK : { reign, revision: stored };
}
