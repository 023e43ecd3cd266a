// How tables from outside reach the members of a partition, and what operators say about it. Codes 420-429.
// docs/develop/bulk-load.md, "Loading"; docs/internals/replication.md, "§20 Bulk load" (§20).

import {
  bool,
  bytes,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { restoreOrder } from "./backup_rpc.ts";
import { defineRpc, defineTableChange, meantTable, seenRevision } from "./rpc.ts";

/** Meta's leader to a member of a partition. Every order may be repeated: the answer says how far it is. */
export const TakePart = defineRpc({
  code: 420,
  name: "take_part",
  access: "server",
  request: {
    /** Number of the load; a later one has a larger number. */
    load: u53,
    partition: u53,
    /**
     * `copy`: have the part here, whole and checked. `take`, to the primary: all members take it in. `pause`: copy no
     * more for now. `release`: the part is not wanted any more.
     */
    step: choice("copy", "take", "pause", "release"),
    /** Name of the store in `--backup-stores`, and the folder of the set. */
    store: str,
    folder: str,
    /** Of the text of `set.json`, hex: with it everything below can be proven. */
    sha256: str,
    /** Partitions of the table when the load began: with another number its rows belong elsewhere. */
    parts: u32,
    /** The partition shall have these rows only. */
    replace: bool,
  },
  response: {
    /** `ready`: the part waits here. `taken`: its rows are the partition's. */
    state: choice("working", "ready", "taken", "failed"),
    /** Why it failed, or what it waits for. */
    detail: str,
    bytesAll: u53,
    bytesDone: u53,
    /**
     * Of a table that lives in several clusters: whether the log has the rows yet, which brings them to the others.
     * `unknown`: the server is of a version that does not see to that.
     */
    logged: withDefault(choice("unknown", "some", "all"), "unknown"),
  },
});

/** A restore is the first load of its table. Bulk loads are numbered by their start times. */
export const RESTORE_LOAD = 1;

/** What a member has rebuilt from a part of a backup. */
const restoredPart = struct({
  /** Identifies the replayed mutations. Members may differ if the log archive grew while they read it. */
  history: str,
  /** These three are as in `restore_partition`. */
  rows: u53,
  lacksSince: u53,
  undecided: u32,
});
export type RestoredPart = Of<typeof restoredPart>;

/** As `take_part`, for a part of a backup that becomes the database of a new table's partition. */
export const InstallPart = defineRpc({
  code: 423,
  name: "install_part",
  access: "server",
  request: {
    partition: u53,
    step: choice("copy", "take", "release"),
    parts: u32,
    /** A `take` applies only to the members of this ballot, whose results the sender has compared. */
    ballot: u53,
    backup: struct(restoreOrder),
    /** The address of the shard whose files it copies. Without one, or if either is too old, it reads the repository. */
    source: optional(str),
  },
  response: {
    state: choice("working", "ready", "taken", "failed"),
    detail: str,
    bytesAll: u53,
    bytesDone: u53,
    /** Present from `ready` on, unless the server has restarted since `taken`. */
    restored: optional(restoredPart),
    /** Why it has `failed`. Unless the failure is permanent, it is reported once, and a later `copy` retries. */
    cause: withDefault(choice("permanent", "transient", "repository"), "permanent"),
  },
});

/** Lists the files of a restored part that is ready, for another member. */
export const ListPart = defineRpc({
  code: 424,
  name: "list_part",
  access: "server",
  request: { partition: u53 },
  response: {
    /** Changes if the part is built again. */
    build: u53,
    restored: restoredPart,
    files: list(struct({ name: str, bytes: u53 }), 1_000_000),
  },
});

/** Reads up to `length` bytes of one of those files. */
export const ReadPart = defineRpc({
  code: 425,
  name: "read_part",
  access: "server",
  request: { partition: u53, name: str, offset: u53, length: u32 },
  /** The checksum is a CRC-32, and the pause keeps the source within its rate limit. */
  response: { data: bytes, checksum: u32, pauseMs: u53 },
});

/** How a load stands. */
export const loadStatus = struct({
  /** `none`: there was never one. */
  state: choice("none", "copying", "paused", "ingesting", "succeeded", "canceled", "failed"),
  load: u53,
  store: str,
  folder: str,
  replace: bool,
  rows: u53,
  /** Unix milliseconds; 0 = not yet. */
  startedAt: u53,
  endedAt: u53,
  /** Over all members. */
  bytesAll: u53,
  bytesDone: u53,
  partitions: u32,
  /** Partitions all of whose members have their part, and those that have taken it in. */
  ready: u32,
  taken: u32,
  /** Who is waited for, and why; or why it failed. */
  detail: str,
  /** Rows of the set that had expired when the load began. */
  expired: withDefault(u53, 0),
  /**
   * Loaded rows bypass the log, so a table with a log archive needs a backup after the load. `pending`: its policy is making one.
   * `missing`: that has failed, or no enabled policy archives the table.
   */
  backup: withDefault(choice("unneeded", "pending", "done", "missing"), "unneeded"),
});
export type LoadStatus = Of<typeof loadStatus>;

/** How the last load of a table stands. */
export const QueryBulkLoad = defineRpc({
  code: 422,
  name: "query_bulk_load",
  access: "user",
  touches: ({ table }) => [{ table, right: "admin" }],
  request: { table: str },
  response: { status: loadStatus },
});

/** Begins a load of a table, or stops, continues or ends it. */
export const BulkLoad = defineTableChange({
  code: 421,
  name: "bulk_load",
  access: "user",
  touches: ({ table, action, store }) => [
    { table, right: "admin" },
    ...(action === "start" ? [{ store }] : []),
  ],
  audited: true,
  changedTable: ({ table }) => table,
  request: {
    table: str,
    action: choice("start", "pause", "restart", "cancel"),
    /** With `start`. */
    store: str,
    folder: str,
    replace: bool,
    meant: meantTable,
    /**
     * With `start`: the table's last load that the sender knows of. After another one the request has come late, or twice, and
     * would put the set over newer rows.
     */
    after: optional(u53),
    revision: seenRevision,
  },
  response: { status: loadStatus },
});
