// The parts of backups that a server rebuilds for meta: takes its orders, answers how far they are, and gives up what
// meta does not ask about. Invariants: an order that is repeated starts nothing anew; some parts are worked on at a time, the
// others wait; no disk is filled beyond its reserve, and every folder goes when its part has ended, at the latest when the
// server starts again. docs/internals/backup-format.md, "Restoring".

import type { Clock } from "../../../../src/base/clock.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { RowBlock } from "../../../../src/schema/codec/row_block.ts";
import { RestorePartition } from "../../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { isAccessFailure } from "../../../../storage/objects/object_store.ts";
import { type Running, Thread } from "../../../process/thread.ts";
import { type Job, OrderTable, STALL_MS, STALLED } from "../../orders.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { freeMemoryBytes, hasMemoryFor } from "../../../process/free_memory.ts";
import type { PartProgress } from "./part_work.ts";
import type { RestorePlan, RestoreProgram } from "./restore_worker.ts";

type Order = RequestOf<typeof RestorePartition>;
type Report = ResponseOf<typeof RestorePartition>;

/** What the parts of a server need of it. */
export interface PartRestoresOptions extends Pick<ShardHost, "clock" | "logger"> {
  readonly thread: Running<RestoreProgram>;
  /** All data directories in use. */
  readonly dataDirs: () => readonly string[];
  /** Bytes of a disk that may be used. */
  readonly roomOf: (dataDir: string) => number;
  /** Removes a folder of a part. @default From the disks of this machine */
  readonly discard?: (path: string) => Promise<void>;
}

/** Parts worked on at a time: each has a database open. */
const PARTS_MAX = 2;
/** A part that is not asked about is given up: meta counts on it (src/backup/restore.ts). One that ended is forgotten. */
const IDLE_MS = 30_000;
const ENDED_MS = 300_000;

/** The idle timeout of the thread. Near the memory limit it only bridges the gap between two parts, to leave room for a thread of another kind. */
export function restoreIdleMs(freeBytes: number): number {
  return hasMemoryFor(1, freeBytes) ? 60_000 : 1000;
}

/** The thread of a server's restores. @param plan Certificates change while a server runs */
function restoreThread(plan: () => RestorePlan): Running<RestoreProgram> {
  const open = () =>
    new Worker(new URL("./restore_worker.ts", import.meta.url), {
      type: "module",
      name: "restores",
    });
  const idleMs = (): number => restoreIdleMs(freeMemoryBytes());
  return new Thread({ open, name: "restores", plan, givesWay: true, idleMs });
}

/** One part. */
class PartRestore implements Job {
  readonly order: Order;
  report: Report = {
    state: "working",
    detail: "waiting for other parts",
    rows: 0,
    bytesAll: 0,
    bytesDone: 0,
    lacksSince: 0,
    undecided: 0,
    knowsRedis: true,
    lacksAccess: false,
    found: new RowBlock(),
  };
  /** While it runs. */
  running: Promise<void> | undefined;
  readonly #abort = new AbortController();
  readonly #clock: Clock;
  #progressAt: number = Infinity;

  constructor(order: Order, clock: Clock) {
    this.order = order;
    this.#clock = clock;
  }

  get idleMs(): number {
    return this.report.state === "working" ? IDLE_MS : ENDED_MS;
  }

  get isWaiting(): boolean {
    return this.report.state === "working" && this.running === undefined;
  }

  /** @param dir A folder for nothing else @param startedAt The cluster time */
  async run(
    thread: Running<RestoreProgram>,
    dir: string,
    roomBytes: number,
    startedAt: number,
  ): Promise<void> {
    const { metas, step: _step, ...order } = this.order;
    const job = { order, metas, dir, roomBytes, startedAt };
    const progress = (now: PartProgress): void => {
      this.#progressAt = this.#clock.now().mono;
      this.report = { ...this.report, ...now };
    };
    this.#progressAt = this.#clock.now().mono;
    this.report = { ...this.report, detail: "" };
    try {
      const found = await thread.program.restore(job, { signal: this.#abort.signal, progress });
      this.report = { ...this.report, state: "finished", found: RowBlock.received(found, "found") };
    } catch (error) {
      if (this.report.state === "failed") return;
      const [detail, lacksAccess] = [(error as Error).message, isAccessFailure(error)];
      this.report = { ...this.report, state: "failed", detail, lacksAccess };
    }
  }

  /** A thread that hangs ignores the signal, so the failure does not wait for it. */
  failIfStalled(): void {
    if (this.report.state !== "working") return;
    if (this.#clock.now().mono - this.#progressAt < STALL_MS) return;
    this.report = { ...this.report, state: "failed", detail: STALLED };
    this.#abort.abort();
  }

  async stop(): Promise<void> {
    this.#abort.abort();
    await this.running;
  }
}

/** See the file comment. One per server. */
export class PartRestores {
  readonly #options: PartRestoresOptions;
  readonly #orders: OrderTable<string, PartRestore>;
  #starts = 0;

  constructor(options: PartRestoresOptions) {
    this.#options = options;
    this.#orders = new OrderTable(options);
    for (const dir of options.dataDirs()) {
      this.#discard(rootOf(dir)).catch((error) => this.#complain(error));
    }
  }

  /** Registers the handler. */
  register(server: RpcServer): void {
    server.handle(RestorePartition, (order, call) => call.reply(this.take(order)));
  }

  /** Takes an order of meta's. */
  take(order: Order): Report {
    const key = `${order.restore}/${order.work}/${order.object}`;
    const known = this.#orders.find(key);
    const part = known ?? new PartRestore(order, this.#options.clock);
    if (order.step === "cancel") void this.#orders.end(key);
    else if (known === undefined) {
      this.#orders.add(key, part);
      this.#startSome();
    }
    return part.report;
  }

  /** Time passes. */
  tick(): void {
    if (!this.#orders.tick()) return;
    for (const part of this.#orders.jobs) part.failIfStalled();
    this.#startSome();
  }

  async close(): Promise<void> {
    await Promise.all([this.#orders.close(), this.#options.thread.close()]);
  }

  #startSome(): void {
    const parts = this.#orders.jobs;
    const free = PARTS_MAX -
      parts.filter(({ running, report }) => running && report.detail !== STALLED).length;
    for (const part of parts.filter(({ isWaiting }) => isWaiting).slice(0, free)) this.#start(part);
  }

  #start(part: PartRestore): void {
    const { clock, dataDirs, roomOf, thread } = this.#options;
    const [roomiest] = dataDirs().map((path) => ({ path, room: roomOf(path) }))
      .sort((a, b) => b.room - a.room);
    if (roomiest === undefined || roomiest.room <= 0) {
      const detail = "No disk of this server has enough free space for a part of a backup";
      part.report = { ...part.report, state: "failed", detail };
      return;
    }
    // One that was cancelled may still be ending.
    const dir = `${rootOf(roomiest.path)}/${++this.#starts}`;
    part.running = part.run(thread, dir, roomiest.room, clock.now().wall).then(() =>
      this.#discard(dir)
    )
      .catch((error) => this.#complain(error))
      .then(() => {
        part.running = undefined;
        this.#startSome();
      });
  }

  #discard(path: string): Promise<void> {
    return this.#options.discard?.(path) ?? diskFiles.discard(path);
  }

  #complain(error: unknown): void {
    this.#options.logger.warn("Cannot remove the temporary files of a restore", {
      error: String(error),
    });
  }
}

/** Where parts are rebuilt, beside the replicas. */
function rootOf(dataDir: string): string {
  return `${dataDir}/restore`;
}

/** Starts the service of a server. It runs in the first shard, because the parts belong to no partition here. */
export function startRestores(host: ShardHost): ShardService | undefined {
  const { shard, clock, logger, node, disks, dialMap, security, tls, settings } = host;
  if (shard !== 0) return undefined;
  const { process: { cluster }, backup: { stores }, backupSource, rpc } = settings;
  const bytesPerSecond = backupSource.backupBytesPerSecond;
  const restores = new PartRestores({
    clock,
    logger,
    thread: restoreThread(() => {
      const now = { ...security, tls: tls?.material };
      return { stores, bytesPerSecond, cluster, node, dialMap, rpc, security: now };
    }),
    dataDirs: () => disks.paths(),
    roomOf: (path) => disks.roomOf(path),
  });
  restores.register(host.server);
  return restores;
}
