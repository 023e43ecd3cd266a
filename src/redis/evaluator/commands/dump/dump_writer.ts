// Writes the parts of Redis's dump format: lengths, strings and listpacks.

import { concatBytes } from "../../../../base/bytes.ts";
import { scoreBytes } from "../../formats/heads.ts";

export function lengthBytes(value: number | bigint): Uint8Array {
  const length = Number(value);
  if (length < 0x40) return Uint8Array.of(length);
  if (length < 0x4000) return Uint8Array.of(0x40 | (length >> 8), length & 0xff);
  const isShort = length < 2 ** 32;
  const bytes = new Uint8Array(isShort ? 5 : 9);
  bytes[0] = isShort ? 0x80 : 0x81;
  if (isShort) new DataView(bytes.buffer).setUint32(1, length);
  else new DataView(bytes.buffer).setBigUint64(1, BigInt(value));
  return bytes;
}

export function stringBytes(text: Uint8Array): Uint8Array {
  return concatBytes([lengthBytes(text.length), text]);
}

/** A little-endian integer of 8 bytes. */
export function int64Bytes(value: number | bigint): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigInt64(0, BigInt(value), true);
  return bytes;
}

/** A little-endian double. */
export function doubleBytes(value: number): Uint8Array {
  return scoreBytes(value).toReversed();
}

/** The encoding byte of a listpack item, followed by a little-endian integer of `size` bytes. */
function tagged(tag: number, size: number, value: number | bigint): Uint8Array {
  return Uint8Array.of(tag, ...int64Bytes(value).subarray(0, size));
}

function itemParts(item: Uint8Array | number | bigint): Uint8Array[] {
  if (!(item instanceof Uint8Array)) {
    return [item >= 0 && item < 0x80 ? Uint8Array.of(Number(item)) : tagged(0xf4, 8, item)];
  }
  const { length } = item;
  if (length < 0x40) return [Uint8Array.of(0x80 | length), item];
  if (length < 0x1000) return [Uint8Array.of(0xe0 | (length >> 8), length & 0xff), item];
  return [tagged(0xf0, 4, length), item];
}

/** How many bytes repeat the length of a listpack item, for reading backwards. The limits are those of Redis, off by one as there. */
function backLengthSize(length: number): number {
  return 1 + [127, 16_382, 2_097_150, 268_435_454].filter((limit) => length > limit).length;
}

export function listpackBytes(items: readonly (Uint8Array | number | bigint)[]): Uint8Array {
  const parts = items.flatMap((item) => {
    const own = itemParts(item);
    const length = own[0]!.length + (own[1]?.length ?? 0);
    const size = backLengthSize(length);
    const back = Uint8Array.from({ length: size }, (_, i) => {
      return ((length >> (7 * (size - 1 - i))) & 0x7f) | (i > 0 ? 0x80 : 0);
    });
    return [...own, back];
  });
  const bytes = concatBytes([new Uint8Array(6), ...parts, Uint8Array.of(0xff)]);
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  view.setUint32(0, bytes.length, true);
  // The largest value means that there are too many to count here.
  view.setUint16(4, Math.min(items.length, 0xffff), true);
  return bytes;
}
