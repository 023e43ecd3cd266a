// The keys of one partition that expire next, in order of their expiry time, so that they can be deleted without a scan.
// An entry is only a hint: the row is read again before it is deleted. Invariants: a key has at most one entry, and all
// queues of a shard together stay within one memory budget. docs/internals/storage.md, "Reclamation".

/** Memory that the queues of a shard share. */
export interface QueueMemory {
  readonly bytesMax: number;
  bytes: number;
}

/** A row to check at a given time. */
export interface ExpiringRow {
  /** The raw key, one character per byte. */
  readonly key: string;
  /** Seconds since 2016. */
  readonly at: number;
  readonly bytes: number;
}

interface Entry {
  readonly key: string;
  /** Its position in the heap. A renewal only changes `at`, and the entry moves when this time comes. */
  heapAt: number;
  at: number;
  bytes: number;
}

/** Memory of an entry beyond its key: the object, the string header, and slots in the map and the heap. */
const ENTRY_BYTES = 128;
/** Rows with a longer TTL may fill only half of the budget, so that they cannot displace short TTLs for days. */
const SHORT_TTL_SECONDS = 600;

/** A min-heap of keys by expiry time. */
export class ExpiryQueue {
  readonly #memory: QueueMemory;
  readonly #entries = new Map<string, Entry>();
  readonly #heap: Entry[] = [];

  constructor(memory: QueueMemory) {
    this.#memory = memory;
  }

  /** When the first entry is due; Infinity if there is none. */
  get nextAt(): number {
    return this.#heap[0]?.heapAt ?? Infinity;
  }

  /** Adds a row or replaces its entry. @returns False if the memory budget does not allow it. */
  add({ key, at, bytes }: ExpiringRow, now: number): boolean {
    const known = this.#entries.get(key);
    if (known !== undefined && known.heapAt <= at) {
      known.at = at;
      known.bytes = bytes;
      return true;
    }
    const memory = this.#memory;
    const limit = at - now > SHORT_TTL_SECONDS ? memory.bytesMax / 2 : memory.bytesMax;
    if (memory.bytes + key.length + ENTRY_BYTES > limit) return false;
    memory.bytes += key.length + ENTRY_BYTES;
    // An entry that this one replaces stays in the heap and is skipped later.
    const entry = { key, heapAt: at, at, bytes };
    this.#entries.set(key, entry);
    this.#push(entry);
    return true;
  }

  /** Removes and returns due keys. At most `rowsMax` entries are visited, and rows of about `bytesMax` returned. */
  take(now: number, rowsMax: number, bytesMax: number): string[] {
    const keys: string[] = [];
    for (
      let rows = 0, bytes = 0;
      rows < rowsMax && bytes < bytesMax && this.nextAt <= now;
      rows++
    ) {
      const entry = this.#pop();
      const isCurrent = this.#entries.get(entry.key) === entry;
      if (isCurrent && entry.at > now) {
        entry.heapAt = entry.at;
        this.#push(entry);
        continue;
      }
      this.#memory.bytes -= entry.key.length + ENTRY_BYTES;
      if (!isCurrent) continue;
      this.#entries.delete(entry.key);
      keys.push(entry.key);
      bytes += entry.bytes;
    }
    return keys;
  }

  /** Bytes of the rows that are due. */
  dueBytes(now: number): number {
    let bytes = 0;
    for (const todo = [0]; todo.length > 0;) {
      const at = todo.pop()!;
      const entry = this.#heap[at];
      if (entry === undefined || entry.heapAt > now) continue;
      if (entry.at <= now) bytes += entry.bytes;
      todo.push(2 * at + 1, 2 * at + 2);
    }
    return bytes;
  }

  /** Forgets all entries and returns their memory to the budget. */
  clear(): void {
    for (const { key } of this.#heap) this.#memory.bytes -= key.length + ENTRY_BYTES;
    this.#heap.length = 0;
    this.#entries.clear();
  }

  #push(entry: Entry): void {
    const heap = this.#heap;
    let at = heap.length;
    for (let parent; at > 0 && heap[parent = (at - 1) >> 1]!.heapAt > entry.heapAt; at = parent) {
      heap[at] = heap[parent]!;
    }
    heap[at] = entry;
  }

  #pop(): Entry {
    const heap = this.#heap;
    const first = heap[0]!;
    const last = heap.pop()!;
    if (heap.length === 0) return first;
    let at = 0;
    for (let child = 1; child < heap.length; at = child, child = 2 * at + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.heapAt < heap[child]!.heapAt) child++;
      if (heap[child]!.heapAt >= last.heapAt) break;
      heap[at] = heap[child]!;
    }
    heap[at] = last;
    return first;
  }
}
