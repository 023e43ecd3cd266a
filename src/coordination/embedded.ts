// Meta's store on one machine: a tree in memory, and on disk two copies of a log of atomic groups and of a snapshot
// (store_files.ts). Invariants: a promise resolves only after the fdatasyncs that cover its change; nothing unsynced
// is ever read; after a failed write nothing is accepted any more (the files' state is unknown); only the newest
// reign writes. See docs/internals/meta.md, "Embedded store".

import { dirname } from "node:path";
import { messageOf } from "../base/errors.ts";
import type { Files } from "../base/files.ts";
import { reportFailure } from "../observe/background.ts";
import type { LogCallback } from "../observe/logger.ts";
import {
  type Coordinator,
  CoordinatorError,
  type LeadershipEvent,
  type StoredNode,
  type StoreOp,
  type StoreSpace,
} from "./coordinator.ts";
import { StoreFiles } from "./store_files.ts";
import type { Block } from "./store_format.ts";

interface Waiting {
  readonly ops: readonly StoreOp[];
  /** "next" starts a reign, and resolves with its number. */
  readonly epoch: number | "next";
  resolve(versions: number[]): void;
  reject(error: CoordinatorError): void;
}

/** Options of {@link EmbeddedCoordinator.open}. */
export interface EmbeddedOptions {
  readonly files: Files;
  /** Absolute path of a directory of its own. */
  readonly dir: string;
  /** A log of so many bytes is folded into the snapshot. @default 4 MiB */
  readonly compactBytes?: number;
  /** Told of damage that was repaired, and of a full disk. @default not told */
  readonly log?: LogCallback;
}

/** See the file comment. */
export class EmbeddedCoordinator implements Coordinator {
  readonly description: string;
  readonly #compactBytes: number;
  readonly #lock: { release(): void };
  readonly #store: StoreFiles;
  #epoch: number;
  #compactAt: number;
  readonly #queue: Waiting[] = [];
  /** Settles when the queue is empty; undefined while nothing is being written. */
  #pumping: Promise<void> | undefined;
  #poison: string | undefined;
  #closed = false;
  #onEvent: ((event: LeadershipEvent) => void) | undefined;

  private constructor(options: EmbeddedOptions, lock: { release(): void }, store: StoreFiles) {
    this.description = `embedded:${options.dir}`;
    this.#compactBytes = options.compactBytes ?? 4 * 1024 * 1024;
    this.#compactAt = this.#compactBytes;
    this.#lock = lock;
    this.#store = store;
    this.#epoch = store.epoch;
  }

  /**
   * Opens the store, or makes it.
   *
   * @throws {Error} If the directory is in use by another process, or both copies of its content are damaged.
   */
  static async open(options: EmbeddedOptions): Promise<EmbeddedCoordinator> {
    const { files, dir, log = () => {} } = options;
    // Directories that get an entry on the way to ours: synced before anything is promised.
    const newDirs: string[] = [];
    for (let at = dir; at !== "/" && !files.exists(at); at = dirname(at)) {
      newDirs.push(dirname(at));
    }
    files.makeDir(dir);
    const lock = files.lockDir(dir);
    try {
      const store = await StoreFiles.open({ files, dir, log });
      for (const path of newDirs) await files.syncDir(path);
      return new EmbeddedCoordinator(options, lock, store);
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  async get(path: string): Promise<StoredNode | undefined> {
    await this.#settled();
    return this.#store.tree.get(path);
  }

  async getAll(paths: readonly string[]): Promise<(StoredNode | undefined)[]> {
    await this.#settled();
    return paths.map((path) => this.#store.tree.get(path));
  }

  async children(path: string): Promise<string[]> {
    await this.#settled();
    return this.#store.tree.children(path);
  }

  multi(ops: readonly StoreOp[], epoch: number): Promise<number[]> {
    return this.#submit(ops, epoch);
  }

  campaign(_name: string, onEvent: (event: LeadershipEvent) => void): void {
    const previous = this.#onEvent;
    this.#onEvent = onEvent;
    previous?.({
      kind: "lost",
      reason: "A newer election campaign started on the same metadata store",
    });
    // The new reign is written like a change, so that every earlier reign is fenced even after a
    // restart.
    this.#submit([], "next").then(
      ([epoch]) => onEvent({ kind: "elected", epoch: epoch! }),
      (error) => onEvent({ kind: "lost", reason: String(error) }),
    );
  }

  leaderUntil(): number {
    return this.#refusal() === undefined ? Infinity : -Infinity;
  }

  checkSpace(): StoreSpace {
    try {
      if (this.#refusal() === undefined) return this.#store.checkSpace();
    } catch (error) {
      reportFailure("reserve_metadata_space", error);
    }
    return "enough";
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#store.stopWaiting();
    await this.#pumping;
    this.#onEvent = undefined;
    this.#store.close();
    this.#lock.release();
  }

  #submit(ops: readonly StoreOp[], epoch: number | "next"): Promise<number[]> {
    return new Promise((resolve, reject) => {
      const refusal = this.#refusal();
      if (refusal !== undefined) return reject(refusal);
      this.#queue.push({ ops, epoch, resolve, reject });
      this.#pumping ??= this.#pump();
    });
  }

  #refusal(): CoordinatorError | undefined {
    if (this.#closed) return new CoordinatorError("closed", "The metadata store is closed");
    if (this.#poison === undefined) return undefined;
    return new CoordinatorError(
      "closed",
      `The metadata store stopped after a failed write: ${this.#poison}`,
    );
  }

  /** Reads wait for the group being written: what it holds is in the tree but not yet durable. */
  async #settled(): Promise<void> {
    while (this.#pumping !== undefined) await this.#pumping;
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal;
  }

  async #pump(): Promise<void> {
    // Whatever the callers of this turn of the event loop submit shares one fdatasync.
    await Promise.resolve();
    while (this.#queue.length > 0) await this.#writeGroup(this.#queue.splice(0));
    this.#pumping = undefined;
  }

  async #writeGroup(group: Waiting[]): Promise<void> {
    const ops: Block["ops"] = [];
    const done: { waiting: Waiting; versions: number[] }[] = [];
    const epochBefore = this.#epoch;
    for (const waiting of group) {
      const versions = this.#apply(waiting);
      if (versions === undefined) continue;
      done.push({ waiting, versions });
      for (const op of waiting.ops) {
        if (op.op === "check") continue;
        ops.push({ op: op.op, path: op.path, value: op.op === "delete" ? NO_BYTES : op.value });
      }
    }
    try {
      if (this.#poison !== undefined) throw new Error(this.#poison);
      if (ops.length > 0 || this.#epoch !== epochBefore) {
        await this.#store.append(this.#epoch, ops);
      }
    } catch (error) {
      this.#fail(error);
      for (const { waiting } of done) {
        waiting.reject(new CoordinatorError("unknown", "The write failed", { cause: error }));
      }
      return;
    }
    for (const { waiting, versions } of done) waiting.resolve(versions);
    if (this.#store.logBytes >= this.#compactAt) await this.#compact();
  }

  /** Applies one group to the tree, or rejects it. */
  #apply(waiting: Waiting): number[] | undefined {
    if (waiting.epoch === "next") return [++this.#epoch];
    if (waiting.epoch !== this.#epoch) {
      const text = `The write belongs to epoch ${waiting.epoch}, but the newest is ${this.#epoch}`;
      waiting.reject(new CoordinatorError("notLeader", text));
      return undefined;
    }
    try {
      return this.#store.tree.apply(waiting.ops);
    } catch (error) {
      if (!(error instanceof CoordinatorError)) throw error;
      waiting.reject(error);
      return undefined;
    }
  }

  /** After a failed write or sync the disk's content is unknown: no second try on the same file. */
  #fail(error: unknown): void {
    if (this.#poison !== undefined) return;
    this.#poison = messageOf(error);
    this.#onEvent?.({ kind: "lost", reason: `The metadata store failed: ${this.#poison}` });
  }

  async #compact(): Promise<void> {
    try {
      await this.#store.writeSnapshots();
    } catch (error) {
      // The logs still hold everything, but they grow until a snapshot succeeds.
      reportFailure("snapshot_metadata", error);
      this.#compactAt = this.#store.logBytes + this.#compactBytes;
      return;
    }
    try {
      await this.#store.emptyLogs();
      this.#compactAt = this.#compactBytes;
    } catch (error) {
      this.#fail(error);
    }
  }
}

const NO_BYTES = new Uint8Array(0);
