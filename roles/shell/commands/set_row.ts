// Writes a row that was read from a table or a file. A Redis value may be larger than an ordinary write.

import type { Table, TableRow } from "../../../src/client/mod.ts";
import { WRITE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";

type Row = Pick<TableRow, "hashKey" | "sortKey" | "value">;

/** Whether `Table.set` would refuse a row because of its size. */
function exceedsWrite({ hashKey, sortKey, value }: Row): boolean {
  return hashKey.length + sortKey.length + value.length > WRITE_BYTES_MAX;
}

/** As `Table.set`, for a row of any size that a table can hold. @throws {StoreError} */
export function setRow(table: Table, row: Row, ttl: number): Promise<void> {
  const { hashKey, sortKey, value } = row;
  return exceedsWrite(row)
    ? table.restoreRows([{ hashKey, sortKey, value, ttl }])
    : table.set(hashKey, sortKey, value, { ttl });
}
