// A checksum behind every row that LevelDB stores. The published addon hands blocks out without looking at their own checksums
// and merges damaged ones into new tables, so only what stands in the row itself proves, whenever it is read, that
// these bytes were written under this key. Costs 0.3 us of 2.0 us for a point read, 0.2 us for a row of a batch
// (2 cores, rows of 116 bytes). Page: docs/internals/storage.md, "Engine".

import { blocks } from "../../src/base/block_pool.ts";
import { EMPTY } from "../../src/base/bytes.ts";
import { plainBytes } from "../../src/base/bytes.ts";
import { crc32, crc32Within } from "../../src/base/crc.ts";
import { OFFSETS_PER_ROW, type RowPage } from "../../src/schema/row_page.ts";
import { EngineError } from "../engine/engine.ts";
import type { RestoredVersions } from "../engine/restore_time.ts";
import { engineError } from "./level_errors.ts";

/** Bytes behind a value: CRC-32 of key and value, big-endian. */
export const ROW_CHECKSUM_BYTES = 4;

/** A longer value is sealed in memory of its own. */
const SCRATCH_BYTES = 64 * 1024;

/** Puts checksums behind values that the caller copies at once. */
export class RowSeal {
  readonly #scratch = new Uint8Array(SCRATCH_BYTES);
  #block: Uint8Array = EMPTY;

  /** The value as it is stored under the key, a view that holds until the next call or {@link release}. */
  close(key: Uint8Array, value: Uint8Array): Uint8Array {
    const { length } = value;
    const all = length + ROW_CHECKSUM_BYTES;
    this.release();
    if (all > SCRATCH_BYTES) this.#block = blocks.take(all);
    const bytes = (all > SCRATCH_BYTES ? this.#block : this.#scratch).subarray(0, all);
    bytes.set(value);
    const sum = crc32(value, crc32(key));
    bytes[length] = sum >>> 24;
    bytes[length + 1] = sum >>> 16;
    bytes[length + 2] = sum >>> 8;
    bytes[length + 3] = sum;
    return bytes;
  }

  /** Frees the memory of the last value. */
  release(): void {
    if (this.#block === EMPTY) return;
    blocks.give(this.#block);
    this.#block = EMPTY;
  }
}

/** Proves what is read, and remembers what was damaged. One for everything that reads a database. */
export class RowCheck {
  readonly hasChecksums: boolean;
  damage: string | undefined;
  /** Present if a restore has installed the database. */
  restored: RestoredVersions | undefined;

  readonly #onFailure: ((error: EngineError) => void) | undefined;

  constructor(hasChecksums: boolean, onFailure?: (error: EngineError) => void) {
    this.#onFailure = onFailure;
    this.hasChecksums = hasChecksums;
  }

  /** The value of a row, without its checksum. @throws {EngineError} */
  open(key: Uint8Array, stored: Uint8Array | undefined): Uint8Array | undefined {
    if (stored === undefined) return undefined;
    if (!this.hasChecksums) return plainBytes(stored);
    try {
      const value = unsealRow(key, stored);
      return this.restored === undefined ? value : this.restored.fromDisk(key, value);
    } catch (error) {
      this.damage ??= (error as Error).message;
      throw error;
    }
  }

  /** As {@link open}, for all rows of a page, which is changed in place. @throws {EngineError} */
  openPage(page: RowPage): void {
    if (!this.hasChecksums) return;
    const { offsets, keyView: keys, valueView: values } = page;
    for (let at = 0; at < offsets.length; at += OFFSETS_PER_ROW) {
      const start = offsets[at + 2]!;
      const end = offsets[at + 3] = offsets[at + 3]! - ROW_CHECKSUM_BYTES;
      const seed = crc32Within(keys, offsets[at]!, offsets[at + 1]!, 0);
      if (end >= start && crc32Within(values, start, end, seed) === values.getInt32(end)) continue;
      const error = damagedRow(page.key(at / OFFSETS_PER_ROW));
      this.damage ??= error.message;
      throw error;
    }
    for (let row = 0; this.restored !== undefined && row < page.length; row++) {
      // It changes only the header.
      const value = page.value(row);
      value.set(this.restored.fromDisk(page.key(row), value));
    }
  }

  /** The error of a failed operation. Corruption that LevelDB reports is recorded like that of a row. */
  failed(what: string, cause: unknown): EngineError {
    const error = engineError(what, cause);
    if (error.kind === "corruption") this.damage ??= error.message;
    this.#onFailure?.(error);
    return error;
  }
}

/** @returns The value, a view. @throws {EngineError} `corruption` if it is not what was stored under the key. */
function unsealRow(key: Uint8Array, stored: Uint8Array): Uint8Array {
  const end = stored.length - ROW_CHECKSUM_BYTES;
  if (end < 0) throw damagedRow(key);
  const value = new Uint8Array(stored.buffer, stored.byteOffset, end);
  const sum = ((stored[end]! << 24) | (stored[end + 1]! << 16) | (stored[end + 2]! << 8) |
    stored[end + 3]!) >>> 0;
  if (crc32(value, crc32(key)) !== sum) throw damagedRow(key);
  return value;
}

/** Keys are users' data and stay out of logs. */
function damagedRow(key: Uint8Array): EngineError {
  return new EngineError(
    "corruption",
    `A row is corrupt: wrong checksum (key of ${key.length} bytes)`,
  );
}
