// The logical writes a primary accepts, before translation into physical operations. Each kind has an entry in ops.ts.

import type { OctalOption } from "../../src/schema/int64_text.ts";
import type { DupRole } from "../../src/schema/dup_records.ts";
import type { CheckType } from "../../src/schema/messages/client_rpc.ts";
import type { DupPosition, DupSource, SeenUntil } from "../../src/schema/messages/dup_rpc.ts";
import type { RulePass } from "../../src/schema/rule_pass.ts";
import type {
  TransactionName,
  TransactionPart,
  TransactionParty,
  TransactionVoter,
} from "../../src/schema/messages/transaction_records.ts";
import type { StructureOp } from "./redis/structure_op.ts";

/** A key and its new value; `expireTs` in seconds since 2016, 0 = never. */
export interface PutRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expireTs: number;
}

interface Check extends OctalOption {
  /** Raw key of the checked row. */
  readonly checkKey: Uint8Array;
  readonly checkType: CheckType;
  readonly checkOperand: Uint8Array;
  readonly returnCheckValue: boolean;
}

/** A row that was read, and what shall become of it. */
export interface Amendment {
  readonly key: Uint8Array;
  /** Of the version that was read, microseconds. */
  readonly timestampUs: number;
  /** Its new end, seconds since 2016; `undefined` = it is deleted. */
  readonly expireTs: number | undefined;
}

export type { StructureOp };

export type WriteOp =
  /** Of tables that live in several clusters (storage/rows/versions.ts). */
  | MergeOp
  | TakeOp
  | ForgetOp
  | RoleOp
  | RenewOp
  | AdoptOp
  /** Answers with the decree, which names the session. */
  | { readonly kind: "openSession" }
  /** Moves decrees along without effect: reconciliation barrier, idle heartbeat. */
  | { readonly kind: "empty" }
  | {
    readonly kind: "put";
    readonly rows: readonly PutRow[];
    /** The rows have hash keys of their own; otherwise they share one. */
    readonly isMixed?: true;
  }
  | { readonly kind: "remove"; readonly keys: readonly Uint8Array[]; readonly returnCount: boolean }
  /** `expireTs`: 0 keeps, > 0 sets, -1 clears. */
  | OctalOption & {
    readonly kind: "incr";
    readonly key: Uint8Array;
    readonly increment: bigint;
    readonly expireTs: number;
  }
  /** Rewrites a row, if it exists, with another expiry; 0 = never. */
  | { readonly kind: "expire"; readonly key: Uint8Array; readonly expireTs: number }
  | ({ readonly kind: "checkAndSet"; readonly row: PutRow } & Check)
  | ({
    readonly kind: "checkAndMutate";
    readonly mutations: readonly (PutRow | { readonly key: Uint8Array; readonly remove: true })[];
  } & Check)
  /** Commands on data structures (docs/internals/redis-format.md): all of them, or none if a key is not as it was watched. */
  | StructureOp
  /** Deletes rows that are expired at `nowSeconds` (since 2016) and still so when translated. */
  | { readonly kind: "sweep"; readonly keys: readonly Uint8Array[]; readonly nowSeconds: number }
  /** Changes rows that are still as they were read, and writes how far the pass has come. */
  | {
    readonly kind: "amend";
    readonly rows: readonly Amendment[];
    /** Its `removed` and `changed` are those before this write. */
    readonly pass: RulePass;
  }
  | { readonly kind: "transaction"; readonly step: TransactionStep };

/** The operation of one kind. */
export type OpOf<Kind extends WriteOp["kind"]> = Extract<WriteOp, { kind: Kind }>;

/** What a partition does for a transaction over several hash keys (docs/internals/transactions.md). */
export type TransactionStep =
  | {
    readonly kind: "lock";
    /** Each hash key once. The first one names the lock. */
    readonly parts: readonly TransactionPart[];
    readonly name: TransactionName;
    readonly user: string;
    /** When the transaction began, if it has priority over younger ones that wait for the same hash keys. */
    readonly since?: number | undefined;
    /** How much longer than usual the client may take before the lock is resolved without it. */
    readonly extraMs?: number;
    /** The lock is a part of the commit; the home's has all parties, others none. Absent = the commit comes later. */
    readonly voters?: readonly TransactionVoter[];
  }
  | {
    readonly kind: "commit";
    readonly parts: readonly TransactionPart[];
    /** None: it is an ordinary write. */
    readonly parties: readonly TransactionParty[];
    readonly name: TransactionName;
  }
  /** A lock becomes rows, or goes. `user`: only if it is this user's; absent = a server says so. */
  | {
    readonly kind: "settle";
    readonly hashKey: Uint8Array;
    readonly name: TransactionName;
    readonly isCommitted: boolean;
    readonly user?: string | undefined;
  }
  /** Answers "done" if the hash key is locked for a transaction, else "givenUp"; takes the place of a prepare that has not come. */
  | { readonly kind: "vote"; readonly hashKey: Uint8Array; readonly name: TransactionName }
  /** Answers "done" if the record of a transaction is here, "open" if it is staged, else "givenUp"; changes nothing. */
  | { readonly kind: "find"; readonly name: TransactionName }
  /** Takes the place of a commit that has not come. */
  | { readonly kind: "giveUp"; readonly name: TransactionName }
  /** All parties have settled. */
  | { readonly kind: "close"; readonly name: TransactionName }
  /** Locks and records of hash keys that are another partition's since a split. */
  | { readonly kind: "shed"; readonly hashKeys: readonly Uint8Array[] };

/** Rows that another cluster sends, and how far they bring what is known of it. */
export interface MergeOp {
  readonly kind: "merge";
  readonly source: DupSource;
  /**
   * `ship`: what follows `after` in the source's log. `begin`: its log is shipped from `upTo` on, whatever was before.
   * `compare`: what differed in a range of its rows. `again`: it shall compare all of its rows, as for the first time.
   */
  readonly step: "ship" | "begin" | "compare" | "again";
  readonly after: DupPosition;
  readonly upTo: DupPosition;
  /** Values as they are stored, with their versions; one for each key. */
  readonly rows: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[];
  /** With `begin`: rows are compared from now on. */
  readonly isComparing: boolean;
  /** With `compare`: number of the comparison. */
  readonly walk: number;
  /** With `compare`: rows up to this key are compared now; empty = all are, absent = no more than before. */
  readonly compared: Uint8Array | undefined;
  /** With `begin`: the source has lost the history that the position before is of. */
  readonly isLost: boolean;
  /** With `begin`: when the source got a role first, microseconds. @default as before */
  readonly sinceUs?: number;
  /** The own count of the partition by which the source chose the rows; 0 = it does not say. @default as before */
  readonly ownCount?: number;
  /** What has been seen of other clusters than the source. */
  readonly seen: readonly SeenUntil[];
}

/** Rows of another cluster that tells no position: in any order, any number of times. */
export interface TakeOp {
  readonly kind: "take";
  /** Values as they are stored, with their versions. */
  readonly rows: MergeOp["rows"];
  /** The lowest version for rows that have lost their timestamp, in microseconds. Absent: they are taken as they are. */
  readonly undatedUs?: number | undefined;
}

/** Removes tombstones, and rows that have ended, if they still have these versions. */
export interface ForgetOp {
  readonly kind: "forget";
  readonly rows: readonly { readonly key: Uint8Array; readonly versionUs: number }[];
  /** Seconds since 2016. */
  readonly nowSeconds: number;
}

/** Who may write the table, from the next write on. A smaller term changes nothing. */
export interface RoleOp {
  readonly kind: "role";
  readonly role: DupRole;
}

/** Writes rows of tables from outside again, with versions of this cluster, and deletes what they replace: for the log. */
export interface AdoptOp {
  readonly kind: "adopt";
  readonly keys: readonly Uint8Array[];
  /** How far the partition was when they were read, and how many tables it had: if that has changed, nothing is done. */
  readonly after: Uint8Array;
  readonly loads: number;
  /** How far it is then; empty = through. */
  readonly until: Uint8Array;
}

/** Writes rows again as they are, or that they are not there, as versions that all clusters take. */
export interface RenewOp {
  readonly kind: "renew";
  readonly rows: readonly {
    readonly key: Uint8Array;
    /** The new version is above this one, microseconds. */
    readonly us: number;
  }[];
}
