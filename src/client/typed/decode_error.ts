// The error for a stored key or value that a typed table cannot decode.

import { Err, shareAcrossCopies, StoreError } from "../../base/errors.ts";
import { bytesOf, type Data } from "../options.ts";

/** Bytes of a key that a message shows. */
const SHOWN_BYTES_MAX = 100;

/** Where a stored key or value was read. */
export interface RowLocation {
  readonly hashKey: Data;
  readonly sortKey: Data;
  /** Of a row in a change feed. */
  readonly position?: string;
  /** The call has already written something. */
  readonly isWritten?: boolean;
}

/** A stored key or value cannot be decoded. Its code is INVALID_DATA, and its `cause` is what the codec threw. */
export class DecodeError extends StoreError {
  /** Name of the table. */
  readonly table: string;
  /** The hash key of the row as it is stored, for use with the `raw` table. */
  readonly hashKey: Uint8Array;
  /** The sort key of the row as it is stored. */
  readonly sortKey: Uint8Array;
  /** In a change feed, the position after this row: pass it as `from` to skip the row. */
  declare readonly position?: string;

  /** @internal */
  constructor(table: string, row: RowLocation, problem: string, cause: unknown) {
    const hashKey = new Uint8Array(bytesOf("hashKey", row.hashKey));
    const sortKey = new Uint8Array(bytesOf("sortKey", row.sortKey));
    const where = `table "${table}", hash key ${showKey(hashKey)}, sort key ${showKey(sortKey)}`;
    const isPartlyDone = row.isWritten === true;
    const text = `${isPartlyDone ? "The write was applied. " : ""}${problem} (${where})`;
    super(Err.INVALID_DATA, text, { cause, isPartlyDone });
    this.table = table;
    this.hashKey = hashKey;
    this.sortKey = sortKey;
    if (row.position !== undefined) this.position = row.position;
  }
}

shareAcrossCopies(DecodeError, "DecodeError");

/** A key in double quotes, with the escapes of the shell for bytes that are not printable ASCII. */
function showKey(key: Uint8Array): string {
  const shown = Array.from(key.subarray(0, SHOWN_BYTES_MAX), (byte) => {
    const isPlain = byte >= 0x20 && byte < 0x7f && byte !== 0x22 && byte !== 0x5c;
    return isPlain ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, "0")}`;
  });
  return `"${shown.join("")}"${key.length > SHOWN_BYTES_MAX ? "..." : ""}`;
}
