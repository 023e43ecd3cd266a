// Half-open ranges of byte strings.

import { compareBytes } from "./bytes.ts";

/** `from` is inclusive and `to` is exclusive. */
export interface KeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** Whether every key of `inner` is in `outer`. */
export function encloses(outer: KeyRange, inner: KeyRange): boolean {
  return compareBytes(outer.from, inner.from) <= 0 && compareBytes(inner.to, outer.to) <= 0;
}

/** The union of two ranges, or `undefined` if there is a gap between them. */
export function unionOf(a: KeyRange, b: KeyRange): KeyRange | undefined {
  if (compareBytes(a.to, b.from) < 0 || compareBytes(b.to, a.from) < 0) return undefined;
  return {
    from: compareBytes(a.from, b.from) < 0 ? a.from : b.from,
    to: compareBytes(a.to, b.to) > 0 ? a.to : b.to,
  };
}
