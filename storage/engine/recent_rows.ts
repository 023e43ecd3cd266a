// Rows that were read lately, or found to be absent, in memory: a lookup in LevelDB costs 1.5 us, here 0.1. One ring of bytes per thread, shared by
// its databases: the newest row overwrites the oldest. A row comes in when it is read for the second time, so that reads
// all over a large table cost next to nothing more. Invariants: what is applied leaves at once, and cannot come back before
// the database has it, because rows that wait for the database are looked for first (write_behind.ts); where a row stands
// is counted from the beginning of time, so that what was overwritten is never taken for a row.

import { ByteSlab } from "../../src/base/byte_slab.ts";
import { hashBytes } from "../../src/base/bytes.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";

/** Memory that is taken as rows come, if the budget allows so much. */
const RING_BYTES_MAX = 64 * 1024 * 1024;
/** Larger rows would drive out many others. */
const ROW_BYTES_MAX = 16 * 1024;
/**
 * There is a slot for so many bytes of the ring. Each has a choice of {@link CHOICES} slots: with one, a tenth of 3000 rows
 * would share theirs with another, and both would drive each other out.
 */
const BYTES_PER_SLOT = 128;
/** The three columns of a slot. */
const SLOT_BYTES = 16;
const CHOICES = 4;
/** No row begins there. */
const NOTHING = 0;
/** Before each row: the number of its database, and the lengths of key and value, 4 bytes each. */
const HEAD_BYTES = 12;
/** The length of the value of a row that the database does not have. */
const ABSENT = -1;

/** It is random, so that clients do not know which keys collide. */
export const HASH_SEED: number = crypto.getRandomValues(new Int32Array(1))[0]!;

/** The hash of a key that is a part of `bytes`. */
export function hashOf(bytes: Uint8Array, at: number, length: number): number {
  return hashBytes(bytes, at, length, HASH_SEED);
}

const copies = new ByteSlab();

/** What the databases of a thread share. */
class Ring {
  readonly size = takeRingBytes();
  readonly mask = this.size / BYTES_PER_SLOT - 1;
  readonly bytes = new Uint8Array(this.size);
  readonly heads = new Int32Array(this.bytes.buffer);
  /** Where the row of a slot begins. */
  readonly places = new Float64Array(this.mask + 1);
  /** Its hash. */
  readonly hashes = new Int32Array(this.mask + 1);
  /** The hash that was asked for last and not found. */
  readonly asked = new Int32Array(this.mask + 1);
  /** Bytes ever written, gaps included. */
  end = HEAD_BYTES;
}

/** The largest power of two that fits the share of the row cache together with its slots. */
function takeRingBytes(): number {
  const account = threadMemory.accounts.row_cache;
  const withSlots = 1 + SLOT_BYTES / BYTES_PER_SLOT;
  const size = Math.min(RING_BYTES_MAX, 2 ** Math.floor(Math.log2(account.limitBytes / withSlots)));
  account.usedBytes += size * withSlots;
  // The pages of the ring become resident only as it fills.
  account.measure = () => Math.min(size, ring?.end ?? 0) * withSlots;
  return size;
}

let ring: Ring | undefined;
let owners = 0;

/** The rows of one database. Hashes are those of {@link hashOf}. */
export class RecentRows {
  #owner = ++owners;

  /** The value of a key as it is stored, a copy; `null` if the database has none, `undefined` if that is not known here. */
  find(key: Uint8Array, hash: number): Uint8Array | null | undefined {
    const value = this.peek(key, hash);
    return value && copies.copy(value);
  }

  /** The same without a copy: it holds until the next {@link note} of any database. */
  peek(key: Uint8Array, hash: number): Uint8Array | null | undefined {
    if (ring === undefined) return undefined;
    const first = this.#slotOf(hash);
    for (let slot = first; slot < first + CHOICES; slot++) {
      const value = ring.hashes[slot] === hash ? this.#valueAt(slot, key) : undefined;
      if (value !== undefined) return value;
    }
    return undefined;
  }

  #valueAt(slot: number, key: Uint8Array): Uint8Array | null | undefined {
    const { bytes, heads, places, end, size } = ring!;
    const place = places[slot]!;
    if (place === NOTHING || place + size < end) return undefined;
    const length = key.length;
    // The size is a power of two, and `%` on a float is a library call.
    const head = place & (size - 1);
    const cell = head >>> 2;
    if (heads[cell] !== this.#owner || heads[cell + 1] !== length) return undefined;
    const at = head + HEAD_BYTES;
    for (let i = 0; i < length; i++) if (bytes[at + i] !== key[i]) return undefined;
    const valueBytes = heads[cell + 2]!;
    return valueBytes === ABSENT ? null : bytes.subarray(at + length, at + length + valueBytes);
  }

  /** The database has given this row; `null` = it has none. */
  note(key: Uint8Array, hash: number, value: Uint8Array | null): void {
    if (key.length + (value?.length ?? 0) > ROW_BYTES_MAX) return;
    const { asked } = ring ??= new Ring();
    const slot = this.#slotOf(hash) + (hash >>> 30);
    if (asked[slot] === hash) this.keep(key, hash, value);
    else asked[slot] = hash;
  }

  /** The same of one that will be read again. */
  keep(key: Uint8Array, hash: number, value: Uint8Array | null): void {
    const size = HEAD_BYTES + key.length + (value?.length ?? 0);
    if (size > ROW_BYTES_MAX) return;
    ring ??= new Ring();
    const { bytes, heads, places, hashes } = ring;
    const slot = this.#slotToFill(hash);
    const left = ring.size - ring.end % ring.size;
    if (left < size) ring.end += left;
    const head = ring.end % ring.size;
    heads[head >>> 2] = this.#owner;
    heads[(head >>> 2) + 1] = key.length;
    heads[(head >>> 2) + 2] = value?.length ?? ABSENT;
    bytes.set(key, head + HEAD_BYTES);
    if (value !== null) bytes.set(value, head + HEAD_BYTES + key.length);
    places[slot] = ring.end;
    hashes[slot] = hash;
    // The next head is a multiple of 4 bytes, too.
    ring.end += (size + 3) & ~3;
  }

  /** A row with the same hash gives way, so that there is one to forget; else the oldest one. */
  #slotToFill(hash: number): number {
    const { places, hashes } = ring!;
    const first = this.#slotOf(hash);
    let oldest = first;
    for (let slot = first; slot < first + CHOICES; slot++) {
      if (hashes[slot] === hash) return slot;
      if (places[slot]! < places[oldest]!) oldest = slot;
    }
    return oldest;
  }

  /** A key with this hash has another value from now on, or none. */
  forget(hash: number): void {
    if (ring === undefined) return;
    const first = this.#slotOf(hash);
    for (let slot = first; slot < first + CHOICES; slot++) {
      if (ring.hashes[slot] === hash) ring.places[slot] = NOTHING;
    }
  }

  /** Any row may have another value from now on. */
  clear(): void {
    this.#owner = ++owners;
  }

  /** The first of its choices. Equal keys of different databases have places of their own. */
  #slotOf(hash: number): number {
    return (hash ^ Math.imul(this.#owner, 0x9e3779b1)) & ring!.mask & -CHOICES;
  }
}
