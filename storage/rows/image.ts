// A replica's whole content for a learner: rows of one moment in chunks, the decree they stand for, and the
// exactly-once window. Invariant: decree and rows are of the same moment (§15.5), so the learner may
// continue at decree + 1. Of the replica's own rows the window travels as the first row of
// chunk 0, and those of a table that lives in several clusters travel last; the rest is made anew by the importer. docs/internals/storage.md, "Images".

import { compareBytes, equalBytes } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import type { Decree } from "../../src/base/ids.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import { isResultRow } from "../../src/schema/result_rows.ts";
import { BytePack } from "../engine/byte_pack.ts";
import {
  appliedOp,
  formatOp,
  parseSessions,
  readApplied,
  readAppliedTimestamp,
  SESSIONS_KEY,
  sessionsOp,
  sessionsValue,
} from "./apply.ts";
import {
  type Engine,
  EngineError,
  type EngineIterator,
  META_KEY_PREFIX,
} from "../engine/engine.ts";
import { DUP_ROWS_END, isDupRow } from "./dup_rows.ts";
import { isLockRow } from "./transaction_rows.ts";
import { RESTORED_KEY } from "../engine/restore_time.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/**
 * Default bytes of keys and values after which a chunk ends; the last read of the engine (64 KiB) may exceed them.
 * Both ends handle a chunk in one go, 1 ms for this many.
 */
const IMAGE_CHUNK_BYTES = 256 * 1024;

/** Rows after which a chunk ends, however small they are: 1 ms at either end. */
const CHUNK_ROWS_MAX = 1000;

/** After the last row, chunks are empty, and each stands for this many verified bytes. No request therefore takes long. */
const CHUNK_VERIFIED_BYTES = 2 * 1024 * 1024;

/** Rows fetched at a time. */
const BLOCK_ROWS = 1000;

/** A piece of an image. */
export interface ImageChunk {
  /** Alternating key and value. They hold until the chunk after the next one is read. */
  readonly rows: Uint8Array[];
  /** True for the last chunk. */
  readonly done: boolean;
  /** {@link rowsChecksum} of `rows`. */
  readonly checksum: number;
}

/** Its list of rows is made at the first use, and lives as long as that one. */
class PackedChunk implements ImageChunk {
  readonly checksum: number;

  constructor(readonly pack: BytePack, readonly done: boolean) {
    this.checksum = pack.checksum;
  }

  get rows(): Uint8Array[] {
    return this.pack.list();
  }
}

/** CRC-32 over all byte strings, one after the other. */
export function rowsChecksum(rows: readonly Uint8Array[]): number {
  let crc = 0;
  for (const part of rows) crc = crc32(part, crc);
  return crc;
}

/** How an image is made. */
export interface ImageOptions {
  readonly chunkBytesMax?: number;
  /** Which rows belong to the partition. @default all */
  readonly shows?: ((key: Uint8Array) => boolean) | undefined;
  /** Verifies the engine's files after the rows were read, and yields the bytes of each step. @default none */
  readonly verification?: AsyncGenerator<number, void> | undefined;
}

/** The giving side: the rows of one moment, read once from the first row to the last, and let go there. Close it always. */
export class ImageExport {
  /** The decree the image stands for. */
  readonly decree: Decree;
  /** Timestamp of its mutation, microseconds; 0 = not known. */
  readonly timestampUs: number;
  readonly #iterator: EngineIterator;
  readonly #chunkBytesMax: number;
  readonly #shows: ImageOptions["shows"];
  /** It precedes the rows, because their versions are final. */
  readonly #restoreTime: Uint8Array | undefined;
  readonly #verification: ImageOptions["verification"];
  /** Row that opens chunk 0. */
  readonly #sessions: Uint8Array;
  /** Rows of the newest chunk and of the one before, which may still be on its way out. */
  readonly #packs = [new BytePack(), new BytePack()] as const;
  /** The newest chunk, so that a lost answer can be asked for again. */
  #newest: { readonly position: number; readonly chunk: Promise<ImageChunk> } | undefined;
  #done = false;
  #releasing: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  /**
   * @param engine Read as of now.
   * @param sessions Exactly-once window as of the engine's applied decree: no apply may be running.
   * @throws {EngineError}
   */
  constructor(
    engine: Engine,
    sessions: Uint8Array,
    options: ImageOptions = {},
  ) {
    this.#shows = options.shows;
    this.#verification = options.verification;
    this.#chunkBytesMax = options.chunkBytesMax ?? IMAGE_CHUNK_BYTES;
    const moment = engine.snapshot();
    try {
      this.decree = readApplied(moment);
      this.timestampUs = readAppliedTimestamp(moment);
      this.#sessions = sessionsValue(this.decree, sessions);
      this.#restoreTime = moment.get(RESTORED_KEY)?.slice();
      this.#iterator = engine.range({ lt: DUP_ROWS_END });
    } finally {
      moment.close();
    }
  }

  /**
   * The chunk number `position`, from 0 on. Only the newest one may be asked for again: it is the same then.
   *
   * @returns `undefined` for any other position, and after the image was closed.
   * @throws {EngineError} If the rows cannot be read; every later call for this position throws the same.
   */
  chunk(position: number): Promise<ImageChunk> | undefined {
    if (this.#closing !== undefined) return undefined;
    const newest = this.#newest;
    if (position === newest?.position) return newest.chunk;
    if (position !== (newest === undefined ? 0 : newest.position + 1) || this.#done) {
      return undefined;
    }
    // Chunks are read one after the other even if a peer asks for the next one too early.
    const chunk = (newest?.chunk ?? Promise.resolve()).then(() => this.#read(position));
    chunk.catch(() => {
      // Reported to the caller that asked.
    });
    this.#newest = { position, chunk };
    return chunk;
  }

  /** Waits for a running chunk, then gives up the rows of its moment. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= (async () => {
      await this.#newest?.chunk.catch(() => {
        // The caller that asked for the chunk knows.
      });
      await this.#verification?.return();
      await this.#release();
    })();
    return this.#closing;
  }

  /** An open iterator keeps tables and rows in memory that the engine would have given up. */
  #release(): Promise<void> {
    return this.#releasing ??= this.#iterator.close();
  }

  /** Does one chunk's share of the verification. @returns Whether it is complete. */
  async #verify(): Promise<boolean> {
    for (let bytes = 0; bytes < CHUNK_VERIFIED_BYTES;) {
      const step = await this.#verification?.next();
      if (step === undefined || step.done) return true;
      bytes += step.value;
    }
    return false;
  }

  async #read(position: number): Promise<ImageChunk> {
    const pack = this.#packs[position % 2]!;
    pack.clear();
    if (position === 0) {
      pack.add(SESSIONS_KEY);
      pack.add(this.#sessions);
      if (this.#restoreTime !== undefined) {
        pack.add(RESTORED_KEY);
        pack.add(this.#restoreTime);
      }
    }
    let left = this.#chunkBytesMax;
    let rowsLeft = CHUNK_ROWS_MAX;
    while (left > 0 && rowsLeft > 0) {
      const entries = await this.#iterator.next(Math.min(rowsLeft, BLOCK_ROWS), left);
      if (entries.length === 0) {
        this.#done = await this.#verify();
        break;
      }
      for (const [key, value] of entries) {
        // Rows under the empty key and other non-row keys never exist; an image must not spread damage.
        if (!isUserKey(key)) {
          if (isCopiedMetaRow(key)) {
            pack.add(key);
            pack.add(value);
            left -= key.length + value.length;
          }
          if (compareBytes(key, META_KEY_PREFIX) >= 0) continue;
          throw new EngineError("corruption", "A key below the meta keys is not a valid row key");
        }
        if (this.#shows?.(key) === false) continue;
        pack.add(key);
        pack.add(value);
        left -= key.length + value.length;
      }
      rowsLeft -= entries.length;
    }
    if (this.#done) {
      this.#release().catch(() => {
        // close() says so.
      });
    }
    return new PackedChunk(pack, this.#done);
  }
}

/** What a filled engine holds. */
export interface InstalledImage {
  readonly decree: Decree;
  /** Timestamp of the mutation `decree`, microseconds; 0 = not known. */
  readonly timestampUs: number;
  /** The exactly-once window as of `decree`. */
  readonly sessions: Uint8Array;
  /** It may contain rows that a split has moved to another partition. @default false */
  readonly hasForeignRows?: boolean;
}

/** The taking side: fills a fresh engine. Give up by discarding the engine. */
export class ImageImport {
  readonly #engine: Engine;
  #sessions: { readonly decree: Decree; readonly image: Uint8Array } | undefined;
  #rows = 0;

  /** @param engine Empty, and not used elsewhere until {@link finish} returned. */
  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Rows of users written so far. */
  get rows(): number {
    return this.#rows;
  }

  /**
   * Writes one chunk. Repeating a chunk is harmless.
   *
   * @returns What is wrong with the chunk, `undefined` if it was written. A bad chunk leaves no trace: ask again.
   * @throws {EngineError} If the engine refuses.
   */
  async add(rows: readonly Uint8Array[], checksum: number): Promise<string | undefined> {
    if (rows.length % 2 !== 0) return "Chunk has a key without a value";
    if (rowsChecksum(rows) !== checksum) return "Chunk does not match its checksum";
    let batch = new WriteBatch();
    /** The rows up to the time of a restore, which the engine must know before it gets later ones. */
    let head: WriteBatch | undefined;
    let userRows = 0;
    let sessions: Uint8Array | undefined;
    for (let i = 0; i < rows.length; i += 2) {
      const key = rows[i]!;
      const value = rows[i + 1]!;
      if (isUserKey(key) || isCopiedMetaRow(key)) {
        batch.put(key, value);
        if (isUserKey(key)) userRows++;
      } else if (head === undefined && equalBytes(key, RESTORED_KEY)) {
        batch.put(key, value);
        [head, batch] = [batch, new WriteBatch()];
      } else if (equalBytes(key, SESSIONS_KEY)) sessions = value;
      else return "Chunk holds an invalid row key";
    }
    if (sessions !== undefined) {
      if (sessions.length < 8) return "Sessions row is too short";
      // A copy: the row is a view into a received frame.
      this.#sessions = parseSessions(new Uint8Array(sessions));
    }
    if (head !== undefined) {
      await this.#engine.write(head);
      await this.#engine.flush();
    }
    await this.#engine.write(batch);
    batch.release();
    this.#rows += userRows;
    return undefined;
  }

  /**
   * Writes the replica's own rows and makes everything durable.
   *
   * @param decree What the giving side said the image stands for.
   * @param timestampUs Of the mutation `decree`, microseconds; 0 = not known.
   * @throws {EngineError} `corruption` if chunk 0 is missing or belongs to another image.
   */
  async finish(decree: Decree, timestampUs: number): Promise<InstalledImage> {
    const sessions = this.#sessions;
    if (sessions?.decree !== decree) {
      const got = sessions === undefined ? "none" : `one of decree ${sessions.decree}`;
      throw new EngineError(
        "corruption",
        `Snapshot of decree ${decree} needs its exactly-once window, got ${got}`,
      );
    }
    await this.#engine.write(WriteBatch.from([
      formatOp(),
      sessionsOp(decree, sessions.image),
      appliedOp(decree, timestampUs),
    ]));
    await this.#engine.flush();
    return { decree, timestampUs, sessions: sessions.image };
  }
}

function isCopiedMetaRow(key: Uint8Array): boolean {
  return isDupRow(key) || isLockRow(key) || isResultRow(key);
}
