// Makes a set of files of rows, in two passes: every row goes to its partition, then every partition is sorted and becomes
// tables. Invariants: nothing stands at the output's name before the set is whole; memory is bounded, whatever the files
// are. docs/develop/bulk-load.md, "Building a dataset".

import type { BulkSet } from "../../../src/schema/bulk_records.ts";
import { toHex } from "../../../src/base/bytes.ts";
import { FilesError } from "../../../src/base/files.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { readBulkSet, SET_FILE } from "../../../storage/objects/bulk_set.ts";
import { Thread } from "../../process/thread.ts";
import type { ReadOptions } from "../../rows/read_rows.ts";
import type { BulkPlan, BulkProgram, BulkProgress } from "./bulk_worker.ts";
import type { RowPlan, TakenFile } from "./intake.ts";
import {
  type Duplicates,
  type MadePart,
  type NamedShare,
  placeOf,
  setManifest,
} from "./part_maker.ts";
import {
  mustBeFreeIn,
  removeFrom,
  sendFiles,
  type SourceFile,
  type StoreFolder,
} from "./places.ts";
import { type Share, sharesOf } from "./shares.ts";
import type { SpillPart } from "./spill.ts";
import { createDirectory, publishFile } from "../../../storage/fs/durable_file.ts";
import { writingFile } from "../../process/file_problem.ts";

/** What is to be made. */
export interface SetPlan {
  readonly files: readonly SourceFile[];
  /** Of the set; nothing may be there. */
  readonly output: string;
  /** The same in a store; `undefined` = a folder of this machine. */
  readonly to?: StoreFolder | undefined;
  /** With `to`: folder for what is not yet there; "" = the system's temporary one. */
  readonly work?: string;
  readonly partitions: number;
  readonly read: ReadOptions;
  /** Seconds, for rows that say nothing; 0 = for ever. */
  readonly ttl: number;
  readonly redis?: RowPlan["redis"];
  readonly duplicates: Duplicates;
  readonly threads: number;
  /** For all threads together. */
  readonly memoryBytes: number;
  readonly table: string;
}

/** Who wants to know, and may end it. */
export interface SetWatch {
  readonly signal: AbortSignal;
  note(text: string): void;
  /** @param done Of `total`, in bytes or rows. */
  progress(phase: "read" | "make", done: number, total: number, rows: number): void;
}

/** What a thread holds beside rows: its program, LevelDB's buffers and blocks of a file. */
const THREAD_BYTES = 128 * 1024 * 1024;
const PIECE_BYTES_MIN = 16 * 1024 * 1024;
/** Offsets in a piece have 32 bits. */
const PIECE_BYTES_MAX = 2 ** 31;
const BLOCK_BYTES_MIN = 4 * 1024;
const BLOCK_BYTES_MAX = 256 * 1024;
/** Bad records that are told. */
const PROBLEMS_MAX = 20;

/** @throws {Error} What is wrong with which file; nothing stays behind */
export async function makeSet(plan: SetPlan, watch: SetWatch): Promise<BulkSet> {
  const { output, to } = plan;
  if (to === undefined) mustBeFree(output);
  else await mustBeFreeIn(to);
  const work = await workFolder(plan);
  await writingFile(work, async () => createDirectory(work, 0o700));
  const lock = lockOf(work, output);
  const stop = new SharedArrayBuffer(4);
  const onAbort = () => Atomics.store(new Int32Array(stop), 0, 1);
  watch.signal.addEventListener("abort", onAbort);
  if (watch.signal.aborted) onAbort();
  const threads: Thread<BulkProgram>[] = [];
  try {
    // What was left by one that was killed.
    for (const name of diskFiles.list(work)) {
      if (/^(set|spill\.\d+)$/.test(name)) diskFiles.remove(`${work}/${name}`);
    }
    diskFiles.makeDir(`${work}/set`);
    const { format = "jsonl" } = plan.read;
    const shares = await sharesOf(plan.files, plan.threads, format === "jsonl");
    const set = await new SetMaker(plan, watch, work, threads, stop, shares).run();
    watch.signal.throwIfAborted();
    if (to === undefined) publishFile(`${work}/set`, output);
    else await sendFiles(`${work}/set`, [SET_FILE], to);
    return set;
  } catch (error) {
    if (to !== undefined) {
      await removeFrom(to).catch((problem) => {
        watch.note(`Remove "${output}", which is incomplete: ${(problem as Error).message}`);
      });
    }
    throw error;
  } finally {
    watch.signal.removeEventListener("abort", onAbort);
    await Promise.all(threads.map((thread) => thread.close()));
    lock.release();
    diskFiles.remove(work);
  }
}

/** Where everything stands until the set is whole; the same one for the same set, if the user chose the place. */
async function workFolder({ output, to, work = "" }: SetPlan): Promise<string> {
  if (to === undefined) return `${output}.making`;
  if (work === "") return await Deno.makeTempDir({ prefix: "pegasus-bulk." });
  return `${work}/${output.replaceAll("/", ".")}.making`;
}

/** @throws {Error} If the folder is in use */
function lockOf(work: string, output: string): { release(): void } {
  try {
    return diskFiles.lockDir(work);
  } catch (error) {
    if (!(error instanceof FilesError) || error.kind !== "exists") throw error;
    throw new Error(`"${output}" is being built by another process: choose another directory`);
  }
}

/** @throws {Error} If something stands there */
function mustBeFree(output: string): void {
  if (!diskFiles.exists(output)) return;
  const isEmpty = Deno.statSync(output).isDirectory && diskFiles.list(output).length === 0;
  if (!isEmpty) {
    throw new Error(`"${output}" already exists: remove it, or choose another directory`);
  }
}

class SetMaker {
  readonly #plan: SetPlan;
  readonly #watch: SetWatch;
  readonly #work: string;
  readonly #threads: readonly Thread<BulkProgram>[];
  readonly #madeAt = Date.now();
  readonly #id = toHex(crypto.getRandomValues(new Uint8Array(16)));
  /** For each thread. */
  readonly #pieceBytes: number;
  readonly #shares: readonly Share[];

  constructor(
    plan: SetPlan,
    watch: SetWatch,
    work: string,
    threads: Thread<BulkProgram>[],
    stop: SharedArrayBuffer,
    shares: readonly Share[],
  ) {
    this.#plan = plan;
    this.#watch = watch;
    this.#work = work;
    this.#threads = threads;
    this.#shares = shares;
    const own = Math.max(0, plan.memoryBytes / plan.threads - THREAD_BYTES);
    const within = (low: number, bytes: number, high: number) =>
      Math.floor(Math.min(high, Math.max(low, bytes)));
    this.#pieceBytes = within(PIECE_BYTES_MIN, own / 2, PIECE_BYTES_MAX);
    const { partitions, ttl, read, redis } = plan;
    const rows: RowPlan = { partitions, ttl, read, redis, madeAtUs: this.#madeAt * 1000 };
    const blockBytes = within(BLOCK_BYTES_MIN, own / 2 / partitions, BLOCK_BYTES_MAX);
    const open = () =>
      new Worker(new URL("./bulk_worker.ts", import.meta.url), { type: "module", name: "sets" });
    for (let i = 0; i < plan.threads; i++) {
      const started = (): BulkPlan => ({ rows, spill: `${work}/spill.${i}`, blockBytes, stop });
      threads.push(new Thread({ open, name: "sets", plan: started }));
    }
  }

  async run(): Promise<BulkSet> {
    const taken = await this.#takeFiles();
    const spilled = await Promise.all(this.#threads.map(({ program }) => program.end()));
    const rows = taken.reduce((sum, file) => sum + file.rows, 0);
    if (rows === 0) throw new Error("The input has no rows");
    const shares = taken.map(({ unit }, i) => ({ ...this.#shares[i]!, unit }));
    const parts = await this.#makeParts(spilled, shares, rows);
    const text = setManifest(
      { id: this.#id, madeAt: this.#madeAt, table: this.#plan.table },
      parts,
    );
    await diskFiles.writeFileAtomic(`${this.#work}/set/${SET_FILE}`, text);
    return await readBulkSet(() => Promise.resolve(text));
  }

  /** The first pass. @throws {Error} With the places of bad records */
  async #takeFiles(): Promise<TakenFile[]> {
    const shares = this.#shares;
    const sizes = shares.map(({ size, count }) => size / count);
    const positions = shares.map(() => 0);
    const total = sizes.reduce((sum, size) => sum + size, 0);
    const taken: TakenFile[] = [];
    const problems: string[] = [];
    let rowsRead = 0;
    const { signal } = this.#watch;
    await this.#spread(sizes, async (thread, number) => {
      if (problems.length >= PROBLEMS_MAX) return;
      const share = shares[number]!;
      const { path } = share;
      const progress = ({ bytes, rows }: BulkProgress) => {
        positions[number] = Math.min(bytes, sizes[number]!);
        rowsRead += rows;
        this.#watch.progress("read", positions.reduce((a, b) => a + b, 0), total, rowsRead);
      };
      let file: TakenFile;
      try {
        file = await thread.take({ ...share, number }, { signal, progress });
      } catch (error) {
        this.#watch.signal.throwIfAborted();
        return void problems.push(`"${path}": ${(error as Error).message}`);
      }
      taken[number] = file;
      for (const note of file.notes) this.#watch.note(`"${path}": ${note}`);
      // Of a column that is useless every row says so.
      for (
        const [problem, [first, ...others]] of Map.groupBy(file.problems, (one) => one.problem)
      ) {
        const place = await placeOf({ ...share, unit: file.unit }, first!.line);
        const more = others.length === 0 ? "" : `, and ${others.length} more`;
        problems.push(`${place}${more}: ${problem}`);
      }
    });
    if (problems.length > 0) throw new Error(problems.slice(0, PROBLEMS_MAX).join("\n"));
    return taken;
  }

  /** The second pass. @throws {Error} */
  async #makeParts(
    spilled: readonly (readonly SpillPart[])[],
    shares: readonly NamedShare[],
    rows: number,
  ): Promise<MadePart[]> {
    const indices = Array.from({ length: this.#plan.partitions }, (_, index) => index);
    const sizes = indices.map((index) => spilled.reduce((sum, by) => sum + by[index]!.bytes, 0));
    const parts: MadePart[] = [];
    const { signal } = this.#watch;
    let done = 0;
    const progress = ({ rows: count }: BulkProgress) => {
      done += count;
      this.#watch.progress("make", done, rows, done);
    };
    await this.#spread(sizes, async (thread, index) => {
      const part = {
        dir: `${this.#work}/set`,
        set: this.#id,
        index,
        blocks: spilled.flatMap((by) => by[index]!.blocks),
        sequence: this.#madeAt * 1000,
        duplicates: this.#plan.duplicates,
        pieceBytes: this.#pieceBytes,
        shares,
      };
      parts[index] = await thread.make(part, this.#plan.to, { signal, progress });
    });
    return parts;
  }

  /** Every task once, the largest first, each by the next thread that is free. @throws {Error} The first failure */
  async #spread(
    sizes: readonly number[],
    act: (thread: BulkProgram, index: number) => Promise<void>,
  ): Promise<void> {
    const order = sizes.map((_, i) => i).sort((a, b) => sizes[b]! - sizes[a]!);
    let failure: { readonly error: unknown } | undefined;
    await Promise.all(this.#threads.map(async ({ program }) => {
      while (order.length > 0 && failure === undefined && !this.#watch.signal.aborted) {
        try {
          await act(program, order.shift()!);
        } catch (error) {
          failure ??= { error };
        }
      }
    }));
    this.#watch.signal.throwIfAborted();
    if (failure !== undefined) throw failure.error;
  }
}
