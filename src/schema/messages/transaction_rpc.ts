// Transactions over several hash keys: what clients ask the partitions, and what servers tell each other about open ones.
// docs/internals/transactions.md. Added after version 1.

import { DATA_RIGHTS } from "../access.ts";
import { bool, bytes, list, optional, str, struct, u32, u53, withDefault } from "../codec/field.ts";
import {
  lockWait,
  REPORTS_EXISTENCE,
  TRANSACTION_KEYS_MAX,
  transactionName,
  type TransactionPart,
  transactionPart,
  transactionParty,
  transactionVoter,
  WRITTEN_AT,
} from "./transaction_records.ts";
import { LIST_MAX, readHead, readTail, writeHead, writeResponse, writeTail } from "./client_rpc.ts";
import { defineRpc } from "./rpc.ts";

const BLIND = "A transaction that only sets and deletes rows needs only `write`";

/**
 * The permissions that a step needs. A step whose result reveals no stored value needs only `write`. It may check the version or
 * the existence of a Redis key, because DEL has to count the keys that exist.
 */
export function transactionRights(parts: readonly TransactionPart[]): number {
  const isBlind = parts.every(({ checks, reads, changes }) =>
    reads.length === 0 &&
    checks.every(({ type, sortKey }) =>
      (type === WRITTEN_AT || type === REPORTS_EXISTENCE) && sortKey.length === 0
    ) &&
    changes.every(({ kind }) => kind !== "incr")
  );
  return isBlind && parts.length > 0 ? DATA_RIGHTS.write : TransactionCommit.rights;
}

/** Judges the checks of a hash key and locks it until the transaction is settled. The result is a `transactionResult`. */
export const TransactionPrepare = defineRpc({
  code: 110,
  name: "transaction_prepare",
  access: "read and write",
  also: BLIND,
  request: { ...writeHead, part: transactionPart, name: transactionName, ...writeTail },
  response: writeResponse,
  direct: { request: "generated", response: "generated" },
});

/**
 * The moment of a transaction. `session` and `sequence` must be those of `name` if there are parties. The result is a
 * `transactionResult`.
 */
export const TransactionCommit = defineRpc({
  code: 111,
  name: "transaction_commit",
  access: "read and write",
  also: BLIND,
  request: {
    ...writeHead,
    parts: list(transactionPart, TRANSACTION_KEYS_MAX),
    /** All other hash keys, which are locked. */
    parties: list(transactionParty, TRANSACTION_KEYS_MAX),
    name: transactionName,
    ...writeTail,
    /** Without it, a locked hash key is a conflict at once. */
    wait: optional(lockWait),
  },
  response: writeResponse,
  direct: { request: "generated", response: "generated" },
});

/**
 * Takes one lock on several hash keys of a partition. Otherwise it is {@link TransactionStage} if it has a `place`, and
 * {@link TransactionPrepare} if not. Later requests name the lock by the hash key of the first part.
 */
export const TransactionLock = defineRpc({
  code: 139,
  name: "transaction_lock",
  access: "read and write",
  also: BLIND,
  request: {
    ...writeHead,
    parts: list(transactionPart, TRANSACTION_KEYS_MAX),
    name: transactionName,
    place: optional(struct({ session: u53, sequence: u53 })),
    voters: list(transactionVoter, TRANSACTION_KEYS_MAX),
    wait: optional(lockWait),
    /** How much longer than usual the client may take before the lock is resolved without it. */
    extraMs: u32,
    ...writeTail,
  },
  response: writeResponse,
  direct: { request: "generated", response: "generated" },
});

/** Gives up a lock of the same user, whose client has not sent the commit and never will. */
export const TransactionRelease = defineRpc({
  code: 112,
  name: "transaction_release",
  access: "write",
  request: { partition: u53, hashKey: bytes, name: transactionName },
  response: {},
  direct: { request: "generated", response: "generated" },
});

/** The home tells a party how the transaction ended. */
export const TransactionSettle = defineRpc({
  code: 113,
  name: "transaction_settle",
  access: "server",
  request: { partition: u53, hashKey: bytes, name: transactionName, isCommitted: bool },
  response: {},
  direct: { request: "generated", response: "generated" },
});

/** A party asks the home how a transaction ended; one that has not ended is given up by that. */
export const TransactionAsk = defineRpc({
  code: 114,
  name: "transaction_ask",
  access: "server",
  request: {
    partition: u53,
    name: transactionName,
    /** Who locked the hash key: the session at the home is the same user's. */
    user: str,
  },
  response: { isCommitted: bool },
});

/**
 * Prepare and commit in one round: the home and all parties get it at the same time, and together their locks are the commit.
 * `session` and `sequence` must be those of `place`. The result is a `transactionResult`.
 */
export const TransactionStage = defineRpc({
  code: 115,
  name: "transaction_stage",
  access: "read and write",
  also: BLIND,
  request: {
    ...writeHead,
    part: transactionPart,
    name: transactionName,
    place: struct({ session: u53, sequence: u53 }),
    /** For the home: all parties; for a party none. */
    voters: list(transactionVoter, TRANSACTION_KEYS_MAX),
    ...writeTail,
  },
  response: writeResponse,
  direct: { request: "generated", response: "generated" },
});

/** The client tells the home that all parties of a staged transaction have locked their hash keys. */
export const TransactionConfirm = defineRpc({
  code: 116,
  name: "transaction_confirm",
  access: "write",
  request: { partition: u53, hashKey: bytes, name: transactionName },
  response: {},
  direct: { request: "generated", response: "generated" },
});

/** The home asks a party whether it has the lock of a staged transaction; one that it has not it never gets. */
export const TransactionVote = defineRpc({
  code: 117,
  name: "transaction_vote",
  access: "server",
  request: {
    partition: u53,
    name: transactionName,
    voter: transactionVoter,
    /** Who staged it: the session at the party is the same user's. */
    user: str,
  },
  response: { isLocked: bool },
});

/**
 * The meta leader is about to drop a table. The primaries refuse new transactions for a few seconds, and respond when the open
 * ones have finished or `waitMs` has passed.
 */
export const TransactionDrain = defineRpc({
  code: 118,
  name: "transaction_drain",
  access: "server",
  request: { partitions: list(u53, LIST_MAX), waitMs: u53 },
  /** How many of the partitions have no open transaction, and how many still have one. The others are not led by this server. */
  response: { drained: u53, open: u53 },
});

const rowQuery = {
  hashKey: bytes,
  sortKeys: list(bytes, LIST_MAX),
  /** `applied` of an earlier answer; 0 = there is none. */
  since: u53,
};

const rowResult = {
  values: list(optional(bytes), LIST_MAX),
  /** The decree as of which the rows are. */
  applied: u53,
  /** Certainly no mutation behind `since` has touched the hash key. */
  isSame: bool,
  /** For each value, its expiry time and write timestamp; zeros for a missing row. */
  headers: withDefault(list(struct({ expireTs: u32, version: u53 }), LIST_MAX), []),
};

/** Rows of a hash key, and whether a mutation has touched it since an earlier answer. */
export const TransactionRead = defineRpc({
  code: 130,
  name: "transaction_read",
  access: "read",
  request: { ...readHead, ...rowQuery, ...readTail },
  response: rowResult,
});

/** {@link TransactionRead} for several hash keys of a partition. */
export const TransactionBatchRead = defineRpc({
  code: 138,
  name: "transaction_batch_read",
  access: "read",
  request: { ...readHead, queries: list(struct(rowQuery), LIST_MAX), ...readTail },
  /** Results for the first queries. A response that has become large leaves out the others. */
  response: { results: list(struct(rowResult), LIST_MAX) },
});
