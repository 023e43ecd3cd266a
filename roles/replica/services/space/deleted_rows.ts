// Estimates how many bytes the deletes of one replica remove, because a delete carries only its key. A few rows per second are
// looked up before they are deleted, and the others count with the average. Invariant: no lookup waits for the disk on the
// event loop. docs/internals/storage.md, "Reclamation".

import { type DeletedSpans, ROW_OVERHEAD_BYTES } from "../../../../src/space/deleted_spans.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";

const LOOKUPS_PER_SECOND = 32;
/** A background lookup counts as this many, because it makes the engine write its pending batch early. */
const FETCH_LOOKUPS = 8;
/** The average follows about this many lookups. */
const AVERAGE_LOOKUPS = 8;
/** Bytes of keys that wait for a background lookup. Further ones count with the average as it is. */
const WAITING_BYTES_MAX = 64 * 1024;

/** See the file comment. */
export class DeletedRows {
  /** Of a deleted row, with its key. */
  averageBytes = 128;
  readonly #engine: Engine;
  readonly #spans: DeletedSpans;
  #lookupsLeft = LOOKUPS_PER_SECOND;
  #lookups = 0;
  /** Deletes since the start of a background lookup. */
  #waiting: { readonly keys: Uint8Array[]; bytes: number } | undefined;

  constructor(engine: Engine, spans: DeletedSpans) {
    this.#engine = engine;
    this.#spans = spans;
  }

  /** Allows new lookups. */
  nextSecond(): void {
    this.#lookupsLeft = LOOKUPS_PER_SECOND;
  }

  /** Counts a delete that the engine does not have yet. @param now Monotonic ms. */
  add(key: Uint8Array, now: number): void {
    let bytes = this.averageBytes;
    if (this.#waiting === undefined && this.#lookupsLeft > 0) {
      const isCold = this.#engine.isCold(key);
      this.#lookupsLeft -= isCold ? FETCH_LOOKUPS : 1;
      if (isCold) void this.#fetch(new Uint8Array(key), now);
      else bytes = this.#lookUp(key);
    }
    const waiting = this.#waiting;
    if (waiting === undefined || waiting.bytes >= WAITING_BYTES_MAX) {
      return this.#count(key, bytes, now);
    }
    waiting.keys.push(new Uint8Array(key));
    waiting.bytes += key.length + ROW_OVERHEAD_BYTES;
  }

  #count(key: Uint8Array, rowBytes: number, now: number): void {
    this.#spans.add(key, rowBytes + key.length + ROW_OVERHEAD_BYTES, now);
  }

  #lookUp(key: Uint8Array): number {
    try {
      return this.#found(key, this.#engine.get(key));
    } catch {
      // The engine remembers corruption, and the driver reports it. Here the average will do.
      return this.averageBytes;
    }
  }

  /** A range shows the rows as they are when it is opened, so the delete cannot overtake it. */
  async #fetch(key: Uint8Array, now: number): Promise<void> {
    const { keys } = this.#waiting = { keys: [] as Uint8Array[], bytes: 0 };
    try {
      const iterator = this.#engine.range({ gte: key, lte: key });
      const [row] = await iterator.next(1).finally(() => iterator.close());
      this.#found(key, row?.[1]);
    } catch {
      // As above, or the engine was closed meanwhile.
    }
    this.#waiting = undefined;
    for (const key of keys) this.#count(key, this.averageBytes, now);
  }

  #found(key: Uint8Array, stored: Uint8Array | undefined): number {
    const bytes = stored === undefined ? 0 : key.length + stored.length + ROW_OVERHEAD_BYTES;
    this.#lookups = Math.min(AVERAGE_LOOKUPS, this.#lookups + 1);
    this.averageBytes += (bytes - this.averageBytes) / this.#lookups;
    return bytes;
  }
}
