// One partition that this server copies for a backup: one attempt, from the freeze to the part. Invariants: what it stores
// is committed; tables and tail meet without a gap; whatever a store does costs the attempt and nothing else. Rules:
// docs/internals/backup-format.md, "The source of a partition".

import { concatBytes } from "../../../../src/base/bytes.ts";
import { messageOf } from "../../../../src/base/errors.ts";
import { type Decree, formatPartition } from "../../../../src/base/ids.ts";
import { background } from "../../../../src/observe/background.ts";
import {
  BACKUP_VERSION,
  type BackupPart,
  type ObjectRef,
  TAIL_PIECES,
} from "../../../../src/schema/backup_records.ts";
import type { BackupPartition } from "../../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { ingestIn } from "../../../../src/schema/ingest_body.ts";
import { decodeMutation } from "../../../../src/schema/mutation.ts";
import { EngineError } from "../../../../storage/engine/engine.ts";
import { mutationFrame } from "../../../../storage/objects/tail_format.ts";
import type { Job } from "../../orders.ts";
import { type FolderName, type FrozenPart, PartFolder } from "./part_folder.ts";
import type { DamagedTable, Job as Upload, StoredTable, UploadThread } from "./uploads.ts";
import type { Replica } from "../../replica.ts";

export type Order = RequestOf<typeof BackupPartition>;
export type Report = ResponseOf<typeof BackupPartition>;

/** What a source needs of its shard. */
export interface SourceHost {
  /** The open replica of a partition. */
  readonly driver: (partition: number) => Replica | undefined;
  readonly uploads: UploadThread;
  /** Resolves after `ms`. */
  readonly pause: (ms: number) => Promise<void>;
  /** Charges bytes of a tail to `backup-bytes-per-second`, and returns the pause before them in ms. */
  readonly pace: (bytes: number) => number;
  /** The most log that a replica of this size keeps for a backup. */
  readonly logBytesMax: (replicaBytes: number) => number;
  /** What is kept of a partition meanwhile. @default a folder on disk */
  readonly openFolder?: (name: FolderName) => OwnFolder;
}

/** See {@link PartFolder}. */
export type OwnFolder = Pick<PartFolder, keyof PartFolder>;

/** Pause between two looks at a replica, ms. */
const LOOK_MS = 20;
/** A checkpoint that takes longer will not come. */
const CHECKPOINT_MS = 60_000;
/** A tail is stored in objects of about this size, because each is in memory as a whole. */
const TAIL_PIECE_BYTES = 64 * 1024 * 1024;
/** An attempt fails if it finds its log deleted more often. Each new freeze uploads only the files that have changed. */
const LOST_LOGS_MAX = 2;
const LOG_ADVICE = "raise backup-log-bytes-max or backup-bytes-per-second";
const READ_BYTES = 256 * 1024;
const READ_MUTATIONS = 1000;

/** Why an attempt fails, in words for people. */
class Problem extends Error {}

/** A copy that meta does not ask about is over, ms. */
const COPY_IDLE_MS = 10 * 60_000;
/** One that waits for its cut, or has its part, is kept for so long, ms. */
const REST_IDLE_MS = 24 * 3_600_000;

/** See the file comment. */
export class PartSource implements Job {
  readonly attempt: number;
  readonly name: FolderName;
  readonly #order: Order;
  readonly #host: SourceHost;
  readonly #folder: OwnFolder;
  readonly #who: string;
  readonly #before: Promise<void>;
  #frozen: FrozenPart | undefined;
  /** Content names by number. */
  readonly #names = new Map<number, string>();
  #state: Report["state"] = "working";
  #detail = "";
  #progress = { bytesAll: 0, bytesDone: 0, bytesNew: 0 };
  /** What is under way; never rejects. */
  #working: Promise<void> | undefined;
  #cancel: () => void = () => {};
  #isOver = false;
  /** Of the replica's log when its tables were linked. */
  #logBytes = 0;
  /** What was logged from then until they were uploaded. */
  #loggedInUpload = 0;
  #lostLogs = 0;

  /** @param before Nothing of an earlier attempt runs any more */
  constructor(host: SourceHost, name: FolderName, order: Order, before = Promise.resolve()) {
    this.#host = host;
    this.#order = order;
    this.name = name;
    this.#before = before;
    this.attempt = order.attempt;
    this.#folder = host.openFolder?.(name) ?? new PartFolder(name);
    this.#who = `backup ${order.backup}`;
    const frozen = this.#folder.load();
    if (frozen?.attempt === order.attempt && frozen.store === order.store) this.#resume(frozen);
  }

  /** Goes on where an earlier process was. */
  #resume(frozen: FrozenPart): void {
    this.#frozen = frozen;
    const { tables, ref } = frozen;
    const stored = this.#folder.storedNames();
    for (const { number, file, bytes } of tables) {
      const name = stored.get(file);
      if (name === undefined) continue;
      this.#names.set(number, name);
      this.#progress.bytesDone += bytes;
    }
    this.#progress.bytesDone += frozen.tailBytes ?? 0;
    this.#progress.bytesAll = sumOf(tables) + (frozen.tailBytes ?? 0);
    if (this.#names.size === tables.length) this.#state = ref === undefined ? "copied" : "finished";
  }

  /** It has copied, or ended: no news is asked for before the cut. */
  get isResting(): boolean {
    return this.#state !== "working";
  }

  get idleMs(): number {
    return this.isResting ? REST_IDLE_MS : COPY_IDLE_MS;
  }

  /** Takes an order of this attempt. */
  take(order: Order): Report {
    if (this.#isOfOtherCut(order)) {
      const detail =
        `The copy was finished for mutation ${this.#frozen?.decree}, not for ${order.decree}`;
      return { ...this.report, state: "failed", detail, object: "", sha256: "", bytes: 0 };
    }
    if (this.#working === undefined && this.#state !== "failed") {
      const isLate = this.#state === "copied" && this.#isLongAgo();
      if (order.step === "finish") this.#finish(order);
      else if (isLate || this.#state === "working") this.#begin(() => this.#copy(order, isLate));
    }
    return this.report;
  }

  /** Its part cannot be led to another decree: that needs another attempt. */
  #isOfOtherCut({ step, decree }: Order): boolean {
    return this.#state === "finished" && step === "finish" && decree !== this.#frozen?.decree;
  }

  get report(): Report {
    const { ref, tablesDecree = 0 } = this.#frozen ?? {};
    const made = this.#state === "finished" && ref !== undefined
      ? ref
      : { object: "", sha256: "", bytes: 0 };
    return {
      state: this.#state,
      detail: this.#detail,
      tablesDecree,
      ...this.#progress,
      ...made,
    };
  }

  /** Keeps the log: also a replica that was opened anew is told. */
  keepLog(): void {
    const isDone = this.#state === "failed" || this.#state === "finished";
    if (isDone) this.#store?.retained.release(this.#who);
    else if (this.#frozen) this.#keepLogAfter(this.#frozen.tablesDecree);
  }

  #keepLogAfter(decree: Decree): void {
    const driver = this.#host.driver(this.#order.partition);
    driver?.store.retained.claim(
      this.#who,
      "consumer",
      decree + 1,
      this.#host.logBytesMax(driver.bytes),
    );
  }

  async stop(isWanted: boolean): Promise<void> {
    this.#isOver = true;
    this.#cancel();
    if (!isWanted) this.#store?.retained.release(this.#who);
    await this.#working;
    if (!isWanted) await this.#folder.remove();
  }

  /** The attempt ends without a part. */
  fail(reason: string): void {
    this.#state = "failed";
    this.#detail = reason;
    this.#cancel();
    this.keepLog();
    this.#working ??= this.#endWork();
  }

  get #store() {
    return this.#host.driver(this.#order.partition)?.store;
  }

  #begin(work: () => Promise<void>): void {
    this.#state = "working";
    this.#working = this.#before.then(work).catch((error) => {
      if (this.#isOver || this.#state === "failed") return;
      if (error instanceof EngineError && error.kind === "corruption") this.#damaged(error.message);
      this.fail(messageOf(error));
    }).finally(() => this.#endWork());
  }

  async #endWork(): Promise<void> {
    if (this.#state === "failed") {
      await background("remove_old_files", () => this.#folder.clear(), []);
    }
    this.#working = undefined;
  }

  /** The member that is copied. @throws {Problem} It is none any more. */
  #member(): Replica {
    if (this.#isOver || this.#state === "failed") throw new Problem("The copy was abandoned");
    const driver = this.#host.driver(this.#order.partition);
    if (driver === undefined || !driver.isMember || driver.engine === undefined) {
      throw new Problem("This server has no replica of the partition");
    }
    return driver;
  }

  /** @param isLate What was linked before is too old. */
  async #copy({ previous }: Order, isLate: boolean): Promise<void> {
    if (isLate && this.#isLogLost() && ++this.#lostLogs > LOST_LOGS_MAX) {
      throw new Problem(`More is written during an upload than the log retains: ${LOG_ADVICE}`);
    }
    if (this.#frozen === undefined || isLate) await this.#freeze();
    const { tables, store } = this.#frozen!;
    const stored = [...this.#folder.storedNames().values()];
    const known = this.#folder.knownNames();
    this.#names.clear();
    this.#progress = { ...this.#progress, bytesDone: 0, bytesAll: sumOf(tables) };
    const byNumber = new Map(tables.map((table) => [table.number, table]));
    const files = tables.map(({ number, bytes, file }) => {
      return { number, bytes, path: this.#folder.tablePath(number), known: known.get(file) ?? "" };
    });
    await this.#run({ kind: "tables", store, previous, stored, tables: files }, (table) => {
      this.#names.set(table.number, table.name);
      this.#progress.bytesDone += table.bytes;
      if (table.isNew) this.#progress.bytesNew += table.bytes;
      this.#folder.stored(byNumber.get(table.number)!, table.name);
    });
    this.#folder.remember(new Map(tables.map((t) => [t.file, this.#names.get(t.number)!])));
    this.#loggedInUpload = this.#loggedBytes;
    this.#state = "copied";
    this.#detail = "";
  }

  async #freeze(): Promise<void> {
    const driver = this.#member();
    const { store, core } = driver;
    const { generation, enginePath } = store;
    this.#keepLogAfter(core.applied);
    this.#logBytes = store.logBytes;
    await this.#checkpoint(core.applied);
    const frozen = await this.#folder.freeze(store, generation, this.#order);
    const now = this.#member().store;
    if (now !== store || now.enginePath !== enginePath) {
      throw new Problem("The replica was replaced while it was copied");
    }
    this.#frozen = frozen;
    this.keepLog();
  }

  /** What is applied now shall be in tables, by the replica's own way there. */
  async #checkpoint(wanted: Decree): Promise<void> {
    for (let waitedMs = 0; this.#member().core.durable < wanted; waitedMs += LOOK_MS) {
      if (waitedMs > CHECKPOINT_MS) {
        throw new Problem("Timed out waiting for a checkpoint of the replica");
      }
      if (waitedMs % 1000 === 0) this.#member().deliver({ kind: "checkpointDue" });
      this.#detail = "waiting for a checkpoint";
      await this.#host.pause(LOOK_MS);
    }
    this.#detail = "";
  }

  /** Whether another freeze is needed, or is cheaper than the tail although as much will be logged during its upload. */
  #isLongAgo(): boolean {
    const saved = this.#loggedBytes - this.#loggedInUpload;
    const isCheaper = saved > Math.max(TAIL_PIECE_BYTES, this.#progress.bytesAll);
    return this.#hasTakenIn() || this.#isLogLost() || isCheaper;
  }

  get #loggedBytes(): number {
    return (this.#store?.logBytes ?? 0) - this.#logBytes;
  }

  #isLogLost(): boolean {
    const driver = this.#host.driver(this.#order.partition);
    const first = this.#frozen!.tablesDecree + 1;
    return driver !== undefined && first <= driver.core.applied && first < driver.store.firstDecree;
  }

  /** Tables from outside are in no log: what was linked before them cannot be led up to the cut (replication.md, §20). */
  #hasTakenIn(last = Infinity): boolean {
    const { decree = 0 } = this.#host.driver(this.#order.partition)?.core.ingested ?? {};
    return decree > (this.#frozen?.tablesDecree ?? Infinity) && decree <= last;
  }

  /** Runs a job in the thread. */
  async #run(job: Upload, onStored: (table: StoredTable) => void = () => {}) {
    if (this.#isOver || this.#state === "failed") throw new Problem("The copy was abandoned");
    const abort = new AbortController();
    this.#cancel = () => abort.abort();
    const progress = (table: StoredTable) => {
      try {
        onStored(table);
      } catch (error) {
        this.fail(String(error));
      }
    };
    try {
      return await this.#host.uploads.program.run(job, { signal: abort.signal, progress });
    } catch (error) {
      const { name, number, message } = error as DamagedTable;
      if (name === "DamagedTable") this.#damagedTable(number, message);
      throw error;
    }
  }

  /** A table that was merged into others meanwhile is none of the replica's any more. */
  #damagedTable(number: number, reason: string): void {
    const driver = this.#host.driver(this.#order.partition);
    const name = this.#folder.tablePath(number).slice(this.#folder.path.length);
    if (driver?.engine?.tableFiles().some((path) => path.endsWith(name)) === true) {
      this.#damaged(reason);
    }
  }

  #damaged(reason: string): void {
    this.#host.driver(this.#order.partition)?.deliver({ kind: "damaged", reason });
  }

  // ---- the end --------------------------------------------------------------------------------------------------------

  #finish(order: Order): void {
    if (this.#state === "finished") return;
    // A start may have come in between.
    const isCopied = this.#state === "copied";
    this.#begin(async () => {
      if (!isCopied) {
        if (this.#frozen === undefined) throw new Problem("This server has no record of the copy");
        await this.#copy(order, false);
        this.#state = "working";
      }
      await this.#complete(order);
    });
  }

  async #complete({ decree, count, backup, partition, attempt }: Order): Promise<void> {
    const { tablesDecree, store, tables, lastSequence, nextFile } = this.#frozen!;
    if (decree < tablesDecree) {
      throw new Problem(
        `The replica's SST files contain mutation ${tablesDecree}, which is after the cut at ` +
          `${decree}`,
      );
    }
    while (Math.min(this.#member().core.committed, this.#member().core.applied) < decree) {
      this.#detail = `waiting for mutation ${decree}`;
      await this.#host.pause(LOOK_MS);
    }
    this.#detail = "";
    if (this.#hasTakenIn(decree)) {
      throw new Problem("A bulk load was ingested after the replica was copied");
    }
    const name = `${backup}/${formatPartition(partition)}.${attempt}`;
    const { tails, timestampUs } = await this.#storeTail(name, decree);
    const part: BackupPart = {
      version: BACKUP_VERSION,
      requires: tails.length > 1 ? [TAIL_PIECES] : [],
      partition: formatPartition(partition),
      count: count || this.#member().guard.count,
      engine: "leveldb",
      lastSequence,
      nextFile,
      tablesDecree,
      decree,
      timestampUs,
      files: tables.map(({ level, number, bytes, smallest, largest }) => {
        return { level, number, bytes, name: this.#names.get(number)!, smallest, largest };
      }),
      ...(tails.length > 0 ? { tail: tails.at(-1)! } : {}),
      ...(tails.length > 1 ? { earlierTails: tails.slice(0, -1) } : {}),
    };
    const ref = await this.#run({ kind: "part", store, object: `parts/${name}`, part });
    this.#frozen = { ...this.#frozen!, ref: ref!, decree, tailBytes: sumOf(tails) };
    await this.#folder.clear();
    await this.#folder.save(this.#frozen);
    this.#state = "finished";
    this.keepLog();
  }

  /** Uploads the log from the tables' decree to `last`. @returns Its pieces, and the timestamp of that mutation. */
  async #storeTail(
    name: string,
    last: Decree,
  ): Promise<{ tails: ObjectRef[]; timestampUs: number }> {
    const { store, tablesDecree } = this.#frozen!;
    const tails: ObjectRef[] = [];
    let piece = { timestampUs: this.#frozen!.timestampUs, bytes: 0, next: tablesDecree + 1 };
    while (piece.next <= last) {
      const { bytes } = piece = await this.#writeTail(piece.next, last);
      const object = piece.next > last ? `tails/${name}` : `tails/${name}.${tails.length}`;
      tails.push(
        (await this.#run({ kind: "tail", store, object, path: this.#folder.tailPath, bytes }))!,
      );
      this.#progress.bytesDone += bytes;
      this.#progress.bytesNew += bytes;
    }
    return { tails, timestampUs: piece.timestampUs };
  }

  /** Writes one piece of the tail. @returns The timestamp of its last mutation, its size, and the decree after it. */
  async #writeTail(
    first: Decree,
    last: Decree,
  ): Promise<{ timestampUs: number; bytes: number; next: Decree }> {
    using file = await this.#folder.openTail();
    let timestampUs = 0;
    let bytes = 0;
    let next = first;
    while (next <= last && bytes < TAIL_PIECE_BYTES) {
      const to = Math.min(last, next + READ_MUTATIONS - 1);
      const found = await this.#member().store.readMutations(next, to, READ_BYTES);
      if (found === undefined || found.length === 0) {
        throw new Problem(
          `The log does not reach back to mutation ${next} any more: ${LOG_ADVICE}`,
        );
      }
      const frames = concatBytes(found.map((encoded) => {
        const mutation = decodeMutation(encoded)!;
        // Its rows are in no log (replication.md, "§20 Bulk load").
        if (ingestIn(mutation.body) !== undefined) {
          throw new Problem("A bulk load was ingested after the replica's files were copied");
        }
        timestampUs = mutation.timestampUs;
        // From every writer, under every ballot: the same bytes.
        return mutationFrame({ ...mutation, ballot: 0, lastCommitted: 0 });
      }));
      const waitMs = this.#host.pace(frames.length);
      if (waitMs > 0) await this.#host.pause(waitMs);
      for (let at = 0; at < frames.length;) at += await file.write(frames.subarray(at));
      bytes += frames.length;
      this.#progress.bytesAll += frames.length;
      next += found.length;
    }
    return { timestampUs, bytes, next };
  }
}

function sumOf(tables: readonly { readonly bytes: number }[]): number {
  return tables.reduce((sum, { bytes }) => sum + bytes, 0);
}
