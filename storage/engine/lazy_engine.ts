// A database that is open only while it is needed, because a server may have a thousand and each holds at least four files.
// That of a new replica is created with the first user row or checkpoint, which halves the CPU time of creating a replica;
// until then the replica's own few rows are in memory. One that is idle and flushed is closed, and reopened by its next use.
// Invariants: writes, ranges and snapshots reach the database in the order of their calls; `get` never has to wait; what is
// lost with this process is in the logs. docs/internals/storage.md, "Idle databases".

import { compareBytes } from "../../src/base/bytes.ts";
import { background } from "../../src/observe/background.ts";
import {
  type ClosableDatabase,
  type ClosedDatabase,
  closedError,
  type CompactionControl,
  type Database,
  type Engine,
  type EngineActivity,
  EngineError,
  type EngineIterator,
  type EngineSnapshot,
  META_KEY_PREFIX,
  NO_ACTIVITY,
  NO_ROWS,
  type RangeOptions,
} from "./engine.ts";
import { LateIterator, MergingIterator } from "./iterators.ts";
import type { RowPage } from "../../src/schema/row_page.ts";
import type { RowRange } from "../../src/schema/row_span.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import type { Checkpoint, LevelVersion } from "./checkpoint.ts";

/** With more rows of its own the database is made, too. */
const ROWS_MAX = 16;
const VALUE_BYTES_MAX = 4096;

/** A database counts as idle when it has not been used for this long. */
export const IDLE_MS = 30_000;

/** Decides whether an idle database is open. */
export interface IdlePolicy {
  mayClose(): boolean;
  /** Takes precedence, and also reopens a closed database. */
  mustBeOpen(): boolean;
}

/** See the file comment. */
export class LazyEngine implements Database {
  readonly #open: (isNew: boolean) => Promise<ClosableDatabase>;
  readonly #policy: IdlePolicy | undefined;
  /** The rows before the database is created: one for each key; their bytes do not change. */
  #rows = new WriteBatch();
  /** Set while the database is open. */
  #engine: ClosableDatabase | undefined;
  /** Set from the start of an idle close until the database is open again. */
  #idle: ClosedDatabase | undefined;
  /** The database is opening or open. */
  #opening: Promise<ClosableDatabase> | undefined;
  /** The last idle close; never rejects. */
  #closing: Promise<void> | undefined;
  /** Calls that wait for the database to open. */
  #waiting = 0;
  #wasUsed = true;
  /** Monotonic ms of the last tick that found it used. */
  #usedAt = 0;
  /** Corruption that was found before the database was last opened, or by opening it. */
  #damage: string | undefined;
  #isClosed = false;
  /** The totals up to the last idle close. */
  #earlier = NO_ACTIVITY;

  /**
   * @param open Creates an empty database, or reopens it. If that fails, the next use calls it again.
   * @param opened The database, if it exists.
   * @param policy Without one, the database stays open.
   */
  constructor(
    open: (isNew: boolean) => Promise<ClosableDatabase>,
    opened?: ClosableDatabase,
    policy?: IdlePolicy,
  ) {
    this.#open = open;
    this.#engine = opened;
    this.#opening = opened && Promise.resolve(opened);
    this.#policy = policy;
  }

  get #exists(): boolean {
    return this.#engine !== undefined || this.#idle !== undefined;
  }

  /** Notes a use. @returns The database, if the call may go straight to it. */
  #use(): Database | undefined {
    this.#wasUsed = true;
    return this.#waiting === 0 ? this.#engine : undefined;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#wasUsed = true;
    if (this.#engine !== undefined) return this.#engine.get(key);
    this.#checkOpen();
    if (this.#idle === undefined) return this.#rows.get(key) ?? undefined;
    void this.#wake();
    return this.#idle.get(key);
  }

  isCold(): boolean {
    return this.#idle !== undefined || this.#engine?.isCold() === true;
  }

  async fetch(keys: readonly Uint8Array[]): Promise<void> {
    this.#wasUsed = true;
    if (this.#idle !== undefined) await this.#wake();
    await this.#engine?.fetch(keys);
  }

  async write(batch: WriteBatch): Promise<void> {
    const ready = this.#use();
    if (ready !== undefined) return await ready.write(batch);
    this.#checkOpen();
    const isUnmade = !this.#exists && this.#opening === undefined;
    if (isUnmade && batch.count <= ROWS_MAX && [...batch].every(isOwn)) {
      const rows = [...WriteBatch.from([...this.#rows, ...batch]).newest()].filter((op) =>
        op.value
      );
      if (rows.length <= ROWS_MAX) return void (this.#rows = WriteBatch.from(rows));
    }
    await this.#whenOpen((engine) => engine.write(batch));
  }

  /** Runs a call on the open database, after all earlier ones. */
  async #whenOpen<T>(run: (engine: Database) => T | Promise<T>): Promise<T> {
    const ready = this.#use();
    if (ready !== undefined) return await run(ready);
    this.#opening ??= this.#retriable(this.#begin());
    this.#waiting++;
    let engine: ClosableDatabase;
    try {
      engine = await this.#opening;
    } finally {
      this.#waiting--;
    }
    return await run(engine);
  }

  /** Opening can fail for lack of space, so the next use tries again. */
  #retriable(opening: Promise<ClosableDatabase>): Promise<ClosableDatabase> {
    return opening.catch((error) => {
      this.#opening = undefined;
      if (error instanceof EngineError && error.kind === "corruption") {
        this.#damage ??= error.message;
      }
      throw error;
    });
  }

  /** Reopens the database for later calls. Those that cannot do without it report a failure. */
  #wake(): Promise<void> {
    return this.makeFiles().catch(() => {});
  }

  async #begin(): Promise<ClosableDatabase> {
    this.#checkOpen();
    if (this.#closing !== undefined) await this.#closing;
    const engine = await this.#open(!this.#exists);
    try {
      if (this.#rows.count > 0) await engine.write(this.#rows);
    } catch (error) {
      await engine.close();
      throw error;
    }
    this.#damage = this.damage;
    this.#rows = new WriteBatch();
    this.#idle = undefined;
    return this.#engine = engine;
  }

  /** An idle database is reopened too, so that no other use replaces its manifest while the caller reads it. */
  makeFiles(): Promise<void> {
    return this.#whenOpen(() => {});
  }

  range(options: RangeOptions): EngineIterator {
    const ready = this.#use();
    if (ready !== undefined) return ready.range(options);
    this.#checkOpen();
    if (!this.#exists) return new MergingIterator(NO_ROWS, this.#rows, options);
    return new LateIterator(this.#whenOpen((engine) => engine.range(options)));
  }

  cachedPages(range: RowRange, budgetBytes: number): RowPage[] | undefined {
    return this.#use()?.cachedPages?.(range, budgetBytes);
  }

  snapshot(): EngineSnapshot {
    const ready = this.#use();
    if (ready !== undefined) return ready.snapshot();
    this.#checkOpen();
    if (this.#exists) return this.#laterSnapshot();
    const rows = this.#rows;
    return { get: (key) => rows.get(key) ?? undefined, close: () => {} };
  }

  /** The rows cannot change before the database is open, and its snapshot is taken before any later write. */
  #laterSnapshot(): EngineSnapshot {
    let source: Pick<Engine, "get"> = { get: (key) => this.get(key) };
    const taken = this.#whenOpen((engine) => source = engine.snapshot()).catch((error) => {
      source = {
        get: () => {
          throw error;
        },
      };
    });
    return {
      get: (key) => source.get(key),
      close: () => void taken.then((snapshot) => snapshot?.close()),
    };
  }

  async flush(): Promise<void> {
    await this.#whenOpen((engine) => engine.flush());
    const engine = this.#engine;
    if (engine?.needsReopening !== true || this.#waiting > 0 || this.#isClosed) return;
    if (this.#policy?.mustBeOpen() === true) return;
    // Later calls queue as they do for an idle database, and gets continue.
    this.#waiting++;
    this.#opening = this.#retriable(this.#reopen(engine));
    await this.#opening.then(() => this.#waiting--, () => this.#waiting--);
  }

  /** A database that is in use stays open, and the next flush tries again. */
  async #reopen(engine: ClosableDatabase): Promise<ClosableDatabase> {
    this.#idle = await engine.flush().then(() => engine.closedReader(), () => undefined);
    if (this.#idle === undefined) return engine;
    await this.#closeIdle(engine);
    return await this.#begin();
  }

  async compact(start: Uint8Array, end: Uint8Array, control?: CompactionControl): Promise<void> {
    if (this.#exists) await this.#whenOpen((engine) => engine.compact(start, end, control));
  }

  async approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#exists ? await this.#whenOpen((engine) => engine.approximateSize(start, end)) : 0;
  }

  tick(now: number): Promise<unknown> | undefined {
    if (this.#wasUsed) this.#usedAt = now;
    this.#wasUsed = false;
    const engine = this.#engine;
    const policy = now - this.#usedAt < IDLE_MS || this.#isClosed ? undefined : this.#policy;
    if (policy?.mustBeOpen() === true) {
      if (this.#idle !== undefined) return this.#wake();
    } else if (engine !== undefined && this.#waiting === 0 && policy?.mayClose() === true) {
      this.#idle = engine.closedReader();
      if (this.#idle !== undefined) {
        this.#opening = undefined;
        return this.#closeIdle(engine);
      }
    }
    return engine?.tick(now);
  }

  #closeIdle(engine: Engine): Promise<void> {
    this.#earlier = this.activity();
    this.#engine = undefined;
    return this.#closing = background("close_idle_database", () => engine.close(), []);
  }

  activity(): EngineActivity {
    const [earlier, now] = [this.#earlier, this.#engine?.activity?.() ?? NO_ACTIVITY];
    return {
      ...now,
      inputBytes: earlier.inputBytes + now.inputBytes,
      tableBytes: earlier.tableBytes + now.tableBytes,
      cacheHits: earlier.cacheHits + now.cacheHits,
      cacheMisses: earlier.cacheMisses + now.cacheMisses,
      stalledMs: earlier.stalledMs + now.stalledMs,
    };
  }

  checkpoint(dir: string, linked?: Set<string>): Promise<Checkpoint> {
    return this.#whenOpen((engine) => engine.checkpoint(dir, linked));
  }

  version(): Promise<LevelVersion> {
    return this.#whenOpen((engine) => engine.version());
  }

  tableFiles(): string[] {
    return (this.#engine ?? this.#idle)?.tableFiles() ?? [];
  }

  get damage(): string | undefined {
    return this.#damage ?? (this.#engine ?? this.#idle)?.damage;
  }

  get isUnsealed(): boolean {
    return (this.#engine ?? this.#idle)?.isUnsealed ?? false;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#closing;
    const engine = await this.#opening?.catch(() => undefined);
    await engine?.close();
  }

  #checkOpen(): void {
    if (this.#isClosed) throw closedError();
  }
}

/** Whether it needs no database yet: a small row that the replica has for itself, or a removal. */
function isOwn(op: BodyOp): boolean {
  if (op.value === undefined) return true;
  return compareBytes(op.key, META_KEY_PREFIX) >= 0 && op.value.length <= VALUE_BYTES_MAX;
}
