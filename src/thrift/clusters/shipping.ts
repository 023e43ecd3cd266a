// Rows of ours as the writes that the duplication of Apache Pegasus ships: the same message that clusters of it send here
// (duplicate.ts). docs/internals/duplication.md, "Apache Pegasus clusters".

import { OutBuffer } from "../../base/out_buffer.ts";
import { expireTsOf, timestampUsOf, userDataOf } from "../../schema/value_format.ts";
import { ThriftWriter, Type } from "../binary.ts";
import { bool, errorName, i32, i64, type Kind, list, type Of, struct, text } from "../fields.ts";
import { blob } from "./link.ts";

const i8: Kind<number> = {
  type: Type.I8,
  absent: () => 0,
  read: (from) => from.u8(),
  write: (to, value) => to.u8(value),
};

const ENTRY = struct({
  timestampUs: [1, i64],
  task: [2, errorName],
  raw: [3, blob],
  cluster: [4, i8],
  /** An older version must not take the place of a newer one. */
  comparesVersions: [5, bool],
});

/** See the file comment. */
export const SHIP = {
  name: "RPC_RRDB_RRDB_DUPLICATE",
  request: struct({ entries: [1, list(ENTRY)] }),
  response: struct({ error: [1, i32], hint: [2, text] }),
};

/** A row in its stored form, which may be a tombstone. */
export interface ShippedRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/**
 * Encodes a row as a put. Apache Pegasus applies a shipped delete without comparing versions, so a
 * tombstone is sent as what it also is here: an empty row that expired in 2016.
 *
 * @param cluster The ID of this cluster.
 */
export function writeOf({ key, value }: ShippedRow, cluster: number): Of<typeof ENTRY> {
  const out = new OutBuffer();
  const to = new ThriftWriter(out);
  to.field(Type.STRUCT, 0);
  to.blobField(1, key);
  to.blobField(2, userDataOf(value));
  to.i32Field(3, expireTsOf(value) | 0);
  to.stop();
  to.stop();
  return {
    timestampUs: timestampUsOf(value),
    task: "RPC_RRDB_RRDB_PUT",
    raw: out.take(),
    cluster,
    comparesVersions: true,
  };
}
