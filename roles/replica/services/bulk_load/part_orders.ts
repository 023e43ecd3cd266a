// What meta wants done with parts of loads in the partitions of this shard: copy, take in, forget. Invariants: a part is told
// to the core only when it is whole, checked and durable; none is removed that the log may still ask for; a part that meta
// does not ask about for an hour goes. docs/develop/bulk-load.md, "Loading".

import { Err } from "../../../../src/base/errors.ts";
import type { Files } from "../../../../src/base/files.ts";
import { formatPartition, indexOf, type PartitionId } from "../../../../src/base/ids.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { takesWrites } from "../../../../src/schema/dup_records.ts";
import {
  InstallPart,
  RESTORE_LOAD,
  type RestoredPart,
  TakePart,
} from "../../../../src/schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { readRestoreTime } from "../../../../storage/engine/restore_time.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { makeDirDurable } from "../../../../storage/fs/durable_dir.ts";
import {
  keepPart,
  type PartContent,
  readWaitingPart,
  unfinishedPart,
} from "../../../../storage/replicas/part_dir.ts";
import { readRole } from "../../../../storage/rows/dup_rows.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { isAdopting } from "../duplication/adopter.ts";
import { type Job, OrderTable, STALL_MS, STALLED } from "../../orders.ts";
import { CopyRate } from "../../copies/copy_rate.ts";
import { freeMemoryBytes } from "../../../process/free_memory.ts";
import { PartAdmission } from "./part_admission.ts";
import { PartCopies } from "./part_copies.ts";
import { isAccessFailure } from "../../../../storage/objects/object_store.ts";
import { bytesBeyond, diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import { PartProblem, type PartProgram, type PartProgress, PartThreads } from "./part_fetch.ts";
import type { Replica } from "../../replica.ts";
import { encodeKey, USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { EMPTY, fromUtf8, startsWithBytes } from "../../../../src/base/bytes.ts";
import { unpackBytes } from "../../../../src/schema/packed_bytes.ts";

type Order =
  & RequestOf<typeof TakePart>
  & Partial<Pick<RequestOf<typeof InstallPart>, "backup" | "ballot" | "source">>;
type Report = ResponseOf<typeof TakePart> & ResponseOf<typeof InstallPart>;

/** What the orders of a shard need of it. */
export interface PartOrdersOptions extends Pick<ShardHost, "clock" | "logger">, PartProgram {
  readonly driver: (partition: PartitionId) => Replica | undefined;
  readonly drivers: () => Iterable<Replica>;
  readonly reserveBytes: number;
  /** Hears of bytes that came from stores. */
  readonly copied: (bytes: number) => void;
  readonly files: Files;
  readonly copies: Pick<PartCopies, "pull">;
}

/** Parts of one bulk load or restore that a shard reads from a repository at a time, and as many from other members. */
const FETCHES_MAX = 2;
/** The same for all of them together. The spare place lets a small one pass a large one. */
const ALL_FETCHES_MAX = 3;
/** Pause after one that failed and may succeed, ms. */
const RETRY_MS = 2000;
/** A part that meta does not ask about is not wanted any more, ms. */
const IDLE_MS = 3_600_000;
const SWEEP_MS = 10_000;

const RESTORE = { load: RESTORE_LOAD, replace: true, store: "", folder: "", sha256: "" } as const;

const WAITING: Report = {
  state: "working",
  detail: "",
  bytesAll: 0,
  bytesDone: 0,
  logged: "some",
  restored: undefined,
  cause: "permanent",
};

/** A load in one partition. */
class Copy implements Job {
  readonly load: number;
  readonly driver: Replica;
  report: Report = WAITING;
  isRunning = false;
  isQueued: boolean = false;
  retryAt = 0;
  #progressAt: number = 0;
  #onDownloaded: (() => void) | undefined;
  readonly #options: PartOrdersOptions;
  readonly order: Order;
  readonly #before: Promise<void>;
  readonly #abort = new AbortController();
  #fetching: Promise<unknown> | undefined;

  /** @param before Nothing of an earlier copy runs any more */
  constructor(
    options: PartOrdersOptions,
    driver: Replica,
    order: Order,
    before: Promise<void>,
  ) {
    this.load = order.load;
    this.driver = driver;
    this.#options = options;
    this.order = order;
    this.#before = before;
  }

  get idleMs(): number {
    return this.driver.closed ? 0 : IDLE_MS;
  }

  get isRestore(): boolean {
    return this.order.backup !== undefined;
  }

  /** The bulk load or restore that it belongs to, by its start time. */
  get task(): number {
    return this.order.backup?.restore ?? this.load;
  }

  get isFromMember(): boolean {
    return this.order.source !== undefined;
  }

  /** The download is the first half of a restore's progress. */
  get isDownloading(): boolean {
    const { bytesDone, bytesAll } = this.report;
    return this.isRestore && !this.isFromMember && this.isRunning &&
      (bytesAll === 0 || 2 * bytesDone < bytesAll);
  }

  /** Returns the state for the meta leader, which hears of each transient failure once. */
  takeReport(): Report {
    const { report } = this;
    if (report.state === "failed" && report.cause !== "permanent") this.report = WAITING;
    return report;
  }

  /** A thread that hangs ignores the signal, so the failure does not wait for it. A bulk load's checks report no progress. */
  failIfStalled(now: number): void {
    if (!this.isRestore || !this.isRunning || now - this.#progressAt < STALL_MS) return;
    this.#abort.abort();
    this.#failed(new PartProblem(STALLED));
    this.isRunning = false;
  }

  async stop(isWanted: boolean): Promise<void> {
    this.#abort.abort();
    const ended = this.#fetching?.then(() => {}, () => {}) ?? Promise.resolve();
    await (isWanted ? ended : forget(this.driver, this.load, ended));
  }

  /** Copies the part, and tells the core when it is there. @param onDownloaded Is called when a restore begins to verify. */
  async run(onDownloaded: () => void): Promise<void> {
    this.#onDownloaded = onDownloaded;
    this.isRunning = true;
    this.isQueued = false;
    this.#progressAt = this.#options.clock.now().mono;
    try {
      await this.#before;
      await this.#copy();
    } catch (error) {
      if (!this.#abort.signal.aborted) this.#failed(error as Error);
    }
    this.isRunning = false;
  }

  async #copy(): Promise<void> {
    const { driver, load } = this;
    const { backup } = this.order;
    const { files } = this.#options;
    const { path } = driver.store;
    const to = unfinishedPart(path, load);
    if (driver.closed) throw new Error("The replica was closed");
    await makeDirDurable(files, to);
    this.#abort.signal.throwIfAborted();
    const content = await (backup === undefined ? this.#fetch(to) : this.#restore(to, backup));
    this.#abort.signal.throwIfAborted();
    if (driver.closed) throw new Error("The replica was closed");
    await keepPart(files, path, {
      load,
      keptAt: Math.floor(this.#options.clock.now().wall),
      ...content,
    });
    if (content.restored) this.report = { ...this.report, restored: content.restored };
    driver.deliver({ kind: "partReady", load });
  }

  readonly #progress = ({ done, all, fresh }: PartProgress): void => {
    if (this.#abort.signal.aborted) return;
    this.#progressAt = this.#options.clock.now().mono;
    this.#options.copied(fresh);
    const wasDownloading = this.isDownloading;
    this.report = { ...WAITING, bytesAll: all, bytesDone: done };
    if (wasDownloading && !this.isDownloading) this.#onDownloaded?.();
  };

  async #restore(to: string, backup: NonNullable<Order["backup"]>): Promise<PartContent> {
    const { partition, guard: { count } } = this.driver;
    const job = {
      backup,
      index: indexOf(partition),
      count,
      to,
      reserveBytes: this.#options.reserveBytes,
    };
    const context = { signal: this.#abort.signal, progress: this.#progress };
    const { source } = this.order;
    const copied = source === undefined
      ? undefined
      : await (this.#fetching = this.#options.copies.pull(this.driver, source, to, context));
    return { restored: copied ?? await (this.#fetching = this.#options.restore(job, context)) };
  }

  async #fetch(to: string): Promise<PartContent> {
    const { driver } = this;
    const { partition, guard, store: { enginePath } } = driver;
    const { store, folder, sha256 } = this.order;
    const { signal } = this.#abort;
    const isReplacing = replacesAll(driver, this.order);
    if (!isReplacing) await driver.engine?.makeFiles();
    const layout = guard.envs.redis;
    const isMerged = layout !== undefined && !this.order.replace && await hasRows(driver);
    const fetching = this.#fetching = this.#options.fetch({
      store,
      folder,
      sha256,
      index: indexOf(partition),
      count: guard.count,
      to,
      engine: isReplacing ? "" : enginePath,
      restoredUs: isReplacing || driver.engine === undefined ? 0 : readRestoreTime(driver.engine),
      reserveBytes: this.#options.reserveBytes,
      ...layout && { redis: { layout, isMerged, nowMs: this.#options.clock.now().wall } },
    }, { signal, progress: this.#progress });
    const { collections, ...run } = await fetching;
    if (collections !== undefined) await refuseMixing(driver, collections, signal);
    signal.throwIfAborted();
    if (driver.engine === undefined) throw new Error("The replica was closed");
    if (!isReplacing) await driver.engine.format?.makeShallow(driver.engine);
    return { run };
  }

  #failed(error: Error): void {
    const { name, message: detail } = error;
    this.retryAt = this.#options.clock.now().mono + RETRY_MS;
    const { isRestore } = this;
    const isFinal = name === "PartProblem";
    const cause = isFinal ? "permanent" : isAccessFailure(error) ? "repository" : "transient";
    // The meta leader decides who retries a part of a restore.
    const state = isFinal || isRestore ? "failed" : "working";
    this.report = { ...this.report, state, detail, cause };
    const partition = formatPartition(this.driver.partition);
    const text = isRestore ? "Cannot copy a part of a backup" : "Cannot copy a part of a bulk load";
    this.#options.logger.warn(text, { partition, detail });
  }
}

/** See the file comment. One per shard. */
export class PartOrders {
  readonly #options: PartOrdersOptions;
  readonly #orders: OrderTable<PartitionId, Copy>;
  /** When each replica was opened or last named in an order, and the load up to which its parts were removed since. */
  readonly #swept = new WeakMap<Replica, { askedAt: number; load: number }>();
  #sweepAt: number = 0;
  /** The last reported result of a restore, which a new meta leader may need after the part is gone. */
  readonly #restored = new WeakMap<Replica, RestoredPart | undefined>();

  constructor(options: PartOrdersOptions) {
    this.#options = options;
    this.#orders = new OrderTable(options);
  }

  /** Registers the handler. */
  register(server: RpcServer): void {
    server.handle(TakePart, (order, call) => this.take(order, call));
    server.handle(InstallPart, (order, call) => this.take({ ...RESTORE, ...order }, call));
  }

  /** Takes an order of meta's. */
  take(order: Order, call: Pick<IncomingCall<Report>, "reply" | "fail">): void {
    const { load, partition, step } = order;
    const driver = this.#options.driver(partition);
    if (driver?.engine === undefined) return call.fail(Err.OBJECT_NOT_FOUND);
    this.#swept.delete(driver);
    const { ingested, part } = driver.core;
    if (step === "release") this.#release(driver, load);
    if (ingested?.load === load) {
      const logged = isAdopting(driver.engine) ? "some" : "all";
      return call.reply({
        ...WAITING,
        state: "taken",
        logged,
        restored: this.#restored.get(driver),
      });
    }
    if (step === "release") return call.reply({ ...WAITING, state: "ready" });
    if (step === "pause") {
      void this.#orders.end(partition, true);
      return call.reply({ ...WAITING, detail: "paused" });
    }
    const { count } = driver.guard;
    // The table is new, or the server.
    if (count === 0) return call.reply({ ...WAITING, detail: "partition count not known yet" });
    if (count !== order.parts) {
      const detail = `The table has ${count} partitions, but the dataset has ${order.parts} parts`;
      return call.reply({ ...WAITING, state: "failed", detail });
    }
    if (part === load) {
      const role = readRole(driver.engine);
      const isOurs = role === undefined || takesWrites(role);
      if (order.backup !== undefined) {
        this.#restored.set(
          driver,
          this.#orders.find(partition)?.report.restored ??
            readWaitingPart(this.#options.files, driver.store.path, load).restored,
        );
      }
      const isCurrent = order.ballot === undefined || order.ballot === driver.core.ballot;
      const mayIngest = step === "take" && isOurs && isCurrent &&
        (replacesAll(driver, order) || driver.store.prepareTakeIn?.() !== false);
      if (mayIngest) driver.deliver({ kind: "ingest", ingest: order });
      const report = this.#orders.find(partition)?.report ?? WAITING;
      return call.reply({ ...report, state: "ready", restored: this.#restored.get(driver) });
    }
    call.reply(this.#copy(driver, order));
  }

  /** Time passes. */
  tick(): void {
    const { mono } = this.#options.clock.now();
    if (this.#orders.tick()) {
      for (const copy of this.#orders.jobs) copy.failIfStalled(mono);
      this.#startNext();
    }
    if (mono < this.#sweepAt) return;
    this.#sweepAt = mono + SWEEP_MS;
    for (const driver of this.#options.drivers()) this.#sweep(driver, mono);
  }

  /** A member that was absent when a load ended is never told to release its part. */
  #sweep(driver: Replica, now: number): void {
    const swept = this.#swept.get(driver);
    if (swept === undefined) return void this.#swept.set(driver, { askedAt: now, load: 0 });
    const load = now - swept.askedAt > IDLE_MS ? Infinity : driver.core.ingested?.load ?? 0;
    if (load <= swept.load || driver.core.takesIn === true) return;
    swept.load = load;
    this.#release(driver, load);
  }

  /** What was copied stays for the next start. */
  async close(): Promise<void> {
    await this.#orders.close();
  }

  #copy(driver: Replica, order: Order): Report {
    const { partition } = driver;
    let copy = this.#orders.find(partition);
    if (
      copy === undefined || copy.load < order.load || copy.driver !== driver ||
      copy.order.source !== order.source
    ) {
      copy = new Copy(this.#options, driver, order, this.#orders.end(partition, true));
      this.#orders.add(partition, copy);
    }
    if (copy.load > order.load) {
      return { ...WAITING, state: "failed", detail: "A newer bulk load is running" };
    }
    const isPausing = this.#options.clock.now().mono < copy.retryAt;
    if (copy.report.state === "failed" || copy.isRunning || isPausing) return copy.takeReport();
    if (!copy.isQueued) {
      copy.isQueued = true;
      this.#startNext();
    }
    return copy.isQueued ? { ...WAITING, detail: "queued" } : copy.report;
  }

  /** One part of a backup is downloaded while another is verified. Two that started together would leave the rate unused. */
  readonly #startNext = (): void => {
    const { jobs } = this.#orders;
    const running = jobs.filter(({ isRunning }) => isRunning);
    const [next] = jobs.filter(({ isQueued }) => isQueued).flatMap((copy) => {
      const alike = running.filter(({ isFromMember }) => isFromMember === copy.isFromMember);
      const own = alike.filter(({ task }) => task === copy.task);
      const mayStart = alike.length < ALL_FETCHES_MAX && own.length < FETCHES_MAX &&
        !own.some(({ isDownloading }) => isDownloading);
      return mayStart ? [{ copy, places: own.length }] : [];
    }).sort((a, b) => a.places - b.places || b.copy.task - a.copy.task);
    void next?.copy.run(this.#startNext).then(this.#startNext);
  };

  #release(driver: Replica, load: number): void {
    const { partition } = driver;
    const copy = this.#orders.find(partition);
    // The next copy of the same part then waits until the files are removed.
    if (copy?.load === load && copy.driver === driver) return void this.#orders.end(partition);
    const isOver = (copy?.load ?? Infinity) <= load;
    const ended = isOver ? this.#orders.end(partition, true) : Promise.resolve();
    forget(driver, load, ended).catch((error) => {
      const about = { partition: formatPartition(partition), error: String(error) };
      this.#options.logger.warn("Cannot remove a part of a bulk load", about);
    });
  }
}

/** The part is not wanted any more. @param ended Nothing is written into it */
async function forget(driver: Replica, load: number, ended: Promise<void>): Promise<void> {
  if (driver.closed) return;
  // From now on its INGEST is not logged any more; if it was, the part stays.
  const { part = 0 } = driver.core;
  if (part !== 0 && part <= load) driver.deliver({ kind: "partReady", load: 0 });
  if (driver.core.takesIn === true) return;
  await ended;
  await driver.store.dropParts((number) => number <= load);
}

/** Ingestion cannot delete the old members of a Redis collection, so they could become a part of the loaded one. */
async function refuseMixing(
  { engine }: Replica,
  hashKeys: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  if (engine === undefined) throw new Error("The replica was closed");
  const rows = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  try {
    for (const hashKey of unpackBytes(hashKeys)) {
      signal.throwIfAborted();
      const head = encodeKey(hashKey, EMPTY);
      rows.seek(head);
      const [row] = await rows.next(1, 1);
      if (row === undefined || !startsWithBytes(row[0], head)) continue;
      throw new PartProblem(
        `The dataset has Redis collections whose keys have rows in the table, such as ${
          JSON.stringify(fromUtf8(hashKey.subarray(0, 100)))
        }. ` +
          "Load it with --replace, or merge its input files with import",
      );
    }
  } finally {
    await rows.close();
  }
}

async function hasRows({ engine }: Replica): Promise<boolean> {
  if (engine === undefined) throw new Error("The replica was closed");
  const rows = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  try {
    return (await rows.next(1, 1)).length > 0;
  } finally {
    await rows.close();
  }
}

/** Rows of before that other clusters have are deleted one by one instead, or they would come back. */
function replacesAll({ engine }: Replica, { replace }: Order): boolean {
  return replace && (engine === undefined || readRole(engine) === undefined);
}

/** Starts the service of a shard, which fetches the parts of datasets that the meta leader orders. */
export function startLoads(host: ShardHost): ShardService {
  const { clock, logger, drivers, metrics, settings: { backup, backupSource, replicaServer } } =
    host;
  const bytesPerSecond = backupSource.backupBytesPerSecond;
  const threads = new PartThreads({
    stores: backup.stores,
    bytesPerSecond,
    paceMemory: host.paces?.bulkLoads,
  }, new PartAdmission(freeMemoryBytes, host.paces?.runningParts));
  const { client, paces, settings: { replication } } = host;
  const copies = new PartCopies({
    client,
    files: diskFiles,
    driver: (partition) => drivers.get(partition),
    sendRate: new CopyRate(clock, replication, paces?.copiesSent),
    receiveRate: new CopyRate(clock, replication, paces?.copiesReceived),
    pause: (ms) => host.pause(ms),
    freeBytes: (dir) => bytesBeyond(diskSpaceOf(dir), replicaServer.dataDirReserveBytes),
  });
  copies.register(host.server);
  const parts = new PartOrders({
    copies,
    clock,
    logger,
    files: diskFiles,
    reserveBytes: replicaServer.dataDirReserveBytes,
    driver: (partition) => drivers.get(partition),
    drivers: () => drivers.values(),
    fetch: threads.fetch,
    restore: threads.restore,
    copied: (bytes) => metrics.loads.bytes.child().add(bytes),
  });
  parts.register(host.server);
  return {
    tick: () => parts.tick(),
    async close() {
      await parts.close();
      await threads.close();
    },
  };
}
