// A learner's side of a file snapshot. Invariants: a file counts as received only when it is synced and every block of it is
// verified; it is kept for a later attempt only if that copies the same open database. The other side is file_source.ts.
// docs/internals/storage.md, "File snapshots".

import { Semaphore } from "../../../src/base/async.ts";
import { crc32 } from "../../../src/base/crc.ts";
import { background } from "../../../src/observe/background.ts";
import {
  type FileSnapshot,
  SnapshotClose,
  type SnapshotFile,
  SnapshotOpen,
  SnapshotRead,
} from "../../../src/schema/messages/replica_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { WriteBatch } from "../../../src/schema/write_batch.ts";
import { type Engine, isShortOfRoom } from "../../../storage/engine/engine.ts";
import type { ReplicaStore } from "../../../storage/replicas/replica_store.ts";
import type { SnapshotDir } from "../../../storage/replicas/snapshot_dir.ts";
import {
  applyOps,
  ensureFormat,
  readApplied,
  readAppliedTimestamp,
  sessionsOp,
} from "../../../storage/rows/apply.ts";
import type { InstalledImage } from "../../../storage/rows/image.ts";
import type { StageEngine } from "../driver/learning.ts";
import { pullLog, type PullOptions, throttle, withRetries } from "./transfer_pull.ts";

/** Files that are received at a time, so that the network, the disk and the verification overlap. */
const FILES_AT_ONCE = 6;
/** The syncs of the shared log wait behind at most this much of each file. */
const SYNC_BYTES = 1024 * 1024;
/** A copy that lacks more than this stops on a nearly full disk, instead of using up the space of the other replicas. */
const SCARCE_BYTES_MAX = 64 * 1024 * 1024;
const CLOSE_TIMEOUT_MS = 5000;

type Store = Pick<ReplicaStore, "newSnapshotDir" | "isScarce">;

/** One attempt to receive the files of a snapshot. */
interface Attempt {
  readonly options: PullOptions;
  readonly head: RequestOf<typeof SnapshotOpen>;
  readonly files: readonly SnapshotFile[];
  readonly dir: SnapshotDir;
  /** The index of the next file to begin. */
  next: number;
  /** All files before this index have been received. */
  received: number;
  /** The name of a file that failed its verification. */
  corrupt: string;
  failure?: { readonly error: unknown };
}

/** The files that one replica has received, over all attempts. */
export class FilePull {
  readonly #store: Store;
  /** A cancelled attempt may still be writing when the next one begins. */
  readonly #turn = new Semaphore(1);
  readonly #received = new Set<string>();
  #dir: SnapshotDir | undefined;
  /** The server and database that the files come from. */
  #origin = "";
  #bytesMissing = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * Copies the primary's files and stages a database of them.
   *
   * @param attempt Distinguishes this snapshot from the learner's earlier ones.
   * @returns `undefined` if the primary offers only rows.
   */
  run(
    options: PullOptions,
    attempt: number,
    stage: StageEngine,
  ): Promise<InstalledImage | undefined> {
    return this.#turn.run(async () => {
      const { pull: { partition, signature }, node: from } = options;
      const head = { partition, from, signature, attempt };
      this.#checkSpace();
      const snapshot = await openSnapshot(options, head);
      const dir = snapshot && (this.#dir ??= this.#store.newSnapshotDir?.());
      if (snapshot === undefined || dir === undefined) return void await this.#discard();
      try {
        await this.#keepUsable(options, snapshot, dir);
        const { files } = snapshot;
        await this.#receiveAll({ options, head, files, dir, next: 0, received: 0, corrupt: "" });
        return await applyTail(options, snapshot, await stage(dir));
      } catch (error) {
        if (isShortOfRoom(error)) await this.#discard();
        throw error;
      }
    });
  }

  /** Deletes the files after the running attempt. It never rejects. */
  discard(): Promise<void> {
    return this.#turn.run(() => this.#discard());
  }

  async #discard(): Promise<void> {
    const dir = this.#dir;
    this.#dir = undefined;
    this.#received.clear();
    if (dir !== undefined) await background("remove_old_files", () => dir.discard(), []);
  }

  #checkSpace(): void {
    if (this.#store.isScarce && this.#bytesMissing > SCARCE_BYTES_MAX) {
      throw new Error("The disk is nearly full");
    }
  }

  /** Deletes what earlier attempts left, except for the complete SST files that this snapshot has too. */
  async #keepUsable(
    { pull }: PullOptions,
    { database, files }: FileSnapshot,
    dir: SnapshotDir,
  ): Promise<void> {
    const origin = `${pull.from} ${database}`;
    const kept = files.filter(({ name, isTable }) =>
      origin === this.#origin && isTable && this.#received.has(name)
    );
    this.#origin = origin;
    this.#received.clear();
    for (const { name } of kept) this.#received.add(name);
    for (const name of dir.list()) if (!this.#received.has(name)) await dir.remove(name);
    this.#bytesMissing = bytesOf(files) - bytesOf(kept);
    pull.progress.begin(bytesOf(files), bytesOf(kept));
  }

  async #receiveAll(attempt: Attempt): Promise<void> {
    const { options: { client, address }, head, files } = attempt;
    const work = async (): Promise<void> => {
      while (attempt.next < files.length && attempt.failure === undefined) {
        const index = attempt.next++;
        if (!this.#received.has(files[index]!.name)) await this.#receive(attempt, index);
        while (this.#received.has(files[attempt.received]?.name ?? "")) attempt.received++;
      }
    };
    const fail = (error: unknown): void => void (attempt.failure ??= { error });
    await Promise.all(Array.from({ length: FILES_AT_ONCE }, () => work().catch(fail)));
    const { corrupt, failure } = attempt;
    const closed = client.call(address, SnapshotClose, { ...head, corrupt }, CLOSE_TIMEOUT_MS)
      .catch(() => {
        // The primary deletes an idle snapshot by itself, and the next attempt finds the corruption again.
      });
    if (corrupt !== "") await closed;
    if (failure !== undefined) throw failure.error;
  }

  async #receive(attempt: Attempt, index: number): Promise<void> {
    const { name, bytes, isTable } = attempt.files[index]!;
    this.#checkSpace();
    const file = attempt.dir.create(name);
    let offset = 0;
    try {
      for (let synced = 0; offset < bytes;) {
        const { data, pauseMs } = await readChunk(attempt, index, offset);
        if (data.length === 0) break;
        file.write(data, offset);
        offset += data.length;
        attempt.options.pull.progress.add(data.length);
        const isDue = offset === bytes || offset - synced >= SYNC_BYTES;
        if (isDue) synced = offset;
        await Promise.all([isDue && file.sync(), throttle(attempt.options, data.length, pauseMs)]);
      }
    } finally {
      file.close();
    }
    const problem = offset !== bytes
      ? `${name} has ${offset} bytes instead of ${bytes}`
      : isTable
      ? await attempt.dir.corruptionOf(name)
      : undefined;
    if (problem !== undefined) {
      attempt.corrupt = name;
      throw new Error(`A received file is corrupt. ${problem}`);
    }
    this.#received.add(name);
    this.#bytesMissing -= bytes;
  }
}

function bytesOf(files: readonly SnapshotFile[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}

async function openSnapshot(
  options: PullOptions,
  head: Attempt["head"],
): Promise<FileSnapshot | undefined> {
  const { client, address } = options;
  return (await withRetries(options, (ms) => client.call(address, SnapshotOpen, head, ms)))
    .snapshot;
}

async function readChunk(
  attempt: Attempt,
  file: number,
  offset: number,
): Promise<{ readonly data: Uint8Array; readonly pauseMs: number }> {
  const { options, head, files, received } = attempt;
  const { client, address, rate } = options;
  const length = Math.min(files[file]!.bytes - offset, rate.chunkBytes);
  const request = { ...head, file, offset, length, received };
  const chunk = await withRetries(options, async (timeoutMs) => {
    if (attempt.failure !== undefined) return undefined;
    return await client.call(address, SnapshotRead, request, timeoutMs);
  });
  options.received?.(chunk.data.length);
  if (crc32(chunk.data) !== chunk.checksum) throw new Error("A chunk does not match its checksum");
  return chunk;
}

/** Brings the staged database to the snapshot's decree. Mutations are physical, so one that the files contain does no harm. */
async function applyTail(
  options: PullOptions,
  { flushed, decree, sessions, hasForeignRows }: FileSnapshot,
  engine: Engine,
): Promise<InstalledImage> {
  await ensureFormat(engine);
  const found = readApplied(engine);
  if (found < flushed || found > decree) {
    throw new Error(`The files are at decree ${found}, expected ${flushed} to ${decree}`);
  }
  await pullLog(
    options,
    { first: flushed + 1, last: decree },
    (mutations) => engine.write(applyOps(mutations, mutations[0]!.decree - 1)),
  );
  await engine.write(WriteBatch.from([sessionsOp(decree, sessions)]));
  return { decree, timestampUs: readAppliedTimestamp(engine), sessions, hasForeignRows };
}
