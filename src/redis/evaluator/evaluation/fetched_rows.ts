// The row source of a cross-partition transaction: the rows that a client has fetched, and the changes of one evaluation.
// Invariant: the version of every fetched key is kept, so that the commit can check it. docs/internals/transactions.md, "Redis".

import { slab } from "../../../base/byte_slab.ts";
import { EMPTY, latin } from "../../../base/bytes.ts";
import { getBigU64BE } from "../../../base/integers.ts";
import { encloses, unionOf } from "../../../base/key_ranges.ts";
import { decodeKey, encodeKey, isHeadKey } from "../../../schema/key_format.ts";
import {
  SMALL_TRANSACTION_KEYS_MAX,
  TRANSACTION_KEYS_MAX,
} from "../../../schema/messages/transaction_records.ts";
import { TRANSACTION_ROW_BYTES } from "../../../schema/messages/write_size.ts";
import {
  encodeValue,
  expireTsOf,
  userDataOf,
  VALUE_HEADER_BYTES,
} from "../../../schema/value_format.ts";
import type { CommandCall } from "../values/arguments.ts";
import type { Evaluate, StructureRules, WrittenKey } from "../view/context.ts";
import { BASE_LIMITS, checkRows, type Limits } from "../values/limits.ts";
import type { StoredRow } from "../formats/rows.ts";
import type { EvaluationMemory } from "../view/evaluation_memory.ts";
import { EvaluationContext, TooMuchWork } from "./evaluation_context.ts";
import {
  generationOf,
  headExpiryMs,
  isGroupRow,
  isRankRoot,
  isRankRow,
  isRequestRow,
  kindOf,
  memberKey,
  positionBytes,
  restOf,
} from "../formats/heads.ts";
import { type Entry, type KnownRows, positionOf, type RowRange } from "../../../schema/row_span.ts";
import type { Reply } from "../values/reply.ts";
import type { FoundRows, WantedRows } from "../commands/stored_rows.ts";
import { entriesOf, RowPage } from "../../../schema/row_page.ts";
import { ReadView } from "../../../schema/read_view.ts";
import { WriteBatch } from "../../../schema/write_batch.ts";
import type { RowSource } from "../view/row_source.ts";
import { isLeaseRow } from "../formats/leases.ts";

/** The memory of a fetched row besides its bytes. */
const ROW_COST = 100;
/** The commands start again after each round of reads. All evaluations together may take as long as this many. */
const EVALUATIONS_MAX = 5;

const MIB = 1024 * 1024;

/** The commands are more than a transaction: none is done. */
export class BeyondTransaction extends Error {
  override readonly name = "BeyondTransaction";

  constructor(what: string, limits: Limits) {
    super(`${describeLimits(limits)}; ${what}`);
  }
}

function describeLimits({ changedBytes, readBytes, ms }: Limits): string {
  const time = ms > 1000 ? `${ms} ms` : "about a second";
  return `not executed: a cross-partition command may touch ${TRANSACTION_KEYS_MAX} keys, write ` +
    `${Math.floor(changedBytes / MIB)} MiB, read ${
      Math.floor(readBytes / MIB)
    } MiB and take ${time}`;
}

/** Refuses too many keys before any is read. @throws {BeyondTransaction} */
export function checkKeys(count: number, limits: Limits): void {
  if (count > TRANSACTION_KEYS_MAX) {
    throw new BeyondTransaction(`it has at least ${count} keys`, limits);
  }
}

/** An empty value without a TTL. */
const STORED_EMPTY = encodeValue(EMPTY, 0, 0);

type WantedRange = WantedRows["ranges"][number];

/** The first rows of a range. If they are fewer than the `count` that was requested, there are no more. */
class ReadRange {
  readonly page: RowPage;
  #rows: readonly Entry[] | undefined;

  constructor(readonly count: number, hashKey: Uint8Array, found: FoundRows["ranges"][number]) {
    const prefix = encodeKey(hashKey, EMPTY, slab);
    let size = found.length * (prefix.length + VALUE_HEADER_BYTES);
    for (const { sortKey, value } of found) size += sortKey.length + value.length;
    const bytes = slab.take(size);
    const offsets: number[] = [];
    let at = 0;
    for (const { sortKey, value } of found) {
      bytes.set(prefix, at);
      bytes.set(sortKey, at + prefix.length);
      const valueAt = at + prefix.length + sortKey.length;
      // A header of zeros stands for a row without a TTL.
      if (value.length > 0) bytes.set(value, valueAt + VALUE_HEADER_BYTES);
      offsets.push(at, valueAt, valueAt, at = valueAt + VALUE_HEADER_BYTES + value.length);
    }
    this.page = new RowPage(bytes, bytes, offsets);
  }

  /** The rows as objects, for a merge with changes. */
  get rows(): readonly Entry[] {
    return this.#rows ??= entriesOf(this.page);
  }

  /** Whether it has the first `count` rows of its range. */
  covers(count: number): boolean {
    return this.count >= count || this.page.length < this.count;
  }
}

function rangeName({ from, to, isReverse }: WantedRange): string {
  return `${isReverse} ${from.length} ${latin(from)}${latin(to)}`;
}

/** The number of ranges of one key, such as the leaves of a rank index, that also serve the ranges within them. Each lookup searches all of them. */
const ENCLOSING_MAX = 256;

/** All rows of such a range are fetched, or the command is refused. */
function isWholeForward({ isReverse, count }: WantedRange, limits: Limits): boolean {
  return !isReverse && count > limits.rows;
}

/** A row as commands have changed it. */
export interface ChangedRow {
  readonly sortKey: Uint8Array;
  /** `undefined` = it is removed. */
  readonly row: StoredRow | undefined;
}

interface RowVersion {
  readonly sortKey: Uint8Array;
  readonly version: number;
}

/** Whether a row is a node of a rank index, or a request with the wait flag, after whose refusal a very large leaf is counted. */
function needsCurrentIndex(sortKey: Uint8Array): boolean {
  return isRankRow(sortKey) || (isRequestRow(sortKey) && restOf(sortKey)[0] === 1);
}

const NONE: ReadonlyMap<string, never> = new Map<string, never>();

/** One key, with what was read of it. Its maps are created on demand, because a key that is only written needs none. */
export class FetchedKey {
  readonly hashKey: Uint8Array;
  /** When its head was written, microseconds, 0 = there is none; `undefined` = nothing was read. */
  version: number | undefined;
  #others: Map<string, RowVersion> | undefined;
  #rows: Map<string, Uint8Array | undefined> | undefined;
  /** WATCH has seen it, so its absence has a version even if that of other keys has none. */
  isWatched = false;
  /** Its version before a reorganization, which WATCH accepts too. */
  formerVersion: number | undefined;
  #ranges: Map<string, ReadRange> | undefined;
  /** Ranges that also serve others within them. Those after `#fetchedEnclosing` belong to the next round. */
  readonly #enclosing: WantedRange[] = [];
  #fetchedEnclosing = 0;

  constructor(hashKey: Uint8Array) {
    this.hashKey = hashKey;
  }

  /** The versions of rows that change without the head: stream groups and the root of a rank index, by their names. */
  get others(): ReadonlyMap<string, RowVersion> {
    return this.#others ?? NONE;
  }

  /** Stored values by sort key; `undefined` = the row does not exist. */
  get rows(): ReadonlyMap<string, Uint8Array | undefined> {
    return this.#rows ?? NONE;
  }

  /** Rows whose versions a read has to tell beside that of the head: those known, and those that are read now. */
  versioned({ single }: WantedRows): readonly Uint8Array[] {
    const fresh = single.filter((sortKey) => {
      return (isGroupRow(sortKey) || isRankRoot(sortKey) || isLeaseRow(sortKey)) &&
        !this.others.has(latin(sortKey));
    });
    return [...this.checkedWith(single).map(({ sortKey }) => sortKey), ...fresh];
  }

  /**
   * The {@link others} that must be unchanged when some rows are read or written. Splitting a leaf changes no rank, so the nodes
   * that were read stay valid. Otherwise a transaction would conflict with every step of an index that is being built.
   */
  checkedWith(sortKeys: readonly Uint8Array[]): RowVersion[] {
    return [...this.others.values()].filter(({ sortKey }) =>
      !isRankRoot(sortKey) || sortKeys.some(needsCurrentIndex)
    );
  }

  /** Takes the versions of a read. @returns False: something has changed since it was read before. */
  takeVersions(
    version: number,
    sortKeys: readonly Uint8Array[],
    others: readonly number[],
  ): boolean {
    let isSame = this.version === undefined || this.version === version;
    this.version = version;
    for (const [i, sortKey] of sortKeys.entries()) {
      const before = this.others.get(latin(sortKey));
      if (before !== undefined && before.version !== others[i]) isSame = false;
      (this.#others ??= new Map()).set(latin(sortKey), { sortKey, version: others[i]! });
    }
    return isSame;
  }

  /** Gives it a head that shows only whether it exists. */
  assume(exists: boolean): void {
    (this.#rows ??= new Map()).set("", exists ? STORED_EMPTY : undefined);
  }

  take({ single, ranges }: WantedRows, found: Pick<FoundRows, "single" | "ranges">): void {
    for (const [i, sortKey] of single.entries()) {
      const row = found.single[i];
      (this.#rows ??= new Map()).set(
        latin(sortKey),
        row && encodeValue(row.value, row.expireTs, 0, 0, slab),
      );
    }
    for (const [i, range] of ranges.entries()) {
      // A widened range may have the same bounds as one of which only the first rows are wanted.
      if (range.count < (this.range(range)?.count ?? 0)) continue;
      const read = new ReadRange(range.count, this.hashKey, found.ranges[i]!);
      (this.#ranges ??= new Map()).set(rangeName(range), read);
    }
    this.#fetchedEnclosing = this.#enclosing.length;
  }

  /** What was read of a range, whatever count is wanted now. */
  range(wanted: WantedRange): ReadRange | undefined {
    return this.#ranges?.get(rangeName(wanted));
  }

  /** All rows of a fetched range that includes the wanted one. */
  enclosingRows(wanted: WantedRange): readonly Entry[] | undefined {
    return this.#enclosing.filter((outer) => encloses(outer, wanted)).map((outer) =>
      this.range(outer)
    )
      .find((read) => read !== undefined && read.page.length < read.count)?.rows;
  }

  /**
   * Ranks and list searches ask for many overlapping ranges, which are fetched once.
   *
   * @returns Whether a range of the next round was widened to include this one. Otherwise the caller requests this very object.
   */
  widenFor(wanted: WantedRange, rows: FetchedRows): boolean {
    if (!isWholeForward(wanted, rows.memory.limits)) return false;
    for (const other of this.#enclosing.slice(this.#fetchedEnclosing)) {
      const union = unionOf(other, wanted);
      // The union may exceed a limit that its parts do not.
      if (union === undefined || !rows.readAhead()) continue;
      Object.assign(other, union);
      return true;
    }
    if (this.#enclosing.length < ENCLOSING_MAX) this.#enclosing.push(wanted);
    return false;
  }
}

/** What was read for some commands, over all of their evaluations. */
export class FetchedRows {
  readonly #keys = new Map<string, FetchedKey>();
  #bytes = 0;
  #isReleased = false;
  /** Of all evaluations. */
  steps = 0;
  /** Whether rows were requested that the commands may not need. */
  hasReadAhead = false;
  readonly #mayReadAhead: boolean;

  constructor(readonly memory: EvaluationMemory, mayReadAhead = true) {
    this.#mayReadAhead = mayReadAhead;
  }

  /** Notes the wish to read ahead. @returns Whether that is allowed. */
  readAhead(): boolean {
    return this.hasReadAhead = this.#mayReadAhead;
  }

  get keys(): readonly FetchedKey[] {
    return [...this.#keys.values()];
  }

  /** The approximate memory of the rows. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether so much has been read that the commands take noticeably longer than small ones. */
  get isLarge(): boolean {
    return this.#keys.size > SMALL_TRANSACTION_KEYS_MAX || this.#bytes > MIB;
  }

  /** When the first of the keys that were read expires, in Unix ms. */
  get earliestExpiryMs(): number {
    let earliest = Infinity;
    for (const key of this.#keys.values()) {
      const head = key.rows.get("");
      const expiryMs = head && headExpiryMs(userDataOf(head), expireTsOf(head));
      earliest = Math.min(earliest, expiryMs || Infinity);
    }
    return earliest;
  }

  /** The time of the newest write to an existing key that was read, in Unix ms; 0 if there is none. */
  get newestWriteMs(): number {
    let newest = 0;
    for (const { rows, version, others } of this.#keys.values()) {
      if (rows.get("") === undefined) continue;
      newest = Math.max(newest, version ?? 0);
      for (const other of others.values()) newest = Math.max(newest, other.version);
    }
    return Math.floor(newest / 1000);
  }

  /** @throws {BeyondTransaction} */
  key(hashKey: Uint8Array): FetchedKey {
    const name = latin(hashKey);
    let key = this.#keys.get(name);
    if (key === undefined) {
      checkKeys(this.#keys.size + 1, this.memory.limits);
      this.#keys.set(name, key = new FetchedKey(new Uint8Array(hashKey)));
    }
    return key;
  }

  /** Counts the memory of a page of rows. @returns False if another request has that memory. @throws {BeyondTransaction} */
  charge({ hashKey }: FetchedKey, { single, ranges }: FoundRows): boolean {
    // The responses of other partitions may arrive after the attempt has failed.
    if (this.#isReleased) return false;
    const { memory } = this;
    let bytes = 0;
    for (const row of single) bytes += ROW_COST + (row?.value.length ?? 0);
    const cost = Math.max(ROW_COST, hashKey.length);
    for (const rows of ranges) {
      for (const { sortKey, value } of rows) bytes += cost + sortKey.length + value.length;
    }
    this.#bytes += bytes;
    memory.fetchedBytes += bytes;
    if (this.#bytes > memory.limits.readBytes) {
      throw new BeyondTransaction("it reads more", memory.limits);
    }
    const isLarge = this.#bytes > (memory.isShareUsed ? MIB : BASE_LIMITS.readBytes);
    return !isLarge || memory.tryLargeRead(this);
  }

  /** Ends the attempt. */
  release(): void {
    if (!this.#isReleased) this.memory.fetchedBytes -= this.#bytes;
    this.#isReleased = true;
    this.memory.endLargeRead(this);
  }

  /** Takes rows that have been charged. @throws {TooManyRows} */
  take(key: FetchedKey, wanted: WantedRows, found: Pick<FoundRows, "single" | "ranges">): void {
    for (const { length } of found.ranges) checkRows(length, this.memory.limits);
    key.take(wanted, found);
  }
}

/** The result of an evaluation: replies and changes, or the rows to fetch before the next one. */
export type Evaluation =
  | {
    readonly replies: readonly Reply[];
    readonly changed: ReadonlyMap<FetchedKey, readonly ChangedRow[]>;
  }
  | { readonly wanted: ReadonlyMap<FetchedKey, WantedRows> };

/**
 * Evaluates commands on the rows that have been fetched.
 *
 * @param seed The same for all evaluations of a transaction, so that they need the same rows.
 * @param generation Random, and above all generations that servers derive from their clocks.
 * @throws {BeyondTransaction}
 */
export function evaluateFetched(
  rows: FetchedRows,
  calls: readonly CommandCall[],
  evaluate: Evaluate,
  { rules, nowMs, seed, generation }: {
    readonly rules: StructureRules;
    readonly nowMs: number;
    readonly seed: string;
    readonly generation: bigint;
  },
): Evaluation {
  const source = new TransactionSource(rows, Number(BigInt.asIntN(32, generation)));
  const context = new EvaluationContext(source, {
    memory: rows.memory,
    rules,
    isWhole: false,
    mayPublish: true,
    // The clock is an estimate. A key that its server reported as alive stays so here; if it has expired, its version check fails.
    timestampUs: 1000 * Math.min(nowMs, rows.earliestExpiryMs - 1),
    scope: { kind: "transaction" },
    generation: { newest: generation },
    draw: { seed },
  });
  const before = Math.max(0, rows.steps - (EVALUATIONS_MAX - 1) * rows.memory.limits.steps);
  context.steps = before;
  try {
    const replies = context.run(calls, evaluate);
    return replies
      ? { replies, changed: source.changed((sortKey) => context.isNew(sortKey)) }
      : { wanted: source.wanted };
  } catch (error) {
    throw error instanceof TooMuchWork
      ? new BeyondTransaction(error.message, context.limits)
      : error;
  } finally {
    rows.steps += context.steps - before;
  }
}

/** A batch is compacted when it has grown by this much, plus its size after the last compaction. */
const COMPACTION_BYTES = 4 * MIB;

/** A raw key, with its owner and the name of its row there. */
interface Located {
  readonly raw: Uint8Array;
  readonly owner: FetchedKey;
  readonly sortKey: Uint8Array;
  name: string | undefined;
}

function nameOf(row: Located): string {
  return row.name ??= row.sortKey.length === 0 ? "" : latin(row.sortKey);
}

function belongsTo(raw: Uint8Array, { hashKey }: FetchedKey): boolean {
  if ((raw[0]! << 8 | raw[1]!) !== hashKey.length) return false;
  for (let i = hashKey.length - 1; i >= 0; i--) if (raw[i + 2] !== hashKey[i]) return false;
  return true;
}

/** The row source of one evaluation: a batch on top of the fetched rows. */
class TransactionSource implements RowSource {
  readonly wanted = new Map<FetchedKey, WantedRows>();
  readonly view: ReadView;
  readonly #rows: FetchedRows;
  readonly #batch: WriteBatch;
  /** The names of the rows in {@link wanted}. */
  readonly #requested = new Map<FetchedKey, Set<string>>();
  readonly #served = new Set<ReadRange>();
  readonly #requestedRanges = new Map<string, { count: number }>();
  /** By savepoint, the size of the transaction, which counts only the newest version of each row. */
  readonly #sizes = [0];
  #compactedBytes = 0;
  /** The row that was located last. A command checks, reads and writes a row in turn, and then goes on to others of its key. */
  #last: Located | undefined;

  constructor(rows: FetchedRows, hashSeed: number) {
    this.#rows = rows;
    this.#batch = new WriteBatch(hashSeed);
    this.view = new ReadView([this.#batch], {
      get: (key) => {
        const row = this.#locate(key);
        return row.owner.rows.get(nameOf(row));
      },
      kept: { find: (range) => this.#find(range) },
    });
  }

  #locate(raw: Uint8Array): Located {
    const last = this.#last;
    if (last?.raw === raw) return last;
    const owner = last !== undefined && belongsTo(raw, last.owner)
      ? last.owner
      : this.#rows.key(decodeKey(raw)!.hashKey);
    const start = 2 + owner.hashKey.length;
    const sortKey = start === raw.length ? EMPTY : raw.subarray(start);
    return this.#last = { raw, owner, sortKey, name: undefined };
  }

  #wantedOf(owner: FetchedKey): WantedRows {
    if (!this.wanted.has(owner)) this.wanted.set(owner, { single: [], ranges: [] });
    return this.wanted.get(owner)!;
  }

  /** @returns False if the row has been requested already. */
  #request(owner: FetchedKey, sortKey: Uint8Array, name: string): boolean {
    let names = this.#requested.get(owner);
    if (names === undefined) this.#requested.set(owner, names = new Set());
    if (names.has(name)) return false;
    names.add(name);
    const copy = slab.take(sortKey.length);
    copy.set(sortKey);
    this.#wantedOf(owner).single.push(copy);
    return true;
  }

  mustLoad(key: Uint8Array): boolean {
    const row = this.#locate(key);
    const { owner, sortKey } = row;
    if (owner.rows.has(nameOf(row)) || this.view.isChanged(key)) return false;
    if (!this.#request(owner, sortKey, nameOf(row))) return true;
    const ahead = elementsAhead(sortKey, (other) => owner.rows.has(latin(other)));
    if (ahead.length === 0 || !this.#rows.readAhead()) return true;
    for (const one of ahead) if (!owner.rows.has(latin(one))) this.#request(owner, one, latin(one));
    return true;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.view.get(key);
  }

  /** Serves the first read of a fetched range while nothing has changed. Further reads are cheaper from the view, which keeps them. */
  pages({ from, to, reverse, count }: RowRange): readonly RowPage[] | undefined {
    if (this.#batch.count > 0) return undefined;
    const { owner, sortKey } = this.#locate(from);
    const upper = to.subarray(2 + owner.hashKey.length);
    const known = owner.range({ from: sortKey, to: upper, isReverse: reverse, count });
    if (!known?.covers(count) || known.page.length > count || this.#served.has(known)) return;
    this.#served.add(known);
    return [known.page];
  }

  /** A range is fetched again from its start, with more rows each time. */
  #find({ from, to, reverse, count: asked }: RowRange): KnownRows {
    const { limits } = this.#rows.memory;
    const count = Math.min(asked, limits.rows + 1);
    const { owner, sortKey } = this.#locate(from);
    const upper = new Uint8Array(decodeKey(to)!.sortKey);
    const wanted = { from: new Uint8Array(sortKey), to: upper, isReverse: reverse, count };
    const known = owner.range(wanted);
    if (known?.covers(count)) return { rows: known.rows.slice(0, count), edge: undefined };
    const outer = isWholeForward(wanted, limits) ? owner.enclosingRows(wanted) : undefined;
    if (outer !== undefined) {
      return { rows: outer.slice(positionOf(outer, from), positionOf(outer, to)), edge: undefined };
    }
    const more = Math.min(rangeCountAhead(count, known?.count ?? 0), limits.rows + 1);
    if (more > count && this.#rows.readAhead()) wanted.count = more;
    // Many commands may lack the same range. It is fetched once, with the most rows that any of them needs.
    const name = `${latin(from)} ${rangeName(wanted)}`;
    const same = this.#requestedRanges.get(name);
    const { ranges } = this.#wantedOf(owner);
    if (same !== undefined) same.count = Math.max(same.count, wanted.count);
    else if (!owner.widenFor(wanted, this.#rows)) {
      this.#requestedRanges.set(name, wanted);
      ranges.push(wanted);
    }
    return { rows: [], edge: reverse ? to : from };
  }

  /** `#find` has recorded it. */
  want(): void {}

  put(key: Uint8Array, userData: Uint8Array | undefined, expireTs: number): void {
    const before = this.#batch.get(key);
    const size = this.#sizes[this.mark()]! + (userData?.length ?? 0) +
      (before === undefined ? key.length + TRANSACTION_ROW_BYTES : 0) -
      (before ? before.length - VALUE_HEADER_BYTES : 0);
    const { limits } = this.#rows.memory;
    if (size > limits.changedBytes) throw new BeyondTransaction("it writes more", limits);
    if (userData === undefined) this.#batch.delete(key);
    else {this.#batch.put(
        key,
        userData,
        expireTs === 0 ? STORED_EMPTY : encodeValue(EMPTY, expireTs, 0),
      );}
    this.#sizes[this.mark()] = size;
  }

  remove(key: Uint8Array): void {
    this.put(key, undefined, 0);
  }

  writtenKeys(): readonly WrittenKey[] | undefined {
    const written: WrittenKey[] = [];
    let isLoaded = true;
    for (const { key: head } of this.#batch.newest()) {
      if (!isHeadKey(head)) continue;
      const { owner } = this.#locate(head);
      written.push({ hashKey: owner.hashKey, existed: owner.rows.get("") !== undefined });
      if (owner.rows.has("")) continue;
      isLoaded = false;
      this.#request(owner, EMPTY, "");
    }
    return isLoaded ? written : undefined;
  }

  mark(): number {
    return this.#batch.count;
  }

  undo(mark: number): void {
    this.view.rollBack(mark);
  }

  /** Frees the intermediate versions of rows. A thousand SETBIT commands would otherwise hold a thousand copies of a bitmap. */
  release(_mark: number, outer: number): void {
    const batch = this.#batch;
    if (batch.bytes < 2 * this.#compactedBytes + COMPACTION_BYTES) return;
    const size = this.#sizes[this.mark()]!;
    const newest = batch.newest(outer);
    this.undo(outer);
    batch.append(newest);
    this.#sizes[this.mark()] = size;
    this.#compactedBytes = batch.bytes;
  }

  /**
   * Keys without changes are left out. So are the members of a collection that the commands have both created and deleted, which
   * would only be stored to be swept.
   *
   * @param isNew Whether a row belongs to a collection that this evaluation has created.
   */
  changed(isNew: (sortKey: Uint8Array) => boolean): ReadonlyMap<FetchedKey, readonly ChangedRow[]> {
    const changed = new Map<FetchedKey, ChangedRow[]>();
    for (const { key, value: stored } of this.#batch.newest()) {
      const { owner, sortKey } = this.#locate(key);
      const row = stored && { value: userDataOf(stored), expireTs: expireTsOf(stored) };
      const rows = changed.get(owner);
      if (rows === undefined) changed.set(owner, [{ sortKey, row }]);
      else rows.push({ sortKey, row });
    }
    for (const [owner, rows] of changed) {
      if (!rows.some(({ sortKey, row }) => sortKey.length === 0 && row === undefined)) continue;
      changed.set(owner, rows.filter(({ sortKey }) => !isNew(sortKey)));
    }
    return changed;
  }
}

// Commands start again after each round of reads, so a script that pops one member at a time would take quadratic time. Instead,
// each round reads ahead, and doubles the rows that such a script has.

/** The most rows that are read ahead of one missing row or range. */
const AHEAD_MAX = 4096;
const POSITION_BYTES = 8;

/**
 * The sort keys to read with a missing row. If it continues a run of list elements that were read, these are as many further
 * elements in the same direction.
 */
function elementsAhead(
  sortKey: Uint8Array,
  wasRead: (sortKey: Uint8Array) => boolean,
): readonly Uint8Array[] {
  const generation = kindOf(sortKey) === "element" ? generationOf(sortKey) : undefined;
  if (generation === undefined) return [];
  const rest = restOf(sortKey);
  if (rest.length !== POSITION_BYTES) return [];
  const position = getBigU64BE(rest, 0);
  const elementAt = (offset: number): Uint8Array =>
    memberKey(generation, "element", positionBytes(position + BigInt(offset)));
  const direction = wasRead(elementAt(-1)) ? 1 : -1;
  const ahead: Uint8Array[] = [];
  for (let i = 1; i <= AHEAD_MAX && wasRead(elementAt(-direction * i)); i++) {
    ahead.push(elementAt(direction * i));
  }
  return ahead;
}

/** How many rows of a range to read if `needed` are needed and `known` were read before. */
function rangeCountAhead(needed: number, known: number): number {
  return Math.max(needed, Math.min(2 * known, known + AHEAD_MAX));
}
