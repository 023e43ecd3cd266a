// Looks for damage in what the engines of a shard store: all tables of all members are read again at a low rate,
// from the start of the shard on and then at intervals, so that rows that clients do not ask for are not found to be damaged
// only when their last good copy is gone. Also tells a replica what its reads ran into. What follows from damage the
// core decides. It reads through the system's cache: a block whose copy in memory is whole is whole for it.
// docs/internals/storage.md, "Corruption detection".

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { machineWall } from "../../../../src/base/clock.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";
import { type Engine, EngineError } from "../../../../storage/engine/engine.ts";
import { verifyDatabase } from "../../../../storage/leveldb/table_links.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import type { Replica } from "../../replica.ts";

/** What a scrubber is made from. */
export interface ScrubberOptions extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Bytes read per second; 0 = none. */
  readonly bytesPerSecond: number;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
  /** From the start of one pass over everything to the start of the next, ms. */
  readonly intervalMs: number;
  /** 32 random bits: where the first pass begins, so that short lives of a process reach everything. */
  readonly chance: number;
}

/** Since the start of the shard. */
export interface ScrubCounters {
  bytes: number;
  passes: number;
  /** Replicas that are known to be damaged and go on, now. */
  damaged: number;
}

/** Replicas are asked for damage that was found so often: all of them each time. */
const TELL_MS = 1000;
/** The interval at which a pass returns to replicas that were not members. */
const RETRY_MS = 1000;
/** Only a tick ends a pause, so the scrubber reads ahead of its rate by the time between two ticks. */
const READ_AHEAD_MS = 100;

/** Starts the search of a shard. */
export function startScrubber(host: ShardHost): ShardService {
  const { clock, logger, drivers, settings: { scrub } } = host;
  const chance = crypto.getRandomValues(new Uint32Array(1))[0]!;
  return new Scrubber({ ...scrub, paceMemory: host.paces?.scrubs, clock, logger, drivers, chance });
}

/** See the file comment. */
export class Scrubber implements ShardService {
  readonly counters: ScrubCounters = { bytes: 0, passes: 0, damaged: 0 };
  readonly #options: ScrubberOptions;
  readonly #found = new WeakMap<Engine, string>();
  /** Damaged engines that were spoken of. */
  readonly #told = new WeakSet<Engine>();
  readonly #rate: BytePace;
  #restUntil = 0;
  #tellAt = 0;
  /** Lets the pass go on. */
  #wake: (() => void) | undefined;
  #running: Promise<void> | undefined;
  #closed = false;

  constructor(options: ScrubberOptions) {
    this.#options = options;
    this.#rate = new BytePace(options.bytesPerSecond, options.paceMemory);
  }

  /** Call it every 20 to 100 ms. */
  tick(): void {
    const { bytesPerSecond: rate, clock } = this.#options;
    const now = clock.now().mono;
    if (now >= this.#tellAt) {
      this.#tell();
      this.#tellAt = now + TELL_MS;
    }
    if (rate === 0 || this.#closed) return;
    this.#running ??= this.#run();
    if (now < this.#restUntil) return;
    this.#wake?.();
    this.#wake = undefined;
  }

  collect({ engine }: Pick<Metrics, "engine">): void {
    const { bytes, passes, damaged } = this.counters;
    engine.scrubbedBytes.child().value = bytes;
    engine.scrubPasses.child().value = passes;
    engine.damaged.child().set(damaged);
  }

  /** Reads nothing more; resolves when nothing runs. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#wake?.();
    await this.#running;
  }

  /** Replicas hear of their damage until they are closed, or are not the last copy any more. */
  #tell(): void {
    const { drivers, logger } = this.#options;
    let damaged = 0;
    // A replica that closes when it hears of it leaves the map, which a loop over one allows.
    for (const driver of drivers.values()) {
      const { engine, partition } = driver;
      if (engine === undefined) continue;
      const reason = engine.damage ?? this.#found.get(engine) ?? driver.core.damage;
      if (reason === undefined) continue;
      if (!this.#told.has(engine)) {
        this.#told.add(engine);
        logger.error("Corrupt data", { partition: formatPartition(partition), reason });
      }
      driver.deliver({ kind: "damaged", reason });
      if (drivers.has(partition)) damaged++;
    }
    this.counters.damaged = damaged;
  }

  async #run(): Promise<void> {
    const { clock, drivers, chance, intervalMs } = this.#options;
    let turn = chance;
    while (!this.#closed) {
      const nextAt = clock.now().mono + intervalMs;
      const partitions = [...drivers.keys()].sort((a, b) => a - b);
      const first = partitions.length === 0 ? 0 : turn % partitions.length;
      turn = 0;
      let skipped = await this.#scrubMembers([
        ...partitions.slice(first),
        ...partitions.slice(0, first),
      ]);
      if (!this.#closed) this.counters.passes++;
      // After a restart, replicas become members only when the first pass has begun.
      do {
        const retryAt = skipped.length === 0 ? Infinity : clock.now().mono + RETRY_MS;
        this.#restUntil = Math.min(nextAt, retryAt);
        await this.#rest();
        if (clock.now().mono >= nextAt) break;
        skipped = await this.#scrubMembers(skipped);
      } while (!this.#closed);
    }
  }

  /** @returns The replicas that were skipped or left unfinished because they are not members now. */
  async #scrubMembers(partitions: readonly PartitionId[]): Promise<PartitionId[]> {
    const { drivers, logger } = this.#options;
    const skipped: PartitionId[] = [];
    for (const partition of partitions) {
      await this.#scrub(partition).catch((error) => {
        // Too many files are open, or the database was closed. The next pass tries again.
        const details = { partition: formatPartition(partition), error: String(error) };
        logger.warn("A replica cannot be checked for corruption", details);
      });
      const driver = drivers.get(partition);
      if (driver !== undefined && !isMember(driver)) skipped.push(partition);
    }
    return skipped;
  }

  /** Waits until so many bytes more may be read. */
  async #pace(bytes: number): Promise<void> {
    const now = this.#options.clock.now();
    const waitMs = this.#rate.take(bytes, machineWall(now)) - READ_AHEAD_MS;
    if (waitMs <= 0) return;
    this.#restUntil = now.mono + waitMs;
    await this.#rest();
  }

  async #rest(): Promise<void> {
    if (!this.#closed) await new Promise<void>((resolve) => this.#wake = resolve);
  }

  async #scrub(partition: PartitionId): Promise<void> {
    const driver = this.#options.drivers.get(partition);
    const engine = driver?.engine;
    if (driver === undefined || engine === undefined) return;
    const isCurrent = () => !this.#closed && driver.engine === engine && isMember(driver);
    if (!isCurrent()) return;
    try {
      for await (const bytes of verifyDatabase(engine)) {
        this.counters.bytes += bytes;
        await this.#pace(bytes);
        if (!isCurrent()) return;
      }
    } catch (error) {
      if (!isCurrent()) return;
      if (!(error instanceof EngineError) || error.kind !== "corruption") throw error;
      this.#found.set(engine, error.message);
    }
  }
}

/** Others have the data of a member, and meta counts on it; what is stored besides may be a last copy. */
function isMember({ core }: Replica): boolean {
  return core.status === "primary" || core.status === "secondary";
}
