// The table of write operations: everything that the server needs to know about each kind. The table is exhaustive and its
// fields have no defaults, so a kind or a property that is left out does not compile. docs/internals/how-to-add.md.

import { slab } from "../../src/base/byte_slab.ts";
import { EMPTY } from "../../src/base/bytes.ts";
import type { OpTraits, Translation } from "../../src/replication/io.ts";
import { encodeKey, ownsKey } from "../../src/schema/key_format.ts";
import {
  DONE,
  evaluateAmend,
  evaluateChecked,
  evaluateExpire,
  evaluateIncr,
  evaluatePut,
  evaluateRemove,
  evaluateSweep,
} from "./evaluate.ts";
import type { TransactionPart } from "../../src/schema/messages/transaction_records.ts";
import { isEventRow } from "../../src/redis/evaluator/formats/event_format.ts";
import { SpaceNeed } from "../../src/redis/evaluator/values/disk_space.ts";
import type { Locks } from "./locks.ts";
import { evaluateStructure, isBlindWrite } from "./redis/structure_write.ts";
import { hashKeysOf, precheckStep, reportedKeysOf, takeStep } from "./transaction_steps.ts";
import type { RowLayout, WriteContext } from "./write_context.ts";
import type { OpOf, TransactionStep, WriteOp } from "./write_op.ts";
import { REDIS_LAYOUT } from "./redis/row_layout.ts";
import * as fingerprints from "./fingerprint.ts";

type Keys = readonly Uint8Array[];

/** The rules for one kind of operation. */
export interface OpSpec<Op> {
  /** Raw keys that must belong to the partition. One key may stand for all rows of its hash key. */
  readonly keys: (op: Op) => Keys;
  /** Whether it has to wait for a transaction. If it never does, `evaluate` must leave locked rows alone. */
  readonly isBlocked: (op: Op, locks: Locks) => boolean;
  /** Rows to load from disk before it is evaluated. `readsOld`: the table reads every row that it replaces. */
  readonly reads: (op: Op, readsOld: boolean) => Keys;
  /** Rows that it may create under keys that the client has chosen. */
  readonly creates: (op: Op) => Keys;
  /** Whether it changes what users see on its own authority. A follower cluster refuses such writes. */
  readonly isUserWrite: (op: Op) => boolean;
  /** Whether a full disk still accepts it: it stores no new data, or deletes depend on it. */
  readonly freesSpace: (op: Op, refusesTtls: boolean) => boolean;
  /** Identifies a retry within a session. Stored in logs, so it must never change. */
  readonly fingerprint: (op: Op) => number;
  /** Appends its physical puts and deletes to the context. */
  readonly evaluate: (op: Op, context: WriteContext) => Translation;
}

const NO_KEYS: Keys = [];
const none = (): Keys => NO_KEYS;
const always = (): boolean => true;
const never = (): boolean => false;
const oneKey = (op: { readonly key: Uint8Array }): Keys => [op.key];
const allKeys = (op: { readonly keys: Keys }): Keys => op.keys;
const keysOf = (rows: readonly { readonly key: Uint8Array }[]): Keys => rows.map(({ key }) => key);
const rowKeys = (op: { readonly rows: Parameters<typeof keysOf>[0] }): Keys => keysOf(op.rows);
const anyLocked = (keys: Keys, locks: Locks): boolean => keys.some((key) => locks.isLocked(key));
const onKeys = (op: WriteOp, locks: Locks): boolean => anyLocked(specOf(op).keys(op), locks);

/** Servers send these without a session, and they are not loaded ahead. */
const INTERNAL = { reads: none, creates: none, fingerprint: () => 0 };
const NO_ROWS = {
  ...INTERNAL,
  keys: none,
  isBlocked: never,
  isUserWrite: never,
  freesSpace: always,
};

const OPS: { readonly [Kind in WriteOp["kind"]]: OpSpec<OpOf<Kind>> } = {
  put: {
    keys: ({ rows, isMixed }) => !isMixed && isKeyed(rows[0]?.key) ? [rows[0]!.key] : keysOf(rows),
    isBlocked: onKeys,
    reads: (op, readsOld) => readsOld ? rowKeys(op) : NO_KEYS,
    creates: rowKeys,
    isUserWrite: always,
    freesSpace: never,
    fingerprint: (op) => op.rows.reduce(fingerprints.withRow, 1),
    evaluate: evaluatePut,
  },
  remove: {
    keys: ({ keys }) => isKeyed(keys[0]) ? [keys[0]!] : keys,
    isBlocked: onKeys,
    reads: (op, readsOld) => readsOld ? op.keys : NO_KEYS,
    creates: none,
    isUserWrite: always,
    freesSpace: always,
    fingerprint: (op) => op.keys.reduce(fingerprints.withBytes, 2),
    evaluate: evaluateRemove,
  },
  incr: {
    keys: oneKey,
    isBlocked: onKeys,
    reads: oneKey,
    creates: oneKey,
    isUserWrite: always,
    freesSpace: never,
    fingerprint: fingerprints.ofIncr,
    evaluate: evaluateIncr,
  },
  expire: {
    keys: oneKey,
    isBlocked: onKeys,
    reads: oneKey,
    creates: none,
    isUserWrite: always,
    freesSpace: (_, refusesTtls) => !refusesTtls,
    fingerprint: (op) => fingerprints.withNumber(fingerprints.withBytes(7, op.key), op.expireTs),
    evaluate: evaluateExpire,
  },
  checkAndSet: {
    keys: (op) => isKeyed(op.checkKey) ? [op.checkKey] : [op.checkKey, op.row.key],
    isBlocked: onKeys,
    reads: (op, readsOld) => readsOld ? [op.checkKey, op.row.key] : [op.checkKey],
    creates: (op) => [op.row.key],
    isUserWrite: always,
    freesSpace: never,
    fingerprint: (op) => fingerprints.withRow(fingerprints.withCheck(4, op), op.row),
    evaluate: evaluateChecked,
  },
  checkAndMutate: {
    keys: (op) => isKeyed(op.checkKey) ? [op.checkKey] : [op.checkKey, ...keysOf(op.mutations)],
    isBlocked: onKeys,
    reads: (op, readsOld) => readsOld ? [op.checkKey, ...keysOf(op.mutations)] : [op.checkKey],
    creates: (op) => keysOf(op.mutations.filter((one) => !("remove" in one))),
    isUserWrite: always,
    freesSpace: (op) => op.mutations.every((one) => "remove" in one),
    fingerprint: fingerprints.ofCheckAndMutate,
    evaluate: evaluateChecked,
  },
  structure: {
    keys: allKeys,
    // A lock on a watched key may hold a committed change that its version does not show yet.
    isBlocked: (op, locks) =>
      op.pipelined === undefined && (onKeys(op, locks) || anyLocked(keysOf(op.watched), locks)),
    reads: (op, readsOld) => readsOld || !isBlindWrite(op) ? op.keys : NO_KEYS,
    creates: none,
    isUserWrite: always,
    freesSpace: (op, refusesTtls) =>
      op.commands.every((call) =>
        op.spaceCostOf(call).need <= (refusesTtls ? SpaceNeed.DELETE : SpaceNeed.TTL)
      ),
    fingerprint: fingerprints.ofStructure,
    evaluate: evaluateStructure,
  },
  transaction: {
    keys: ({ step }) => hashKeysOf(step).map((hashKey) => encodeKey(hashKey, EMPTY, slab)),
    isBlocked: never,
    reads: ({ step }) => reportedKeysOf(step),
    creates: ({ step }) => createdBy(step),
    isUserWrite: ({ step }) => step.kind === "lock" || step.kind === "commit",
    freesSpace: ({ step }) => !("parts" in step) || step.parts.every(onlyDeletes),
    // A commit and the step that aborts it are one operation: the later one gets the response of the first.
    fingerprint: ({ step }) => "name" in step ? step.name.mark : 0,
    evaluate: ({ step }, context) => takeStep(step, context.state.locks, context),
  },
  openSession: { ...NO_ROWS, evaluate: () => DONE },
  empty: { ...NO_ROWS, evaluate: () => DONE },
  sweep: {
    ...INTERNAL,
    keys: allKeys,
    isBlocked: never,
    isUserWrite: never,
    freesSpace: always,
    evaluate: evaluateSweep,
  },
  amend: {
    ...INTERNAL,
    keys: rowKeys,
    isBlocked: never,
    isUserWrite: always,
    freesSpace: ({ rows }) => rows.every(({ expireTs }) => expireTs === undefined),
    evaluate: evaluateAmend,
  },
  merge: {
    ...INTERNAL,
    keys: rowKeys,
    isBlocked: onKeys,
    isUserWrite: never,
    freesSpace: never,
    evaluate: (op, { state, role, versioned }) => state.versions.merge(op, role, versioned),
  },
  take: {
    ...INTERNAL,
    keys: rowKeys,
    isBlocked: onKeys,
    isUserWrite: never,
    freesSpace: never,
    evaluate: (op, { state, role, versioned }) => state.versions.take(op, role, versioned),
  },
  renew: {
    ...INTERNAL,
    keys: rowKeys,
    isBlocked: onKeys,
    isUserWrite: always,
    freesSpace: never,
    evaluate: (op, { state, role, versioned }) => state.versions.renew(op, role, versioned),
  },
  adopt: {
    ...INTERNAL,
    keys: allKeys,
    isBlocked: onKeys,
    isUserWrite: never,
    freesSpace: never,
    evaluate: (op, { state, versioned }) => state.versions.adopt(op, versioned),
  },
  forget: {
    ...INTERNAL,
    keys: rowKeys,
    isBlocked: never,
    isUserWrite: never,
    freesSpace: always,
    evaluate: (op, { state: { locks, versions }, versioned }) =>
      versions.forget(
        { ...op, rows: op.rows.filter(({ key }) => !locks.isLocked(key)) },
        versioned,
      ),
  },
  role: {
    ...NO_ROWS,
    // The writing cluster may change only while no transaction is open.
    isBlocked: (_op, locks) => locks.held.next().done !== true,
    evaluate: (op, { state, versioned }) => state.versions.changeRole(op, versioned),
  },
};

/** Redis keys are the only values that consist of several rows. */
export const ROW_LAYOUT: RowLayout = REDIS_LAYOUT;

/** The rules for an operation. */
export function specOf(op: WriteOp): OpSpec<WriteOp> {
  return OPS[op.kind] as OpSpec<WriteOp>;
}

/** The fingerprint of an operation; never 0, which stands for "not known". 0.1 us for a row of 100 bytes. */
export function fingerprintOf(op: WriteOp): number {
  return specOf(op).fingerprint(op) || 1;
}

/** Whether everything that a write touches belongs to partition `index` of `count`; 0 = the count is not known yet. */
export function ownsWrite(op: WriteOp, index: number, count: number): boolean {
  // Rows that a source chose for another count carry the position of one half only. The source would take that position
  // for both halves and release its log.
  if (op.kind === "merge" && op.ownCount && count !== 0 && op.ownCount !== count) return false;
  return specOf(op).keys(op).every((key) => ownsKey(key, index, count));
}

/** What the replication core may ask about an operation. */
export const WRITE_TRAITS: OpTraits<WriteOp> = {
  opensSession: (op) => op.kind === "openSession",
  fingerprint: fingerprintOf,
  belongsTo: ownsWrite,
  freesSpace: (op, refusesTtls) => specOf(op).freesSpace(op, refusesTtls),
  precheck: (op, group) => op.kind === "transaction" ? precheckStep(op.step, group) : undefined,
};

/** Whether a raw key has a hash key. Rows without one are distributed by their sort keys. */
function isKeyed(raw: Uint8Array | undefined): boolean {
  return raw !== undefined && (raw[0] !== 0 || raw[1] !== 0);
}

/** The small row that records the keyspace event of a delete is accepted together with it. */
function onlyDeletes({ changes }: TransactionPart): boolean {
  const stored = changes.filter(({ kind }) => kind !== "remove");
  return 2 * stored.length <= changes.length &&
    stored.every(({ sortKey, value }) => isEventRow(sortKey) && value.length <= EVENT_BYTES_MAX);
}

const EVENT_BYTES_MAX = 64;

function createdBy(step: TransactionStep): Keys {
  const parts = "parts" in step ? step.parts : [];
  return parts.flatMap(({ hashKey, changes }) =>
    changes.filter(({ kind }) => kind !== "remove").map(({ sortKey }) =>
      encodeKey(hashKey, sortKey)
    )
  );
}
