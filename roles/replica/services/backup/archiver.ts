// Writes what is committed in the partitions that a shard leads to the stores that their tables name, all the time.
// Invariants: only committed mutations are written; a partition counts as archived up to a mutation only when the store has
// confirmed it; whatever a store does costs room for logs up to a bound, and nothing else. docs/internals/backup-format.md, "The archive".

import { sleep } from "../../../../src/base/async.ts";
import {
  type Ballot,
  type Decree,
  formatPartition,
  indexOf,
  type PartitionId,
  tableOf,
} from "../../../../src/base/ids.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { LateArchives } from "../../../../src/schema/messages/backup_admin_rpc.ts";
import { ArchiveNow } from "../../../../src/schema/messages/backup_rpc.ts";
import type { ArchiveWhole } from "../../../../src/schema/backup_records.ts";
import { ARCHIVE, archivedIn } from "../../../../src/schema/log_hold.ts";
import { ARCHIVE_ENV } from "../../../../src/schema/table_envs.ts";
import { ingestIn } from "../../../../src/schema/ingest_body.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import { decodeMutation, type Mutation } from "../../../../src/schema/mutation.ts";
import type { TableInfo } from "../../../../src/schema/types.ts";
import {
  bundleName,
  BundleWriter,
  type SectionAbout,
} from "../../../../storage/objects/log_bundle.ts";
import { isComing, positionOf } from "../../copies/changes.ts";
import { heldAs, holdLog, releaseLog } from "../../copies/log_holds.ts";
import { WriteTimes } from "../../copies/write_time.ts";
import type { ShardHost } from "../../service.ts";
import type { UploadThread } from "./uploads.ts";
import type { Replica } from "../../replica.ts";

/** What an archiver needs of its shard. */
export interface ArchiverOptions extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Name of the server. */
  readonly node: string;
  readonly shard: number;
  readonly intervalMs: number;
  /** A store that is away costs so much log of each replica. */
  readonly logBytesMax: number;
  /** What meta says of a partition's table. */
  readonly tableOf: (partition: PartitionId) => TableInfo | undefined;
  readonly uploads: UploadThread;
  /** The memory limit of the server, divided by its shards. @default Infinity */
  readonly memoryBytes?: number;
  /** Whether the meta leader has confirmed that this cluster owns a repository. @default always */
  readonly mayWrite?: (store: string) => boolean;
  /** Whether this server may still say what was committed: no other server leads what it leads. */
  readonly isLeased: (core: Replica["core"]) => boolean;
}

const BUNDLE_BYTES_MAX = 8 * 1024 * 1024;
/** A bundle is copied several times on its way to the repository, so it has at most this part of the shard's memory. */
const BUNDLE_PART = 1 / 128;
const READ_BYTES = 256 * 1024;
const READ_MUTATIONS = 1000;
const LOOK_MS = 1000;
/** An archive counts as failing when its lag exceeds three intervals by this much. */
const LATE_MS = 30_000;

/** Since the start of the shard, and now. */
export interface ArchiveView {
  readonly bytes: number;
  readonly failures: number;
  /** By table: for how long something committed has been missing in the store, seconds. */
  readonly lagSeconds: ReadonlyMap<string, number>;
}

/** Up to where a bundle brings a partition. */
type Reached = Map<Replica, LogPosition>;

/** A partition that was led a moment ago. */
interface Left {
  readonly ballot: Ballot;
  /** It is remembered until then, monotonic ms. */
  readonly until: number;
  /** The end of its table was archived. */
  isDone: boolean;
}

/** How a bundle went. */
interface Stored {
  /** There was more than one bundle holds. */
  readonly isMore: boolean;
  /** Partitions in which everything is archived that was committed when it was begun. */
  readonly whole: readonly PartitionId[];
}

const NOTHING: Stored = { isMore: false, whole: [] };
/** The end of a dropped table is looked for so long, ms: meta tells of the drop a little later than of the lead. */
const LEFT_MS = 10_000;
/** A clock may be so far behind another one that a moment of that one is waited for, ms. */
const CLOCK_MS = 2000;

/** See the file comment. One per shard. */
export class Archiver {
  readonly #options: ArchiverOptions;
  /** A bundle is closed when it has this size, and collected early when this much was written. */
  readonly #bundleBytes: number;
  /** When everything committed was archived last, by partition, monotonic ms. */
  readonly #wholeAt = new Map<PartitionId, number>();
  readonly #writeTimes = new WriteTimes();
  readonly #left = new Map<PartitionId, Left>();
  /** Ballots under which partitions were led at the last look. */
  readonly #ballots = new Map<PartitionId, Ballot>();
  /** And under which the place of the archive was compared. */
  readonly #compared = new Map<PartitionId, Ballot>();
  #lookAt = 0;
  #collectAt: number;
  /** Bytes of the logs at the last collection. */
  #logBytes = 0;
  #bytes = 0;
  #failures = 0;
  #lastTime = 0;
  #running: Promise<void> | undefined;
  readonly #end = new AbortController();

  constructor(options: ArchiverOptions) {
    this.#options = options;
    this.#bundleBytes = Math.min(BUNDLE_BYTES_MAX, BUNDLE_PART * (options.memoryBytes ?? Infinity));
    this.#collectAt = options.clock.now().mono + options.intervalMs;
  }

  get view(): ArchiveView {
    const lagSeconds = new Map<string, number>();
    for (const partition of this.#wholeAt.keys()) {
      const table = this.#options.tableOf(partition)?.name ?? "unknown";
      const lag = this.#lagMs(partition) / 1000;
      lagSeconds.set(table, Math.max(lagSeconds.get(table) ?? 0, lag));
    }
    return { bytes: this.#bytes, failures: this.#failures, lagSeconds };
  }

  /** The age of the oldest missing write. */
  #lagMs(partition: PartitionId): number {
    const driver = this.#options.drivers.get(partition);
    if (driver === undefined || this.#missing(driver) === 0) return 0;
    const { mono, wall } = this.#options.clock.now();
    const oldest = this.#writeTimes.of(driver, beginOf(driver) + 1);
    if (oldest !== undefined) return Math.max(0, wall - oldest);
    // Until the log has been read, there are two upper bounds. A busy partition is never complete, so it needs the second.
    const sinceComplete = mono - this.#wholeAt.get(partition)!;
    const archivedAt = (heldAs(driver, ARCHIVE)?.timestampUs ?? 0) / 1000;
    return Math.min(sinceComplete, Math.max(0, wall - archivedAt));
  }

  /** Time passes. */
  tick(): void {
    const { mono } = this.#options.clock.now();
    if (mono < this.#lookAt || this.#end.signal.aborted) return;
    this.#lookAt = mono + LOOK_MS;
    const logBytes = this.#look(mono);
    const isEnding = [...this.#left.keys()].some((partition) => this.#isEnding(partition));
    const isDue = isEnding || mono >= this.#collectAt ||
      logBytes - this.#logBytes >= this.#bundleBytes;
    if (!isDue || this.#running !== undefined) return;
    if (this.#wholeAt.size === 0 && !isEnding) return;
    this.#logBytes = logBytes;
    this.#collectAt = mono + this.#options.intervalMs;
    void this.#run(new Set());
  }

  /**
   * Archives at once what is committed.
   *
   * @param wall Not before this moment, Unix ms; a clock that is far behind is not waited for
   * @returns Those of the partitions of which the store has everything that was committed then
   */
  async flush(partitions: readonly PartitionId[], wall: number): Promise<PartitionId[]> {
    const early = wall - this.#options.clock.now().wall;
    if (early > 0 && early < CLOCK_MS) await sleep(early + 1);
    while (this.#running !== undefined) await this.#running;
    if (this.#end.signal.aborted) return [];
    this.#look(this.#options.clock.now().mono);
    const whole = await this.#run(new Set(partitions));
    return partitions.filter((partition) =>
      whole.has(partition) || this.#left.get(partition)?.isDone === true
    );
  }

  /** @param asked Partitions about which something is to be said, also if nothing was written */
  #run(asked: ReadonlySet<PartitionId>): Promise<ReadonlySet<PartitionId>> {
    const running = this.#collect(asked).catch((error) => {
      this.#failed(String(error));
      return new Set<PartitionId>();
    });
    this.#running = running.then(() => this.#running = undefined);
    return running;
  }

  /** Registers the handlers of {@link ArchiveNow} and {@link LateArchives}. */
  register(server: RpcServer): void {
    server.handle(ArchiveNow, ({ partitions, wall }, call) => {
      void this.flush(partitions, wall).then((whole) => call.reply({ whole }));
    });
    server.handle(LateArchives, (_, call) => {
      const lateMs = LATE_MS + 3 * this.#options.intervalMs;
      const late = [...this.#wholeAt.keys()].filter((one) => this.#lagMs(one) > lateMs);
      call.reply({ tables: [...new Set(late.map(tableOf))] });
    });
  }

  /** Resolves when nothing runs. */
  async close(): Promise<void> {
    this.#end.abort();
    await this.#running;
  }

  /** Every member keeps its log for the archive. @returns Bytes of the logs that are led here. */
  #look(now: number): number {
    let bytes = 0;
    for (const partition of this.#wholeAt.keys()) {
      if (this.#isLed(this.#options.drivers.get(partition))) continue;
      this.#wholeAt.delete(partition);
      const ballot = this.#ballots.get(partition);
      if (ballot !== undefined) {
        this.#left.set(partition, { ballot, until: now + LEFT_MS, isDone: false });
      }
      this.#ballots.delete(partition);
    }
    for (const [partition, { until }] of this.#left) {
      if (now >= until || this.#wholeAt.has(partition)) this.#left.delete(partition);
    }
    for (const driver of this.#options.drivers.values()) {
      const { store, partition } = driver;
      if (!this.#isLed(driver)) {
        this.#release(driver);
        continue;
      }
      this.#hold(driver, { decree: archivedUpTo(driver), timestampUs: 0 });
      bytes += store.logBytes;
      if (driver.core.readable) this.#ballots.set(partition, driver.core.ballot);
      if (!this.#wholeAt.has(partition) || this.#missing(driver) === 0) {
        this.#wholeAt.set(partition, now);
      }
    }
    return bytes;
  }

  /** @param archived The last mutation that the archive has; its time tells its history */
  #hold(driver: Replica, { decree, timestampUs }: LogPosition): void {
    const bytesMax = this.#options.logBytesMax;
    const place = { name: ARCHIVE, from: decree + 1, bytesMax };
    holdLog(driver, timestampUs === 0 ? place : { ...place, timestampUs });
  }

  /** Whether what was archived last is lost here, so that others get its numbers: a new leader looks once. */
  async #isOther(driver: Replica, archived: Decree): Promise<boolean> {
    const { core, partition } = driver;
    if (archived === 0 || !core.readable || this.#compared.get(partition) === core.ballot) {
      return false;
    }
    const { ballot } = core;
    const { timestampUs = 0 } = heldAs(driver, ARCHIVE)!;
    const found = archived > core.committed ? undefined : await positionOf(driver, archived);
    const isOther = archived > core.committed ||
      (timestampUs > 0 && found !== undefined && found.timestampUs !== timestampUs);
    if (!isOther) this.#compared.set(partition, ballot);
    return isOther;
  }

  /** Its table is not archived any more. The place is remembered: should it be again, what is missing is a hole. */
  #release(driver: Replica): void {
    const { core, partition } = driver;
    const held = heldAs(driver, ARCHIVE);
    if (held === undefined || held.bytesMax === 0 || core.status !== "primary") return;
    // Until meta has told, it goes on as before the start.
    if (this.#options.tableOf(partition) === undefined) return;
    holdLog(driver, { ...held, bytesMax: 0 });
  }

  #storeOf(partition: PartitionId): string {
    return this.#options.tableOf(partition)?.envs.get(ARCHIVE_ENV) ?? "";
  }

  #isLed(driver: Replica | undefined): driver is Replica {
    return driver?.core.status === "primary" && this.#storeOf(driver.partition) !== "";
  }

  /** It was led here to the end of its table: what is committed here is all there ever was. */
  #isEnding(partition: PartitionId): boolean {
    const core = this.#options.drivers.get(partition)?.core;
    const status = this.#options.tableOf(partition)?.status;
    const isDropped = status === "dropping" || status === "dropped";
    const { ballot, isDone } = this.#left.get(partition)!;
    if (!isDropped || isDone || core?.status !== "inactive") return false;
    // A member that is left may lead for a moment before it hears of the drop.
    return core.ballot === ballot + 1 && (core.others ?? []).length === 0;
  }

  #missing(driver: Replica | undefined): number {
    return driver === undefined ? 0 : driver.core.committed - archivedUpTo(driver);
  }

  /** Bundles until nothing is missing, or a store fails. @returns Where that was achieved */
  async #collect(asked: ReadonlySet<PartitionId>): Promise<ReadonlySet<PartitionId>> {
    const ending = [...this.#left.keys()].filter((partition) => this.#isEnding(partition));
    const drivers = [...this.#wholeAt.keys(), ...ending].flatMap((partition) =>
      this.#options.drivers.get(partition) ?? []
    );
    const byStore = Map.groupBy(drivers, ({ partition }) => this.#storeOf(partition));
    byStore.delete("");
    const whole = new Set<PartitionId>();
    for (const [store, own] of byStore) {
      if (this.#options.mayWrite?.(store) === false) continue;
      for (let isMore = true; isMore && !this.#end.signal.aborted;) {
        const stored = await this.#bundle(store, own, asked);
        isMore = stored.isMore;
        for (const partition of stored.whole) whole.add(partition);
      }
    }
    return whole;
  }

  async #bundle(
    store: string,
    drivers: readonly Replica[],
    asked: ReadonlySet<PartitionId>,
  ): Promise<Stored> {
    const { clock, node, shard } = this.#options;
    const writer = new BundleWriter();
    const reached: Reached = new Map();
    const at = Math.floor(clock.now().wall);
    const committed = new Map(drivers.map((driver) => [driver, driver.core.committed]));
    // As of now: a partition that is led no more when its mutations are read may have got others, and go on elsewhere.
    const ended = new Map(drivers.flatMap(({ partition }) => {
      const left = this.#left.get(partition);
      return left !== undefined && this.#isEnding(partition) ? [[partition, left] as const] : [];
    }));
    // Who may serve reads knows of everything that was committed.
    const { isLeased } = this.#options;
    const sure = drivers.filter(({ core, partition }) =>
      ended.has(partition) || (isLeased(core) && core.readable)
    );
    for (const driver of drivers) {
      if (writer.bytes >= this.#bundleBytes) break;
      await this.#add(driver, writer, reached);
    }
    const whole = sure.filter((driver) => {
      const last = reached.get(driver)?.decree;
      return last === undefined
        ? beginOf(driver) === committed.get(driver)
        : last >= committed.get(driver)!;
    });
    const isAsked = whole.some(({ partition }) => asked.has(partition) || ended.has(partition));
    if ((writer.isEmpty && !isAsked) || this.#end.signal.aborted) return NOTHING;
    const [over, others] = [true, false].map((isOver) =>
      whole.filter(({ partition }) => ended.has(partition) === isOver)
    ) as [Replica[], Replica[]];
    writer.tell(at, [
      ...this.#wholeOf(others, committed),
      ...this.#wholeOf(over, committed).map((table) => ({ ...table, isOver: true })),
    ]);
    this.#lastTime = Math.max(this.#lastTime + 1, at);
    const object = bundleName(this.#lastTime, node, shard);
    const body = writer.finish();
    const context = { signal: this.#end.signal, progress: () => {} };
    try {
      await this.#options.uploads.program.run({ kind: "bytes", store, object, body }, context);
    } catch (error) {
      this.#failed((error as Error).message);
      return NOTHING;
    }
    this.#bytes += body.length;
    for (const [driver, place] of reached) this.#hold(driver, place);
    for (const { partition } of over) ended.get(partition)!.isDone = true;
    const isMore = writer.bytes >= this.#bundleBytes;
    return { isMore, whole: whole.map(({ partition }) => partition) };
  }

  /** As the index of a bundle has it, table by table. */
  #wholeOf(
    drivers: readonly Replica[],
    committed: ReadonlyMap<Replica, Decree>,
  ): ArchiveWhole[] {
    const byTable = Map.groupBy(drivers, ({ partition }) => tableOf(partition));
    return [...byTable].map(([table, own]) => {
      const [{ partition }] = own as [Replica];
      return {
        table,
        ...this.#madeAt(partition),
        ends: own.map((driver) => {
          const count = driver.core.count || this.#options.tableOf(partition)!.partitionCount;
          return [indexOf(driver.partition), committed.get(driver)!, count] as const;
        }),
      };
    });
  }

  #madeAt(partition: PartitionId): Pick<ArchiveWhole, "madeAt"> {
    const madeAt = this.#options.tableOf(partition)?.createdAt ?? 0;
    return madeAt === 0 ? {} : { madeAt };
  }

  async #add(driver: Replica, writer: BundleWriter, reached: Reached): Promise<void> {
    const { core, store, partition } = driver;
    const { committed } = core;
    const archived = archivedUpTo(driver);
    const name = formatPartition(partition);
    // The archive begins anew where the log does.
    if (await this.#isOther(driver, archived)) return releaseLog(driver, ARCHIVE);
    const from = Math.max(archived + 1, store.firstDecree);
    if (archived >= committed || from > committed) return;
    // It will be here, and no hole is needed.
    if (from > archived + 1 && isComing(driver, archived)) return;
    const about = this.#madeAt(partition);
    if (archived > 0 && from > archived + 1) {
      writer.miss(name, archived + 1, from - 1, about);
      const details = { partition: name, first: archived + 1, last: from - 1 };
      this.#options.logger.error("The log archive has a gap; only a new backup closes it", details);
    }
    const room = Math.max(1, this.#bundleBytes - writer.bytes);
    const mutations: Mutation[] = [];
    for (let next = from, bytes = 0; next <= committed && bytes < room;) {
      const to = Math.min(committed, next + READ_MUTATIONS - 1);
      const found = await store.readMutations(next, to, READ_BYTES);
      // Given back meanwhile: the next round begins where the log does.
      if (found === undefined || found.length === 0) break;
      for (const encoded of found) mutations.push(decodeMutation(encoded)!);
      next += found.length;
      bytes += found.reduce((sum, { length }) => sum + length, 0);
    }
    if (mutations.length === 0) return;
    const { isFirst = false, decree } = store.base;
    const afterUs = (await positionOf(driver, from - 1))?.timestampUs;
    addSections(writer, name, mutations, core.reconcileEnd ?? 0, {
      ...about,
      ...(afterUs === undefined ? {} : { afterUs }),
      ...(isFirst && decree === from - 1 ? { isFirst } : {}),
    });
    reached.set(driver, mutations.at(-1)!);
  }

  #failed(reason: string): void {
    if (this.#end.signal.aborted) return;
    this.#failures++;
    this.#options.logger.warn("Cannot archive; the logs are kept", { reason });
  }
}

/** Behind this mutation there is something to archive: an archive begins where the log does. */
function beginOf(driver: Replica): Decree {
  return archivedUpTo(driver) || driver.store.firstDecree - 1;
}

function archivedUpTo({ core }: Replica): Decree {
  return archivedIn(core.holds ?? []);
}

/**
 * One section has no mutation of a table from outside, whose rows are in no log: it is a hole (replication.md, §20). Those that
 * the primary has formed itself begin one, so that its first time tells where another history begins.
 *
 * @param taken What the primary took over, up to this mutation
 */
function addSections(
  writer: BundleWriter,
  name: string,
  mutations: readonly Mutation[],
  taken: Decree,
  about: SectionAbout,
): void {
  const { madeAt } = about;
  const same = madeAt === undefined ? {} : { madeAt };
  let section: Mutation[] = [];
  let before = about;
  const end = (next: SectionAbout) => {
    if (section.length > 0) writer.add(name, section, before);
    section = [];
    before = next;
  };
  for (const mutation of mutations) {
    const { decree, timestampUs, body } = mutation;
    if (ingestIn(body) !== undefined) {
      end({ ...same, afterUs: timestampUs });
      writer.miss(name, decree, decree, { ...same, loadedUs: timestampUs });
      continue;
    }
    section.push(mutation);
    if (decree === taken) end({ ...same, afterUs: timestampUs });
  }
  end({});
}
