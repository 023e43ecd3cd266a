// Locked hash keys and open transactions of a partition, as its primary sees them. They stand in rows of the replica's own, which
// mutations write, and are read anew when a replica begins to lead. Invariant: a lock hides its rows from linearizable reads from
// the mutation that made it until the one that settled it is applied. docs/internals/transactions.md.

import { compareBytes, concatBytes, equalBytes, latin, toHex } from "../../src/base/bytes.ts";
import { decode, encode, joinLists } from "../../src/schema/codec/codec.ts";
import { encodeKey, hashKeyOf, nextHashKey } from "../../src/schema/key_format.ts";
import {
  type LockedRow,
  lockedRows,
  openLock,
  openRecord,
  openTransactions,
  type TransactionName,
  type TransactionParty,
  type TransactionVoter,
} from "../../src/schema/messages/transaction_records.ts";
import { metaKey, type RowSource } from "./apply.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** Row of what is open: `openTransactions`. */
export const OPEN_KEY: Uint8Array = metaKey("locks");
/** In front of a hash key: the row of what its rows become. */
const LOCKED = metaKey("lock ");

/** Every step writes the row of what is open: more would make steps slow. */
const OPEN_MAX = 1000;
const OPEN_BYTES_MAX = 256 * 1024;
/** Locked hash keys are held in memory. */
const LOCKED_KEYS_MAX = 200_000;

/**
 * No row has this key. A mutation removes it just before a lock on several hash keys whose changes it has applied, so that a
 * reader of the log can tell a commit from an abort without knowing those hash keys.
 */
export const APPLIED_KEY: Uint8Array = LOCKED;

/** What the rows of one hash key become. */
export interface KeyChanges {
  readonly hashKey: Uint8Array;
  readonly rows: LockedRow[];
}

/** Decodes the row of the lock that `hashKey` names. */
export function changesOfLock(hashKey: Uint8Array, stored: Uint8Array): KeyChanges[] {
  const { rows, others } = decode(lockedRows, stored, "locked rows");
  return [{ hashKey, rows }, ...others];
}

/** The row that has the changes of a locked hash key. */
export function lockedKey(hashKey: Uint8Array): Uint8Array {
  return concatBytes([LOCKED, hashKey]);
}

/** Whether a row of a replica's own is of a transaction: such rows belong to the partition, and are in its images. */
export function isLockRow(key: Uint8Array): boolean {
  return compareBytes(key, OPEN_KEY) === 0 || hashKeyOfLockRow(key) !== undefined;
}

/** The reverse of {@link lockedKey}; `undefined` for any other row. */
export function hashKeyOfLockRow(key: Uint8Array): Uint8Array | undefined {
  const isLock = key.length > LOCKED.length && equalBytes(key.subarray(0, LOCKED.length), LOCKED);
  return isLock ? key.subarray(LOCKED.length) : undefined;
}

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
  readonly voters: readonly TransactionVoter[];
  /** Timestamp of its mutation, microseconds; 0 = it is of an earlier reign. */
  readonly sinceUs: number;
  /** Its entry in the row of open transactions. Encoding all entries in every step took a seventh of a server's CPU time. */
  encoded?: Uint8Array;
}

/** A committed transaction whose parties have not all settled. */
export interface OpenRecord {
  readonly name: TransactionName;
  readonly parties: readonly TransactionParty[];
  /** As of a lock: before its mutation is applied nothing may follow from the record. */
  readonly sinceUs: number;
  /** All parties have settled: it goes with the next step that is written. */
  isOver: boolean;
  /** It is kept only for parties in a dropped table, which may be recalled. Nothing waits for it. */
  isParked?: boolean;
  /** Its entry in the row of open transactions. */
  encoded?: Uint8Array;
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
  #isKnown = false;
  readonly #held = new Set<Lock>();
  readonly #byKey = new Map<string, Lock>();
  readonly #claims = new Set<Claim>();
  /** Settled by mutations that may not be applied yet. */
  #ending: Lock[] = [];
  readonly #records = new Map<string, OpenRecord>();
  /** Ranges in which a scan waits for the last lock to be settled. */
  readonly #reserved = new Set<KeyRange>();
  #bytes = 0;
  #staged: (() => void) | undefined;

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
    this.#held.clear();
    this.#byKey.clear();
    this.#records.clear();
    this.#ending = [];
    this.#staged = undefined;
    const stored = this.#source.get(OPEN_KEY);
    this.#bytes = stored?.length ?? 0;
    if (stored !== undefined) {
      const { locks, records } = decode(openTransactions, new Uint8Array(stored), "locks");
      for (const { hasOthers, ...lock } of locks) {
        const keys = keySetOf(hasOthers ? this.#storedKeys(lock.hashKey) : [lock]);
        this.#add({ ...lock, keys, since: undefined, sinceUs: 0, endedUs: Infinity });
      }
      for (const record of records) {
        this.#records.set(textOf(record.name), { ...record, sinceUs: 0, isOver: false });
      }
      this.wasUsed = true;
    }
    this.#isKnown = true;
    this.#rest();
  }

  #storedKeys(hashKey: Uint8Array): KeyChanges[] {
    const stored = this.#source.get(lockedKey(hashKey));
    if (stored === undefined) throw new Error("The row of a lock is missing");
    return changesOfLock(hashKey, stored);
  }

  #add(lock: Lock): void {
    this.#held.add(lock);
    for (const key of lock.keys.keys()) this.#byKey.set(key, lock);
  }

  #remove(lock: Lock, atUs: number): void {
    this.#held.delete(lock);
    for (const key of lock.keys.keys()) this.#byKey.delete(key);
    lock.endedUs = atUs;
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
    return this.#held.size + this.#records.size >= OPEN_MAX || this.#bytes > OPEN_BYTES_MAX ||
      this.#byKey.size >= LOCKED_KEYS_MAX;
  }

  of(hashKey: Uint8Array): Lock | undefined {
    return this.#held.size === 0 ? undefined : this.#byKey.get(latin(hashKey));
  }

  hasRecord(name: TransactionName): boolean {
    return this.#records.has(textOf(name));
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
    this.#claims.add(claim);
    return () => {
      this.#claims.delete(claim);
      claim.endedUs = 0;
    };
  }

  /** The claims of older transactions on some of these hash keys. */
  claimsBefore(keys: KeySet, mark: number, since = Infinity): Claim[] {
    return [...this.#claims].filter((one) =>
      (one.since < since || (one.since === since && one.mark < mark)) && one.mark !== mark &&
      intersect(one.keys, keys)
    );
  }

  /** The locks of other transactions on some of these hash keys, including those whose removal is not applied yet. */
  locksOn(keys: KeySet, mark: number, appliedUs: number): Lock[] {
    this.trim(appliedUs);
    return [...this.#held, ...this.#ending].filter((one) =>
      one.name.mark !== mark && intersect(one.keys, keys)
    );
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
    return (lock !== undefined && lock.sinceUs <= appliedUs) ||
      this.#ending.some((one) => one.keys.has(id));
  }

  /** Forgets locks whose rows can be read. */
  trim(appliedUs: number): void {
    if (this.#ending.length === 0) return;
    this.#ending = this.#ending.filter(({ endedUs }) => endedUs > appliedUs);
    this.#rest();
  }

  #rest(): void {
    this.isIdle = this.#held.size === 0 && this.#ending.length === 0;
  }

  // ---- changes, which count when nothing of their write can fail any more --------------------------------------------

  /** @param replaced The transaction's earlier lock of the same name, whose hash keys the new one includes. */
  lock(lock: Omit<Lock, "endedUs" | "encoded">, replaced: Lock | undefined): void {
    const hashKey = new Uint8Array(lock.hashKey);
    const voters = lock.voters.map((one) => ({ ...one, hashKey: new Uint8Array(one.hashKey) }));
    const own = { ...lock, hashKey, voters, name: kept(lock.name), endedUs: Infinity };
    this.#stage(() => {
      if (replaced !== undefined) this.#remove(replaced, 0);
      this.#add(own);
    });
  }

  /** @param atUs Timestamp of the mutation. */
  unlock(lock: Lock, atUs: number): void {
    this.#stage(() => {
      this.#remove(lock, atUs);
      this.#ending.push(lock);
    });
  }

  /** @param sinceUs Timestamp of the mutation. */
  open(name: TransactionName, parties: readonly TransactionParty[], sinceUs: number): void {
    const record: OpenRecord = {
      sinceUs,
      isOver: false,
      name: kept(name),
      parties: parties.map(({ table, hashKey }) => ({ table, hashKey: new Uint8Array(hashKey) })),
    };
    this.#stage(() => this.#records.set(textOf(name), record));
  }

  /**
   * All parties of a transaction have settled. Its record goes with the next step: as long as anything else is open, one comes.
   *
   * @returns Whether nothing else is open, so that the record needs a step of its own
   */
  over(name: TransactionName): boolean {
    const record = this.#records.get(textOf(name));
    if (record === undefined) return false;
    record.isOver = true;
    return this.#held.size === 0 &&
      this.#records.values().every((one) => one.isOver || one.isParked);
  }

  close(name: TransactionName): void {
    this.#stage(() => this.#records.delete(textOf(name)));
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

  /** Its effects are all there: the changes count, and the row of what is open is written with them. */
  keep(batch: WriteBatch): void {
    if (this.#staged === undefined) return;
    this.#staged();
    this.#staged = undefined;
    for (const [name, { isOver }] of this.#records) if (isOver) this.#records.delete(name);
    this.wasUsed = true;
    this.#rest();
    const isEmpty = this.#held.size === 0 && this.#records.size === 0;
    const value = isEmpty ? undefined : joinLists([
      Array.from(this.#held, encodedLock),
      Array.from(this.#records.values(), encodedRecord),
    ]);
    this.#bytes = value?.length ?? 0;
    // Of several steps in one mutation the last one has it all.
    batch.overwrite(OPEN_KEY, value);
  }
}

/** The result is a copy, because a view would keep the codec's buffer in memory. */
function encodedLock(lock: Lock): Uint8Array {
  if (lock.encoded !== undefined) return lock.encoded;
  const { hashKey, name, user, voters, keys, extraMs } = lock;
  const entry = { hashKey, name, user, voters: [...voters], hasOthers: keys.size > 1, extraMs };
  return lock.encoded = encode(openLock, entry).slice();
}

function encodedRecord(record: OpenRecord): Uint8Array {
  const { name, parties } = record;
  return record.encoded ??= encode(openRecord, { name, parties: [...parties] }).slice();
}

const NOTHING = new Uint8Array(0);

/** Copies the hash keys, because a view would keep a whole request in memory. */
export function keySetOf(parts: readonly { readonly hashKey: Uint8Array }[]): KeySet {
  const keys = new Map<string, Uint8Array>();
  for (const { hashKey } of parts) keys.set(latin(hashKey), new Uint8Array(hashKey));
  return keys;
}

function intersect(one: KeySet, other: KeySet): boolean {
  if (one.size > other.size) return intersect(other, one);
  return one.keys().some((key) => other.has(key));
}

function overlapsAny(keys: KeySet, { from, to }: KeyRange): boolean {
  return keys.values().some((hashKey) =>
    compareBytes(nextHashKey(hashKey), from) > 0 &&
    (to.length === 0 || compareBytes(encodeKey(hashKey, NOTHING), to) <= 0)
  );
}

function textOf({ table, hashKey, session, sequence }: TransactionName): string {
  return `${table} ${session} ${sequence} ${toHex(hashKey)}`;
}

/** A copy: what came with a request is a view into a frame. */
function kept(name: TransactionName): TransactionName {
  return { ...name, hashKey: new Uint8Array(name.hashKey) };
}
