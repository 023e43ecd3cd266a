// Divides the hash keys of a transaction into the groups that one request locks or commits, and checks the transaction's size.
// docs/internals/transactions.md, "Locks".

import { compareBytes, EMPTY } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import {
  TRANSACTION_KEYS_MAX,
  type TransactionPart,
} from "../../schema/messages/transaction_records.ts";
import { TRANSACTION_BYTES_MAX, transactionSizeProblem } from "../../schema/messages/write_size.ts";
import type { RoutedPart } from "../../txn/coordinator.ts";
import type { TableState } from "../calls/call.ts";
import type { RouteMap } from "../routes/route_map.ts";
import { emptyPart, keyOfPart, nameOfKey, type TablePart, withClusterTime } from "./steps.ts";

/** Hash keys of one partition. */
export interface Group extends RoutedPart {
  readonly table: TableState;
  readonly map: RouteMap;
}

/** The routes of each table. */
export type TableRoutes = ReadonlyMap<TableState, RouteMap>;

/** The hash keys and bytes that a busy machine gets through a commit in a millisecond, estimated low. */
const KEYS_PER_MS = 10;
const BYTES_PER_MS = 8 * 1024;

/** How much longer than a small transaction one of this size may take, ms. */
export function extraMsOf(keys: number, bytes: number): number {
  return Math.floor(keys / KEYS_PER_MS + bytes / BYTES_PER_MS);
}

/** The timeout of a large Redis command leaves time for about this many more attempts. */
const TIMEOUT_FACTOR = 4;

/** The time that a large Redis command gets beyond the usual timeout, in ms. */
export function extraTimeoutMs(keys: number, bytes: number): number {
  return TIMEOUT_FACTOR * extraMsOf(keys, bytes);
}

/** @throws {StoreError} If the transaction is empty or too large */
export function checkBounds(
  parts: readonly TransactionPart[],
  bytesMax = TRANSACTION_BYTES_MAX,
): void {
  if (parts.length === 0) {
    throw new StoreError(Err.INVALID_ARGUMENT, "A transaction needs at least one hash key");
  }
  if (parts.length > TRANSACTION_KEYS_MAX) {
    const text = `The transaction has ${parts.length} hash keys, at most ${TRANSACTION_KEYS_MAX}`;
    throw new StoreError(Err.INVALID_DATA, `${text} are allowed`);
  }
  const problem = transactionSizeProblem(parts, bytesMax, false);
  if (problem !== undefined) throw new StoreError(Err.INVALID_DATA, problem);
}

/** The order in which all clients lock hash keys. */
function compareParts(a: TablePart, b: TablePart, routes: TableRoutes): number {
  return Number(b.isBusy ?? false) - Number(a.isBusy ?? false) ||
    routes.get(a.table)!.tableId - routes.get(b.table)!.tableId ||
    compareBytes(a.part.hashKey, b.part.hashKey);
}

function indexOf({ table, part }: TablePart, routes: TableRoutes): number {
  return partitionIndexOf(part.hashKey, EMPTY, routes.get(table)!.partitionCount);
}

/** The groups of a transaction in lock order. */
export function groupsOf(parts: readonly TablePart[], routes: TableRoutes): Group[] {
  const byPartition = new Map<string, TablePart[]>();
  for (const one of parts.map(withClusterTime)) {
    const id = `${indexOf(one, routes)} ${one.table.name}`;
    const members = byPartition.get(id);
    if (members === undefined) byPartition.set(id, [one]);
    else if (compareParts(one, members[0]!, routes) > 0) members.push(one);
    else {
      members.push(members[0]!);
      members[0] = one;
    }
  }
  const lists = [...byPartition.values()];
  return lists.sort((a, b) => compareParts(a[0]!, b[0]!, routes)).map((members) => {
    const first = members[0]!;
    return {
      id: nameOfKey(keyOfPart(first)),
      table: first.table,
      map: routes.get(first.table)!,
      index: indexOf(first, routes),
      isBusy: first.isBusy === true,
      parts: members.map(({ part }) => part),
    };
  });
}

/**
 * The groups for parts that were computed under locks. A lock that is still needed keeps its name and all its hash keys, and
 * takes the new hash keys of its partition too.
 */
export function regroup(
  locked: readonly Group[],
  parts: readonly TablePart[],
  routes: TableRoutes,
): Group[] {
  const rest = new Map(parts.map((one) => [nameOfKey(keyOfPart(one)), withClusterTime(one)]));
  const kept: (Group & { readonly parts: TransactionPart[] })[] = [];
  for (const group of locked) {
    const { table } = group;
    const before = rest.size;
    const members = group.parts.map(({ hashKey }) => {
      const id = nameOfKey({ table, hashKey });
      const { part } = rest.get(id) ?? emptyPart({ table, hashKey });
      rest.delete(id);
      return part;
    });
    if (rest.size === before) continue;
    // With the current routes, the coordinator notices if the table's name has another meaning by now.
    const map = routes.get(table)!;
    const index = partitionIndexOf(members[0]!.hashKey, EMPTY, map.partitionCount);
    kept.push({ ...group, map, index, parts: members });
  }
  const added = groupsOf([...rest.values()], routes).filter((group) => {
    const same = kept.find(({ table, index }) => table === group.table && index === group.index);
    if (same === undefined) return true;
    for (const part of group.parts) same.parts.push(part);
    return false;
  });
  return [...kept, ...added];
}
