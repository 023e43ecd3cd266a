// The rows in which a replica stores its locks and commit records. Invariant: after each mutation, they describe exactly the open
// transactions. docs/internals/transactions.md, "Stored state".

import { assert } from "../../src/base/assert.ts";
import { slab } from "../../src/base/byte_slab.ts";
import { equalBytes, startsWithBytes } from "../../src/base/bytes.ts";
import { decode, encodeShared } from "../../src/schema/codec/codec.ts";
import {
  type LockedRow,
  lockedRows,
  type OpenEntries,
  openSlotCount,
  openTransactions,
} from "../../src/schema/messages/transaction_records.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import { metaKey, type RowSource } from "./apply.ts";

/** The row with the number of slots. In older replicas, backups and archives, it lists all entries instead. */
export const OPEN_KEY: Uint8Array = metaKey("locks");
/** The prefix of a slot, which holds the entry of one lock or commit record. */
const SLOT = metaKey("open ");
/** The prefix of the row with the changes of a lock. */
const LOCKED = metaKey("lock ");

/**
 * No row has this key. A mutation removes it just before a lock on several hash keys whose changes it has applied, so that a
 * reader of the log can tell a commit from an abort without knowing those hash keys.
 */
export const APPLIED_KEY: Uint8Array = LOCKED;

/** A new primary reads all slots at once. */
const SLOTS_MAX = 4096;
const SLOT_BYTES_MAX = 1024 * 1024;

/** Entries of this age are logged again at this interval, because a point-in-time restore reads only seconds of the log. */
const REPEAT_US = 2_000_000;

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
  const key = slab.take(LOCKED.length + hashKey.length);
  key.set(LOCKED);
  key.set(hashKey, LOCKED.length);
  return key;
}

/** The reverse of {@link lockedKey}; `undefined` for any other row. */
export function hashKeyOfLockRow(key: Uint8Array): Uint8Array | undefined {
  const isLock = key.length > LOCKED.length && startsWithBytes(key, LOCKED);
  return isLock ? key.subarray(LOCKED.length) : undefined;
}

/** Whether an internal row belongs to a transaction. Such rows are part of a replica's snapshots. */
export function isLockRow(key: Uint8Array): boolean {
  return equalBytes(key, OPEN_KEY) || startsWithBytes(key, SLOT) ||
    hashKeyOfLockRow(key) !== undefined;
}

const slotKeys: Uint8Array[] = [];

function slotKey(slot: number): Uint8Array {
  return slotKeys[slot] ??= Uint8Array.of(...SLOT, slot >> 8, slot);
}

/** Whether a value of {@link OPEN_KEY} is the list, which is a MessagePack array. */
function isList(value: Uint8Array): boolean {
  return value[0]! >> 4 === 0x9;
}

/** The entries in a row, or `undefined` if it is neither a slot nor the list. */
export function entriesIn(key: Uint8Array, value: Uint8Array): OpenEntries | undefined {
  const hasEntries = startsWithBytes(key, SLOT) || (equalBytes(key, OPEN_KEY) && isList(value));
  return hasEntries ? decode(openTransactions, new Uint8Array(value), "locks") : undefined;
}

/** The open transactions of a replica. */
export interface StoredTransactions extends OpenEntries {
  /** {@link OPEN_KEY} and the keys of all slots, including empty ones. */
  readonly keys: readonly Uint8Array[];
}

/** Reads either layout. @throws {Error} If a row cannot be read */
export function readTransactions(source: RowSource): StoredTransactions {
  const open = source.get(OPEN_KEY);
  const slots = open === undefined || isList(open) ? 0 : decode(openSlotCount, open, "locks");
  const keys = [OPEN_KEY, ...Array.from({ length: slots }, (_, slot) => slotKey(slot))];
  const all = keys.flatMap((key) => {
    const value = source.get(key);
    return (value && entriesIn(key, value)) ?? [];
  });
  return {
    keys,
    locks: all.flatMap(({ locks }) => locks),
    records: all.flatMap(({ records }) => records),
  };
}

/** The place of a lock or commit record among the rows. */
export interface Slotted {
  /** The timestamp of the mutation that created it, in microseconds; 0 = an earlier primary did. */
  readonly sinceUs: number;
  slot: number;
  /** The size of its slot's row; 0 while it has none. */
  bytes: number;
}

export type StoredLock = OpenEntries["locks"][number];
export type StoredRecord = OpenEntries["records"][number];
type Entry = Slotted & (StoredLock | StoredRecord);

function entriesOf(entry: Entry): OpenEntries {
  return "parties" in entry ? { locks: [], records: [entry] } : { locks: [entry], records: [] };
}

/** Collects the changes of the entries during a mutation, and writes them at its end. */
export class TransactionSlots<T extends Entry> {
  /** Slots are reused, so LevelDB sees few distinct keys, and a new primary finds them without a range read. */
  #slots: (T | undefined)[] = [];
  #free: number[] = [];
  #changed: Set<number> | undefined;
  #bytes = 0;
  /** The number of slots in the rows; 0 = they have the list, or nothing. */
  #storedSlots: number;
  /** False until the first write, which renumbers the slots of an earlier primary. */
  #isCurrent = false;
  #repeatAtUs = 0;

  constructor(storedSlots: number) {
    this.#storedSlots = storedSlots;
  }

  get isFull(): boolean {
    return this.#slots.length - this.#free.length >= SLOTS_MAX || this.#bytes > SLOT_BYTES_MAX;
  }

  get all(): T[] {
    return this.#slots.filter((entry) => entry !== undefined);
  }

  has(entry: T): boolean {
    return this.#slots[entry.slot] === entry;
  }

  add(entry: T): void {
    entry.slot = this.#free.pop() ?? this.#slots.length;
    this.#slots[entry.slot] = entry;
    (this.#changed ??= new Set()).add(entry.slot);
  }

  remove(entry: T): void {
    assert(this.has(entry), "An entry of a transaction is removed twice");
    this.#slots[entry.slot] = undefined;
    this.#free.push(entry.slot);
    (this.#changed ??= new Set()).add(entry.slot);
    this.#bytes -= entry.bytes;
  }

  /** Appends the changes since the last call to a mutation, and replaces a list by slots. */
  write(batch: WriteBatch, timestampUs: number): void {
    if (this.#free.length === this.#slots.length) {
      [this.#slots, this.#free, this.#bytes] = [[], [], 0];
      this.#removeSlots(batch, 0);
      batch.delete(OPEN_KEY);
    } else this.#writeSlots(batch, timestampUs);
    this.#changed = undefined;
  }

  #writeSlots(batch: WriteBatch, timestampUs: number): void {
    const slots = this.#slots;
    const changed = this.#changed ?? new Set();
    const isWhole = !this.#isCurrent || this.#storedSlots === 0;
    const repeats = isWhole || timestampUs >= this.#repeatAtUs;
    if (isWhole) {
      this.#bytes = 0;
      for (const entry of this.all) entry.bytes = 0;
    }
    if (repeats) {
      this.#repeatAtUs = timestampUs + REPEAT_US;
      for (const [slot, entry] of slots.entries()) {
        const isOld = entry !== undefined && entry.sinceUs <= timestampUs - REPEAT_US;
        if (isWhole || isOld) changed.add(slot);
      }
    }
    for (const slot of changed) {
      const entry = slots[slot];
      if (entry === undefined) {
        batch.delete(slotKey(slot));
        continue;
      }
      const value = encodeShared(openTransactions, entriesOf(entry));
      this.#bytes += value.length - entry.bytes;
      entry.bytes = value.length;
      batch.put(slotKey(slot), value);
    }
    if (repeats || slots.length !== this.#storedSlots) {
      this.#removeSlots(batch, slots.length);
      batch.put(OPEN_KEY, encodeShared(openSlotCount, slots.length));
    }
    this.#isCurrent = true;
  }

  /** Deletes the stored slots from `count` on, which becomes their number. */
  #removeSlots(batch: WriteBatch, count: number): void {
    for (let index = count; index < this.#storedSlots; index++) batch.delete(slotKey(index));
    this.#storedSlots = count;
  }
}
