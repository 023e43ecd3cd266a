// The embedded store on disk: a log of blocks and a snapshot, each in two files with the same bytes. Invariants:
// a change is in both logs, synced, before anybody hears of it; at any time one copy is whole, and what is made
// anew comes from whole blocks only; a second copy that an older version has left behind says nothing. Rules:
// docs/internals/meta.md, "Embedded store".

import { retry } from "../base/async.ts";
import { equalBytes } from "../base/bytes.ts";
import { type FileHandle, type Files, isDamaged, isNoFile, isNoSpace } from "../base/files.ts";
import type { LogCallback, LogDetails } from "../observe/logger.ts";
import type { StoreOp, StoreSpace } from "./coordinator.ts";
import { SpaceReserve } from "./space_reserve.ts";
import {
  type Block,
  encodeBlock,
  encodeSnapshot,
  readLog,
  readSnapshot,
  type Snapshot,
  type StoredBlock,
  type StoredLog,
} from "./store_format.ts";
import { StoreTree } from "./store_tree.ts";

/** The older version knows the first pair of names. */
const COPIES = [
  { log: "store.log", snapshot: "store.snapshot" },
  { log: "store.log.copy", snapshot: "store.snapshot.copy" },
] as const;

const EMPTY: Snapshot = { sequence: 0, epoch: 0, nodes: [], checksum: 0 };
const NO_BYTES = new Uint8Array(0);
/** Stands for what a disk cannot give back. */
const UNREADABLE = new Uint8Array(1);
/** Pause before a full disk is tried again, ms. */
const FULL_RETRY_MS = 200;
const DISK_FULL = "The metadata store's disk is full: changes are blocked until space is freed";
const USES_RESERVE = "The metadata store's disk is full: changes use its reserve";

/** One pair of files as read. */
interface Copy {
  readonly logPath: string;
  readonly snapshotPath: string;
  readonly logBytes: Uint8Array;
  readonly snapshotBytes: Uint8Array;
  readonly log: StoredLog;
  /** `undefined`: there is none, or it is damaged. */
  readonly snapshot: Snapshot | undefined;
  readonly isSnapshotDamaged: boolean;
}

/** What {@link StoreFiles} works with. */
export interface StoreFilesOptions {
  readonly files: Files;
  readonly dir: string;
  readonly log: LogCallback;
}

/** See the file comment. */
export class StoreFiles {
  readonly tree = new StoreTree();
  readonly #options: StoreFilesOptions;
  readonly #logs: readonly FileHandle[];
  /** End of both logs. */
  #position = 0;
  #sequence = 0;
  #epoch = 0;
  /** Of the last block. */
  #checksum = 0;
  #isWaitingOver = false;
  readonly #reserve: SpaceReserve;
  #space: StoreSpace = "enough";
  /** A write is being retried for lack of space. */
  #isRetrying = false;

  private constructor(options: StoreFilesOptions) {
    this.#options = options;
    const { files, dir } = options;
    this.#logs = COPIES.map(({ log }) => files.open(`${dir}/${log}`, "create"));
    this.#reserve = new SpaceReserve(files, dir);
  }

  /** Reads both copies, and makes anew what is not whole. @throws {Error} If no copy has it. */
  static async open(options: StoreFilesOptions): Promise<StoreFiles> {
    const { files, dir } = options;
    const copies = [readCopy(files, dir, COPIES[0]), readCopy(files, dir, COPIES[1])] as const;
    const store = new StoreFiles(options);
    try {
      const isWhole = store.#load(copies);
      for (const [i, log] of store.#logs.entries()) {
        // If the previous process exited because of a failed fsync, its last block may be only in the page cache.
        if (isWhole) await store.#whenThereIsRoom(() => log.write(copies[i]!.logBytes, 0));
        await log.sync();
      }
      await files.syncDir(dir);
      if (isWhole) return store;
      await store.#whenThereIsRoom(() => store.writeSnapshots());
      await store.emptyLogs();
    } catch (error) {
      store.close();
      throw error;
    }
    return store;
  }

  /** The newest reign that is stored. */
  get epoch(): number {
    return this.#epoch;
  }

  /** Bytes of each log. */
  get logBytes(): number {
    return this.#position;
  }

  /** Adds a group of changes; durable in both logs when it resolves. A full disk is waited for. */
  async append(epoch: number, ops: Block["ops"]): Promise<void> {
    const sequence = this.#sequence + 1;
    const { sealed, checksum } = encodeBlock({ sequence, epoch, ops, previous: this.#checksum });
    for (const log of this.#logs) {
      await this.#whenThereIsRoom(() => log.write(sealed, this.#position));
    }
    await Promise.all(this.#logs.map((log) => log.sync()));
    this.#sequence = sequence;
    this.#epoch = epoch;
    this.#checksum = checksum;
    this.#position += sealed.length;
  }

  /**
   * Writes both snapshots anew; afterwards the logs may be emptied. The second one first: while an older version's
   * blocks are in the first log, the second copy counts for nothing.
   *
   * @throws {FilesError} What was there before is still enough.
   */
  async writeSnapshots(): Promise<void> {
    const { files, dir } = this.#options;
    const [sequence, epoch, checksum] = [this.#sequence, this.#epoch, this.#checksum];
    const content = encodeSnapshot({ sequence, epoch, nodes: this.tree.all(), checksum });
    for (const { snapshot } of COPIES.toReversed()) {
      await files.writeFileAtomic(`${dir}/${snapshot}`, content);
    }
  }

  /** Begins both logs anew. What a crash leaves in one of them is in the snapshots already. */
  async emptyLogs(): Promise<void> {
    for (const log of this.#logs.toReversed()) {
      log.truncate(0);
      await log.sync();
    }
    this.#position = 0;
  }

  /** Replenishes the reserve. @throws {FilesError} */
  checkSpace(): StoreSpace {
    if (!this.#isRetrying) this.#setSpace(this.#reserve.grow() ? "enough" : "reserve");
    return this.#space;
  }

  /** Writes that wait for room on a full disk are refused now. */
  stopWaiting(): void {
    this.#isWaitingOver = true;
  }

  close(): void {
    for (const log of this.#logs) log.close();
    this.#reserve.close();
  }

  /** Nothing is lost by a full disk, and a meta that ended would take every lease with it. */
  async #whenThereIsRoom(write: () => void | Promise<void>): Promise<void> {
    await retry(write, (error, attempts) => {
      if (!isNoSpace(error) || this.#isWaitingOver) return undefined;
      this.#isRetrying = true;
      const space = !isNoFile(error) && this.#reserve.release(attempts) ? "reserve" : "none";
      this.#setSpace(space, { error });
      return space === "none" ? FULL_RETRY_MS : 0;
    }).finally(() => this.#isRetrying = false);
  }

  /** Logs each change to a full disk, whether a write or the periodic check has found it. */
  #setSpace(space: StoreSpace, details: LogDetails = {}): void {
    const { dir, log } = this.#options;
    if (space !== this.#space && space !== "enough") {
      log("error", space === "none" ? DISK_FULL : USES_RESERVE, { dir, ...details });
    }
    this.#space = space;
  }

  /** @returns Whether both copies are whole and equal. */
  #load(copies: readonly [Copy, Copy]): boolean {
    const [first, second] = copies;
    // An older version writes the first copy only: the other one is as old as its start, or not there.
    const isAlone = isOfOneCopy(first);
    const used = isAlone ? [first] : copies;
    const { base, blocks } = newestHistory(used);
    this.tree.load(base.nodes);
    for (const { ops } of blocks) this.tree.apply(ops.map(asStoreOp));
    const { sequence, epoch, checksum = 0 } = blocks.at(-1) ?? base;
    [this.#sequence, this.#epoch, this.#checksum] = [sequence, epoch, checksum];
    this.#position = first.logBytes.length;
    const flaws = used.flatMap((copy) => flawsOf(copy, base, sequence));
    for (const [message, details] of flaws) this.#options.log("warn", message, details);
    return !isAlone && flaws.length === 0 && equalBytes(first.logBytes, second.logBytes) &&
      equalBytes(first.snapshotBytes, second.snapshotBytes);
  }
}

function readCopy(files: Files, dir: string, names: (typeof COPIES)[number]): Copy {
  const [logPath, snapshotPath] = [`${dir}/${names.log}`, `${dir}/${names.snapshot}`];
  const read = (path: string): Uint8Array | undefined => {
    if (!files.exists(path)) return undefined;
    try {
      return files.readFile(path);
    } catch (error) {
      // The other copy may have it.
      if (isDamaged(error)) return UNREADABLE;
      throw error;
    }
  };
  const logBytes = read(logPath) ?? NO_BYTES;
  const snapshotBytes = read(snapshotPath);
  const snapshot = snapshotBytes && readSnapshot(snapshotBytes);
  return {
    logPath,
    snapshotPath,
    logBytes,
    snapshot,
    log: readLog(logBytes),
    snapshotBytes: snapshotBytes ?? NO_BYTES,
    isSnapshotDamaged: snapshotBytes !== undefined && snapshot === undefined,
  };
}

/** Whether the newest that is there was written by a version that knows no second copy. */
function isOfOneCopy({ log, snapshot }: Copy): boolean {
  return log.blocks.some(({ previous }) => previous === undefined) ||
    (snapshot !== undefined && snapshot.checksum === undefined);
}

/** The newest snapshot and every block behind it, each from a copy that has it. @throws {Error} If one is in none. */
function newestHistory(copies: readonly Copy[]): { base: Snapshot; blocks: StoredBlock[] } {
  const snapshots = copies.flatMap(({ snapshot }) => snapshot ?? []);
  const base = snapshots.reduce((a, b) => b.sequence > a.sequence ? b : a, EMPTY);
  const stored = new Map<string, StoredBlock>();
  let end = base.sequence;
  for (const { log } of copies) {
    for (const block of log.blocks) {
      stored.set(`${block.sequence} ${block.previous}`, block);
      end = Math.max(end, block.sequence);
    }
  }
  const blocks: StoredBlock[] = [];
  for (let { sequence, checksum } = base; sequence < end;) {
    const next = stored.get(`${sequence + 1} ${checksum}`) ??
      stored.get(`${sequence + 1} undefined`);
    if (next === undefined) throw damaged(copies);
    blocks.push(next);
    ({ sequence, checksum } = next);
  }
  const isLost = end === 0 && copies.some(({ isSnapshotDamaged }) => isSnapshotDamaged);
  // Of one copy nothing tells what else the damage took.
  const isDoubtful = copies.length === 1 &&
    (copies[0]!.isSnapshotDamaged || copies[0]!.log.holeAt >= 0);
  if (isLost || isDoubtful) throw damaged(copies);
  return { base, blocks };
}

const REPAIRED = "A file of the metadata store was corrupt or truncated: it is rebuilt from its " +
  "copy";
const TORN = "The metadata store's log is truncated: a change that no copy holds is dropped";

/** What is wrong with a copy, given the newest snapshot and the newest change that there are. */
function flawsOf(
  { log, logPath, logBytes, snapshot, snapshotPath }: Copy,
  base: Snapshot,
  end: number,
): [message: string, details: LogDetails][] {
  const flaws: [string, LogDetails][] = [];
  if ((snapshot?.sequence ?? 0) < base.sequence) flaws.push([REPAIRED, { file: snapshotPath }]);
  const { blocks, holeAt, tornAt } = log;
  const isShort = end > base.sequence && (blocks.at(-1)?.sequence ?? 0) < end;
  const at = holeAt >= 0 ? holeAt : tornAt >= 0 ? tornAt : logBytes.length;
  if (holeAt >= 0 || isShort) flaws.push([REPAIRED, { file: logPath, at }]);
  else if (tornAt >= 0) flaws.push([TORN, { file: logPath, at }]);
  return flaws;
}

function damaged(copies: readonly Copy[]): Error {
  const places = copies.flatMap(({ isSnapshotDamaged, snapshotPath, log, logPath }) => {
    if (isSnapshotDamaged) return [`"${snapshotPath}": corrupt at byte 0`];
    const at = log.holeAt < 0 ? log.tornAt : log.holeAt;
    return at < 0 ? [] : [`"${logPath}": corrupt at byte ${at}`];
  });
  const what = places.length > 0 ? places.join(", ") : `"${copies[0]!.logPath}": a part is missing`;
  return new Error(
    `Cannot open ${what}; move the directory away and rebuild the tables from the replica ` +
      'servers ("recover" in the shell), not from an old copy',
  );
}

/** The versions were checked when the operation was accepted. */
function asStoreOp({ op, path, value }: Block["ops"][number]): StoreOp {
  return op === "create" ? { op, path, value } : { op, path, value, version: -1 };
}
