// Reads a range of a native snapshot. Each page crosses the boundary in one or two buffers.

import { assert } from "../../../../src/base/assert.ts";
import { slab } from "../../../../src/base/byte_slab.ts";
import { compareBytes, successor } from "../../../../src/base/bytes.ts";
import { getU32LE } from "../../../../src/base/integers.ts";
import { EMPTY_PAGE, RowPage } from "../../../../src/schema/row_page.ts";
import { BUDGET_ROW_BYTES, type RangeOptions } from "../../../engine/engine.ts";
import { boundsOf } from "../../../engine/iterators.ts";
import { type Cursor, PAGE_BYTES } from "../../backend.ts";
import { native, type PageRequest } from "./binding.ts";

/** The built addon's cursor. */
export class PackedCursor implements Cursor {
  readonly #snapshot: number;
  readonly #release: () => void;
  readonly #from: Uint8Array;
  readonly #to: Uint8Array | undefined;
  readonly #isReverse: boolean;
  readonly #hasValues: boolean;
  /** After a seek or a short page, it replaces the bound at which the range starts. */
  #start: Uint8Array | undefined;
  #state: "starting" | "continuing" | "ended" = "starting";
  #reading: Promise<unknown> | undefined;

  constructor(snapshot: number, range: RangeOptions, release: () => void) {
    this.#snapshot = snapshot;
    this.#release = release;
    const [from, to] = boundsOf(range);
    // Node-API would move a small array of its own out of the JavaScript heap, which costs more than a seek.
    this.#from = slab.copy(from);
    this.#to = to && slab.copy(to);
    this.#isReverse = range.reverse ?? false;
    this.#hasValues = range.values ?? true;
  }

  get hasEnded(): boolean {
    return this.#state === "ended";
  }

  async page(rowsMax: number): Promise<RowPage> {
    if (this.hasEnded) return EMPTY_PAGE;
    const reading = native.readPage(...this.#request(rowsMax), this.#state === "starting");
    this.#state = "continuing";
    const [keys, values] = await this.#await(reading);
    return this.#unpack(new Uint8Array(keys), keys.byteLength, new Uint8Array(values), 0);
  }

  shortPage(rowsMax: number, budgetBytes: number): RowPage | Promise<RowPage | undefined> {
    assert(this.#state === "starting", "A short page follows a long one, or the end");
    const result = native.readShortPage(...this.#request(rowsMax), budgetBytes, BUDGET_ROW_BYTES);
    if (result === undefined) {
      this.#state = "ended";
      return EMPTY_PAGE;
    }
    if (!(result instanceof Promise)) return this.#unpackShort(result);
    return this.#await(result).then(([buffer]) => buffer && this.#unpackShort(buffer));
  }

  #unpackShort(buffer: ArrayBuffer): RowPage {
    const bytes = new Uint8Array(buffer);
    const keysEnd = getU32LE(bytes, bytes.length - 4);
    const page = this.#unpack(bytes, keysEnd, bytes, keysEnd);
    if (!this.hasEnded) {
      const last = page.key(page.length - 1);
      this.#start = this.#isReverse ? last : successor(last);
    }
    return page;
  }

  #request(rowsMax: number): PageRequest {
    assert(this.#reading === undefined, "A cursor is read twice at the same time");
    return [
      this.#snapshot,
      this.#isReverse ? this.#from : this.#start ?? this.#from,
      this.#isReverse ? this.#start ?? this.#to : this.#to,
      this.#isReverse,
      this.#hasValues,
      Math.ceil(Math.min(rowsMax, PAGE_BYTES)),
      PAGE_BYTES,
    ];
  }

  async #await<T>(reading: Promise<T>): Promise<T> {
    try {
      return await (this.#reading = reading);
    } finally {
      this.#reading = undefined;
    }
  }

  #unpack(keys: Uint8Array, keysEnd: number, values: Uint8Array, valueAt: number): RowPage {
    if (keys[0] === 1) this.#state = "ended";
    const offsets: number[] = [];
    for (let at = 1; at < keysEnd;) {
      const valueLength = getU32LE(keys, at + 4);
      offsets.push(at + 8, at += 8 + getU32LE(keys, at), valueAt, valueAt += valueLength);
    }
    return new RowPage(keys, values, offsets);
  }

  /** A key outside of the range ends the cursor. */
  seek(key: Uint8Array): void {
    assert(this.#reading === undefined, "A cursor is moved while it is read");
    const isInside = compareBytes(key, this.#from) >= 0 &&
      (this.#to === undefined || compareBytes(key, this.#to) < 0);
    this.#start = this.#isReverse ? successor(key) : new Uint8Array(key);
    this.#state = isInside ? "starting" : "ended";
  }

  close(): Promise<void> | void {
    return this.#reading?.then(this.#release, this.#release) ?? this.#release();
  }
}
