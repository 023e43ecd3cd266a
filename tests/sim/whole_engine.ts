// The database of a whole server, below write-behind: a sorted map that forgets like LevelDB. Batches since the last flush stand in
// two write-ahead segments of which a switch leaves the older one unsynced, so power loss may take older batches
// and leave newer ones (docs/internals/replication.md, §15). What survives is in EngineFiles, which outlives processes.

import type { Prng } from "../../src/base/prng.ts";
import {
  type Engine,
  EngineError,
  type EngineIterator,
  type EngineSnapshot,
  type RangeOptions,
} from "../../storage/engine/engine.ts";
import { FilelessEngine, MemoryEngine } from "./memory_engine.ts";
import { keyText } from "./model_rows.ts";
import type { CrashKind } from "./watched.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

interface Batch {
  readonly segment: number;
  readonly ops: readonly BodyOp[];
}

/** What one database leaves on disk. */
export class EngineFiles {
  /** Content at the last flush, and what was written since. */
  #flushed: BodyOp[] = [];
  #batches: Batch[] = [];
  #segment = 0;

  wrote(ops: readonly BodyOp[], switchSegment: boolean): void {
    if (switchSegment) this.#segment++;
    this.#batches.push({ segment: this.#segment, ops });
  }

  /** Number of batches; with it {@link flushed} knows what a flush that began earlier covers. */
  get batches(): number {
    return this.#batches.length;
  }

  /** The first `count` batches are durable. */
  flushed(count: number): void {
    this.#compact(this.#batches.splice(0, count));
  }

  crash(kind: CrashKind, chance: Prng): void {
    const kept: Batch[] = [];
    for (let segment = 0; segment <= this.#segment; segment++) {
      const batches = this.#batches.filter((batch) => batch.segment === segment);
      const count = kind === "process" ? batches.length : chance.below(batches.length + 1);
      kept.push(...batches.slice(0, count));
    }
    this.#batches = kept;
    this.recover();
  }

  /** Opening a database replays its segments into a synced table, also if no crash preceded it. */
  recover(): void {
    this.#segment = 0;
    this.#compact(this.#batches.splice(0));
  }

  /** As a snapshot of its disk has it. */
  copy(chance: Prng): EngineFiles {
    const copy = new EngineFiles();
    copy.#flushed = this.#flushed;
    copy.#batches = [...this.#batches];
    copy.#segment = this.#segment;
    copy.crash("power", chance);
    return copy;
  }

  /** Only what was flushed, for another database. */
  links(): EngineFiles {
    const copy = new EngineFiles();
    copy.#flushed = this.#flushed;
    return copy;
  }

  /** Everything, as one batch. */
  get content(): readonly BodyOp[] {
    return this.#flushed;
  }

  #compact(batches: readonly Batch[]): void {
    if (batches.length === 0) return;
    const rows = new Map<string, BodyOp>();
    for (const op of this.#flushed) rows.set(keyText(op.key), op);
    for (const { ops } of batches) {
      for (const op of ops) {
        const key = keyText(op.key);
        if (op.value !== undefined) rows.set(key, op);
        else rows.delete(key);
      }
    }
    this.#flushed = [...rows.values()];
  }
}

/** What a running engine asks of the world. */
export interface EngineWorld {
  /** Waits for the disk. */
  wait(what: "apply" | "flush" | "read"): Promise<void>;
  /** Whether the next row is on the disk only. */
  isCold(): boolean;
  /** Whether the memtable is full. */
  switchesSegment(): boolean;
  /** Whether the next operation fails. */
  fails(): boolean;
  /** The size of the rows that are not simulated. */
  paddingBytes(): number;
}

/** One open database. */
export class WholeEngine extends FilelessEngine implements Engine {
  readonly #memory = new MemoryEngine();
  readonly #files: EngineFiles;
  readonly #world: EngineWorld;
  /** Writes take effect in the order of their calls. */
  #last: Promise<void> = Promise.resolve();

  constructor(files: EngineFiles, world: EngineWorld) {
    super();
    this.#files = files;
    this.#world = world;
    files.recover();
    this.#memory.writeNow(files.content);
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#memory.get(key);
  }

  override isCold(): boolean {
    return this.#world.isCold();
  }

  override fetch(): Promise<void> {
    return this.#world.wait("read");
  }

  write(ops: WriteBatch): Promise<void> {
    const copy = Array.from(
      ops,
      (op): BodyOp =>
        op.value === undefined
          ? { key: op.key.slice() }
          : { key: op.key.slice(), value: op.value.slice() },
    );
    const before = this.#last;
    const done = (async () => {
      await this.#world.wait("apply");
      await before;
      if (this.#world.fails()) throw new EngineError("corruption", "Write failed: injected");
      this.#memory.writeNow(copy);
      this.#files.wrote(copy, this.#world.switchesSegment());
    })();
    this.#last = done.catch(() => {});
    return done;
  }

  apply(ops: WriteBatch): Promise<void> {
    return this.write(ops);
  }

  exclusive(take: () => void): void {
    take();
  }

  async flush(): Promise<void> {
    await this.#last;
    const count = this.#files.batches;
    await this.#world.wait("flush");
    if (this.#world.fails()) throw new EngineError("corruption", "Flush failed: injected");
    this.#files.flushed(Math.min(count, this.#files.batches));
  }

  range(options: RangeOptions): EngineIterator {
    return this.#memory.range(options);
  }

  snapshot(): EngineSnapshot {
    return this.#memory.snapshot();
  }

  compact(start: Uint8Array, end: Uint8Array): Promise<void> {
    return this.#memory.compact(start, end);
  }

  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    const size = this.#memory.approximateSize(start, end);
    const padding = start.length === 0 ? this.#world.paddingBytes() : 0;
    return padding === 0 ? size : size.then((bytes) => bytes + padding);
  }

  async close(): Promise<void> {
    await this.#last;
    await this.#memory.close();
  }
}
