// Whether bytes are one msgpack value that is safe to decode, found without decoding it, in 5 ns per
// element. The decoder trusts what it reads: it recurses until the stack ends, makes room for as many
// elements as a list claims to have, lets extensions point at values read before, so that 3 kB unfold
// to more than any memory, and writes out whatever came when a byte follows it. Strangers may send all
// of that before they have said who they are. Format: the msgpack specification, "Formats".

import { getU32BE } from "../../base/integers.ts";

/** Messages of ours are nested up to 6 deep. */
export const NESTING_MAX = 32;

// Elements left at each level.
const left = new Float64Array(NESTING_MAX + 1);

/** What is wrong with the bytes of a message; undefined = one complete value, no extension, not too deep. */
export function flawOf(bytes: Uint8Array): string | undefined {
  let depth = 0;
  let at = 0;
  left[0] = 1;
  while (true) {
    while (left[depth] === 0) {
      if (depth === 0) return endFlaw(bytes, at);
      depth--;
    }
    if (at >= bytes.length) return CUT;
    left[depth]!--;
    const head = bytes[at]!;
    if (isExtension(head)) return `a value of type 0x${head.toString(16)}, which no message has`;
    const children = childrenOf(bytes, at, head);
    at += sizeOf(bytes, at, head);
    if (children === 0) continue;
    if (depth === NESTING_MAX) return `nested deeper than ${NESTING_MAX} levels`;
    left[++depth] = children;
  }
}

const CUT = "truncated inside its last value";

function endFlaw(bytes: Uint8Array, end: number): string | undefined {
  if (end === bytes.length) return undefined;
  return end > bytes.length ? CUT : `${bytes.length - end} bytes follow its value`;
}

/** ext 8 to 32, fixext 1 to 16, and the one head that the format never uses. */
function isExtension(head: number): boolean {
  return head >= 0xc1 &&
    (head === 0xc1 || (head >= 0xc7 && head <= 0xc9) || (head >= 0xd4 && head <= 0xd8));
}

/** Elements of the list or map that begins here; 0 for anything else. */
function childrenOf(bytes: Uint8Array, at: number, head: number): number {
  if (head < 0x80 || head >= 0xe0) return 0;
  if (head < 0x90) return (head & 0x0f) * 2;
  if (head < 0xa0) return head & 0x0f;
  if (head === 0xdc) return u16(bytes, at + 1);
  if (head === 0xdd) return getU32BE(bytes, at + 1);
  if (head === 0xde) return u16(bytes, at + 1) * 2;
  return head === 0xdf ? getU32BE(bytes, at + 1) * 2 : 0;
}

/** Bytes to the next value: of a list or map only its head. */
function sizeOf(bytes: Uint8Array, at: number, head: number): number {
  if (head < 0xa0 || head >= 0xe0) return 1;
  if (head < 0xc0) return 1 + (head & 0x1f);
  switch (head) {
    case 0xc4: // bin 8
    case 0xd9: // str 8
      return 2 + (bytes[at + 1] ?? 0);
    case 0xc5: // bin 16
    case 0xda: // str 16
      return 3 + u16(bytes, at + 1);
    case 0xc6: // bin 32
    case 0xdb: // str 32
      return 5 + getU32BE(bytes, at + 1);
    default:
      return SIZES[head - 0xc0]!;
  }
}

// From nil to map 32: what has no length of its own; 0 = does not get here.
const SIZES = [
  ...[1, 0, 1, 1, 0, 0, 0, 0, 0, 0, 5, 9, 2, 3, 5, 9],
  ...[2, 3, 5, 9, 0, 0, 0, 0, 0, 0, 0, 0, 3, 5, 3, 5],
];

function u16(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
}
