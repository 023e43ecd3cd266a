// How large a write is, and how large it may be: the same count at both ends, so that a client refuses what a
// server would. Keys and values count, with the hash key once per row. See docs/reference/data-operations.md, "Writes".

import type { CheckAndMutate, CheckAndSet, MultiPut, MultiRemove } from "./client_rpc.ts";
import {
  LARGE_CHANGES_MAX,
  PART_CHANGES_MAX,
  SMALL_TRANSACTION_KEYS_MAX,
  type TransactionPart,
} from "./transaction_records.ts";
import type { RequestOf } from "./rpc.ts";
import type { Structure } from "./structure_rpc.ts";

/** Largest sum of keys and values of one write, bytes; a value alone cannot be larger either. */
export const WRITE_BYTES_MAX: number = 1024 * 1024;

/** Largest size of a transaction, as {@link transactionBytes} counts it. */
export const TRANSACTION_BYTES_MAX: number = 24 * 1024 * 1024;

/**
 * Largest sum of keys and arguments of commands on data structures, bytes. What they write has a limit of its own
 * (src/redis/evaluator/values/limits.ts).
 */
export const STRUCTURE_BYTES_MAX: number = TRANSACTION_BYTES_MAX;

/** Largest Redis string, hash value or list element. Such a value is one row. */
export const REDIS_VALUE_BYTES_MAX: number = 16 * 1024 * 1024;

/** A TTL change rewrites the value and frees nothing, so a full disk accepts it only up to this size. */
export const FULL_DISK_TTL_BYTES_MAX = 1024;

/** What a row of a transaction takes in messages and logs besides its key and value. */
export const TRANSACTION_ROW_BYTES = 16;

type Fields<Request, Names extends keyof Request> = Pick<Request, Names>;

/** Bytes of a raw key, which is the size of a remove or an incr, and of a put without its value. */
export function rawKeyBytes(key: Uint8Array): number {
  // It begins with the length of the hash key, in 2 bytes, which other writes do not carry.
  return key.length - 2;
}

/** Bytes of a multi_put. */
export function multiPutBytes(
  { hashKey, rows }: Fields<RequestOf<typeof MultiPut>, "hashKey" | "rows">,
): number {
  let bytes = 0;
  for (const row of rows) bytes += row.sortKey.length + row.value.length + hashKey.length;
  return bytes;
}

/** Bytes of a multi_remove. */
export function multiRemoveBytes(
  { hashKey, sortKeys }: Fields<RequestOf<typeof MultiRemove>, "hashKey" | "sortKeys">,
): number {
  let bytes = 0;
  for (const sortKey of sortKeys) bytes += sortKey.length + hashKey.length;
  return bytes;
}

/** Bytes of a check_and_set. */
export function checkAndSetBytes(
  request: Fields<
    RequestOf<typeof CheckAndSet>,
    "hashKey" | "checkSortKey" | "checkOperand" | "setSortKey" | "setValue"
  >,
): number {
  const { hashKey, checkSortKey, setSortKey = checkSortKey } = request;
  return 2 * hashKey.length + checkSortKey.length + request.checkOperand.length +
    setSortKey.length + request.setValue.length;
}

/** Bytes of a check_and_mutate. */
export function checkAndMutateBytes(
  request: Fields<
    RequestOf<typeof CheckAndMutate>,
    "hashKey" | "checkSortKey" | "checkOperand" | "mutations"
  >,
): number {
  const { hashKey } = request;
  let bytes = hashKey.length + request.checkSortKey.length + request.checkOperand.length;
  for (const { sortKey, value } of request.mutations) {
    bytes += sortKey.length + value.length + hashKey.length;
  }
  return bytes;
}

/** Bytes of commands on data structures. The text of a script counts once where one follows the other. */
export function structureBytes(
  { keys, commands }: Fields<RequestOf<typeof Structure>, "keys" | "commands">,
): number {
  let bytes = 0;
  let first: Uint8Array | undefined;
  for (const key of keys) bytes += key.length;
  for (const { args } of commands) {
    for (const arg of args) bytes += arg.length;
    if (args.length > 0 && args[0] === first) bytes -= first!.length;
    first = args[0];
  }
  return bytes;
}

/** Bytes of the part of a transaction that one hash key has. */
function transactionPartBytes(
  { hashKey, checks, changes, reads }: TransactionPart,
): number {
  let bytes = hashKey.length;
  for (const sortKey of reads) bytes += sortKey.length;
  for (const { sortKey, operand } of checks) bytes += sortKey.length + operand.length;
  for (const { sortKey, value } of changes) bytes += sortKey.length + value.length;
  return bytes;
}

/** The size of a transaction: its keys, values and operands, with the hash key and an overhead for each changed row. */
export function transactionBytes(parts: readonly TransactionPart[]): number {
  let bytes = 0;
  for (const part of parts) {
    const rowBytes = part.hashKey.length + TRANSACTION_ROW_BYTES;
    bytes += transactionPartBytes(part) + part.changes.length * rowBytes;
  }
  return bytes;
}

/** Whether a transaction is cheap enough to be sent again after a conflict. */
export function isSmallTransaction(parts: readonly TransactionPart[]): boolean {
  return parts.length <= SMALL_TRANSACTION_KEYS_MAX &&
    parts.every(({ changes }) => changes.length <= PART_CHANGES_MAX) &&
    parts.reduce((sum, part) => sum + transactionPartBytes(part), 0) <= WRITE_BYTES_MAX;
}

/** Whether a transaction exceeds the usual limits, as only those of Redis scripts may. */
function isLargeTransaction(parts: readonly TransactionPart[]): boolean {
  return parts.some(({ changes }) => changes.length > PART_CHANGES_MAX) ||
    transactionBytes(parts) > TRANSACTION_BYTES_MAX;
}

/** Why a transaction is too large; `undefined` if it is not. @param isStep The parts belong to one partition */
export function transactionSizeProblem(
  parts: readonly TransactionPart[],
  bytesMax: number,
  isStep: boolean,
): string | undefined {
  if (!isLargeTransaction(parts)) return undefined;
  const bytes = transactionBytes(parts);
  if (bytes > bytesMax) {
    return `The transaction has ${bytes} bytes of keys and values, at most ${bytesMax} are allowed`;
  }
  const changes = parts.reduce(
    (all, { changes: { length } }) => isStep ? all + length : Math.max(all, length),
    0,
  );
  if (changes <= LARGE_CHANGES_MAX) return undefined;
  return `The transaction has ${changes} changes in one partition, at most ${LARGE_CHANGES_MAX} are allowed`;
}

/** Why a write of so many bytes is refused; `undefined` if it is not. */
export function sizeProblem(bytes: number, bytesMax = WRITE_BYTES_MAX): string | undefined {
  if (bytes <= bytesMax) return undefined;
  return `Write of ${bytes} bytes: keys and values may total at most ${bytesMax}`;
}
