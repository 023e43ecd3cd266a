// What a replica knows of its table, and what follows from it for every request: whether the key belongs here,
// whether the table turns the request away, whether it is one too many. Pure: time is passed in. Invariant: a
// request for a key of another partition never reaches the engine, so a client with an old partition count can
// neither lose a write nor miss a row. docs/internals/data-encoding.md, "Ownership", "Throttling".

import { compareBytes, EMPTY } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { indexOf, type PartitionId } from "../../../src/base/ids.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";
import {
  denial,
  mayUse,
  NO_RIGHTS,
  OR_GUEST,
  type Principal,
  type TableRights,
} from "../../../src/schema/access.ts";
import { ownsWrite } from "../../../storage/rows/ops.ts";
import { type DupRole, isLater, takesWrites } from "../../../src/schema/dup_records.ts";
import {
  decodeKey,
  nextHashKey,
  ownsKey,
  partitionIndexOf,
} from "../../../src/schema/key_format.ts";
import { NO_ENVS, type TableEnvs } from "../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { READ_DEFAULTS, type ReadLimits } from "./reads.ts";
import { RateThrottle, ReadBytesLimit, type Verdict } from "./throttle.ts";

/** A read slower than this is logged unless the table says otherwise, ms. */
const SLOW_READ_MS = 100;

/** Whether a row with this raw key is shown. */
export type RowFilter = (key: Uint8Array) => boolean;

interface KeyRange {
  readonly startKey: Uint8Array;
  readonly stopKey: Uint8Array;
}

type TableRevision = Pick<TableInfo, "name" | "status" | "revision">;

/** See the file comment. One per replica. */
export class PartitionGuard {
  /** Bounds of reads, with the table's own time limit. */
  limits: ReadLimits = READ_DEFAULTS;
  /** Reads slower than this are logged, ms. */
  slowReadMs = SLOW_READ_MS;
  readonly readBytes = new ReadBytesLimit();
  readonly #index: number;
  /** 0 until the table is known: then nothing is refused for its key. */
  #partitionCount: number;
  #envs: TableEnvs = NO_ENVS;
  /** Administrators alone until meta has told. */
  #rights: TableRights = NO_RIGHTS;
  #tableName = "";
  /** When the table got another name, monotonic ms; -Infinity = not since this server knows it. */
  renamedAt = -Infinity;
  /** The last description of the table. */
  #table: TableRevision | undefined;
  /** The table has certainly not been dropped since this revision. */
  #availableSince = 0;
  /** Rows of the other half are stored here, from before the partition became two. */
  hasForeignRows = false;
  #isSplitting = false;
  /** When the own count changed last, monotonic ms. */
  #splitAt = -Infinity;
  /** As meta said last; the translator obeys the one in the partition's log. */
  #role: DupRole | undefined;
  /** Clusters that take the writes of clients instead; none = this one does. */
  writesGoTo: readonly number[] = [];
  readonly #reads = new RateThrottle();
  readonly #staleReads = new RateThrottle();
  readonly #writes = new RateThrottle();
  readonly #writeBytes = new RateThrottle();

  /** @param partitionCount Of the table, as stored with the replica; 0 = unknown. */
  constructor(partition: PartitionId, partitionCount = 0) {
    this.#index = indexOf(partition);
    this.#partitionCount = partitionCount;
  }

  /** The partition's own count; 0 = not known yet. */
  get count(): number {
    return this.#partitionCount;
  }

  /** All keys of the table are here, and stay. */
  get isWhole(): boolean {
    return this.#partitionCount === 1 && !this.#isSplitting;
  }

  get envs(): TableEnvs {
    return this.#envs;
  }

  /** Takes over what meta says about the table. @param nowMs Monotonic ms. */
  configure(
    partitionCount: number,
    envs: TableEnvs,
    nowMs: number,
    tableName = "",
    isSplitting = false,
  ): void {
    this.#isSplitting = isSplitting;
    this.#rights = envs.rights;
    const isRenamed = this.#tableName !== "" && tableName !== this.#tableName;
    if (isRenamed) this.renamedAt = nowMs;
    this.#tableName = tableName;
    // Only the replica's core knows when that changes.
    this.#partitionCount ||= partitionCount;
    this.#envs = envs;
    if (envs.role === undefined || isLater(envs.role, this.#role)) this.takeRole(envs.role);
    this.#shareOut(nowMs);
    this.slowReadMs = envs.slowReadMs ?? SLOW_READ_MS;
    const { rangeTimeMs = READ_DEFAULTS.rangeTimeMsMax } = envs;
    this.limits = { ...READ_DEFAULTS, rangeTimeMsMax: rangeTimeMs === 0 ? Infinity : rangeTimeMs };
  }

  /** Follows the table's revisions. A change of name across several of them may have been a drop and a recall. */
  noteRevision(table: TableRevision): void {
    const before = this.#table;
    const isContinuous = before?.status === "available" &&
      (table.name === before.name || table.revision === before.revision + 1);
    // A metadata store that was rebuilt may count from an earlier revision.
    this.#availableSince = Math.min(isContinuous ? this.#availableSince : Infinity, table.revision);
    this.#table = table;
  }

  /**
   * Whether the table may have been dropped and recalled since a client resolved its name. A drop frees the name at once, so
   * the client may have meant the table that got it next.
   */
  isRecalledSince(revision = 0): boolean {
    return revision !== 0 && revision < this.#availableSince;
  }

  /** Who may write from now on. */
  takeRole(role: DupRole | undefined): void {
    this.#role = role;
    const isOwn = role === undefined || takesWrites(role);
    this.writesGoTo = isOwn ? [] : role.next ?? role.masters;
  }

  /** The table follows another cluster's, or shares its writes. */
  get isOneOfSeveral(): boolean {
    return this.#role !== undefined &&
      (this.writesGoTo.length > 0 || this.#role.masters.length > 1);
  }

  /** No cluster takes writes: they go over to another one. */
  get isHandedOver(): boolean {
    return this.#role?.next !== undefined;
  }

  /** The partition's own count from now on. @param isSplit Rows of the other half are here. @param nowMs Monotonic ms */
  own(count: number, isSplit: boolean, nowMs: number): void {
    if (isSplit) this.#splitAt = nowMs;
    this.hasForeignRows ||= isSplit;
    if (count === this.#partitionCount) return;
    this.#partitionCount = count;
    this.#shareOut(nowMs);
  }

  /**
   * A start found rows of the other half. It is not known since when, but they stay for a while after a split: for those
   * who may not have heard of it, it was just now.
   */
  foundSplit(nowMs: number): void {
    this.#splitAt = nowMs;
  }

  /** Limits are the table's: each partition has its part of them. */
  #shareOut(nowMs: number): void {
    const count = this.#partitionCount;
    const { reads, staleReads, writes, writeBytes, readBytes } = this.#envs;
    this.#reads.configure(reads, count);
    this.#staleReads.configure(staleReads, count);
    this.#writes.configure(writes, count);
    this.#writeBytes.configure(writeBytes, count);
    this.readBytes.configure(readBytes / count, nowMs);
  }

  /** Why a caller may not do this; `undefined` if it may. It costs one map lookup: 20 ns. */
  forbids(
    who: Principal | undefined,
    bits: number,
  ): { readonly error: number; readonly detail: string } | undefined {
    const needed = bits & ~OR_GUEST;
    if (who === undefined || mayUse(this.#rights, who, needed)) return undefined;
    if (bits & OR_GUEST && mayUse(this.#envs.guests ?? NO_RIGHTS, who, needed)) return undefined;
    if (this.#rights === NO_RIGHTS) return NOT_DESCRIBED;
    return { error: Err.ACL_DENY, detail: denial(who, needed, this.#tableName) };
  }

  /** How requests of a kind are turned away at the moment; `undefined` = they are not. */
  denies(what: "read" | "write"): "timeout" | "reconfig" | undefined {
    const { deny } = this.#envs;
    if (deny === undefined || (deny.what !== "all" && deny.what !== what)) return undefined;
    return deny.mode;
  }

  /** How many commands of a pipeline may be executed without exceeding the rate limit; at least one, which may be refused. */
  allowance(what: "read" | "write", commands: number, nowMs: number): number {
    const remaining = (what === "read" ? this.#reads : this.#writes).remaining(nowMs);
    return Math.min(commands, Math.max(1, remaining));
  }

  /** What becomes of one more read; `undefined` = it goes on. @param nowMs Monotonic ms. */
  admitRead(stale: boolean, nowMs: number, operations = 1): Verdict | undefined {
    if (!this.readBytes.hasTokens(nowMs)) return NO_TOKENS;
    return (stale ? this.#staleReads : this.#reads).admit(operations, nowMs);
  }

  /** What becomes of one more write; `undefined` = it goes on. First by number, then by size. */
  admitWrite(bytes: number, nowMs: number, operations = 1): Verdict | undefined {
    const byCount = this.#writes.admit(operations, nowMs);
    if (byCount?.kind === "reject") return byCount;
    const bySize = this.#writeBytes.admit(bytes, nowMs);
    if (bySize?.kind === "reject") this.#writes.giveBack(operations);
    if (bySize === undefined || byCount === undefined) return bySize ?? byCount;
    return bySize.kind === "reject" || bySize.ms > byCount.ms ? bySize : byCount;
  }

  /**
   * Whether a range may be read here that its client takes for one of partition `index` of `count`: a client that knows
   * fewer partitions would miss what has become another one's (§18.6).
   *
   * @param count 0 = its client does not tell.
   * @param knows Whether such a client has heard of a split at a moment.
   */
  servesRange(
    range: KeyRange,
    index: number,
    count: number,
    knows: (splitAt: number) => boolean,
  ): boolean {
    const own = this.#partitionCount;
    if (own === 0) return true;
    if (count !== 0) return count % own === 0 && index % own === this.#index;
    const { hashKey } = decodeKey(range.startKey) ?? { hashKey: EMPTY };
    const isOneHashKey = hashKey.length > 0 && range.stopKey.length > 0 &&
      compareBytes(range.stopKey, nextHashKey(hashKey)) <= 0;
    if (isOneHashKey) return this.ownsKey(range.startKey);
    return !this.#isSplitting && knows(this.#splitAt);
  }

  /** Which rows such a range shows; `undefined` = all that are stored. */
  shownRows(index = this.#index, count = 0): RowFilter | undefined {
    const own = this.#partitionCount;
    // A child that is not born yet is served here.
    const wanted = count === 0 && index !== this.#index ? 2 * own : count;
    if (wanted > own && own > 0) return (key) => ownsKey(key, index, wanted);
    return this.hasForeignRows ? (key) => ownsKey(key, this.#index, own) : undefined;
  }

  /** Whether a raw key belongs to this partition. One that names no row is for others to refuse. */
  ownsKey(raw: Uint8Array): boolean {
    return ownsKey(raw, this.#index, this.#partitionCount);
  }

  /** Whether rows of a hash key, or the row of a sort key without hash key, belong to this partition. */
  owns(hashKey: Uint8Array, sortKey: Uint8Array): boolean {
    return this.#partitionCount <= 1 ||
      partitionIndexOf(hashKey, sortKey, this.#partitionCount) === this.#index;
  }

  /** Whether everything a client's write touches belongs to this partition. */
  ownsWrite(op: WriteOp): boolean {
    return ownsWrite(op, this.#index, this.#partitionCount);
  }
}

const NOT_DESCRIBED = {
  error: Err.INVALID_STATE,
  detail: "This server has not loaded the table's permissions yet",
};

const NO_TOKENS: Verdict = { kind: "reject", ms: 0 };
