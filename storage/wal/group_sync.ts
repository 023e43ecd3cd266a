// How one group of the shared log reaches stable storage with the least waiting. Two measured facts decide:
// a thread hop costs more than a fast disk needs for the sync itself, above all when the cores are busy; and a file
// that grows makes every sync commit a journal that all servers of a machine share. Invariant: `sync` returns only
// after fdatasync did, whichever way it was called. docs/internals/log-format.md, "Writing".

import type { FileHandle } from "../../src/base/files.ts";
import { BusyCores } from "../fs/busy_cores.ts";
import { atEndOfTurn, turnsAreFast } from "../../src/runtime/event_loop.ts";

/**
 * A segment grows by so many zero bytes at a time at most, ahead of what is written. 128 KiB sync as fast on average
 * as 1 MiB (250-840 us against 280-800 per group of 3 KB, both cores busy; without any 1.6-3.2 ms), and the group
 * that pays for them waits for an eighth of the bytes.
 */
const EXTENT_BYTES = 128 * 1024;
const ZEROS = new Uint8Array(EXTENT_BYTES);

/** Weight of the newest sync in the running average. */
const WEIGHT = 0.1;
/**
 * While all cores are busy a sync takes long because it waits for one, and a thread would wait twice: up to this average,
 * ms, it stays on the event loop. With a load of 15 to 30 on 2 cores syncs took 3 to 6 ms, of which the disk had 1. Against
 * a thread 32 writers then made 1.2 to 1.4 times the sets, and the median write under YCSB B took 0.75 times as long.
 */
const BUSY_MS_MAX = 10;
/** Groups synced in the background before a disk that was slow is tried on the event loop again. */
const BACKGROUND_GROUPS = 512;
/** A sync that takes so long waits for data of others, not for a core, ms: as long as they write, more will. */
const STALL_MS = 40;
const STALLED_GROUPS = 64;
/** Larger groups take the disk longer than a thread hop. */
const INLINE_BYTES_MAX = 64 * 1024;

/** See the file comment. */
export class GroupSync {
  readonly #inlineMsMax: number;
  readonly #cores: Pick<BusyCores, "areBusy">;
  readonly #now: () => number;
  #averageMs = 0;
  #backgroundLeft = 0;
  #turnsAreFast = true;

  /**
   * @param inlineMsMax Sync on the event loop while this disk needs no longer than this on average, ms;
   * 0 = never.
   * @param now Monotonic ms.
   */
  constructor(
    inlineMsMax: number,
    cores: Pick<BusyCores, "areBusy"> = new BusyCores(),
    now: () => number = () => performance.now(),
  ) {
    this.#inlineMsMax = inlineMsMax;
    this.#cores = cores;
    this.#now = now;
  }

  /** Whether the next group is synced on the event loop. */
  get isInline(): boolean {
    return this.#inlineMsMax > 0 && this.#backgroundLeft === 0;
  }

  /** Finds out how this runtime ends a turn of the event loop. */
  async calibrate(): Promise<void> {
    if (this.#inlineMsMax === 0) return;
    this.#turnsAreFast = await turnsAreFast();
  }

  /**
   * Resolves when what this turn of the event loop appends is complete. Before an inline sync that is the end of
   * the turn, so that what several sockets delivered at once shares a group; a background sync lets the next
   * group gather by itself.
   */
  gathered(): Promise<void> {
    if (!this.isInline || !this.#turnsAreFast) return Promise.resolve();
    return new Promise<void>((resolve) => atEndOfTurn(resolve));
  }

  /** Waits until the file's data is on stable storage. @param bytes Of the group @throws {FilesError} */
  async sync(file: FileHandle, bytes = 0): Promise<void> {
    if (!this.isInline || bytes > INLINE_BYTES_MAX) {
      if (this.#backgroundLeft > 0) this.#backgroundLeft--;
      return await file.sync();
    }
    const startedAt = this.#now();
    file.syncNow();
    const ms = this.#now() - startedAt;
    if (ms > STALL_MS) this.#backgroundLeft = STALLED_GROUPS;
    this.#averageMs += (ms - this.#averageMs) * WEIGHT;
    if (this.#averageMs <= this.#inlineMsMax) return;
    if (this.#averageMs <= BUSY_MS_MAX && this.#cores.areBusy()) return;
    this.#averageMs = 0;
    this.#backgroundLeft = BACKGROUND_GROUPS;
  }
}

/** Room for the next records: an open segment and how far its file reaches. */
export class Extent {
  readonly #bytes: number;
  #allocated = 0;

  /** @param segmentBytes Size of a segment: small ones grow in small steps. */
  constructor(segmentBytes: number) {
    this.#bytes = Math.min(EXTENT_BYTES, segmentBytes);
  }

  /** A new file. */
  reset(): void {
    this.#allocated = 0;
  }

  /**
   * Extends the file if its records have reached the end of it. After a large group it does not: the next ones would soon
   * outgrow the zeros, which would then nearly double the bytes written.
   */
  ensure(file: FileHandle, size: number, groupBytes: number): void {
    if (size <= this.#allocated || groupBytes > EXTENT_BYTES / 2) return;
    this.#allocated = size + this.#bytes;
    try {
      file.write(ZEROS.subarray(0, this.#bytes), size);
    } catch {
      // A disk without room for zeros may have room for the next records; if not, their write fails.
    }
  }

  /** Cuts the zeros off: they are a torn tail, which is legal in the last segment only. */
  trim(file: FileHandle, size: number): void {
    if (this.#allocated > size) file.truncate(size);
    this.#allocated = 0;
  }

  /** The same when the log is closed: the next start cuts zeros off that could not be cut now. */
  trimLast(file: FileHandle, size: number): void {
    try {
      this.trim(file, size);
    } catch {
      // Zeros at the end of the last segment are harmless.
    }
  }
}
