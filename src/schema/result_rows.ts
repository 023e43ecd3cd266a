// The format of write results that are stored in a replica's engine because they do not fit into its session window.
// docs/internals/storage.md, "Result rows".

import { compareBytes, EMPTY, utf8 } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { putU64BE } from "../base/integers.ts";
import type { SessionRecord } from "./mutation_body.ts";

/** Identifies a write within its partition. */
export type WriteId = Pick<SessionRecord, "session" | "sequence">;
type Recorded = Pick<SessionRecord, "error" | "result">;

/** The key range of all result rows, which lies among the replica's own rows. */
export const RESULT_ROWS: { readonly gte: Uint8Array; readonly lt: Uint8Array } = {
  gte: Uint8Array.of(0xff, 0xff, ...utf8("result ")),
  lt: Uint8Array.of(0xff, 0xff, ...utf8("result!")),
};

export function resultKey({ session, sequence }: WriteId): Uint8Array {
  const prefix = RESULT_ROWS.gte;
  const key = new Uint8Array(prefix.length + 16);
  key.set(prefix);
  putU64BE(key, prefix.length, session);
  putU64BE(key, prefix.length + 8, sequence);
  return key;
}

export function isResultRow(key: Uint8Array): boolean {
  return compareBytes(key, RESULT_ROWS.gte) >= 0 && compareBytes(key, RESULT_ROWS.lt) < 0;
}

/** Records a successful write whose result is in a row. A build without result rows reports an unknown outcome for it. */
export const IN_ROW: Recorded = { error: Err.SESSION_EXPIRED, result: EMPTY };
/** Records that the mutation deletes the result row of an earlier write. */
export const ROW_DELETED: Recorded = { error: Err.SESSION_EXPIRED, result: undefined };

export function isInRow({ error, result }: Recorded): boolean {
  return error === Err.SESSION_EXPIRED && result !== undefined;
}

export function isRowDeleted({ error, result }: Recorded): boolean {
  return error === Err.SESSION_EXPIRED && result === undefined;
}
