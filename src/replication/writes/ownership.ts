// Whether keys and writes belong to a partition: the hash of a key modulo the partition's own count is its index. Whatever
// names no row is for others to refuse. docs/internals/replication.md, "Split"; docs/internals/data-encoding.md, "Ownership".

import { EMPTY } from "../../base/bytes.ts";
import { encodeKey, partitionIndexOfKey } from "../../schema/key_format.ts";
import type { TransactionStep, WriteOp } from "./write_op.ts";

/** Whether a raw key belongs to partition `index` of `count`; 0 = the count is not known yet. */
export function ownsKey(raw: Uint8Array, index: number, count: number): boolean {
  if (count <= 1) return true;
  const own = partitionIndexOfKey(raw, count);
  return own === undefined || own === index;
}

/** Whether everything a write touches belongs to partition `index` of `count`. */
export function ownsWrite(op: WriteOp, index: number, count: number): boolean {
  const owns = (key: Uint8Array) => ownsKey(key, index, count);
  switch (op.kind) {
    case "put":
      if (op.isMixed) return op.rows.every((row) => owns(row.key));
      return ownsAll(op.rows.length, (i) => op.rows[i]!.key, owns);
    case "remove":
      return ownsAll(op.keys.length, (i) => op.keys[i]!, owns);
    case "incr":
    case "expire":
      return owns(op.key);
    case "structure":
      return op.keys.every(owns);
    case "checkAndSet":
      return owns(op.checkKey) && (isKeyed(op.checkKey) || owns(op.row.key));
    case "checkAndMutate":
      return owns(op.checkKey) && (isKeyed(op.checkKey) ||
        op.mutations.every((mutation) => owns(mutation.key)));
    case "sweep":
    case "adopt":
      return op.keys.every(owns);
    case "merge":
      return isForCount(op.ownCount, count) && op.rows.every((row) => owns(row.key));
    case "amend":
    case "forget":
    case "renew":
    case "take":
      return op.rows.every((row) => owns(row.key));
    case "transaction":
      return hashKeysOf(op.step).every((hashKey) => owns(encodeKey(hashKey, EMPTY)));
    default:
      return true;
  }
}

/**
 * Whether rows that a source has chosen by a count are all that the partition is to have. After a split the position that they
 * bring would be that of one half, and the source would take it for both and give its log back.
 *
 * @param ownCount 0 = the source does not say; absent = nothing was chosen.
 */
function isForCount(ownCount = 0, count: number): boolean {
  return ownCount === 0 || count === 0 || ownCount === count;
}

/** Hash keys that must be the partition's own. */
function hashKeysOf(step: TransactionStep): readonly Uint8Array[] {
  switch (step.kind) {
    case "lock":
      return [step.part.hashKey];
    case "commit":
      return step.parts.map(({ hashKey }) => hashKey);
    case "settle":
    case "vote":
      return [step.hashKey];
    case "find":
    case "giveUp":
    case "close":
      return [step.name.hashKey];
    case "shed":
      return [];
  }
}

/** Raw keys, one for each hash key, of the rows that a write reads or changes; steps of transactions look by themselves. */
export function keysOfWrite(op: WriteOp): readonly Uint8Array[] {
  switch (op.kind) {
    case "put":
      return op.isMixed ? op.rows.map(({ key }) => key) : op.rows.slice(0, 1).map(({ key }) => key);
    case "remove":
      return op.keys.slice(0, 1);
    case "incr":
    case "expire":
      return [op.key];
    case "checkAndSet":
    case "checkAndMutate":
      return [op.checkKey];
    case "structure":
      // A lock on a watched key may hold a committed change that its version does not show yet.
      return op.watched.length === 0 ? op.keys : [...op.keys, ...op.watched.map(({ key }) => key)];
    case "adopt":
      return op.keys;
    case "merge":
    case "renew":
    case "take":
      return op.rows.map(({ key }) => key);
    default:
      return [];
  }
}

/** All keys of such a request have the same hash key: the first speaks for them, unless it is empty. */
function ownsAll(
  count: number,
  keyAt: (i: number) => Uint8Array,
  owns: (key: Uint8Array) => boolean,
): boolean {
  if (count === 0) return true;
  if (!owns(keyAt(0))) return false;
  if (isKeyed(keyAt(0))) return true;
  for (let i = 1; i < count; i++) if (!owns(keyAt(i))) return false;
  return true;
}

/** Whether a raw key has a hash key: otherwise rows are spread by their sort keys. */
function isKeyed(raw: Uint8Array): boolean {
  return raw[0] !== 0 || raw[1] !== 0;
}
