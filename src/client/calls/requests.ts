// Requests of the data operations from checked arguments. Everything a server would refuse for its shape is
// refused here, with a message that says what was expected.

import { EMPTY } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { CHECK_TYPES, LIST_MAX, type Put } from "../../schema/messages/client_rpc.ts";
import type { RequestOf } from "../../schema/messages/rpc.ts";
import type { Filter } from "../../schema/types.ts";
import { sizeProblem, WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { withCurrentStack } from "../failures.ts";
import type { Target } from "./call.ts";
import type { KeySlab } from "./key_slab.ts";
import type { Check, Data, KeyFilter, MultiGetRange, Mutate, ReadOptions } from "../options.ts";
import { type NamesOf, needOptions } from "../option_names.ts";
import {
  bytesOf,
  CHECK,
  type StaleHead,
  toExpireTs,
  toGroupKey,
  toStaleHead,
  toWhole,
} from "../options.ts";

/** Where a read goes, and how old its answer may be. */
export interface ReadTarget extends Target {
  readonly head: StaleHead;
}

/** The partition of one row, and its raw key. */
export interface RowTarget extends ReadTarget {
  readonly key: Uint8Array;
}

/**
 * What `start` begins. What it throws for a wrong argument is a rejection: thrown in the middle of a list of operations
 * it would leave the promises before it without an owner. As an async function it would cost 200 ns more.
 */
export function rejecting<T>(start: () => Promise<T>): Promise<T> {
  try {
    return start();
  } catch (error) {
    // The frames of the argument checks would push the caller out of the stack.
    return Promise.reject(withCurrentStack(error));
  }
}

/** Head of a write; the executor fills it in before each attempt. */
export function writeHead() {
  return { partition: 0, session: 0, sequence: 0, answeredBelow: 0, follows: 0, revision: 0 };
}

/** A literal, because spreading {@link writeHead} into an object with further fields is several times slower. */
export function putRequest(
  key: Uint8Array,
  value: Uint8Array,
  expireTs: number,
): RequestOf<typeof Put> {
  return {
    partition: 0,
    session: 0,
    sequence: 0,
    answeredBelow: 0,
    follows: 0,
    revision: 0,
    key,
    value,
    expireTs,
  };
}

/** The partition of one row. */
export function rowTarget(
  slab: KeySlab,
  hash: Data,
  sort: Data,
  options?: ReadOptions,
): RowTarget {
  const { raw, hashKey, sortKey } = slab.rowKey(hash, sort);
  return { key: raw, hashKey, sortKey, head: toStaleHead(options?.stale) };
}

/** The partition of a hash key. */
export function groupTarget(hashKey: Data, options?: ReadOptions): ReadTarget {
  return { hashKey: toGroupKey(hashKey), sortKey: EMPTY, head: toStaleHead(options?.stale) };
}

/** A point read if there are sort keys, else a range read. */
export function multiGetRequest(
  head: StaleHead,
  hashKey: Uint8Array,
  sortKeys: Uint8Array[],
  range: MultiGetRange,
) {
  return {
    partition: 0,
    ...head,
    hashKey,
    sortKeys,
    countMax: toWhole("countMax", range.countMax ?? 0, 0),
    bytesMax: toWhole("bytesMax", range.bytesMax ?? 0, 0),
    noValue: range.noValue ?? false,
    startSortKey: bytesOf("start", range.start ?? EMPTY),
    startInclusive: range.startInclusive ?? true,
    stopSortKey: bytesOf("stop", range.stop ?? EMPTY),
    stopInclusive: range.stopInclusive ?? false,
    sortKeyFilter: toFilter(range.filter),
    reverse: range.reverse ?? false,
    stored: range.stored ?? false,
  };
}

/** One row of multiSet. @throws {StoreError} INVALID_ARGUMENT if it has a life of its own */
export function rowOf(
  slab: KeySlab,
  row: { readonly sortKey: Data; readonly value: Data },
): { sortKey: Uint8Array; value: Uint8Array } {
  if ("ttl" in row) {
    const text = "multiSet takes one ttl for all rows, as an option; a row cannot have its own";
    throw new StoreError(Err.INVALID_ARGUMENT, text, { argument: "ttl" });
  }
  return { sortKey: slab.bytes(row.sortKey, "sortKey"), value: slab.bytes(row.value) };
}

/**
 * Refuses rows that were read with an expiry time, which `multiSet` without a TTL would silently discard.
 *
 * @throws {StoreError} INVALID_ARGUMENT
 */
export function needNoExpiry(rows: readonly object[]): void {
  if (rows.every((row) => (row as { expiresAt?: number })?.expiresAt === undefined)) return;
  throw new StoreError(
    Err.INVALID_ARGUMENT,
    "A row has expiresAt, but multiSet takes one ttl for all rows. Pass ttl (0 for the default), or use batchSet",
    { argument: "expiresAt" },
  );
}

/** Removal of several rows. @throws {StoreError} If there are none, or too many */
export function multiRemoveRequest(hashKey: Uint8Array, sortKeys: readonly Data[]) {
  needSome(sortKeys, "sort keys");
  return { ...writeHead(), hashKey, sortKeys: sortKeys.map((key) => bytesOf("sortKeys", key)) };
}

/** The condition of a conditional write. @throws {StoreError} If the check type is unknown */
export function checkHead(hashKey: Uint8Array, check: Check) {
  needOptions("The check of a conditional write", check, CHECK);
  const checkType = CHECK_TYPES.indexOf(check.type);
  if (checkType < 0) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `Unknown check type "${check.type}", expected one of ${CHECK_TYPES.join(", ")}`,
      { argument: "type" },
    );
  }
  return {
    hashKey,
    checkSortKey: bytesOf("sortKey", check.sortKey),
    checkType,
    checkOperand: bytesOf("operand", check.operand ?? EMPTY),
    returnCheckValue: check.returnValue ?? false,
  };
}

const REMOVAL = { remove: true } as const;
const PUT = { put: true, value: true, ttl: true } as const;

/** One change of checkAndMutate. */
export function mutateOp(change: Mutate, wallMs: number) {
  const isRemoval = (change as { remove?: Data } | null)?.remove !== undefined;
  needOptions("A change of checkAndMutate", change, isRemoval ? REMOVAL : PUT);
  if ("remove" in change) {
    return {
      kind: "remove" as const,
      sortKey: bytesOf("remove", change.remove),
      value: EMPTY,
      expireTs: 0,
    };
  }
  const expireTs = toExpireTs(change.ttl, wallMs);
  return {
    kind: "put" as const,
    sortKey: bytesOf("put", change.put),
    value: bytesOf("value", change.value),
    expireTs,
  };
}

/** @throws {StoreError} If the write is larger than a server takes */
export function checkSize(bytes: number, bytesMax?: number): void {
  const problem = sizeProblem(bytes, bytesMax);
  if (problem !== undefined) throw new StoreError(Err.INVALID_DATA, problem, { argument: "value" });
}

/** Takes keys from the front of a list: at most `max` and what one write may have, but at least one. */
export function takeChunk(keys: Uint8Array[], max: number, extraBytes: number): Uint8Array[] {
  let count = 0;
  let bytes = 0;
  while (count < Math.min(max, keys.length)) {
    bytes += keys[count]!.length + extraBytes;
    if (count > 0 && bytes > WRITE_BYTES_MAX) break;
    count++;
  }
  return keys.splice(0, count);
}

/** @throws {StoreError} If it is no list, empty, or too long for one request */
export function needSome(list: readonly unknown[], what: string): void {
  // "sort keys" is the argument `sortKeys`.
  const fault = () => ({ argument: what.replace(" k", "K") });
  if (!Array.isArray(list)) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `Expected a list of ${what}, got ${typeof list}`,
      fault(),
    );
  }
  if (list.length > LIST_MAX) {
    throw new StoreError(
      Err.INVALID_DATA,
      `The list of ${what} has ${list.length} elements, at most ${LIST_MAX} are allowed`,
      fault(),
    );
  }
  if (list.length === 0) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `The list of ${what} is empty, expected at least one`,
      fault(),
    );
  }
}

/** A signed 64-bit integer. @throws {StoreError} If it is none */
export function toInt64(value: bigint | number): bigint {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) {
    const wide = BigInt(value);
    if (BigInt.asIntN(64, wide) === wide) return wide;
  }
  throw new StoreError(
    Err.INVALID_ARGUMENT,
    `The increment is ${value}, expected a signed 64-bit integer`,
    { argument: "increment" },
  );
}

const FILTER: NamesOf<KeyFilter> = { type: true, pattern: true };
const FILTER_TYPES: readonly KeyFilter["type"][] = ["anywhere", "prefix", "postfix", "exact"];

/** A filter as it travels; absent = everything passes. */
export function toFilter(filter: KeyFilter | undefined): Filter {
  if (filter === undefined) return { type: "none", pattern: EMPTY };
  needOptions("A key filter", filter, FILTER);
  if (!FILTER_TYPES.includes(filter.type)) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `Unknown filter type "${filter.type}", expected one of ${FILTER_TYPES.join(", ")}`,
      { argument: "type" },
    );
  }
  return { type: filter.type, pattern: bytesOf("pattern", filter.pattern) };
}
