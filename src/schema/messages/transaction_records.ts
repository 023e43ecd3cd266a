// What a transaction over several hash keys is made of: the same records travel in requests and stand in rows of a replica's
// own. docs/internals/transactions.md.

import { getU32BE, putU32BE } from "../../base/integers.ts";
import {
  bool,
  bytes,
  choice,
  type Field,
  i53,
  i64,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  u8,
  withDefault,
} from "../codec/field.ts";
import { messageField } from "./rpc.ts";

/** Hash keys of one transaction. */
export const TRANSACTION_KEYS_MAX = 100_000;
/** A transaction with more hash keys waits for locks from its first attempt on. */
export const SMALL_TRANSACTION_KEYS_MAX = 100;

/** The usual limit on the changes of one hash key. */
export const PART_CHANGES_MAX = 100_000;
/** The changes in one partition of a larger transaction. Locking, settling and applying them each block a thread for up to 6 µs per change. */
export const LARGE_CHANGES_MAX = 200_000;

/** Names a transaction for ever: its commit has this session and sequence in the partition of the hash key. */
export const transactionName = struct({
  table: u32,
  hashKey: bytes,
  session: u53,
  sequence: u53,
  /** Random, and never 0: tells it from another client's write, should a partition have lost its history. */
  mark: u32,
});
export type TransactionName = Of<typeof transactionName>;

/** A hash key that takes part in a transaction from another partition than its home. */
export const transactionParty = struct({ table: u32, hashKey: bytes });
export type TransactionParty = Of<typeof transactionParty>;

/** A party whose lock is a part of the commit, and the place of its prepare in the exactly-once window. */
export const transactionVoter = struct({ table: u32, hashKey: bytes, session: u53, sequence: u53 });
export type TransactionVoter = Of<typeof transactionVoter>;

/**
 * Type of a check beside those of CHECK_TYPES: the row was written at this moment, and has not ended. The operand is its
 * {@link versionOperand}.
 */
export const WRITTEN_AT = 128;

/**
 * Type of a check that always holds. The step's result gets an empty value if the row exists, and none otherwise. A row that does
 * not exist is not removed, so change feeds see nothing of it.
 */
export const REPORTS_EXISTENCE = 129;

/** Versions from here on describe a key that does not exist (storage/rows/absent_keys.ts). No timestamp is this high. */
export const ABSENT_VERSION_MIN = 2 ** 52;

/** Whether a key is unchanged. Version 0 says only that it was absent, so it matches every version of an absent key. */
export function isSameVersion(before: number, now: number): boolean {
  return before === now || (before === 0 && now >= ABSENT_VERSION_MIN);
}

/** @param version Timestamp of a row, microseconds; 0 = there is none. */
export function versionOperand(version: number): Uint8Array {
  const bytes = new Uint8Array(8);
  // A DataView would move the array off the heap, which takes a microsecond.
  putU32BE(bytes, 0, Math.floor(version / 2 ** 32));
  putU32BE(bytes, 4, version >>> 0);
  return bytes;
}

/** The reverse of {@link versionOperand}; `undefined` if the operand is malformed. */
export function versionInOperand(operand: Uint8Array): number | undefined {
  if (operand.length !== 8) return undefined;
  return getU32BE(operand, 0) * 2 ** 32 + getU32BE(operand, 4);
}

/** Checks and changes of one hash key; all checks are judged before the first change. */
export const transactionPart = struct({
  hashKey: bytes,
  checks: list(
    struct({
      sortKey: bytes,
      /** Index into CHECK_TYPES (client_rpc.ts), {@link WRITTEN_AT} or {@link REPORTS_EXISTENCE}. */
      type: u8,
      operand: bytes,
    }),
    100_000,
  ),
  changes: list(
    struct({
      kind: choice("put", "remove", "incr"),
      sortKey: bytes,
      value: bytes,
      /** As in Put; of `incr` as in Incr. */
      expireTs: i53,
      increment: i64,
    }),
    LARGE_CHANGES_MAX,
  ),
  /** Sort keys whose values come with the answer, as they were before the changes. */
  reads: list(bytes, 100_000),
});
export type TransactionPart = Of<typeof transactionPart>;

/** How a step behaves when it meets a lock. docs/internals/transactions.md, "Conflicts". */
export const lockWait = struct({
  /** When the transaction began, in Unix ms. The older of two transactions has priority. */
  since: u53,
  /** How long the step may wait for the locks of younger transactions. */
  waitMs: u32,
});
export type LockWait = Of<typeof lockWait>;

/**
 * What became of a step of a transaction. `locked`: another transaction has a hash key. `failed`: a check did not hold.
 * `invalid`: a check or an increment meets a row that is no integer. `full`: too many transactions are open in the partition.
 * `givenUp`: its locks have been given up. `open`: the home has not decided yet; no client hears it.
 */
export const transactionResult = messageField({
  state: choice("done", "locked", "failed", "invalid", "full", "givenUp", "open"),
  /** Which of the parts, and which of its checks or changes. */
  part: u32,
  index: u32,
  /** For each part, the results of its checks of type {@link REPORTS_EXISTENCE}, and then of its reads. */
  values: list(optional(bytes), 100_000),
}, "generated");
export type TransactionResult = Of<typeof transactionResult>;

const lockedRow = struct({ isRemoved: u8, sortKey: bytes, value: bytes, expireTs: u32 });
export type LockedRow = Of<typeof lockedRow>;

/** The row of a lock, stored under its first hash key: what the rows become if the transaction is committed. */
export const lockedRows = messageField({
  rows: list(lockedRow, LARGE_CHANGES_MAX),
  /** The lock's further hash keys. */
  others: withDefault(
    list(
      struct({ hashKey: bytes, rows: list(lockedRow, LARGE_CHANGES_MAX) }),
      TRANSACTION_KEYS_MAX,
    ),
    [],
  ),
}, "generated");

/** A lock in {@link openTransactions}. */
const openLock = struct({
  hashKey: bytes,
  name: transactionName,
  user: str,
  /** Of the home's own lock: all others that the commit needs. */
  voters: withDefault(list(transactionVoter, TRANSACTION_KEYS_MAX), []),
  /** Whether the lock's row lists further hash keys. */
  hasOthers: withDefault(bool, false),
  /** How much longer than usual the client may take before the lock is resolved without it. */
  extraMs: withDefault(u32, 0),
});

/** A committed transaction in {@link openTransactions}. */
const openRecord = struct({
  name: transactionName,
  parties: list(transactionParty, TRANSACTION_KEYS_MAX),
});

/** Locks, and committed transactions whose participants have not all settled: one in a slot, or all of a replica in the list. */
export const openTransactions = messageField({
  locks: list(openLock, 10_000),
  records: list(openRecord, 10_000),
}, "generated");
export type OpenEntries = Of<typeof openTransactions>;

/** The number of slots of a replica. */
export const openSlotCount: Field<number> = u32;
