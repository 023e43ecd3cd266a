// How a Redis packs the entries of a stream: `~` cuts off whole nodes, and programs count on how many entries that leaves. Nodes are
// not stored here; where they end follows from the entries, from the oldest one on.

import { equalBytes } from "../../../base/bytes.ts";

/** `stream-node-max-entries` and `stream-node-max-bytes` of a Redis. */
const ENTRIES_MAX = 100;
const BYTES_MAX = 4096;
/** In front of the entries of a node, and behind them. */
const NODE_BYTES = 7;

/** Bytes of a number. */
function numberBytes(value: number): number {
  if (value >= 0 && value <= 0x7f) return 2;
  // One bit is the sign.
  const size = value < 0 ? -value - 1 : value;
  const limits = [0xfff, 0x7fff, 0x7f_ffff, 0x7fff_ffff];
  const place = limits.findIndex((limit) => size <= limit);
  return (place < 0 ? 9 : place + 2) + 1;
}

/** Bytes of a text; whole numbers are packed as such. */
function textBytes(text: Uint8Array): number {
  const { length } = text;
  const isNumber = length > 0 && length < 16 &&
    text.every((byte, i) =>
      (byte >= 0x30 && byte <= 0x39 && (i > 0 || length === 1 || byte > 0x30)) ||
      (i === 0 && byte === 0x2d && length > 1)
    );
  if (isNumber) return numberBytes(Number(String.fromCharCode(...text)));
  const head = length < 64 ? 1 : length < 4096 ? 2 : 5;
  const all = head + length;
  return all + (all <= 0x7f ? 1 : all < 0x3fff ? 2 : all < 0x1f_ffff ? 3 : 4);
}

/** An entry: its name, and its fields and values in turn. */
export interface PackedEntry {
  readonly name: bigint;
  readonly fields: readonly Uint8Array[];
}

/** One node as it fills. */
export class StreamNode {
  entries = 0;
  #bytes = NODE_BYTES;
  #first: PackedEntry | undefined;
  #names: readonly Uint8Array[] = [];

  /** @returns False: the node is full, and the entry is the first one of the next. */
  add(entry: PackedEntry): boolean {
    const { name, fields } = entry;
    const length = fields.reduce((sum, one) => sum + one.length, 0);
    const isFull = this.entries >= ENTRIES_MAX || this.#bytes + length >= BYTES_MAX;
    if (this.entries > 0 && isFull) return false;
    const names = fields.filter((_, i) => i % 2 === 0);
    if (this.#first === undefined) {
      this.#first = entry;
      this.#names = names;
      // Entries, deleted ones, fields, their names, and the end.
      this.#bytes += 6 + numberBytes(names.length) + sizeOf(names);
    }
    const isSame = names.length === this.#names.length &&
      names.every((one, i) => equalBytes(one, this.#names[i]!));
    const ms = Number((name >> 64n) - (this.#first.name >> 64n));
    const number = Number(BigInt.asUintN(64, name) - BigInt.asUintN(64, this.#first.name));
    const parts = isSame ? fields.length / 2 : fields.length + 1;
    this.#bytes += 2 + numberBytes(ms) + numberBytes(number) + numberBytes(parts + 3) +
      (isSame ? 0 : numberBytes(names.length) + sizeOf(names)) +
      sizeOf(fields.filter((_, i) => i % 2 === 1));
    this.entries++;
    return true;
  }
}

function sizeOf(texts: readonly Uint8Array[]): number {
  return texts.reduce((sum, text) => sum + textBytes(text), 0);
}
