// The requests that this product sends to an Apache Pegasus cluster as a client.

import { OutBuffer } from "../../base/out_buffer.ts";
import { expireTsOf, timestampUsOf, userDataOf } from "../../schema/value_format.ts";
import { APP_INFO } from "../admin/tables.ts";
import { ThriftWriter, Type } from "../binary.ts";
import {
  bool,
  errorName,
  hostPort,
  i32,
  i64,
  type Kind,
  list,
  map,
  type Of,
  optional,
  struct,
  text,
} from "../fields.ts";
import { CONFIG_FIELDS } from "../routing.ts";
import { blob } from "./link.ts";

export const LIST_TABLES = {
  name: "RPC_CM_LIST_APPS",
  request: struct({ status: [1, i32] }),
  response: struct({ err: [1, errorName], tables: [2, list(APP_INFO)] }),
};
export const AVAILABLE = 1;

export const ROUTES = {
  name: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX",
  request: struct({ table: [1, text], indices: [2, list(i32)] }),
  response: struct({
    err: [1, errorName],
    tableId: [2, i32],
    partitionCount: [3, i32],
    isStateful: [4, bool],
    partitions: [
      5,
      list(struct({
        ...CONFIG_FIELDS,
        // Newer servers tell names, too.
        hostPrimary: [9, optional(hostPort)],
        hostSecondaries: [10, list(hostPort)],
        hostLastDrops: [11, list(hostPort)],
      })),
    ],
  }),
};

export const DUPLICATIONS = {
  name: "RPC_CM_QUERY_DUPLICATION",
  request: struct({ table: [1, text] }),
  response: struct({
    err: [1, errorName],
    tableId: [3, i32],
    entries: [
      4,
      list(struct({
        id: [1, i32],
        status: [2, i32],
        cluster: [3, text],
        createdAt: [4, i64],
        table: [8, optional(text)],
        // Sent from 2.6 on. The confirmed decree is -1 until the primary has reported one.
        partitions: [11, optional(map(i32, struct({ confirmed: [1, i64] })))],
      })),
    ],
  }),
};

const KEY_VALUE = struct({ key: [1, blob], value: [2, blob], expireTs: [3, optional(i32)] });
/** Contexts are no numbers that must be safe. */
const context: Kind<bigint> = {
  ...i64,
  absent: () => -1n,
  read: (from) => from.i64(),
  write: (to, value) => to.i64(value),
};
export const BATCH = struct({ error: [1, i32], rows: [2, list(KEY_VALUE)], context: [3, context] });
export const OPEN_SCAN = {
  name: "RPC_RRDB_RRDB_GET_SCANNER",
  request: struct({
    startKey: [1, blob],
    stopKey: [2, blob],
    startInclusive: [3, bool],
    stopInclusive: [4, bool],
    batchSize: [5, i32],
    noValue: [6, bool],
    hashKeyFilter: [7, i32],
    hashKeyPattern: [8, blob],
    sortKeyFilter: [9, i32],
    sortKeyPattern: [10, blob],
    /** Rows that belong to another partition since a split are left out. */
    validates: [11, bool],
    returnExpireTs: [12, bool],
    fullScan: [13, bool],
  }),
  response: BATCH,
};
export const SCAN = {
  name: "RPC_RRDB_RRDB_SCAN",
  request: struct({ context: [1, context] }),
  response: BATCH,
};

export const REMOVE = {
  name: "RPC_RRDB_RRDB_REMOVE",
  request: blob,
  response: struct({ error: [1, i32] }),
};

export const COMMAND = {
  name: "RPC_CLI_CLI_CALL",
  request: struct({ command: [1, text], args: [2, list(text)] }),
  response: text,
};

/** The first step of a SASL login. */
export const NEGOTIATE = {
  name: "RPC_NEGOTIATION",
  request: struct({ status: [1, i32], message: [2, blob] }),
  response: struct({ status: [1, i32], message: [2, blob] }),
};
export const LIST_MECHANISMS = 1;
export const MECHANISMS_LISTED = 2;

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

/**
 * Rows of ours as the writes that the duplication of Apache Pegasus ships: the same message that clusters of it send here
 * (duplicate.ts). docs/internals/duplication.md, "Apache Pegasus clusters".
 */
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
