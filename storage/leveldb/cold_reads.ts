// Which way a row is read: at once, while the rows of a database are in memory, because that costs a twentieth; beside the
// event loop, while many of them must come from the disk, because the loop would wait for each of them. The times of
// lookups, and what the process reads from disks, tell which it is. A row that was read beside the loop is kept until its
// request looks it up: the published addon would have the loop wait for its lock, under which it removes tables after a compaction.
// Invariant: what is kept is what the database would answer, so an answer is of the moment in which it is given, behind the
// checks of that moment.
// docs/internals/storage.md, "Reads beyond memory".

import process from "node:process";
import { equalBytes } from "../../src/base/bytes.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { RecentMap } from "../../src/base/recent_map.ts";
import { hashOfGroup } from "../../src/schema/key_format.ts";
import { hashOf } from "../engine/recent_rows.ts";

/**
 * A lookup that takes longer has waited for the disk, ms: one in memory takes 2 to 60 us, depending on what else the machine
 * does. A disk that is quicker costs the loop no more than reading beside it does.
 */
const DISK_MS = 0.1;
/** One lookup moves the share of slow ones by so much; while rows are cold there are few to judge by. */
const WEIGHT = 1 / 64;
const COLD_WEIGHT = 1 / 8;
/** Rows are cold from this share of slow lookups on, and warm again below half of it. */
const COLD_SHARE = 0.2;
/** The clock costs a tenth of a lookup in memory. So one in so many is timed, and all of them once one has been slow. */
const TIMED_EVERY = 8;
const CALM_SHARE = 1 / 128;
/**
 * While rows are cold, one in so many is looked up at once all the same, to see whether they still are: but only if the
 * process has read nothing from the disk for all of them. One read of a busy disk can take 10 ms and more.
 */
const PROBE_EVERY = 64;
/** The last fetch must also have been so quick, ms: not every file system counts its reads. */
const QUICK_MS = 0.5;
/** A process that reads so much from the disk between two ticks pushes rows out of memory. */
const BUSY_BYTES = 1024 * 1024;
/** Then rows are cold from this share of slow lookups on, and if no lookup has shown where they are. */
const BUSY_COLD_SHARE = 1 / 32;
/** Reads beside the event loop at the same time, of one database. More keys than that go together, so many at most. */
const RUNNING_MAX = 8;
const KEYS_MAX = 16;
/** Fetched rows that no lookup has taken are dropped after this many lookups in memory. */
const UNUSED_LOOKUPS = 512;
/** Larger rows are not cached, but looked up again. */
const ROW_BYTES_MAX = 16 * 1024;
/** A thread waits for the disk in lookups for this share of its time at most, and for so many ms in a row. */
const WAITING_SHARE = 0.2;
const WAITING_MS_MAX = 2;
/** A single lookup counts for no more, ms: its thread may have waited for a core. */
const LOOKUP_MS_MAX = 1.5;

interface Wanted {
  readonly key: Uint8Array;
  /** Shared by the keys of one call of `fetch`. */
  readonly request: { missing: number; readonly done: () => void };
}

/** The rows of a hash key usually share a block, which only one thread should read. */
function areNeighbors({ key, request }: Wanted, next: Wanted | undefined): boolean {
  const hasHashKey = key[0] !== 0 || key[1] !== 0;
  return request === next?.request && hasHashKey && hashOfGroup(key) === hashOfGroup(next.key);
}

/** A row as the database has it; no value: there is none. */
interface Fetched {
  readonly key: Uint8Array;
  readonly stored: Uint8Array | undefined;
}

/**
 * What the lookups of a thread have waited lately, in all of its databases. A database needs some twenty slow lookups to find
 * that its rows are cold, and one turn may bring as many to each of them.
 */
export class DiskWaits {
  readonly #now: () => number;
  /** When the waits so far are no more than their share of the time, monotonic ms; 0 = they are not by now. */
  #evenAt = 0;
  #lookups = 0;

  /** @param now Monotonic ms. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** A lookup has waited for so long. */
  add(ms: number): void {
    const counted = Math.min(ms, LOOKUP_MS_MAX);
    this.#evenAt = Math.max(this.#evenAt, this.#now()) + counted / WAITING_SHARE;
  }

  /** Whether the next lookup is to be timed. */
  isTimed(): boolean {
    return ++this.#lookups % TIMED_EVERY === 0 || this.#excessMs() > 0;
  }

  /** Whether the thread must not wait for another row now. */
  get areTooLong(): boolean {
    return this.#excessMs() > WAITING_MS_MAX;
  }

  #excessMs(): number {
    if (this.#evenAt === 0) return 0;
    const left = this.#evenAt - this.#now();
    if (left <= 0) this.#evenAt = 0;
    return left * WAITING_SHARE;
  }
}

const waitsOfThread = new DiskWaits(() => performance.now());

/** What all threads of this process have read from disks. Deno 2.4 does not tell. */
function diskBytesOfProcess(): number {
  return (process.resourceUsage?.().fsRead ?? 0) * 512;
}

/** See the file comment. One for each database. */
export class ColdReads {
  readonly #read: (keys: Uint8Array[]) => Promise<readonly (Uint8Array | undefined)[]>;
  readonly #probe: (key: Uint8Array) => void;
  readonly #waits: DiskWaits;
  readonly #diskBytes: () => number;
  #slowShare = 0;
  #isCold = false;
  /** Keys that were fetched since the last chance of a probe, and what the process had read by then. */
  #fetched = 0;
  #bytesAtProbe = 0;
  #bytesAtTick: number;
  /** A lookup was timed since the last tick. */
  #hasNoted = false;
  /** Timed lookups since a row was kept. */
  #lookups = 0;
  #running = 0;
  /** The last fetch took no longer than one from memory may. */
  #isQuick = false;
  readonly #waiting: Wanted[] = [];
  /** By the hash of the key. */
  readonly #kept = new RecentMap<number, Fetched>(threadMemory.caches.fetchedRows);
  /** Batches that the database has taken. */
  #changes = 0;

  /**
   * @param read Reads rows beside the event loop.
   * @param probe Looks a row up at once, and notes how long that took.
   * @param diskBytes What the process has read from disks so far.
   */
  constructor(
    read: (keys: Uint8Array[]) => Promise<readonly (Uint8Array | undefined)[]>,
    probe: (key: Uint8Array) => void,
    waits = waitsOfThread,
    diskBytes = diskBytesOfProcess,
  ) {
    this.#read = read;
    this.#probe = probe;
    this.#waits = waits;
    this.#diskBytes = diskBytes;
    this.#bytesAtTick = diskBytes();
  }

  /** Whether a lookup would probably wait for the disk. Those of rows that were fetched say nothing of the others. */
  get areLikely(): boolean {
    return this.#isCold || this.#waits.areTooLong;
  }

  /** Whether the next lookup is to be timed, for {@link note}. */
  isTimed(): boolean {
    if (this.#isCold) return false;
    return this.#slowShare > CALM_SHARE || this.#waits.isTimed();
  }

  /** A row that was not fetched before was looked up. */
  note(ms: number): void {
    this.#hasNoted = true;
    const isSlow = ms > DISK_MS ? 1 : 0;
    if (isSlow === 1 && !this.#isCold) this.#waits.add(ms);
    this.#slowShare += (isSlow - this.#slowShare) * (this.#isCold ? COLD_WEIGHT : WEIGHT);
    this.#isCold = this.#slowShare > (this.#isCold ? COLD_SHARE / 2 : COLD_SHARE);
    // Lookups in memory need not look here first.
    if (!this.#isCold && ++this.#lookups > UNUSED_LOOKUPS) this.#kept.clear();
  }

  /** About once a second. Rows that may have left memory count as cold before a lookup has to wait for one. */
  tick(): void {
    const bytes = this.#diskBytes();
    const isInDoubt = !this.#hasNoted || this.#slowShare > BUSY_COLD_SHARE;
    if (isInDoubt && bytes - this.#bytesAtTick >= BUSY_BYTES) {
      this.#slowShare = Math.max(this.#slowShare, COLD_SHARE);
      this.#isCold = true;
    }
    this.#bytesAtTick = bytes;
    this.#hasNoted = false;
  }

  /** The database has taken a batch: any row that was read before its end may be an old one. */
  changed(): void {
    this.#changes++;
    this.#kept.clear();
  }

  /** A row that was fetched, for one lookup. */
  take(key: Uint8Array): Fetched | undefined {
    if (this.#kept.size === 0) return undefined;
    const hash = hashOf(key, 0, key.length);
    const row = this.#kept.get(hash);
    if (row === undefined || !equalBytes(row.key, key)) return undefined;
    this.#kept.delete(hash);
    return row;
  }

  /** Reads rows for lookups that follow. It does not fail: the lookup says what is wrong with a row. */
  fetch(keys: readonly Uint8Array[]): Promise<void> {
    if (keys.length === 0) return Promise.resolve();
    this.#fetched += keys.length;
    if (this.#isCold && this.#fetched >= PROBE_EVERY && this.#isQuick) this.#probeIfCalm(keys[0]!);
    return new Promise((done) => {
      const request = { missing: keys.length, done };
      for (const key of keys) this.#waiting.push({ key: new Uint8Array(key), request });
      this.#start();
    });
  }

  #probeIfCalm(key: Uint8Array): void {
    const before = this.#bytesAtProbe;
    this.#bytesAtProbe = this.#diskBytes();
    this.#fetched = 0;
    if (this.#bytesAtProbe !== before) return;
    try {
      this.#probe(key);
    } catch {
      // The lookup that follows says so, too.
    }
  }

  #start(): void {
    while (this.#running < RUNNING_MAX && this.#waiting.length > 0) {
      const waiting = this.#waiting;
      let count = Math.ceil(waiting.length / (RUNNING_MAX - this.#running));
      while (count < KEYS_MAX && areNeighbors(waiting[count - 1]!, waiting[count])) count++;
      const batch = this.#waiting.splice(0, Math.min(KEYS_MAX, count));
      const changes = this.#changes;
      const startedAt = performance.now();
      const end = () => {
        this.#running--;
        this.#isQuick = performance.now() - startedAt < QUICK_MS;
        for (const { request } of batch) if (--request.missing === 0) request.done();
        this.#start();
      };
      this.#running++;
      this.#read(batch.map(({ key }) => key)).then((rows) => {
        if (changes === this.#changes) batch.forEach(({ key }, i) => this.#keep(key, rows[i]));
        end();
      }, end);
    }
  }

  #keep(key: Uint8Array, stored: Uint8Array | undefined): void {
    if (stored !== undefined && stored.length > ROW_BYTES_MAX) return;
    this.#kept.set(hashOf(key, 0, key.length), { key, stored }, key.length + (stored?.length ?? 0));
    this.#lookups = 0;
  }
}
