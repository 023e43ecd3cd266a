// What writes become in a table that lives in several clusters: versions that win over what they replace, tombstones instead
// of deletes, rows of other clusters, and who may write at all. Invariant: all of it follows from rows of the partition, so
// that the next primary goes on where this one was. docs/internals/duplication.md, "Conflict resolution".

import { EMPTY, equalBytes } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { compareVersions, localVersionUs, type Seen, wins } from "../../src/duplication/merge.ts";
import { hasAllOld } from "../../src/duplication/target.ts";
import type { StoredRow } from "../../src/duplication/walk.ts";
import type { Translation } from "../../src/replication/io.ts";
import type { AdoptOp, ForgetOp, MergeOp, RenewOp, RoleOp, TakeOp } from "./write_op.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { choice, type Of, optional, struct, u32 } from "../../src/schema/codec/field.ts";
import { beginsToLead, type DupRole, isLater, takesWrites } from "../../src/schema/dup_records.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import type { DupSource } from "../../src/schema/messages/dup_rpc.ts";
import { multiRemoveResult } from "../../src/schema/messages/client_rpc.ts";
import {
  clusterIdOf,
  encodeTombstone,
  encodeValue,
  expireTsOf,
  isExpired,
  isTombstone,
  timestampUsOf,
  userDataOf,
} from "../../src/schema/value_format.ts";
import {
  AHEAD_KEY,
  encodeAhead,
  encodeRoleRow,
  fromKey,
  type FromRow,
  fromRow,
  halfOf,
  NOTHING_LOADED,
  readAhead,
  readFrom,
  readRoleRow,
  ROLE_KEY,
  type RoleRow,
} from "./dup_rows.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** What became of a `merge`. */
export const mergeResult = struct({
  /** `elsewhere`: nothing was done, for the partition stands at another position. `changed`: at one of another history. */
  state: choice("taken", "elsewhere", "changed"),
  /** How far the source has been heard now; absent = never. */
  from: optional(fromRow),
  /** Rows that took the place of others or of nothing, and rows that were older than what is here. */
  won: u32,
  lost: u32,
  /** Of the latter, those that met a newer version, and not the same one. */
  conflicts: u32,
});
export type MergeResult = Of<typeof mergeResult>;

/** Newest tombstones that are remembered, to be forgotten soon. */
const RECENT_MAX = 1000;

/** Where one translation reads and writes. */
export interface VersionScope {
  readonly timestampUs: number;
  readonly nowSeconds: number;
  readonly batch: WriteBatch;
  /** The newest value of a row, with everything that is on its way. */
  readonly find: (key: Uint8Array) => Uint8Array | undefined;
}

/** A tombstone, as a request to forget it must name it. */
export interface RecentTombstone {
  readonly key: Uint8Array;
  readonly versionUs: number;
}

const DONE: Translation = { error: Err.OK, result: undefined };

/** See the file comment. One per replica. */
export class Versions {
  #own: RoleRow | undefined;
  /** The rows have been read in this reign. */
  #isKnown = false;
  /** No version here is newer, but for those that are older than their mutations. */
  #aheadUs = 0;
  /** Written here in this reign, oldest first; some may have been replaced since. */
  recent: RecentTombstone[] = [];

  /** What is remembered may be another's: it is read again. */
  forgetState(): void {
    this.#isKnown = false;
    this.recent = [];
  }

  /** Certainly not versioned: nothing here is of interest. */
  get isPlain(): boolean {
    return this.#isKnown && this.#own === undefined;
  }

  /** Who may write; `undefined` = the table is not versioned. */
  role({ find }: VersionScope): DupRole | undefined {
    if (!this.#isKnown) {
      this.#own = readRoleRow({ get: find });
      this.#aheadUs = this.#own === undefined ? 0 : readAhead({ get: find });
      this.#isKnown = true;
    }
    return this.#own?.role;
  }

  /** The time of the version that a client's write to a row gets. Reads only where a row is from the future. */
  timeOf(key: Uint8Array, isDeleted: boolean, { self }: DupRole, scope: VersionScope): number {
    const { timestampUs } = scope;
    if (this.#aheadUs < timestampUs) return timestampUs;
    const stored = scope.find(key);
    // Another cluster may hold a delete that is not told where the row is not, or what a table from outside replaced.
    const us = stored === undefined || clusterIdOf(stored) === 0
      ? this.#aheadUs + 1
      : localVersionUs(stored, timestampUs, self, isDeleted);
    this.#notice(us, scope);
    return us;
  }

  /**
   * @param read What the row was, if rules remove it for that and no client does: another cluster may have written it since, and
   * be heard of later. A row that lives could not get so old a version: it would come back where it was deleted and forgotten.
   */
  remove(key: Uint8Array, role: DupRole, scope: VersionScope, read?: Uint8Array): void {
    // What clusters without ids wrote, or a table from outside brought, counts as newer elsewhere.
    const versionUs = read === undefined || clusterIdOf(read) === 0
      ? this.timeOf(key, true, role, scope)
      : localVersionUs(read, 0, role.self, true);
    this.#notice(versionUs, scope);
    scope.batch.put(key, encodeTombstone(versionUs, role.self));
    this.#buried(key, versionUs);
  }

  /** Rows of another cluster, and the position that they bring this one to, or nothing. */
  merge(op: MergeOp, role: DupRole | undefined, scope: VersionScope): Translation {
    if (role === undefined || !op.rows.every(({ key }) => isUserKey(key))) {
      return { error: Err.INVALID_ARGUMENT, result: undefined };
    }
    const key = fromKey(op.source);
    const stored = scope.find(key);
    const from = readFrom({ get: scope.find }, op.source);
    const state = stateOf(op, from);
    if (state !== "taken") return answer({ state, from, won: 0, lost: 0, conflicts: 0 });
    const seen = op.step === "compare" ? seenBy(op, from!, role) : undefined;
    const { won, conflicts, newestUs } = this.#takeRows(op.rows, seen, scope);
    const isBegun = op.step === "begin" && op.isComparing;
    this.#notice(Math.max(newestUs, isBegun ? op.upTo.timestampUs : 0), scope);
    const next = nextFrom(op, from);
    const value = encode(fromRow, next);
    if (stored === undefined || !equalBytes(stored, value)) scope.batch.put(key, value);
    if (from !== undefined) keepHalves(op.source, from, next.count, scope);
    return answer({ state, from: next, won, lost: op.rows.length - won, conflicts });
  }

  /** Rows of another cluster that tells no position. */
  take(op: TakeOp, role: DupRole | undefined, scope: VersionScope): Translation {
    if (role === undefined || !op.rows.every(({ key }) => isUserKey(key))) {
      return { error: Err.INVALID_ARGUMENT, result: undefined };
    }
    const rows = op.rows.map((row) => withVersion(row, op, scope));
    const { won, conflicts, newestUs } = this.#takeRows(rows, undefined, scope);
    this.#notice(newestUs, scope);
    const lost = rows.length - won;
    return answer({ state: "taken", from: undefined, won, lost, conflicts });
  }

  /** Writes those rows that are newer than what is here. */
  #takeRows(rows: MergeOp["rows"], seen: Seen | undefined, scope: VersionScope) {
    let won = 0;
    let conflicts = 0;
    let newestUs = 0;
    for (const row of rows) {
      const known = this.#dated(scope.find(row.key));
      if (!wins(known, row.value, seen)) {
        if (known !== undefined && compareVersions(known, row.value) > 0) conflicts++;
        continue;
      }
      won++;
      scope.batch.put(row.key, row.value);
      newestUs = Math.max(newestUs, timestampUsOf(row.value));
      if (isTombstone(row.value)) this.#buried(row.key, timestampUsOf(row.value));
    }
    return { won, conflicts, newestUs };
  }

  /** A row as it counts against those of other clusters. */
  #dated(stored: Uint8Array | undefined): Uint8Array | undefined {
    const { loads, ended, takenUs, role } = this.#own!;
    if (stored === undefined) return undefined;
    const value = userDataOf(stored);
    if (isLoaded(stored, loads)) return encodeValue(value, expireTsOf(stored), takenUs, role.self);
    return isLoaded(stored, ended) ? encodeValue(value, 0, 0, 0) : stored;
  }

  /** Answers with how many are removed, as a sweep does. */
  forget({ rows, nowSeconds }: ForgetOp, scope: VersionScope): Translation {
    const before = scope.batch.count;
    // Both clocks must agree, as for a sweep.
    const now = Math.min(nowSeconds, scope.nowSeconds);
    for (const { key, versionUs } of rows) {
      // What is written here later must be newer than what others may still hold.
      if (versionUs > scope.timestampUs || !isUserKey(key)) continue;
      const stored = scope.find(key);
      if (stored === undefined || timestampUsOf(stored) !== versionUs) continue;
      if (isExpired(stored, now)) scope.batch.delete(key);
    }
    const count = scope.batch.count - before;
    return { error: Err.OK, result: encode(multiRemoveResult, { count }) };
  }

  renew({ rows }: RenewOp, role: DupRole | undefined, scope: VersionScope): Translation {
    if (role === undefined || !rows.every(({ key }) => isUserKey(key))) {
      return { error: Err.INVALID_ARGUMENT, result: undefined };
    }
    for (const { key, us } of rows) {
      const stored = scope.find(key);
      const lives = stored !== undefined && !isExpired(stored, scope.nowSeconds);
      const versionUs = Math.max(this.timeOf(key, !lives, role, scope), us + 1);
      this.#notice(versionUs, scope);
      const value = lives
        ? encodeValue(userDataOf(stored), expireTsOf(stored), versionUs, role.self)
        : encodeTombstone(versionUs, role.self);
      scope.batch.put(key, value);
      if (!lives) this.#buried(key, versionUs);
    }
    return DONE;
  }

  adopt({ keys, after, loads, until }: AdoptOp, scope: VersionScope): Translation {
    const own = this.#own;
    if (own === undefined) return { error: Err.INVALID_ARGUMENT, result: undefined };
    // Followers only undo.
    if (own.loads.length > 0 && !takesWrites(own.role)) {
      return { error: Err.WRONG_CLUSTER, result: undefined };
    }
    if (loads !== own.loads.length || !equalBytes(after, own.adopted)) return DONE;
    for (const key of keys) {
      const stored = scope.find(key);
      const due = stored === undefined ? "nothing" : dueFor(stored, own, scope.nowSeconds);
      if (stored === undefined || due === "nothing") continue;
      if (due === "undo") {
        scope.batch.delete(key);
        continue;
      }
      if (due === "delete") {
        this.remove(key, own.role, scope);
        continue;
      }
      const versionUs = this.timeOf(key, false, own.role, scope);
      const value = encodeValue(userDataOf(stored), expireTsOf(stored), versionUs, own.role.self);
      scope.batch.put(key, value);
    }
    this.#keep({ ...own, ...until.length === 0 ? NOTHING_LOADED : { adopted: until } }, scope);
    return DONE;
  }

  #keep(own: RoleRow, { batch }: VersionScope): void {
    batch.put(ROLE_KEY, encodeRoleRow(own));
    this.#own = own;
  }

  changeRole({ role: next }: RoleOp, scope: VersionScope): Translation {
    if (!isLater(next, this.role(scope))) return DONE;
    const { timestampUs } = scope;
    const own = this.#own ?? { role: undefined, sinceUs: timestampUs, ...NOTHING_LOADED };
    const hasBegun = own.role !== undefined && beginsToLead(next, own.role);
    // A forced switch ends loads for good: the next master has the rows of before, and they are in use there.
    const isOver = own.loads.length > 0 && next.next === undefined && !takesWrites(next);
    const left = isOver ? { ...NOTHING_LOADED, ended: [...own.ended, ...own.loads] } : {};
    // From the next write of this very mutation on.
    this.#keep({ ...own, ...left, role: next, ...hasBegun && { ledUs: timestampUs } }, scope);
    return DONE;
  }

  /** Keeps the newest version in mind, if a clock might come to write an older one. */
  #notice(us: number, { timestampUs, batch }: VersionScope): void {
    if (us <= timestampUs || us <= this.#aheadUs) return;
    this.#aheadUs = us;
    batch.put(AHEAD_KEY, encodeAhead(us));
  }

  #buried(key: Uint8Array, versionUs: number): void {
    // The key may be a view into a frame.
    if (this.recent.length < RECENT_MAX) this.recent.push({ key: key.slice(), versionUs });
  }
}

function isLoaded(stored: Uint8Array, loads: readonly number[]): boolean {
  return loads.length > 0 && clusterIdOf(stored) === 0 && loads.includes(timestampUsOf(stored));
}

/** Whether a row is of tables from outside, and has neither been written again nor removed. */
export function isUnlogged(
  stored: Uint8Array,
  { loads, ended }: Pick<RoleRow, "loads" | "ended">,
): boolean {
  return isLoaded(stored, loads) || isLoaded(stored, ended);
}

/**
 * What is to be done with a row after tables from outside were taken in, unless a client has written it since. `undo`: it is of a
 * load that has ended, and the master has none. A cluster that got the writes back before that keeps the row, in all clusters.
 */
export function dueFor(
  stored: Uint8Array,
  { loads, clearsUs, ended, role }: Pick<RoleRow, "loads" | "clearsUs" | "ended" | "role">,
  nowSeconds: number,
): "write" | "delete" | "undo" | "nothing" {
  if (isLoaded(stored, loads)) return "write";
  if (isLoaded(stored, ended)) return takesWrites(role) ? "write" : "undo";
  return timestampUsOf(stored) <= clearsUs && !isExpired(stored, nowSeconds) ? "delete" : "nothing";
}

function answer(result: MergeResult): Translation {
  return { error: Err.OK, result: encode(mergeResult, result) };
}

/** Before the row of a source that was split goes on with the rows that it kept: what was seen of the others. */
function keepHalves(source: DupSource, from: FromRow, count: number, scope: VersionScope): void {
  for (let index = source.index + from.count; index < count; index += from.count) {
    const key = fromKey({ ...source, index });
    if (scope.find(key) !== undefined) continue;
    scope.batch.put(key, encode(fromRow, halfOf(from, count)));
  }
}

function stateOf({ step, after, walk }: MergeOp, from: FromRow | undefined): MergeResult["state"] {
  if (step === "begin") return "taken";
  if (from === undefined) return "elsewhere";
  if (step === "again") return "taken";
  if (step === "compare") return from.isComparing && from.walk === walk ? "taken" : "elsewhere";
  if (from.decree !== after.decree) return "elsewhere";
  return from.timestampUs === after.timestampUs ? "taken" : "changed";
}

function nextFrom(op: MergeOp, from: FromRow | undefined): FromRow {
  const { decree, timestampUs } = op.upTo;
  const { count } = op.source;
  const { ownCount = from?.ownCount ?? 0 } = op;
  if (op.step === "begin") {
    const { walk = 0, walks = 0 } = from ?? {};
    // Times of a lost history say nothing of what is written in the next one.
    const seenUs = op.isLost ? 0 : from?.seenUs ?? 0;
    const { isComparing, sinceUs = from?.sinceUs ?? 0 } = op;
    // A third cluster may have received more of the lost history than this one, and may send it here.
    const lostUs = op.isLost ? Math.max(from?.timestampUs ?? 0, sinceUs) : 0;
    // It may say so more than once.
    const keepsUs = Math.max(from?.keepsUs ?? 0, lostUs);
    const start = {
      decree,
      timestampUs,
      count,
      ownCount,
      isComparing,
      compared: EMPTY,
      keepsUs,
      sinceUs,
      isHalf: false,
    };
    if (op.isComparing) return { ...start, seenUs, walk: walk + 1, walks };
    // The other side is known to hold the same rows.
    return { ...start, seenUs: Math.max(seenUs, timestampUs), walk, walks: Math.max(walks, 1) };
  }
  const before = from!;
  if (op.step === "again") {
    // Another number: what is still on its way of the comparison before must not count for this one.
    const walk = before.walk + 1;
    return { ...before, isComparing: true, compared: EMPTY, walk, walks: 0, seenUs: 0, ownCount };
  }
  if (op.step === "ship") {
    // While rows are compared, a delete that was forgotten could meet its row.
    const seenUs = before.isComparing ? before.seenUs : timestampUs;
    const keepsUs = Math.max(before.keepsUs, recoveredUs(op));
    return { ...before, decree, timestampUs, count, seenUs, keepsUs, ownCount };
  }
  const { compared = before.compared } = op;
  // A source that is split meanwhile goes on with the rows that it kept: the end says nothing of its other half.
  const next = { ...before, compared, count: Math.max(before.count, count) };
  if (op.compared === undefined || compared.length > 0) return next;
  return { ...next, isComparing: false, walks: before.walks + 1, seenUs: before.timestampUs };
}

/**
 * The newest version in a batch that its source had lost and has received back; 0 = there is none. Only such a row is older
 * than the position before it. A range that the source read earlier lacks the row, although it was never deleted.
 */
function recoveredUs({ rows, after }: MergeOp): number {
  let newestUs = 0;
  for (const { value } of rows) {
    const us = timestampUsOf(value);
    if (us <= after.timestampUs && !isTombstone(value)) newestUs = Math.max(newestUs, us);
  }
  return newestUs;
}

/**
 * Until when what a cluster wrote has been here, for rows that were found by comparing. The first comparison with a source
 * may bring anything but what has come here from a third cluster, and was deleted since.
 */
function seenBy({ source, seen }: MergeOp, from: FromRow, { self, masters }: DupRole): Seen {
  const hasOld = hasAllOld(masters, [self, source.cluster], seen);
  return (cluster) => {
    // Rows from before there were ids: a partition that lost its rows accepts rows without a cluster id in a first comparison.
    if (cluster === 0 && from.walks === 0) return -1;
    const third = seen.find((one) => one.cluster === cluster);
    if (third !== undefined) return third.us;
    if (from.walks === 0) return -1;
    // What was written here has been here, and what is from before there were ids came with first comparisons.
    if (cluster === self) return Infinity;
    if (cluster === 0) return hasOld ? Infinity : -1;
    return cluster === source.cluster ? from.seenUs : 0;
  };
}

/**
 * Gives a write that has lost its timestamp the oldest version that wins over its own cluster's stored row and over
 * copied rows, so that a recent write of another cluster, and those that arrive later, win over it.
 */
function withVersion(row: StoredRow, { undatedUs }: TakeOp, scope: VersionScope): StoredRow {
  const { key, value } = row;
  if (undatedUs === undefined || timestampUsOf(value) !== 0) return row;
  const stored = scope.find(key);
  const cluster = clusterIdOf(value);
  const isOwn = stored !== undefined && clusterIdOf(stored) === cluster;
  const us = Math.max(undatedUs, isOwn ? timestampUsOf(stored) + 1 : 0);
  return {
    key,
    value: isTombstone(value)
      ? encodeTombstone(us, cluster)
      : encodeValue(userDataOf(value), expireTsOf(value), us, cluster),
  };
}
