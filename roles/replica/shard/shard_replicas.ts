// The replicas of one shard through their lives: being opened, open, being closed, stored but closed.
// Invariants: a partition is in exactly one of these states; nothing is opened while its predecessor still
// closes; what is stored is reported to meta in every state, for it may be the last copy.

import type { Scheduler } from "../../../src/runtime/scheduler.ts";
import type { AsideReason } from "../../../storage/replicas/replica_dir.ts";
import { isNoSpace } from "../../../src/base/files.ts";
import { type Decree, formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import { listNames } from "../../../src/base/name_list.ts";
import type { ReplicaEvent } from "../../../src/replication/io.ts";
import type { ReplicaReport, TableInfo } from "../../../src/schema/types.ts";
import { EngineError, isShortOfRoom } from "../../../storage/engine/engine.ts";
import { isDeviceError } from "../../../storage/leveldb/level_errors.ts";
import type { RecoveredReplica } from "../../../storage/replicas/recover_shard.ts";
import { isUnusable, type StoredReplicas } from "../../../storage/replicas/stored_replicas.ts";
import type { Fate, ReplicaDriver } from "../driver/replica_driver.ts";
import type { OpenedReplica, ReplicaStores } from "../../../storage/replicas/replica_store.ts";
import { GivenUpReplicas } from "./given_up.ts";
import { IoFailures } from "./io_failures.ts";
import {
  type FailedLog,
  isIoError,
  type LogRepair,
} from "../../../storage/replicas/repair_logs.ts";
import { NEW, ReplicaTurns, STORED } from "./replica_turns.ts";
import { newestTables } from "../link/control_link.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { UnopenedChildError } from "../../../storage/replicas/child_dir.ts";
import { reportOfManifest, tableOfManifest } from "../../../storage/replicas/stored_info.ts";
import type { ReplicaCopier } from "../../../storage/replicas/replica_copy.ts";

/** What the replicas of a shard need of it. */
export interface ShardReplicasOptions {
  /** Sends the reports of the replicas to the meta server. */
  readonly onChange: () => void;
  /** Resolves after `ms`. */
  readonly pause: (ms: number) => Promise<void>;
  /** Monotonic ms. */
  readonly now: () => number;
  readonly stores: ReplicaStores;
  readonly logger: Logger;
  /** Builds the driver of an opened replica. */
  readonly build: (opened: OpenedReplica) => ReplicaDriver;
  /** Called when it is in its place, before it hears anything else. */
  readonly opened: (driver: ReplicaDriver) => void;
  /** Something in a data directory failed: is it still good? */
  readonly onTrouble?: (tag: string) => void;
  readonly scheduler: Scheduler;
}

function lifeOf({ store }: ReplicaDriver) {
  const { table, generation } = store;
  return { table, generation, sequence: store.covered(generation) };
}

function nameOf(partition: PartitionId): { readonly partition: string } {
  return { partition: formatPartition(partition) };
}

type ClosedReport = Omit<ReplicaReport, "disk" | "foreignRows">;

/** A replica that is stored and not open. */
interface Closed {
  report: ClosedReport;
  readonly table: TableInfo;
  readonly generation: number;
  /** It is known that no write above its committed decree was acknowledged. */
  readonly isSettled?: boolean;
}

/** A replica that is being opened. */
interface Opening {
  readonly events: ReplicaEvent<never>[];
  readonly done: Promise<void>;
  /** It is a child, and its group may be there already. */
  readonly isBirth?: boolean;
}

/** Pause before a replica is opened or closed again for which the disk had no room, ms. */
const ROOM_MS = 1000;

/** The same where its files cannot be read: an operator has to mend that. */
const MENDED_MS = 10_000;

/** Meta hears of new replicas once in so long, ms: with each of a thousand a report of all of them took 15 ms of a turn. */
const NEWS_MS = 2000;

/** Events kept for a replica that is being opened; all of them are repeated by their senders anyway. */
const OPENING_EVENTS_MAX = 16;

/** See the file comment. */
export class ShardReplicas {
  /** Replicas that are closed for a moment to switch to another data directory, with their last reports. */
  readonly #switching = new Map<PartitionId, { report: ClosedReport; run(): Promise<void> }>();
  readonly #options: ShardReplicasOptions;
  readonly #open = new Map<PartitionId, ReplicaDriver>();
  /** What replicas that are being opened shall hear first, and when each is open, or is not. */
  readonly #opening = new Map<PartitionId, Opening>();
  readonly #closing = new Map<PartitionId, Promise<void>>();
  readonly #turns: ReplicaTurns;
  /** Of new replicas. */
  readonly #newTurns: ReplicaTurns;
  /** Of files that are closed: a table that is dropped may have a thousand replicas here. */
  readonly #closeTurns: ReplicaTurns;
  /** Also those whose disk has no room for the end of their log, while they are closing. */
  readonly #closed = new Map<PartitionId, Closed>();
  /** Those that were given up. */
  readonly givenUp: GivenUpReplicas;
  /** Closed after an I/O error. They are also stuck, and do not open until their logs have been repaired. */
  readonly #failed = new Map<PartitionId, FailedLog>();
  readonly ioFailures = new IoFailures();
  /** Closed ones that will be opened again after a pause. */
  readonly #retrying = new Set<PartitionId>();
  /** Damaged and not moved aside, or with a log that has no room for its end: a restart needs the shared log for them. */
  readonly #stuck = new Set<PartitionId>();
  /** What was committed in those that left their place in this life with a history: stored, set aside, or lost. */
  readonly #begun = new Map<PartitionId, Decree>();
  /** Replicas were made that meta has not heard of, and when it may hear of new ones, monotonic ms. */
  #hasNews = false;
  #newsAt = -Infinity;
  #stopping = false;
  /** Why something could not be closed as a whole at the end. */
  #unsaved: unknown;

  constructor(options: ShardReplicasOptions) {
    this.#options = options;
    this.givenUp = new GivenUpReplicas(options);
    this.#turns = new ReplicaTurns(options.pause, options.scheduler, STORED);
    this.#newTurns = new ReplicaTurns(options.pause, options.scheduler, NEW);
    this.#closeTurns = new ReplicaTurns(options.pause, options.scheduler, STORED);
  }

  get stores(): ReplicaStores {
    return this.#options.stores;
  }

  /** Open replicas by partition. */
  get drivers(): ReadonlyMap<PartitionId, ReplicaDriver> {
    return this.#open;
  }

  /** Puts an opened replica in its place. */
  add(opened: OpenedReplica): ReplicaDriver {
    const driver = this.#options.build(opened);
    this.#open.set(driver.partition, driver);
    this.#closed.delete(driver.partition);
    this.#options.opened(driver);
    return driver;
  }

  /**
   * Puts a replica in its place that was found at the start and could not be opened yet.
   *
   * @param isSaved Its own log has everything: it does not need the shared one.
   */
  addClosed(closed: Closed, isSaved: boolean): void {
    const { partition, ballot, committed } = closed.report;
    this.#closed.set(partition, closed);
    if (!isSaved) this.#stuck.add(partition);
    if (ballot > 0) this.#begun.set(partition, committed);
    this.#reopen(partition);
  }

  /** Whether anything of the partition is stored here, in whatever state. */
  holds(partition: PartitionId): boolean {
    return this.#open.has(partition) || this.isClosed(partition) ||
      this.#opening.has(partition) || this.#closing.has(partition);
  }

  /** What was committed in a replica that was here in this life, whatever became of it; `undefined` = no history. */
  history(partition: PartitionId): Decree | undefined {
    return this.#begun.get(partition);
  }

  /** Whether the replica is stored but not open. */
  isClosed(partition: PartitionId): boolean {
    return this.#closed.has(partition);
  }

  /** The report of a closed replica that will reopen by itself when its disk works, up to the last write that may be acknowledged. */
  reopening(partition: PartitionId): ReplicaReport | undefined {
    const { report, isSettled } = this.#closed.get(partition) ?? {};
    const isRetried = this.#failed.has(partition) || this.#retrying.has(partition) ||
      this.#opening.has(partition);
    if (report?.status !== "inactive" || !isRetried) return undefined;
    const maxPrepared = isSettled ? report.committed : report.maxPrepared;
    return { ...report, maxPrepared, foreignRows: false, disk: this.stores.locate(partition) };
  }

  /** Whether it is closed because its data is damaged. */
  isDamaged(partition: PartitionId): boolean {
    return this.#closed.get(partition)?.report.status === "error";
  }

  /** Opens the stored replica, or creates an empty one; then hands it the event. */
  open(partition: PartitionId, table: TableInfo | undefined, event: ReplicaEvent<never>): void {
    // What is still being closed is asked for again soon.
    if (this.#stopping || this.#closing.has(partition)) return;
    if (this.#failed.has(partition)) {
      // Only a primary that has everything sends a message that opens a replica.
      if (event.kind === "message" && this.keepsFailing(partition)) {
        void this.#setAside(partition, "err").then(() => this.open(partition, table, event));
      }
      return;
    }
    const waiting = this.#opening.get(partition);
    if (waiting !== undefined) {
      if (waiting.events.length < OPENING_EVENTS_MAX) waiting.events.push(event);
      return;
    }
    const { stores } = this.#options;
    const known = this.#closed.has(partition);
    const done = this.#inTurn(known ? this.#turns : this.#newTurns, partition, () => {
      const opened = known ? stores.reopen(partition) : stores.create(partition, table);
      return opened.then(
        (replica) => {
          this.#onOpened(partition, replica);
          if (known) this.#options.onChange();
          else this.#tellNews();
        },
        (error) => this.#onNotOpened(partition, error, event),
      );
    });
    this.#opening.set(partition, { events: [event], done });
  }

  /** Opens a child of a partition that became two; then hands it the event. */
  bear(partition: PartitionId, isNewborn: boolean, event: ReplicaEvent<never>): void {
    if (this.#stopping || this.holds(partition)) return;
    const { stores } = this.#options;
    const done = this.#inTurn(this.#turns, partition, () =>
      stores.bear(partition, isNewborn).then(
        (replica) => {
          this.#onOpened(partition, replica);
          this.#options.onChange();
        },
        (error) => this.#onChildNotOpened(partition, error, event),
      ));
    this.#opening.set(partition, { events: [event], done, isBirth: true });
  }

  #onChildNotOpened(partition: PartitionId, error: unknown, event: ReplicaEvent<never>): void {
    const { logger, onChange, pause } = this.#options;
    if (!(error instanceof UnopenedChildError)) {
      this.#opening.delete(partition);
      logger.error("Cannot open a child replica", { ...nameOf(partition), error: String(error) });
      return void pause(ROOM_MS).then(() => this.bear(partition, false, { kind: "tick" }));
    }
    const { manifest } = error;
    const report = reportOfManifest(manifest);
    const table = tableOfManifest(manifest);
    this.#closed.set(partition, { report, table, generation: manifest.generation });
    this.#begun.set(partition, report.committed);
    this.#onNotOpened(partition, error.cause, event);
    onChange();
  }

  /** Opens a replica when it is its turn; at the end of the server it stays as it is. */
  #inTurn(
    turns: ReplicaTurns,
    partition: PartitionId,
    open: () => Promise<void>,
  ): Promise<void> {
    return turns.run(partition, async () => {
      if (this.#stopping) this.#opening.delete(partition);
      else await open();
    });
  }

  /**
   * Keeps a message for a child that is being opened: its primary may be there first, and would ask again only after a
   * while.
   *
   * @returns Whether one is.
   */
  keepForChild(partition: PartitionId, event: ReplicaEvent<never>): boolean {
    const waiting = this.#opening.get(partition);
    if (waiting?.isBirth !== true) return false;
    if (waiting.events.length < OPENING_EVENTS_MAX) waiting.events.push(event);
    return true;
  }

  #onNotOpened(partition: PartitionId, error: unknown, event: ReplicaEvent<never>): void {
    const { stores, logger, onChange } = this.#options;
    this.#opening.delete(partition);
    logger.error("Cannot open a replica", { ...nameOf(partition), error: String(error) });
    const closed = this.#closed.get(partition);
    // Only the periodic attempts count, so that a short outage of the disk costs no copy.
    const hasDeviceFailed = isDeviceError(error);
    if (hasDeviceFailed && !this.#retrying.has(partition)) {
      this.ioFailures.blame(partition, this.#options.now());
    }
    const isReplaced = hasDeviceFailed && event.kind === "message" && this.keepsFailing(partition);
    if (closed !== undefined && (isReplaced || isUnusable(error))) {
      if (event.kind === "message") {
        // The word of a primary to a learner, which may begin with nothing: the others have everything.
        const again = () => this.open(partition, closed.table, event);
        return void this.#setAside(partition, "err").then(again);
      }
      // Not hidden from meta, which would give the partition to a server that may lack what was acknowledged here.
      closed.report = { ...closed.report, status: "error" };
      return onChange();
    }
    // For want of room nothing is wrong with the disk.
    const isFull = isShortOfRoom(error);
    if (!isFull) this.#suspect(stores.locate(partition));
    // The replica's group counts on it, and meta sees that it is stored: no other server will ask.
    if (closed === undefined || this.#retrying.has(partition)) return;
    this.#retrying.add(partition);
    this.#options.pause(isFull ? ROOM_MS : MENDED_MS).then(() => {
      this.#retrying.delete(partition);
      this.#reopen(partition);
    });
  }

  /** Takes a replica out of service and closes it. */
  close(driver: ReplicaDriver, reason: string, fate: Fate): void {
    const { partition } = driver;
    const { stores, logger, onChange } = this.#options;
    this.#open.delete(partition);
    const details = { partition: formatPartition(partition), reason };
    const disk = stores.locate(partition);
    if (disk === "") logger.error("Replica closed with its failed data directory", details);
    else if (fate === "damaged") logger.error("Replica is corrupt and was closed", details);
    else if (fate === "ioError") logger.error("Replica closed after an I/O error", details);
    else if (fate === "ahead") {
      logger.error("A replica is ahead of its partition, and is quarantined", details);
    } else logger.info("Replica closed", details);
    const report: ClosedReport = {
      ...driver.core.report(),
      status: "inactive",
      bytes: driver.bytes,
    };
    if (report.ballot > 0) this.#begun.set(partition, report.committed);
    if (fate === "damaged") this.#giveUp({ report, ...lifeOf(driver) });
    const closing = this.#shut(driver, report, fate === "damaged").then(async (end) => {
      if (end === "unsaved") return;
      const hasFailed = end === "ioError" || (end === "closed" && fate === "ioError");
      if (hasFailed && fate !== "ahead") return this.#keepFailed(driver, report);
      if (end === "closed" && fate === "ahead") return await this.#moveAside(partition, "ahead");
      if (end === "closed") await this.#switching.get(partition)?.run();
      if (end === "closed" && fate !== "damaged") return this.#keep(driver, report);
      this.#suspect(disk);
      await this.#moveAside(partition, "err");
    }).finally(() => {
      this.#closing.delete(partition);
      this.#switching.delete(partition);
      if (fate === "reopen") this.#reopen(partition);
      onChange();
    });
    this.#closing.set(partition, closing);
  }

  /**
   * Stops a replica and closes its store. If its disk has no room for the end of its log, that is tried again until
   * there is: the replica is reported as closed meanwhile, and the shared log keeps what is missing.
   *
   * @param isLost It is damaged anyway: nothing is tried twice.
   * @returns "damaged": its log lacks what the shared log is about to forget; "unsaved": the server ends, and the
   * next start needs the shared log for it; "ioError": its log has to be repaired.
   */
  async #shut(
    driver: ReplicaDriver,
    report: ClosedReport,
    isLost = false,
  ): Promise<"closed" | "ioError" | "damaged" | "unsaved"> {
    const { partition } = driver;
    const { logger, onChange, pause } = this.#options;
    for (let isFirst = true;; isFirst = false) {
      try {
        // It serves nothing from now on: the first time before anything else has a turn of the event loop.
        await driver.stop((close) => this.#closeTurns.run(partition, close));
        return "closed";
      } catch (error) {
        const details = { ...nameOf(partition), error: String(error) };
        if (isFirst) logger.error("Cannot close a replica", details);
        if (!isLost && isIoError(error)) return "ioError";
        if (isLost || !isNoSpace(error)) {
          this.#closed.delete(partition);
          return "damaged";
        }
        if (this.#stopping) {
          this.#unsaved ??= error;
          this.#stuck.add(partition);
          return "unsaved";
        }
        this.#keep(driver, report);
        if (isFirst) onChange();
        await pause(ROOM_MS);
      }
    }
  }

  /** The replica is stored, unless its directory was given up. */
  #keep(driver: ReplicaDriver, report: ClosedReport): void {
    if (this.#options.stores.locate(driver.partition) === "") return;
    this.#closed.set(driver.partition, {
      report,
      ...lifeOf(driver),
      isSettled: driver.closedAsPrimary,
    });
  }

  #keepFailed(driver: ReplicaDriver, report: ClosedReport): void {
    const { partition } = driver;
    const disk = this.stores.locate(partition);
    if (disk === "") return this.#giveUp({ report, ...lifeOf(driver) });
    this.#keep(driver, report);
    this.#stuck.add(partition);
    this.#failed.set(partition, { partition, ...lifeOf(driver) });
    this.#suspect(disk);
  }

  /** The replicas that wait for {@link repair}. */
  get failed(): ReadonlyMap<PartitionId, FailedLog> {
    return this.#failed;
  }

  /** Whether the replica's own files have had several I/O errors recently. */
  keepsFailing(partition: PartitionId): boolean {
    return this.ioFailures.keepsFailing(partition, this.#options.now());
  }

  /**
   * Verifies and reopens the replicas that were closed after I/O errors. The shared log must be working.
   *
   * @param unwritten Partitions with records that the shared log has yet to write.
   */
  async repair(unwritten: ReadonlySet<PartitionId>): Promise<void> {
    const failed = [...this.#failed.values()].filter(({ partition }) =>
      !unwritten.has(partition) && !this.#closing.has(partition)
    );
    if (this.#stopping || failed.length === 0) return;
    const repairing = this.stores.repairLogs(failed);
    // Nothing else may touch their files meanwhile.
    const done = Promise.withResolvers<void>();
    for (const { partition } of failed) this.#closing.set(partition, done.promise);
    let repairs: ReadonlyMap<PartitionId, LogRepair>;
    try {
      repairs = await repairing;
    } finally {
      for (const { partition } of failed) this.#closing.delete(partition);
      done.resolve();
    }
    for (const [partition, repair] of repairs) this.#onRepair(partition, repair);
  }

  #onRepair(partition: PartitionId, { outcome, reason }: LogRepair): void {
    const { logger, now, onChange } = this.#options;
    if (!this.#failed.has(partition)) return;
    if (outcome === "diskFails") return this.ioFailures.pardon(partition);
    if (outcome === "filesFail") {
      if (!this.keepsFailing(partition)) {
        logger.warn("Cannot repair a replica's log", { ...nameOf(partition), reason });
      }
      return this.ioFailures.blame(partition, now());
    }
    if (outcome === "corrupt") {
      logger.error("Replica is corrupt and was closed", { ...nameOf(partition), reason });
      this.#giveUp(this.#closed.get(partition)!);
      return void this.#setAside(partition, "err").then(onChange);
    }
    logger.info("Replica's log verified after an I/O error", nameOf(partition));
    this.#failed.delete(partition);
    this.#stuck.delete(partition);
    this.#reopen(partition);
    // Meta adds no member on a disk that is still reported as bad.
    this.#suspect(this.stores.locate(partition));
  }

  /** @param sequence Its own log has everything up to this one; absent = not known. */
  #giveUp({ report, sequence = 0, ...life }: Closed & { readonly sequence?: number }): void {
    const lost = { ...life, sequence, report: { ...report, disk: "", foreignRows: false } };
    this.givenUp.add(lost, this.stores.locate(report.partition) === "");
  }

  /** Opens a replica again that is still stored and closed, and not known to be damaged. */
  #reopen(partition: PartitionId): void {
    if (!this.#closed.has(partition) || this.isDamaged(partition)) return;
    this.open(partition, undefined, { kind: "tick" });
  }

  /** Moves a replica out of the way. */
  async #moveAside(partition: PartitionId, reason: AsideReason): Promise<void> {
    const { stores, logger } = this.#options;
    const details = { ...nameOf(partition), reason };
    this.#failed.delete(partition);
    this.ioFailures.forget(partition);
    // Its directory has failed, and is reviewed if it returns.
    if (stores.locate(partition) === "") return void this.#stuck.delete(partition);
    if (reason !== "gar") this.#stuck.add(partition);
    try {
      await stores.moveAside(partition, reason);
      this.#stuck.delete(partition);
      logger.info("Replica quarantined", details);
    } catch (error) {
      logger.error("Cannot quarantine a replica", { ...details, error: String(error) });
    }
  }

  #suspect(disk: string): void {
    if (disk !== "") this.#options.onTrouble?.(disk);
  }

  /**
   * Goes on without a data directory that failed. That it did is on stable storage elsewhere, so what is in it is used again
   * only after a review (returning_disks.ts).
   */
  loseDisk(tag: string): void {
    const { stores, logger, onChange } = this.#options;
    for (const partition of stores.drop(tag)) {
      const closed = this.#closed.get(partition);
      if (closed !== undefined) this.#giveUp(closed);
      this.#failed.delete(partition);
      this.#stuck.delete(partition);
      this.#closed.delete(partition);
      this.ioFailures.forget(partition);
      const driver = this.#open.get(partition);
      if (driver === undefined) logger.error("Replica lost", { ...nameOf(partition), disk: tag });
      else driver.finish(`Data directory ${tag} failed`, "damaged");
    }
    onChange();
  }

  /**
   * Closes an open replica, completes its copy in another data directory, and opens it there. A member then rejoins its group,
   * as after a restart.
   *
   * @throws {Error} If it has not moved.
   */
  async move(copier: ReplicaCopier): Promise<void> {
    const { partition } = copier;
    const driver = this.#open.get(partition)!;
    let failure: unknown = new Error("The replica could not be closed");
    const run = async (): Promise<void> => {
      // While it waited for disk space it was listed as closed, and a failed move may leave it nowhere.
      this.#closed.delete(partition);
      failure = await this.stores.move(copier).catch((error: unknown) => error);
    };
    const report = { ...driver.core.report(), status: "inactive", bytes: driver.bytes } as const;
    this.#switching.set(partition, { report, run });
    driver.finish("It is switching to another data directory", "reopen");
    await this.#closing.get(partition);
    if (failure !== undefined) throw failure;
  }

  /** Meta has no use for the replica: an inactive one is closed, a closed one set aside the next time. */
  discard(partition: PartitionId): void {
    const driver = this.#open.get(partition);
    if (driver !== undefined) {
      if (driver.core.status === "inactive") {
        driver.finish("The meta server no longer needs it", "stays");
      }
      return;
    }
    if (this.#opening.has(partition) || this.#closing.has(partition)) return;
    if (this.#closed.has(partition)) void this.#setAside(partition, "gar");
    else this.givenUp.forget(partition);
  }

  /** Nothing is lost without a replica that is closed. */
  #setAside(partition: PartitionId, reason: "err" | "gar"): Promise<void> {
    this.#closed.delete(partition);
    const moving = this.#moveAside(partition, reason);
    const moved = moving.finally(() => this.#closing.delete(partition));
    this.#closing.set(partition, moved);
    return moved;
  }

  /** Reports of everything stored. */
  reports(): ReplicaReport[] {
    const closed = [...this.#closed.values()].map(({ report }) => report);
    const open = [...this.#open.values()].map(({ core, bytes, guard, progress }) => {
      const copy = core.status === "learner" ? progress.report : undefined;
      return { ...core.report(), bytes, foreignRows: guard.hasForeignRows, ...(copy && { copy }) };
    });
    const gone = this.givenUp.reports.filter(({ partition }) => !this.holds(partition));
    const moving = [...this.#switching.values()].map(({ report }) => report).filter((
      { partition },
    ) => !this.isClosed(partition));
    return [...closed, ...open, ...moving, ...gone].map((report) => {
      return { foreignRows: false, ...report, disk: this.stores.locate(report.partition) };
    });
  }

  /** The newest description of each table that something is stored of. */
  tables(): TableInfo[] {
    const open = [...this.#open.values()].map(({ store }) => store.table);
    const closed = [...this.#closed.values()].map(({ table }) => table);
    return newestTables([...open, ...closed, ...this.givenUp.tables]);
  }

  /** Highest sequence of a generation for which the shared log is not needed any more. */
  covered(partition: PartitionId, generation: number): number {
    const givenUp = this.givenUp.covered(partition, generation);
    if (givenUp !== undefined) return givenUp;
    const driver = this.#open.get(partition);
    if (driver !== undefined) return driver.store.covered(generation);
    // Cleanly closed, moved aside or never here: nothing is needed. On its way: everything is.
    const isNeeded = this.#opening.has(partition) || this.#closing.has(partition) ||
      this.#stuck.has(partition);
    return isNeeded ? 0 : Infinity;
  }

  /**
   * Closes everything; settles when the last engine is closed.
   *
   * @param hasLog The shared log has not failed.
   * @throws If something could not be closed as a whole: the next start needs the shared log.
   */
  async closeAll(hasLog = true): Promise<void> {
    this.#stopping = true;
    this.#turns.end();
    this.#newTurns.end();
    this.#closeTurns.end();
    const stops = [...this.#open.values()].map((driver) => driver.stop());
    this.#open.clear();
    await Promise.allSettled(stops);
    while (this.#opening.size > 0 || this.#closing.size > 0) {
      const openings = [...this.#opening.values()].map(({ done }) => done);
      await Promise.all([...openings, ...this.#closing.values()]);
    }
    await Promise.all(stops);
    const isKept = !hasLog || await this.givenUp.keep(Infinity);
    if (this.#unsaved !== undefined) throw this.#unsaved;
    const needed = [...this.#stuck].filter((partition) => !this.givenUp.isKept(partition));
    if (!isKept) needed.push(...this.givenUp.reports.map(({ partition }) => partition));
    const stuck = listNames([...new Set(needed)].map(formatPartition));
    if (stuck !== "") throw new Error(`The next start needs the shared log for ${stuck}`);
  }

  #onOpened(partition: PartitionId, opened: OpenedReplica | undefined): void {
    const { events = [] } = this.#opening.get(partition) ?? {};
    this.#opening.delete(partition);
    this.#closed.delete(partition);
    this.#stuck.delete(partition);
    if (opened === undefined) return;
    if (this.#stopping || this.#options.stores.locate(partition) === "") {
      // Too late, or its directory failed meanwhile.
      const closing = opened.store.close().catch((error) => {
        this.#unsaved ??= error;
      }).finally(() => this.#closing.delete(partition));
      this.#closing.set(partition, closing);
      return;
    }
    const driver = this.add(opened);
    for (const event of events) driver.deliver(event);
  }

  /** Meta has asked for a new replica, and waits for no report of it. */
  #tellNews(): void {
    const now = this.#options.now();
    this.#hasNews = now < this.#newsAt;
    if (this.#hasNews) return;
    this.#newsAt = now + NEWS_MS;
    this.#options.onChange();
  }

  /** Time passes. */
  tick(): void {
    if (this.#hasNews) this.#tellNews();
  }
}

/**
 * @returns "error" if it does not open because of its data, "inactive" if it may open later. Either way it stays, and
 * meta hears of it: it may be the last copy.
 */
export async function openStored(
  stores: StoredReplicas,
  found: RecoveredReplica,
  logger: Logger,
): Promise<OpenedReplica | "inactive" | "error"> {
  const { partition } = found.dir.manifest;
  try {
    return await stores.openFound(found);
  } catch (error) {
    const details = { partition: formatPartition(partition), reason: String(error) };
    if (isUnusable(error)) {
      logger.error("Replica is corrupt and stays closed", details);
      return "error";
    }
    const isRefused = error instanceof EngineError && error.kind === "io";
    if (!isRefused && !isShortOfRoom(error)) throw error;
    logger.error("Replica cannot be opened yet; its data is kept", details);
    return "inactive";
  }
}
