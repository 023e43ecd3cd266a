// Client operations become physical puts and deletes, once, on the primary (§15.4): expiry is absolute,
// conditions are decided, counters are computed. Invariant: the result depends only on the engine, the writes
// in flight, the operations before in the same mutation, the mutation's timestamp and the table's default TTL.
// ops.ts has the rules for each kind of operation.

import { Err, type ErrorCode, StoreError } from "../../src/base/errors.ts";
import { EngineError } from "../engine/engine.ts";
import { reportFailure } from "../../src/observe/background.ts";
import {
  ExplainedRefusal,
  type GroupView,
  type PendingView,
  RowsMissing,
  type Translation,
  type WriteTranslator,
} from "../../src/replication/io.ts";
import type { WriteOp } from "./write_op.ts";
import { takesWrites } from "../../src/schema/dup_records.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import { NO_ENVS, type TableEnvs } from "../../src/schema/table_envs.ts";
import { VALUE_HEADER_BYTES } from "../../src/schema/value_format.ts";
import { ReorganizedKeys } from "./reorganized_keys.ts";
import { AbsentKeys } from "./absent_keys.ts";
import { ExpiringRows } from "./expiring_rows.ts";
import { Locks } from "./locks.ts";
import { Versions } from "./versions.ts";
import { type RowSource, type RowState, WriteContext } from "./write_context.ts";
import { effectBytes, effectBytesMaxFor, exceedsFrame } from "./write_limit.ts";
import { ROW_LAYOUT, specOf, WRITE_TRAITS } from "./ops.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import { ReadView } from "../../src/schema/read_view.ts";
import { HASH_SEED } from "../engine/recent_rows.ts";
import { BASIC_FORMATS, type KeyFormats } from "../../src/schema/redis_formats.ts";

const WRONG_CLUSTER: Translation = { error: Err.WRONG_CLUSTER, result: undefined };
const WITHOUT_ROLE: Translation = { error: Err.TRY_AGAIN, result: undefined };

/** See the file comment. One per replica. */
export class StorageTranslator implements WriteTranslator<WriteOp>, RowState {
  /**
   * TTL in seconds of rows that are written without one; 0 = none. From the table's `default_ttl`.
   * Bounds: 0 .. 2^32-1.
   */
  defaultTtlSeconds: number;
  /** Whether the table has one partition, and stays so. */
  readonly isWhole: () => boolean;
  readonly formats: () => KeyFormats;
  readonly effectBytesMax: number;
  /** Operations come with the values from before: the table's `changes.old_value`. */
  keepsOld = false;
  /** Of a table that lives in several clusters. */
  readonly versions = new Versions();
  /** The table lives in several clusters, or will from now on: a row that has no version is shipped to none. */
  #needsRole = false;
  /** Of transactions over several hash keys. */
  readonly locks: Locks;
  readonly layout = ROW_LAYOUT;
  readonly expiringRows = new ExpiringRows(ROW_LAYOUT.expiryMsOf);
  readonly absentKeys = new AbsentKeys();
  readonly reorganizedKeys = new ReorganizedKeys();
  readonly sourceHolds: RowState["sourceHolds"] = new Map();
  envs: RowState["envs"] = NO_ENVS;
  readonly generation = { newest: 0n };
  readonly hashSeed: number = HASH_SEED;
  readonly traits = WRITE_TRAITS;

  constructor(
    readonly engine: RowSource,
    options: Partial<Pick<RowState, "defaultTtlSeconds" | "isWhole" | "formats">> & {
      readonly frameBytesMax?: number | undefined;
    } = {},
  ) {
    this.locks = new Locks(engine);
    this.effectBytesMax = effectBytesMaxFor(options.frameBytesMax ?? Infinity);
    this.formats = options.formats ?? (() => BASIC_FORMATS);
    this.isWhole = options.isWhole ?? (() => false);
    this.defaultTtlSeconds = options.defaultTtlSeconds ?? 0;
  }

  /** Takes over what the table's variables say. */
  describe(envs: TableEnvs): void {
    this.defaultTtlSeconds = envs.defaultTtlSeconds;
    this.keepsOld = envs.changes.keepsOld;
    this.envs = envs;
    this.#needsRole = envs.role !== undefined;
  }

  reign(): void {
    this.versions.forgetState();
    this.locks.forget();
    this.expiringRows.reset();
    this.absentKeys.reset();
    this.reorganizedKeys.reset();
  }

  storedResult(key: Uint8Array): Uint8Array | ErrorCode {
    try {
      // The row is missing if this replica was copied from, or by, a build without result rows.
      return this.engine.get(key) ?? Err.SESSION_EXPIRED;
    } catch (error) {
      if (error instanceof EngineError) return Err.INVALID_STATE;
      throw error;
    }
  }

  get isSettled(): boolean {
    return this.locks.isSettled;
  }

  get isDivisible(): boolean {
    return !this.locks.hasWideLock;
  }

  get needsDrain(): boolean {
    return this.locks.wasUsed;
  }

  /** @throws {EngineError | StoreError} If a row cannot be read, or the evaluation fails; what was appended is of no use then. */
  translate(
    op: WriteOp,
    timestampUs: number,
    pending: PendingView,
    batch: WriteBatch,
    group?: GroupView,
  ): Translation {
    const first = batch.count;
    const { locks } = this;
    locks.load();
    // The write was not done, and is sent again.
    if (!locks.isIdle && specOf(op).isBlocked(op, locks)) {
      throw new RowsMissing("A transaction has locked the hash key");
    }
    locks.begin();
    this.expiringRows.begin(pending.appliedUs ?? Infinity);
    const context = new WriteContext(this, timestampUs, pending, batch, group?.isDiskFull);
    const head = op.kind === "structure" && op.keepsValue ? op.keys[0] : undefined;
    const oldHead = head && context.view.get(head)?.slice(0, VALUE_HEADER_BYTES);
    const translation = this.#evaluate(op, context);
    const bytes = effectBytes(batch, first);
    const isTooLarge = specOf(op).isUserWrite(op) &&
      exceedsFrame(bytes, this.effectBytesMax, translation.result?.length);
    const heldBytes = bytes + (translation.result?.length ?? 0) + this.expiringRows.observedBytes;
    if (isTooLarge || group?.reserve?.(heldBytes) === false) {
      this.versions.forgetState();
      throw new StoreError(isTooLarge ? Err.INVALID_DATA : Err.BUSY);
    }
    locks.keep();
    if (batch.count > first) this.expiringRows.commit();
    this.absentKeys.written(batch, first);
    this.reorganizedKeys.written(batch, first, timestampUs);
    if (head !== undefined) this.reorganizedKeys.add(head, oldHead, context.view.get(head));
    this.engine.watchers?.evaluated(batch, first);
    // Old values fill the mutation too.
    return this.keepsOld ? { ...translation, bytes } : translation;
  }

  complete(batch: WriteBatch, timestampUs: number): void {
    this.locks.complete(batch, timestampUs);
  }

  #evaluate(op: WriteOp, context: WriteContext): Translation {
    const { evaluate, isUserWrite } = specOf(op);
    const first = context.batch.count;
    try {
      const role = this.versions.isPlain ? undefined : this.versions.role(context.versioned);
      if (role !== undefined && !takesWrites(role) && isUserWrite(op)) return WRONG_CLUSTER;
      if (role === undefined && this.#needsRole && isUserWrite(op)) return WITHOUT_ROLE;
      context.role = role;
      const translation = evaluate(op, context);
      if (this.keepsOld) {
        this.#addOld(context, first, isUserWrite(op) ? this.effectBytesMax : Infinity);
      }
      return translation;
    } catch (error) {
      this.versions.forgetState();
      if (error instanceof RowsMissing || error instanceof EngineError) throw error;
      if (error instanceof ExplainedRefusal) throw error;
      // A retry, here or on another replica, would meet the same bug.
      reportFailure("evaluate_write", error, [], { op: op.kind });
      throw new StoreError(Err.EVALUATION_FAILED);
    }
  }

  /**
   * Of rows of users; what this very mutation did before does not count.
   *
   * @param bytesMax The write is refused beyond this size, so the remaining values are not read.
   */
  #addOld({ batch, pending }: WriteContext, first: number, bytesMax: number): void {
    const before = new ReadView(pending.batches, this.engine);
    for (let i = first, bytes = 0; i < batch.count && bytes <= bytesMax; i++) {
      const key = batch.at(i).key();
      if (isUserKey(key)) batch.oldValues[i] = before.get(key);
      bytes += batch.oldValues[i]?.length ?? 0;
    }
  }
}
