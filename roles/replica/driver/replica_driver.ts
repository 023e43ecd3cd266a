// Runs one replica: hands events to its core one at a time and performs the effects in order. It decides nothing about
// replication. Invariants: events raised while effects are performed wait until the step is over (no recursion); a
// record is reported durable only for the generation that a restart would read; the engine is never read while it is
// being replaced or closed. Rules: docs/internals/log-format.md, and docs/internals/replication.md, "Durable decree" (§15).

import { stackOf } from "../../../src/runtime/stack_trace.ts";
import { clear } from "../../../src/base/arrays.ts";
import { isNoSpace } from "../../../src/base/files.ts";
import { formatPartition, type NodeId, type PartitionId } from "../../../src/base/ids.ts";
import type {
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
  WriteRequest,
} from "../../../src/replication/io.ts";
import type { TableEnvs } from "../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { SkippedRows } from "../../../src/space/empty_spans.ts";
import { applyOps } from "../../../storage/rows/apply.ts";
import type { ReorganizedKeys } from "../../../storage/rows/reorganized_keys.ts";
import type { AbsentKeys } from "../../../storage/rows/absent_keys.ts";
import type { ExpiringRows } from "../../../storage/rows/expiring_rows.ts";
import type { Locks } from "../../../storage/rows/locks.ts";
import type { Versions } from "../../../storage/rows/versions.ts";
import {
  EngineError,
  isEngineFull,
  isOutOfFiles,
  isShortOfRoom,
  type ReplicaEngine,
} from "../../../storage/engine/engine.ts";
import type { InstalledImage } from "../../../storage/rows/image.ts";
import type { StorageTranslator } from "../../../storage/rows/translate.ts";
import type { CopyProgress } from "./copy_progress.ts";
import { PartitionGuard } from "./partition_guard.ts";
import type { ReplicaStore, StagedGeneration } from "../../../storage/replicas/replica_store.ts";
import { ScanContexts } from "./scans.ts";
import {
  answer,
  answerAll,
  HEAVY_BYTES,
  isHeavy,
  nameOf,
  refuse,
  type WriteCall,
  type WriteTraces,
} from "./write_calls.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { longTurns } from "../../../src/observe/long_turns.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import type { LogRecord } from "../../../storage/wal/log.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";
import type { CutToken, Replica, WriteSession, Written } from "../replica.ts";
import { isIoError } from "../../../storage/replicas/repair_logs.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import type { WriteBatch } from "../../../src/schema/write_batch.ts";
import type { KeyFormats } from "../../../src/schema/redis_formats.ts";
import { RESTORE_LOAD } from "../../../src/schema/messages/part_rpc.ts";
import { Learning, type LearningHost } from "./learning.ts";

/** Effects that leave the replica: towards the network, the shared log and meta. */
export interface ReplicaDriverHost extends LearningHost {
  /** Bulk-load files were ingested; writes waited for so long. */
  tookIn(driver: ReplicaDriver, ms: number, loadedRows: number): void;
  /** Whether a lease covers the replica now. */
  holdsLease(driver: ReplicaDriver): boolean;
  /** Turns the replica's queued writes into mutations, together with the others of this turn of the event loop. */
  flush(driver: ReplicaDriver): void;
  /** 32 random bits. */
  chance(): number;
  /** Appends to the shared log; `onDurable(token)` is called when it is durable. */
  append(driver: ReplicaDriver, token: number, record: LogRecord): void;
  send(to: NodeId, message: PeerMessage): void;
  /** Resolves when this turn of the event loop is over. */
  turnEnd(): Promise<void>;
  updateConfig(
    driver: ReplicaDriver,
    effect: Extract<ReplicaEffect, { kind: "updateConfig" }>,
  ): void;
  requestConfigSync(): void;
  /** Others have heard of a later start of this server. */
  outlived(incarnation: number): void;
  /** The replica has made its child. */
  childCut(driver: ReplicaDriver): void;
  /** The replica has heard its own count under another ballot. */
  counted(driver: ReplicaDriver, count: number): void;
  /** Gives up what reads the engine from outside the driver: images for learners. */
  release(driver: ReplicaDriver): Promise<void>;
  /** The core is finished: the replica leaves the serving map now, and its store is closed. */
  onFinished(driver: ReplicaDriver, reason: string, fate: Fate): void;
  /** The replica had no room for something, on its disk or for an open file. */
  noSpace(driver: ReplicaDriver, error: unknown): void;
  /** Whether it is known to have no room. */
  isFull(driver: ReplicaDriver): boolean;
  /** Whether reopening it has repeatedly failed to end its I/O errors. */
  keepsFailing(driver: ReplicaDriver): boolean;
  /** Hears of every write that was answered. @default not told */
  readonly traces?: WriteTraces | undefined;
}

/**
 * What becomes of a replica that has ended: it is moved aside, as damaged or as one that holds more than its partition;
 * it stays as it is; it starts again at once; or it has had an I/O error, and starts again when its logs have been repaired.
 */
export type Fate = "damaged" | "ahead" | "stays" | "reopen" | "ioError";

type DriverEvent = ReplicaEvent<WriteOp>;

/** There is room again, but the database refuses until it is opened anew; what it lacks is in the logs. */
const HAD_NO_ROOM = "The database ran out of disk space";

/** Memory that recovery needs for each mutation even if it keeps only the header. */
const REPLAYED_MUTATION_BYTES = 512;

const NO_SESSION: WriteSession = { session: 0, sequence: 0, answeredBelow: 0 };

/** See the file comment. */
export class ReplicaDriver implements Replica {
  readonly partition: PartitionId;
  readonly core: ReplicaMachine;
  readonly store: ReplicaStore;
  /** Set while the replica waits for a `flush` at the end of the current batch of input. */
  touched = false;
  /** Set when the replica heard something since the last tick. */
  busy = true;
  /** What the core said after the last tick, unless it heard something since. */
  settled = false;
  /** Open scans of the current engine. */
  scans: ScanContexts;
  /** Approximate bytes of the engine, as last measured. */
  bytes = 0;
  /** Log that a restart would replay: bytes since the last checkpoint, and the cost of tracking each mutation. */
  replayBytes = 0;
  /** What the table demands of every request. */
  readonly guard: PartitionGuard;
  /** Of a table that lives in several clusters: what the translator did in this reign. */
  readonly versions: Versions | undefined;
  readonly expiringRows: ExpiringRows | undefined;
  readonly absentKeys: AbsentKeys | undefined;
  readonly reorganizedKeys: ReorganizedKeys | undefined;
  /** Of transactions over several hash keys. */
  readonly locks: Locks | undefined;
  readonly skipped: SkippedRows[] = [];
  readonly progress: CopyProgress;
  readonly #learning: Learning;
  readonly #listeners = new Set<() => void>();
  readonly #batchListeners = new Set<(ops: WriteBatch, decree: number) => void>();
  readonly #host: ReplicaDriverHost;
  readonly #translator: Pick<StorageTranslator, "describe"> | undefined;
  readonly #queue: ReplicaEvent[] = [];
  readonly #effects: ReplicaEffect[] = [];
  #stepping = false;
  /** Monotonic ms of the step whose effects are performed. */
  #stepAt = 0;
  /** A queued write that may hold the thread when it is evaluated. */
  #heavy: WriteRequest<WriteOp> | undefined;
  /** Applies in flight; two only while an apply of a replaced engine is still returning. */
  #applying = 0;
  #readable = true;
  /** It had finished its takeover when it was closed, so no write above its committed decree was acknowledged. */
  closedAsPrimary = false;
  #closed = false;
  /** For want of space the database did not take a checkpoint: from then on it takes nothing until it is opened anew. */
  #flushRefused = false;
  /** Callers who need a moment in which the engine stands exactly at the core's `applied`. */
  #quiescent: (() => void)[] = [];
  /** Events wait while a new generation is committed; see #install. */
  #paused = false;
  /** Proposals that have no outcome yet. */
  readonly #proposals = new Set<Pick<WriteCall, "fail">>();
  readonly #running = new Set<Promise<void>>();

  constructor(options: {
    readonly core: ReplicaMachine;
    readonly store: ReplicaStore;
    readonly host: ReplicaDriverHost;
    readonly translator?:
      & Pick<StorageTranslator, "describe" | "versions">
      & Partial<
        Pick<StorageTranslator, "locks" | "expiringRows" | "absentKeys" | "reorganizedKeys">
      >;
    readonly partitionCount?: number;
  }) {
    this.core = options.core;
    this.partition = options.core.partition;
    this.store = options.store;
    this.#host = options.host;
    this.#learning = new Learning(options.host, {
      core: this.core,
      store: this.store,
      isClosed: () => this.#closed,
      deliver: (event) => this.deliver(event),
      install: (signature, staged, image) => this.#install(signature, staged, image),
      closesForIo: (error) => this.#closesForIo(error),
      waitsForRoom: (error) => this.#waitsForRoom(error),
    });
    this.progress = this.#learning.progress;
    this.scans = new ScanContexts(this.#host.chance());
    this.guard = new PartitionGuard(this.partition, options.partitionCount ?? 0);
    this.guard.hasForeignRows = options.store.hasForeignRows;
    this.#translator = options.translator;
    this.versions = options.translator?.versions;
    this.locks = options.translator?.locks;
    this.expiringRows = options.translator?.expiringRows;
    this.absentKeys = options.translator?.absentKeys;
    this.reorganizedKeys = options.translator?.reorganizedKeys;
  }

  /** Takes over what meta says about the table. */
  describe(table: TableInfo, envs: TableEnvs): void {
    this.store.describe(table);
    const now = this.#host.clock.now().mono;
    const isSplitting = table.splitTo !== 0;
    this.guard.configure(table.partitionCount, envs, now, table.name, isSplitting);
    this.guard.noteRevision(table);
    this.store.retained.claimForTable(envs);
    // Only the primary translates, so all replicas agree whatever they know.
    this.#translator?.describe(envs);
  }

  /** The engine to read from; `undefined` while it is replaced or closed. */
  get engine(): ReplicaEngine | undefined {
    return this.#readable ? this.store.engine : undefined;
  }

  get formats(): KeyFormats {
    return this.guard.envs.allowedFormats;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Timestamp of the last applied mutation, microseconds; 0 = not known. */
  get appliedUs(): number {
    return this.core.timestampOf?.(this.core.applied) ?? 0;
  }

  /** The quick test that precedes {@link hidesRow}. If it is false, no read has to wait. */
  mayHideRows(wallMs: number): boolean {
    return this.locks?.isIdle === false || wallMs >= (this.expiringRows?.earliestMs ?? Infinity);
  }

  /**
   * Whether a linearizable read of a row has to wait, either for a transaction or for an unapplied write that saw a row of its
   * hash key before that row expired. Call it only on a replica that may serve such a read.
   */
  hidesRow(key: Uint8Array, wallMs: number): boolean {
    if (!this.mayHideRows(wallMs)) return false;
    const { appliedUs } = this;
    return this.locks?.hides(key, appliedUs) === true ||
      this.expiringRows?.blocks(key, wallMs, appliedUs) === true;
  }

  get isPrimary(): boolean {
    return this.core.readable && this.#host.holdsLease(this);
  }

  propose(op: WriteOp, bytes: number, session: WriteSession = NO_SESSION): Promise<Written> {
    return new Promise((resolve, reject) => {
      const token: Pick<WriteCall, "reply" | "fail"> = {
        reply: (written) => {
          this.#proposals.delete(token);
          resolve(written);
        },
        fail: (code, detail) => {
          this.#proposals.delete(token);
          reject(new StoreError(code, detail));
        },
      };
      // After a suspend the core is still the primary until the next tick, and its time is behind.
      if (this.#closed || !this.#host.holdsLease(this)) return token.fail(Err.INVALID_STATE);
      if (!this.guard.ownsWrite(op)) return token.fail(Err.PARENT_PARTITION_MISUSED);
      this.#proposals.add(token);
      this.deliver({ kind: "write", request: { token, op, ...session, bytes } });
      this.#host.flush(this);
    });
  }

  onApplied(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  onBatch(listener: (ops: WriteBatch, decree: number) => void): () => void {
    this.#batchListeners.add(listener);
    return () => void this.#batchListeners.delete(listener);
  }

  /** Takes one event. Events raised by its effects follow after it. */
  deliver(event: DriverEvent): void {
    if (this.#closed) return;
    this.settled = false;
    if (event.kind === "write" && isHeavy(event.request)) this.#heavy = event.request;
    this.#queue.push(event);
    if (!this.#stepping && !this.#paused) this.#drain();
  }

  #drain(): void {
    this.#stepping = true;
    let i = 0;
    try {
      for (; i < this.#queue.length; i++) {
        if (this.#queue[i]!.kind === "flush" && this.core.isFlushed === true) {
          this.#heavy = undefined;
          continue;
        }
        clear(this.#effects);
        const now = this.#host.clock.now();
        this.#stepAt = now.mono;
        this.core.step(this.#queue[i]!, now, this.#effects);
        for (const effect of this.#effects) this.#perform(effect);
        if (this.#heavy !== undefined && this.#queue[i]!.kind === "flush") this.#evaluated();
        if (this.#closed) refuse(this.#queue, i + 1);
      }
    } catch (error) {
      refuse(this.#queue, i + 1);
      this.#onBroken(error);
    } finally {
      clear(this.#queue);
      this.#stepping = false;
    }
    for (const listener of this.#listeners) listener();
  }

  /** A heavy write became a mutation in this step. */
  #evaluated(): void {
    const { rpc, about } = nameOf(this.#heavy!, this.partition);
    this.#heavy = undefined;
    longTurns.took(rpc, this.#stepAt, this.#host.clock.now().mono, about);
  }

  /** Looks how large the engine is; checkpoints do so by themselves. */
  measure(): void {
    // What cannot be measured cannot be written or read either, and that is told where it matters.
    this.#run(this.store.measure().then((bytes) => void (this.bytes = bytes), () => {}));
  }

  /** Every record appended with a token up to this one is durable. @param diskMs The disk took so long, at most */
  onDurable(token: number, diskMs = 0): void {
    this.deliver({ kind: "appended", token, diskUs: Math.round(diskMs * 1000) });
  }

  /**
   * Runs `take` when no apply is in flight and the engine holds all of them, so that a snapshot, `core.applied`
   * and `core.sessionsImage` belong together.
   */
  whenQuiescent(take: () => void): void {
    if (this.#applying > 0) this.#quiescent.push(take);
    else this.store.engine.exclusive(take);
  }

  /** Hands what was appended to the operating system, so that memory does not hold it. */
  writeLog(): void {
    if (this.#closed) return;
    try {
      this.store.writeLog();
    } catch (error) {
      this.#onLogError(error);
    }
  }

  /** Makes the private log durable if it has so much more, so that the shared one need not be kept for it. */
  async syncLog(bytesMin = 0): Promise<void> {
    if (this.#closed) return;
    try {
      await this.store.syncLog(bytesMin);
    } catch (error) {
      this.#onLogError(error);
    }
  }

  #onLogError(error: unknown): void {
    if (this.#waitsForRoom(error) || this.#closesForIo(error)) return;
    this.deliver({ kind: "appendFailed", reason: String(error) });
  }

  /** An I/O error closes the replica without condemning it (§13). @returns Whether it did. */
  #closesForIo(error: unknown): boolean {
    if (!isIoError(error)) return false;
    // The last replica is more useful read-only than reopened again and again.
    const isLast = this.core.status === "primary" && this.core.config?.secondaries.length === 0;
    if (isLast && error instanceof EngineError && this.#host.keepsFailing(this)) return false;
    this.finish(String(error), "ioError");
    return true;
  }

  /** For want of space, or of files, nothing is lost: it is tried again. @returns Whether that is why something failed. */
  #waitsForRoom(error: unknown): boolean {
    if (isOutOfFiles(error)) return true;
    if (!isNoSpace(error) && !isEngineFull(error)) return false;
    this.#host.noSpace(this, error);
    return true;
  }

  /** Ends the replica from outside of its core: callers that wait for a write are answered first. */
  finish(reason: string, fate: Fate): void {
    if (this.#closed) return;
    this.closedAsPrimary = this.core.readable;
    answerAll(this.core, this.#host.clock.now());
    this.#end(reason, fate);
  }

  /** Nothing is served from now on, and the host closes the replica. */
  #end(reason: string, fate: Fate): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#readable = false;
    this.#host.onFinished(this, reason, fate);
  }

  /**
   * Makes what is applied survive power loss, so that the next start applies nothing again; resolves when that is
   * done, or cannot be. A copy in flight is forgotten.
   */
  async saveAll(): Promise<void> {
    this.#learning.cancel();
    // For want of room nothing more can be saved, and the room may never come.
    this.store.engine.stopWaiting();
    // Twice: the first may have met a checkpoint or an apply that was on its way.
    for (let i = 0; i < 2 && !this.#closed && this.core.durable < this.core.applied; i++) {
      this.deliver({ kind: "checkpointDue" });
      while (this.#running.size > 0) await Promise.allSettled(this.#running);
    }
  }

  /**
   * Forgets the copy in flight and refuses everything from now on; resolves when nothing runs any more.
   *
   * @param inTurn Closes the files when it is their turn. @default at once
   */
  async stop(inTurn = (close: () => Promise<void>): Promise<void> => close()): Promise<void> {
    this.#closed = true;
    this.#readable = false;
    for (const proposal of this.#proposals) proposal.fail(Err.OUTCOME_UNKNOWN);
    this.#learning.cancel();
    this.store.engine.stopWaiting();
    while (this.#running.size > 0) await Promise.allSettled(this.#running);
    this.#takeQuiescent();
    await this.#releaseEngine();
    await inTurn(() => this.store.close());
  }

  #perform(effect: ReplicaEffect): void {
    switch (effect.kind) {
      case "append":
        return this.#host.append(this, effect.token, this.store.append(effect.record));
      case "send":
        if (effect.message.kind === "learnReply") this.store.retained.claimForLearners(this);
        return this.#host.send(effect.to, effect.message);
      case "apply":
        return this.#apply(effect);
      case "takeIn":
        return this.#takeIn(effect);
      case "reply":
        answer(effect);
        return this.#host.traces?.wrote(this, effect, this.#stepAt);
      case "held":
      case "released":
        return (effect.token as CutToken)(effect);
      case "checkpoint":
        return this.#run(this.#checkpoint(effect));
      case "fetchImage":
        return this.#run(this.#learning.fetchImage(effect));
      case "fetchLog":
        return this.#run(this.#learning.fetchLog(effect));
      case "cancelFetch":
        return this.#learning.cancel();
      case "cutChild":
        return this.#run(this.#cutChild(effect));
      case "dropChild":
        return this.#run(this.store.dropChild());
      case "count":
        if (effect.count !== 0) this.#own(effect);
        return this.#host.counted(this, effect.count);
      case "updateConfig":
        return this.#host.updateConfig(this, effect);
      case "requestConfigSync":
        return this.#host.requestConfigSync();
      case "outlived":
        return this.#host.outlived(effect.incarnation);
      case "close":
        return this.#end(effect.reason, effect.ahead ? "ahead" : "damaged");
      case "note":
        if (effect.event === "learned") {
          this.progress.end();
          // A replica that was built from the log has no size yet, and placement would treat the partition as empty.
          if (this.bytes === 0) this.measure();
        }
        this.#host.noted(effect.event);
        return logNote(this.#host.logger, this.partition, effect);
    }
  }

  #own({ count, isSplit }: Extract<ReplicaEffect, { kind: "count" }>): void {
    this.guard.own(count, isSplit, this.#host.clock.now().mono);
    this.store.setCount(count, isSplit ? this.core.splitDecree : undefined);
  }

  /** Whether it is one of its group, as far as it knows. */
  get isMember(): boolean {
    const { status } = this.core.report();
    return status === "primary" || status === "secondary";
  }

  /** Its engine holds no row of the other half any more. */
  async foreignRowsGone(): Promise<void> {
    this.guard.hasForeignRows = false;
    await this.store.foreignRowsGone();
  }

  async #cutChild(effect: Extract<ReplicaEffect, { kind: "cutChild" }>): Promise<void> {
    const { cut, decree } = effect;
    // What is applied now and not in the engine yet leaves with its next flush.
    const isExact = () => this.core.applied === decree && this.#applying === 0;
    let problem = "";
    try {
      await this.store.cutChild({ ...effect, isExact });
      if (decree !== 0) this.#host.childCut(this);
    } catch (error) {
      problem = error instanceof Error ? error.message : String(error);
    }
    this.deliver({ kind: "childCut", cut, problem });
  }

  #run(work: Promise<void>): void {
    this.#running.add(work);
    work.finally(() => this.#running.delete(work)).catch((error) => this.#onBroken(error));
  }

  #apply({ mutations, more }: Extract<ReplicaEffect, { kind: "apply" }>): void {
    // The core has taken the previous `applied` and the engine does not move yet: the quiescent moment.
    this.#takeQuiescent();
    const applied = { kind: "applied", decree: mutations[mutations.length - 1]!.decree } as const;
    for (const { body } of mutations) {
      this.replayBytes += body.length + REPLAYED_MUTATION_BYTES;
      this.scans.writtenBytes += body.length;
    }
    let waiting: Promise<void> | undefined;
    const isLarge = mutations.some(({ body }) => body.length > HEAVY_BYTES);
    const since = isLarge ? this.#host.clock.now().mono : 0;
    try {
      const ops = applyOps(mutations, mutations[0]!.decree - 1);
      for (const listener of this.#batchListeners) listener(ops, applied.decree);
      waiting = this.store.engine.apply(ops);
    } catch (error) {
      if (!isIoError(error)) return this.deliver({ kind: "applyFailed", reason: String(error) });
      // The replica closes after this step, whose remaining effects include responses.
      waiting = Promise.reject(error);
    }
    if (isLarge) {
      const about = () => `a large write of ${formatPartition(this.partition)}`;
      longTurns.took("apply", since, this.#host.clock.now().mono, about);
    }
    // A learner may have thousands to apply: a turn of the event loop for each batch.
    waiting ??= more === true ? this.#host.turnEnd() : undefined;
    if (waiting === undefined) return this.deliver(applied);
    this.#applying++;
    this.#run(waiting.then(
      () => this.#onApplied(applied),
      (error) => this.#onApplyFailed(error),
    ));
  }

  /** Replaces the engine by one that also has tables from outside. Until then reads are answered by the old one. */
  #takeIn(effect: Extract<ReplicaEffect, { kind: "takeIn" }>): void {
    this.#takeQuiescent();
    this.#applying++;
    const since = this.#host.clock.now().mono;
    this.#run(
      this.store.takeIn(effect, () => this.#releaseEngine()).then(
        (loadedRows) => {
          this.measure();
          const ms = Math.round(this.#host.clock.now().mono - since);
          const details = { partition: formatPartition(this.partition), load: effect.load, ms };
          const isRestore = effect.load === RESTORE_LOAD;
          const text = isRestore
            ? "Restored SST files installed"
            : "Bulk-loaded SST files ingested";
          this.#host.logger.info(text, details);
          if (isRestore) this.versions?.forgetState();
          else this.#host.tookIn(this, ms, loadedRows);
          this.#onApplied({ kind: "applied", decree: effect.decree });
        },
        (error) => {
          // The next start finds the part, and takes it in again.
          if (isShortOfRoom(error)) this.finish(HAD_NO_ROOM, "reopen");
          else this.#onApplyFailed(error);
        },
      ),
    );
  }

  /** Tells the core if the database has failed behind the answers, for as long as it goes on. @returns Whether it ended. */
  noticeFailure(): boolean {
    if (this.engine === undefined || this.#applying > 0) return false;
    const { failure } = this.engine;
    const mustReopen = isEngineFull(failure) || (this.#flushRefused && !this.#host.isFull(this));
    if (mustReopen) this.finish(HAD_NO_ROOM, "reopen");
    else if (failure !== undefined && !this.#closesForIo(failure)) {
      this.deliver({ kind: "applyFailed", reason: String(failure) });
    }
    return this.#closed;
  }

  #onApplyFailed(error: unknown): void {
    if (isEngineFull(error)) return this.finish(HAD_NO_ROOM, "reopen");
    if (this.#closesForIo(error)) return;
    this.#onApplied({ kind: "applyFailed", reason: String(error) });
  }

  #onApplied(event: DriverEvent): void {
    this.#applying--;
    this.deliver(event);
    if (this.#applying === 0) this.#takeQuiescent();
  }

  #takeQuiescent(): void {
    if (this.#quiescent.length === 0) return;
    const waiting = this.#quiescent;
    this.#quiescent = [];
    for (const take of waiting) this.store.engine.exclusive(take);
  }

  /** A checkpoint frees more than it writes, so a full disk takes one if the memtables fit. */
  #hasSpaceForCheckpoint(): boolean {
    return !this.#host.isFull(this) || this.store.reserveSpace?.(this.replayBytes) === true;
  }

  async #checkpoint(effect: Extract<ReplicaEffect, { kind: "checkpoint" }>): Promise<void> {
    const { attempt } = effect;
    // 0: nothing has become durable.
    let event: DriverEvent = { kind: "checkpointed", attempt, decree: 0 };
    // A database whose flush fails refuses everything from then on.
    if (this.#flushRefused || !this.#hasSpaceForCheckpoint()) return this.deliver(event);
    const savedBytes = this.replayBytes;
    this.store.retained.claimForLearners(this);
    this.store.retained.claimForAbsent(this, this.#host.clock.now().mono);
    try {
      const at = { ...effect, timestampUs: this.core.timestampOf?.(effect.decree) };
      const written = await this.store.checkpoint(at, () => this.core.holds ?? []);
      if (written) this.replayBytes = Math.max(0, this.replayBytes - savedBytes);
      // 0: the engine was replaced meanwhile, and the new one has its own durable decree.
      event = { kind: "checkpointed", attempt, decree: written ? effect.decree : 0 };
      this.bytes = await this.store.measure();
    } catch (error) {
      if (this.#closesForIo(error)) return;
      this.#flushRefused = isEngineFull(error);
      if (!this.#waitsForRoom(error)) event = { kind: "checkpointFailed", reason: String(error) };
    }
    this.deliver(event);
  }

  /**
   * Replaces engine and private log by the new generation. The core stands still until it is done: nothing can
   * cancel the copy, and nothing is appended to a log that a restart would not read (I6). A manifest takes
   * about a millisecond, and a learner in this phase has nothing urgent to do.
   */
  async #install(
    signature: number,
    staged: StagedGeneration,
    image: InstalledImage,
  ): Promise<void> {
    this.#paused = true;
    try {
      await staged.commit(this.core.ballot, image.decree, this.core.holds, image.hasForeignRows);
      this.guard.hasForeignRows ||= image.hasForeignRows === true;
      staged.activate(this.#releaseEngine());
      this.#flushRefused = false;
      this.replayBytes = 0;
      this.measure();
      this.#queue.unshift({ kind: "imageInstalled", signature, ...image });
    } finally {
      this.#paused = false;
      if (!this.#closed) this.#drain();
    }
  }

  /** Who comes from now on scans the next one. */
  async #releaseEngine(): Promise<void> {
    const { scans } = this;
    this.scans = new ScanContexts(this.#host.chance());
    await Promise.all([scans.close(), this.#host.release(this)]);
  }

  /** A bug in the core or here: this replica stops, the others go on. */
  #onBroken(error: unknown): void {
    if (this.#closed) return;
    const stack = stackOf(error);
    const partition = formatPartition(this.partition);
    this.#host.logger.error("Replica stopped by an internal error", { partition, error: stack });
    // The data is as good as before, and every replica may meet the same bug: it is kept.
    this.finish("Internal error", "stays");
  }
}

/** Writes what happened inside a replica to the log. */
function logNote(
  logger: Logger,
  partition: PartitionId,
  note: Extract<ReplicaEffect, { kind: "note" }>,
): void {
  const details = { partition: formatPartition(partition), ...note.details };
  if (note.event === "condemned") logger.error("Replica condemned", details);
  else if (note.event === "readOnly") logger.error("Replica rejects writes", details);
  else if (note.event === "unreadable") logger.warn("Write failed", details);
  else if (note.event === "groupLease") {
    if (note.details["held"] === true) {
      logger.info("Partition resumes without a meta leader", details);
    } else logger.warn("Partition stops: a member is silent and no meta server leads", details);
  } else if (note.event === "gap" || note.event === "duplicate") {
    logger.debug(`Replica ${note.event}`, details);
  } else logger.info(`Replica ${note.event}`, details);
}
