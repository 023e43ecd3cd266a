// Reads a range of a native snapshot. Each page crosses the boundary in two buffers, of which its rows are views.

import { assert } from "../../../../src/base/assert.ts";
import { compareBytes, successor } from "../../../../src/base/bytes.ts";
import { getU32LE } from "../../../../src/base/integers.ts";
import type { Entry, RangeOptions } from "../../../engine/engine.ts";
import { boundsOf } from "../../../engine/iterators.ts";
import { type Cursor, PAGE_BYTES } from "../../backend.ts";
import { native } from "./binding.ts";

/** The built addon's cursor. */
export class PackedCursor implements Cursor {
  readonly #snapshot: number;
  readonly #release: () => void;
  readonly #from: Uint8Array;
  readonly #to: Uint8Array | undefined;
  readonly #isReverse: boolean;
  readonly #hasValues: boolean;
  /** The key of the last seek. */
  #target: Uint8Array | undefined;
  #state: "starting" | "continuing" | "ended" = "starting";
  #reading: Promise<unknown> | undefined;

  constructor(snapshot: number, range: RangeOptions, release: () => void) {
    this.#snapshot = snapshot;
    this.#release = release;
    const [from, to] = boundsOf(range);
    this.#from = new Uint8Array(from);
    this.#to = to && new Uint8Array(to);
    this.#isReverse = range.reverse ?? false;
    this.#hasValues = range.values ?? true;
  }

  async page(rowsMax: number): Promise<Entry[]> {
    assert(this.#reading === undefined, "A cursor is read twice at the same time");
    if (this.#state === "ended") return [];
    const target = this.#target;
    const reading = this.#reading = native.readPage(
      this.#snapshot,
      target !== undefined && !this.#isReverse ? target : this.#from,
      target !== undefined && this.#isReverse ? successor(target) : this.#to,
      this.#isReverse,
      this.#hasValues,
      this.#state === "starting",
      Math.ceil(Math.min(rowsMax, PAGE_BYTES)),
      PAGE_BYTES,
    );
    this.#state = "continuing";
    try {
      return this.#unpack(...await reading);
    } finally {
      this.#reading = undefined;
    }
  }

  #unpack(keys: ArrayBuffer, values: ArrayBuffer): Entry[] {
    const bytes = new Uint8Array(keys);
    if (bytes[0] === 1) this.#state = "ended";
    const rows: Entry[] = [];
    for (let at = 1, valueAt = 0; at < bytes.length;) {
      const key = new Uint8Array(keys, at + 8, getU32LE(bytes, at));
      const value = new Uint8Array(values, valueAt, getU32LE(bytes, at + 4));
      rows.push([key, value]);
      at += 8 + key.length;
      valueAt += value.length;
    }
    return rows;
  }

  /** A key outside of the range ends the cursor. */
  seek(key: Uint8Array): void {
    assert(this.#reading === undefined, "A cursor is moved while it is read");
    const isInside = compareBytes(key, this.#from) >= 0 &&
      (this.#to === undefined || compareBytes(key, this.#to) < 0);
    this.#target = new Uint8Array(key);
    this.#state = isInside ? "starting" : "ended";
  }

  close(): Promise<void> | void {
    return this.#reading?.then(this.#release, this.#release) ?? this.#release();
  }
}
