// Locked hash keys and open transactions of a partition, as its primary sees them. They stand in rows of the replica's own, which
// mutations write, and are read anew when a replica begins to lead. Invariant: a lock hides its rows from linearizable reads from
// the mutation that made it until the one that settled it is applied. docs/internals/transactions.md.

import { compareBytes, latin } from "../../src/base/bytes.ts";
import { encodeKey, hashKeyOf, nextHashKey } from "../../src/schema/key_format.ts";
import type {
  TransactionName,
  TransactionParty,
  TransactionVoter,
} from "../../src/schema/messages/transaction_records.ts";
import type { RowSource } from "./apply.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import {
  changesOfLock,
  type KeyChanges,
  lockedKey,
  readTransactions,
  type Slot,
  TransactionSlots,
} from "./transaction_rows.ts";

/** Locked hash keys are held in memory. */
const LOCKED_KEYS_MAX = 200_000;

/** Hash keys as text, by `latin`, and as bytes. */
export type KeySet = ReadonlyMap<string, Uint8Array>;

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

/** The hash keys of one partition that a transaction has locked in one step. */
export interface Lock extends Blocker {
  /** The first of them, which names the lock. */
  readonly hashKey: Uint8Array;
  /** How much longer than usual the client may take before the lock is resolved without it. */
  readonly extraMs: number;
  readonly name: TransactionName;
  /** Who prepared it. */
  readonly user: string;
  /** Of the home's own lock: the transaction is committed if all of these have theirs. Otherwise empty. */
  readonly voters: TransactionVoter[];
  /** Timestamp of its mutation, microseconds; 0 = it is of an earlier reign. */
  readonly sinceUs: number;
  readonly slot: Slot;
}

/** What a step or a stored entry says about a lock. */
type LockDetails = Omit<Lock, "endedUs" | "slot">;

/** A committed transaction whose parties have not all settled. */
export interface OpenRecord {
  readonly name: TransactionName;
  readonly parties: readonly TransactionParty[];
  /** As of a lock: before its mutation is applied nothing may follow from the record. */
  readonly sinceUs: number;
  /** All parties have settled: it goes with the next step that is written. */
  isOver: boolean;
  /** It is kept only for parties in a dropped table, which may be recalled. Nothing waits for it. */
  isParked: boolean;
  readonly slot: Slot;
}

/** Raw keys between two bounds, both inclusive. An empty upper bound means that there is none. */
export interface KeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** See the file comment. One per replica. */
export class Locks {
  /** Nothing is locked. False until the rows have been read in this reign. */
  isIdle = false;
  /** There was a transaction in this reign. */
  wasUsed = false;
  /** The table is about to be dropped, so no transaction over several partitions may start here. */
  isDraining = false;
  readonly #source: RowSource;
  readonly #usesSlots: () => boolean;
  #isKnown = false;
  #slots = new TransactionSlots(0);
  readonly #held = new Set<Lock>();
  readonly #byKey = new Map<string, Lock>();
  readonly #claimsByKey = new Map<string, Claim[]>();
  /** Locks that were settled by mutations that may not be applied yet, oldest first. */
  readonly #ending = new Set<Lock>();
  /** The newest of those on each hash key. */
  readonly #endingByKey = new Map<string, Lock>();
  /** The end of the oldest of those; Infinity = there is none. */
  #firstEndUs = Infinity;
  readonly #records = new Map<string, OpenRecord>();
  /** The records that are neither over nor parked. */
  readonly #unfinished = new Set<OpenRecord>();
  /** The records that the next step removes. */
  #over: OpenRecord[] = [];
  /** Ranges in which a scan waits for the last lock to be settled. */
  readonly #reserved = new Set<KeyRange>();
  #staged: (() => void) | undefined;
  /** A write of the current mutation has changed a lock or a record. */
  #isChanged = false;

  /** @param usesSlots Whether every server can read the layout of `Version.TRANSACTION_ROWS`. */
  constructor(source: RowSource, usesSlots: () => boolean) {
    this.#source = source;
    this.#usesSlots = usesSlots;
  }

  /** A reign begins: what is remembered may be another's. */
  forget(): void {
    this.#isKnown = this.isIdle = this.wasUsed = false;
    this.isDraining = false;
  }

  /** What is open; the rows of earlier reigns are applied before this one asks. @throws {Error} If a row cannot be read */
  load(): void {
    if (this.#isKnown) return;
    this.#held.clear();
    this.#byKey.clear();
    this.#records.clear();
    this.#unfinished.clear();
    this.trim(Infinity);
    this.#over = [];
    this.#staged = undefined;
    const { keys, locks, records } = readTransactions(this.#source);
    this.#slots = new TransactionSlots(keys.length - 1);
    for (const { hasOthers, ...lock } of locks) {
      const keys = keySetOf(hasOthers ? this.#storedKeys(lock.hashKey) : [lock]);
      this.#add({ ...lock, keys, since: undefined, sinceUs: 0 });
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

  #add({ hashKey, keys, name, user, voters, since, extraMs, sinceUs }: LockDetails): void {
    const entry = { hashKey, name, user, voters, hasOthers: keys.size > 1, extraMs };
    const slot = this.#slots.add({ locks: [entry], records: [] }, sinceUs);
    const endedUs = Infinity;
    const lock = { hashKey, keys, name, user, voters, since, extraMs, sinceUs, endedUs, slot };
    this.#held.add(lock);
    for (const key of keys.keys()) this.#byKey.set(key, lock);
  }

  #remove(lock: Lock, atUs: number): void {
    if (!this.#held.delete(lock)) return;
    for (const key of lock.keys.keys()) this.#byKey.delete(key);
    lock.endedUs = atUs;
    this.#slots.remove(lock.slot);
  }

  #addRecord(name: TransactionName, parties: TransactionParty[], sinceUs: number): void {
    const id = textOf(name);
    this.#removeRecord(id);
    const slot = this.#slots.add({ locks: [], records: [{ name, parties }] }, sinceUs);
    const record = { name, parties, sinceUs, isOver: false, isParked: false, slot };
    this.#records.set(id, record);
    this.#unfinished.add(record);
  }

  #removeRecord(id: string): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    this.#records.delete(id);
    this.#unfinished.delete(record);
    this.#slots.remove(record.slot);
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
    return this.#held.values();
  }

  get records(): IterableIterator<OpenRecord> {
    return this.#records.values();
  }

  /** Whether no transaction is open here. */
  get isSettled(): boolean {
    if (!this.tryLoad()) return true;
    return this.#held.size === 0 && this.#records.values().every(({ isParked }) => isParked);
  }

  /** Whether a lock has several hash keys. A split waits for such locks, because it would divide them. */
  get hasWideLock(): boolean {
    return this.tryLoad() && this.#byKey.size > this.#held.size;
  }

  get isFull(): boolean {
    return this.#slots.isFull(this.#usesSlots()) || this.#byKey.size >= LOCKED_KEYS_MAX;
  }

  /** Whether a rollback has begun, and the rows still have a layout that the earlier build cannot read. Any write converts them. */
  get needsConversion(): boolean {
    return this.#slots.hasSlots && !this.#usesSlots();
  }

  of(hashKey: Uint8Array): Lock | undefined {
    return this.#held.size === 0 ? undefined : this.#byKey.get(latin(hashKey));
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
    return [...this.#held.values(), ...this.#ending].filter(({ keys, sinceUs }) =>
      sinceUs <= appliedUs && overlapsAny(keys, { from, to })
    );
  }

  /** Registers a claim. @returns A function that withdraws it. */
  claim(claim: Claim): () => void {
    const byKey = this.#claimsByKey;
    for (const key of claim.keys.keys()) byKey.set(key, [...byKey.get(key) ?? [], claim]);
    return () => {
      if (claim.endedUs === 0) return;
      claim.endedUs = 0;
      for (const key of claim.keys.keys()) {
        const others = byKey.get(key)!.filter((one) => one !== claim);
        if (others.length > 0) byKey.set(key, others);
        else byKey.delete(key);
      }
    };
  }

  /** The claims of older transactions on some of these hash keys. */
  claimsBefore(keys: KeySet, mark: number, since = Infinity): Claim[] {
    if (this.#claimsByKey.size === 0) return [];
    const claims = new Set(keys.keys().flatMap((key) => this.#claimsByKey.get(key) ?? []));
    return [...claims].filter((one) =>
      (one.since < since || (one.since === since && one.mark < mark)) && one.mark !== mark
    );
  }

  /** The locks of other transactions on some of these hash keys, including those whose removal is not applied yet. */
  locksOn(keys: KeySet, mark: number, appliedUs: number): Lock[] {
    this.trim(appliedUs);
    const found = new Set<Lock | undefined>();
    for (const key of keys.keys()) found.add(this.#byKey.get(key)).add(this.#endingByKey.get(key));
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
    if (!this.#reserved.values().some((range) => overlapsAny(keys, range))) return false;
    return !this.#held.values().some((lock) => lock.name.mark === name.mark);
  }

  /** Whether the row of a raw key is hidden. */
  hides(key: Uint8Array, appliedUs: number): boolean {
    if (!this.tryLoad()) return false;
    this.trim(appliedUs);
    if (this.isIdle) return false;
    const hashKey = hashKeyOf(key);
    if (hashKey === undefined) return false;
    const id = latin(hashKey);
    const lock = this.#byKey.get(id);
    return (lock !== undefined && lock.sinceUs <= appliedUs) || this.#endingByKey.has(id);
  }

  /** Forgets locks whose rows can be read. */
  trim(appliedUs: number): void {
    if (this.#firstEndUs > appliedUs) return;
    this.#firstEndUs = Infinity;
    for (const lock of this.#ending) {
      if (lock.endedUs > appliedUs) {
        this.#firstEndUs = lock.endedUs;
        break;
      }
      this.#ending.delete(lock);
      for (const key of lock.keys.keys()) {
        if (this.#endingByKey.get(key) === lock) this.#endingByKey.delete(key);
      }
    }
    this.#rest();
  }

  #rest(): void {
    this.isIdle = this.#isKnown && this.#held.size === 0 && this.#ending.size === 0;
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
    this.#stage(() => {
      this.#remove(lock, atUs);
      this.#ending.add(lock);
      for (const key of lock.keys.keys()) this.#endingByKey.set(key, lock);
      this.#firstEndUs = Math.min(this.#firstEndUs, atUs);
    });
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
    record.isOver = true;
    this.#unfinished.delete(record);
    return this.#held.size === 0 && this.#unfinished.size === 0;
  }

  /** Notes whether a record waits only for participants in a dropped table. A record that no longer does is over. */
  park(record: OpenRecord, isParked: boolean): void {
    record.isParked = isParked;
    this.#unfinished.delete(record);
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
    for (const { name } of this.#over.splice(0)) this.#removeRecord(textOf(name));
    this.wasUsed = this.#isChanged = true;
    this.#rest();
  }

  /** Appends the entries that the writes of a mutation have changed. */
  complete(batch: WriteBatch, timestampUs: number): void {
    if (!this.#isKnown || !(this.#isChanged || this.needsConversion)) return;
    this.#isChanged = false;
    this.#slots.write(batch, timestampUs, this.#usesSlots());
  }
}

const NOTHING = new Uint8Array(0);

/** Copies the hash keys, because a view would keep a whole request in memory. */
export function keySetOf(parts: readonly { readonly hashKey: Uint8Array }[]): KeySet {
  const keys = new Map<string, Uint8Array>();
  for (const { hashKey } of parts) keys.set(latin(hashKey), new Uint8Array(hashKey));
  return keys;
}

function overlapsAny(keys: KeySet, { from, to }: KeyRange): boolean {
  return keys.values().some((hashKey) =>
    compareBytes(nextHashKey(hashKey), from) > 0 &&
    (to.length === 0 || compareBytes(encodeKey(hashKey, NOTHING), to) <= 0)
  );
}

function textOf({ table, hashKey, session, sequence }: TransactionName): string {
  return `${table} ${session} ${sequence} ${latin(hashKey)}`;
}

/** A copy: what came with a request is a view into a frame. */
export function copyOfName(name: TransactionName): TransactionName {
  const { table, hashKey, session, sequence, mark } = name;
  return { table, hashKey: new Uint8Array(hashKey), session, sequence, mark };
}
