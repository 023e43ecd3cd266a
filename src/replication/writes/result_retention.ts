// Decides, on the primary, where the result of a write is kept for retries: in the session window while the replica's share of
// memory lasts, and otherwise in a row. Rows are written and deleted by mutations, so all replicas have the same ones.
// Rules: docs/internals/replication.md, "Exactly once" (§16).

import { Err, type ErrorCode } from "../../base/errors.ts";
import type { Decree } from "../../base/ids.ts";
import type { SessionRecord } from "../../schema/mutation_body.ts";
import { IN_ROW, resultKey, ROW_DELETED } from "../../schema/result_rows.ts";
import { RETRY_WINDOW_MS } from "../../schema/session_lifetime.ts";
import { RESULT_BYTES_MAX, type SessionWindow } from "../window/session_window.ts";
import type { WriteBatch } from "../../schema/write_batch.ts";

/** A row would save no memory for these. The default number of outcomes of this size fills half of the window. */
const SMALL_RESULT_BYTES = 64;
/** A row whose client never confirms the response is deleted after one to two periods of this length. */
export const RESULT_RETENTION_MS: number = RETRY_WINDOW_MS;
/** The number of rows that one mutation deletes at most. */
const DELETIONS_MAX = 1000;
/** Retries arrive together after a failover. One event stops loading their results at this size. */
const LOADED_BYTES_MAX = 4 << 20;

/** The state of one primary under one ballot. Times are monotonic ms. */
export class ResultRetention {
  readonly #window: SessionWindow;
  readonly #shareBytes: () => number;
  readonly #smallBytes: number;
  /** The results that will enter the window when their mutations are applied, oldest first. */
  readonly #inFlight: { readonly decree: Decree; readonly bytes: number }[] = [];
  #inFlightBytes = 0;
  /** The last mutation that deletes rows. */
  #deletingAt: Decree = 0;
  #period: { readonly since: number; readonly decree: Decree } | undefined;
  /** Rows up to this decree are older than a whole period. */
  #expiredThrough: Decree = 0;
  #loaded = { at: -Infinity, bytes: 0 };

  /** @param usesRowsOnly Stores even the smallest results in rows. */
  constructor(window: SessionWindow, shareBytes: () => number, usesRowsOnly = false) {
    this.#window = window;
    this.#shareBytes = usesRowsOnly ? () => 0 : shareBytes;
    this.#smallBytes = usesRowsOnly ? 0 : SMALL_RESULT_BYTES;
  }

  /** Whether a mutation is needed to delete rows. */
  get hasGarbage(): boolean {
    return this.#window.decree >= this.#deletingAt &&
      this.#window.unneededRows(this.#expiredThrough, 1).length > 0;
  }

  /** Completes mutation `decree`: moves the results that do not fit into rows, and deletes the rows that are no longer needed. */
  complete(decree: Decree, records: SessionRecord[], batch: WriteBatch): void {
    for (let i = 0; i < records.length; i++) {
      const record = records[i]!;
      const { result, sequence, error } = record;
      if (result === undefined || result.length <= this.#smallBytes || sequence === 0) continue;
      // An error response carries no result.
      if (error !== Err.OK) records[i] = { ...record, result: undefined };
      else if (!this.#reserve(decree, result.length)) {
        batch.put(resultKey(record), result);
        records[i] = { ...record, ...IN_ROW };
      }
    }
    if (!this.hasGarbage) return;
    this.#deletingAt = decree;
    for (const id of this.#window.unneededRows(this.#expiredThrough, DELETIONS_MAX)) {
      batch.delete(resultKey(id));
      records.push({ ...id, ...ROW_DELETED, answeredBelow: 0, fingerprint: 0 });
    }
  }

  #reserve(decree: Decree, bytes: number): boolean {
    while ((this.#inFlight[0]?.decree ?? Infinity) <= this.#window.decree) {
      this.#inFlightBytes -= this.#inFlight.shift()!.bytes;
    }
    const limit = Math.min(RESULT_BYTES_MAX / 2, this.#shareBytes());
    if (this.#window.resultBytes + this.#inFlightBytes + bytes > limit) return false;
    this.#inFlight.push({ decree, bytes });
    this.#inFlightBytes += bytes;
    return true;
  }

  /** Ages the rows. */
  tick(now: number): void {
    if (this.#period !== undefined && now - this.#period.since < RESULT_RETENTION_MS) return;
    this.#expiredThrough = this.#period?.decree ?? 0;
    this.#period = { since: now, decree: this.#window.decree };
  }

  /** Reads a row with `read`, or returns `TRY_AGAIN` if the event at `now` has already loaded enough. */
  load(now: number, read: () => Uint8Array | ErrorCode): Uint8Array | ErrorCode {
    if (this.#loaded.at !== now) this.#loaded = { at: now, bytes: 0 };
    if (this.#loaded.bytes >= LOADED_BYTES_MAX) return Err.TRY_AGAIN;
    const result = read();
    if (typeof result !== "number") this.#loaded.bytes += result.length;
    return result;
  }
}
