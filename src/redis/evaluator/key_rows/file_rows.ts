// Turns a row of a file into the row that a Redis table stores. The file may come from a table with another layout.

import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { headFromFile, stringRow } from "../formats/head_row.ts";
import { hashKeyIn, isInternal, isMemberRow, nameOf } from "./names.ts";
import type { FullRow } from "./stored_key.ts";

export interface FileRowOptions {
  readonly layout: RedisLayout;
  /** If present, the rows are the names and values of strings in this database, and not stored rows. */
  readonly database?: number | undefined;
  readonly nowMs: number;
  /** For keys and other rows without a TTL, in seconds since 2016; 0 = none. */
  readonly defaultExpireTs: number;
}

/** @returns What is wrong with the row, as text, if the table cannot take it. */
export function rowFromFile(row: FullRow, options: FileRowOptions): FullRow | string {
  const { layout, database, nowMs, defaultExpireTs } = options;
  const { sortKey, expireTs } = row;
  const isHead = sortKey.length === 0;
  if (database !== undefined && !isHead) {
    return "With --database, a row is a Redis string and has no sort key";
  }
  const name = database === undefined ? nameOf(row.hashKey) : { database, key: row.hashKey };
  if (name === undefined || !(isHead || isMemberRow({ ...layout, hasCollections: true }, row))) {
    return { ...row, expireTs: expireTs || defaultExpireTs };
  }
  const hashKey = hashKeyIn(layout, name);
  const { value } = database === undefined ? row : stringRow(row.value);
  if (!isHead) return { hashKey, sortKey, value, expireTs: 0 };
  const head = headFromFile({ value, expireTs }, nowMs, isInternal(name) ? 0 : defaultExpireTs);
  return { hashKey, sortKey, ...head };
}
