// Client operations become physical puts and deletes, once, on the primary (§15.4): expiry is absolute,
// conditions are decided, counters are computed. Invariant: the result depends only on the engine, the writes
// in flight, the operations before in the same mutation, the mutation's timestamp and the table's default TTL.
// Semantics of every operation: docs/reference/data-operations.md.

import { ByteSlab } from "../../src/base/byte_slab.ts";
import { compareBytes, EMPTY, equalBytes, utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import {
  type PendingView,
  type PhysicalOp,
  RowsMissing,
  type Translation,
  type WriteTranslator,
} from "../../src/replication/io.ts";
import type { PutRow, StructureOp, WriteOp } from "../../src/replication/writes/write_op.ts";
import {
  checkResult,
  expireResult,
  incrResult,
  multiRemoveResult,
} from "../../src/schema/messages/client_rpc.ts";
import { ABSENT_VERSION_MIN } from "../../src/schema/messages/transaction_records.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { type DupRole, takesWrites } from "../../src/schema/dup_records.ts";
import { decodeKey, encodeKey, hashOfGroup, isUserKey } from "../../src/schema/key_format.ts";
import { rulePass } from "../../src/schema/rule_pass.ts";
import { NO_ENVS, type TableEnvs } from "../../src/schema/table_envs.ts";
import {
  encodeValue,
  EXPIRE_TS_MAX,
  expireTsOf,
  isExpired,
  nextSecondSince2016,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../src/schema/value_format.ts";
import type { Evaluate, StructureRules } from "../../src/redis/evaluator/command.ts";
import { decodeHead, generationOf, isLeftOver } from "../../src/redis/evaluator/heads.ts";
import { encodeReply, NIL_ARRAY } from "../../src/redis/evaluator/reply.ts";
import { AbsentKeys } from "./absent_keys.ts";
import { RULES_KEY } from "./apply.ts";
import { checkCondition, isInt64, parseInt64 } from "./conditions.ts";
import type { Engine, RowMemory } from "../engine/engine.ts";
import { hashOf } from "../engine/row_layer.ts";
import { encodeAnswers, type SceneRows, StructureScene, TooMuchWork } from "./structure_scene.ts";
import { ExpiringRows, expiryMsOf } from "./expiring_rows.ts";
import { Locks } from "./locks.ts";
import { takeStep } from "./transaction_steps.ts";
import { Versions, type VersionScope } from "./versions.ts";

type Incr = Extract<WriteOp, { kind: "incr" }>;
type Expire = Extract<WriteOp, { kind: "expire" }>;
type CheckedOp = Extract<WriteOp, { kind: "checkAndSet" | "checkAndMutate" }>;
type Sweep = Extract<WriteOp, { kind: "sweep" }>;
type Amend = Extract<WriteOp, { kind: "amend" }>;

/** Where a replica's rows are; ranges of them are needed by data structures only. */
interface RowSource extends Pick<Engine, "get" | "isCold"> {
  readonly kept?: RowMemory | undefined;
}

/** Where one translation reads and writes. */
interface Scope {
  readonly timestampUs: number;
  readonly nowSeconds: number;
  readonly pending: PendingView;
  readonly ops: PhysicalOp[];
  /** Who may write, where the table lives in several clusters. */
  readonly role: DupRole | undefined;
}

/** What is stored under a key, as the application sees it. */
interface LiveRow {
  readonly userData: Uint8Array;
  readonly expireTs: number;
}

const DONE: Translation = { error: Err.OK, result: undefined };
const INVALID: Translation = { error: Err.INVALID_ARGUMENT, result: undefined };
const WRONG_CLUSTER: Translation = { error: Err.WRONG_CLUSTER, result: undefined };
const WITHOUT_ROLE: Translation = { error: Err.TRY_AGAIN, result: undefined };

/** Whether an operation changes what clients see; others only tidy up, or come from where that was decided. */
function isClients(op: WriteOp): boolean {
  switch (op.kind) {
    case "adopt":
    case "openSession":
    case "empty":
    case "sweep":
    case "merge":
    case "take":
    case "forget":
    case "role":
      return false;
    case "transaction":
      return op.step.kind === "lock" || op.step.kind === "commit";
    default:
      return true;
  }
}

/** Whether a row is a Redis key that repeats its expiry inside its value, where `expire` would leave it unchanged. */
function hasRedisHeader(key: Uint8Array, { userData, expireTs }: LiveRow): boolean {
  if (decodeKey(key)!.sortKey.length > 0) return false;
  const head = decodeHead(userData, expireTs);
  return typeof head !== "string" && (head.type !== "string" || head.value !== userData);
}

/** See the file comment. One per replica. */
export class StorageTranslator implements WriteTranslator {
  /**
   * TTL in seconds of rows that are written without one; 0 = none. From the table's `default_ttl`.
   * Bounds: 0 .. 2^32-1.
   */
  defaultTtlSeconds: number;
  /** Whether the table has one partition, and stays so. */
  isWhole: () => boolean = () => false;
  /** Operations come with the values from before: the table's `changes.old_value`. */
  keepsOld = false;
  /** Of a table that lives in several clusters. */
  readonly versions = new Versions();
  /** The table lives in several clusters, or will from now on: a row that has no version is shipped to none. */
  #needsRole = false;
  /** Of transactions over several hash keys. */
  readonly locks: Locks;
  readonly expiringRows = new ExpiringRows();
  readonly absentKeys = new AbsentKeys();
  #structures: Omit<StructureRules, "defaultTtlSeconds"> = NO_ENVS;
  readonly #generation = { newest: 0n };
  readonly #engine: RowSource;
  readonly #index = new OpsIndex();
  readonly #groups = new OpsGroups();
  readonly #slab = new ByteSlab();
  #lastEmpty = { expiry: -1, versionUs: -1, value: EMPTY };

  constructor(
    engine: RowSource,
    options: { readonly defaultTtlSeconds?: number } = {},
  ) {
    this.#engine = engine;
    this.locks = new Locks(engine);
    this.defaultTtlSeconds = options.defaultTtlSeconds ?? 0;
  }

  /** Takes over what the table's variables say. */
  describe(envs: TableEnvs): void {
    this.defaultTtlSeconds = envs.defaultTtlSeconds;
    this.keepsOld = envs.changes.keepsOld;
    this.#structures = envs;
    this.#needsRole = envs.role !== undefined;
  }

  reign(): void {
    this.versions.forgetState();
    this.locks.forget();
    this.expiringRows.reset();
    this.absentKeys.reset();
  }

  get isSettled(): boolean {
    return this.locks.isSettled;
  }

  get hadTransactions(): boolean {
    return this.locks.wasUsed;
  }

  /** @throws {EngineError} If a row cannot be read; what was appended is of no use then. */
  translate(
    op: WriteOp,
    timestampUs: number,
    pending: PendingView,
    ops: PhysicalOp[],
  ): Translation {
    const first = ops.length;
    const { locks } = this;
    const isFree = locks.isIdle && op.kind !== "transaction";
    if (!isFree) {
      locks.load();
      locks.needFree(op);
      locks.begin();
    }
    this.expiringRows.begin(pending.appliedUs ?? Infinity);
    const translation = this.#translateFree(op, timestampUs, pending, ops);
    if (!isFree) locks.keep(ops);
    if (ops.length > first) this.expiringRows.commit();
    this.absentKeys.written(ops, first);
    this.#engine.kept?.announce(ops, first);
    return translation;
  }

  /** Of hash keys that no transaction has locked. */
  #translateFree(
    op: WriteOp,
    timestampUs: number,
    pending: PendingView,
    ops: PhysicalOp[],
  ): Translation {
    const nowSeconds = secondsSince2016(timestampUs / 1000);
    const first = ops.length;
    try {
      const plain: Scope = { timestampUs, nowSeconds, pending, ops, role: undefined };
      const isPlain = this.versions.isPlain && !this.#needsRole;
      if (isPlain && !this.keepsOld) return this.#translate(op, plain);
      const role = this.versions.isPlain ? undefined : this.versions.role(this.#versioned(plain));
      if (role !== undefined && !takesWrites(role) && isClients(op)) return WRONG_CLUSTER;
      if (role === undefined && this.#needsRole && isClients(op)) return WITHOUT_ROLE;
      const translation = this.#translate(op, role === undefined ? plain : { ...plain, role });
      if (this.keepsOld) this.#addOld(ops, first, pending);
      return translation;
    } catch (error) {
      this.versions.forgetState();
      throw error;
    }
  }

  /** Of rows of users; what this very mutation did before does not count. */
  #addOld(ops: PhysicalOp[], first: number, pending: PendingView): void {
    for (let i = first; i < ops.length; i++) {
      const op = ops[i]!;
      if (!isUserKey(op.key)) continue;
      const inFlight = pending.lookup(op.key);
      const old = inFlight === undefined ? this.#engine.get(op.key) : inFlight ?? undefined;
      if (old !== undefined) ops[i] = { ...op, old };
    }
  }

  #versioned(scope: Scope): VersionScope {
    const { timestampUs, nowSeconds, ops } = scope;
    return { timestampUs, nowSeconds, ops, find: (key) => this.#stored(key, scope) };
  }

  #translate(op: WriteOp, scope: Scope): Translation {
    switch (op.kind) {
      case "openSession":
      case "empty":
        return DONE;
      case "put":
        return this.#put(op.rows, scope);
      case "remove":
        return this.#remove(op.keys, op.returnCount, scope);
      case "incr":
        return this.#incr(op, scope);
      case "expire":
        return this.#expire(op, scope);
      case "checkAndSet":
      case "checkAndMutate":
        return this.#checked(op, scope);
      case "structure":
        return this.#structure(op, scope);
      case "sweep":
        return this.#sweep(op, scope);
      case "amend":
        return this.#amend(op, scope);
      case "merge":
        return this.versions.merge(op, scope.role, this.#versioned(scope));
      case "take":
        return this.versions.take(op, scope.role, this.#versioned(scope));
      case "forget": {
        const rows = op.rows.filter(({ key }) => !this.locks.isLocked(key));
        return this.versions.forget({ ...op, rows }, this.#versioned(scope));
      }
      case "role":
        return this.versions.changeRole(op, this.#versioned(scope));
      case "renew":
        return this.versions.renew(op, scope.role, this.#versioned(scope));
      case "adopt":
        return this.versions.adopt(op, this.#versioned(scope));
      case "transaction":
        return takeStep(op.step, this.locks, {
          timestampUs: scope.timestampUs,
          ops: scope.ops,
          live: (key) => this.#live(key, scope),
          stored: (key) => this.#stored(key, scope),
          hasVersion: (key, version) => this.#hasVersion(key, version, scope),
          put: (key, userData, expireTs) => this.#pushPut(key, userData, expireTs, scope),
          remove: (key) => this.#pushRemove(key, scope),
        });
    }
  }

  #put(rows: readonly PutRow[], scope: Scope): Translation {
    if (rows.length === 0 || !rows.every(isPut)) return INVALID;
    for (const row of rows) this.#pushPut(row.key, row.value, row.expireTs, scope);
    return DONE;
  }

  #remove(keys: readonly Uint8Array[], returnCount: boolean, scope: Scope): Translation {
    if (keys.length === 0 || !keys.every(isUserKey)) return INVALID;
    for (const key of keys) this.#pushRemove(key, scope);
    if (!returnCount) return DONE;
    // How many were asked for, not how many existed: a delete does not read.
    return { error: Err.OK, result: encode(multiRemoveResult, { count: keys.length }) };
  }

  #incr(op: Incr, scope: Scope): Translation {
    if (!isUserKey(op.key) || !isInt64(op.increment) || op.expireTs > EXPIRE_TS_MAX) return INVALID;
    const row = this.#live(op.key, scope);
    const old = row === undefined || row.userData.length === 0 ? 0n : parseInt64(row.userData);
    if (old === undefined) return refusedIncr(0n);
    const newValue = old + op.increment;
    if (!isInt64(newValue)) return refusedIncr(old);
    const expireTs = op.expireTs === 0 ? row?.expireTs ?? 0 : Math.max(0, op.expireTs);
    this.#pushPut(op.key, utf8(String(newValue)), expireTs, scope);
    return { error: Err.OK, result: encode(incrResult, { newValue }) };
  }

  /** Becomes an ordinary put, so replicas, change feeds and other clusters need not know the operation. */
  #expire({ key, expireTs }: Expire, scope: Scope): Translation {
    if (!isUserKey(key)) return INVALID;
    const row = this.#live(key, scope);
    const result = encode(expireResult, { exists: row !== undefined });
    if (row === undefined) return { error: Err.OK, result };
    if (hasRedisHeader(key, row)) return INVALID;
    if (row.expireTs === expireTs) return { error: Err.OK, result };
    this.#pushPut(key, row.userData, expireTs || EXPIRE_TS_MAX, scope);
    return { error: Err.OK, result, bytes: key.length + row.userData.length };
  }

  #checked(op: CheckedOp, scope: Scope): Translation {
    const mutations = op.kind === "checkAndSet" ? [op.row] : op.mutations;
    if (mutations.length === 0 || !isUserKey(op.checkKey)) return INVALID;
    for (const m of mutations) if ("remove" in m ? !isUserKey(m.key) : !isPut(m)) return INVALID;
    const row = this.#live(op.checkKey, scope);
    const outcome = checkCondition(op.checkType, row?.userData, op.checkOperand);
    if (outcome === "passed") {
      for (const m of mutations) {
        if ("remove" in m) this.#pushRemove(m.key, scope);
        else this.#pushPut(m.key, m.value, m.expireTs, scope);
      }
    }
    const result = encode(checkResult, {
      passed: outcome === "passed",
      checkExists: op.returnCheckValue ? row !== undefined : undefined,
      checkValue: op.returnCheckValue ? row?.userData : undefined,
    });
    return { error: outcome === "invalid" ? Err.INVALID_ARGUMENT : Err.OK, result };
  }

  /** A key that is not as it was watched is no error: the answer says so, and nothing is done. */
  #structure(op: StructureOp, scope: Scope): Translation {
    const { keys, commands, watched, want, mustFetch } = op;
    if (keys.length === 0 || !keys.every(isUserKey)) return INVALID;
    const { ops, pending, timestampUs } = scope;
    const first = ops.length;
    // A script may use keys that it does not declare, and no one has waited for their locks.
    let hasReadLocked = false;
    const isLocked = (key: Uint8Array) => !this.locks.isIdle && this.locks.isLocked(key);
    const rows: SceneRows = {
      stored: (key) => {
        hasReadLocked ||= isLocked(key);
        return this.#stored(key, scope);
      },
      storedNow: (key) => this.#index.find(ops, key)?.value,
      isCold: (key) =>
        this.#engine.isCold?.(key) === true && this.#index.find(ops, key) === undefined &&
        pending.lookup(key) === undefined,
      within: (from, to, take) => {
        const places = this.#groups.placesOf(ops, from);
        for (let i = places.length - 1; i >= 0; i--) {
          const { key, value = null } = ops[places[i]!]!;
          if (compareBytes(key, from) >= 0 && compareBytes(key, to) < 0) take(key, value);
        }
        pending.within(from, to, take);
      },
      memory: this.#engine.kept,
      // Members live as long as their head, whatever the table's default.
      put: (key, value, expireTs) => this.#pushPut(key, value, expireTs || EXPIRE_TS_MAX, scope),
      remove: (key) => this.#pushRemove(key, scope),
      mark: () => ops.length,
      undo: (mark) => {
        if (ops.length === mark) return;
        ops.length = mark;
        this.versions.forgetState();
      },
    };
    const { hasCollections, hasPlainExpiry, isSlotted, keyspaceEvents } = this.#structures;
    const { defaultTtlSeconds } = this;
    const rules = { hasCollections, hasPlainExpiry, isSlotted, defaultTtlSeconds, keyspaceEvents };
    const generation = this.#generation;
    const scene = new StructureScene({
      evaluate: op.evaluate as Evaluate,
      rows,
      rules,
      isWhole: this.isWhole(),
      timestampUs,
      keys,
      want,
      mustFetch,
      generation,
      draw: op.draw,
      mayPublish: op.mayPublish,
    });
    if (watched.some(({ key, version }) => !this.#hasVersion(key, version, scope))) {
      return { error: Err.OK, result: encodeReply(NIL_ARRAY) };
    }
    try {
      const answers = encodeAnswers(scene.run(commands));
      if (
        !this.locks.isIdle && (hasReadLocked || ops.slice(first).some(({ key }) => isLocked(key)))
      ) {
        throw new RowsMissing("A transaction has locked a key that the command does not declare");
      }
      return { error: Err.OK, ...answers, bytes: scene.changedBytes, isLong: scene.isLong };
    } catch (error) {
      if (!(error instanceof TooMuchWork)) throw error;
      return { error: Err.INVALID_DATA, result: undefined, isLong: true };
    }
  }

  #sweep(op: Sweep, scope: Scope): Translation {
    // Both clocks must agree, so that a sweeper whose clock is ahead cannot delete a living row.
    const now = Math.min(op.nowSeconds, scope.nowSeconds);
    const { role } = scope;
    const gone = op.keys.filter((key) => {
      // A prepared transaction saw the key alive and may extend its TTL, so the members must stay until it is settled.
      if (this.locks.isLocked(key)) return false;
      const stored = isUserKey(key) ? this.#stored(key, scope) : undefined;
      if (stored === undefined) return false;
      // Where others may send an older version, an ended row is `forget`'s, and an unended one is deleted by the cluster that writes.
      if (isExpired(stored, now)) return role === undefined;
      return (role === undefined || takesWrites(role)) && this.#isLeftOver(key, now, scope);
    });
    for (const key of gone) this.#pushRemove(key, scope);
    return { error: Err.OK, result: encode(multiRemoveResult, { count: gone.length }) };
  }

  /** Whether a row is a member of a structure that has ended. */
  #isLeftOver(key: Uint8Array, now: number, scope: Scope): boolean {
    if (!this.#structures.hasCollections) return false;
    const { hashKey, sortKey } = decodeKey(key)!;
    if (hashKey.length === 0 || generationOf(sortKey) === undefined) return false;
    const head = this.#stored(encodeKey(hashKey, EMPTY), scope);
    const lives = head !== undefined && !isExpired(head, now);
    return isLeftOver(sortKey, lives ? userDataOf(head) : undefined);
  }

  /** Answers with the pass as it is now. */
  #amend({ rows, pass }: Amend, scope: Scope): Translation {
    let { removed, changed } = pass;
    for (const { key, timestampUs, expireTs } of rows) {
      const stored = isUserKey(key) ? this.#stored(key, scope) : undefined;
      if (this.locks.isLocked(key)) continue;
      // Written since, or over: an expired row must not come to life again.
      if (stored === undefined || timestampUsOf(stored) !== timestampUs) continue;
      if (isExpired(stored, scope.nowSeconds)) continue;
      if (expireTs === undefined) {
        this.#pushRemove(key, scope, stored);
        removed++;
      } else {
        this.#pushPut(key, userDataOf(stored), expireTs, scope);
        changed++;
      }
    }
    const beganUs = pass.beganUs === 0 ? scope.timestampUs : pass.beganUs;
    const value = encode(rulePass, { ...pass, beganUs, removed, changed });
    scope.ops.push({ key: RULES_KEY, value });
    return { error: Err.OK, result: value };
  }

  #pushPut(key: Uint8Array, userData: Uint8Array, expireTs: number, scope: Scope): void {
    // The last moment there is means never, whatever the table's default.
    let expiry = expireTs === EXPIRE_TS_MAX ? 0 : expireTs;
    if (expireTs === 0 && this.defaultTtlSeconds > 0) {
      // Rows end with a whole second. Below a millisecond the timestamp counts mutations.
      const from = nextSecondSince2016(Math.floor(scope.timestampUs / 1000));
      expiry = Math.min(from + this.defaultTtlSeconds, EXPIRE_TS_MAX);
    }
    const { role } = scope;
    const versionUs = role === undefined
      ? scope.timestampUs
      : this.versions.timeOf(key, false, role, this.#versioned(scope));
    // Copied into the mutation's body in the same turn.
    const value = userData.length === 0 && role === undefined
      ? this.#emptyValue(expiry, versionUs)
      : encodeValue(userData, expiry, versionUs, role?.self ?? 0, this.#slab);
    scope.ops.push({ key, value });
  }

  /** Members of sets and places in sorted ones have no value of their own: those of a mutation share one. */
  #emptyValue(expiry: number, versionUs: number): Uint8Array {
    const last = this.#lastEmpty;
    if (last.expiry === expiry && last.versionUs === versionUs) return last.value;
    const value = encodeValue(EMPTY, expiry, versionUs);
    this.#lastEmpty = { expiry, versionUs, value };
    return value;
  }

  /** @param read See {@link Versions.remove} */
  #pushRemove(key: Uint8Array, scope: Scope, read?: Uint8Array): void {
    if (scope.role === undefined) scope.ops.push({ key, value: undefined });
    else this.versions.remove(key, scope.role, this.#versioned(scope), read);
  }

  /** The row the application would read right now; `undefined` if there is none or it is expired. */
  #live(key: Uint8Array, scope: Scope): LiveRow | undefined {
    const stored = this.#stored(key, scope);
    if (stored === undefined || isExpired(stored, scope.nowSeconds)) return undefined;
    return { userData: userDataOf(stored), expireTs: expireTsOf(stored) };
  }

  /** Whether a row is unchanged, and has not expired, since a read reported this version. */
  #hasVersion(key: Uint8Array, version: number, scope: Scope): boolean {
    const stored = this.#stored(key, scope);
    const expiresAtMs = stored === undefined ? 0 : expiryMsOf(key, stored);
    if (stored !== undefined && (expiresAtMs === 0 || expiresAtMs * 1000 > scope.timestampUs)) {
      return timestampUsOf(stored) === version;
    }
    return version >= ABSENT_VERSION_MIN ? this.absentKeys.isCurrent(key, version) : version === 0;
  }

  /** The stored bytes of a row that the write depends on. */
  #stored(key: Uint8Array, scope: Scope): Uint8Array | undefined {
    const stored = this.#newest(key, scope);
    if (stored !== undefined && isUserKey(key)) {
      this.expiringRows.observe(key, stored, scope.timestampUs, scope.nowSeconds);
    }
    return stored;
  }

  /** Newest stored bytes: this mutation, then what is in flight, then the engine. */
  #newest(key: Uint8Array, scope: Scope): Uint8Array | undefined {
    const earlier = this.#index.find(scope.ops, key);
    if (earlier !== undefined) return earlier.value;
    const inFlight = scope.pending.lookup(key);
    return inFlight === undefined ? this.#engine.get(key) : inFlight ?? undefined;
  }
}

function isPut(row: PutRow): boolean {
  return isUserKey(row.key) && row.expireTs >= 0 && row.expireTs <= EXPIRE_TS_MAX;
}

/** A counter that cannot be changed; the answer still says what it holds, 0 if it is no integer. */
function refusedIncr(newValue: bigint): Translation {
  return { error: Err.INVALID_ARGUMENT, result: encode(incrResult, { newValue }) };
}

/** A view onto nothing in flight. */
export const NOTHING_PENDING: PendingView = { lookup: () => undefined, within: () => {} };

/** Lists up to this length are searched without an index. */
const SCAN_MAX = 16;
/** Keys that the index has room for at first. A power of two. */
const TABLE_MIN = 64;

/**
 * Finds the newest operation on a key among those already collected for a mutation, so that a conditional write sees the
 * writes before it in the same mutation. Short lists are searched backwards; longer ones get an index that grows with
 * the list, or a mutation of many small incr would cost quadratic time. One instance serves one list after the other.
 */
class OpsIndex {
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
class OpsGroups {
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
