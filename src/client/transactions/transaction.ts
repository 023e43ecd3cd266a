// The three transactional calls of a cluster: `transact` runs a callback, `write` commits a list of checks and changes, and `read`
// reads a snapshot. docs/develop/transactions.md.

import { Err, StoreError } from "../../base/errors.ts";
import { type NamesOf, needOptions } from "../option_names.ts";
import { Attempts, isCommitted } from "./attempts.ts";
import { checkBounds } from "./groups.ts";
import { Scope, type TransactionOptions } from "./scope.ts";
import { type KeyQuery, readSnapshot } from "./snapshot.ts";
import {
  keyOfPart,
  nameOfKey,
  ownBytes,
  rowError,
  type TablePart,
  toPart,
  toTableKey,
  type TransactionRows,
  type TransactionWrite,
} from "./steps.ts";
import { type Transaction, withTypedTables } from "./typed.ts";
import type { TransactionHome } from "./workspace.ts";

export type { TransactionOptions } from "./scope.ts";
export type { Transaction, TypedTransactionRange, TypedTransactionTable } from "./typed.ts";
export type {
  TransactionHome,
  TransactionRange,
  TransactionSetOptions,
  TransactionTable,
} from "./workspace.ts";
import type { Outcome } from "./transactor.ts";

/** See Cluster.transact. */
export async function transact<T>(
  home: TransactionHome,
  act: (transaction: Transaction) => Promise<T> | T,
  options?: TransactionOptions,
): Promise<T> {
  const scope = new Scope(home.transactor, home.timeoutMs, options);
  return await scope.run(() =>
    new Attempts(home, scope, (raw) => act(withTypedTables(raw, home.meta))).run()
  );
}

/** See Cluster.write. */
export async function write(
  home: TransactionHome,
  writes: readonly TransactionWrite[],
  options?: TransactionOptions,
): Promise<void> {
  const scope = new Scope(home.transactor, home.timeoutMs, options);
  const failure = await commitParts(home, scope, joined(home, writes));
  if (failure === undefined) return;
  const { sortKey } = failure.part!.part.checks[failure.index]!;
  const text = (row: string) => `Nothing was written: the check of ${row} did not hold`;
  throw rowError(Err.CONFLICT, keyOfPart(failure.part!), sortKey, text);
}

/** See Cluster.writePart. */
export async function writePart(
  home: TransactionHome,
  part: TablePart,
  timeoutMs: number,
): Promise<boolean> {
  return await commitParts(home, new Scope(home.transactor, timeoutMs, undefined), [part]) ===
    undefined;
}

/** @returns The outcome if a check did not hold. */
async function commitParts(
  { transactor }: TransactionHome,
  scope: Scope,
  parts: readonly TablePart[],
): Promise<Outcome | undefined> {
  checkBounds(parts.map(({ part }) => part));
  let failure: Outcome | undefined;
  const commit = async () => {
    for (let attempt = 1;; attempt++) {
      const outcome = await transactor.commit(parts, scope, attempt, scope.beginCommit);
      if (outcome.state === "failed") return void (failure = outcome);
      if (isCommitted(outcome, scope)) return;
      await transactor.rest(attempt, scope.deadline);
    }
  };
  // Transactions on a busy hash key are meant to overlap.
  const ordered = parts.filter(({ isBusy }) => isBusy !== true).map(keyOfPart);
  await scope.run(() => transactor.inOrder(ordered, scope, commit));
  return failure;
}

/** Each hash key once: its checks come before all of its changes. */
function joined(home: TransactionHome, writes: readonly TransactionWrite[]): TablePart[] {
  needList(writes, "A transaction needs a list of its hash keys");
  const parts = new Map<string, TablePart & { isBusy: boolean }>();
  for (const one of writes) {
    const part = toPart(one, home.transactor.wall());
    const table = home.table(one.table);
    const name = nameOfKey({ table, hashKey: part.hashKey });
    const known = parts.get(name);
    const isBusy = one.busy === true;
    if (known === undefined) parts.set(name, { table, part, isBusy });
    else {
      known.isBusy ||= isBusy;
      for (const check of part.checks) known.part.checks.push(check);
      for (const change of part.changes) known.part.changes.push(change);
    }
  }
  return [...parts.values()];
}

const ROWS: NamesOf<TransactionRows> = { table: true, hashKey: true, sortKeys: true };

/** See Cluster.read. */
export async function read(
  home: TransactionHome,
  rows: readonly TransactionRows[],
  options?: TransactionOptions,
): Promise<(Uint8Array | undefined)[][]> {
  const scope = new Scope(home.transactor, home.timeoutMs, options);
  needList(rows, "A read needs a list of its hash keys");
  const queries = new Map<string, KeyQuery & { sortKeys: Uint8Array[]; index: number }>();
  const slices = rows.map((one) => {
    needOptions("The rows of a read", one, ROWS);
    needList(one.sortKeys, 'The rows of a read need a list "sortKeys"');
    const key = toTableKey(home.table(one.table), one.hashKey);
    const name = nameOfKey(key);
    // A hash key may be named more than once.
    const query = queries.get(name) ?? { ...key, sortKeys: [], ranges: [], index: queries.size };
    queries.set(name, query);
    const from = query.sortKeys.length;
    for (const sortKey of one.sortKeys) query.sortKeys.push(ownBytes(sortKey));
    return { index: query.index, from, to: query.sortKeys.length };
  });
  const found = await scope.run(() => readSnapshot(home.transactor, scope, [...queries.values()]));
  return slices.map(({ index, from, to }) =>
    found[index]!.rows.slice(from, to).map((row) => row?.value)
  );
}

function needList(list: unknown, text: string): void {
  if (!Array.isArray(list)) throw new StoreError(Err.INVALID_ARGUMENT, text);
}
