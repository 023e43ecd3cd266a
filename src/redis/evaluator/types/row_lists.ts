// List replies whose items are the names or values of rows. While the rows are in a page of the engine, they are copied from there
// to the response without an object for each item. docs/internals/storage.md, "Range reads".

import { copyWords, viewOf } from "../../../base/bytes.ts";
import { varintSize } from "../../../base/varint.ts";
import { OFFSETS_PER_ROW } from "../../../schema/row_page.ts";
import { VALUE_HEADER_BYTES } from "../../../schema/value_format.ts";
import { MEMBER_HEAD_BYTES, nameIn } from "../formats/heads.ts";
import type { Row } from "../formats/rows.ts";
import { bytes, deferredList, putBytesHead, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { PageRow } from "../view/found_rows.ts";
import { collect, type ListKind, listReply, type Pages } from "../view/paging.ts";

/** The parts of each row that become items. */
export type Columns = readonly ("name" | "value")[];

/** Fewer rows are cheaper as objects. */
const DEFERRED_ROWS_MIN = 8;

/** As {@link listReply}. */
export function rowsReply(
  context: CommandContext,
  kind: ListKind,
  pages: () => Pages<Row>,
  columns: Columns,
  length?: number,
): Reply {
  if (context.mode.kind === "paged") {
    const items = function* (): Pages<Reply> {
      for (const rows of pages()) yield itemsOf(rows, columns);
    };
    return listReply(context, kind, items, length);
  }
  const rows = collect(pages());
  if (rows.length < DEFERRED_ROWS_MIN || !rows.every((row) => row instanceof PageRow)) {
    return { kind, items: itemsOf(rows, columns) };
  }
  let size = 0;
  for (const row of rows) {
    for (const column of columns) {
      const length = endOf(row, column) - startOf(row, column);
      size += 1 + varintSize(length) + length;
    }
  }
  const put = (target: Uint8Array, at: number): number => putRows(rows, columns, target, at);
  const count = rows.length * columns.length;
  return deferredList(kind, { count, size, put, create: () => itemsOf(rows, columns) });
}

function itemsOf(rows: readonly Row[], columns: Columns): Reply[] {
  const items = Array<Reply>(rows.length * columns.length);
  let at = 0;
  for (const row of rows) {
    for (const column of columns) items[at++] = bytes(column === "name" ? nameIn(row) : row.value);
  }
  return items;
}

function startOf(
  { page: { offsets }, index, sortKeyAt }: PageRow,
  column: Columns[number],
): number {
  return column === "name"
    ? offsets[OFFSETS_PER_ROW * index]! + sortKeyAt + MEMBER_HEAD_BYTES
    : offsets[OFFSETS_PER_ROW * index + 2]! + VALUE_HEADER_BYTES;
}

function endOf({ page: { offsets }, index }: PageRow, column: Columns[number]): number {
  return offsets[OFFSETS_PER_ROW * index + (column === "name" ? 1 : 3)]!;
}

function putRows(
  rows: readonly PageRow[],
  columns: Columns,
  target: Uint8Array,
  at: number,
): number {
  const view = viewOf(target);
  for (const row of rows) {
    for (const column of columns) {
      const [start, end] = [startOf(row, column), endOf(row, column)];
      const source = column === "name" ? row.page.keyView : row.page.valueView;
      at = copyWords(source, start, end, view, putBytesHead(target, at, end - start));
    }
  }
  return at;
}
