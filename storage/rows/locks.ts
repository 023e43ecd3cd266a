// Locked hash keys and open transactions of a partition, as its primary sees them. They stand in rows of the replica's own, which
// mutations write, and are read anew when a replica begins to lead. Invariant: a lock hides its rows from linearizable reads from
// the mutation that made it until the one that settled it is applied. docs/internals/transactions.md.

import { latin } from "../../src/base/bytes.ts";
import { hashKeyOf } from "../../src/schema/key_format.ts";
import type {
  TransactionName,
  TransactionParty,
} from "../../src/schema/messages/transaction_records.ts";
import type { RowSource } from "./apply.ts";
import type { Scheduled } from "../../src/txn/resolver.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import {
  changesOfLock,
  type KeyChanges,
  lockedKey,
  readTransactions,
  type Slotted,
  type StoredLock,
  type StoredRecord,
  TransactionSlots,
} from "./transaction_rows.ts";

/** Locked hash keys are held in memory. */
const LOCKED_KEYS_MAX = 200_000;
/** The bytes of changes that the locks of a partition keep in memory. Further locks read theirs from their rows. */
const CACHED_BYTES_MAX = 512 * 1024;

/** Hash keys as text, by `latin`. */
export type KeySet = ReadonlySet<string>;

/** A lock or a claim, which another transaction may have to wait for. */
export interface Blocker {
  readonly keys: KeySet;
  /** When its transaction began, in Unix ms; `undefined` if that never waits for locks. */
  readonly since: number | undefined;
  /** From the mutation with this timestamp on it blocks nothing; Infinity = that is not known yet. */
  endedUs: number;
}

/** The hash keys for which a transaction is waiting. Younger transactions cannot lock them. */
export interface Claim extends Blocker {
  readonly mark: number;
  readonly since: number;
}

/** The hash keys of one partition that a transaction has locked in one step. The first of them names the lock. */
export interface Lock extends Blocker, StoredLock, Slotted, Scheduled {
  /** The value of its row of changes, unless that is not kept in memory. */
  changes: Uint8Array | undefined;
  /** It has taken a hash key from a lock whose end was not applied yet, and hides its rows for that one too. */
  isSuccessor: boolean;
}

/** What a step or a stored entry says about a lock. */
type LockDetails =
  & Omit<StoredLock, "hasOthers">
  & Pick<Lock, "keys" | "since" | "sinceUs" | "changes">;

/** A committed transaction whose parties have not all settled. Nothing may follow from it before its mutation is applied. */
export interface OpenRecord extends StoredRecord, Slotted, Scheduled {
  /** All parties have settled: it goes with the next step that is written. */
  isOver: boolean;
  /** It is kept only for parties in a dropped table, which may be recalled. Nothing waits for it. */
  isParked: boolean;
}

/** Raw keys between two bounds, both inclusive. An empty upper bound means that there is none. */
export interface KeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** Of the held locks, and of the records that are neither over nor parked. */
const NO_COUNTS = { locks: 0, keys: 0, cachedBytes: 0, unfinished: 0 };

/** See the file comment. One per replica. */
export class Locks implements Scheduled {
  /** Of the task that discards foreign entries. */
  dueAt: number | undefined = undefined;
  /** Nothing is locked. False until the rows have been read in this reign. */
  isIdle = false;
  /** There was a transaction in this reign. */
  wasUsed = false;
  /** The table is about to be dropped, so no transaction over several partitions may start here. */
  isDraining = false;
  readonly #source: RowSource;
  #isKnown = false;
  #slots = new TransactionSlots<Lock | OpenRecord>(0);
  /** The newest lock on each hash key, which may be one of `#ending`. */
  readonly #byKey = new Map<string, Lock>();
  readonly #claimsByKey = new Map<string, Claim[]>();
  /** Locks that were settled by mutations that may not be applied yet, oldest first. */
  #ending: Lock[] = [];
  readonly #records = new Map<string, OpenRecord>();
  #counts = { ...NO_COUNTS };
  /** The records that the next step removes. */
  #over: OpenRecord[] = [];
  /** Ranges in which a scan waits for the last lock to be settled. */
  readonly #reserved = new Set<KeyRange>();
  #staged: (() => void) | undefined;
  /** A write of the current mutation has changed a lock or a record. */
  #isChanged = false;

  constructor(source: RowSource) {
    this.#source = source;
  }

  /** A reign begins: what is remembered may be another's. */
  forget(): void {
    this.#isKnown = this.isIdle = this.wasUsed = false;
    this.isDraining = false;
  }

  /** What is open; the rows of earlier reigns are applied before this one asks. @throws {Error} If a row cannot be read */
  load(): void {
    if (this.#isKnown) return;
    this.#byKey.clear();
    this.#records.clear();
    this.#counts = { ...NO_COUNTS };
    this.#ending = [];
    this.#over = [];
    this.#staged = undefined;
    const { keys, locks, records } = readTransactions(this.#source);
    this.#slots = new TransactionSlots(keys.length - 1);
    for (const { hasOthers, ...lock } of locks) {
      const keys = keySetOf(hasOthers ? this.#storedKeys(lock.hashKey) : [lock]);
      this.#add({ ...lock, keys, since: undefined, sinceUs: 0, changes: undefined });
    }
    for (const { name, parties } of records) this.#addRecord(name, parties, 0);
    this.wasUsed = locks.length + records.length > 0;
    this.#isKnown = true;
    this.#rest();
  }

  #storedKeys(hashKey: Uint8Array): KeyChanges[] {
    const stored = this.#source.get(lockedKey(hashKey));
    if (stored === undefined) throw new Error("The row of a lock is missing");
    return changesOfLock(hashKey, stored);
  }

  #add({ hashKey, keys, name, user, voters, since, extraMs, sinceUs, changes }: LockDetails): void {
    const counts = this.#counts;
    const isCached = counts.cachedBytes + (changes?.length ?? 0) <= CACHED_BYTES_MAX;
    const lock: Lock = {
      hashKey,
      keys,
      hasOthers: keys.size > 1,
      name,
      user,
      voters,
      since,
      extraMs,
      sinceUs,
      endedUs: Infinity,
      changes: isCached ? changes : undefined,
      isSuccessor: false,
      slot: 0,
      bytes: 0,
      dueAt: undefined,
    };
    this.#slots.add(lock);
    for (const key of keys) {
      const before = this.#byKey.get(key);
      if (before !== undefined) lock.isSuccessor ||= before.endedUs > 0 || before.isSuccessor;
      this.#byKey.set(key, lock);
    }
    counts.locks++;
    counts.keys += keys.size;
    counts.cachedBytes += lock.changes?.length ?? 0;
  }

  /** @param atUs 0 if another lock replaces it. */
  #remove(lock: Lock, atUs: number): void {
    // A split may discard a lock by two of its hash keys.
    if (!this.#slots.has(lock)) return;
    this.#slots.remove(lock);
    this.#counts.locks--;
    this.#counts.keys -= lock.keys.size;
    this.#counts.cachedBytes -= lock.changes?.length ?? 0;
    lock.changes = undefined;
    lock.endedUs = atUs;
    if (atUs > 0) this.#ending.push(lock);
  }

  #addRecord(name: TransactionName, parties: TransactionParty[], sinceUs: number): void {
    const id = textOf(name);
    this.#removeRecord(id);
    const record: OpenRecord = {
      name,
      parties,
      sinceUs,
      isOver: false,
      isParked: false,
      slot: 0,
      bytes: 0,
      dueAt: undefined,
    };
    this.#slots.add(record);
    this.#records.set(id, record);
    this.#counts.unfinished++;
  }

  #removeRecord(id: string): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    this.#noteFinished(record);
    this.#records.delete(id);
    this.#slots.remove(record);
  }

  /** Precedes every change that removes a record, or makes it over or parked. */
  #noteFinished(record: OpenRecord): void {
    if (this.#slots.has(record) && !record.isOver && !record.isParked) this.#counts.unfinished--;
  }

  /**
   * The same for others than writes: a damaged copy goes on to answer what it can, as if nothing were locked.
   *
   * @returns Whether it is known what is open.
   */
  tryLoad(): boolean {
    try {
      this.load();
      return true;
    } catch {
      return false;
    }
  }

  /** Nothing is locked, and no transaction of this home is open. */
  get isQuiet(): boolean {
    return this.isIdle && this.#records.size === 0;
  }

  get held(): IterableIterator<Lock> {
    return this.#slots.all.filter((entry) => "keys" in entry).values();
  }

  get records(): IterableIterator<OpenRecord> {
    return this.#records.values();
  }

  /** Whether no transaction is open here. */
  get isSettled(): boolean {
    if (!this.tryLoad()) return true;
    return this.#counts.locks === 0 && this.#records.values().every(({ isParked }) => isParked);
  }

  /** Whether a lock has several hash keys. A split waits for such locks, because it would divide them. */
  get hasWideLock(): boolean {
    return this.tryLoad() && this.#counts.keys > this.#counts.locks;
  }

  get isFull(): boolean {
    return this.#slots.isFull || this.#counts.keys >= LOCKED_KEYS_MAX;
  }

  of(hashKey: Uint8Array): Lock | undefined {
    const lock = this.#counts.locks === 0 ? undefined : this.#byKey.get(latin(hashKey));
    return lock?.endedUs === Infinity ? lock : undefined;
  }

  recordOf(name: TransactionName): OpenRecord | undefined {
    return this.#records.get(textOf(name));
  }

  /** Whether the rows of a raw key's hash key are locked for writes. */
  isLocked(key: Uint8Array): boolean {
    const hashKey = hashKeyOf(key);
    return hashKey !== undefined && this.of(hashKey) !== undefined;
  }

  /**
   * Locks that hide rows between two raw keys from linearizable reads.
   *
   * @param appliedUs Timestamp of the last applied mutation.
   */
  hiding(from: Uint8Array, to: Uint8Array, appliedUs: number): Lock[] {
    if (!this.tryLoad()) return [];
    this.trim(appliedUs);
    const overlaps = overlapTest({ from, to });
    return [...this.held, ...this.#ending].filter(({ keys, sinceUs }) =>
      sinceUs <= appliedUs && overlaps(keys)
    );
  }

  /** Registers a claim. @returns A function that withdraws it. */
  claim(claim: Claim): () => void {
    const byKey = this.#claimsByKey;
    for (const key of claim.keys) byKey.set(key, [...byKey.get(key) ?? [], claim]);
    return () => {
      if (claim.endedUs === 0) return;
      claim.endedUs = 0;
      for (const key of claim.keys) {
        const others = byKey.get(key)!.filter((one) => one !== claim);
        if (others.length > 0) byKey.set(key, others);
        else byKey.delete(key);
      }
    };
  }

  /** The claims of older transactions on some of these hash keys. */
  claimsBefore(keys: KeySet, mark: number, since = Infinity): Claim[] {
    if (this.#claimsByKey.size === 0) return [];
    const claims = new Set(keys.values().flatMap((key) => this.#claimsByKey.get(key) ?? []));
    return [...claims].filter((one) =>
      (one.since < since || (one.since === since && one.mark < mark)) && one.mark !== mark
    );
  }

  /** The locks of other transactions on some of these hash keys, including those whose removal is not applied yet. */
  locksOn(keys: KeySet, mark: number, appliedUs: number): Lock[] {
    this.trim(appliedUs);
    const found = new Set(keys.values().map((key) => this.#byKey.get(key)));
    return [...found].filter((one) => one !== undefined).filter(({ name }) => name.mark !== mark);
  }

  /** Keeps new transactions from locking keys in a range. @returns A function that ends the reservation. */
  reserve(range: KeyRange): () => void {
    const own = { ...range };
    this.#reserved.add(own);
    return () => void this.#reserved.delete(own);
  }

  /** Whether a reservation refuses a new lock. A transaction that already has a lock here may finish. */
  isReserved(keys: KeySet, name: TransactionName): boolean {
    if (this.isDraining) return true;
    if (this.#reserved.size === 0) return false;
    if (!this.#reserved.values().some((range) => overlapTest(range)(keys))) return false;
    return ![...this.held].some((lock) => lock.name.mark === name.mark);
  }

  /** Whether the row of a raw key is hidden. */
  hides(key: Uint8Array, appliedUs: number): boolean {
    if (!this.tryLoad()) return false;
    this.trim(appliedUs);
    if (this.isIdle) return false;
    const hashKey = hashKeyOf(key);
    if (hashKey === undefined) return false;
    const lock = this.#byKey.get(latin(hashKey));
    if (lock === undefined) return false;
    return lock.sinceUs <= appliedUs || lock.isSuccessor || lock.endedUs < Infinity;
  }

  /** Forgets locks whose rows can be read. */
  trim(appliedUs: number): void {
    const ending = this.#ending;
    let count = 0;
    while (count < ending.length && ending[count]!.endedUs <= appliedUs) count++;
    if (count === 0) return;
    for (const lock of ending.splice(0, count)) {
      for (const key of lock.keys) if (this.#byKey.get(key) === lock) this.#byKey.delete(key);
    }
    this.#rest();
  }

  #rest(): void {
    this.isIdle = this.#isKnown && this.#byKey.size === 0;
  }

  // ---- changes, which count when nothing of their write can fail any more --------------------------------------------

  /** @param replaced The transaction's earlier lock of the same name, whose hash keys the new one includes. */
  lock(lock: LockDetails, replaced: Lock | undefined): void {
    this.#stage(() => {
      if (replaced !== undefined) this.#remove(replaced, 0);
      this.#add(lock);
    });
  }

  /** @param atUs Timestamp of the mutation. */
  unlock(lock: Lock, atUs: number): void {
    this.#stage(() => this.#remove(lock, atUs));
  }

  /** @param sinceUs Timestamp of the mutation. */
  open(name: TransactionName, parties: readonly TransactionParty[], sinceUs: number): void {
    const own = parties.map(({ table, hashKey }) => ({ table, hashKey: new Uint8Array(hashKey) }));
    this.#stage(() => this.#addRecord(copyOfName(name), own, sinceUs));
  }

  /**
   * All parties of a transaction have settled. Its record goes with the next step: as long as anything else is open, one comes.
   *
   * @returns Whether nothing else is open, so that the record needs a step of its own
   */
  over(name: TransactionName): boolean {
    const record = this.recordOf(name);
    if (record === undefined) return false;
    if (!record.isOver) this.#over.push(record);
    this.#noteFinished(record);
    record.isOver = true;
    record.isParked = false;
    return this.#counts.locks === 0 && this.#counts.unfinished === 0;
  }

  /** Notes that a record waits only for participants in a dropped table. */
  park(record: OpenRecord): void {
    this.#noteFinished(record);
    record.isParked = true;
  }

  close(name: TransactionName): void {
    this.#stage(() => this.#removeRecord(textOf(name)));
  }

  #stage(change: () => void): void {
    const before = this.#staged;
    this.#staged = before === undefined ? change : () => {
      before();
      change();
    };
  }

  /** A write begins. */
  begin(): void {
    this.#staged = undefined;
  }

  /** The write has succeeded, so its changes take effect. */
  keep(): void {
    if (this.#staged === undefined) return;
    this.#staged();
    this.#staged = undefined;
    while (this.#over.length > 0) this.#removeRecord(textOf(this.#over.pop()!.name));
    this.wasUsed = this.#isChanged = true;
    this.#rest();
  }

  /** Appends the entries that the writes of a mutation have changed. */
  complete(batch: WriteBatch, timestampUs: number): void {
    if (!this.#isKnown || !this.#isChanged) return;
    this.#isChanged = false;
    this.#slots.write(batch, timestampUs);
  }
}

export function keySetOf(parts: readonly { readonly hashKey: Uint8Array }[]): KeySet {
  const keys = new Set<string>();
  for (const { hashKey } of parts) keys.add(latin(hashKey));
  return keys;
}

/** Returns a test of whether some rows of a set of hash keys lie in a range. Text by `latin` sorts like its bytes. */
function overlapTest(range: KeyRange): (keys: KeySet) => boolean {
  const [from, to] = [latin(range.from), latin(range.to)];
  return (keys) =>
    keys.values().some((key) => {
      const first = String.fromCharCode(key.length >> 8, key.length & 0xff) + key;
      return (first >= from || from.startsWith(first)) && (to === "" || first <= to);
    });
}

function textOf({ table, hashKey, session, sequence }: TransactionName): string {
  return `${table} ${session} ${sequence} ${latin(hashKey)}`;
}

/** A copy: what came with a request is a view into a frame. */
export function copyOfName(name: TransactionName): TransactionName {
  const { table, hashKey, session, sequence, mark } = name;
  return { table, hashKey: new Uint8Array(hashKey), session, sequence, mark };
}
