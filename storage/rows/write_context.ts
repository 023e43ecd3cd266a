// The rows of a partition as one write reads and changes them. Invariant: a read sees the earlier writes of the same
// mutation, then the mutations in flight, then the engine.

import { EMPTY } from "../../src/base/bytes.ts";
import { CLOCK_TOLERANCE_MS } from "../../src/base/cluster_time.ts";
import type { PendingView } from "../../src/replication/io.ts";
import {
  ABSENT_VERSION_MIN,
  type TransactionPart,
} from "../../src/schema/messages/transaction_records.ts";
import type { DupRole } from "../../src/schema/dup_records.ts";
import { isUserKey, type RowKey } from "../../src/schema/key_format.ts";
import {
  EXPIRE_TS_MAX,
  expireTsOf,
  isExpired,
  nextSecondSince2016,
  putValue,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
  VALUE_HEADER_BYTES,
} from "../../src/schema/value_format.ts";
import type { ReorganizedKeys } from "./reorganized_keys.ts";
import type { AbsentKeys } from "./absent_keys.ts";
import type { Engine, RowMemory } from "../engine/engine.ts";
import type { ExpiringRows } from "./expiring_rows.ts";
import type { Locks } from "./locks.ts";
import type { Versions, VersionScope } from "./versions.ts";
import type { TableEnvs } from "../../src/schema/table_envs.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import { ReadView } from "../../src/schema/read_view.ts";
import type { RowWatchers } from "../engine/row_watchers.ts";
import { type KeyFormats, MULTI_MASTER_FORMATS } from "../../src/schema/redis_formats.ts";

/** Where a replica's rows are; ranges of them are needed by data structures only. */
export interface RowSource extends Pick<Engine, "get" | "isCold"> {
  readonly kept?: RowMemory | undefined;
  readonly watchers?: RowWatchers | undefined;
}

/** The rules for rows that are parts of larger values. The operation table supplies them. */
export interface RowLayout {
  /** When a stored row expires, in Unix ms; 0 = never. */
  readonly expiryMsOf: (key: Uint8Array, stored: Uint8Array) => number;
  /** The value of an unexpired row, assembled from its parts. @throws {StoreError} If it is too long for a row */
  wholeValue(key: Uint8Array, stored: Uint8Array, context: WriteContext): Uint8Array;
  /** Whether the value repeats the expiry time, so that changing only the row's would have no effect. */
  hasOwnExpiry(key: Uint8Array, row: LiveRow): boolean;
  /** The row to write in order to change its expiry time. */
  withExpiry(
    key: Uint8Array,
    stored: Uint8Array,
    expireTs: number,
    context: WriteContext,
  ): { value: Uint8Array; expireTs: number };
  /** Whether a part of a transaction has to wait for a large command that reads its key. */
  waitsForHold(part: TransactionPart, context: WriteContext): boolean;
  /** The key and expiry time that compaction rules see, or `undefined` if the row is exempt from them. */
  ruleSubject(
    row: RowKey,
    stored: Uint8Array,
    wallMs: number,
    redis: TableEnvs["redis"],
  ): RuleSubject | undefined;
  /** Whether a row belongs to a value that was deleted or has expired. */
  isOrphan(key: Uint8Array, nowSeconds: number, context: WriteContext): boolean;
}

export interface RuleSubject {
  /** Set if the row stands for a Redis key. */
  readonly name: { readonly database: number; readonly key: Uint8Array } | undefined;
  readonly expireTs: number;
}

/** What a primary keeps between writes, and the table's settings. */
export interface RowState {
  readonly engine: RowSource;
  readonly envs: TableEnvs;
  readonly layout: RowLayout;
  readonly defaultTtlSeconds: number;
  readonly isWhole: () => boolean;
  readonly formats: () => KeyFormats;
  /** Mutations include the values that they replace. */
  readonly keepsOld: boolean;
  /** The size limit of what one write puts into a mutation (write_limit.ts). */
  readonly effectBytesMax: number;
  readonly versions: Versions;
  readonly locks: Locks;
  readonly expiringRows: ExpiringRows;
  readonly absentKeys: AbsentKeys;
  readonly reorganizedKeys: ReorganizedKeys;
  /** By raw key and by the ID of a large Redis command, when its hold ends, in Unix ms (redis/source_holds.ts). */
  readonly sourceHolds: Map<string, Map<string, number>>;
  readonly generation: { newest: bigint };
}

/** What is stored under a key, as the application sees it. */
export interface LiveRow {
  readonly userData: Uint8Array;
  readonly expireTs: number;
}

/**
 * Mutation timestamps never decrease, so expiry by them survives a failover between clocks that differ as much as they may. A
 * timestamp that is further ahead than this comes from a wrong clock, and only orders the mutations.
 */
const AHEAD_MS_MAX = 2 * CLOCK_TOLERANCE_MS;

/** The batch copies it. Allocating one for each row took a tenth of the time of a large ZUNIONSTORE. */
const header = new Uint8Array(VALUE_HEADER_BYTES);

/** See the file comment. */
export class WriteContext {
  /** The time that decides expiry, in Unix ms. */
  readonly nowMs: number;
  /** The same in seconds since 2016. */
  readonly nowSeconds: number;
  /** Which clusters may write, if the table is duplicated. */
  role: DupRole | undefined = undefined;
  #view: ReadView | undefined;

  constructor(
    readonly state: RowState,
    readonly timestampUs: number,
    readonly pending: PendingView,
    readonly batch: WriteBatch,
    readonly isDiskFull = false,
  ) {
    const mutationMs = Math.floor(timestampUs / 1000);
    const { wallMs = mutationMs } = pending;
    this.nowMs = mutationMs - wallMs > AHEAD_MS_MAX ? Math.floor(wallMs) : mutationMs;
    this.nowSeconds = secondsSince2016(this.nowMs);
  }

  /** It is created on demand, because a plain put reads nothing. */
  get view(): ReadView {
    return this.#view ??= new ReadView([this.batch, ...this.pending.batches], this.state.engine);
  }

  /** The stored role can be ahead of the table's settings. */
  get formats(): KeyFormats {
    return (this.role?.masters.length ?? 1) > 1 ? MULTI_MASTER_FORMATS : this.state.formats();
  }

  get versioned(): VersionScope {
    const { timestampUs, nowSeconds, batch } = this;
    return { timestampUs, nowSeconds, batch, find: (key) => this.stored(key) };
  }

  put(key: Uint8Array, userData: Uint8Array, expireTs: number): void {
    // The last moment there is means never, whatever the table's default.
    let expiry = expireTs === EXPIRE_TS_MAX ? 0 : expireTs;
    if (expireTs === 0 && this.state.defaultTtlSeconds > 0) {
      // Rows expire on a whole second.
      const from = nextSecondSince2016(this.nowMs);
      expiry = Math.min(from + this.state.defaultTtlSeconds, EXPIRE_TS_MAX);
    }
    const { role } = this;
    const versionUs = role === undefined
      ? this.timestampUs
      : this.state.versions.timeOf(key, false, role, this.versioned);
    putValue(header, 0, EMPTY, expiry, versionUs, role?.self);
    this.batch.put(key, userData, header);
  }

  /** @param read See {@link Versions.remove} */
  remove(key: Uint8Array, read?: Uint8Array): void {
    if (this.role === undefined) this.batch.delete(key);
    else this.state.versions.remove(key, this.role, this.versioned, read);
  }

  /** The value that the application would read right now. @throws {StoreError} If it is too long for a row */
  value(key: Uint8Array): Uint8Array | undefined {
    const stored = this.stored(key);
    if (stored === undefined || isExpired(stored, this.nowSeconds)) return undefined;
    return this.state.layout.wholeValue(key, stored, this);
  }

  /** A row as it is stored; `undefined` if there is none or it is expired. */
  live(key: Uint8Array): LiveRow | undefined {
    const stored = this.stored(key);
    if (stored === undefined || isExpired(stored, this.nowSeconds)) return undefined;
    return { userData: userDataOf(stored), expireTs: expireTsOf(stored) };
  }

  /** Whether a row is unchanged, and has not expired, since a read reported this version. */
  hasVersion(key: Uint8Array, version: number): boolean {
    const stored = this.stored(key);
    const expiresAtMs = stored === undefined ? 0 : this.state.layout.expiryMsOf(key, stored);
    if (stored !== undefined && (expiresAtMs === 0 || expiresAtMs > this.nowMs)) {
      return timestampUsOf(stored) === version;
    }
    return version >= ABSENT_VERSION_MIN
      ? this.state.absentKeys.isCurrent(key, version)
      : version === 0;
  }

  /** As {@link hasVersion} for WATCH, which ignores a reorganization of the key. */
  hasWatchedVersion(key: Uint8Array, version: number): boolean {
    if (this.hasVersion(key, version)) return true;
    const stored = this.stored(key);
    if (stored === undefined) return false;
    const current = timestampUsOf(stored);
    return this.state.reorganizedKeys.formerVersion(key, current) === version &&
      this.hasVersion(key, current);
  }

  /** The stored bytes of a row that the write depends on. */
  stored(key: Uint8Array): Uint8Array | undefined {
    const stored = this.view.get(key);
    if (stored !== undefined && isUserKey(key)) {
      this.state.expiringRows.observe(key, stored, this.timestampUs, this.nowSeconds);
    }
    return stored;
  }
}
