// Chooses where each partition's log ends in a restore to a time, so that every transaction is restored entirely or not at all.
// It is a pure function of the history, so the restores of several tables to one time agree. Logs only get shorter: nothing
// written after the requested time is restored. docs/internals/transactions.md, "Point-in-time restores".

import { type PartitionId, type TableId, tableOf } from "../../src/base/ids.ts";
import {
  type ArchivedTransaction,
  type Participant,
  partyId,
  type TransactionHistory,
} from "./transaction_history.ts";

/** What is asked for. Times are in microseconds. */
export interface CutRequest {
  readonly table: TableId;
  readonly untilUs: number;
  /** If a coordinator listed its participants after this time, the history has all their locks that are in the archive. */
  readonly completeFromUs: number;
  /** The tables that have an archive. Participants in other tables cannot be restored, and are ignored. */
  readonly archived: ReadonlySet<TableId>;
  /** The partitions that a split created within the history. */
  readonly splits: readonly Split[];
  /** The latest end of each log that has a step dated before the requested time but committed after it. */
  readonly limits?: ReadonlyMap<PartitionId, number>;
}

/** A partition whose log continues that of another one from a time on. */
export interface Split {
  readonly parent: PartitionId;
  readonly child: PartitionId;
  readonly atUs: number;
}

/** The result. A lock that is open at the end of a log and in neither list is undecided. */
export interface TransactionCut {
  /** The partitions, of any table, whose logs end before the requested time, with the last timestamp that is included. */
  readonly ends: ReadonlyMap<PartitionId, number>;
  /** Transactions whose open locks in the table become rows. */
  readonly committed: string[];
  /** Transactions whose open locks in the table are discarded. */
  readonly aborted: string[];
}

/** A transaction with everything that does not depend on the cut. */
interface Judged {
  readonly id: string;
  readonly participants: readonly Participant[];
  readonly isCommitted: boolean;
  /** The archive lacks a participant's changes, so no cut can include it. */
  readonly isIncomplete: boolean;
  /** It has a participant in the table whose lock is older than the history. */
  readonly hasUnseenLock: boolean;
}

function judge(
  { id, homeTable, participants: seen, parties, listedUs, isStaged, hasRecord }:
    ArchivedTransaction,
  { unnamed }: TransactionHistory,
  { table, archived, completeFromUs, splits }: CutRequest,
): Judged {
  const participants = [...seen];
  for (const { party, partition, lockedUs, endedUs } of seen) {
    // The first thing that a child does may be to settle a lock that it inherited.
    const heir = unnamed.get(party);
    const isInherited = heir !== undefined &&
      splits.some(({ parent, child, atUs }) =>
        parent === partition && child === heir.partition && lockedUs <= atUs && atUs < endedUs
      );
    if (isInherited) participants.push(heir);
  }
  const missing = (parties ?? []).filter((party) => {
    const name = partyId(party);
    if (seen.some((one) => one.party === name)) return false;
    // A commit that came late may have settled a lock from before the history. Any other unnamed lock is not this transaction's.
    const old = hasRecord ? unnamed.get(name) : undefined;
    if (old === undefined || !old.isApplied || old.endedUs < completeFromUs) return true;
    if (splits.some(({ child }) => child === old.partition)) return true;
    participants.push(old);
    return false;
  });
  const isCommitted = hasRecord || participants.some(({ isApplied }) => isApplied) ||
    (isStaged && missing.length === 0);
  // A transaction that locks before it reads writes its changes to the lock later, perhaps after the archive ends.
  const mayLackChanges = !isStaged &&
    participants.some((one) =>
      one.hasChanges === false && one.endedUs === Infinity &&
      !participants.some(({ party, endedUs }) => party === one.party && endedUs < Infinity)
    );
  const isRecent = listedUs >= completeFromUs;
  const lacksCoordinator = parties === undefined && archived.has(homeTable) &&
    seen.some(({ lockedUs }) => lockedUs >= completeFromUs);
  return {
    id,
    participants,
    isCommitted,
    isIncomplete: lacksCoordinator ||
      (isRecent && (mayLackChanges || missing.some((one) => archived.has(one.table)))),
    hasUnseenLock: !isRecent && missing.some((one) => one.table === table),
  };
}

/** See the file comment. */
export function cutTransactions(history: TransactionHistory, request: CutRequest): TransactionCut {
  const { table, untilUs, completeFromUs, splits } = request;
  const all = Array.from(history.transactions.values(), (one) => judge(one, history, request));
  const ends = new Map(request.limits);
  const has = (partition: PartitionId, us: number) => us <= (ends.get(partition) ?? untilUs);
  const isIncluded = ({ isCommitted, isIncomplete, participants }: Judged) =>
    isCommitted && !isIncomplete && participants.every((one) => has(one.partition, one.preparedUs));
  /** After a split the parent discards a lock that the child keeps. Its changes must be restored from one of the two. */
  const isLost = (lock: Participant, { participants }: Judged) =>
    lock.hasChanges === true && !lock.isApplied &&
    !participants.some((one) =>
      one.party === lock.party && one.isApplied && has(one.partition, one.endedUs)
    );

  // Shortening one log can exclude further transactions. Later ones go first, since they depend on earlier ones.
  const committed = all.filter(({ isCommitted }) => isCommitted).reverse();
  for (let isStable = false; !isStable;) {
    isStable = true;
    const exclude = (partition: PartitionId, us: number) => {
      if (!has(partition, us)) return;
      ends.set(partition, us - 1);
      isStable = false;
    };
    for (const transaction of committed) {
      const isIn = isIncluded(transaction);
      for (const lock of transaction.participants) {
        if (isIn ? isLost(lock, transaction) : lock.isApplied) {
          exclude(lock.partition, lock.endedUs);
        }
      }
    }
    for (const { parent, child, atUs } of splits) if (!has(parent, atUs)) exclude(child, atUs);
  }

  const cut: TransactionCut = { ends, committed: [], aborted: [] };
  for (const transaction of all) {
    const { id, participants, isCommitted, hasUnseenLock } = transaction;
    const isOpen = hasUnseenLock ||
      participants.some(({ partition, lockedUs, endedUs }) =>
        tableOf(partition) === table && has(partition, lockedUs) && !has(partition, endedUs)
      );
    if (!isOpen) continue;
    // Without an outcome, an old transaction may have been applied somewhere before the history begins.
    const isDecided = isCommitted || participants.some(({ endedUs }) => endedUs < Infinity) ||
      participants.every(({ lockedUs }) => lockedUs >= completeFromUs);
    if (isIncluded(transaction)) cut.committed.push(id);
    else if (isDecided) cut.aborted.push(id);
  }
  return cut;
}
