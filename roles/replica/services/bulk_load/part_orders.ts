// What meta wants done with parts of loads in the partitions of this shard: copy, take in, forget. Invariants: a part is told
// to the core only when it is whole, checked and durable; none is removed that the log may still ask for; a part that meta
// does not ask about for an hour goes. docs/develop/bulk-load.md, "Loading".

import { Err } from "../../../../src/base/errors.ts";
import type { Files } from "../../../../src/base/files.ts";
import { formatPartition, indexOf, type PartitionId } from "../../../../src/base/ids.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { takesWrites } from "../../../../src/schema/dup_records.ts";
import { TakePart } from "../../../../src/schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { makeDirDurable } from "../../../../storage/fs/durable_dir.ts";
import { keepPart, unfinishedPart } from "../../../../storage/replicas/part_dir.ts";
import { readRole } from "../../../../storage/rows/dup_rows.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { isAdopting } from "../duplication/adopter.ts";
import { type Job, OrderTable } from "../../orders.ts";
import {
  type FetchedPart,
  type FetchPart,
  PartProblem,
  type PartProgress,
  PartThreads,
} from "./part_fetch.ts";
import type { Replica } from "../../replica.ts";
import { encodeKey, USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { EMPTY, fromUtf8, startsWithBytes } from "../../../../src/base/bytes.ts";
import { unpackBytes } from "../../../../src/schema/packed_bytes.ts";

type Order = RequestOf<typeof TakePart>;
type Report = ResponseOf<typeof TakePart>;

/** What the orders of a shard need of it. */
export interface PartOrdersOptions extends Pick<ShardHost, "clock" | "logger"> {
  readonly driver: (partition: PartitionId) => Replica | undefined;
  readonly fetch: FetchPart;
  readonly reserveBytes: number;
  /** Hears of bytes that came from stores. */
  readonly copied: (bytes: number) => void;
  readonly files: Files;
}

/** Parts that a shard fetches at a time. */
const FETCHES_MAX = 2;
/** Pause after one that failed and may succeed, ms. */
const RETRY_MS = 2000;
/** A part that meta does not ask about is not wanted any more, ms. */
const IDLE_MS = 3_600_000;

const WAITING: Report = {
  state: "working",
  detail: "",
  bytesAll: 0,
  bytesDone: 0,
  logged: "some",
};

/** A load in one partition. */
class Copy implements Job {
  readonly load: number;
  readonly driver: Replica;
  report: Report = WAITING;
  isRunning = false;
  retryAt = 0;
  readonly #options: PartOrdersOptions;
  readonly #order: Order;
  readonly #before: Promise<void>;
  readonly #abort = new AbortController();
  #fetching: Promise<FetchedPart> | undefined;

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
    this.#order = order;
    this.#before = before;
  }

  get idleMs(): number {
    return this.driver.closed ? 0 : IDLE_MS;
  }

  async stop(isWanted: boolean): Promise<void> {
    this.#abort.abort();
    const ended = this.#fetching?.then(() => {}, () => {}) ?? Promise.resolve();
    await (isWanted ? ended : forget(this.driver, this.load, ended));
  }

  /** Copies the part, and tells the core when it is there. */
  async run(): Promise<void> {
    this.isRunning = true;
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
    const { partition, guard, store: { path, enginePath } } = driver;
    const { store, folder, sha256 } = this.#order;
    const { signal } = this.#abort;
    const to = unfinishedPart(path, load);
    const { files } = this.#options;
    await makeDirDurable(files, to);
    signal.throwIfAborted();
    const isReplacing = replacesAll(driver, this.#order);
    if (!isReplacing) await driver.engine?.makeFiles();
    const progress = ({ done, all, fresh }: PartProgress) => {
      this.#options.copied(fresh);
      this.report = { ...WAITING, bytesAll: all, bytesDone: done };
    };
    const layout = guard.envs.redis;
    const isMerged = layout !== undefined && !this.#order.replace && await hasRows(driver);
    this.#fetching = this.#options.fetch({
      store,
      folder,
      sha256,
      index: indexOf(partition),
      count: guard.count,
      to,
      engine: isReplacing ? "" : enginePath,
      reserveBytes: this.#options.reserveBytes,
      ...layout && { redis: { layout, isMerged, nowMs: this.#options.clock.now().wall } },
    }, { signal, progress });
    const { collections, ...run } = await this.#fetching;
    if (collections !== undefined) await refuseMixing(driver, collections, signal);
    signal.throwIfAborted();
    if (driver.engine === undefined) throw new Error("The replica was closed");
    if (!isReplacing) await driver.engine.format?.makeShallow(driver.engine);
    if (driver.closed) throw new Error("The replica was closed");
    await keepPart(files, path, { load, run });
    driver.deliver({ kind: "partReady", load });
  }

  #failed({ name, message: detail }: Error): void {
    this.retryAt = this.#options.clock.now().mono + RETRY_MS;
    this.report = { ...this.report, state: name === "PartProblem" ? "failed" : "working", detail };
    const partition = formatPartition(this.driver.partition);
    this.#options.logger.warn("Cannot copy a part of a bulk load", { partition, detail });
  }
}

/** See the file comment. One per shard. */
export class PartOrders {
  readonly #options: PartOrdersOptions;
  readonly #orders: OrderTable<PartitionId, Copy>;

  constructor(options: PartOrdersOptions) {
    this.#options = options;
    this.#orders = new OrderTable(options);
  }

  /** Registers the handler. */
  register(server: RpcServer): void {
    server.handle(TakePart, (order, call) => this.take(order, call));
  }

  /** Takes an order of meta's. */
  take(order: Order, call: Pick<IncomingCall<Report>, "reply" | "fail">): void {
    const { load, partition, step } = order;
    const driver = this.#options.driver(partition);
    if (driver?.engine === undefined) return call.fail(Err.OBJECT_NOT_FOUND);
    const { ingested, part } = driver.core;
    if (step === "release") this.#release(driver, load);
    if (ingested?.load === load) {
      const logged = isAdopting(driver.engine) ? "some" : "all";
      return call.reply({ ...WAITING, state: "taken", logged });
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
      const mayIngest = step === "take" && isOurs &&
        (replacesAll(driver, order) || driver.store.prepareTakeIn?.() !== false);
      if (mayIngest) driver.deliver({ kind: "ingest", ingest: order });
      return call.reply({ ...this.#orders.find(partition)?.report ?? WAITING, state: "ready" });
    }
    call.reply(this.#copy(driver, order));
  }

  /** Time passes. */
  tick(): void {
    this.#orders.tick();
  }

  /** What was copied stays for the next start. */
  async close(): Promise<void> {
    await this.#orders.close();
  }

  #copy(driver: Replica, order: Order): Report {
    const { partition } = driver;
    let copy = this.#orders.find(partition);
    if (copy === undefined || copy.load < order.load || copy.driver !== driver) {
      copy = new Copy(this.#options, driver, order, this.#orders.end(partition, true));
      this.#orders.add(partition, copy);
    }
    if (copy.load > order.load) {
      return { ...WAITING, state: "failed", detail: "A newer bulk load is running" };
    }
    const isPausing = this.#options.clock.now().mono < copy.retryAt;
    if (copy.report.state === "failed" || copy.isRunning || isPausing) return copy.report;
    const running = this.#orders.jobs.filter(({ isRunning }) => isRunning);
    if (running.length >= FETCHES_MAX) return { ...WAITING, detail: "queued" };
    void copy.run();
    return copy.report;
  }

  #release(driver: Replica, load: number): void {
    const { partition } = driver;
    const isOver = (this.#orders.find(partition)?.load ?? Infinity) <= load;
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
  if (driver.core.part === load) driver.deliver({ kind: "partReady", load: 0 });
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
  });
  const parts = new PartOrders({
    clock,
    logger,
    files: diskFiles,
    reserveBytes: replicaServer.dataDirReserveBytes,
    driver: (partition) => drivers.get(partition),
    fetch: threads.fetch,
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
