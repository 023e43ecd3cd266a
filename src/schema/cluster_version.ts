// Versions number the features that need the cooperation of other servers. A replica server reports its version in its beacons,
// and the meta leader sends the lowest one, the cluster version, with routes. Nothing is stored, so a rollback lowers it again.
// docs/internals/meta.md, "Cluster version".

/** The features, by the version that introduced them. A new one gets the next number. */
export const Version = {
  /** Nothing is known: a server or a proxy does not report versions, or the leader has not heard from a server yet. */
  UNKNOWN: 0,
  /** Transactions across partitions. Commit ed72639b supports them too, but reports no version. */
  TRANSACTIONS: 1,
  /** Locks on several hash keys, and frames, mutations and rows of more than 16 MiB. */
  LARGE_WRITES: 2,
  /** Group leases, by which a partition serves while no meta server leads. */
  GROUP_LEASES: 2,
  /** Pipelines of Redis commands, which a server may execute in part. */
  PIPELINES: 2,
  /** The formats of Redis keys that redis_formats.ts controls. */
  REDIS_FORMATS: 3,
  /** Transactions of more than 24 MiB, or with more than 100,000 changes of one hash key. */
  LARGE_SCRIPTS: 4,
  /** Rank indexes of Redis sets and hashes. */
  NAME_RANKS: 4,
  /** Backup tails in several objects. Commit 88cba0c5 reads them too, but reports version 4. */
  TAIL_PIECES: 5,
  /** Sessions that are closed by their clients, or expire. */
  SESSION_EXPIRY: 5,
  /** Locks and commit records that are described by their own rows instead of a list. */
  TRANSACTION_ROWS: 6,
  /** Restores that omit the bundles of another writer. */
  WRITER_CHOICE: 6,
} as const;

/** The version of this build. */
export const OWN_VERSION: number = Version.TRANSACTION_ROWS;

/** The version of a replica group's member, by its response to a group check. */
export function memberVersion(
  reply: { readonly knowsLocks: boolean; readonly version: number },
): number {
  return reply.knowsLocks ? Math.max(reply.version, Version.TRANSACTIONS) : Version.UNKNOWN;
}
