// The database of a new replica, made when a row of a user comes, or a checkpoint: to make it was half of the processor
// time that a new replica took, and a table may have a thousand. Until then the replica's own few rows are in memory.
// Invariants: writes reach the database in the order of their calls; what is lost with this process is in the logs.

import { compareBytes } from "../../src/base/bytes.ts";
import {
  type BatchOp,
  copiesOf,
  copyOf,
  type Engine,
  EngineError,
  type EngineIterator,
  type EngineSnapshot,
  META_KEY_PREFIX,
  type RangeOptions,
} from "./engine.ts";
import { OverlaidIterator } from "./late_ranges.ts";

/** With more rows of its own the database is made, too. */
const ROWS_MAX = 16;
const VALUE_BYTES_MAX = 4096;

type Row = Extract<BatchOp, { readonly type: "put" }>;

/** What the database has while there is none. */
const NOTHING: EngineIterator = { next: () => Promise.resolve([]), close: () => Promise.resolve() };

/** See the file comment. */
export class LateEngine implements Engine {
  readonly #make: () => Promise<Engine>;
  /** One for each key; their bytes do not change. */
  #rows: readonly Row[] = [];
  #engine: Engine | undefined;
  /** The database is being made, or has been, with the rows. */
  #making: Promise<Engine> | undefined;
  /** Writes that came before it was made and have not been handed to it. */
  #waiting = 0;
  #isClosed = false;

  /** @param make Opens a new, empty database. Called again if it failed and is needed. */
  constructor(make: () => Promise<Engine>) {
    this.#make = make;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    if (this.#engine !== undefined) return this.#engine.get(key);
    this.#checkOpen();
    return find(this.#rows, key);
  }

  isCold(): boolean {
    return this.#engine?.isCold?.() === true;
  }

  async fetch(keys: readonly Uint8Array[]): Promise<void> {
    await this.#engine?.fetch?.(keys);
  }

  write(ops: Iterable<BatchOp>): Promise<void> {
    return this.#put(ops, (engine, all) => engine.write(all));
  }

  apply(ops: Iterable<BatchOp>): Promise<void> {
    return this.#put(ops, async (engine, all) => await engine.apply(all));
  }

  async #put(
    ops: Iterable<BatchOp>,
    put: (engine: Engine, ops: Iterable<BatchOp>) => Promise<void>,
  ): Promise<void> {
    if (this.#engine !== undefined && this.#waiting === 0) return await put(this.#engine, ops);
    this.#checkOpen();
    const copies = copiesOf(ops);
    if (this.#making === undefined && copies.length <= ROWS_MAX && copies.every(isOwn)) {
      const rows = withOps(this.#rows, copies.map(copyOf));
      if (rows.length <= ROWS_MAX) return void (this.#rows = rows);
    }
    this.#waiting++;
    await this.#made().then((engine) => {
      this.#waiting--;
      return put(engine, copies);
    }, (error) => {
      this.#waiting--;
      throw error;
    });
  }

  /** Resolves when there is a database that has the rows. */
  #made(): Promise<Engine> {
    this.#making ??= this.#begin().catch((error) => {
      // For want of room, it may be: the next one who needs it tries again.
      this.#making = undefined;
      throw error;
    });
    return this.#making;
  }

  async #begin(): Promise<Engine> {
    this.#checkOpen();
    const engine = await this.#make();
    try {
      if (this.#rows.length > 0) await engine.write(this.#rows);
    } catch (error) {
      await engine.close();
      throw error;
    }
    this.#rows = [];
    return this.#engine = engine;
  }

  async makeFiles(): Promise<void> {
    await this.#made();
  }

  range(options: RangeOptions): EngineIterator {
    if (this.#engine !== undefined) return this.#engine.range(options);
    this.#checkOpen();
    return new OverlaidIterator(NOTHING, this.#rows, options);
  }

  snapshot(): EngineSnapshot {
    if (this.#engine !== undefined) return this.#engine.snapshot();
    this.#checkOpen();
    const rows = this.#rows;
    return { get: (key) => find(rows, key), close: () => {} };
  }

  exclusive(take: () => void): void {
    take();
  }

  async flush(): Promise<void> {
    await (await this.#made()).flush();
  }

  async compact(start: Uint8Array, end: Uint8Array): Promise<void> {
    await this.#engine?.compact(start, end);
  }

  async approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return await this.#engine?.approximateSize(start, end) ?? 0;
  }

  tick(now: number): Promise<unknown> | undefined {
    return this.#engine?.tick?.(now);
  }

  tableFiles(): string[] {
    return this.#engine?.tableFiles?.() ?? [];
  }

  get damage(): string | undefined {
    return this.#engine?.damage;
  }

  get isUnsealed(): boolean {
    return this.#engine?.isUnsealed ?? false;
  }

  get isWordy(): boolean {
    return this.#engine?.isWordy ?? false;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const engine = await this.#making?.catch(() => undefined);
    await engine?.close();
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new EngineError("closed", "The database is closed");
  }
}

/** Whether it needs no database yet: a small row that the replica has for itself, or a removal. */
function isOwn(op: BatchOp): boolean {
  if (op.type === "del") return true;
  return compareBytes(op.key, META_KEY_PREFIX) >= 0 && op.value.length <= VALUE_BYTES_MAX;
}

function withOps(rows: readonly Row[], ops: readonly BatchOp[]): readonly Row[] {
  let all = rows;
  for (const op of ops) {
    const others = all.filter(({ key }) => compareBytes(key, op.key) !== 0);
    all = op.type === "put" ? [...others, op] : others;
  }
  return all;
}

function find(rows: readonly Row[], key: Uint8Array): Uint8Array | undefined {
  return rows.find((row) => compareBytes(row.key, key) === 0)?.value;
}
