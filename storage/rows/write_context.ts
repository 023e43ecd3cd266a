// The rows of a partition as one write reads and changes them. Invariant: a read sees the earlier writes of the same
// mutation, then the mutations in flight, then the engine.

import { type ByteSlab, SHARE_MAX } from "../../src/base/byte_slab.ts";
import { EMPTY, equalBytes } from "../../src/base/bytes.ts";
import { CLOCK_TOLERANCE_MS } from "../../src/base/cluster_time.ts";
import type { PendingView, PhysicalOp } from "../../src/replication/io.ts";
import { ABSENT_VERSION_MIN } from "../../src/schema/messages/transaction_records.ts";
import { PutEncoder, putShort, SplitPut } from "../../src/schema/body_ops.ts";
import type { DupRole } from "../../src/schema/dup_records.ts";
import { hashOfGroup, isUserKey } from "../../src/schema/key_format.ts";
import {
  encodeValue,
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
import type { Appender, StructureRules } from "../../src/redis/evaluator/command.ts";
import type { AbsentKeys } from "./absent_keys.ts";
import type { Engine, RowMemory } from "../engine/engine.ts";
import { hashOf } from "../engine/row_layer.ts";
import { type ExpiringRows, expiryMsOf } from "./expiring_rows.ts";
import type { Locks } from "./locks.ts";
import type { Versions, VersionScope } from "./versions.ts";
import type { TableEnvs } from "../../src/schema/table_envs.ts";

/** Where a replica's rows are; ranges of them are needed by data structures only. */
export interface RowSource extends Pick<Engine, "get" | "isCold"> {
  readonly kept?: RowMemory | undefined;
}

/** What a primary keeps between writes, and the table's settings. */
export interface RowState {
  readonly engine: RowSource;
  readonly envs: Omit<StructureRules, "defaultTtlSeconds"> & Pick<TableEnvs, "redis">;
  readonly defaultTtlSeconds: number;
  readonly isWhole: () => boolean;
  /** Mutations include the values that they replace. */
  readonly keepsOld: boolean;
  /** The size limit of what one write puts into a mutation (write_limit.ts). */
  readonly effectBytesMax: number;
  readonly versions: Versions;
  readonly locks: Locks;
  readonly expiringRows: ExpiringRows;
  readonly absentKeys: AbsentKeys;
  readonly generation: { newest: bigint };
  readonly index: OpsIndex;
  readonly groups: OpsGroups;
  readonly slab: ByteSlab;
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

/** Further puts of a mutation are encoded at once, because their views would survive a collection of the young generation. */
const PLAIN_OPS_MAX = 1000;
const encoder = new PutEncoder();

/** See the file comment. */
export class WriteContext {
  /** The time that decides expiry, in Unix ms. */
  readonly nowMs: number;
  /** The same in seconds since 2016. */
  readonly nowSeconds: number;
  /** Which clusters may write, if the table is duplicated. */
  role: DupRole | undefined = undefined;

  constructor(
    readonly state: RowState,
    readonly timestampUs: number,
    readonly pending: PendingView,
    readonly ops: PhysicalOp[],
    readonly isDiskFull = false,
  ) {
    const mutationMs = Math.floor(timestampUs / 1000);
    const { wallMs = mutationMs } = pending;
    this.nowMs = mutationMs - wallMs > AHEAD_MS_MAX ? Math.floor(wallMs) : mutationMs;
    this.nowSeconds = secondsSince2016(this.nowMs);
  }

  get versioned(): VersionScope {
    const { timestampUs, nowSeconds, ops } = this;
    return { timestampUs, nowSeconds, ops, find: (key) => this.stored(key) };
  }

  /** The arguments must not change until the mutation has been encoded. */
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
    const clusterId = role?.self ?? 0;
    const length = VALUE_HEADER_BYTES + userData.length;
    const { ops, state: { slab } } = this;
    if (key.length + length > SHARE_MAX) {
      const header = encodeValue(EMPTY, expiry, versionUs, clusterId, slab);
      ops.push(new SplitPut(key, header, userData));
    } else if (ops.length < PLAIN_OPS_MAX) {
      ops.push({ key, value: encodeValue(userData, expiry, versionUs, clusterId, slab) });
    } else {
      const op = encoder.add(key, EMPTY, EMPTY, length);
      putValue(op.chunk, op.end - length, userData, expiry, versionUs, clusterId);
      ops.push(op);
    }
  }

  /** Puts short rows without a TTL under a key prefix. A duplicated table cannot, because each of its rows has its own version. */
  appender(prefix: Uint8Array): Appender | undefined {
    if (this.role !== undefined) return undefined;
    const header = encodeValue(EMPTY, 0, this.timestampUs);
    return (index, name, value) => {
      const op = encoder.add(prefix, index, name, VALUE_HEADER_BYTES + value.length);
      putShort(op.chunk, putShort(op.chunk, op.end - op.valueLength, header), value);
      this.ops.push(op);
    };
  }

  /** @param read See {@link Versions.remove} */
  remove(key: Uint8Array, read?: Uint8Array): void {
    if (this.role === undefined) this.ops.push({ key, value: undefined });
    else this.state.versions.remove(key, this.role, this.versioned, read);
  }

  /** The row the application would read right now; `undefined` if there is none or it is expired. */
  live(key: Uint8Array): LiveRow | undefined {
    const stored = this.stored(key);
    if (stored === undefined || isExpired(stored, this.nowSeconds)) return undefined;
    return { userData: userDataOf(stored), expireTs: expireTsOf(stored) };
  }

  /** Whether a row is unchanged, and has not expired, since a read reported this version. */
  hasVersion(key: Uint8Array, version: number): boolean {
    const stored = this.stored(key);
    const expiresAtMs = stored === undefined ? 0 : expiryMsOf(key, stored);
    if (stored !== undefined && (expiresAtMs === 0 || expiresAtMs > this.nowMs)) {
      return timestampUsOf(stored) === version;
    }
    return version >= ABSENT_VERSION_MIN
      ? this.state.absentKeys.isCurrent(key, version)
      : version === 0;
  }

  /** The stored bytes of a row that the write depends on. */
  stored(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#newest(key);
    if (stored !== undefined && isUserKey(key)) {
      this.state.expiringRows.observe(key, stored, this.timestampUs, this.nowSeconds);
    }
    return stored;
  }

  /** Newest stored bytes: this mutation, then what is in flight, then the engine. */
  #newest(key: Uint8Array): Uint8Array | undefined {
    const earlier = this.state.index.find(this.ops, key);
    if (earlier !== undefined) return earlier.value;
    const inFlight = this.pending.lookup(key);
    return inFlight === undefined ? this.state.engine.get(key) : inFlight ?? undefined;
  }
}

/** Lists up to this length are searched without an index. */
const SCAN_MAX = 16;
/** Keys that the index has room for at first. A power of two. */
const TABLE_MIN = 64;

/**
 * Finds the newest operation on a key among those already collected for a mutation, so that a conditional write sees the
 * writes before it in the same mutation. Short lists are searched backwards; longer ones get an index that grows with
 * the list, or a mutation of many small incr would cost quadratic time. One instance serves one list after the other.
 */
export class OpsIndex {
  #ops: readonly PhysicalOp[] = [];
  /** Invariant: covers exactly the first #covered operations of #ops, the last of which is #last. */
  #covered = 0;
  #last: PhysicalOp | undefined;
  /**
   * Open addressing, at most half full: hash of a key, and the number of the newest operation on it + 1, or 0. A Map
   * takes four times as long.
   */
  #table = new Int32Array(4 * TABLE_MIN);
  #keys = 0;

  /** The newest operation on `key` in `ops`; `undefined` if there is none. */
  find(ops: readonly PhysicalOp[], key: Uint8Array): PhysicalOp | undefined {
    if (ops.length <= SCAN_MAX) {
      for (let i = ops.length - 1; i >= 0; i--) if (equalBytes(ops[i]!.key, key)) return ops[i];
      return undefined;
    }
    // The same array may have been emptied and filled again: its operations are then other objects.
    if (ops !== this.#ops || ops[this.#covered - 1] !== this.#last) this.#clear(ops);
    for (; this.#covered < ops.length; this.#covered++) this.#add(ops[this.#covered]!.key);
    this.#last = ops[ops.length - 1];
    const newest = this.#table[this.#placeOf(key, hashOf(key, 0, key.length)) + 1]!;
    return newest === 0 ? undefined : ops[newest - 1];
  }

  #clear(ops: readonly PhysicalOp[]): void {
    this.#ops = ops;
    this.#covered = this.#keys = 0;
    if (this.#table.length > 4 * TABLE_MIN) this.#table = new Int32Array(4 * TABLE_MIN);
    else this.#table.fill(0);
  }

  /** The next operation is on `key`. */
  #add(key: Uint8Array): void {
    if (4 * this.#keys >= this.#table.length) this.#grow();
    const hash = hashOf(key, 0, key.length);
    const place = this.#placeOf(key, hash);
    if (this.#table[place + 1] === 0) this.#keys++;
    this.#table[place] = hash;
    this.#table[place + 1] = this.#covered + 1;
  }

  /** Where a key is in the table, or would be. */
  #placeOf(key: Uint8Array, hash: number): number {
    const table = this.#table;
    const mask = table.length - 1;
    for (let place = 2 * hash & mask;; place = (place + 2) & mask) {
      const newest = table[place + 1]!;
      if (newest === 0) return place;
      if (table[place] === hash && equalBytes(this.#ops[newest - 1]!.key, key)) return place;
    }
  }

  #grow(): void {
    const before = this.#table;
    const table = this.#table = new Int32Array(2 * before.length);
    const mask = table.length - 1;
    for (let from = 0; from < before.length; from += 2) {
      if (before[from + 1] === 0) continue;
      let place = 2 * before[from]! & mask;
      while (table[place + 1] !== 0) place = (place + 2) & mask;
      table[place] = before[from]!;
      table[place + 1] = before[from + 1]!;
    }
  }
}

/**
 * Operations of one list by the hash key of their rows: a range needs those of its own hash key only, and may be asked for after
 * each of some thousand commands of one mutation. One instance serves one list after the other.
 */
export class OpsGroups {
  #ops: readonly PhysicalOp[] = [];
  /** The first #covered operations are in #groups; the last of them is #last. */
  #covered = 0;
  #last: PhysicalOp | undefined;
  readonly #groups = new Map<number, number[]>();

  /** Places of the operations on rows of a raw key's hash key, and of some others; ascending. */
  placesOf(ops: readonly PhysicalOp[], raw: Uint8Array): readonly number[] {
    // The same array may have been emptied and filled again: its operations are then other objects.
    if (ops !== this.#ops || ops[this.#covered - 1] !== this.#last) {
      this.#ops = ops;
      this.#covered = 0;
      this.#groups.clear();
    }
    for (; this.#covered < ops.length; this.#covered++) {
      const group = hashOfGroup(ops[this.#covered]!.key);
      const places = this.#groups.get(group);
      if (places === undefined) this.#groups.set(group, [this.#covered]);
      else places.push(this.#covered);
    }
    this.#last = ops[ops.length - 1];
    return this.#groups.get(hashOfGroup(raw)) ?? [];
  }
}
