// Snapshots of a partition, from which a Redis gateway reads large keys page by page. docs/internals/redis-gateway.md.

import { bool, bytes, list, optional, str, struct, u32, u53 } from "../codec/field.ts";
import { LIST_MAX } from "./client_rpc.ts";
import { defineRpc } from "./rpc.ts";

/** A server releases a snapshot that has had no request for this long. */
export const SNAPSHOT_LEASE_MS = 20_000;

/** Takes a snapshot on the primary, as a linearizable read. */
export const SnapshotOpen = defineRpc({
  code: 180,
  name: "snapshot_open",
  access: "read",
  request: {
    partition: u53,
    partitionCount: u32,
    /** The raw keys of the heads whose locks it waits for; none = all of the partition. */
    keys: list(bytes, LIST_MAX),
  },
  /** `nowMs` is the time at which TTLs are evaluated, in Unix ms. */
  response: { id: str, nowMs: u53 },
});

/** Reads `keys` or a `range`, up to about 512 KiB. With neither, it only renews the lease. It is idempotent. */
export const SnapshotRead = defineRpc({
  code: 181,
  name: "snapshot_read",
  access: "read",
  request: {
    partition: u53,
    id: str,
    /** Raw keys in ascending order, packed (src/schema/packed_bytes.ts). */
    keys: bytes,
    /** Raw keys; `to` is exclusive. `headsOnly` skips members, and returns no values. */
    range: optional(struct({ from: bytes, to: bytes, reverse: bool, count: u32, headsOnly: bool })),
    releases: bool,
    /** The version of the client. */
    version: u32,
  },
  response: {
    /**
     * Packed: the stored values of the first keys, which are empty for absent rows; the sort keys and user data of a range; or
     * the hash keys of heads. Absent if the snapshot no longer exists.
     */
    rows: optional(bytes),
    /** The bound at which an incomplete range continues. */
    next: optional(bytes),
  },
});
