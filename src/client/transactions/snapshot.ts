// Reads of transactions: rows and ranges of one hash key, and consistent snapshots of several. A snapshot takes no locks unless
// the rows keep changing. docs/internals/transactions.md.

import { equalBytes } from "../../base/bytes.ts";
import { Err, hasCode, type StoreError } from "../../base/errors.ts";
import {
  SMALL_TRANSACTION_KEYS_MAX,
  TRANSACTION_KEYS_MAX,
} from "../../schema/messages/transaction_records.ts";
import { MULTI_GET } from "../calls/call_specs.ts";
import type { SameTable } from "../calls/call.ts";
import { multiGetRequest } from "../calls/requests.ts";
import type { SortKeyRow, StaleHead } from "../options.ts";
import { RowBatches } from "./row_batches.ts";
import { notCommitted, type Scope } from "./scope.ts";
import { emptyPart, type StoredRow, type TableKey } from "./steps.ts";
import type { HeldLocks, Transactor } from "./transactor.ts";
import { OPTIMISTIC_ATTEMPTS_MAX } from "../../txn/coordinator.ts";

/** Attempts at a small snapshot before its hash keys are locked. A large one has a single attempt. */
const UNLOCKED_ATTEMPTS = 3;

const LINEARIZABLE: StaleHead = { stale: false, stalenessMaxMs: 0 };
/** A primary serves such a read under its lease, but without waiting for locks. */
const PAST_LOCKS: StaleHead = { stale: true, stalenessMaxMs: 1 };

/** A range of sort keys. */
export interface RangeQuery {
  readonly start: Uint8Array;
  readonly startInclusive: boolean;
  /** Empty = to the end of the hash key. */
  readonly stop: Uint8Array;
  readonly stopInclusive: boolean;
  readonly reverse: boolean;
  /** Infinity = all rows. */
  readonly limit: number;
}

/** What to read of one hash key. */
export interface KeyQuery extends TableKey {
  readonly sortKeys: readonly Uint8Array[];
  readonly ranges: readonly RangeQuery[];
}

/** The result of a {@link KeyQuery}, in its order. */
export interface KeyResult {
  readonly rows: readonly (StoredRow | undefined)[];
  readonly ranges: readonly (readonly SortKeyRow[])[];
}

/** A result with the decree at which its rows were read, in the numbering of one table. */
interface FirstRound extends KeyResult {
  readonly applied: number;
  readonly within: SameTable;
}

/** Whether an error means that this client may read the rows, but cannot lock them. */
export function forbidsLocks(error: unknown): error is StoreError {
  return hasCode(error, Err.ACL_DENY, Err.WRONG_CLUSTER, Err.OPERATION_DISABLED);
}

/** Whether two results of a range have the same keys and values. */
export function isSameRange(a: readonly SortKeyRow[], b: readonly SortKeyRow[]): boolean {
  return a.length === b.length &&
    a.every(({ sortKey, value }, i) =>
      equalBytes(sortKey, b[i]!.sortKey) && equalBytes(value, b[i]!.value)
    );
}

/** Sends the reads of one call. Its errors are "not done". */
export class Reader {
  /** Requests sent so far. */
  requests = 0;
  readonly #transactor: Transactor;
  readonly #scope: Scope;
  readonly #locks: HeldLocks | undefined;
  readonly #batches: RowBatches;

  /** @param locks The caller's own locks, which its reads do not wait for. */
  constructor(transactor: Transactor, scope: Scope, locks?: HeldLocks) {
    this.#transactor = transactor;
    this.#scope = scope;
    this.#locks = locks;
    this.#batches = new RowBatches(transactor, scope.deadline);
  }

  /** Rows of one hash key, read atomically. */
  async rows(key: TableKey, sortKeys: readonly Uint8Array[]): Promise<KeyResult["rows"]> {
    return (await this.#rows(key, sortKeys, 0)).result.rows;
  }

  /** The rows of a range in its direction. This may take several requests, and is then not atomic. */
  async range(key: TableKey, query: RangeQuery): Promise<SortKeyRow[]> {
    const { reverse, limit } = query;
    const found: SortKeyRow[] = [];
    for (let rest = query; found.length < limit;) {
      const range = { ...rest, countMax: limit === Infinity ? 0 : limit - found.length };
      const { rows, complete, stoppedAt } = (await this.#ask(key, (head) => {
        const request = multiGetRequest(head, key.hashKey, [], range);
        return this.#transactor.askPrimary(key, MULTI_GET, request, this.#scope.deadline);
      })).result;
      for (const row of reverse ? rows.reverse() : rows) found.push(row);
      const last = stoppedAt ?? rows.at(-1)?.sortKey;
      // No sort key precedes the empty one, and an empty stop key would mean "to the end".
      if (complete || last === undefined || (reverse && last.length === 0)) break;
      rest = reverse
        ? { ...rest, stop: last, stopInclusive: false }
        : { ...rest, start: last, startInclusive: false };
    }
    return found;
  }

  /** Reads everything once. The results need not be consistent with each other. */
  readAll(queries: readonly KeyQuery[]): Promise<FirstRound[]> {
    return Promise.all(queries.map(async (query) => {
      // The decree is taken before the ranges are read, so that it covers them too.
      const { result, within } = await this.#rows(query, query.sortKeys, 0);
      const ranges = await Promise.all(query.ranges.map((range) => this.range(query, range)));
      return { rows: result.rows, applied: result.applied, ranges, within };
    }));
  }

  /**
   * One attempt at a snapshot. If nothing has changed or expired by the second round, all results held together between the rounds.
   *
   * @returns `undefined` if something has changed.
   */
  async trySnapshot(queries: readonly KeyQuery[]): Promise<KeyResult[] | undefined> {
    const first = await this.readAll(queries);
    if (queries.length === 1 && queries[0]!.ranges.length === 0) return first;
    const checks = await Promise.all(queries.map((one, i) => this.#isUnchanged(one, first[i]!)));
    return checks.every((isUnchanged) => isUnchanged) ? first : undefined;
  }

  /** Expiry is not a mutation, so whatever can expire is read again. */
  async #isUnchanged(query: KeyQuery, first: FirstRound): Promise<boolean> {
    const ranges = await Promise.all(query.ranges.map((range) => this.range(query, range)));
    if (!ranges.every((rows, i) => isSameRange(rows, first.ranges[i]!))) return false;
    const expiring = query.sortKeys.filter((_, i) => (first.rows[i]?.expireTs ?? 0) !== 0);
    const isLocked = this.#locks?.serverOf(query) !== undefined;
    if (isLocked && expiring.length === 0) return true;
    const { result, within } = await this.#rows(query, expiring, first.applied);
    const isSameTable = within.moves === first.within.moves &&
      within.tableId === first.within.tableId;
    return isSameTable && (isLocked || result.isSame) && !result.rows.includes(undefined);
  }

  #rows(key: TableKey, sortKeys: readonly Uint8Array[], since: number) {
    const query = { table: key.table, hashKey: key.hashKey, sortKeys: [...sortKeys], since };
    return this.#ask(key, (head) => this.#batches.read(query, head));
  }

  /**
   * Only the server that granted a lock is known to have applied everything before it. If another one responds, the read is
   * repeated as a linearizable one, which waits until the lock has timed out.
   */
  async #ask<R extends { readonly server: string }>(
    key: TableKey,
    request: (head: StaleHead) => Promise<R>,
  ): Promise<R> {
    const send = (head: StaleHead) => {
      this.#scope.check();
      this.requests++;
      return request(head);
    };
    try {
      const locker = this.#locks?.serverOf(key);
      const past = locker === undefined ? undefined : await send(PAST_LOCKS);
      return past !== undefined && past.server === locker ? past : await send(LINEARIZABLE);
    } catch (error) {
      throw notCommitted(error);
    }
  }
}

/** Reads a consistent snapshot. @throws {StoreError} "not done"; CONFLICT if the rows kept changing and could not be locked */
export async function readSnapshot(
  transactor: Transactor,
  scope: Scope,
  queries: readonly KeyQuery[],
): Promise<KeyResult[]> {
  let mayLock = queries.length <= TRANSACTION_KEYS_MAX;
  const unlockedMax = queries.length > SMALL_TRANSACTION_KEYS_MAX ? 1 : UNLOCKED_ATTEMPTS;
  for (let attempt = 1;; attempt++) {
    let found: KeyResult[] | undefined;
    if (attempt <= unlockedMax || !mayLock) {
      found = await new Reader(transactor, scope).trySnapshot(queries);
    } else {
      try {
        found = await tryLockedSnapshot(transactor, scope, queries);
      } catch (error) {
        if (!forbidsLocks(error)) throw notCommitted(error);
        mayLock = false;
      }
    }
    if (found !== undefined) return found;
    // Readers without locks disturb no one, and only their next attempt can succeed: their pauses stay short.
    if (attempt > unlockedMax) await transactor.rest(mayLock ? attempt : 2, scope.deadline);
  }
}

/** The commit changes nothing, but it succeeds only if no lock has timed out. */
async function tryLockedSnapshot(
  transactor: Transactor,
  scope: Scope,
  queries: readonly KeyQuery[],
): Promise<KeyResult[] | undefined> {
  const parts = queries.map(emptyPart);
  let found: KeyResult[] | undefined;
  const make = async (locks: HeldLocks) => {
    found = await new Reader(transactor, scope, locks).trySnapshot(queries);
    return found && parts;
  };
  const home = await transactor.homeBeside(queries[0]!, scope.deadline);
  const { state } = await transactor.commitHeld(
    home,
    parts,
    make,
    scope,
    OPTIMISTIC_ATTEMPTS_MAX + 1,
  );
  return state === "done" ? found : undefined;
}
