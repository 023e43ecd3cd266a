// The rows of a range as a command sees them. Their parts are allocated on demand, because most commands use only one, and are
// not kept, because the garbage collector would copy them.

import { EMPTY } from "../../../base/bytes.ts";
import type { RowPage } from "../../../schema/row_page.ts";
import { userDataOf, VALUE_HEADER_BYTES } from "../../../schema/value_format.ts";
import type { Row } from "../formats/rows.ts";

/** A row that was read from a span. */
export class SpanRow implements Row {
  constructor(
    private readonly key: Uint8Array,
    private readonly stored: Uint8Array,
    private readonly sortKeyAt: number,
  ) {}

  get sortKey(): Uint8Array {
    return this.sortKeyFrom(0);
  }

  sortKeyFrom(offset: number): Uint8Array {
    return this.key.subarray(this.sortKeyAt + offset);
  }

  get sortKeyBytes(): number {
    return this.key.length - this.sortKeyAt;
  }

  get value(): Uint8Array {
    return this.stored.length === VALUE_HEADER_BYTES ? EMPTY : userDataOf(this.stored);
  }
}

/** A row that is still in the page of the engine. */
export class PageRow implements Row {
  constructor(
    readonly page: RowPage,
    readonly index: number,
    readonly sortKeyAt: number,
  ) {}

  get sortKey(): Uint8Array {
    return this.sortKeyFrom(0);
  }

  sortKeyFrom(offset: number): Uint8Array {
    return this.page.key(this.index, this.sortKeyAt + offset);
  }

  get sortKeyBytes(): number {
    return this.page.keyLength(this.index) - this.sortKeyAt;
  }

  get value(): Uint8Array {
    const isEmpty = this.page.valueLength(this.index) === VALUE_HEADER_BYTES;
    return isEmpty ? EMPTY : this.page.value(this.index, VALUE_HEADER_BYTES);
  }
}
