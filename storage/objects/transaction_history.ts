// Reconstructs transactions from archived mutations: when each hash key was locked and settled, and when the coordinator
// committed. Mutations hold only physical operations, so all of it is derived from the rows of storage/rows/transaction_rows.ts.
// docs/internals/transactions.md, "Point-in-time restores".

import { equalBytes, latin } from "../../src/base/bytes.ts";
import { type PartitionId, type TableId, tableOf } from "../../src/base/ids.ts";
import { hashKeyOf } from "../../src/schema/key_format.ts";
import type {
  OpenEntries,
  TransactionName,
  TransactionParty,
} from "../../src/schema/messages/transaction_records.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { isRowDeleted } from "../../src/schema/result_rows.ts";
import { readBody, type SessionRecord } from "../../src/schema/mutation_body.ts";
import {
  APPLIED_KEY,
  changesOfLock,
  entriesIn,
  hashKeyOfLockRow,
  isLockRow,
} from "../rows/transaction_rows.ts";

/** One lock of a transaction, named by its first hash key. All times are mutation timestamps in microseconds. */
export interface Participant {
  readonly partition: PartitionId;
  /** See {@link partyId}. */
  readonly party: string;
  /** When it was locked; 0 = before the history begins. */
  lockedUs: number;
  /** When its changes were last written to its lock, which may happen twice. */
  preparedUs: number;
  /** When its lock was removed; Infinity = not within the history. */
  endedUs: number;
  /** Whether its lock holds any changes; `undefined` = not known. */
  hasChanges: boolean | undefined;
  /** The end of its lock changed rows. */
  isApplied: boolean;
}

/** What the history knows of one transaction. */
export interface ArchivedTransaction {
  /** See {@link transactionId}. */
  readonly id: string;
  /** The table of its coordinator. */
  readonly homeTable: TableId;
  readonly participants: Participant[];
  /** The other hash keys as the coordinator lists them; `undefined` = the coordinator was not seen. */
  parties: readonly TransactionParty[] | undefined;
  /** When the coordinator first listed them; 0 = before the history begins. */
  listedUs: number;
  /** It commits in one round, so its locks together are the commit. */
  isStaged: boolean;
  /** The coordinator has written its commit record. */
  hasRecord: boolean;
}

/** Identifies a transaction within a cluster. */
export function transactionId({ table, session, sequence, mark }: TransactionName): string {
  return `${table}.${session}.${sequence}.${mark}`;
}

/** Identifies a hash key within a cluster. */
export function partyId({ table, hashKey }: TransactionParty): string {
  return `${table} ${latin(hashKey)}`;
}

/** Whether a mutation is a step of a transaction over several partitions. */
export function hasTransactionStep({ body }: Mutation): boolean {
  let found = false;
  const visit = (key: Uint8Array) => void (found ||= isLockRow(key));
  readBody(body, { put: visit, remove: visit });
  return found;
}

/** What one mutation did. Hash keys are named by {@link partyId}. */
interface Steps {
  /** The entries that it has written. All of them are open after it. */
  readonly open: OpenEntries[];
  /** Whether each written lock holds changes. */
  readonly prepared: Map<string, boolean>;
  /** Whether each removed lock changed rows. */
  readonly ended: Map<string, boolean>;
  /** The exactly-once writes, as "session sequence". */
  readonly writes: Set<string>;
}

function stepsOf(table: TableId, body: Uint8Array): Steps {
  const steps: Steps = {
    open: [],
    prepared: new Map(),
    ended: new Map(),
    writes: new Set(),
  };
  const written = new Set<string>();
  let isMarked = false;
  const visit = (key: Uint8Array, value?: Uint8Array) => {
    const entries = value && entriesIn(key, value);
    if (entries !== undefined) return void steps.open.push(entries);
    if (equalBytes(key, APPLIED_KEY)) return void (isMarked = true);
    const locked = hashKeyOfLockRow(key);
    const hashKey = locked ?? hashKeyOf(key);
    if (hashKey === undefined) return;
    const party = partyId({ table, hashKey });
    if (locked === undefined) written.add(party);
    else if (value !== undefined) {
      steps.prepared.set(party, changesOfLock(locked, value).some(({ rows }) => rows.length > 0));
    } else if (!steps.ended.has(party)) {
      // Nothing else writes a locked hash key, so rows in front of the removal are those of the lock.
      steps.ended.set(party, isMarked || written.has(party));
    }
    isMarked = false;
  };
  const session = (one: SessionRecord) => {
    if (!isRowDeleted(one)) steps.writes.add(`${one.session} ${one.sequence}`);
  };
  readBody(body, { session, put: visit, remove: visit });
  return steps;
}

/** The transactions of a stretch of the archive. */
export class TransactionHistory {
  readonly transactions = new Map<string, ArchivedTransaction>();
  /** Locks that ended before any mutation of the history named their transaction, by {@link partyId}. */
  readonly unnamed = new Map<string, Participant>();
  /** The tables that the transactions refer to. */
  readonly tables = new Set<TableId>();
  readonly #held = new Map<PartitionId, Map<string, Participant>>();

  /** Adds a mutation. Those of one partition must come in order. */
  add(partition: PartitionId, mutation: Mutation): void {
    if (!hasTransactionStep(mutation)) return;
    const { timestampUs, body } = mutation;
    const table = tableOf(partition);
    const { open, prepared, ended, writes } = stepsOf(table, body);
    const held = this.#held.get(partition) ?? new Map<string, Participant>();
    const isFirst = !this.#held.has(partition);
    this.#held.set(partition, held);
    const begin = (party: string): Participant => {
      const times = { lockedUs: 0, preparedUs: 0, endedUs: Infinity };
      return { partition, party, ...times, hasChanges: undefined, isApplied: false };
    };
    const unnamed = new Set<string>();
    for (const [party, isApplied] of ended) {
      const lock = held.get(party) ?? begin(party);
      Object.assign(lock, { endedUs: timestampUs, isApplied });
      if (held.delete(party)) continue;
      // A slot is repeated only every few seconds, so a later mutation may also end a lock from before the history.
      if (isFirst || !(this.unnamed.has(party) || prepared.has(party))) {
        this.unnamed.set(party, lock);
        unnamed.add(party);
      }
    }
    for (const { hashKey, name, voters } of open.flatMap(({ locks }) => locks)) {
      const party = partyId({ table, hashKey });
      let lock = held.get(party);
      if (lock === undefined) {
        held.set(party, lock = begin(party));
        if (prepared.has(party)) lock.lockedUs = timestampUs;
        const transaction = this.#find(name);
        transaction.participants.push(lock);
        if (voters.length > 0) {
          transaction.isStaged = true;
          this.#list(transaction, voters, prepared.has(party) ? timestampUs : 0);
        }
      }
      if (!prepared.has(party)) continue;
      Object.assign(lock, { preparedUs: timestampUs, hasChanges: prepared.get(party) });
    }
    for (const { name, parties } of open.flatMap(({ records }) => records)) {
      const transaction = this.#find(name);
      if (transaction.hasRecord) continue;
      transaction.hasRecord = true;
      const home = partyId(name);
      const isCommit = !transaction.isStaged && writes.has(`${name.session} ${name.sequence}`);
      this.#list(transaction, parties, isCommit ? timestampUs : 0);
      if (isCommit) {
        // A commit in two rounds prepares and applies the coordinator's own changes in one mutation.
        const done = { lockedUs: timestampUs, preparedUs: timestampUs, endedUs: timestampUs };
        transaction.participants.push({ ...begin(home), ...done, isApplied: true });
      } else if (unnamed.has(home)) transaction.participants.push(this.unnamed.get(home)!);
    }
  }

  #find(name: TransactionName): ArchivedTransaction {
    const id = transactionId(name);
    let found = this.transactions.get(id);
    if (found === undefined) {
      const unlisted = { parties: undefined, listedUs: 0, isStaged: false, hasRecord: false };
      this.transactions.set(
        id,
        found = { id, homeTable: name.table, participants: [], ...unlisted },
      );
      this.tables.add(name.table);
    }
    return found;
  }

  #list(transaction: ArchivedTransaction, parties: readonly TransactionParty[], us: number): void {
    if (transaction.parties !== undefined) return;
    // Copies, because a view would keep a whole section of the archive in memory.
    transaction.parties = parties.map(({ table, hashKey }) => ({
      table,
      hashKey: hashKey.slice(),
    }));
    transaction.listedUs = us;
    for (const { table } of parties) this.tables.add(table);
  }
}
