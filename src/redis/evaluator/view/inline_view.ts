// Presents the fields of an inline hash as member rows, so that commands read both encodings with the same code.

import { compareBytes } from "../../../base/bytes.ts";
import type { KeyView } from "./context.ts";
import type { Row, StoredRow } from "../formats/rows.ts";
import { generationOf, type InlineHead, inlineRows, kindOf, restOf } from "../formats/heads.ts";
import { inlineValue } from "../formats/inline_fields.ts";

/** Writes, and reads outside the generation of the hash, go to the stored rows. */
export class InlineView implements KeyView {
  constructor(readonly stored: KeyView, readonly head: InlineHead) {}

  get(sortKey: Uint8Array): StoredRow | undefined {
    if (generationOf(sortKey) !== this.head.generation) return this.stored.get(sortKey);
    const value = kindOf(sortKey) === "field" && inlineValue(this.head.inline, restOf(sortKey));
    return value ? { value, expireTs: 0 } : undefined;
  }

  range(from: Uint8Array, to: Uint8Array, reverse: boolean, count: number): readonly Row[] {
    if (generationOf(from) !== this.head.generation) {
      return this.stored.range(from, to, reverse, count);
    }
    const rows = inlineRows(this.head).filter(({ sortKey }) =>
      compareBytes(sortKey, from) >= 0 && compareBytes(sortKey, to) < 0
    );
    return (reverse ? rows.reverse() : rows).slice(0, count);
  }

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.stored.put(sortKey, value, expireTs);
  }

  remove(sortKey: Uint8Array): void {
    this.stored.remove(sortKey);
  }
}
