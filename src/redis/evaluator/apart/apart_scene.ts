// Commands on keys that live in several partitions, as the client that evaluates them sees those: rows that it has read, and
// what the commands change. Invariants: rows that were not read are asked for, and what came of the commands without them
// counts for nothing; a change of a key that was read names the version that was read. docs/internals/transactions.md, "Redis".

import { compareBytes, latin } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import { TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";
import { WRITE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import {
  BYTES_PER_STEP,
  checkRows,
  type CommandCall,
  type KeyView,
  type Row,
  ROWS_READ_MAX,
  type Scene,
  type StoredRow,
  type StructureRules,
  TOGETHER_MAX,
} from "../command.ts";
import { evaluate } from "../command_table.ts";
import { generationOf, headExpiryMs, isGroupRow } from "../heads.ts";
import type { Reply } from "../reply.ts";
import { elementsAhead, rangeCountAhead } from "./read_ahead.ts";
import type { FoundRows, WantedRows } from "./stored_rows.ts";

/** Of all rows that are read: they are held in memory. */
const READ_BYTES_MAX = 2 * TOGETHER_MAX.answerBytes;
/** What a row takes there besides its bytes. */
const ROW_COST = 100;

const MIB = 1024 * 1024;
const LIMITS = "nothing is done: commands on keys that do not live together may touch " +
  `${TRANSACTION_KEYS_MAX} keys, write ${WRITE_BYTES_MAX / MIB} MiB, read ` +
  `${READ_BYTES_MAX / MIB} MiB and take about a second`;

/** The commands are more than a transaction: none is done. */
export class BeyondTransaction extends Error {
  override readonly name = "BeyondTransaction";

  constructor(what: string) {
    super(`${LIMITS}; ${what}`);
  }
}

/** Refuses too many keys before any is read. @throws {BeyondTransaction} */
export function checkKeys(count: number): void {
  if (count > TRANSACTION_KEYS_MAX) throw new BeyondTransaction(`these are ${count} keys or more`);
}

/** The commands need rows that were not read. */
class RowsLacking extends Error {
  override readonly name = "RowsLacking";
}

type WantedRange = WantedRows["ranges"][number];

/** The first rows of a range. If they are fewer than the `count` that was requested, there are no more. */
interface ReadRange {
  readonly count: number;
  readonly rows: readonly Row[];
}

function rangeName({ from, to, isReverse }: WantedRange): string {
  return `${isReverse} ${from.length} ${latin(from)}${latin(to)}`;
}

/** A row as commands have changed it. */
export interface ChangedRow {
  readonly sortKey: Uint8Array;
  /** `undefined` = it is removed. */
  readonly row: StoredRow | undefined;
}

/** One key, with what was read of it. */
export class ApartKey {
  readonly hashKey: Uint8Array;
  /** When its head was written, microseconds, 0 = there is none; `undefined` = nothing was read. */
  version: number | undefined;
  /** The same of rows that change without the head: those of groups of a stream, by their names. */
  readonly others: Map<string, { readonly sortKey: Uint8Array; readonly version: number }> =
    new Map();
  readonly #single = new Map<string, StoredRow | undefined>();
  readonly #ranges = new Map<string, ReadRange>();

  constructor(hashKey: Uint8Array) {
    this.hashKey = hashKey;
  }

  /** Rows whose versions a read has to tell beside that of the head: those known, and those that are read now. */
  versioned({ single }: WantedRows): readonly Uint8Array[] {
    const fresh = single.filter((sortKey) => {
      return isGroupRow(sortKey) && !this.others.has(latin(sortKey));
    });
    return [...[...this.others.values()].map(({ sortKey }) => sortKey), ...fresh];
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
      this.others.set(latin(sortKey), { sortKey, version: others[i]! });
    }
    return isSame;
  }

  /** @returns How many bytes it has more. */
  take({ single, ranges }: WantedRows, found: FoundRows): number {
    let bytes = 0;
    for (const [i, sortKey] of single.entries()) {
      const row = found.single[i];
      this.#single.set(latin(sortKey), row);
      bytes += ROW_COST + (row?.value.length ?? 0);
    }
    for (const [i, range] of ranges.entries()) {
      const rows = found.ranges[i]!;
      this.#ranges.set(rangeName(range), { count: range.count, rows });
      for (const { sortKey, value } of rows) bytes += ROW_COST + sortKey.length + value.length;
    }
    return bytes;
  }

  /** @returns `null`: it was not read. */
  single(name: string): StoredRow | undefined | null {
    const row = this.#single.get(name);
    return row === undefined && !this.#single.has(name) ? null : row;
  }

  /** What was read of a range, whatever count is wanted now. */
  range(wanted: WantedRange): ReadRange | undefined {
    return this.#ranges.get(rangeName(wanted));
  }
}

/** What was read for some commands, over all of their evaluations. */
export class ApartRows {
  readonly #keys = new Map<string, ApartKey>();
  #bytes = 0;
  /** Of all evaluations. */
  steps = 0;
  /** Whether rows were requested that the commands may not need (read_ahead.ts). */
  hasReadAhead = false;
  readonly #mayReadAhead: boolean;

  constructor(mayReadAhead = true) {
    this.#mayReadAhead = mayReadAhead;
  }

  /** Notes the wish to read ahead. @returns Whether that is allowed. */
  readAhead(): boolean {
    return this.hasReadAhead = this.#mayReadAhead;
  }

  get keys(): readonly ApartKey[] {
    return [...this.#keys.values()];
  }

  /** When the first of the keys that were read expires, in Unix ms. */
  get earliestExpiryMs(): number {
    return Math.min(...this.keys.map((key) => {
      const head = key.single("");
      return (head && headExpiryMs(head.value, head.expireTs)) || Infinity;
    }));
  }

  /** @throws {BeyondTransaction} */
  key(hashKey: Uint8Array): ApartKey {
    const name = latin(hashKey);
    let key = this.#keys.get(name);
    if (key === undefined) {
      checkKeys(this.#keys.size + 1);
      this.#keys.set(name, key = new ApartKey(new Uint8Array(hashKey)));
    }
    return key;
  }

  /** @throws {BeyondTransaction} */
  take(key: ApartKey, wanted: WantedRows, found: FoundRows): void {
    this.#bytes += key.take(wanted, found);
    if (this.#bytes > READ_BYTES_MAX) throw new BeyondTransaction("they read more");
  }
}

/** What the commands have besides the rows. */
export interface ApartMoment {
  readonly rules: StructureRules;
  readonly nowMs: number;
  /** The same for all evaluations, so that they want the same rows. */
  readonly seed: string;
  /** A number that no life of a collection has. */
  nextGeneration(): bigint;
}

/** One evaluation; see the file comment. */
export class ApartScene implements Scene {
  readonly rules: StructureRules;
  readonly nowMs: number;
  readonly isWhole = false;
  readonly mayPublish = true;
  readonly #rows: ApartRows;
  readonly #moment: ApartMoment;
  readonly #prng: Prng;
  readonly #views = new Map<ApartKey, ApartView>();
  readonly #born = new Set<bigint>();
  /** How to take back each change. */
  readonly #undo: (() => void)[] = [];
  #changedBytes = 0;
  /** What was not there; the commands went on without it to find out what else they need. */
  readonly #wanted = new Map<ApartKey, WantedRows>();

  constructor(rows: ApartRows, moment: ApartMoment) {
    this.#rows = rows;
    this.#moment = moment;
    this.rules = moment.rules;
    // The clock is an estimate. A key that its server reported as alive stays so here; if it has expired, its version check fails.
    this.nowMs = Math.min(moment.nowMs, rows.earliestExpiryMs - 1);
    this.#prng = new Prng(moment.seed);
  }

  /**
   * Evaluates commands one after the other.
   *
   * @returns `undefined`: they need what is {@link wanted}.
   * @throws {BeyondTransaction}
   */
  run(
    calls: readonly CommandCall[],
    how: (scene: this, call: CommandCall) => Reply = evaluate,
  ): readonly Reply[] | undefined {
    try {
      let bytes = 0;
      const replies = calls.map((call) => {
        const reply = this.attempt(() => how(this, call));
        bytes += answerBytesOf(reply);
        if (bytes > TOGETHER_MAX.answerBytes) {
          throw new BeyondTransaction(
            `the answer has ${TOGETHER_MAX.answerBytes / MIB} MiB at most`,
          );
        }
        return reply;
      });
      return this.#wanted.size === 0 ? replies : undefined;
    } catch (error) {
      // Whatever came of commands that lacked rows means nothing.
      if (this.#wanted.size > 0) return undefined;
      throw error;
    }
  }

  /** The scene of a key in another table. @param hashKey Stands for its hash key here */
  elsewhere(rules: StructureRules, hashKey: Uint8Array): Scene {
    return {
      rules,
      isWhole: false,
      nowMs: this.nowMs,
      view: () => this.view(hashKey),
      nextGeneration: () => this.nextGeneration(),
      chance: () => this.chance(),
      pay: (steps) => this.pay(steps),
      attempt: (work) => this.attempt(work),
    };
  }

  get wanted(): ReadonlyMap<ApartKey, WantedRows> {
    return this.#wanted;
  }

  /** What the commands have made of the keys; those that they have not changed are left out. */
  get changed(): ReadonlyMap<ApartKey, readonly ChangedRow[]> {
    const changed = new Map<ApartKey, readonly ChangedRow[]>();
    for (const [key, view] of this.#views) {
      if (view.changes.size > 0) changed.set(key, [...view.changes.values()]);
    }
    return changed;
  }

  view(hashKey: Uint8Array): KeyView {
    const key = this.#rows.key(hashKey);
    let view = this.#views.get(key);
    if (view === undefined) this.#views.set(key, view = new ApartView(key, this, this.#rows));
    return view;
  }

  /** What nothing was read of yet. */
  want(key: ApartKey): WantedRows {
    let wanted = this.#wanted.get(key);
    if (wanted === undefined) this.#wanted.set(key, wanted = { single: [], ranges: [] });
    return wanted;
  }

  /** Whether a member is of a collection that these commands have made: nothing is stored of it. */
  isNew(sortKey: Uint8Array): boolean {
    return this.#born.size > 0 && this.#born.has(generationOf(sortKey) ?? -1n);
  }

  /** @param bytes That the changes have more. @throws {BeyondTransaction} */
  changing(bytes: number, undo: () => void): void {
    this.#changedBytes += bytes;
    this.#undo.push(() => {
      this.#changedBytes -= bytes;
      undo();
    });
    if (this.#changedBytes > WRITE_BYTES_MAX) throw new BeyondTransaction("they write more");
  }

  nextGeneration(): bigint {
    const generation = this.#moment.nextGeneration();
    this.#born.add(generation);
    return generation;
  }

  chance(): number {
    return this.#prng.float();
  }

  pay(steps: number): void {
    this.#rows.steps += steps;
    if (this.#rows.steps > TOGETHER_MAX.steps) throw new BeyondTransaction("they take longer");
  }

  attempt(work: () => Reply): Reply {
    const mark = this.#undo.length;
    const reply = work();
    if (reply.kind === "error" && reply.isDone !== true) {
      while (this.#undo.length > mark) this.#undo.pop()!();
    }
    return reply;
  }
}

/** The rows of one key, with the changes so far. */
class ApartView implements KeyView {
  readonly changes = new Map<string, ChangedRow>();
  readonly #key: ApartKey;
  readonly #scene: ApartScene;
  readonly #rows: ApartRows;
  /** Names of the single rows that this evaluation has requested. */
  readonly #requested = new Set<string>();

  constructor(key: ApartKey, scene: ApartScene, rows: ApartRows) {
    this.#key = key;
    this.#rows = rows;
    this.#scene = scene;
  }

  get(sortKey: Uint8Array): StoredRow | undefined {
    const name = latin(sortKey);
    const changed = this.changes.get(name);
    if (changed !== undefined) return changed.row;
    if (this.#scene.isNew(sortKey)) return undefined;
    const row = this.#key.single(name);
    if (row !== null) return row;
    if (this.#requested.has(name)) return undefined;
    this.#request(sortKey);
    const ahead = elementsAhead(sortKey, (other) => this.#key.single(latin(other)) !== null);
    if (ahead.length > 0 && this.#rows.readAhead()) {
      for (const other of ahead) this.#request(other);
    }
    return undefined;
  }

  #request(sortKey: Uint8Array): void {
    const name = latin(sortKey);
    if (this.#requested.has(name) || this.#key.single(name) !== null) return;
    this.#requested.add(name);
    this.#scene.want(this.#key).single.push(new Uint8Array(sortKey));
  }

  range(from: Uint8Array, to: Uint8Array, isReverse: boolean, most: number): readonly Row[] {
    if (compareBytes(from, to) >= 0) return [];
    const changed = [...this.changes.values()].filter(({ sortKey }) =>
      compareBytes(sortKey, from) >= 0 && compareBytes(sortKey, to) < 0
    );
    this.#scene.pay(this.changes.size);
    const rows = this.#stored(from, to, isReverse, Math.min(most + changed.length, ROWS_READ_MAX));
    const found = changed.length === 0 ? rows : joined(rows, changed, isReverse);
    const wanted = found.slice(0, most);
    checkRows(wanted.length);
    const bytes = wanted.reduce((sum, { value }) => sum + value.length, 0);
    this.#scene.pay(bytes / BYTES_PER_STEP);
    return wanted;
  }

  #stored(from: Uint8Array, to: Uint8Array, isReverse: boolean, count: number): readonly Row[] {
    if (this.#scene.isNew(from)) return [];
    const wanted = { from: new Uint8Array(from), to: new Uint8Array(to), isReverse, count };
    const known = this.#key.range(wanted);
    if (known !== undefined && (known.count >= count || known.rows.length < known.count)) {
      return known.rows.slice(0, count);
    }
    const more = rangeCountAhead(count, known?.count ?? 0);
    if (more > count && this.#rows.readAhead()) wanted.count = more;
    this.#scene.want(this.#key).ranges.push(wanted);
    throw new RowsLacking();
  }

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.#change(sortKey, { value, expireTs });
  }

  remove(sortKey: Uint8Array): void {
    this.#change(sortKey, undefined);
  }

  #change(sortKey: Uint8Array, row: StoredRow | undefined): void {
    const name = latin(sortKey);
    const before = this.changes.get(name);
    const sizeOf = (one: StoredRow | undefined) => sortKey.length + (one?.value.length ?? 0);
    const bytes = sizeOf(row) - (before === undefined ? 0 : sizeOf(before.row));
    this.changes.set(name, { sortKey, row });
    this.#scene.changing(bytes, () => {
      if (before === undefined) this.changes.delete(name);
      else this.changes.set(name, before);
    });
  }
}

/** Stored rows with the changes; behind the last stored one there are as many as were asked for. */
function joined(
  rows: readonly Row[],
  changed: readonly ChangedRow[],
  isReverse: boolean,
): readonly Row[] {
  const names = new Set(changed.map(({ sortKey }) => latin(sortKey)));
  const all = rows.filter(({ sortKey }) => !names.has(latin(sortKey)));
  for (const { sortKey, row } of changed) {
    if (row !== undefined) all.push({ sortKey, value: row.value });
  }
  return all.sort((a, b) =>
    isReverse ? compareBytes(b.sortKey, a.sortKey) : compareBytes(a.sortKey, b.sortKey)
  );
}

/** What the long parts of an answer take. */
function answerBytesOf(reply: Reply): number {
  if (reply.kind === "bytes") return reply.value.length + 8;
  if (!("items" in reply)) return 8;
  return reply.items.reduce((sum, item) => sum + answerBytesOf(item), 8);
}
