// What meta's leader and replica servers say to each other while a backup is made or restored. Codes 390-393, 409.
// Every request may be repeated: a server that has done what it asks for answers with the result. What names partitions goes to
// the shard that has them (`shardAddress`): another one says that they are not there. docs/operate/backup-restore.md.

import {
  bool,
  bytes,
  choice,
  list,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { rowBlock } from "../codec/row_block.ts";
import { defineRpc } from "./rpc.ts";

/**
 * Source of a partition: copy its tables, and later write tail and part up to the decree of the cut. A `copy` that is
 * repeated may answer `working` after `copied`: much was written since, and it copies what is new. So a cut follows a round
 * of answers that all say `copied`.
 */
export const BackupPartition = defineRpc({
  code: 390,
  name: "backup_partition",
  access: "server",
  request: {
    backup: u53,
    partition: u53,
    /** Grows when another source, or the same one anew, is asked. */
    attempt: u32,
    /** Name of the store in `--backup-stores`. */
    store: str,
    /** `release`: the run needs nothing more of it; what was linked goes, and the log is no longer kept. */
    step: choice("copy", "finish", "release"),
    /** With `finish`: the decree of the cut. */
    decree: u53,
    /** Object of the partition's part in an earlier backup of this store, whose tables are stored; "" = none. */
    previous: str,
    /** With `finish`: the partition's own count at the cut, as the hold told it; 0 = what the source knows. */
    count: u32,
  },
  response: {
    /** `copied`: tables are stored, and it waits for the cut. `finished`: the part is stored. */
    state: choice("working", "copied", "finished", "failed"),
    /** Why it failed, or what it waits for. */
    detail: str,
    tablesDecree: u53,
    bytesAll: u53,
    bytesDone: u53,
    /** What it has added to the store. */
    bytesNew: u53,
    /** The part, when `finished`. */
    object: str,
    sha256: str,
    bytes: u53,
  },
});

/** A primary in a cut. */
const heldPartition = struct({
  partition: u53,
  /** Everything up to it is committed, and nothing above it was formed. */
  decree: u53,
  /** Of the mutation `decree`, microseconds. */
  timestampUs: u53,
  ballot: u53,
  /** Why it does not hold; "" = it does. */
  problem: str,
  /** The partition's own count. */
  count: u32,
  /** The highest cut that the replica has taken, or 0. */
  lastCut: optional(u53),
});

/**
 * Form no mutation until released, or until the time is over, which counts from the arrival. Answered when everything
 * formed is committed, or the time is over.
 */
export const HoldWrites = defineRpc({
  code: 391,
  name: "hold_writes",
  access: "server",
  request: { cut: u53, partitions: list(u53, 1_000_000), holdMs: u32 },
  response: { held: list(heldPartition, 1_000_000) },
});

/** The end of a hold. */
export const ReleaseWrites = defineRpc({
  code: 392,
  name: "release_writes",
  access: "server",
  request: {
    cut: u53,
    partitions: list(u53, 1_000_000),
    /** Under which each has held, in the same order; 0 = it has not answered, and is only let go. */
    ballots: list(u53, 1_000_000),
  },
  response: {
    /** Held from the answer until now, under the same ballot, and the lease is valid. */
    lasted: list(u53, 1_000_000),
  },
});

/**
 * Archive at once what is committed in the partitions that the server leads, or led until their table was dropped. Goes to
 * the shard that has them.
 */
export const ArchiveNow = defineRpc({
  code: 409,
  name: "archive_now",
  access: "server",
  request: {
    partitions: list(u53, 1_000_000),
    /** Not before this moment by the server's clock, Unix milliseconds. */
    wall: u53,
  },
  response: {
    /** Of these the store has everything that was committed then. */
    whole: list(u53, 1_000_000),
  },
});

/** Names a part of a backup, and the state to which it is restored. */
export const restoreOrder = {
  restore: u53,
  store: str,
  /** Cluster that made the backup. */
  cluster: str,
  /** The part. */
  object: str,
  sha256: str,
  /** Name of the table that gets the rows. */
  target: str,
  step: choice("start", "cancel"),
  /** Mutations after the part's decree come from the archive, up to this decree; 0 = none. */
  decree: u53,
  /** And up to this time, microseconds; 0 = whatever its time. */
  untilUs: u53,
  /** Only these; none = all. */
  hashKeys: list(bytes, 100_000),
  /** `shift` adds `shiftMs` to every expiry. */
  ttl: choice("keep", "shift", "none"),
  /** From the moment of the backup to that of the restore: what had ended by then stays away, whatever `ttl` is. */
  shiftMs: u53,
  /**
   * `restore` writes rows. `files` looks whether every object is there, `bytes` reads them all, `rows` rebuilds the part
   * and reads every row. `read` answers with the rows of `hashKeys`.
   */
  work: choice("restore", "files", "bytes", "rows", "read"),
  /** Meta servers, through which the table is found. */
  metas: list(str, 64),
  /** When the table was made that the part is of, Unix seconds; 0 = not known. */
  createdAt: withDefault(u53, 0),
  /** Timestamp of the mutation `decree`, microseconds: another history has another one there; 0 = not known. */
  decreeUs: withDefault(u53, 0),
  /**
   * Partitions whose logs end at another time than `untilUs`. With `decree`, these are the partitions that were split from the
   * part, and each must be restored up to its own decree.
   */
  ends: withDefault(list(struct({ index: u32, untilUs: u53, decree: u53 }), 65_536), []),
  /** What becomes of the locks that are open at the end of the log (storage/objects/open_locks.ts). */
  outcomes: optional(struct({ committed: list(str), aborted: list(str), defaultExpireTs: u32 })),
  /** Present for a Redis table, whose keys are restored as wholes. `hashKeys` then also select keys by name. */
  redis: optional(
    struct({
      hasCollections: bool,
      hasPlainExpiry: bool,
      isSlotted: bool,
      colocation: optional(str),
    }),
  ),
  /** The time that the rows are restored to, in Unix ms. If it is absent, `shiftMs` gives it. */
  asOfMs: optional(u53),
  /** Bundles after `from` and up to `until`, in Unix ms, are those of another writer. */
  excluded: optional(list(struct({ from: u53, until: u53 }))),
};

/**
 * Rebuild one part and write its rows into a table of this cluster, or look whether that is possible. Goes to a server's
 * own address: any server can do it. `start` that is repeated answers how far it is; what has ended is forgotten after some
 * minutes, and a part that meta does not ask about is given up.
 */
export const RestorePartition = defineRpc({
  code: 393,
  name: "restore_partition",
  access: "server",
  request: restoreOrder,
  response: {
    state: choice("working", "finished", "failed"),
    detail: str,
    rows: u53,
    bytesAll: u53,
    bytesDone: u53,
    /** With `read`. */
    found: rowBlock,
    /** With `untilUs`: of later writes the archive may lack some, Unix milliseconds; 0 = it has all up to then. */
    lacksSince: withDefault(u53, 0),
    /** Open locks that `outcomes` does not decide. Absent: the server is too old to know `ends` and `outcomes`. */
    undecided: optional(u32),
    /** False: the server ignores `redis`. */
    knowsRedis: withDefault(bool, false),
    /** It has failed because this server cannot read the repository, which says nothing about the part. */
    lacksAccess: withDefault(bool, false),
  },
});
