// Log from before the image that a replica began with, for followers of its partition. It comes from other members when
// the rows are here already, from its oldest mutation on. Invariants: it has no hole from behind `base` up to `end`; no
// start needs it, and what a start cannot use of it is fetched again; nothing is written once it is closed.
// docs/internals/log-format.md, "Older log".

import { type Files, isNoSpace } from "../../src/base/files.ts";
import type { Decree, PartitionId } from "../../src/base/ids.ts";
import { reportFailure } from "../../src/observe/background.ts";
import type { LogBase, LogPosition } from "../../src/schema/log_position.ts";
import { decodeMutation } from "../../src/schema/mutation.ts";
import { parentOf } from "../fs/durable_dir.ts";
import { type PrivateLog, RecordKind } from "./log.ts";
import { openPrivateLog } from "./private_log.ts";

export interface OlderLogOptions {
  readonly files: Files;
  /** Its own; made when the log begins. */
  readonly dir: string;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly segmentBytes: number;
  /** Where the replica's own log begins, and this one ends. */
  readonly until: LogBase;
  /** Remembers where it begins; undefined = there is none. Resolves when that is on disk. */
  readonly note: (base: LogBase | undefined) => Promise<void>;
}

/** Nothing of a finished segment is looked at before it is asked for. */
const ALL_SAVED = { durable: Number.MAX_SAFE_INTEGER, sequence: Number.MAX_SAFE_INTEGER };

/** What there is of it. */
interface Piece {
  readonly log: PrivateLog;
  readonly base: LogBase;
  end: LogPosition;
}

/** See the file comment. */
export class OlderLog {
  /** Members that were asked for it, and have nothing, in the words of who asked. */
  lackedBy: string | undefined;
  readonly #options: OlderLogOptions;
  #piece: Piece | undefined;
  #work: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(options: OlderLogOptions) {
    this.#options = options;
  }

  get until(): LogBase {
    return this.#options.until;
  }
  /** Place before its first mutation, until the oldest are given back; `undefined` = nothing has come. */
  get base(): LogBase | undefined {
    return this.#piece?.base;
  }
  /** Of its last mutation. */
  get end(): LogPosition | undefined {
    return this.#piece?.end;
  }
  /** It has come up to where the replica's own log begins. */
  get isWhole(): boolean {
    return this.#piece?.end.decree === this.until.decree;
  }
  get firstDecree(): Decree {
    const { log, base } = this.#piece ?? {};
    // Segments that a start has not read may hold anything.
    return log === undefined ? Infinity : Math.max(log.firstDecree, base!.decree + 1);
  }
  get bytes(): number {
    return this.#piece?.log.bytes ?? 0;
  }

  /** As {@link PrivateLog.recentBytes}. */
  recentBytes(from: Decree, bytesMax: number): number {
    return this.#piece?.log.recentBytes(from, bytesMax) ?? 0;
  }

  has(decree: Decree): boolean {
    return decree >= this.firstDecree && decree <= (this.end?.decree ?? 0);
  }

  /** Encoded mutations from one that is here on, as {@link PrivateLog.readMutations}. @throws {FilesError} */
  async readMutations(
    from: Decree,
    to: Decree,
    bytesMax: number,
  ): Promise<Uint8Array[] | undefined> {
    const piece = this.#piece;
    try {
      return await piece?.log.readMutations(from, Math.min(to, piece.end.decree), bytesMax);
    } catch (error) {
      // It was given back meanwhile, and its files went.
      if (this.#piece !== piece) return undefined;
      throw error;
    }
  }

  /** Finds what an earlier life has left. @param base As it was noted */
  open(base: LogBase | undefined): Promise<void> {
    return this.#after(async () => {
      if (base === undefined) return;
      this.#piece = await this.#find(base).catch(() => undefined);
      if (this.#piece === undefined) await this.#remove().catch(() => {});
    });
  }

  /** @returns `undefined` if it is damaged @throws {FilesError} */
  async #find(base: LogBase): Promise<Piece | undefined> {
    let last = base.decree;
    const { log, damage, previousDecree } = await this.#openLog(({ decree }) => last = decree);
    last = Math.max(last, previousDecree);
    if (last === base.decree) return { log, base, end: base };
    const [newest] = damage.length > 0 ? [] : await log.readMutations(last, last, 0) ?? [];
    const mutation = newest && decodeMutation(newest);
    if (mutation !== undefined) return { log, base, end: placeOf(mutation) };
    await log.close();
    return undefined;
  }

  #openLog(onRecord: (record: { readonly decree: Decree }) => void) {
    const { files, dir, generation, segmentBytes } = this.#options;
    return openPrivateLog({ files, dir, generation, segmentBytes, saved: ALL_SAVED }, onRecord);
  }

  /** Begins behind a position; what was there is gone. @throws {FilesError} */
  begin({ decree, timestampUs, isFirst = false }: LogBase): Promise<void> {
    return this.#after(async () => {
      await this.#remove();
      const base = { decree, timestampUs, ...(isFirst ? { isFirst } : {}) };
      await this.#options.note(base);
      const { log } = await this.#openLog(() => {});
      this.#piece = { log, base, end: base };
    });
  }

  /**
   * Adds encoded mutations that follow `end`. With the last one everything is on stable storage.
   *
   * @returns False if they do not follow it, or end in another history than the replica's own.
   * @throws {FilesError} Then it is to begin anew.
   */
  async add(mutations: readonly Uint8Array[]): Promise<boolean> {
    let isAdded = false;
    await this.#after(async () => {
      const piece = this.#piece;
      if (piece === undefined) return;
      isAdded = mutations.every((payload) => this.#append(piece, payload));
      piece.log.write();
      if (this.isWhole) await piece.log.sync();
    });
    return isAdded;
  }

  #append(piece: Piece, payload: Uint8Array): boolean {
    const { partition, generation, until } = this.#options;
    const mutation = decodeMutation(payload);
    if (mutation === undefined || mutation.decree !== piece.end.decree + 1) return false;
    const { decree, timestampUs } = mutation;
    const isOther = decree === until.decree && until.timestampUs !== 0 &&
      timestampUs !== until.timestampUs;
    if (isOther || decree > until.decree) return false;
    const sequence = piece.log.lastSequence + 1;
    const kind = RecordKind.MUTATION;
    piece.log.append({ partition, generation, sequence, kind, decree, payload });
    piece.end = placeOf(mutation);
    return true;
  }

  /**
   * Deletes the mutations up to `upTo`, as long as `reserveBytes` remain. A failure does not affect the replica.
   *
   * @param limits Called when earlier work on this log has finished, because they can change during that wait.
   */
  async collect(limits: () => { upTo: Decree; reserveBytes: number }): Promise<void> {
    try {
      await this.#after(async () => {
        const { upTo, reserveBytes } = limits();
        const isNeeded = upTo < this.until.decree || reserveBytes > 0;
        if (isNeeded) await this.#piece?.log.collect(upTo, Math.max(0, reserveBytes));
        else await this.#drop();
      });
    } catch (error) {
      // What cannot be written or removed is not used any more, and goes with the generation.
      reportFailure("trim_older_log", error, [isNoSpace]);
      await this.drop().catch(() => {});
    }
  }

  /** It is of no use: it begins anew, if it is needed. @throws {FilesError} */
  drop(): Promise<void> {
    return this.#after(() => this.#drop());
  }

  async #drop(): Promise<void> {
    if (this.#piece === undefined) return;
    await this.#remove();
    await this.#options.note(undefined);
  }

  async #remove(): Promise<void> {
    const { files, dir } = this.#options;
    const piece = this.#piece;
    this.#piece = undefined;
    // Its end is not missed by anybody.
    await piece?.log.close().catch(() => {});
    if (!files.exists(dir)) return;
    await files.discard(dir);
    await files.syncDir(parentOf(dir));
  }

  /** Resolves when nothing writes here any more. */
  async close(): Promise<void> {
    await this.#after(async () => {
      this.#isClosed = true;
      await this.#piece?.log.close().catch(() => {
        // What its end lacks is fetched again.
      });
    });
  }

  /** One after the other, and nothing after the end. */
  #after(work: () => Promise<void>): Promise<void> {
    const done = this.#work.then(() => this.#isClosed ? undefined : work());
    this.#work = done.catch(() => {
      // The caller knows of it.
    });
    return done;
  }
}

function placeOf({ decree, timestampUs }: LogPosition): LogPosition {
  return { decree, timestampUs };
}
